/* SPDX-License-Identifier: Apache-2.0 */
#include "runtime/service_table.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft_internal/job_pool.h>

/* They start in this order and stop in reverse, so each may use those before it. */
#define SERVICES(X)   \
	X(access)     \
	X(enrollment) \
	X(events)     \
	X(queries)    \
	X(members)    \
	X(perf)       \
	X(topics)     \
	X(cache)      \
	X(state)      \
	X(adaptive)

#define POLL_NS UINT64_C(5000000)
#define JOINING_POLL_NS UINT64_C(50000000)
#define POLL_MAX_NS UINT64_C(250000000)
#define POLL_DIVISOR 8 /* of the time waited so far, which gives the time to the next poll */
#define HEALTH_POLL_NS UINT64_C(600000000)
#define HEALTH_SLACK_NS UINT64_C(200000000) /* a check comes this much early, if the thread is awake anyway */
#define CHECKS_PER_PROBE 4u                 /* while the data workers answer, since a probe wakes them */
#define STUCK_UPDATES 25u /* of the runner, which are 100 to 250 ms apart; a pause of the whole process counts as one */
#define STUCK_PROBES 8u   /* of a data worker, one with each check of health */
#define SUBSCRIBERS_NS UINT64_C(5000000000) /* one may be stopped, or never catch up */

#define DECLARE(name) extern const struct service_ops name##_service;
#define ROW(name) &name##_service,
SERVICES(DECLARE)
static const struct service_ops *const ops[] = {SERVICES(ROW)};
#define SERVICE_COUNT (sizeof ops / sizeof(void *))

const char service_joining[] = "joining the overlay";

struct service_table {
	struct service_context *context;
	struct weftd_service services[SERVICE_COUNT];
	size_t init_count, open_count;
	struct job_pool jobs;
	struct weft_timer readiness;
	struct weft_sampler early_check;
	unsigned int check_count;
	uint64_t attached_ns;
	const char *failure; /* why a service does not run on the current mesh, or NULL */

	/* Between the two threads. They guard no other data, so relaxed. */
	const char *_Atomic unready_reason;
	_Atomic bool is_member_serving, has_handed_over;
	_Atomic uint64_t leader;            /* its id in the overlay; 0: none */
	_Atomic unsigned int updates_since; /* the last check of readiness */

	/* Each data worker resets its own, and ends before this table does. Relaxed too. */
	_Atomic unsigned int unanswered_probes[DATA_WORKERS_MAX];
};

#define CALL(table, index, callback) (ops[index]->callback ? ops[index]->callback(&(table)->services[index]) : (void)0)

/* ---- on the overlay's thread ---- */

struct reach {
	uint64_t leader;
	unsigned int hosts, reached;
	bool lacks_leader;
};

static void count_host(const struct weft_mesh_host *host, void *user)
{
	struct reach *reach = user;

	reach->hosts++;
	reach->reached += host->state != WEFT_MESH_GONE;
	reach->lacks_leader |= host->id == reach->leader && host->state == WEFT_MESH_GONE && !host->has_stopped;
}

static void note_state(const struct weft_overlay_member *member, void *state)
{
	*(enum weft_overlay_state *)state = member->state;
}

/* What keeps the services from working, although Raft may. If most hosts are reached, the fault is the leader's. */
static const char *find_fault(const struct service_table *table)
{
	const struct service_context *context = table->context;
	struct reach reach = {.leader = atomic_load_explicit(&table->leader, memory_order_relaxed)};
	enum weft_overlay_state own = WEFT_OVERLAY_ALIVE, leader = WEFT_OVERLAY_DEAD;

	if (!context->mesh)
		return service_joining;
	weft_mesh_find(context->mesh, weft_overlay_id(weft_node_name(context->node)), note_state, &own);
	if (own == WEFT_OVERLAY_LEFT)
		return "another host has taken this one's name in the overlay: restart it under its own";
	weft_mesh_find(context->mesh, reach.leader, note_state, &leader);
	if (reach.leader && leader != WEFT_OVERLAY_ALIVE) /* the count costs work per host */
		weft_mesh_roster(context->mesh, count_host, &reach);
	if (reach.lacks_leader && 2 * reach.reached <= reach.hosts)
		return "cut off in the overlay: check the topology and the network";
	return table->failure;
}

static void report(struct service_table *table, const char *reason, uint64_t again_ns)
{
	struct weft_worker *worker = table->context->worker;

	atomic_store_explicit(&table->unready_reason, reason, memory_order_relaxed);
	atomic_store_explicit(&table->updates_since, 0, memory_order_relaxed);
	weft_timer_set(worker, &table->readiness, weft_worker_now(worker) + again_ns);
}

static void answer_probe(struct weft_worker *worker, const struct weft_message *message)
{
	_Atomic unsigned int *unanswered = message->with.pointers[0];

	(void)worker;
	atomic_store_explicit(unanswered, 0, memory_order_relaxed);
}

/* False: one is stuck. A probe that finds the mailbox full counts as unanswered. */
static bool probe_data_workers(struct service_table *table)
{
	bool is_due = table->check_count++ % CHECKS_PER_PROBE == 0, do_all_answer = true;

	for (unsigned int i = 0; i < table->context->data_worker_count; i++) {
		_Atomic unsigned int *unanswered = &table->unanswered_probes[i];
		const struct weft_message probe = {.run = answer_probe, .with.pointers = {unanswered}};

		if (!is_due && !atomic_load_explicit(unanswered, memory_order_relaxed))
			continue;
		do_all_answer &= atomic_fetch_add_explicit(unanswered, 1, memory_order_relaxed) < STUCK_PROBES;
		(void)weft_worker_post(table->context->data_workers[i], &probe);
	}
	return do_all_answer;
}

static void poll_health(struct weft_timer *timer, void *user)
{
	(void)timer;
	report(user, probe_data_workers(user) ? find_fault(user) : "a data worker does not respond", HEALTH_POLL_NS);
}

/* Samplers wake nobody, so the check shares a wake-up with the failure detector. */
static bool poll_health_early(void *user)
{
	struct service_table *table = user;

	if (weft_worker_now(table->context->worker) + HEALTH_SLACK_NS >= table->readiness.deadline_ns)
		poll_health(&table->readiness, table);
	return false;
}

static void poll_readiness(struct weft_timer *timer, void *user)
{
	struct service_table *table = user;
	bool is_serving = atomic_load_explicit(&table->is_member_serving, memory_order_relaxed);
	const char *reason = is_serving && table->context->mesh ? NULL : service_joining;

	for (size_t i = 0; i < SERVICE_COUNT; i++) {
		const char *own = ops[i]->catch_up ? ops[i]->catch_up(&table->services[i], is_serving) : NULL;

		if (own && (own != service_joining || !reason))
			reason = own;
	}
	if (reason) {
		uint64_t waited_ns = weft_worker_now(table->context->worker) - table->attached_ns;
		uint64_t least_ns = reason == service_joining ? JOINING_POLL_NS : POLL_NS;

		report(table, reason,
		       table->context->mesh ? MAX(least_ns, MIN(waited_ns / POLL_DIVISOR, POLL_MAX_NS))
					    : HEALTH_POLL_NS);
		return;
	}
	for (size_t i = 0; i < SERVICE_COUNT; i++)
		CALL(table, i, ready);
	weft_timer_init(timer, poll_health, table);
	poll_health(timer, table);
	table->early_check = (struct weft_sampler){.sample = poll_health_early, .user = table};
	weft_worker_add_sampler(table->context->worker, &table->early_check);
}

int service_table_open(struct service_table *table)
{
	WEFT_ASSERT(table->init_count == SERVICE_COUNT && table->open_count == 0);
	weft__job_pool_init(&table->jobs, "weft-services", table->context->worker, NULL, 1);
	for (size_t i = 0; i < SERVICE_COUNT; table->open_count = ++i) {
		int rc = ops[i]->open ? ops[i]->open(&table->services[i]) : 0;

		if (rc < 0)
			return rc;
	}
	weft_timer_set(table->context->worker, &table->readiness, 0);
	return 0;
}

void service_table_attach(struct service_table *table)
{
	WEFT_ASSERT(table->open_count == SERVICE_COUNT && table->context->mesh);
	table->failure = NULL;
	table->attached_ns = weft_worker_now(table->context->worker);
	if (weft_timer_is_set(&table->readiness))
		weft_timer_set(table->context->worker, &table->readiness, table->attached_ns + POLL_NS);
	for (size_t i = 0; i < SERVICE_COUNT; i++) {
		if (!ops[i]->attach || ops[i]->attach(&table->services[i]) == 0)
			continue;
		WEFT_ASSERT(ops[i]->attach_failure.subject);
		table->failure = "a service has failed to start: see the log, and restart weftd";
		weft_log(WEFT_LOG_ERROR, ops[i]->attach_failure.component, "%s until a restart: %s",
			 ops[i]->attach_failure.consequence, weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "weftd", ops[i]->attach_failure.subject, WEFT_NEVER,
				   "failed to start: %s; restart weftd", weft_last_error());
	}
}

void service_table_reload(struct service_table *table)
{
	for (size_t i = 0; i < table->open_count; i++)
		CALL(table, i, reload);
}

/* False: the deadline has come. */
static bool await_hand_over(struct service_table *table, size_t index, uint64_t deadline_ns)
{
	struct weft_worker *worker = table->context->worker;

	while (ops[index]->hand_over && !ops[index]->hand_over(&table->services[index])) {
		if (weft_worker_now(worker) >= deadline_ns)
			return false;
		for (uint64_t end_ns = weft_worker_now(worker) + POLL_NS; weft_worker_renew_now(worker) < end_ns;)
			weft_worker_turn(worker, end_ns);
	}
	return true;
}

void service_table_hand_over(struct service_table *table)
{
	struct weft_worker *worker = table->context->worker;
	uint64_t deadline_ns = 0;
	bool is_complete = true;

	weft_timer_cancel(worker, &table->readiness);
	weft_worker_remove_sampler(worker, &table->early_check);
	for (size_t i = SERVICE_COUNT; i-- > 0;) {
		if (ops[i]->waits_for_subscribers && !deadline_ns)
			deadline_ns = weft_worker_renew_now(worker) + SUBSCRIBERS_NS;
		is_complete &= await_hand_over(table, i, ops[i]->waits_for_subscribers ? deadline_ns : WEFT_NEVER);
	}
	if (!is_complete)
		weft_log(WEFT_LOG_WARN, "weftd", "slow subscribers may miss the last messages or events");
	atomic_store_explicit(&table->has_handed_over, true, memory_order_relaxed);
	for (size_t i = SERVICE_COUNT; i-- > 0;)
		CALL(table, i, leave);
}

void service_table_detach(struct service_table *table)
{
	WEFT_ASSERT(table->context->mesh);
	for (size_t i = SERVICE_COUNT; i-- > 0;)
		CALL(table, i, detach);
}

void service_table_close(struct service_table *table)
{
	WEFT_ASSERT(!table->context->mesh && !weft_timer_is_set(&table->readiness));
	weft__job_pool_fini(&table->jobs);
	while (table->open_count) {
		size_t i = --table->open_count;

		CALL(table, i, close);
	}
}

/* ---- on the runner ---- */

int service_table_init(struct service_context *context, struct service_table **out)
{
	struct service_table *table = *out = calloc(1, sizeof *table);

	if (!table)
		return weft_set_error(WEFT_ENOMEM, "no memory for the services");
	table->context = context;
	context->jobs = &table->jobs;
	atomic_init(&table->unready_reason, service_joining);
	weft_timer_init(&table->readiness, poll_readiness, table);
	for (size_t i = 0; i < SERVICE_COUNT; table->init_count = ++i) {
		struct weftd_service *service = &table->services[i];
		int rc;

		service->context = context;
		if (ops[i]->state_bytes && !(service->state = calloc(1, ops[i]->state_bytes)))
			return weft_set_error(WEFT_ENOMEM, "no memory for the services");
		rc = ops[i]->init ? ops[i]->init(service) : 0;
		if (rc < 0)
			return rc;
	}
	return 0;
}

void service_table_update(struct service_table *table)
{
	const char *leader = weft_member_leader_name(table->context->member);

	atomic_store_explicit(&table->leader, leader ? weft_overlay_id(leader) : 0, memory_order_relaxed);
	atomic_fetch_add_explicit(&table->updates_since, 1, memory_order_relaxed);
	for (size_t i = 0; i < SERVICE_COUNT; i++)
		CALL(table, i, update);
}

void service_table_stop(struct service_table *table)
{
	for (size_t i = SERVICE_COUNT; i-- > 0;)
		CALL(table, i, stop);
}

void service_table_fini(struct service_table **table_ptr)
{
	struct service_table *table = *table_ptr;

	if (!table)
		return;
	WEFT_ASSERT(table->open_count == 0);
	for (size_t i = SERVICE_COUNT; i-- > 0;) {
		if (i < table->init_count)
			CALL(table, i, fini);
		free(table->services[i].state);
	}
	free(table);
	*table_ptr = NULL;
}

const char *service_table_unready_reason(struct service_table *table, bool is_member_serving)
{
	atomic_store_explicit(&table->is_member_serving, is_member_serving, memory_order_relaxed);
	if (atomic_load_explicit(&table->updates_since, memory_order_relaxed) > STUCK_UPDATES)
		return "the overlay's thread does not respond";
	return atomic_load_explicit(&table->unready_reason, memory_order_relaxed);
}

bool service_table_has_handed_over(const struct service_table *table)
{
	return atomic_load_explicit(&table->has_handed_over, memory_order_relaxed);
}
