/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The network as a whole.
 */
#include "sim/sim_private.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/opts.h>

#define SIM_LEAST_ANYWHERE 1200u

void weft_sim_opts_init(struct weft_sim_opts *opts, size_t size)
{
	const struct weft_sim_opts defaults = {
		.link.delay_ns = 10000,
		.link.payload_max = 1472,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check(const struct weft_sim_opts *opts)
{
	if (!opts->clock || !weft_clock_is_virtual(opts->clock))
		return weft_set_error(WEFT_EINVAL,
				      "a simulated network needs a virtual clock: weft_clock_virtual_open");
	return weft__sim_link_check(&opts->link);
}

int weft_sim_open(const struct weft_sim_opts *given, struct weft_sim **out)
{
	struct weft_sim_opts full, *opts = &full;
	struct weft_sim *sim;
	int rc = WEFT_OPTS_TAKE_UNSIZED(weft_sim_opts, &full, given, link);

	if (rc == 0)
		rc = check(opts);
	if (rc < 0)
		return rc;
	sim = calloc(1, sizeof *sim);
	if (!sim)
		return weft_set_error(WEFT_ENOMEM, "no memory for a simulated network");
	sim->opts = *opts;
	weft_list_init(&sim->woken);
	sim->driver = weft__sim_driver;
	/* Else it is as anywhere. */
	sim->driver.payload_least = opts->link.payload_max < SIM_LEAST_ANYWHERE ? opts->link.payload_max : 0;
	*out = sim;
	return 0;
}

void weft_sim_close(struct weft_sim **out)
{
	struct weft_sim *sim = *out;

	WEFT_ASSERT(sim->net_count == 0);
	for (uint32_t i = 0; i < sim->heap.count; i++)
		free(sim->heap.events[i]);
	free(sim->heap.events);
	weft_hash_table_fini(&sim->links, weft__sim_link_free);
	weft_hash_table_fini(&sim->hosts, weft__sim_host_free);
	free(sim);
	*out = NULL;
}

const struct weft_net_driver *weft_sim_driver(struct weft_sim *sim)
{
	return &sim->driver;
}

void weft__sim_set_driver(struct weft_sim *sim, const struct weft__sim_driver_model *model)
{
	WEFT_ASSERT(sim->net_count == 0);
	sim->model = *model;
	sim->driver.timing = model->timing;
	sim->driver.caps |= model->caps;
}

uint64_t weft_sim_next_ns(const struct weft_sim *sim)
{
	if (sim->waiting)
		return 0;
	return sim->heap.count ? sim->heap.events[0]->due_ns : WEFT_NEVER;
}

struct weft_worker *weft_sim_next_woken(struct weft_sim *sim)
{
	struct weft_list *first;

	weft__sim_arrive(sim);
	first = weft_list_pop_front(&sim->woken);
	return first ? WEFT_CONTAINER_OF(first, struct sim_net, in_woken)->runner : NULL;
}

void weft_sim_describe(const struct weft_sim *sim, struct weft_sim_stats *out)
{
	*out = sim->stats;
}
