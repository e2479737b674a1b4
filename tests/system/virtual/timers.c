/* SPDX-License-Identifier: Apache-2.0 */
/* The timers that programs create: POSIX timers that send a signal, alarms and timerfds. */
#include "preload.h"

#include <err.h>
#include <signal.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define FDS_MAX 65536

static struct timer *timer_of_fd[FDS_MAX], *alarm_timer;

static struct timer *new_timer(enum timer_kind kind, int target)
{
	uint32_t id;

	own_tid();
	id = FIRST_PROGRAM_TIMER + atomic_fetch_add_explicit(&shared->program_timers, 1, memory_order_relaxed);
	if (id >= TIMERS_MAX)
		errx(2, "virtual time: too many timers");
	shared->timers[id] = (struct timer){.due_ns = NEVER, .kind = kind, .pid = getpid(), .target = target};
	return &shared->timers[id];
}

/* A child does not inherit its parent's timer. */
static struct timer *own_timer(struct timer **timer, enum timer_kind kind, int target)
{
	if (!*timer || (*timer)->pid != getpid())
		*timer = new_timer(kind, target);
	return *timer;
}

EXPORT int timer_create(clockid_t clock_id, struct sigevent *evp, timer_t *timerid)
{
	(void)clock_id;
	if (evp && evp->sigev_notify != SIGEV_SIGNAL)
		errx(2, "virtual time: a timer can only signal its process");
	*timerid = new_timer(TIMER_SIGNAL, evp ? evp->sigev_signo : SIGALRM);
	return 0;
}

EXPORT int timer_settime(timer_t timerid, int flags, const struct itimerspec *value, struct itimerspec *ovalue)
{
	struct timer *timer = timerid;
	uint64_t due_ns = flags & TIMER_ABSTIME ? deadline_at(&value->it_value) : deadline_after(&value->it_value);
	uint64_t left_ns = timer->due_ns != NEVER && timer->due_ns > now_ns() ? timer->due_ns - now_ns() : 0;

	if (ovalue)
		*ovalue = (struct itimerspec){to_timespec(timer->period_ns), to_timespec(left_ns)};
	timer->period_ns = to_ns(&value->it_interval);
	set_timer((uint32_t)(timer - shared->timers), to_ns(&value->it_value) ? due_ns : NEVER);
	return 0;
}

EXPORT int timer_delete(timer_t timerid)
{
	return timer_settime(timerid, 0, &(struct itimerspec){0}, NULL);
}

EXPORT int setitimer(__itimer_which_t which, const struct itimerval *new, struct itimerval *old)
{
	struct itimerspec value, previous;

	if (which != ITIMER_REAL)
		return REAL(setitimer)(which, new, old);
	TIMEVAL_TO_TIMESPEC(&new->it_value, &value.it_value);
	TIMEVAL_TO_TIMESPEC(&new->it_interval, &value.it_interval);
	timer_settime(own_timer(&alarm_timer, TIMER_SIGNAL, SIGALRM), 0, &value, &previous);
	if (old) {
		TIMESPEC_TO_TIMEVAL(&old->it_value, &previous.it_value);
		TIMESPEC_TO_TIMEVAL(&old->it_interval, &previous.it_interval);
	}
	return 0;
}

EXPORT unsigned alarm(unsigned seconds)
{
	struct itimerval old;

	setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_sec = seconds}, &old);
	return (unsigned)old.it_value.tv_sec;
}

EXPORT int timerfd_create(clockid_t clock_id, int flags)
{
	int fd = REAL(timerfd_create)(clock_id, flags);

	if (fd >= 0) /* stops the timer of a closed descriptor with this number */
		timerfd_settime(fd, 0, &(struct itimerspec){0}, NULL);
	return fd;
}

/* The kernel's timer stays disarmed, and the timekeeper sets its count of expirations. */
EXPORT int timerfd_settime(int ufd, int flags, const struct itimerspec *utmr, struct itimerspec *otmr)
{
	if (REAL(timerfd_settime)(ufd, 0, &(struct itimerspec){0}, NULL) < 0)
		return -1;
	if (ufd >= FDS_MAX)
		errx(2, "virtual time: too many descriptors");
	return timer_settime(own_timer(&timer_of_fd[ufd], TIMER_FD, ufd), flags, utmr, otmr);
}
