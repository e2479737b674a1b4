/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whatever other members send to a cluster-wide query, it ends once and accounts for each member that it asked. The input is
 * lines: a digit each for the sender, the type, the tag and the offset, and then the body. An empty line lets time pass.
 */
#include "fuzz.h"
#include "queries/query_private.h"

#include <stdlib.h>
#include <string.h>

#define MEMBER_COUNT 6

static uint64_t now_ns;
static struct weft_timer *last_timer;

/* ---- in place of the worker, the mesh and io.c ---- */

uint64_t weft_worker_now(const struct weft_worker *worker)
{
	(void)worker;
	return now_ns;
}

uint64_t weft_worker_renew_now(struct weft_worker *worker)
{
	return weft_worker_now(worker);
}

void weft_timer_init(struct weft_timer *timer, weft_timer_fn *fire, void *user)
{
	*timer = (struct weft_timer){.fire = fire, .user = user};
}

void weft_timer_set(struct weft_worker *worker, struct weft_timer *timer, uint64_t deadline_ns)
{
	(void)worker;
	timer->deadline_ns = deadline_ns;
	last_timer = timer;
}

void weft_timer_cancel(struct weft_worker *worker, struct weft_timer *timer)
{
	(void)worker;
	if (last_timer == timer)
		last_timer = NULL;
}

void weft_mesh_roster(const struct weft_mesh *mesh, weft_mesh_host_fn *visit, void *user)
{
	(void)mesh;
	visit(&(struct weft_mesh_host){.id = 1, .name = "m"}, user);
}

bool weft_mesh_find(const struct weft_mesh *mesh, uint64_t member, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	visit(&(struct weft_overlay_member){.id = member, .name = "m"}, user);
	return true;
}

void weft_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit, void *user)
{
	for (uint64_t id = 1; id <= MEMBER_COUNT; id++)
		weft_mesh_find(mesh, id, visit, user);
}

bool query_send(struct queries *queries, uint64_t member, enum query_message type, uint64_t tag, json_t *body)
{
	(void)queries;
	(void)type;
	(void)tag;
	json_decref(body);
	return member <= MEMBER_COUNT;
}

void query_ask_self(struct queries *queries, const struct query_kind *kind, const json_t *request, uint64_t tag)
{
	(void)kind;
	(void)request;
	query_on_own_answer(queries, tag, json_true());
}

bool query_merge_later(struct queries *queries, const struct query_kind *kind, const json_t *request, json_t *answers,
		       uint64_t tag)
{
	(void)queries;
	(void)kind;
	(void)request;
	(void)answers;
	(void)tag;
	return false;
}

const struct query_kind *queries_find_kind(const struct queries *queries, const char *name)
{
	return strcmp(name, "k") == 0 ? queries->kinds : NULL;
}

/* ---- the run ---- */

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	(void)request;
	(void)user;
	return json_incref(answers);
}

static void on_done(json_t *result, void *done_count)
{
	size_t answered = (size_t)json_integer_value(json_object_get(result, "answered"));

	if (answered + json_array_size(json_object_get(result, "missing")) != MEMBER_COUNT)
		abort();
	++*(int *)done_count;
}

static void deliver(struct queries *queries, const char *line, size_t len_bytes)
{
	uint8_t *data = calloc(1, QUERY_HEADER_BYTES + len_bytes - 4);

	data[0] = line[1] & 15;
	data[1] = line[2] & 15;
	data[9] = line[3] & 15;
	memcpy(data + QUERY_HEADER_BYTES, line + 4, len_bytes - 4);
	query_on_message(&(struct weft_overlay_message){.origin = line[0] & 15,
							.data = data,
							.len_bytes = QUERY_HEADER_BYTES + len_bytes - 4},
			 queries);
	free(data);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct queries queries = {.kinds = {{.name = "k", .merge = merge}}, .mesh = (void *)&now_ns, .self = 1};
	json_t *query = json_pack("{ss}", "kind", "k");
	int done_count = 0;

	now_ns = 0;
	weft_list_init(&queries.running);
	if (query_start(&queries, query, on_done, &done_count) < 0)
		abort();
	for (size_t at = 0, len; at < len_bytes; at += len + 1) {
		const uint8_t *end = memchr(data + at, '\n', len_bytes - at) ?: data + len_bytes;

		len = (size_t)(end - data) - at;
		if (len >= 4) {
			deliver(&queries, (const char *)data + at, len);
		} else if (last_timer) {
			now_ns = last_timer->deadline_ns > now_ns ? last_timer->deadline_ns : now_ns;
			last_timer->fire(last_timer, last_timer->user);
		}
	}
	query_end_all(&queries);
	if (done_count != 1 || queries.running_count)
		abort();
	json_decref(query);
	return 0;
}
