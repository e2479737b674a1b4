/* SPDX-License-Identifier: Apache-2.0 */
/* Both ends of a request or stream over TCP in one thread. PEER is the server's IPv4 address; tcp.h has the settings. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>

#include "tcp.h"
#include "turns.h"

#define TURN_BYTES ((size_t)256 << 10) /* what is sent in one turn is still in the cache when it is received */

static struct connection client, server;
static char *received;

static size_t receive_some(struct connection *connection, size_t at)
{
	return tcp_receive(connection, received + at, work.len_bytes - at);
}

static void send_all(struct connection *connection, const char *data)
{
	for (size_t at = 0; at < work.len_bytes;)
		at += tcp_send(connection, data + at, work.len_bytes - at);
}

static void receive_all(struct connection *connection)
{
	for (size_t at = 0; at < work.len_bytes;)
		at += receive_some(connection, at);
}

static void request_round(void)
{
	work_produce(work.buffer);
	send_all(&client, work.buffer);
	turns_begin(ROLE_SERVER);
	receive_all(&server);
	send_all(&server, received);
	turns_begin(ROLE_CLIENT);
	receive_all(&client);
	work_consume(received, work.len_bytes);
	work_done();
}

static void stream_round(void)
{
	static size_t sent_bytes, received_bytes;
	static bool is_produced;
	size_t end = MIN(sent_bytes + TURN_BYTES, work.len_bytes), got;

	if (!is_produced)
		work_produce(work.buffer);
	while (sent_bytes < end && (got = tcp_send(&client, (char *)work.buffer + sent_bytes, end - sent_bytes)))
		sent_bytes += got;
	is_produced = sent_bytes < work.len_bytes;
	sent_bytes %= work.len_bytes;
	turns_begin(ROLE_SERVER);
	while ((got = receive_some(&server, received_bytes))) {
		received_bytes = (received_bytes + got) % work.len_bytes;
		if (received_bytes)
			continue;
		work_consume(received, work.len_bytes);
		work_done();
	}
	turns_begin(ROLE_CLIENT);
}

int main(int argc, char **argv)
{
	bool is_client_ready = false, is_server_ready = false;
	int listener;

	work_init(argc, argv);
	received = calloc(1, work.len_bytes);
	require(received, "no memory");
	turns_enter(1);
	listener = tcp_listen();
	turns_enter(0);
	client = tcp_connect();
	server = tcp_accept(listener);
	require(fcntl(client.fd, F_SETFL, O_NONBLOCK) == 0 && fcntl(server.fd, F_SETFL, O_NONBLOCK) == 0,
		"cannot make a socket non-blocking");
	while (!is_client_ready || !is_server_ready) {
		is_client_ready = tcp_handshake(&client);
		is_server_ready = tcp_handshake(&server);
	}
	turns_run(work_is("request") ? request_round : stream_round);
}
