/* SPDX-License-Identifier: Apache-2.0 */
/*
 * line_writer: sets the key that each line of its input names, all in one session, and prints the results.
 */
#include <stdio.h>
#include <string.h>
#include <weft/config.h>
#include <weft/weft.h>

#define TIMEOUT_NS UINT64_C(60000000000)

static uint64_t deadline(void)
{
	return weft_clock_now(weft_clock_real()) + TIMEOUT_NS;
}

int main(void)
{
	struct weft_control *control;
	char key[64];

	setlinebuf(stdout);
	if (weft_control_open(NULL, deadline(), &control) < 0)
		return weft_fail("line_writer");
	while (fgets(key, sizeof key, stdin)) {
		int rc;

		key[strcspn(key, "\n")] = '\0';
		printf("writing %s\n", key);
		rc = weft_config_set(control, "default", key, weft_value_integer(1), deadline(), NULL);
		printf("%s: %s\n", key, rc < 0 ? weft_error_name(rc) : "done");
	}
	weft_control_close(&control);
	return 0;
}
