/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic protocol by seed, in virtual time. Every message that any subscriber takes is checked for order and content.
 */
#include "protocol_net.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define SEEDS 8
#define STEPS_MAX 60000
#define TRACED_EVERY 125

struct sink {
	struct topic_subscription subscription;
	unsigned int node;
	unsigned int pace; /* messages for each step */
	uint64_t first, next, received, missed, losses;
};

static struct sink sinks[2 * NET_HOSTS_MAX];
static unsigned int sink_count;
static struct topic_stream *stream;
static uint64_t seed, published, published_bytes;
static unsigned int large_every;

static size_t length_of(uint64_t sequence)
{
	uint64_t hash = weft_hash_u64(sequence);

	if (sequence % large_every == 0)
		return TOPIC_SMALL_MAX_BYTES + 1 + hash % 150000;
	return hash % (sequence % 64 ? 40 : TOPIC_SMALL_MAX_BYTES + 1);
}

/* Each message is a different window of these bytes. */
static const uint8_t *content_of(uint64_t sequence)
{
	static uint64_t words[21000];

	for (size_t i = words[1] ? SIZE_MAX : 0; i < sizeof words / sizeof *words; i++)
		words[i] = weft_hash_u64(i);
	return (const uint8_t *)words + sequence % 9973;
}

static struct sink *add_sink(unsigned int host, unsigned int depth, unsigned int history)
{
	struct sink *sink = memset(&sinks[sink_count++], 0, sizeof *sink);

	sink->node = NET_APP(host);
	sink->pace = 500;
	sink->subscription.depth = depth;
	sink->subscription.history = history;
	snprintf(sink->subscription.pattern, sizeof sink->subscription.pattern, "%s", host % 2 ? "a.*" : "a.b");
	weft__topic_subscribe(net.cores[sink->node], &sink->subscription);
	return sink;
}

static struct weft_trace_context trace_of(uint64_t sequence)
{
	struct weft_trace_context context = {.trace_id = {1}, .state = WEFT_TRACE_VALID};

	memcpy(context.span_id, &sequence, sizeof sequence);
	return context;
}

/* A context may be lost with its frame, but never ends up on another message. */
static void check_trace(const struct weft_topic_message *message)
{
	const struct weft_trace_context expected = trace_of(message->sequence);

	CU_ASSERT_FATAL(message->trace ? memcmp(message->trace, &expected, sizeof expected) == 0
				       : message->sequence % TRACED_EVERY || net.fault_rate > 0);
}

static void check(struct sink *sink, const struct weft_topic_message *message)
{
	if (!sink->next)
		sink->first = sink->next = message->sequence;
	CU_ASSERT_EQUAL_FATAL(message->sequence, sink->next);
	if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN) {
		sink->losses++;
	} else if (message->missed) {
		sink->missed += message->missed;
		sink->next += message->missed;
	} else {
		CU_ASSERT_FATAL(message->len_bytes == length_of(sink->next) &&
				memcmp(message->data, content_of(sink->next), message->len_bytes) == 0);
		check_trace(message);
		sink->received++;
		sink->next++;
	}
}

static void step(unsigned int steps)
{
	while (steps--) {
		net_step();
		for (struct sink *sink = sinks; sink < sinks + sink_count; sink++) {
			const struct weft_topic_message *message;

			for (unsigned int i = 0;
			     i < sink->pace && !net.is_stopped[sink->node] &&
			     (message = weft__topic_take(net.cores[sink->node], &sink->subscription));
			     i++)
				check(sink, message);
		}
	}
}

static bool try_publish(void)
{
	struct topic_core *core = net.cores[NET_PUBLISHER];
	size_t len_bytes = length_of(published + 1);
	struct weft_loan *loan = NULL;

	if (!weft__topic_stream_make_room(core, stream) ||
	    (len_bytes > TOPIC_SMALL_MAX_BYTES && weft__topic_loan_get(core, len_bytes, &loan) < 0))
		return false;
	published++;
	published_bytes += len_bytes;
	if (loan)
		memcpy(weft_loan_data(loan), content_of(published), len_bytes);
	if (published % TRACED_EVERY == 0)
		weft__topic_trace_keep(stream, published, (struct weft_trace_context[]){trace_of(published)});
	weft__topic_publish(core, stream, content_of(published), len_bytes, loan);
	return true;
}

/* False: it is still blocked after that many steps. */
static bool publish_within(uint64_t count, unsigned int steps)
{
	for (; count && steps; steps--) {
		for (uint64_t burst = weft_random_below(&net.random, 200); burst && count && try_publish(); burst--)
			count--;
		step(1);
	}
	return !count;
}

static void publish(uint64_t count)
{
	CU_ASSERT_FATAL(publish_within(count, STEPS_MAX));
}

static void open_world(unsigned int hosts, uint64_t run)
{
	net_open(hosts, seed + run);
	sink_count = 0;
	published = published_bytes = 0;
	large_every = 1000;
	for (unsigned int host = 0; host < hosts; host++)
		add_sink(host, 0, 0);
	step(20);
	CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(net.cores[NET_PUBLISHER], "a.b", &stream), 0);
}

static bool is_settled(void)
{
	for (unsigned int i = 0; i < sink_count; i++)
		if (sinks[i].next != published + 1)
			return false;
	for (unsigned int host = 0; host < net.hosts; host++)
		if (net.cores[NET_BRIDGE(host)]->by_id.count)
			return false;
	return !net.cores[NET_PUBLISHER] || !net.cores[NET_PUBLISHER]->by_id.count;
}

/* Every subscriber must account for every message, and nothing may be left on the way. */
static void close_world(void)
{
	if (net.cores[NET_PUBLISHER]) {
		weft__topic_stream_end(net.cores[NET_PUBLISHER], stream, stream->next);
		stream->has_publisher = false;
	}
	for (unsigned int i = 0; i < STEPS_MAX && !is_settled(); i++)
		step(1);
	CU_ASSERT(is_settled());
	for (unsigned int i = 0; i < sink_count; i++)
		weft__topic_unsubscribe(net.cores[sinks[i].node], &sinks[i].subscription);
	CU_ASSERT_EQUAL(net_close(), 0);
}

static bool all_got_everything(void)
{
	for (unsigned int i = 0; i < sink_count; i++)
		if (sinks[i].received != published)
			return false;
	return true;
}

static void patterns_match_whole_tokens(void)
{
	CU_ASSERT(weft__topic_matches("a.*.c", "a.bb.c") && weft__topic_matches("a.>", "a.b.c"));
	CU_ASSERT(weft__topic_matches(">", "a") && weft__topic_matches("*", "a") && weft__topic_matches("a", "a"));
	CU_ASSERT(!weft__topic_matches("a.>", "a") && !weft__topic_matches("a.*", "a.b.c"));
	CU_ASSERT(!weft__topic_matches("a", "ab") && !weft__topic_matches("ab", "a") &&
		  !weft__topic_matches("a", "a.b"));
	CU_ASSERT(!weft__topic_is_valid("a*", true) && !weft__topic_is_valid("a.", true) &&
		  !weft__topic_is_valid("", true));
}

static void loss_repeats_and_reordering_are_repaired(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		open_world(run % 2 ? 4 : NET_HOSTS_MAX, run);
		net.fault_rate = 0.03;
		sinks[1].pace = 20;
		publish(10000);
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void one_copy_goes_to_each_host_or_one_to_the_tree(void)
{
	open_world(4, 0);
	add_sink(1, 0, 0);
	add_sink(1, 0, 0);
	step(20);
	CU_ASSERT_EQUAL(weft__topic_stream_subscribers(stream), 6);
	large_every = UINT32_MAX;
	publish(20000);
	close_world();
	CU_ASSERT(net.broadcast_bytes == 0 && net.direct_bytes < 4 * published_bytes && all_got_everything());

	open_world(NET_HOSTS_MAX, 0);
	step(20);
	large_every = UINT32_MAX;
	publish(20000);
	close_world();
	CU_ASSERT(net.broadcast_bytes + net.direct_bytes < 2 * published_bytes && all_got_everything());
}

static void back_pressure_reaches_across_hosts(void)
{
	open_world(3, 0);
	sinks[2].pace = 0;
	CU_ASSERT(!publish_within(WEFT_TOPIC_HISTORY_MAX + 1, 1000));
	CU_ASSERT(published == WEFT_TOPIC_HISTORY_MAX && sinks[1].received == published);
	sinks[2].pace = 100;
	publish(5000);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void subscribers_that_drop_hold_nobody_up(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		struct sink *latest, *slow;

		open_world(3, run);
		net.fault_rate = 0.01;
		latest = add_sink(1, 1, 0);
		slow = add_sink(2, 100, 0);
		latest->pace = 0;
		slow->pace = 3;
		step(1000);
		publish(20000);
		step(2000);
		latest->pace = 1;
		close_world();
		CU_ASSERT(latest->received == 1 && latest->missed == published - 1);
		CU_ASSERT(slow->received >= 100 && slow->missed > 0 && sinks[2].received == published);
	}
}

static void history_serves_late_subscribers_on_any_host(void)
{
	open_world(3, 0);
	publish(6000);
	step(200);
	for (unsigned int host = 0; host < 3; host++)
		add_sink(host, 0, 100 * host);
	step(200);
	publish(100);
	close_world();
	for (unsigned int host = 0; host < 3; host++)
		CU_ASSERT(sinks[3 + host].received == 100 * host + 100 && sinks[host].received == published);
}

static void set_partition(unsigned int host, bool is_cut, bool is_mutual)
{
	net_set_link(NET_BRIDGE(host), NET_BRIDGE(0), !is_cut);
	if (is_mutual || !is_cut)
		net_set_link(NET_BRIDGE(0), NET_BRIDGE(host), !is_cut);
}

/* A bridge restarts, or two hosts are cut off, while up to count messages are published. */
static void suffer_outage(uint64_t count)
{
	unsigned int host = (unsigned int)weft_random_below(&net.random, net.hosts);
	uint64_t kind = host ? weft_random_below(&net.random, 3) : 0;

	if (kind)
		set_partition(host, true, kind == 1);
	else
		net_kill(NET_BRIDGE(host));
	publish_within(count, 500);
	if (kind)
		set_partition(host, false, true);
	else
		net_start(NET_BRIDGE(host));
}

static void short_outages_are_repaired_from_the_history(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		open_world(run % 2 ? 3 : NET_HOSTS_MAX, run);
		for (unsigned int i = 0; i < 6; i++) {
			publish(500);
			suffer_outage(1000);
			publish(200);
			step(300);
		}
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void any_mix_of_faults_is_repaired_or_reported(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		open_world(run % 4 ? 3 : NET_HOSTS_MAX, run);
		net.fault_rate = 0.02;
		large_every = run % 2 ? 1000 : 150;
		for (unsigned int i = 0; i < 6; i++) {
			unsigned int host = (unsigned int)weft_random_below(&net.random, net.hosts);

			add_sink(host, (unsigned int)weft_random_below(&net.random, 3), 30 * i)->pace = 10 + 50 * i;
			net.is_stopped[NET_APP(host)] = i % 2;
			suffer_outage(weft_random_below(&net.random, 7000));
			net.is_stopped[NET_APP(host)] = false;
			publish(weft_random_below(&net.random, 500));
		}
		step(1500);
		publish(1);
		net.fault_rate = 0;
		close_world();
	}
}

static void a_dead_publisher_is_reported_on_every_host(void)
{
	open_world(3, 0);
	publish(100);
	step(100);
	net_kill(NET_PUBLISHER);
	step(100);
	close_world();
	CU_ASSERT(all_got_everything() && sinks[0].losses == 1 && sinks[1].losses == 1 && sinks[2].losses == 1);
}

static void more_patterns_than_fit_a_frame_still_match(void)
{
	struct topic_subscription *many = calloc(400, sizeof *many);

	CU_ASSERT_PTR_NOT_NULL_FATAL(many);
	open_world(2, 0);
	for (unsigned int i = 0; many && i < 400; i++) {
		snprintf(many[i].pattern, sizeof many[i].pattern, "%0200u", i);
		weft__topic_subscribe(net.cores[NET_APP(1)], &many[i]);
	}
	publish(100);
	step(100);
	CU_ASSERT(net.links[NET_BRIDGE(1)][NET_APP(1)].peer.pattern_count == 1 && all_got_everything());
	for (unsigned int i = 0; many && i < 400; i++)
		weft__topic_unsubscribe(net.cores[NET_APP(1)], &many[i]);
	free(many);
	close_world();
}

static bool is_subscribed(const struct topic_stream *published_on)
{
	return weft__topic_stream_subscribers(published_on) == 1;
}

/* Without status frames, each peer takes the others for version 0.1 and sends whole lists. */
static void one_more_pattern_costs_little_beside_thousands(void)
{
	const unsigned int count = 3000;
	struct topic_subscription *many = calloc(count + 2, sizeof *many);

	CU_ASSERT_PTR_NOT_NULL_FATAL(many);
	for (unsigned int is_old = 0; many && is_old < 2; is_old++) {
		struct topic_stream *streams[2];

		net_open(2, seed);
		sink_count = 0;
		net.lost_type = is_old ? TOPIC_STATUS : 0;
		for (unsigned int i = 0; i < count + 2; i++)
			snprintf(many[i].pattern, sizeof many[i].pattern, "md.%u", i);
		for (unsigned int i = 0; i < count; i++)
			weft__topic_subscribe(net.cores[NET_APP(1)], &many[i]);
		for (unsigned int i = 0; i < 2; i++)
			weft__topic_publisher_open(net.cores[NET_PUBLISHER], many[count + i].pattern, &streams[i]);
		step(50);
		net.lost_type = is_old ? TOPIC_STATUS : TOPIC_CHANGES; /* the next change reveals the loss */
		weft__topic_subscribe(net.cores[NET_APP(1)], &many[count]);
		step(50);
		CU_ASSERT(is_subscribed(streams[0]) == is_old);
		net.lost_type = 0;
		weft__topic_subscribe(net.cores[NET_APP(1)], &many[count + 1]);
		step(50);
		CU_ASSERT(is_subscribed(streams[0]) && is_subscribed(streams[1]));
		net.control_bytes = 0;
		weft__topic_unsubscribe(net.cores[NET_APP(1)], &many[count + 1]);
		step(50);
		CU_ASSERT(is_subscribed(streams[0]) && weft_list_empty(&streams[1]->readers));
		CU_ASSERT(is_old ? net.control_bytes > (uint64_t)8 * count : net.control_bytes < 200);
		for (unsigned int i = 0; i <= count; i++)
			weft__topic_unsubscribe(net.cores[NET_APP(1)], &many[i]);
		CU_ASSERT_EQUAL(net_close(), 0);
	}
	free(many);
}

static void thousands_of_publishers_resume_without_repeats(void)
{
	const unsigned int count = 1500;
	unsigned int received = 0;
	struct topic_core *core;

	open_world(2, 0);
	core = net.cores[NET_PUBLISHER];
	sinks[1].pace = 0;
	step(20);
	for (unsigned int i = 0; i < count; i++) {
		struct topic_stream *other;

		CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(core, "a.other", &other), 0);
		weft__topic_publish(core, other, "x", 1, NULL);
	}
	for (unsigned int i = 0; i < 2000; i++) {
		const struct weft_topic_message *message;

		if (i == 800)
			net_kill(NET_BRIDGE(1));
		if (i == 1000)
			net_start(NET_BRIDGE(1));
		step(1);
		while ((message = weft__topic_take(net.cores[NET_APP(1)], &sinks[1].subscription)))
			received += !message->missed;
	}
	CU_ASSERT_EQUAL(received, count);
	for (unsigned int i = 0; i < sink_count; i++)
		weft__topic_unsubscribe(net.cores[sinks[i].node], &sinks[i].subscription);
	CU_ASSERT_EQUAL(net_close(), 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(patterns_match_whole_tokens),
		SUITE_CASE(loss_repeats_and_reordering_are_repaired),
		SUITE_CASE(one_copy_goes_to_each_host_or_one_to_the_tree),
		SUITE_CASE(back_pressure_reaches_across_hosts),
		SUITE_CASE(subscribers_that_drop_hold_nobody_up),
		SUITE_CASE(history_serves_late_subscribers_on_any_host),
		SUITE_CASE(short_outages_are_repaired_from_the_history),
		SUITE_CASE(any_mix_of_faults_is_repaired_or_reported),
		SUITE_CASE(a_dead_publisher_is_reported_on_every_host),
		SUITE_CASE(thousands_of_publishers_resume_without_repeats),
		SUITE_CASE(more_patterns_than_fit_a_frame_still_match),
		SUITE_CASE(one_more_pattern_costs_little_beside_thousands),
	};

	seed = suite_seed();
	return suite_main("topic protocol", cases, SUITE_COUNT(cases), argc, argv);
}
