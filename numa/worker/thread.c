/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Threads that take no signals.
 */
#include <weft/errors.h>
#include <weft/os.h>

#include <signal.h>
#include <string.h>

int weft_thread_start(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out)
{
	pthread_attr_t attributes;
	sigset_t all, before;
	pthread_t detached;
	int error;

	pthread_attr_init(&attributes);
	if (stack_bytes)
		pthread_attr_setstacksize(&attributes, stack_bytes);
	if (!out)
		pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	error = pthread_create(out ? out : &detached, &attributes, run, argument);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	pthread_attr_destroy(&attributes);
	if (error)
		return weft_set_error(weft_error_from_errno(error), "no thread could be started: %s", strerror(error));
	return 0;
}
