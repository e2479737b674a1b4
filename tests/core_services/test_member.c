/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member for cluster.c, whose struct cluster it reads from descriptor 0. Its argument says which one it is; it writes a byte to
 * descriptor 1 when it serves.
 */
#include "cluster.h"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/member.h>

#define MS UINT64_C(1000000)

static volatile sig_atomic_t terminated;

static void on_signal(int number)
{
	terminated = number;
}

/* A runner that waits for a disk sends no heartbeats. The threads that are there already are not bound by this. */
static bool forbid_reading_files(void)
{
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pread64, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};

	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
	       prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){4, filter}) == 0;
}

static int serve(struct weft_member *member)
{
	enum weft_member_phase phase;
	bool told = false;

	while ((phase = weft_member_phase(member)) < WEFT_MEMBER_DRAINED) {
		if (phase == WEFT_MEMBER_SERVING && !told)
			told = write(STDOUT_FILENO, "", 1) == 1;
		if (terminated)
			weft_member_drain(member);
		weft_worker_turn(weft_member_worker(member), WEFT_NEVER);
	}
	weft_member_close(&member);
	return phase != WEFT_MEMBER_DRAINED;
}

int main(int argc, char **argv)
{
	const char *log = getenv("WEFT_LOG");
	enum weft_log_level level = WEFT_LOG_ERROR;
	struct weft_member_opts opts;
	struct weft_node_opts node;
	struct weft_member *member;
	struct cluster cluster;
	unsigned int index;
	char dir[128];

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	setpgid(0, 0); /* a stopped process gets SIGHUP when its group is orphaned, which other tests can cause */
	signal(SIGTERM, on_signal);
	if (argc != 2 || read(STDIN_FILENO, &cluster, sizeof cluster) != sizeof cluster ||
	    (log && weft_log_level_parse(log, &level) < 0))
		return 2;
	weft_log_set_sink(weft_log_to_stderr, level, NULL);
	index = (unsigned int)strtoul(argv[1], NULL, 10);
	snprintf(dir, sizeof dir, "%s/%s", cluster.dir, cluster.members[index].name);

	weft_node_opts_init(&node, sizeof node);
	node.name = cluster.members[index].name;
	node.idle = WEFT_IDLE_BLOCK;
	node.pages = WEFT_PAGES_SMALL;
	node.allowed_uids = &cluster.allowed_uid;
	node.allowed_uid_count = cluster.allowed_uid != 0;
	weft_member_opts_init(&opts, sizeof opts);
	opts.node = &node;
	opts.cluster = cluster.name;
	opts.data_dir = cluster.durable ? dir : NULL;
	opts.role = cluster.role;
	opts.zone = cluster.zone[0] ? cluster.zone : NULL;
	opts.profile = cluster.metal ? WEFT_PROFILE_METAL : WEFT_PROFILE_DEFAULT;
	opts.founders = index < cluster.count ? cluster.count : 0;
	opts.grace_ns = cluster.grace_ms ? cluster.grace_ms * MS : opts.grace_ns;
	opts.policy.priority = cluster.priority;
	opts.policy.voters = cluster.voters ? cluster.voters : opts.policy.voters;
	opts.policy.replace_ns = cluster.replace_ms ? cluster.replace_ms * MS : opts.policy.replace_ns;
	opts.policy.snapshot_bytes = cluster.snapshot_bytes ? cluster.snapshot_bytes : opts.policy.snapshot_bytes;
	if (weft_member_open(&opts, &member) < 0)
		return weft_fail(NULL);
	for (unsigned int i = 0; i < cluster.count; i++)
		if (weft_member_seed(member, cluster.members[i].name) < 0)
			return weft_fail(NULL);
	if (cluster.runner_reads_nothing && !forbid_reading_files())
		return 2;
	return serve(member);
}
