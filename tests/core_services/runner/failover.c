/* SPDX-License-Identifier: Apache-2.0 */
/*
 * failover kill|stop|mixed ROUNDS [metal|mirrors]: three members with disks, and clients that put, compare-and-set and read all the while.
 * In each round the leader is killed, or stopped as if its machine had lost power, or any of them or all are; then they come back.
 * Fails unless what the clients saw is linearizable, a last read of each key included. Prints how long the next put has taken.
 * With `mirrors` there are also two mirrors in a chain, with clients of their own, and one of them is killed in each round.
 */
#include "cluster.h"
#include "linearizable.h"
#include "patience.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft/hash.h>
#include <weft/histogram.h>
#include <weft/member.h>

#define MEMBERS 3
#define MIRRORS 2
#define CLIENTS (MEMBERS + MIRRORS + 1) /* one for each member, and one that takes any */
#define PER_KEY 32                      /* operations; then the next key is used */
#define OPERATIONS_MAX (1u << 21)

static struct cluster cluster = {.durable = true, .snapshot_bytes = 1 << 20, .grace_ms = 600000};
static struct operation operations[OPERATIONS_MAX];
static atomic_uint begun; /* also the clock of the history */
static atomic_bool over;

static void need(bool holds, const char *what)
{
	if (holds)
		return;
	fprintf(stderr, "FAILED: %s (%s)\n", what, weft_last_error());
	abort();
}

static void operate(struct weft_control *control, unsigned int key, struct operation *operation)
{
	char path[16];
	struct weft_config_op op = {WEFT_CONFIG_SET, path, weft_value_integer((int64_t)operation->value), 0};
	struct weft_config_compare compare = {WEFT_CONFIG_IF_VALUE, path, 0,
					      weft_value_integer((int64_t)operation->expected)};
	struct weft_config_txn txn = {"t", &compare, operation->type == OPERATION_CAS, &op, 1, 0};
	struct weft_config_entry *entry = NULL;
	int rc;

	snprintf(path, sizeof path, "%u", key);
	if (operation->type == OPERATION_GET) {
		rc = weft_config_fetch(control, "t", path, WEFT_CONFIG_LINEARIZABLE, patience_end_ns(), &entry);
		need(rc == 0 || rc == -WEFT_ENOENT, "a read has failed");
		operation->value = entry ? (uint64_t)entry->value.integer : 0;
		free(entry);
	} else {
		rc = weft_config_commit(control, &txn, patience_end_ns(), NULL);
		operation->refused = rc == -WEFT_ECONFLICT;
		need(rc == 0 || operation->refused, "a change has failed");
	}
}

static void *client(void *member)
{
	struct weft_control *control = cluster_connect(&cluster, *(int *)member);

	while (!atomic_load_explicit(&over, memory_order_relaxed)) {
		/* pairs with the load below in other threads: one order of all calls and returns */
		unsigned int number = atomic_fetch_add_explicit(&begun, 1, memory_order_seq_cst);
		struct operation *operation = &operations[number];

		need(number < OPERATIONS_MAX, "the history is full");
		*operation = (struct operation){weft_hash_u64(number) % 3, .expected = number + 1, .value = number + 2,
						.called = 2 * (uint64_t)number + 1};
		operate(control, number / PER_KEY, operation);
		/* pairs with the fetch_add above */
		operation->returned = 2 * (uint64_t)atomic_load_explicit(&begun, memory_order_seq_cst);
		usleep(500);
	}
	weft_control_close(&control);
	return NULL;
}

static void check_history(unsigned int count)
{
	struct weft_control *control = cluster_connect(&cluster, -1);

	for (unsigned int first = 0; first < count; first += PER_KEY) {
		unsigned int of_key = count - first < PER_KEY ? count - first : PER_KEY;
		struct operation history[PER_KEY + 1];

		memcpy(history, operations + first, of_key * sizeof *history);
		history[of_key] = (struct operation){OPERATION_GET, .called = UINT32_MAX - 1, .returned = UINT32_MAX};
		operate(control, first / PER_KEY, &history[of_key]);
		need(is_linearizable(history, of_key + 1), "the history of a key is not linearizable");
	}
	weft_control_close(&control);
}

static void put(struct weft_control *control)
{
	operate(control, UINT32_MAX, &(struct operation){OPERATION_PUT, .value = patience_end_ns()});
}

/* Who measures is with the leader if that is killed, and has to find another member too; a machine without power has no clients. */
static uint64_t strike(unsigned int victim, int number)
{
	struct weft_control *control = cluster_connect(&cluster, number == SIGKILL ? -1 : (int)(victim + 1) % MEMBERS);
	uint64_t gap_ns;

	put(control);
	gap_ns = weft_clock_now(weft_clock_real());
	cluster_signal(&cluster, victim, number);
	put(control);
	gap_ns = weft_clock_now(weft_clock_real()) - gap_ns;
	weft_control_close(&control);
	if (number == SIGSTOP)
		cluster_signal(&cluster, victim, SIGCONT);
	else
		cluster_start(&cluster, victim);
	return gap_ns;
}

static void play_round(const char *how, unsigned int round, struct weft_histogram *gaps)
{
	static const int signals[] = {SIGKILL, SIGSTOP, SIGTERM};
	unsigned int goal = atomic_load_explicit(&begun, memory_order_relaxed) + 100, leader;

	need(PATIENCE_UNTIL(usleep(1000), atomic_load_explicit(&begun, memory_order_relaxed) >= goal),
	     "the clients stand still");
	leader = cluster_leader(&cluster, round % MEMBERS);
	if (strcmp(how, "mixed") != 0) {
		weft_histogram_record(gaps, strike(leader, strcmp(how, "stop") == 0 ? SIGSTOP : SIGKILL));
	} else if (round % 4 < 3) {
		weft_histogram_record(gaps, strike((leader + round / 4 % 2) % MEMBERS, signals[round % 4]));
	} else {
		for (unsigned int i = 0; i < MEMBERS; i++)
			cluster_signal(&cluster, i, SIGKILL);
		for (unsigned int i = 0; i < MEMBERS; i++)
			cluster_start(&cluster, i);
	}
	for (unsigned int i = 0; i < MEMBERS; i++)
		cluster_await(&cluster, i);
}

/* Their zone has no voter, so one feeds the other. */
static void restart_mirror(unsigned int index)
{
	if (cluster.members[index].pid)
		cluster_signal(&cluster, index, SIGKILL);
	cluster.role = WEFT_MEMBER_MIRROR;
	snprintf(cluster.zone, sizeof cluster.zone, "far");
	cluster_start(&cluster, index);
	cluster.role = WEFT_MEMBER_AUTO;
	cluster.zone[0] = 0;
	cluster_await(&cluster, index);
}

int main(int argc, char **argv)
{
	static int members[CLIENTS] = {-1, 0, 1, 2, 3, 4};
	unsigned int mirrors = argc > 3 && strcmp(argv[3], "mirrors") == 0 ? MIRRORS : 0;
	unsigned int clients = CLIENTS - MIRRORS + mirrors;
	struct weft_histogram *gaps = NULL;
	pthread_t threads[CLIENTS];
	unsigned int count;

	need(argc >= 3 && weft_histogram_open(&gaps) == 0, "usage: failover kill|stop|mixed ROUNDS [metal|mirrors]");
	cluster.metal = argc > 3 && !mirrors;
	cluster_open(&cluster);
	for (unsigned int i = 0; i < mirrors; i++)
		restart_mirror(MEMBERS + i);
	for (unsigned int i = 0; i < clients; i++)
		need(pthread_create(&threads[i], NULL, client, &members[i]) == 0, "no thread");
	for (unsigned int round = 0; round < strtoul(argv[2], NULL, 10); round++) {
		play_round(argv[1], round, gaps);
		if (mirrors)
			restart_mirror(MEMBERS + round % mirrors);
	}
	atomic_store_explicit(&over, true, memory_order_relaxed);
	for (unsigned int i = 0; i < clients; i++)
		pthread_join(threads[i], NULL);
	count = atomic_load_explicit(&begun, memory_order_relaxed);
	check_history(count);
	cluster_close(&cluster);
	printf("{\"operations\":%u,\"next_put_ms\":{\"p50\":%.1f,\"p99\":%.1f,\"max\":%.1f}}\n", count,
	       (double)weft_histogram_percentile(gaps, 50) / 1e6, (double)weft_histogram_percentile(gaps, 99) / 1e6,
	       (double)weft_histogram_max(gaps) / 1e6);
	weft_histogram_close(&gaps);
	return 0;
}
