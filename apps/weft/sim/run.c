/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Steps the simulator, sends the traffic and checks what arrives.
 */
#include "common/command.h"
#include "common/progress.h"
#include "sim/sim.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define AWAIT_MAX_NS (60 * SIM_SECOND_NS)

static void check(int rc)
{
	if (rc < 0) {
		progress_clear();
		exit(command_fail());
	}
}

/* Makes room for one more, doubling at each power of two. */
static void *grow(void *array, uint32_t count, size_t size_bytes)
{
	if (!(count & (count - 1)) && !(array = reallocarray(array, 2 * (size_t)count + 1, size_bytes)))
		check(weft_set_error(WEFT_ENOMEM, "no memory for the results: simulate a shorter time"));
	return array;
}

/* ---- what arrives ---- */

static void on_broadcast(struct sim_run *run, struct sim_host_status *host, int origin, uint32_t index)
{
	run->misordered += index < host->next_broadcast[origin];
	host->next_broadcast[origin] = index + 1;
	run->broadcasts[index].delivered++;
}

static void on_unicast(struct sim_run *run, uint32_t step)
{
	for (uint32_t i = step; i < run->step_count && i / SIM_FLOW_STEPS == step / SIM_FLOW_STEPS; i++)
		run->misordered += run->steps[i].is_delivered;
	run->steps[step].is_delivered = true;
	run->delivered++;
}

static void on_message(unsigned int host, const struct weft_overlay_message *message, void *user)
{
	struct sim_run *run = user;
	uint32_t index;

	memcpy(&index, message->data, sizeof index);
	run->missed += message->missed;
	if (message->is_broadcast)
		on_broadcast(run, &run->hosts[host], weft_overlay_sim_host(run->sim, message->origin), index);
	else
		on_unicast(run, index);
}

static void on_member(unsigned int host, const struct weft_overlay_member *member, void *user)
{
	struct sim_run *run = user;

	if (member->state == WEFT_OVERLAY_DEAD && !run->hosts[host].is_disturbed)
		run->false_deaths += !run->hosts[weft_overlay_sim_host(run->sim, member->id)].is_disturbed;
}

/* ---- traffic ---- */

static bool is_in_majority(const struct sim_run *run, unsigned int host)
{
	return weft_overlay_sim_is_running(run->sim, host) && !run->hosts[host].is_minority;
}

unsigned int sim_pick(struct sim_run *run, unsigned int first)
{
	unsigned int hosts = run->settings.opts.hosts, count = hosts - first;
	unsigned int start = (unsigned int)weft_random_below(&run->random, count);

	for (unsigned int i = 0; i < count; i++)
		if (is_in_majority(run, first + (start + i) % count))
			return first + (start + i) % count;
	return hosts;
}

static void send_traffic(struct sim_run *run, uint32_t step)
{
	uint64_t rate = run->settings.rate, per_second = SIM_SECOND_NS / SIM_STEP_NS;
	uint32_t payload[16] = {step};

	if (step % SIM_FLOW_STEPS == 0) {
		run->flow_from = sim_pick(run, 0);
		run->flow_to = sim_pick(run, 0);
	}
	if (run->flow_from != run->flow_to && is_in_majority(run, run->flow_from) &&
	    is_in_majority(run, run->flow_to)) {
		run->offered++; /* one that is refused counts as not delivered */
		weft_overlay_sim_send(run->sim, run->flow_from, run->flow_to, payload, sizeof payload);
	}
	for (uint64_t i = step * rate / per_second; i < (step + UINT64_C(1)) * rate / per_second; i++) {
		payload[0] = run->broadcast_count;
		run->broadcasts = grow(run->broadcasts, run->broadcast_count, sizeof *run->broadcasts);
		run->broadcasts[run->broadcast_count] = (struct sim_broadcast){step, run->steps[step].running - 1, 0};
		if (weft_overlay_sim_broadcast(run->sim, i % SIM_ORIGINS, payload, sizeof payload) == 0)
			run->broadcast_count++;
		else
			run->refused_broadcasts++;
	}
}

/* ---- time ---- */

static struct sim_step sample(const struct sim_run *run)
{
	struct sim_step step = {.event = run->event};
	unsigned int hosts = run->settings.opts.hosts;

	for (unsigned int i = 0; i < hosts; i++)
		step.running += weft_overlay_sim_is_running(run->sim, i);
	for (unsigned int i = 0; i < hosts; i++)
		step.agreeing += weft_overlay_sim_is_running(run->sim, i) &&
				 weft_overlay_sim_count(run->sim, i, WEFT_OVERLAY_ALIVE) == step.running &&
				 weft_overlay_sim_count(run->sim, i, WEFT_OVERLAY_SUSPECT) == 0;
	return step;
}

void sim_advance(struct sim_run *run, uint64_t duration_ns)
{
	for (uint64_t done_ns = 0; done_ns < duration_ns; done_ns += SIM_STEP_NS) {
		uint32_t step = run->step_count++;

		run->steps = grow(run->steps, step, sizeof *run->steps);
		run->steps[step] = sample(run);
		run->event = NULL;
		if (run->has_traffic)
			send_traffic(run, step);
		if (step % (run->settings.opts.hosts < 1000 ? 100 : 1) == 0)
			progress_say("%.2f s simulated; %u of %u hosts know all members",
				     (double)weft_overlay_sim_now(run->sim) / SIM_SECOND_NS, run->steps[step].agreeing,
				     run->steps[step].running);
		check(weft_overlay_sim_run(run->sim, SIM_STEP_NS));
	}
}

uint64_t sim_await(struct sim_run *run, bool (*holds)(struct sim_run *run), const char *failure)
{
	uint64_t waited_ns = 0;

	for (; !holds(run); waited_ns += SIM_STEP_NS) {
		if (waited_ns >= AWAIT_MAX_NS) {
			run->failure = failure;
			break;
		}
		sim_advance(run, SIM_STEP_NS);
	}
	return waited_ns;
}

bool sim_agrees(struct sim_run *run)
{
	struct sim_step now = sample(run);
	unsigned int hosts = run->settings.opts.hosts;

	if (now.agreeing < now.running)
		return false;
	/* The counts are right, so the lists are right unless they hold a host that is down. */
	for (unsigned int i = 0; now.running < hosts && i < hosts; i++)
		for (unsigned int other = 0; weft_overlay_sim_is_running(run->sim, i) && other < hosts; other++)
			if (!weft_overlay_sim_is_running(run->sim, other) &&
			    weft_overlay_sim_state(run->sim, i, other) == WEFT_OVERLAY_ALIVE)
				return false;
	return true;
}

bool sim_gets_broadcasts(struct sim_run *run)
{
	unsigned int running = 0, reached = 0;

	for (unsigned int i = 0; i < run->settings.opts.hosts; i++) {
		bool has_one = false;

		for (unsigned int origin = 0; origin < SIM_ORIGINS; origin++)
			has_one |= run->hosts[i].next_broadcast[origin] > run->first_awaited;
		running += weft_overlay_sim_is_running(run->sim, i);
		reached += weft_overlay_sim_is_running(run->sim, i) && has_one;
	}
	return reached * 100 >= running * 99;
}

/* ---- setting up ---- */

void sim_start_host(struct sim_run *run, unsigned int host, unsigned int seed)
{
	check(weft_overlay_sim_start(run->sim, host, 0));
	if (seed != host)
		check(weft_overlay_sim_join(run->sim, host, seed));
}

void sim_open(struct sim_run *run)
{
	struct weft_overlay_sim_opts *opts = &run->settings.opts;

	opts->on_member = on_member;
	opts->on_message = on_message;
	opts->user = run;
	check(weft_overlay_sim_open(opts, &run->sim));
	weft_random_seed(&run->random, ~opts->seed);
	run->hosts = calloc(opts->hosts, sizeof *run->hosts);
	run->results = json_object();
	if (!run->hosts || !run->results)
		check(weft_set_error(WEFT_ENOMEM, "no memory for %u hosts", opts->hosts));
}

void sim_close(struct sim_run *run)
{
	weft_overlay_sim_close(&run->sim);
	json_decref(run->results);
	free(run->hosts);
	free(run->steps);
	free(run->broadcasts);
}
