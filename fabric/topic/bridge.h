/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of a bridge. The mesh's thread meets sessions and hosts, and exchanges interest with them. Each data worker runs a
 * shard: another instance of the protocol, which is told the same about all peers, announces nothing, and carries some of the
 * streams. The threads share only the table of assignments, and otherwise post tasks to each other. The mesh's
 * thread allocates and frees the tasks of relayed and broadcast frames, so that these cost a data worker no lock and no allocation.
 */
#ifndef WEFT_TOPIC_BRIDGE_H
#define WEFT_TOPIC_BRIDGE_H

#include "topic/connection.h"

#include <pthread.h>
#include <stdatomic.h>
#include <weft/mesh.h>

#define TOPIC_LANES WEFT_CHANNEL_LANES_MAX
#define TOPIC_ADDRESSES_BYTES 256u
#define TOPIC_RING_BYTES ((size_t)1 << 20)

enum topic_reach {
	TOPIC_REACH_ROUTED,
	TOPIC_REACH_DIRECT, /* the topology allows a link to it */
	TOPIC_REACH_EXCLUDED,
};

/* Frames of the shards that wait for room in the router. */
struct topic_outbox {
	struct weft_list tasks;
	struct weft_list link; /* the bridge's list of those that have any */
};

struct topic_host {
	struct topic_peer peer;
	struct topic_hosts *table;
	struct weft_hash_node by_id;
	uint64_t id;
	bool is_added;     /* the protocol knows the peer */
	bool repairs_acks; /* it asks again when a relayed acknowledgement arrives after a direct one */
	bool is_expired;   /* from the member table; after its grace time it is freed, unless it has subscribers */
	bool has_left;     /* as the member table last said */
	enum topic_reach reach;
	char name[WEFT_NAME_MAX + 1], addresses[TOPIC_ADDRESSES_BYTES];

	/* On the mesh's thread. */
	uint64_t queried_ns;             /* for its interest, while catching up; 0: not yet */
	uint64_t query_due_ns;           /* if it is awaited; 0: it has not been up */
	struct topic_outbox outboxes[2]; /* by priority */
	enum { TOPIC_MARKER_UNKNOWN, TOPIC_MARKER_ABSENT, TOPIC_MARKER_PRESENT } marker; /* see absent.c */
	/* Its interest marker: what this bridge has saved, and the time that the file had before. */
	enum topic_saved_interest {
		TOPIC_NOT_SAVED,
		TOPIC_SAVED_CURRENT,
		TOPIC_SAVED_AWAY,
		TOPIC_SAVED_OUTDATED
	} saved_interest;
	uint64_t outdated_ns; /* since when; it may wrap */
	uint64_t inherited_time_ns;
	bool has_inherited_time;
	/* See subscribing_hosts.c. */
	bool has_subscriber_marker;
	bool is_awaited; /* it had subscribers before this bridge started, and has not told its interest since */

	/* In a shard. */
	struct weft_list links;
	uint64_t incarnation;      /* of its node; 0: it has sent nothing directly */
	uint64_t received;         /* messages that have come directly */
	unsigned int relayed_acks; /* since relayed_ns, for lack of a link */
	uint64_t relayed_ns;
	size_t routed_bytes[2]; /* on their way to its outboxes, or in them */
};

struct topic_hosts {
	struct weft_hash_table by_id;
	struct topic_endpoint *endpoint;
	const struct topic_transport *transport;
	uint64_t own_zone;                        /* the hash of this member's */
	void (*on_down)(struct topic_host *host); /* before it is suspended or freed */
};

/* The frames that a shard passes to the mesh's thread, each after a struct topic_task. One producer, one consumer. */
struct topic_ring {
	uint8_t *bytes; /* TOPIC_RING_BYTES and room for one more record, so that none wraps */
	_Atomic uint64_t written, read;
	bool was_full; /* the shard's */
};

/* The utilisation of a shard's worker. */
struct topic_load {
	uint64_t sampled_ns, busy_ns;
	uint8_t percent; /* in the period that ended then */
};

struct topic_shard {
	struct weft_topic_bridge *bridge;
	struct topic_hosts hosts;
	struct topic_task *_Atomic inbox; /* the newest first */
	struct topic_ring ring;
	_Atomic size_t pending_bytes; /* of the tasks that were posted to it */
	_Atomic bool is_resync_due;   /* a session's frame was dropped, and a task that repairs it is pending */
	_Atomic uint64_t sync_number; /* it has run all tasks from before this request (sync.h) */
	unsigned int assigned;        /* streams, under the bridge's lock */
	unsigned int lane_streams[TOPIC_LANES];
	size_t broadcast_bytes; /* as routed_bytes */
	struct topic_load load;
	bool is_running;
	struct topic_endpoint endpoint;
};

/* absent.c */
struct topic_markers {
	uint64_t inherited, published; /* the filter of the predecessors' topics, and the one that is saved */
	bool are_unmet_outdated;       /* in the interest markers of the hosts that this bridge has not met */
	struct weft_timer timer;       /* until publishers stop waiting for those hosts */
};

struct weft_topic_bridge {
	struct weft_mesh *mesh;
	struct topic_hosts hosts;
	uint64_t own_id;
	uint32_t uid;
	uint64_t first_query_ns;          /* of the catch-up */
	uint64_t query_all_ns;            /* when it stops relying on its neighbours */
	uint64_t awaited_until_ns;        /* when it gives up the awaited hosts */
	unsigned int awaited_count;       /* of those hosts, including any that have expired */
	const char *data_dir;             /* for absent.c, or NULL */
	struct weft_work_item *on_marker; /* see weft__topic_bridge_follow_store */
	struct topic_markers markers;
	bool is_handing_over;
	bool is_incomplete; /* as the shards were told */

	struct topic_shard *shards;
	unsigned int shard_count;
	size_t pending_limit_bytes;       /* of each shard's tasks */
	struct weft_channel *channels[2]; /* between hosts, by priority */
	pthread_mutex_t lock;
	struct weft_hash_table assignments; /* under the lock */
	struct weft_work_item review_item;  /* of the hosts' reach */
	struct weft_timer review_timer;
	struct topic_outbox broadcasts;
	struct weft_list outboxes;
	struct topic_task *_Atomic done; /* tasks that shards have run, for the mesh's thread to free */

	struct topic_endpoint endpoint;
};

/* A peer, in a form that holds on every thread. */
struct topic_peer_key {
	uint64_t id; /* of a host, or a session's incarnation */
	bool is_host;
};

struct topic_task;
typedef void topic_task_fn(struct topic_shard *shard, const struct topic_task *task);

struct topic_task {
	struct topic_task *next; /* in an inbox, or among those that are done */
	struct weft_list link;   /* in an outbox */
	struct topic_shard *shard;
	topic_task_fn *run;
	struct topic_peer_key peer;
	uint64_t value;
	struct topic_header header; /* of a received frame, whose body is data */
	enum {
		TOPIC_TASK_CONTROL,
		TOPIC_TASK_RECEIVED, /* it holds the assignment of that frame's stream */
		TOPIC_TASK_SENT,     /* its data is a frame for the router or the broadcast tree */
	} kind;
	bool has_priority;
	bool is_relayed; /* it takes the overlay's existing links */
	size_t len_bytes;
	_Alignas(8) uint8_t data[];
};

/* ---- hosts.c ---- */

struct topic_host *weft__topic_host_find(const struct topic_hosts *hosts, uint64_t id);
/* NULL without memory. */
struct topic_host *weft__topic_host_add(struct topic_hosts *hosts, uint64_t id);
/* The sender of a message, or NULL if the message is to be dropped, since the member table has not caught up with it. */
struct topic_host *weft__topic_host_of(struct topic_hosts *hosts, const struct weft_overlay_message *message);
/* As on_gone in topic_transport. */
void weft__topic_host_gone(struct topic_peer *peer);
/* Follows the member table. */
void weft__topic_hosts_update(struct topic_hosts *hosts, const struct weft_overlay_member *member);
/* As add_hosts in topic_syncs, from the mesh's roster. */
void weft__topic_hosts_add_to_sync(struct topic_core *core, struct topic_sync *sync);
void weft__topic_hosts_clear(struct topic_hosts *hosts);

/* ---- absent.c, on the mesh's thread ---- */

/* After each change of the host's state. If it has just been added, a previous bridge's markers may give it a loss notice. */
void weft__topic_marker_load(struct topic_host *host);
/* Once, when the data directory is known. */
void weft__topic_published_load(struct weft_topic_bridge *bridge);
/* Creates or deletes the host's marker. has_streams: the bridge has any, which it may be keeping for the host. */
void weft__topic_marker_update(struct topic_host *host, bool has_streams);
/* After a frame from the host. */
void weft__topic_interest_save(struct topic_host *host);
/* Extends the host's notice to its older subscriptions, unless the previous bridge knew them all when it ended. */
void weft__topic_notice_widen(struct topic_host *host);
/* Before the hosts are removed. */
void weft__topic_markers_close(struct weft_topic_bridge *bridge);
/* Creates an empty file, or logs a warning. */
void weft__topic_marker_create(const char *path);

/* ---- subscribing_hosts.c, on the mesh's thread ---- */

/* Once, when the data directory is known. */
void weft__topic_subscribers_load(struct weft_topic_bridge *bridge);
void weft__topic_subscribers_on_ready(struct weft_topic_bridge *bridge);
/* Before a frame from an added host, and after publishers' activity. One that is still awaited may need a loss notice. */
void weft__topic_subscribers_review(struct topic_host *host);
/* After a frame from the host, and after each change of its state. */
void weft__topic_subscribers_save(struct topic_host *host);

/* ---- shard.c, on the mesh's thread ---- */

/* Call close even after an error. */
int weft__topic_shards_open(struct weft_topic_bridge *bridge, struct weft_worker *const *workers, unsigned int count);
/* They drop all state, and post nothing more. */
void weft__topic_shards_stop(struct weft_topic_bridge *bridge);
/* After the channels have closed. */
void weft__topic_shards_close(struct weft_topic_bridge *bridge);
void weft__topic_shards_member(struct weft_topic_bridge *bridge, const struct weft_overlay_member *member);
void weft__topic_shards_reach(struct weft_topic_bridge *bridge, const struct topic_host *host);
void weft__topic_shards_resync(struct weft_topic_bridge *bridge, const struct topic_host *host);
/* A session has said hello, or has ended. False: a shard cannot serve it. */
bool weft__topic_shards_session(const struct connection *connection);
void weft__topic_shards_session_end(const struct connection *connection);

/* ---- assign.c, on any of the bridge's threads ---- */

/* A copy of the task and its data. NULL without memory. */
struct topic_task *weft__topic_task_new(const struct topic_task *task, const void *data, size_t len_bytes);
/* Takes the task, and runs it on its shard. */
void weft__topic_task_post(struct topic_task *task);
/* Posts a copy to each shard. False: one had no memory. */
bool weft__topic_task_post_all(struct weft_topic_bridge *bridge, const struct topic_task *task, const void *data,
			       size_t len_bytes);
/* On the shard's thread: runs the tasks that are pending. */
void weft__topic_tasks_run(struct topic_shard *shard);
/* On the mesh's thread: frees the tasks that are done. */
void weft__topic_tasks_collect(struct weft_topic_bridge *bridge);
/* Whether a shard's pending tasks have reached their limit. */
bool weft__topic_shards_are_behind(const struct weft_topic_bridge *bridge);
/* Hands a frame to the protocol of that endpoint, or to the shard that has its stream. */
void weft__topic_bridge_receive(struct topic_endpoint *endpoint, struct topic_peer *peer, struct topic_peer_key key,
				const void *frame, size_t len_bytes);
/* A shard has opened or closes a stream. */
void weft__topic_shard_on_stream(struct topic_core *core, struct topic_stream *stream, bool is_open);

/* ---- routed.c ---- */

/* On a shard: these pass the frame to the mesh's thread, which has the router. -WEFT_EAGAIN. */
topic_send_fn weft__topic_routed_send, weft__topic_routed_broadcast;
/* As weft__topic_routed_send, for a frame that is not worth a handshake. */
topic_send_fn weft__topic_routed_relay;
/* On a shard, after frames to the host may have been lost. */
void weft__topic_routed_resync(struct topic_host *host);
/* On the mesh's thread. Errors as weft_mesh_send. */
int weft__topic_host_send(const struct topic_host *host, bool has_priority, const void *frame, size_t len_bytes);
/* Moves the frames in the shards' rings to the outboxes. */
void weft__topic_rings_drain(struct weft_topic_bridge *bridge);
void weft__topic_outboxes_drain(struct weft_topic_bridge *bridge);
void weft__topic_outbox_discard(struct topic_outbox *outbox);

/* ---- direct.c ---- */

extern const struct topic_transport weft__topic_direct_transport;
int weft__topic_direct_open(struct weft_topic_bridge *bridge);
/* Starts to receive, once the shards are there. */
void weft__topic_direct_listen(struct weft_topic_bridge *bridge);
void weft__topic_direct_disconnect(struct topic_host *host);

#define TOPIC_HOST(at) WEFT_CONTAINER_OF(at, struct topic_host, peer)
#define TOPIC_SHARD(at) WEFT_CONTAINER_OF(at, struct topic_shard, endpoint)

/* stall.c: before each poll, and before the bridge handles a host's frame or state. */
void weft__topic_stall_check(struct weft_topic_bridge *bridge);

static inline bool topic_host_is_up(const struct topic_host *host)
{
	return host && host->is_added && !topic_is_away(&host->peer);
}

static inline void topic_outbox_init(struct topic_outbox *outbox)
{
	weft_list_init(&outbox->tasks);
	weft_list_init(&outbox->link);
}

/* NULL if the worker runs none. */
static inline struct topic_shard *topic_shard_on(const struct weft_topic_bridge *bridge,
						 const struct weft_worker *worker)
{
	for (unsigned int i = 0; i < bridge->shard_count; i++)
		if (bridge->shards[i].endpoint.worker == worker)
			return &bridge->shards[i];
	return NULL;
}

#endif
