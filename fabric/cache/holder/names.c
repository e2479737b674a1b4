/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests about names. Each starts by reading the name from the backend. A change is then checked against that value and made
 * conditional on its version, so the backend needs to know nothing of users.
 */
#include "holder/holder.h"

#include <inttypes.h>

#define CONFLICTS_MAX 1000 /* retries of an unconditional change */

enum { STEP_START, STEP_READ, STEP_WRITTEN };

static int read_name(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	int rc = weft__cache_check_name(request->payload, request->len_bytes);

	if (rc == 0)
		rc = weft__name_authorize(request, request->payload);
	if (rc < 0)
		return rc;
	request->step = STEP_READ;
	request->state = CACHE_IN_BACKEND;
	request->call.changed = false;
	holder->backend.get(holder->backend_user, request->payload, &request->call);
	return CACHE_PENDING;
}

void weft_cache_name_call_done(struct weft_cache_name_call *call, int status, const struct weft_cache_name *value)
{
	struct cache_request *request = WEFT_CONTAINER_OF(call, struct cache_request, call);

	call->value = status == 0 && value && value->version ? *value : (struct weft_cache_name){0};
	if (status == -WEFT_ECONFLICT && request->step == STEP_WRITTEN &&
	    request->header.value == WEFT_CACHE_ANY_VERSION && ++call->conflicts < CONFLICTS_MAX) {
		request->step = STEP_START;
		status = 0;
	}
	weft__cache_request_resume(request, status);
}

static int reply_value(struct cache_request *request)
{
	request->reply.id = request->call.value.id;
	request->reply.value = request->call.value.version;
	request->reply.owner = request->call.value.owner;
	return 0;
}

static int no_such_name(const struct cache_request *request)
{
	return weft_set_error(WEFT_ENOENT, "the cache has no name %s", request->payload);
}

int weft__handle_name_get(struct cache_request *request)
{
	if (request->step == STEP_START)
		return read_name(request);
	return request->call.value.version ? reply_value(request) : no_such_name(request);
}

int weft__handle_name_set(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	struct weft_cache_name *value = &request->call.value;
	uint32_t uid = request->client->user->uid;
	bool deletes = request->header.flags & CACHE_F_DELETE;

	if (request->step == STEP_START)
		return read_name(request);
	if (request->step == STEP_WRITTEN)
		return reply_value(request);
	if (value->version && value->owner != uid && !weft__holder_is_admin(holder, uid))
		return weft_set_error(WEFT_EACCES, "the name %s belongs to user %u", request->payload, value->owner);
	if (request->header.value != WEFT_CACHE_ANY_VERSION && request->header.value != value->version)
		return weft_set_error(WEFT_ECONFLICT, "the name %s has version %" PRIu64 ", not %" PRIu64,
				      request->payload, value->version, request->header.value);
	if (deletes && !value->version)
		return no_such_name(request);
	value->id = request->header.id;
	if (!value->version)
		value->owner = uid;
	request->step = STEP_WRITTEN;
	request->state = CACHE_IN_BACKEND;
	holder->backend.set(holder->backend_user, request->payload, deletes ? NULL : value, value->version,
			    &request->call);
	return CACHE_PENDING;
}

int weft__handle_name_watch(struct cache_request *request)
{
	if (weft_list_empty(&request->kind_link))
		weft_list_push_back(&request->holder->watches, &request->kind_link);
	if (request->step == STEP_READ && request->call.value.version != request->header.value)
		return reply_value(request);
	return request->step == STEP_START || request->call.changed ? read_name(request) : CACHE_PENDING;
}

void weft_cache_holder_name_changed(struct weft_cache_holder *holder, const char *name)
{
	WEFT_LIST_FOR_EACH(at, &holder->watches) {
		struct cache_request *request = WEFT_CONTAINER_OF(at, struct cache_request, kind_link);

		if (name && strcmp(name, request->payload) != 0)
			continue;
		request->call.changed = true;
		if (request->state == CACHE_IDLE)
			weft__holder_wait(holder, &request->task);
	}
	weft__holder_wake(holder);
}
