/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What goes between two devices of verbs, little-endian. While a path is made, one hello each way. Then packets: one SEND
 * each, of one frame or several, which begin at multiples of 8 bytes.
 *
 * What has been received cannot be changed by the peer any more. It is checked here, and nowhere else.
 */
#ifndef VERBS_WIRE_H
#define VERBS_WIRE_H

#include <weft/driver.h>

#define VERBS_VERSION 1u
#define VERBS_PACKET_BYTES 4096u /* the largest unit that RDMA sends as one: no packet comes in parts */
#define VERBS_FRAME_BYTES 16u
#define VERBS_LEND_BYTES 24u
#define VERBS_INLINE_MAX (VERBS_PACKET_BYTES - VERBS_FRAME_BYTES)
#define VERBS_BESIDE_MAX 32u /* bytes beside a loan */
#define VERBS_LOAN_MAX_BYTES (UINT64_C(1) << 30)
#define VERBS_LOAN_NO_WINDOW 0x8000u /* in a loan's name: its key is that of a region, and is not to be closed */
#define VERBS_GREETING_BYTES 288u

enum verbs_kind {
	VERBS_NOTHING = 1, /* but credits; or only to see whether it arrives */
	VERBS_DATA,
	VERBS_LEND, /* data is a struct verbs_lend and the bytes beside the loan */
	VERBS_DONE, /* meta names a loan that has been read; its window is closed by the same packet */
	VERBS_BYE,  /* nothing more will come */
};

/* The kinds that are for the layer above. Others are packets of their own. */
static inline bool weft__verbs_is_content(uint8_t kind)
{
	return kind == VERBS_DATA || kind == VERBS_LEND;
}

struct verbs_frame {
	uint8_t kind;
	uint8_t class_;
	uint16_t
		credits; /* in the first of a packet: packets with content that were read since the last that said so */
	uint32_t len_bytes; /* of data, which follows */
	uint64_t meta;
};

struct verbs_lend {
	uint32_t key;     /* of the window through which it is read */
	uint32_t loan;    /* the lender's name for it */
	uint64_t address; /* where the window begins, as the lender's device counts */
	uint64_t len_bytes;
};

/* One frame of a packet, with where its data lies. */
struct verbs_read {
	struct verbs_frame frame;
	struct verbs_lend lend; /* of VERBS_LEND */
	const unsigned char *data;
	uint32_t len_bytes; /* without what is in lend */
};

/* How far the next frame is. */
static inline uint32_t weft__verbs_frame_room(uint32_t len_bytes)
{
	return VERBS_FRAME_BYTES + ((len_bytes + 7) & ~7u);
}

/* Reads the frame that begins at *at, and moves *at behind it. False when it cannot be. */
bool weft__verbs_frame_read(const unsigned char *packet, uint32_t packet_bytes, uint32_t *at, struct verbs_read *out);

struct verbs_greeting {
	int32_t error; /* of an answer: why not; 0 or negative */
	uint32_t queue_pair;
	uint32_t packet_number; /* with which its sender begins */
	bool no_windows;        /* its loans have the keys of segments, which are not to be closed */
	bool is_renewal;        /* it makes no path: see renew.c */
	bool reads_regions;     /* it knows VERBS_LOAN_NO_WINDOW */
	uint8_t mtu;            /* its port's enum ibv_mtu; 0: unknown, as from 0.4.0 */
	uint64_t incarnation;
	struct weft_hello hello;
};

#define VERBS_AUTH_HEADER_BYTES 8u
#define VERBS_AUTH_DATA_MAX (VERBS_PACKET_BYTES - VERBS_AUTH_HEADER_BYTES)
#define VERBS_AUTH_TURNS 15u /* messages that each side may send before its hello */

enum verbs_mode { VERBS_MODE_NONE, VERBS_MODE_KEY, VERBS_MODE_TLS };

/* A message of the security handshake (auth.c). */
struct verbs_auth {
	uint8_t mode;
	uint8_t refusal; /* enum weft__refusal */
	uint16_t len_bytes;
	const unsigned char *data; /* borrowed */
};

/* Returns the length. */
uint32_t weft__verbs_auth_write(const struct verbs_auth *message, unsigned char *to);
/* False: it is not such a message. */
bool weft__verbs_auth_read(const unsigned char *from, uint32_t len_bytes, struct verbs_auth *out);

/* Writes VERBS_GREETING_BYTES. */
void weft__verbs_greeting_write(const struct verbs_greeting *hello_message, unsigned char *to);
/* -WEFT_EPROTO, -WEFT_EVERSION. */
int weft__verbs_greeting_read(const unsigned char *from, uint32_t len_bytes, struct verbs_greeting *out);

#endif
