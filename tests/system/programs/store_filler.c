/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adds large values to the configuration, and reads each back, until that fails for lack of memory. Prints the error.
 */
#include <stdio.h>
#include <weft/config.h>

#define VALUE_BYTES 500000

int main(void)
{
	static char value[VALUE_BYTES], buffer[2 * VALUE_BYTES];
	struct weft_config_entry entry;
	struct weft_control *control;
	int rc = weft_control_open(NULL, WEFT_NEVER, &control);

	for (unsigned int i = 0; rc == 0 && i < 100; i++) {
		char path[32];

		snprintf(path, sizeof path, "key-%u", i);
		rc = weft_config_set(control, "filler", path, weft_value_bytes(value, sizeof value), WEFT_NEVER, NULL);
		if (rc == 0)
			rc = weft_config_get(control, "filler", path, WEFT_CONFIG_STALE, buffer, sizeof buffer, &entry);
	}
	puts(weft_last_error());
	return rc != -WEFT_ENOMEM;
}
