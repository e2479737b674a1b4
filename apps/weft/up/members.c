/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts the members of `weft up`, and hears when they are ready.
 */
#include "host/install.h"
#include "up/up.h"

#include <errno.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include <weft/plan.h>

#define VOTERS_MAX 7u
#define SMALL_CLUSTER_MAX 16u

static int refused(const char *what)
{
	return weft_set_error(weft_error_from_errno(errno), "%s cannot be created: %s", what, strerror(errno));
}

struct up_member *up_member_of(struct up *up, pid_t pid)
{
	for (unsigned int i = 0; pid && i < up->count; i++)
		if (up->members[i].process.pid == pid)
			return &up->members[i];
	return NULL;
}

/* ---- readiness, as in sd_notify(3) ---- */

/* At an abstract address that the kernel chooses; it also tells who has sent what. */
static int open_notify_socket(struct up *up)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	socklen_t len = sizeof address;
	int on = 1;

	up->notify_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (up->notify_fd < 0 || setsockopt(up->notify_fd, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) < 0 ||
	    bind(up->notify_fd, (struct sockaddr *)&address, sizeof address.sun_family) < 0 ||
	    getsockname(up->notify_fd, (struct sockaddr *)&address, &len) < 0)
		return refused("a socket");
	address.sun_path[0] = '@';
	return setenv("NOTIFY_SOCKET", address.sun_path, 1) < 0 ? refused("an environment") : 0;
}

void up_listen(struct up *up)
{
	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct ucred))];
	char text[256] = "";
	struct iovec room = {text, sizeof text - 1};
	struct msghdr message = {.msg_iov = &room,
				 .msg_iovlen = 1,
				 .msg_control = control,
				 .msg_controllen = sizeof control};
	struct up_member *member;
	struct ucred sender;

	if (recvmsg(up->notify_fd, &message, 0) < 0 || !CMSG_FIRSTHDR(&message))
		return;
	memcpy(&sender, CMSG_DATA((struct cmsghdr *)control), sizeof sender);
	member = up_member_of(up, sender.pid);
	if (member && strstr(text, "READY=1"))
		member->is_ready = true;
}

/* ---- in the child ---- */

/* Each weftd plans as if it had the host to itself, so all would poll on the same two cores. */
static void share_all_cores(void)
{
	struct weft_cpu_limits limits;
	char cpus[1024];

	weft_cpu_limits_read(NULL, &limits);
	setenv("WEFT_CONTROL_CORES", weft_cpuset_format(&limits.affinity, cpus, sizeof cpus), 0);
	setenv("WEFT_CONTROL_IDLE", "block", 0);
}

static void become_member(const struct up *up, const struct up_member *member)
{
	/* The founders are the only seeds, because each seed costs each member a link. */
	unsigned int founder_count = MIN(up->count, VOTERS_MAX);
	const char *name = member->name;
	char seeds[8 + VOTERS_MAX * (WEFT_NAME_MAX + 1)] = "static", founders[12], voters[12], data_dir[PATH_MAX] = "";
	/* clang-format off */
	const char *argv[17 + UP_OPTIONS_MAX] = {
		"weftd", "--cluster", up->cluster, "--name", name, "--founders", founders, "--voters", voters,
		"--discovery", seeds, "--data-dir", data_dir,
		"--listen=", "--share=", "--tls-dir=", /* whatever the environment says */
	};
	/* clang-format on */
	const char **end = argv;

	for (unsigned int i = 0; i < founder_count; i++)
		strcat(strcat(seeds, " "), up->members[i].name);
	snprintf(founders, sizeof founders, "%u", member < up->members + founder_count ? founder_count : 0);
	snprintf(voters, sizeof voters, "%u", MIN((up->count - 1) | 1, VOTERS_MAX));
	if (up->data_dir)
		snprintf(data_dir, sizeof data_dir, "%s/%s", up->data_dir, name);
	while (*end)
		end++;
	memcpy(end, up->options, up->option_count * sizeof *end);
	setenv("WEFT_LOG", "error", 0);
	install_exec_weftd("weft up", (char **)argv);
}

static void exec_next_member(char **argv, void *user)
{
	const struct up *up = user;

	(void)argv;
	become_member(up, &up->members[up->started - 1]);
}

/* It has a session of its own, since Ctrl-C and our SIGTERM together would end it without draining. */
int up_start_next(struct up *up)
{
	struct child_spec spec = {.group = CHILD_SESSION_LEADER, .exec = exec_next_member, .user = up};

	return weft__child_start(&spec, &up->members[up->started++].process) ? 0 : refused("a process");
}

int up_prepare(struct up *up)
{
	int rc = open_notify_socket(up);

	if (rc == 0 && up->data_dir && mkdir(up->data_dir, 0700) < 0 && errno != EEXIST)
		return refused(up->data_dir);
	if (up->count > SMALL_CLUSTER_MAX)
		share_all_cores();
	for (unsigned int i = 0; i < up->count; i++)
		snprintf(up->members[i].name, sizeof up->members[i].name, UP_NAME_FORMAT, up->cluster, i + 1);
	return rc;
}
