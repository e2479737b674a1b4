/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a stream is heavy. Trees add hops and progress reports, so a stream to a few hosts takes them only if its origin is the
 * bottleneck. One that would be broadcast takes them by its rate alone, since a broadcast burdens the meshes of all members.
 */
#include "topic/aggregate.h"
#include "topic/tree/tree.h"

#define COPY_NS_PER_BYTE UINT64_C(8)   /* a stream is sparse while a copy for each host takes less than 1 Gb/s */
#define HYSTERESIS 4u                  /* trees are kept down to a rate that is so much lower */
#define LINGER_NS UINT64_C(1000000000) /* and for so long after that */
#define HEAVY_BYTES (UINT64_C(4) * TOPIC_TREE_BURST_BYTES) /* beyond the rate of a sparse stream, which make it heavy */
#define PENALTY 2u /* bytes that leak for each that finds the origin keeping up */
#define SATURATED_PERCENT 90u

/* Of a stream's readers. */
struct host_counts {
	unsigned int all;
	unsigned int examined; /* those that are reachable and can join trees. The counts below are of these */
	unsigned int waiting;  /* for the origin's link or worker, or they may be */
	unsigned int limiting; /* those that are known to wait for the link, and hold the publisher back */
	unsigned int loaded;   /* stands for limiting in a broadcast, whose links cannot be seen here */
};

/* How much of the queue's newest bytes lies beyond the first TOPIC_TREE_BURST_BYTES of a message. */
static uint64_t excess_of(const struct topic_queue *queue, uint64_t new_bytes)
{
	uint64_t excess_bytes = 0;

	for (uint32_t i = queue->count; i && new_bytes; i--) {
		uint64_t len_bytes = topic_min(topic_queue_at(queue, i - 1)->len_bytes, new_bytes);

		excess_bytes += len_bytes - topic_min(len_bytes, TOPIC_TREE_BURST_BYTES);
		new_bytes -= len_bytes;
	}
	return excess_bytes;
}

/* Whether more is in flight than delayed acknowledgements explain. */
static bool is_loaded(const struct topic_reader *reader, uint64_t received)
{
	uint64_t messages = topic_in_flight(reader, received);

	return messages >= TOPIC_QUEUE_MESSAGES / 4 ||
	       messages * topic_mean_message_bytes(&reader->stream->queue) >= TOPIC_TREE_BURST_BYTES;
}

static struct host_counts count_hosts(const struct topic_stream *stream)
{
	struct host_counts hosts = {0};

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);
		struct topic_link_state link;
		bool has_load;

		hosts.all += topic_is_host(reader);
		if (!reader->tree.is_supported || stream->fan_out.trees || topic_is_away(reader->peer))
			continue;
		link = topic_link_state_of(topic_route_to(reader));
		has_load = is_loaded(reader, reader->received);
		hosts.examined++;
		hosts.waiting += link.backlog != TOPIC_NO_BACKLOG || reader->is_congested ||
				 link.busy_percent >= SATURATED_PERCENT;
		/* A link's backlog may be another stream's, and may only await the end of the worker's turn. */
		hosts.limiting += reader->is_blocking && link.backlog == TOPIC_BACKLOG &&
				  (has_load || reader->is_congested);
		hosts.loaded += reader->is_blocking && has_load;
	}
	return hosts;
}

/* Records the rate that has filled the bucket. If a link has limited the stream, that rate may be below the leak's. */
static void mark_heavy(struct topic_stream_fan_out *fan_out, uint64_t now_ns)
{
	if (!fan_out->trees && now_ns >= fan_out->heavy_until_ns)
		fan_out->heavy_ns_per_byte = (now_ns - fan_out->empty_ns) /
					     topic_max(fan_out->counted_bytes - fan_out->empty_bytes, 1);
	fan_out->heavy_until_ns = now_ns + LINGER_NS;
}

/*
 * A leaky bucket of the bytes that are appended to the queue. One message fills at most a quarter of it, and the rest of that
 * message postpones the leak. So large messages make a stream heavy only if they keep coming. The bucket does not leak while the
 * origin's link limits the publisher, because that link may be slower than the leak.
 */
void weft__topic_rate_measure(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_stream_fan_out *fan_out = &stream->fan_out;
	uint64_t new_bytes = stream->queue.appended_bytes - fan_out->counted_bytes;
	uint64_t ns_per_byte, leak_ns, excess_bytes;
	struct host_counts hosts;
	bool is_broadcast;

	fan_out->counted_bytes = stream->queue.appended_bytes;
	if (fan_out->trees &&
	    (topic_trees_in_flight_bytes(fan_out->trees) >= TOPIC_TREE_BURST_BYTES ||
	     (fan_out->trees->sent && is_loaded(&fan_out->trees->source, topic_trees_received(fan_out->trees)))))
		fan_out->heavy_until_ns = core->now_ns + LINGER_NS;
	if (!new_bytes || core->host_count < TOPIC_TREE_MEMBERS_MIN)
		return;
	hosts = count_hosts(stream);
	if (hosts.all < TOPIC_TREE_MEMBERS_MIN)
		return;
	ns_per_byte = COPY_NS_PER_BYTE * hosts.all;
	if (fan_out->trees)
		ns_per_byte = HYSTERESIS * topic_max(ns_per_byte, fan_out->heavy_ns_per_byte);
	is_broadcast = topic_prefers_broadcast(core, hosts.all);
	leak_ns = 2 * (is_broadcast ? hosts.loaded : hosts.limiting) > hosts.examined
			  ? 0
			  : core->now_ns - topic_min(core->now_ns, fan_out->measured_ns);
	excess_bytes = excess_of(&stream->queue, new_bytes);
	new_bytes -= excess_bytes;
	fan_out->measured_ns = topic_min(topic_max(fan_out->measured_ns, core->now_ns) + excess_bytes * ns_per_byte,
					 core->now_ns + LINGER_NS);
	fan_out->level_bytes -= topic_min(fan_out->level_bytes, leak_ns / ns_per_byte);
	if (!fan_out->level_bytes) {
		fan_out->empty_ns = core->now_ns;
		fan_out->empty_bytes = fan_out->counted_bytes - new_bytes - excess_bytes;
	}
	/* So long a burst will wait for the link, even if it finds the link idle. */
	if (fan_out->trees || is_broadcast || 2 * hosts.waiting > hosts.examined || new_bytes >= HEAVY_BYTES)
		fan_out->level_bytes = topic_min(fan_out->level_bytes + new_bytes,
						 HEAVY_BYTES + TOPIC_TREE_BURST_BYTES);
	else
		fan_out->level_bytes -= topic_min(fan_out->level_bytes, PENALTY * new_bytes);
	if (fan_out->level_bytes >= HEAVY_BYTES)
		mark_heavy(fan_out, core->now_ns);
}
