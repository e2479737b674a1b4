/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks an MPI's launcher what it is, and the tool beside it whether it was built with libfabric.
 */
#include "implementation.h"

#include <ctype.h>
#include <fcntl.h>
#include <limits.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/errors.h>

#define OUTPUT_BYTES 65536
#define OLDEST_OPEN_MPI MPI_RELEASE(4, 1, 0)
#define OLDEST_MPICH MPI_RELEASE(4, 0, 0)

/* Runs a program and keeps the start of its output. False if there is none. */
static bool capture(const char *program, const char *option, char output[OUTPUT_BYTES])
{
	char *const argv[] = {(char *)program, (char *)option, NULL};
	posix_spawn_file_actions_t actions;
	size_t len = 0;
	int fds[2], error;
	ssize_t got;
	pid_t child;

	*output = 0;
	if (pipe2(fds, O_CLOEXEC) < 0)
		return false;
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, fds[1], STDOUT_FILENO);
	posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
	error = posix_spawn(&child, program, &actions, NULL, argv, environ);
	posix_spawn_file_actions_destroy(&actions);
	close(fds[1]);
	while ((got = read(fds[0], output + len, OUTPUT_BYTES - 1 - len)) > 0)
		len += (size_t)got;
	output[len] = 0;
	close(fds[0]);
	if (!error)
		waitpid(child, NULL, 0);
	return len > 0;
}

static bool find_program(const char *name, char path[PATH_MAX])
{
	if (strchr(name, '/'))
		return snprintf(path, PATH_MAX, "%s", name) < PATH_MAX && access(path, X_OK) == 0;
	for (const char *at = getenv("PATH"); at && *at; at += *at == ':') {
		int len = (int)strcspn(at, ":");

		if (len && snprintf(path, PATH_MAX, "%.*s/%s", len, at, name) < PATH_MAX && access(path, X_OK) == 0)
			return true;
		at += len;
	}
	return false;
}

/* The tool of that name on PATH may belong to another installation. */
static bool capture_sibling(const char *launcher, const char *tool, const char *option, char output[OUTPUT_BYTES])
{
	char path[PATH_MAX + 32];

	if (!realpath(launcher, path))
		return false;
	snprintf(strrchr(path, '/'), 32, "/%s", tool);
	return capture(path, option, output);
}

/* Reads the first MAJOR[.MINOR[.PATCH]] in text. */
static unsigned long read_release(const char *text)
{
	unsigned long parts[3] = {0};
	char *at = strpbrk(text, "0123456789");

	for (unsigned int i = 0; at && i < 3 && isdigit((unsigned char)*at); i++) {
		parts[i] = strtoul(at, &at, 10);
		at += *at == '.';
	}
	return MPI_RELEASE(parts[0], parts[1], parts[2]);
}

int mpi_check_provider(const struct mpi_implementation *mpi)
{
	const char *launcher = mpi->launcher;
	char output[OUTPUT_BYTES];

	if (mpi->family == MPI_OPEN_MPI && *launcher && capture_sibling(launcher, "ompi_info", "--parsable", output) &&
	    !strstr(output, "mca:btl:ofi:"))
		return weft_set_error(
			WEFT_ENOTSUP,
			"the Open MPI of %s cannot use libfabric, because it lacks btl/ofi: "
			"use one that was configured --with-ofi, or build weft's components for it with -DWEFT_OPEN_MPI",
			launcher);
	return 0;
}

static int examine_mpich(const char *launcher, char output[OUTPUT_BYTES])
{
	char *device = capture_sibling(launcher, "mpichversion", NULL, output) ? strstr(output, "Device:") : NULL;

	if (!device)
		return weft_set_error(WEFT_ENOENT,
				      "no mpichversion beside %s names MPICH's device: "
				      "if it is ch4:ofi, give --mpi=mpich",
				      launcher);
	device += strlen("Device:");
	device += strspn(device, " \t");
	device[strcspn(device, "\n")] = 0;
	if (!strstr(device, "ch4") || !strstr(device, "ofi"))
		return weft_set_error(WEFT_ENOTSUP,
				      "the MPICH of %s cannot use libfabric, because its device is %.40s: "
				      "use one that was configured --with-device=ch4:ofi",
				      launcher, device);
	return 0;
}

static int examine(const char *launcher, struct mpi_implementation *out)
{
	char output[OUTPUT_BYTES];
	const char *version;

	capture(launcher, "--version", output);
	if ((version = strstr(output, "(Open MPI)")) || (version = strstr(output, "(OpenRTE)"))) {
		out->family = MPI_OPEN_MPI;
		out->release = read_release(version);
		out->is_release_exact = true;
		return 0;
	}
	if ((version = strstr(output, "HYDRA"))) {
		out->family = MPI_MPICH;
		out->release = read_release(version);
		return examine_mpich(launcher, output);
	}
	output[strcspn(output, "\n")] = 0;
	return weft_set_error(WEFT_ENOTSUP,
			      "%s is neither Open MPI nor MPICH (its version is \"%.60s\"): "
			      "choose one with --mpi",
			      launcher, output);
}

/* Whether choice is NAME or NAME-VERSION. */
static bool names_family(const char *choice, const char *name, unsigned long oldest, unsigned long *release)
{
	size_t len = strlen(name);

	if (!choice || strncmp(choice, name, len) != 0 || choice[len + strspn(choice + len, "-.0123456789")])
		return false;
	*release = choice[len] ? read_release(choice + len) : oldest;
	if (!strchr(choice, '.') && *release / MPI_RELEASE(1, 0, 0) == oldest / MPI_RELEASE(1, 0, 0))
		*release = oldest;
	return true;
}

int mpi_identify(const char *choice, struct mpi_implementation *out)
{
	struct mpi_implementation mpi = {.family = MPI_NOT_FOUND, .release = OLDEST_OPEN_MPI};
	char *launcher = mpi.launcher;
	int rc = 0;

	if (names_family(choice, "openmpi", OLDEST_OPEN_MPI, &mpi.release))
		mpi.family = MPI_OPEN_MPI;
	else if (names_family(choice, "mpich", OLDEST_MPICH, &mpi.release))
		mpi.family = MPI_MPICH;
	else if (find_program(choice ?: "mpirun", launcher) || (!choice && find_program("mpiexec", launcher)))
		rc = examine(launcher, &mpi);
	else if (choice)
		rc = weft_set_error(WEFT_ENOENT, "--mpi: '%s' is not openmpi, mpich or an installed launcher", choice);
	if (choice && !*launcher)
		mpi.is_release_exact = strchr(choice, '.') != strrchr(choice, '.');
	if (mpi.release < (mpi.family == MPI_MPICH ? OLDEST_MPICH : OLDEST_OPEN_MPI))
		rc = weft_set_error(WEFT_ENOTSUP, "%s %lu.%lu is too old: use at least Open MPI 4.1 or MPICH 4.0",
				    mpi.family == MPI_MPICH ? "MPICH" : "Open MPI", mpi.release / 1000000,
				    mpi.release / 1000 % 1000);
	if (rc == 0)
		*out = mpi;
	return rc;
}
