/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A ring allreduce (Patarasuk and Yuan 2009) over ob1's messages. The vector has a block for each rank, which goes around once to be
 * reduced and once more to reach all ranks. Unlike Open MPI's algorithms, it does not copy the vector first, and it enters each host
 * only once however the ranks are placed.
 */
#include "ring.h"

#include <ompi/op/op.h>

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

		error = wompi_exchange(communicator, communicator->ring.next,
				       (const char *)(step ? out : in) + ours.offset_bytes,
				       ours.count * type->super.size, communicator->ring.previous,
				       reduces && spare ? spare : result, theirs.count * type->super.size);
		if (reduces && !error)
			ompi_op_reduce(op, spare ?: (char *)in + theirs.offset_bytes, result, (int)theirs.count, type);
	}
	free(spare);
	return error;
}
