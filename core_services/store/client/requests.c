/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls that have one answer, and how any call is waited for.
 */
#include "client/control_private.h"
#include "raft/entry.h"

#include <stdio.h>
#include <stdlib.h>

/* With room for what the session and the member put in front. */
#define COMMAND_MAX_BYTES (RAFT_ENTRY_MAX_BYTES - 128)

int weft__client_wait_begin(struct weft_control *control, struct client_wait *wait)
{
	int rc = weft__control_check(control);

	wait->over = false;
	/* A turn inside a handler would take the message away under it, and hand out later ones first. */
	if (rc == 0 && weft_worker_in_callback(control->worker))
		return weft_set_error(WEFT_EINVAL,
				      "no call can wait inside a callback of its worker: use one named _async");
	return rc;
}

void weft__client_wait_end(int status, void *user)
{
	struct client_wait *wait = user;

	wait->over = true;
	wait->status = status;
	if (status < 0) /* the rest of the turn may set another */
		snprintf(wait->sentence, sizeof wait->sentence, "%s", weft_last_error());
}

int weft__client_wait(struct weft_control *control, struct client_wait *wait)
{
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	while (!wait->over)
		weft_worker_turn(control->worker, WEFT_NEVER);
	weft_error_scope_end(&scope, 0); /* such as the loss of a member that another has replaced */
	return wait->status < 0 ? weft_set_error(wait->status, "%s", wait->sentence) : wait->status;
}

static int read_result(const struct call_reply *answer, const Pb__Result **out)
{
	struct weft_control *control = answer->control;
	Pb__Result *result = pb__result__unpack(weft__scratch_reset(&control->unpacked), answer->len_bytes,
						answer->data);

	if (!result || result->code > UINT16_MAX)
		return weft__control_explain(control, -WEFT_EPROTO);
	weft__views_advance(&control->views, result->revision);
	*out = result;
	return result->code ? weft_set_error((int)result->code, "%s", result->sentence) : 0;
}

static void on_result(const struct call_reply *answer, const struct client_then *then)
{
	const Pb__Result *result = NULL;
	int status = answer->status < 0 ? answer->status : read_result(answer, &result);

	if (then->done)
		then->done(status, result, then);
}

int weft__client_command(struct weft_control *control, const Pb__Command *command, uint64_t deadline_ns,
			 struct client_then then)
{
	size_t len_bytes = pb__command__get_packed_size(command);
	uint8_t *body;
	int rc;

	if (len_bytes > COMMAND_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE, "a change of %zu bytes: the limit is %u; make several", len_bytes,
				      COMMAND_MAX_BYTES);
	rc = weft__call_start(control, FRAME_COMMAND, len_bytes, deadline_ns, on_result, then, &body);
	if (rc == 0)
		pb__command__pack(command, body);
	return rc;
}

static void on_synced(int status, const Pb__Result *result, const struct client_then *then)
{
	(void)result;
	((weft_control_done_fn *)then->callback)(status, then->user);
}

static int start_sync(struct weft_control *control, struct key key, uint64_t deadline_ns, weft_control_done_fn *done,
		      void *user)
{
	uint8_t *body;
	int rc = weft__call_start(control, FRAME_BARRIER, key.len_bytes, deadline_ns, on_result,
				  (struct client_then){on_synced, (void (*)(void))done, user}, &body);

	if (rc == 0)
		memcpy(body, key.data, key.len_bytes);
	return rc;
}

int weft_control_sync_async(struct weft_control *control, uint64_t deadline_ns, weft_control_done_fn *done, void *user)
{
	return start_sync(control, KEY_EMPTY, deadline_ns, done, user);
}

int weft__client_sync_for(struct weft_control *control, struct key key, uint64_t deadline_ns)
{
	struct client_wait wait;
	int rc = weft__client_wait_begin(control, &wait);

	if (rc == 0)
		rc = start_sync(control, key, deadline_ns, weft__client_wait_end, &wait);
	return rc < 0 ? rc : weft__client_wait(control, &wait);
}

int weft_control_sync(struct weft_control *control, uint64_t deadline_ns)
{
	return weft__client_sync_for(control, KEY_EMPTY, deadline_ns);
}

struct question {
	struct client_wait wait;
	void **answer;
	size_t *answer_bytes;
};

static void copy_answer(const struct call_reply *answer, const struct client_then *then)
{
	struct question *question = then->user;
	int status = answer->status;
	void *copy = status == 0 ? malloc(answer->len_bytes + 1) : NULL;

	if (copy) {
		*question->answer = memcpy(copy, answer->data, answer->len_bytes);
		*question->answer_bytes = answer->len_bytes;
	} else if (status == 0) {
		status = weft_set_error(WEFT_ENOMEM, "no memory for the member's answer");
	}
	weft__client_wait_end(status, &question->wait);
}

static int ask(struct weft_control *control, enum frame_kind kind, const void *data, size_t len_bytes,
	       uint64_t deadline_ns, struct question *question)
{
	uint8_t *body;
	int rc = weft__client_wait_begin(control, &question->wait);

	if (rc == 0)
		rc = weft__call_start(control, kind, len_bytes, deadline_ns, copy_answer,
				      (struct client_then){.user = question}, &body);
	if (rc == 0 && len_bytes)
		memcpy(body, data, len_bytes);
	return rc < 0 ? rc : weft__client_wait(control, &question->wait);
}

int weft__client_admin(struct weft_control *control, const void *admin, size_t len_bytes, uint64_t deadline_ns,
		       void **answer, size_t *answer_bytes)
{
	return ask(control, FRAME_ADMIN, admin, len_bytes, deadline_ns,
		   &(struct question){.answer = answer, .answer_bytes = answer_bytes});
}

int weft_config_describe(struct weft_control *control, uint64_t deadline_ns, struct weft_config_usage *out)
{
	size_t len_bytes = 0;
	void *packed = NULL;
	Pb__Usage *usage;
	int rc = ask(control, FRAME_USAGE, NULL, 0, deadline_ns,
		     &(struct question){.answer = &packed, .answer_bytes = &len_bytes});

	if (rc < 0)
		return rc;
	usage = pb__usage__unpack(weft__scratch_reset(&control->unpacked), len_bytes, packed);
	free(packed);
	if (!usage)
		return weft__control_explain(control, -WEFT_EPROTO);
	*out = (struct weft_config_usage){
		.revision = usage->revision,
		.compacted = usage->compacted,
		.keys = usage->keys,
		.used_bytes = usage->used_bytes,
		.quota_bytes = usage->quota_bytes,
		.history_used_bytes = usage->history_used_bytes,
		.history_bytes = usage->history_bytes,
	};
	return 0;
}

/* On the heap, because `each` may make calls of its own. */
static int read_leases(struct weft_control *control, uint64_t after, uint64_t deadline_ns, Pb__Leases **out)
{
	Pb__Leases query = PB__LEASES__INIT;
	uint8_t request[16];
	size_t len_bytes = 0;
	void *packed = NULL;
	int rc;

	query.after = after;
	rc = ask(control, FRAME_LEASES, request, pb__leases__pack(&query, request), deadline_ns,
		 &(struct question){.answer = &packed, .answer_bytes = &len_bytes});
	if (rc < 0)
		return rc;
	*out = pb__leases__unpack(NULL, len_bytes, packed);
	free(packed);
	return *out ? 0 : weft__control_explain(control, -WEFT_EPROTO);
}

int weft_config_leases(struct weft_control *control, uint64_t deadline_ns, weft_config_lease_fn *each, void *user)
{
	uint64_t after = 0;
	int rc = weft_control_sync(control, deadline_ns);

	do {
		Pb__Leases *page = NULL;

		rc = rc ?: read_leases(control, after, deadline_ns, &page);
		if (!page)
			return rc;
		for (size_t i = 0; rc == 0 && i < page->n_leases; i++) {
			const Pb__Lease *at = page->leases[i];

			rc = each(&(struct weft_config_lease){at->id, at->ttl_ns, at->left_ns, at->uid, at->member,
							      at->key},
				  user);
		}
		after = page->after;
		pb__leases__free_unpacked(page, NULL);
	} while (after);
	return rc;
}
