/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A cache of what the member's access rules say. While there is no member, the last answers stand.
 */
#include "client/control_private.h"

#include <stdio.h>
#include <stdlib.h>

#define REFRESH_NS (1000 * CLIENT_MS)
#define VALID_NS (5000 * CLIENT_MS)
#define QUERY_MAX_BYTES 400
#define VERDICT_OF(at) WEFT_CONTAINER_OF(at, struct access_verdict, link)

struct access_verdict {
	struct weft_list link;
	uint64_t answered_ns;
	bool is_pending;
	int status;
	char error[WEFT_ERROR_BYTES];
	size_t len_bytes;
	uint8_t query[]; /* a packed Authorize */
};

static void on_answer(const struct call_reply *answer, const struct client_then *then)
{
	struct access_verdict *verdict = then->user;

	verdict->is_pending = false;
	verdict->answered_ns = weft_worker_now(answer->control->worker);
	verdict->status = answer->status;
	if (answer->status < 0)
		snprintf(verdict->error, sizeof verdict->error, "%s", weft_last_error());
}

/* Drops the outdated ones that it passes. */
static struct access_verdict *find_or_add(struct weft_control *control, const uint8_t *query, size_t len_bytes,
					  uint64_t now_ns)
{
	struct access_verdict *verdict;

	WEFT_LIST_FOR_EACH(at, &control->verdicts) {
		verdict = VERDICT_OF(at);
		if (control->connected && !verdict->is_pending && now_ns > verdict->answered_ns + VALID_NS) {
			weft_list_remove(at);
			free(verdict);
		} else if (verdict->len_bytes == len_bytes && memcmp(verdict->query, query, len_bytes) == 0) {
			return verdict;
		}
	}
	verdict = calloc(1, sizeof *verdict + len_bytes);
	if (!verdict)
		return NULL;
	verdict->len_bytes = len_bytes;
	memcpy(verdict->query, query, len_bytes);
	weft_list_push_back(&control->verdicts, &verdict->link);
	return verdict;
}

static int refresh(struct weft_control *control, struct access_verdict *verdict)
{
	uint8_t *body;
	int rc = weft__call_start(control, FRAME_AUTHORIZE, verdict->len_bytes, WEFT_NEVER, on_answer,
				  (struct client_then){.user = verdict}, &body);

	if (rc == 0)
		memcpy(body, verdict->query, verdict->len_bytes);
	verdict->is_pending = rc == 0;
	return rc;
}

int weft_control_authorize(struct weft_control *control, const struct weft_access_request *request)
{
	Pb__Authorize query = PB__AUTHORIZE__INIT;
	struct access_verdict *verdict;
	uint8_t packed[QUERY_MAX_BYTES];
	uint64_t now_ns;
	int rc;

	if (!control->has_rules && (control->connected || control->group))
		return 0;
	query.member = (char *)request->member;
	query.uid = request->uid;
	query.resource = request->resource;
	query.name = (char *)request->name;
	query.is_write = request->is_write;
	if (pb__authorize__get_packed_size(&query) > sizeof packed)
		return weft_set_error(WEFT_EINVAL, "the name or member is too long for an access rule");
	now_ns = weft_worker_renew_now(control->worker);
	verdict = find_or_add(control, packed, pb__authorize__pack(&query, packed), now_ns);
	if (!verdict)
		return weft_set_error(WEFT_ENOMEM, "no memory to check the access rules");
	if (!verdict->is_pending && (!verdict->answered_ns || now_ns > verdict->answered_ns + REFRESH_NS) &&
	    (rc = refresh(control, verdict)) < 0)
		return rc;
	if (!verdict->answered_ns)
		return weft_set_error_static(WEFT_EAGAIN, "the member has yet to check its access rules");
	return verdict->status < 0 ? weft_set_error(verdict->status, "%s", verdict->error) : 0;
}

void weft__verdicts_close(struct weft_control *control)
{
	WEFT_LIST_FOR_EACH(at, &control->verdicts)
		free(VERDICT_OF(at));
}
