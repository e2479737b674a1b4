/* SPDX-License-Identifier: Apache-2.0 */
#include "every_function.h"

#include <cstring>
#include <weft/overlay_sim.h>

static const uint64_t second_ns = 1000000000;

static void start_three(weft_overlay_sim *sim)
{
	unsigned int neighbours = 0;
	bool is_settled = false;

	for (unsigned int host = 0; host < 3; host++)
		REQUIRE(weft_overlay_sim_start(sim, host, 0) == 0);
	REQUIRE(weft_overlay_sim_join(sim, 1, 0) == 0 && weft_overlay_sim_join(sim, 2, 0) == 0);
	REQUIRE(weft_overlay_sim_set_latency(sim, 0, 1, 1000) == 0);
	REQUIRE(weft_overlay_sim_switch(sim, 0, "mesh") == 0 && weft_overlay_sim_run(sim, 2 * second_ns) == 0);
	REQUIRE(weft_overlay_sim_now(sim) == 2 * second_ns && weft_overlay_sim_trace(sim) != 0);
	REQUIRE(weft_overlay_sim_count(sim, 0, WEFT_OVERLAY_ALIVE) == 3);
	REQUIRE(std::strcmp(weft_overlay_sim_topology(sim, 2, &is_settled), "mesh") == 0 && is_settled);
	weft_overlay_sim_neighbours(
		sim, 0, [](const weft_overlay_member *, void *count) { ++*static_cast<unsigned int *>(count); },
		&neighbours);
	REQUIRE(neighbours == 2);
}

void call_overlay()
{
	weft_overlay_sim_opts opts;
	weft_overlay_stats stats;
	weft_overlay_sim *sim;

	REQUIRE(std::strcmp(weft_overlay_state_name(WEFT_OVERLAY_LEFT), "left") == 0);
	REQUIRE(std::strcmp(weft_overlay_reason_name(WEFT_OVERLAY_EXPIRED), "expired") == 0);
	REQUIRE(weft_overlay_topology_check("torus") < 0);
	weft_overlay_sim_opts_init(&opts, sizeof opts);
	REQUIRE(weft_overlay_sim_open(&opts, &sim) == 0);
	REQUIRE(weft_overlay_sim_id(sim, 1) == weft_overlay_id("h1") &&
		weft_overlay_sim_host(sim, weft_overlay_id("h1")) == 1);
	start_three(sim);
	REQUIRE(weft_overlay_sim_broadcast(sim, 0, "a", 1) == 0 && weft_overlay_sim_send(sim, 0, 1, "b", 1) == 0);
	REQUIRE(weft_overlay_sim_ping(sim, 0, 1) == 0);
	weft_overlay_sim_pause(sim, 1, 1000);
	weft_overlay_sim_leave(sim, 2);
	REQUIRE(weft_overlay_sim_run(sim, 2 * second_ns) == 0);
	weft_overlay_sim_stats(sim, 1, &stats, sizeof stats);
	REQUIRE(stats.broadcasts_delivered == 1 && weft_overlay_sim_state(sim, 0, 2) == WEFT_OVERLAY_LEFT);
	weft_overlay_sim_partition(sim, 1, 1);
	weft_overlay_sim_kill(sim, 1);
	REQUIRE(!weft_overlay_sim_is_running(sim, 1));
	weft_overlay_sim_close(&sim);
}
