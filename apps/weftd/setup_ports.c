/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ports at which programs get direct sockets.
 */
#include "setup.h"

#include <string.h>

#define DIRECT_PORTS "62000-62999" /* above Linux's ephemeral ports */

int setup_fill_direct_ports(struct setup *setup)
{
	const char *given = setup->settings->of[SETTING_DIRECT_PORTS].text;
	/* A firewall that protects unencrypted traffic may know only the shared port, so no other one opens unasked. */
	bool is_encrypted = setup->node.members_only && !strstr(setup->security, "allow-plaintext");
	uint16_t first, last;

	setup->node.direct_ports = given ?: is_encrypted ? DIRECT_PORTS : "none";
	if (weft_switch_parse_ports(setup->node.direct_ports, &first, &last) < 0)
		return settings_blame(setup->settings, SETTING_DIRECT_PORTS, -WEFT_EINVAL);
	return 0;
}
