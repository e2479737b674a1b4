/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's model of the fabric. A stream carries one class of frames from one process to another. While the peer cannot
 * be reached its frames wait, as retransmission would make them, until the peer timeout breaks the link.
 */
#include "overlay/simulator/simulator.h"

#include <sys/param.h>
#include <weft/errors.h>

#define WINDOW_BYTES (1u << 20)
#define NS_PER_BYTE 1         /* 8 Gbit/s */
#define HANDSHAKE_LATENCIES 4 /* two round trips */
#define RETRANSMIT_NS (100 * OVERLAY_MS)
#define PEER_TIMEOUT_NS (3000 * OVERLAY_MS)
#define IDLE_NS (5000 * OVERLAY_MS)

struct sim_frame {
	struct weft_list link;
	uint64_t arrival_ns;
	size_t len_bytes;
	uint8_t bytes[];
};

struct sim_stream {
	struct weft_hash_node by_key;
	struct weft_list link, frames;
	struct weft__overlay_sim_host *from, *to;
	uint64_t from_boot_id, to_boot_id; /* the processes at its ends; 0: closed, and not answered yet */
	uint64_t last_arrival_ns;
	uint64_t stalled_ns; /* since when; 0: it is not */
	size_t queued_bytes;
	bool is_scheduled, is_blocked;
	bool is_refused; /* the overlay gave no address for it */
};

struct sim_latency {
	struct weft_hash_node by_pair;
	uint64_t latency_ns;
};

/* weft_hash_u64 is a bijection, so equal hashes mean equal keys. */
static uint64_t key(unsigned int from, unsigned int to, unsigned int class)
{
	return weft_hash_u64((uint64_t)from << 32 | (to * OVERLAY_CLASS_COUNT + class));
}

static uint64_t pair_key(unsigned int a, unsigned int b)
{
	return a < b ? key(a, b, 0) : key(b, a, 0);
}

/* ---- latencies ---- */

static struct sim_latency *find_latency(const struct weft_overlay_sim *sim, uint64_t pair)
{
	struct weft_hash_node *node = weft_hash_table_first(&sim->latencies, pair);

	return node ? WEFT_CONTAINER_OF(node, struct sim_latency, by_pair) : NULL;
}

int weft_overlay_sim_set_latency(struct weft_overlay_sim *sim, unsigned int a, unsigned int b, uint64_t latency_ns)
{
	struct sim_latency *latency = find_latency(sim, pair_key(a, b));

	if (!latency) {
		if (!weft_hash_table_reserve(&sim->latencies, sim->latencies.count + 1) ||
		    !(latency = malloc(sizeof *latency)))
			return weft_set_error(WEFT_ENOMEM, "no memory for a simulated link");
		weft_hash_table_insert(&sim->latencies, &latency->by_pair, pair_key(a, b));
	}
	latency->latency_ns = latency_ns;
	return 0;
}

static uint64_t latency_ns(const struct weft_overlay_sim *sim, const struct sim_stream *stream)
{
	uint64_t pair = pair_key(stream->from->index, stream->to->index), mean_ns = sim->opts.latency_ns;
	const struct sim_latency *set = find_latency(sim, pair);

	if (set && set->latency_ns && set->latency_ns != WEFT_NEVER)
		return set->latency_ns;
	return mean_ns / 2 + weft_hash_u64(pair ^ sim->opts.seed) % (mean_ns + 1);
}

static bool is_passable(const struct weft_overlay_sim *sim, const struct sim_stream *stream)
{
	const struct sim_latency *set = find_latency(sim, pair_key(stream->from->index, stream->to->index));

	return stream->to->is_running && stream->from->side == stream->to->side &&
	       stream->to->paused_until_ns <= sim->now_ns && !(set && set->latency_ns == WEFT_NEVER);
}

/* ---- streams ---- */

static struct sim_stream *find_stream(const struct weft_overlay_sim *sim, uint64_t stream_key)
{
	struct weft_hash_node *node = weft_hash_table_first(&sim->streams_by_key, stream_key);

	return node ? WEFT_CONTAINER_OF(node, struct sim_stream, by_key) : NULL;
}

static void close_stream(struct sim_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->frames)
		free(WEFT_CONTAINER_OF(at, struct sim_frame, link));
	weft_list_init(&stream->frames);
	stream->from_boot_id = stream->to_boot_id = stream->stalled_ns = stream->queued_bytes = 0;
	stream->is_blocked = false;
}

static bool has_sender(const struct sim_stream *stream)
{
	return stream->from->is_running && stream->from->overlay.context.boot_id == stream->from_boot_id;
}

static void break_link(struct weft_overlay_sim *sim, struct sim_stream *stream)
{
	if (!has_sender(stream)) {
		close_stream(stream);
		return;
	}
	for (unsigned int class = 0; class < OVERLAY_CLASS_COUNT; class ++) {
		struct sim_stream *sibling = find_stream(sim, key(stream->from->index, stream->to->index, class));

		if (sibling)
			close_stream(sibling);
	}
	weft__overlay_link_down(weft__overlay_sim_input_begin(stream->from), stream->to->by_id.hash);
	weft__overlay_sim_input_end(stream->from);
}

static void deliver(struct weft_overlay_sim *sim, struct sim_stream *stream, struct sim_frame *frame)
{
	weft_list_remove(&frame->link);
	stream->queued_bytes -= frame->len_bytes;
	stream->stalled_ns = 0;
	stream->to_boot_id = stream->to->overlay.context.boot_id;
	sim->trace = weft_hash_u64(sim->trace ^ stream->by_key.hash ^ sim->now_ns) + frame->len_bytes;
	weft__overlay_receive(weft__overlay_sim_input_begin(stream->to), stream->from->name, frame->bytes,
			      frame->len_bytes);
	weft__overlay_sim_input_end(stream->to);
	free(frame);
	if (stream->is_blocked && stream->queued_bytes <= WINDOW_BYTES / 2 && has_sender(stream)) {
		stream->is_blocked = false;
		weft__overlay_writable(weft__overlay_sim_input_begin(stream->from), stream->to->by_id.hash);
		weft__overlay_sim_input_end(stream->from);
	}
}

/* Returns when to go on, or 0 if the stream is empty. */
static uint64_t drain(struct weft_overlay_sim *sim, struct sim_stream *stream)
{
	while (!weft_list_empty(&stream->frames)) {
		struct sim_frame *frame = WEFT_CONTAINER_OF(stream->frames.next, struct sim_frame, link);
		bool is_late = stream->stalled_ns && sim->now_ns - stream->stalled_ns >= PEER_TIMEOUT_NS;
		bool is_reset = stream->to_boot_id && stream->to_boot_id != stream->to->overlay.context.boot_id;
		bool passes = is_passable(sim, stream);
		bool breaks = is_late || stream->is_refused || (passes && is_reset) ||
			      (stream->stalled_ns && !has_sender(stream));

		if (frame->arrival_ns > sim->now_ns)
			return frame->arrival_ns;
		/* What a paused host has sent still arrives, unless that would call the host back. */
		if (stream->from->paused_until_ns > sim->now_ns && (breaks || stream->is_blocked))
			return stream->from->paused_until_ns;
		if (breaks) {
			break_link(sim, stream);
		} else if (passes) {
			deliver(sim, stream, frame);
		} else {
			stream->stalled_ns = stream->stalled_ns ? stream->stalled_ns : sim->now_ns;
			if (stream->to->paused_until_ns > sim->now_ns) /* the frame waits in its socket */
				return MIN(stream->to->paused_until_ns, sim->now_ns + RETRANSMIT_NS);
			return sim->now_ns + RETRANSMIT_NS;
		}
	}
	return 0;
}

static void run_stream(struct weft_overlay_sim *sim, void *object)
{
	struct sim_stream *stream = object;
	uint64_t next_ns = drain(sim, stream);

	stream->is_scheduled = next_ns != 0;
	if (next_ns)
		weft__overlay_sim_schedule(sim, next_ns, run_stream, stream);
}

static struct sim_stream *open_stream(struct weft__overlay_sim_host *from, struct weft__overlay_sim_host *to,
				      unsigned int class)
{
	struct weft_overlay_sim *sim = from->sim;
	struct sim_stream *stream = find_stream(sim, key(from->index, to->index, class));
	struct weft_overlay_member located;

	if (!stream) {
		if (!weft_hash_table_reserve(&sim->streams_by_key, sim->streams_by_key.count + 1) ||
		    !(stream = malloc(sizeof *stream)))
			return NULL;
		*stream = (struct sim_stream){.from = from, .to = to};
		weft_list_init(&stream->frames);
		weft_list_push_back(&sim->streams, &stream->link);
		weft_hash_table_insert(&sim->streams_by_key, &stream->by_key, key(from->index, to->index, class));
	}
	if (!has_sender(stream)) {
		close_stream(stream);
		stream->from_boot_id = from->overlay.context.boot_id;
		stream->last_arrival_ns = sim->now_ns + (HANDSHAKE_LATENCIES + 1) * latency_ns(sim, stream);
		stream->is_refused = !weft__overlay_locate(&from->overlay, to->by_id.hash, &located);
	}
	return stream;
}

int weft__overlay_sim_send(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
			   unsigned int iov_count)
{
	struct weft__overlay_sim_host *from = user, *peer = weft__overlay_sim_host_by_id(from->sim, to);
	struct weft_overlay_sim *sim = from->sim;
	struct sim_stream *stream;
	struct sim_frame *frame;
	size_t len_bytes = 0;

	WEFT_ASSERT(peer != NULL);
	for (unsigned int i = 0; i < iov_count; i++)
		len_bytes += iov[i].iov_len;
	stream = open_stream(from, peer, class);
	if (stream && stream->queued_bytes + len_bytes > WINDOW_BYTES) {
		stream->is_blocked = true;
		return -WEFT_EAGAIN;
	}
	if (!stream || !(frame = malloc(sizeof *frame + len_bytes))) {
		sim->is_out_of_memory = true;
		return -WEFT_ENOMEM;
	}
	frame->len_bytes = 0;
	for (unsigned int i = 0; i < iov_count; frame->len_bytes += iov[i++].iov_len)
		memcpy(frame->bytes + frame->len_bytes, iov[i].iov_base, iov[i].iov_len);
	frame->arrival_ns = sim->now_ns + latency_ns(sim, stream);
	if (frame->arrival_ns < stream->last_arrival_ns)
		frame->arrival_ns = stream->last_arrival_ns;
	stream->last_arrival_ns = frame->arrival_ns += len_bytes * sim->ns_per_byte;
	stream->queued_bytes += len_bytes;
	weft_list_push_back(&stream->frames, &frame->link);
	if (!stream->is_scheduled)
		weft__overlay_sim_schedule(sim, frame->arrival_ns, run_stream, stream);
	stream->is_scheduled = true;
	return 0;
}

/* ---- setting up and cleaning up ---- */

static void free_stream(struct weft_hash_node *node)
{
	struct sim_stream *stream = WEFT_CONTAINER_OF(node, struct sim_stream, by_key);

	close_stream(stream);
	weft_list_remove(&stream->link);
	free(stream);
}

static void close_idle_streams(struct weft_overlay_sim *sim, void *object)
{
	WEFT_LIST_FOR_EACH(at, &sim->streams) {
		struct sim_stream *stream = WEFT_CONTAINER_OF(at, struct sim_stream, link);

		if (!stream->is_scheduled && stream->last_arrival_ns + IDLE_NS < sim->now_ns) {
			weft_hash_table_remove(&sim->streams_by_key, &stream->by_key);
			free_stream(&stream->by_key);
		}
	}
	weft__overlay_sim_schedule(sim, sim->now_ns + IDLE_NS, close_idle_streams, object);
}

void weft__overlay_sim_network_init(struct weft_overlay_sim *sim)
{
	sim->ns_per_byte = NS_PER_BYTE;
	weft_list_init(&sim->streams);
	close_idle_streams(sim, NULL);
}

static void free_latency(struct weft_hash_node *node)
{
	free(WEFT_CONTAINER_OF(node, struct sim_latency, by_pair));
}

void weft__overlay_sim_network_fini(struct weft_overlay_sim *sim)
{
	weft_hash_table_fini(&sim->streams_by_key, free_stream);
	weft_hash_table_fini(&sim->latencies, free_latency);
}
