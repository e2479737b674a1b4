/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a job needs from its launcher: a rank, a size, and an exchange of short strings between all ranks.
 */
#ifndef WEFT_JOB_LAUNCHER_H
#define WEFT_JOB_LAUNCHER_H

#include <weft/clock.h>
#include <weft/errors.h>
#include <weft/job.h>

#define JOB_SIZE_MAX (1u << 20)
/* With the terminating zero. Slurm ends the step when a PMI-1 request exceeds about 1 KiB. */
#define JOB_VALUE_BYTES 512

/* Takes one rank's value, which it may change. An error ends the exchange. */
typedef int job_value_fn(void *user, unsigned int rank, char *value);

struct job_launcher {
	const struct job_launcher_ops *ops;
	unsigned int rank, size;
	unsigned int round;               /* completed exchanges */
	uint64_t deadline_ns;             /* for open and for the exchanges */
	int fd;                           /* PMI-1: the socket. Slurm: the directory */
	char *name;                       /* PMI-1: the key-value space. Slurm: the directory's path */
	const struct weft_job_opts *opts; /* valid during weft_job_open */
};

struct job_launcher_ops {
	const char *name;
	/* Sets rank and size. */
	int (*open)(struct job_launcher *launcher);
	/* Publishes value (printable, without spaces or '='), waits for all ranks, and reports their values in rank order. */
	int (*exchange)(struct job_launcher *launcher, const char *value, job_value_fn *on_value, void *user);
	/* The rest may be NULL. All ranks have joined, or else this one gives up. */
	void (*end_exchange)(struct job_launcher *launcher, bool joined);
	/* Says which rank made the job fail. */
	void (*report_failure)(struct job_launcher *launcher, unsigned int rank);
	/* Tells the launcher that this rank ends in good order. */
	void (*finalize)(struct job_launcher *launcher);
};

extern const struct job_launcher_ops weft__job_pmix, weft__job_pmi1, weft__job_slurm;

/* Chooses the launcher by opts or the environment. After it, even after an error, the caller frees launcher->name. */
int weft__job_launcher_open(struct job_launcher *launcher, const struct weft_job_opts *opts);

/* A variable's value; NULL if it is unset or empty. */
const char *weft__job_getenv(const char *name);
/* Reads a launcher's rank and size from these variables. -WEFT_EINVAL. */
int weft__job_read_rank(struct job_launcher *launcher, const char *rank_variable, const char *size_variable);
/* Milliseconds until the deadline, rounded up and at most a second; 0 once it has passed. */
int weft__job_wait_ms(const struct job_launcher *launcher);
/* Sets the error for a deadline that has passed, and returns -WEFT_ETIMEDOUT. */
int weft__job_timed_out(const struct job_launcher *launcher);

#endif
