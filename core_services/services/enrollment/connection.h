/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A TLS 1.3 connection over TCP, which carries one request and one reply. Each is a 4-byte big-endian length and a JSON object.
 * Nothing here blocks.
 */
#ifndef WEFT_ENROLLMENT_CONNECTION_H
#define WEFT_ENROLLMENT_CONNECTION_H

#include <jansson.h>
#include <openssl/ssl.h>
#include <stdbool.h>
#include <weft/errors.h>

#define SERVER_OU "weft-enrollment" /* in the server's certificate; only a holder of the CA's key has such a one */
#define ENROLLMENT_EREMOVED WEFT_EPEERRESET /* the caller is not a member; nothing else returns this code */
#define REQUEST_MAX_BYTES 4096u
#define REPLY_MAX_BYTES (4u << 20)

struct enrollment_connection {
	int fd;
	SSL *ssl;
	short events; /* what to poll for after -WEFT_EAGAIN */
	uint32_t header;
	char *buffer; /* the message in transit */
	size_t len_bytes, done_bytes;
};

/* NULL, with the error message set, if it fails. */
SSL_CTX *connection_context(void);
/* Takes fd. Call connection_close also after an error. */
int connection_open(struct enrollment_connection *connection, SSL_CTX *context, int fd, bool is_server);
void connection_close(struct enrollment_connection *connection);

/* Repeat these three while they return -WEFT_EAGAIN. -WEFT_EPIPE: the peer has closed the connection. -WEFT_EPROTO. */
int connection_handshake(struct enrollment_connection *connection);
int connection_send(struct enrollment_connection *connection, const json_t *message);
int connection_receive(struct enrollment_connection *connection, size_t max_bytes, json_t **out);

/* "" and 0 if the field is missing or has another type. */
static inline const char *message_text(const json_t *message, const char *key)
{
	return json_string_value(json_object_get(message, key)) ?: "";
}

static inline int64_t message_number(const json_t *message, const char *key)
{
	return json_integer_value(json_object_get(message, key));
}

#endif
