/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How every thread of weft is created. weft_thread_start adds the error message.
 */
#ifndef THREAD_PRIVATE_H
#define THREAD_PRIVATE_H

#include <pthread.h>
#include <stddef.h>

/* The stack size that leaves a thread usable_bytes (0: the default) beside the process's thread-local storage. */
size_t weft__thread_stack_bytes(size_t usable_bytes);
/* Starts a joinable thread with all signals blocked. Returns 0 or an errno value; leaves weft_last_error alone. */
int weft__thread_create(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out);

#endif
