/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An endpoint's connections to the other sessions of its host.
 */
#ifndef TOPIC_CONNECTION_H
#define TOPIC_CONNECTION_H

#include "topic/endpoint.h"

/* Another session. Two that start together connect twice; both connections stay, and either one's end is the session's. */
struct connection {
	struct topic_peer peer;
	struct topic_endpoint *endpoint;
	struct weft_list link;
	struct weft_hash_node by_incarnation;
	struct weft_fd_watch watch; /* fd -1: it has hung up, and its last frames are still to come */
	struct weft_fd_watch room;  /* fd -1 unless a send waits for room in the socket */
	int socket_fd;              /* to send on: that of watch, or a shard's duplicate of it */
	struct connection *first;   /* after its hello: the connection that stands for its session */
	struct weft_sender *senders[1 + TOPIC_DATA_WORKERS_MAX]; /* by topic_route's data_worker */
	uint64_t incarnation, node_id;
	unsigned int inbound_links; /* a bridge has one for each worker that sends to us */
	bool has_ended;             /* in a shard, which watches no socket: it has hung up */
	int seen_bytes;             /* that were in its socket before the latest poll of the channel, or fewer */
	uint64_t opened_ns;
	pid_t pid;
	unsigned int slot; /* that we connected to; TOPIC_SLOTS: it connected to us */
	char *snapshot;    /* of its patterns, while it has not answered */
	bool is_awaited, is_unanswered, is_reported, has_sent, has_failed;
	bool may_refuse; /* it may be the weftd of another user, which hangs up before its hello */
	struct {
		unsigned int sent, kept; /* since they were last revoked: ours, and the session's */
		struct topic_will *first;
		uint64_t sent_filter, kept_filter; /* of the wills for all publishers; 0: there is none */
	} wills;
	char name[2 * WEFT_NAME_MAX + 2];
};

#define CONNECTION(at) WEFT_CONTAINER_OF(at, struct connection, link)

/* ---- connection.c ---- */

void weft__topic_connection_close(struct connection *connection);
/* Receives what is left in its sockets first. */
void weft__topic_connection_drain_and_close(struct connection *connection);
/* The callback of listen_timer. */
void weft__topic_maintain_listeners(struct weft_timer *timer, void *user);

/* ---- transport.c ---- */

extern const struct topic_transport weft__topic_local_transport;
/* Another descriptor of its socket, or -1. */
int weft__topic_socket_copy(const struct connection *connection);
bool weft__topic_socket_is_half_full(const struct connection *connection);
/* Stops waiting for room in its socket. */
void weft__topic_local_unwatch(struct connection *connection);
/* Sends a block on any channel, and shares the loan. Errors as weft_send_loan. */
int weft__topic_lend(struct weft_sender *sender, unsigned int lane, unsigned int flags, uint64_t id, uint64_t word,
		     struct weft_loan *loan);
/* Of a connection that stands for its session. */
void weft__topic_local_receive(struct connection *connection, const void *frame, size_t len_bytes);
/* Starts to receive on the channel. */
void weft__topic_local_listen(struct topic_endpoint *endpoint);

/* ---- discovery.c ---- */

/* It has told its interest, or has ended. */
void weft__topic_discovered(struct connection *connection);
/* After each frame from a session's socket. */
void weft__topic_discovery_note(struct connection *first);
void weft__topic_discovery_timed_out(struct weft_timer *timer, void *user);
void weft__topic_startup_timed_out(struct weft_timer *timer, void *user);
void weft__topic_discovery_probe(struct weft_timer *timer, void *user);
bool weft__topic_discovery_holds(const struct topic_core *core, const struct topic_stream *stream);
void weft__topic_discovery_on_finished(struct topic_core *core, struct topic_stream *stream);
/*
 * Interest takes the sockets, and messages can overtake it on the channel. So a session announces its subscriptions before it
 * publishes, and reads the other sessions' sockets before it opens a publisher. If the topic is new to its filter (sync.h), it reads
 * the bridge's too. Reading uses the endpoint's input buffer.
 */
void weft__topic_announce_now(struct topic_endpoint *endpoint);
void weft__topic_discovery_catch_up(struct topic_endpoint *endpoint, const char *topic);
/*
 * Before a publisher opens, flushes or closes: updates the time and the saved recordings, and looks for a bridge that has returned.
 * After the grace time these calls do not wait, so the worker may never get to poll its sockets.
 */
void weft__topic_discovery_refresh(struct topic_endpoint *endpoint);

/* ---- will.c ---- */

/* Before the first message of a stream that is published here. A later call is for a new bridge. */
void weft__topic_wills_send(struct topic_endpoint *endpoint, struct topic_stream *stream);
/* Revokes the endpoint's wills if no stream needs one any more. */
void weft__topic_wills_poll(struct topic_endpoint *endpoint);
/* These three take a connection that stands for its session. The frame has at least its header. */
void weft__topic_will_receive(struct connection *connection, const void *frame, size_t len_bytes);
void weft__topic_wills_execute(struct connection *connection);
void weft__topic_wills_free(struct connection *connection);

/* ---- unsent.c ---- */

/* For a session that has found no bridge, before its first status. */
void weft__topic_unsent_init(struct topic_endpoint *endpoint);
/*
 * Both tell the next bridge of messages that have not left the host: those of a closed stream, and those of a loss filter's topics.
 * False: nobody will tell it.
 */
bool weft__topic_unsent_on_close(struct topic_endpoint *endpoint, const struct topic_stream *stream);
bool weft__topic_unsent_mark(struct topic_endpoint *endpoint, uint64_t filter);
/* For a bridge, before it saves the recordings: turns the markers and saved wills into loss notices. */
void weft__topic_unsent_load(struct topic_endpoint *endpoint);
/* Creates the files of this session's saved will, where it would leave markers. False: it knows no such place. */
bool weft__topic_unsent_create_wills(struct topic_endpoint *endpoint);

/* ---- saved_will.c ---- */

/* The session's bridge is down, so an outage begins. */
void weft__topic_saved_will_begin(struct topic_endpoint *endpoint);
/* In an outage, before a message. Unless the will is in markers, only the first call for a stream can write to a file. */
void weft__topic_saved_will_add(struct topic_endpoint *endpoint, struct topic_stream *stream);
/* Before a stream that is published here is freed. */
void weft__topic_saved_will_remove(struct topic_endpoint *endpoint, const struct topic_stream *stream);
/* In an outage: updates the will, or revokes it if the outage is over. */
void weft__topic_saved_will_poll(struct topic_endpoint *endpoint);
/* After each frame from a socket whose other end is still open. */
void weft__topic_saved_will_on_frame(struct connection *first);
void weft__topic_saved_will_close(struct topic_endpoint *endpoint);
/* For a bridge: takes the file, and executes its will now or when its session ends. list_ns: the time of the saved recordings. */
void weft__topic_saved_will_load(struct topic_endpoint *endpoint, struct topic_will_file *file, uint64_t list_ns);

/* ---- snapshot.c ---- */

/* These two use the endpoint's input buffer. */
void weft__topic_snapshot_write(struct topic_endpoint *endpoint);
void weft__topic_snapshot_read(struct connection *connection);
void weft__topic_snapshot_close(struct topic_endpoint *endpoint);
/* Gives the patterns with an empty one after them. NULL: the file is malformed, or another session's. */
char *weft__topic_snapshot_decode(const uint8_t *file, size_t file_bytes, uint64_t domain_id, unsigned int slot);
/* True also if there is no snapshot. */
bool weft__topic_snapshot_may_match(const struct connection *connection, const char *topic);

static inline struct connection *find(const struct topic_endpoint *endpoint, uint64_t incarnation)
{
	struct weft_hash_node *node = weft_hash_table_first(&endpoint->peers, incarnation);

	return node ? WEFT_CONTAINER_OF(node, struct connection, by_incarnation) : NULL;
}

static inline bool is_alive(const struct connection *connection)
{
	return weft__topic_domain_is_alive(connection->watch.fd, connection->pid);
}

#endif
