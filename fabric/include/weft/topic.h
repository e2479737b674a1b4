/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Publish and subscribe. On one host it needs no daemon; in a cluster, weftd carries messages to the other hosts. A
 * subscriber gets each publisher's messages once and in order, and is told about those it missed. See
 * docs/guide/topics.md.
 *
 * A topic is 1 to WEFT_TOPIC_NAME_MAX bytes: tokens separated by dots, without spaces or control characters. In a
 * pattern the token "*" matches one token, and a final ">" one or more.
 *
 * Publishers and subscribers belong to a session, which has one of two forms:
 *
 *   blocking      it has a node of its own, calls wait, and a background thread keeps it going between them. Any thread may
 *                 make a call, but a call that waits holds up the session's other calls
 *   on a worker   calls belong to the worker's thread and return -WEFT_EAGAIN instead of waiting. Callbacks come from the
 *                 worker's turn, and may make any call that does not wait
 *
 * "Thread: session" below stands for these rules. Timeouts are durations, and deadlines are times on the worker's
 * clock, which in a blocking session is weft_clock_real. WEFT_NEVER waits without limit.
 */
#ifndef WEFT_TOPIC_H
#define WEFT_TOPIC_H

#include <weft/access.h>
#include <weft/send.h>
#include <weft/trace.h>

WEFT_BEGIN_DECLS

#define WEFT_TOPIC_NAME_MAX 255
#define WEFT_RECORDINGS_MAX 64               /* named recordings of a cluster; see weft/replay.h */
#define WEFT_TOPIC_HISTORY_MAX 4096          /* messages that a publisher keeps */
#define WEFT_TOPIC_HISTORY_NONE UINT32_MAX   /* see history in weft_publisher_opts */
#define WEFT_TOPIC_MISSED_UNKNOWN UINT64_MAX /* see missed in weft_topic_message */

struct weft_mesh;
struct weft_publisher;
struct weft_subscriber;
struct weft_topic_bridge;
struct weft_topics;

/* ---- sessions ---- */

struct weft_topics_opts {
	size_t size;
	const char *cluster; /* default $WEFT_CLUSTER, else "weft" */
	const char *member;  /* which weftd to use where a host runs several; default: the one that serves the host */
	/* As in weft_node_opts, and the same as the node's */
	const char *runtime_dir;
	const uint32_t *allowed_uids;
	unsigned int allowed_uid_count;
	/* How long publishers hold their messages for processes that were there first and have not answered. Default 3 s */
	uint64_t discovery_timeout_ns;
	/* How long closing waits for subscribers with WEFT_TOPIC_BLOCK. Default WEFT_NEVER: as long as they live */
	uint64_t linger_ns;
	/* How long a weftd that restarts or is unreachable may hold publishers up. A session adopts its weftd's. Default 5 s */
	uint64_t grace_ns;
	/*
	 * For a bridge: up to 32 workers of its node, attached as "data0", "data1" and so on, which other threads run until it
	 * is closed. They carry the streams, over direct links where they can. Default none: the mesh carries all
	 */
	struct weft_worker *const *data_workers;
	unsigned int data_worker_count;
	/* For a session: log a warning if no weftd is running. Default false: only if there is a sign that one is missing */
	bool expects_weftd;
	/* For a bridge: called on its worker when a recorder starts whose directory version 0.2.0 cannot open. May be NULL */
	void (*on_newer_format)(void *user);
	void *newer_format_user; /* kept */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_topics_opts_init(struct weft_topics_opts *opts, size_t size);
/*
 * Opens a session; opts may be NULL. With node and worker NULL it is a blocking one. Otherwise worker is the node's
 * only worker, or one attached under a name of at most 15 bytes. Copies its arguments. The caller owns the result.
 * Errors: -WEFT_EINVAL, -WEFT_EEXIST (the node has a session already), -WEFT_ENOSPC (the host has 256 sessions),
 * -WEFT_ENOMEM, -WEFT_EMFILE. Thread: owner of worker.
 */
WEFT_API int weft_topics_open(struct weft_node *node, struct weft_worker *worker, const struct weft_topics_opts *opts,
			      struct weft_topics **out);
/*
 * Closes the session's publishers and subscribers, and waits until their messages are delivered. Inside a callback of
 * the worker it cannot wait. Call it before closing the node, and not from the session's own callbacks. Sets *topics to
 * NULL. Returns 0, -WEFT_ETIMEDOUT if something was still undelivered, or -WEFT_EUNREACHABLE as weft_publisher_close,
 * for any publisher whose own close has not returned it. Thread: session.
 */
WEFT_API int weft_topics_close(struct weft_topics **topics);
/* Waits until the messages of all publishers are delivered, as weft_topics_close does, but can be repeated. Close
 * the publishers first. Errors: -WEFT_ETIMEDOUT, -WEFT_EINVAL inside a callback. Thread: session. */
WEFT_API int weft_topics_drain(struct weft_topics *topics, uint64_t deadline_ns);
/* Returns how many messages of the session's publishers are unacknowledged, summed over the sessions that get them.
 * While it falls, a drain is making progress. Thread: session. */
WEFT_API uint64_t weft_topics_pending(struct weft_topics *topics);

/* ---- publishing ---- */

struct weft_publisher_opts {
	size_t size;
	/* On a worker: called when publishing can be retried after -WEFT_EAGAIN. May be NULL */
	void (*on_writable)(struct weft_publisher *publisher, void *user);
	void *user;
	/* In a blocking session: how long publishing waits for a subscriber that is behind. Default 0: no limit */
	uint64_t timeout_ns;
	/* Between hosts with a direct link, this publisher's messages overtake those of other publishers */
	bool high_priority;
	/*
	 * A subscriber with WEFT_TOPIC_BLOCK that takes none of its waiting messages for this long stops holding the publisher
	 * up, until it has caught up. It is told what it misses. Default 0: no limit
	 */
	uint64_t block_limit_ns;
	/* How many delivered messages the publisher keeps for late subscribers, or WEFT_TOPIC_HISTORY_NONE. Default
	 * 0: WEFT_TOPIC_HISTORY_MAX */
	uint32_t history;
	/*
	 * A name that outlasts the process. A replicated recording stores each sequence number of a producer and topic only once, so
	 * a number must always stand for the same message. Live subscribers still get repeated messages. Default NULL: none
	 */
	const char *producer;
	uint64_t first_sequence; /* with producer: the number of the first message, at most 2^55. Default 0: 1 */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_publisher_opts_init(struct weft_publisher_opts *opts, size_t size);
/*
 * Opens a publisher; opts may be NULL. With topics NULL it gets a blocking session of its own. Copies its arguments.
 * The caller owns the result. Errors: -WEFT_EINVAL, -WEFT_ENOSPC (the session sends and receives for 131072
 * publishers), and the errors of weft_topics_open. Thread: session.
 */
WEFT_API int weft_publisher_open(struct weft_topics *topics, const char *topic, const struct weft_publisher_opts *opts,
				 struct weft_publisher **out);
/*
 * Closes a publisher. In a blocking session the call waits until the subscribers have all messages; on a worker these
 * are sent in later turns. Sets *publisher to NULL. Returns 0, -WEFT_ETIMEDOUT after linger_ns, or -WEFT_EUNREACHABLE
 * if blocking subscribers may lack messages because a weftd stayed away beyond grace_ns, or a receiver had too many
 * publishers. A subscriber that exits or dies is no error, unless it is `required` and lacks messages. For a named
 * recording (weft/replay.h) it also waits until enough recorders have the messages, and returns -WEFT_EUNREACHABLE if
 * too few run for 30 s. -WEFT_EACCES: weftd's rules deny the topic, and the publisher has a subscriber that needs weftd,
 * or has had none. One that has had none gets -WEFT_EUNREACHABLE if a weftd that may have rules does not answer within
 * grace_ns, or if weftd is down or has no leader for that long, since a new recording may lack its messages. The latter also
 * applies to a producer with subscribers. Thread: session.
 */
WEFT_API int weft_publisher_close(struct weft_publisher **publisher);

/*
 * Publishes a copy of len_bytes (0 is allowed). The message is sent at once, or during a burst with the others at the
 * end of the turn. Borrows data. Errors: -WEFT_EAGAIN (on a worker: a subscriber is behind, or memory is being mapped;
 * in a blocking session: one of its own subscribers is behind), -WEFT_ETIMEDOUT (after timeout_ns), -WEFT_EMSGSIZE
 * (beyond 1 GiB), -WEFT_ENOMEM. Thread: session.
 */
WEFT_API int weft_publish(struct weft_publisher *publisher, const void *data, size_t len_bytes);
/* Like weft_publish, but a blocking session waits until deadline_ns instead of for timeout_ns. Thread: session. */
WEFT_API int weft_publish_until(struct weft_publisher *publisher, const void *data, size_t len_bytes,
				uint64_t deadline_ns);
/*
 * Like weft_publish_until, but on any topic. The first message on a topic opens it with the publisher's options, and it
 * stays open until the publisher closes. Subscribers see a separate publisher for each topic, with its own id, order
 * and back-pressure. Flushing and closing cover all of them. Borrows topic and data. Also the errors of
 * weft_publisher_open, and -WEFT_EINVAL for another topic if first_sequence is above 1. Thread: session.
 */
WEFT_API int weft_publish_to(struct weft_publisher *publisher, const char *topic, const void *data, size_t len_bytes,
			     uint64_t deadline_ns);
/* Gets a buffer to fill through weft_loan_data. The caller owns the loan until weft_publish_loan. Errors: those of
 * weft_publish. Thread: session. */
WEFT_API int weft_publisher_loan(struct weft_publisher *publisher, size_t len_bytes, struct weft_loan **out);
/* Publishes a loan of the session's worker. Above 4 KiB it is lent to all subscribers of the host without a copy.
 * Takes the loan, unless the call returns -WEFT_EAGAIN. Errors: those of weft_publish. Thread: session. */
WEFT_API int weft_publish_loan(struct weft_publisher *publisher, struct weft_loan *loan);

/* Returns how many subscribers, on all hosts, have confirmed that they get the next message. Thread: session. */
WEFT_API unsigned int weft_publisher_subscribers(struct weft_publisher *publisher);
/* Waits until the publisher has count subscribers, and polls the worker meanwhile. Errors: -WEFT_ETIMEDOUT,
 * -WEFT_EINVAL inside a callback, -WEFT_ENOSPC (a receiver has too many publishers). Thread: session. */
WEFT_API int weft_publisher_wait(struct weft_publisher *publisher, unsigned int count, uint64_t timeout_ns);
/* Like weft_publisher_wait, but with a deadline. Thread: session. */
WEFT_API int weft_publisher_wait_until(struct weft_publisher *publisher, unsigned int count, uint64_t deadline_ns);
/*
 * Waits until subscribers of other sessions with WEFT_TOPIC_BLOCK have taken all messages, and named recordings have
 * them. Errors: as above, and -WEFT_EUNREACHABLE as weft_publisher_close: once for each loss, and for as long as this
 * host's weftd is away. -WEFT_EACCES as weft_publisher_close. Thread: session.
 */
WEFT_API int weft_publisher_flush(struct weft_publisher *publisher, uint64_t timeout_ns);
/* Like weft_publisher_flush, but with a deadline. Thread: session. */
WEFT_API int weft_publisher_flush_until(struct weft_publisher *publisher, uint64_t deadline_ns);
/*
 * Returns whether messages still wait for a named recording's copies, or for weftd's list of recordings. On a worker, closing
 * does not wait, so its result covers the copies only once this is false. Thread: session.
 */
WEFT_API bool weft_publisher_awaits_recorders(struct weft_publisher *publisher);
/* Returns the random number that identifies the publisher in messages. Thread: any. */
WEFT_API uint64_t weft_publisher_id(const struct weft_publisher *publisher);

/* ---- subscribing ---- */

/* What happens when a subscriber falls behind. */
enum weft_topic_policy {
	WEFT_TOPIC_BLOCK,       /* back-pressure: the publisher waits */
	WEFT_TOPIC_DROP_OLDEST, /* the subscriber keeps the newest `depth` messages of each publisher */
	WEFT_TOPIC_LATEST,      /* the subscriber keeps only the newest message */
};

/* A message, or a report of missed ones. Read-only. Fields may be added at the end. */
struct weft_topic_message {
	const char *topic;
	const void *data; /* NULL in a report. Aligned to 16 bytes, unless in_place is set */
	size_t len_bytes;
	uint64_t publisher;
	uint64_t sequence; /* each publisher counts from 1 */
	/* Not 0: a report that this many messages, from sequence on, will not arrive. WEFT_TOPIC_MISSED_UNKNOWN: contact with the
	 * publisher is lost, and it may have sent more; if contact returns, its messages continue from sequence. With publisher 0, any
	 * publisher's messages may be missing, and topic is the subscriber's pattern */
	uint64_t missed;
	/* The message's trace context, or NULL. It is current in on_message. After weft_subscriber_next, make it
	 * current yourself */
	const struct weft_trace_context *trace;
};
typedef void weft_topic_message_fn(const struct weft_topic_message *message, void *user);

struct weft_subscriber_opts {
	size_t size;
	enum weft_topic_policy policy;
	unsigned int depth;   /* for WEFT_TOPIC_DROP_OLDEST: 1 to WEFT_TOPIC_HISTORY_MAX, the default */
	unsigned int history; /* start with up to this many earlier messages of each publisher; default 0 */
	/* On a worker: gets each message, borrowed for the callback. NULL: take them with weft_subscriber_next */
	weft_topic_message_fn *on_message;
	void *user;
	/* With WEFT_TOPIC_BLOCK: publishers count a message as taken only after weft_subscriber_ack */
	bool manual_ack;
	/* Saves a copy of each message of up to 4 KiB, whose data is then not aligned */
	bool in_place;
	/* With WEFT_TOPIC_BLOCK: if the subscriber closes or dies, publishers whose messages it has not acknowledged
	 * get -WEFT_EUNREACHABLE */
	bool required;
	/* On a worker, without on_message: called when weft_subscriber_next may have messages. Take all of them, now
	 * or later. May be NULL */
	void (*on_readable)(struct weft_subscriber *subscriber, void *user);
	/*
	 * For recorders, with manual_ack: what it acknowledges counts as a copy for this named recording, on the disk that
	 * `recorder` identifies. Default NULL
	 */
	const char *recording;
	uint64_t recorder;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_subscriber_opts_init(struct weft_subscriber_opts *opts, size_t size);
/*
 * Subscribes; opts may be NULL. With topics NULL it gets a blocking session of its own. Copies its arguments. The
 * caller owns the result. Errors: -WEFT_EINVAL, -WEFT_ENOSPC (the session has 4096), and the errors of
 * weft_topics_open. Thread: session.
 */
WEFT_API int weft_subscriber_open(struct weft_topics *topics, const char *pattern,
				  const struct weft_subscriber_opts *opts, struct weft_subscriber **out);
/*
 * Waits until the subscription has taken effect at every publisher, which needs a round trip to each host. The subscriber then
 * gets, or is told of, all that is published afterwards and that it may read. Polls the worker while it waits, and returns
 * -WEFT_ECANCELED if a callback closes it. After -WEFT_ETIMEDOUT the next call continues, so a callback can poll with the deadline 0.
 * After any other error it asks again: -WEFT_EUNREACHABLE (a host or program has not confirmed it within the grace time plus 2 s),
 * -WEFT_EACCES (weftd's rules deny its pattern), -WEFT_EINVAL (a callback cannot wait), -WEFT_ENOMEM. Thread: session.
 */
WEFT_API int weft_subscriber_sync(struct weft_subscriber *subscriber, uint64_t deadline_ns);
/* Closes a subscriber, and sets *subscriber to NULL. Thread: session. */
WEFT_API void weft_subscriber_close(struct weft_subscriber **subscriber);
/*
 * Gets the next message, which is borrowed until the next call on this subscriber. Polls the worker while it waits.
 * Errors: -WEFT_ETIMEDOUT, -WEFT_EINVAL (the subscriber has on_message, or timeout_ns is not 0 inside a callback),
 * -WEFT_EACCES (once: weftd's rules deny its pattern, so only this host's publishers reach it). Thread: session.
 */
WEFT_API int weft_subscriber_next(struct weft_subscriber *subscriber, uint64_t timeout_ns,
				  const struct weft_topic_message **out);
/* Like weft_subscriber_next, but with a deadline. Thread: session. */
WEFT_API int weft_subscriber_next_until(struct weft_subscriber *subscriber, uint64_t deadline_ns,
					const struct weft_topic_message **out);
/*
 * Gets the next message of any of count subscribers of one session, in round-robin order. It counts as a call on each
 * of them. Writes the subscriber's position to *index, also for -WEFT_EACCES. Borrows subscribers. Errors: those of
 * weft_subscriber_next; -WEFT_EINVAL also if count is 0 or the sessions differ. Thread: session.
 */
WEFT_API int weft_subscriber_next_any(struct weft_subscriber *const *subscribers, unsigned int count,
				      uint64_t deadline_ns, unsigned int *index, const struct weft_topic_message **out);
/*
 * Keeps the data of the last message taken in place, as a part of a loan. The caller owns the result.
 * Errors: -WEFT_ENOTSUP if the message is not in a loan, as with small messages; copy it instead. Thread: owner of the
 * worker, in a session on a worker.
 */
WEFT_API int weft_subscriber_keep(struct weft_subscriber *subscriber, struct weft_loan **out);
/* With manual_ack: acknowledges all messages and reports that the subscriber has taken. Thread: session. */
WEFT_API void weft_subscriber_ack(struct weft_subscriber *subscriber);

/* ---- between hosts ---- */

/*
 * Carries topics between this host and the other members of mesh, as weftd does. Programs choose it by the node's name;
 * opts->member is not used. Copies its arguments. The caller owns the result. Errors: those of weft_topics_open.
 * Unless weft_mesh_set_roster has named the hosts, weft_subscriber_sync covers only those that mesh has met.
 * Thread: owner of worker, which runs mesh.
 */
WEFT_API int weft_topic_bridge_open(struct weft_node *node, struct weft_worker *worker, struct weft_mesh *mesh,
				    const struct weft_topics_opts *opts, struct weft_topic_bridge **out);
/*
 * Has the bridge ask authorize before it carries a publisher's messages from or to a session or a member; NULL allows all. It
 * applies to current publishers too, so call it again when its answers change. Data workers call it too. Keeps user.
 * Thread: owner.
 */
WEFT_API void weft_topic_bridge_authorize(struct weft_topic_bridge *bridge, weft_authorize_fn *authorize, void *user);
struct weft_recording {
	const char *name, *pattern;
	unsigned int copies;
};

/*
 * Replaces the named recordings, up to WEFT_RECORDINGS_MAX, that the publishers of this host wait for. Until the first
 * call, sessions keep those of the previous bridge. Copies its arguments. Errors: -WEFT_EINVAL, -WEFT_ENOMEM.
 * Thread: owner.
 */
WEFT_API int weft_topic_bridge_set_recordings(struct weft_topic_bridge *bridge, const struct weft_recording *recordings,
					      unsigned int count);
/*
 * Learns what this host's sessions and the mesh's live members subscribe to. Call it between turns while it returns -WEFT_EAGAIN.
 * It waits 3 s for a member that does not reply. Thread: owner.
 */
WEFT_API int weft_topic_bridge_catch_up(struct weft_topic_bridge *bridge);
/*
 * Sets whether the bridge is ready, which it is by default. Call it before the worker's next turn. While the bridge is
 * not ready, the publishers of a session that has met no ready bridge hold their messages, for grace_ns at most. After
 * that their session logs a warning. Thread: owner.
 */
WEFT_API void weft_topic_bridge_set_ready(struct weft_topic_bridge *bridge, bool is_ready);
/* Returns -WEFT_EAGAIN until the bridge has forwarded the messages that only it had at the first call. Call it
 * between turns before closing, with a time limit, since a subscriber may be stopped. Thread: owner. */
WEFT_API int weft_topic_bridge_hand_over(struct weft_topic_bridge *bridge);
/* Closes the bridge without waiting for any peer. Call it before closing the mesh. Sets *bridge to NULL.
 * Thread: owner. */
WEFT_API void weft_topic_bridge_close(struct weft_topic_bridge **bridge);

WEFT_END_DECLS

#endif
