/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/linger.h"

#include "topic/loss.h"

static bool may_be_reply(const struct topic_core *core, const struct topic_stream *stream)
{
	return core->linger.has_received && stream->next > 1 &&
	       stream->ended_ns - stream->opened_ns < TOPIC_DETECTION_NS && !weft__is_replay_topic(stream->topic);
}

/* The program may publish the messages of a failed stream again, and a recording has its own copies. */
static bool may_offer_late(const struct topic_stream *stream)
{
	return stream->state == TOPIC_STREAM_CLOSING && !stream->owed && stream->check == TOPIC_CHECK_NONE &&
	       !topic_is_unconfirmed(stream) && !stream->recording.matches && !stream->producer.id;
}

static size_t bytes_of(const struct topic_stream *stream)
{
	return topic_max(stream->queue.small_bytes + stream->queue.large_bytes, TOPIC_LINGER_MIN_BYTES);
}

bool weft__topic_linger_begin(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->readers_opened || !may_be_reply(core, stream) || !may_offer_late(stream))
		return false;
	stream->is_in_will = false;
	/* A close frees the worker's loans. Messages that are too large to copy are reported as missed. */
	if (bytes_of(stream) <= TOPIC_LINGER_BYTES)
		weft__topic_queue_spill(&stream->queue);
	if (stream->queue.loans || bytes_of(stream) > TOPIC_LINGER_BYTES)
		weft__topic_stream_trim(stream, stream->next);
	stream->linger = (struct topic_stream_linger){TOPIC_LINGERING, core->now_ns, bytes_of(stream)};
	weft__topic_clear_problem(stream);
	weft_list_remove(&stream->in_dirty);
	weft_list_remove(&stream->in_waiting);
	weft_list_remove(&stream->in_wills);
	weft_list_remove(&stream->link);
	weft_list_push_back(&core->linger.streams, &stream->link);
	core->linger.count++;
	core->linger.bytes += stream->linger.bytes;
	core->linger.last_ns = core->now_ns;
	return true;
}

static void stop_lingering(struct topic_core *core, struct topic_stream *stream)
{
	WEFT_ASSERT(stream->linger.state == TOPIC_LINGERING);
	core->linger.count--;
	core->linger.bytes -= stream->linger.bytes;
	weft_list_remove(&stream->link);
	weft_list_push_back(&core->streams, &stream->link);
}

void weft__topic_linger_on_reader(struct topic_core *core, struct topic_stream *stream)
{
	stop_lingering(core, stream);
	stream->linger.state = TOPIC_OFFERED_LATE;
	core->linger.last_ns = core->now_ns;
}

void weft__topic_linger_expire(struct topic_core *core, uint64_t time_ns)
{
	WEFT_LIST_FOR_EACH(at, &core->linger.streams) {
		uint64_t expiry_ns = TOPIC_STREAM(at)->linger.since_ns + TOPIC_LINGER_NS;

		if (time_ns < expiry_ns && core->linger.bytes <= TOPIC_LINGER_BYTES) {
			/* The slack lets one wake-up free many. */
			core->deadline_ns = topic_min(core->deadline_ns, expiry_ns + TOPIC_HEARTBEAT_NS);
			return;
		}
		stop_lingering(core, TOPIC_STREAM(at));
		weft__topic_stream_close(core, TOPIC_STREAM(at));
	}
}
