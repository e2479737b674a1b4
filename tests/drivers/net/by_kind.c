/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kinds of nets that need nothing but their environment.
 */
#include "conformance.h"
#include "node.h"

bool net_conformance_use(const char *kind)
{
	return node_use(kind);
}
