/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Somebody else's program, in C and in C++: finds the member that tests/consumer/run has started, imports a document, and reads a
 * value of it back.
 */
#include <string.h>
#include <weft/config_yaml.h>
#include <weft/discovery.h>
#include <weft/weft.h>

int main(void)
{
	struct weft_config_import_opts change;
	struct weft_control_opts opts;
	struct weft_config_entry entry;
	struct weft_control *control;

	weft_control_opts_init(&opts, sizeof opts);
	opts.wait_for_member = true;
	weft_config_import_opts_init(&change, sizeof change);
	change.ns = "shop";
	change.document.text = "db: {port: 5432}";
	change.document.len_bytes = strlen(change.document.text);
	if (weft_discovery_check("static a b") < 0 || weft_control_open(&opts, WEFT_NEVER, &control) < 0 ||
	    !weft_control_grace_ns(control) || weft_config_import(control, &change, WEFT_NEVER, NULL) < 0 ||
	    weft_config_get(control, "shop", "db/port", WEFT_CONFIG_STALE, NULL, 0, &entry) < 0)
		return weft_fail(NULL);
	weft_control_close(&control);
	return entry.value.type != WEFT_VALUE_INTEGER || entry.value.integer != 5432;
}
