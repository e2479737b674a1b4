/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weftd's cluster-wide query, on simulated nodes. An answer is a list of the names of the members that it covers.
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/simulation.h>
#include <weft_internal/query.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define HOST_COUNT 12
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

struct host {
	char name[8];
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
	struct queries *queries;
	size_t merged_count; /* the most answers that it has merged at once */
	bool fails;
};

static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct host hosts[HOST_COUNT];
	json_t *result;
} world;

static void run(uint64_t duration_ns)
{
	weft_simulation_run(world.simulation, weft_clock_now(world.clock) + duration_ns, NULL, NULL);
}

/* The request is a width to pad the name to. */
static json_t *answer(const json_t *request, void *user)
{
	const struct host *host = user;

	return host->fails ? NULL
			   : json_pack("[o]", json_sprintf("%-*s", (int)json_integer_value(request), host->name));
}

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	struct host *host = user;
	json_t *merged = json_array();

	(void)request;
	for (size_t i = 0; i < json_array_size(answers); i++)
		json_array_extend(merged, json_array_get(answers, i));
	if (json_array_size(answers) > host->merged_count)
		host->merged_count = json_array_size(answers);
	return merged;
}

static void open_host(struct host *host)
{
	struct weft_node_opts node_opts;
	struct weft_mesh_opts opts;

	(void)snprintf(host->name, sizeof host->name, "h%d", (int)(host - world.hosts));
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.name = host->name;
	weft_mesh_opts_init(&opts, sizeof opts);
	opts.worker_name = "mesh";
	OK(weft_simulation_node_open(world.simulation, &node_opts, &host->node));
	OK(weft_attach(host->node, "mesh", &host->worker));
	OK(weft_mesh_open(host->node, host->worker, &opts, &host->mesh));
	OK(weft_mesh_join(host->mesh, "h0"));
	OK(queries_open(NULL, &host->queries));
	queries_add_kind(host->queries,
			 &(struct query_kind){.name = "names", .answer = answer, .merge = merge, .user = host});
	queries_attach(host->queries, host->worker, host->mesh, host->name);
}

static void close_host(struct host *host)
{
	if (host->queries)
		queries_attach(host->queries, host->worker, NULL, host->name);
	queries_close(&host->queries);
	weft_mesh_close(&host->mesh);
	weft_node_close(&host->node);
}

static void open_world(void)
{
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	OK(weft_clock_virtual_open(SECOND, &world.clock));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.clock = world.clock;
	opts.seed = suite_seed();
	OK(weft_simulation_open(&opts, &world.simulation));
	for (unsigned int i = 0; i < HOST_COUNT; i++)
		open_host(&world.hosts[i]);
	run(2 * SECOND);
}

static void close_world(void)
{
	for (unsigned int i = 0; i < HOST_COUNT; i++)
		close_host(&world.hosts[i]);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
	json_decref(world.result);
}

static void on_done(json_t *result, void *user)
{
	(void)user;
	CU_ASSERT_PTR_NULL(world.result);
	world.result = json_incref(result);
}

static int start(const char *text)
{
	json_t *query = json_loads(text, 0, NULL);
	int rc = query_start(world.hosts[0].queries, query, on_done, NULL);

	json_decref(query);
	return rc;
}

/* A bit for each name in the list. */
static unsigned int hosts_in(const char *field)
{
	const json_t *names = json_object_get(world.result, field);
	unsigned int hosts = 0;

	for (size_t i = 0; i < json_array_size(names); i++) {
		unsigned int bit = 1U << strtoul(json_string_value(json_array_get(names, i)) + 1, NULL, 10);

		CU_ASSERT_FALSE(hosts & bit);
		hosts |= bit;
	}
	return hosts;
}

static void expect_result(unsigned int missing)
{
	for (int i = 0; i < 1000 && !world.result; i++)
		run(5 * MS);
	CU_ASSERT_PTR_NOT_NULL_FATAL(world.result);
	CU_ASSERT_EQUAL(hosts_in("missing"), missing);
	CU_ASSERT_EQUAL(hosts_in("answer"), ((1U << HOST_COUNT) - 1) & ~missing);
	CU_ASSERT_EQUAL(json_integer_value(json_object_get(world.result, "answered")),
			HOST_COUNT - __builtin_popcount(missing));
	json_decref(world.result);
	world.result = NULL;
}

static void answers_are_merged_on_the_way_even_if_larger_than_the_window(void)
{
	open_world();
	OK(start("{\"kind\": \"names\"}"));
	expect_result(0);
	CU_ASSERT_EQUAL(world.hosts[0].merged_count, 1 + 4);
	OK(start("{\"kind\": \"names\", \"request\": 400000}"));
	expect_result(0);
	close_world();
}

/* As a member of an older version is. Each takes its turn, so some are asked on behalf of others. */
static void a_silent_member_is_the_only_one_missing(void)
{
	open_world();
	for (unsigned int i = 1; i < HOST_COUNT; i++) {
		struct host *host = &world.hosts[i];

		OK(weft_mesh_serve(host->mesh, WEFT__MESH_QUERIES, NULL));
		OK(start("{\"kind\": \"names\", \"timeout_ns\": 200000000}"));
		expect_result(1U << i);
		queries_attach(host->queries, host->worker, host->mesh, host->name);
	}
	close_world();
}

static void failing_dying_and_dead_members_are_missing(void)
{
	open_world();
	world.hosts[0].fails = world.hosts[5].fails = true;
	close_host(&world.hosts[7]);
	for (int round = 0; round < 2; round++) {
		OK(start("{\"kind\": \"names\"}"));
		expect_result(1U << 0 | 1U << 5 | 1U << 7);
		run(2 * SECOND);
	}
	close_world();
}

static void wrong_queries_are_refused_and_closing_ends_the_rest(void)
{
	struct host *root = &world.hosts[0];

	open_world();
	CU_ASSERT_EQUAL(start("{\"kind\": \"other\"}"), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(start("{\"kind\": \"names\", \"timeout_ns\": -1}"), -WEFT_EINVAL);
	OK(start("{\"kind\": \"names\"}"));
	queries_attach(root->queries, root->worker, NULL, root->name);
	expect_result((1U << HOST_COUNT) - 2);
	CU_ASSERT_EQUAL(start("{\"kind\": \"names\"}"), -WEFT_ESTALE);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(answers_are_merged_on_the_way_even_if_larger_than_the_window),
		SUITE_CASE(a_silent_member_is_the_only_one_missing),
		SUITE_CASE(failing_dying_and_dead_members_are_missing),
		SUITE_CASE(wrong_queries_are_refused_and_closing_ends_the_rest),
	};

	return suite_main("query", cases, SUITE_COUNT(cases), argc, argv);
}
