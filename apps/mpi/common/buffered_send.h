/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Persistent buffered sends for Open MPI. The provider is built without Open MPI's headers, so this file declares the parts of
 * its structures that are needed. The BTL, which has those headers, asserts that they match.
 */
#ifndef WMPI_BUFFERED_SEND_H
#define WMPI_BUFFERED_SEND_H

#include <stdbool.h>
#include <stddef.h>

#define WMPI_SEND_BUFFERED 2

/* The members of mca_pml from pml_isend_init on. */
struct wmpi_pml_sends {
	int (*init)(const void *data, size_t count, void *type, int rank, int tag, int mode, void *comm, void **out);
	void *isend;
	int (*send)(const void *data, size_t count, void *type, int rank, int tag, int mode, void *comm);
};

/* The members of ompi_request_t from req_status on. */
struct wmpi_request {
	struct {
		int source, tag, error, is_cancelled;
		size_t len_bytes;
	} status;
	size_t is_complete;
	int state;
	bool is_persistent;
	int fortran_index;
	int (*start)(size_t count, void **requests);
	int (*release)(void **request);
	void *cancel, *callback, *callback_data;
};

/* Wraps sends->init, unless that has been done. Call it once Open MPI has selected its pml. */
void wmpi_fix_buffered_sends(struct wmpi_pml_sends *sends);

#endif
