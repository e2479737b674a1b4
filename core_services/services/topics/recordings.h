/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes the named recordings from this member's copy of the configuration to the topic bridge.
 */
#ifndef WEFTD_RECORDINGS_H
#define WEFTD_RECORDINGS_H

#include <pthread.h>
#include <weft/member.h>
#include <weft/topic.h>

struct host_query_sources;

struct recording_copy {
	char name[WEFT_NAME_MAX + 1], pattern[WEFT_TOPIC_NAME_MAX + 1];
	unsigned int copies;
	uint64_t primary; /* the id of its session, or 0 */
	uint64_t created; /* the revision */
};

struct recording_list {
	unsigned int count;
	struct recording_copy items[WEFT_RECORDINGS_MAX];
};

struct daemon_recordings {
	uint64_t revision, save_ns; /* the runner's: that it has read, and when to pass it on again */
	uint64_t clear_ns;          /* the runner's: when to look whether the unrecorded markers can go */
	uint64_t followed_ns;       /* the runner's: when it last looked for changes */
	_Atomic uint64_t expiry_ns; /* see weft__topic_bridge_follow_store */

	pthread_mutex_t
		lock; /* of the rest; only the runner changes list, is_known, is_current and has_peers, and only the overlay is_applied */
	struct recording_list list;
	bool is_known, is_applied, is_enrolled;
	bool is_current;   /* the member serves */
	bool has_peers;    /* the cluster has other hosts, which can create a recording while this one is down */
	bool is_list_due;  /* for the bridge, which also saves it */
	bool is_clear_due; /* of the unrecorded markers */
	struct weft_worker *worker;
	struct weft_topic_bridge *bridge;
	struct weft_work_item change;

	/* The overlay's. */
	struct host_query_sources *host_query; /* NULL until the bridge is ready, since sessions ignore its list */
	_Atomic bool *has_saved_peers;         /* see service_context */
	uint64_t newest_applied;               /* the revision that created the newest recording in the bridge's list */
};

/* Into zeros. Keeps has_saved_peers. */
void recordings_init(struct daemon_recordings *recordings, _Atomic bool *has_saved_peers);
/* Looks for changes. host is the member's name. Thread: the runner. */
void recordings_follow(struct daemon_recordings *recordings, struct weft_member *member, const char *host);
/* The bridge is ready. Keeps host_query. Thread: the overlay's. */
void recordings_set_ready(struct daemon_recordings *recordings, struct host_query_sources *host_query);
/* bridge is NULL before it is closed. Thread: the overlay's. */
void recordings_attach(struct daemon_recordings *recordings, struct weft_worker *worker,
		       struct weft_topic_bridge *bridge, bool is_enrolled);

#endif
