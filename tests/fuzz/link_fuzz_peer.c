/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The peer of the link fuzzer. It knows what the node knows, so that what it says is often right but for one thing.
 */
#include "link/link.h"
#include "link_fuzz.h"
#include "mock_driver.h"
#include "wire/meta.h"

#include <string.h>

/* A frame that is being made. */
struct saying {
	struct weft__link *link;
	uint16_t lane;
	unsigned char bytes[MOCK_INLINE_MAX];
	uint32_t len_bytes;
};

void fuzz_on_sent(const struct mock_path *path, const struct weft_tx_frame *frame)
{
	static unsigned int next;

	(void)path;
	if (weft__meta_kind(frame->meta) == WEFT__REQUEST && frame->head_len_bytes == sizeof *fuzz.ids)
		memcpy(&fuzz.ids[next++ % FUZZ_IDS], frame->head, sizeof *fuzz.ids);
}

static void put(struct saying *saying, const void *bytes, size_t len_bytes)
{
	if (len_bytes > sizeof saying->bytes - saying->len_bytes)
		len_bytes = sizeof saying->bytes - saying->len_bytes;
	memcpy(saying->bytes + saying->len_bytes, bytes, len_bytes);
	saying->len_bytes += (uint32_t)len_bytes;
}

/* The input's own bytes. */
static void put_raw(struct saying *saying, struct fuzz_input *in)
{
	size_t len_bytes = fuzz_byte(in), left = (size_t)(in->end - in->at);

	len_bytes = len_bytes < left ? len_bytes : left;
	if (len_bytes)
		put(saying, in->at, len_bytes);
	in->at += len_bytes;
}

static void put_id(struct saying *saying, struct fuzz_input *in)
{
	uint64_t id = fuzz.ids[fuzz_byte(in) % FUZZ_IDS];
	int32_t status = -(int32_t)fuzz_byte(in);

	put(saying, &id, sizeof id);
	put(saying, &status, fuzz_byte(in) % (sizeof status + 1));
}

static void put_terms(struct saying *saying, struct fuzz_input *in)
{
	static const char *const channels[] = {"zero", "one", "two"};
	uint8_t what = fuzz_byte(in);
	struct weft__lane_terms terms = {.delivery = what % 3,
					 .priority = what / 4 % 4,
					 .max_message_bytes = UINT64_C(1) << fuzz_byte(in) % 64};
	unsigned char bytes[WEFT__LANE_OPEN_MAX];

	strcpy(terms.channel, channels[what / 16 % 3]);
	put(saying, bytes, weft__lane_terms_encode(&terms, bytes));
}

static void put_credit(struct saying *saying, struct fuzz_input *in)
{
	const struct weft__tx_lane *lane = weft__tx_lane_at(saying->link, saying->lane % WEFT__LINK_LANES);
	uint32_t next = lane ? lane->next_sequence : 0, delivered = lane ? lane->delivered_sequence : 0;
	struct weft__credit credit = {.delivered_sequence = fuzz_byte(in) & 1 ? next : delivered + fuzz_byte(in) % 3,
				      .limit_sequence = next + fuzz_byte(in) - 4u,
				      .limit_bytes = (lane ? lane->sent_bytes : 0) + fuzz_byte(in) * UINT64_C(10000)};
	unsigned char bytes[WEFT__CREDIT_BYTES];

	weft__credit_encode(&credit, bytes);
	put(saying, bytes, sizeof bytes);
}

/* What it has of the node's lanes: as much as was confirmed, or less, or more. */
static size_t resume_list(const struct weft__link *link, uint8_t what, unsigned char *bytes)
{
	struct weft__resume resume = {0};

	for (uint16_t id = 0; id < WEFT__LINK_LANES && resume.count < WEFT__RESUME_LANES; id++) {
		const struct weft__tx_lane *lane = weft__tx_lane_at(link, id);

		if (!lane || !lane->opened)
			continue;
		resume.lanes[resume.count++] = (struct weft__resume_lane){
			.id = id,
			.resets = (uint16_t)(lane->resets + (what >> 1 & 1)),
			.generation = lane->generation,
			.next_sequence = what & 1 ? lane->delivered_sequence : lane->next_sequence - what / 64,
		};
	}
	return weft__resume_encode(&resume, bytes);
}

static void put_resume(struct saying *saying, struct fuzz_input *in)
{
	unsigned char bytes[WEFT__RESUME_MAX];
	size_t len_bytes = resume_list(saying->link, fuzz_byte(in), bytes);

	if (fuzz_byte(in) & 1)
		bytes[fuzz_byte(in) % len_bytes] = fuzz_byte(in);
	put(saying, bytes, len_bytes);
}

/* Mostly of as many bytes as it says. */
static void put_series(struct saying *saying, struct fuzz_input *in)
{
	struct weft__series series = {.count = fuzz_byte(in) % 12, .len_bytes = fuzz_byte(in) % 40};
	unsigned char bytes[MOCK_INLINE_MAX] = {0};

	weft__series_encode(&series, bytes);
	if (fuzz_byte(in) & 1)
		bytes[fuzz_byte(in) % WEFT__SERIES_HEAD_BYTES] = fuzz_byte(in);
	put(saying, bytes, WEFT__SERIES_HEAD_BYTES + series.count * weft__series_stride(series.len_bytes));
}

static uint32_t sequence(const struct saying *saying, struct fuzz_input *in)
{
	const struct weft__rx_lane *rx = weft__rx_lane_at(saying->link, saying->lane % WEFT__LINK_LANES);
	const struct weft__tx_lane *tx = weft__tx_lane_at(saying->link, saying->lane % WEFT__LINK_LANES);
	uint8_t what = fuzz_byte(in);

	switch (what % 8) {
	case 0:
	case 1:
		return rx ? rx->next_sequence : 0;
	case 2:
		return tx ? tx->generation : 0;
	case 3:
		return saying->link->idle.round;
	case 4:
		return saying->link->idle.peer_round + 1;
	case 5:
		return saying->link->idle.peer_round;
	case 6:
		return (rx ? rx->next_sequence : 0) + fuzz_byte(in) - 2u;
	}
	return what / 8u * 0x08421084u;
}

static bool begin(struct saying *saying, struct fuzz_input *in, struct mock_path **path)
{
	uint8_t what = fuzz_byte(in);

	saying->len_bytes = 0;
	saying->lane = what < 0xf8 ? what % 3 : (uint16_t)(what << 8 | what);
	*path = mock_path_at(what / 4 % 8 == 7);
	saying->link = *path ? mock_path_base(*path)->user : NULL;
	return saying->link;
}

/* ---- as it should be ---- */

static void open_lane(struct mock_path *path, uint16_t id, const char *channel)
{
	struct weft__lane_terms terms = {.priority = WEFT_PRIORITY_NORMAL, .max_message_bytes = 1 << 20};
	unsigned char bytes[WEFT__LANE_OPEN_MAX];

	strcpy(terms.channel, channel);
	mock_say(path, weft__meta(WEFT__LANE_OPEN, 0, id, 1), bytes, (uint32_t)weft__lane_terms_encode(&terms, bytes),
		 0);
}

static void grant(struct mock_path *path, const struct weft__link *link)
{
	for (uint16_t i = 0; i < WEFT__LINK_LANES; i++) {
		const struct weft__tx_lane *lane = weft__tx_lane_at(link, i);
		unsigned char bytes[WEFT__CREDIT_BYTES];
		struct weft__credit credit;

		if (!lane)
			continue;
		credit = (struct weft__credit){.delivered_sequence = lane->next_sequence,
					       .limit_sequence = lane->next_sequence + 100,
					       .limit_bytes = lane->sent_bytes + 1000000};
		weft__credit_encode(&credit, bytes);
		mock_say(path, weft__meta(WEFT__CREDIT, 0, i, lane->generation), bytes, sizeof bytes, 0);
	}
}

static void say_in_both(struct mock_path *path, enum weft__kind kind, uint32_t round)
{
	for (uint16_t class_ = 0; class_ < WEFT_CLASS_COUNT; class_++)
		mock_say(path, weft__meta(kind, 0, class_, round), NULL, 0, 0);
}

static void say_resume(struct mock_path *path, const struct weft__link *link, uint8_t what)
{
	unsigned char bytes[WEFT__RESUME_MAX];

	mock_say(path, weft__meta(WEFT__RESUME, 0, 0, 0), bytes, (uint32_t)resume_list(link, what, bytes), 0);
	mock_say(path, weft__meta(WEFT__RESUME_DONE, 0, 0, 0), NULL, 0, 0);
}

static void say_of_paths(struct mock_path *path, const struct weft__link *link, uint8_t what)
{
	static const uint8_t kinds[] = {WEFT__BACK_ASK, WEFT__BACK_YES, WEFT__LEAVE, WEFT__LANE_HAS};
	const struct weft__tx_lane *lane = weft__tx_lane_at(link, 0);

	if (what < 4) {
		mock_say(path, weft__meta(WEFT__LANE_CLOSE, 0, what, 0), NULL, 0, 0);
		return;
	}
	mock_say(path, weft__meta((enum weft__kind)kinds[what - 4], 0, 0, lane ? lane->next_sequence : 0), NULL, 0, 0);
	if (kinds[what - 4] == WEFT__LEAVE)
		mock_down(path, WEFT_DOWN_CLOSED);
}

void fuzz_say_right(struct fuzz_input *in)
{
	uint8_t what = fuzz_byte(in);
	struct mock_path *path = mock_path_at(what >> 7);
	const struct weft__link *link = path ? mock_path_base(path)->user : NULL;

	if (!link)
		return;
	switch (what % 8) {
	case 0:
	case 1:
		open_lane(path, what >> 4 & 3, what & 1 ? "one" : "two");
		break;
	case 2:
	case 3:
		grant(path, link);
		break;
	case 4:
		say_in_both(path, WEFT__IDLE_ASK, link->idle.peer_round + 1);
		break;
	case 5:
		say_in_both(path, WEFT__IDLE_YES, link->idle.round);
		break;
	case 6:
		mock_say(path, weft__meta(WEFT__IDLE_CLOSE, 0, 0, link->idle.peer_round), NULL, 0, 0);
		mock_down(path, WEFT_DOWN_CLOSED);
		break;
	default:
		if (what & 64)
			say_resume(path, link, what >> 3 & 7);
		else
			say_of_paths(path, link, what >> 3 & 7);
	}
	fuzz_turn(0);
}

/* ---- as it comes ---- */

void fuzz_say(struct fuzz_input *in)
{
	static const uint64_t loans_bytes[] = {1, 5000, 70000, 300000};
	static void (*const parts[])(struct saying *, struct fuzz_input *) = {put_raw, put_id, put_terms, put_credit};
	uint8_t how = fuzz_byte(in);
	struct mock_path *path;
	struct saying saying;
	unsigned int kind, flags;
	uint64_t meta;

	if (!begin(&saying, in, &path))
		return;
	kind = fuzz_byte(in);
	flags = (how & 7u) | (kind >= 0x80 ? WEFT__TRACED : kind & WEFT__UNSAMPLED) | (kind & 0x20 ? WEFT__TIMED : 0);
	kind = kind >= 0xf0   ? WEFT__SERIES
	       : kind >= 0xe8 ? WEFT__TRACE
	       : kind >= 0xe4 ? WEFT__CANCEL
			      : kind % WEFT__SERIES; /* so that the corpus keeps its meaning */
	meta = weft__meta((enum weft__kind)kind, kind == WEFT__REQUEST ? flags : how & 7u, saying.lane,
			  sequence(&saying, in));
	if (kind == WEFT__RESUME)
		put_resume(&saying, in);
	else if (kind == WEFT__SERIES)
		put_series(&saying, in);
	else
		parts[how >> 4 & 3](&saying, in);
	if (how & 8 && saying.len_bytes > MOCK_LOAN_HEAD_MAX)
		saying.len_bytes = MOCK_LOAN_HEAD_MAX;
	mock_say(path, meta, saying.bytes, saying.len_bytes, how & 8 ? loans_bytes[fuzz_byte(in) % 4] : 0);
	if (!(how & 0x80))
		fuzz_turn(0);
}

/* Messages that follow each other on a lane, small or lent. */
void fuzz_say_burst(struct fuzz_input *in)
{
	struct mock_path *path;
	struct saying saying;
	uint32_t next;
	uint8_t what;

	if (!begin(&saying, in, &path))
		return;
	what = fuzz_byte(in);
	next = sequence(&saying, in);
	for (uint32_t i = 0; i <= what % 8u; i++) {
		uint64_t id = i, meta = weft__meta(what & 8 ? WEFT__REQUEST : WEFT__DATA, what & 16 ? WEFT__ACK_NOW : 0,
						   saying.lane, next + i);

		mock_say(path, meta, &id, sizeof id, what & 32 ? (what & 64 ? 66000 : 100) : 0);
	}
	if (!(what & 0x80))
		fuzz_turn(0);
}
