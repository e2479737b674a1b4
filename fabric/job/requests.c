/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Non-blocking sends and receives, by rendezvous: a request to send (RTS), a clear to send (CTS), and the data in chunks. No
 * data waits for its receive, so one message cannot fill the window and block another. A header's tag is kind << 56 | the sender's
 * rank << 32 | tag, and its immediate is the length. Requests of one rank and tag stay in order, so they need no IDs.
 *
 * Any thread posts a request to the worker, and whichever thread turns the worker completes it.
 */
#include "job/job_private.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#define SECOND_NS UINT64_C(1000000000)
#define CHECK_NS (SECOND_NS / 10)
#define REQUEST_OF(at) WEFT_CONTAINER_OF(at, struct weft_job_request, link)

/* What a request sends or awaits next. */
enum kind { RTS, CTS, DATA, KIND_COUNT };

/* The tag of a rank's last message, if its groups keep the node open after the job has closed. Older ranks ignore it. */
#define END_TAG ((uint64_t)KIND_COUNT << JOB_REQUEST_KIND_SHIFT)

struct weft_job_request {
	struct weft_work_item start;
	struct weft_list link;
	struct weft_job *job;
	bool is_send;
	enum kind kind;
	unsigned int rank;
	uint32_t tag;
	const char *data;
	char *buffer;
	size_t size_bytes, len_bytes, done_bytes; /* of the buffer; of the message; sent or received so far */
	sem_t completed;                          /* passes the request back to weft_job_wait */
	int status;
	char error[256];
};

struct job_requests {
	struct weft_list sending, awaiting[KIND_COUNT];
	struct weft_list unexpected; /* an entry for each RTS that has no receive yet */
	size_t count;                /* sending or awaiting */
	struct weft_poller poller;
	struct weft_timer timer;
	uint64_t polls;
	struct {
		uint64_t blocked_in; /* the last poll in which its window was full */
	} ranks[];
};

/* The request must be in no list. A negative status takes the last error with it. */
static void complete(struct weft_job_request *request, int status)
{
	request->job->requests->count--;
	request->job->root->request_count--;
	request->status = status;
	if (status < 0)
		snprintf(request->error, sizeof request->error, "%s", weft_last_error());
	sem_post(&request->completed);
}

static void fail_all(struct job_requests *requests, int status)
{
	while (!weft_list_empty(&requests->sending))
		complete(REQUEST_OF(weft_list_pop_front(&requests->sending)), status);
	for (enum kind kind = RTS; kind < KIND_COUNT; kind++)
		while (!weft_list_empty(&requests->awaiting[kind]))
			complete(REQUEST_OF(weft_list_pop_front(&requests->awaiting[kind])), status);
}

static void enqueue(struct weft_job_request *request, enum kind kind)
{
	struct job_requests *requests = request->job->requests;
	bool sends = request->is_send == (kind != CTS);

	request->kind = kind;
	weft_list_push_back(sends ? &requests->sending : &requests->awaiting[kind], &request->link);
}

/* ---- matching and receiving ---- */

/* Removes the oldest match. */
static struct weft_job_request *take(struct weft_list *list, unsigned int rank, uint32_t tag)
{
	WEFT_LIST_FOR_EACH(at, list) {
		struct weft_job_request *request = REQUEST_OF(at);

		if (request->tag == tag &&
		    (request->rank == rank || request->rank == WEFT_JOB_ANY_RANK || rank == WEFT_JOB_ANY_RANK)) {
			weft_list_remove(at);
			return request;
		}
	}
	return NULL;
}

static void clear_to_send(struct weft_job_request *receive, unsigned int rank, size_t len_bytes)
{
	receive->rank = rank;
	receive->len_bytes = len_bytes;
	enqueue(receive, CTS);
}

static void keep_unexpected(struct weft_job *job, unsigned int rank, const struct weft_rx *rx)
{
	struct weft_job_request *entry = malloc(sizeof *entry);

	if (!entry) {
		weft__job_fail(job, JOB_RANK_GAVE_UP, job->rank);
		return;
	}
	*entry = (struct weft_job_request){.rank = rank, .tag = (uint32_t)rx->tag, .len_bytes = rx->immediate};
	weft_list_push_back(&job->requests->unexpected, &entry->link);
}

static void receive_chunk(struct weft_job_request *request, const struct weft_rx *rx)
{
	if (rx->len_bytes && request->done_bytes < request->size_bytes)
		memcpy(request->buffer + request->done_bytes, rx->data,
		       MIN(rx->len_bytes, request->size_bytes - request->done_bytes));
	request->done_bytes += rx->len_bytes;
	if (request->done_bytes < request->len_bytes)
		weft_list_push_front(&request->job->requests->awaiting[DATA], &request->link);
	else if (request->len_bytes <= request->size_bytes)
		complete(request, 0);
	else
		complete(request,
			 weft_set_error(WEFT_ETRUNCATED, "rank %u sent %zu bytes, but the buffer has room for %zu",
					request->rank, request->len_bytes, request->size_bytes));
}

void weft__job_on_request(struct weft_job *job, uint64_t kind, unsigned int rank, const struct weft_rx *rx)
{
	struct weft_job_request *request;

	if (!job->requests || kind >= KIND_COUNT || rank >= job->size)
		return;
	request = take(&job->requests->awaiting[kind], rank, (uint32_t)rx->tag);
	if (kind == RTS && request)
		clear_to_send(request, rank, rx->immediate);
	else if (kind == RTS)
		keep_unexpected(job, rank, rx);
	else if (kind == CTS && request)
		enqueue(request, DATA);
	else if (request)
		receive_chunk(request, rx);
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct weft_job *job = user;
	unsigned int rank = rx->tag == END_TAG ? weft_job_rank_of(job, rx->peer) : WEFT_JOB_ANY_RANK;

	if (rank != WEFT_JOB_ANY_RANK)
		job->peers[rank].has_left = true;
	weft__job_on_request(job, rx->tag >> JOB_REQUEST_KIND_SHIFT, (unsigned int)(rx->tag >> 32) % JOB_SIZE_MAX, rx);
}

/* ---- sending, and the worker's other callbacks ---- */

/* Sends the request's next message, or as much of its data as the window takes. */
static int send_next(struct weft_job_request *request)
{
	do {
		size_t len = request->kind == DATA ? MIN(request->len_bytes - request->done_bytes, JOB_CHUNK_BYTES) : 0;
		int rc = weft__job_send_chunk(&request->job->peers[request->rank], JOB_REQUESTS,
					      (uint64_t)request->kind << JOB_REQUEST_KIND_SHIFT | request->tag,
					      request->len_bytes, len ? request->data + request->done_bytes : NULL,
					      len);

		if (rc < 0)
			return rc;
		request->done_bytes += len;
	} while (request->kind == DATA && request->done_bytes < request->len_bytes);
	return 0;
}

static unsigned int poll_requests(void *user)
{
	struct weft_job *job = user;
	struct job_requests *requests = job->requests;
	unsigned int work = 0;

	if (requests->count && job->state == JOB_FAILED)
		fail_all(requests, weft__job_failure_error(job));
	if (!requests->count) /* so that idle groups add nothing to a turn */
		weft_worker_remove_poller(job->worker, &requests->poller);
	requests->polls++;
	WEFT_LIST_FOR_EACH(at, &requests->sending) {
		struct weft_job_request *request = REQUEST_OF(at);
		size_t before_bytes = request->done_bytes;
		int rc = requests->ranks[request->rank].blocked_in == requests->polls ? -WEFT_EAGAIN
										      : send_next(request);

		work += rc != -WEFT_EAGAIN || request->done_bytes != before_bytes;
		if (rc < 0)
			requests->ranks[request->rank].blocked_in = requests->polls;
		if (rc == -WEFT_EAGAIN)
			continue;
		weft_list_remove(at);
		if (rc < 0 || request->kind == DATA)
			complete(request, rc);
		else
			enqueue(request, request->kind == RTS ? CTS : DATA);
		if (rc < 0)
			weft__job_fail(job, JOB_RANK_GAVE_UP, job->rank);
	}
	return work;
}

/* The poller needs no wake-up of its own: a message, a sender's event or a work item comes before all its work. */
static void arm_nothing(void *user)
{
	(void)user;
}

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct weft_job *job = user;
	unsigned int rank = weft_job_rank_of(job, peer->name);

	if (event != WEFT_PEER_CAME && rank != WEFT_JOB_ANY_RANK)
		job->peers[rank].has_left = true;
}

/* A closing rank starts no more requests, but serves the matched ones until it has left. */
static void fail_orphans(struct weft_job *job, struct weft_list *list)
{
	WEFT_LIST_FOR_EACH(at, list) {
		struct weft_job_request *request = REQUEST_OF(at);
		bool is_matched = request->is_send ? request->kind == DATA : request->kind != RTS;

		if (is_matched ? job->peers[request->rank].has_left : weft__job_is_closing(job, request->rank)) {
			weft_list_remove(at);
			complete(request, weft__job_closing_error(job, request->rank));
		}
	}
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft_job *job = user;

	if (job->state != JOB_RUNNING)
		return;
	fail_orphans(job, &job->requests->sending);
	for (enum kind kind = RTS; kind < KIND_COUNT; kind++)
		fail_orphans(job, &job->requests->awaiting[kind]);
	if (job->requests->count)
		weft_timer_set(job->worker, timer, weft_worker_now(job->worker) + CHECK_NS);
}

static void on_start(struct weft_work_item *item, unsigned int events)
{
	struct weft_job_request *request = WEFT_CONTAINER_OF(item, struct weft_job_request, start);
	struct weft_job *job = request->job;
	struct weft_job_request *rts = request->is_send ? NULL
							: take(&job->requests->unexpected, request->rank, request->tag);

	(void)events;
	job->root->request_count++;
	if (!job->requests->count++) {
		weft_timer_set(job->worker, &job->requests->timer, weft_worker_now(job->worker) + CHECK_NS);
		weft_worker_remove_poller(job->worker, &job->requests->poller);
		weft_worker_add_poller(job->worker, &job->requests->poller);
	}
	if (rts)
		clear_to_send(request, rts->rank, rts->len_bytes);
	else
		enqueue(request, RTS);
	free(rts);
}

int weft__job_requests_open(struct weft_job *job)
{
	struct job_requests *requests = calloc(1, sizeof *requests + job->size * sizeof *requests->ranks);

	if (!requests)
		return weft_set_error(WEFT_ENOMEM, "no memory for a job of %u ranks", job->size);
	job->requests = requests;
	weft_list_init(&requests->sending);
	weft_list_init(&requests->unexpected);
	for (enum kind kind = RTS; kind < KIND_COUNT; kind++)
		weft_list_init(&requests->awaiting[kind]);
	requests->poller =
		(struct weft_poller){.poll = poll_requests, .arm = arm_nothing, .disarm = arm_nothing, .user = job};
	weft_timer_init(&requests->timer, on_timer, job);
	if (weft__job_is_group(job))
		return 0;
	weft_channel_handle(job->channels[JOB_REQUESTS], on_message, job);
	weft_channel_on_peer(job->channels[JOB_REQUESTS], on_peer, job);
	return 0;
}

void weft__job_requests_close(struct weft_job *job)
{
	struct job_requests *requests = job->requests;
	struct weft_work_item *item;
	unsigned int events;

	if (!requests)
		return;
	while ((item = weft_work_take(job->worker, requests, &events)))
		on_start(item, events);
	fail_all(requests, weft_set_error(WEFT_ECLOSED, "the job was closed before the request was complete"));
	WEFT_LIST_FOR_EACH(at, &requests->unexpected)
		free(REQUEST_OF(at));
	weft_timer_cancel(job->worker, &requests->timer);
	weft_worker_remove_poller(job->worker, &requests->poller);
	free(requests);
	job->requests = NULL;
}

bool weft__job_requests_send_end(struct job_peer *peer)
{
	const struct weft_send_opts how = {.size = sizeof how, .has_header = true, .tag = END_TAG};
	struct weft_sender *sender = peer->senders[JOB_REQUESTS]; /* without one, no request has been matched */

	return !sender || weft_send_with(sender, NULL, 0, &how) != -WEFT_EAGAIN;
}

/* ---- the application's threads ---- */

static int start(struct weft_job *job, const struct weft_job_request *arguments, struct weft_job_request **out)
{
	struct weft_job_request *request;

	if (!job->requests)
		return weft_set_error(WEFT_EINVAL, "non-blocking sends and receives need weft_job_opts.threaded");
	if ((arguments->is_send || arguments->rank != WEFT_JOB_ANY_RANK) &&
	    weft__job_check_rank(job, arguments->rank) < 0)
		return -WEFT_EINVAL;
	if ((arguments->len_bytes && !arguments->data) || (arguments->size_bytes && !arguments->buffer))
		return weft_set_error(WEFT_EINVAL, "a message's buffer is NULL, but its length is not 0");
	request = malloc(sizeof *request);
	if (!request)
		return weft_set_error(WEFT_ENOMEM, "no memory for a request");
	*request = *arguments;
	request->job = job;
	request->start = (struct weft_work_item){.run = on_start, .group = job->requests};
	sem_init(&request->completed, 0, 0);
	*out = request;
	weft_work_post(job->worker, &request->start, 1);
	weft__progress_hand_over(&job->root->progress);
	return 0;
}

int weft_job_isend(struct weft_job *job, unsigned int rank, uint32_t tag, const void *data, size_t len_bytes,
		   struct weft_job_request **out)
{
	const struct weft_job_request send = {
		.is_send = true, .rank = rank, .tag = tag, .data = data, .len_bytes = len_bytes};

	return start(job, &send, out);
}

int weft_job_irecv(struct weft_job *job, unsigned int rank, uint32_t tag, void *buffer, size_t size_bytes,
		   struct weft_job_request **out)
{
	const struct weft_job_request receive = {.rank = rank, .tag = tag, .buffer = buffer, .size_bytes = size_bytes};

	return start(job, &receive, out);
}

int weft_job_wait(struct weft_job_request **request, uint64_t deadline_ns, struct weft_job_status *status)
{
	const struct timespec until = {(time_t)(deadline_ns / SECOND_NS), (long)(deadline_ns % SECOND_NS)};
	struct weft_job_request *waited = *request;
	int rc;

	if (!waited)
		return weft_set_error(WEFT_EINVAL, "the request is NULL: it has been waited for already");
	while (sem_clockwait(&waited->completed, CLOCK_MONOTONIC, &until) < 0)
		if (errno != EINTR)
			return weft_set_error(WEFT_ETIMEDOUT, "timed out waiting for a send or a receive");
	rc = waited->status < 0 ? weft_set_error(-waited->status, "%s", waited->error) : 0;
	if (rc == 0 && status)
		*status = (struct weft_job_status){.rank = waited->rank, .len_bytes = waited->len_bytes};
	sem_destroy(&waited->completed);
	free(waited);
	*request = NULL;
	return rc;
}
