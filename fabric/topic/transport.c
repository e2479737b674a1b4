/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transport between the sessions of a host: streams over the channel, control frames over the socket.
 *
 * A peer can read all of a segment that it has borrowed from, and the rings next to its own. So a bridge with access rules puts no
 * message into a ring, and lends nothing to a user who may not read every topic and blob: that user's streams go over the socket too.
 * For the same reason, a bridge copies what it forwards between two sessions.
 */
#include "topic/bridge.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <poll.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/requests.h>

/* ---- sending ---- */

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct connection *connection = user;

	(void)sender, (void)cause;
	if (event == WEFT_SENDER_READY || event == WEFT_SENDER_WRITABLE)
		weft__topic_writable(&connection->endpoint->core);
	else if (event == WEFT_SENDER_LOST) /* it reconnects by itself */
		weft__topic_peer_resync(&connection->endpoint->core, &connection->peer);
}

static int sender_for(const struct topic_route *route, struct weft_sender **out)
{
	struct connection *connection = WEFT_CONTAINER_OF(route->peer, struct connection, peer);
	struct weft_sender **sender = &connection->senders[route->data_worker];
	struct topic_endpoint *endpoint = connection->endpoint;
	char name[sizeof connection->name];
	struct weft_sender_opts opts;
	int rc;

	*out = *sender;
	if (*sender)
		return 0;
	if (route->data_worker)
		snprintf(name, sizeof name, "%.*s/" TOPIC_DATA_WORKER_NAME,
			 (int)topic_min(strcspn(connection->name, "/"), WEFT_NAME_MAX), connection->name,
			 route->data_worker - 1u);
	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_sender_event;
	opts.user = connection;
	opts.has_peer_uid = endpoint->core.is_bridge;
	opts.peer_uid = connection->peer.uid;
	opts.wait_for_peer = true; /* a stopped process outlasts the handshake's timeout */
	opts.peer_id = connection->node_id;
	rc = weft_sender_open(endpoint->worker, endpoint->channel, route->data_worker ? name : connection->name, &opts,
			      sender);
	*out = *sender;
	if (rc < 0 && rc != -WEFT_EAGAIN && !connection->has_failed) {
		weft_log(WEFT_LOG_ERROR, "topic", "cannot send to process %d: %s", (int)connection->pid,
			 weft_last_error());
		connection->has_failed = true;
	}
	return rc;
}

int weft__topic_socket_copy(const struct connection *connection)
{
	return WEFT_CLOSE_ON_FORK(fcntl(connection->socket_fd, F_DUPFD_CLOEXEC, 0));
}

void weft__topic_local_unwatch(struct connection *connection)
{
	if (connection->room.fd < 0)
		return;
	weft_worker_remove_fd(connection->endpoint->worker, &connection->room);
	close(connection->room.fd);
	connection->room.fd = -1;
}

static void on_room(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct connection *connection = user;

	(void)watch, (void)events;
	weft__topic_local_unwatch(connection);
	weft__topic_writable(&connection->endpoint->core);
}

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	int fd = WEFT_CONTAINER_OF(peer, struct connection, peer)->socket_fd;

	return fd < 0 || send(fd, frame, len_bytes, MSG_NOSIGNAL) >= 0 ? 0 : -WEFT_EAGAIN;
}

static unsigned int type_of(const void *frame)
{
	return ((const uint8_t *)frame)[TOPIC_HEADER_BYTES - 1];
}

/* A socket is writable again when it is a quarter full, so waiting for room after this does not spin. */
bool weft__topic_socket_is_half_full(const struct connection *connection)
{
	int fd = connection->socket_fd, queued_bytes, size_bytes;
	socklen_t len = sizeof size_bytes;

	return ioctl(fd, SIOCOUTQ, &queued_bytes) == 0 &&
	       getsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size_bytes, &len) == 0 && queued_bytes > size_bytes / 2;
}

/* Data leaves room for a stopped subscriber's end, tail and close. If it cannot watch for room, the next heartbeat tries again. */
static int send_on_socket(struct connection *connection, const void *frame, size_t len_bytes)
{
	bool is_data = type_of(frame) <= TOPIC_GAP || type_of(frame) == TOPIC_TRACE || type_of(frame) == TOPIC_BARRIER;
	bool must_wait = is_data && weft__topic_socket_is_half_full(connection);
	int rc = must_wait ? -WEFT_EAGAIN : send_control(&connection->peer, frame, len_bytes);

	if (rc == 0 || (!must_wait && errno != EAGAIN) || connection->room.fd >= 0)
		return rc;
	connection->room = (struct weft_fd_watch){weft__topic_socket_copy(connection), EPOLLOUT, on_room, connection,
						  .lazy = false};
	if (connection->room.fd >= 0 && weft_worker_add_fd(connection->endpoint->worker, &connection->room) < 0) {
		close(connection->room.fd);
		connection->room.fd = -1;
	}
	return rc;
}

static int send_in_loan(struct weft_sender *sender, struct topic_core *core, const void *frame, size_t len_bytes)
{
	struct weft_loan *loan;
	int rc = weft_loan_get(core->worker, len_bytes, &loan);

	if (rc == -WEFT_EAGAIN) /* no event says when there is a buffer */
		core->deadline_ns = topic_min(core->deadline_ns, core->now_ns + TOPIC_ACK_DELAY_NS);
	if (rc < 0)
		return rc;
	memcpy(weft_loan_data(loan), frame, len_bytes);
	rc = weft_send_loan(sender, loan, NULL);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

static int send_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	struct connection *connection = WEFT_CONTAINER_OF(route->peer, struct connection, peer);
	struct topic_core *core = &connection->endpoint->core;
	struct weft_sender *sender;
	int rc;

	if (route->peer->medium == TOPIC_VIA_SOCKET)
		return send_on_socket(connection, frame, len_bytes);
	rc = sender_for(route, &sender);
	if (rc == 0 && core->authorize && type_of(frame) <= TOPIC_FRAGMENT)
		return send_in_loan(sender, core, frame, len_bytes);
	return rc ?: weft_send(sender, frame, len_bytes);
}

int weft__topic_lend(struct weft_sender *sender, unsigned int lane, unsigned int flags, uint64_t id, uint64_t word,
		     struct weft_loan *loan)
{
	const struct weft_send_opts how = {.size = sizeof how,
					   .flags = flags,
					   .has_header = true,
					   .tag = id,
					   .immediate = word,
					   .partition_key = lane};
	int rc;

	weft_loan_share(loan);
	rc = weft_send_loan(sender, loan, &how);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

static int send_loan(const struct topic_route *route, uint64_t id, uint64_t word, struct weft_loan *loan)
{
	const struct topic_core *core = &WEFT_CONTAINER_OF(route->peer, struct connection, peer)->endpoint->core;
	struct weft_sender *sender;

	/* The channel copies a borrowed block, and would put a short one into the ring. */
	if (route->peer->medium == TOPIC_VIA_SOCKET ||
	    (core->authorize && weft_loan_len(loan) <= TOPIC_SMALL_MAX_BYTES))
		return -WEFT_ENOTSUP;
	return sender_for(route, &sender) ?: weft__topic_lend(sender, 0, 0, id, word, loan);
}

/* The kernel doubles the size that is set, so this makes room in a full socket. */
static int send_beyond_limit(struct connection *connection, const void *frame, size_t len_bytes)
{
	int fd = connection->socket_fd, size_bytes, rc;
	socklen_t len = sizeof size_bytes;

	if (getsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size_bytes, &len) < 0 ||
	    setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size_bytes, len) < 0)
		return -WEFT_EAGAIN;
	rc = send_control(&connection->peer, frame, len_bytes);
	(void)setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &(int){size_bytes / 2}, len);
	return rc;
}

/*
 * Like data, sync requests must leave room in a stopped session's socket. Urgent frames are few: at most TOPIC_FILTER_BITS statuses
 * and one wildcard.
 */
static int send_control_frame(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	struct connection *connection = WEFT_CONTAINER_OF(peer, struct connection, peer);
	int rc;

	if (type_of(frame) == TOPIC_SYNC && ((const uint8_t *)frame)[TOPIC_HEADER_BYTES] == TOPIC_SYNC_REQUEST &&
	    weft__topic_socket_is_half_full(connection))
		return -WEFT_EAGAIN;
	rc = send_control(peer, frame, len_bytes);
	if (rc < 0 && type_of(frame) == connection->endpoint->core.syncs.urgent_type)
		rc = send_beyond_limit(connection, frame, len_bytes);
	return rc;
}

/* The session may send on either of two connections. */
static bool has_unread_control(const struct topic_peer *peer)
{
	const struct connection *first = WEFT_CONTAINER_OF(peer, const struct connection, peer);
	bool has_unread = false;

	WEFT_LIST_FOR_EACH(at, &first->endpoint->connections)
		if (CONNECTION(at)->first == first || (!CONNECTION(at)->first && CONNECTION(at)->pid == first->pid))
			has_unread |= poll(&(struct pollfd){.fd = CONNECTION(at)->watch.fd, .events = POLLIN}, 1, 0) !=
				      0;
	return has_unread;
}

static bool is_delayed(const struct topic_peer *peer)
{
	return weft__node_is_allocating(WEFT_CONTAINER_OF(peer, const struct connection, peer)->endpoint->node);
}

const struct topic_transport weft__topic_local_transport = {.send = send_frame,
							    .send_control = send_control_frame,
							    .has_unread_control = has_unread_control,
							    .is_delayed = is_delayed,
							    .send_loan = send_loan};

/* ---- receiving ---- */

void weft__topic_local_receive(struct connection *connection, const void *frame, size_t len_bytes)
{
	struct topic_endpoint *endpoint = connection->endpoint;

	if (len_bytes >= TOPIC_HEADER_BYTES && type_of(frame) == TOPIC_WILL)
		weft__topic_will_receive(connection, frame, len_bytes);
	else if (endpoint->bridge)
		weft__topic_bridge_receive(endpoint, &connection->peer,
					   (struct topic_peer_key){connection->incarnation, false}, frame, len_bytes);
	else
		weft__topic_receive(topic_endpoint_core(endpoint), &connection->peer, frame, len_bytes);
}

/* The channel's callbacks come on every worker of the node. NULL if that one has no endpoint, or no such session. */
static struct connection *session_on(struct topic_endpoint *endpoint, const struct weft_worker *worker,
				     uint64_t incarnation)
{
	struct topic_shard *shard;

	if (worker == endpoint->worker)
		return find(endpoint, incarnation);
	shard = endpoint->bridge ? topic_shard_on(endpoint->bridge, worker) : NULL;
	return shard && shard->is_running ? find(&shard->endpoint, incarnation) : NULL;
}

static void on_frame(struct weft_rx *rx, void *user)
{
	struct connection *connection = session_on(user, rx->worker, rx->peer_incarnation);
	struct iovec data = {NULL, rx->len_bytes};
	struct weft_loan *loan = NULL;
	uint32_t uid;

	/* Without its link the user is unknown, but a session that has ended may have left frames. */
	if (!connection ||
	    (weft_rx_uid(rx, &uid) == 0 ? !topic_is_user_of(&connection->peer, uid) : !connection->has_sent))
		return;
	connection->has_sent = true;
	if (!rx->has_header) {
		/* These belong on the socket, where a bridge can push back. */
		if (rx->len_bytes >= TOPIC_HEADER_BYTES &&
		    (topic_is_peer_frame(type_of(rx->data)) || type_of(rx->data) == TOPIC_WILL))
			connection->endpoint->core.malformed++;
		else
			weft__topic_local_receive(connection, rx->data, rx->len_bytes);
		return;
	}
	if (weft_rx_keep(rx, &loan) == 0) /* else it is asked for again */
		data.iov_base = weft_loan_data(loan);
	weft__topic_receive_block(topic_endpoint_core(connection->endpoint), &connection->peer, rx->tag, rx->immediate,
				  data, loan);
}

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct connection *connection = session_on(user, peer->worker, peer->incarnation);

	if (!connection || !topic_is_user_of(&connection->peer, peer->uid))
		return;
	if (event == WEFT_PEER_CAME)
		connection->inbound_links++;
	else if (connection->inbound_links)
		connection->inbound_links--;
	if (event == WEFT_PEER_CAME || !connection->has_sent)
		return;
	/* If only the link broke, the senders reconnect. A closed sender may be that for our previous session. */
	if (connection->endpoint->core.data_worker ? !connection->has_ended : is_alive(connection)) {
		connection->has_sent = connection->inbound_links;
		weft__topic_peer_resync(&connection->endpoint->core, &connection->peer);
	} else if (!connection->inbound_links) {
		weft__topic_connection_drain_and_close(connection);
	}
}

void weft__topic_local_listen(struct topic_endpoint *endpoint)
{
	weft_channel_on_peer(endpoint->channel, on_peer, endpoint);
	weft_channel_handle(endpoint->channel, on_frame, endpoint);
}
