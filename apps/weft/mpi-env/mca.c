/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See mca.h.
 */
#include "mca.h"
#include "implementation.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define PREFIX "OMPI_MCA_"

struct parameter {
	const char *name, *value;        /* NULL: none */
	enum { REQUIRED, DEFAULT } kind; /* the user's environment overrides a default */
};

/* The list ends with an entry without a name. */
static int set_all(json_t *variables, const struct parameter *parameters)
{
	for (const struct parameter *at = parameters; at->name; at++) {
		const char *users = at->kind == DEFAULT ? getenv(at->name) : NULL;
		const char *value = users && *users ? users : at->value;

		if (value && json_object_set_new(variables, at->name, json_string(value)) < 0)
			return weft_set_error(WEFT_EINVAL, "the value of %s is not valid UTF-8", at->name);
	}
	return 0;
}

/* Open MPI gets no network of its own, so it fails instead of falling back. */
static int select_provider(json_t *variables, const struct mpi_mca_choice *choice)
{
	bool is_4 = choice->release < MPI_RELEASE(5, 0, 0), cm = choice->uses_cm;
	/* osc/pt2pt deadlocks over btl/ofi and refuses MPI_THREAD_MULTIPLE, and version 5 lacks it. */
	bool pt2pt = cm && !choice->uses_rma && is_4;
	/* btl/ofi is slow, so it carries a host's own traffic only if nothing else is asked of weft. */
	const char *btls = cm || choice->carries_local_traffic ? "self,ofi" : is_4 ? "self,vader,ofi" : "self,sm,ofi";
	const struct parameter parameters[] = {
		{PREFIX "hook", strstr(getenv(PREFIX "hook") ?: "", "weft") ? "^weft" : NULL, REQUIRED},
		{PREFIX "pml", cm ? "cm" : "ob1", REQUIRED},
		{PREFIX "mtl", "ofi", REQUIRED},
		{PREFIX "btl", pt2pt ? "self" : btls, REQUIRED},
		/* Non-contiguous data travels in fragments of 4 KiB, by default only three for each MPI_Test. */
		{PREFIX "pml_ob1_send_pipeline_depth", "128", DEFAULT},
		{PREFIX "osc", pt2pt ? "sm,pt2pt" : "sm,rdma", REQUIRED},
		{PREFIX "osc_rdma_btls", "ofi", REQUIRED},
		{PREFIX "osc_rdma_max_attach", "1024", DEFAULT},
		/* Accumulating takes a round trip for each eighth of this, by default 4 KiB. */
		{PREFIX "osc_rdma_buffer_size", "524288", DEFAULT},
		/* btl/ofi aborts on the atomic operations that it lacks, so accumulate under a lock. */
		{PREFIX "osc_rdma_acc_use_amo", "0", REQUIRED},
		/* The path for few elements returns garbage from MPI_Get_accumulate with a derived datatype. */
		{PREFIX "osc_rdma_network_max_amo", "0", REQUIRED},
		{PREFIX "topo", "basic", DEFAULT}, /* treematch can hang in MPI_Dist_graph_create */
		{0},
	};

	return set_all(variables, parameters);
}

/* weft's hook selects the other components. Naming it makes Open MPI fail on a host that lacks them. */
static int select_components(json_t *variables, const struct mpi_mca_choice *choice)
{
	bool is_4 = choice->release < MPI_RELEASE(5, 0, 0);
	/* What an earlier call has set for the provider is not the user's choice. */
	bool follows_provider = getenv("FI_WEFT_OMPI_BTL") && getenv(PREFIX "osc_rdma_btls");
	const char *others = getenv(PREFIX "hook") ?: "";
	char hooks[256];
	const struct parameter parameters[] = {
		{PREFIX "hook", hooks, REQUIRED},
		{PREFIX "pml", follows_provider ? "ob1" : NULL, REQUIRED},
		{PREFIX "btl",
		 !follows_provider ? NULL
		 : is_4            ? "self,vader,weft"
				   : "self,sm,weft",
		 REQUIRED},
		{PREFIX "osc", follows_provider ? "sm,weft" : NULL, REQUIRED},
		{0},
	};

	if (!*others || *others == '^')
		others = is_4 || strstr(others, "comm_method") ? "weft" : "comm_method";
	snprintf(hooks, sizeof hooks, "%s%s", strstr(others, "weft") ? "" : "weft,", others);
	return set_all(variables, parameters);
}

int mpi_set_mca_parameters(json_t *variables, const struct mpi_mca_choice *choice)
{
	/* These are set with the components too, for a user who chooses btl ofi or pml cm. */
	const struct parameter parameters[] = {
		{PREFIX "mtl_ofi_provider_include", "weft", REQUIRED},
		{PREFIX "btl_ofi_provider_include", "weft", REQUIRED},
		{PREFIX "btl_ofi_mode", choice->uses_cm ? "0" : "2", REQUIRED}, /* RMA only, or messages too */
		{PREFIX "btl_ofi_rd_num", "128", DEFAULT},
		{PREFIX "btl_ofi_num_cq_read", "128", REQUIRED}, /* the size of btl/ofi's array: never more */
		{0},
	};

	return set_all(variables, parameters)
		       ?: choice->has_components ? select_components(variables, choice)
						 : select_provider(variables, choice);
}
