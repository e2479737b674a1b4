/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a child of floor_fork ends with its parent, even if it had not run by then.
 */
#include "floor.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <unistd.h>

static pid_t parent;

static void outwait_parent(void)
{
	while (getppid() == parent)
		usleep(1000);
}

static void a_child_that_starts_as_an_orphan_does_nothing(void)
{
	char said[2];
	int fds[2];

	CU_ASSERT_EQUAL_FATAL(pipe(fds), 0);
	if (fork() == 0) {
		parent = getpid();
		pthread_atfork(NULL, NULL, outwait_parent);
		_exit(floor_fork() < 0 || write(fds[1], "", 1) < 0); /* a byte from each that returns */
	}
	close(fds[1]);
	CU_ASSERT_EQUAL(read(fds[0], said, sizeof said), 1);
	CU_ASSERT_EQUAL(read(fds[0], said, sizeof said), 0);
	close(fds[0]);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_child_that_starts_as_an_orphan_does_nothing),
	};

	return suite_main("floor_fork", cases, SUITE_COUNT(cases), argc, argv);
}
