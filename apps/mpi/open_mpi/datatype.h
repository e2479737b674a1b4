/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A buffer of any MPI datatype as a stream of bytes. Open MPI's convertor copies one that is not contiguous, or is on a GPU.
 */
#ifndef WOMPI_DATATYPE_H
#define WOMPI_DATATYPE_H

#include <ompi_config.h>

#include <ompi/datatype/ompi_datatype.h>
#include <opal/datatype/opal_convertor.h>

#define WOMPI_ELEMENT_BYTES_MAX 32 /* long double complex */

struct wompi_buffer {
	char *bytes;                     /* the rest of the buffer, unless it is converted */
	ompi_datatype_t *converted_type; /* retained, since the program may free it; NULL: memcpy will do */
	opal_convertor_t convertor;
	char packed[WOMPI_ELEMENT_BYTES_MAX]; /* but not read yet, because the convertor packs only whole elements */
	size_t packed_bytes;
};

bool wompi_is_on_device(const void *data);
void wompi_buffer_open(struct wompi_buffer *buffer, const void *data, int count, ompi_datatype_t *type, bool is_source);
/* Copies the next bytes of a source. */
void wompi_buffer_read(struct wompi_buffer *buffer, char *to, size_t len_bytes);
/* Fills the next bytes of a destination. Thread: also the progress thread, unless the buffer is on a device. */
void wompi_buffer_write(struct wompi_buffer *buffer, const void *from, size_t len_bytes);
void wompi_buffer_close(struct wompi_buffer *buffer);

#endif
