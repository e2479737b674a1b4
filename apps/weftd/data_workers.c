/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starting and stopping the data workers. On a shared network each runs on the thread of one of its queues, and otherwise on a
 * thread of its own.
 */
#include "data_workers.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/os.h>
#include <weft_internal/stripe_workers.h>

#define LINK_IDLE_NS UINT64_C(60000000000)

struct data_worker {
	struct data_workers *all;
	unsigned int index;
	struct weft_worker *worker;
	struct weft_worker *within; /* the worker of its queue, or NULL */
	pthread_t thread;
	sem_t started;
	int error;
	char message[512];
};

struct data_workers {
	const struct setup *setup;
	const struct cores *cores;
	struct weft_node *node;
	unsigned int count;
	struct data_worker at[DATA_WORKERS_MAX];
};

/* Bulk data prefers RDMA, and otherwise the worker's own network. Other hosts list their addresses in the same order. */
static unsigned int first_address(const struct data_worker *data)
{
	const struct data_workers *all = data->all;
	unsigned int rdma[WEFT_PEER_ADDRESSES_MAX], rdma_count = 0, own = 0;
	struct weft_switch_stats share = {.address = ":"};
	char address[ITEM_BYTES];

	if (data->within)
		weft_switch_describe(weft_node_switch(all->cores->shares[data->index % all->setup->share_count]),
				     &share);
	for (unsigned int i = 0;
	     i < WEFT_PEER_ADDRESSES_MAX && weft_node_address(all->node, i, address, sizeof address) == 0; i++)
		if (strncmp(address, "verbs:", strlen("verbs:")) == 0)
			rdma[rdma_count++] = i;
		else if (strcmp(strchr(address, ':'), strchr(share.address, ':')) == 0)
			own = i;
	return rdma_count ? rdma[data->index % rdma_count] : own;
}

/* On the worker's thread, so that its memory is on that thread's NUMA node. */
static int attach(void *argument)
{
	struct data_worker *data = argument;
	const struct weft_plan_entry *place = cores_worker(data->all->cores, data->index);
	const struct weft_attach_opts opts = {.size = sizeof opts,
					      .idle = place ? cores_idle(data->all->cores, data->all->setup,
									 data->index)
							    : WEFT_IDLE_LINGER,
					      .link_idle_ns = LINK_IDLE_NS,
					      .initial_memory_bytes = 1 << 20,
					      .within = data->within,
					      .first_address = first_address(data)};
	char name[16];

	snprintf(name, sizeof name, "data%u", data->index);
	return weft_attach_with(data->all->node, name, &opts, &data->worker);
}

static void *run(void *argument)
{
	struct data_worker *data = argument;
	const struct data_workers *all = data->all;
	int rc = cores_bind(all->cores, all->setup, cores_worker(all->cores, data->index)) ?: attach(data);

	data->error = rc;
	snprintf(data->message, sizeof data->message, "%s", weft_last_error());
	sem_post(&data->started);
	if (rc == 0)
		weft_worker_run(data->worker);
	return NULL;
}

static int start(struct data_worker *data)
{
	int rc;

	if (data->within)
		return weft_work_call(data->within, attach, data);
	sem_init(&data->started, 0, 0);
	rc = weft_thread_start(run, data, 0, &data->thread);
	while (rc == 0 && sem_wait(&data->started) < 0)
		continue; /* a signal */
	sem_destroy(&data->started);
	if (rc < 0 || data->error == 0)
		return rc;
	pthread_join(data->thread, NULL);
	return weft_set_error(data->error, "data worker %u cannot start: %s", data->index, data->message);
}

static int detach(void *argument)
{
	struct data_worker *data = argument;

	weft_detach(data->all->node, &data->worker);
	return 0;
}

static void stop(struct data_worker *data)
{
	if (data->within) {
		weft_work_call(data->within, detach, data);
		return;
	}
	weft_worker_stop(data->worker);
	pthread_join(data->thread, NULL);
	detach(data);
}

/* Workers may be pinned to isolated CPUs, which are outside the affinity mask. */
static unsigned int count_cpus(const struct cores *cores)
{
	struct weft_cpuset cpus = cores->allowed;

	for (unsigned int i = 0; cores->is_pinned && i < cores->placed_count; i++)
		weft_cpuset_add(&cpus, cores_worker(cores, i)->cpu);
	return weft_cpuset_count(&cpus);
}

int data_workers_open(const struct setup *setup, const struct cores *cores, struct weft_node *node,
		      struct weft_worker **workers, struct data_workers **out)
{
	struct data_workers *all = malloc(sizeof *all);

	if (!all)
		return weft_set_error(WEFT_ENOMEM, "no memory for the data workers");
	*all = (struct data_workers){.setup = setup, .cores = cores, .node = node};
	for (; all->count < cores->worker_count; all->count++) {
		struct data_worker *data = &all->at[all->count];
		int rc;

		*data = (struct data_worker){.all = all, .index = all->count};
		if (setup->share_count)
			data->within = weft_node_worker(cores->shares[data->index % setup->share_count],
							data->index / setup->share_count);
		rc = start(data);
		if (rc < 0) {
			data_workers_close(&all);
			return rc;
		}
		workers[all->count] = data->worker;
	}
	weft__node_stripe_over(node, workers, all->count, count_cpus(cores));
	*out = all;
	return 0;
}

void data_workers_close(struct data_workers **all)
{
	if (*all)
		weft__node_unstripe((*all)->node);
	while (*all && (*all)->count)
		stop(&(*all)->at[--(*all)->count]);
	free(*all);
	*all = NULL;
}
