/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Children that do not outlive a measurement: one that is left behind may spin for ever.
 */
#include "floor.h"

#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

pid_t floor_fork(void)
{
	pid_t parent = getpid(), child = fork();

	/* No signal comes for a parent that has ended before. */
	if (child == 0 && (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != parent))
		_exit(1);
	return child;
}
