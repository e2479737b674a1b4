/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the hosts of a cluster in rounds of disjoint pairs, and then together. Agents (agent.h) run both ends of a pair, and
 * get their orders over the overlay, which routes around a dead link. So such a link costs only its own figures.
 */
#include "perf/cluster.h"

#include "common/hosts.h"
#include "common/progress.h"
#include "perf/agent.h"
#include "perf/job.h"
#include "perf/protocol.h"
#include "perf/sweep.h"
#include "perf/traffic.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define MARGIN_NS 100e3      /* further switches and sleeping CPUs add this much to a healthy link */
#define LOST_MIN_PACKETS 8   /* to name a link: a stalled host can cause a few */
#define NOISY_MARGIN_NS 20e6 /* several time slices */
#define LOSS_BYTES 1200      /* one packet */
#define LOSS_WINDOW 4
#define LOSS_PACKETS 5000 /* each way, in a second attempt */
#define GROUP_MAX 32      /* hosts of the fan-in and the all-to-all */

enum pair_step { STEP_LATENCY, STEP_LOSS, STEP_FORWARD, STEP_BACKWARD, STEP_COUNT };

struct host_pair {
	unsigned int ends[2], round, attempts;
	bool is_due;
	uint64_t agent;              /* the id of the one that runs; 0: none */
	json_t *results[STEP_COUNT]; /* the better of the attempts; for loss, the last */
	json_t *error;               /* of the last attempt */
	json_t *first_error;         /* of the one before */
};

struct cluster_run {
	struct perf_opts opts;
	const struct perf_thresholds *thresholds;
	struct cluster cluster;
	json_t *document, *hosts; /* the latter has those that take part */
	unsigned int host_count, rounds;
	struct host_pair *pairs, *pairs_end;
	struct perf_figures *figures; /* with space for all pairs */
	bool has_failures;
};

static const char *host_name(const struct cluster_run *run, unsigned int host)
{
	return text_field(json_array_get(run->hosts, host), "host");
}

static void append(struct cluster_run *run, const char *array, json_t *value)
{
	json_array_append_new(json_object_get(run->document, array), value);
}

static void skip_host(struct cluster_run *run, const char *name)
{
	append(run, "skipped_hosts", json_pack("{ss ss}", "host", name, "error", weft_last_error()));
	run->has_failures = true;
}

static bool has_failed(const struct cluster_run *run, const char *name)
{
	return json_object_get(json_object_get(run->document, "failed_hosts"), name);
}

/* Tells a dead host from a dead link, which the overlay routes around. */
static void check_host(struct cluster_run *run, const char *name)
{
	json_t *failed = json_object_get(run->document, "failed_hosts");
	bool is_down = !stream_interrupted && perf_agent_host_is_down(&run->cluster, name);

	if (stream_interrupted)
		return;
	if (!is_down)
		json_object_del(failed, name);
	else if (!has_failed(run, name))
		json_object_set_new(failed, name, json_string(TIME_TEXT(wall_now_ns(), 0)));
}

/* The hosts of --peers, or all. Those that can run an agent take part. */
static int find_hosts(struct cluster_run *run)
{
	json_t *members = run->opts.to_count ? json_object() : hosts_list(&run->cluster), *started = json_object(),
	       *host;
	int rc = members ? 0 : -WEFT_EIO;
	const char *name;

	for (unsigned int i = 0; i < run->opts.to_count; i++)
		json_object_set_new(members, run->opts.to[i], json_true());
	run->opts.id = perf_random_id();
	json_object_foreach(members, name, host) {
		if (stream_interrupted || rc == -WEFT_EACCES || rc == -WEFT_EVERSION ||
		    hosts_is_removed(&run->cluster, name))
			continue;
		progress_say("asking %s", name);
		rc = perf_agent_start(&run->cluster, name, &run->opts, json_pack("{ss}", "role", "host"));
		if (rc < 0)
			skip_host(run, name);
		else
			json_object_set(started, name, host);
	}
	json_object_foreach(started, name, host) {
		if (perf_agent_wait(&run->cluster, name, run->opts.id, &host) < 0) {
			skip_host(run, name);
			continue;
		}
		json_object_set_new(host, "host", json_string(name));
		perf_noise_note(json_object_get(run->document, "noisy_hosts"), name, real_field(host, "noise_percent"));
		json_array_append_new(run->hosts, host);
	}
	run->host_count = (unsigned int)json_array_size(run->hosts);
	if (stream_interrupted)
		weft_set_error(WEFT_EINTR, PERF_NO_RESULT);
	else if (run->host_count < 2 && members)
		weft_set_error(WEFT_EINVAL, "%s",
			       run->has_failures
				       ? text_field(json_array_get(json_object_get(run->document, "skipped_hosts"), 0),
						    "error")
				       : "it takes two hosts or more: see `weft members`");
	json_decref(started);
	json_decref(members);
	return stream_interrupted ? -WEFT_EINTR : run->host_count < 2 ? -WEFT_EINVAL : 0;
}

static int plan_pairs(struct cluster_run *run)
{
	run->rounds = MIN(run->opts.count, perf_round_count(run->host_count));
	run->opts.count = 0;
	run->pairs = run->pairs_end = calloc((size_t)run->rounds * (run->host_count / 2), sizeof *run->pairs);
	run->figures = calloc((size_t)run->rounds * (run->host_count / 2), sizeof *run->figures);
	if (!run->pairs || !run->figures)
		return weft_set_error(WEFT_ENOMEM, "no memory for the pairs: lower --count");
	for (unsigned int round = 0; round < run->rounds; round++)
		for (unsigned int host = 0; host < run->host_count; host++) {
			unsigned int peer = perf_partner(host, run->host_count, round, run->rounds);

			if (host < peer && peer < run->host_count)
				*run->pairs_end++ = (struct host_pair){.ends = {host, peer},
								       .round = round,
								       .is_due = true};
		}
	json_object_set_new(run->document, "sampled", json_boolean(run->rounds < perf_round_count(run->host_count)));
	return 0;
}

static double flow_field(const json_t *result, size_t flow, const char *name)
{
	return real_field(json_array_get(json_object_get(result, "flows"), flow), name);
}

/* A short first attempt looks for any loss. The second sends enough packets to tell its rate. */
static double loss_seconds(const struct host_pair *pair, double seconds)
{
	double packets = flow_field(pair->results[STEP_LOSS], 0, "sent_packets");

	return fmin(seconds / 2 * (packets > 0 ? fmin(fmax(LOSS_PACKETS / packets, 1), 10) : 1), 3600);
}

static double loss_of(const struct host_pair *pair, size_t flow)
{
	double percent = flow_field(pair->results[STEP_LOSS], flow, "lost_percent");
	double lost = round(percent / 100 * flow_field(pair->results[STEP_LOSS], flow, "sent_packets"));

	return lost >= LOST_MIN_PACKETS || (pair->attempts < 2 && !stream_interrupted) ? percent : 0;
}

static void start_step(struct cluster_run *run, struct host_pair *pair, enum pair_step step)
{
	struct perf_opts opts = run->opts;

	opts.id = perf_random_id();
	if (step == STEP_LATENCY) {
		opts.len_bytes = PERF_JOB_SMALL_BYTES;
		opts.seconds = fmax(opts.seconds / 4, 0.01);
	} else if (step == STEP_LOSS) { /* a full link drops packets too, so this load must fit any queue */
		opts.len_bytes = LOSS_BYTES;
		opts.window = LOSS_WINDOW;
		opts.pattern = PERF_BOTH_WAYS;
		opts.seconds = fmax(loss_seconds(pair, opts.seconds), 0.01);
	}
	if (step < STEP_FORWARD)
		opts.workers = opts.streams = 1;
	if (perf_agent_start(&run->cluster, host_name(run, pair->ends[step == STEP_BACKWARD]), &opts,
			     json_pack("{ss ss so}", "role", "client", "peer",
				       host_name(run, pair->ends[step != STEP_BACKWARD]), "plan",
				       perf_plan_encode(step < STEP_FORWARD ? "lat" : "bw", &opts, 1))) < 0)
		pair->error = json_string(weft_last_error());
	else
		pair->agent = opts.id;
}

/* What a step is judged by. The minimum round trip shows the network, whereas the median also shows busy CPUs. */
static double figure_of(const json_t *result, enum pair_step step)
{
	return step == STEP_LATENCY ? real_field(result, "min_round_trip_ns")
				    : flow_field(result, 0, "bytes_per_second");
}

static void finish_step(struct cluster_run *run, struct host_pair *pair, enum pair_step step)
{
	json_t *result, *worse = pair->results[step];
	int rc = perf_agent_wait(&run->cluster, host_name(run, pair->ends[step == STEP_BACKWARD]), pair->agent,
				 &result);

	pair->agent = 0;
	if (rc < 0 && rc != -WEFT_EINTR)
		pair->error = json_string(weft_last_error());
	if (rc < 0)
		return;
	if (worse && step != STEP_LOSS && (figure_of(worse, step) > figure_of(result, step)) == (step >= STEP_FORWARD))
		worse = result;
	else
		pair->results[step] = result;
	json_decref(worse);
}

static void finish_attempt(struct cluster_run *run, struct host_pair *pair)
{
	pair->attempts++;
	for (unsigned int end = 0; end < 2; end++)
		if (pair->error || has_failed(run, host_name(run, pair->ends[end])))
			check_host(run, host_name(run, pair->ends[end]));
}

/* Measures the pairs that are due. */
static void measure_pairs(struct cluster_run *run, const char *what)
{
	for (unsigned int i = 0; i < run->rounds * STEP_COUNT && !stream_interrupted; i++) {
		enum pair_step step = i % STEP_COUNT;

		progress_step(what, i, run->rounds * STEP_COUNT);
		for (struct host_pair *pair = run->pairs; pair < run->pairs_end; pair++) {
			if (!pair->is_due || pair->round != i / STEP_COUNT)
				continue;
			if (step == STEP_LATENCY) {
				pair->first_error = pair->error;
				pair->error = NULL;
			}
			if (!pair->error)
				start_step(run, pair, step);
		}
		for (struct host_pair *pair = run->pairs; pair < run->pairs_end; pair++) {
			if (pair->agent)
				finish_step(run, pair, step);
			if (pair->is_due && i + 1 == (pair->round + 1) * STEP_COUNT && !stream_interrupted)
				finish_attempt(run, pair);
		}
	}
}

/* The worse direction counts. */
static struct perf_figures figures_of(const struct cluster_run *run, const struct host_pair *pair)
{
	json_t *noisy = json_object_get(run->document, "noisy_hosts");
	double noise_percent = fmax(real_field(noisy, host_name(run, pair->ends[0])),
				    real_field(noisy, host_name(run, pair->ends[1])));
	double of[STEP_COUNT];

	for (enum pair_step step = 0; step < STEP_COUNT; step++)
		of[step] = figure_of(pair->results[step], step);
	return (struct perf_figures){pair->ends[0],
				     pair->ends[1],
				     of[STEP_LATENCY],
				     fmin(of[STEP_FORWARD], of[STEP_BACKWARD]),
				     .noise_percent = (uint8_t)fmin(noise_percent, 100),
				     .lost_percent = (float)fmax(loss_of(pair, 0), loss_of(pair, 1))};
}

/* Adds the figures to an object, and returns it. */
static json_t *with_figures(json_t *object, const struct perf_job_report *report, const struct perf_figures *figures)
{
	json_object_update_new(object,
			       json_pack("{ss* sf sf sf}", "symptom",
					 perf_job_symptom(report, figures, &report->between_hosts), "bits_per_second",
					 8 * figures->bytes_per_second, "min_round_trip_ns", figures->round_trip_ns,
					 "lost_percent", (double)figures->lost_percent));
	return object;
}

static json_t *link_object(const struct cluster_run *run, unsigned int a, unsigned int b)
{
	return json_pack("{s[ss]}", "hosts", host_name(run, a), host_name(run, b));
}

/* Gives the pair's figures, and the thresholds that they miss. */
static json_t *measured_link(const struct cluster_run *run, const struct host_pair *pair)
{
	json_t *link = link_object(run, pair->ends[0], pair->ends[1]), *flows[STEP_COUNT];

	for (enum pair_step step = 0; step < STEP_COUNT; step++)
		flows[step] = json_object_get(pair->results[step], "flows");
	json_object_update(link, pair->results[STEP_LATENCY]);
	json_object_del(link, "flows");
	json_object_update_new(link, perf_link_figures(json_array_get(flows[STEP_FORWARD], 0),
						       json_array_get(flows[STEP_BACKWARD], 0), flows[STEP_LOSS]));
	json_object_set_new(link, "missed", perf_thresholds_missed(run->thresholds, link));
	return link;
}

static void name_slow(struct cluster_run *run, const struct perf_job_report *report)
{
	json_object_set_new(run->document, "best", with_figures(json_object(), report, &report->between_hosts.best));
	json_object_set_new(run->document, "typical",
			    with_figures(json_object(), report, &report->between_hosts.typical));
	for (unsigned int host = 0; host < run->host_count; host++)
		if (report->hosts[host].is_slow)
			append(run, "slow_hosts",
			       with_figures(json_pack("{ss}", "host", host_name(run, host)), report,
					    &report->hosts[host]));
	for (const struct perf_figures *link = report->links; link < report->links + report->link_count; link++)
		if (link->is_slow)
			append(run, "slow_links", with_figures(link_object(run, link->a, link->b), report, link));
}

/* Returns how many pairs are due again, because they were slow or failed in their only attempt. With none, it names what is slow. */
static int judge(struct cluster_run *run)
{
	struct perf_job_report report = {.pairs = run->figures,
					 .host_count = run->host_count,
					 .margin_ns = MARGIN_NS,
					 .noisy_margin_ns = NOISY_MARGIN_NS,
					 .is_against_best = true};
	int rc;

	for (const struct host_pair *pair = run->pairs; pair < run->pairs_end; pair++)
		if (!pair->error && pair->results[STEP_BACKWARD])
			run->figures[report.pair_count++] = figures_of(run, pair);
	rc = report.pair_count ? perf_job_analyze(&report) : 0;
	for (struct host_pair *pair = run->pairs; pair < run->pairs_end && rc >= 0; pair++) {
		struct perf_figures figures = figures_of(run, pair);
		json_t *link = measured_link(run, pair);

		pair->is_due = !stream_interrupted && pair->attempts < 2 &&
			       (pair->error || json_array_size(json_object_get(link, "missed")) ||
				perf_job_symptom(&report, &figures, &report.between_hosts));
		rc += pair->is_due;
		json_decref(link);
	}
	if (rc == 0 && report.pair_count)
		name_slow(run, &report);
	perf_job_report_free(&report);
	return rc;
}

static bool is_in_group(const struct perf_opts *opts, const char *own, const char *name)
{
	for (unsigned int i = 0; i < opts->to_count; i++)
		if (strcmp(opts->to[i], name) == 0)
			return true;
	return strcmp(own, name) == 0;
}

/* Chooses the peers of this host, evenly spaced and without a failed pair among them. */
static void choose_group(const struct cluster_run *run, const char *own, struct perf_opts *opts)
{
	unsigned int count = MIN(MIN(run->rounds + 1, GROUP_MAX - 1), run->host_count);

	opts->to_count = 0;
	for (unsigned int i = 0; i < count; i++) {
		unsigned int host = i * run->host_count / count;
		bool fits = strcmp(own, host_name(run, host)) != 0 && !has_failed(run, host_name(run, host));

		for (const struct host_pair *pair = run->pairs; pair < run->pairs_end; pair++)
			if (pair->error && (pair->ends[0] == host || pair->ends[1] == host))
				fits &= !is_in_group(opts, own, host_name(run, pair->ends[pair->ends[0] == host]));
		if (fits)
			opts->to[opts->to_count++] = host_name(run, host);
	}
	opts->processes = opts->to_count + 1;
}

static void measure_group(struct cluster_run *run, enum perf_pattern pattern, const char *key)
{
	struct perf_opts opts = run->opts;
	char own[WEFT_NAME_MAX + 1];
	struct perf_result result;
	json_t *group;
	int rc;

	choose_group(run, hosts_own_name(&run->cluster, own), &opts);
	if (stream_interrupted || !opts.to_count || (run->opts.to_count && !is_in_group(&run->opts, "", own)))
		return;
	progress_step(pattern == PERF_INCAST ? "fan-in" : "all-to-all", pattern != PERF_INCAST, 2);
	opts.pattern = pattern;
	opts.id = perf_random_id();
	rc = perf_result_open(&result) ?: perf_plan_check(&perf_bw, &opts) ?: perf_traffic_measure(&perf_bw, &opts, &result);
	group = rc < 0 ? json_pack("{ss}", "error", weft_last_error())
		       : json_pack("{sf sO* sO}", "bits_per_second", 8 * result.bytes_per_second, "retransmits",
				   json_object_get(result.details, "retransmits"), "flows",
				   json_object_get(result.details, "flows"));
	json_object_update_new(group, json_pack("{ss si}", "client", own, "host_count", (int)opts.processes));
	json_object_set_new(run->document, key, group);
	run->has_failures |= rc < 0;
	for (unsigned int i = 0; rc < 0 && i < opts.to_count; i++)
		check_host(run, opts.to[i]);
	perf_result_close(&result);
}

/* Moves a pair's results into the document. */
static void add_link(struct cluster_run *run, struct host_pair *pair)
{
	json_t *link = measured_link(run, pair);

	json_decref(pair->results[STEP_LATENCY]);
	json_object_update_new(link, json_pack("{so* si so*}", "first_error", pair->first_error, "attempts",
					       (int)pair->attempts, "error", pair->error));
	run->has_failures |= pair->error || pair->first_error || json_array_size(json_object_get(link, "missed"));
	if (pair->attempts)
		append(run, "links", json_incref(link));
	json_decref(link);
	for (enum pair_step step = STEP_LOSS; step < STEP_COUNT; step++) {
		json_t *part = step == STEP_LOSS ? json_object_get(run->document, "light_load") : run->document;

		json_array_extend(json_object_get(part, "flows"), json_object_get(pair->results[step], "flows"));
		json_decref(pair->results[step]);
	}
}

static int measure(struct cluster_run *run)
{
	int rc = find_hosts(run) ?: plan_pairs(run);

	if (rc < 0)
		return rc;
	measure_pairs(run, "measuring pairs");
	while ((rc = judge(run)) > 0)
		measure_pairs(run, "measuring slow pairs again");
	if (rc == 0) {
		measure_group(run, PERF_INCAST, "fan_in");
		measure_group(run, PERF_ALL_TO_ALL, "all_to_all");
	}
	for (struct host_pair *pair = run->pairs; pair < run->pairs_end; pair++)
		add_link(run, pair);
	json_object_set_new(run->document, "complete", json_boolean(!stream_interrupted));
	if (run->thresholds->has_any)
		json_object_set_new(run->document, "accepted", json_boolean(!stream_interrupted && !run->has_failures));
	return MIN(rc, 0);
}

int perf_cluster_main(const struct perf_opts *opts, const struct perf_thresholds *thresholds, const char *report)
{
	struct cluster_run run = {.opts = *opts, .thresholds = thresholds};
	int status = (report ? perf_report_check(report) : 0) ?: cluster_connect(&run.cluster), rc;

	if (status)
		return 1;
	stream_catch_signals();
	run.opts.interval_ns = 0;
	run.hosts = json_array();
	run.document = json_pack("{s{} s{} si ss ss sI sI so s[] s[] s[] s[] s[] s{s[]}}", "noisy_hosts",
				 "failed_hosts", "version", PERF_CLUSTER_VERSION, "test", "cluster", "started",
				 TIME_TEXT(wall_now_ns(), 0), "size_bytes", (json_int_t)opts->len_bytes, "duration_ns",
				 (json_int_t)(opts->seconds * 1e9), "hosts", run.hosts, "skipped_hosts", "slow_hosts",
				 "slow_links", "links", "flows", "light_load", "flows");
	rc = measure(&run);
	progress_clear();
	if (rc < 0)
		status = command_fail();
	else if (opts->json)
		dump_json(json_incref(run.document), JSON_INDENT(2) | JSON_REAL_PRECISION(12));
	else
		perf_cluster_print(run.document);
	if (rc == 0 && report)
		status = perf_report_save(report, perf_cluster_write_page, run.document);
	cluster_disconnect(&run.cluster);
	json_decref(run.document);
	free(run.figures);
	free(run.pairs);
	return stream_interrupted ? 128 + stream_interrupted : status || run.has_failures;
}

const struct perf_test perf_cluster = {
	.name = "cluster",
	.help = "all pairs of a cluster's hosts, to find slow hosts and links",
	.default_len_bytes = 256 << 10,
	.min_len_bytes = 1,
	.max_len_bytes = 8 << 20,
	.default_count = 15,
	.max_count = 1000000,
	.over_networks = true,
	.transport = &perf_loans,
};
