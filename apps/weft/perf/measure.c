/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One measurement: the test, with the baseline and the distance between the cores around it.
 */
#include "common/output.h"
#include "common/progress.h"
#include "floor.h"
#include "perf/traffic.h"

/* One line before, and none while it runs: a bar would be drawn by one of the cores that are measured. */
static void say_until_when(const struct perf *perf)
{
	if (perf->test == &perf_soak)
		progress_say("sending %u messages", perf->opts.count);
	else
		progress_say("measuring %s for %g s, until about %s", perf->test->name, perf->opts.seconds,
			     TIME_OF_DAY_TEXT((double)wall_now_ns() + perf->opts.seconds * 1e9));
}

static int run(struct perf *perf)
{
	const struct perf_test *test = perf->test;

	if (perf->opts.traffic)
		return perf_traffic_measure(test, &perf->opts, &perf->result);
	if (*perf->opts.networks.peers)
		return perf_network_far(&perf->opts, test->measure, &perf->result);
	return test->run ? test->run(&perf->opts, &perf->result)
			 : perf_pair(&perf->opts, test->serve, test->measure, &perf->result);
}

/* With both sides on this host, the noisier core counts. */
static json_t *describe_host(const struct perf_opts *opts)
{
	json_t *host = perf_host_describe(opts->core_client, opts->seconds);
	json_t *other = opts->to_count || opts->core_server < 0 ? NULL : perf_noise(opts->core_server, opts->seconds);

	if (real_field(other, "noise_percent") > real_field(host, "noise_percent"))
		json_object_update(host, other);
	json_decref(other);
	return host;
}

int perf_measure(struct perf *perf)
{
	const struct perf_opts *opts = &perf->opts;
	int rc = perf_result_open(&perf->result);

	if (rc < 0)
		return rc;
	perf->opts.id = perf_random_id();
	say_until_when(perf);
	if (opts->describe_hosts)
		json_object_set_new(perf->result.details, "hosts", json_pack("[o]", describe_host(opts)));
	perf->line_before_ns = floor_placement(opts->core_client, opts->core_server);
	if (!perf->skips_baseline)
		perf_baseline_measure(perf);
	rc = run(perf);
	perf->line_after_ns = floor_placement(opts->core_client, opts->core_server);
	progress_clear();
	return rc;
}

void perf_measure_end(struct perf *perf)
{
	perf_result_close(&perf->result);
	weft_histogram_close(&perf->floor_ns);
}
