/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the libraries of weft, and drivers, ask of the operating system in the same way.
 */
#ifndef WEFT_OS_H
#define WEFT_OS_H

#include <weft/api.h>

#include <pthread.h>

WEFT_BEGIN_DECLS

/* Flags of Linux that are newer than the oldest C library that is supported. */
#define WEFT_MFD_NOEXEC_SEAL 0x0008U
#define WEFT_MFD_HUGE_2MB (21U << 26)
#define WEFT_MADV_POPULATE_WRITE 23
#define WEFT_MADV_COLLAPSE 25

/*
 * Starts a thread with all signals blocked, since those are the application's. It gets stack_bytes of stack (0: the default, at
 * least 1 MiB) on top of what thread-local storage takes. Keeps argument for run. Gives *out, to be joined; with NULL the thread
 * is detached. -WEFT_ENOMEM (also at a limit on threads), -WEFT_EPERM. Thread: any.
 */
WEFT_API int weft_thread_start(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out);

/*
 * Whether RLIMIT_FSIZE lets a file or memfd grow to len_bytes; if not, errno is EFBIG. Ask first, because the kernel answers
 * with SIGXFSZ. Thread: any.
 */
WEFT_API bool weft_file_size_allowed(uint64_t len_bytes);

/* Whether valgrind runs this process. It warns of each system call that it does not know, so optional ones are left out. Thread: any. */
WEFT_API bool weft_under_valgrind(void);

WEFT_END_DECLS

#endif
