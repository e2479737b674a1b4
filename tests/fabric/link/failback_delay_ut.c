/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The back-off of failbacks, in a simulation. The client prefers the server's first address, and the test cuts that one.
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/log.h>
#include <weft/simulation.h>
#include <weft/weft.h>
#include <weft_internal/link_log.h>

#define SECOND_NS UINT64_C(1000000000)
#define STEP_NS (SECOND_NS / 20)
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_node *client, *server;
	struct weft_sender *sender;
	unsigned int sent, received;
	unsigned int path_changes; /* failovers and failbacks of the client's link */
} world;

static void on_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)component, (void)user;
	world.path_changes += strstr(line, "peer server") && strstr(line, LINK_LOG_RESUMED);
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	world.received++;
}

static struct weft_channel *open_node(const char *name, const char *listen, const char *peers, struct weft_node **node)
{
	struct weft_channel *channel = NULL;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.listen = listen;
	opts.peers = peers;
	OK(weft_simulation_node_open(world.simulation, &opts, node));
	OK(weft_channel_open(*node, "test", NULL, &channel));
	weft_channel_handle(channel, on_message, NULL);
	return channel;
}

static void open_world(void)
{
	struct weft_channel *channel;
	struct weft_sim_opts opts;

	OK(weft_clock_virtual_open(0, &world.clock));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = suite_seed();
	opts.clock = world.clock;
	OK(weft_simulation_open(&opts, &world.simulation));
	open_node("server", "sim:standby", NULL, &world.server);
	channel = open_node("client", NULL, "server=sim:standby", &world.client);
	OK(weft_sender_open(weft_node_worker(world.client, 0), channel, "server", NULL, &world.sender));
	OK(weft_sender_wait(world.sender, 10 * SECOND_NS));
	weft_log_set_sink(on_line, WEFT_LOG_INFO, NULL);
}

static void close_world(void)
{
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	weft_node_close(&world.client);
	weft_node_close(&world.server);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
}

static void send_for(uint64_t span_ns)
{
	for (uint64_t i = 0; i < span_ns / STEP_NS; i++) {
		world.sent += weft_send(world.sender, "!", 1) == 0;
		weft_simulation_run(world.simulation, weft_clock_now(world.clock) + STEP_NS, NULL, NULL);
	}
}

/* Cuts or restores the preferred path, and returns how long the link takes to change paths. */
static uint64_t set_cut(bool is_cut)
{
	struct weft_sim *network = weft_simulation_network(world.simulation);
	unsigned int changes = world.path_changes;
	uint64_t waited_ns = 0;

	OK(weft_sim_cut(network, "client", "server", is_cut));
	OK(weft_sim_cut(network, "server", "client", is_cut));
	for (; world.path_changes == changes && waited_ns < 30 * SECOND_NS; waited_ns += STEP_NS)
		send_for(STEP_NS);
	CU_ASSERT_EQUAL_FATAL(world.path_changes, changes + 1);
	return waited_ns;
}

static uint64_t failback_delay_after(uint64_t stable_ns)
{
	send_for(stable_ns);
	set_cut(true);
	return set_cut(false);
}

static void a_path_that_works_for_a_minute_resets_the_failback_delay(void)
{
	open_world();
	set_cut(true);
	send_for(60 * SECOND_NS); /* the delay grows to its maximum of 16 s */
	set_cut(false);

	/* The seconds that it takes to detect the cut count as stable too. */
	CU_ASSERT_TRUE(failback_delay_after(55 * SECOND_NS) >= 15 * SECOND_NS);
	CU_ASSERT_TRUE(failback_delay_after(61 * SECOND_NS) < SECOND_NS);
	send_for(SECOND_NS);
	CU_ASSERT_EQUAL(world.received, world.sent);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_path_that_works_for_a_minute_resets_the_failback_delay),
	};

	return suite_main("failback delay", cases, SUITE_COUNT(cases), argc, argv);
}
