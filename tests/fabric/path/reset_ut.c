/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stateless resets: who sends one, how often, and which ones end a path.
 */
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MS UINT64_C(1000000)

static void ignore(struct side_end *end, const struct weft_rx_frame *frame)
{
	(void)frame;
	end->got++;
}

static void begin(void)
{
	world_open(suite_seed(), 0);
	world.near.ends[0].on_frame = world.far.ends[0].on_frame = ignore;
}

static void connect_near_to_far(void)
{
	CU_ASSERT_EQUAL_FATAL(side_connect(&world.near.ends[0], world.far.name, 0, &world.near), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, world.near.ends[0].path && world.far.ends[0].path));
	world_pass(10 * MS);
}

static void send_one(struct side_end *end)
{
	CU_ASSERT_EQUAL(end->port->send(end->path, WEFT_CLASS_NORMAL, 1, "x", 1, 0), 0);
}

/* far gives near up while nothing passes; near stands still, and does not notice. */
static void time_near_out(void)
{
	char near[WEFT_DEVICE_ADDRESS_MAX], far[WEFT_DEVICE_ADDRESS_MAX];

	side_address(world.near.name, near);
	side_address(world.far.name, far);
	world.near.stopped = true;
	CU_ASSERT_EQUAL(weft_sim_cut(world.net.sim, far, near, true), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(10000 * MS, world.far.ends[0].downs));
	CU_ASSERT_EQUAL(weft_sim_cut(world.net.sim, far, near, false), 0);
	world.near.stopped = false;
}

static void expect_reset_of_near(void)
{
	send_one(&world.near.ends[0]);
	CU_ASSERT_TRUE(WORLD_WITHIN(MS / 4, world.near.ends[0].downs));
	CU_ASSERT_EQUAL(world.near.ends[0].reason, WEFT_DOWN_BROKEN);
	CU_ASSERT_EQUAL(world.far.ends[0].got, 0);
}

static void a_sender_that_was_timed_out_learns_it_within_a_round_trip(void)
{
	begin();
	connect_near_to_far();
	time_near_out();
	expect_reset_of_near();
	world_close();
}

static void also_while_the_receiver_still_holds_the_ended_path(void)
{
	begin();
	world.far.ends[0].keep_down = true;
	connect_near_to_far();
	time_near_out();
	expect_reset_of_near();
	world_close();
}

static void disconnect_owing_control(struct side_end *end)
{
	struct weft_tx_frame frame = {.meta = 1};
	struct weft_path *path = end->path;

	CU_ASSERT_EQUAL(end->port->tx(path, WEFT_CLASS_NORMAL, &frame, 1, WEFT_TX_CONTROL, NULL), 1);
	end->path = NULL;
	end->port->driver->disconnect(path);
}

static void a_path_that_is_closing_does_not_acknowledge_what_it_drops(void)
{
	struct side_end *near = &world.near.ends[0];

	begin();
	near->keep_down = true;
	connect_near_to_far();
	disconnect_owing_control(&world.far.ends[0]);
	send_one(near);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, near->downs));
	CU_ASSERT_EQUAL(world.far.ends[0].got, 0);
	CU_ASSERT_TRUE(near->port->driver->unacked_bytes(near->path) > 0);
	world_close();
}

static bool is_closing(const struct side_end *end)
{
	return !weft_list_empty(&weft__port_of(end->port)->lifecycle.closing);
}

static void two_ends_that_close_at_once_do_not_wait_for_each_other(void)
{
	begin();
	connect_near_to_far();
	disconnect_owing_control(&world.far.ends[0]);
	disconnect_owing_control(&world.near.ends[0]);
	CU_ASSERT_TRUE(is_closing(&world.near.ends[0]));
	CU_ASSERT_TRUE(WORLD_WITHIN(100 * MS, !is_closing(&world.near.ends[0]) && !is_closing(&world.far.ends[0])));
	world_close();
}

static void resets_are_rate_limited_without_starving_other_paths(void)
{
	struct stranger_path busy = {.id = 0x1234567890, .steer = 1}, many = {.steer = 1};
	struct stranger *stranger;

	begin();
	stranger = stranger_open("stranger");
	for (unsigned int i = 0; i < 1000; i++)
		stranger_say_message(stranger, &busy, 0, 0, 8);
	world_pass(2 * MS);
	CU_ASSERT_EQUAL(stranger->resets, 1);
	for (many.id = 1; many.id <= 1000; many.id++)
		stranger_say_message(stranger, &many, 0, 0, 8);
	world_pass(2 * MS);
	CU_ASSERT_EQUAL(stranger->resets, WEFT__RESET_LIMITS);
	world_pass(10 * MS);
	stranger_say_message(stranger, &busy, 0, 0, 8);
	world_pass(MS);
	CU_ASSERT_EQUAL(stranger->resets, WEFT__RESET_LIMITS + 1);
	world_close();
}

/* A reset from the stranger, to far's port 0 or to its worker. */
static void say_reset(struct stranger *stranger, uint16_t steer, uint64_t id, uint64_t number)
{
	struct weft__packet_header head = {.steer = steer, .form = WEFT__FORM_RESET, .path = id, .number = number};
	unsigned char bytes[WEFT__PACKET_HEADER];
	struct weft_net_tx tx = {.route = stranger->to_door, .pieces = {{bytes, sizeof bytes, NULL}}, .piece_count = 1};

	weft__packet_header_write(&head, bytes);
	weft__checksum_write(&tx);
	CU_ASSERT_EQUAL(stranger->door->tx(stranger->door, &tx, 1), 1);
	world_pass(MS / 4);
}

static void only_the_answer_to_an_unacknowledged_packet_ends_a_path_and_none_is_answered(void)
{
	struct side_end *far = &world.far.ends[0];
	struct stranger *stranger;
	const struct weft__path *path;

	begin();
	stranger = stranger_open("stranger");
	CU_ASSERT_PTR_NOT_NULL_FATAL(stranger_join(stranger));
	world_pass(MS);
	path = weft__path_of(far->path);
	stranger->silent = true;
	send_one(far);
	say_reset(stranger, 0, path->peer_id + 1, path->recovery.next_number - 1);
	say_reset(stranger, 0, path->peer_id, path->recovery.largest_acked);
	say_reset(stranger, 0, path->peer_id, path->recovery.next_number + 1000);
	say_reset(stranger, 1, path->peer_id, path->recovery.next_number - 1);
	CU_ASSERT_EQUAL_FATAL(far->downs, 0);
	say_reset(stranger, 0, path->peer_id, path->recovery.next_number - 1);
	CU_ASSERT_EQUAL(far->downs, 1);
	CU_ASSERT_EQUAL(stranger->resets, 0);
	world_close();
}

static void a_packet_that_overtakes_the_handshake_is_not_reset(void)
{
	struct stranger_path early = {.steer = 1};
	struct weft_net_address nobody = {.len_bytes = 1, .bytes = "x"};
	struct weft__path_port *port;
	struct stranger *stranger;
	struct weft__path *path;

	begin();
	stranger = stranger_open("stranger");
	port = weft__port_of(world.far.ends[0].port);
	path = weft__path_new(port->device, port, &nobody);
	CU_ASSERT_PTR_NOT_NULL_FATAL(path);
	early.id = path->id;
	stranger_say_message(stranger, &early, 0, 0, 8);
	world_pass(MS);
	CU_ASSERT_EQUAL(stranger->resets, 0);
	weft__path_discard(path);
	stranger_say_message(stranger, &early, 0, 0, 8);
	world_pass(MS);
	CU_ASSERT_EQUAL(stranger->resets, 1);
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_sender_that_was_timed_out_learns_it_within_a_round_trip),
		SUITE_CASE(also_while_the_receiver_still_holds_the_ended_path),
		SUITE_CASE(a_path_that_is_closing_does_not_acknowledge_what_it_drops),
		SUITE_CASE(two_ends_that_close_at_once_do_not_wait_for_each_other),
		SUITE_CASE(resets_are_rate_limited_without_starving_other_paths),
		SUITE_CASE(only_the_answer_to_an_unacknowledged_packet_ends_a_path_and_none_is_answered),
		SUITE_CASE(a_packet_that_overtakes_the_handshake_is_not_reset),
	};

	return suite_main("resets", cases, SUITE_COUNT(cases), argc, argv);
}
