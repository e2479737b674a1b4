/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending to another session of the host: streams over the channel, control frames over its socket.
 */
#include "topic/connection.h"

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct connection *connection = user;

	(void)sender, (void)cause;
	if (event == WEFT_SENDER_READY || event == WEFT_SENDER_WRITABLE)
		weft__topic_writable(&connection->endpoint->core);
	else if (event == WEFT_SENDER_LOST) /* it reconnects by itself */
		weft__topic_peer_resync(&connection->endpoint->core, &connection->peer);
}

static int open_sender(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;
	struct weft_sender_opts opts;
	int rc;

	if (connection->sender)
		return 0;
	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_sender_event;
	opts.user = connection;
	opts.has_peer_uid = endpoint->core.is_bridge;
	opts.peer_uid = connection->peer.uid;
	opts.wait_for_peer = true; /* a stopped process outlasts the handshake's timeout */
	opts.peer_id = connection->node_id;
	rc = weft_sender_open(endpoint->worker, endpoint->channel, connection->name, &opts, &connection->sender);
	if (rc < 0 && rc != -WEFT_EAGAIN && !connection->has_failed) {
		weft_log(WEFT_LOG_ERROR, "topic", "cannot send to process %d: %s", (int)connection->pid,
			 weft_last_error());
		connection->has_failed = true;
	}
	return rc;
}

static int send_frame(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	struct connection *connection = WEFT_CONTAINER_OF(peer, struct connection, peer);
	int rc = open_sender(connection);

	return rc < 0 ? rc : weft_send(connection->sender, frame, len_bytes);
}

static int send_loan(struct topic_peer *peer, uint64_t id, uint64_t sequence, struct weft_loan *loan)
{
	struct connection *connection = WEFT_CONTAINER_OF(peer, struct connection, peer);
	struct weft_send_opts how = {.size = sizeof how, .has_header = true, .tag = id, .immediate = sequence};
	int rc = open_sender(connection);

	if (rc < 0)
		return rc;
	weft_loan_share(loan);
	rc = weft_send_loan(connection->sender, loan, &how);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	int fd = WEFT_CONTAINER_OF(peer, struct connection, peer)->watch.fd;

	return fd < 0 || send(fd, frame, len_bytes, MSG_NOSIGNAL) >= 0 ? 0 : -WEFT_EAGAIN;
}

const struct topic_transport weft__topic_local_transport = {.send = send_frame,
							    .send_control = send_control,
							    .send_loan = send_loan};
