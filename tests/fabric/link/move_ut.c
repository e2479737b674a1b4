/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A link whose path breaks goes on by another one: nothing is lost, repeated or out of order, and the application
 * notices nothing.
 */
#include "moving.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>

static struct moving both;

/* With faults on near's shared memory. */
static void open_both(const char *faults)
{
	moving_init(&both);
	both.near_faults = faults;
	moving_open(&both);
}

static void messages_arrive_once_and_in_order_though_the_path_breaks(void)
{
	open_both("cut=700");
	moving_send_all(&both, 4000);
	CU_ASSERT_TRUE(both.on_udp > 0);
	moving_close(&both);
}

static void a_link_goes_back_to_the_better_way(void)
{
	open_both("cut=50");
	moving_send_all(&both, 100);
	CU_ASSERT_TRUE(both.on_udp > 0);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.on_first > 0));
	moving_close(&both);
}

static void a_link_breaks_wherever_it_may(void)
{
	char faults[32];

	for (unsigned int cut = 1; cut <= 100; cut++) {
		snprintf(faults, sizeof faults, "cut=%u", cut * 3);
		open_both(faults);
		moving_send_all(&both, 120);
		moving_close_quickly(&both);
	}
}

static void without_another_way_a_link_ends_with_its_path(void)
{
	moving_init(&both);
	both.near_faults = "cut=50";
	both.no_other_way = true;
	moving_open(&both);
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	moving_connect(&both);
	for (uint32_t number = 0; both.lost == 0 && number < 1000;) {
		number += moving_send_one(&both, number);
		moving_turn(&both);
	}
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.lost == 1));
	CU_ASSERT_EQUAL(both.on_udp + both.on_first, 0);
	moving_close(&both);
}

static void send_some(uint32_t count)
{
	for (uint32_t number = 0; number < count;)
		if (moving_send_one(&both, number))
			number++;
		else
			moving_turn(&both);
}

static void what_a_closed_sender_has_sent_arrives(void)
{
	open_both("cut=60");
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	moving_connect(&both);
	send_some(50);
	weft_sender_close(&both.sender);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.arrived == 50));
	CU_ASSERT_EQUAL(both.wrong, 0);
	moving_close(&both);
}

/* ---- both ways ---- */

static uint32_t back_arrived, back_wrong;

static void on_number(struct weft_rx *rx, void *user)
{
	uint32_t number = 0;

	(void)user;
	memcpy(&number, rx->data, rx->len_bytes == sizeof number ? sizeof number : 0);
	back_wrong += number != back_arrived;
	back_arrived++;
}

static void both_directions_go_on(void)
{
	struct weft_sender *back = NULL;
	uint32_t number = 0, back_number = 0;

	back_arrived = back_wrong = 0;
	open_both("cut=400");
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	weft_channel_handle(both.near_channel, on_number, NULL);
	moving_connect(&both);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(both.far_worker, both.far_channel, weft_node_name(both.near_node), NULL,
					       &back),
			      0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			number += number < 2000 && moving_send_one(&both, number);
			back_number += back_number < 3000 && weft_send(back, &back_number, sizeof back_number) == 0;
			moving_turn(&both);
		},
		both.arrived == 2000 && back_arrived == 3000));
	CU_ASSERT_TRUE(both.on_udp > 0);
	CU_ASSERT_EQUAL(both.wrong + back_wrong, 0);
	CU_ASSERT_EQUAL(weft_sender_status(back), 0);
	weft_sender_close(&back);
	moving_close(&both);
}

/* ---- what the receiver keeps ---- */

#define KEPT 40
static struct weft_loan *kept[KEPT];
static struct weft_call *calls[KEPT];
static unsigned int kept_count, call_count;

static void keep_message(struct weft_rx *rx, void *user)
{
	(void)user;
	if (rx->is_request) {
		if (call_count < KEPT && weft_rx_defer(rx, &calls[call_count]) == 0)
			call_count++;
	} else if (kept_count < KEPT && weft_rx_keep(rx, &kept[kept_count]) == 0) {
		kept_count++;
	}
}

static void no_reply(struct weft_rx *rx, int status, void *user)
{
	(void)rx;
	*(int *)user += status == -WEFT_EPEERRESET;
}

static void what_is_kept_stays_readable_and_who_asked_is_told(void)
{
	static unsigned char expected[MOVING_MAX_BYTES];
	int told = 0;
	uint32_t number = 0;

	kept_count = call_count = 0;
	open_both("cut=60");
	weft_channel_handle(both.far_channel, keep_message, NULL);
	moving_connect(&both);
	CU_ASSERT_EQUAL(weft_request(both.sender, "?", 1, WEFT_NEVER, no_reply, &told, NULL), 0);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, call_count == 1));
	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			number += number < 200 && moving_send_one(&both, number);
			moving_turn(&both);
			if (kept_count == KEPT) /* room for the others */
				weft_channel_handle(both.far_channel, on_number, NULL);
		},
		number == 200 && both.on_udp));
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, told == 1));
	CU_ASSERT_EQUAL(weft_call_reply(calls[0], 0, "!", 1), -WEFT_EPEERRESET);
	for (unsigned int i = 0; i < kept_count; i++) {
		moving_fill(expected, i);
		CU_ASSERT_EQUAL(weft_loan_len(kept[i]), moving_length_of(i));
		CU_ASSERT_EQUAL(memcmp(weft_loan_data(kept[i]), expected, moving_length_of(i)), 0);
		weft_loan_release(kept[i]);
	}
	moving_close(&both);
}

/* ---- the peer is another one ---- */

static void who_comes_again_as_another_is_not_mistaken_for_the_first(void)
{
	uint32_t number = 0;

	open_both("cut=60");
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	moving_connect(&both);
	/* Until it is cut; far does not get to see that. */
	for (unsigned int i = 0; i < 100000 && weft_sender_status(both.sender) == 0 && !both.on_udp && number < 60;
	     i++) {
		number += moving_send_one(&both, number);
		weft_worker_poll(both.near_worker);
	}
	moving_open_far_again(&both);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.lost == 1));
	CU_ASSERT_TRUE(weft_sender_status(both.sender) < 0);
	moving_close(&both);
}

/* ---- requests ---- */

#define REQUESTS 2000
#define WINDOW 16

static unsigned char asked[REQUESTS], answered[REQUESTS], reset[REQUESTS];
static unsigned int out, ended, bad_answers;

static void on_request(struct weft_rx *rx, void *user)
{
	uint32_t number;

	(void)user;
	memcpy(&number, rx->data, sizeof number);
	asked[number]++;
	number += 1000000;
	weft_reply(rx, &number, sizeof number);
}

static void on_reply(struct weft_rx *rx, int status, void *user)
{
	uint32_t number = (uint32_t)(uintptr_t)user, answer = 0;

	out--;
	ended++;
	if (status == 0) {
		memcpy(&answer, rx->data, sizeof answer);
		bad_answers += answer != number + 1000000;
		answered[number]++;
	} else {
		bad_answers += status != -WEFT_EPEERRESET;
		reset[number]++;
	}
}

static void requests_end_once_with_an_answer_or_a_reset(void)
{
	uint32_t number = 0;
	unsigned int resets = 0;

	memset(asked, 0, sizeof asked);
	memset(answered, 0, sizeof answered);
	memset(reset, 0, sizeof reset);
	out = ended = bad_answers = 0;
	open_both("cut=501");
	weft_channel_handle(both.far_channel, on_request, NULL);
	moving_connect(&both);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			while (number < REQUESTS && out < WINDOW &&
			       weft_request(both.sender, &number, sizeof number, WEFT_NEVER, on_reply,
					    (void *)(uintptr_t)number, NULL) == 0) {
				number++;
				out++;
			}
			moving_turn(&both);
		},
		ended == REQUESTS));
	CU_ASSERT_EQUAL(bad_answers, 0);
	CU_ASSERT_EQUAL(both.lost, 0);
	CU_ASSERT_TRUE(both.on_udp > 0);
	for (unsigned int i = 0; i < REQUESTS; i++) {
		CU_ASSERT_TRUE(asked[i] == 1 && answered[i] + reset[i] == 1);
		resets += reset[i];
	}
	CU_ASSERT_TRUE(resets <= WINDOW * (both.on_udp + both.on_first));
	moving_close(&both);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(messages_arrive_once_and_in_order_though_the_path_breaks),
		SUITE_CASE(a_link_goes_back_to_the_better_way),
		SUITE_CASE(a_link_breaks_wherever_it_may),
		SUITE_CASE(without_another_way_a_link_ends_with_its_path),
		SUITE_CASE(what_a_closed_sender_has_sent_arrives),
		SUITE_CASE(both_directions_go_on),
		SUITE_CASE(what_is_kept_stays_readable_and_who_asked_is_told),
		SUITE_CASE(who_comes_again_as_another_is_not_mistaken_for_the_first),
		SUITE_CASE(requests_end_once_with_an_answer_or_a_reset),
	};

	return suite_main("move", cases, SUITE_COUNT(cases), argc, argv);
}
