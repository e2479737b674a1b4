/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Above the eager limit, pml ob1 restarts a request from MPI_Bsend_init with old data, or replaces it and leaves the program's
 * copies of the handle dangling. So ob1 never starts such a request. It only keeps the datatype and the communicator alive, and
 * each start makes an ordinary buffered send, which is complete when it returns.
 */
#include "buffered_send.h"

#include <stdlib.h>
#include <string.h>
#include <weft/log.h>

#define OMPI_ERROR (-1)
#define OMPI_ERR_OUT_OF_RESOURCE (-2)
#define MPI_UNDEFINED (-32766)
#define HEAD_BYTES_MAX 192 /* before req_status */

enum request_state { REQUEST_INACTIVE = 1, REQUEST_ACTIVE };

struct buffered_send {
	const void *data;
	size_t count;
	void *type, *comm;
	int rank, tag;
	struct wmpi_request original;
};

static struct wmpi_pml_sends pml;
static _Atomic size_t head_bytes; /* depends on Open MPI's build options; 0 until the first request shows it */

static struct wmpi_request *members_of(void *request, size_t at)
{
	return (void *)((char *)request + at);
}

/* Recognises the members by the values that a new persistent request has. */
static bool find_members(void *request)
{
	for (size_t at = sizeof(void *); !head_bytes && at <= HEAD_BYTES_MAX; at += sizeof(void *)) {
		const struct wmpi_request *members = members_of(request, at);

		if (members->fortran_index == MPI_UNDEFINED && members->is_complete == 1 &&
		    members->state == REQUEST_INACTIVE)
			head_bytes = at;
	}
	return head_bytes;
}

/* MPI_Startall ignores the result, so an error is left in the status too. */
static int start(size_t count, void **requests)
{
	int error = 0;

	for (size_t i = 0; i < count; i++) {
		struct wmpi_request *members = members_of(requests[i], head_bytes);
		const struct buffered_send *send = members->callback_data;

		memset(&members->status, 0, sizeof members->status);
		members->status.error = pml.send(send->data, send->count, send->type, send->rank, send->tag,
						 WMPI_SEND_BUFFERED, send->comm);
		members->state = REQUEST_ACTIVE;
		error = error ?: members->status.error;
	}
	return error;
}

/* ob1 reuses its requests, and sets their functions only once. */
static int release(void **request)
{
	struct wmpi_request *members = members_of(*request, head_bytes);
	struct buffered_send *send = members->callback_data;

	members->start = send->original.start;
	members->release = send->original.release;
	members->callback_data = NULL;
	free(send);
	return members->release(request);
}

static int init(const void *data, size_t count, void *type, int rank, int tag, int mode, void *comm, void **out)
{
	int error = pml.init(data, count, type, rank, tag, mode, comm, out);
	struct wmpi_request *members;
	struct buffered_send *send;

	/* An empty message is always eager, and its request does not keep the datatype alive. */
	if (error || mode != WMPI_SEND_BUFFERED || !count)
		return error;
	if (!find_members(*out)) {
		weft_log_print("weft-fi: MPI_Bsend_init is not supported with this build of Open MPI: use MPI_Bsend");
		return OMPI_ERROR;
	}
	members = members_of(*out, head_bytes);
	send = malloc(sizeof *send);
	if (!send) {
		members->release(out);
		return OMPI_ERR_OUT_OF_RESOURCE;
	}
	*send = (struct buffered_send){data, count, type, comm, rank, tag, *members};
	members->start = start;
	members->release = release;
	members->callback_data = send; /* unused, since the request has no callback */
	return 0;
}

void wmpi_fix_buffered_sends(struct wmpi_pml_sends *sends)
{
	if (!sends->init || sends->init == init)
		return;
	pml = *sends;
	sends->init = init;
}
