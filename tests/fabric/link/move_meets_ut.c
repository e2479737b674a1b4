/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A link whose path breaks, and what may happen at the same moment: senders, channels and nodes that are opened and closed,
 * requests, and the closing of links without traffic. What it does to memory, see move_memory_ut.
 */
#include "moving.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>

static struct moving both;

/* ---- links without traffic ---- */

static void a_search_for_a_better_way_meets_the_closing_for_idleness(void)
{
	/* It looks for a better way after 250 ms, and finds the link idle at about the same time. */
	static const uint64_t idle_ns[] = {230000000, 250000000, 270000000};

	for (unsigned int i = 0; i < 3; i++) {
		uint32_t number = 0;

		moving_init(&both);
		both.opts.link_idle_ns = idle_ns[i];
		moving_begin(&both, "cut=40");
		moving_send_more(&both, 0, number = 60);
		moving_expect(&both, number);
		for (unsigned int round = 0; round < 3; round++) {
			uint64_t end_ns = weft_clock_now(weft_clock_real()) + 130000000;

			MOVING_UNTIL(&both, weft_clock_now(weft_clock_real()) > end_ns);
			moving_send_more(&both, number, 1);
			moving_expect(&both, ++number);
		}
		moving_close(&both);
	}
}

/* ---- senders and channels ---- */

/* Near's path is cut, and far has not had a turn since. */
static uint32_t break_it(void)
{
	uint32_t number = 0;

	moving_begin(&both, "cut=30");
	for (unsigned int i = 0; i < 1000; i++) {
		number += number < 30 && moving_send_one(&both, number);
		weft_worker_poll(both.near_worker);
	}
	CU_ASSERT_EQUAL(both.on_udp, 0);
	return number;
}

static uint32_t others;

static void on_other(struct weft_rx *rx, void *user)
{
	(void)rx;
	(void)user;
	others++;
}

static void senders_come_and_go_while_the_link_has_no_path(void)
{
	struct weft_channel *near_urgent, *far_urgent;
	struct weft_sender *urgent = NULL, *second = NULL;
	struct weft_channel_opts opts;
	uint32_t number;
	int rc = 0;

	others = 0;
	moving_init(&both);
	number = break_it();
	weft_channel_opts_init(&opts, sizeof opts);
	opts.priority = WEFT_PRIORITY_URGENT;
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.near_node, "urgent", &opts, &near_urgent), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.far_node, "urgent", &opts, &far_urgent), 0);
	weft_channel_handle(far_urgent, on_other, NULL);
	weft_worker_poll(both.near_worker);
	weft_sender_close(&both.sender); /* its number is free, but what it has sent is not through */
	CU_ASSERT_EQUAL(weft_sender_open(both.near_worker, near_urgent, weft_node_name(both.far_node), NULL, &urgent),
			0);
	/* However many come and go, what they leave is limited. */
	for (unsigned int i = 0; i < 200 && rc == 0; i++) {
		rc = weft_sender_open(both.near_worker, both.near_channel, weft_node_name(both.far_node), NULL,
				      &second);
		weft_sender_close(&second);
	}
	CU_ASSERT_EQUAL(rc, 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(moving_turn(&both), weft_send(urgent, "!", 1) == 0));
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, others == 1 && both.arrived == number));
	CU_ASSERT_EQUAL(both.wrong, 0);
	weft_sender_close(&urgent);
	moving_close(&both);
}

static unsigned int delivered, ended;

static void on_delivered(struct weft_op *op, int status, void *user)
{
	(void)op;
	(void)user;
	delivered += status == 0;
	ended++;
}

/* Whatever was said to be delivered was: also if the word that the channel was closed is lost with the path. */
static void a_channel_is_closed_while_the_path_breaks(void)
{
	char faults[16];

	for (unsigned int cut = 8; cut < 48; cut++) {
		struct weft_send_opts how = WEFT_SEND_OPTS_INIT;
		unsigned int sent = 0;

		others = delivered = ended = 0;
		how.completion = WEFT_DELIVERED;
		how.done = on_delivered;
		snprintf(faults, sizeof faults, "cut=%u", cut);
		moving_init(&both);
		both.near_faults = faults;
		moving_open(&both);
		weft_channel_handle(both.far_channel, on_other, NULL);
		moving_connect(&both);
		for (unsigned int i = 0; i < 40; i++) {
			sent += weft_send_with(both.sender, "x", 1, &how) == 0;
			if (i % 4 == 3)
				moving_turn(&both);
			if (i != 20)
				continue;
			weft_channel_close(&both.far_channel);
			weft_worker_poll(both.far_worker);
			CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.far_node, "test", NULL, &both.far_channel), 0);
			weft_channel_handle(both.far_channel, on_other, NULL);
		}
		CU_ASSERT_TRUE(MOVING_UNTIL(&both, ended == sent));
		CU_ASSERT_TRUE(delivered <= others);
		CU_ASSERT_EQUAL(both.lost, 0);
		moving_close_quickly(&both);
	}
}

/* ---- who notices ---- */

static void a_break_that_only_the_other_side_sees_is_as_good(void)
{
	moving_init(&both);
	both.far_faults = "cut=300";
	moving_open(&both);
	moving_send_all(&both, 2000);
	CU_ASSERT_TRUE(both.on_udp > 0);
	moving_close(&both);
}

static void a_node_that_is_closed_without_a_path_sends_what_it_had_accepted(void)
{
	uint32_t number;

	moving_init(&both);
	both.opts.linger_ns = WEFT_NEVER;
	number = break_it();
	weft_sender_close(&both.sender);
	moving_close_near(&both);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.arrived == number));
	CU_ASSERT_EQUAL(both.wrong, 0);
	moving_close(&both);
}

/* ---- requests ---- */

static unsigned int out, answers, resets;

static void on_request(struct weft_rx *rx, void *user)
{
	(void)user;
	weft_reply(rx, rx->data, rx->len_bytes);
}

static void on_reply(struct weft_rx *rx, int status, void *user)
{
	(void)rx;
	(void)user;
	out--;
	answers += status == 0;
	resets += status != 0;
}

static void request_some(struct weft_sender *sender)
{
	while (out < 8 && weft_request(sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL) == 0)
		out++;
}

/* Requests never cease, in either direction: going back by choice ends none of them. */
static void going_back_ends_no_request(void)
{
	struct weft_sender *back = NULL;
	unsigned int resets_by_break;

	out = answers = resets = 0;
	moving_init(&both);
	both.near_faults = "cut=300";
	moving_open(&both);
	weft_channel_handle(both.far_channel, on_request, NULL);
	weft_channel_handle(both.near_channel, on_request, NULL);
	moving_connect(&both);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(both.far_worker, both.far_channel, weft_node_name(both.near_node), NULL,
					       &back),
			      0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((request_some(both.sender), moving_turn(&both)), both.on_udp >= 2));
	for (unsigned int i = 0; i < 10; i++) /* until all have been told */
		moving_turn(&both);
	resets_by_break = resets;
	CU_ASSERT_TRUE(PATIENCE_UNTIL((request_some(answers % 2 ? both.sender : back), moving_turn(&both)),
				      both.on_first >= 2));
	CU_ASSERT_EQUAL(resets, resets_by_break);
	CU_ASSERT_EQUAL(both.lost, 0);
	weft_sender_close(&back);
	moving_close(&both);
}

/* The cut port is the worker's, so the runner still completes handshakes at the first address. */
static void no_failback_to_an_address_that_carries_no_data(void)
{
	uint32_t number = 0;

	moving_init(&both);
	both.opts.peer_timeout_ns = UINT64_C(30000000000); /* longer than a failover may take */
	both.opts.peers_elsewhere = true;
	both.near_faults = "cut=100,notice_us=1000";
	both.has_faulty_address = true;
	moving_open(&both);
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	moving_connect(&both);
	while (!both.broken && number < 10000) {
		moving_send_more(&both, number, 1);
		moving_expect(&both, ++number);
	}
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.silent || both.lost));
	moving_send_more(&both, number, 100);
	moving_expect(&both, number + 100);
	CU_ASSERT_TRUE(both.on_udp > 0 && both.on_first == 0);
	moving_close(&both);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_search_for_a_better_way_meets_the_closing_for_idleness),
		SUITE_CASE(senders_come_and_go_while_the_link_has_no_path),
		SUITE_CASE(a_channel_is_closed_while_the_path_breaks),
		SUITE_CASE(a_break_that_only_the_other_side_sees_is_as_good),
		SUITE_CASE(a_node_that_is_closed_without_a_path_sends_what_it_had_accepted),
		SUITE_CASE(going_back_ends_no_request),
		SUITE_CASE(no_failback_to_an_address_that_carries_no_data),
	};

	return suite_main("move meets", cases, SUITE_COUNT(cases), argc, argv);
}
