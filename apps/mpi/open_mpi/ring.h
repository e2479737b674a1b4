/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A large allreduce.
 */
#ifndef WOMPI_RING_H
#define WOMPI_RING_H

#include "communicator.h"

/*
 * The operation and the datatype are predefined, and the datatype has no gaps. in may be out. Returns an MPI error code. Outside
 * wompi_enter.
 */
int wompi_ring_allreduce(struct wompi_communicator *communicator, const void *in, void *out, size_t count,
			 struct ompi_datatype_t *type, struct ompi_op_t *op);

#endif
