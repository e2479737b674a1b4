/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking sends and receives between ranks. A message is a series of chunks, each with the sender's rank << 32 | tag as its
 * tag, and the message's length plus the signature as its immediate. Chunks that come before their receive wait within the
 * sender's window, so a fast rank cannot fill a slow one's memory.
 */
#include "job/group.h"

#define CHECK_NS UINT64_C(100000000)
#define DRAIN_POLLS_MAX 4096

static size_t smaller(size_t a, size_t b)
{
	return a < b ? a : b;
}

int weft__job_send_chunk(struct job_peer *peer, enum job_channel channel, uint64_t tag, uint64_t immediate,
			 const void *data, size_t len_bytes)
{
	const struct weft_send_opts how = {.size = sizeof how,
					   .has_header = true,
					   .tag = (uint64_t)peer->job->rank << 32 | tag,
					   .immediate = immediate};
	int rc;

	if (weft__job_is_group(peer->job))
		return weft__group_send_chunk(peer, channel, tag, immediate, data, len_bytes);
	rc = WEFT_LIKELY(peer->senders[channel]) ? 0 : weft__job_connect(peer, channel);
	if (rc < 0)
		return rc;
	rc = weft_send_with(peer->senders[channel], data, len_bytes, &how);
	if (rc == 0 && peer->addresses)
		peer->job->network_bytes += len_bytes;
	if (rc == 0 && peer->addresses && weft_sender_has_unsent(peer->senders[channel]))
		peer->job->network_bytes += JOB_CHUNK_BYTES; /* so that the progress thread takes over */
	return rc < 0 && weft_sender_status(peer->senders[channel]) < 0 ? -WEFT_EAGAIN : rc;
}

/* 0 also when the rest has to wait. */
static int send_chunks(struct job_transfer *transfer)
{
	struct weft_job *job = transfer->job;
	struct job_peer *peer = &job->peers[transfer->to];
	int rc = 0;

	while (rc == 0 && transfer->sending) {
		size_t offset = transfer->sent_bytes;
		/* A large first chunk could be written into a receive from any rank, which another rank's message then takes. */
		bool is_striped = offset && job->stripes && peer->addresses;
		size_t len = smaller(transfer->len_bytes - offset,
				     is_striped ? JOB_STRIPED_CHUNK_BYTES : JOB_CHUNK_BYTES);

		rc = weft__job_send_chunk(peer, transfer->channel, transfer->tag,
					  transfer->len_bytes + transfer->signature,
					  len ? (const char *)transfer->data + offset : NULL, len);
		if (rc == 0) {
			transfer->sent_bytes += len;
			transfer->sending = transfer->sent_bytes < transfer->len_bytes;
		}
	}
	return rc == -WEFT_EAGAIN ? 0 : rc;
}

int weft__job_post_receive(struct job_transfer *transfer, void *buffer, size_t size_bytes, weft_recv_fn *done)
{
	struct weft_job *job = transfer->job;
	bool any = transfer->from == WEFT_JOB_ANY_RANK;

	if (!weft__job_is_group(job))
		return weft_recv_post(job->worker, job->channels[transfer->channel], buffer, size_bytes,
				      (uint64_t)transfer->from << 32 | transfer->tag, any ? UINT32_MAX : UINT64_MAX,
				      done, transfer, &transfer->op);
	job->posted = (struct job_posted){transfer, buffer, size_bytes, done};
	return 0;
}

static int post_receive(struct job_transfer *transfer);

static void on_chunk(struct weft_op *op, int status, const struct weft_received *chunk, void *user)
{
	struct job_transfer *transfer = user;
	struct weft_job *job = transfer->job;
	uint64_t from = chunk->tag >> 32;

	(void)op;
	transfer->op = NULL;
	if ((status < 0 && status != -WEFT_ETRUNCATED) || !transfer->receiving || from >= job->size)
		return;
	transfer->from = (unsigned int)from;
	transfer->message_bytes = chunk->immediate - transfer->signature;
	transfer->received_bytes += chunk->len_bytes;
	if (transfer->channel == JOB_COLLECTIVES && transfer->message_bytes != transfer->size_bytes)
		weft__job_fail(job, JOB_CALLS_DIFFER, transfer->from);
	else if (transfer->received_bytes >= transfer->message_bytes || !chunk->len_bytes)
		transfer->receiving = false;
	else
		(void)post_receive(transfer); /* in time for the next chunk; step reports an error */
}

static int post_receive(struct job_transfer *transfer)
{
	struct weft_job *job = transfer->job;
	size_t offset = smaller(transfer->received_bytes, transfer->size_bytes), room = transfer->size_bytes - offset;
	bool any = transfer->from == WEFT_JOB_ANY_RANK;
	int rc = 0;

	if (WEFT_UNLIKELY(!any && !job->peers[transfer->from].senders[JOB_CONTROL]))
		rc = weft__job_connect(&job->peers[transfer->from], JOB_CONTROL);
	if (rc < 0)
		return rc == -WEFT_EAGAIN ? 0 : rc;
	return weft__job_post_receive(transfer, room ? (char *)transfer->buffer + offset : NULL, room, on_chunk);
}

static int step_once(struct job_transfer *transfer)
{
	int rc;

	if (transfer->step)
		return transfer->step(transfer);
	rc = transfer->sending ? send_chunks(transfer) : 0;
	return rc == 0 && transfer->receiving && !weft__job_is_posted(transfer) ? post_receive(transfer) : rc;
}

static int step(struct job_transfer *transfer)
{
	struct weft_job *job = transfer->job;
	int rc;

	do
		rc = step_once(transfer);
	while (rc == 0 && job->posted.transfer && weft__group_match(job) && job->state != JOB_FAILED);
	return rc;
}

/* The transfer's own thread repeats a step that fails, and so gets its error. */
static bool is_over(void *argument)
{
	struct job_transfer *transfer = argument;

	return transfer->job->state == JOB_FAILED || step(transfer) < 0 || (!transfer->sending && !transfer->receiving);
}

/* Only connected ranks say that they are closing, so this connects to the first that may still send. */
static bool all_others_closing(struct weft_job *job)
{
	for (unsigned int rank = 0; rank < job->size; rank++)
		if (rank != job->rank && !job->peers[rank].closing) {
			if (!job->skips_final_barrier) /* else it may have exited, which is no failure */
				(void)weft__job_connect(&job->peers[rank], JOB_CONTROL);
			return false;
		}
	return true;
}

bool weft__job_is_closing(struct weft_job *job, unsigned int rank)
{
	if (rank == WEFT_JOB_ANY_RANK)
		return all_others_closing(job);
	(void)weft__job_connect(&job->peers[rank], JOB_CONTROL);
	return job->peers[rank].closing;
}

int weft__job_closing_error(const struct weft_job *job, unsigned int rank)
{
	if (rank >= job->size)
		return weft_set_error(WEFT_ECLOSED,
				      "all other ranks have called weft_job_close, while rank %u waits for a message",
				      job->rank);
	return weft_set_error(WEFT_ECLOSED, "rank %u on %s has called weft_job_close, while rank %u waits for it", rank,
			      weft_job_host_name(job, rank), job->rank);
}

static int timed_out(const struct job_transfer *transfer)
{
	const struct weft_job *job = transfer->job;
	unsigned int rank = transfer->receiving ? transfer->from : transfer->to;

	if (job->timeout_ns == WEFT_NEVER && !weft__job_is_group(job))
		return weft__job_timed_out(&job->launcher);
	if (rank == WEFT_JOB_ANY_RANK)
		return weft_set_error(WEFT_ETIMEDOUT, "rank %u timed out waiting for a message", job->rank);
	return weft_set_error(WEFT_ETIMEDOUT, "rank %u timed out waiting for rank %u on %s", job->rank, rank,
			      weft_job_host_name(job, rank));
}

/* A closing rank that the transfer waits for, the job's size if it waits for any and all are closing, or WEFT_JOB_ANY_RANK. */
static unsigned int closing_rank(const struct job_transfer *transfer)
{
	const struct job_peer *peers = transfer->job->peers;

	if (transfer->sending && peers[transfer->to].closing)
		return transfer->to;
	if (transfer->receiving && transfer->from != WEFT_JOB_ANY_RANK &&
	    weft__job_is_closing(transfer->job, transfer->from))
		return transfer->from;
	if (transfer->receiving && transfer->from == WEFT_JOB_ANY_RANK && !transfer->sending &&
	    all_others_closing(transfer->job))
		return transfer->job->size;
	return WEFT_JOB_ANY_RANK;
}

/* Ends a wait that can never succeed. */
static __attribute__((cold)) int check(struct job_transfer *transfer)
{
	struct weft_job *job = transfer->job;
	unsigned int rank = closing_rank(transfer);

	job->check_ns = weft_worker_now(job->worker) + CHECK_NS;
	if (weft_worker_now(job->worker) >= job->deadline_ns && (transfer->sending || transfer->receiving))
		return timed_out(transfer);
	if (rank == WEFT_JOB_ANY_RANK || job->state != JOB_RUNNING)
		return 0;
	/* Its last messages have arrived, but may not have been delivered yet. */
	for (unsigned int i = 0; i < DRAIN_POLLS_MAX && weft_worker_poll(job->worker); i++)
		;
	if (step(transfer) < 0 || closing_rank(transfer) != rank)
		return 0;
	if (transfer->channel == JOB_COLLECTIVES) {
		weft__job_fail(job, JOB_CALLS_DIFFER, rank);
		return 0;
	}
	return weft__job_closing_error(job, rank);
}

static __attribute__((cold)) int abandon(struct job_transfer *transfer, int rc)
{
	struct weft_job *job = transfer->job;
	bool is_partial = (transfer->sending && transfer->sent_bytes && !job->peers[transfer->to].closing) ||
			  (transfer->receiving && transfer->received_bytes);
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	transfer->receiving = false;
	job->posted.transfer = NULL;
	if (transfer->op)
		weft_op_cancel(transfer->op);
	while (transfer->op)
		weft_worker_poll(job->worker);
	/* The others would wait for ever, or take the next message for the rest of this one. */
	if (rc < 0 && (is_partial || rc == -WEFT_ETIMEDOUT || transfer->channel == JOB_COLLECTIVES)) {
		weft__job_fail(job, JOB_RANK_GAVE_UP, job->rank);
		(void)weft__job_failure_error(job);
	}
	weft_error_scope_end(&scope, 0);
	return rc < 0 ? rc : weft__job_failure_error(job);
}

int weft__job_transfer(struct weft_job *job, struct job_transfer *transfer)
{
	transfer->job = job;
	for (;;) {
		int rc = step(transfer);

		if (rc == 0 && (transfer->sending || transfer->receiving) && job->state != JOB_FAILED) {
			weft__job_turn(job, job->check_ns, is_over, transfer);
			if (WEFT_UNLIKELY(weft_worker_now(job->worker) >= job->check_ns))
				rc = check(transfer);
		}
		if (rc == 0 && !transfer->sending && !transfer->receiving)
			return 0;
		if (WEFT_UNLIKELY(rc < 0 || job->state == JOB_FAILED))
			return abandon(transfer, rc);
	}
}

static int transfer_message(struct weft_job *job, struct job_transfer *transfer, struct weft_job_status *status)
{
	int rc = transfer->sending ? weft__job_check_rank(job, transfer->to) : 0;

	if (rc == 0 && transfer->receiving && transfer->from != WEFT_JOB_ANY_RANK)
		rc = weft__job_check_rank(job, transfer->from);
	if (rc == 0 && ((transfer->len_bytes && !transfer->data) || (transfer->size_bytes && !transfer->buffer)))
		rc = weft_set_error(WEFT_EINVAL, "a message's buffer is NULL, but its length is not 0");
	if (rc == 0)
		rc = weft__job_enter(job);
	if (rc < 0)
		return rc;
	transfer->channel = JOB_MESSAGES;
	rc = weft__job_leave(job, weft__job_transfer(job, transfer));
	if (rc == 0 && transfer->message_bytes > transfer->size_bytes)
		return weft_set_error(WEFT_ETRUNCATED, "rank %u sent %zu bytes, but the buffer has room for %zu",
				      transfer->from, transfer->message_bytes, transfer->size_bytes);
	if (rc == 0 && status)
		*status = (struct weft_job_status){.rank = transfer->from, .len_bytes = transfer->message_bytes};
	return rc;
}

int weft_job_send(struct weft_job *job, unsigned int rank, uint32_t tag, const void *data, size_t len_bytes)
{
	struct job_transfer transfer = {.tag = tag, .sending = true, .to = rank, .data = data, .len_bytes = len_bytes};

	return transfer_message(job, &transfer, NULL);
}

int weft_job_recv(struct weft_job *job, unsigned int rank, uint32_t tag, void *buffer, size_t size_bytes,
		  struct weft_job_status *status)
{
	struct job_transfer transfer = {
		.tag = tag, .receiving = true, .from = rank, .buffer = buffer, .size_bytes = size_bytes};

	return transfer_message(job, &transfer, status);
}

int weft_job_sendrecv(struct weft_job *job, uint32_t tag, unsigned int to, const void *data, size_t len_bytes,
		      unsigned int from, void *buffer, size_t size_bytes, struct weft_job_status *status)
{
	struct job_transfer transfer = {.tag = tag,
					.sending = true,
					.to = to,
					.data = data,
					.len_bytes = len_bytes,
					.receiving = true,
					.from = from,
					.buffer = buffer,
					.size_bytes = size_bytes};

	return transfer_message(job, &transfer, status);
}
