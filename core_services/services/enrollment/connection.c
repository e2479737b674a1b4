/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/connection.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

#define HEADER_BYTES sizeof(uint32_t)
#define CHAIN_MAX_BYTES 16384

SSL_CTX *connection_context(void)
{
	SSL_CTX *context = SSL_CTX_new(TLS_method());

	if (!context || !SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) ||
	    !SSL_CTX_set_num_tickets(context, 0)) {
		SSL_CTX_free(context);
		weft__openssl_error(WEFT_ENOTSUP, "cannot set up TLS 1.3");
		return NULL;
	}
	SSL_CTX_set_options(context,
			    SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_CLEANSE_PLAINTEXT); /* messages have a length */
	SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
	SSL_CTX_set_max_cert_list(context, CHAIN_MAX_BYTES);
	SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
	/* A host with a wrong clock must be told so, and one with an expired certificate must be able to renew it. */
	X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_NO_CHECK_TIME);
	return context;
}

int connection_open(struct enrollment_connection *connection, SSL_CTX *context, int fd, bool is_server)
{
	*connection = (struct enrollment_connection){.fd = fd, .ssl = SSL_new(context), .events = POLLIN};
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	if (!connection->ssl || !SSL_set_fd(connection->ssl, fd))
		return weft__openssl_error(WEFT_ENOMEM, "cannot open a TLS connection");
	(is_server ? SSL_set_accept_state : SSL_set_connect_state)(connection->ssl);
	return 0;
}

static void end_message(struct enrollment_connection *connection)
{
	weft__secret_free(connection->buffer);
	connection->buffer = NULL;
	connection->len_bytes = connection->done_bytes = 0;
}

void connection_close(struct enrollment_connection *connection)
{
	end_message(connection);
	SSL_free(connection->ssl);
	close(connection->fd);
	*connection = (struct enrollment_connection){.fd = -1};
}

static int result_of(struct enrollment_connection *connection, int returned)
{
	int error = SSL_get_error(connection->ssl, returned);

	switch (error) {
	case SSL_ERROR_NONE:
		return 0;
	case SSL_ERROR_WANT_READ:
	case SSL_ERROR_WANT_WRITE:
		connection->events = error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
		return -WEFT_EAGAIN;
	case SSL_ERROR_SSL:
		return weft__openssl_error(WEFT_EPROTO, "TLS failed");
	default:
		return weft_set_error(WEFT_EPIPE, "the connection was closed");
	}
}

int connection_handshake(struct enrollment_connection *connection)
{
	ERR_clear_error();
	return result_of(connection, SSL_do_handshake(connection->ssl));
}

int connection_send(struct enrollment_connection *connection, const json_t *message)
{
	int rc;

	if (!connection->buffer) {
		size_t len = json_dumpb(message, NULL, 0, JSON_COMPACT);

		connection->buffer = len ? weft__secret_alloc(HEADER_BYTES + len) : NULL;
		if (!connection->buffer)
			return weft_set_error(WEFT_ENOMEM, "cannot encode a message");
		memcpy(connection->buffer, &(uint32_t){htonl((uint32_t)len)}, HEADER_BYTES);
		connection->len_bytes = HEADER_BYTES +
					json_dumpb(message, connection->buffer + HEADER_BYTES, len, JSON_COMPACT);
	}
	ERR_clear_error();
	rc = result_of(connection, SSL_write(connection->ssl, connection->buffer, (int)connection->len_bytes));
	if (rc != -WEFT_EAGAIN)
		end_message(connection);
	return rc;
}

static int fill(struct enrollment_connection *connection, void *buffer, size_t len_bytes)
{
	int rc = 0;

	while (rc == 0 && connection->done_bytes < len_bytes) {
		size_t got = 0;

		ERR_clear_error();
		rc = result_of(connection, SSL_read_ex(connection->ssl, (char *)buffer + connection->done_bytes,
						       len_bytes - connection->done_bytes, &got));
		connection->done_bytes += got;
	}
	return rc;
}

int connection_receive(struct enrollment_connection *connection, size_t max_bytes, json_t **out)
{
	json_t *message;
	int rc;

	if (!connection->buffer) {
		rc = fill(connection, &connection->header, HEADER_BYTES);
		if (rc < 0)
			return rc;
		connection->len_bytes = ntohl(connection->header);
		connection->done_bytes = 0;
		if (connection->len_bytes > max_bytes)
			return weft_set_error(WEFT_EPROTO, "the message is longer than %zu bytes", max_bytes);
		connection->buffer = weft__secret_alloc(connection->len_bytes);
	}
	rc = connection->buffer ? fill(connection, connection->buffer, connection->len_bytes) : -WEFT_ENOMEM;
	if (rc < 0)
		return rc;
	message = json_loadb(connection->buffer, connection->len_bytes, JSON_REJECT_DUPLICATES, NULL);
	end_message(connection);
	if (!json_is_object(message)) {
		json_decref(message);
		return weft_set_error(WEFT_EPROTO, "the message is not a JSON object");
	}
	*out = message;
	return 0;
}
