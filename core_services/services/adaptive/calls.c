/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls from the policies' thread to the member and the overlay. Unlike weft_work_call, they end when their target closes.
 */
#include "host.h"

#include <stdio.h>

static void finish_call(struct adaptive_call *call, int result)
{
	call->result = result;
	if (result < 0)
		snprintf(call->error, sizeof call->error, "%s", weft_last_error());
	sem_post(&call->done);
}

static void run_on_runner(struct weft_work_item *item, unsigned int events)
{
	struct adaptive *host = WEFT_CONTAINER_OF(item, struct adaptive, runner.item);

	(void)events;
	finish_call(&host->call, host->call.on_member(host->context->member, host->call.user));
}

static void run_on_overlay(struct weft_work_item *item, unsigned int events)
{
	struct adaptive *host = WEFT_CONTAINER_OF(item, struct adaptive, overlay.item);

	(void)events;
	finish_call(&host->call, host->call.on_mesh(host->context->mesh, host->call.user));
}

static int fail_closed(void)
{
	return weft_set_error(WEFT_ECLOSED, "weftd is joining or leaving its cluster");
}

void adaptive_init_calls(struct adaptive *host)
{
	host->runner = (struct call_target){PTHREAD_MUTEX_INITIALIZER, .item.run = run_on_runner};
	host->overlay = (struct call_target){PTHREAD_MUTEX_INITIALIZER, .item.run = run_on_overlay};
	sem_init(&host->call.done, 0, 0);
}

void adaptive_set_target(struct adaptive *host, struct call_target *target, struct weft_worker *worker)
{
	pthread_mutex_lock(&target->lock);
	if (target->worker && weft_work_cancel(target->worker, &target->item))
		finish_call(&host->call, fail_closed());
	target->worker = worker;
	pthread_mutex_unlock(&target->lock);
}

static void wait_for(sem_t *semaphore)
{
	while (sem_wait(semaphore) < 0)
		continue; /* a signal */
}

static int make_call(struct adaptive *host, struct call_target *target, void *user)
{
	bool is_posted;

	host->call.user = user;
	pthread_mutex_lock(&target->lock);
	is_posted = target->worker != NULL;
	if (is_posted)
		weft_work_post(target->worker, &target->item, 1);
	pthread_mutex_unlock(&target->lock);
	if (!is_posted)
		return fail_closed();
	wait_for(&host->call.done);
	return host->call.result < 0 ? weft_set_error(-host->call.result, "%s", host->call.error) : host->call.result;
}

int adaptive_call_member(struct adaptive *host, int (*fn)(struct weft_member *member, void *user), void *user)
{
	host->call.on_member = fn;
	return make_call(host, &host->runner, user);
}

int adaptive_call_mesh(struct adaptive *host, int (*fn)(struct weft_mesh *mesh, void *user), void *user)
{
	host->call.on_mesh = fn;
	return make_call(host, &host->overlay, user);
}

/* ---- the configuration ---- */

struct config_call {
	const char *ns, *path;
	void *buffer;
	size_t size_bytes;
	struct weft_config_entry *out;
};

static int get_config(struct weft_member *member, void *user)
{
	const struct config_call *get = user;

	return weft_member_config_get(member, get->ns, get->path, get->buffer, get->size_bytes, get->out);
}

int adaptive_config_get(struct adaptive *host, const char *ns, const char *path, void *buffer, size_t size_bytes,
			struct weft_config_entry *out)
{
	return adaptive_call_member(host, get_config, &(struct config_call){ns, path, buffer, size_bytes, out});
}

/* ---- queries ---- */

struct query_call {
	const struct service_context *context;
	json_t *query, *result;
	sem_t done;
};

static void on_result(json_t *result, void *user)
{
	struct query_call *query = user;

	query->result = json_deep_copy(result); /* the overlay's thread still holds parts of it */
	sem_post(&query->done);
}

static int start_query(struct weft_mesh *mesh, void *user)
{
	struct query_call *query = user;
	int rc = query_start(query->context->queries, query->query, on_result, query);

	(void)mesh;
	json_decref(query->query);
	query->query = NULL;
	return rc < 0 ? weft_set_error(-rc, "a cluster-wide query cannot start: too many are running, or no memory")
		      : 0;
}

int adaptive_query(struct adaptive *host, const char *kind, json_t *request, json_t **out)
{
	struct query_call query = {.context = host->context,
				   .query = json_pack("{ss so* sI}", "kind", kind, "request", request, "timeout_ns",
						      (json_int_t)ADAPTIVE_TIMEOUT_NS)};
	int rc;

	sem_init(&query.done, 0, 0);
	rc = adaptive_call_mesh(host, start_query, &query);
	if (rc == 0) {
		bool had_control = adaptive_release_control(host); /* nothing would turn it during the wait */

		wait_for(&query.done);
		if (had_control)
			(void)adaptive_control(host);
	}
	sem_destroy(&query.done);
	json_decref(query.query);
	if (rc == 0 && !query.result)
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the result of a query");
	if (rc == 0)
		*out = query.result;
	return rc;
}
