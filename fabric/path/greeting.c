/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packets of the handshake to bytes and back:
 *
 *  16  features 8, in place of the packet number
 *  24  to_path 8, from_path 8
 *  40  incarnation 8
 *  48  steer 2, hello_len 2, code 4
 *  56  cookie 16, all 0: none
 *  72  hello
 * 512  the name that a knock is for, 64, with zeros behind it
 *
 * Of knocks and refusals, bytes 0 to 55, the name and where the tag stands are the same in every version, so that two that
 * do not fit can say so to each other (as in RFC 8999).
 */
#include "path/device.h"

#include <endian.h>
#include <string.h>
#include <weft/errors.h>

#define HELLO_AT 72u
#define WANTED_AT 512u

struct bytes {
	uint64_t to_path, from_path;
	uint64_t incarnation;
	uint16_t steer, hello_len;
	uint32_t code;
	unsigned char cookie[WEFT__COOKIE_BYTES];
};
_Static_assert(sizeof(struct bytes) == HELLO_AT - WEFT__PACKET_HEAD, "as it stands above, without holes");
_Static_assert(HELLO_AT + WEFT_HELLO_MAX <= WANTED_AT, "the longest fits");
_Static_assert(WANTED_AT + WEFT_NAME_MAX == WEFT__KNOCK_BYTES, "and so does a name");

uint32_t weft__greeting_write(const struct weft__greeting *greeting, uint16_t steer, unsigned char *to)
{
	struct weft__packet_head head = {.steer = steer, .form = greeting->form, .number = greeting->features};
	uint32_t len_bytes = greeting->form == WEFT__FORM_KNOCK ? WEFT__KNOCK_BYTES
								: HELLO_AT + greeting->hello.len_bytes;
	struct bytes bytes = {
		.to_path = htole64(greeting->to_path),
		.from_path = htole64(greeting->from_path),
		.incarnation = htole64(greeting->incarnation),
		.steer = htole16(greeting->steer),
		.hello_len = htole16(greeting->hello.len_bytes),
		.code = htole32(greeting->code),
	};
	struct weft_net_piece piece = {.data = to, .len_bytes = len_bytes};

	if (greeting->has_cookie)
		memcpy(bytes.cookie, greeting->cookie, sizeof bytes.cookie);
	memset(to, 0, len_bytes);
	weft__packet_head_write(&head, to);
	memcpy(to + WEFT__PACKET_HEAD, &bytes, sizeof bytes);
	memcpy(to + HELLO_AT, greeting->hello.bytes, greeting->hello.len_bytes);
	if (greeting->form == WEFT__FORM_KNOCK)
		memcpy(to + WANTED_AT, greeting->wanted, strnlen(greeting->wanted, WEFT_NAME_MAX));
	weft__packet_seal(to, &piece, 1);
	return len_bytes;
}

int weft__greeting_read(const unsigned char *packet, size_t len_bytes, struct weft__greeting *greeting)
{
	static const unsigned char no_cookie[WEFT__COOKIE_BYTES];
	struct weft__packet_head head;
	struct bytes bytes;
	int rc = weft__packet_head_read(packet, len_bytes, &head);

	if (rc < 0 && (rc != -WEFT_EVERSION || (head.form != WEFT__FORM_KNOCK && head.form != WEFT__FORM_REFUSE)))
		return -WEFT_EPROTO;
	if (head.form == WEFT__FORM_PATH || head.form > WEFT__FORM_REFUSE || len_bytes < HELLO_AT ||
	    !weft__packet_intact(packet, len_bytes) ||
	    (head.form == WEFT__FORM_KNOCK && len_bytes != WEFT__KNOCK_BYTES))
		return -WEFT_EPROTO;
	memcpy(&bytes, packet + WEFT__PACKET_HEAD, sizeof bytes);
	*greeting = (struct weft__greeting){
		.version = head.version,
		.form = head.form,
		.to_path = le64toh(bytes.to_path),
		.from_path = le64toh(bytes.from_path),
		.incarnation = le64toh(bytes.incarnation),
		.features = head.number,
		.steer = le16toh(bytes.steer),
		.code = le32toh(bytes.code),
	};
	if (head.form == WEFT__FORM_KNOCK)
		memcpy(greeting->wanted, packet + WANTED_AT, WEFT_NAME_MAX);
	if (rc < 0)
		return rc;
	greeting->has_cookie = memcmp(bytes.cookie, no_cookie, sizeof no_cookie) != 0;
	memcpy(greeting->cookie, bytes.cookie, sizeof greeting->cookie);
	greeting->hello.len_bytes = le16toh(bytes.hello_len);
	if (greeting->hello.len_bytes > WEFT_HELLO_MAX || greeting->hello.len_bytes > len_bytes - HELLO_AT)
		return -WEFT_EPROTO;
	memcpy(greeting->hello.bytes, packet + HELLO_AT, greeting->hello.len_bytes);
	return 0;
}

bool weft__greeting_wanted(const void *packet, uint32_t len_bytes, char *name)
{
	struct weft__greeting greeting;
	int rc = weft__greeting_read(packet, len_bytes, &greeting);

	if ((rc < 0 && rc != -WEFT_EVERSION) || greeting.form != WEFT__FORM_KNOCK)
		return false;
	strcpy(name, greeting.wanted);
	return *name;
}
