/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whatever arrives on the groups' channel, a group's receives stay within their buffers, the group closes, and its job is unharmed.
 * The job has one rank. An input is a series of headers, for the open group, the one before it or the one after it.
 */
#include "fuzz.h"
#include "job/group.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define STEPS_MAX 64
#define BUFFER_BYTES 16

struct __attribute__((packed)) step {
	uint8_t type, group, len_bytes;
	uint32_t tag;
	uint64_t immediate;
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
					   .threaded = true,
					   .skip_final_barrier = true};
	struct weft_job *job = NULL;

	require(weft_job_open(&opts, &job) == 0);
	weft_job_worker(job); /* pauses the progress thread, so that inputs are reproducible */
	return job;
}

static void deliver(struct weft_job *job, uint32_t id, const struct step *step)
{
	uint8_t data[UINT8_MAX];
	struct weft_rx rx = {.data = data,
			     .len_bytes = step->len_bytes,
			     .tag = weft__group_tag(step->type % 16, id - 1 + step->group % 3, step->tag),
			     .immediate = step->immediate,
			     .peer = weft_node_name(job->node)};

	memset(data, 1, sizeof data);
	weft__group_on_message(&rx, job);
	while (weft_worker_poll(job->worker))
		;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static struct weft_job *job;
	static uint32_t id;
	uint8_t buffers[2][BUFFER_BYTES + 1] = {0}; /* the last bytes stay zero */
	struct weft_job_request *request = NULL;
	const unsigned int rank = 0;
	struct weft_job *group = NULL;
	struct step step;

	if (!job)
		job = open_job();
	id += 2;
	require(weft_job_open_group(job, id, &rank, 1, WEFT_NEVER, &group) == 0);
	require(weft_job_irecv(group, WEFT_JOB_ANY_RANK, 0, buffers[0], BUFFER_BYTES, &request) == 0);
	for (size_t i = 0; i < MIN(len_bytes / sizeof step, STEPS_MAX); i++) {
		memcpy(&step, data + i * sizeof step, sizeof step);
		deliver(job, id, &step);
	}
	weft_job_set_timeout(group, 0);
	(void)weft_job_recv(group, 0, 0, buffers[1], BUFFER_BYTES, NULL);
	(void)weft_job_close(&group);
	require(weft_job_wait(&request, 0, NULL) != -WEFT_ETIMEDOUT);
	require(!buffers[0][BUFFER_BYTES] && !buffers[1][BUFFER_BYTES] && job->state == JOB_RUNNING);
	return 0;
}
