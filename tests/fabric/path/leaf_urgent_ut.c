/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Urgent messages of a leaf beside its own bulk, where its member is the bottleneck: how many bytes arrive before them. One thread
 * gives the turns, the clock is virtual, and no congestion control helps.
 */
#include "path/path_private.h"
#include "side.h"
#include "suite.h"
#include "with_members.h"

#include <CUnit/Basic.h>
#include <stdio.h>

#define PIECE_BYTES 8192u /* one packet */
#define ROUNDS 20u
#define LEAF_TURNS 20u /* to one of the member */
#define STEP_NS 1000u
/* What the line holds at the most. As much again may follow an urgent message in the same turn of the member. */
#define LINE_BYTES (WEFT__TURN_LOW_LATENCY_BYTES + 2 * PIECE_BYTES)
#define URGENT 2u /* meta; that of bulk says by which path it goes */

static struct side near, far;
static struct side_end *const here = &near.ends[0], *const there = &far.ends[0];
static struct hub *const hub = &with_members_hubs[0];
static struct weft_buf *piece;
static unsigned int bulk_paths;
static uint64_t came_bytes[URGENT + 1];

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	came_bytes[frame->meta] += frame->loan_data ? frame->loan_len_bytes : frame->len_bytes;
	if (frame->loan_data)
		end->port->release(frame->path, frame->loan_id);
}

static bool lend(unsigned int path, enum weft_class class_, uint64_t meta)
{
	struct weft_tx_frame frame = {.meta = meta, .loan = piece, .loan_len_bytes = PIECE_BYTES};

	return here->port->tx(here->paths[path], class_, &frame, 1, 0, NULL) == 1;
}

/* The member has one turn; then the leaf sends all that it may, and its peer takes all that has come. */
static void turn(void)
{
	hub_turn(hub);
	for (unsigned int i = 0; i < LEAF_TURNS; i++) {
		weft_clock_virtual_set(side_clock, weft_clock_now(side_clock) + STEP_NS);
		sides_turn();
		for (unsigned int path = 0; path < bulk_paths; path++)
			while (lend(path, WEFT_CLASS_NORMAL, path))
				;
	}
}

/* Three paths, so many of them with bulk. */
static void open_all(unsigned int with_bulk)
{
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1000000000, &side_clock), 0);
	side_congestion = "none";
	side_driver = weft__path_driver_over(with_members(), NULL);
	side_open(&near, "near", 1, 0);
	side_driver = weft__path_driver_over(weft_net_driver_find("udp"), NULL);
	side_open(&far, "far", 1, 0);
	side_grow(there, 16 << 20);
	here->on_frame = there->on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(here->pool, PIECE_BYTES, &piece), 0);
	hub_rest(hub);
	came_bytes[0] = came_bytes[1] = bulk_paths = 0;
	for (unsigned int i = 0; i < 3; i++) {
		CU_ASSERT_EQUAL_FATAL(side_connect(here, far.name, 0, here), 0);
		CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(), here->ups > i && there->ups > i));
	}
	bulk_paths = with_bulk;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(), came_bytes[0] + came_bytes[1] > 8 << 20));
}

static void close_all(void)
{
	hub_go_on(hub);
	weft_buf_put(piece);
	side_close(&near);
	side_close(&far);
	weft_clock_virtual_close(&side_clock);
}

static uint64_t passed_bytes(void)
{
	struct weft_switch_leaf told = {.tx_bytes = 0};
	unsigned int at = 0;

	CU_ASSERT_TRUE(weft_switch_leaf_next(hub->sw, &at, &told));
	return told.tx_bytes;
}

/* The most that the member passes on from when an urgent message is sent to the end of the turn in which that arrives. */
static uint64_t ahead_of(unsigned int count, unsigned int path, bool large)
{
	static const char small[64];
	uint64_t most_bytes = 0;

	while (count--) {
		uint64_t bytes = passed_bytes();

		came_bytes[URGENT] = 0;
		CU_ASSERT_EQUAL(here->port->send(here->paths[path], WEFT_CLASS_EXPRESS, URGENT, small, sizeof small, 0),
				0);
		CU_ASSERT_TRUE_FATAL(!large || lend(path, WEFT_CLASS_EXPRESS, URGENT));
		CU_ASSERT_TRUE_FATAL(
			PATIENCE_UNTIL(turn(), came_bytes[URGENT] == sizeof small + (large ? PIECE_BYTES : 0)));
		bytes = passed_bytes() - bytes;
		most_bytes = bytes > most_bytes ? bytes : most_bytes;
	}
	printf("%llu KiB ", (unsigned long long)most_bytes >> 10);
	return most_bytes;
}

static void they_wait_for_one_turn_of_bulk(void)
{
	open_all(1);
	CU_ASSERT_TRUE(ahead_of(1, 0, false) <=
		       WEFT__TURN_BYTES + 2 * LINE_BYTES); /* nobody knew that any would come */
	for (unsigned int path = 0; path < 2; path++)
		CU_ASSERT_TRUE(ahead_of(ROUNDS, path, false) <= 2 * LINE_BYTES);
	/* Large ones are announced and granted first, and wait until their path has its turn. */
	for (unsigned int path = 0; path < 2; path++)
		CU_ASSERT_TRUE(ahead_of(ROUNDS, path, true) <= 8 * LINE_BYTES);
	close_all();
}

/* Urgent messages go by a third one: bulk of their own path would yield to them. */
static void paths_take_turns_at_the_line(void)
{
	open_all(2);
	(void)ahead_of(1, 2, false);
	came_bytes[0] = came_bytes[1] = 0;
	CU_ASSERT_TRUE(ahead_of(5 * ROUNDS, 2, false) <= 2 * LINE_BYTES);
	CU_ASSERT_TRUE(came_bytes[0] > came_bytes[1] / 2 && came_bytes[1] > came_bytes[0] / 2);
	close_all();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(they_wait_for_one_turn_of_bulk),
		SUITE_CASE(paths_take_turns_at_the_line),
	};

	return suite_main("urgent messages of a leaf", cases, SUITE_COUNT(cases), argc, argv);
}
