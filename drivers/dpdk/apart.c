/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Work in DPDK's thread of interrupts. Some drivers do half of their own there, and let nobody else start or end a device
 * meanwhile without harm.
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
	struct device_call *errand = user;

	errand->rc = errand->run(errand->device);
	sem_post(&errand->done);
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

int weft__dpdk_apart(struct dpdk_device *device, int (*work)(struct dpdk_device *device))
{
	struct device_call errand = {.run = work, .device = device};

	if (!device->apart)
		return run_here(device, work);
	sem_init(&errand.done, 0, 0);
	/* Where there are no alarms, that thread does nothing either. */
	if (rte_eal_alarm_set(1, run, &errand) < 0)
		run(&errand);
	while (sem_wait(&errand.done) < 0)
		;
	sem_destroy(&errand.done);
	return errand.rc;
}
