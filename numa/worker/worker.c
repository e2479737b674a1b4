/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's life, its turns and its pollers.
 */
#include "ring/mpsc_private.h"
#include "worker/worker_private.h"

#include <weft/assert.h>
#include <weft/errors.h>
#include <weft_internal/worker.h>

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/opts.h>

#define FRUGAL_MAILBOX_SLOTS 4u /* at first */

void weft_worker_opts_init(struct weft_worker_opts *opts, size_t size)
{
	const struct weft_worker_opts defaults = {
		.name = "weft",
		.idle = WEFT_IDLE_ADAPTIVE,
		.spin_ns = 50000,
		.backstop_ns = 100000000,
		.mailbox_slots = 1024,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check_opts(const struct weft_worker_opts *given, struct weft_worker_opts *opts)
{
	int rc = WEFT_OPTS_TAKE(weft_worker_opts, opts, given);

	if (rc < 0)
		return rc;
	if ((unsigned int)opts->idle > WEFT_IDLE_LINGER)
		return weft_set_error(WEFT_EINVAL, "worker option idle is %d, which is not a strategy",
				      (int)opts->idle);
	if (opts->backstop_ns == 0)
		return weft_set_error(WEFT_EINVAL, "worker option backstop_ns must not be 0");
	if (opts->name == NULL)
		opts->name = "weft";
	if (opts->clock == NULL)
		opts->clock = weft_clock_real();
	if (opts->without_fds && !weft_clock_is_virtual(opts->clock))
		return weft_set_error(WEFT_EINVAL,
				      "worker option without_fds needs a virtual clock: it could not sleep");
	if (opts->frugal && !opts->without_fds)
		return weft_set_error(WEFT_EINVAL, "worker option frugal needs without_fds");
	if (opts->frugal && (opts->mailbox_slots & (opts->mailbox_slots - 1)) != 0)
		return weft_set_error(WEFT_EINVAL, "worker option mailbox_slots is %u, which is not a power of two",
				      opts->mailbox_slots);
	return 0;
}

static void init(struct weft_worker *worker, const struct weft_worker_opts *opts)
{
	memset(worker, 0, sizeof *worker);
	strncpy(worker->name, opts->name, sizeof worker->name - 1);
	worker->user = opts->user;
	worker->clock = opts->clock;
	worker->is_virtual = weft_clock_is_virtual(opts->clock);
	worker->backstop_ns = opts->backstop_ns;
	worker->mailbox_slots = opts->mailbox_slots;
	worker->is_frugal = opts->frugal;
	worker->now_ns = weft_clock_now(worker->clock);
	weft_list_init(&worker->pollers);
	weft_list_init(&worker->sampling.samplers);
	weft_list_init(&worker->watches);
	weft__wheel_init(&worker->wheel, worker->now_ns);
	weft__work_queue_init(&worker->work);
	weft__idle_init(worker, opts);
	weft__owner_init(worker);
	worker->membarrier = weft__membarrier_register();
	worker->fenced = opts->idle == WEFT_IDLE_BLOCK || opts->idle == WEFT_IDLE_LINGER;
}

int weft_worker_open(const struct weft_worker_opts *opts, struct weft_worker **out)
{
	struct weft_worker_opts full;
	struct weft_worker *worker;
	int rc = check_opts(opts, &full);

	if (rc < 0)
		return rc;
	worker = aligned_alloc(WEFT_CACHE_LINE, sizeof *worker);
	if (worker == NULL)
		return weft_set_error(WEFT_ENOMEM, "no memory for worker %s", full.name);
	init(worker, &full);
	if (!full.frugal && !weft__wheel_make_slots(&worker->wheel)) {
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the timers of worker %s", full.name);
		goto free_worker;
	}
	if (full.frugal && full.mailbox_slots > FRUGAL_MAILBOX_SLOTS)
		full.mailbox_slots = FRUGAL_MAILBOX_SLOTS;
	rc = weft_mpsc_open(full.mailbox_slots, sizeof(struct weft_message), &worker->mailbox);
	if (rc < 0)
		goto free_worker;
	worker->epoll_fd = worker->event_fd = -1;
	rc = full.without_fds ? 0 : weft__fds_open(worker);
	if (rc < 0)
		goto close_mailbox;
	*out = worker;
	return 0;

close_mailbox:
	weft_mpsc_close(&worker->mailbox);
free_worker:
	weft__wheel_fini(&worker->wheel);
	free(worker);
	return rc;
}

/* Returns whether the worker is in use, and then prints what to close. */
static bool report_use(const struct weft_worker *worker)
{
	const char *advice;

	if (!weft_list_empty(&worker->pollers))
		advice = "close its routes, control connections, publishers and subscribers, and remove its pollers";
	else if (!weft_list_empty(&worker->watches))
		advice = "call weft_worker_remove_fd for its descriptors";
	else if (!weft__wheel_empty(&worker->wheel))
		advice = "call weft_route_close for its routes and weft_timer_cancel for its timers";
	else
		return false;
	weft_log_print("weft: worker %s is closed while it is in use: before you close it or its node, %s",
		       worker->name, advice);
	return true;
}

void weft__worker_close_or_leak(struct weft_worker **worker)
{
	if (report_use(*worker)) /* it then looks forked, so that closing what is left does nothing */
		atomic_fetch_sub_explicit(&(*worker)->fork_generation, 1, memory_order_relaxed);
	else
		weft_worker_close(worker);
	*worker = NULL;
}

void weft_worker_close(struct weft_worker **worker)
{
	bool is_in_use;

	if (*worker == NULL)
		return;
	is_in_use = report_use(*worker);
	WEFT_ASSERT(!is_in_use); /* its user would touch the freed worker later, far from the cause */
	weft__fds_close(*worker);
	weft_mpsc_close(&(*worker)->mailbox);
	weft__wheel_fini(&(*worker)->wheel);
	pthread_mutex_destroy(&(*worker)->work.lock);
	free(*worker);
	*worker = NULL;
}

/* A system call takes as long as some messages: with traffic it is made seldom, so that few of them wait for it. */
static bool fds_due(const struct weft_worker *worker)
{
	if (worker->callbacks == 0 || worker->turn_count < worker->awake_turn)
		return worker->fetch_ns == 0; /* there may still be a wake-up of our own to take away */
	return worker->now_ns >= worker->fetch_ns || worker->is_virtual ||
	       (worker->eager > 0 && worker->idle.turns >= WEFT__TURNS_PER_TICK);
}

/* What is not worth doing each turn: time, timers, descriptors, counters. */
static __attribute__((noinline)) unsigned int tick(struct weft_worker *worker)
{
	unsigned int done, fired;

	if (!worker->claimed)
		weft__owner_claim(worker);
	worker->countdown = worker->is_virtual ? 0 : WEFT__TURNS_PER_TICK - 1;
	(void)weft_worker_renew_now(worker);
	atomic_store_explicit(&worker->counters.turns, worker->turn_count, memory_order_relaxed);
	weft__sampling_tick(worker);
	if (atomic_load_explicit(&worker->fencing.is_on, memory_order_relaxed))
		weft__fencing_tick(worker);
	done = 0;
	/* While armed, an edge taken here would be missing where it ends the sleep. */
	if (fds_due(worker) && !worker->armed && !worker->fetching) {
		weft__fds_fetched(worker);
		done = weft__fds_poll(worker);
	}
	weft__wheel_advance(&worker->wheel, worker->now_ns);
	worker->bursts++;
	fired = weft__wheel_fire(&worker->wheel, WEFT__TIMER_BURST);
	worker->bursts--;
	if (fired > 0) {
		weft__count(&worker->counters.timers_fired, fired);
		if (!weft_list_empty(&worker->wheel.due))
			worker->countdown = 0;
	}
	return done + fired;
}

bool weft__worker_has_due_timers(const struct weft_worker *worker)
{
	return !weft_list_empty(&worker->wheel.due);
}

uint64_t weft__worker_turn_count(const struct weft_worker *worker)
{
	return worker->turn_count;
}

static unsigned int poll_all(struct weft_worker *worker)
{
	struct weft__walk walk; /* next is set before each poller runs */
	unsigned int done = 0;

	walk.outer = worker->walks;
	worker->walks = &walk;
	for (struct weft_list *link = worker->pollers.next; link != &worker->pollers; link = walk.next) {
		struct weft_poller *poller = WEFT_CONTAINER_OF(link, struct weft_poller, link);

		walk.next = link->next;
		done += poller->poll(poller->user);
	}
	worker->walks = walk.outer;
	return done;
}

/* Whoever blocks when it is idle may take long over a message, and descriptors and timers are its work: they get their turn
 * after each burst, not after many. */
static __attribute__((noinline)) unsigned int drain(struct weft_worker *worker)
{
	unsigned int done;

	if (worker->idle.strategy == WEFT_IDLE_BLOCK || worker->idle.strategy == WEFT_IDLE_LINGER)
		worker->countdown = 0;
	worker->bursts++;
	done = weft__mailbox_drain(worker);
	worker->bursts--;
	return done;
}

bool weft_worker_in_callback(const struct weft_worker *worker)
{
	return worker->walks != NULL || worker->fetching || worker->bursts > 0;
}

static inline unsigned int count_turn(struct weft_worker *worker, unsigned int done)
{
	if (done > 0)
		weft__count(&worker->counters.busy_turns, 1);
	return done;
}

static __attribute__((noinline)) unsigned int poll_with_mail_or_tick(struct weft_worker *worker)
{
	unsigned int done = weft__mpsc_has(worker->mailbox) ? drain(worker) : 0;

	if (worker->countdown-- == 0)
		done += tick(worker);
	return count_turn(worker, done + poll_all(worker));
}

unsigned int weft_worker_poll(struct weft_worker *worker)
{
	WEFT_DASSERT(weft_worker_is_owner(worker));
	worker->turn_count++;
	if (WEFT_UNLIKELY(weft__mpsc_has(worker->mailbox) || worker->countdown == 0))
		return poll_with_mail_or_tick(worker);
	worker->countdown--;
	return count_turn(worker, poll_all(worker));
}

unsigned int weft_worker_turn(struct weft_worker *worker, uint64_t deadline_ns)
{
	unsigned int done = weft_worker_poll(worker);

	if (done == 0)
		weft__idle(worker, deadline_ns);
	else if (worker->idle.turns > 0)
		weft__idle_busy(worker);
	return done;
}

void weft_worker_run(struct weft_worker *worker)
{
	weft__owner_claim(worker);
	if (gettid() != getpid())
		pthread_setname_np(pthread_self(), worker->name);
	worker->running = true;
	do
		weft_worker_turn(worker, WEFT_NEVER);
	/* pairs with the release in weft_worker_stop */
	while (!atomic_load_explicit(&worker->stop, memory_order_acquire));
	atomic_store_explicit(&worker->stop, false, memory_order_relaxed);
	worker->running = false;
}

void weft_worker_stop(struct weft_worker *worker)
{
	/* pairs with the acquires in weft_worker_run and weft_worker_arm */
	atomic_store_explicit(&worker->stop, true, memory_order_release);
	weft__worker_kick(worker);
}

void weft_worker_add_poller(struct weft_worker *worker, struct weft_poller *poller)
{
	WEFT_DASSERT(weft_worker_is_owner(worker));
	weft_list_push_back(&worker->pollers, &poller->link);
	worker->armless += poller->arm == NULL;
	worker->rearm = true;
}

void weft_worker_remove_poller(struct weft_worker *worker, struct weft_poller *poller)
{
	WEFT_DASSERT(weft_worker_is_owner(worker));
	if (poller->link.next == NULL || weft_list_empty(&poller->link))
		return;
	for (struct weft__walk *walk = worker->walks; walk != NULL; walk = walk->outer) {
		if (walk->next == &poller->link)
			walk->next = poller->link.next;
	}
	weft_list_remove(&poller->link);
	worker->armless -= poller->arm == NULL;
	if (worker->armed && poller->disarm != NULL)
		poller->disarm(poller->user);
}
