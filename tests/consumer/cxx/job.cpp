/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/job.h: a job of one rank, which talks to itself.
 */
#include "every_function.h"

#include <cstring>
#include <weft/job.h>

static int exchange(const void *record, size_t len_bytes, void *all, void *)
{
	std::memcpy(all, record, len_bytes);
	return 0;
}

static void call_custom_job()
{
	int32_t mine = 7, got[6] = {};
	const struct iovec data = {&mine, sizeof mine}, buffer = {&got[4], sizeof mine};
	struct weft_job_request *send, *receive;
	struct weft_job_opts opts;
	struct weft_job *job, *group;
	const unsigned int rank = 0;

	weft_job_opts_init(&opts, sizeof opts);
	opts.exchange = exchange;
	opts.threaded = true;
	REQUIRE(weft_job_open(&opts, &job) == -WEFT_EINVAL);
	opts.rank_count = 1;
	REQUIRE(weft_job_open(&opts, &job) == 0);
	weft_job_set_timeout(job, WEFT_NEVER - 1);
	REQUIRE(weft_job_reduce(job, 0, &mine, &got[0], 1, WEFT_JOB_INT32, WEFT_JOB_BOR) == 0);
	REQUIRE(weft_job_reduce_scatter(job, &mine, &got[1], 1, WEFT_JOB_INT32, WEFT_JOB_SUM) == 0);
	REQUIRE(weft_job_gather(job, 0, &mine, sizeof mine, &got[2]) == 0);
	REQUIRE(weft_job_scatter(job, 0, &mine, sizeof mine, &got[3]) == 0);
	REQUIRE(weft_job_alltoall(job, &data, &buffer) == 0);
	REQUIRE(weft_job_isend(job, 0, 1, &mine, sizeof mine, &send) == 0);
	REQUIRE(weft_job_irecv(job, 0, 1, &got[5], sizeof mine, &receive) == 0);
	REQUIRE(weft_job_wait(&send, WEFT_NEVER, nullptr) == 0 && weft_job_wait(&receive, WEFT_NEVER, nullptr) == 0);
	for (int32_t value : got)
		REQUIRE(value == mine);
	REQUIRE(weft_job_open_group(job, 1, &rank, 1, WEFT_NEVER, &group) == 0 && weft_job_close(&group) == 0);
	weft_job_abort(job);
	REQUIRE(weft_job_close(&job) == -WEFT_EPEERRESET);
}

void call_job()
{
	struct weft_job_status status;
	struct weft_channel *channel;
	struct weft_sender *sender;
	struct weft_job_opts opts;
	struct weft_job *job;
	int32_t mine = 7, got = 0;

	weft_job_opts_init(&opts, sizeof opts);
	REQUIRE(weft_job_open(&opts, &job) == 0 && weft_job_launcher(job) && weft_job_host_name(job, 0));
	REQUIRE(weft_job_rank(job) == 0 && weft_job_local_rank(job) == 0 && weft_job_host_of(job, 0) == 0);
	REQUIRE(weft_job_size(job) == 1 && weft_job_local_size(job) == 1 && weft_job_host_count(job) == 1);
	REQUIRE(weft_job_send(job, 0, 1, &mine, sizeof mine) == 0);
	REQUIRE(weft_job_recv(job, WEFT_JOB_ANY_RANK, 1, &got, sizeof got, &status) == 0 && got == mine);
	REQUIRE(weft_job_sendrecv(job, 2, 0, &mine, 1, 0, &got, sizeof got, &status) == 0 && status.len_bytes == 1);
	REQUIRE(weft_job_barrier(job) == 0 && weft_job_broadcast(job, 0, &mine, sizeof mine) == 0);
	REQUIRE(weft_job_allgather(job, &mine, sizeof mine, &got) == 0);
	REQUIRE(weft_job_allreduce(job, &mine, &got, 1, WEFT_JOB_INT32, WEFT_JOB_SUM) == 0 && got == mine);
	REQUIRE(weft_channel_open(weft_job_node(job), "own", nullptr, &channel) == 0 && weft_job_worker(job));
	REQUIRE(weft_job_sender_open(job, channel, 0, nullptr, &sender) == 0);
	REQUIRE(weft_job_rank_of(job, weft_sender_peer(sender)) == 0);
	weft_job_release_worker(job);
	REQUIRE(weft_job_failed_rank(job) == WEFT_JOB_ANY_RANK && weft_job_close(&job) == 0);
	call_custom_job();
}
