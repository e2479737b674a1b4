/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Round trips over this machine's own network, which are shorter than the turns between two looks of a worker at its clock.
 */
#include "path/path_private.h"
#include "path/transmit/control_frames.h"
#include "side.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <time.h>

#define TRIPS 2000u
#define PAUSE_NS UINT64_C(20000000)

static struct side near, far;

static void look(struct side_end *end, const struct weft_rx_frame *frame)
{
	(void)end, (void)frame;
}

static struct weft__path *meet(void)
{
	side_driver = weft__path_driver_over(weft_net_driver_find("udp"), NULL);
	side_open(&near, "near", 1, 0);
	side_open(&far, "far", 1, 0);
	side_join(&near.ends[0], &far.ends[0]);
	near.ends[0].on_frame = far.ends[0].on_frame = look;
	return weft__path_of(near.ends[0].path);
}

static void part(void)
{
	side_close(&near);
	side_close(&far);
}

static void each_takes_some_time(void)
{
	struct weft__path *path = meet();

	for (unsigned int i = 0; i < TRIPS; i++) {
		uint64_t number = path->recovery.next_number;

		weft__path_request_ack(path);
		CU_ASSERT_TRUE_FATAL(
			SIDES_UNTIL(path->recovery.next_number > number && !path->recovery.packets_in_flight));
	}
	CU_ASSERT_TRUE(path->recovery.min_rtt_ns > 0);
	part();
}

/* Its worker does nothing meanwhile, not even look at its clock. */
static void pause_near(void)
{
	nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
}

/* Far answers, and near gets that after a pause. */
static void ask_and_pause(struct weft__path *path)
{
	const struct weft__path_port *there = weft__port_of(far.ends[0].port);
	struct weft_port *here = near.ends[0].port;
	uint64_t heard;
	struct weft_rx_frame frame;

	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(!path->recovery.packets_in_flight));
	heard = there->path_stats.rx_packets;
	weft__path_request_ack(path);
	here->flush(here);
	CU_ASSERT_TRUE_FATAL(
		PATIENCE_UNTIL(weft_worker_poll(far.ends[0].worker), there->path_stats.rx_packets > heard));
	pause_near();
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(here->rx(here, &frame, 1), !path->recovery.packets_in_flight));
}

static void a_pause_is_known_when_the_answer_is_read(void)
{
	struct weft__path *path = meet();

	ask_and_pause(path);
	CU_ASSERT_TRUE(path->recovery.unseen_ns >= PAUSE_NS);
	part();
}

static void what_is_sent_after_a_pause_is_not_older(void)
{
	struct weft__path *path = meet();
	struct weft_port *here = near.ends[0].port;
	uint64_t now_ns;

	ask_and_pause(path);
	here->flush(here);
	pause_near();
	now_ns = weft_clock_now(weft_worker_clock(near.ends[0].worker));
	weft__path_request_ack(path);
	here->flush(here);
	CU_ASSERT_TRUE(path->recovery.last_eliciting_ns >= now_ns);
	part();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_takes_some_time),
		SUITE_CASE(a_pause_is_known_when_the_answer_is_read),
		SUITE_CASE(what_is_sent_after_a_pause_is_not_older),
	};

	return suite_main("path round trips", cases, SUITE_COUNT(cases), argc, argv);
}
