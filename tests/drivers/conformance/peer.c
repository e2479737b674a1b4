/* SPDX-License-Identifier: Apache-2.0 */
#include "peer.h"

#include <CUnit/Basic.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#define MARK "WEFT_TEST_PEER" /* in its environment: its address, or "" */
#define READY_FD STDIN_FILENO /* which no library has taken before main */

static pid_t spawn(int ready_fd)
{
	char *words[] = {program_invocation_name, strdupa(side_driver->name), CU_get_current_test()->pName, NULL};
	char address[WEFT_DEVICE_ADDRESS_MAX] = "";
	posix_spawn_file_actions_t actions;
	pid_t child;
	int rc;

	side_own_address(1, address);
	setenv(MARK, address, 1);
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, ready_fd, READY_FD);
	posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
	rc = posix_spawn(&child, "/proc/self/exe", &actions, NULL, words, environ);
	posix_spawn_file_actions_destroy(&actions);
	unsetenv(MARK);
	return rc ? -1 : child;
}

pid_t peer_start(char to[WEFT_DEVICE_ADDRESS_MAX])
{
	ssize_t len_bytes;
	int ready[2];
	pid_t child;

	CU_ASSERT_EQUAL_FATAL(pipe2(ready, O_CLOEXEC), 0);
	child = spawn(ready[1]);
	close(ready[1]);
	len_bytes = read(ready[0], to, WEFT_DEVICE_ADDRESS_MAX);
	close(ready[0]);
	CU_ASSERT_TRUE_FATAL(child > 0 && len_bytes > 0 && !to[len_bytes - 1]);
	return child;
}

bool peer_is_me(void)
{
	const char *address = getenv(MARK);

	if (address && *address)
		setenv("WEFT_TEST_ADDRESSES", address, 1);
	return address;
}

void peer_ready(const struct side *side)
{
	char text[WEFT_DEVICE_ADDRESS_MAX];
	const char *to = side_address(side->name, text);

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (write(READY_FD, to, strlen(to) + 1) < 0)
		_exit(1);
}
