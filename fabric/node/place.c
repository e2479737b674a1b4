/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a node's threads run: the core plan, and what of it (and of the rest) could not be had.
 */
#include "context/context.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "node/share.h"

#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/plan.h>
#include <weft_internal/claims.h>
#include <weft_internal/node_flags.h>
#include <weft_internal/plan_place.h>
#include <weft_internal/small_arena.h>

/* The NUMA node of a plan's entry, where there are several. */
static int numa_of(const struct weft_topology *topology, const struct weft_plan_entry *entry)
{
	struct weft_topology_summary summary;
	struct weft_topology_numa numa;

	weft_topology_describe(topology, &summary);
	return summary.numa_nodes > 1 && weft_topology_numa_at(topology, entry->numa, &numa) ? (int)numa.node : -1;
}

struct placement {
	struct weft_topology *topology;
	struct weft_plan *plan;
	struct weft_cpu_limits limits;
	struct weft_plan_opts opts;
	struct weft_cpuset listed, near, taken, pinned;
	struct weft_cpuset inherited; /* claimed for this node by the part of the process that opens it */
	bool has_address;             /* so it is known to use the NIC that it is placed near */
};

static void note_own_claim(const struct weft__claim *claim, void *cpus)
{
	if (claim->pid == getpid())
		weft_cpuset_add(cpus, claim->cpu);
}

/* Sets the CPU of each worker that gets one. False: another process has claimed one of them since the plan was made. */
static bool claim_cpus(struct weft_node *node, struct placement *place)
{
	bool is_forced = node->core.opts.cores || node->core.opts.require & WEFT_REQUIRE_PINNING, has_all = true;
	const struct weft_plan_entry *entry;

	weft_cpuset_zero(&place->pinned);
	for (unsigned int i = 0; (entry = weft_plan_find(place->plan, WEFT_ROLE_WORKER, i)); i++) {
		struct weft__claim claim = {.cpu = entry->cpu,
					    .is_far = weft__plan_place(entry)->is_far && place->has_address};
		bool is_pinned = is_forced;

		if (is_forced && !weft_cpuset_has(&place->inherited, entry->cpu)) {
			(void)weft__claim_add(node->claims_fd, claim, true);
		} else if (!is_forced && node->claims_fd >= 0 && !weft__plan_place(entry)->is_taken &&
			   !weft_cpuset_has(&place->pinned, entry->cpu)) {
			is_pinned = weft__claim_add(node->claims_fd, claim, false);
			has_all &= is_pinned;
		}
		if (is_pinned)
			weft_cpuset_add(&place->pinned, entry->cpu);
		if (i == node->core.opts.worker_count) {
			node->member_cpu = is_pinned ? (int)entry->cpu : -1;
			break;
		}
		node->threads[i].cpu = is_pinned ? (int)entry->cpu : -1;
		node->threads[i].numa = is_pinned ? numa_of(place->topology, entry) : weft_topology_numa_here();
	}
	return has_all;
}

static int plan_and_claim(struct weft_node *node, struct placement *place)
{
	unsigned int attempts = 0;
	int rc;

	if (node->core.opts.cores && node->core.opts.role == WEFT_NODE_MEMBER)
		weft__claims_each(node->claims_fd, note_own_claim, &place->inherited);
	do {
		weft_plan_close(&place->plan);
		weft__claims_release(node->claims_fd);
		weft__claimed_cpus(node->claims_fd, &place->taken);
		rc = weft_plan_open(place->topology, &place->limits, &place->opts, &place->plan);
	} while (rc == 0 && !claim_cpus(node, place) && ++attempts < WEFT__CLAIM_ATTEMPTS);
	return rc;
}

/* The runner mostly sleeps, so it claims nothing. It keeps off all claimed CPUs if it can, and else off the node's own. */
static void place_runner(struct weft_node *node, const struct placement *place)
{
	struct weft_cpuset unclaimed;

	weft_cpuset_andnot(&node->runner_cpus, &place->limits.affinity, &place->pinned);
	weft_cpuset_andnot(&unclaimed, &node->runner_cpus, &place->taken);
	weft_cpuset_andnot(&unclaimed, &unclaimed, &place->limits.isolated);
	if (!weft_cpuset_is_empty(&unclaimed))
		node->runner_cpus = unclaimed;
}

static void report_plan(struct weft_node *node, const struct placement *place)
{
	const struct weft_plan_reason *reason;

	for (unsigned int i = 0; (reason = weft_plan_reason_at(place->plan, i)); i++) {
		bool shared = reason->code == WEFT_PLAN_WORKERS_SHARE_CPU ||
			      reason->code == WEFT_PLAN_CONTROL_SHARES_CPU;

		if (reason->code != WEFT_PLAN_FAR_FROM_DEVICE || place->has_address)
			weft__node_degrade(&node->core, shared ? WEFT_REQUIRE_PINNING : 0, "%s", reason->text);
	}
	for (unsigned int i = 0; i < node->core.opts.worker_count; i++)
		if (node->threads[i].cpu < 0)
			weft_log(WEFT_LOG_INFO, "node", "worker %u is not pinned cause %s", i,
				 node->claims_fd < 0 ? "the claims of other processes cannot be seen"
						     : "no core is free");
}

int weft__node_plan(struct weft_node *node, const struct weft_node_opts *opts)
{
	const char *address = weft__network_addresses(opts ? opts->share : NULL, "WEFT_SHARE")
				      ?: weft__network_addresses(opts ? opts->listen : NULL, "WEFT_LISTEN");
	struct placement place = {.has_address = address && strchr(address, ':')};
	int rc;

	node->runner_thread.cpu = node->member_cpu = -1;
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++)
		node->threads[i].cpu = node->threads[i].numa = -1;
	if (node->core.simulation)
		return 0;
	if (!node->core.opts.worker_count) {
		/* The application's threads stand where it put them. */
		node->threads[0].numa = weft_topology_numa_here();
		return 0;
	}
	rc = weft_topology_open(NULL, &place.topology);
	if (rc < 0)
		return rc;
	node->claims_fd = weft__claims_open();
	weft_cpu_limits_read(NULL, &place.limits);
	weft_plan_opts_init(&place.opts, sizeof place.opts);
	place.opts.workers = node->core.opts.worker_count + weft__share_wants_worker(node, opts);
	place.opts.idle = node->core.opts.idle;
	place.opts.taken_cpus = &place.taken;
	place.opts.near_cpus = &place.near;
	if (node->core.opts.cores) {
		rc = weft_topology_parse_cpus(place.topology, node->core.opts.cores, &place.listed);
		place.opts.worker_cpus = &place.listed;
	}
	/* weftd has placed the workers of its shared network itself, perhaps near another NIC. */
	if (!node->core.opts.cores || node->core.opts.role != WEFT_NODE_MEMBER)
		place.opts.near_count = weft__cpus_near_nic(place.topology, node->claims_fd, address, &place.near);
	rc = rc ?: plan_and_claim(node, &place);
	if (rc == 0) {
		place_runner(node, &place);
		report_plan(node, &place);
	}
	weft_plan_close(&place.plan);
	weft_topology_close(&place.topology);
	return rc;
}

void weft__thread_pin(struct weft_node *node, const struct weft__thread *thread)
{
	struct weft_cpuset cpus = {0};
	char text[64];

	if (thread == &node->runner_thread)
		cpus = node->runner_cpus;
	else if (thread->cpu >= 0)
		weft_cpuset_add(&cpus, (unsigned int)thread->cpu);
	if (!weft_cpuset_is_empty(&cpus) &&
	    pthread_setaffinity_np(pthread_self(), sizeof cpus.words, (cpu_set_t *)cpus.words) != 0)
		weft__node_degrade(&node->core, WEFT_REQUIRE_PINNING, "a thread could not be pinned to CPU %s",
				   weft_cpuset_format(&cpus, text, sizeof text));
}

/* Containers often forbid to bind memory; then it is wherever the first touch falls. */
static bool may_bind(struct weft_node *node, int numa)
{
	struct weft_segment_opts opts;
	struct weft_segment segment;

	weft_segment_opts_init(&opts, sizeof opts);
	opts.len_bytes = 1;
	opts.pages = WEFT_PAGES_SMALL;
	opts.numa_node = numa;
	if (weft_segment_open(&opts, &segment) == 0) {
		weft_segment_close(&segment);
		return true;
	}
	weft__node_degrade(&node->core, 0, "memory is not bound to NUMA node %d, where a worker is: %s", numa,
			   weft_last_error());
	return false;
}

/* Such an arena begins on 4 KiB pages, which would hide a lack of huge ones. */
static bool starts_small(const struct weft_node *node)
{
	return node->core.opts.flags & WEFT__NODE_LAZY_MEMORY && !(node->core.opts.require & WEFT_REQUIRE_HUGE_PAGES);
}

int weft__node_open_memory(struct weft_node *node)
{
	int numa = node->threads[0].numa;
	struct weft_arena_opts opts;
	int rc;

	node->binds = numa < 0 || may_bind(node, numa);
	for (unsigned int i = 0; !node->binds && i < WEFT__WORKERS_MAX; i++)
		node->threads[i].numa = -1;
	weft_arena_opts_init(&opts, sizeof opts);
	opts.incarnation = node->core.incarnation;
	opts.max_bytes = node->core.opts.memory_max_bytes;
	if (opts.data_segment_bytes > opts.max_bytes) /* the fabric says how much it wants each time */
		opts.data_segment_bytes = opts.max_bytes & ~(((size_t)2 << 20) - 1);
	opts.pages = node->core.simulation ? WEFT_PAGES_PRIVATE : node->core.opts.pages;
	opts.numa_node = node->threads[0].numa;
	rc = weft_arena_open(&opts, &node->core.arena);
	return rc == 0 && starts_small(node) ? weft__arena_start_small(node->core.arena) : rc;
}

const char *weft_require_name(enum weft_require bit)
{
	switch (bit) {
	case WEFT_REQUIRE_HUGE_PAGES:
		return "huge-pages";
	case WEFT_REQUIRE_PINNING:
		return "pinning";
	case WEFT_REQUIRE_SLEEP:
		return "sleep";
	case WEFT_REQUIRE_INVARIANT_CLOCK:
		return "invariant-clock";
	case WEFT_REQUIRE_ZERO_COPY:
		return "zero-copy";
	case WEFT_REQUIRE_NETWORKS:
		return "networks";
	}
	return "?";
}

/* What the machine, or the system, does not have. */
static void look_for_lacks(struct weft_node *node)
{
	size_t sparse_bytes = starts_small(node) ? WEFT__SPARSE_DATA_BYTES : 0;
	struct weft_worker_stats worker;
	struct weft_arena_stats arena;
	struct weft_clock_info clock;

	weft_worker_describe(node->core.contexts[0]->worker, &worker);
	weft_arena_describe(node->core.arena, &arena);
	weft_clock_describe(&clock);
	if (!worker.membarrier)
		weft__node_degrade(&node->core, WEFT_REQUIRE_SLEEP,
				   "no membarrier: a sleeping worker may notice a message only after its back-stop");
	if (arena.small_bytes > WEFT__SMALL_CONTROL_BYTES + sparse_bytes)
		weft__node_degrade(
			&node->core, WEFT_REQUIRE_HUGE_PAGES,
			"shareable memory is on 4 KiB pages: reserve huge pages (vm.nr_hugepages), or Linux 6.1");
	if (clock.reason[0])
		weft__node_degrade(&node->core, WEFT_REQUIRE_INVARIANT_CLOCK, "the clock is %s: %s", clock.source,
				   clock.reason);
	for (unsigned int i = 0; i < node->core.rail_count; i++)
		if (!(node->core.rails[i].driver->caps & (WEFT_DRIVER_SHARES | WEFT_DRIVER_PLACES)))
			weft__node_degrade(&node->core, WEFT_REQUIRE_ZERO_COPY, "driver %s copies every message",
					   node->core.rails[i].driver->name);
}

/* What was asked for as a requirement and is missing. */
int weft__node_check_required(struct weft_node *node)
{
	look_for_lacks(node);
	if (!(node->core.opts.require & node->core.lacking))
		return 0;
	for (unsigned int i = 0; i < node->core.degraded_count; i++)
		if (node->core.opts.require & node->core.degraded_require[i])
			return weft_set_error(WEFT_EDEGRADED, "node \"%s\" requires %s and cannot have it: %s",
					      node->core.name, weft_require_name(node->core.degraded_require[i]),
					      node->core.degraded[i]);
	return weft_set_error(WEFT_EDEGRADED, "node \"%s\" lacks a required capability (bits %#x)", node->core.name,
			      node->core.opts.require & node->core.lacking);
}
