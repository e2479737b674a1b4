/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The protocol on a worker, connected to the other sessions of the host. Interest travels over the domain's sockets, so a link
 * is opened only between sessions that have messages for each other. All topics share one channel.
 */
#ifndef WEFT_TOPIC_ENDPOINT_H
#define WEFT_TOPIC_ENDPOINT_H

#include "topic/domain.h"
#include "topic/protocol.h"
#include "topic/will_file.h"

#include <stdatomic.h>
#include <weft/receive.h>

#define TOPIC_DISCOVERY_NS UINT64_C(3000000000)

struct topic_listener {
	struct topic_endpoint *endpoint;
	struct topic_domain domain;
	struct weft_fd_watch watch;
	enum topic_zone zone;
};

/* Whether a session knows what other hosts subscribe to. */
enum topic_startup {
	TOPIC_STARTUP_UNKNOWN, /* no bridge has told it anything */
	TOPIC_STARTUP_WAITING, /* its bridge is starting, so publishers hold their messages */
	TOPIC_STARTUP_LATE,    /* they have stopped waiting */
	TOPIC_STARTUP_DONE,    /* it has met a bridge that was ready, or has warned */
};

/* Where a session keeps its will, since the end of its last bridge. */
enum topic_will_storage {
	TOPIC_WILL_NOT_TRIED,
	TOPIC_WILL_NO_DIRECTORY, /* it sees no saved recordings, beside which a bridge would look */
	TOPIC_WILL_IN_FILES,
	TOPIC_WILL_IN_MARKERS, /* which need no space on a full disk, but cannot be revoked */
	TOPIC_WILL_NOT_SAVED,
};

/* saved_will.c */
struct topic_saved_will {
	struct topic_will_file *files; /* a session's own, or those that a bridge watches */
	/* Of a session. */
	bool is_in_outage;               /* from the end of a bridge until the next one is ready */
	enum topic_will_storage storage; /* in that outage */
	unsigned int stream_count;       /* unfinished streams that have had a message in the outage */
	uint64_t filter;                 /* of those streams */
	bool has_unanswered;             /* a known subscription has not heard of one of them */
	uint64_t heard_ns;               /* the last frame of a ready bridge: younger subscriptions may be unknown */
	struct topic_notice notice;      /* a copy of the one that waits for the bridge */
	struct topic_will_content saved; /* on the worker's clock */
	/* Of a bridge. */
	struct weft_timer timer;
	unsigned int watched_count;
	bool has_executed;
};

struct topic_endpoint {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_topic_bridge *bridge; /* that it is part of; NULL in a session */
	struct weft_poller poller;
	struct weft_timer timer, discovery_timer, probe_timer, listen_timer, startup_timer;
	bool is_draining; /* it is reading the socket of a peer that has hung up */
	enum topic_startup startup;
	struct topic_listener listeners[TOPIC_ZONE_HOSTS];
	_Atomic bool is_due; /* a timer has fired, or another thread has left work for prepare */
	bool is_closing;
	bool is_bridge_accounted_for; /* it has met one, or has warned that there is none */
	uint64_t marked, marked_ns;   /* the filter of the markers that it has left since that time: see unsent.c */
	struct topic_saved_will will;
	int snapshot_fd;
	struct weft_list connections;
	struct weft_list wills;          /* streams that a peer may not have heard of: see will.c */
	bool has_wills;                  /* to be revoked once there is no such stream */
	struct weft_hash_table peers;    /* by incarnation */
	unsigned int undiscovered_count; /* connections that we made and that have not told their interest */
	unsigned int unanswered_count;   /* the same, without a time limit */
	uint64_t bridge_deadline_ns;     /* of its discovery */
	uint64_t reload_ns;              /* when it may read the saved recordings again */
	struct topic_peer absent_bridge; /* the state of a session's bridge, while it is away */
	/* Runs before each poll of the protocol. May be NULL. */
	void (*prepare)(struct topic_endpoint *endpoint);
	/* Runs after each poll of the protocol, and while there is a subscription on core.ready. May be NULL. */
	unsigned int (*deliver)(struct topic_endpoint *endpoint);
	char name[2 * WEFT_NAME_MAX + 2]; /* of the worker, for senders */
	uint8_t input[TOPIC_FRAME_MAX_BYTES];
	struct topic_core core;
};

/* Takes a zeroed endpoint. After an error there is nothing to close. */
int weft__topic_endpoint_open(struct topic_endpoint *endpoint, struct weft_node *node, struct weft_worker *worker);
void weft__topic_endpoint_close(struct topic_endpoint *endpoint);
/* The same without the channel, for an endpoint whose node, worker and channel are set. */
int weft__topic_endpoint_start(struct topic_endpoint *endpoint);
void weft__topic_endpoint_stop(struct topic_endpoint *endpoint);
/* Joins the domain of member, which may be NULL, as that zone. After -WEFT_EADDRINUSE it keeps trying. */
int weft__topic_endpoint_join(struct topic_endpoint *endpoint, enum topic_zone zone,
			      const struct weft_topics_opts *opts, const char *member);

/* Makes the endpoint poll, without a lock. Thread: any. */
void weft__topic_endpoint_wake(struct topic_endpoint *endpoint);

/* The protocol, with its time brought up to date. */
static inline struct topic_core *topic_endpoint_core(struct topic_endpoint *endpoint)
{
	endpoint->core.now_ns = weft_worker_now(endpoint->worker);
	return &endpoint->core;
}

/*
 * Another user could claim a session's incarnation, and so get its rights. Root may have opened the node before it dropped its
 * privileges, and on a network the handshake has decided.
 */
static inline bool topic_is_user_of(const struct topic_peer *session, uint32_t uid)
{
	return uid == session->uid || uid == 0 || uid == UINT32_MAX;
}

#endif
