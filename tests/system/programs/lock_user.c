/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For test_coordination.py. `lock_user api` checks the library's calls among several connections. `lock_user contend FILE` takes
 * a lock again and again, and appends its token to FILE while it holds it.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/barrier.h>
#include <weft/group.h>
#include <weft/lock.h>
#include <weft/weft.h>

#define CONNECTIONS 5
#define MILLISECOND_NS UINT64_C(1000000)
#define CHECK(condition) check(condition, #condition, __LINE__)
#define UNTIL(condition)     \
	while (!(condition)) \
	weft_worker_turn(worker, in_ms(10))

static struct weft_control *controls[CONNECTIONS];
static struct weft_worker *worker;
static struct weft_lock_opts patient; /* outlasts a stall of the machine */

static void check(bool holds, const char *text, int line)
{
	if (holds)
		return;
	fprintf(stderr, "line %d: %s; the last error is: %s\n", line, text, weft_last_error());
	exit(1);
}

static uint64_t in_ms(uint64_t ms)
{
	return weft_clock_now(weft_clock_real()) + ms * MILLISECOND_NS;
}

static bool has_instances(const char *name, unsigned int wanted)
{
	unsigned int count;

	return weft_registry_count(controls[0], name, NULL, &count) == 0 && count == wanted;
}

static void queue_up(struct weft_lock **locks, const char *name, unsigned int permits)
{
	struct weft_lock_opts opts = patient;

	opts.permits = permits;
	for (unsigned int i = 0; i < CONNECTIONS; i++) {
		CHECK(weft_lock_acquire_async(controls[i], name, &opts, WEFT_NEVER, NULL, &locks[i]) == 0);
		UNTIL(has_instances(name, i + 1));
	}
}

static void grants_are_in_order(void)
{
	struct weft_lock *locks[CONNECTIONS];
	uint64_t last = 0;

	queue_up(locks, "fair", 1);
	weft_lock_close(&locks[2]); /* its successor must wait on */
	for (unsigned int i = 0; i < CONNECTIONS; i++) {
		if (!locks[i])
			continue;
		UNTIL(weft_lock_token(locks[i]));
		CHECK(weft_lock_token(locks[i]) > last);
		last = weft_lock_token(locks[i]);
		CHECK(weft_control_sync(controls[i], WEFT_NEVER) == 0);
		for (unsigned int later = i + 1; later < CONNECTIONS; later++)
			CHECK(!locks[later] || weft_lock_check(locks[later]) == -WEFT_EEXPIRED);
		CHECK(weft_lock_release(&locks[i], WEFT_NEVER) == 0);
	}
}

static void a_semaphore_admits_its_permits(void)
{
	struct weft_lock *locks[CONNECTIONS], *other;

	queue_up(locks, "pair", 2);
	for (unsigned int i = 1; i < CONNECTIONS - 1; i++) { /* the oldest holder stays */
		UNTIL(weft_lock_token(locks[0]) && weft_lock_token(locks[i]));
		CHECK(weft_control_sync(controls[i], WEFT_NEVER) == 0 && !weft_lock_token(locks[i + 1]));
		CHECK(weft_lock_release(&locks[i], WEFT_NEVER) == 0);
	}
	CHECK(weft_lock_acquire(controls[1], "pair", &patient, WEFT_NEVER, &other) == -WEFT_ECONFLICT);
	CHECK(weft_barrier_wait(controls[1], "pair", 1, WEFT_NEVER, NULL) == -WEFT_ECONFLICT);
	weft_lock_close(&locks[0]);
	weft_lock_close(&locks[CONNECTIONS - 1]);
	UNTIL(has_instances("pair", 0));
}

static void failed_requests_are_withdrawn(void)
{
	struct weft_lock_opts hasty = patient;
	struct weft_lock *lock, *other;
	uint64_t token;

	hasty.no_wait = true;
	CHECK(weft_lock_acquire(controls[0], "one", &hasty, WEFT_NEVER, &lock) == 0);
	CHECK(weft_lock_acquire(controls[0], "default/one", NULL, WEFT_NEVER, &other) == -WEFT_EEXIST);
	CHECK(weft_lock_acquire(controls[1], "one", &hasty, WEFT_NEVER, &other) == -WEFT_EEXIST);
	CHECK(weft_lock_acquire(controls[1], "one", NULL, in_ms(30), &other) == -WEFT_ETIMEDOUT);
	CHECK(weft_lock_acquire(controls[1], "one", NULL, 0, &other) == -WEFT_ETIMEDOUT);
	CHECK(weft_lock_acquire(controls[1], "no name", NULL, WEFT_NEVER, &other) == -WEFT_EINVAL);
	for (unsigned int turns = 0; turns < 8; turns++) { /* closed at each stage of the request */
		CHECK(weft_lock_acquire_async(controls[2], "one", NULL, WEFT_NEVER, NULL, &other) == 0);
		for (unsigned int i = 0; i < turns; i++)
			weft_worker_turn(worker, in_ms(1));
		weft_lock_close(&other);
	}
	token = weft_lock_token(lock);
	weft_lock_close(&lock); /* asking again at once must not keep the old place */
	CHECK(weft_lock_acquire(controls[0], "one", &patient, WEFT_NEVER, &lock) == 0 && weft_lock_token(lock) > token);
	CHECK(weft_lock_release(&lock, WEFT_NEVER) == 0);
	UNTIL(has_instances("one", 0));
}

static void count_change(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
			 void *counts)
{
	(void)instance, (void)revision;
	((unsigned int *)counts)[event]++;
}

/* This is what keeps a release from waking all waiters. */
static void a_watch_of_one_instance_ignores_the_others(void)
{
	unsigned int counts[WEFT_REGISTRY_RESET + 1] = {0};
	struct weft_lock *locks[CONNECTIONS];
	struct weft_registry_watch *watch;

	queue_up(locks, "watched", 1);
	UNTIL(weft_lock_token(locks[0]));
	CHECK(weft_registry_watch_instance(controls[1], "watched", weft_lock_token(locks[0]), count_change, counts,
					   &watch) == 0);
	UNTIL(counts[WEFT_REGISTRY_SYNCED]);
	for (unsigned int i = CONNECTIONS; i--;)
		CHECK(weft_lock_release(&locks[i], WEFT_NEVER) == 0);
	UNTIL(counts[WEFT_REGISTRY_REMOVED]);
	CHECK(counts[WEFT_REGISTRY_ADDED] == 1 && counts[WEFT_REGISTRY_REMOVED] == 1);
	weft_registry_watch_close(&watch);
}

static void count_message(struct weft_rx *rx, void *count)
{
	(void)rx;
	++*(unsigned int *)count;
}

static void close_on_leaving(enum weft_monitor_event event, const struct weft_instance *instance, void *monitor)
{
	(void)instance;
	if (event == WEFT_MONITOR_LEFT)
		weft_monitor_close(monitor);
}

static void a_group_delivers_to_its_members(struct weft_node *node)
{
	struct weft_group *groups[2];
	struct weft_group_missed missed;
	struct weft_monitor *monitor;
	struct weft_channel *channel;
	static unsigned int received;
	uint64_t tokens[2];

	CHECK(weft_channel_open(node, "team", NULL, &channel) == 0);
	weft_channel_handle(channel, count_message, &received);
	CHECK(weft_monitor_open(controls[0], "team", close_on_leaving, &monitor, &monitor) == 0);
	for (unsigned int i = 0; i < 2; i++)
		CHECK(weft_group_open(controls[i], channel, "team", &groups[i]) == 0 &&
		      weft_group_join(groups[i], WEFT_NEVER, &tokens[i]) == 0);
	CHECK(weft_group_join(groups[0], WEFT_NEVER, NULL) == -WEFT_EEXIST);
	CHECK(weft_group_wait(groups[0], 3, in_ms(20)) == -WEFT_ETIMEDOUT);
	CHECK(weft_group_wait(groups[0], 2, WEFT_NEVER) == 0);
	UNTIL(weft_group_send_all(groups[0], "x", 1, &missed) != -WEFT_ESTALE);
	CHECK(missed.count == 0);
	UNTIL(weft_group_send(groups[0], tokens[1], "x", 1) == 0);
	UNTIL(weft_group_send(groups[0], 0, "x", 1) == 0);
	UNTIL(received == 4);
	CHECK(weft_group_leave(groups[1], WEFT_NEVER) == 0);
	UNTIL(!monitor);
	UNTIL(weft_group_send(groups[0], tokens[1], "x", 1) == -WEFT_ENOENT);
	weft_group_close(&groups[0]);
	weft_group_close(&groups[1]);
	UNTIL(has_instances("team", 0));
}

static int check_api(void)
{
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;

	weft_lock_opts_init(&patient, sizeof patient);
	patient.doubt_ns = 60000 * MILLISECOND_NS;
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	weft_control_opts_init(&opts, sizeof opts);
	CHECK(weft_node_open(&node_opts, &opts.node) == 0);
	for (unsigned int i = 0; i < CONNECTIONS; i++)
		CHECK(weft_control_open(&opts, WEFT_NEVER, &controls[i]) == 0);
	worker = weft_control_worker(controls[0]);
	grants_are_in_order();
	a_semaphore_admits_its_permits();
	failed_requests_are_withdrawn();
	a_watch_of_one_instance_ignores_the_others();
	a_group_delivers_to_its_members(opts.node);
	for (unsigned int i = 0; i < CONNECTIONS; i++)
		weft_control_close(&controls[i]);
	weft_node_close(&opts.node);
	return 0;
}

static void on_lost(struct weft_lock *lock, int status, void *user)
{
	(void)lock, (void)user;
	fprintf(stderr, "lost: %s\n", weft_error_text(status));
}

/* The holder keeps the lock while the file "hold" exists, so that a test can find it and strike. */
static int contend(const char *file)
{
	int fd = open(file, O_WRONLY | O_APPEND | O_CREAT, 0666);
	struct weft_control_opts control_opts;
	struct weft_lock_opts opts;
	struct weft_lock *lock;

	weft_control_opts_init(&control_opts, sizeof control_opts);
	control_opts.wait_for_member = true;
	weft_lock_opts_init(&opts, sizeof opts);
	opts.on_lost = on_lost;
	CHECK(fd >= 0 && weft_control_open(&control_opts, WEFT_NEVER, &controls[0]) == 0);
	worker = weft_control_worker(controls[0]);
	for (;;) {
		CHECK(weft_lock_acquire(controls[0], "history", &opts, WEFT_NEVER, &lock) == 0);
		for (unsigned int i = 0; weft_lock_token(lock) && (i < 2 || access("hold", F_OK) == 0); i++) {
			uint64_t next_ns = in_ms(5);

			if (weft_lock_check(lock) == 0)
				dprintf(fd, "%" PRIu64 " %d\n", weft_lock_token(lock), (int)getpid());
			UNTIL(in_ms(0) >= next_ns);
		}
		weft_lock_close(&lock);
	}
}

int main(int argc, char **argv)
{
	return argc == 3 && strcmp(argv[1], "contend") == 0 ? contend(argv[2]) : check_api();
}
