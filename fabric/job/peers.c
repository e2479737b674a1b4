/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Senders to other ranks, and the news that a rank is closing or has failed. Two ranks that talk watch each other over the
 * control channel. A failure is flooded over those links, which include the tree of the collectives and so reach every rank.
 */
#include "job/group.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NOTIFY_RETRY_NS UINT64_C(1000000)
#define ANNOUNCE_NS UINT64_C(1000000000)

/*
 * A control message is only a header. Its tag is job_failure << 32 | job_state, and its immediate is the rank that noticed the
 * failure << 32 | the rank that failed.
 */

static unsigned int rank_of(const struct job_peer *peer)
{
	return (unsigned int)(peer - peer->job->peers);
}

/* False if it has to be tried again. */
static bool notify_peer(struct job_peer *peer)
{
	const struct weft_job *job = peer->job;
	const struct weft_send_opts how = {.size = sizeof how,
					   .has_header = true,
					   .tag = (uint64_t)job->failure << 32 | job->state,
					   .immediate = (uint64_t)job->noticed_by << 32 | job->failed_rank};

	if (!peer->senders[JOB_CONTROL] || peer->notified == JOB_CLOSED)
		return true;
	if (peer->notified != job->state && weft_send_with(peer->senders[JOB_CONTROL], NULL, 0, &how) == -WEFT_EAGAIN)
		return false;
	peer->notified = job->state;
	if (!job->has_finished)
		return true;
	if (!weft__job_requests_send_end(peer))
		return false;
	peer->notified = JOB_CLOSED;
	return true;
}

void weft__job_notify(struct weft_job *job)
{
	bool done = true;

	if (weft__job_is_group(job)) {
		weft__group_notify(job);
		return;
	}
	for (unsigned int rank = 0; rank < job->size; rank++)
		done &= notify_peer(&job->peers[rank]);
	if (done)
		weft_timer_cancel(job->worker, &job->notify_timer);
	else
		weft_timer_set(job->worker, &job->notify_timer, weft_worker_now(job->worker) + NOTIFY_RETRY_NS);
}

void weft__job_on_notify_timer(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__job_notify(user);
}

static bool is_notified(void *argument)
{
	struct weft_job *root = argument;

	return !weft_timer_is_set(&root->notify_timer);
}

void weft__job_wait_notified(struct weft_job *root, uint64_t deadline_ns)
{
	while (!is_notified(root) && weft_worker_now(root->worker) < deadline_ns)
		weft__job_turn(root, deadline_ns, is_notified, root);
}

static void set_failure(struct weft_job *job, enum job_failure failure, unsigned int rank, unsigned int noticed_by)
{
	if (job->state == JOB_FAILED || job->state == JOB_CLOSED)
		return;
	job->state = JOB_FAILED;
	job->failure = failure;
	job->noticed_by = noticed_by;
	__atomic_store_n(&job->failed_rank, rank, __ATOMIC_RELAXED);
	weft__job_notify(job);
}

void weft__job_fail(struct weft_job *job, enum job_failure failure, unsigned int rank)
{
	/* A closing rank has delivered all its messages, so only a final barrier would miss it. */
	if (failure != JOB_RANK_DIED || !job->skips_final_barrier || !job->peers[rank].closing)
		set_failure(job, failure, rank, job->rank);
}

void weft__job_take_failure(struct weft_job *job, uint64_t failure, uint64_t ranks)
{
	if (failure < JOB_FAILURE_COUNT && (uint32_t)ranks < job->size)
		set_failure(job, (enum job_failure)failure, (uint32_t)ranks, (unsigned int)(ranks >> 32));
}

static void announce(struct weft_job *job)
{
	uint64_t deadline_ns = weft_worker_renew_now(job->worker) + ANNOUNCE_NS;

	job->failure_announced = true;
	if (weft__job_is_group(job)) {
		weft__group_flush(job, deadline_ns);
		return;
	}
	if (job->launcher.ops->report_failure)
		job->launcher.ops->report_failure(&job->launcher, job->failed_rank);
	weft__job_wait_notified(job, deadline_ns);
	/* It returns early for what was lost with the failed rank. */
	if (weft__job_flush(job, deadline_ns) < 0)
		(void)weft__job_flush(job, deadline_ns);
}

int weft__job_failure_error(struct weft_job *job)
{
	static const char *const texts[JOB_FAILURE_COUNT] = {
		[JOB_RANK_DIED] = "died, lost its network, or exited without weft_job_close",
		[JOB_RANK_UNREACHABLE] = "cannot be reached: it has exited, or WEFT_JOB_NETWORK must name another "
					 "interface, or a firewall blocks it, or its key or security mode differs",
		[JOB_RANK_GAVE_UP] = "could not continue: see its output",
	};

	if (!job->failure_announced && !weft_worker_in_callback(job->worker))
		announce(job);
	if (job->failure == JOB_CALLS_DIFFER)
		return weft_set_error(WEFT_EPROTO,
				      "ranks %u and %u called different collectives: all ranks must make the "
				      "same calls, with the same lengths and types, before they close the job or exit",
				      job->failed_rank, job->noticed_by);
	return weft_set_error(WEFT_EPEERRESET, "rank %u on %s %s", job->failed_rank,
			      weft_job_host_name(job, job->failed_rank), texts[job->failure]);
}

static void on_control(struct weft_rx *rx, void *user)
{
	struct weft_job *job = user;
	unsigned int from = weft_job_rank_of(job, rx->peer);

	if (from == WEFT_JOB_ANY_RANK)
		return;
	if (rx->tag == JOB_CLOSING)
		job->peers[from].closing = true;
	else if ((uint32_t)rx->tag == JOB_FAILED)
		weft__job_take_failure(job, rx->tag >> 32, rx->immediate);
}

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct weft_job *job = user;
	unsigned int rank = weft_job_rank_of(job, peer->name);

	if (rank == WEFT_JOB_ANY_RANK || job->state == JOB_CLOSED)
		return;
	if (event == WEFT_PEER_CAME)
		(void)weft__job_connect(&job->peers[rank], JOB_CONTROL); /* else the first send or receive does it */
	else if (event == WEFT_PEER_LEFT)
		job->peers[rank].closing = true;
	else
		weft__job_fail(job, JOB_RANK_DIED, rank);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct job_peer *peer = user;

	(void)sender;
	if (event == WEFT_SENDER_LOST && cause == -WEFT_ECLOSED)
		peer->closing = true;
	else if (event == WEFT_SENDER_LOST)
		weft__job_fail(peer->job, JOB_RANK_DIED, rank_of(peer));
	else if (event == WEFT_SENDER_FAILED && !peer->closing)
		weft__job_fail(peer->job, JOB_RANK_UNREACHABLE, rank_of(peer));
}

int weft__job_open_sender(struct weft_job *root, struct weft_channel *channel, unsigned int rank,
			  const struct weft_sender_opts *opts, struct weft_sender **out)
{
	char name[WEFT_NAME_MAX + 1];
	int rc = 0;

	snprintf(name, sizeof name, "%s%u", root->prefix, rank);
	if (root->peers[rank].addresses)
		rc = weft_node_set_peer(root->node, name, root->peers[rank].addresses);
	return rc < 0 ? rc : weft_sender_open(root->worker, channel, name, opts, out);
}

int weft__job_connect(struct job_peer *peer, enum job_channel channel)
{
	const struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_sender_event, .user = peer};
	struct weft_job *job = peer->job;
	int rc = 0;

	if (weft__job_is_group(job)) {
		weft__group_connect(peer);
		return 0;
	}
	if (!peer->senders[JOB_CONTROL]) {
		rc = weft__job_open_sender(job, job->channels[JOB_CONTROL], rank_of(peer), &opts,
					   &peer->senders[JOB_CONTROL]);
		if (job->state != JOB_RUNNING)
			weft__job_notify(job);
	}
	if (rc == 0 && !peer->senders[channel])
		rc = weft__job_open_sender(job, job->channels[channel], rank_of(peer), &opts, &peer->senders[channel]);
	return rc;
}

int weft_job_sender_open(struct weft_job *job, struct weft_channel *channel, unsigned int rank,
			 const struct weft_sender_opts *opts, struct weft_sender **out)
{
	int rc = weft__job_check_rank(job, rank);

	weft_job_worker(job);
	return rc < 0 ? rc : weft__job_open_sender(job->root, channel, job->peers[rank].root_rank, opts, out);
}

unsigned int weft_job_rank_of(const struct weft_job *job, const char *peer)
{
	const char *digits = peer + JOB_PREFIX_BYTES - 1;
	unsigned long rank;
	char *end;

	if (strncmp(peer, job->root->prefix, JOB_PREFIX_BYTES - 1) != 0 || *digits < '0' || *digits > '9')
		return WEFT_JOB_ANY_RANK;
	rank = strtoul(digits, &end, 10);
	if (*end || rank >= job->root->size)
		return WEFT_JOB_ANY_RANK;
	return weft__job_is_group(job) ? job->rank_of_root[rank] : (unsigned int)rank;
}

int weft__job_channels_open(struct weft_job *job)
{
	static const char *const names[JOB_CHANNEL_COUNT] = {"weft.job.control", "weft.job.collectives",
							     "weft.job.messages", "weft.job.requests",
							     "weft.job.groups"};
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < JOB_CHANNEL_COUNT; i++)
		rc = weft_channel_open(job->node, names[i], NULL, &job->channels[i]);
	if (rc < 0)
		return rc;
	weft_channel_handle(job->channels[JOB_CONTROL], on_control, job);
	weft_channel_on_peer(job->channels[JOB_CONTROL], on_peer, job);
	/* Senders get no credit before a channel's first receive, so post one that is cancelled at once. */
	for (unsigned int i = JOB_COLLECTIVES; rc == 0 && i <= JOB_MESSAGES; i++) {
		struct weft_op *op;

		rc = weft_recv_post(job->worker, job->channels[i], NULL, 0, 0, 0, NULL, NULL, &op);
		if (rc == 0)
			weft_op_cancel(op);
	}
	return rc < 0 ? rc : weft__group_links_open(job);
}
