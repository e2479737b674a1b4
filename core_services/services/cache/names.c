/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names go through weftd's own connection, which opens with the first use of a name. Jobs travel to its worker and back as work
 * items.
 */
#include "runtime/connection.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/config.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft_internal/cache_names.h>

#define NAMESPACE "weft.cache"
#define TIMEOUT_NS UINT64_C(10000000000)
#define LOCAL_TIMEOUT_NS UINT64_C(2000000000)

struct cache_names {
	struct own_connection *connection;
	struct weft_worker *worker;
	struct weft_cache_holder **holder;
	struct weft_cache_cluster **cluster;
	pthread_t thread;
	enum { THREAD_NONE, THREAD_STARTING, THREAD_RUNNING } state;
	struct weft_list waiting; /* jobs, while the thread starts */
	struct weft_work_item started, all_changed;
	unsigned int job_count; /* that are not back yet */
	bool is_closed;         /* then the last of those jobs frees this */

	/* The connection's; `started` hands the first two over. */
	struct weft_control *control;
	char start_error[512];
	struct weft_config_watch *watch;
};

struct named_blob {
	char name[WEFT_CACHE_NAME_MAX + 1];
	struct weft_cache_name value;
};

struct name_job {
	struct weft_work_item item;
	struct weft_list link;
	struct cache_names *names;
	enum {
		JOB_GET,
		JOB_SET,
		JOB_DELETE,
		JOB_LIST,
		JOB_CHANGED,
		JOB_ADD_REMOVAL,
		JOB_ERASE_REMOVAL,
		JOB_CHECK
	} kind;
	struct weft_cache_name_call *call; /* NULL for weftd's own listing */
	bool is_done;                      /* that has come back */
	struct named_blob entry;
	uint64_t if_version;
	uint64_t host, token; /* of a check for removals */
	weft_cache_name_fn *visit;
	void *visit_user;
	struct named_blob *listed;
	size_t listed_count, listed_capacity;
	int status;
	char error[512];
};

/* A name may have slashes where a path may not, so they are stored as '%', which no name has. */
static char *translate(char to[WEFT_CACHE_NAME_MAX + 1], const char *text, char old, char new)
{
	snprintf(to, WEFT_CACHE_NAME_MAX + 1, "%s", text);
	for (char *at = to; (at = strchr(at, old));)
		*at = new;
	return to;
}

bool cache_name_of_key(const char *ns, const char *path, char name[WEFT_CACHE_NAME_MAX + 1])
{
	translate(name, path + (*path == '/'), '%', '/');
	if (strcmp(ns, WEFT_CACHE_REMOVALS_NAMESPACE) != 0)
		return strcmp(ns, NAMESPACE) == 0;
	stpcpy(name, "*");
	return true;
}

static bool is_for_removal(const struct name_job *job)
{
	return job->kind == JOB_ADD_REMOVAL || job->kind == JOB_ERASE_REMOVAL;
}

static void free_job(struct name_job *job)
{
	free(job->listed);
	free(job);
}

/* On the holder's worker. */
static void deliver(struct weft_work_item *item, unsigned int events)
{
	struct name_job *job = WEFT_CONTAINER_OF(item, struct name_job, item);

	(void)events;
	job->is_done = true;
	job->names->job_count -= job->kind != JOB_CHANGED;
	if (job->kind == JOB_LIST && !job->call)
		return;
	if (job->status < 0)
		weft_set_error(-job->status, "%s", job->error);
	for (size_t i = 0; job->status == 0 && i < job->listed_count; i++)
		job->status = job->visit(job->listed[i].name, &job->listed[i].value, job->visit_user);
	if (job->kind == JOB_CHANGED)
		weft_cache_holder_name_changed(*job->names->holder, job->entry.name);
	else if (job->kind == JOB_ADD_REMOVAL && job->status < 0)
		weft_log(WEFT_LOG_WARN, "cache", "cannot record a removal: %s", job->error);
	else if (job->kind == JOB_CHECK && job->status == 0 && *job->names->cluster)
		weft_cache_cluster_confirm_no_removals(*job->names->cluster, job->token);
	else if (job->call)
		weft_cache_name_call_done(job->call, job->status, &job->entry.value);
	free_job(job);
}

/* ---- on the thread ---- */

static void finish(struct name_job *job, int status)
{
	if (job->names->is_closed) {
		if (--job->names->job_count == 0)
			free(job->names);
		free_job(job);
		return;
	}
	job->status = status;
	if (status == -WEFT_ECONFLICT)
		snprintf(job->error, sizeof job->error, "the name \"%s\" is not at the expected version",
			 job->entry.name);
	else if (status < 0)
		snprintf(job->error, sizeof job->error, "names need the cluster's control plane: %s",
			 weft_last_error());
	job->item = (struct weft_work_item){.run = deliver, .group = job->names};
	weft_work_post(job->names->worker, &job->item, 1);
}

/* A value that someone else has stored there reads as a name of root's for no blob, which root can replace. */
static struct weft_cache_name parse(const struct weft_config_entry *entry)
{
	struct weft_value id = weft_value_find(&entry->value, "id"), owner = weft_value_find(&entry->value, "owner");
	struct weft_cache_name value = {.version = entry->revision};

	if (id.type == WEFT_VALUE_STRING && owner.type == WEFT_VALUE_INTEGER &&
	    weft_blob_id_parse(id.string, &value.id) == 0)
		value.owner = (uint32_t)owner.integer;
	return value;
}

static void on_synced(int status, void *user)
{
	struct name_job *job = user;
	char path[WEFT_CACHE_NAME_MAX + 1];
	struct weft_config_entry *entry;

	if (status == 0)
		status = weft_config_fetch(job->names->control, NAMESPACE, translate(path, job->entry.name, '/', '%'),
					   WEFT_CONFIG_STALE, WEFT_NEVER, &entry);
	if (status == 0) {
		job->entry.value = parse(entry);
		free(entry);
	}
	finish(job, status == -WEFT_ENOENT ? 0 : status);
}

static void on_committed(int status, const struct weft_config_result *result, void *user)
{
	struct name_job *job = user;

	if (status == 0 && job->kind == JOB_SET)
		job->entry.value.version = result->revision;
	if (status == 0 && job->kind == JOB_SET && !result->changes)
		on_synced(0, job); /* it had this value, and keeps its version */
	else
		finish(job, status);
}

static int commit(struct name_job *job, uint64_t deadline_ns)
{
	char path[WEFT_CACHE_NAME_MAX + 1], id[WEFT_BLOB_ID_TEXT_BYTES];
	const struct weft_field fields[] = {{"id", weft_value_string(weft_blob_id_format(&job->entry.value.id, id))},
					    {"owner", weft_value_integer(job->entry.value.owner)}};
	const struct weft_config_compare compare = {.test = WEFT_CONFIG_IF_REVISION,
						    .path = translate(path, job->entry.name, '/', '%'),
						    .revision = job->if_version};
	struct weft_config_op op = {.action = job->kind == JOB_SET ? WEFT_CONFIG_SET : WEFT_CONFIG_DELETE,
				    .path = path};
	const struct weft_config_txn txn = {NAMESPACE, &compare, job->if_version != WEFT_CACHE_ANY_VERSION, &op, 1, 0};
	struct weft_value *value;
	int rc = weft_value_map(fields, 2, &value);

	if (rc < 0)
		return rc;
	if (job->kind == JOB_SET)
		op.value = *value;
	rc = weft_config_commit_async(job->names->control, &txn, deadline_ns, on_committed, job);
	weft_value_free(&value);
	return rc;
}

static int commit_removal(struct name_job *job, uint64_t deadline_ns)
{
	struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = job->entry.name};
	const struct weft_config_txn txn = {.ns = WEFT_CACHE_REMOVALS_NAMESPACE, .ops = &op, .op_count = 1};

	if (job->kind == JOB_ADD_REMOVAL)
		op = (struct weft_config_op){WEFT_CONFIG_SET, job->entry.name, weft_value_integer(1), 0};
	return weft_config_commit_async(job->names->control, &txn, deadline_ns, on_committed, job);
}

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	struct name_job *job = user;

	if (job->listed_count == job->listed_capacity) {
		struct named_blob *more = reallocarray(job->listed, 2 * job->listed_count + 16, sizeof *more);

		if (!more)
			return weft_set_error(WEFT_ENOMEM, "no memory to list names");
		job->listed = more;
		job->listed_capacity = 2 * job->listed_count + 16;
	}
	translate(job->listed[job->listed_count].name, entry->path, '%', '/');
	job->listed[job->listed_count++].value = parse(entry);
	return 0;
}

static int refuse_own_removal(const struct weft_config_entry *entry, void *user)
{
	const struct name_job *job = user;
	struct weft_cache_removal removal;

	return cache_removal_parse(entry->path, &removal) && removal.host == job->host ? -WEFT_EEXIST : 0;
}

static void on_listed(int status, uint64_t as_of, void *user)
{
	(void)as_of;
	finish(user, status);
}

static void on_change(int status, const struct weft_config_change *change, void *user)
{
	struct cache_names *names = user;
	struct name_job *job = status == 0 ? malloc(sizeof *job) : NULL;

	if (job) {
		*job = (struct name_job){.names = names, .kind = JOB_CHANGED};
		translate(job->entry.name, change->entry.path, '%', '/');
		finish(job, 0);
		return;
	}
	if (status < 0)
		weft_config_watch_close(&names->watch); /* the reads that follow open another */
	weft_work_post(names->worker, &names->all_changed, 1);
}

static void run_job(struct weft_work_item *item, unsigned int events)
{
	struct name_job *job = WEFT_CONTAINER_OF(item, struct name_job, item);
	const struct weft_config_range all = {NAMESPACE, "", 0,
					      job->call ? WEFT_CONFIG_LINEARIZABLE : WEFT_CONFIG_STALE};
	const struct weft_config_range removals = {WEFT_CACHE_REMOVALS_NAMESPACE, "", 0, WEFT_CONFIG_LINEARIZABLE};
	struct cache_names *names = job->names;
	uint64_t deadline_ns = weft_worker_renew_now(weft_control_worker(names->control)) +
			       (job->call ? TIMEOUT_NS : LOCAL_TIMEOUT_NS);
	int rc = names->is_closed ? -WEFT_ECLOSED
		 : names->watch   ? 0
				: weft_config_watch(names->control, NAMESPACE, "", 0, on_change, names, &names->watch);

	(void)events;
	if (rc == 0 && job->kind == JOB_GET)
		rc = weft_control_sync_async(names->control, deadline_ns, on_synced, job);
	else if (rc == 0 && job->kind == JOB_LIST)
		rc = weft_config_list_async(names->control, &all, deadline_ns, on_entry, on_listed, job);
	else if (rc == 0 && job->kind == JOB_CHECK)
		rc = weft_config_list_async(names->control, &removals, deadline_ns, refuse_own_removal, on_listed, job);
	else if (rc == 0)
		rc = is_for_removal(job) ? commit_removal(job, deadline_ns) : commit(job, deadline_ns);
	if (rc < 0)
		finish(job, rc);
}

/* Opening the connection blocks, which the holder's worker must not. */
static void *run(void *argument)
{
	struct cache_names *names = argument;
	cpu_set_t cpus;

	if (sched_getaffinity(getpid(), sizeof cpus, &cpus) == 0) /* the control cores, not the worker's */
		sched_setaffinity(0, sizeof cpus, &cpus);
	names->control = own_connection_enter(names->connection);
	if (names->control)
		own_connection_leave(names->connection);
	else
		snprintf(names->start_error, sizeof names->start_error, "%s", weft_last_error());
	weft_work_post(names->worker, &names->started, 1);
	return NULL;
}

/* ---- on the holder's worker ---- */

static void dispatch(struct cache_names *names)
{
	struct weft_list *at;

	while (names->state != THREAD_STARTING && (at = weft_list_pop_front(&names->waiting))) {
		struct name_job *job = WEFT_CONTAINER_OF(at, struct name_job, link);

		if (names->state == THREAD_RUNNING)
			weft_work_post(weft_control_worker(names->control), &job->item, 1);
		else
			finish(job, weft_set_error(WEFT_EUNREACHABLE, "%s", names->start_error));
	}
}

static void on_started(struct weft_work_item *item, unsigned int events)
{
	struct cache_names *names = WEFT_CONTAINER_OF(item, struct cache_names, started);

	(void)events;
	names->state = names->control ? THREAD_RUNNING : THREAD_NONE;
	pthread_join(names->thread, NULL);
	dispatch(names);
}

static void on_all_changed(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	weft_cache_holder_name_changed(*WEFT_CONTAINER_OF(item, struct cache_names, all_changed)->holder, NULL);
}

static void enqueue(struct cache_names *names, struct name_job *job)
{
	job->names = names;
	job->item.run = run_job;
	names->job_count++;
	weft_list_push_back(&names->waiting, &job->link);
	if (names->state == THREAD_NONE) {
		if (weft_thread_start(run, names, 0, &names->thread) == 0)
			names->state = THREAD_STARTING;
		else
			snprintf(names->start_error, sizeof names->start_error, "%s", weft_last_error());
	}
	dispatch(names);
}

static void submit(struct cache_names *names, const char *name, const struct name_job *wanted)
{
	struct name_job *job = malloc(sizeof *job);

	if (!job) {
		weft_cache_name_call_done(wanted->call, weft_set_error(WEFT_ENOMEM, "no memory to use a name"), NULL);
		return;
	}
	*job = *wanted;
	snprintf(job->entry.name, sizeof job->entry.name, "%s", name);
	enqueue(names, job);
}

int cache_names_list_ids(struct cache_names *names, struct weft_blob_id **ids, size_t *count)
{
	struct name_job job = {.kind = JOB_LIST};

	enqueue(names, &job);
	while (!job.is_done)
		weft_worker_turn(names->worker, WEFT_NEVER);
	*ids = calloc(job.listed_count + 1, sizeof **ids);
	for (*count = 0; *ids && *count < job.listed_count; ++*count)
		(*ids)[*count] = job.listed[*count].value.id;
	free(job.listed);
	if (job.status < 0)
		return weft_set_error(-job.status, "%s", job.error);
	return *ids ? 0 : weft_set_error(WEFT_ENOMEM, "no memory to list names");
}

void cache_names_write_removal(const struct weft_cache_removal *removal, bool is_added, void *names)
{
	struct name_job *job = calloc(1, sizeof *job);

	if (!job)
		return;
	job->kind = is_added ? JOB_ADD_REMOVAL : JOB_ERASE_REMOVAL;
	cache_removal_format(removal, job->entry.name);
	enqueue(names, job);
}

void cache_names_check_removals(uint64_t host, uint64_t token, void *names)
{
	struct name_job *job = malloc(sizeof *job);

	if (!job)
		return;
	*job = (struct name_job){.kind = JOB_CHECK, .host = host, .token = token};
	enqueue(names, job);
}

static void get_name(void *user, const char *name, struct weft_cache_name_call *call)
{
	submit(user, name, &(struct name_job){.kind = JOB_GET, .call = call});
}

static void set_name(void *user, const char *name, const struct weft_cache_name *value, uint64_t if_version,
		     struct weft_cache_name_call *call)
{
	struct name_job job = {.kind = value ? JOB_SET : JOB_DELETE, .call = call, .if_version = if_version};

	if (value)
		job.entry.value = *value;
	submit(user, name, &job);
}

static void list_names(void *user, weft_cache_name_fn *visit, void *visit_user, struct weft_cache_name_call *call)
{
	submit(user, "", &(struct name_job){.kind = JOB_LIST, .call = call, .visit = visit, .visit_user = visit_user});
}

const struct weft_cache_name_backend cache_names_backend = {sizeof cache_names_backend, get_name, set_name, list_names};

int cache_names_open(struct own_connection *connection, struct weft_worker *worker, struct weft_cache_holder **holder,
		     struct weft_cache_cluster **cluster, struct cache_names **out)
{
	struct cache_names *names = *out = malloc(sizeof *names);

	if (!names)
		return weft_set_error(WEFT_ENOMEM, "no memory for the cache's names");
	*names = (struct cache_names){.connection = connection,
				      .worker = worker,
				      .holder = holder,
				      .cluster = cluster,
				      .started.run = on_started,
				      .all_changed.run = on_all_changed};
	weft_list_init(&names->waiting);
	return 0;
}

void cache_names_close(struct cache_names **handle)
{
	struct cache_names *names = *handle;
	struct weft_work_item *item;
	struct own_connection *entered;
	unsigned int events;

	if (!names)
		return;
	*handle = NULL;
	while (names->state == THREAD_STARTING)
		weft_worker_turn(names->worker, WEFT_NEVER);
	WEFT_ASSERT(weft_list_empty(&names->waiting));
	entered = names->state == THREAD_RUNNING && own_connection_enter(names->connection) ? names->connection : NULL;
	if (names->watch)
		weft_config_watch_close(&names->watch);
	weft_work_cancel(names->worker, &names->all_changed);
	while ((item = weft_work_take(names->worker, names, &events))) {
		struct name_job *job = WEFT_CONTAINER_OF(item, struct name_job, item);

		names->job_count -= job->kind != JOB_CHANGED;
		free_job(job);
	}
	names->is_closed = true;
	if (!names->job_count)
		free(names);
	if (entered)
		own_connection_leave(entered);
}
