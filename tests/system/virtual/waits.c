/* SPDX-License-Identifier: Apache-2.0 */
/* Calls with a timeout. They wait in the kernel without one, and the timekeeper interrupts them. */
#include "preload.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <sys/syscall.h>
#include <unistd.h>

#define WAKE_UP_NS 20000 /* also stands for the network's delay */
#define SYNC_NS 500000
#define FAR_FUTURE_S 4000000000

/* Returns the timeout for the kernel, which is either zero or out of reach. */
static const struct timespec *begin_wait(uint64_t due_ns)
{
	int tid = own_tid();
	struct thread *thread = &shared->threads[tid];

	thread->is_waiting = due_ns > now_ns();
	thread->abstime.tv_sec = thread->is_waiting ? FAR_FUTURE_S : 0;
	set_timer(TIMEOUT_TIMER(tid), thread->is_waiting ? due_ns : NEVER);
	return &thread->abstime;
}

/* Returns whether the call must be repeated with a timeout of zero, to get the result of one that has timed out. */
static bool end_wait(int rc, bool may_block)
{
	struct thread *thread = &shared->threads[own_tid()];

	thread->is_waiting = false;
	set_timer(TIMEOUT_TIMER(own_tid()), NEVER);
	if (!may_block) {
		count_poll();
		return false;
	}
	reset_polls();
	if (!thread->abstime.tv_sec)
		return rc < 0 && errno == EINTR;
	if (rc >= 0)
		delay(WAKE_UP_NS);
	return false;
}

/* `call` takes its timeout from `limit`, or from `may_block`. */
#define WAIT(deadline, call)                                                    \
	({                                                                      \
		uint64_t wait_due_ns = deadline;                                \
		bool may_block;                                                 \
		int wait_rc;                                                    \
		do {                                                            \
			const struct timespec *limit = begin_wait(wait_due_ns); \
			may_block = limit->tv_sec != 0;                         \
			wait_rc = call;                                         \
		} while (end_wait(wait_rc, may_block));                         \
		wait_rc;                                                        \
	})

static uint64_t deadline_after_ms(int ms)
{
	return ms < 0 ? NEVER : now_ns() + (uint64_t)ms * 1000000;
}

static int poll_until(struct pollfd *fds, nfds_t count, uint64_t due_ns, const sigset_t *mask)
{
	return WAIT(due_ns, REAL(ppoll)(fds, count, may_block ? NULL : limit, mask));
}

static int epoll_until(int fd, struct epoll_event *events, int count, uint64_t due_ns, const sigset_t *mask)
{
	return WAIT(due_ns, REAL(epoll_pwait)(fd, events, count, may_block ? -1 : 0, mask));
}

EXPORT int poll(struct pollfd *fds, nfds_t nfds, int timeout)
{
	return poll_until(fds, nfds, deadline_after_ms(timeout), NULL);
}

/* What programs built with _FORTIFY_SOURCE call instead. */
EXPORT int checked_poll(struct pollfd *fds, nfds_t nfds, int timeout) __asm__("__poll_chk");
int checked_poll(struct pollfd *fds, nfds_t nfds, int timeout)
{
	return poll(fds, nfds, timeout);
}

EXPORT int ppoll(struct pollfd *fds, nfds_t nfds, const struct timespec *timeout, const sigset_t *ss)
{
	return poll_until(fds, nfds, deadline_after(timeout), ss);
}

EXPORT int epoll_pwait(int epfd, struct epoll_event *events, int maxevents, int timeout, const sigset_t *ss)
{
	return epoll_until(epfd, events, maxevents, deadline_after_ms(timeout), ss);
}

EXPORT int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
	return epoll_pwait(epfd, events, maxevents, timeout, NULL);
}

EXPORT int pselect(int nfds, fd_set *readfds, fd_set *writefds, fd_set *exceptfds, const struct timespec *timeout,
		   const sigset_t *sigmask)
{
	return WAIT(deadline_after(timeout),
		    REAL(pselect)(nfds, readfds, writefds, exceptfds, may_block ? NULL : limit, sigmask));
}

EXPORT int select(int nfds, fd_set *readfds, fd_set *writefds, fd_set *exceptfds, struct timeval *timeout)
{
	struct timespec span = {timeout ? timeout->tv_sec : 0, timeout ? timeout->tv_usec * 1000 : 0};

	return pselect(nfds, readfds, writefds, exceptfds, timeout ? &span : NULL, NULL);
}

EXPORT int clock_nanosleep(clockid_t clock_id, int flags, const struct timespec *req, struct timespec *rem)
{
	uint64_t due_ns = flags & TIMER_ABSTIME ? deadline_at(req) : deadline_after(req);

	(void)clock_id;
	if (poll_until(NULL, 0, due_ns, NULL) == 0)
		return 0;
	if (rem && !(flags & TIMER_ABSTIME))
		*rem = to_timespec(due_ns > now_ns() ? due_ns - now_ns() : 0);
	return EINTR;
}

EXPORT int nanosleep(const struct timespec *requested_time, struct timespec *remaining)
{
	return clock_nanosleep(CLOCK_MONOTONIC, 0, requested_time, remaining) ? -1 : 0;
}

EXPORT int usleep(useconds_t useconds)
{
	return poll_until(NULL, 0, now_ns() + useconds * UINT64_C(1000), NULL);
}

EXPORT unsigned sleep(unsigned seconds)
{
	struct timespec span = {seconds, 0};

	return nanosleep(&span, &span) ? (unsigned)span.tv_sec : 0;
}

EXPORT int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock_id,
				  const struct timespec *abstime)
{
	return WAIT(deadline_at(abstime), REAL(pthread_cond_clockwait)(cond, mutex, clock_id, limit));
}

EXPORT int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *abstime)
{
	return pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, abstime);
}

/* It has no timeout, but the threads of a pool must wait for their host's CPU too. */
EXPORT int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex)
{
	return WAIT(NEVER, REAL(pthread_cond_wait)(cond, mutex));
}

EXPORT int pthread_mutex_timedlock(pthread_mutex_t *mutex, const struct timespec *abstime)
{
	return WAIT(deadline_at(abstime), REAL(pthread_mutex_timedlock)(mutex, limit));
}

EXPORT int pthread_timedjoin_np(pthread_t th, void **thread_return, const struct timespec *abstime)
{
	return WAIT(deadline_at(abstime), REAL(pthread_timedjoin_np)(th, thread_return, limit));
}

EXPORT int sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *abstime)
{
	return WAIT(deadline_at(abstime), REAL(sem_clockwait)(sem, clock, limit));
}

EXPORT int sem_timedwait(sem_t *sem, const struct timespec *abstime)
{
	return sem_clockwait(sem, CLOCK_MONOTONIC, abstime);
}

EXPORT int sigtimedwait(const sigset_t *set, siginfo_t *info, const struct timespec *timeout)
{
	return WAIT(deadline_after(timeout), REAL(sigtimedwait)(set, info, limit));
}

EXPORT int fsync(int fd)
{
	delay(SYNC_NS);
	return REAL(fsync)(fd);
}

EXPORT int fdatasync(int fildes)
{
	return fsync(fildes);
}

/* TCP's timers keep real time, so nothing may wait for a delayed acknowledgement. */
EXPORT int socket(int domain, int type, int protocol)
{
	int fd = REAL(socket)(domain, type, protocol);

	if (fd >= 0 && domain != AF_UNIX && (type & ~(SOCK_CLOEXEC | SOCK_NONBLOCK)) == SOCK_STREAM)
		setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	return fd;
}

EXPORT long syscall(long sysno, ...)
{
	void *args[6];
	va_list list;

	va_start(list, sysno);
	for (int i = 0; i < 6; i++)
		args[i] = va_arg(list, void *);
	va_end(list);
	if (sysno == SYS_epoll_pwait2)
		return epoll_until((int)(long)args[0], args[1], (int)(long)args[2], deadline_after(args[3]), args[4]);
	if (sysno == SYS_membarrier && (int)(long)args[0]) /* one CPU needs none, and registering takes real time */
		return 0;
	return REAL(syscall)(sysno, args[0], args[1], args[2], args[3], args[4], args[5]);
}
