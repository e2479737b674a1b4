/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A ring allreduce (Patarasuk and Yuan 2009) over ob1's messages. The vector has a block for each rank, which goes around once to be
 * reduced and once more to reach all ranks. Unlike Open MPI's algorithms, it does not copy the vector first, and it enters each host
 * only once however the ranks are placed.
 */
#include "ring.h"

#include <ompi/mca/coll/base/coll_tags.h>
#include <ompi/mca/pml/pml.h>
#include <ompi/op/op.h>

#define TAG MCA_COLL_BASE_TAG_ALLREDUCE

struct wompi_block {
	size_t offset_bytes, count;
};

/* The block that this rank sends in a step. It receives that of the next step. */
static struct wompi_block block_of(const struct wompi_communicator *communicator, size_t step, size_t count,
				   const ompi_datatype_t *type)
{
	size_t ranks = (size_t)communicator->size;
	size_t index = ((size_t)communicator->ring.position + 2 * ranks - step) % ranks, first = count * index / ranks;

	return (struct wompi_block){first * type->super.size, count * (index + 1) / ranks - first};
}

static int exchange(const struct wompi_communicator *communicator, const void *from, size_t from_count, void *to,
		    size_t to_count, ompi_datatype_t *type)
{
	ompi_request_t *request;
	int error = mca_pml.pml_irecv(to, to_count, type, communicator->ring.previous, TAG, communicator->comm,
				      &request);

	if (error)
		return error;
	error = mca_pml.pml_send(from, from_count, type, communicator->ring.next, TAG, MCA_PML_BASE_SEND_STANDARD,
				 communicator->comm);
	if (error)
		ompi_request_cancel(request);
	return ompi_request_wait(&request, MPI_STATUS_IGNORE) ?: error;
}

int wompi_ring_allreduce(struct wompi_communicator *communicator, const void *in, void *out, size_t count,
			 ompi_datatype_t *type, ompi_op_t *op)
{
	size_t ranks = (size_t)communicator->size;
	char *spare = in == out ? malloc(howmany(count, ranks) * type->super.size) : NULL;
	int error = in == out && !spare ? OMPI_ERR_OUT_OF_RESOURCE : MPI_SUCCESS;

	for (size_t step = 0; step < 2 * (ranks - 1) && !error; step++) {
		struct wompi_block ours = block_of(communicator, step, count, type);
		struct wompi_block theirs = block_of(communicator, step + 1, count, type);
		char *result = (char *)out + theirs.offset_bytes;
		bool reduces = step < ranks - 1;

		error = exchange(communicator, (const char *)(step ? out : in) + ours.offset_bytes, ours.count,
				 reduces && spare ? spare : result, theirs.count, type);
		if (reduces && !error)
			ompi_op_reduce(op, spare ?: (char *)in + theirs.offset_bytes, result, (int)theirs.count, type);
	}
	free(spare);
	return error;
}
