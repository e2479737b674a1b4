/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See datatype.h.
 */
#include "datatype.h"
#include "device.h"
#include "transport.h"

#include <ompi/runtime/mpiruntime.h>

bool wompi_is_on_device(const void *data)
{
	opal_convertor_t convertor;
	bool is_on_device;

	if (!wompi_has_devices())
		return false;
	OBJ_CONSTRUCT(&convertor, opal_convertor_t);
	opal_convertor_copy_and_prepare_for_send(ompi_mpi_local_convertor, &opal_datatype_uint1, 1, data, 0,
						 &convertor);
	is_on_device = convertor.flags & WOMPI_CONVERTOR_DEVICE;
	OBJ_DESTRUCT(&convertor);
	return is_on_device;
}

void wompi_buffer_open(struct wompi_buffer *buffer, const void *data, int count, ompi_datatype_t *type, bool is_source)
{
	buffer->converted_type = NULL;
	buffer->packed_bytes = 0;
	buffer->bytes = (char *)((uintptr_t)data + (uintptr_t)type->super.true_lb); /* data may be MPI_BOTTOM */
	if (ompi_datatype_is_contiguous_memory_layout(type, count) && !wompi_is_on_device(data))
		return;
	OBJ_RETAIN(type);
	buffer->converted_type = type;
	OBJ_CONSTRUCT(&buffer->convertor, opal_convertor_t);
	if (is_source)
		opal_convertor_copy_and_prepare_for_send(ompi_mpi_local_convertor, &type->super, (size_t)count, data, 0,
							 &buffer->convertor);
	else
		opal_convertor_copy_and_prepare_for_recv(ompi_mpi_local_convertor, &type->super, (size_t)count, data, 0,
							 &buffer->convertor);
}

static size_t pack(struct wompi_buffer *buffer, void *to, size_t len_bytes)
{
	if (opal_convertor_pack(&buffer->convertor, &(struct iovec){to, len_bytes}, &(uint32_t){1}, &len_bytes) < 0 ||
	    !len_bytes)
		wompi_abort("Open MPI cannot pack a buffer");
	return len_bytes;
}

void wompi_buffer_read(struct wompi_buffer *buffer, char *to, size_t len_bytes)
{
	if (!buffer->converted_type) {
		memcpy(to, buffer->bytes, len_bytes);
		buffer->bytes += len_bytes;
		return;
	}
	for (size_t step_bytes; len_bytes; to += step_bytes, len_bytes -= step_bytes) {
		if (!buffer->packed_bytes && len_bytes >= sizeof buffer->packed) {
			step_bytes = pack(buffer, to, len_bytes);
			continue;
		}
		if (!buffer->packed_bytes)
			buffer->packed_bytes = pack(buffer, buffer->packed, sizeof buffer->packed);
		step_bytes = MIN(len_bytes, buffer->packed_bytes);
		memcpy(to, buffer->packed, step_bytes);
		buffer->packed_bytes -= step_bytes;
		memmove(buffer->packed, buffer->packed + step_bytes, buffer->packed_bytes);
	}
}

void wompi_buffer_write(struct wompi_buffer *buffer, const void *from, size_t len_bytes)
{
	if (!buffer->converted_type)
		buffer->bytes = mempcpy(buffer->bytes, from, len_bytes);
	else if (opal_convertor_unpack(&buffer->convertor, &(struct iovec){(void *)from, len_bytes}, &(uint32_t){1},
				       &len_bytes) < 0)
		wompi_abort("Open MPI cannot unpack a buffer");
}

void wompi_buffer_close(struct wompi_buffer *buffer)
{
	if (!buffer->converted_type)
		return;
	OBJ_DESTRUCT(&buffer->convertor);
	OBJ_RELEASE(buffer->converted_type);
}
