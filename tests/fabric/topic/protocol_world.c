/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol_world.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define TRACED_EVERY 125

struct sink sinks[2 * NET_HOSTS_MAX];
unsigned int sink_count, large_every, fixed_bytes;
struct topic_stream *stream;
uint64_t seed, published, published_bytes;

static size_t length_of(uint64_t sequence)
{
	uint64_t hash = weft_hash_u64(sequence);

	if (fixed_bytes)
		return fixed_bytes;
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

struct sink *add_sink(unsigned int host, unsigned int depth, unsigned int history)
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
				       : message->sequence % TRACED_EVERY || fixed_bytes || net.fault_rate > 0 ||
						 net.has_had_faults);
}

static void check(struct sink *sink, const struct weft_topic_message *message)
{
	if (!message->publisher) {
		CU_ASSERT(sink->expects_notice);
		sink->expects_notice = false;
		return;
	}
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
		CU_ASSERT_FATAL(sink->subscription.is_in_place || (uintptr_t)message->data % 16 == 0);
		check_trace(message);
		sink->received++;
		sink->next++;
	}
}

void step(unsigned int steps)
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

bool try_publish(void)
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
	if (published % TRACED_EVERY == 0 && !fixed_bytes)
		weft__topic_trace_keep(stream, published, (struct weft_trace_context[]){trace_of(published)});
	weft__topic_publish(core, stream, content_of(published), len_bytes, loan);
	return true;
}

bool publish_within(uint64_t count, unsigned int steps)
{
	for (; count && steps; steps--) {
		for (uint64_t burst = weft_random_below(&net.random, 200); burst && count && try_publish(); burst--)
			count--;
		step(1);
	}
	return !count;
}

void publish(uint64_t count)
{
	CU_ASSERT_FATAL(publish_within(count, STEPS_MAX));
}

void open_world(unsigned int hosts, uint64_t run)
{
	net_open(hosts, seed + run);
	sink_count = 0;
	published = published_bytes = 0;
	large_every = 1000;
	fixed_bytes = 0;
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

void close_world(void)
{
	if (net.cores[NET_PUBLISHER] && stream) {
		weft__topic_publisher_close(net.cores[NET_PUBLISHER], stream);
	}
	for (unsigned int i = 0; i < STEPS_MAX && !is_settled(); i++)
		step(1);
	CU_ASSERT(is_settled());
	for (unsigned int i = 0; i < sink_count; i++)
		weft__topic_unsubscribe(net.cores[sinks[i].node], &sinks[i].subscription);
	CU_ASSERT_EQUAL(net_close(), 0);
}

bool all_got_everything(void)
{
	for (unsigned int i = 0; i < sink_count; i++)
		if (sinks[i].received != published)
			return false;
	return true;
}

void set_partition(unsigned int host, bool is_cut, bool is_mutual)
{
	net_set_link(NET_BRIDGE(host), NET_BRIDGE(0), !is_cut);
	if (is_mutual || !is_cut)
		net_set_link(NET_BRIDGE(0), NET_BRIDGE(host), !is_cut);
}
