/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Close-on-fork, which Linux lacks. The mark is the open file's F_SETSIG value, which has no effect without O_ASYNC. The kernel
 * keeps it, so a plain close needs no bookkeeping, and a reused descriptor number is never mistaken for weft's.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>
#include <weft/os.h>

#define MARK 32            /* a signal that the C library reserves, so no program asks for it */
#define CHILD_WAIT_MS 3000 /* a debugger may keep the child stopped */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int highest_fd = -1; /* ever marked; under the lock */
static int done[2];         /* a pipe that the child closes last; under the lock */
static _Thread_local bool child_inherits;
static _Thread_local int cancel_state;

/* open, accept4 and close are cancellation points, and a thread that is canceled under the lock would never release it. */
void weft_close_on_fork_begin(void)
{
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
	pthread_mutex_lock(&lock);
}

int weft_close_on_fork_end(int fd)
{
	int saved = errno;

	if (fd >= 0 && fcntl(fd, F_SETSIG, MARK) == 0 && fd > highest_fd)
		highest_fd = fd;
	pthread_mutex_unlock(&lock);
	pthread_setcancelstate(cancel_state, NULL);
	errno = saved;
	return fd;
}

static void before_fork(void)
{
	weft_close_on_fork_begin();
	if (highest_fd < 0 || child_inherits || pipe2(done, O_CLOEXEC) < 0)
		done[0] = done[1] = -1;
}

/* Waits for the child, so that a name is free even if it is closed right after the fork. */
static void in_parent(void)
{
	struct pollfd end = {.fd = done[0], .events = POLLIN};
	int saved = errno;

	if (end.fd >= 0)
		close(done[1]);
	pthread_mutex_unlock(&lock);
	if (end.fd >= 0) {
		for (int ms = 0; ms < CHILD_WAIT_MS && poll(&end, 1, 1) <= 0; ms++)
			continue;
		close(end.fd);
	}
	pthread_setcancelstate(cancel_state, NULL);
	errno = saved;
}

/* The pipe takes each descriptor's place, so that an inherited handle cannot reach a file that the child opens later. */
static void in_child(void)
{
	for (int fd = 0; !child_inherits && fd <= highest_fd; fd++)
		if (fcntl(fd, F_GETSIG) == MARK && (done[0] < 0 || dup3(done[0], fd, O_CLOEXEC) < 0))
			close(fd);
	if (done[0] >= 0) {
		close(done[0]);
		close(done[1]);
	}
	highest_fd = -1;
	pthread_mutex_unlock(&lock);
	pthread_setcancelstate(cancel_state, NULL);
}

/* The handler that is registered first locks last, so descriptors may be opened under any other lock. */
__attribute__((constructor(101))) static void watch_forks(void)
{
	pthread_atfork(before_fork, in_parent, in_child);
}

pid_t weft_fork_inheriting(void)
{
	pid_t pid;

	child_inherits = true;
	pid = fork();
	child_inherits = false;
	return pid;
}
