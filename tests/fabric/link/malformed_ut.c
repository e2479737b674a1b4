/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A malformed control frame ends its link, is counted, and is reported to the link's senders. The node goes on serving.
 */
#include "link/link.h"
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

enum { OPEN_LANE, UNUSED_LANE };

static struct stranger peer;
static struct weft_sender *sender;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	CU_FAIL("a control frame was delivered as a message");
}

/* Opens one lane in each direction. */
static void set_up(void)
{
	struct weft_channel *channel;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	stranger_open(&peer, &opts);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(peer.node, "test", NULL, &channel), 0);
	weft_channel_handle(channel, on_message, NULL);
	stranger_open_lane(&peer, OPEN_LANE, "test");
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(peer.worker, channel, peer.name, NULL, &sender), 0);
	CU_ASSERT_TRUE_FATAL(STRANGER_UNTIL(&peer, peer.heard[WEFT__LANE_OPEN] == 1));
	stranger_grant(&peer, peer.last[WEFT__LANE_OPEN]);
	CU_ASSERT_TRUE_FATAL(STRANGER_UNTIL(&peer, weft_sender_status(sender) == 0));
}

static void check_refused(enum weft__kind kind, uint16_t lane, const void *data, size_t len_bytes)
{
	uint32_t generation;

	set_up();
	generation = weft__meta_sequence(peer.last[WEFT__LANE_OPEN]);
	CU_ASSERT_TRUE(stranger_say(&peer, WEFT_CLASS_NORMAL, weft__meta(kind, 0, lane, generation), data, len_bytes));
	CU_ASSERT_TRUE_FATAL(STRANGER_UNTIL(&peer, peer.end->downs == 1 && weft_sender_status(sender) != 0));
	CU_ASSERT_EQUAL(weft_sender_status(sender), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(stranger_node_stats(&peer).violations, 1);
	stranger_connect(&peer);
	stranger_open_lane(&peer, OPEN_LANE, "test");
	stranger_close(&peer);
}

static void a_lane_cannot_open_twice_or_out_of_range_or_truncated(void)
{
	struct weft__lane_terms terms = {.priority = WEFT_PRIORITY_NORMAL, .max_message_bytes = 64, .channel = "test"};
	unsigned char bytes[WEFT__LANE_OPEN_MAX];
	size_t len_bytes = weft__lane_terms_encode(&terms, bytes);

	check_refused(WEFT__LANE_OPEN, OPEN_LANE, bytes, len_bytes);
	check_refused(WEFT__LANE_OPEN, WEFT__LINK_LANES, bytes, len_bytes);
	check_refused(WEFT__LANE_OPEN, UNUSED_LANE, bytes, 1);
}

static void only_an_open_lane_can_close(void)
{
	check_refused(WEFT__LANE_CLOSE, UNUSED_LANE, NULL, 0);
	check_refused(WEFT__LANE_CLOSE, WEFT__LINK_LANES, NULL, 0);
}

static void check_credit_refused(uint16_t lane, uint32_t delivered, size_t len_bytes)
{
	struct weft__credit credit = {.delivered_sequence = delivered, .limit_sequence = 9, .max_message_bytes = 64};
	unsigned char bytes[WEFT__CREDIT_BYTES];

	weft__credit_encode(&credit, bytes);
	check_refused(WEFT__CREDIT, lane, bytes, len_bytes);
}

static void credit_must_match_what_was_sent(void)
{
	check_credit_refused(OPEN_LANE, 1, WEFT__CREDIT_BYTES);
	check_credit_refused(OPEN_LANE, UINT32_MAX, WEFT__CREDIT_BYTES);
	check_credit_refused(OPEN_LANE, 0, 1);
	check_credit_refused(WEFT__LINK_LANES, 0, WEFT__CREDIT_BYTES);
}

static void unknown_kinds_and_classes_are_refused(void)
{
	check_refused(UINT8_MAX, OPEN_LANE, NULL, 0);
	check_refused(WEFT__IDLE_ASK, WEFT_CLASS_COUNT, NULL, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_lane_cannot_open_twice_or_out_of_range_or_truncated),
		SUITE_CASE(only_an_open_lane_can_close),
		SUITE_CASE(credit_must_match_what_was_sent),
		SUITE_CASE(unknown_kinds_and_classes_are_refused),
	};

	return suite_main("malformed control frames", cases, SUITE_COUNT(cases), argc, argv);
}
