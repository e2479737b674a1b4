/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The origin turns its queue into packets, within a window that the members' combined progress moves.
 */
#include "topic/aggregate.h"
#include "topic/tree/tree.h"

#define WHOLE_MAX_BYTES (1u << 20)    /* a relay forwards only whole packets, so a larger message goes in slices */
#define LONG_SLICE_BYTES (512u << 10) /* or longer, if striping needs that */
#define SHORT_SLICE_BYTES (64u << 10) /* short enough to need no grant */
#define FAST_BYTES_PER_MS 3000000u
#define POOR_SAMPLES 3u
#define TRIALS_MAX 2u /* without waiting for RETRY_NS, since one lucky sample of long packets can end the first */
#define RETRY_NS UINT64_C(10000000000)
#define WINDOW_BYTES (TOPIC_QUEUE_LARGE_BYTES + WHOLE_MAX_BYTES)
#define WINDOW_MIN_PACKETS 8u      /* however many blocks other streams have lent */
#define SATURATED_BYTES (1u << 20) /* in flight, from which throttled hosts get only a share */
#define DROPPING_SHARE 8u          /* they get together one byte for so many that the trees carry */

static void count_lent(struct topic_core *core, struct topic_trees *trees)
{
	uint64_t blocks = trees->sent - trees->arrived + topic_trees_in_flight_bytes(trees) / TOPIC_LENT_UNIT_BYTES;

	core->lent_blocks += (uint32_t)blocks - trees->lent_blocks;
	trees->lent_blocks = (uint32_t)blocks;
}

static void push_to(struct topic_core *core, struct topic_trees *trees, uint64_t tree, struct topic_packet packet)
{
	WEFT_ASSERT(trees->sent - trees->arrived < TOPIC_TREE_PACKETS);
	packet.tag = trees->id << TOPIC_TREE_ID_SHIFT | tree << TOPIC_TREE_NUMBER_BITS |
		     (trees->sent & TOPIC_TREE_NUMBER_MASK);
	trees->cursor_before[trees->sent % TOPIC_TREE_PACKETS] = trees->source.cursor;
	trees->bytes_before[trees->sent++ % TOPIC_TREE_PACKETS] = topic_trees_sent_bytes(trees);
	trees->tree_bytes[tree] += packet.len_bytes;
	weft__topic_forwarder_push(&trees->forwarders[tree], &packet);
	count_lent(core, trees);
}

static void push(struct topic_core *core, struct topic_trees *trees, struct topic_packet packet)
{
	push_to(core, trees, trees->tree_bytes[1] < trees->tree_bytes[0], packet);
}

/* False without memory. */
static bool push_frame(struct topic_core *core, struct topic_trees *trees, struct iovec frame)
{
	struct topic_packet packet = {.word = TOPIC_FRAME_WORD};

	if (!weft__topic_packet_fill(core, &packet, frame))
		return false;
	push(core, trees, packet);
	return true;
}

/* The link to the first tree's root stands for all. */
static struct topic_link_state root_link(const struct topic_trees *trees)
{
	const struct topic_child *root = trees->forwarders[0].children;

	return topic_link_state_of((struct topic_route){.peer = root->peer, .data_worker = root->data_worker});
}

/* False without memory. */
static bool push_step(struct topic_core *core, struct topic_trees *trees)
{
	struct topic_reader *source = &trees->source;
	bool is_short = trees->sizing.state == TOPIC_PACKETS_SHORT;
	struct topic_step step;
	uint8_t trace[TOPIC_TRACE_FRAME_BYTES];
	size_t trace_bytes = weft__topic_trace_frame(source, trace);
	struct weft_loan *slice = NULL;

	source->slice_bytes = is_short ? SHORT_SLICE_BYTES
				       : (uint32_t)topic_max(LONG_SLICE_BYTES, root_link(trees).striped_bytes);
	step = weft__topic_step_next(core, source, true);
	if (step.lacks_memory || (trace_bytes && !push_frame(core, trees, (struct iovec){trace, trace_bytes})))
		return false;
	if ((step.block && step.block->len_bytes > (is_short ? SHORT_SLICE_BYTES : WHOLE_MAX_BYTES)) ||
	    (step.slice_bytes && weft_loan_slice(source->partial, source->offset, step.slice_bytes, &slice) < 0))
		step = weft__topic_step_next(core, source, false);
	if (step.block) {
		weft_loan_share(step.block->storage.loan);
		push(core, trees,
		     (struct topic_packet){.word = topic_block_word(step.block),
					   .storage.loan = step.block->storage.loan,
					   .len_bytes = step.block->len_bytes});
	} else if (slice) {
		push(core, trees,
		     (struct topic_packet){.word = topic_slice_word(source),
					   .storage.loan = slice,
					   .len_bytes = step.slice_bytes});
	} else if (step.lacks_memory || !push_frame(core, trees, (struct iovec){core->frame, step.frame_bytes})) {
		return false;
	}
	weft__topic_step_take(source, &step);
	return true;
}

/* A forwarder keeps what a link does not take. */
static struct topic_aggregate next_aggregate(struct topic_core *core, struct topic_trees *trees)
{
	struct topic_link_state link = root_link(trees);

	link.room_bytes = UINT64_MAX;
	if (trees->sizing.state == TOPIC_PACKETS_SHORT)
		link.striped_bytes = 0;
	return weft__topic_aggregate(core, &trees->source, link, topic_trees_received(trees));
}

static void push_aggregate(struct topic_core *core, struct topic_trees *trees, struct topic_aggregate aggregate)
{
	push(core, trees,
	     (struct topic_packet){.word = TOPIC_AGGREGATE_WORD,
				   .storage.loan = aggregate.loan,
				   .len_bytes = (uint32_t)weft_loan_len(aggregate.loan)});
	weft__topic_step_take(&trees->source, &(struct topic_step){.cursor = aggregate.end});
}

/* The trees share the limit on lent blocks as one host does, so they have at most half of it in flight. */
static bool has_window(const struct topic_core *core, const struct topic_trees *trees)
{
	return topic_trees_in_flight_bytes(trees) < WINDOW_BYTES &&
	       (trees->sent - trees->arrived < WINDOW_MIN_PACKETS ||
		trees->lent_blocks + core->lent_blocks < TOPIC_HOSTS_LENT_MAX);
}

void weft__topic_source_send(struct topic_core *core, struct topic_trees *trees)
{
	struct topic_stream *stream = trees->source.stream;

	/* Trees that are draining finish the message that they have begun. */
	while ((trees->source.partial ||
		(trees->state == TOPIC_TREES_RUNNING && trees->source.cursor < stream->next)) &&
	       has_window(core, trees)) {
		struct topic_aggregate aggregate = next_aggregate(core, trees);

		if (aggregate.is_delayed)
			break;
		if (aggregate.loan) {
			push_aggregate(core, trees, aggregate);
		} else if (!push_step(core, trees)) {
			topic_wake_at(core, stream, core->now_ns + TOPIC_ACK_DELAY_NS);
			break;
		}
	}
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++)
		weft__topic_forwarder_send(core, stream, &trees->forwarders[tree]);
}

void weft__topic_source_probe(struct topic_core *core, struct topic_trees *trees)
{
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
		push_to(core, trees, tree, (struct topic_packet){.word = TOPIC_PROBE_WORD});
		weft__topic_forwarder_send(core, trees->source.stream, &trees->forwarders[tree]);
	}
}

/*
 * Long packets cost the least CPU time, since they are striped and mostly need no copy. But a relay forwards them in bursts, which
 * leave a fast link idle in between. So a fast stream tries short packets, and keeps them for as long as they are faster.
 */
static void choose_packet_size(const struct topic_core *core, struct topic_trees *trees)
{
	struct topic_packet_sizing *sizing = &trees->sizing;
	struct topic_sample now = topic_trees_sample(core, trees), start = sizing->start;
	bool is_short = sizing->state == TOPIC_PACKETS_SHORT, prefers_short;
	uint64_t rate;

	if (start.bytes && now.bytes - start.bytes < TOPIC_QUEUE_LARGE_BYTES)
		return;
	rate = start.bytes ? (now.bytes - start.bytes) * 1000000 / (now.ns - start.ns + 1) : 0;
	sizing->start = now;
	*(is_short ? &sizing->short_rate : &sizing->long_rate) = rate;
	prefers_short = sizing->short_rate > sizing->long_rate + sizing->long_rate / 32;
	if (is_short ? prefers_short : rate < FAST_BYTES_PER_MS) {
		sizing->poor_samples = 0;
		return;
	}
	if (!is_short && now.ns >= sizing->retry_ns) {
		sizing->trials = 0;
	} else if (!is_short && (!prefers_short || sizing->trials == TRIALS_MAX)) {
		sizing->poor_samples = 0;
		return;
	} else if (++sizing->poor_samples < POOR_SAMPLES) {
		return;
	}
	sizing->state = is_short ? TOPIC_PACKETS_LONG : TOPIC_PACKETS_SHORT;
	sizing->trials += !is_short;
	sizing->poor_samples = 0;
	sizing->retry_ns = now.ns + RETRY_NS;
}

/* What a forwarder still has cannot have arrived, whatever the members say. */
void weft__topic_source_arrived(struct topic_core *core, struct topic_trees *trees, uint64_t packets)
{
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
		const struct topic_forwarder *forwarder = &trees->forwarders[tree];
		uint64_t tag = forwarder->packets[forwarder->first % TOPIC_TREE_PACKETS].tag;

		if (forwarder->first < forwarder->next)
			packets = topic_min(packets, trees->sent - ((trees->sent - tag) & TOPIC_TREE_NUMBER_MASK));
	}
	trees->arrived = topic_max(trees->arrived, packets);
	count_lent(core, trees);
	choose_packet_size(core, trees);
}

bool weft__topic_source_progress(struct topic_core *core, struct topic_trees *trees, const struct topic_peer *peer,
				 struct weft__decoder *in)
{
	struct topic_progress all = {trees->sent, trees->source.cursor};

	if (!weft__topic_progress_receive(&trees->forwarders[0], peer, in))
		return false;
	if (trees->state == TOPIC_TREES_JOINING)
		return true;
	all = weft__topic_progress_combine(&trees->forwarders[0], all);
	if (all.packets > trees->arrived)
		trees->round.heard_ns = core->now_ns;
	weft__topic_source_arrived(core, trees, all.packets);
	for (unsigned int i = 0; i < trees->count; i++)
		if (weft__topic_member_is_sound(trees->members[i].reader))
			weft__topic_ack_combined(trees->members[i].reader, all.acked);
	return true;
}

bool weft__topic_trees_hold_back(const struct topic_reader *reader)
{
	const struct topic_trees *trees = reader->stream->fan_out.trees;

	return reader->tree.role != TOPIC_OUTSIDE_TREES ||
	       (topic_is_throttled(trees, reader) && topic_trees_sent_bytes(trees) < reader->tree.resume_bytes &&
		topic_trees_in_flight_bytes(trees) >= SATURATED_BYTES);
}

void weft__topic_trees_charge(struct topic_reader *reader, size_t len_bytes)
{
	const struct topic_trees *trees = reader->stream->fan_out.trees;
	uint64_t sent_bytes = topic_trees_sent_bytes(trees);
	uint64_t from = topic_trees_in_flight_bytes(trees) < SATURATED_BYTES ? 0 : reader->tree.resume_bytes;

	reader->tree.resume_bytes = topic_max(from, sent_bytes - topic_min(sent_bytes, SATURATED_BYTES)) +
				    len_bytes * DROPPING_SHARE * trees->throttled_hosts;
}
