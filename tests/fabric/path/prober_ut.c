/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two probers on a virtual clock, with routes that drop, delay, duplicate and reorder. Whatever has happened, both ends must settle
 * on the direct route exactly if it works in both directions, and must never leave it for a route that does not answer.
 */
#include "path/migration/prober.h"

#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/random.h>

#define MS UINT64_C(1000000)
#define TIMEOUT_NS (5 * MS)
#define IN_FLIGHT 256u

struct flying {
	uint64_t at_ms; /* 0: the slot is free */
	unsigned int to;
	struct weft__path_probe probe;
};

struct world {
	struct weft_random random;
	struct weft__prober ends[2];
	struct flying flying[IN_FLIGHT];
	bool drops[2][2]; /* by is_direct and receiver */
	unsigned int loss_percent, direct_loss_percent, sent;
	uint64_t now_ms;
};

static unsigned int draw(struct world *world, unsigned int below)
{
	return (unsigned int)weft_random_below(&world->random, below);
}

static void send_to(struct world *world, unsigned int to, struct weft__path_probe probe)
{
	const struct weft__prober *from = &world->ends[!to];
	unsigned int copies = 1 + (draw(world, 100) < world->loss_percent);

	if (probe.is_direct && !(from->own_port && from->peer_port))
		return;
	world->sent++;
	if (world->drops[probe.is_direct][to] ||
	    draw(world, 100) < world->loss_percent + probe.is_direct * world->direct_loss_percent)
		return;
	for (unsigned int i = 0; i < IN_FLIGHT && copies; i++)
		if (!world->flying[i].at_ms) {
			world->flying[i] = (struct flying){world->now_ms + 1 + draw(world, 1 + world->loss_percent), to,
							   probe};
			copies--;
		}
}

static void follow(struct world *world, unsigned int end, bool has_new_round)
{
	for (int direct = 0; has_new_round && direct < 2; direct++)
		send_to(world, !end, weft__prober_probe(&world->ends[end], direct));
}

static void deliver(struct world *world, struct flying *slot)
{
	struct flying flying = *slot;
	struct weft__prober *end = &world->ends[flying.to];

	slot->at_ms = 0;
	follow(world, flying.to, weft__prober_receive(end, &flying.probe, world->now_ms * MS, TIMEOUT_NS));
	if (!flying.probe.is_reply)
		send_to(world, !flying.to,
			(struct weft__path_probe){.round = flying.probe.round,
						  .port = end->own_port,
						  .is_reply = true,
						  .is_direct = flying.probe.is_direct});
}

static bool is_lost(const struct world *world, unsigned int from)
{
	return world->drops[weft__prober_is_direct(&world->ends[from])][!from];
}

/* End 0 sends data and end 1 only ACKs, so only the first has probe timeouts. */
static void run(struct world *world, uint64_t span_ms)
{
	for (uint64_t end_ms = world->now_ms + span_ms; world->now_ms < end_ms;) {
		uint64_t now_ns = ++world->now_ms * MS;

		for (unsigned int i = 0; i < IN_FLIGHT; i++)
			if (world->flying[i].at_ms == world->now_ms)
				deliver(world, &world->flying[i]);
		if (world->now_ms % 20 == 0 && (is_lost(world, 0) || is_lost(world, 1)))
			follow(world, 0, weft__prober_on_timeout(&world->ends[0], now_ns, TIMEOUT_NS));
		for (unsigned int i = 0; i < 2; i++)
			follow(world, i, weft__prober_on_timer(&world->ends[i], now_ns));
	}
}

static void start(struct world *world, unsigned int end)
{
	follow(world, end,
	       weft__prober_start(&world->ends[end], (uint16_t)(62000 + end), world->now_ms * MS, TIMEOUT_NS));
}

static void init(struct world *world, uint64_t seed)
{
	*world = (struct world){0};
	weft_random_seed(&world->random, seed);
	weft__prober_init(&world->ends[0]);
	weft__prober_init(&world->ends[1]);
}

static unsigned int count_direct(const struct world *world)
{
	return weft__prober_is_direct(&world->ends[0]) + weft__prober_is_direct(&world->ends[1]);
}

static void open_direct(struct world *world)
{
	init(world, suite_seed());
	start(world, 0);
	start(world, 1);
	run(world, 4);
	CU_ASSERT_EQUAL_FATAL(count_direct(world), 2);
	run(world, 10);
}

static void both_ends_are_direct_after_two_round_trips_and_then_silent(void)
{
	struct world world;

	open_direct(&world);
	world.sent = 0;
	run(&world, 20000);
	CU_ASSERT_EQUAL(world.sent, 0);
}

static void probes_pause_until_the_second_end_has_a_socket(void)
{
	struct world world;

	init(&world, suite_seed());
	start(&world, 0);
	run(&world, 20000);
	CU_ASSERT_EQUAL(world.sent, 2);
	CU_ASSERT_EQUAL(count_direct(&world), 0);
	start(&world, 1);
	run(&world, 4);
	CU_ASSERT_EQUAL(count_direct(&world), 2);
}

static void a_peer_that_answers_on_neither_route_stays_direct(void)
{
	struct world world;

	open_direct(&world);
	world.drops[0][1] = world.drops[1][1] = true;
	run(&world, 20000);
	CU_ASSERT_EQUAL(count_direct(&world), 2);
}

static void a_cut_in_either_direction_moves_both_ends_well_within_the_peer_timeout(void)
{
	for (unsigned int to = 0; to < 2; to++) {
		struct world world;

		open_direct(&world);
		world.drops[1][to] = true;
		run(&world, 100);
		CU_ASSERT_EQUAL(count_direct(&world), 0);
		CU_ASSERT_FALSE(weft__prober_stays_blocked(&world.ends[0]));
		run(&world, 1000);
		CU_ASSERT_TRUE(weft__prober_stays_blocked(&world.ends[0]) &&
			       weft__prober_stays_blocked(&world.ends[1]));
	}
}

static void an_old_reply_does_not_open_a_blocked_route(void)
{
	struct weft__path_probe reply = {.port = 62001, .is_reply = true, .is_direct = true};
	struct world world;

	open_direct(&world);
	reply.round = world.ends[0].round;
	world.drops[1][0] = true;
	run(&world, 1000);
	weft__prober_receive(&world.ends[0], &reply, world.now_ms * MS, TIMEOUT_NS);
	reply.round = world.ends[0].round + 1;
	weft__prober_receive(&world.ends[0], &reply, world.now_ms * MS, TIMEOUT_NS);
	CU_ASSERT_EQUAL(count_direct(&world), 0);
}

static void a_direct_route_that_loses_much_is_left_and_stays_unused(void)
{
	unsigned int direct_steps = 0;
	struct world world;

	open_direct(&world);
	world.direct_loss_percent = 40;
	for (unsigned int step = 0; step < 1000; step++) {
		follow(&world, 0, weft__prober_on_timeout(&world.ends[0], world.now_ms * MS, TIMEOUT_NS));
		run(&world, 50);
		direct_steps += weft__prober_is_direct(&world.ends[0]);
	}
	CU_ASSERT_TRUE(direct_steps < 100);
}

static void any_history_settles_on_the_route_that_works(void)
{
	for (uint64_t first = suite_seed(), seed = first; seed < first + 200; seed++) {
		struct world world;

		init(&world, seed);
		for (unsigned int step = 0; step < 10; step++) {
			world.loss_percent = draw(&world, 40);
			for (unsigned int i = 0; i < 4; i++)
				world.drops[i / 2][i % 2] = draw(&world, 4) == 0;
			if (step < 2)
				start(&world, (step + seed) % 2);
			run(&world, draw(&world, 500));
		}
		world.loss_percent = 0;
		world.drops[0][0] = world.drops[0][1] = false;
		run(&world, 9000);
		CU_ASSERT_EQUAL(count_direct(&world), world.drops[1][0] || world.drops[1][1] ? 0 : 2);
	}
}

static void a_silent_peer_gets_few_rounds_and_a_fallback_still_follows(void)
{
	struct world world;

	open_direct(&world);
	world.drops[0][1] = world.drops[1][1] = true;
	run(&world, 2000);
	world.sent = 0;
	run(&world, 7500);
	CU_ASSERT_EQUAL(world.sent, 2 * 10);
	world.drops[0][1] = false;
	run(&world, world.ends[0].due_ns / MS - world.now_ms + 800);
	CU_ASSERT(!weft__prober_is_direct(&world.ends[0]));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(both_ends_are_direct_after_two_round_trips_and_then_silent),
		SUITE_CASE(probes_pause_until_the_second_end_has_a_socket),
		SUITE_CASE(a_peer_that_answers_on_neither_route_stays_direct),
		SUITE_CASE(a_cut_in_either_direction_moves_both_ends_well_within_the_peer_timeout),
		SUITE_CASE(an_old_reply_does_not_open_a_blocked_route),
		SUITE_CASE(a_direct_route_that_loses_much_is_left_and_stays_unused),
		SUITE_CASE(any_history_settles_on_the_route_that_works),
		SUITE_CASE(a_silent_peer_gets_few_rounds_and_a_fallback_still_follows),
	};

	return suite_main("path prober", cases, SUITE_COUNT(cases), argc, argv);
}
