/* SPDX-License-Identifier: Apache-2.0 */
/*
 * leases take: takes leases until one is refused, and prints how many it got.
 * leases renew LEASE
 */
#include <stdio.h>
#include <stdlib.h>
#include <weft/config.h>

#define HOUR_NS UINT64_C(3600000000000)

static unsigned int pending, granted, refused;

static void on_done(int status, const struct weft_config_result *result, void *user)
{
	(void)result;
	(void)user;
	pending--;
	granted += status == 0;
	if (status < 0 && !refused++)
		weft_fail("leases");
}

int main(int argc, char **argv)
{
	struct weft_control *control;
	int status = 0;

	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("leases");
	if (argc == 3 && weft_config_lease_renew(control, strtoull(argv[2], NULL, 10), WEFT_NEVER) < 0)
		status = weft_fail("leases");
	while (argc == 2 && !refused) {
		while (pending < 256 && weft_config_lease_grant_async(control, HOUR_NS, WEFT_NEVER, on_done, NULL) == 0)
			pending++;
		while (pending)
			weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
	}
	printf("%u\n", granted);
	weft_control_close(&control);
	return status;
}
