/* SPDX-License-Identifier: Apache-2.0 */
/*
 * revoke_lease LEASE: ends a lease.
 */
#include <stdlib.h>
#include <weft/config.h>
#include <weft/weft.h>

#define TIMEOUT_NS UINT64_C(60000000000)

int main(int argc, char **argv)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + TIMEOUT_NS;
	struct weft_control *control;
	int status = 0;

	if (weft_control_open(NULL, deadline_ns, &control) < 0)
		return weft_fail("revoke_lease");
	if (weft_config_lease_revoke(control, strtoull(argv[argc - 1], NULL, 10), deadline_ns) < 0)
		status = weft_fail("revoke_lease");
	weft_control_close(&control);
	return status;
}
