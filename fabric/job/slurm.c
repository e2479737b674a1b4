/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Slurm's environment alone (srun --mpi=none). It gives rank and size but no exchange, so the ranks use a private directory on a
 * shared file system: unlike a well-known port, that keeps the job's key from other users. In each round every rank writes the
 * file ROUND.RANK, and rank 0 joins these into ROUND.all, one line per rank.
 */
#include "job/launcher.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>

#define FILE_NAME_BYTES 32
#define POLL_MAX_MS 100
#define ADVICE "set WEFT_JOB_DIR to a writable directory that all hosts share, or use srun --mpi=pmix or --mpi=pmi2"

static int failed(const struct job_launcher *launcher, const char *verb)
{
	return weft_set_error(WEFT_EIO, "cannot %s %.200s: %m; " ADVICE, verb, launcher->name);
}

/* Job IDs repeat between clusters and after a requeue, so srun's address is part of a step's identity. */
static uint64_t hash_step(void)
{
	static const char *const variables[] = {"SLURM_JOB_ID", "SLURM_STEP_ID", "SLURM_RESTART_COUNT",
						"SLURM_CLUSTER_NAME", "SLURM_SRUN_COMM_PORT"};
	uint64_t hash = 0;

	for (size_t i = 0; i < sizeof variables / sizeof *variables; i++) {
		const char *value = weft__job_getenv(variables[i]);

		hash = weft_hash_u64(hash ^ weft_hash_string(value ? value : ""));
	}
	return hash;
}

static int slurm_open(struct job_launcher *launcher)
{
	const char *parent = weft__job_getenv(weft__job_getenv("WEFT_JOB_DIR") ? "WEFT_JOB_DIR" : "HOME");
	int rc = weft__job_read_rank(launcher, "SLURM_PROCID",
				     weft__job_getenv("SLURM_STEP_NUM_TASKS") ? "SLURM_STEP_NUM_TASKS"
									      : "SLURM_NTASKS");
	struct stat status;
	char *path;
	int fd;

	if (rc < 0)
		return rc;
	if (!weft__job_getenv("SLURM_JOB_ID") || !weft__job_getenv("SLURM_STEP_ID"))
		return weft_set_error(WEFT_EINVAL,
				      "SLURM_JOB_ID or SLURM_STEP_ID is not set: start the program with srun");
	if (!parent)
		return weft_set_error(WEFT_EINVAL, "HOME is not set: " ADVICE);
	if (asprintf(&path, "%s/.weft-job-%016llx", parent, (unsigned long long)hash_step()) < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for a job");
	launcher->name = path;
	if (mkdir(path, 0700) < 0 && errno != EEXIST)
		return failed(launcher, "create");
	fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0)
		return failed(launcher, "open");
	if (fstat(fd, &status) < 0 || status.st_uid != geteuid() || status.st_mode & 077) {
		close(fd);
		return weft_set_error(WEFT_EACCES, "%.200s is not private to this user: " ADVICE, path);
	}
	launcher->fd = fd;
	return 0;
}

static FILE *open_file(const struct job_launcher *launcher, const char *name, bool for_writing)
{
	int fd = openat(launcher->fd, name, O_CLOEXEC | (for_writing ? O_WRONLY | O_CREAT | O_TRUNC : O_RDONLY), 0600);
	FILE *file = fd < 0 ? NULL : fdopen(fd, for_writing ? "w" : "r");

	if (!file && fd >= 0)
		close(fd);
	return file;
}

/* Readers see the file whole or not at all. */
static int publish(const struct job_launcher *launcher, const char *name, const char *text)
{
	char temporary[FILE_NAME_BYTES + 4];
	FILE *file;
	bool written;

	snprintf(temporary, sizeof temporary, "%s.tmp", name);
	file = open_file(launcher, temporary, true);
	if (!file)
		return failed(launcher, "write in");
	written = fprintf(file, "%s\n", text) > 0;
	if (fclose(file) != 0 || !written || renameat(launcher->fd, temporary, launcher->fd, name) < 0)
		return failed(launcher, "write in");
	return 0;
}

/* Rank 0 publishes nothing until all others have, so the delay may be another rank's. */
static unsigned int first_missing(const struct job_launcher *launcher, unsigned int otherwise)
{
	char name[FILE_NAME_BYTES];

	for (unsigned int rank = 0; rank < launcher->size; rank++) {
		snprintf(name, sizeof name, "%u.%u", launcher->round, rank);
		if (faccessat(launcher->fd, name, F_OK, 0) < 0)
			return rank;
	}
	return otherwise;
}

/* Gives the file that rank `writer` publishes; NULL with *error. */
static FILE *await(const struct job_launcher *launcher, const char *name, unsigned int writer, int *error)
{
	for (int pause_ms = 1;; pause_ms += pause_ms < POLL_MAX_MS) {
		/* Opening the directory makes NFS drop its cached "no such file". */
		int directory = open(launcher->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		FILE *file;

		if (directory < 0) {
			*error = weft_set_error(WEFT_EPEERRESET, "another rank could not join the job: see its output");
			return NULL;
		}
		close(directory);
		file = open_file(launcher, name, false);
		if (file)
			return file;
		if (errno != ENOENT) {
			*error = failed(launcher, "read in");
			return NULL;
		}
		if (!weft__job_wait_ms(launcher)) {
			*error = weft_set_error(WEFT_ETIMEDOUT,
						"rank %u wrote nothing to %.200s within WEFT_JOB_TIMEOUT: " ADVICE,
						first_missing(launcher, writer), launcher->name);
			return NULL;
		}
		poll(NULL, 0, pause_ms);
	}
}

static int read_value(const struct job_launcher *launcher, FILE *file, char value[JOB_VALUE_BYTES + 1])
{
	char *end = fgets(value, JOB_VALUE_BYTES + 1, file) ? strchr(value, '\n') : NULL;

	if (!end)
		return weft_set_error(WEFT_EIO, "a file in %.200s is damaged: remove the directory", launcher->name);
	*end = 0;
	return 0;
}

static int gather(const struct job_launcher *launcher, const char *all_name)
{
	char name[FILE_NAME_BYTES], *all = malloc((size_t)launcher->size * JOB_VALUE_BYTES + 1), *end = all;
	int rc = 0;

	if (!all)
		return weft_set_error(WEFT_ENOMEM, "no memory for the addresses of %u ranks", launcher->size);
	for (unsigned int rank = 0; rc == 0 && rank < launcher->size; rank++) {
		FILE *file;

		snprintf(name, sizeof name, "%u.%u", launcher->round, rank);
		file = await(launcher, name, rank, &rc);
		if (!file)
			break;
		if (rank)
			*end++ = '\n';
		rc = read_value(launcher, file, end);
		end += rc == 0 ? strlen(end) : 0;
		fclose(file);
	}
	if (rc == 0)
		rc = publish(launcher, all_name, all);
	free(all);
	return rc;
}

static int slurm_exchange(struct job_launcher *launcher, const char *value, job_value_fn *on_value, void *user)
{
	char name[FILE_NAME_BYTES], theirs[JOB_VALUE_BYTES + 1];
	FILE *all;
	int rc;

	snprintf(name, sizeof name, "%u.%u", launcher->round, launcher->rank);
	rc = publish(launcher, name, value);
	snprintf(name, sizeof name, "%u.all", launcher->round);
	if (rc == 0 && launcher->rank == 0)
		rc = gather(launcher, name);
	all = rc == 0 ? await(launcher, name, 0, &rc) : NULL;
	if (!all)
		return rc;
	for (unsigned int rank = 0; rc == 0 && rank < launcher->size; rank++) {
		rc = read_value(launcher, all, theirs);
		if (rc == 0)
			rc = on_value(user, rank, theirs);
	}
	fclose(all);
	return rc;
}

/* Rank 0 removes the directory after a good start. After a bad one any rank does, which also ends the others' wait. */
static void slurm_end_exchange(struct job_launcher *launcher, bool joined)
{
	DIR *directory = launcher->fd >= 0 && (!joined || launcher->rank == 0) ? fdopendir(launcher->fd) : NULL;

	if (directory) {
		for (const struct dirent *entry; (entry = readdir(directory));)
			(void)unlinkat(launcher->fd, entry->d_name, 0);
		closedir(directory);
		(void)rmdir(launcher->name);
	} else if (launcher->fd >= 0) {
		close(launcher->fd);
	}
	launcher->fd = -1;
}

const struct job_launcher_ops weft__job_slurm = {
	.name = "slurm",
	.open = slurm_open,
	.exchange = slurm_exchange,
	.end_exchange = slurm_end_exchange,
};
