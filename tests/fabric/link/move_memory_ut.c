/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a link keeps for the time when its path breaks: until when, how much of it, and what it takes to send it again.
 */
#include "moving.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/errors.h>

static struct moving both;

#define LOANS 600u
static struct weft_loan *shared[LOANS];
static unsigned int homes;

/* The buffer is free: it is written, as an application would. */
static void on_home(struct weft_op *op, int status, void *user)
{
	struct weft_loan *loan = shared[(uintptr_t)user];

	(void)op;
	CU_ASSERT_EQUAL(status, 0);
	memset(weft_loan_data(loan), 0xee, weft_loan_len(loan));
	weft_loan_release(loan);
	homes++;
}

static bool lend_one(uint32_t number)
{
	struct weft_send_opts how = WEFT_SEND_OPTS_INIT;
	struct weft_loan *loan;
	int rc;

	if (weft_loan_get(both.near_worker, moving_length_of(number), &loan) < 0)
		return false;
	moving_fill(weft_loan_data(loan), number);
	weft_loan_share(loan);
	shared[number] = loan;
	how.completion = WEFT_SENT;
	how.done = on_home;
	how.user = (void *)(uintptr_t)number;
	rc = weft_send_loan(both.sender, loan, &how);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	if (rc < 0)
		weft_loan_release(loan);
	return rc == 0;
}

static void a_buffer_is_not_said_to_be_free_before_it_has_arrived(void)
{
	uint32_t number = 0;

	homes = 0;
	moving_init(&both);
	moving_begin(&both, "cut=250");
	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			while (number < LOANS && lend_one(number))
				number++;
			moving_turn(&both);
		},
		number == LOANS));
	moving_expect(&both, LOANS);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, homes == LOANS));
	CU_ASSERT_TRUE(both.on_udp > 0);
	moving_close(&both);
}

static void a_window_larger_than_all_memory_starves_nobody(void)
{
	moving_init(&both);
	both.opts.memory_max_bytes = (size_t)16 << 20;
	both.channel_opts.window_bytes = (size_t)1 << 30;
	both.channel_opts.window_messages = 1 << 20;
	moving_begin(&both, "cut=20000");
	moving_send_more(&both, 0, 20000);
	moving_expect(&both, 20000);
	moving_close(&both);
}

static uint64_t buffers_out(void)
{
	struct weft_node_stats stats;

	weft_node_describe(both.near_node, &stats);
	return stats.buffers_out;
}

static void on_copied(struct weft_op *op, int status, void *user)
{
	(void)op;
	(void)user;
	CU_ASSERT_EQUAL(status, 0);
}

static void nothing_stays_kept_when_a_sender_falls_silent(void)
{
	uint64_t before;

	moving_init(&both);
	moving_begin(&both, NULL);
	before = buffers_out();
	moving_send_more(&both, 0, 20);
	moving_expect(&both, 20);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, buffers_out() <= before));
	moving_close(&both);
}

/* It is copied in pieces, and goes out at the end of a turn: that of it is asked, too, though nothing comes after it. */
static void what_had_to_wait_for_its_turn_is_not_kept_for_ever(void)
{
	static unsigned char bytes[MOVING_MAX_BYTES];
	const struct iovec all = {bytes, sizeof bytes};
	struct weft_send_opts how = WEFT_SEND_OPTS_INIT;
	uint64_t before;

	moving_init(&both);
	moving_begin(&both, NULL);
	before = buffers_out();
	for (uint32_t number = 0; number < 63; number++) /* the next one is so long */
		moving_send_more(&both, number, 1);
	moving_expect(&both, 63);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, buffers_out() <= before));
	moving_fill(bytes, 63);
	how.done = on_copied;
	CU_ASSERT_EQUAL(weft_sendv(both.sender, &all, 1, &how), 0);
	moving_expect(&both, 64);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, buffers_out() <= before));
	moving_close(&both);
}

/* A peer that stands still, and has room for whatever comes. */
static void what_one_lane_keeps_is_a_small_part_of_all_memory(void)
{
	static const size_t memory_bytes = (size_t)64 << 20;
	uint64_t sent_bytes = 0;
	uint32_t number = 0;

	moving_init(&both);
	both.opts.memory_max_bytes = memory_bytes;
	both.channel_opts.window_bytes = (size_t)1 << 30;
	both.channel_opts.window_messages = 1 << 20;
	moving_begin(&both, NULL);
	for (unsigned int refused = 0; refused < 100000;) {
		bool taken = moving_send_one(&both, 63);

		sent_bytes += taken ? MOVING_MAX_BYTES : 0;
		number += taken;
		refused = taken ? 0 : refused + 1;
		weft_worker_poll(both.near_worker);
	}
	CU_ASSERT_TRUE(sent_bytes > MOVING_MAX_BYTES);
	CU_ASSERT_TRUE(sent_bytes < memory_bytes / 16 + 2 * MOVING_MAX_BYTES);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.arrived == number));
	moving_close(&both);
}

/* ---- all memory is taken ---- */

#define TAKEN 2000u
static struct weft_loan *taken[TAKEN];
static unsigned int taken_count;

/* An application that fills each buffer that it gets, and waits with them for what it has sent before. */
static void take_all(void)
{
	static const size_t lengths[] = {1 << 20, 1 << 16, 1 << 14, 1 << 11, 1};

	for (unsigned int i = 0; i < sizeof lengths / sizeof *lengths; i++)
		while (taken_count < TAKEN && weft_loan_get(both.near_worker, lengths[i], &taken[taken_count]) == 0)
			taken_count++;
}

/* Small messages that went by udp in one piece; shared memory takes them as loans only. */
static void sending_again_takes_no_memory(void)
{
	uint64_t end_ns;

	taken_count = 0;
	moving_init(&both);
	both.opts.stall_timeout_ns = UINT64_C(3000000000);
	both.opts.memory_max_bytes = (size_t)16 << 20;
	both.channel_opts.window_bytes = (size_t)1 << 30;
	both.channel_opts.window_messages = 1 << 20;
	moving_begin(&both, "cut=40");
	moving_send_more(&both, 0, 60);
	moving_expect(&both, 60);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.on_udp >= 2));
	/* Far stands still until near gives up this path, too. */
	both.broken = 0;
	for (uint32_t number = 60; number < 80;)
		number += moving_send_one(&both, number);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((weft_worker_poll(both.near_worker), take_all()), both.broken));
	CU_ASSERT_TRUE(taken_count < TAKEN);
	/* And until the next one stands, so that far hears of that before it reads what came by this one. */
	end_ns = weft_clock_now(weft_clock_real()) + 200000000;
	PATIENCE_UNTIL(weft_worker_poll(both.near_worker), weft_clock_now(weft_clock_real()) > end_ns);
	moving_expect(&both, 80);
	while (taken_count)
		weft_loan_release(taken[--taken_count]);
	moving_close(&both);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_buffer_is_not_said_to_be_free_before_it_has_arrived),
		SUITE_CASE(a_window_larger_than_all_memory_starves_nobody),
		SUITE_CASE(nothing_stays_kept_when_a_sender_falls_silent),
		SUITE_CASE(what_had_to_wait_for_its_turn_is_not_kept_for_ever),
		SUITE_CASE(what_one_lane_keeps_is_a_small_part_of_all_memory),
		SUITE_CASE(sending_again_takes_no_memory),
	};

	return suite_main("move memory", cases, SUITE_COUNT(cases), argc, argv);
}
