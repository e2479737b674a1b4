/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Workers that sleep at once: they interrupt no other core, and miss no message for that.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <linux/filter.h>
#include <linux/membarrier.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/weft.h>

#define MESSAGES 10000
#define SPINS 2000

static atomic_uint received;

/* Of this thread, and those that it starts. */
static bool die_of_membarrier(void)
{
	struct sock_filter steps[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_membarrier, 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, MEMBARRIER_CMD_GLOBAL_EXPEDITED, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};

	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
	       prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){sizeof steps / sizeof *steps, steps}) ==
		       0;
}

static void count(struct weft_rx *rx, void *user)
{
	(void)rx;
	(void)user;
	atomic_fetch_add_explicit(&received, 1, memory_order_relaxed);
}

/* Without a back-stop, which would hide a wake-up that was missed. */
static void *sleep_between_messages(void *worker)
{
	weft_worker_take(worker);
	while (atomic_load_explicit(&received, memory_order_relaxed) < MESSAGES) {
		if (!weft_worker_arm(worker))
			continue;
		if (!poll(&(struct pollfd){weft_worker_fd(worker), POLLIN, 0}, 1, PATIENCE_NS / 1000000))
			break;
		weft_worker_disarm(worker);
		weft_worker_poll(worker);
	}
	return NULL;
}

static struct weft_node *open_node(const char *role, struct weft_channel **channel)
{
	struct weft_node_opts opts;
	struct weft_node *node;
	char name[32];

	snprintf(name, sizeof name, "%s-%d", role, (int)getpid());
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.idle = WEFT_IDLE_BLOCK;
	CU_ASSERT_FATAL(weft_node_open(&opts, &node) == 0 && weft_channel_open(node, "c", NULL, channel) == 0);
	return node;
}

static void each_message_wakes_a_worker_that_runs_no_membarrier(void)
{
	struct weft_channel *in, *out;
	struct weft_node *from, *to;
	struct weft_worker *worker;
	struct weft_sender *sender;
	pthread_t thread;

	CU_ASSERT_FATAL(die_of_membarrier());
	from = open_node("from", &out);
	to = open_node("to", &in);
	worker = weft_node_worker(from, 0);
	weft_channel_handle(in, count, NULL);
	CU_ASSERT_FATAL(weft_sender_open(worker, out, weft_node_name(to), NULL, &sender) == 0);
	CU_ASSERT_FATAL(pthread_create(&thread, NULL, sleep_between_messages, weft_node_worker(to, 0)) == 0);
	for (unsigned int sent = 1; sent <= MESSAGES; sent++) {
		CU_ASSERT_FATAL(PATIENCE_UNTIL(weft_worker_poll(worker), weft_send(sender, "", 1) == 0));
		/* The next one comes just as the other goes to sleep, a little later each time. */
		for (unsigned int spins = 0;
		     spins < SPINS && atomic_load_explicit(&received, memory_order_relaxed) < sent; spins++)
			weft_clock_ticks();
		CU_ASSERT_FATAL(
			PATIENCE_UNTIL(usleep(1), atomic_load_explicit(&received, memory_order_relaxed) == sent));
		for (unsigned int spins = sent % 16; spins; spins--)
			weft_clock_ticks();
	}
	pthread_join(thread, NULL);
	weft_worker_take(weft_node_worker(to, 0));
	weft_node_close(&to);
	weft_node_close(&from);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_message_wakes_a_worker_that_runs_no_membarrier),
	};

	return suite_main("workers that block", cases, SUITE_COUNT(cases), argc, argv);
}
