/* SPDX-License-Identifier: Apache-2.0 */
#include "supervisor/spawn.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/close_range.h>
#include <linux/mempolicy.h>
#include <pwd.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define NEEDED_CAPABILITIES (1u << CAP_SETUID | 1u << CAP_SETGID | 1u << CAP_KILL)

int weft__account_find(const char *user, struct account *out)
{
	struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
	struct __user_cap_data_struct caps[2] = {0};
	struct passwd entry, *found = NULL;
	char buffer[4096];
	uint64_t uid;

	if (weft_parse_number(user, 0, UINT32_MAX - 1, &uid) == 0)
		getpwuid_r((uid_t)uid, &entry, buffer, sizeof buffer, &found);
	else
		getpwnam_r(user, &entry, buffer, sizeof buffer, &found);
	if (!found)
		return weft_set_error(WEFT_EINVAL, "this host has no user '%.80s'", user);
	if (entry.pw_uid == 0)
		return weft_set_error(WEFT_EINVAL, "services do not run as root: name another user");
	syscall(SYS_capget, &header, caps);
	if (entry.pw_uid != geteuid() && (caps[0].effective & NEEDED_CAPABILITIES) != NEEDED_CAPABILITIES)
		return weft_set_error(WEFT_EPERM, "switching to '%s' needs CAP_SETUID, CAP_SETGID and CAP_KILL", user);
	*out = (struct account){.uid = entry.pw_uid, .gid = entry.pw_gid, .group_count = ACCOUNT_GROUPS_MAX};
	snprintf(out->name, sizeof out->name, "%s", entry.pw_name);
	snprintf(out->home, sizeof out->home, "%s", entry.pw_dir);
	if (getgrouplist(entry.pw_name, entry.pw_gid, out->groups, &out->group_count) < 0)
		return weft_set_error(WEFT_EINVAL, "'%s' is in more than %d groups", user, ACCOUNT_GROUPS_MAX);
	for (int i = 0; i < out->group_count; i++) /* the primary group is among them */
		if (out->groups[i] == 0)
			return weft_set_error(WEFT_EINVAL, "services do not run in root's group: name another user");
	return 0;
}

bool weft__numa_node_cores(int node, struct weft_cpuset *out)
{
	char path[64], text[1024] = "";
	FILE *file;

	snprintf(path, sizeof path, "/sys/devices/system/node/node%d/cpulist", node);
	file = fopen(path, "re");
	if (!file)
		return false;
	if (fscanf(file, "%1023s", text) != 1 || weft_cpuset_parse(text, out) < 0)
		weft_cpuset_zero(out); /* a node with memory only */
	fclose(file);
	return true;
}

static void require(bool ok, const char *what, const char *object)
{
	const char *parts[] = {"cannot ", what, object, ": ", NULL, "\n"};
	struct iovec line[6];

	if (ok)
		return;
	parts[4] = strerrordesc_np(errno) ?: "unknown error";
	for (size_t i = 0; i < 6; i++)
		line[i] = (struct iovec){(void *)(uintptr_t)parts[i], strlen(parts[i])};
	(void)!writev(STDERR_FILENO, line, 6);
	_exit(127);
}

/* CLOSE_RANGE_CLOEXEC came in Linux 5.11. The fallback avoids opendir, which allocates, because this runs after a fork. */
static bool close_others_on_exec(void)
{
	_Alignas(struct dirent64) char entries[4096];
	ssize_t len;
	int directory;

	if (close_range(STDERR_FILENO + 1, ~0u, CLOSE_RANGE_CLOEXEC) == 0)
		return true;
	directory = open("/proc/self/fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (directory < 0)
		return false;
	while ((len = getdents64(directory, entries, sizeof entries)) > 0)
		for (ssize_t at = 0; at < len;) {
			const struct dirent64 *entry = (const void *)(entries + at);
			int fd = (int)strtol(entry->d_name, NULL, 10);

			if (fd > STDERR_FILENO && fcntl(fd, F_SETFD, FD_CLOEXEC) < 0)
				return false;
			at += entry->d_reclen;
		}
	return len == 0;
}

static bool drop_privileges(const struct account *account)
{
	struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
	struct __user_cap_data_struct none[2] = {0};

	if (account->uid != geteuid() && (setgroups((size_t)account->group_count, account->groups) < 0 ||
					  setresgid(account->gid, account->gid, account->gid) < 0 ||
					  setresuid(account->uid, account->uid, account->uid) < 0))
		return false;
	/* Capabilities survive a switch between two users other than root. */
	return syscall(SYS_capset, &header, none) == 0 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0;
}

struct spawning {
	const struct spawn_spec *launch;
	int output_fd;
};

static bool set_up(void *user)
{
	const struct spawning *spawning = user;
	const struct spawn_spec *launch = spawning->launch;
	int output_fd = spawning->output_fd;
	unsigned long nodes[2] = {launch->numa_node < 0 ? 0 : 1ul << launch->numa_node};

	require(dup2(output_fd, STDOUT_FILENO) >= 0 && dup2(output_fd, STDERR_FILENO) >= 0 &&
			dup2(open("/dev/null", O_RDONLY), STDIN_FILENO) >= 0 && close_others_on_exec(),
		"set up descriptors", "");
	require(drop_privileges(launch->account), "switch to user ", launch->account->name);
	require(weft_cpuset_is_empty(&launch->cores) ||
			syscall(SYS_sched_setaffinity, 0, sizeof launch->cores.words, launch->cores.words) == 0,
		"bind to the cores", "");
	require(!nodes[0] || syscall(SYS_set_mempolicy, MPOL_BIND, nodes, 8 * sizeof nodes) == 0,
		"bind to the NUMA node", "");
	require(chdir(launch->directory) == 0, "enter ", launch->directory);
	for (int number = 1; number < NSIG; number++)
		signal(number, SIG_DFL);
	return true;
}

static void execute(char **argv, void *user)
{
	execve(argv[0], argv, ((const struct spawning *)user)->launch->env);
	require(false, "run ", argv[0]);
}

int weft__spawn(const struct spawn_spec *launch, const struct weft_value *command, int output_fd, struct child *out)
{
	char *argv[1024 + 1] = {0}; /* the schema's limit */
	struct spawning spawning = {launch, output_fd};
	struct child_spec spec = {.argv = argv,
				  .group = CHILD_SESSION_LEADER,
				  .setup = set_up,
				  .exec = execute,
				  .user = &spawning,
				  .linger_ns = launch->stop_timeout_ns,
				  .is_embedded = true};

	for (size_t i = 0; i < weft_value_count(command); i++)
		argv[i] = (char *)(uintptr_t)weft_value_at(command, i).string;
	if (!weft__child_start(&spec, out))
		return weft_set_error(weft_error_from_errno(errno), "cannot create a process: %m");
	return 0;
}
