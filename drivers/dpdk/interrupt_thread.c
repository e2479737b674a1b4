/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Control operations in DPDK's interrupt thread. Some PMDs do part of their own work there, and break if another thread starts
 * or stops the device meanwhile.
 */
#include "dpdk/dpdk.h"

#include <rte_alarm.h>
#include <semaphore.h>
#include <signal.h>

struct device_call {
	int (*run)(struct dpdk_device *device);
	struct dpdk_device *device;
	int rc;
	sem_t done;
};

static void run(void *user)
{
	struct device_call *call = user;

	call->rc = call->run(call->device);
	sem_post(&call->done);
}

/* virtio-user writes to a socket whose other end may have gone, without MSG_NOSIGNAL. That must not end the application. */
static int run_here(struct dpdk_device *device, int (*work)(struct dpdk_device *device))
{
	sigset_t pipe_only, before;
	int rc;

	sigemptyset(&pipe_only);
	sigaddset(&pipe_only, SIGPIPE);
	pthread_sigmask(SIG_BLOCK, &pipe_only, &before);
	rc = work(device);
	if (!sigismember(&before, SIGPIPE))
		(void)sigtimedwait(&pipe_only, NULL, &(struct timespec){0});
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return rc;
}

int weft__dpdk_run_control(struct dpdk_device *device, int (*work)(struct dpdk_device *device))
{
	struct device_call call = {.run = work, .device = device};

	if (!device->uses_interrupt_thread)
		return run_here(device, work);
	sem_init(&call.done, 0, 0);
	/* Where there are no alarms, that thread does nothing either. */
	if (rte_eal_alarm_set(1, run, &call) < 0)
		run(&call);
	while (sem_wait(&call.done) < 0)
		;
	sem_destroy(&call.done);
	return call.rc;
}
