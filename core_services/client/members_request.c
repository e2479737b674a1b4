/* SPDX-License-Identifier: Apache-2.0 */
#include "client/members_request.h"

#include "client/client.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/request.h>

#define RETRY_NS UINT64_C(10000000)

/* A node can open a channel only once, so its connections share it. */
struct shared_channel {
	struct weft_list link;
	struct weft_node *node;
	struct weft_channel *channel;
	unsigned int users;
};

static pthread_mutex_t channels_lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list channels = {&channels, &channels};

struct members_requester {
	struct weft_control *control; /* NULL: closed, and freed when the request in flight ends */
	struct shared_channel *shared;
	struct weft_sender *sender;
	char member[WEFT_NAME_MAX + 1]; /* that the sender leads to */
	struct weft_timer timer;        /* all that calls on_reply runs from it, outside the channel's callbacks */
	const char *request;
	uint64_t deadline_ns;
	bool is_in_flight;
	int status; /* -WEFT_EAGAIN until the request has ended */
	char *reply;
	members_reply_fn *on_reply;
	void *user;
};

static int add_channel(struct weft_node *node, struct shared_channel **out)
{
	struct shared_channel *shared = calloc(1, sizeof *shared);
	struct weft_channel_opts opts;
	int rc;

	if (!shared)
		return weft_set_error(WEFT_ENOMEM, "no memory for a channel");
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = WEFT_MEMBERS_REPLY_MAX;
	opts.request_window = 4;
	rc = weft_channel_open(node, WEFT_MEMBERS_CHANNEL, &opts, &shared->channel);
	if (rc < 0) {
		free(shared);
		return rc;
	}
	shared->node = node;
	weft_list_push_back(&channels, &shared->link);
	*out = shared;
	return 0;
}

static int acquire_channel(struct weft_node *node, struct shared_channel **out)
{
	struct shared_channel *shared = NULL;
	int rc;

	pthread_mutex_lock(&channels_lock);
	WEFT_LIST_FOR_EACH(at, &channels)
		if (WEFT_CONTAINER_OF(at, struct shared_channel, link)->node == node)
			shared = WEFT_CONTAINER_OF(at, struct shared_channel, link);
	rc = shared ? 0 : add_channel(node, &shared);
	if (shared)
		shared->users++;
	pthread_mutex_unlock(&channels_lock);
	*out = shared;
	return rc;
}

static void release_channel(struct shared_channel *shared)
{
	pthread_mutex_lock(&channels_lock);
	if (--shared->users == 0) {
		weft_channel_close(&shared->channel);
		weft_list_remove(&shared->link);
		free(shared);
	}
	pthread_mutex_unlock(&channels_lock);
}

static void run_after(struct members_requester *requester, uint64_t delay_ns)
{
	struct weft_worker *worker = weft_control_worker(requester->control);

	weft_timer_set(worker, &requester->timer, delay_ns ? weft_worker_now(worker) + delay_ns : 0);
}

static void on_response(struct weft_rx *rx, int status, void *user)
{
	struct members_requester *requester = user;

	requester->is_in_flight = false;
	if (!requester->control) {
		free(requester);
		return;
	}
	requester->reply = status == 0 ? strndup(rx->len_bytes ? rx->data : "", rx->len_bytes) : NULL;
	requester->status = status == 0 && !requester->reply ? -WEFT_ENOMEM : status;
	run_after(requester, status == -WEFT_EAGAIN ? RETRY_NS : 0);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct members_requester *requester = user;

	(void)sender;
	(void)event;
	(void)cause;
	if (requester->request && !requester->is_in_flight)
		run_after(requester, 0);
}

static int try_send(struct members_requester *requester)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_sender_event, .user = requester};
	struct weft_worker *worker = weft_control_worker(requester->control);
	const char *member = weft_control_member(requester->control);
	char peer[WEFT_NAME_MAX + sizeof "/" WEFT_MEMBERS_WORKER];
	int rc;

	if (weft_worker_now(worker) >= requester->deadline_ns)
		return -WEFT_ETIMEDOUT;
	if (!requester->sender && !member)
		return -WEFT_EAGAIN;
	if (!requester->sender) {
		snprintf(requester->member, sizeof requester->member, "%s", member);
		snprintf(peer, sizeof peer, "%s/" WEFT_MEMBERS_WORKER, member);
		rc = weft_sender_open(worker, requester->shared->channel, peer, &opts, &requester->sender);
		if (rc < 0) /* a channel that another thread has opened takes a turn to arrive */
			return rc == -WEFT_EINVAL ? -WEFT_EAGAIN : rc;
	}
	return weft_request(requester->sender, requester->request, strlen(requester->request), requester->deadline_ns,
			    on_response, requester, NULL);
}

static int explain(const struct members_requester *requester, int status)
{
	const char *member = requester->member;

	if (!*member)
		return weft_set_error(status, "no member of the cluster answers on this machine: start weftd");
	if (status == -WEFT_ENOENT)
		return weft_set_error(
			WEFT_ECONNREFUSED,
			"member \"%s\" runs no overlay: its setting overlay is off, or it needs an upgrade", member);
	if (status == -WEFT_ESTALE)
		return weft_set_error(status, "member \"%s\" has not joined a cluster yet: `weft status` says why",
				      member);
	if (status == -WEFT_EPEERRESET || status == -WEFT_ECLOSED)
		return weft_set_error(-WEFT_EPEERRESET, "member \"%s\" has exited", member);
	return weft_set_error(status, "no answer from the overlay of member \"%s\": %s", member,
			      weft_error_text(status));
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct members_requester *requester = user;
	int status = requester->status == -WEFT_EAGAIN ? try_send(requester) ?: 1 : requester->status;
	char *reply = requester->reply;

	(void)timer;
	requester->is_in_flight = status > 0;
	if (status == -WEFT_EAGAIN)
		run_after(requester, RETRY_NS);
	if (status > 0 || status == -WEFT_EAGAIN)
		return;
	if (status < 0) {
		weft_sender_close(&requester->sender);
		status = explain(requester, status);
	}
	requester->request = requester->reply = NULL;
	requester->on_reply(status, reply, requester->user);
}

int weft__members_requester_open(struct weft_control *control, members_reply_fn *on_reply, void *user,
				 struct members_requester **out)
{
	struct members_requester *requester = malloc(sizeof *requester);
	int rc;

	if (!requester)
		return weft_set_error(WEFT_ENOMEM, "no memory for a request");
	*requester = (struct members_requester){.control = control, .on_reply = on_reply, .user = user};
	rc = acquire_channel(weft_control_node(control), &requester->shared);
	if (rc < 0) {
		free(requester);
		return rc;
	}
	weft_timer_init(&requester->timer, on_timer, requester);
	*out = requester;
	return 0;
}

void weft__members_requester_close(struct members_requester **requester_ptr)
{
	struct members_requester *requester = *requester_ptr;
	struct shared_channel *shared = requester->shared;

	*requester_ptr = NULL;
	weft_timer_cancel(weft_control_worker(requester->control), &requester->timer);
	weft_sender_close(&requester->sender);
	free(requester->reply);
	requester->control = NULL;
	if (!requester->is_in_flight)
		free(requester);
	release_channel(shared);
}

void weft__members_request(struct members_requester *requester, const char *request, uint64_t start_ns,
			   uint64_t deadline_ns)
{
	requester->request = request;
	requester->deadline_ns = deadline_ns;
	requester->status = -WEFT_EAGAIN;
	weft_timer_set(weft_control_worker(requester->control), &requester->timer, start_ns);
}
