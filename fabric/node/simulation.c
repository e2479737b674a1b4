/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes in a simulation, and whose turn it is: the network says where packets have come, and each node has one timer on a wheel
 * of the simulation's. So an event costs the same however many nodes there are.
 */
#include "context/context.h"
#include "context/upcalls.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "path/path.h"

#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>

/* A node that has work after so many rounds goes on a moment later: else one that polls for a time would stop the clock. */
#define ROUNDS_MAX 64u
#define MOMENT_NS UINT64_C(1000)
#define QUIET_ROUNDS 2u /* as before a worker sleeps: one that finds nothing may still post to another */

struct weft_simulation {
	struct weft_sim *sim;
	struct weft_clock *clock;
	struct weft__path_over over;
	struct weft_worker *timers;
	struct weft_list nodes;
	struct weft_random random;
};

void weft__simulated_worker_opts(const struct weft_simulation *simulation, struct weft_worker_opts *opts)
{
	opts->clock = simulation->clock;
	opts->without_fds = true;
	opts->frugal = true;
	opts->backstop_ns = WEFT_NEVER;
}

int weft_simulation_open(const struct weft_sim_opts *given, struct weft_simulation **out)
{
	struct weft_sim_opts full, *opts = &full;
	struct weft_simulation *simulation = calloc(1, sizeof *simulation);
	struct weft_worker_opts worker_opts;
	int rc;

	if (!simulation)
		return weft_set_error(WEFT_ENOMEM, "no memory for a simulation");
	rc = WEFT_OPTS_TAKE_UNSIZED(weft_sim_opts, &full, given, link);
	if (rc == 0)
		rc = weft_sim_open(opts, &simulation->sim);
	if (rc < 0)
		goto free_simulation;
	simulation->clock = opts->clock;
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	weft__simulated_worker_opts(simulation, &worker_opts);
	rc = weft_worker_open(&worker_opts, &simulation->timers);
	if (rc < 0)
		goto close_sim;
	weft__path_over_init(&simulation->over, weft_sim_driver(simulation->sim), weft__network_stream_of);
	weft_list_init(&simulation->nodes);
	weft_random_seed(&simulation->random, opts->seed);
	*out = simulation;
	return 0;

close_sim:
	weft_sim_close(&simulation->sim);
free_simulation:
	free(simulation);
	return rc;
}

void weft_simulation_close(struct weft_simulation **simulation)
{
	if (!*simulation)
		return;
	weft_sim_close(&(*simulation)->sim);
	weft_worker_close(&(*simulation)->timers);
	free(*simulation);
	*simulation = NULL;
}

struct weft_sim *weft_simulation_network(struct weft_simulation *simulation)
{
	return simulation->sim;
}

/* ---- turns ---- */

static uint64_t sooner(uint64_t one_ns, uint64_t other_ns)
{
	return one_ns < other_ns ? one_ns : other_ns;
}

/* Polls each of its workers; returns whether any had work, and says when their first timer is. */
static bool round_of(struct weft_node *node, uint64_t *next_ns)
{
	bool busy;

	weft_worker_renew_now(node->core.runner); /* the mailbox is read before the clock is, which has leapt */
	busy = weft_worker_poll(node->core.runner);
	*next_ns = weft_worker_next_ns(node->core.runner);
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++) {
		struct weft__context *context = node->core.contexts[i];

		if (!context)
			continue;
		weft_worker_renew_now(context->worker);
		busy |= weft_worker_poll(context->worker) > 0;
		for (unsigned int rail = 0; rail < node->core.rail_count; rail++)
			busy |= context->ports[rail]->flush_due;
		*next_ns = sooner(*next_ns, weft_worker_next_ns(context->worker));
	}
	return busy;
}

static void turn(struct weft_node *node)
{
	struct weft_simulation *simulation = node->core.simulation;
	uint64_t next_ns = WEFT_NEVER, now_ns = weft_clock_now(simulation->clock);
	unsigned int quiet = 0;

	if (now_ns < node->simulated.resumes_ns) {
		weft_timer_set(simulation->timers, &node->simulated.turn, node->simulated.resumes_ns);
		return;
	}
	for (unsigned int i = 0; i < ROUNDS_MAX && quiet < QUIET_ROUNDS; i++)
		quiet = round_of(node, &next_ns) ? 0 : quiet + 1;
	if (quiet < QUIET_ROUNDS || next_ns <= now_ns)
		next_ns = now_ns + MOMENT_NS;
	if (next_ns == WEFT_NEVER)
		weft_timer_cancel(simulation->timers, &node->simulated.turn);
	else
		weft_timer_set(simulation->timers, &node->simulated.turn, next_ns);
}

static void on_turn(struct weft_timer *timer, void *user)
{
	(void)timer;
	turn(user);
}

/* Does all that is due now; returns when there is more. */
static uint64_t settle(struct weft_simulation *simulation)
{
	uint64_t next_ns, now_ns = weft_clock_now(simulation->clock);
	struct weft_worker *runner;

	while (weft_worker_poll(simulation->timers))
		;
	while ((runner = weft_sim_next_woken(simulation->sim)))
		turn(weft_worker_user(runner));
	next_ns = sooner(weft_sim_next_ns(simulation->sim), weft_worker_next_ns(simulation->timers));
	return next_ns > now_ns ? next_ns : now_ns + MOMENT_NS;
}

/* What the caller does between runs counts from now, not from a node's last turn. */
static void tell_time(struct weft_simulation *simulation)
{
	WEFT_LIST_FOR_EACH(at, &simulation->nodes) {
		struct weft_node *node = WEFT_CONTAINER_OF(at, struct weft_node, simulated.in_nodes);

		for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++)
			if (node->core.contexts[i])
				weft_worker_renew_now(node->core.contexts[i]->worker);
	}
}

bool weft_simulation_run(struct weft_simulation *simulation, uint64_t deadline_ns, weft_simulation_done_fn *done,
			 void *user)
{
	bool is_done;

	WEFT_LIST_FOR_EACH(at, &simulation->nodes) /* the caller may have used any */
		turn(WEFT_CONTAINER_OF(at, struct weft_node, simulated.in_nodes));
	for (;;) {
		uint64_t next_ns = sooner(settle(simulation), deadline_ns);

		is_done = done && done(user);
		if (is_done || next_ns == WEFT_NEVER || weft_clock_now(simulation->clock) >= deadline_ns)
			break;
		weft_clock_virtual_set(simulation->clock, next_ns);
	}
	tell_time(simulation);
	return is_done;
}

void weft__node_simulate(struct weft__node_core *core, uint64_t deadline_ns, weft_simulation_done_fn *done, void *user)
{
	weft_simulation_run(core->simulation, deadline_ns, done, user);
}

/* ---- nodes ---- */

void weft__simulated_join(struct weft_node *node)
{
	weft_list_push_back(&node->core.simulation->nodes, &node->simulated.in_nodes);
	weft_timer_init(&node->simulated.turn, on_turn, node);
	weft_random_seed(&node->core.random, weft_random_next(&node->core.simulation->random));
}

void weft__simulated_leave(struct weft_node *node)
{
	weft_timer_cancel(node->core.simulation->timers, &node->simulated.turn);
	weft_list_remove(&node->simulated.in_nodes);
}

int weft__simulated_network(const struct weft_simulation *simulation, const char *name, struct weft__network *out)
{
	const struct weft__path_over *over = &simulation->over;

	if (strcmp(name, over->net->name) != 0)
		return weft_set_error(WEFT_EINVAL, "a simulated node has no network %s: its addresses are sim:HOST",
				      name);
	*out = (struct weft__network){.driver = &over->driver,
				      .net = over->net,
				      .name = over->net->name,
				      .datagrams = true};
	return 0;
}

int weft_simulation_node_open(struct weft_simulation *simulation, const struct weft_node_opts *opts,
			      struct weft_node **out)
{
	struct weft_node_opts own;
	const char **from_environment[] = {&own.runtime_dir, &own.faults,     &own.listen, &own.peers,    &own.security,
					   &own.share,       &own.congestion, &own.trust,  &own.key_file, &own.tls_dir};
	int rc = WEFT_OPTS_TAKE(weft_node_opts, &own, opts);

	if (rc < 0)
		return rc;
	if (!own.name)
		return weft_set_error(WEFT_EINVAL,
				      "a simulated node needs options from weft_node_opts_init, with a name");
	if (own.driver || own.faults || own.share)
		return weft_set_error(WEFT_EINVAL,
				      "a simulated node has no driver, faults or share: see weft_sim_set_link");
	for (size_t i = 0; i < sizeof from_environment / sizeof *from_environment; i++)
		if (!*from_environment[i])
			*from_environment[i] = "";
	return weft__node_open(simulation, &own, out);
}
