/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/replication/link.h"

#include "replay/clone.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft_internal/recorder_offsets.h>

#define RANGE_MAX_BYTES (UINT64_C(2) << 30)

struct replication_block_header {
	uint64_t time_ns, len_bytes;
};

static const char *topic_of(const struct replica_link *link, const char *prefix, uint64_t id,
			    char topic[WEFT_TOPIC_NAME_MAX + 1])
{
	struct replay_query query = {.id = id};

	snprintf(query.pattern, sizeof query.pattern, "%s", link->pattern);
	return weft__replay_topic(prefix, &query, topic);
}

int weft__replication_link_open(struct replica_link *link, struct weft_topics *topics, const char *pattern,
				const struct recording *log)
{
	const struct weft_publisher_opts urgent = {.size = sizeof urgent, .high_priority = true, .history = 1};
	struct weft_subscriber_opts opts;
	char topic[WEFT_TOPIC_NAME_MAX + 1];
	int rc;

	if (link->status)
		return 0;
	*link = (struct replica_link){topics, .pattern = pattern, .log = log, .opened_ns = replay_now()};
	link->incarnation = weft__topics_id(topics); /* by which weftd recognizes the primary */
	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.history = 1; /* for a message that is published before this subscription is known there */
	rc = weft_subscriber_open(topics, topic_of(link, REPLAY_BLOCKS, log->id, topic), &opts, &link->blocks);
	opts.policy = WEFT_TOPIC_LATEST;
	rc = rc
		     ?: weft_subscriber_open(topics, topic_of(link, REPLAY_STATUSES, log->recording, topic), &opts,
					     &link->statuses);
	return rc ?: weft_publisher_open(topics, topic, &urgent, &link->status);
}

static struct link_peer *find_peer(struct replica_link *link, uint64_t recorder)
{
	REPLICA_FOR_EACH_PEER(peer, link)
		if (peer->recorder == recorder)
			return peer;
	return NULL;
}

void weft__replication_link_set_peers(struct replica_link *link, const uint64_t recorders[REPLICAS_MAX])
{
	REPLICA_FOR_EACH_PEER(peer, link) {
		if (!peer->recorder || replica_is_listed(recorders, peer->recorder))
			continue;
		weft_publisher_close(&peer->blocks);
		free(peer->out.data);
		free(peer->in.data);
		*peer = (struct link_peer){0};
	}
	for (size_t i = 0; i < REPLICAS_MAX && recorders[i]; i++)
		if (recorders[i] != link->log->id && !find_peer(link, recorders[i]))
			find_peer(link, 0)->recorder = recorders[i];
}

void weft__replication_link_close(struct replica_link *link)
{
	if (link->status)
		weft__replication_link_broadcast(link, (struct link_status){.phase = LINK_EXITED});
	weft__replication_link_set_peers(link, (const uint64_t[REPLICAS_MAX]){0});
	weft_subscriber_close(&link->statuses);
	weft_subscriber_close(&link->blocks);
	weft_publisher_close(&link->status);
}

/* ---- statuses ---- */

void weft__replication_link_broadcast(struct replica_link *link, struct link_status status)
{
	status.version = LINK_VERSION;
	status.age_ns = replay_now() - link->opened_ns;
	status.replica.recorder = link->log->id;
	status.replica.incarnation = link->incarnation;
	(void)weft_publish_until(link->status, &status, sizeof status, 0); /* the next heartbeat repeats it */
}

static bool decode_status(const struct weft_topic_message *message, struct link_status *out)
{
	if (message->len_bytes < sizeof *out)
		return false;
	memcpy(out, message->data, sizeof *out);
	return out->version == LINK_VERSION && out->phase <= LINK_DRAINED && out->replica.recorder &&
	       out->replica.end < INT64_MAX && out->replica.start <= out->replica.end &&
	       out->replica.commit <= out->replica.end;
}

int weft__replication_link_receive_status(struct replica_link *link, const struct weft_topic_message *message,
					  struct link_peer **out)
{
	struct link_status status;

	*out = NULL;
	REPLICA_FOR_EACH_PEER(peer, link) {
		if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN && peer->status_publisher == message->publisher) {
			peer->status.phase = LINK_EXITED;
			*out = peer;
		}
	}
	if (!decode_status(message, &status) || status.replica.incarnation == link->incarnation)
		return 0;
	if (status.replica.recorder == link->log->id && status.phase != LINK_EXITED &&
	    status.age_ns > replay_now() - link->opened_ns) {
		/* One status may be the last of this recorder's previous process, which a weftd still had. */
		if (link->has_seen_own_id)
			return weft__recorder_clone_error(link->log);
		link->has_seen_own_id = true;
	}
	*out = find_peer(link, status.replica.recorder);
	if (*out) {
		(*out)->status = status;
		(*out)->status_publisher = message->publisher;
		(*out)->heard_ns = replay_now();
	}
	return 0;
}

int weft__recorder_offsets_listen(const char *cluster, const char *member, uint64_t deadline_ns,
				  weft__recorder_offsets_fn *each, void *user)
{
	const struct weft_topic_message *message;
	struct weft_subscriber_opts latest;
	struct weft_subscriber *statuses;
	struct weft_topics *topics = NULL;
	struct weft_topics_opts opts;
	struct link_status status;
	int rc;

	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = cluster;
	opts.member = member;
	weft_subscriber_opts_init(&latest, sizeof latest);
	latest.policy = WEFT_TOPIC_LATEST;
	latest.history = 1;
	rc = weft_topics_open(NULL, NULL, &opts, &topics)
		     ?: weft_subscriber_open(topics, REPLAY_STATUSES ">", &latest, &statuses);
	while (rc == 0 && replay_now() < deadline_ns &&
	       (rc = weft_subscriber_next_until(statuses, deadline_ns, &message)) == 0)
		if (decode_status(message, &status) && status.phase == LINK_REPLICATING)
			rc = each(&(struct weft__recorder_offsets){status.replica.recorder, status.replica.start,
								   status.replica.commit, status.replica.end},
				  user);
	weft_topics_close(&topics);
	return MIN(rc, 0);
}

/* ---- blocks ---- */

static bool is_repeated(const struct link_peer *peer, const struct replica_range *range)
{
	uint64_t sent_from = peer->sent_from[range->kind];

	return range->kind == REPLICA_FETCH_TAIL ? range->from < sent_from : range->from + 1 == sent_from;
}

struct link_peer *weft__replication_link_begin(struct replica_link *link, uint64_t recorder,
					       const struct replica_range *range)
{
	const struct weft_publisher_opts opts = {.size = sizeof opts, .history = 1};
	struct link_peer *peer = find_peer(link, recorder);
	char topic[WEFT_TOPIC_NAME_MAX + 1];

	if (!peer || peer->sending.version)
		return NULL;
	if (!peer->blocks &&
	    weft_publisher_open(link->topics, topic_of(link, REPLAY_BLOCKS, recorder, topic), &opts, &peer->blocks) < 0)
		return NULL;
	/* On a slow network, a fetch is repeated before its answer has arrived. */
	if (is_repeated(peer, range) && weft_publisher_flush(peer->blocks, 0) == -WEFT_ETIMEDOUT)
		return NULL;
	weft__replay_clear(&peer->out);
	return weft__replay_extend(&peer->out, sizeof peer->sending) ? peer : NULL;
}

int weft__replication_link_add_block(struct link_peer *peer, const struct recording_block *block)
{
	const struct replication_block_header header = {block->time_ns, block->records.left_bytes};
	char *to = weft__replay_extend(&peer->out, sizeof header + header.len_bytes);

	if (!to)
		return weft__replay_no_memory();
	memcpy(mempcpy(to, &header, sizeof header), block->records.next, header.len_bytes);
	return 0;
}

/* Each header overwrites the end of the previous fragment, which saves a copy. */
static bool send_fragment(struct link_peer *peer)
{
	struct link_fragment *fragment = &peer->sending;
	size_t len_bytes = MIN(fragment->total_bytes - fragment->offset, REPLAY_REPLY_BYTES);
	const void *data = memcpy(peer->out.data + fragment->offset, fragment, sizeof *fragment);

	if (weft_publish_until(peer->blocks, data, sizeof *fragment + len_bytes, 0) < 0)
		return false;
	fragment->offset += len_bytes;
	if (fragment->offset == fragment->total_bytes) {
		fragment->version = 0;
		weft__replay_clear(&peer->out);
	}
	return true;
}

bool weft__replication_link_flush(struct replica_link *link)
{
	bool has_more = false;

	REPLICA_FOR_EACH_PEER(peer, link) {
		while (peer->sending.version && send_fragment(peer))
			continue;
		has_more |= peer->sending.version && replay_now() < peer->heard_ns + REPLICA_TIMEOUT_NS;
	}
	return has_more;
}

void weft__replication_link_send(struct replica_link *link, uint64_t recorder, const struct replica_range *range)
{
	struct link_peer *peer = find_peer(link, recorder);

	peer->sending = (struct link_fragment){LINK_VERSION, 0, peer->out.len_bytes - sizeof peer->sending, *range};
	peer->sent_from[range->kind] = range->from + 1;
	send_fragment(peer);
}

static bool decode_blocks(struct replay_input in, const struct replica_range *range,
			  struct recording_block blocks[LINK_BLOCKS_MAX])
{
	uint64_t position = range->first;
	struct replication_block_header header;

	for (size_t i = 0; i < LINK_BLOCKS_MAX && in.left_bytes >= sizeof header; i++) {
		memcpy(&header, in.next, sizeof header);
		if (header.len_bytes > in.left_bytes - sizeof header)
			return false;
		blocks[i] = (struct recording_block){position,
						     position + sizeof(struct append_header) + header.len_bytes,
						     header.time_ns,
						     {in.next + sizeof header, header.len_bytes}};
		position = blocks[i].end;
		in.next += sizeof header + header.len_bytes;
		in.left_bytes -= sizeof header + header.len_bytes;
	}
	return !in.left_bytes && position == range->to && range->first <= range->to && range->to < INT64_MAX;
}

bool weft__replication_link_receive_blocks(struct replica_link *link, const struct weft_topic_message *message,
					   struct replica_range *range, struct recording_block blocks[LINK_BLOCKS_MAX])
{
	struct link_fragment fragment;
	struct link_peer *peer;
	struct replay_input in;
	char *to;

	if (message->len_bytes < sizeof fragment)
		return false;
	memcpy(&fragment, message->data, sizeof fragment);
	in = (struct replay_input){(const char *)message->data + sizeof fragment, message->len_bytes - sizeof fragment};
	*range = fragment.range;
	peer = range->source ? find_peer(link, range->source) : NULL;
	if (!peer || fragment.version != LINK_VERSION || fragment.total_bytes > RANGE_MAX_BYTES)
		return false;
	if (!fragment.offset) {
		weft__replay_clear(&peer->in);
		peer->receiving = fragment;
		if (in.left_bytes == fragment.total_bytes)
			return decode_blocks(in, range, blocks);
	}
	if (memcmp(&fragment, &peer->receiving, sizeof fragment) != 0 ||
	    in.left_bytes > fragment.total_bytes - fragment.offset ||
	    !(to = weft__replay_extend(&peer->in, in.left_bytes)))
		return false;
	memcpy(to, in.next, in.left_bytes);
	peer->receiving.offset += in.left_bytes;
	return peer->in.len_bytes == fragment.total_bytes &&
	       decode_blocks((struct replay_input){peer->in.data, peer->in.len_bytes}, range, blocks);
}
