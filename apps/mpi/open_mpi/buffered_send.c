/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Above the eager limit, pml ob1 leaves a request from MPI_Bsend_init pointing into the attached buffer, so later starts would send
 * old data. Such requests get a start function that points them back at the program's buffer.
 */
#include "buffered_send.h"

#include <ompi_config.h>

/* Debian leaves out a header that peruse-internal.h includes. Only macros that are not used here need it. */
#if !OMPI_WANT_PERUSE
#define _PERUSE_INTERNAL_H_ /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#endif

#include <ompi/communicator/communicator.h>
#include <ompi/datatype/ompi_datatype.h>
#include <ompi/mca/pml/base/base.h>
#include <ompi/mca/pml/base/pml_base_sendreq.h>
#include <string.h>

static mca_pml_base_module_isend_init_fn_t ob1_init;

/* ob1 would replace a request that is still sending too, but that send could end between its check and ours. */
static int renew(ompi_request_t **request)
{
	const mca_pml_base_send_request_t *send = (mca_pml_base_send_request_t *)*request;
	mca_pml_base_request_t *base = (mca_pml_base_request_t *)*request;
	ompi_request_t *old = *request;

	/* ob1 reuses its requests for other modes, and keeps their start functions. */
	if (send->req_send_mode != MCA_PML_BASE_SEND_BUFFERED || !send->req_bytes_packed)
		return OMPI_SUCCESS;
	if (!base->req_pml_complete)
		return mca_pml.pml_isend_init(base->req_addr, base->req_count, base->req_datatype, base->req_peer,
					      base->req_tag, MCA_PML_BASE_SEND_BUFFERED, base->req_comm, request)
			       ?: ompi_request_free(&old);
	opal_atomic_rmb(); /* another thread may have ended the send */
	opal_convertor_cleanup(&base->req_convertor);
	opal_convertor_copy_and_prepare_for_send(base->req_proc->super.proc_convertor, &base->req_datatype->super,
						 base->req_count, base->req_addr, 0, &base->req_convertor);
	return OMPI_SUCCESS;
}

static int start(size_t count, ompi_request_t **requests)
{
	int error = OMPI_SUCCESS;

	for (size_t i = 0; i < count && !error; i++)
		error = renew(requests + i);
	return error ?: mca_pml.pml_start(count, requests);
}

static int init(const void *data, size_t count, ompi_datatype_t *type, int rank, int tag, mca_pml_base_send_mode_t mode,
		ompi_communicator_t *comm, ompi_request_t **request)
{
	int error = ob1_init(data, count, type, rank, tag, mode, comm, request);

	if (!error && mode == MCA_PML_BASE_SEND_BUFFERED)
		(*request)->req_start = start;
	return error;
}

void wompi_fix_buffered_sends(void)
{
	if (mca_pml.pml_isend_init == init ||
	    strcmp(mca_pml_base_selected_component.pmlm_version.mca_component_name, "ob1") != 0)
		return;
	ob1_init = mca_pml.pml_isend_init;
	mca_pml.pml_isend_init = init;
}
