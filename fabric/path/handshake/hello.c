/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The layout of handshake packets:
 *
 *  16  features 8, in place of the packet number
 *  24  to_path 8, from_path 8
 *  40  incarnation 8
 *  48  steer 2, hello_len 2, code 4
 *  56  cookie 16, all 0: none
 *  72  hello
 *      in TLS, then: offset 2, length 2, acknowledged 2, refusal 1, 0; data; padding
 * 512  the name that a connect request is for, 64, with zeros behind it
 *
 * In CONNECT and REFUSE, bytes 0 to 55, the name and the position of the tag are the same in every version, so that
 * incompatible peers can tell each other (as in RFC 8999).
 */
#include "path/handshake/hello.h"

#include "path/packet.h"
#include "path/path.h"
#include "path/seal.h"

#include <endian.h>
#include <string.h>
#include <weft/errors.h>

#define HELLO_AT 72u
#define WANTED_AT 512u

struct handshake_body {
	uint64_t to_path, from_path;
	uint64_t incarnation;
	uint16_t steer, hello_len;
	uint32_t code;
	unsigned char cookie[WEFT__COOKIE_BYTES];
};
_Static_assert(sizeof(struct handshake_body) == HELLO_AT - WEFT__PACKET_HEADER, "as it stands above, without holes");
_Static_assert(HELLO_AT + WEFT_HELLO_MAX <= WANTED_AT, "the longest fits");
_Static_assert(WANTED_AT + WEFT_NAME_MAX == WEFT__CONNECT_BYTES, "and so does a name");

struct piece_header {
	uint16_t offset, len_bytes, acked;
	uint8_t refusal, zero;
};
_Static_assert(HELLO_AT + sizeof(struct piece_header) == WEFT__TLS_HEADERS_BYTES, "as it stands above");

static uint32_t length_of(const struct weft__handshake *handshake)
{
	if (handshake->form == WEFT__FORM_CONNECT)
		return WEFT__CONNECT_BYTES;
	if (handshake->form != WEFT__FORM_TLS)
		return HELLO_AT + handshake->hello.len_bytes;
	return handshake->piece.packet_bytes
		       ?: WEFT__TLS_HEADERS_BYTES + handshake->hello.len_bytes + handshake->piece.len_bytes;
}

static void piece_write(const struct weft__tls_piece *piece, unsigned char *to)
{
	struct piece_header header = {htole16(piece->offset), htole16(piece->len_bytes), htole16(piece->acked),
				      piece->refusal, 0};

	memcpy(to, &header, sizeof header);
	if (piece->len_bytes)
		memcpy(to + sizeof header, piece->data, piece->len_bytes);
}

/* A request is padded, so that its reply has room and yet is no longer. */
static int piece_read(const unsigned char *packet, size_t len_bytes, struct weft__handshake *handshake)
{
	size_t data_at = WEFT__TLS_HEADERS_BYTES + handshake->hello.len_bytes;
	struct piece_header header;

	if (len_bytes < data_at || len_bytes > WEFT__HANDSHAKE_MAX_BYTES ||
	    (!handshake->to_path && len_bytes < WEFT__CONNECT_BYTES))
		return -WEFT_EPROTO;
	memcpy(&header, packet + data_at - sizeof header, sizeof header);
	handshake->piece = (struct weft__tls_piece){.data = packet + data_at,
						    .offset = le16toh(header.offset),
						    .len_bytes = le16toh(header.len_bytes),
						    .acked = le16toh(header.acked),
						    .packet_bytes = (uint16_t)len_bytes,
						    .refusal = header.refusal};
	return handshake->piece.len_bytes <= len_bytes - data_at ? 0 : -WEFT_EPROTO;
}

uint32_t weft__handshake_write(const struct weft__handshake *handshake, uint16_t steer, unsigned char *to)
{
	struct weft__packet_header header = {.steer = steer, .form = handshake->form, .number = handshake->features};
	uint32_t len_bytes = length_of(handshake);
	struct handshake_body body = {
		.to_path = htole64(handshake->to_path),
		.from_path = htole64(handshake->from_path),
		.incarnation = htole64(handshake->incarnation),
		.steer = htole16(handshake->steer),
		.hello_len = htole16(handshake->hello.len_bytes),
		.code = htole32(handshake->code),
	};

	if (handshake->has_cookie)
		memcpy(body.cookie, handshake->cookie, sizeof body.cookie);
	memset(to, 0, len_bytes);
	weft__packet_header_write(&header, to);
	memcpy(to + WEFT__PACKET_HEADER, &body, sizeof body);
	memcpy(to + HELLO_AT, handshake->hello.bytes, handshake->hello.len_bytes);
	if (handshake->form == WEFT__FORM_CONNECT)
		memcpy(to + WANTED_AT, handshake->wanted, strnlen(handshake->wanted, WEFT_NAME_MAX));
	if (handshake->form == WEFT__FORM_TLS)
		piece_write(&handshake->piece, to + HELLO_AT + handshake->hello.len_bytes);
	weft__stateless_seal(to, len_bytes);
	return len_bytes;
}

int weft__handshake_read(const unsigned char *packet, size_t len_bytes, struct weft__handshake *handshake)
{
	static const unsigned char no_cookie[WEFT__COOKIE_BYTES];
	struct weft__packet_header header;
	struct handshake_body body;
	int rc = weft__packet_header_read(packet, len_bytes, &header);

	if (rc < 0 && (rc != -WEFT_EVERSION || (header.form != WEFT__FORM_CONNECT && header.form != WEFT__FORM_REFUSE)))
		return -WEFT_EPROTO;
	if (header.form == WEFT__FORM_PATH || (header.form > WEFT__FORM_REFUSE && header.form != WEFT__FORM_TLS) ||
	    len_bytes < HELLO_AT || !weft__stateless_open(packet, len_bytes) ||
	    (header.form == WEFT__FORM_CONNECT && len_bytes != WEFT__CONNECT_BYTES))
		return -WEFT_EPROTO;
	memcpy(&body, packet + WEFT__PACKET_HEADER, sizeof body);
	*handshake = (struct weft__handshake){
		.version = header.version,
		.form = header.form,
		.to_path = le64toh(body.to_path),
		.from_path = le64toh(body.from_path),
		.incarnation = le64toh(body.incarnation),
		.features = header.number,
		.steer = le16toh(body.steer),
		.code = le32toh(body.code),
	};
	if (header.form == WEFT__FORM_CONNECT)
		memcpy(handshake->wanted, packet + WANTED_AT, WEFT_NAME_MAX);
	if (rc < 0)
		return rc;
	handshake->has_cookie = memcmp(body.cookie, no_cookie, sizeof no_cookie) != 0;
	memcpy(handshake->cookie, body.cookie, sizeof handshake->cookie);
	handshake->hello.len_bytes = le16toh(body.hello_len);
	if (handshake->hello.len_bytes > WEFT_HELLO_MAX || handshake->hello.len_bytes > len_bytes - HELLO_AT)
		return -WEFT_EPROTO;
	memcpy(handshake->hello.bytes, packet + HELLO_AT, handshake->hello.len_bytes);
	return header.form == WEFT__FORM_TLS ? piece_read(packet, len_bytes, handshake) : 0;
}

bool weft__handshake_wanted(const void *packet, uint32_t len_bytes, char *name)
{
	struct weft__handshake handshake;
	int rc = weft__handshake_read(packet, len_bytes, &handshake);

	if ((rc < 0 && rc != -WEFT_EVERSION) || handshake.form != WEFT__FORM_CONNECT)
		return false;
	strcpy(name, handshake.wanted);
	return *name;
}
