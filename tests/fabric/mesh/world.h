/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Meshes on whole simulated nodes: channels, links and paths are the real ones.
 */
#ifndef TESTS_MESH_WORLD_H
#define TESTS_MESH_WORLD_H

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/mesh.h>
#include <weft/simulation.h>
#include <weft/trace.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define HOSTS_MAX 33
#define SERVICE 9
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define WITHIN(duration_ns, condition)                                         \
	do {                                                                   \
		uint64_t end_ns = weft_clock_now(world.clock) + (duration_ns); \
                                                                               \
		while (!(condition) && weft_clock_now(world.clock) < end_ns)   \
			run(5 * MS);                                           \
		CU_ASSERT_TRUE_FATAL(condition);                               \
	} while (0)

struct host {
	char name[16], advertise[24];
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
	uint32_t received, writable;
	enum weft_overlay_reason last_reason;
	int join_in_callback;
	struct weft_overlay_route route;
	struct weft_trace_context trace; /* during the last message */
};

static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct host hosts[HOSTS_MAX];
} world;

static inline void run(uint64_t duration_ns)
{
	weft_simulation_run(world.simulation, weft_clock_now(world.clock) + duration_ns, NULL, NULL);
}

static inline void on_message(const struct weft_overlay_message *message, void *user)
{
	struct host *host = user;
	uint32_t number;

	memcpy(&number, message->data, sizeof number);
	CU_ASSERT_EQUAL(number, host->received++);
	CU_ASSERT_EQUAL(message->missed, 0);
	weft_trace_current(&host->trace);
}

static inline void on_member(const struct weft_overlay_member *member, void *user)
{
	struct host *host = user;

	host->last_reason = member->reason;
	host->join_in_callback = weft_mesh_join(host->mesh, "h0");
}

static inline void on_writable(void *user)
{
	((struct host *)user)->writable++;
}

static inline void on_route(const struct weft_overlay_route *route, void *user)
{
	((struct host *)user)->route = *route;
}

static inline struct host *open_node(unsigned int index)
{
	struct host *host = &world.hosts[index];
	struct weft_node_opts opts;

	*host = (struct host){0};
	(void)snprintf(host->name, sizeof host->name, "h%u", index);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = host->name;
	opts.link_idle_ns = 5 * SECOND;
	OK(weft_simulation_node_open(world.simulation, &opts, &host->node));
	return host;
}

static inline void open_mesh(struct host *host, const char *seed)
{
	const struct weft_mesh_service service = {.size = sizeof service,
						  .on_message = on_message,
						  .on_member = on_member,
						  .on_writable = on_writable,
						  .on_route = on_route,
						  .user = host};
	struct weft_mesh_opts opts;

	weft_mesh_opts_init(&opts, sizeof opts);
	opts.cluster = "test";
	opts.worker_name = "mesh";
	opts.advertise = *host->advertise ? host->advertise : NULL;
	OK(weft_attach(host->node, "mesh", &host->worker));
	OK(weft_mesh_open(host->node, host->worker, &opts, &host->mesh));
	OK(weft_mesh_serve(host->mesh, SERVICE, &service));
	OK(weft_mesh_join(host->mesh, seed));
}

static inline void close_host(struct host *host)
{
	weft_mesh_close(&host->mesh);
	weft_node_close(&host->node);
}

static inline void count_alive(const struct weft_overlay_member *member, void *count)
{
	*(unsigned int *)count += member->state == WEFT_OVERLAY_ALIVE;
}

static inline bool all_see(unsigned int expected)
{
	for (const struct host *host = world.hosts; host < world.hosts + HOSTS_MAX; host++) {
		unsigned int count = 0;

		if (host->mesh)
			weft_mesh_members(host->mesh, count_alive, &count);
		if (host->mesh && count != expected)
			return false;
	}
	return true;
}

static inline void open_world(unsigned int count, const char *seed)
{
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	OK(weft_clock_virtual_open(SECOND, &world.clock));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.clock = world.clock;
	opts.seed = suite_seed();
	OK(weft_simulation_open(&opts, &world.simulation));
	for (unsigned int i = 0; i < count; i++)
		open_mesh(open_node(i), seed);
	WITHIN(10 * SECOND, all_see(count));
}

static inline void close_world(void)
{
	for (unsigned int i = 0; i < HOSTS_MAX; i++)
		close_host(&world.hosts[i]);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
}

#endif
