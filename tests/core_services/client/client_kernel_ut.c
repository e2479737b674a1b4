/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What only the kernel can witness: which user a process is, and that it makes no system call.
 */
#include "cluster.h"
#include "expect.h"
#include "suite.h"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/registry.h>

enum { ROOT, FRIEND = 65534, STRANGER = 65533 };

static struct cluster cluster = {.count = 1, .allowed_uid = FRIEND};
static struct weft_control *control;

/* In a child that is that user, and has tried to connect. */
static void run_as(uid_t uid, void (*run)(int opened))
{
	struct weft_control_opts opts = {sizeof opts, cluster.name, .allowed_uids = &(uint32_t){ROOT}, 1};
	pid_t child = fork();
	int status;

	if (!child) {
		OK(setresgid(uid, uid, uid) || setresuid(uid, uid, uid));
		run(weft_control_open(&opts, SOON, &control));
		syscall(SYS_exit_group, 0);
	}
	IS(waitpid(child, &status, 0), child);
	OK(status);
}

static void be_refused(int opened)
{
	IS(opened, -WEFT_EACCES);
	SAYS("does not let this process in");
}

static int uid_of(const struct weft_config_change *change, void *user)
{
	(void)user;
	return (int)change->uid;
}

static void be_served(int opened)
{
	struct weft_config_range range = {"n", "friend", 0, WEFT_CONFIG_STALE};

	OK(opened);
	set_number(control, "friend", 1);
	IS(number_at(control, "friend", WEFT_CONFIG_STALE), 1);
	IS(weft_config_history(control, &range, SOON, uid_of, NULL, NULL), FRIEND);
}

static void another_user_is_served_only_if_it_is_allowed(void)
{
	run_as(STRANGER, be_refused);
	run_as(FRIEND, be_served);
}

static void die_of_system_calls(void)
{
	struct sock_filter steps[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_exit_group, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog program = {SUITE_COUNT(steps), steps};

	OK(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program));
}

static void read_and_look_up(int opened)
{
	struct weft_instance instance;

	OK(opened);
	set_number(control, "a", 7);
	OK(weft_registry_register(control, "it", NULL, SOON, NULL));
	alarm(PATIENCE_NS / (1000 * MS)); /* asking for the time may be one */
	die_of_system_calls();
	while (number_at(control, "a", WEFT_CONFIG_LOCAL) != 7 ||
	       weft_registry_lookup(control, "it", NULL, &instance) < 0)
		continue; /* a starved member is stale for a while */
	IS(number_at(control, "none", WEFT_CONFIG_STALE), -WEFT_ENOENT);
}

static void local_reads_and_lookups_make_no_system_call(void)
{
	run_as(ROOT, read_and_look_up);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(another_user_is_served_only_if_it_is_allowed),
		SUITE_CASE(local_reads_and_lookups_make_no_system_call),
	};
	int status;

	if (geteuid() != ROOT) {
		puts("skipped: needs root, to be another user");
		return 77;
	}
	unsetenv("WEFT_RUNTIME_DIR"); /* no other user could reach it */
	cluster_open(&cluster);
	status = suite_main("client_kernel", cases, SUITE_COUNT(cases), argc, argv);
	cluster_close(&cluster);
	return status;
}
