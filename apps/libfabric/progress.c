/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who polls a domain's workers: the application in its calls, or the progress thread while the application computes or sleeps.
 * Without that thread, peers on a network would take a busy process for dead.
 *
 * A lock would wait for the previous message's stores to reach the other core. So an application that serializes its calls only
 * raises a flag, and the progress thread pays for the exclusion with a membarrier when it takes over.
 */
#include "provider.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <linux/membarrier.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <weft/os.h>

#define MS UINT64_C(1000000)
#define SPIN_NS 50000  /* before a blocking call sleeps */
#define HOLD_NS 100000 /* after which the progress thread flushes a burst */
#define RENEW_NS 80000 /* after which a sender that is still at it does so, which saves a wake-up */

static struct wfi_ep *ep_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct wfi_ep, in_domain);
}

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* Unlike a pthread_t, it is never reused. The default TLS model would cost a call in every poll. */
static _Thread_local uint64_t thread_number __attribute__((tls_model("initial-exec")));

static __attribute__((noinline)) void change_owner(struct wfi_domain *domain)
{
	static _Atomic uint64_t last_number;

	if (!thread_number)
		thread_number = atomic_fetch_add_explicit(&last_number, 1, memory_order_relaxed) + 1;
	domain->owner = thread_number;
	WEFT_LIST_FOR_EACH(link, &domain->endpoints)
		weft_worker_take(ep_at(link)->worker);
}

static inline void take_workers(struct wfi_domain *domain)
{
	if (WEFT_UNLIKELY(domain->owner != thread_number))
		change_owner(domain);
}

static void disarm(struct wfi_domain *domain)
{
	if (domain->armed)
		WEFT_LIST_FOR_EACH(link, &domain->endpoints)
			weft_worker_disarm(ep_at(link)->worker);
	domain->armed = false;
}

/* 0 stops it. */
static WFI_RARE void set_hold_timer(struct wfi_domain *domain, long delay_ns)
{
	timerfd_settime(domain->hold_fd, 0, &(struct itimerspec){.it_value.tv_nsec = delay_ns}, NULL);
}

/* What an endpoint does besides polling its worker. busy says whether that did anything. */
static WFI_RARE bool do_own_work(struct wfi_ep *ep, bool by_application, bool busy)
{
	if (!weft_list_empty(&ep->paused))
		wfi_flow_poll(ep, by_application);
	if (!weft_list_empty(&ep->backlog))
		busy |= wfi_transmit_backlog(ep);
	if (!weft_list_empty(&ep->copies)) {
		wfi_copy_step(ep);
		busy = true;
	}
	if (ep->shares_nic && by_application)
		busy |= wfi_contention_wait(ep, busy);
	return busy;
}

static bool poll_endpoints(struct wfi_domain *domain, bool by_application)
{
	bool busy = false;

	for (struct weft_list *link = domain->endpoints.next; link != &domain->endpoints; link = link->next) {
		struct wfi_ep *ep = ep_at(link);

		busy |= weft_worker_poll(ep->worker) > 0;
		ep->unpolled_bytes = 0;
		if (WEFT_UNLIKELY(!weft_list_empty(&ep->paused) || !weft_list_empty(&ep->backlog) ||
				  !weft_list_empty(&ep->copies) || ep->shares_nic))
			busy = do_own_work(ep, by_application, busy);
	}
	if (WEFT_UNLIKELY(atomic_load_explicit(&domain->holds_sends, memory_order_relaxed))) {
		atomic_store_explicit(&domain->holds_sends, false, memory_order_relaxed);
		set_hold_timer(domain, 0);
	}
	return busy;
}

/* ---- the application's side ---- */

static __attribute__((noinline)) void enter_locked(struct wfi_domain *domain)
{
	if (pthread_mutex_trylock(&domain->lock) != 0) {
		atomic_fetch_add_explicit(&domain->contenders, 1, memory_order_relaxed);
		pthread_mutex_lock(&domain->lock);
		atomic_fetch_sub_explicit(&domain->contenders, 1, memory_order_relaxed);
	}
	atomic_store_explicit(&domain->background, false, memory_order_relaxed);
	take_workers(domain);
	if (domain->armed) /* the progress thread sleeps on the workers, and has to go back to watching the application */
		eventfd_write(domain->wake_fd, 1);
	disarm(domain);
	if (domain->serialized) {
		atomic_store_explicit(&domain->in_call, true, memory_order_relaxed);
		pthread_mutex_unlock(&domain->lock);
	}
}

void wfi_enter(struct wfi_domain *domain)
{
	if (domain->serialized) {
		atomic_store_explicit(&domain->in_call, true, memory_order_relaxed);
		atomic_signal_fence(memory_order_seq_cst); /* pairs with the membarrier in take_over */
		if (WEFT_LIKELY(!atomic_load_explicit(&domain->background, memory_order_relaxed))) {
			take_workers(domain);
			return;
		}
	}
	enter_locked(domain);
}

/* Asks the progress thread to take over without waiting for its period. */
static WFI_RARE void hand_over(struct wfi_domain *domain)
{
	atomic_store_explicit(&domain->wanted, true, memory_order_relaxed);
	eventfd_write(domain->wake_fd, 1);
}

void wfi_leave(struct wfi_domain *domain)
{
	bool has_sleepers = domain->sleepers;

	if (domain->serialized)
		atomic_store_explicit(&domain->in_call, false, memory_order_release); /* pairs with take_over */
	else
		pthread_mutex_unlock(&domain->lock);
	if (WEFT_UNLIKELY(has_sleepers))
		hand_over(domain);
}

void wfi_progress_inline(struct wfi_domain *domain)
{
	atomic_store_explicit(&domain->polls, atomic_load_explicit(&domain->polls, memory_order_relaxed) + 1,
			      memory_order_relaxed);
	poll_endpoints(domain, true);
}

WFI_RARE void wfi_progress(struct wfi_domain *domain)
{
	wfi_progress_inline(domain);
}

bool wfi_flush_soon(struct wfi_domain *domain, uint64_t at_ns)
{
	bool was_holding = atomic_load_explicit(&domain->holds_sends, memory_order_relaxed);

	/* The caller flushes only its own endpoint. */
	if (was_holding && (at_ns - domain->held_ns < RENEW_NS || domain->endpoints.next != domain->endpoints.prev))
		return false;
	atomic_store_explicit(&domain->holds_sends, true, memory_order_relaxed);
	domain->held_ns = at_ns;
	set_hold_timer(domain, HOLD_NS);
	return was_holding;
}

WFI_RARE void wfi_wake(struct wfi_domain *domain)
{
	atomic_fetch_add_explicit(&domain->events, 1, memory_order_release); /* pairs with the load in wfi_block */
	syscall(SYS_futex, &domain->events, FUTEX_WAKE_PRIVATE, INT_MAX, NULL, NULL, 0);
}

bool wfi_block(struct wfi_domain *domain, bool (*is_ready)(void *), void *argument, int timeout_ms)
{
	uint64_t start_ns = now_ns(), deadline_ns = timeout_ms < 0 ? WEFT_NEVER : start_ns + (uint64_t)timeout_ms * MS;

	for (;;) {
		uint32_t events = atomic_load_explicit(&domain->events, memory_order_acquire); /* pairs with wfi_wake */
		uint64_t at_ns, left_ns;

		if (!is_ready(argument))
			wfi_progress(domain);
		if (is_ready(argument))
			return true;
		at_ns = now_ns();
		if (at_ns >= deadline_ns)
			return false;
		if (at_ns - start_ns < SPIN_NS && !atomic_load_explicit(&domain->contenders, memory_order_relaxed))
			continue;
		left_ns = MIN(deadline_ns - at_ns, 999 * MS);
		domain->sleepers++;
		wfi_leave(domain);
		syscall(SYS_futex, &domain->events, FUTEX_WAIT_PRIVATE, events, &(struct timespec){0, (long)left_ns},
			NULL, 0);
		wfi_enter(domain);
		domain->sleepers--;
	}
}

/* ---- the progress thread, which holds the lock except while it sleeps ---- */

static void take_over(struct wfi_domain *domain)
{
	atomic_store_explicit(&domain->background, true, memory_order_relaxed);
	if (!domain->serialized)
		return;
	/* After the barrier a call either shows in in_call, or sees `background` and takes the lock. Pairs with wfi_leave. */
	if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0) < 0 ||
	    atomic_load_explicit(&domain->in_call, memory_order_acquire))
		atomic_store_explicit(&domain->background, false, memory_order_relaxed);
}

/* How soon the backlog needs another poll. The end of a handshake wakes the worker, so those that wait for one need few. */
static uint64_t backlog_period_ns(struct wfi_ep *ep)
{
	WEFT_LIST_FOR_EACH(link, &ep->backlog)
		if (WEFT_CONTAINER_OF(link, struct wfi_peer, in_backlog)->connected)
			return MS;
	return weft_list_empty(&ep->backlog) ? 1000 * MS : 250 * MS;
}

/* Polls the workers, and returns for how many milliseconds they can do without. */
static int serve(struct wfi_domain *domain)
{
	uint64_t start_ns = now_ns(), next_ns = start_ns + 1000 * MS, at_ns;

	take_workers(domain);
	disarm(domain);
	/* Arming interrupts the other processes of the host, so it is not worth it in the middle of a transfer. */
	while (!poll_endpoints(domain, false)) {
		if (atomic_load_explicit(&domain->contenders, memory_order_relaxed))
			return 0;
		if (!domain->was_busy || now_ns() - start_ns > SPIN_NS)
			goto idle;
	}
	domain->was_busy = true;
	return 0;
idle:
	domain->was_busy = false;
	domain->armed = true;
	WEFT_LIST_FOR_EACH(link, &domain->endpoints) {
		struct wfi_ep *ep = ep_at(link);

		if (!weft_worker_arm(ep->worker))
			return 0;
		next_ns = MIN(next_ns, weft_worker_next_ns(ep->worker));
		next_ns = MIN(next_ns, start_ns + backlog_period_ns(ep));
	}
	at_ns = now_ns();
	return next_ns > at_ns ? (int)((next_ns - at_ns + MS - 1) / MS) : 0;
}

/* The application has not polled since it began a burst. */
static void flush_held(struct wfi_domain *domain)
{
	if (!atomic_load_explicit(&domain->background, memory_order_relaxed))
		take_over(domain);
	if (!atomic_load_explicit(&domain->background, memory_order_relaxed)) {
		set_hold_timer(domain, HOLD_NS);
		return;
	}
	take_workers(domain);
	poll_endpoints(domain, false);
}

static void *run(void *argument)
{
	struct wfi_domain *domain = argument;
	bool stays = false; /* it has not taken the domain just to flush, which is not worth spinning and arming for */
	uint64_t polls = 0;

	pthread_mutex_lock(&domain->lock);
	while (!domain->stop) {
		bool serving = stays && atomic_load_explicit(&domain->background, memory_order_relaxed);
		struct pollfd fds[] = {{domain->wake_fd, POLLIN, 0},
				       {domain->hold_fd, POLLIN, 0},
				       {domain->epoll_fd, POLLIN, 0}};
		int timeout_ms = serving ? serve(domain) : domain->period_ms;
		uint64_t before = polls;
		eventfd_t count;
		bool has_expired;

		if (!timeout_ms && !atomic_load_explicit(&domain->contenders, memory_order_relaxed))
			continue;
		pthread_mutex_unlock(&domain->lock);
		/* A call that waits for the lock gets it now. */
		poll(fds, serving && timeout_ms ? 3 : 2, timeout_ms ?: domain->period_ms);
		if (fds[0].revents)
			eventfd_read(domain->wake_fd, &count);
		has_expired = fds[1].revents && read(domain->hold_fd, &count, sizeof count) > 0;
		polls = atomic_load_explicit(&domain->polls, memory_order_relaxed);
		pthread_mutex_lock(&domain->lock);
		stays = stays && atomic_load_explicit(&domain->background, memory_order_relaxed);
		if (atomic_exchange_explicit(&domain->wanted, false, memory_order_relaxed) ||
		    (!serving && !fds[1].revents && polls == before)) {
			stays = true;
			if (!atomic_load_explicit(&domain->background, memory_order_relaxed))
				take_over(domain);
		}
		if (has_expired && atomic_load_explicit(&domain->holds_sends, memory_order_relaxed))
			flush_held(domain);
	}
	pthread_mutex_unlock(&domain->lock);
	return NULL;
}

int wfi_progress_start(struct wfi_domain *domain, const struct fi_domain_attr *attr, bool is_serialized)
{
	int error;

	domain->serialized = (is_serialized || attr->threading == FI_THREAD_DOMAIN) &&
			     syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0) == 0;
	domain->owner = UINT64_MAX;
	domain->period_ms = attr->data_progress == FI_PROGRESS_AUTO ? 1 : 10;
	pthread_mutex_init(&domain->lock, NULL);
	domain->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (domain->wake_fd < 0)
		return -errno;
	domain->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
	if (domain->epoll_fd < 0) {
		error = errno;
		goto close_wake;
	}
	domain->hold_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
	if (domain->hold_fd < 0) {
		error = errno;
		goto close_epoll;
	}
	error = wfi_error_of(weft_thread_start(run, domain, 0, &domain->thread));
	if (!error) {
		pthread_setname_np(domain->thread, "weft-progress");
		return 0;
	}
	close(domain->hold_fd);
close_epoll:
	close(domain->epoll_fd);
close_wake:
	close(domain->wake_fd);
	return -error;
}

void wfi_progress_stop(struct wfi_domain *domain)
{
	pthread_mutex_lock(&domain->lock);
	domain->stop = true;
	pthread_mutex_unlock(&domain->lock);
	hand_over(domain);
	pthread_join(domain->thread, NULL);
	pthread_mutex_destroy(&domain->lock);
	close(domain->hold_fd);
	close(domain->epoll_fd);
	close(domain->wake_fd);
}

/* ---- wait objects ---- */

static void set_armed(struct wfi_wait *wait, bool armed)
{
	wait->domain->armed_waits += (unsigned int)(armed - wait->armed);
	wait->armed = armed;
}

int wfi_wait_open(struct wfi_wait *wait, struct wfi_domain *domain, enum fi_wait_obj kind)
{
	*wait = (struct wfi_wait){.domain = domain, .kind = kind, .fd = -1};
	if (kind == FI_WAIT_FD || kind == FI_WAIT_UNSPEC) {
		wait->kind = FI_WAIT_FD;
		wait->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
		if (wait->fd < 0)
			return -errno;
	} else if (kind != FI_WAIT_NONE && kind != FI_WAIT_YIELD) {
		return -FI_ENOSYS;
	}
	wfi_domain_count(domain, 1);
	return 0;
}

int wfi_wait_close(struct wfi_wait *wait)
{
	if (wait->users)
		return -FI_EBUSY;
	if (wait->fd >= 0)
		close(wait->fd);
	wfi_enter(wait->domain);
	set_armed(wait, false);
	wait->domain->users--;
	wfi_leave(wait->domain);
	return 0;
}

int wfi_wait_control(struct wfi_wait *wait, int command, void *argument)
{
	if (command == FI_GETWAITOBJ)
		*(enum fi_wait_obj *)argument = wait->kind;
	else if (command != FI_GETWAIT)
		return -FI_ENOSYS;
	else if (wait->fd < 0)
		return -FI_ENODATA;
	else
		*(int *)argument = wait->fd;
	return 0;
}

int wfi_wait_try(struct wfi_wait *wait, bool (*is_ready)(void *), void *argument)
{
	eventfd_t count;
	bool ready;

	if (wait->fd < 0)
		return -FI_EINVAL;
	eventfd_read(wait->fd, &count);
	wfi_enter(wait->domain);
	wfi_progress(wait->domain);
	ready = is_ready(argument);
	set_armed(wait, !ready);
	wfi_leave(wait->domain);
	if (ready)
		return -FI_EAGAIN;
	hand_over(wait->domain);
	return 0;
}

void wfi_wait_notify(struct wfi_wait *wait)
{
	if (WEFT_UNLIKELY(wait->armed)) {
		set_armed(wait, false);
		eventfd_write(wait->fd, 1);
	}
	if (WEFT_UNLIKELY(wait->domain->sleepers))
		wfi_wake(wait->domain);
}
