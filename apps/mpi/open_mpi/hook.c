/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hook component, which Open MPI opens first. It selects weft's other components where the user has made no choice. Variables
 * in the environment could not do that, because they override the user's parameter files.
 */
#include "transport.h"

#include <ompi/communicator/communicator.h>
#include <ompi/mca/hook/hook.h>
#include <opal/mca/installdirs/installdirs.h>
#include <opal/util/argv.h>

#define LIST_BYTES 256

/* What the user's MCA parameters have made of weft's selection. */
static enum { ROUTE_COMPONENTS, ROUTE_PROVIDER, ROUTE_OTHER_WINDOWS } route;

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

static bool lists(const char *list, const char *name)
{
	char **names = opal_argv_split(list, ',');
	bool is_listed = false;

	for (char **at = names; at && *at; at++)
		is_listed |= !strcmp(*at, name);
	opal_argv_free(names);
	return is_listed;
}

/* The user's list if there is one. A list of exclusions is applied to ours, unless it excludes the first, which is essential. */
static void choose(int index, const char *const *ours, char out[LIST_BYTES])
{
	const char *const *value = NULL;
	const char *users;

	mca_base_var_get_value(index, &value, NULL, NULL);
	users = value && *value && **value && is_users_choice(index) ? *value : "^";
	if (*users != '^' || lists(users + 1, *ours)) {
		snprintf(out, LIST_BYTES, "%s", users);
		return;
	}
	for (*out = 0; *ours; ours++)
		if (!lists(users + 1, *ours))
			snprintf(out + strlen(out), LIST_BYTES - strlen(out), "%s%s", *out ? "," : "", *ours);
}

/* Only a registered parameter has a source. The framework registers it again when it opens, unless MPI_T has made it do so already. */
static void select_components(const char *project, const char *framework, const char *const *ours, char out[LIST_BYTES])
{
	int index = mca_base_var_find(project, framework, NULL, NULL);
	char *value = NULL, name[32];

	if (index >= 0) {
		choose(index, ours, out);
		mca_base_var_set_value(index, out, strlen(out) + 1, MCA_BASE_VAR_SOURCE_SET, NULL);
		return;
	}
	index = mca_base_var_register(project, framework, NULL, NULL, "The components to use", MCA_BASE_VAR_TYPE_STRING,
				      NULL, 0, MCA_BASE_VAR_FLAG_SETTABLE, OPAL_INFO_LVL_2, MCA_BASE_VAR_SCOPE_ALL_EQ,
				      &value);
	choose(index, ours, out);
	snprintf(name, sizeof name, "OMPI_MCA_%s", framework);
	if (index < 0 || setenv(name, out, true) < 0)
		wompi_abort("it cannot set the MCA parameter %s", framework);
	mca_base_var_deregister(index);
}

/* The remaining osc components go through the pml or the btl. */
static void select_windows(const char *const *ours)
{
	char list[LIST_BYTES];

	select_components("ompi", "osc", ours, list);
	if (*list == '^' ? !lists(list + 1, "ucx") : lists(list, "ucx") || lists(list, "portals4"))
		route = ROUTE_OTHER_WINDOWS;
}

static void select_provider(void)
{
	char list[LIST_BYTES];

	select_components("ompi", "mtl", (const char *[]){"ofi", NULL}, list);
	if (strcmp(list, "ofi") != 0)
		return;
	select_components("opal", "btl", (const char *[]){"self", NULL}, list);
	if (strcmp(list, "self") != 0)
		return;
	route = ROUTE_PROVIDER;
	select_windows((const char *[]){"sm", OMPI_MAJOR_VERSION < 5 ? "pt2pt" : NULL, NULL});
}

/* Open MPI gets no network of its own, so it fails instead of falling back. */
static int open_component(void)
{
	char list[LIST_BYTES];

	select_components("ompi", "pml", (const char *[]){"ob1", NULL}, list);
	if (strcmp(list, "cm") == 0)
		select_provider();
	if (strcmp(list, "ob1") != 0)
		return OPAL_SUCCESS;
	select_components("opal", "btl", (const char *[]){"weft", "self", WOMPI_SHARED_MEMORY_BTL, NULL}, list);
	if (*list == '^' || !lists(list, "weft"))
		return OPAL_SUCCESS;
	select_windows((const char *[]){"weft", "sm", NULL});
	select_components("ompi", "topo", (const char *[]){"basic", NULL},
			  list); /* treematch can hang in MPI_Dist_graph_create */
	return OPAL_SUCCESS;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): Open MPI's type */
static void check_selection(int argc, char **argv, int requested, int *provided)
{
	const char *security = getenv("WEFT_SECURITY") ?: "";
	const char *parameter = route == ROUTE_OTHER_WINDOWS ? "osc" : "pml or btl";
	bool has_credentials = *(getenv("WEFT_TLS_DIR") ?: "") ||
			       (*(getenv("WEFT_KEY_FILE") ?: "") && !wmpi_uses_default_key());

	(void)argc, (void)argv, (void)requested, (void)provided;
	if (route == ROUTE_PROVIDER || (route == ROUTE_COMPONENTS && wompi.is_selected))
		return;
	if ((*security ? strcmp(security, "none") != 0 : has_credentials) &&
	    (uint32_t)opal_process_info.num_local_peers + 1 < ompi_process_info.num_procs)
		wompi_abort(
			"the environment asks for encryption, but your MCA parameter %s leaves out weft's components: remove it, or set WEFT_SECURITY=none",
			parameter);
	if (wmpi_is_first_rank())
		dprintf(STDERR_FILENO,
			"weft-fi: your MCA parameter %s leaves out weft's components, so they neither carry nor encrypt this job's %s\n",
			parameter, route == ROUTE_OTHER_WINDOWS ? "windows" : "messages");
}

WOMPI_EXPORT const ompi_hook_base_component_t mca_hook_weft_component = {
	.hookm_version = {OMPI_HOOK_BASE_VERSION_1_0_0, .mca_component_name = "weft",
			  .mca_open_component = open_component},
	.hookm_mpi_init_bottom = check_selection,
};
