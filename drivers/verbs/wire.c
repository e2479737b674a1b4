/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets and hellos, read and written.
 */
#include "verbs/wire.h"

#include <string.h>
#include <weft/errors.h>

#define MAGIC 0x31425657u      /* "WVB1" */
#define AUTH_MAGIC 0x31415657u /* "WVA1" */
#define NO_WINDOWS 1u          /* among the flags of a hello */
#define RENEWAL 2u
#define READS_REGIONS 4u
#define MTU_SHIFT 3
#define MTU_MASK 7u

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "numbers are written as they lie in memory");
_Static_assert(sizeof(struct verbs_frame) == VERBS_FRAME_BYTES && sizeof(struct verbs_lend) == VERBS_LEND_BYTES,
	       "no gaps");

static bool read_lend(struct verbs_read *out)
{
	if (out->len_bytes < VERBS_LEND_BYTES || out->len_bytes > VERBS_LEND_BYTES + VERBS_BESIDE_MAX)
		return false;
	memcpy(&out->lend, out->data, VERBS_LEND_BYTES);
	out->data += VERBS_LEND_BYTES;
	out->len_bytes -= VERBS_LEND_BYTES;
	return out->lend.len_bytes <= VERBS_LOAN_MAX_BYTES;
}

bool weft__verbs_frame_read(const unsigned char *packet, uint32_t packet_bytes, uint32_t *at, struct verbs_read *out)
{
	uint32_t left = packet_bytes - *at;

	if (*at > packet_bytes || left < VERBS_FRAME_BYTES)
		return false;
	memcpy(&out->frame, packet + *at, VERBS_FRAME_BYTES);
	if (out->frame.kind < VERBS_NOTHING || out->frame.kind > VERBS_BYE || out->frame.class_ >= WEFT_CLASS_COUNT ||
	    out->frame.len_bytes > left - VERBS_FRAME_BYTES || (*at && out->frame.credits))
		return false;
	out->data = packet + *at + VERBS_FRAME_BYTES;
	out->len_bytes = out->frame.len_bytes;
	if (!weft__verbs_is_content(out->frame.kind)) {
		/* On its own, and without data. */
		if (*at || packet_bytes != VERBS_FRAME_BYTES || out->len_bytes)
			return false;
	} else if (out->frame.kind == VERBS_LEND && !read_lend(out)) {
		return false;
	}
	left -= VERBS_FRAME_BYTES + out->frame.len_bytes;
	*at = left < 8 ? packet_bytes : *at + weft__verbs_frame_room(out->frame.len_bytes);
	return true;
}

/* ---- hellos ---- */

/* As it lies in the packet. */
struct hello_message {
	uint32_t magic;
	uint16_t version;
	uint16_t hello_bytes;
	int32_t error;
	uint32_t queue_pair;
	uint32_t packet_number;
	uint32_t flags;
	uint64_t incarnation;
	unsigned char hello[WEFT_HELLO_MAX];
};
_Static_assert(sizeof(struct hello_message) == VERBS_GREETING_BYTES, "no gaps");

void weft__verbs_greeting_write(const struct verbs_greeting *hello_message, unsigned char *to)
{
	struct hello_message out = {.magic = MAGIC,
				    .version = VERBS_VERSION,
				    .hello_bytes = hello_message->hello.len_bytes,
				    .error = hello_message->error,
				    .queue_pair = hello_message->queue_pair,
				    .packet_number = hello_message->packet_number,
				    .flags = (hello_message->no_windows ? NO_WINDOWS : 0) |
					     (hello_message->is_renewal ? RENEWAL : 0) |
					     (hello_message->reads_regions ? READS_REGIONS : 0) |
					     (hello_message->mtu & MTU_MASK) << MTU_SHIFT,
				    .incarnation = hello_message->incarnation};

	memcpy(out.hello, hello_message->hello.bytes, hello_message->hello.len_bytes);
	memcpy(to, &out, sizeof out);
}

int weft__verbs_greeting_read(const unsigned char *from, uint32_t len_bytes, struct verbs_greeting *out)
{
	struct hello_message in;

	if (len_bytes != sizeof in)
		return -WEFT_EPROTO;
	memcpy(&in, from, sizeof in);
	if (in.magic != MAGIC)
		return -WEFT_EPROTO;
	if (in.version != VERBS_VERSION)
		return -WEFT_EVERSION;
	if (in.hello_bytes > WEFT_HELLO_MAX || in.error > 0 || in.error < -4095 || in.queue_pair >> 24 ||
	    in.packet_number >> 24)
		return -WEFT_EPROTO;
	*out = (struct verbs_greeting){.error = in.error,
				       .queue_pair = in.queue_pair,
				       .packet_number = in.packet_number,
				       .no_windows = in.flags & NO_WINDOWS,
				       .is_renewal = in.flags & RENEWAL,
				       .reads_regions = in.flags & READS_REGIONS,
				       .mtu = in.flags >> MTU_SHIFT & MTU_MASK,
				       .incarnation = in.incarnation,
				       .hello.len_bytes = in.hello_bytes};
	memcpy(out->hello.bytes, in.hello, in.hello_bytes);
	return 0;
}

/* ---- the security handshake ---- */

struct auth_header {
	uint32_t magic;
	uint8_t mode, refusal;
	uint16_t len_bytes;
};
_Static_assert(sizeof(struct auth_header) == VERBS_AUTH_HEADER_BYTES, "no gaps");

uint32_t weft__verbs_auth_write(const struct verbs_auth *message, unsigned char *to)
{
	struct auth_header header = {AUTH_MAGIC, message->mode, message->refusal, message->len_bytes};

	memcpy(to, &header, sizeof header);
	if (message->len_bytes)
		memcpy(to + sizeof header, message->data, message->len_bytes);
	return VERBS_AUTH_HEADER_BYTES + message->len_bytes;
}

bool weft__verbs_auth_read(const unsigned char *from, uint32_t len_bytes, struct verbs_auth *out)
{
	struct auth_header header;

	if (len_bytes < sizeof header)
		return false;
	memcpy(&header, from, sizeof header);
	*out = (struct verbs_auth){header.mode, header.refusal, header.len_bytes, from + sizeof header};
	return header.magic == AUTH_MAGIC && header.mode <= VERBS_MODE_TLS &&
	       header.len_bytes == len_bytes - sizeof header;
}
