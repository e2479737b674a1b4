/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft sim`: scenarios for the overlay's simulator, the traffic that runs during them, and what is measured.
 */
#ifndef SIM_SIM_H
#define SIM_SIM_H

#include <jansson.h>
#include <stdio.h>
#include <weft/overlay_sim.h>
#include <weft/random.h>

#define SIM_SECOND_NS UINT64_C(1000000000)
#define SIM_STEP_NS (SIM_SECOND_NS / 100)
#define SIM_ORIGINS 4     /* the first hosts broadcast; no scenario kills them or cuts them off */
#define SIM_FLOW_STEPS 10 /* one message in each step, and so many between the same two hosts */

struct sim_settings {
	struct weft_overlay_sim_opts opts;
	const char *switch_to;
	unsigned int percent; /* of the hosts: killed, or in the minority */
	unsigned int partitions;
	unsigned int rate; /* broadcasts a second */
	uint64_t duration_ns;
};

struct sim_host_status {
	bool is_minority;
	bool is_disturbed;                    /* it is down or cut off, or others may still think so */
	uint32_t next_broadcast[SIM_ORIGINS]; /* one more than the last that it got */
};

struct sim_broadcast {
	uint32_t step, expected, delivered;
};

struct sim_step {
	unsigned int running, agreeing; /* hosts; and those that count the right number of members */
	bool is_delivered;              /* the message that was sent in it */
	const char *event;              /* what the scenario did before it, or NULL */
};

struct sim_run {
	struct sim_settings settings;
	struct weft_overlay_sim *sim;
	struct weft_random random;
	struct sim_host_status *hosts;
	struct sim_step *steps;
	struct sim_broadcast *broadcasts;
	uint32_t step_count, broadcast_count;
	uint32_t first_awaited; /* broadcast, for sim_gets_broadcasts */
	const char *event;
	bool has_traffic;
	unsigned int flow_from, flow_to;
	uint64_t offered, delivered, refused_broadcasts, missed, misordered, false_deaths;
	json_t *results; /* a key ends with its unit */
	const char *failure;
};

struct sim_scenario {
	const char *name;
	void (*run)(struct sim_run *run); /* on a cluster that has formed */
	uint64_t duration_ns;
	unsigned int percent, rate;
};

/* ---- run.c: these end the process if memory runs out ---- */

void sim_open(struct sim_run *run);
void sim_close(struct sim_run *run);
void sim_start_host(struct sim_run *run, unsigned int host, unsigned int seed);
void sim_advance(struct sim_run *run, uint64_t duration_ns);
/* Returns how long it took until the condition held. After a minute it gives up and sets run->failure to the text. */
uint64_t sim_await(struct sim_run *run, bool (*holds)(struct sim_run *run), const char *failure);
/* Each running host has exactly the running hosts as live members. */
bool sim_agrees(struct sim_run *run);
/* 99 % of the running hosts have got first_awaited or a later broadcast. */
bool sim_gets_broadcasts(struct sim_run *run);
/* A running host that is not in the minority, from first on; opts.hosts if there is none. */
unsigned int sim_pick(struct sim_run *run, unsigned int first);

/* ---- scenarios.c ---- */

/* NULL: there is none of that name. */
const struct sim_scenario *sim_scenario(const char *name);
/* Forms the cluster, runs the scenario and fills in run->results. */
void sim_perform(struct sim_run *run, const struct sim_scenario *scenario);

/* ---- svg.c ---- */

void sim_draw(const struct sim_run *run, const char *scenario, FILE *file);

#endif
