/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Has the cluster keep two processes running, and waits until they do. Needs a supervisor (docs/operate/supervision.md).
 * `weft service rm sleepers` stops them.
 */
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/service.h>

#define POLL_NS UINT64_C(20000000)

static const char text[] = "name: sleepers\n"
			   "children:\n"
			   "  - {name: sleeper, command: [/bin/sleep, infinity], count: 2}\n";

static void count_running(const struct weft_service_instance *instance, void *user)
{
	*(int *)user += strcmp(instance->state, "running") == 0;
}

int main(void)
{
	struct weft_yaml file = {text, sizeof text - 1, "sleepers.yaml"};
	struct weft_control *control;
	int rc, running = 0;

	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("supervised");
	rc = weft_service_apply(control, &file, WEFT_NEVER);
	while (rc == 0 && running < 2) {
		running = 0;
		weft_worker_turn(weft_control_worker(control), weft_clock_now(weft_clock_real()) + POLL_NS);
		rc = weft_service_list(control, "sleepers", WEFT_NEVER, count_running, &running);
	}
	if (rc < 0)
		weft_fail("supervised");
	else
		puts("both are running");
	weft_control_close(&control);
	return rc < 0;
}
