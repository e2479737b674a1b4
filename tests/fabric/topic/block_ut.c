/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocks, and when they are acknowledged. By seed, in virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>

/* Its pool has grown, and its last burst is long past. */
static void open_warm_world(void)
{
	open_world(2, 0);
	large_every = UINT32_MAX;
	publish(1000);
	step(500);
}

/* Returns the block of its last messages, which is still unsent. */
static struct topic_block *publish_burst(void)
{
	struct topic_block *block;

	for (unsigned int i = 0; i < 60; i++)
		CU_ASSERT_FATAL(try_publish());
	block = topic_queue_at(&stream->queue, stream->queue.count - 1);
	CU_ASSERT_FATAL(block->storage.loan && block->count > 10);
	return block;
}

static void a_subscriber_reads_a_burst_where_the_publisher_wrote_it(void)
{
	const struct weft_topic_message *message;
	struct topic_block block;

	open_warm_world();
	block = *publish_burst();
	sinks[0].pace = 0;
	sinks[0].subscription.is_in_place = true;
	step(20);
	do {
		message = weft__topic_take(net.cores[sinks[0].node], &sinks[0].subscription);
		CU_ASSERT_FATAL(message && message->sequence == sinks[0].next++);
	} while (message->sequence != block.sequence);
	CU_ASSERT_PTR_EQUAL(message->data, block.data + TOPIC_LENGTH_BYTES);
	sinks[0].pace = 500;
	close_world();
}

/* Host 0 borrows the block, and host 1 gets it in a frame. */
static void the_rest_of_a_malformed_block_is_reported_as_missed(void)
{
	static const uint16_t lengths[] = {UINT16_MAX, TOPIC_SMALL_MAX_BYTES};

	for (unsigned int run = 0; run < SUITE_COUNT(lengths); run++) {
		struct topic_bookmark bookmark = {0};
		const struct topic_block *block;

		open_warm_world();
		block = publish_burst();
		CU_ASSERT_FATAL(weft__topic_block_seek(block, topic_block_end(block) - 3, &bookmark));
		block->data[bookmark.offset] = (uint8_t)lengths[run];
		block->data[bookmark.offset + 1] = (uint8_t)(lengths[run] >> 8);
		step(20);
		publish(100);
		close_world();
		CU_ASSERT(sinks[0].missed == 3 && sinks[1].missed == 3);
	}
}

static void lone_messages_share_acknowledgements(void)
{
	uint64_t before;

	open_warm_world();
	before = net.host_frames;
	for (unsigned int i = 0; i < 100; i++) {
		CU_ASSERT_FATAL(try_publish());
		step(10);
	}
	CU_ASSERT(all_got_everything() && net.host_frames - before <= 125);
	step(500);
	before = net.host_frames;
	CU_ASSERT_FATAL(try_publish());
	step(1000);
	CU_ASSERT(net.host_frames - before == 2 && weft__topic_stream_acked(stream, true) == stream->next);
	close_world();
}

static void a_flush_is_acknowledged_at_once(void)
{
	open_warm_world();
	for (unsigned int i = 0; i < 10; i++) {
		CU_ASSERT_FATAL(try_publish());
		step(i);
		weft__topic_stream_flush(net.cores[NET_PUBLISHER], stream, stream->next);
		step(15);
		CU_ASSERT_EQUAL(weft__topic_stream_acked(stream, true), stream->next);
	}
	close_world();
}

static void a_quiet_stream_takes_little_memory_and_no_loan(void)
{
	open_world(2, 0);
	publish(1);
	step(500);
	for (unsigned int node = 0; node < NET_NODES; node++) {
		const struct topic_stream *each = net.cores[node] ? weft__topic_stream_find(net.cores[node], stream->id)
								  : NULL;

		CU_ASSERT(!each || (!each->queue.loans && !each->queue.spare &&
				    sizeof *each + each->queue.capacity * sizeof *each->queue.blocks +
						    each->queue.tail->size_bytes <
					    1280));
	}
	close_world();
}

static unsigned int lent_count;

static int count_loan(const struct topic_route *route, uint64_t id, uint64_t word, struct weft_loan *loan)
{
	(void)route, (void)id, (void)word, (void)loan;
	lent_count++;
	return 0;
}

static void set_hosts(unsigned int hosts, const struct topic_transport *transport, bool are_stopped)
{
	for (unsigned int host = 1; host <= hosts; host++) {
		net.links[NET_BRIDGE(0)][NET_BRIDGE(host)].peer.transport = transport;
		net.is_stopped[NET_BRIDGE(host)] = are_stopped;
	}
}

/* The links lose their blocks, so the hosts acknowledge none until they get copies. Returns how many were lent. */
static unsigned int lend_to_stalled_hosts(unsigned int hosts)
{
	static struct topic_subscription subscriptions[NET_HOSTS_MAX];
	const struct topic_transport *overlay;
	struct topic_transport direct;
	struct topic_stream *streams[3];
	unsigned int taken = 0;
	struct topic_core *core;

	open_world(1 + hosts, 0);
	core = net.cores[NET_BRIDGE(0)];
	publish(1);
	for (unsigned int host = 1; host <= hosts; host++) {
		subscriptions[host] = (struct topic_subscription){.pattern = "b"};
		weft__topic_subscribe(net.cores[NET_APP(host)], &subscriptions[host]);
	}
	for (unsigned int i = 0; i < SUITE_COUNT(streams); i++)
		CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(core, "b", &streams[i]), 0);
	step(500);
	overlay = net.links[NET_BRIDGE(0)][NET_BRIDGE(1)].peer.transport;
	direct = *overlay;
	direct.send_loan = count_loan;
	set_hosts(hosts, &direct, true);
	lent_count = 0;
	for (unsigned int i = 0; i < 300; i++) {
		struct weft_loan *loan;

		while (weft_loan_get(core->worker, 5000, &loan) < 0)
			step(1);
		memset(weft_loan_data(loan), 0, 5000);
		CU_ASSERT_EQUAL_FATAL(weft__topic_publish(core, streams[i % 3], NULL, 5000, loan), 0);
	}
	step(50);
	set_hosts(hosts, overlay, false);
	for (unsigned int i = 0; i < 2000; i++) {
		step(1);
		for (unsigned int host = 1; host <= hosts; host++)
			while (weft__topic_take(net.cores[NET_APP(host)], &subscriptions[host]))
				taken++;
	}
	CU_ASSERT(taken == 300 * hosts && core->lent_blocks == 0);
	for (unsigned int host = 1; host <= hosts; host++)
		weft__topic_unsubscribe(net.cores[NET_APP(host)], &subscriptions[host]);
	for (unsigned int i = 0; i < SUITE_COUNT(streams); i++) {
		weft__topic_publisher_close(core, streams[i]);
	}
	close_world();
	return lent_count;
}

static void stalled_hosts_are_lent_a_limited_number_of_blocks(void)
{
	CU_ASSERT_EQUAL(lend_to_stalled_hosts(1), 256);
	CU_ASSERT(lend_to_stalled_hosts(4) < TOPIC_HOSTS_LENT_MAX);
}

/* How many messages of len_bytes the publisher takes while the subscriber on the other host has stopped. */
static unsigned int fill_window(size_t len_bytes, bool is_scaled, bool has_old_hop)
{
	static struct topic_subscription subscription;
	static const char data[TOPIC_SMALL_MAX_BYTES];
	const struct weft_topic_message *message;
	unsigned int count = 0, taken = 0;
	struct topic_stream *own;
	struct topic_core *core;

	open_warm_world();
	core = net.cores[NET_PUBLISHER];
	subscription = (struct topic_subscription){.pattern = "b"};
	weft__topic_subscribe(net.cores[NET_APP(1)], &subscription);
	CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(core, "b", &own), 0);
	step(500);
	if (is_scaled) /* this network is too slow to cause it */
		weft__topic_scale(core, own, TOPIC_OFFER_SCALED);
	for (unsigned int i = 0; i < 1000; i++) {
		struct weft_loan *loan = NULL;

		if (has_old_hop)
			TOPIC_READER(weft__topic_stream_find(net.cores[NET_BRIDGE(1)], own->id)->readers.next)
				->is_scalable = false;
		net.is_stopped[NET_APP(1)] = has_old_hop; /* or its acknowledgements would undo that */
		step(1);
		if (!weft__topic_stream_make_room(core, own) ||
		    (len_bytes > sizeof data && weft__topic_loan_get(core, len_bytes, &loan) < 0))
			continue;
		if (loan)
			memset(weft_loan_data(loan), 0, len_bytes);
		count += weft__topic_publish(core, own, data, len_bytes, loan) == 0;
	}
	net.is_stopped[NET_APP(1)] = false;
	step(200);
	while ((message = weft__topic_take(net.cores[NET_APP(1)], &subscription)))
		taken += message->len_bytes == len_bytes;
	CU_ASSERT_EQUAL(taken, count); /* every hop had room for them */
	weft__topic_unsubscribe(net.cores[NET_APP(1)], &subscription);
	weft__topic_publisher_close(core, own);
	close_world();
	return count;
}

static void a_window_scales_only_if_every_hop_can(void)
{
	for (size_t len_bytes = TOPIC_SMALL_MAX_BYTES; len_bytes <= TOPIC_SMALL_MAX_BYTES + 1; len_bytes++) {
		CU_ASSERT_EQUAL(fill_window(len_bytes, false, false), 128);
		CU_ASSERT_EQUAL(fill_window(len_bytes, true, false), 512);
		CU_ASSERT_EQUAL(fill_window(len_bytes, true, true), 128);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_subscriber_reads_a_burst_where_the_publisher_wrote_it),
		SUITE_CASE(the_rest_of_a_malformed_block_is_reported_as_missed),
		SUITE_CASE(lone_messages_share_acknowledgements),
		SUITE_CASE(a_flush_is_acknowledged_at_once),
		SUITE_CASE(a_quiet_stream_takes_little_memory_and_no_loan),
		SUITE_CASE(stalled_hosts_are_lent_a_limited_number_of_blocks),
		SUITE_CASE(a_window_scales_only_if_every_hop_can),
	};

	seed = suite_seed();
	return suite_main("topic blocks", cases, SUITE_COUNT(cases), argc, argv);
}
