/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whatever headers arrive, a job's non-blocking requests stay within their buffers, and each of them ends. The job has one rank,
 * which sends the messages to itself. An input is a series of steps.
 */
#include "fuzz.h"
#include "job/job_private.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define STEPS_MAX 64

enum action { SEND_HEADER, ISEND, IRECV, IRECV_ANY, ACTION_COUNT };

struct __attribute__((packed)) step {
	uint8_t action, len_bytes;
	uint64_t tag, immediate;
};

struct slot {
	struct weft_job_request *request;
	uint8_t *buffer;
	size_t size_bytes;
};

static void require(bool condition)
{
	if (!condition)
		abort();
}

static int exchange(const void *record, size_t len_bytes, void *all, void *user)
{
	(void)user;
	memcpy(all, record, len_bytes);
	return 0;
}

static struct weft_job *open_job(void)
{
	const struct weft_job_opts opts = {.size = sizeof opts,
					   .exchange = exchange,
					   .rank_count = 1,
					   .threaded = true};
	struct weft_job *job = NULL;

	require(weft_job_open(&opts, &job) == 0);
	weft_job_worker(job); /* pauses the progress thread, so that inputs are reproducible */
	return job;
}

static void send_header(struct weft_job *job, const struct step *step, const void *data)
{
	int rc;

	while ((rc = weft__job_send_chunk(job->peers, JOB_REQUESTS, step->tag, step->immediate, data,
					  step->len_bytes)) == -WEFT_EAGAIN)
		weft_worker_poll(job->worker);
	require(rc == 0);
}

static void run_step(struct weft_job *job, const struct step *step, struct slot *slot)
{
	enum action action = step->action % ACTION_COUNT;
	uint32_t tag = (uint32_t)step->tag;

	/* The last byte stays zero, which shows an overflow without a sanitizer. */
	*slot = (struct slot){.buffer = calloc(step->len_bytes + 1U, 1), .size_bytes = step->len_bytes};
	if (!slot->buffer)
		abort();
	memset(slot->buffer, 1, slot->size_bytes);
	if (action == SEND_HEADER)
		send_header(job, step, slot->buffer);
	else if (action == ISEND)
		require(weft_job_isend(job, 0, tag, slot->buffer, slot->size_bytes, &slot->request) == 0);
	else
		require(weft_job_irecv(job, action == IRECV ? 0 : WEFT_JOB_ANY_RANK, tag, slot->buffer,
				       slot->size_bytes, &slot->request) == 0);
	while (weft_worker_poll(job->worker))
		;
}

static void check_and_free(struct slot *slot)
{
	struct weft_job_status status = {0};
	int rc = slot->request ? weft_job_wait(&slot->request, 0, &status) : 0;

	require(rc == 0 || rc == -WEFT_ETRUNCATED || rc == -WEFT_ECLOSED);
	require(status.rank == 0 && status.len_bytes <= slot->size_bytes && slot->buffer[slot->size_bytes] == 0);
	free(slot->buffer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static struct weft_job *job;
	struct slot slots[STEPS_MAX];
	struct step step;
	size_t count = MIN(len_bytes / sizeof step, STEPS_MAX);

	if (!job)
		job = open_job();
	for (size_t i = 0; i < count; i++) {
		memcpy(&step, data + i * sizeof step, sizeof step);
		run_step(job, &step, &slots[i]);
	}
	weft__job_requests_close(job);
	for (size_t i = 0; i < count; i++)
		check_and_free(&slots[i]);
	require(job->state == JOB_RUNNING && weft__job_requests_open(job) == 0);
	return 0;
}
