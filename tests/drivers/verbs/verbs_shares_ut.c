/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a port has for all of its paths cannot be used up by some. Run in a guest with RDMA devices.
 */
#include "conformance/side.h"
#include "suite.h"
#include "verbs/verbs.h"

#include <CUnit/Basic.h>

#define LOAN_BYTES 65536u
#define KEPT 1u /* meta of loans that their reader does not give back */

extern const struct weft_driver_module weft_driver_module;

static struct side near, far;
static struct side_end *const here = &near.ends[0], *const there = &far.ends[0];

static void take_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	end->got++;
	if (frame->loan_data && frame->meta != KEPT)
		frame->path->port->release(frame->path, frame->loan_id);
}

/* A path from there to here, beside those that come later. */
static struct weft_path *open_both(void)
{
	side_open(&near, "near", 1, LOAN_BYTES);
	side_open(&far, "far", 1, 0);
	here->on_frame = there->on_frame = take_frame;
	side_join(there, here);
	return there->path;
}

static void close_both(void)
{
	side_close(&far);
	side_close(&near);
}

static void lend(struct weft_path *path, uint64_t meta)
{
	struct weft_tx_frame frame = {.meta = meta, .loan_len_bytes = LOAN_BYTES, .cookie = 1};

	while (weft_pool_get(there->pool, LOAN_BYTES, &frame.loan) < 0)
		side_grow(there, (size_t)16 << 20);
	CU_ASSERT_TRUE_FATAL(side_lend(path, &frame));
	weft_buf_put(frame.loan);
}

/* Sends what its peer lets it. */
static bool fill(struct weft_path *path, unsigned int flags)
{
	while (there->port->send(path, WEFT_CLASS_NORMAL, 0, "x", 1, flags) == 0)
		;
	there->port->flush(there->port);
	return !weft__verbs_path_of(path)->window;
}

/* The reader keeps all that it may have of this path's memory, so that another loan waits, and all that is sent behind it. */
static void get_stuck(unsigned int flags)
{
	uint64_t got = here->got;

	side_join(there, here);
	lend(there->path, KEPT);
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->got == got + 1));
	lend(there->path, KEPT);
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(fill(there->path, flags)));
	CU_ASSERT_EQUAL(here->got, got + 1);
}

static void check_goes_on(struct weft_path *path)
{
	uint64_t got = here->got;

	lend(path, 0);
	CU_ASSERT_EQUAL(there->port->send(path, WEFT_CLASS_NORMAL, 0, "x", 1, 0), 0);
	CU_ASSERT_TRUE(SIDES_UNTIL(here->got == got + 2));
	CU_ASSERT_EQUAL(here->downs + there->downs, 0);
}

static void small_messages_that_wait_leave_places_for_others(void)
{
	struct weft_path *other = open_both();

	get_stuck(WEFT_TX_MORE); /* as many as packets can hold */
	check_goes_on(other);
	close_both();
}

static void packets_that_wait_leave_receives_for_others(void)
{
	struct weft_path *other = open_both();

	for (unsigned int i = 0; i < VERBS_RX_SLOTS / VERBS_WINDOW; i++)
		get_stuck(0);
	check_goes_on(other);
	close_both();
}

/* A path to somebody whose device does not answer, and never will. */
static void send_in_vain(void)
{
	static const char bytes[1000];
	/* Not RESET: while a packet comes in, that ruins the software device of Linux 6.1 until the next boot. */
	struct ibv_qp_attr attr = {.qp_state = IBV_QPS_ERR};

	side_join(there, here);
	CU_ASSERT_EQUAL_FATAL(ibv_modify_qp(weft__verbs_path_of(here->path)->qp, &attr, IBV_QP_STATE), 0);
	while (there->port->send(there->path, WEFT_CLASS_NORMAL, 0, bytes, sizeof bytes, 0) == 0)
		;
}

static void peers_that_take_nothing_leave_packets_for_others(void)
{
	static const char bytes[1000];
	struct weft_path *other = open_both();

	for (unsigned int i = 0; i < VERBS_TX_SLOTS / VERBS_WINDOW; i++)
		send_in_vain();
	CU_ASSERT_EQUAL(there->port->send(other, WEFT_CLASS_NORMAL, 0, bytes, sizeof bytes, 0), 0);
	close_both();
}

/* Each request under way may end with a completion, all of them at once. */
static void there_is_room_for_all_completions(void)
{
	static const char bytes[1000];
	struct weft_path *other = open_both();
	struct verbs_port *port = weft__verbs_port_of(there->port);

	port->completions = VERBS_WINDOW;
	for (unsigned int i = 0; i < 3; i++)
		send_in_vain();
	CU_ASSERT_TRUE(port->completions > 0);
	CU_ASSERT_EQUAL(there->port->send(other, WEFT_CLASS_NORMAL, 0, bytes, sizeof bytes, 0), 0);
	CU_ASSERT_TRUE(SIDES_UNTIL(here->got == 1));
	close_both();
}

/* Receives are promised to each, whether it ever goes on or not: the layer above may refuse it for that. */
static void who_asks_is_told_how_many_its_host_has(void)
{
	open_both();
	CU_ASSERT_EQUAL(near.asker.machine_paths, 0);
	for (uint32_t count = 1; count < 4; count++) {
		side_join(there, here);
		CU_ASSERT_EQUAL(near.asker.machine_paths, count);
	}
	close_both();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(small_messages_that_wait_leave_places_for_others),
		SUITE_CASE(packets_that_wait_leave_receives_for_others),
		SUITE_CASE(peers_that_take_nothing_leave_packets_for_others),
		SUITE_CASE(there_is_room_for_all_completions),
		SUITE_CASE(who_asks_is_told_how_many_its_host_has),
	};

	side_driver = weft_driver_module.driver;
	return suite_main("shares of a port over RDMA", cases, SUITE_COUNT(cases), argc, argv);
}
