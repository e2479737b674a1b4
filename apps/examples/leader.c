/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leader election: `leader NAME` waits until it leads, and campaigns again if it loses the leadership. Start several, and kill the
 * one that leads.
 */
#include <inttypes.h>
#include <stdio.h>
#include <weft/lock.h>
#include <weft/weft.h>

int main(int argc, char **argv)
{
	struct weft_control *control;
	struct weft_lock *leadership;
	int status;

	if (argc != 2) {
		fprintf(stderr, "usage: leader NAME\n");
		return 2;
	}
	setvbuf(stdout, NULL, _IOLBF, 0);
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("leader");
	while (weft_election_campaign(control, argv[1], NULL, WEFT_NEVER, &leadership) == 0) {
		printf("leading with token %" PRIu64 "\n", weft_lock_token(leadership));
		while (weft_lock_token(leadership))
			weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
		puts("lost the leadership");
		weft_lock_close(&leadership);
	}
	status = weft_fail("leader");
	weft_control_close(&control);
	return status;
}
