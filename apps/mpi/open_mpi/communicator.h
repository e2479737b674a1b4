/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A communicator as the collectives see it: its ranks by host, and messages between them.
 */
#ifndef WOMPI_COMMUNICATOR_H
#define WOMPI_COMMUNICATOR_H

#include "transport.h"

#include <ompi/communicator/communicator.h>

/* They choose the algorithm, so ranks must agree on them. */
struct wompi_limits {
	uint64_t small_bytes, ring_bytes, segment_bytes;
};

struct wompi_member {
	int host, local_index; /* in leaders, and among its host's ranks */
};

struct wompi_communicator {
	ompi_communicator_t *comm;
	int rank, size, host_count, local_count;
	struct wompi_member *members; /* NULL until it is open */
	int *leaders, *locals;        /* each host's first rank, and this host's ranks */
	struct {
		int position, previous, next;
	} ring;           /* of all ranks, host by host */
	bool is_declined; /* some rank wants Open MPI's own collectives */
};

/* All of these are called outside wompi_enter, and return an MPI error code. Opening is collective. */
int wompi_communicator_open(struct wompi_communicator *communicator, ompi_communicator_t *comm, bool declines,
			    struct wompi_limits limits);
void wompi_communicator_close(struct wompi_communicator *communicator);
int wompi_send(const struct wompi_communicator *communicator, int rank, const void *from, size_t len_bytes);
/* Lowers *len_bytes to the length of the message. */
int wompi_receive(const struct wompi_communicator *communicator, int rank, void *to, size_t *len_bytes);
/* Sends and receives at the same time. */
int wompi_exchange(const struct wompi_communicator *communicator, int destination, const void *from, size_t from_bytes,
		   int source, void *to, size_t to_bytes);

#endif
