/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The guarantees of topics on a simulated cluster (cluster_sim.h) under random faults, checked after each step. Publishers come and
 * go on all hosts. Each host has a blocking subscriber; one also has a subscriber that drops, and one a subscriber that stalls.
 * WEFT_TEST_RUNS gives the number of seeds. The bridges have no data workers; tree_ut checks the trees.
 */
#include "cluster_sim.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <inttypes.h>
#include <stdio.h>
#include <weft/log.h>

#define SECOND (1000 * SIM_MS)
#define FEEDS_MAX 1024u
#define MESSAGE_WORDS 64
#define BROADCAST_HOSTS 9u /* the fewest among which a bridge broadcasts */
#define SINKS_MAX (SIM_HOSTS_MAX + 2)
#define FAULTS_NS (70 * SECOND)
#define WAIT_MAX_NS (80 * SECOND) /* for one publisher; the stalling subscriber takes up to 35 s at a time */

enum scenario {
	STALLS,  /* one weftd stalls again and again, within the grace time */
	OUTAGES, /* any weftd stalls, restarts or is cut off, within the grace time */
	LONG_OUTAGES,
};

enum planted_fault { NO_FAULT, FORGETS_STREAMS, TAKES_DAMPED_FOR_DEAD };

static struct feed {
	struct topic_stream *stream; /* NULL: its publisher has closed */
	struct topic_core *core;
	uint64_t id, published, opened_ns, close_ns;
	enum { FEED_PENDING, FEED_SUCCEEDED, FEED_FAILED } result; /* a warning counts as a failure */
	bool is_slow;                                              /* the stalling subscriber wants it */
	bool is_excused;                                           /* it has met a limit or a long outage */
	struct progress {
		uint64_t next, missed;
		bool is_cut_off; /* the last report said that anything from next on may be missing */
	} at[SINKS_MAX];
} feeds[FEEDS_MAX];

static struct sink {
	struct topic_subscription subscription;
	struct topic_core *core;
	uint64_t stalled_until_ns;
} sinks[SINKS_MAX];

static struct {
	unsigned int feed_count, sink_count;
	unsigned int victim;
	bool has_slow_burst;
	enum { NOTHING, KILLED, CUT_OFF } repair;
	uint64_t repair_ns, next_fault_ns, excused_until_ns;
	const char *violation;
	const struct feed *culprit;
} run;

static struct {
	unsigned int refusals, doubts, full_sessions, failures, gaps;
	uint64_t broadcasts, damped;
} reached;

static uint64_t seed;
static unsigned int seed_count = 6;
static bool is_wide;

static uint64_t below(uint64_t bound)
{
	return weft_random_below(&sim.random, bound);
}

static void require(bool condition, const struct feed *feed, const char *violation)
{
	if (condition || run.violation)
		return;
	run.violation = violation;
	run.culprit = feed;
}

static struct feed *feed_of(uint64_t id)
{
	struct feed *feed = feeds + run.feed_count - 1;

	for (; feed->id != id; feed--)
		WEFT_ASSERT(feed > feeds);
	return feed;
}

/* ---- publishers ---- */

static void on_refusal(uint64_t id)
{
	feed_of(id)->is_excused = true;
	reached.refusals++;
}

static bool wants(const struct sink *sink, const struct feed *feed)
{
	return sink != &sinks[run.sink_count - 1] || feed->is_slow;
}

static void on_finished(struct topic_core *core, struct topic_stream *stream)
{
	struct feed *feed = feed_of(stream->id);

	(void)core;
	feed->result = stream->owed || (feed->is_excused && stream->obstacle == TOPIC_UNREACHED) ? FEED_FAILED
												 : FEED_SUCCEEDED;
	reached.failures += feed->result == FEED_FAILED;
	require(feed->result == FEED_SUCCEEDED || feed->is_excused, feed, "a publisher has failed without a cause");
	for (unsigned int i = 0; feed->result == FEED_SUCCEEDED && !feed->is_excused && i < run.sink_count; i++)
		require(sinks[i].subscription.depth || !wants(&sinks[i], feed) || feed->at[i].next > feed->published,
			feed, "a publisher has succeeded before a blocking subscriber had everything");
}

static void open_feed(struct topic_core *core)
{
	struct feed *feed = &feeds[run.feed_count];
	char topic[32];

	if (run.feed_count == FEEDS_MAX)
		return;
	*feed = (struct feed){.core = core,
			      .opened_ns = sim.now_ns,
			      .close_ns = sim.now_ns + below(below(20) ? SECOND / 2 : 20 * SECOND),
			      .is_slow = run.has_slow_burst || !below(16),
			      .is_excused = sim.now_ns < run.excused_until_ns};
	snprintf(topic, sizeof topic, "%s.%u", feed->is_slow ? "slow" : "fast", run.feed_count);
	if (weft__topic_publisher_open(core, topic, &feed->stream) < 0) {
		reached.full_sessions++;
		return;
	}
	feed->id = feed->stream->id;
	for (unsigned int i = 0; i < run.sink_count; i++)
		feed->at[i].next = 1;
	run.feed_count++;
}

static void publish(bool may_open)
{
	unsigned int count = below(1500) ? !below(50) : 20;

	run.has_slow_burst = count > 1 && !below(2);
	for (struct topic_core *core = &sim.hosts[below(3)].session; may_open && count; count--)
		open_feed(core);
	for (struct feed *feed = feeds; feed < feeds + run.feed_count; feed++) {
		if (feed->result == FEED_PENDING)
			require(sim.now_ns < feed->opened_ns + sim.grace_ns + WAIT_MAX_NS, feed,
				"a publisher waits for ever");
		if (!feed->stream)
			continue;
		if ((!feed->published || !below(20)) && weft__topic_stream_make_room(feed->core, feed->stream)) {
			const uint64_t message[MESSAGE_WORDS] = {feed->id, ++feed->published};

			WEFT_ASSERT(weft__topic_publish(feed->core, feed->stream, message, sizeof message, NULL) == 0);
		}
		if (sim.now_ns >= feed->close_ns) {
			weft__topic_publisher_close(feed->core, feed->stream);
			feed->stream = NULL;
		}
	}
}

/* ---- subscribers ---- */

static void add_sink(unsigned int host, const char *pattern, unsigned int depth)
{
	struct sink *sink = &sinks[run.sink_count++];

	*sink = (struct sink){.subscription.depth = depth, .core = &sim.hosts[host].session};
	snprintf(sink->subscription.pattern, sizeof sink->subscription.pattern, "%s", pattern);
	WEFT_ASSERT(weft__topic_subscribe(sink->core, &sink->subscription));
}

static void check(const struct sink *sink, const struct weft_topic_message *message)
{
	struct feed *feed = feed_of(message->publisher);
	struct progress *at = &feed->at[sink - sinks];
	const struct topic_stream *stream = weft__topic_stream_find(sink->core, feed->id);

	if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN && stream->offer.resumption == TOPIC_RESUME_IN_DOUBT) {
		require(sim.now_ns - feed->opened_ns >= sink->core->limits.tombstone_ns / 2, feed,
			"a new publisher is in doubt");
		feed->is_excused = true;
		at->next = topic_max(at->next, message->sequence);
		reached.doubts++;
	} else {
		require(message->sequence >= at->next, feed, "a message is delivered or reported twice");
		require(message->sequence <= at->next, feed, "a message is skipped without a report");
	}
	at->is_cut_off = message->missed == WEFT_TOPIC_MISSED_UNKNOWN;
	if (message->missed) {
		require(feed->is_excused || (sink->subscription.depth && !at->is_cut_off), feed,
			"a loss is reported without a cause");
		reached.gaps += !at->is_cut_off && !sink->subscription.depth;
		at->next += at->is_cut_off ? 0 : message->missed;
	} else {
		const uint64_t expected[MESSAGE_WORDS] = {feed->id, at->next++};

		require(message->len_bytes == sizeof expected && memcmp(message->data, expected, sizeof expected) == 0,
			feed, "a message is damaged");
	}
	require(at->next <= feed->published + 1, feed, "a message is reported that was never published");
}

static void step(bool may_open)
{
	publish(may_open);
	sim_step();
	for (struct sink *sink = sinks; sink < sinks + run.sink_count; sink++) {
		const struct weft_topic_message *message;

		while (sim.now_ns >= sink->stalled_until_ns &&
		       (message = weft__topic_take(sink->core, &sink->subscription)))
			if (message->publisher)
				check(sink, message);
			else
				require(run.excused_until_ns, feeds, "a loss notice comes without a long outage");
	}
}

/* Each message has been delivered, or one end has been told that it may not have been. */
static const struct feed *find_unsettled(void)
{
	for (const struct feed *feed = feeds; feed < feeds + run.feed_count; feed++)
		for (unsigned int i = 0; feed->result != FEED_FAILED && i < run.sink_count; i++)
			if (feed->result == FEED_PENDING ||
			    (wants(&sinks[i], feed) && feed->at[i].next <= feed->published && !feed->at[i].is_cut_off))
				return feed;
	return NULL;
}

/* A bridge that kept a stream would offer it to the next subscriber, which would report its messages as missed. */
static const struct feed *find_leftover(void)
{
	for (unsigned int i = 0; i < sim.host_count; i++)
		if (sim.hosts[i].bridge->core.by_id.count)
			return feed_of(TOPIC_STREAM(sim.hosts[i].bridge->core.streams.next)->id);
	return NULL;
}

/* ---- faults ---- */

static void repair(void)
{
	if (run.repair == KILLED)
		sim_start(run.victim);
	else if (run.repair == CUT_OFF)
		weft_overlay_sim_partition(sim.overlay, run.victim, 0);
	run.repair = NOTHING;
}

static void disturb(enum scenario scenario)
{
	uint64_t duration_ns = scenario == LONG_OUTAGES ? below(15 * SECOND) : SECOND + below(SECOND);
	uint64_t kind = scenario == STALLS ? 0 : below(scenario == OUTAGES ? 4 : 2);
	struct sink *slow = &sinks[run.sink_count - 1];

	if (sim.now_ns >= run.repair_ns)
		repair();
	if (scenario != STALLS && sim.now_ns > slow->stalled_until_ns + SECOND && !below(500))
		slow->stalled_until_ns = sim.now_ns + below(35 * SECOND);
	if (sim.now_ns < run.next_fault_ns)
		return;
	run.victim = scenario == STALLS ? 1 : (unsigned int)below(3);
	run.repair_ns = sim.now_ns + duration_ns;
	run.next_fault_ns = run.repair_ns + (scenario == STALLS ? SECOND : 3 * SECOND) + below(2 * SECOND);
	run.repair = kind == 0 ? NOTHING : kind == 1 ? CUT_OFF : KILLED;
	if (run.repair == NOTHING)
		sim_pause(run.victim, duration_ns);
	else if (run.repair == CUT_OFF)
		weft_overlay_sim_partition(sim.overlay, run.victim, 1);
	else
		sim_kill(run.victim);
	if (duration_ns < 3 * SECOND)
		return;
	run.excused_until_ns = run.next_fault_ns;
	for (struct feed *feed = feeds; feed < feeds + run.feed_count; feed++)
		feed->is_excused = true;
}

static void forget_streams(struct topic_core *core)
{
	weft__topic_tombstones_free(core);
	core->tombstones = (struct topic_tombstones){0};
}

static void print_stream(const char *process, unsigned int host, struct topic_core *core, uint64_t id)
{
	const struct topic_stream *stream = weft__topic_stream_find(core, id);

	if (!stream)
		return;
	printf("  %s %u: state %d, next %" PRIu64 ", end %" PRIu64 ", owed %" PRIu64 ", paused at %" PRIu64 "\n",
	       process, host, stream->state, stream->next, stream->end, stream->owed, stream->receive.paused_at);
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		printf("    to %s: cursor %" PRIu64 ", acked %" PRIu64 ", base %" PRId64 ", blocks %d, awaits %d\n",
		       reader->peer ? reader->peer->member ?: "local" : "subscriber", reader->cursor, reader->acked,
		       (int64_t)reader->base, reader->is_blocking, (int)reader->awaited);
	}
}

static void print_violation(enum scenario scenario, uint64_t number)
{
	printf("\nscenario %d, run %" PRIu64 ", at %" PRIu64 " ms, publisher opened at %" PRIu64 " ms: %s\n", scenario,
	       number, sim.now_ns / SIM_MS, run.culprit->opened_ns / SIM_MS, run.violation);
	for (unsigned int i = 0; i < sim.host_count; i++) {
		print_stream("session", i, &sim.hosts[i].session, run.culprit->id);
		print_stream("bridge", i, &sim.hosts[i].bridge->core, run.culprit->id);
	}
	for (unsigned int i = 0; i < run.sink_count; i++)
		printf("  subscriber %u is at %" PRIu64 " of %" PRIu64 "\n", i, run.culprit->at[i].next,
		       run.culprit->published + 1);
}

static void open_run(uint64_t number, uint64_t grace_ns)
{
	static const char *const topologies[] = {"hyparview", "mesh", "client-server:h0,h1,h2"};

	memset(&run, 0, sizeof run);
	sim_open(is_wide           ? SIM_HOSTS_MAX
		 : number % 6 == 5 ? BROADCAST_HOSTS
				   : 4,
		 topologies[number % 3], grace_ns, number);
	sim.on_refusal = on_refusal;
	for (unsigned int i = 0; i < sim.host_count; i++) {
		sim.hosts[i].session.on_finished = on_finished;
		add_sink(i, ">", 0);
	}
	add_sink(1, ">", 2);
	add_sink(3, "slow.*", 0);
	for (uint64_t end_ns = sim.now_ns + 3 * SECOND; sim.now_ns < end_ns;)
		step(false);
}

static void close_run(void)
{
	for (unsigned int i = 0; i < run.sink_count; i++)
		weft__topic_unsubscribe(sinks[i].core, &sinks[i].subscription);
	sim_close();
}

/* NULL, or the guarantee that was broken. */
static const char *simulate(enum scenario scenario, uint64_t number, enum planted_fault fault)
{
	uint64_t end_ns;

	open_run(number, TOPIC_GRACE_NS);
	sim.takes_damped_for_dead = fault == TAKES_DAMPED_FOR_DEAD;
	for (end_ns = sim.now_ns + FAULTS_NS; sim.now_ns < end_ns && !run.violation; step(true)) {
		disturb(scenario);
		for (unsigned int i = 0; fault == FORGETS_STREAMS && i < sim.host_count; i++)
			forget_streams(&sim.hosts[i].session);
	}
	repair();
	for (end_ns += WAIT_MAX_NS; sim.now_ns < end_ns && !run.violation && (find_unsettled() || find_leftover());)
		step(false);
	require(!find_unsettled(), find_unsettled(), "a message is neither delivered nor reported");
	require(!find_leftover(), find_leftover(), "a bridge keeps a stream for ever");
	if (run.violation && fault == NO_FAULT)
		print_violation(scenario, number);
	reached.broadcasts += sim.broadcasts;
	reached.damped += sim.damped;
	close_run();
	return run.violation;
}

static void explore(enum scenario scenario)
{
	memset(&reached, 0, sizeof reached);
	for (unsigned int i = 0; i < seed_count; i++)
		CU_ASSERT_PTR_NULL(simulate(scenario, seed + i, NO_FAULT));
	printf("refusals %u, doubts %u, full sessions %u, failed publishers %u, gaps %u ", reached.refusals,
	       reached.doubts, reached.full_sessions, reached.failures, reached.gaps);
}

static void repeated_short_stalls_lose_nothing(void)
{
	explore(STALLS);
	CU_ASSERT(reached.damped && reached.broadcasts);
}

static void outages_within_the_grace_time_lose_nothing_but_at_a_limit(void)
{
	explore(OUTAGES);
	/* Some ranges of seeds miss one of the limits. */
	for (unsigned int i = seed_count;
	     i < 8 * seed_count && !(reached.refusals && reached.doubts && reached.full_sessions); i++)
		CU_ASSERT_PTR_NULL(simulate(OUTAGES, seed + i, NO_FAULT));
	CU_ASSERT(reached.refusals && reached.doubts && reached.full_sessions);
}

static void the_slower_heartbeats_of_many_hosts_lose_nothing(void)
{
	is_wide = true;
	CU_ASSERT_PTR_NULL(simulate(OUTAGES, seed, NO_FAULT));
	is_wide = false;
}

static void what_longer_outages_lose_is_reported(void)
{
	explore(LONG_OUTAGES);
	CU_ASSERT(reached.failures && reached.gaps);
}

/* A member that has stalled for over 2 minutes discards its table. */
static void the_member_table_does_not_cut_a_long_grace_time_short(void)
{
	open_run(0, 300 * SECOND);
	for (unsigned int i = 0; i < 2; i++) {
		open_feed(&sim.hosts[i].session);
		feeds[i].close_ns = sim.now_ns + 5 * SECOND;
	}
	for (unsigned int i = 0; i < 100; i++)
		step(false);
	sim_pause(1, 130 * SECOND);
	while (!run.violation && find_unsettled())
		step(false);
	if (run.violation)
		print_violation(STALLS, 0);
	CU_ASSERT_PTR_NULL(run.violation);
	close_run();
}

static void a_subscription_takes_one_broadcast_and_reaches_every_host(void)
{
	memset(&run, 0, sizeof run);
	sim_open(BROADCAST_HOSTS, "hyparview", TOPIC_GRACE_NS, seed);
	for (unsigned int i = 0; i < 3 * SECOND / SIM_STEP_NS; i++)
		sim_step();
	sim.interest_frames = 0;
	add_sink(4, "news", 0);
	for (unsigned int i = 0; i < SECOND / SIM_STEP_NS; i++)
		sim_step();
	CU_ASSERT_EQUAL(sim.interest_frames, 1);
	for (unsigned int host = 0; host < BROADCAST_HOSTS; host++) {
		const struct topic_host *subscriber = weft__topic_host_find(&sim.hosts[host].hosts,
									    weft_overlay_sim_id(sim.overlay, 4));

		CU_ASSERT(host == 4 || subscriber->peer.interest.pattern_bytes == sizeof "news" + 1);
	}
	close_run();
}

static bool finds(enum scenario scenario, enum planted_fault fault, const char *words)
{
	for (unsigned int i = 0; i < seed_count; i++)
		if (strstr(simulate(scenario, seed + i, fault) ?: "", words))
			return true;
	return false;
}

static void the_checks_find_duplicates_if_sessions_forget_streams(void)
{
	CU_ASSERT(finds(OUTAGES, FORGETS_STREAMS, "twice"));
}

static void the_checks_find_a_host_that_damping_cuts_off(void)
{
	CU_ASSERT(finds(STALLS, TAKES_DAMPED_FOR_DEAD, "without a cause"));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(repeated_short_stalls_lose_nothing),
		SUITE_CASE(outages_within_the_grace_time_lose_nothing_but_at_a_limit),
		SUITE_CASE(the_slower_heartbeats_of_many_hosts_lose_nothing),
		SUITE_CASE(what_longer_outages_lose_is_reported),
		SUITE_CASE(the_member_table_does_not_cut_a_long_grace_time_short),
		SUITE_CASE(a_subscription_takes_one_broadcast_and_reaches_every_host),
		SUITE_CASE(the_checks_find_duplicates_if_sessions_forget_streams),
		SUITE_CASE(the_checks_find_a_host_that_damping_cuts_off),
	};
	const char *runs = getenv("WEFT_TEST_RUNS");

	seed = suite_seed();
	seed_count = runs ? (unsigned int)strtoul(runs, NULL, 10) : seed_count;
	return suite_main("topics on a simulated cluster", cases, SUITE_COUNT(cases), argc, argv);
}
