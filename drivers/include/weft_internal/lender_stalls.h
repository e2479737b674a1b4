/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a borrower of shared memory see that its lender waits for buffers. Not installed. Thread: the port's worker.
 * A stall counter increases when a stall begins and when it ends, so it is odd during one.
 */
#ifndef WEFT_INTERNAL_LENDER_STALLS_H
#define WEFT_INTERNAL_LENDER_STALLS_H

#include <weft/driver.h>

/* Tells the port's borrowers that its pool is exhausted, until it next lends or regains a buffer. Ignores other drivers' ports. */
void weft__shm_report_empty_pool(struct weft_port *port);
/* The capacity of the buffers that the peer has borrowed, which can far exceed their messages. 0 for other drivers' paths. */
uint64_t weft__shm_lent_capacity_bytes(const struct weft_path *path);
/* How many loans the peer has yet to take from its rings. 0 if the peer or the driver does not report that. */
uint32_t weft__shm_unread_loans(const struct weft_path *path);
/* Reads the peer's stall counters, combined into one. False if the peer or the driver does not report stalls. */
bool weft__shm_read_stalls(const struct weft_path *path, uint32_t *counter);

#endif
