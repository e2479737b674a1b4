/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out from the environment which launcher started this process.
 */
#include "job/launcher.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/parse.h>

/* Slurm's batch, interactive and external steps have IDs from here on. They run one process, whatever SLURM_NTASKS says. */
#define SLURM_SPECIAL_STEPS 0xfffffff0u

const char *weft__job_getenv(const char *name)
{
	const char *value = secure_getenv(name);

	return value && *value ? value : NULL;
}

static int read_number(const char *variable, uint64_t min, uint64_t max, unsigned int *out)
{
	const char *text = weft__job_getenv(variable);
	uint64_t number;

	if (!text)
		return weft_set_error(WEFT_EINVAL, "%s is not set: start the program with srun, mpirun or weft run",
				      variable);
	if (weft_parse_number(text, min, max, &number) < 0)
		return weft_set_error(WEFT_EINVAL, "%s: %s", variable, weft_last_error());
	*out = (unsigned int)number;
	return 0;
}

int weft__job_read_rank(struct job_launcher *launcher, const char *rank_variable, const char *size_variable)
{
	int rc = read_number(size_variable, 1, JOB_SIZE_MAX, &launcher->size);

	return rc < 0 ? rc : read_number(rank_variable, 0, launcher->size - 1, &launcher->rank);
}

int weft__job_wait_ms(const struct job_launcher *launcher)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	if (now_ns >= launcher->deadline_ns)
		return 0;
	return launcher->deadline_ns - now_ns >= 1000000000 ? 1000
							    : (int)((launcher->deadline_ns - now_ns) / 1000000) + 1;
}

int weft__job_timed_out(const struct job_launcher *launcher)
{
	return weft_set_error(WEFT_ETIMEDOUT,
			      "rank %u: not all %u ranks joined the job in time: check that each calls weft_job_open, "
			      "or raise WEFT_JOB_TIMEOUT",
			      launcher->rank, launcher->size);
}

static int open_alone(struct job_launcher *launcher)
{
	launcher->size = 1;
	return 0;
}

static int exchange_alone(struct job_launcher *launcher, const char *value, job_value_fn *on_value, void *user)
{
	char copy[JOB_VALUE_BYTES];

	(void)launcher;
	snprintf(copy, sizeof copy, "%s", value);
	return on_value(user, 0, copy);
}

static const struct job_launcher_ops alone = {.name = "none", .open = open_alone, .exchange = exchange_alone};

static int open_custom(struct job_launcher *launcher)
{
	launcher->rank = launcher->opts->rank;
	launcher->size = launcher->opts->rank_count;
	if (launcher->rank >= launcher->size || launcher->size > JOB_SIZE_MAX)
		return weft_set_error(WEFT_EINVAL, "rank %u must be less than rank_count %u, which can be at most %u",
				      launcher->rank, launcher->size, JOB_SIZE_MAX);
	return 0;
}

static int exchange_custom(struct job_launcher *launcher, const char *value, job_value_fn *on_value, void *user)
{
	char record[JOB_VALUE_BYTES] = "", (*all)[JOB_VALUE_BYTES] = calloc(launcher->size, sizeof *all);
	int rc;

	if (!all)
		return weft_set_error(WEFT_ENOMEM, "no memory for the records of %u ranks", launcher->size);
	snprintf(record, sizeof record, "%s", value);
	rc = launcher->opts->exchange(record, sizeof record, all, launcher->opts->user);
	if (rc != 0)
		rc = weft_set_error(rc < 0 ? -rc : WEFT_EIO, "rank %u: the job's exchange callback failed",
				    launcher->rank);
	for (unsigned int rank = 0; rc == 0 && rank < launcher->size; rank++) {
		all[rank][JOB_VALUE_BYTES - 1] = 0;
		rc = on_value(user, rank, all[rank]);
	}
	explicit_bzero(record, sizeof record);
	explicit_bzero(all[0], sizeof all[0]);
	free(all);
	return rc;
}

static const struct job_launcher_ops custom = {.name = "custom", .open = open_custom, .exchange = exchange_custom};

static unsigned long number_or(const char *variable, unsigned long otherwise)
{
	const char *text = weft__job_getenv(variable);

	return text ? strtoul(text, NULL, 10) : otherwise;
}

/* Tasks that were started together must not each run as a job of one. */
static int check_alone(void)
{
	static const char *const sizes[] = {"PMI_SIZE", "OMPI_COMM_WORLD_SIZE"};

	for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++)
		if (number_or(sizes[i], 1) > 1)
			return weft_set_error(WEFT_EINVAL,
					      "%s says that this is one of %lu tasks, but neither PMI_FD nor "
					      "PMIX_NAMESPACE is set, so each would run alone: keep the launcher's "
					      "environment, or set WEFT_JOB_LAUNCHER=none if that is intended",
					      sizes[i], number_or(sizes[i], 1));
	return 0;
}

static int choose(const struct job_launcher_ops **out)
{
	static const struct job_launcher_ops *const all[] = {&weft__job_pmix, &weft__job_pmi1, &weft__job_slurm,
							     &alone};
	const char *wanted = weft__job_getenv("WEFT_JOB_LAUNCHER");
	bool has_pmix = weft__job_getenv("PMIX_NAMESPACE");

	for (size_t i = 0; wanted && i < sizeof all / sizeof all[0]; i++)
		if (strcmp(wanted, all[i]->name) == 0) {
			*out = all[i];
			return 0;
		}
	if (wanted)
		return weft_set_error(WEFT_EINVAL, "WEFT_JOB_LAUNCHER: \"%.40s\" is not one of pmix, pmi1, slurm, none",
				      wanted);
	/* An mpirun starts its daemons with srun, whose variables the ranks then inherit: the inner launcher counts. */
	if (weft__job_getenv("PMI_FD") && !(has_pmix && weft__job_getenv("OMPI_COMM_WORLD_SIZE")))
		*out = &weft__job_pmi1;
	else if (has_pmix)
		*out = &weft__job_pmix;
	else if (number_or("SLURM_STEP_ID", SLURM_SPECIAL_STEPS) < SLURM_SPECIAL_STEPS || number_or("SLURM_PROCID", 0))
		*out = &weft__job_slurm;
	else
		return check_alone();
	return 0;
}

int weft__job_launcher_open(struct job_launcher *launcher, const struct weft_job_opts *opts)
{
	static atomic_bool joined;
	uint64_t now_ns = weft_clock_now(weft_clock_real());
	int rc;

	*launcher = (struct job_launcher){
		.ops = &alone,
		.fd = -1,
		.deadline_ns = opts->timeout_ns < WEFT_NEVER - now_ns ? now_ns + opts->timeout_ns : WEFT_NEVER,
		.opts = opts,
	};
	if (opts->exchange) {
		launcher->ops = &custom;
		return custom.open(launcher);
	}
	rc = choose(&launcher->ops);
	if (rc < 0)
		return rc;
	if (launcher->ops != &alone && atomic_exchange_explicit(&joined, true, memory_order_relaxed))
		return weft_set_error(WEFT_EBUSY,
				      "this process has called weft_job_open already; a launcher allows it once");
	return launcher->ops->open(launcher);
}
