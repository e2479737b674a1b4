/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The drivers over networks, for the conformance suite of drivers.
 */
#include "conformance.h"
#include "path/path.h"
#include "with_members.h"

#include <string.h>

const struct weft_driver *conformance_driver(const char *name)
{
	bool is_member = strcmp(name, "member") == 0;
	const struct weft_net_driver *net = is_member ? with_members() : weft_net_driver_find(name);

	conformance_is_one_process = is_member; /* each side has its member in a thread, and a directory for it */
	return net ? weft__path_driver_over(net, NULL) : NULL;
}
