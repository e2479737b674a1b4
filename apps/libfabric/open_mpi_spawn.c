/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Open MPI 5 passes its own variables on to a spawned process, but not the others of `mpirun -x`. The child would have no
 * provider or no key, so this file adds weft's variables to the request that the parent sends to the launcher.
 */
#include "open_mpi.h"
#include "provider.h"
#include "redirect.h"

#define PMIX_ERROR (-1)

/* pmix_app_t, whose layout the PMIx standard fixes. Its caller frees `env` and the strings in it. */
struct pmix_app {
	char *command, **argv, **env, *directory;
	int process_count;
	void *info;
	size_t info_count;
};

static int (*original)(const void *info, size_t info_count, struct pmix_app *apps, size_t app_count, char *job);

static bool is_inherited(const char *variable)
{
	for (const char *const *name = wmpi_inherited_variables; *name; name++)
		if (!strncmp(variable, *name, strlen(*name)) && variable[strlen(*name)] == '=')
			return true;
	return !strncmp(variable, "FI_PROVIDER", strlen("FI_PROVIDER")) ||
	       !strncmp(variable, "FI_WEFT_", strlen("FI_WEFT_"));
}

/* A value that the program gave in an MPI_Info stays. */
static bool add_variable(struct pmix_app *app, const char *variable)
{
	size_t count = 0;
	char **env;

	for (; app->env && app->env[count]; count++)
		if (!strncmp(app->env[count], variable, strcspn(variable, "=") + 1))
			return true;
	env = reallocarray(app->env, count + 2, sizeof *env);
	if (!env)
		return false;
	app->env = env;
	env[count] = strdup(variable);
	env[count + 1] = NULL;
	return env[count];
}

static int spawn(const void *info, size_t info_count, struct pmix_app *apps, size_t app_count, char *job)
{
	for (size_t i = 0; i < app_count; i++)
		for (char **variable = environ; variable && *variable; variable++)
			if (is_inherited(*variable) && !add_variable(&apps[i], *variable))
				return PMIX_ERROR;
	return original(info, info_count, apps, app_count, job);
}

void wfi_ompi_fix_spawn(void *libmpi)
{
	original = dlsym(libmpi, "PMIx_Spawn");
	if (original)
		wfi_redirect(libmpi, "/libmpi.so", "PMIx_Spawn", spawn);
}
