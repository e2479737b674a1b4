/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A PMIx client, for Open MPI's mpirun and srun --mpi=pmix. It uses only put, fence and get: launchers differ in the rest, and
 * some hang on events. Most of the header's macros call into the library, which is not linked, so they are avoided.
 */
#include "job/launcher.h"

#define WITHOUT_PMIX "use srun --mpi=pmi2 or --mpi=none, MPICH's mpiexec or weft run"

#ifdef WEFT_HAVE_PMIX

#include <dlfcn.h>
#include <pmix.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* Static, as is the library's own state: a fence may complete after its caller has given up. */
static struct {
	__typeof__(PMIx_Init) *init;
	__typeof__(PMIx_Finalize) *finalize;
	__typeof__(PMIx_Put) *put;
	__typeof__(PMIx_Commit) *commit;
	__typeof__(PMIx_Fence_nb) *fence;
	__typeof__(PMIx_Get) *get;
	__typeof__(PMIx_Error_string) *error_string;
	pmix_proc_t self;
	sem_t fenced;
	pmix_status_t fence_status;
} pmix;

#define LOAD(field, symbol) (*(void **)&pmix.field = dlsym(library, symbol))

static int load(void)
{
	/* Global, for its plug-ins; never unloaded, since it starts threads. */
	void *library = dlopen("libpmix.so.2", RTLD_NOW | RTLD_GLOBAL);

	if (library && LOAD(init, "PMIx_Init") && LOAD(finalize, "PMIx_Finalize") && LOAD(put, "PMIx_Put") &&
	    LOAD(commit, "PMIx_Commit") && LOAD(fence, "PMIx_Fence_nb") && LOAD(get, "PMIx_Get") &&
	    LOAD(error_string, "PMIx_Error_string"))
		return 0;
	return weft_set_error(WEFT_ENODEV, "the launcher uses PMIx, but %s: install libpmix, or " WITHOUT_PMIX,
			      dlerror());
}

static int failed(const char *function, pmix_status_t status)
{
	return weft_set_error(WEFT_EIO, "%s failed with %s: check the launcher's output, or " WITHOUT_PMIX, function,
			      pmix.error_string(status));
}

/* Gives *out, which has this type. */
static int get(pmix_rank_t rank, const char *key, pmix_data_type_t type, pmix_value_t **out)
{
	pmix_proc_t proc = pmix.self;
	pmix_status_t status;

	proc.rank = rank;
	status = pmix.get(&proc, key, NULL, 0, out);
	if (status == PMIX_SUCCESS && (*out)->type != type) {
		free(*out);
		status = PMIX_ERR_TYPE_MISMATCH;
	}
	if (status == PMIX_SUCCESS)
		return 0;
	failed("PMIx_Get", status);
	return -WEFT_EIO;
}

static int pmix_open(struct job_launcher *launcher)
{
	pmix_value_t *size;
	pmix_status_t status;
	int rc = load();

	if (rc < 0)
		return rc;
	sem_init(&pmix.fenced, 0, 0);
	status = pmix.init(&pmix.self, NULL, 0);
	if (status != PMIX_SUCCESS)
		return failed("PMIx_Init", status);
	rc = get(PMIX_RANK_WILDCARD, PMIX_JOB_SIZE, PMIX_UINT32, &size);
	if (rc < 0)
		return rc;
	launcher->rank = pmix.self.rank;
	launcher->size = size->data.uint32;
	free(size);
	if (launcher->rank >= launcher->size || launcher->size > JOB_SIZE_MAX)
		return weft_set_error(WEFT_EINVAL, "PMIx says that this is rank %u of %u", launcher->rank,
				      launcher->size);
	return 0;
}

static void on_fenced(pmix_status_t status, void *user)
{
	(void)user;
	pmix.fence_status = status;
	sem_post(&pmix.fenced);
}

/* Not the blocking call, because launchers ignore its timeout. */
static int fence(struct job_launcher *launcher)
{
	static const pmix_info_t collect = {.key = PMIX_COLLECT_DATA, .value = {.type = PMIX_BOOL, .data.flag = true}};
	pmix_status_t status = pmix.fence(NULL, 0, &collect, 1, on_fenced, NULL);
	struct timespec until;

	if (status != PMIX_SUCCESS)
		return status == PMIX_OPERATION_SUCCEEDED ? 0 : failed("PMIx_Fence", status);
	do {
		if (!weft__job_wait_ms(launcher))
			return weft__job_timed_out(launcher);
		clock_gettime(CLOCK_REALTIME, &until);
		until.tv_sec++;
	} while (sem_timedwait(&pmix.fenced, &until) < 0);
	return pmix.fence_status == PMIX_SUCCESS ? 0 : failed("PMIx_Fence", pmix.fence_status);
}

static int pmix_exchange(struct job_launcher *launcher, const char *value, job_value_fn *on_value, void *user)
{
	pmix_value_t mine = {.type = PMIX_STRING, .data.string = (char *)value}, *theirs;
	pmix_status_t status;
	pmix_key_t key;
	int rc;

	snprintf(key, sizeof key, "weft-%u", launcher->round);
	status = pmix.put(PMIX_GLOBAL, key, &mine);
	if (status == PMIX_SUCCESS)
		status = pmix.commit();
	rc = status == PMIX_SUCCESS ? fence(launcher) : failed("PMIx_Put", status);
	for (unsigned int rank = 0; rc == 0 && rank < launcher->size; rank++) {
		rc = get(rank, key, PMIX_STRING, &theirs);
		if (rc < 0)
			break;
		rc = on_value(user, rank, theirs->data.string ? theirs->data.string : (char[]){""});
		free(theirs->data.string);
		free(theirs);
	}
	return rc;
}

static void pmix_finalize(struct job_launcher *launcher)
{
	(void)launcher;
	pmix.finalize(NULL, 0);
}

const struct job_launcher_ops weft__job_pmix = {
	.name = "pmix",
	.open = pmix_open,
	.exchange = pmix_exchange,
	.finalize = pmix_finalize,
};

#else

static int pmix_open(struct job_launcher *launcher)
{
	(void)launcher;
	return weft_set_error(WEFT_ENODEV,
			      "the launcher uses PMIx, but weft was built without libpmix-dev: " WITHOUT_PMIX);
}

const struct job_launcher_ops weft__job_pmix = {.name = "pmix", .open = pmix_open};

#endif
