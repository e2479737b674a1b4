/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's view of a test between hosts. It samples every process (sample.h), prints a line for each flow and interval, and
 * sums the flows up at the end, also if the test is cut short.
 */
#include "common/packet_loss.h"
#include "perf/control.h"
#include "perf/protocol.h"
#include "perf/sweep.h"
#include "perf/traffic.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define TICK_NS (50 * PERF_MS)
#define SAMPLE_NS (10000 * PERF_MS)
#define SAMPLE_AFTER_FAILURE_NS (500 * PERF_MS)
#define SATURATED 0.85 /* of a NIC's speed or a worker's time */
#define STARVED 0.75   /* of its time, a worker waits for a CPU; its delays then look like a queue */
#define CONTENDED 0.25
#define COARSE_PER_SECOND 4
#define INTERVAL_ROWS_MAX 100000

struct perf_monitor {
	struct perf_side *side;
	const struct perf_test *test;
	unsigned int ranks;
	struct weft_timer timer;
	uint64_t due_ns;  /* the end of the current interval */
	bool is_sampling; /* that interval waits for the servers' samples */
	json_t *intervals;
	/* Samples by rank: from the start, from the start of the interval, and the newest. NULL for a server that gives none. */
	json_t *first[PERF_PROCESSES_MAX], *previous[PERF_PROCESSES_MAX], *latest[PERF_PROCESSES_MAX];
};

static void replace(json_t **slot, json_t *sample)
{
	json_decref(*slot);
	*slot = sample;
}

static double increase(const json_t *before, const json_t *after, const char *name)
{
	return fmax(real_field(after, name) - real_field(before, name), 0);
}

static json_t *item(const json_t *sample, const char *array, size_t index)
{
	return json_array_get(json_object_get(sample, array), index);
}

static void request_samples(struct perf_monitor *monitor, bool with_nics)
{
	if (monitor->side->control)
		perf_control_request_samples(monitor->side->control, with_nics);
	replace(&monitor->latest[0], perf_sample(monitor->side, with_nics));
}

/* Returns whether all have come. */
static bool receive_samples(struct perf_monitor *monitor)
{
	return !monitor->side->control || perf_control_take_samples(monitor->side->control, monitor->latest);
}

static void await_samples(struct perf_monitor *monitor, uint64_t timeout_ns)
{
	uint64_t deadline_ns = perf_now() + timeout_ns;

	request_samples(monitor, true);
	while (!receive_samples(monitor) && perf_now() < deadline_ns)
		weft_worker_turn(monitor->side->worker, deadline_ns);
}

static const char *name_of(const struct perf_monitor *monitor, unsigned int rank)
{
	return rank ? monitor->side->opts->to[rank - 1] : *monitor->side->member ? monitor->side->member : "client";
}

/* NULL without two samples. */
static json_t *cpu_percent(const json_t *before, const json_t *after)
{
	return before && before != after
		       ? json_real(100 * increase(before, after, "cpu_ns") / increase(before, after, "time_ns"))
		       : NULL;
}

static void set_rate(json_t *flow, double per_second, size_t len_bytes)
{
	json_object_update_new(flow, json_pack("{sf sf sf}", "per_second", per_second, "bytes_per_second",
					       per_second * (double)len_bytes, "bits_per_second",
					       8 * per_second * (double)len_bytes));
}

/* Gives what a flow has done since the samples in `since`; NULL if there is no such flow, or no news of it. */
static json_t *flow_since(const struct perf_monitor *monitor, json_t *const *since, unsigned int from, unsigned int to)
{
	const json_t *before = item(since[from], "flows", to), *after = item(monitor->latest[from], "flows", to);
	double elapsed_ns = increase(since[from], monitor->latest[from], "time_ns"),
	       messages = increase(before, after, "messages");
	json_t *flow;

	if (!before || !json_object_size(after) || elapsed_ns < 1)
		return NULL;
	flow = json_pack("{ss ss sf so* so*}", "from", name_of(monitor, from), "to", name_of(monitor, to),
			 "received_bytes", messages * (double)monitor->side->opts->len_bytes, "sender_cpu_percent",
			 cpu_percent(since[from], monitor->latest[from]), "receiver_cpu_percent",
			 cpu_percent(since[to], monitor->latest[to]));
	set_rate(flow, messages * 1e9 / elapsed_ns, monitor->side->opts->len_bytes);
	if (json_object_get(after, "sent_packets"))
		json_object_update_new(flow, json_pack("{sf sf sf}", "retransmits",
						       increase(before, after, "retransmits"), "sent_packets",
						       increase(before, after, "sent_packets"), "lost_percent",
						       loss_percent(increase(before, after, "lost_packets"),
								    increase(before, after, "sent_packets"))));
	return flow;
}

static void end_interval(struct perf_monitor *monitor)
{
	for (unsigned int from = 0; from < monitor->ranks; from++)
		for (unsigned int to = 0; to < monitor->ranks; to++) {
			json_t *flow = flow_since(monitor, monitor->previous, from, to);

			if (!flow)
				continue;
			json_object_update_new(
				flow,
				json_pack("{sf sf}", "start_ns",
					  increase(monitor->first[from], monitor->previous[from], "time_ns"), "end_ns",
					  increase(monitor->first[from], monitor->latest[from], "time_ns")));
			if (!monitor->side->opts->json)
				perf_interval_print(flow, !json_array_size(monitor->intervals));
			if (json_array_size(monitor->intervals) < INTERVAL_ROWS_MAX)
				json_array_append(monitor->intervals, flow);
			json_decref(flow);
		}
	for (unsigned int rank = 0; rank < monitor->ranks; rank++)
		replace(&monitor->previous[rank], json_incref(monitor->latest[rank]));
}

static void on_tick(struct weft_timer *timer, void *user)
{
	struct perf_monitor *monitor = user;
	struct perf_side *side = monitor->side;
	uint64_t now_ns = perf_now(), interval_ns = side->opts->interval_ns;

	if (stream_interrupted && !side->lost)
		side->lost = -WEFT_EINTR;
	perf_counters_update(&side->counters, side->peer);
	if (monitor->is_sampling && (receive_samples(monitor) || now_ns >= monitor->due_ns + interval_ns / 2)) {
		end_interval(monitor);
		monitor->due_ns += ((now_ns - monitor->due_ns) / interval_ns + 1) * interval_ns;
		monitor->is_sampling = false;
	} else if (!monitor->is_sampling && now_ns >= monitor->due_ns) {
		request_samples(monitor, false);
		monitor->is_sampling = true;
	}
	weft_timer_set(side->worker, timer, MIN(now_ns + TICK_NS, monitor->is_sampling ? WEFT_NEVER : monitor->due_ns));
}

int perf_monitor_start(struct perf_side *side)
{
	const struct perf_opts *opts = side->opts;
	const struct perf_test *test = opts->to_count ? perf_test_find(opts->test_apart) : NULL;
	struct perf_monitor *monitor;

	if (!test || !test->transport)
		return 0;
	side->monitor = monitor = malloc(sizeof *monitor);
	if (!monitor)
		return weft_set_error(WEFT_ENOMEM, "no memory for samples");
	*monitor = (struct perf_monitor){.side = side,
					 .test = test,
					 .ranks = opts->to_count + 1,
					 .intervals = json_array()};
	await_samples(monitor, SAMPLE_NS);
	for (unsigned int rank = 0; rank < monitor->ranks; rank++) {
		monitor->first[rank] = json_incref(monitor->latest[rank]);
		monitor->previous[rank] = json_incref(monitor->latest[rank]);
	}
	monitor->due_ns = opts->interval_ns ? perf_now() + opts->interval_ns : WEFT_NEVER;
	if (opts->is_single)
		stream_catch_signals();
	weft_timer_init(&monitor->timer, on_tick, monitor);
	weft_timer_set(side->worker, &monitor->timer, perf_now() + TICK_NS);
	return 0;
}

/*
 * The share of its time in which a process's busiest worker had work; CPU time would also count idle polling. Two ends that wait
 * for their cores stall each other long before either is always busy, so such a worker counts as saturated.
 */
static double utilization(const struct perf_monitor *monitor, unsigned int rank, bool *is_starved)
{
	const json_t *first = monitor->first[rank], *latest = monitor->latest[rank], *before, *after;
	double elapsed_ns = increase(first, latest, "time_ns"), most = 0;

	for (size_t i = 0; (before = item(first, "workers", i)) && (after = item(latest, "workers", i)); i++) {
		double queued_ns = increase(before, after, "queued_ns");
		double busy = increase(before, after, "busy_ns") / fmax(elapsed_ns - queued_ns, 1);

		*is_starved |= queued_ns > STARVED * elapsed_ns;
		most = fmax(most, busy > CONTENDED && queued_ns > CONTENDED * elapsed_ns ? SATURATED + busy : busy);
	}
	return most;
}

/* NULL if nothing shows it. */
static const char *bottleneck(const struct perf_monitor *monitor, const json_t *flow, unsigned int from,
			      unsigned int to)
{
	const json_t *counters = item(monitor->latest[from], "flows", to);
	bool is_starved = false;
	double sender = utilization(monitor, from, &is_starved), receiver = utilization(monitor, to, &is_starved);

	if (real_field(flow, "nic_percent") > 100 * SATURATED)
		return "link";
	if (!monitor->test->transport->send && monitor->side->opts->window == 1)
		return "window";
	if (fmax(sender, receiver) > SATURATED)
		return sender > receiver ? "sender's core" : "receiver's core";
	if (is_starved || !real_field(counters, "readings"))
		return NULL;
	return real_field(counters, "congested_readings") >= real_field(counters, "readings") / 2 ? "link" : "window";
}

/* Gives the flow's figures for the whole test, or NULL. */
static json_t *summarize(const struct perf_monitor *monitor, const struct perf_result *result, unsigned int from,
			 unsigned int to)
{
	static const char *const copied[] = {"started", "network", "cipher", "datagram_bytes"};
	const struct perf_opts *opts = monitor->side->opts;
	json_t *flow = flow_since(monitor, monitor->first, from, to), *last = item(monitor->latest[from], "flows", to);
	json_t *nic = json_object_get(last, "nic") ?: json_object_get(item(monitor->first[from], "flows", to), "nic");
	double per_second = opts->traffic ? real_field(last, "per_second") : result->rate;
	bool keeps_up = opts->rate && result->rate >= 0.95 * (double)opts->rate;

	if (!flow)
		return NULL;
	if (!result->is_partial && per_second > 0) /* without the warm-up */
		set_rate(flow, per_second, opts->len_bytes);
	if (real_field(nic, "bits_per_second") > 0)
		json_object_set_new(flow, "nic_percent",
				    json_real(100 * real_field(flow, "bits_per_second") /
					      real_field(nic, "bits_per_second")));
	for (size_t i = 0; i < sizeof copied / sizeof *copied; i++)
		json_object_set(flow, copied[i], json_object_get(last, copied[i]));
	json_object_set(flow, "nic", nic);
	json_object_set(flow, "sender_cores", json_object_get(monitor->latest[from], "cores"));
	json_object_set(flow, "receiver_cores", json_object_get(monitor->latest[to], "cores"));
	if (!result->is_partial || stream_interrupted)
		json_object_set_new(flow, "limited_by",
				    json_string(keeps_up ? "offered rate" : bottleneck(monitor, flow, from, to)));
	return flow;
}

static void add_flows(const struct perf_monitor *monitor, struct perf_result *result)
{
	double per_second = 0;
	json_t *flows = json_array();

	for (unsigned int from = 0; from < monitor->ranks; from++)
		for (unsigned int to = 0, count = 0; to < monitor->ranks; to++) {
			json_t *flow = summarize(monitor, result, from, to);

			if (flow && (!count++ || !monitor->test->transport->multicasts))
				per_second += real_field(flow, "per_second");
			if (json_object_get(flow, "retransmits"))
				json_object_set_new(result->details, "retransmits",
						    json_real(real_field(result->details, "retransmits") +
							      real_field(flow, "retransmits")));
			json_array_append_new(flows, flow); /* NULL adds nothing */
		}
	if (result->is_partial) {
		result->rate = per_second;
		result->bytes_per_second = per_second * (double)monitor->side->opts->len_bytes;
	}
	json_object_update_new(result->details, json_pack("{sb so so}", "complete", !result->is_partial, "flows", flows,
							  "intervals", monitor->intervals));
}

void perf_monitor_end(struct perf_side *side, int status, struct perf_result *result)
{
	struct perf_monitor *monitor = side->monitor;
	uint64_t interval_ns = monitor ? side->opts->interval_ns : 0;
	char error[WEFT_ERROR_BYTES];

	if (!monitor)
		return;
	snprintf(error, sizeof error, "%s", weft_last_error());
	weft_timer_cancel(side->worker, &monitor->timer);
	await_samples(monitor, status < 0 ? SAMPLE_AFTER_FAILURE_NS : SAMPLE_NS);
	/* A remainder that holds only a few messages would show a rate far from the true one. */
	if (interval_ns && increase(monitor->previous[0], monitor->latest[0], "time_ns") > (double)interval_ns / 4)
		end_interval(monitor);
	result->is_partial = status < 0;
	add_flows(monitor, result);
	if (status == 0 && !side->opts->rate && monitor->test->transport->send && interval_ns &&
	    result->rate < COARSE_PER_SECOND)
		fputs("weft perf: this link carries few messages of this size, so the test overran and its intervals are coarse: lower --size\n",
		      stderr);
	for (unsigned int rank = 0; rank < monitor->ranks; rank++) {
		json_decref(monitor->first[rank]);
		json_decref(monitor->previous[rank]);
		json_decref(monitor->latest[rank]);
	}
	free(monitor);
	side->monitor = NULL;
	if (status < 0)
		weft_set_error(-status, "%s", error);
}
