/* SPDX-License-Identifier: Apache-2.0 */
#include "membership_cluster.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

struct test_cluster cluster;

static void on_member(unsigned int host, const struct weft_overlay_member *member, void *user)
{
	int other = weft_overlay_sim_host(cluster.sim, member->id);

	(void)user;
	WEFT_ASSERT(other >= 0 && (member->state <= WEFT_OVERLAY_SUSPECT || !member->is_neighbour));
	if (!cluster.is_muted[host] && cluster.side[host] == cluster.side[other])
		cluster.events[other][member->reason]++;
}

void cluster_open(unsigned int hosts, const char *topology, uint64_t seed)
{
	struct weft_overlay_sim_opts opts;

	weft_overlay_sim_opts_init(&opts, sizeof opts);
	opts.hosts = hosts;
	opts.topology = topology;
	opts.seed = seed;
	opts.on_member = on_member;
	cluster = (struct test_cluster){.hosts = hosts,
					.side = calloc(hosts, sizeof *cluster.side),
					.events = calloc(hosts, sizeof *cluster.events),
					.is_muted = calloc(hosts, sizeof *cluster.is_muted)};
	WEFT_ASSERT(cluster.side && cluster.events && cluster.is_muted);
	WEFT_ASSERT(weft_overlay_sim_open(&opts, &cluster.sim) == 0);
}

void cluster_close(void)
{
	for (unsigned int i = 0; i < cluster.hosts; i++) {
		struct weft_overlay_stats stats = {0};

		if (weft_overlay_sim_is_running(cluster.sim, i))
			weft_overlay_sim_stats(cluster.sim, i, &stats, sizeof stats);
		WEFT_ASSERT(stats.malformed == 0);
	}
	weft_overlay_sim_close(&cluster.sim);
	free(cluster.side);
	free(cluster.events);
	free(cluster.is_muted);
}

void cluster_start(unsigned int host, unsigned int seed_host)
{
	WEFT_ASSERT(weft_overlay_sim_start(cluster.sim, host, 0) == 0);
	WEFT_ASSERT(weft_overlay_sim_join(cluster.sim, host, seed_host) == 0);
}

void cluster_form(unsigned int hosts, const char *topology, uint64_t seed)
{
	cluster_open(hosts, topology, seed);
	for (unsigned int i = 0; i < hosts; i++)
		cluster_start(i, 0);
	WEFT_ASSERT(cluster_reaches(cluster_is_stable, 20 * SECOND));
	cluster_clear_events();
}

void cluster_run(uint64_t duration_ns)
{
	WEFT_ASSERT(weft_overlay_sim_run(cluster.sim, duration_ns) == 0);
}

void cluster_set_side(unsigned int host, unsigned int side)
{
	cluster.side[host] = side;
	weft_overlay_sim_partition(cluster.sim, host, side);
}

void cluster_clear_events(void)
{
	memset(cluster.events, 0, cluster.hosts * sizeof *cluster.events);
}

unsigned int cluster_events(enum weft_overlay_reason reason)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < cluster.hosts; i++)
		count += cluster.events[i][reason];
	return count;
}

static bool runs(unsigned int host)
{
	return weft_overlay_sim_is_running(cluster.sim, host);
}

static unsigned int side_size(unsigned int side)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < cluster.hosts; i++)
		count += runs(i) && cluster.side[i] == side;
	return count;
}

bool cluster_agrees(void)
{
	unsigned int main_size = side_size(0);

	for (unsigned int i = 0; i < cluster.hosts; i++)
		if (runs(i) && (weft_overlay_sim_count(cluster.sim, i, WEFT_OVERLAY_SUSPECT) ||
				weft_overlay_sim_count(cluster.sim, i, WEFT_OVERLAY_ALIVE) !=
					(cluster.side[i] ? side_size(cluster.side[i]) : main_size)))
			return false;
	/* In a large cluster the counts will do. */
	for (unsigned int i = 0; cluster.hosts <= 256 && i < cluster.hosts; i++)
		for (unsigned int j = 0; runs(i) && j < cluster.hosts; j++)
			if (runs(j) && cluster.side[i] == cluster.side[j] &&
			    weft_overlay_sim_state(cluster.sim, i, j) != WEFT_OVERLAY_ALIVE)
				return false;
	return true;
}

struct neighbour_list {
	unsigned int count, hosts[256];
};

static void list_neighbour(const struct weft_overlay_member *member, void *user)
{
	struct neighbour_list *list = user;

	if (list->count < sizeof list->hosts / sizeof *list->hosts)
		list->hosts[list->count++] = (unsigned int)weft_overlay_sim_host(cluster.sim, member->id);
}

static void list_neighbours(unsigned int host, struct neighbour_list *list)
{
	list->count = 0;
	if (runs(host))
		weft_overlay_sim_neighbours(cluster.sim, host, list_neighbour, list);
}

unsigned int cluster_degree(unsigned int host)
{
	struct neighbour_list list;

	list_neighbours(host, &list);
	return list.count;
}

bool cluster_are_neighbours(unsigned int host, unsigned int other)
{
	struct neighbour_list list;

	list_neighbours(host, &list);
	for (unsigned int i = 0; i < list.count; i++)
		if (list.hosts[i] == other)
			return true;
	return false;
}

/* Returns the size of the largest group. *is_whole: every side is one group, and no link is one-sided. */
static unsigned int find_components(bool *is_whole)
{
	unsigned int *queue = calloc(cluster.hosts, sizeof *queue), largest = 0;
	bool *is_seen = calloc(cluster.hosts, sizeof *is_seen);

	WEFT_ASSERT(queue && is_seen);
	*is_whole = true;
	for (unsigned int start = 0; start < cluster.hosts; start++) {
		unsigned int count = 0;

		if (is_seen[start] || !runs(start))
			continue;
		is_seen[queue[count++] = start] = true;
		for (unsigned int next = 0; next < count; next++) {
			struct neighbour_list list;

			list_neighbours(queue[next], &list);
			for (unsigned int i = 0; i < list.count; i++) {
				if (!cluster_are_neighbours(list.hosts[i], queue[next]))
					*is_whole = false;
				else if (!is_seen[list.hosts[i]])
					is_seen[queue[count++] = list.hosts[i]] = true;
			}
		}
		*is_whole &= count == side_size(cluster.side[start]);
		largest = count > largest ? count : largest;
	}
	free(queue);
	free(is_seen);
	return largest;
}

unsigned int cluster_largest_component(void)
{
	bool is_whole;

	return find_components(&is_whole);
}

bool cluster_is_stable(void)
{
	bool is_stable = cluster_agrees();

	for (unsigned int i = 0; is_stable && i < cluster.hosts; i++)
		if (runs(i))
			weft_overlay_sim_topology(cluster.sim, i, &is_stable);
	if (is_stable)
		find_components(&is_stable);
	return is_stable;
}

bool cluster_reaches(bool (*condition)(void), uint64_t limit_ns)
{
	for (unsigned int step = 0; step < 100; step++) {
		cluster_run(limit_ns / 100);
		if (condition())
			return true;
	}
	return false;
}
