/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The communicators that include processes of other jobs. Open MPI tells a BTL nothing of MPI_Comm_disconnect, and its own table
 * cannot be read while other threads free communicators. So this wraps the two calls by which the PML learns of them.
 */
#include "transport.h"

#include <ompi/communicator/communicator.h>
#include <ompi/mca/pml/pml.h>

static mca_pml_base_module_add_comm_fn_t pml_add_comm;
static mca_pml_base_module_del_comm_fn_t pml_del_comm;

static bool has_other_job(ompi_group_t *group)
{
	for (int rank = 0; group && rank < ompi_group_size(group); rank++)
		if (ompi_group_get_proc_name(group, rank).jobid != OPAL_PROC_MY_NAME.jobid)
			return true;
	return false;
}

static bool contains(ompi_group_t *group, opal_process_name_t process)
{
	for (int rank = 0; group && rank < ompi_group_size(group); rank++)
		if (opal_compare_proc(ompi_group_get_proc_name(group, rank), process) == 0)
			return true;
	return false;
}

static int add_comm(ompi_communicator_t *comm)
{
	int error = pml_add_comm(comm);

	if (error)
		return error;
	/* It pairs with the load in awaits_pml. */
	atomic_store_explicit(&wompi.has_communicator, true, memory_order_release);
	if (has_other_job(comm->c_local_group) || has_other_job(comm->c_remote_group)) {
		wompi_enter();
		wompi_number(WOMPI_COMMUNICATORS, comm);
		wompi_leave();
	}
	return OMPI_SUCCESS;
}

static int del_comm(ompi_communicator_t *comm)
{
	if (wompi.state != WOMPI_UNUSED) {
		wompi_enter();
		for (int i = 0; i < wompi.tables[WOMPI_COMMUNICATORS].size; i++)
			if (wompi_numbered(WOMPI_COMMUNICATORS, (uint64_t)i) == comm)
				wompi_unnumber(WOMPI_COMMUNICATORS, i);
		wompi_leave();
	}
	return pml_del_comm(comm);
}

void wompi_watch_communicators(void)
{
	if (!mca_pml.pml_add_comm || mca_pml.pml_add_comm == add_comm)
		return;
	pml_add_comm = mca_pml.pml_add_comm;
	pml_del_comm = mca_pml.pml_del_comm;
	mca_pml.pml_add_comm = add_comm;
	mca_pml.pml_del_comm = del_comm;
}

/* Open MPI holds a reference to some intercommunicators until MPI_Finalize. */
static bool is_freed(const ompi_communicator_t *comm)
{
	return OMPI_COMM_IS_EXTRA_RETAIN(comm) && ((const opal_object_t *)comm)->obj_reference_count == 1;
}

bool wompi_is_connected(opal_process_name_t process)
{
	for (int i = 0; i < wompi.tables[WOMPI_COMMUNICATORS].size; i++) {
		const ompi_communicator_t *comm = wompi_numbered(WOMPI_COMMUNICATORS, (uint64_t)i);

		if (comm && !is_freed(comm) &&
		    (contains(comm->c_local_group, process) || contains(comm->c_remote_group, process)))
			return true;
	}
	return false;
}
