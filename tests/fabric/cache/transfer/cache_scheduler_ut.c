/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scheduler in a simulated cluster, where each host's link sends one piece per step.
 */
#include "seed.h"
#include "suite.h"
#include "transfer/scheduler.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/hash.h>

#define HOSTS_MAX 65
#define QUEUE_MAX 1024
#define STEP_NS UINT64_C(40000000)
#define SEEDS 100

enum behaviour { HONEST, DEAD, SILENT, CORRUPT, CUTS_OFF, BEHAVIOURS };

struct request {
	struct host *from;
	uint32_t piece, sequence;
};

static struct host {
	struct weft__scheduler scheduler;
	bool is_holder;
	enum behaviour behaviour;
	unsigned int fails_at; /* the step from which it behaves so */
	unsigned int sent, received, queued;
	struct request queue[QUEUE_MAX];
	struct weft__slot *verifying[SCHEDULER_WINDOW];
	bool is_intact[SCHEDULER_WINDOW];
} hosts[HOSTS_MAX]; /* a host's member id is its index */

static unsigned int host_count, step;
static uint32_t piece_count;
static uint64_t random_state;

static unsigned int below(unsigned int limit)
{
	return (unsigned int)(weft_hash_u64(++random_state) % limit);
}

static uint64_t now_ns(void)
{
	return (step + 1) * STEP_NS;
}

static enum behaviour behaviour_of(const struct host *host)
{
	return step >= host->fails_at ? host->behaviour : HONEST;
}

static bool is_running(const struct host *host)
{
	return behaviour_of(host) != DEAD && behaviour_of(host) != SILENT;
}

static void open_cluster(unsigned int count, uint32_t pieces, uint64_t seed)
{
	memset(hosts, 0, count * sizeof *hosts);
	for (unsigned int i = 0; i < count; i++)
		weft__scheduler_init(&hosts[i].scheduler);
	host_count = count;
	piece_count = pieces;
	random_state = nth_seed(seed) << 32;
	step = 0;
}

static void start_broadcast(void)
{
	uint64_t receivers[HOSTS_MAX];

	hosts[0].is_holder = true;
	for (unsigned int i = 1; i < host_count; i++)
		receivers[i - 1] = i;
	for (unsigned int i = 1; i < host_count; i++) {
		uint64_t ancestors[SCHEDULER_SOURCES_MAX];
		unsigned int even = weft__tree_ancestors(receivers, host_count - 1, i - 1, 0, ancestors);
		unsigned int odd = weft__tree_ancestors(receivers, host_count - 1, i - 1, 1, ancestors + even);

		weft__scheduler_add_trees(&hosts[i].scheduler, 0, ancestors, even, even + odd);
	}
}

static bool send_request(const struct weft__slot *slot, void *user)
{
	struct host *source = &hosts[slot->source->member];

	CU_ASSERT_TRUE_FATAL(slot->piece < piece_count && source->queued < QUEUE_MAX);
	if (behaviour_of(source) == DEAD)
		return false;
	source->queue[source->queued++] = (struct request){user, slot->piece, slot->sequence};
	return true;
}

static void deliver(const struct host *source, struct host *to, struct weft__slot *slot)
{
	size_t index = (size_t)(slot - to->scheduler.slots);

	CU_ASSERT_FALSE_FATAL(weft__scheduler_has(&to->scheduler, slot->piece));
	weft__scheduler_receiving(slot);
	weft__scheduler_received(&to->scheduler, slot, behaviour_of(source) != CUTS_OFF, now_ns());
	if (behaviour_of(source) == CUTS_OFF)
		return;
	to->verifying[index] = slot;
	to->is_intact[index] = behaviour_of(source) != CORRUPT;
}

/* Sends the oldest piece that it has, and tells the other requesters to wait. */
static void serve(struct host *host)
{
	unsigned int kept = 0;
	bool has_sent = false;

	for (unsigned int i = 0; i < host->queued; i++) {
		struct request request = host->queue[i];
		struct weft__slot *slot = weft__scheduler_heard(&request.from->scheduler, request.sequence, now_ns());

		if (has_sent || !(host->is_holder || weft__scheduler_has(&host->scheduler, request.piece))) {
			host->queue[kept++] = request;
			continue;
		}
		has_sent = true;
		host->sent++;
		if (slot)
			deliver(host, request.from, slot);
	}
	host->queued = kept;
}

static void fetch(struct host *host)
{
	for (unsigned int i = 0; i < SCHEDULER_WINDOW; i++) {
		if (!host->verifying[i] || (random_state && !below(4)))
			continue;
		weft__scheduler_verified(&host->scheduler, host->verifying[i], host->is_intact[i]);
		host->received += host->is_intact[i];
		host->verifying[i] = NULL;
	}
	if (weft__scheduler_has(&host->scheduler, 0))
		host->scheduler.piece_count = piece_count;
	weft__scheduler_run(&host->scheduler, now_ns(), send_request, host);
}

/* Runs until each host that is running has the blob, or no source is left to it. Returns how many lack it. */
static unsigned int run(void)
{
	for (; step < 10000; step++) {
		unsigned int lacking = 0, stuck = 0;

		for (struct host *host = hosts; host < hosts + host_count; host++) {
			if (host->is_holder || !is_running(host))
				continue;
			fetch(host);
			lacking += host->received < piece_count;
			stuck += weft__scheduler_needs_sources(&host->scheduler);
			CU_ASSERT_EQUAL_FATAL(host->received, host->scheduler.verified_count);
		}
		if (lacking == stuck)
			return lacking;
		for (struct host *host = hosts; host < hosts + host_count; host++)
			if (is_running(host))
				serve(host);
	}
	CU_FAIL("the transfer does not end");
	return host_count;
}

static void add_holders(void)
{
	for (unsigned int i = 1; i < host_count; i++) {
		hosts[i].is_holder = true;
		CU_ASSERT_TRUE(weft__scheduler_add(&hosts[0].scheduler, i, SCHEDULER_ALL_STRIPES, 0));
	}
}

static void a_fetch_uses_its_sources_evenly(void)
{
	open_cluster(5, 401, 0);
	add_holders();
	CU_ASSERT_EQUAL(run(), 0);
	for (unsigned int i = 1; i < host_count; i++)
		CU_ASSERT_TRUE(hosts[i].sent >= 100 && hosts[i].sent <= 101);
	CU_ASSERT_TRUE(step < 110);
}

static void one_honest_source_is_enough(void)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		open_cluster(6, 1 + (uint32_t)seed * 2, seed);
		add_holders();
		for (unsigned int i = 1; i < host_count; i++) {
			hosts[i].behaviour = (enum behaviour)below(BEHAVIOURS);
			hosts[i].fails_at = below(20);
		}
		hosts[1 + below(5)].behaviour = HONEST;
		CU_ASSERT_EQUAL_FATAL(run(), 0);
		for (uint32_t piece = 0; piece <= piece_count; piece++)
			CU_ASSERT_EQUAL_FATAL(weft__scheduler_has(&hosts[0].scheduler, piece), piece < piece_count);
	}
}

static void a_corrupt_source_is_banned_at_once_and_a_silent_one_after_three_attempts(void)
{
	open_cluster(3, 50, 0);
	add_holders();
	hosts[1].behaviour = CORRUPT;
	hosts[2].behaviour = SILENT;
	for (unsigned int attempt = 1; attempt <= SCHEDULER_ATTEMPTS; attempt++) {
		CU_ASSERT_EQUAL(run(), 1);
		CU_ASSERT_FALSE(weft__scheduler_add(&hosts[0].scheduler, 1, SCHEDULER_ALL_STRIPES, 0));
		CU_ASSERT_EQUAL(weft__scheduler_add(&hosts[0].scheduler, 2, SCHEDULER_ALL_STRIPES, 0),
				attempt < SCHEDULER_ATTEMPTS);
	}
	CU_ASSERT_EQUAL(hosts[0].received, 0);
}

static void in_a_broadcast_no_host_sends_more_than_one_copy(void)
{
	for (unsigned int count = 2; count <= HOSTS_MAX; count += count < 10 ? 1 : 11) {
		open_cluster(count, 200, 0);
		start_broadcast();
		CU_ASSERT_EQUAL(run(), 0);
		for (unsigned int i = 0; i < count; i++)
			CU_ASSERT_TRUE(hosts[i].sent <= piece_count);
		CU_ASSERT_TRUE(step < piece_count * 5 / 4);
	}
}

static void a_broadcast_survives_failures_of_any_hosts_but_its_origin(void)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		open_cluster(2 + (unsigned int)seed % 16, 40, seed);
		start_broadcast();
		for (unsigned int i = 1; i < host_count; i++) {
			hosts[i].behaviour = below(2) ? HONEST : (enum behaviour)below(BEHAVIOURS);
			hosts[i].fails_at = below(40);
		}
		CU_ASSERT_EQUAL_FATAL(run(), 0);
	}
}

static void start_concurrent_gets(void)
{
	hosts[0].is_holder = true;
	for (unsigned int i = 1; i < host_count; i++) {
		uint64_t ancestors[SCHEDULER_ANCESTORS_MAX];
		unsigned int count = 0;

		for (size_t position = i - 1; position > 0 && count < SCHEDULER_ANCESTORS_MAX; count++) {
			position = weft__chain_parent(position);
			ancestors[count] = position + 1;
		}
		weft__scheduler_add(&hosts[i].scheduler, 0, SCHEDULER_ALL_STRIPES, 0);
		weft__scheduler_redirect(&hosts[i].scheduler, ancestors, count);
	}
}

static void eight_gets_at_once_take_little_longer_than_one(void)
{
	open_cluster(9, 128, 0);
	start_concurrent_gets();
	CU_ASSERT_EQUAL(run(), 0);
	for (unsigned int i = 0; i < host_count; i++)
		CU_ASSERT_TRUE(hosts[i].sent <= piece_count);
	CU_ASSERT_TRUE(step < piece_count * 6 / 5);
}

static void among_many_gets_no_host_sends_more_than_two_copies(void)
{
	open_cluster(HOSTS_MAX, 20, 0);
	start_concurrent_gets();
	CU_ASSERT_EQUAL(run(), 0);
	for (unsigned int i = 0; i < host_count; i++)
		CU_ASSERT_TRUE(hosts[i].sent <= (i ? 2 : 1) * piece_count);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_fetch_uses_its_sources_evenly),
		SUITE_CASE(one_honest_source_is_enough),
		SUITE_CASE(a_corrupt_source_is_banned_at_once_and_a_silent_one_after_three_attempts),
		SUITE_CASE(in_a_broadcast_no_host_sends_more_than_one_copy),
		SUITE_CASE(a_broadcast_survives_failures_of_any_hosts_but_its_origin),
		SUITE_CASE(eight_gets_at_once_take_little_longer_than_one),
		SUITE_CASE(among_many_gets_no_host_sends_more_than_two_copies),
	};

	return suite_main("cache scheduler", cases, SUITE_COUNT(cases), argc, argv);
}
