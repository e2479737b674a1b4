/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data workers: attached workers of the member's node, named data0, data1 and so on, on which services move bulk data.
 * Thread: the runner.
 */
#ifndef WEFTD_DATA_WORKERS_H
#define WEFTD_DATA_WORKERS_H

#include "cores.h"

struct data_workers;

/* Starts cores->worker_count workers, and writes them to `workers`. Keeps its arguments. */
int data_workers_open(const struct setup *setup, const struct cores *cores, struct weft_node *node,
		      struct weft_worker **workers, struct data_workers **out);
/* Waits for them to end. Accepts NULL. */
void data_workers_close(struct data_workers **all);

#endif
