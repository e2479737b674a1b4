/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a polling rank give way to the shared NIC's worker on its core.
 */
#ifndef WMPI_CONTENTION_H
#define WMPI_CONTENTION_H

#include <weft/worker.h>

struct wmpi_contention {
	unsigned int empty_polls; /* in a row */
	long preemptions;         /* of the polling thread, at checked_ns */
	uint64_t loop_ns, checked_ns, until_ns;
};

/* Call it after each poll by the application. It may wait briefly for work, and returns whether it did any. */
bool wmpi_contention_wait(struct wmpi_contention *contention, struct weft_worker *worker, bool was_busy);

#endif
