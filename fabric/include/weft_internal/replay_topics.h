/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reserved topics that carry replays: a prefix, the replay's id, a dot, and its pattern with REPLAY_WILDCARD for each
 * wildcard. The name thus tells weftd which grant a replay needs. Not installed.
 */
#ifndef WEFT_INTERNAL_REPLAY_TOPICS_H
#define WEFT_INTERNAL_REPLAY_TOPICS_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/topic.h>

#define REPLAY_PREFIX "_weft.replay."
#define REPLAY_REQUESTS REPLAY_PREFIX "fetch."
#define REPLAY_REPLIES REPLAY_PREFIX "reply."
#define REPLAY_STATUSES REPLAY_PREFIX "peers." /* between recorders; the id is the recording's hash */
#define REPLAY_BLOCKS REPLAY_PREFIX "block."   /* likewise; the id is the receiver's */
#define RECORDING_VIEW_SUFFIX "/view"          /* of the key that a replicated recording has beside its own */
/* Of a key that exists until all hosts have confirmed a recording. It is true at first, and then lists those that have not. */
#define RECORDING_PENDING_SUFFIX "/pending"
#define RECORDING_REPLICATED " (replicated)"
#define REPLAY_WILDCARD '+'
#define RECORDINGS_NAMESPACE "weft.recordings" /* of the configuration; docs/internals/replay.md has its values */
#define SUBSCRIBER_POSITIONS_MAX 4u

/*
 * For a primary, which subscribes with a weft__replicated_name. What it acknowledges counts as `copies` copies, and it counts as
 * `replicas` subscribers. Thread: session.
 */
WEFT_API void weft__subscriber_set_replicas(struct weft_subscriber *subscriber, unsigned int copies,
					    unsigned int replicas);
/* With manual_ack: saves how far the subscriber has read, under an index below SUBSCRIBER_POSITIONS_MAX. Thread: session. */
WEFT_API void weft__subscriber_save_position(struct weft_subscriber *subscriber, unsigned int index);
/* Acknowledges what lies before that position. Do so before the index is used again. Thread: session. */
WEFT_API void weft__subscriber_ack_position(struct weft_subscriber *subscriber, unsigned int index);
/* The session's random id, which is odd. Thread: any. */
WEFT_API uint64_t weft__topics_id(const struct weft_topics *topics);
/*
 * Calls each for the named recordings that the session knows, oldest first; each must not call the session. Returns whether
 * the list is from weftd, and not from the saved file. Thread: session.
 */
WEFT_API bool weft__topics_recordings(struct weft_topics *topics,
				      void (*each)(const struct weft_recording *recording, void *user), void *user);
/* Makes the bridge ignore primaries whose sessions do not have one of these ids. Unused entries are 0. Thread: the bridge's. */
WEFT_API void weft__topic_bridge_set_primaries(struct weft_topic_bridge *bridge,
					       const uint64_t sessions[WEFT_RECORDINGS_MAX]);
/*
 * has_peers: other hosts can create a recording while weftd is down, which the saved list then says. is_current: the list follows
 * the store. Thread: the bridge's.
 */
WEFT_API void weft__topic_bridge_set_store(struct weft_topic_bridge *bridge, bool has_peers, bool is_current);
struct weft_work_item;
/*
 * Keeps both. The bridge's list is stale from *expiry_ns on, which another thread may renew. The bridge posts on_marker to its
 * worker when it has created an unrecorded marker for a session. Thread: the bridge's, before it has saved a list.
 */
WEFT_API void weft__topic_bridge_follow_store(struct weft_topic_bridge *bridge, const _Atomic uint64_t *expiry_ns,
					      struct weft_work_item *on_marker);
/* The Bloom filter of a topic or a pattern, for loss notices and unrecorded markers. Thread: any. */
WEFT_API uint64_t weft__topic_loss_filter(const char *pattern);
/* Returns the filter of the host's unrecorded markers, and deletes them if `clears`. Thread: the bridge's. */
WEFT_API uint64_t weft__topic_bridge_unrecorded(struct weft_topic_bridge *bridge, bool clears);
/* Where the bridge remembers absent hosts across a restart; NULL: nowhere. Keeps data_dir. Thread: the bridge's. */
WEFT_API void weft__topic_bridge_set_data_dir(struct weft_topic_bridge *bridge, const char *data_dir);

/* Stands for a named recording in frames and files. 0 for NULL, and never otherwise. */
static inline uint64_t weft__recording_hash(const char *name)
{
	return name ? weft_siphash((const uint64_t[2]){0}, name, strlen(name)) | 1 : 0;
}

/* Publishers know a replicated recording by this name, so that they do not count a recorder of version 0.3.0. Returns out. */
static inline const char *weft__replicated_name(const char *name, char out[WEFT_NAME_MAX + 1])
{
	if (strlen(name) + strlen(RECORDING_REPLICATED) <= WEFT_NAME_MAX)
		stpcpy(stpcpy(out, name), RECORDING_REPLICATED);
	else
		snprintf(out, WEFT_NAME_MAX + 1, "%.32s~%016llx" RECORDING_REPLICATED, name,
			 (unsigned long long)weft__recording_hash(name));
	return out;
}

static inline bool weft__is_replicated_name(const char *name)
{
	return strstr(name, RECORDING_REPLICATED);
}

/* The weft__recording_hash of a recording in a session's list, whose name may be a weft__replicated_name. */
static inline uint64_t weft__listed_recording_hash(const char *listed)
{
	const char *hash = strchr(listed, '~');
	char name[WEFT_NAME_MAX + 1];

	snprintf(name, sizeof name, "%.*s", (int)strcspn(listed, " "), listed);
	return hash ? strtoull(hash + 1, NULL, 16) : weft__recording_hash(name);
}

static inline bool weft__is_replay_topic(const char *name)
{
	return strncmp(name, REPLAY_PREFIX, strlen(REPLAY_PREFIX)) == 0;
}

/* Only a pattern that spells out the prefix subscribes to a replay topic. */
static inline bool weft__is_replay_hidden(const char *topic, const char *pattern)
{
	return weft__is_replay_topic(topic) && !weft__is_replay_topic(pattern);
}

static inline bool weft__is_replay_request(const char *name)
{
	return strncmp(name, REPLAY_REQUESTS, strlen(REPLAY_REQUESTS)) == 0;
}

/* Whether the character at that place in name is a token of its own. */
static inline bool weft__is_whole_token(const char *name, const char *at)
{
	return (at == name || at[-1] == '.') && (!at[1] || at[1] == '.');
}

/* Whether a recorder or a replay may have that pattern, which may be NULL. */
static inline bool weft__is_replay_pattern(const char *pattern, size_t max_bytes)
{
	bool is_valid = pattern && *pattern && strlen(pattern) <= max_bytes && !weft__is_replay_topic(pattern);

	for (const char *at = pattern; is_valid && *at; at++)
		if (*at == '*' || *at == '>')
			is_valid = weft__is_whole_token(pattern, at) && (*at == '*' || !at[1]);
		else
			is_valid = *at == '.' ? at > pattern && at[1] && at[1] != '.'
					      : (unsigned char)*at > ' ' && *at != 0x7f;
	return is_valid;
}

/* The name to authorize for a replay topic. It ends with ">" at the first wildcard, so only a grant for all of that allows it. */
static inline const char *weft__replay_scope(const char *name, char scope[WEFT_TOPIC_NAME_MAX + 1])
{
	const char *id = strchr(name + strlen(REPLAY_PREFIX), '.'), *dot = id ? strchr(id + 1, '.') : NULL;
	const char *pattern = dot ? dot + 1 : "", *wildcard = strchrnul(pattern, REPLAY_WILDCARD);

	while (*wildcard && !weft__is_whole_token(pattern, wildcard))
		wildcard = strchrnul(wildcard + 1, REPLAY_WILDCARD);
	snprintf(scope, WEFT_TOPIC_NAME_MAX + 1, "%.*s%s", (int)(wildcard - pattern), pattern, *wildcard ? ">" : "");
	return scope;
}

#endif
