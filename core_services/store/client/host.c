/* SPDX-License-Identifier: Apache-2.0 */
#include "client/host.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>
#include <weft/hash.h>

static uint64_t machine;

static void read_machine(void)
{
	FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
	char id[64];

	if (!file)
		return;
	if (fgets(id, sizeof id, file))
		machine = weft_hash_string(id);
	fclose(file);
}

uint64_t weft__host_machine(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, read_machine);
	return machine;
}

/* With the host's name, since virtual machines that were cloned while they ran have one boot id. */
uint64_t weft__host_pid_space(void)
{
	struct utsname host;
	struct stat space;

	if (!weft__host_machine() || stat("/proc/self/ns/pid", &space) < 0 || uname(&host) < 0)
		return 0;
	return weft_hash_u64(machine + space.st_ino) ^ weft_hash_string(host.nodename);
}

/* By a pidfd, since for kill(2) a process is there until its parent has waited for it. */
bool weft__host_knows_dead(const struct weft_instance *instance)
{
	struct pollfd process = {.events = POLLIN};
	bool dead;

	if (!instance->pid_space || instance->pid_space != weft__host_pid_space())
		return false;
	process.fd = (int)syscall(SYS_pidfd_open, (pid_t)instance->pid, 0);
	if (process.fd < 0)
		return errno == ESRCH;
	dead = poll(&process, 1, 0) == 1;
	close(process.fd);
	return dead;
}
