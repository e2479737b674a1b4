/* SPDX-License-Identifier: Apache-2.0 */
/*
 * held_session fork|inherit: holds its session, registers demo/held, starts a child that sleeps, and exits without closing.
 */
#include <string.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft/registry.h>
#include <weft/weft.h>

#define TIMEOUT_NS UINT64_C(60000000000)

int main(int argc, char **argv)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + TIMEOUT_NS;
	struct weft_control *control;
	pid_t child;
	int fd;

	if (weft_control_open(NULL, deadline_ns, &control) < 0 || weft_control_hold_session(control, &fd) < 0 ||
	    weft_registry_register(control, "demo/held", NULL, deadline_ns, NULL) < 0)
		return weft_fail("held_session");
	child = strcmp(argv[argc - 1], "fork") == 0 ? fork() : weft_fork_inheriting();
	if (child == 0)
		pause();
	_exit(child < 0);
}
