/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Frames and packets from four hosts to a bridge. It is the origin of the heavy stream 1, whose trees always have the id 1, and it
 * receives the stream 2 from the first host. Each record is an action byte, a length byte and a frame. A packet has its tag and its
 * word in place of the header.
 */
#include "fuzz.h"
#include "topic/tree/tree.h"

#include <weft/hash.h>
#include <weft/simulation.h>

#define HOSTS 4u
#define PUBLISHED_ID 1
#define RECEIVED_ID 2

static struct weft_node *node;
static struct topic_core core;

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	(void)peer, (void)weft_hash_bytes(frame, len_bytes);
	return 0;
}

static int send_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	WEFT_ASSERT(route->data_worker <= TOPIC_DATA_WORKERS_MAX);
	return send_control(route->peer, frame, len_bytes);
}

static bool has_direct_link(const struct topic_route *route)
{
	return route->data_worker;
}

static int send_packet(const struct topic_route *route, uint64_t tag, uint64_t word, struct iovec data,
		       struct weft_loan *loan)
{
	(void)tag, (void)word;
	if (!weft_random_below(&core.random, 4))
		return -WEFT_EAGAIN;
	return send_frame(route, loan ? weft_loan_data(loan) : data.iov_base ?: "", data.iov_len);
}

static struct topic_link_state link_state(const struct topic_route *route)
{
	(void)route;
	return (struct topic_link_state){.room_bytes = UINT64_MAX, .striped_bytes = 512, .busy_percent = 100};
}

static const struct topic_transport transport = {.send = send_frame,
						 .send_control = send_control,
						 .has_direct_link = has_direct_link,
						 .send_packet = send_packet,
						 .link_state = link_state};

/* Only its loans are used. */
static void open_node(void)
{
	static struct weft_simulation *simulation;
	struct weft_node_opts node_opts;
	struct weft_sim_opts opts;

	weft_sim_opts_init(&opts, sizeof opts);
	WEFT_ASSERT(weft_clock_virtual_open(1, &opts.clock) == 0);
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.name = "loans";
	WEFT_ASSERT(weft_simulation_open(&opts, &simulation) == 0);
	WEFT_ASSERT(weft_simulation_node_open(simulation, &node_opts, &node) == 0);
}

static struct topic_stream *open_streams(struct topic_peer *hosts)
{
	struct topic_stream *published, *received;

	WEFT_ASSERT(weft__topic_publisher_open(&core, "a", &published) == 0);
	weft_hash_table_remove(&core.by_id, &published->by_id);
	weft_hash_table_insert(&core.by_id, &published->by_id, published->id = PUBLISHED_ID);
	for (unsigned int i = 0; i < HOSTS; i++) {
		struct topic_reader *reader = weft__topic_reader_open(published);

		WEFT_ASSERT(reader);
		reader->peer = &hosts[i];
		reader->data_worker = 1;
		reader->is_blocking = i % 2;
		reader->tree.is_supported = true;
	}
	WEFT_ASSERT(weft__topic_stream_open(&core, RECEIVED_ID, "b", false, &received) == 0);
	received->next = received->floor = 1;
	weft__topic_stream_set_state(&core, received, TOPIC_STREAM_RECEIVING, hosts);
	return published;
}

static void receive_packet(struct topic_peer *host, struct weft__decoder in)
{
	uint64_t tag = weft__decode_uint(&in, 8), word = weft__decode_uint(&in, 8);
	struct topic_relay *relay = in.failed ? NULL : weft__topic_relay_find(&core, host, tag);

	if (relay)
		weft__topic_relay_packet(&core, relay, tag, word,
					 (struct iovec){(void *)(uintptr_t)in.next, in.left_bytes}, NULL);
}

static void act(uint8_t action, struct topic_peer *host, struct topic_stream *published, struct weft__decoder record)
{
	switch (action >> 2 & 3) {
	case 0:
		weft__topic_receive(&core, host, record.next, record.left_bytes);
		break;
	case 1:
		receive_packet(host, record);
		break;
	case 2:
		published->fan_out.heavy_until_ns = core.now_ns + TOPIC_HEARTBEAT_NS;
		if (weft__topic_stream_make_room(&core, published))
			weft__topic_publish(&core, published, record.next, record.left_bytes, NULL);
		break;
	default:
		if (action & 0x80) {
			weft__topic_peer_suspend(&core, host);
			weft__topic_peer_resume(&core, host, action & 0x40);
			break;
		}
		weft__topic_peer_remove(&core, host);
		WEFT_ASSERT(weft__topic_peer_add(&core, host));
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft__decoder in = {.next = data, .left_bytes = len_bytes};
	struct topic_peer hosts[HOSTS];
	struct topic_stream *published;

	if (!node)
		open_node();
	weft__topic_core_init(&core, weft_node_worker(node, 0), 1);
	core.is_bridge = true;
	for (unsigned int i = 0; i < HOSTS; i++) {
		hosts[i] = (struct topic_peer){.transport = &transport,
					       .zone = TOPIC_ZONE_HOSTS,
					       .member = "h",
					       .id = i + 1};
		WEFT_ASSERT(weft__topic_peer_add(&core, &hosts[i]));
	}
	published = open_streams(hosts);
	while (in.left_bytes >= 2) {
		uint8_t action = (uint8_t)weft__decode_uint(&in, 1);
		size_t record_bytes = weft__decode_uint(&in, 1);

		record_bytes = topic_min(record_bytes, in.left_bytes);
		act(action, &hosts[action % HOSTS], published,
		    (struct weft__decoder){weft__decode_bytes(&in, record_bytes), record_bytes, false});
		core.now_ns += action & 0x10 ? TOPIC_HEARTBEAT_NS / 8 : 1000;
		if (!(action & 0x20))
			weft__topic_poll(&core);
		if (published->fan_out.trees)
			published->fan_out.trees->id = 1;
	}
	for (unsigned int i = 0; i < HOSTS; i++)
		weft__topic_peer_remove(&core, &hosts[i]);
	WEFT_ASSERT(!core.lent_blocks && !core.relays.count);
	weft__topic_core_fini(&core);
	return 0;
}
