/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Frames from three peers to a topic bridge or a subscriber that also publishes. The first byte picks which. Then each record
 * is an action byte, a length byte and a frame. Whatever they say, a subscription's sequence numbers never go back.
 */
#include "fuzz.h"
#include "topic/sync.h"

#include <weft/hash.h>
#include <weft/simulation.h>

#define PEERS 3
#define PUBLISHED_ID 1

static struct weft_simulation *simulation;
static struct weft_clock *virtual_clock;
static struct weft_node *node;
static struct topic_core core;

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	(void)peer, (void)frame;
	WEFT_ASSERT(len_bytes >= TOPIC_HEADER_BYTES && len_bytes <= TOPIC_FRAME_MAX_BYTES);
	return weft_random_below(&core.random, 8) ? 0 : -WEFT_EAGAIN;
}

static int send_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	WEFT_ASSERT(route->data_worker <= TOPIC_DATA_WORKERS_MAX);
	return send_control(route->peer, frame, len_bytes);
}

static const struct topic_transport transport = {.send = send_frame, .send_control = send_control};

/* Only its loans are used. */
static void open_node(void)
{
	struct weft_node_opts node_opts;
	struct weft_sim_opts opts;

	WEFT_ASSERT(weft_clock_virtual_open(1, &virtual_clock) == 0);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.clock = virtual_clock;
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.name = "loans";
	WEFT_ASSERT(weft_simulation_open(&opts, &simulation) == 0);
	WEFT_ASSERT(weft_simulation_node_open(simulation, &node_opts, &node) == 0);
}

static struct topic_stream *open_publisher(void)
{
	struct topic_stream *stream;

	WEFT_ASSERT(weft__topic_publisher_open(&core, "a.b", &stream) == 0);
	/* An id that inputs can name. */
	weft_hash_table_remove(&core.by_id, &stream->by_id);
	weft_hash_table_insert(&core.by_id, &stream->by_id, stream->id = PUBLISHED_ID);
	return stream;
}

static void take_all(struct topic_subscription *subscription, uint64_t next[4])
{
	const struct weft_topic_message *message;

	while ((message = weft__topic_take(&core, subscription))) {
		if (!message->missed) /* so that a sanitizer checks its bounds */
			(void)weft_hash_bytes(message->data, message->len_bytes);
		if (message->publisher >= 4 || message->topic == subscription->pattern) /* a loss notice */
			continue;
		WEFT_ASSERT(message->sequence >= next[message->publisher]);
		if (message->missed != WEFT_TOPIC_MISSED_UNKNOWN)
			next[message->publisher] = message->sequence + (message->missed ? message->missed : 1);
	}
}

/* The frame's header is that of the block. It comes in a loan, or is to be copied. */
static void receive_block(struct topic_peer *peer, bool is_lent, const uint8_t *frame, size_t len_bytes)
{
	struct weft__decoder in = {.next = frame, .left_bytes = len_bytes};
	uint64_t id = weft__decode_uint(&in, 8), word = weft__decode_uint(&in, 8);
	struct iovec data = {(void *)(uintptr_t)in.next, in.left_bytes};
	struct weft_loan *loan = NULL;

	if (in.failed)
		return;
	if (is_lent && data.iov_len && weft_loan_get(core.worker, data.iov_len, &loan) == 0)
		data.iov_base = memcpy(weft_loan_data(loan), in.next, data.iov_len);
	weft__topic_receive_block(&core, peer, id, word, data, loan);
}

static void receive(uint8_t action, struct topic_peer *peer, const uint8_t *frame, size_t len_bytes)
{
	if (action & 0x80)
		receive_block(peer, action & 0x40, frame, len_bytes);
	else
		weft__topic_receive(&core, peer, frame, len_bytes);
}

static void act(uint8_t action, struct topic_peer *peer, struct topic_stream *published, const uint8_t *frame,
		size_t len_bytes)
{
	static uint8_t padded[UINT8_MAX + TOPIC_SMALL_MAX_BYTES];

	switch (action >> 2 & 3) {
	case 0:
		receive(action, peer, frame, len_bytes);
		break;
	case 1: /* long enough to complete a fragmented message */
		memset(padded, 0, sizeof padded);
		receive(action, peer, memcpy(padded, frame, len_bytes), len_bytes + TOPIC_SMALL_MAX_BYTES);
		break;
	case 2:
		if (weft__topic_stream_make_room(&core, published))
			weft__topic_publish(&core, published, frame, len_bytes, NULL);
		break;
	default:
		if (action & 0x80) {
			weft__topic_peer_suspend(&core, peer);
			weft__topic_peer_resume(&core, peer, len_bytes & 1);
			break;
		}
		weft__topic_peer_remove(&core, peer);
		weft__topic_peer_add(&core, peer);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static struct topic_subscription subscription;
	struct weft__decoder in = {.next = data, .left_bytes = len_bytes};
	struct topic_peer peers[PEERS];
	struct topic_stream *published;
	uint64_t next[4] = {0};

	if (!node)
		open_node();
	weft__topic_core_init(&core, weft_node_worker(node, 0), 1);
	core.grace_ns = 4 * TOPIC_HEARTBEAT_NS;
	core.limits.heap_bytes = len_bytes && data[0] & 0x80 ? 500 : core.limits.heap_bytes;
	core.is_bridge = weft__decode_uint(&in, 1) & 1;
	for (unsigned int i = 0; i < PEERS; i++) {
		peers[i] = (struct topic_peer){.transport = &transport, .zone = core.is_bridge ? i : TOPIC_ZONE_LOCAL};
		peers[i].kind = i == PEERS - 1 && !core.is_bridge ? TOPIC_PEER_BRIDGE : TOPIC_PEER_PLAIN;
		weft__topic_peer_add(&core, &peers[i]);
	}
	subscription = (struct topic_subscription){.pattern = "a.>",
						   .depth = len_bytes ? data[0] >> 1 & 3 : 0,
						   .history = 2};
	core.session_id = 0; /* so that inputs can name its sync requests */
	if (!core.is_bridge && weft__topic_subscribe(&core, &subscription))
		weft__topic_sync_begin(&core, &subscription);
	published = open_publisher();
	while (in.left_bytes >= 2) {
		uint8_t action = (uint8_t)weft__decode_uint(&in, 1);
		size_t frame_bytes = weft__decode_uint(&in, 1);

		frame_bytes = topic_min(frame_bytes, in.left_bytes);
		act(action, &peers[(action & 3) % PEERS], published, weft__decode_bytes(&in, frame_bytes), frame_bytes);
		core.now_ns += action & 0x10 ? 3 * TOPIC_HEARTBEAT_NS : 1000;
		if (!(action & 0x20))
			weft__topic_poll(&core);
		if (!(action & 0x40) && !core.is_bridge)
			take_all(&subscription, next);
	}
	if (!core.is_bridge)
		weft__topic_unsubscribe(&core, &subscription);
	for (unsigned int i = 0; i < PEERS; i++)
		weft__topic_peer_remove(&core, &peers[i]);
	weft__topic_core_fini(&core);
	return 0;
}
