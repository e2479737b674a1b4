/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls: each is kept, and sent to whichever member there is, until it is answered or its deadline has passed. One that has
 * ended is used again with its memory, so a steady stream of them allocates nothing.
 */
#include "client/control_private.h"
#include "wire/command.pb-c.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CALLS_MAX_BYTES (16u << 20)
#define BODY_STEP_BYTES 256u
#define BODY_KEPT_BYTES 2048u

static struct client_call *first_of(struct weft_list *list)
{
	return weft_list_empty(list) ? NULL : WEFT_CONTAINER_OF(list->next, struct client_call, link);
}

static struct weft_list *queue_of(struct calls *calls, const struct client_call *call)
{
	return call->kind == FRAME_COMMAND ? &calls->commands : &calls->queries;
}

static void unlist(struct calls *calls, struct client_call *call)
{
	if (call->is_out) { /* an answer that still comes finds nobody */
		calls->out_bytes -= call->len_bytes;
		call->number += WEFT_CONTROL_CALLS_MAX;
		call->is_out = false;
	}
	weft_list_remove(&call->link);
}

void weft__calls_init(struct calls *calls)
{
	weft_list_init(&calls->free);
	weft_list_init(&calls->out);
	weft_list_init(&calls->commands);
	weft_list_init(&calls->queries);
	weft_list_init(&calls->put_off);
}

/* A free one with room, or NULL. */
static struct client_call *prepare(struct calls *calls, size_t len_bytes)
{
	struct client_call *call = first_of(&calls->free);

	if (!call) {
		call = calloc(1, sizeof *call);
		if (!call)
			return NULL;
		call->number = calls->made;
		calls->table[calls->made++] = call;
		weft_list_push_front(&calls->free, &call->link);
	}
	if (!call->body || call->size_bytes < len_bytes) {
		free(call->body);
		call->size_bytes = (len_bytes / BODY_STEP_BYTES + 1) * BODY_STEP_BYTES;
		call->body = malloc(call->size_bytes);
	}
	return call->body ? call : NULL;
}

int weft__call_start(struct weft_control *control, enum frame_kind kind, size_t len_bytes, uint64_t deadline_ns,
		     answer_fn *on_answer, struct client_then then, uint8_t **body)
{
	struct calls *calls = &control->calls;
	struct client_call *call;
	int rc = weft__control_check(control);

	if (rc < 0)
		return rc;
	if (calls->count == WEFT_CONTROL_CALLS_MAX || calls->len_bytes + len_bytes > CALLS_MAX_BYTES)
		return weft_set_error(WEFT_EAGAIN, "%u calls of %zu bytes are in flight: wait for some to end",
				      calls->count, calls->len_bytes);
	call = prepare(calls, len_bytes);
	if (!call)
		return weft_set_error(WEFT_ENOMEM, "no memory for a call of %zu bytes", len_bytes);
	call->kind = kind;
	call->len_bytes = len_bytes;
	call->deadline_ns = deadline_ns;
	call->on_answer = on_answer;
	call->then = then;
	call->is_repeated = false;
	unlist(calls, call);
	weft_list_push_back(queue_of(calls, call), &call->link);
	calls->count++;
	calls->len_bytes += len_bytes;
	control->stirred = true;
	*body = call->body;
	return 0;
}

/* It is free before its callback, which so can always make the next. */
static void end(struct weft_control *control, struct client_call *call, int status, const uint8_t *data,
		size_t len_bytes)
{
	struct calls *calls = &control->calls;
	struct client_then then = call->then;
	answer_fn *on_answer = call->on_answer;

	if (call->sequence)
		weft__client_session_release(&control->session, call->sequence);
	if (call->size_bytes > BODY_KEPT_BYTES) {
		free(call->body);
		call->body = NULL;
	}
	free(call->denial);
	call->denial = NULL;
	call->sequence = 0;
	call->on_answer = NULL;
	unlist(calls, call);
	weft_list_push_front(&calls->free, &call->link);
	calls->count--;
	calls->len_bytes -= call->len_bytes;
	on_answer(&(struct call_reply){control, weft__control_explain(control, status), data, len_bytes}, &then);
}

static void send_queue(struct weft_control *control, struct weft_list *queue)
{
	struct calls *calls = &control->calls;
	struct client_call *call;

	while ((call = first_of(queue)) && calls->out_bytes < UNANSWERED_MAX_BYTES &&
	       frames_len(&control->outbox) < (size_t)CHUNKS_OUT_MAX * CHUNK_MAX_BYTES) {
		struct frame frame = {(uint16_t)call->kind, 0, (uint32_t)call->len_bytes, call->number};

		if (call->kind != FRAME_COMMAND)
			weft__frames_put(&control->outbox, frame, call->body);
		else if (!weft__client_session_send(control, call))
			return;
		unlist(calls, call);
		weft_list_push_back(&calls->out, &call->link);
		call->is_out = true;
		calls->out_bytes += call->len_bytes;
	}
}

void weft__calls_send(struct weft_control *control)
{
	send_queue(control, &control->calls.queries);
	send_queue(control, &control->calls.commands);
}

/* Whether what the member says instead of an answer is no end. A refusal cannot be one if an earlier sending may count. */
static bool goes_on(const struct client_call *call, int code)
{
	if (call->kind == FRAME_ADMIN)
		return false;
	if (code == WEFT_EBUSY || code == WEFT_ENOMEM)
		return call->is_repeated;
	return code == WEFT_EUNREACHABLE || code == WEFT_ETIMEDOUT || code == WEFT_ECLOSED || code == WEFT_EAGAIN;
}

/*
 * The rules may have changed since an earlier copy of a denied command was accepted. So an empty command with its sequence follows.
 * The session answers that with the earlier result if there is one. Otherwise it is invalid, and no late copy can take effect.
 */
static void confirm_denial(struct weft_control *control, struct client_call *call)
{
	call->denial = strdup(control->denial); /* without it, the whole command is repeated */
	unlist(&control->calls, call);
	weft_list_push_front(&control->calls.commands, &call->link);
	control->stirred = true;
}

static bool is_invalid(struct weft_control *control, const struct frame *frame, const uint8_t *body)
{
	const Pb__Result *result = frame->code ? NULL
					       : pb__result__unpack(weft__scratch_reset(&control->unpacked),
								    frame->len_bytes, body);

	return result && result->code == WEFT_EINVAL;
}

void weft__calls_answered(struct weft_control *control, const struct frame *frame, const uint8_t *body)
{
	struct calls *calls = &control->calls;
	struct client_call *call = calls->table[frame->number % WEFT_CONTROL_CALLS_MAX];

	if (!call || !call->is_out || call->number != frame->number)
		return;
	if (goes_on(call, frame->code)) {
		unlist(calls, call);
		weft_list_push_back(&calls->put_off, &call->link);
	} else if (frame->code == WEFT_EACCES && call->kind == FRAME_COMMAND && call->is_repeated && !call->denial) {
		confirm_denial(control, call);
	} else if (call->denial && (frame->code == WEFT_EACCES || is_invalid(control, frame, body))) {
		snprintf(control->denial, sizeof control->denial, "%s", call->denial);
		end(control, call, -WEFT_EACCES, NULL, 0);
	} else {
		end(control, call, -frame->code, body, frame->len_bytes);
	}
}

/* Before those that have not been sent, which may wait for the window that these hold. */
static void repeat(struct calls *calls, struct weft_list *list)
{
	while (!weft_list_empty(list)) {
		struct client_call *call = WEFT_CONTAINER_OF(list->prev, struct client_call, link);

		unlist(calls, call);
		weft_list_push_front(queue_of(calls, call), &call->link);
		call->is_repeated = true;
	}
}

void weft__calls_recall(struct calls *calls)
{
	repeat(calls, &calls->out);
	repeat(calls, &calls->put_off);
}

void weft__calls_tick(struct weft_control *control, uint64_t now_ns)
{
	struct calls *calls = &control->calls;

	/* A member that says that it has no leader is not asked again and again. */
	if (weft__views_are_fresh(&control->views))
		repeat(calls, &calls->put_off);
	for (unsigned int i = 0; calls->count && i < calls->made; i++)
		if (calls->table[i]->on_answer && calls->table[i]->deadline_ns <= now_ns)
			end(control, calls->table[i], -WEFT_ETIMEDOUT, NULL, 0);
}

void weft__calls_fail_commands(struct weft_control *control, bool sent, int status)
{
	for (unsigned int i = 0; i < control->calls.made; i++) {
		struct client_call *call = control->calls.table[i];

		if (call->on_answer && call->kind == FRAME_COMMAND && (call->sequence != 0) == sent)
			end(control, call, status, NULL, 0);
	}
}

void weft__client_forget(struct weft_control *control, const void *user)
{
	for (unsigned int i = 0; i < control->calls.made; i++) {
		struct client_call *call = control->calls.table[i];

		if (call->kind == FRAME_COMMAND && call->then.user == user)
			call->then.done = NULL;
	}
}

void weft__calls_fail_all(struct weft_control *control, int status)
{
	struct calls *calls = &control->calls;

	for (unsigned int i = 0; i < calls->made; i++)
		if (calls->table[i]->on_answer)
			end(control, calls->table[i], status, NULL, 0);
}

void weft__calls_close(struct weft_control *control)
{
	struct calls *calls = &control->calls;

	weft__calls_fail_all(control, -WEFT_ECLOSED);
	for (; calls->made; calls->made--) {
		free(calls->table[calls->made - 1]->body);
		free(calls->table[calls->made - 1]);
	}
}
