/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See datatype.h.
 */
#include "datatype.h"
#include "transport.h"

#include <ompi/runtime/mpiruntime.h>

void wompi_buffer_open(struct wompi_buffer *buffer, const void *data, int count, ompi_datatype_t *type, bool is_source)
{
	size_t len_bytes = buffer->len_bytes = type->super.size * (size_t)count;

	buffer->staged_type = NULL;
	if (!len_bytes || ompi_datatype_is_contiguous_memory_layout(type, count)) {
		buffer->bytes = (char *)((uintptr_t)data + (uintptr_t)type->super.true_lb); /* data may be MPI_BOTTOM */
		return;
	}
	OBJ_RETAIN(type);
	buffer->staged_type = type;
	buffer->bytes = wompi_allocate(len_bytes);
	OBJ_CONSTRUCT(&buffer->convertor, opal_convertor_t);
	if (!is_source) {
		opal_convertor_copy_and_prepare_for_recv(ompi_mpi_local_convertor, &type->super, (size_t)count, data, 0,
							 &buffer->convertor);
		return;
	}
	opal_convertor_copy_and_prepare_for_send(ompi_mpi_local_convertor, &type->super, (size_t)count, data, 0,
						 &buffer->convertor);
	opal_convertor_pack(&buffer->convertor, &(struct iovec){buffer->bytes, len_bytes}, &(uint32_t){1}, &len_bytes);
}

void wompi_buffer_store(struct wompi_buffer *buffer, size_t len_bytes)
{
	if (buffer->staged_type)
		opal_convertor_unpack(&buffer->convertor, &(struct iovec){buffer->bytes, len_bytes}, &(uint32_t){1},
				      &len_bytes);
}

void wompi_buffer_close(struct wompi_buffer *buffer)
{
	if (!buffer->staged_type)
		return;
	OBJ_DESTRUCT(&buffer->convertor);
	OBJ_RELEASE(buffer->staged_type);
	free(buffer->bytes);
}
