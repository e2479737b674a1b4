/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's public functions: each simulated host runs one weft__overlay.
 */
#include "overlay/simulator/simulator.h"

#include <stdio.h>
#include <weft/opts.h>

#define START_NS (1000000 * OVERLAY_MS) /* a real clock never reads 0 either */
#define LATENCY_MAX_NS (1000 * OVERLAY_MS)

void weft_overlay_sim_opts_init(struct weft_overlay_sim_opts *opts, size_t size)
{
	static const struct weft_overlay_sim_opts defaults = {.hosts = 32,
							      .topology = "hyparview",
							      .latency_ns = 100000};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft_overlay_sim_open(const struct weft_overlay_sim_opts *opts, struct weft_overlay_sim **out)
{
	struct weft_overlay_sim_opts full;
	struct weft_overlay_sim *sim;
	int rc = WEFT_OPTS_TAKE(weft_overlay_sim_opts, &full, opts);

	if (rc < 0 || (rc = weft_overlay_topology_check(full.topology)) < 0)
		return rc;
	if (full.hosts < 1 || full.hosts > WEFT_OVERLAY_MEMBERS_MAX || full.latency_ns > LATENCY_MAX_NS)
		return weft_set_error(WEFT_EINVAL, "a simulation has 1 to %d hosts, and a latency of at most 1 s",
				      WEFT_OVERLAY_MEMBERS_MAX);
	sim = malloc(sizeof *sim);
	if (!sim)
		return weft_set_error(WEFT_ENOMEM, "no memory for a simulation");
	*sim = (struct weft_overlay_sim){.opts = full,
					 .now_ns = START_NS,
					 .hosts = calloc(full.hosts, sizeof *sim->hosts)};
	weft_random_seed(&sim->random, full.seed);
	weft__overlay_sim_network_init(sim);
	if (!sim->hosts || !weft_hash_table_reserve(&sim->hosts_by_id, full.hosts) ||
	    weft__member_directory_open(full.seed, &sim->directory) < 0) {
		weft_overlay_sim_close(&sim);
		return weft_set_error(WEFT_ENOMEM, "no memory for %u simulated hosts", full.hosts);
	}
	for (unsigned int i = 0; i < full.hosts; i++) {
		struct weft__overlay_sim_host *host = &sim->hosts[i];

		host->sim = sim;
		host->index = i;
		snprintf(host->name, sizeof host->name, "h%u", i);
		weft_hash_table_insert(&sim->hosts_by_id, &host->by_id, weft_overlay_id(host->name));
	}
	*out = sim;
	return 0;
}

void weft_overlay_sim_close(struct weft_overlay_sim **sim)
{
	if (!*sim)
		return;
	for (unsigned int i = 0; (*sim)->hosts && i < (*sim)->opts.hosts; i++)
		weft_overlay_sim_kill(*sim, i);
	weft__overlay_sim_network_fini(*sim);
	if ((*sim)->directory)
		weft__member_directory_close(&(*sim)->directory);
	weft_hash_table_fini(&(*sim)->hosts_by_id, NULL);
	free((*sim)->events);
	free((*sim)->hosts);
	free(*sim);
	*sim = NULL;
}

int weft_overlay_sim_run(struct weft_overlay_sim *sim, uint64_t duration_ns)
{
	WEFT_ASSERT(duration_ns < WEFT_NEVER / 2);
	weft__overlay_sim_run_until(sim, sim->now_ns + duration_ns);
	return sim->is_out_of_memory ? weft_set_error(WEFT_ENOMEM, "the simulation ran out of memory: use fewer hosts")
				     : 0;
}

uint64_t weft_overlay_sim_now(const struct weft_overlay_sim *sim)
{
	return sim->now_ns - START_NS;
}

uint64_t weft_overlay_sim_trace(const struct weft_overlay_sim *sim)
{
	return sim->trace;
}

/* ---- callbacks, with the host's number added ---- */

static void on_member(const struct weft_overlay_member *member, void *user)
{
	const struct weft__overlay_sim_host *host = user;

	if (host->sim->opts.on_member)
		host->sim->opts.on_member(host->index, member, host->sim->opts.user);
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	const struct weft__overlay_sim_host *host = user;

	if (host->sim->opts.on_message)
		host->sim->opts.on_message(host->index, message, host->sim->opts.user);
}

static void on_route(const struct weft_overlay_route *route, void *user)
{
	const struct weft__overlay_sim_host *host = user;

	if (host->sim->opts.on_route)
		host->sim->opts.on_route(host->index, route, host->sim->opts.user);
}

static void on_undelivered(uint64_t member, uint64_t count, void *user)
{
	const struct weft__overlay_sim_host *host = user;

	if (host->sim->opts.on_undelivered)
		host->sim->opts.on_undelivered(host->index, member, count, host->sim->opts.user);
}

/* The caller sends only between runs, and simply tries again after the next. */
static void on_writable(void *user)
{
	(void)user;
}

/* ---- hosts and faults ---- */

static struct weft__overlay_sim_host *host_at(const struct weft_overlay_sim *sim, unsigned int index)
{
	WEFT_ASSERT(index < sim->opts.hosts);
	return &sim->hosts[index];
}

static struct weft__overlay *begin(struct weft_overlay_sim *sim, unsigned int host)
{
	return weft__overlay_sim_input_begin(host_at(sim, host));
}

static int end(struct weft_overlay_sim *sim, unsigned int host, int rc)
{
	weft__overlay_sim_input_end(host_at(sim, host));
	return rc;
}

int weft_overlay_sim_start(struct weft_overlay_sim *sim, unsigned int host, uint64_t cluster_id)
{
	struct weft__overlay_sim_host *self = host_at(sim, host);
	char address[sizeof "sim:" + sizeof self->name];
	struct weft__overlay_opts opts = {
		.cluster = "sim",
		.cluster_id = cluster_id,
		.now_ns = sim->now_ns,
		.membership = {.name = self->name,
			       .addresses = address,
			       .zone = "",
			       .topology = sim->opts.topology,
			       .has_link_state = sim->has_link_state,
			       .probe_interval_ns = sim->opts.probe_interval_ns,
			       .directory = sim->directory},
		.io = {.send = weft__overlay_sim_send,
		       .on_member = on_member,
		       .on_message = on_message,
		       .on_route = on_route,
		       .on_undelivered = on_undelivered,
		       .on_writable = on_writable,
		       .user = self},
	};
	int rc;

	if (self->is_running)
		return weft_set_error(WEFT_EEXIST, "%s is running already", self->name);
	snprintf(address, sizeof address, "sim:%s", self->name);
	opts.boot_id = weft_random_next(&sim->random) | 1;
	opts.seed = weft_random_next(&sim->random);
	rc = weft__overlay_init(&self->overlay, &opts);
	if (rc < 0)
		return rc;
	self->is_running = true;
	self->tick_ns = WEFT_NEVER;
	return end(sim, host, 0);
}

int weft_overlay_sim_join(struct weft_overlay_sim *sim, unsigned int host, unsigned int seed)
{
	const char *name = host_at(sim, seed)->name;
	char address[sizeof "sim:" + sizeof sim->hosts->name];

	snprintf(address, sizeof address, "sim:%s", name);
	return end(sim, host, weft__membership_join(begin(sim, host)->membership, name, address));
}

static void continue_leaving(struct weft_overlay_sim *sim, void *object)
{
	struct weft__overlay_sim_host *host = object;

	if (!host->is_running || !host->overlay.drain_deadline_ns)
		return;
	if (host->paused_until_ns <= sim->now_ns)
		weft_overlay_sim_leave(sim, host->index);
	else
		weft__overlay_sim_schedule(sim, host->paused_until_ns, continue_leaving, host);
}

void weft_overlay_sim_leave(struct weft_overlay_sim *sim, unsigned int host)
{
	if (end(sim, host, weft__overlay_leave(begin(sim, host))))
		weft_overlay_sim_kill(sim, host);
	else
		weft__overlay_sim_schedule(sim, sim->now_ns + OVERLAY_MS, continue_leaving, host_at(sim, host));
}

void weft_overlay_sim_kill(struct weft_overlay_sim *sim, unsigned int host)
{
	struct weft__overlay_sim_host *self = host_at(sim, host);

	if (self->is_running)
		weft__overlay_fini(&self->overlay);
	self->is_running = false;
	self->paused_until_ns = 0;
}

void weft_overlay_sim_pause(struct weft_overlay_sim *sim, unsigned int host, uint64_t duration_ns)
{
	host_at(sim, host)->paused_until_ns = sim->now_ns + duration_ns;
}

bool weft_overlay_sim_is_running(const struct weft_overlay_sim *sim, unsigned int host)
{
	return host_at(sim, host)->is_running;
}

void weft_overlay_sim_partition(struct weft_overlay_sim *sim, unsigned int host, unsigned int side)
{
	host_at(sim, host)->side = side;
}

/* ---- what a host does ---- */

int weft_overlay_sim_switch(struct weft_overlay_sim *sim, unsigned int host, const char *topology)
{
	return end(sim, host, weft__membership_switch(begin(sim, host)->membership, topology, 0));
}

int weft_overlay_sim_send(struct weft_overlay_sim *sim, unsigned int host, unsigned int to, const void *data,
			  size_t len_bytes)
{
	struct weft__router *router = begin(sim, host)->router;

	return end(sim, host, weft__router_send(router, weft_overlay_sim_id(sim, to), 0, data, len_bytes));
}

int weft_overlay_sim_broadcast(struct weft_overlay_sim *sim, unsigned int host, const void *data, size_t len_bytes)
{
	return end(sim, host, weft__broadcast_send(begin(sim, host)->broadcast, 0, data, len_bytes));
}

int weft_overlay_sim_ping(struct weft_overlay_sim *sim, unsigned int host, unsigned int to)
{
	return end(sim, host, weft__router_ping(begin(sim, host)->router, weft_overlay_sim_id(sim, to), 0));
}

/* ---- what a host knows ---- */

static const struct weft__overlay *running(const struct weft_overlay_sim *sim, unsigned int host)
{
	WEFT_ASSERT(host_at(sim, host)->is_running);
	return &sim->hosts[host].overlay;
}

uint64_t weft_overlay_sim_id(const struct weft_overlay_sim *sim, unsigned int host)
{
	return host_at(sim, host)->by_id.hash;
}

int weft_overlay_sim_host(const struct weft_overlay_sim *sim, uint64_t id)
{
	const struct weft__overlay_sim_host *host = weft__overlay_sim_host_by_id(sim, id);

	return host ? (int)host->index : -WEFT_ENOENT;
}

int weft_overlay_sim_state(const struct weft_overlay_sim *sim, unsigned int host, unsigned int other)
{
	struct weft_overlay_member member;

	if (!weft__membership_find(running(sim, host)->membership, weft_overlay_sim_id(sim, other), &member))
		return -WEFT_ENOENT;
	return (int)member.state;
}

unsigned int weft_overlay_sim_count(const struct weft_overlay_sim *sim, unsigned int host,
				    enum weft_overlay_state state)
{
	return weft__membership_count(running(sim, host)->membership, state);
}

void weft_overlay_sim_neighbours(const struct weft_overlay_sim *sim, unsigned int host, weft_overlay_member_fn *visit,
				 void *user)
{
	weft__membership_each_neighbour(running(sim, host)->membership, visit, user);
}

const char *weft_overlay_sim_topology(const struct weft_overlay_sim *sim, unsigned int host, bool *is_settled)
{
	uint64_t version;

	return weft__membership_topology(running(sim, host)->membership, &version, is_settled);
}

void weft_overlay_sim_stats(const struct weft_overlay_sim *sim, unsigned int host, struct weft_overlay_stats *stats,
			    size_t size)
{
	memset(stats, 0, size);
	memcpy(stats, &running(sim, host)->context.stats, size < sizeof *stats ? size : sizeof *stats);
}
