/* SPDX-License-Identifier: Apache-2.0 */
#include "client/members_request.h"

#include "client/client.h"

#include <stdlib.h>
#include <string.h>
#include <weft_internal/daemon_client.h>

#define RETRY_NS UINT64_C(10000000)

static const struct daemon_channel_spec channel = {WEFT_MEMBERS_CHANNEL, WEFT_MEMBERS_REPLY_MAX, .request_window = 4};

struct members_requester {
	struct daemon_client daemon;
	struct daemon_call *call;
	struct weft_timer timer; /* all that calls on_reply runs from it, outside the channel's callbacks */
	const char *request;
	uint64_t deadline_ns;
	int status; /* -WEFT_EAGAIN until the request has ended */
	char *reply;
	members_reply_fn *on_reply;
	void *user;
};

static void run_after(struct members_requester *requester, uint64_t delay_ns)
{
	struct weft_worker *worker = requester->daemon.worker;

	weft_timer_set(worker, &requester->timer, delay_ns ? weft_worker_now(worker) + delay_ns : 0);
}

static void on_response(struct weft_rx *rx, int status, void *user)
{
	struct members_requester *requester = user;

	requester->reply = status == 0 ? strndup(rx->len_bytes ? rx->data : "", rx->len_bytes) : NULL;
	requester->status = status == 0 && !requester->reply ? -WEFT_ENOMEM : status;
	run_after(requester, status == -WEFT_EAGAIN ? RETRY_NS : 0);
}

static void on_sender_event(struct daemon_client *daemon, enum weft_sender_event event, int cause)
{
	struct members_requester *requester = WEFT_CONTAINER_OF(daemon, struct members_requester, daemon);

	(void)event;
	(void)cause;
	if (requester->request && !requester->call)
		run_after(requester, 0);
}

static int try_send(struct members_requester *requester)
{
	if (weft_worker_now(requester->daemon.worker) >= requester->deadline_ns)
		return -WEFT_ETIMEDOUT;
	return weft__daemon_call(&requester->daemon, requester->request, strlen(requester->request),
				 requester->deadline_ns, on_response, requester, &requester->call);
}

static int explain(const struct members_requester *requester, int status)
{
	const char *member = requester->daemon.member;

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
	if (status == -WEFT_EAGAIN)
		run_after(requester, RETRY_NS);
	if (status > 0 || status == -WEFT_EAGAIN)
		return;
	if (status < 0) {
		weft_sender_close(&requester->daemon.sender);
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
	*requester = (struct members_requester){.daemon = {.node = weft_control_node(control),
							   .worker = weft_control_worker(control),
							   .control = control,
							   .on_event = on_sender_event},
						.on_reply = on_reply,
						.user = user};
	rc = weft__daemon_client_open(&requester->daemon, &channel);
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

	*requester_ptr = NULL;
	weft_timer_cancel(requester->daemon.worker, &requester->timer);
	weft__daemon_cancel(&requester->call);
	weft__daemon_client_close(&requester->daemon);
	free(requester->reply);
	free(requester);
}

void weft__members_request(struct members_requester *requester, const char *request, uint64_t start_ns,
			   uint64_t deadline_ns)
{
	requester->request = request;
	requester->deadline_ns = deadline_ns;
	requester->status = -WEFT_EAGAIN;
	weft_timer_set(requester->daemon.worker, &requester->timer, start_ns);
}
