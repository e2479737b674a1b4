/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hook component, which Open MPI opens first. It selects weft's other components where the user has made no choice. Variables
 * in the environment could not do that, because they override the user's parameter files.
 */
#include "transport.h"

#include <ompi/mca/hook/hook.h>
#include <opal/mca/installdirs/installdirs.h>

void wompi_register_parameter(const mca_base_component_t *component, const char *name, const char *help,
			      mca_base_var_type_t type, void *value)
{
	if (mca_base_component_var_register(component, name, help, type, NULL, 0, 0, OPAL_INFO_LVL_4,
					    MCA_BASE_VAR_SCOPE_READONLY, value) < 0)
		wompi_abort("the MCA parameter %s_weft_%s has an invalid value", component->mca_type_name, name);
}

static bool is_users_choice(int index)
{
	mca_base_var_source_t source = MCA_BASE_VAR_SOURCE_DEFAULT;
	char system_file[PATH_MAX];
	const char *file = NULL;

	mca_base_var_get_value(index, NULL, &source, &file);
	snprintf(system_file, sizeof system_file, "%s/openmpi-mca-params.conf", opal_install_dirs.sysconfdir);
	return source != MCA_BASE_VAR_SOURCE_DEFAULT &&
	       !(source == MCA_BASE_VAR_SOURCE_FILE && file && !strcmp(file, system_file));
}

/* Only a registered parameter has a source. The framework registers it again when it opens, unless MPI_T has made it do so already. */
static void select_by_default(const char *project, const char *framework, const char *components)
{
	int index = mca_base_var_find(project, framework, NULL, NULL);
	char *value = NULL, name[32];

	if (index >= 0) {
		if (!is_users_choice(index))
			mca_base_var_set_value(index, components, strlen(components) + 1, MCA_BASE_VAR_SOURCE_SET,
					       NULL);
		return;
	}
	index = mca_base_var_register(project, framework, NULL, NULL, "The components to use", MCA_BASE_VAR_TYPE_STRING,
				      NULL, 0, MCA_BASE_VAR_FLAG_SETTABLE, OPAL_INFO_LVL_2, MCA_BASE_VAR_SCOPE_ALL_EQ,
				      &value);
	snprintf(name, sizeof name, "OMPI_MCA_%s", framework);
	if (index < 0 || (!is_users_choice(index) && setenv(name, components, true) < 0))
		wompi_abort("it cannot set the MCA parameter %s", framework);
	mca_base_var_deregister(index);
}

/* Open MPI gets no network of its own, so it fails instead of falling back. */
static int open_component(void)
{
	select_by_default("ompi", "pml", "ob1");
	select_by_default("ompi", "mtl", "ofi"); /* the provider, for a user who chooses pml cm */
	select_by_default("opal", "btl", "self," WOMPI_SHARED_MEMORY_BTL ",weft");
	select_by_default("ompi", "osc", "sm,weft");
	select_by_default("ompi", "topo", "basic"); /* treematch can hang in MPI_Dist_graph_create */
	return OPAL_SUCCESS;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): Open MPI's type */
static void warn_if_unused(int argc, char **argv, int requested, int *provided)
{
	(void)argc, (void)argv, (void)requested, (void)provided;
	if (!wompi.is_selected && wmpi_is_first_rank())
		dprintf(STDERR_FILENO,
			"weft-fi: your MCA parameter pml or btl leaves out weft's components, so they neither carry nor encrypt this job's messages\n");
}

WOMPI_EXPORT const ompi_hook_base_component_t mca_hook_weft_component = {
	.hookm_version = {OMPI_HOOK_BASE_VERSION_1_0_0, .mca_component_name = "weft",
			  .mca_open_component = open_component},
	.hookm_mpi_init_bottom = warn_if_unused,
};
