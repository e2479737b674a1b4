/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A buffer of any MPI datatype as plain bytes. One that is not contiguous is staged in a copy.
 */
#ifndef WOMPI_DATATYPE_H
#define WOMPI_DATATYPE_H

#include <ompi_config.h>

#include <ompi/datatype/ompi_datatype.h>
#include <opal/datatype/opal_convertor.h>

struct wompi_buffer {
	char *bytes;
	size_t len_bytes;
	ompi_datatype_t *staged_type; /* retained, since the program may free it; NULL: bytes is the buffer itself */
	opal_convertor_t convertor;
};

/* With is_source, the bytes have the buffer's contents. Otherwise they are for wompi_buffer_store. */
void wompi_buffer_open(struct wompi_buffer *buffer, const void *data, int count, ompi_datatype_t *type, bool is_source);
/* Moves the first bytes into the program's buffer. Thread: also the progress thread. */
void wompi_buffer_store(struct wompi_buffer *buffer, size_t len_bytes);
void wompi_buffer_close(struct wompi_buffer *buffer);

#endif
