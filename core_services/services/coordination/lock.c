/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A lock's queue is the instances of a shared registry name, in the order of their tokens. The first `permits` of them hold it.
 *
 * A waiter watches only its predecessor, so a release wakes one process. The first waiter of a semaphore watches the whole name,
 * since any holder may leave; when it is granted it sets its load to 1, which wakes its successor to take over that job. A leader
 * sets its load too, to tell it from a candidate that is about to yield.
 */
#include "coordination/counters.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/clock.h>
#include <weft/lock.h>
#include <weft/opts.h>

#define MILLISECOND_NS UINT64_C(1000000)
#define DOUBT_MIN_NS (10 * MILLISECOND_NS)
#define RETRY_NS (10 * MILLISECOND_NS)    /* nothing wakes the worker when its member is current again */
#define RECHECK_NS (250 * MILLISECOND_NS) /* a stopped predecessor wakes nobody */
#define FLUSH_TURNS 4                     /* the registration's timer, the connection's poller, and two to spare */
#define CHECKS_PER_DOUBT 8
#define DOUBT_DEFAULT_NS (2000 * MILLISECOND_NS)
#define ELECTION "weft.election"
#define WHOLE_NAME UINT64_MAX
#define FIELD_SIZE(field) sizeof(((struct weft_instance *)0)->field)

enum lock_state { LOCK_WAITING, LOCK_HELD, LOCK_ENDED, LOCK_CLOSED };

struct weft_lock {
	struct weft_control *control;
	struct weft_worker *worker;
	struct weft_lock_opts opts;
	char name[FIELD_SIZE(name)], endpoint[FIELD_SIZE(endpoint)];
	char kind[40]; /* the instance's capabilities, on which all contenders must agree */
	char preferred_zone[FIELD_SIZE(zone)];

	enum lock_state state;
	bool is_registered;  /* the connection's registration of the name is this lock's */
	bool is_registering; /* that call cannot be cancelled, so its end frees a closed lock */
	bool may_yield;      /* it is outside the preferred zone */
	uint64_t token;
	uint64_t start_ns, deadline_ns, confirmed_ns;
	uint64_t watched; /* a token, or WHOLE_NAME */
	struct weft_registry_watch *watch;
	struct weft_timer step;

	weft_lock_fn *done;
	int status; /* of the request, once it has ended */
	char error[512];
};

static const struct weft_filter everyone = {.tolerated = WEFT_ANY_CONDITION};

void weft_lock_opts_init(struct weft_lock_opts *opts, size_t size)
{
	const struct weft_lock_opts defaults = {.permits = 1, .doubt_ns = DOUBT_DEFAULT_NS};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void step_in(struct weft_lock *lock, uint64_t delay_ns)
{
	weft_timer_set(lock->worker, &lock->step, delay_ns ? weft_worker_renew_now(lock->worker) + delay_ns : 0);
}

/* ---- joining and leaving the queue ---- */

static void withdraw(struct weft_lock *lock)
{
	weft_registry_watch_close(&lock->watch);
	/* If this fails the connection is unusable, and the instance goes with its session. */
	if (lock->is_registered)
		(void)weft_registry_unregister_async(lock->control, lock->name, WEFT_NEVER, NULL, NULL);
	lock->is_registered = false;
	lock->token = 0;
}

/* Ends the request or the hold. The callback may free the lock. */
static void fail(struct weft_lock *lock, int status)
{
	bool was_held = lock->state == LOCK_HELD;
	weft_lock_fn *callback = was_held ? lock->opts.on_lost : lock->done;

	snprintf(lock->error, sizeof lock->error, "%s", weft_last_error());
	lock->status = status;
	lock->state = LOCK_ENDED;
	weft_timer_cancel(lock->worker, &lock->step);
	withdraw(lock);
	weft__coordination_count(COUNTER_LOCK_LOSSES, was_held);
	weft_set_error(-status, "%s", lock->error);
	if (callback)
		callback(lock, status, lock->opts.user);
}

static void on_registration(enum weft_registration_event event, const struct weft_instance *instance, void *user)
{
	struct weft_lock *lock = user;

	(void)instance;
	if (event != WEFT_REGISTRATION_LOST)
		return;
	withdraw(lock); /* or the registry would bring the name back */
	step_in(lock, 0);
}

static void on_registered(int status, const struct weft_instance *instance, void *user)
{
	struct weft_lock *lock = user;

	lock->is_registering = false;
	if (lock->state == LOCK_CLOSED) {
		free(lock);
	} else if (lock->state == LOCK_WAITING && status < 0) {
		lock->is_registered = false; /* the registry takes a failed registration back */
		fail(lock, status);
	} else if (lock->state == LOCK_WAITING) {
		lock->token = instance->token;
		lock->may_yield = *lock->preferred_zone && strcmp(instance->zone, lock->preferred_zone) != 0;
		step_in(lock, 0);
	}
}

static int enqueue(struct weft_lock *lock)
{
	struct weft_register_opts opts;
	int rc;

	weft_register_opts_init(&opts, sizeof opts);
	opts.new_instance = true;
	opts.peer = "";
	opts.endpoint = lock->endpoint;
	opts.capabilities = lock->kind;
	opts.tags = lock->preferred_zone;
	opts.load_interval_ns = RETRY_NS;
	opts.probe_timeout_ns = lock->opts.doubt_ns; /* for the leader; see runner/front/exclusive.c */
	opts.on_event = on_registration;
	opts.user = lock;
	rc = weft_registry_register_async(lock->control, lock->name, &opts, lock->deadline_ns, on_registered, lock);
	lock->is_registered = lock->is_registering = rc == 0;
	return rc;
}

static int requeue(struct weft_lock *lock)
{
	withdraw(lock);
	return enqueue(lock);
}

/* ---- waiting ---- */

static void on_change(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
		      void *user)
{
	(void)event, (void)instance, (void)revision;
	step_in(user, 0);
}

static int watch(struct weft_lock *lock, uint64_t token)
{
	if (lock->watch && lock->watched == token)
		return 0;
	weft_registry_watch_close(&lock->watch);
	lock->watched = token;
	if (token == WHOLE_NAME)
		return weft_registry_watch(lock->control, lock->name, on_change, lock, &lock->watch);
	return weft_registry_watch_instance(lock->control, lock->name, token, on_change, lock, &lock->watch);
}

static int refuse(const struct weft_instance *holder, int code, const char *why)
{
	return weft_set_error(code, "%s %s %s (pid %u at member %s, token %" PRIu64 ")", holder->name, why,
			      holder->program, holder->pid, holder->member, holder->token);
}

/* Contenders that disagree on the permits would both think that they hold the lock. Leaves the oldest in *holder. */
static int check_holders(struct weft_lock *lock, const uint64_t *tokens, unsigned int count,
			 struct weft_instance *holder)
{
	while (count--) {
		int rc = weft_registry_get(lock->control, lock->name, tokens[count], holder);

		if (rc < 0)
			return rc;
		if (strcmp(holder->capabilities, lock->kind) != 0)
			return refuse(holder, WEFT_ECONFLICT, "is used for something else, or with other permits, by");
	}
	return 0;
}

/* Only a candidate that prefers its own zone counts. It never yields, so two cannot yield to each other forever. */
static bool has_preferred_candidate(struct weft_lock *lock, const uint64_t *tokens, unsigned int count)
{
	struct weft_instance other;

	for (unsigned int i = 0; i < count; i++)
		if (weft_registry_get(lock->control, lock->name, tokens[i], &other) == 0 &&
		    strcmp(other.zone, lock->preferred_zone) == 0 && strcmp(other.tags, lock->preferred_zone) == 0)
			return true;
	return false;
}

/* 1 if it is this lock's turn, 0 if it waits on. */
static int advance(struct weft_lock *lock, bool is_late)
{
	uint64_t tokens[WEFT_INSTANCES_MAX];
	unsigned int count, position = 0, permits = lock->opts.permits;
	struct weft_instance holder;
	int rc = weft_registry_tokens(lock->control, lock->name, &everyone, tokens, &count);

	if (rc < 0)
		return rc;
	while (position < count && tokens[position] != lock->token)
		position++;
	if (position == count)
		return requeue(lock);
	rc = check_holders(lock, tokens, position < permits ? position : permits, &holder);
	if (rc < 0)
		return rc;
	if (position < permits)
		return lock->may_yield && has_preferred_candidate(lock, tokens, count) ? requeue(lock) : 1;
	if (lock->opts.no_wait)
		return refuse(&holder, WEFT_EEXIST, "is held by");
	if (is_late)
		return refuse(&holder, WEFT_ETIMEDOUT, "is still held at the deadline by");
	return watch(lock, position == permits && permits > 1 ? WHOLE_NAME : tokens[position - 1]);
}

static void grant(struct weft_lock *lock, uint64_t confirmed_ns)
{
	if (strcmp(lock->kind, ELECTION) == 0 || (lock->watch && lock->opts.permits > 1))
		(void)weft_registry_report_load(lock->control, lock->name, 1); /* it is registered */
	weft_registry_watch_close(&lock->watch);
	lock->state = LOCK_HELD;
	lock->confirmed_ns = confirmed_ns;
	step_in(lock, lock->opts.doubt_ns / CHECKS_PER_DOUBT);
	weft__coordination_count(COUNTER_LOCK_GRANTS, 1);
	weft__coordination_count(COUNTER_LOCK_WAIT_NS, lock->confirmed_ns - lock->start_ns);
	if (lock->done)
		lock->done(lock, 0, lock->opts.user);
}

static void step_waiting(struct weft_lock *lock)
{
	uint64_t now = now_ns(), left_ns = now < lock->deadline_ns ? lock->deadline_ns - now : 0;
	int rc = lock->is_registered ? advance(lock, !left_ns) : enqueue(lock);
	bool is_transient = lock->token && (rc == -WEFT_ESTALE || rc == -WEFT_EAGAIN || rc == -WEFT_ENOENT);
	uint64_t delay_ns = is_transient ? RETRY_NS : RECHECK_NS;

	if (rc == 1)
		grant(lock, now);
	else if (is_transient && !left_ns)
		fail(lock,
		     weft_set_error(WEFT_ETIMEDOUT,
				    "%s was not granted in time, and the member is not current: see `weft status`",
				    lock->name));
	else if (rc < 0 && !is_transient)
		fail(lock, rc);
	else if (!lock->is_registering)
		step_in(lock, delay_ns < left_ns ? delay_ns : left_ns);
}

/* ---- holding ---- */

uint64_t weft_lock_token(const struct weft_lock *lock)
{
	return lock->state == LOCK_HELD ? lock->token : 0;
}

int weft_lock_check(struct weft_lock *lock)
{
	uint64_t now = now_ns(); /* first, in case the process is paused after the read */
	struct weft_instance own;
	int rc = weft_lock_token(lock) ? weft_registry_get(lock->control, lock->name, lock->token, &own) : -WEFT_ENOENT;

	if (rc == 0)
		lock->confirmed_ns = now;
	if (rc != -WEFT_ENOENT)
		return rc;
	return weft_set_error(WEFT_EEXPIRED, "%s %s", lock->name,
			      lock->state == LOCK_HELD ? "was lost with its session" : "is not held");
}

static void step_held(struct weft_lock *lock)
{
	int rc = weft_lock_check(lock);
	uint64_t unconfirmed_ns = now_ns() - lock->confirmed_ns;
	uint64_t doubt_ns = lock->opts.doubt_ns, left_ns = doubt_ns - MIN(doubt_ns, unconfirmed_ns);

	if (rc == -WEFT_EEXPIRED)
		fail(lock, rc);
	else if (rc < 0 && !left_ns)
		fail(lock, weft_set_error(WEFT_ESTALE,
					  "%s could not be confirmed in time, so it was given up: see `weft status`",
					  lock->name));
	else
		step_in(lock, MIN(left_ns, doubt_ns / CHECKS_PER_DOUBT));
}

static void on_step(struct weft_timer *timer, void *user)
{
	struct weft_lock *lock = user;

	(void)timer;
	if (lock->state == LOCK_HELD)
		step_held(lock);
	else if (!lock->is_registering)
		step_waiting(lock);
}

/* ---- opening and closing ---- */

static bool copy(char *to, size_t size_bytes, const char *text)
{
	return (size_t)snprintf(to, size_bytes, "%s", text ? text : "") < size_bytes;
}

static int configure(struct weft_lock *lock, const char *name, const struct weft_lock_opts *given, bool is_election)
{
	struct weft_lock_opts *opts = &lock->opts;
	unsigned int permits_max = is_election ? 1 : WEFT_INSTANCES_MAX;
	int rc = WEFT_OPTS_TAKE(weft_lock_opts, opts, given);

	if (rc < 0)
		return rc;
	if (!opts->permits || opts->permits > permits_max)
		return weft_set_error(WEFT_EINVAL, "permits is %u, and must be from 1 to %u", opts->permits,
				      permits_max);
	if (opts->doubt_ns < DOUBT_MIN_NS)
		return weft_set_error(WEFT_EINVAL, "the doubt time must be at least 10 ms");
	if (opts->preferred_zone && !is_election)
		return weft_set_error(WEFT_EINVAL, "only an election can prefer a zone");
	if (!copy(lock->name, sizeof lock->name, name) ||
	    !copy(lock->endpoint, sizeof lock->endpoint, opts->endpoint) ||
	    !copy(lock->preferred_zone, sizeof lock->preferred_zone, opts->preferred_zone))
		return weft_set_error(WEFT_EINVAL, "the name, endpoint or zone of \"%.40s\" is too long", lock->name);
	if (is_election)
		copy(lock->kind, sizeof lock->kind, ELECTION);
	else
		snprintf(lock->kind, sizeof lock->kind, "weft.lock,permits=%u", opts->permits);
	return 0;
}

static int request(struct weft_control *control, const char *name, const struct weft_lock_opts *opts, bool is_election,
		   uint64_t deadline_ns, weft_lock_fn *done, struct weft_lock **out)
{
	struct weft_lock *lock = malloc(sizeof *lock);
	int rc;

	if (!lock)
		return weft_set_error(WEFT_ENOMEM, "no memory for a lock");
	*lock = (struct weft_lock){.control = control,
				   .worker = weft_control_worker(control),
				   .start_ns = now_ns(),
				   .deadline_ns = deadline_ns,
				   .done = done};
	weft_timer_init(&lock->step, on_step, lock);
	weft__coordination_counters_open();
	rc = configure(lock, name, opts, is_election);
	if (rc == 0)
		rc = enqueue(lock);
	if (rc < 0)
		free(lock);
	else
		*out = lock;
	return rc;
}

static int acquire(struct weft_control *control, const char *name, const struct weft_lock_opts *opts, bool is_election,
		   uint64_t deadline_ns, struct weft_lock **out)
{
	struct weft_lock *lock = NULL;
	int rc = weft_worker_check_owner(weft_control_worker(control), "waiting for a lock");

	if (rc == 0 && weft_worker_in_callback(weft_control_worker(control)))
		rc = weft_set_error(WEFT_EINVAL, "a callback cannot wait for a lock: use the _async call");
	if (rc == 0)
		rc = request(control, name, opts, is_election, deadline_ns, NULL, &lock);
	if (!lock)
		return rc;
	while (lock->state == LOCK_WAITING)
		weft_worker_turn(lock->worker, WEFT_NEVER);
	if (lock->state == LOCK_HELD) {
		*out = lock;
		return 0;
	}
	/* Sends the withdrawal now, because the caller may not turn the worker again for a long time. */
	for (unsigned int i = 0; i < FLUSH_TURNS; i++)
		weft_worker_poll(lock->worker);
	rc = weft_set_error(-lock->status, "%s", lock->error);
	weft_lock_close(&lock);
	return rc;
}

int weft_lock_acquire(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
		      uint64_t deadline_ns, struct weft_lock **out)
{
	return acquire(control, name, opts, false, deadline_ns, out);
}

int weft_lock_acquire_async(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
			    uint64_t deadline_ns, weft_lock_fn *done, struct weft_lock **out)
{
	return request(control, name, opts, false, deadline_ns, done, out);
}

void weft_lock_close(struct weft_lock **lock_ptr)
{
	struct weft_lock *lock = *lock_ptr;

	*lock_ptr = NULL;
	if (!lock || weft_worker_forked(lock->worker))
		return;
	weft_timer_cancel(lock->worker, &lock->step);
	withdraw(lock);
	lock->state = LOCK_CLOSED;
	if (!lock->is_registering)
		free(lock);
}

int weft_lock_release(struct weft_lock **lock_ptr, uint64_t deadline_ns)
{
	struct weft_control *control = *lock_ptr && (*lock_ptr)->is_registered ? (*lock_ptr)->control : NULL;
	char name[FIELD_SIZE(name)];

	if (control)
		copy(name, sizeof name, (*lock_ptr)->name);
	weft_lock_close(lock_ptr);
	return control ? weft_registry_unregister(control, name, deadline_ns) : 0;
}

/* ---- elections ---- */

int weft_election_campaign(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
			   uint64_t deadline_ns, struct weft_lock **out)
{
	return acquire(control, name, opts, true, deadline_ns, out);
}

int weft_election_campaign_async(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
				 uint64_t deadline_ns, weft_lock_fn *done, struct weft_lock **out)
{
	return request(control, name, opts, true, deadline_ns, done, out);
}

int weft_election_leader(struct weft_control *control, const char *name, struct weft_instance *out)
{
	const struct weft_filter candidates = {.capabilities = ELECTION, .tolerated = WEFT_ANY_CONDITION};
	int rc = weft_registry_lookup(control, name, &candidates, out);

	if (rc == -WEFT_ENOENT || (rc == 0 && !out->load))
		return weft_set_error(WEFT_ENOENT, "%s has no leader", name);
	return rc;
}
