/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A communicator as the collectives see it: its ranks by host, and an ordered stream of small messages from each rank. All
 * ranks call collectives in the same order, so those messages need no tags and no matching.
 */
#ifndef WOMPI_COMMUNICATOR_H
#define WOMPI_COMMUNICATOR_H

#include "transport.h"

#include <ompi/communicator/communicator.h>

#define WOMPI_COLLECTIVE_BYTES 8192

struct wompi_part {
	struct wompi_collective_header header;
	_Alignas(16) char data[WOMPI_COLLECTIVE_BYTES];
};

struct wompi_member {
	struct wompi_peer *peer; /* looked up at first use */
	uint32_t number;         /* its own for the communicator */
	int host, local_index;   /* in leaders, and among its host's ranks */
	struct weft_list early;  /* its messages that nobody has waited for yet */
};

struct wompi_communicator {
	ompi_communicator_t *comm;
	int number, rank, size, host_count, local_count;
	struct wompi_member *members; /* NULL until it is open */
	int *leaders, *locals;        /* each host's first rank, and this host's ranks */
	struct {
		int position, previous, next;
	} ring;             /* of all ranks, host by host */
	bool was_truncated; /* ranks disagreed about a size */
	struct {
		int source;
		void *to; /* NULL: nobody waits */
		size_t len_bytes;
		_Atomic bool has_arrived;
	} awaited;
};

/* All of these are called outside wompi_enter. Opening is collective, and returns an MPI error code. */
int wompi_communicator_open(struct wompi_communicator *communicator, ompi_communicator_t *comm);
void wompi_communicator_close(struct wompi_communicator *communicator);
/* Writes the part's header. */
void wompi_send_part(struct wompi_communicator *communicator, int rank, struct wompi_part *part, size_t len_bytes);
void wompi_receive_part(struct wompi_communicator *communicator, int rank, struct wompi_part *part, size_t len_bytes);

#endif
