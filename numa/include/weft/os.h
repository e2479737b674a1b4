/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Operating system helpers that weft's libraries and drivers share.
 */
#ifndef WEFT_OS_H
#define WEFT_OS_H

#include <weft/api.h>

#include <pthread.h>
#include <sys/types.h>

WEFT_BEGIN_DECLS

/* Flags of Linux that are newer than the oldest C library that is supported. */
#define WEFT_MFD_NOEXEC_SEAL 0x0008U
#define WEFT_MFD_HUGE_2MB (21U << 26)
#define WEFT_MADV_POPULATE_WRITE 23
#define WEFT_MADV_COLLAPSE 25

/*
 * Starts a thread with all signals blocked, since those are the application's. It gets stack_bytes of stack (0: the
 * default, at least 1 MiB) on top of what thread-local storage takes. Keeps argument for run. Gives *out, to be joined;
 * with NULL the thread is detached. Errors: -WEFT_ENOMEM (also at a limit on threads), -WEFT_EPERM. Thread: any.
 */
WEFT_API int weft_thread_start(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out);

/* Returns whether RLIMIT_FSIZE lets a file or memfd grow to len_bytes; if not, errno is EFBIG. Ask first, because
 * the kernel answers with SIGXFSZ. Thread: any. */
WEFT_API bool weft_file_size_allowed(uint64_t len_bytes);

/* Returns whether valgrind runs this process. It warns of each system call that it does not know, so optional ones
 * are left out. Thread: any. */
WEFT_API bool weft_under_valgrind(void);

/* The descriptor that a non-blocking call such as socket() returns, marked so that a forked child does not hold its file. */
#define WEFT_CLOSE_ON_FORK(call) (weft_close_on_fork_begin(), weft_close_on_fork_end(call))
/* Holds off fork() in all threads until weft_close_on_fork_end. Does not nest. Thread: any. */
WEFT_API void weft_close_on_fork_begin(void);
/* Marks fd unless it is negative, and returns it with errno unchanged. Borrows fd, which must not use O_ASYNC. Thread: the same. */
WEFT_API int weft_close_on_fork_end(int fd);
/* Like fork(2), errno included, but the child inherits marked descriptors too, and must close those it does not
 * need. Thread: any. */
WEFT_API pid_t weft_fork_inheriting(void);

struct weft_retained;

/*
 * Keeps a loan's data valid at its address after the node has closed, for languages that cannot revoke a pointer. A
 * peer's pages are replaced with a copy, so flush first and close the node next. The loan is from weft_loan_get, or a
 * kept message above 64 KiB. The caller owns the result. Errors: -WEFT_ENOMEM. Thread: the loan's owner.
 */
WEFT_API int weft_memory_retain(void *data, size_t len_bytes, struct weft_retained **out);
/* Releases retained memory, and takes the handle. The last release in a closed segment unmaps it. Thread: any, in
 * the same process. */
WEFT_API void weft_memory_release(struct weft_retained *retained);

WEFT_END_DECLS

#endif
