/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sending side of the groups' channel: flow control, state messages, and what a lost link means for each group.
 */
#include "job/group.h"

#include <stdlib.h>
#include <sys/param.h>

#define WINDOW_BYTES ((size_t)4 << 20)
#define MESSAGE_COST_BYTES \
	((size_t)4 << 10) /* added to each length, which also limits the number of waiting messages */
#define RETRY_NS UINT64_C(1000000)
#define FLUSH_STEP_NS UINT64_C(100000000)

static unsigned int rank_of(const struct group_link *link)
{
	return (unsigned int)(link - link->root->groups->links);
}

static void free_messages(struct weft_list *list)
{
	WEFT_LIST_FOR_EACH(at, list)
		free(WEFT_CONTAINER_OF(at, struct group_message, link));
	weft_list_init(list);
}

/* ---- lost links ---- */

static void apply_link_state(struct job_peer *peer)
{
	enum group_link_state state = weft__group_link_of(peer)->state;
	unsigned int rank = (unsigned int)(peer - peer->job->peers);

	if (state == GROUP_LINK_UP || !peer->is_connected || peer->has_left)
		return;
	if (state == GROUP_LINK_CLOSED)
		peer->closing = true;
	else
		weft__job_fail(peer->job, state == GROUP_LINK_DIED ? JOB_RANK_DIED : JOB_RANK_UNREACHABLE, rank);
}

/* With is_drained, all the rank's messages have been handled. */
static void end_link(struct group_link *link, enum group_link_state state, bool is_drained)
{
	if (link->root->state == JOB_CLOSED)
		return;
	if (link->state == GROUP_LINK_UP)
		link->state = state;
	link->has_undelivered |= link->unacknowledged || !weft_list_empty(&link->unsent);
	free_messages(&link->unsent);
	WEFT_LIST_FOR_EACH(at, &link->root->groups->open) {
		struct weft_job *group = WEFT_CONTAINER_OF(at, struct weft_job, in_root);
		unsigned int rank = group->rank_of_root[rank_of(link)];

		if (rank == WEFT_JOB_ANY_RANK)
			continue;
		apply_link_state(&group->peers[rank]);
		group->peers[rank].has_left |= is_drained && group->peers[rank].closing;
	}
}

/* ---- messages without data ---- */

static void on_acknowledged(struct weft_op *op, int status, void *user)
{
	struct group_link *link = user;

	(void)op;
	link->has_undelivered |= status < 0;
	link->unacknowledged--;
}

static int try_header(struct group_link *link, uint64_t tag, uint64_t immediate)
{
	/* In shared memory, a message has arrived once it is accepted. */
	bool is_tracked = tag >> GROUP_TYPE_SHIFT == GROUP_STATE && (uint8_t)tag != JOB_RUNNING &&
			  link->root->peers[rank_of(link)].addresses;
	const struct weft_send_opts how = {.size = sizeof how,
					   .has_header = true,
					   .tag = tag,
					   .immediate = immediate,
					   .completion = is_tracked ? WEFT_DELIVERED : WEFT_ACCEPTED,
					   .done = is_tracked ? on_acknowledged : NULL,
					   .user = link};
	int rc = link->sender ? weft_send_with(link->sender, NULL, 0, &how) : -WEFT_EAGAIN;

	link->unacknowledged += rc == 0 && is_tracked;
	return rc;
}

static weft_sender_event_fn on_sender_event;

/* Opens the sender if need be. Returns whether the link is up and has nothing left to send. */
static bool send_unsent(struct group_link *link)
{
	const struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_sender_event, .user = link};
	struct weft_job *root = link->root;
	int rc = 0;

	if (link->state != GROUP_LINK_UP || root->state == JOB_CLOSED)
		return false;
	if (!link->sender)
		rc = weft__job_open_sender(root, root->channels[JOB_GROUPS], rank_of(link), &opts, &link->sender);
	if (rc < 0 && rc != -WEFT_EAGAIN) {
		end_link(link, GROUP_LINK_UNREACHABLE, false);
		return false;
	}
	WEFT_LIST_FOR_EACH(at, &link->unsent) {
		struct group_message *message = WEFT_CONTAINER_OF(at, struct group_message, link);

		rc = try_header(link, message->tag, message->immediate);
		if (rc < 0)
			break;
		weft_list_remove(at);
		free(message);
	}
	/* Only a sender that is merely full says when to try again. */
	if (rc < 0 && (!link->sender || rc != -WEFT_EAGAIN))
		weft_timer_set(root->worker, &root->groups->retry_timer, weft_worker_now(root->worker) + RETRY_NS);
	return rc == 0;
}

void weft__group_send_header(struct group_link *link, uint64_t tag, uint64_t immediate)
{
	struct group_message *message;

	if (link->state != GROUP_LINK_UP || (weft_list_empty(&link->unsent) && try_header(link, tag, immediate) == 0))
		return;
	message = malloc(sizeof *message);
	if (!message) {
		weft__group_fail_all(link->root);
		return;
	}
	*message = (struct group_message){.tag = tag, .immediate = immediate};
	weft_list_push_back(&link->unsent, &message->link);
	send_unsent(link);
}

static void send_state(struct job_peer *peer)
{
	const struct weft_job *group = peer->job;

	peer->notified = group->state;
	weft__group_send_header(weft__group_link_of(peer),
				weft__group_tag(GROUP_STATE, group->id, group->failure << 8 | group->state),
				(uint64_t)group->noticed_by << 32 | group->failed_rank);
}

void weft__group_notify(struct weft_job *group)
{
	for (struct job_peer *peer = group->peers; peer < group->peers + group->size; peer++)
		if (peer->is_connected && !peer->has_left && peer->notified != group->state)
			send_state(peer);
}

void weft__group_connect(struct job_peer *peer)
{
	if (peer->is_connected)
		return;
	peer->is_connected = true;
	send_state(peer);
	apply_link_state(peer);
}

static bool is_flushed(void *argument)
{
	const struct weft_job *group = argument;

	for (const struct job_peer *peer = group->peers; peer < group->peers + group->size; peer++) {
		const struct group_link *link = weft__group_link_of(peer);

		if (peer->is_connected && !peer->has_left && link->state == GROUP_LINK_UP &&
		    (link->unacknowledged || !weft_list_empty(&link->unsent)))
			return false;
	}
	return true;
}

void weft__group_flush(struct weft_job *group, uint64_t deadline_ns)
{
	while (!is_flushed(group) && weft_worker_renew_now(group->worker) < deadline_ns)
		weft__job_turn(group, MIN(deadline_ns, weft_worker_now(group->worker) + FLUSH_STEP_NS), is_flushed,
			       group);
}

/* ---- data ---- */

int weft__group_send_chunk(struct job_peer *peer, enum job_channel channel, uint64_t tag, uint64_t immediate,
			   const void *data, size_t len_bytes)
{
	struct group_link *link = weft__group_link_of(peer);
	/* Requests need no window, since their data is sent only to a posted receive. */
	unsigned int type = channel == JOB_REQUESTS   ? GROUP_REQUEST + (unsigned int)(tag >> JOB_REQUEST_KIND_SHIFT)
			    : channel == JOB_MESSAGES ? GROUP_MESSAGE
						      : GROUP_COLLECTIVE;
	struct job_window *window = type < GROUP_CREDIT ? &peer->windows[type] : NULL;
	const struct weft_send_opts how = {.size = sizeof how,
					   .has_header = true,
					   .tag = weft__group_tag(type, peer->job->id, (uint32_t)tag),
					   .immediate = immediate};
	int rc;

	weft__group_connect(peer);
	if (peer->has_left || (window && window->in_flight_bytes >= WINDOW_BYTES) || !send_unsent(link))
		return -WEFT_EAGAIN;
	rc = weft_send_with(link->sender, data, len_bytes, &how);
	if (rc < 0)
		return weft_sender_status(link->sender) < 0 ? -WEFT_EAGAIN : rc;
	if (window)
		window->in_flight_bytes += len_bytes + MESSAGE_COST_BYTES;
	if (peer->addresses)
		peer->job->network_bytes += len_bytes;
	if (peer->addresses && weft_sender_has_unsent(link->sender))
		peer->job->network_bytes += JOB_CHUNK_BYTES; /* so that the progress thread takes over */
	return 0;
}

void weft__group_return_credit(struct job_peer *peer, enum group_message_type type, size_t len_bytes)
{
	struct job_window *window = &peer->windows[type];

	window->consumed_bytes += len_bytes + MESSAGE_COST_BYTES;
	if (window->consumed_bytes < WINDOW_BYTES / 4)
		return;
	weft__group_send_header(weft__group_link_of(peer), weft__group_tag(GROUP_CREDIT, peer->job->id, type),
				window->consumed_bytes);
	window->consumed_bytes = 0;
}

/* ---- the worker's callbacks ---- */

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	if (event == WEFT_SENDER_LOST)
		end_link(user, cause == -WEFT_ECLOSED ? GROUP_LINK_CLOSED : GROUP_LINK_DIED, false);
	else if (event == WEFT_SENDER_FAILED)
		end_link(user, GROUP_LINK_UNREACHABLE, false);
	else
		send_unsent(user);
}

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct weft_job *root = user;
	unsigned int rank = weft_job_rank_of(root, peer->name);

	if (rank != WEFT_JOB_ANY_RANK && event != WEFT_PEER_CAME)
		end_link(&root->groups->links[rank], event == WEFT_PEER_LEFT ? GROUP_LINK_CLOSED : GROUP_LINK_DIED,
			 true);
}

static void on_retry_timer(struct weft_timer *timer, void *user)
{
	struct weft_job *root = user;

	(void)timer;
	for (unsigned int rank = 0; rank < root->size; rank++)
		if (!weft_list_empty(&root->groups->links[rank].unsent))
			send_unsent(&root->groups->links[rank]);
}

int weft__group_links_open(struct weft_job *root)
{
	struct job_groups *groups = calloc(1, sizeof *groups + root->size * sizeof *groups->links);

	if (!groups)
		return weft_set_error(WEFT_ENOMEM, "no memory for a job of %u ranks", root->size);
	root->groups = groups;
	weft_list_init(&groups->open);
	weft_list_init(&groups->spare);
	weft_timer_init(&groups->retry_timer, on_retry_timer, root);
	for (struct group_link *link = groups->links; link < groups->links + root->size; link++) {
		link->root = root;
		weft_list_init(&link->unexpected);
		weft_list_init(&link->unsent);
	}
	weft_channel_handle(root->channels[JOB_GROUPS], weft__group_on_message, root);
	weft_channel_on_peer(root->channels[JOB_GROUPS], on_peer, root);
	return 0;
}

void weft__group_links_stop(struct weft_job *root)
{
	if (root->groups)
		weft_timer_cancel(root->worker, &root->groups->retry_timer);
}

void weft__group_links_free(struct weft_job *root)
{
	if (!root->groups)
		return;
	free_messages(&root->groups->spare);
	for (unsigned int rank = 0; rank < root->size; rank++) {
		free_messages(&root->groups->links[rank].unexpected);
		free_messages(&root->groups->links[rank].unsent);
	}
	free(root->groups);
}
