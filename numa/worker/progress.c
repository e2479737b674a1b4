/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The progress thread. Without it, a program that computes would neither send what is queued nor answer a read.
 *
 * A lock would wait for the previous message's stores to reach the other core. So an application that serializes its calls only
 * raises a flag, and the progress thread pays for the exclusion with a membarrier when it takes over.
 */
#include <errno.h>
#include <linux/membarrier.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/os.h>
#include <weft_internal/progress.h>

#define MS UINT64_C(1000000)
#define HOLD_NS 200000  /* after which the progress thread flushes a burst */
#define RENEW_NS 100000 /* after which a sender that is still at it postpones that, which saves a wake-up */
#define SHORT_PERIOD_MS 1
#define SHORT_PERIODS 16u

_Thread_local uint64_t weft__progress_thread_number;

static uint64_t read_clock(void)
{
	return weft_clock_now(weft_clock_real());
}

__attribute__((noinline)) void weft__progress_change_owner(struct weft__progress *progress)
{
	static _Atomic uint64_t last_number;

	if (!weft__progress_thread_number)
		weft__progress_thread_number = atomic_fetch_add_explicit(&last_number, 1, memory_order_relaxed) + 1;
	progress->owner = weft__progress_thread_number;
	progress->ops->take(progress);
}

static void take_workers(struct weft__progress *progress)
{
	if (progress->owner != weft__progress_thread_number)
		weft__progress_change_owner(progress);
	if (progress->armed)
		progress->ops->disarm(progress);
	progress->armed = false;
}

static __attribute__((noinline)) void set_hold_timer(struct weft__progress *progress)
{
	timerfd_settime(progress->hold_fd, 0, &(struct itimerspec){.it_value.tv_nsec = HOLD_NS}, NULL);
}

/* ---- the application's side ---- */

static void lock(struct weft__progress *progress)
{
	if (pthread_mutex_trylock(&progress->lock) != 0) {
		atomic_fetch_add_explicit(&progress->contenders, 1, memory_order_relaxed);
		pthread_mutex_lock(&progress->lock);
		atomic_fetch_sub_explicit(&progress->contenders, 1, memory_order_relaxed);
	}
	atomic_store_explicit(&progress->background, false, memory_order_relaxed);
	if (progress->armed) /* the progress thread sleeps on the workers, and has to go back to watching the application */
		eventfd_write(progress->wake_fd, 1);
	take_workers(progress);
}

__attribute__((noinline)) void weft__progress_enter_locked(struct weft__progress *progress)
{
	lock(progress);
	if (progress->serialized) {
		atomic_store_explicit(&progress->in_call, true, memory_order_relaxed);
		pthread_mutex_unlock(&progress->lock);
	}
}

void weft__progress_enter_concurrently(struct weft__progress *progress)
{
	lock(progress);
	progress->serialized = false;
}

__attribute__((noinline)) void weft__progress_hand_over(struct weft__progress *progress)
{
	atomic_store_explicit(&progress->wanted, true, memory_order_relaxed);
	eventfd_write(progress->wake_fd, 1);
}

void weft__progress_watch(struct weft__progress *progress)
{
	if (atomic_load_explicit(&progress->short_periods, memory_order_relaxed) < SHORT_PERIODS &&
	    !atomic_exchange_explicit(&progress->short_periods, SHORT_PERIODS, memory_order_relaxed))
		eventfd_write(progress->wake_fd, 1);
}

/* A poll leaves the timer running, because stopping and starting it would take two system calls for each burst. */
bool weft__progress_flush_soon(struct weft__progress *progress, uint64_t now_ns, bool may_flush)
{
	bool was_holding = atomic_load_explicit(&progress->holds_sends, memory_order_relaxed);

	atomic_store_explicit(&progress->holds_sends, true, memory_order_relaxed);
	if (!was_holding)
		progress->burst_ns = now_ns;
	if (was_holding ? !may_flush || now_ns - progress->burst_ns < RENEW_NS : now_ns - progress->held_ns < RENEW_NS)
		return false;
	progress->held_ns = progress->burst_ns = now_ns;
	set_hold_timer(progress);
	return was_holding;
}

/* ---- the progress thread, which holds the lock except while it sleeps ---- */

static bool is_background(const struct weft__progress *progress)
{
	return atomic_load_explicit(&progress->background, memory_order_relaxed);
}

static bool has_contenders(const struct weft__progress *progress)
{
	return atomic_load_explicit(&progress->contenders, memory_order_relaxed);
}

static void take_over(struct weft__progress *progress)
{
	if (is_background(progress))
		return;
	atomic_store_explicit(&progress->background, true, memory_order_relaxed);
	if (!progress->serialized)
		return;
	/* After the barrier a call either shows in in_call, or sees `background` and takes the lock. Pairs with weft__progress_leave. */
	if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0) < 0 ||
	    atomic_load_explicit(&progress->in_call, memory_order_acquire))
		atomic_store_explicit(&progress->background, false, memory_order_relaxed);
}

/* Polls the workers, and returns for how many milliseconds they can do without. */
static int serve(struct weft__progress *progress)
{
	uint64_t start_ns = read_clock(), next_ns = start_ns + 1000 * MS, now_ns;

	take_workers(progress);
	atomic_store_explicit(&progress->holds_sends, false, memory_order_relaxed);
	/* Arming interrupts the other processes of the host, so it is not worth it in the middle of a transfer. */
	do {
		if (progress->ops->poll(progress)) {
			progress->was_busy = true;
			return 0;
		}
		if (has_contenders(progress))
			return 0;
	} while (progress->was_busy && read_clock() - start_ns <= WEFT__PROGRESS_SPIN_NS);
	progress->was_busy = false;
	if (progress->is_paused)
		return progress->period_ms;
	progress->armed = true;
	if (!progress->ops->arm(progress, start_ns, &next_ns))
		return 0;
	now_ns = read_clock();
	return next_ns > now_ns ? (int)((next_ns - now_ns + MS - 1) / MS) : 0;
}

/* The application has not polled since it began a burst. */
static void flush_held(struct weft__progress *progress)
{
	take_over(progress);
	if (!is_background(progress)) {
		set_hold_timer(progress);
		return;
	}
	take_workers(progress);
	atomic_store_explicit(&progress->holds_sends, false, memory_order_relaxed);
	progress->ops->poll(progress);
}

/* For how many milliseconds the application may go without a poll. Only this thread lowers short_periods. */
static int next_period_ms(struct weft__progress *progress)
{
	if (!atomic_load_explicit(&progress->short_periods, memory_order_relaxed))
		return progress->period_ms;
	atomic_fetch_sub_explicit(&progress->short_periods, 1, memory_order_relaxed);
	return SHORT_PERIOD_MS;
}

static void *run(void *argument)
{
	struct weft__progress *progress = argument;
	bool stays = false; /* it has not taken over just to flush, which is not worth spinning and arming for */
	uint64_t polls = 0;

	/* This takes some milliseconds, which the application need not wait for. */
	if (!progress->worker)
		syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0);
	pthread_mutex_lock(&progress->lock);
	while (!progress->stop) {
		bool serving = stays && is_background(progress);
		struct pollfd fds[] = {{progress->wake_fd, POLLIN, 0},
				       {progress->hold_fd, POLLIN, 0},
				       {progress->epoll_fd, POLLIN, 0}};
		int timeout_ms = serving ? serve(progress) : next_period_ms(progress);
		bool watches_workers = serving && timeout_ms && progress->armed, has_expired;
		uint64_t before = polls;
		eventfd_t count;

		if (!timeout_ms && !has_contenders(progress))
			continue;
		pthread_mutex_unlock(&progress->lock);
		/* A call that waits for the lock gets it now. */
		poll(fds, watches_workers ? 3 : 2, timeout_ms ?: next_period_ms(progress));
		if (fds[0].revents)
			eventfd_read(progress->wake_fd, &count);
		has_expired = fds[1].revents && read(progress->hold_fd, &count, sizeof count) > 0;
		polls = weft__progress_polls(progress);
		pthread_mutex_lock(&progress->lock);
		stays = stays && is_background(progress);
		if (atomic_exchange_explicit(&progress->wanted, false, memory_order_relaxed) ||
		    (!serving && !fds[1].revents && polls == before)) {
			stays = true;
			take_over(progress);
		}
		if (has_expired && atomic_load_explicit(&progress->holds_sends, memory_order_relaxed))
			flush_held(progress);
	}
	pthread_mutex_unlock(&progress->lock);
	return NULL;
}

static void close_descriptors(struct weft__progress *progress)
{
	const int fds[] = {progress->hold_fd, progress->epoll_fd, progress->wake_fd};

	for (size_t i = 0; i < sizeof fds / sizeof *fds; i++)
		if (fds[i] >= 0)
			close(fds[i]);
}

int weft__progress_start(struct weft__progress *progress, const struct weft__progress_ops *ops, bool is_serialized,
			 int period_ms)
{
	long barriers = syscall(SYS_membarrier, MEMBARRIER_CMD_QUERY, 0, 0);
	pthread_mutexattr_t attributes;
	int rc;

	progress->serialized = is_serialized && barriers > 0 && barriers & MEMBARRIER_CMD_PRIVATE_EXPEDITED;
	progress->ops = ops;
	progress->owner = UINT64_MAX;
	progress->period_ms = period_ms;
	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_settype(&attributes, progress->worker ? PTHREAD_MUTEX_RECURSIVE : PTHREAD_MUTEX_DEFAULT);
	pthread_mutex_init(&progress->lock, &attributes);
	pthread_mutexattr_destroy(&attributes);
	progress->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	progress->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
	progress->hold_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
	if (progress->wake_fd < 0 || progress->epoll_fd < 0 || progress->hold_fd < 0 ||
	    (progress->worker && epoll_ctl(progress->epoll_fd, EPOLL_CTL_ADD, weft_worker_fd(progress->worker),
					   &(struct epoll_event){.events = EPOLLIN}) < 0))
		rc = weft_set_error(weft_error_from_errno(errno), "cannot start the progress thread: %m");
	else
		rc = weft_thread_start(run, progress, 0, &progress->thread);
	if (rc < 0)
		close_descriptors(progress);
	else
		pthread_setname_np(progress->thread, "weft-progress");
	return rc;
}

/* ---- one worker ---- */

static void take_worker(struct weft__progress *progress)
{
	if (!progress->is_paused)
		weft_worker_take(progress->worker);
}

static bool poll_worker(struct weft__progress *progress)
{
	return !progress->is_paused && weft_worker_poll(progress->worker) > 0;
}

static bool arm_worker(struct weft__progress *progress, uint64_t now_ns, uint64_t *next_ns)
{
	(void)now_ns;
	if (!weft_worker_arm(progress->worker))
		return false;
	*next_ns = MIN(*next_ns, weft_worker_next_ns(progress->worker));
	return true;
}

static void disarm_worker(struct weft__progress *progress)
{
	weft_worker_disarm(progress->worker);
}

int weft__progress_start_worker(struct weft__progress *progress, struct weft_worker *worker, int period_ms)
{
	static const struct weft__progress_ops ops = {take_worker, poll_worker, arm_worker, disarm_worker};

	progress->worker = worker;
	return weft__progress_start(progress, &ops, false, period_ms);
}

void weft__progress_stop(struct weft__progress *progress)
{
	atomic_fetch_add_explicit(&progress->contenders, 1, memory_order_relaxed);
	pthread_mutex_lock(&progress->lock);
	progress->stop = true;
	pthread_mutex_unlock(&progress->lock);
	weft__progress_hand_over(progress);
	pthread_join(progress->thread, NULL);
	take_workers(progress);
	pthread_mutex_destroy(&progress->lock);
	close_descriptors(progress);
}
