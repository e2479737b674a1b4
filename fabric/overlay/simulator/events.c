/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's virtual clock: events in time order, and the hosts' ticks.
 */
#include "overlay/simulator/simulator.h"

#define TICK_MIN_NS 1000 /* so that the clock advances even if a host always wants another tick */

static bool is_earlier(const struct weft__overlay_sim_event *a, const struct weft__overlay_sim_event *b)
{
	return a->time_ns != b->time_ns ? a->time_ns < b->time_ns : a->order < b->order;
}

void weft__overlay_sim_schedule(struct weft_overlay_sim *sim, uint64_t time_ns,
				void (*run)(struct weft_overlay_sim *sim, void *object), void *object)
{
	struct weft__overlay_sim_event event = {time_ns, sim->next_order++, run, object};
	size_t at = sim->event_count;

	WEFT_ASSERT(time_ns >= sim->now_ns);
	if (at == sim->event_capacity) {
		struct weft__overlay_sim_event *larger = reallocarray(sim->events, 2 * at + 64, sizeof event);

		if (!larger) {
			sim->is_out_of_memory = true;
			return;
		}
		sim->events = larger;
		sim->event_capacity = 2 * at + 64;
	}
	for (; at && is_earlier(&event, &sim->events[(at - 1) / 2]); at = (at - 1) / 2)
		sim->events[at] = sim->events[(at - 1) / 2];
	sim->events[at] = event;
	sim->event_count++;
}

static struct weft__overlay_sim_event pop(struct weft_overlay_sim *sim)
{
	struct weft__overlay_sim_event *events = sim->events, first = events[0], last = events[--sim->event_count];
	size_t at = 0;

	for (size_t child = 1; child < sim->event_count; at = child, child = 2 * at + 1) {
		if (child + 1 < sim->event_count && is_earlier(&events[child + 1], &events[child]))
			child++;
		if (!is_earlier(&events[child], &last))
			break;
		events[at] = events[child];
	}
	events[at] = last;
	return first;
}

void weft__overlay_sim_run_until(struct weft_overlay_sim *sim, uint64_t end_ns)
{
	while (!sim->is_out_of_memory && sim->event_count && sim->events[0].time_ns <= end_ns) {
		struct weft__overlay_sim_event event = pop(sim);

		sim->now_ns = event.time_ns;
		event.run(sim, event.object);
	}
	if (!sim->is_out_of_memory)
		sim->now_ns = end_ns;
}

static void tick(struct weft_overlay_sim *sim, void *object)
{
	struct weft__overlay_sim_host *host = object;

	if (!host->is_running || host->tick_ns != sim->now_ns)
		return;
	host->tick_ns = WEFT_NEVER;
	if (host->paused_until_ns <= sim->now_ns)
		weft__overlay_tick(weft__overlay_sim_input_begin(host));
	weft__overlay_sim_input_end(host);
}

struct weft__overlay *weft__overlay_sim_input_begin(struct weft__overlay_sim_host *host)
{
	WEFT_ASSERT(host->is_running);
	host->overlay.context.now_ns = host->sim->now_ns;
	return &host->overlay;
}

void weft__overlay_sim_input_end(struct weft__overlay_sim_host *host)
{
	uint64_t time_ns = host->overlay.context.deadline_ns;

	if (time_ns < host->sim->now_ns + TICK_MIN_NS)
		time_ns = host->sim->now_ns + TICK_MIN_NS;
	if (time_ns < host->paused_until_ns)
		time_ns = host->paused_until_ns;
	if (time_ns < host->tick_ns) {
		host->tick_ns = time_ns;
		weft__overlay_sim_schedule(host->sim, time_ns, tick, host);
	}
}
