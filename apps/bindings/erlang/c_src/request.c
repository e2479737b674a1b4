/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that this VM has sent, and calls: requests that it has yet to answer. Each is a handle. */
#include "nif.h"

#include <string.h>
#include <strings.h>

#define NS_PER_MS 1000000
#define ERROR_CODES_MAX 4096

static void report_end(struct nif_handle *request, ERL_NIF_TERM result)
{
	ErlNifEnv *env = request->node->env;

	nif_add_event(request->node, enif_make_tuple3(env, ATOM(reply), enif_make_resource(env, request), result));
	nif_forget(request);
}

static void report_failure(struct nif_handle *request, int status, const char *text)
{
	ErlNifEnv *env = request->node->env;

	report_end(request, enif_make_tuple2(env, ATOM(error), nif_reason(env, status, text)));
}

static void on_reply(struct weft_rx *rx, int status, void *user)
{
	const struct weft_error_info *error = weft_request_error();
	struct nif_handle *request = user;
	ErlNifEnv *env = request->node->env;

	request->op = NULL;
	if (request->kind == NIF_REQUEST && !env) { /* its sender or the node is being closed */
		request->status = status ?: -WEFT_ECLOSED;
		request->node->has_failed_requests = true;
	} else if (request->kind == NIF_REQUEST && status) {
		report_failure(request, status, error && error->message ? error->message : weft_error_text(status));
	} else if (request->kind == NIF_REQUEST) {
		report_end(request, nif_result(env, 0, nif_binary(env, rx->data, rx->len_bytes)));
	}
	enif_release_resource(request);
}

void nif_report_failed_requests(struct nif_node *node)
{
	node->has_failed_requests = false;
	WEFT_LIST_FOR_EACH(link, &node->handles) {
		struct nif_handle *handle = WEFT_CONTAINER_OF(link, struct nif_handle, link);

		if (handle->kind == NIF_REQUEST && handle->status)
			report_failure(handle, handle->status, weft_error_text(handle->status));
	}
}

/* request(Sender, Binary, TimeoutMs | infinity) -> {ok, Request} | again | {error, _} */
NIF(request)
{
	struct nif_handle *sender, *request;
	uint64_t deadline_ns = WEFT_NEVER;
	ERL_NIF_TERM result;
	ErlNifBinary data;
	ErlNifUInt64 ms;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&sender) ||
	    !enif_inspect_binary(env, argv[1], &data))
		return enif_make_badarg(env);
	if (data.size > NIF_SLICE_BYTES && !nif_is_dirty())
		return enif_schedule_nif(env, "request", NIF_DIRTY, nif_request, argc, argv);
	rc = nif_enter(sender->node);
	if (rc)
		return rc == -WEFT_EAGAIN ? ATOM(again) : nif_status(env, rc);
	if (enif_get_uint64(env, argv[2], &ms) && ms < INT64_MAX / NS_PER_MS)
		deadline_ns = weft_worker_renew_now(sender->node->worker) + ms * NS_PER_MS;
	request = nif_handle_new(sender->node, NIF_REQUEST);
	enif_keep_resource(request); /* for on_reply */
	rc = sender->kind == NIF_SENDER
		     ? weft_request(sender->sender, data.data, data.size, deadline_ns, on_reply, request, &request->op)
		     : weft_set_error_static(WEFT_ECLOSED, "this is not an open sender");
	if (rc)
		enif_release_resource(request);
	result = nif_handle_result(env, request, rc);
	nif_leave(env, sender->node);
	return rc == -WEFT_EAGAIN ? ATOM(again) : result;
}

bool nif_accept_request(struct nif_handle *channel, struct weft_rx *rx)
{
	struct nif_node *node = channel->node;
	struct nif_handle *handle;
	struct weft_call *call;
	int rc = channel->takes_requests ? weft_rx_defer(rx, &call) : -WEFT_ENOTSUP;

	if (rc) {
		weft_reply_error(rx, rc);
		return false;
	}
	nif_bulk_receive(node, SIZE_MAX); /* an earlier message */
	handle = nif_handle_new(node, NIF_CALL);
	handle->call = call;
	weft_list_push_back(&node->handles, &handle->link);
	nif_add_event(node, enif_make_tuple5(node->env, ATOM(request), enif_make_resource(node->env, channel),
					     nif_string(node->env, rx->peer), enif_make_resource(node->env, handle),
					     nif_binary(node->env, rx->data, rx->len_bytes)));
	return true;
}

/* The code that an atom such as `enoent` stands for, or 0. */
static int code_of(ErlNifEnv *env, ERL_NIF_TERM atom)
{
	char name[32];

	if (!enif_get_atom(env, atom, name, sizeof name, ERL_NIF_LATIN1))
		return 0;
	for (int code = 1; code < ERROR_CODES_MAX; code++)
		if (strcasecmp(weft_error_name(-code) + strlen("WEFT_"), name) == 0)
			return -code;
	return 0;
}

/* Takes the worker for an open call. */
static int enter_call(ErlNifEnv *env, struct nif_handle *handle)
{
	int rc = nif_enter(handle->node);

	if (rc || handle->kind == NIF_CALL)
		return rc;
	nif_leave(env, handle->node);
	return weft_set_error_static(WEFT_ECLOSED, "this is not an unanswered request");
}

/* reply(Call, Binary | Code) -> ok | {error, _} */
NIF(reply)
{
	int status = code_of(env, argv[1]), rc;
	ErlNifBinary data = {0};
	struct nif_handle *handle;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle) ||
	    !(status || enif_inspect_binary(env, argv[1], &data)))
		return enif_make_badarg(env);
	rc = data.size > NIF_SLICE_BYTES && !nif_is_dirty() ? -WEFT_EAGAIN : enter_call(env, handle);
	if (rc == -WEFT_EAGAIN) /* a dirty scheduler may copy for long, and wait for the worker */
		return enif_schedule_nif(env, "reply", NIF_DIRTY, nif_reply, argc, argv);
	if (rc)
		return nif_status(env, rc);
	rc = weft_call_reply(handle->call, status, data.data, data.size);
	nif_forget(handle);
	nif_leave(env, handle->node);
	return nif_status(env, rc);
}

/* start_call(Call) -> ok, or the error that the call is to be answered with */
NIF(start_call)
{
	struct nif_handle *handle;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	rc = enter_call(env, handle);
	if (rc)
		return nif_status(env, rc);
	rc = weft_call_start(handle->call);
	nif_leave(env, handle->node);
	return rc ? enif_make_tuple2(env, ATOM(error), nif_reason(env, rc, weft_error_text(rc))) : nif_status(env, 0);
}

/* time_left(Call) -> {ok, Milliseconds | infinity}, or the error that says why the requester no longer waits */
NIF(time_left)
{
	uint64_t deadline_ns, now_ns;
	struct nif_handle *handle;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	rc = enter_call(env, handle);
	if (rc)
		return nif_status(env, rc);
	now_ns = weft_worker_renew_now(handle->node->worker);
	deadline_ns = weft_call_deadline(handle->call);
	rc = weft_call_status(handle->call);
	nif_leave(env, handle->node);
	if (rc)
		return enif_make_tuple2(env, ATOM(error), nif_reason(env, rc, weft_error_text(rc)));
	if (deadline_ns == WEFT_NEVER)
		return nif_result(env, 0, enif_make_atom(env, "infinity"));
	return nif_result(env, 0, enif_make_uint64(env, deadline_ns > now_ns ? (deadline_ns - now_ns) / NS_PER_MS : 0));
}
