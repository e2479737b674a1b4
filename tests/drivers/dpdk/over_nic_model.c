/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The conformance suite of nets over the model of the NIC family in WEFT_TEST_NIC.
 */
#include "conformance.h"
#include "nic_model.h"
#include "node.h"

#include <stdlib.h>

bool net_conformance_use(const char *kind)
{
	return nic_model_use(getenv("WEFT_TEST_NIC")) && node_use(kind);
}
