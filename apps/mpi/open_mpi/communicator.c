/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See communicator.h.
 */
#include "communicator.h"

#include <ompi/mca/coll/base/coll_tags.h>
#include <ompi/mca/coll/coll.h>
#include <ompi/mca/pml/pml.h>

#define TAG MCA_COLL_BASE_TAG_ALLREDUCE /* one will do, because all ranks call collectives in the same order */

/* What the ranks exchange when a communicator opens. */
struct wompi_introduction {
	uint64_t host;
	uint32_t declines;
	int32_t rank;
	struct wompi_limits limits;
};

static int by_host(const void *a, const void *b)
{
	const struct wompi_introduction *left = a, *right = b;

	return left->host == right->host ? left->rank - right->rank : left->host < right->host ? -1 : 1;
}

/* Hosts are numbered by their first ranks, so that the order of a reduction is the same in each run. */
static void group_by_host(struct wompi_communicator *communicator, struct wompi_introduction *all, int size)
{
	struct wompi_member *members = communicator->members;

	qsort(all, (size_t)size, sizeof *all, by_host);
	for (int i = 0, first = 0; i < size; i++) {
		first = all[i].host == all[first].host ? first : i;
		communicator->is_declined |= all[i].declines;
		members[all[i].rank].host = all[first].rank;
		members[all[i].rank].local_index = i - first;
		if (all[i].host == wompi.host)
			communicator->locals[communicator->local_count++] = all[i].rank;
	}
	for (int rank = 0; rank < size; rank++)
		if (members[rank].local_index) {
			members[rank].host = members[members[rank].host].host;
		} else {
			members[rank].host = communicator->host_count;
			communicator->leaders[communicator->host_count++] = rank;
		}
}

/* Sorts the ranks by the numbers of their hosts, so that one link of the ring enters each host and one leaves it. */
static void form_ring(struct wompi_communicator *communicator, struct wompi_introduction *all, int size)
{
	int at = 0;

	for (int i = 0; i < size; i++)
		all[i].host = (uint64_t)communicator->members[all[i].rank].host;
	qsort(all, (size_t)size, sizeof *all, by_host);
	while (at + 1 < size && all[at].rank != communicator->rank)
		at++;
	communicator->ring.position = at;
	communicator->ring.previous = all[(at ?: size) - 1].rank;
	communicator->ring.next = all[at + 1 < size ? at + 1 : 0].rank;
}

int wompi_communicator_open(struct wompi_communicator *communicator, ompi_communicator_t *comm, bool declines,
			    struct wompi_limits limits)
{
	int size = ompi_comm_size(comm), error;
	struct wompi_introduction *all = wompi_allocate((size_t)size * sizeof *all), mine;

	communicator->comm = comm;
	communicator->rank = ompi_comm_rank(comm);
	communicator->members = wompi_allocate((size_t)size * sizeof *communicator->members);
	communicator->leaders = wompi_allocate(2 * (size_t)size * sizeof(int));
	communicator->locals = communicator->leaders + size;
	communicator->size = size;
	mine = (struct wompi_introduction){wompi.host, declines, communicator->rank, limits};
	error = comm->c_coll->coll_allgather(&mine, sizeof mine, MPI_BYTE, all, sizeof mine, MPI_BYTE, comm,
					     comm->c_coll->coll_allgather_module);
	for (int rank = 0; rank < size && !error; rank++)
		if (memcmp(&all[rank].limits, &limits, sizeof limits) != 0)
			wompi_abort("give all ranks the same MCA parameters coll_weft_hierarchical_limit, "
				    "coll_weft_ring_min_size and coll_weft_bcast_segment_size");
	if (!error) {
		group_by_host(communicator, all, size);
		form_ring(communicator, all, size);
	}
	free(all);
	return error;
}

void wompi_communicator_close(struct wompi_communicator *communicator)
{
	free(communicator->members);
	free(communicator->leaders);
}

int wompi_send(const struct wompi_communicator *communicator, int rank, const void *from, size_t len_bytes)
{
	return mca_pml.pml_send(from, len_bytes, MPI_BYTE, rank, TAG, MCA_PML_BASE_SEND_STANDARD, communicator->comm);
}

int wompi_receive(const struct wompi_communicator *communicator, int rank, void *to, size_t *len_bytes)
{
	ompi_status_public_t status;
	int error = mca_pml.pml_recv(to, *len_bytes, MPI_BYTE, rank, TAG, communicator->comm, &status);

	if (!error)
		*len_bytes = status._ucount;
	return error;
}

/* The send goes first, so that posting the receive does not delay it. */
int wompi_exchange(const struct wompi_communicator *communicator, int destination, const void *from, size_t from_bytes,
		   int source, void *to, size_t to_bytes)
{
	ompi_request_t *request;
	int error = mca_pml.pml_isend(from, from_bytes, MPI_BYTE, destination, TAG, MCA_PML_BASE_SEND_STANDARD,
				      communicator->comm, &request);

	if (error)
		return error;
	error = wompi_receive(communicator, source, to, &to_bytes);
	return ompi_request_wait(&request, MPI_STATUS_IGNORE) ?: error;
}
