/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who waits for whom: small messages by the ten thousand, more than any receiver holds, behind one that does not come. None of
 * them may keep out what all the others wait for.
 */
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MS UINT64_C(1000000)
#define EARLY 80u
#define META(number) ((uint64_t)(number) << 6)
#define URGENT_META 2u
#define LONG_BYTES (1u << 20)

struct flow {
	uint64_t count, sent, got, wrong;
	unsigned int stream, urgent, large;
	struct weft_rx_frame kept[2]; /* the first large ones: with them the quota is used up */
};
static struct flow to_near, to_far;

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	struct flow *flow = end->side == &world.near ? &to_near : &to_far;

	if (frame->meta == URGENT_META)
		flow->urgent++;
	else if (!frame->loan_data)
		flow->wrong += frame->meta != (META(flow->got++) | flow->stream);
	else if (flow->large++ < 2)
		flow->kept[flow->large - 1] = *frame;
	else
		frame->path->port->release(frame->path, frame->loan_id);
}

static void let_go(const struct flow *flow)
{
	for (unsigned int i = 0; i < 2; i++)
		flow->kept[i].path->port->release(flow->kept[i].path, flow->kept[i].loan_id);
}

static void meet(uint64_t seed, double loss, uint64_t count)
{
	char from[WEFT_DEVICE_ADDRESS_MAX], to[WEFT_DEVICE_ADDRESS_MAX];
	struct weft_sim_opts opts;

	to_near = to_far = (struct flow){.count = count};
	world_open(seed, LONG_BYTES);
	world.near.ends[0].on_frame = world.far.ends[0].on_frame = on_frame;
	side_grow(&world.near.ends[0], 8 << 20);
	side_grow(&world.far.ends[0], 8 << 20);
	CU_ASSERT_EQUAL_FATAL(side_connect(&world.near.ends[0], world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, world.near.ends[0].path && world.far.ends[0].path));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.loss = loss;
	CU_ASSERT_EQUAL_FATAL(weft_sim_set_link(world.net.sim, side_address(world.near.name, from),
						side_address(world.far.name, to), &opts.link),
			      0);
}

static void send_large(struct side_end *end)
{
	struct weft_tx_frame frame = {.loan_len_bytes = LONG_BYTES};

	CU_ASSERT_EQUAL_FATAL(weft_pool_get(end->pool, LONG_BYTES, &frame.loan), 0);
	CU_ASSERT_EQUAL_FATAL(end->port->tx(end->path, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL), 1);
	weft_buf_put(frame.loan);
}

/* As many as are taken. */
static void send_small(struct side_end *end, struct flow *flow)
{
	while (flow->sent < flow->count && end->port->send(end->path, WEFT_CLASS_NORMAL,
							   META(flow->sent) | flow->stream, NULL, 0, WEFT_TX_MORE) == 0)
		flow->sent++;
}

static bool comes_through(struct side_end *end, struct flow *flow)
{
	send_small(end, flow);
	return flow->got == flow->count;
}

/* Many in a packet, all of them one ahead of their turn. */
static void say_early(struct stranger *stranger, struct stranger_path *path, uint32_t first)
{
	_Alignas(8) unsigned char frames[EARLY * WEFT__MESSAGE_HEADER] = {0};

	for (uint32_t i = 0; i < EARLY; i++)
		weft__message_write(frames + i * WEFT__MESSAGE_HEADER, WEFT_CLASS_NORMAL, 0, first + i, 0, 0);
	stranger_say(stranger, path, frames, sizeof frames);
}

static void one_that_is_lost_again_and_again_is_not_left_behind_those_that_wait_for_it(void)
{
	for (uint64_t seed = 1; seed <= 10; seed++) {
		meet(seed, 0.3, 100000);
		CU_ASSERT_TRUE(WORLD_WITHIN(10000 * MS, comes_through(&world.near.ends[0], &to_far)));
		CU_ASSERT_EQUAL(to_far.wrong, 0);
		world_close();
	}
}

static bool both_come_through(void)
{
	bool one = comes_through(&world.near.ends[0], &to_far);

	return comes_through(&world.far.ends[0], &to_near) && one;
}

/* Each has more to say than the other holds, behind a large one that is not granted before there is room for it. By then no parcel
 * is left for messages. */
static void two_that_are_full_still_grant_each_other_what_they_wait_for(void)
{
	struct side_end *near = &world.near.ends[0], *far = &world.far.ends[0];

	meet(1, 0, 400000); /* more than there are parcels for */
	for (unsigned int i = 0; i < 3; i++) {
		send_large(near);
		send_large(far);
	}
	CU_ASSERT_FALSE(WORLD_WITHIN(100 * MS, both_come_through()));
	CU_ASSERT_TRUE(to_far.sent < to_far.count && to_near.sent < to_near.count);
	CU_ASSERT_TRUE_FATAL(to_near.large == 2 && to_far.large == 2);
	let_go(&to_near);
	let_go(&to_far);
	CU_ASSERT_TRUE(WORLD_WITHIN(2000 * MS, both_come_through()));
	world_close();
}

/* The quota is used up: the third waits, on stream 0. */
static void leave_one_waiting(uint64_t count)
{
	meet(1, 0, count);
	for (unsigned int i = 0; i < 3; i++)
		send_large(&world.near.ends[0]);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, to_far.large == 2));
}

static void a_large_one_that_waits_does_not_stop_other_streams(void)
{
	leave_one_waiting(100000);
	to_far.stream = 1;
	CU_ASSERT_TRUE(WORLD_WITHIN(2000 * MS, comes_through(&world.near.ends[0], &to_far)));
	CU_ASSERT_EQUAL(to_far.wrong, 0);
	CU_ASSERT_EQUAL(to_far.large, 2);
	let_go(&to_far);
	CU_ASSERT_TRUE(WORLD_WITHIN(100 * MS, to_far.large == 3));
	world_close();
}

static void what_is_urgent_does_not_wait_for_those_behind_a_large_one(void)
{
	struct side_end *near = &world.near.ends[0];

	leave_one_waiting(60000); /* fewer than there are parcels for */
	CU_ASSERT_FALSE(WORLD_WITHIN(100 * MS, comes_through(near, &to_far)));
	CU_ASSERT_EQUAL(to_far.sent, to_far.count);
	CU_ASSERT_EQUAL(near->port->send(near->path, WEFT_CLASS_EXPRESS, URGENT_META, NULL, 0, 0), 0);
	CU_ASSERT_TRUE(WORLD_WITHIN(10 * MS, to_far.urgent == 1));
	CU_ASSERT_EQUAL(to_far.got, 0);
	let_go(&to_far);
	CU_ASSERT_TRUE(WORLD_WITHIN(2000 * MS, comes_through(near, &to_far)));
	world_close();
}

/* Strangers have taken so many of its places that it holds less than its peer may send. */
static void what_a_full_receiver_refuses_does_not_keep_out_what_it_waits_for(void)
{
	meet(3, 0.1, 100000);
	for (unsigned int i = 0; i < 4; i++) {
		char name[16];
		struct stranger *stranger;
		struct stranger_path *path;

		snprintf(name, sizeof name, "stranger-%u", i);
		stranger = stranger_open(name);
		path = stranger_join(stranger);
		CU_ASSERT_PTR_NOT_NULL_FATAL(path);
		for (uint32_t number = 1; number < WEFT__PATH_HELD; number += EARLY) {
			say_early(stranger, path, number);
			if (number % (20 * EARLY) == 1)
				world_pass(MS / 10);
		}
	}
	CU_ASSERT_TRUE(weft__port_of(world.far.ends[0].port)->shares.used[WEFT__TABLE_HELD] > WEFT__PORT_HELD * 3 / 4);
	CU_ASSERT_TRUE(WORLD_WITHIN(20000 * MS, comes_through(&world.near.ends[0], &to_far)));
	world_close();
}

static unsigned int refreshes;

static void count_refresh(struct weft_net_route *route)
{
	(void)route;
	refreshes++;
}

static void a_route_is_refreshed_if_only_the_peers_packets_arrive(void)
{
	struct side_end *near = &world.near.ends[0], *far = &world.far.ends[0];
	const struct weft_net_driver *sim;
	struct weft_net_driver counting;
	struct weft_net_port *net;

	meet(1, 1.0, 0);
	net = weft__port_of(near->port)->net;
	sim = net->driver;
	counting = *sim;
	counting.route_refresh = count_refresh;
	net->driver = &counting;
	CU_ASSERT_EQUAL(near->port->send(near->path, WEFT_CLASS_NORMAL, META(0), NULL, 0, 0), 0);
	for (unsigned int i = 0; i < 60; i++) {
		(void)far->port->send(far->path, WEFT_CLASS_NORMAL, META(i), NULL, 0, 0);
		world_pass(5 * MS);
	}
	CU_ASSERT_TRUE(to_near.got > 0 && !to_far.got);
	CU_ASSERT_TRUE(refreshes >= 1 && refreshes <= 3);
	net->driver = sim;
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(one_that_is_lost_again_and_again_is_not_left_behind_those_that_wait_for_it),
		SUITE_CASE(two_that_are_full_still_grant_each_other_what_they_wait_for),
		SUITE_CASE(a_large_one_that_waits_does_not_stop_other_streams),
		SUITE_CASE(what_is_urgent_does_not_wait_for_those_behind_a_large_one),
		SUITE_CASE(what_a_full_receiver_refuses_does_not_keep_out_what_it_waits_for),
		SUITE_CASE(a_route_is_refreshed_if_only_the_peers_packets_arrive),
	};

	return suite_main("path stalls", cases, SUITE_COUNT(cases), argc, argv);
}
