/* SPDX-License-Identifier: Apache-2.0 */
/* Each request and reply is one TLS record. */
#include "paced.h"
#include "tcp.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/socket.h>
#include <unistd.h>

static struct connection connection;
static bool is_polling;

/* Later peers have a thread of their own, so that handshakes stay off the measured one, as in weft. */
static void *serve_peers(void *listener)
{
	for (;;) {
		int fd = accept(*(int *)listener, NULL, NULL);
		SSL *tls = SSL_new(SSL_get_SSL_CTX(connection.tls));
		char message[PACED_BYTES];

		require(fd >= 0 && tls && SSL_set_fd(tls, fd), "cannot accept a peer");
		if (SSL_accept(tls) == 1 && SSL_read(tls, message, sizeof message) > 0)
			SSL_write(tls, message, sizeof message);
		SSL_free(tls);
		close(fd);
	}
	return NULL;
}

void system_open(bool is_server, bool polls)
{
	int listener = is_server ? tcp_listen() : -1;
	char message[PACED_BYTES];
	pthread_t thread;

	if (is_server)
		work_ready();
	connection = is_server ? tcp_accept(listener) : tcp_connect();
	require(tcp_handshake(&connection), "the TLS handshake failed");
	SSL_set_mode(connection.tls, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	is_polling = polls;
	if (polls || !is_server)
		fcntl(connection.fd, F_SETFL, O_NONBLOCK);
	if (!is_server)
		return;
	require(pthread_create(&thread, NULL, serve_peers, &listener) == 0, "cannot start a thread");
	paced_pin();
	for (;;)
		if (tcp_receive(&connection, message, sizeof message))
			while (!system_send(message))
				;
}

bool system_send(const void *request)
{
	return tcp_send(&connection, request, PACED_BYTES);
}

void system_turn(uint64_t wait_ns)
{
	struct timespec wait = {(time_t)(wait_ns / SECOND_NS), (long)(wait_ns % SECOND_NS)};
	struct pollfd readable = {.fd = connection.fd, .events = POLLIN};
	char reply[PACED_BYTES];
	size_t len_bytes;

	if (!is_polling && !SSL_has_pending(connection.tls) && ppoll(&readable, 1, &wait, NULL) < 1)
		return;
	len_bytes = tcp_receive(&connection, reply, sizeof reply);
	if (len_bytes)
		paced_on_reply(reply, len_bytes);
}
