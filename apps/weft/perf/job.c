/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf job`: the ranks of a job measure each other in pairs, and then all at once. Rank 0 reports.
 */
#include "perf/job.h"

#include "common/command.h"
#include "common/output.h"
#include "common/progress.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { TAG_PAIR, TAG_ALL_TO_ALL, TAG_RESULT };
enum { KIND_PING, KIND_DATA, KIND_END }; /* the first byte of a message within a pair */

struct job_run {
	struct weft_job *job;
	unsigned int rank, size;
	size_t len_bytes;
	unsigned char *out, *in;
	struct weft_histogram *round_trips_ns;
	struct perf_figures *pairs; /* this rank's; on rank 0, those of all */
	size_t pair_count;
};

/* ---- pairs ---- */

static int ping(struct job_run *run, unsigned int peer)
{
	run->out[0] = KIND_PING;
	return weft_job_sendrecv(run->job, TAG_PAIR, peer, run->out, PERF_JOB_SMALL_BYTES, peer, run->in,
				 PERF_JOB_SMALL_BYTES, NULL);
}

static int measure_round_trip(struct job_run *run, unsigned int peer, uint64_t duration_ns, double *out_ns)
{
	uint64_t now = perf_now(), end = now + duration_ns;
	int rc = 0;

	weft_histogram_reset(run->round_trips_ns);
	while (rc == 0 && (now < end || weft_histogram_count(run->round_trips_ns) < 5)) {
		uint64_t start = now;

		rc = ping(run, peer);
		now = perf_now();
		weft_histogram_record(run->round_trips_ns, now - start);
	}
	*out_ns = (double)weft_histogram_percentile(run->round_trips_ns, 50);
	return rc;
}

/* Bursts double in length. Sending until the time is up would fill buffers that a slow link takes long to drain. */
static int measure_bandwidth(struct job_run *run, unsigned int peer, uint64_t duration_ns, double *out)
{
	uint64_t elapsed_ns = 0;
	int rc = 0;

	for (uint64_t count = 1; rc == 0 && elapsed_ns <= duration_ns / 3; count *= 2) {
		uint64_t start = perf_now();

		run->out[0] = KIND_DATA;
		for (uint64_t i = 0; i < count && rc == 0; i++)
			rc = weft_job_send(run->job, peer, TAG_PAIR, run->out, run->len_bytes);
		if (rc == 0)
			rc = ping(run, peer); /* its answer proves that everything has arrived */
		elapsed_ns = perf_now() - start;
		*out = (double)(count * run->len_bytes) * 1e9 / (double)elapsed_ns;
	}
	return rc;
}

static int lead(struct job_run *run, unsigned int peer, uint64_t duration_ns)
{
	struct perf_figures *pair = &run->pairs[run->pair_count++];
	double rates[3] = {0};
	int rc = measure_bandwidth(run, peer, 0, rates); /* warm-up: opens the link and touches the buffers */

	pair->a = run->rank < peer ? run->rank : peer;
	pair->b = run->rank < peer ? peer : run->rank;
	if (rc == 0)
		rc = measure_round_trip(run, peer, duration_ns / 4, &pair->round_trip_ns);
	for (int i = 0; i < 3 && rc == 0; i++)
		rc = measure_bandwidth(run, peer, duration_ns / 4, &rates[i]);
	/* The median, so that one stall does not make a link slow. */
	pair->bytes_per_second = fmax(fmin(rates[0], rates[1]), fmin(fmax(rates[0], rates[1]), rates[2]));
	run->out[0] = KIND_END;
	return rc < 0 ? rc : weft_job_send(run->job, peer, TAG_PAIR, run->out, 1);
}

static int follow(struct job_run *run, unsigned int peer)
{
	int rc;

	do {
		rc = weft_job_recv(run->job, peer, TAG_PAIR, run->in, run->len_bytes + PERF_JOB_SMALL_BYTES, NULL);
		if (rc == 0 && run->in[0] == KIND_PING)
			rc = weft_job_send(run->job, peer, TAG_PAIR, run->in, PERF_JOB_SMALL_BYTES);
	} while (rc == 0 && run->in[0] != KIND_END);
	return rc;
}

static int measure_pairs(struct job_run *run, unsigned int rounds, uint64_t duration_ns)
{
	uint64_t each_ns = duration_ns / rounds / 2;
	int rc = 0;

	for (uint64_t i = 0; i < rounds && rc == 0; i++) {
		unsigned int peer = perf_partner(run->rank, run->size, (unsigned int)i, rounds);

		if (run->rank == 0)
			progress_say("measuring pairs: round %u of %u", (unsigned int)i + 1, rounds);
		rc = weft_job_barrier(run->job);
		if (rc < 0 || peer == run->size)
			continue;
		rc = run->rank < peer ? lead(run, peer, each_ns) : follow(run, peer);
		if (rc == 0)
			rc = run->rank < peer ? follow(run, peer) : lead(run, peer, each_ns);
	}
	return rc;
}

static int gather_pairs(struct job_run *run, unsigned int rounds, json_t *noisy)
{
	struct weft_job_status status;

	if (run->rank)
		return weft_job_send(run->job, 0, TAG_RESULT, run->pairs, run->pair_count * sizeof *run->pairs);
	perf_noise_note(noisy, weft_job_host_name(run->job, 0), run->pairs->noise_percent);
	for (unsigned int rank = 1; rank < run->size; rank++) {
		int rc = weft_job_recv(run->job, rank, TAG_RESULT, run->pairs + run->pair_count,
				       rounds * sizeof *run->pairs, &status);

		if (rc < 0)
			return rc;
		if (status.len_bytes)
			perf_noise_note(noisy, weft_job_host_name(run->job, rank),
					run->pairs[run->pair_count].noise_percent);
		run->pair_count += status.len_bytes / sizeof *run->pairs;
	}
	return 0;
}

/* ---- all ranks at once ---- */

static int barrier(struct job_run *run, size_t len_bytes)
{
	(void)len_bytes;
	return weft_job_barrier(run->job);
}

static int allreduce(struct job_run *run, size_t len_bytes)
{
	return weft_job_allreduce(run->job, run->out, run->in, len_bytes / sizeof(int64_t), WEFT_JOB_INT64,
				  WEFT_JOB_SUM);
}

static int all_to_all(struct job_run *run, size_t len_bytes)
{
	int rc = 0;

	for (unsigned int step = 1; step < run->size && rc == 0; step++)
		rc = weft_job_sendrecv(run->job, TAG_ALL_TO_ALL, (run->rank + step) % run->size, run->out, len_bytes,
				       (run->rank + run->size - step) % run->size, run->in, len_bytes, NULL);
	return rc;
}

/* The slowest rank's mean time. Doubling the count lets all ranks stop together without communicating in the timed loop. */
static int measure_all(struct job_run *run, int (*operation)(struct job_run *run, size_t len_bytes), size_t len_bytes,
		       uint64_t duration_ns, double *out_ns)
{
	uint64_t elapsed_ns = 0;
	int rc = operation(run, len_bytes); /* warm-up */

	for (uint64_t count = 1; rc == 0 && elapsed_ns < duration_ns / 3; count *= 2) {
		uint64_t start;

		rc = weft_job_barrier(run->job);
		start = perf_now();
		for (uint64_t i = 0; i < count && rc == 0; i++)
			rc = operation(run, len_bytes);
		elapsed_ns = perf_now() - start;
		if (rc == 0)
			rc = weft_job_allreduce(run->job, &elapsed_ns, &elapsed_ns, 1, WEFT_JOB_UINT64, WEFT_JOB_MAX);
		*out_ns = (double)elapsed_ns / (double)count;
	}
	return rc;
}

static int measure_collectives(struct job_run *run, uint64_t duration_ns, struct perf_job_report *report)
{
	double large_ns = 1;
	int rc;

	if (run->rank == 0)
		progress_say("measuring all ranks at once");
	rc = measure_all(run, barrier, 0, duration_ns / 6, &report->barrier_ns);
	if (rc == 0)
		rc = measure_all(run, allreduce, PERF_JOB_SMALL_BYTES, duration_ns / 6, &report->allreduce_ns);
	if (rc == 0)
		rc = measure_all(run, all_to_all, PERF_JOB_SMALL_BYTES, duration_ns / 6, &report->all_to_all_ns);
	if (rc == 0)
		rc = measure_all(run, all_to_all, run->len_bytes, duration_ns / 2, &large_ns);
	report->all_to_all_bytes_per_second = (double)run->len_bytes * run->size * (run->size - 1) * 1e9 / large_ns;
	return rc;
}

/* ---- the command ---- */

/* Ranks with different options would wait for each other for ever. */
static int check_ranks(struct job_run *run, const struct perf_opts *opts)
{
	double mine[] = {(double)opts->len_bytes, opts->count, opts->seconds}, most[3], least[3];
	int rc;

	if (run->size < 2)
		return weft_set_error(WEFT_EINVAL,
				      "the job has one rank; start several, as in `weft run -n 2 weft perf "
				      "job` or `srun -N2 --mpi=pmix weft perf job`");
	rc = weft_job_allreduce(run->job, mine, most, 3, WEFT_JOB_DOUBLE, WEFT_JOB_MAX);
	if (rc == 0)
		rc = weft_job_allreduce(run->job, mine, least, 3, WEFT_JOB_DOUBLE, WEFT_JOB_MIN);
	for (int i = 0; i < 3 && rc == 0; i++)
		if (most[i] > least[i])
			rc = weft_set_error(WEFT_EINVAL, "give all ranks the same --size, --count and --duration");
	return rc;
}

static int measure(struct job_run *run, const struct perf_opts *opts, struct perf_job_report *report)
{
	unsigned int rounds = MIN(opts->count, perf_round_count(run->size));
	uint64_t duration_ns = (uint64_t)(opts->seconds * 1e9);
	int rc = weft_histogram_open(&run->round_trips_ns);
	json_t *noise;

	run->out = malloc(run->len_bytes + PERF_JOB_SMALL_BYTES);
	run->in = malloc(run->len_bytes + PERF_JOB_SMALL_BYTES);
	run->pairs = calloc((size_t)rounds * (run->rank ? 1 : run->size), sizeof *run->pairs);
	if (rc < 0 || !run->out || !run->in || !run->pairs)
		return weft_set_error(WEFT_ENOMEM, "no memory for messages of %zu bytes; lower --size", run->len_bytes);
	memset(run->out, 1, run->len_bytes + PERF_JOB_SMALL_BYTES); /* or all of it is the kernel's zero page */
	noise = perf_noise(-1, opts->seconds);
	run->pairs->noise_percent = (uint8_t)real_field(noise, "noise_percent");
	json_decref(noise);
	report->noisy_hosts = json_object();
	rc = measure_pairs(run, rounds, duration_ns / 2);
	if (rc == 0)
		rc = measure_collectives(run, duration_ns / 2, report);
	return rc < 0 ? rc : gather_pairs(run, rounds, report->noisy_hosts);
}

static int open_job(const struct perf_opts *opts, struct weft_job **job)
{
	struct weft_node_opts node_opts;
	struct weft_job_opts job_opts;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.idle = opts->idle;
	node_opts.security = opts->networks.security;
	weft_job_opts_init(&job_opts, sizeof job_opts);
	job_opts.node = &node_opts;
	return weft_job_open(&job_opts, job);
}

int perf_job_main(const struct perf_opts *opts)
{
	struct perf_job_report report = {.opts = opts};
	struct job_run run = {.len_bytes = opts->len_bytes};
	int rc = open_job(opts, &run.job), status;

	if (rc < 0)
		return command_fail();
	run.rank = weft_job_rank(run.job);
	run.size = weft_job_size(run.job);
	rc = check_ranks(&run, opts);
	if (rc == 0)
		rc = measure(&run, opts, &report);
	progress_clear();
	if (rc == 0 && run.rank == 0) {
		report.job = run.job;
		report.host_count = weft_job_host_count(run.job);
		report.pairs = run.pairs;
		report.pair_count = run.pair_count;
		rc = perf_job_analyze(&report);
		if (rc == 0)
			perf_job_print(&report);
	}
	status = rc < 0 ? command_fail() : 0;
	if (weft_job_close(&run.job) < 0 && !status)
		status = command_fail();
	weft_histogram_close(&run.round_trips_ns);
	json_decref(report.noisy_hosts);
	perf_job_report_free(&report);
	free(run.pairs);
	free(run.in);
	free(run.out);
	return status;
}

const struct perf_test perf_job = {
	.name = "job",
	.help = "the ranks of a job, in pairs and all at once",
	.default_len_bytes = 1 << 20,
	.max_len_bytes = 256 << 20,
	.default_count = 64,
	.max_count = 1000000,
};
