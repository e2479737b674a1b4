/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handshake messages, and their encoding (docs/internals/wire.md).
 */
#ifndef PATH_HELLO_H
#define PATH_HELLO_H

#include <weft/driver.h>
#include <weft/node.h>

/* The length of every connect request. No reply is longer, so a forged source address amplifies nothing. */
#define WEFT__CONNECT_BYTES 576u
#define WEFT__COOKIE_BYTES 16u

#define WEFT__HANDSHAKE_MAX_BYTES 1200u
#define WEFT__TLS_HEADERS_BYTES 80u /* of a TLS packet: all but the hello, the data and the padding */

/* Part of the sender's TLS stream. */
struct weft__tls_piece {
	const unsigned char *data; /* borrowed */
	uint16_t offset, len_bytes;
	uint16_t acked;        /* bytes of the receiver's stream that have arrived */
	uint16_t packet_bytes; /* with padding; when writing, 0 for none */
	uint8_t refusal;       /* enum weft__refusal: the connector refuses the listener */
};

/* A CONNECT, COOKIE, ACCEPT, REFUSE or TLS message; each uses some of the fields. */
struct weft__handshake {
	uint8_t version; /* the sender's; ignored when writing */
	uint8_t form;
	uint64_t to_path;   /* the receiver's path id; 0 in CONNECT */
	uint64_t from_path; /* the sender's path id */
	uint64_t incarnation;
	uint64_t features; /* CONNECT, ACCEPT: enum weft__feature */
	uint16_t steer;    /* the sender's port for the path */
	uint32_t code;     /* REFUSE: enum weft_error. CONNECT: the port that takes the reply. COOKIE: retry_time.h */
	bool has_cookie;
	unsigned char cookie[WEFT__COOKIE_BYTES];
	struct weft_hello hello; /* COOKIE: the key hint. REFUSE: enum weft__refusal. Either may be missing */
	struct weft__tls_piece piece;
	char wanted[WEFT_NAME_MAX + 1]; /* CONNECT: the node, where several share an address; "": any */
};

/* Writes a sealed packet of at most WEFT__CONNECT_BYTES (TLS: WEFT__HANDSHAKE_MAX_BYTES), and returns its length. */
uint32_t weft__handshake_write(const struct weft__handshake *handshake, uint16_t steer, unsigned char *to);
/* -WEFT_EPROTO; -WEFT_EVERSION: CONNECT or REFUSE of another version, whose version-independent fields were read. */
int weft__handshake_read(const unsigned char *packet, size_t len_bytes, struct weft__handshake *handshake);

#endif
