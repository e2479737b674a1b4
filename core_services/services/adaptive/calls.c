/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls from the policies' thread to the member and the overlay. Unlike weft_work_call, they end when their target closes.
 */
#include "host.h"

#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>

struct call_target {
	pthread_mutex_t lock;       /* for worker */
	struct weft_worker *worker; /* NULL: it takes no calls */
	struct weft_work_item item;
};

static void run_call(struct weft_work_item *item, unsigned int events);

static struct call_target runner = {PTHREAD_MUTEX_INITIALIZER, .item.run = run_call};
static struct call_target overlay = {PTHREAD_MUTEX_INITIALIZER, .item.run = run_call};
static struct weft_member *own_member; /* the runner's */
static struct weft_mesh *own_mesh;     /* the overlay's, like the next */
static struct queries *own_queries;

/* There is one caller, and so one call at a time. */
static struct {
	int (*on_member)(struct weft_member *member, void *user);
	int (*on_mesh)(struct weft_mesh *mesh, void *user);
	void *user;
	int result;
	char error[WEFT_ERROR_BYTES];
	sem_t done;
} call;

static void finish_call(int result)
{
	call.result = result;
	if (result < 0)
		snprintf(call.error, sizeof call.error, "%s", weft_last_error());
	sem_post(&call.done);
}

static void run_call(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	finish_call(item == &runner.item ? call.on_member(own_member, call.user) : call.on_mesh(own_mesh, call.user));
}

static int fail_closed(void)
{
	return weft_set_error(WEFT_ECLOSED, "weftd is joining or leaving its cluster");
}

static void set_worker(struct call_target *target, struct weft_worker *worker)
{
	pthread_mutex_lock(&target->lock);
	if (target->worker && weft_work_cancel(target->worker, &target->item))
		finish_call(fail_closed());
	target->worker = worker;
	pthread_mutex_unlock(&target->lock);
}

void adaptive_attach_member(struct weft_member *member)
{
	if (member)
		sem_init(&call.done, 0, 0);
	own_member = member;
	set_worker(&runner, member ? weft_member_worker(member) : NULL);
}

void adaptive_attach_mesh(struct weft_worker *worker, struct weft_mesh *mesh, struct queries *queries)
{
	own_mesh = mesh;
	own_queries = queries;
	set_worker(&overlay, mesh ? worker : NULL);
}

static void wait_for(sem_t *semaphore)
{
	while (sem_wait(semaphore) < 0)
		continue; /* a signal */
}

static int make_call(struct call_target *target, void *user)
{
	bool is_posted;

	call.user = user;
	pthread_mutex_lock(&target->lock);
	is_posted = target->worker != NULL;
	if (is_posted)
		weft_work_post(target->worker, &target->item, 1);
	pthread_mutex_unlock(&target->lock);
	if (!is_posted)
		return fail_closed();
	wait_for(&call.done);
	return call.result < 0 ? weft_set_error(-call.result, "%s", call.error) : call.result;
}

int adaptive_call_member(int (*fn)(struct weft_member *member, void *user), void *user)
{
	call.on_member = fn;
	return make_call(&runner, user);
}

int adaptive_call_mesh(int (*fn)(struct weft_mesh *mesh, void *user), void *user)
{
	call.on_mesh = fn;
	return make_call(&overlay, user);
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

int adaptive_config_get(const char *ns, const char *path, void *buffer, size_t size_bytes,
			struct weft_config_entry *out)
{
	return adaptive_call_member(get_config, &(struct config_call){ns, path, buffer, size_bytes, out});
}

/* ---- queries ---- */

struct query_call {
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
	int rc = query_start(own_queries, query->query, on_result, query);

	(void)mesh;
	json_decref(query->query);
	query->query = NULL;
	return rc < 0 ? weft_set_error(-rc, "a cluster-wide query cannot start: too many are running, or no memory")
		      : 0;
}

int adaptive_query(const char *kind, json_t *request, json_t **out)
{
	struct query_call query = {.query = json_pack("{ss so* sI}", "kind", kind, "request", request, "timeout_ns",
						      (json_int_t)ADAPTIVE_TIMEOUT_NS)};
	int rc;

	sem_init(&query.done, 0, 0);
	rc = adaptive_call_mesh(start_query, &query);
	if (rc == 0) {
		bool had_control = adaptive_release_control(); /* nothing would turn it during the wait */

		wait_for(&query.done);
		if (had_control)
			(void)adaptive_control();
	}
	sem_destroy(&query.done);
	json_decref(query.query);
	if (rc == 0 && !query.result)
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the result of a query");
	if (rc == 0)
		*out = query.result;
	return rc;
}

int adaptive_cluster_metrics(const char *match, struct weft_metrics **out)
{
	struct weft_metrics *metrics = NULL;
	json_t *result = NULL;
	int rc = adaptive_query("metrics", json_pack("{ss*}", "match", match), &result) ?: weft_metrics_open(&metrics);
	const json_t *answer = json_object_get(result, "answer");

	if (rc == 0 && json_is_string(answer))
		rc = weft_metrics_decode(metrics, json_string_value(answer), json_string_length(answer));
	json_decref(result);
	if (rc < 0)
		weft_metrics_close(&metrics);
	else
		*out = metrics;
	return rc;
}
