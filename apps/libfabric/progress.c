/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Polling a domain's endpoints, blocking calls and wait objects. weft_internal/progress.h decides which thread polls.
 */
#include "provider.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>

#define MS UINT64_C(1000000)

static struct wfi_ep *ep_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct wfi_ep, in_domain);
}

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static struct wfi_domain *domain_of(struct weft__progress *progress)
{
	return WEFT_CONTAINER_OF(progress, struct wfi_domain, progress);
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
		busy |= wmpi_contention_wait(&ep->contention, ep->worker, busy);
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
	return busy;
}

/* ---- the application's side ---- */

void wfi_enter(struct wfi_domain *domain)
{
	weft__progress_enter(&domain->progress);
}

void wfi_leave(struct wfi_domain *domain)
{
	bool has_sleepers = domain->sleepers;

	weft__progress_leave(&domain->progress);
	if (WEFT_UNLIKELY(has_sleepers))
		weft__progress_hand_over(&domain->progress);
}

void wfi_progress_inline(struct wfi_domain *domain)
{
	weft__progress_count_poll(&domain->progress);
	poll_endpoints(domain, true);
}

WFI_RARE void wfi_progress(struct wfi_domain *domain)
{
	wfi_progress_inline(domain);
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
		if (at_ns - start_ns < WEFT__PROGRESS_SPIN_NS &&
		    !atomic_load_explicit(&domain->progress.contenders, memory_order_relaxed))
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

/* ---- for the progress thread ---- */

static void take_workers(struct weft__progress *progress)
{
	WEFT_LIST_FOR_EACH(link, &domain_of(progress)->endpoints)
		weft_worker_take(ep_at(link)->worker);
}

static bool poll_in_background(struct weft__progress *progress)
{
	return poll_endpoints(domain_of(progress), false);
}

/* How soon the backlog needs another poll. The end of a handshake wakes the worker, so those that wait for one need few. */
static uint64_t backlog_period_ns(struct wfi_ep *ep)
{
	WEFT_LIST_FOR_EACH(link, &ep->backlog)
		if (WEFT_CONTAINER_OF(link, struct wfi_peer, in_backlog)->connected)
			return MS;
	return weft_list_empty(&ep->backlog) ? 1000 * MS : 250 * MS;
}

static bool arm(struct weft__progress *progress, uint64_t at_ns, uint64_t *next_ns)
{
	WEFT_LIST_FOR_EACH(link, &domain_of(progress)->endpoints) {
		struct wfi_ep *ep = ep_at(link);

		if (!weft_worker_arm(ep->worker))
			return false;
		*next_ns = MIN(*next_ns, weft_worker_next_ns(ep->worker));
		*next_ns = MIN(*next_ns, at_ns + backlog_period_ns(ep));
	}
	return true;
}

static void disarm(struct weft__progress *progress)
{
	WEFT_LIST_FOR_EACH(link, &domain_of(progress)->endpoints)
		weft_worker_disarm(ep_at(link)->worker);
}

int wfi_progress_start(struct wfi_domain *domain, const struct fi_domain_attr *attr, bool is_serialized)
{
	static const struct weft__progress_ops ops = {take_workers, poll_in_background, arm, disarm};
	int rc = weft__progress_start(&domain->progress, &ops, is_serialized || attr->threading == FI_THREAD_DOMAIN,
				      attr->data_progress == FI_PROGRESS_AUTO ? 1 : 10);

	return -wfi_error_of(rc);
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
	weft__progress_hand_over(&wait->domain->progress);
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
