/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What queries run on: the mesh, with a queue for what its window has no room for, and the job pool for slow answers.
 */
#include "queries/query_private.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft_internal/job_pool.h>

#define FRAGMENT_BYTES (WEFT_OVERLAY_MESSAGE_MAX - QUERY_HEADER_BYTES)
#define OUTBOX_MAX_BYTES (64u << 20)

struct query_outgoing {
	struct weft_list link;
	uint64_t member, tag;
	enum query_message type;
	char *text;
	size_t len_bytes, sent_bytes;
};

struct query_job {
	struct pool_job base;
	struct queries *queries;
	const struct query_kind *kind;
	uint64_t tag;
	json_t *request, *answer;
	json_t *parts; /* to merge; NULL: to answer */
};

/* ---- sending ---- */

static void free_outgoing(struct queries *queries, struct query_outgoing *out)
{
	WEFT_ASSERT(out->sent_bytes <= out->len_bytes && out->len_bytes <= queries->outbox_bytes);
	queries->outbox_bytes -= out->len_bytes;
	weft_list_remove(&out->link);
	free(out->text);
	free(out);
}

static int send_fragment(const struct queries *queries, struct query_outgoing *out)
{
	size_t left_bytes = out->len_bytes - out->sent_bytes;
	size_t len_bytes = left_bytes < FRAGMENT_BYTES ? left_bytes : FRAGMENT_BYTES;
	uint8_t message[WEFT_OVERLAY_MESSAGE_MAX];
	uint32_t offset = htole32((uint32_t)out->sent_bytes);
	uint64_t tag = htole64(out->tag);
	int rc;

	message[0] = (uint8_t)(len_bytes < left_bytes ? QUERY_FRAGMENT : out->type);
	memcpy(message + 1, &tag, sizeof tag);
	memcpy(message + 9, &offset, sizeof offset);
	memcpy(message + QUERY_HEADER_BYTES, out->text + out->sent_bytes, len_bytes);
	rc = weft_mesh_send(queries->mesh, out->member, WEFT__MESH_QUERIES, message, QUERY_HEADER_BYTES + len_bytes);
	if (rc == 0)
		out->sent_bytes += len_bytes;
	return rc;
}

/* False: it has failed. */
static bool transmit(struct queries *queries, struct query_outgoing *out)
{
	int rc;

	do
		rc = send_fragment(queries, out);
	while (rc == 0 && out->sent_bytes < out->len_bytes);
	if (rc != -WEFT_EAGAIN)
		free_outgoing(queries, out);
	return rc == 0 || rc == -WEFT_EAGAIN;
}

static void on_writable(void *user)
{
	struct queries *queries = user;

	WEFT_LIST_FOR_EACH(at, &queries->outbox)
		transmit(queries, WEFT_CONTAINER_OF(at, struct query_outgoing, link));
}

bool query_send(struct queries *queries, uint64_t member, enum query_message type, uint64_t tag, json_t *body)
{
	char *text = body ? json_dumps(body, JSON_COMPACT) : strdup("{}");
	size_t len_bytes = text ? strlen(text) : SIZE_MAX;
	struct query_outgoing *out = NULL;

	json_decref(body);
	if (len_bytes <= (type == QUERY_LAST_FRAGMENT ? QUERY_ANSWER_MAX_BYTES : FRAGMENT_BYTES) &&
	    queries->outbox_bytes + len_bytes <= OUTBOX_MAX_BYTES)
		out = malloc(sizeof *out);
	if (!out) {
		free(text);
		return false;
	}
	*out = (struct query_outgoing){
		.member = member, .tag = tag, .type = type, .text = text, .len_bytes = len_bytes};
	weft_list_push_back(&queries->outbox, &out->link);
	queries->outbox_bytes += len_bytes;
	return transmit(queries, out);
}

/* ---- slow answers ---- */

static int run_job(struct pool_job *base)
{
	struct query_job *job = WEFT_CONTAINER_OF(base, struct query_job, base);

	job->answer = job->parts ? job->kind->merge(job->request, job->parts, job->kind->user)
				 : job->kind->answer(job->request, job->kind->user);
	return 0;
}

static void end_job(struct pool_job *base, int status)
{
	struct query_job *job = WEFT_CONTAINER_OF(base, struct query_job, base);

	(void)status; /* a job that has not run has no answer */
	WEFT_ASSERT(job->queries->job_count > 0);
	job->queries->job_count--;
	query_on_own_answer(job->queries, job->tag, job->answer);
	json_decref(job->request);
	json_decref(job->parts);
	free(job);
}

static struct query_job *new_job(const struct queries *queries, const struct query_kind *kind)
{
	return kind->is_slow && queries->job_count < QUERIES_MAX ? malloc(sizeof(struct query_job)) : NULL;
}

static void submit(struct queries *queries, struct query_job *job)
{
	queries->job_count++;
	job->queries = queries;
	/* The deadline of a merge may have come already. */
	job->base = (struct pool_job){.step = run_job, .done = end_job, .is_urgent = job->parts != NULL};
	weft__job_pool_submit(queries->jobs, &job->base);
}

void query_ask_self(struct queries *queries, const struct query_kind *kind, const json_t *request, uint64_t tag)
{
	struct query_job *job = new_job(queries, kind);

	if (!job) {
		query_on_own_answer(queries, tag, kind->is_slow ? NULL : kind->answer(request, kind->user));
		return;
	}
	*job = (struct query_job){.kind = kind,
				  .tag = tag,
				  .request = kind->prepare ? kind->prepare(queries->mesh) : json_deep_copy(request)};
	submit(queries, job);
}

bool query_merge_later(struct queries *queries, const struct query_kind *kind, const json_t *request, json_t *answers,
		       uint64_t tag)
{
	struct query_job *job = new_job(queries, kind);

	if (!job)
		return false;
	*job = (struct query_job){.kind = kind, .tag = tag, .request = json_deep_copy(request), .parts = answers};
	submit(queries, job);
	return true;
}

/* ---- opening and closing ---- */

int queries_open(struct job_pool *jobs, struct queries **out)
{
	struct queries *queries = malloc(sizeof *queries);

	if (!queries)
		return weft_set_error(WEFT_ENOMEM, "no memory for queries");
	*queries = (struct queries){.jobs = jobs};
	weft_list_init(&queries->running);
	weft_list_init(&queries->outbox);
	*out = queries;
	return 0;
}

void queries_add_kind(struct queries *queries, const struct query_kind *kind)
{
	WEFT_ASSERT(queries->kind_count < QUERY_KINDS_MAX && !queries->worker);
	WEFT_ASSERT(!queries_find_kind(queries, kind->name));
	queries->kinds[queries->kind_count++] = *kind;
}

const struct query_kind *queries_find_kind(const struct queries *queries, const char *name)
{
	for (unsigned int i = 0; name && i < queries->kind_count; i++)
		if (strcmp(queries->kinds[i].name, name) == 0)
			return &queries->kinds[i];
	return NULL;
}

void queries_attach(struct queries *queries, struct weft_worker *worker, struct weft_mesh *mesh, const char *name)
{
	const struct weft_mesh_service service = {.size = sizeof service,
						  .on_message = query_on_message,
						  .on_writable = on_writable,
						  .user = queries};

	query_end_all(queries);
	WEFT_LIST_FOR_EACH(at, &queries->outbox)
		free_outgoing(queries, WEFT_CONTAINER_OF(at, struct query_outgoing, link));
	queries->mesh = mesh;
	if (!mesh)
		return;
	queries->worker = worker;
	queries->self = weft_overlay_id(name);
	(void)weft_mesh_serve(mesh, WEFT__MESH_QUERIES, &service); /* free in a new mesh */
}

void queries_close(struct queries **queries_ptr)
{
	struct queries *queries = *queries_ptr;

	if (!queries)
		return;
	WEFT_ASSERT(!queries->mesh && queries->job_count == 0 && queries->outbox_bytes == 0);
	free(queries);
	*queries_ptr = NULL;
}
