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
 * Starts a thread with all signals blocked, since those are the application's. stack_bytes 0: the default. Keeps argument for
 * run. Gives *out, to be joined; with NULL the thread is detached. -WEFT_EAGAIN, -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_thread_start(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out);

WEFT_END_DECLS

#endif
