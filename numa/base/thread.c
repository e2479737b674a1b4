/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Threads that take no signals and whose stacks fit the process. glibc takes the static thread-local storage of all loaded
 * objects out of a thread's stack: pthread_create fails if it does not fit, and the thread overflows if it barely does.
 */
#include "thread_private.h"

#include <link.h>
#include <signal.h>

#define DEFAULT_MIN_BYTES ((size_t)1 << 20) /* however low RLIMIT_STACK is */

static size_t tls_bytes;

static int add_tls(struct dl_phdr_info *object, size_t size, void *user)
{
	(void)size;
	(void)user;
	for (unsigned int i = 0; i < object->dlpi_phnum; i++)
		if (object->dlpi_phdr[i].p_type == PT_TLS)
			tls_bytes += object->dlpi_phdr[i].p_memsz + 2 * object->dlpi_phdr[i].p_align;
	return 0;
}

/* Once is enough: objects that are loaded later get their storage from the heap. */
static void measure_tls(void)
{
	dl_iterate_phdr(add_tls, NULL);
}

size_t weft__thread_stack_bytes(size_t usable_bytes)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	pthread_attr_t defaults;

	pthread_once(&once, measure_tls);
	if (!usable_bytes) {
		pthread_attr_init(&defaults);
		pthread_attr_getstacksize(&defaults, &usable_bytes);
		pthread_attr_destroy(&defaults);
		if (usable_bytes < DEFAULT_MIN_BYTES)
			usable_bytes = DEFAULT_MIN_BYTES;
	}
	return usable_bytes + tls_bytes;
}

int weft__thread_create(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out)
{
	pthread_attr_t attributes;
	sigset_t all, before;
	int error;

	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, stack_bytes); /* less than the minimum leaves the default */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	error = pthread_create(out, &attributes, run, argument);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	pthread_attr_destroy(&attributes);
	return error;
}
