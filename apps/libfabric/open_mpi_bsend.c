/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Above the eager limit, Open MPI leaves a request from MPI_Bsend_init pointing into the attached buffer, so later starts send
 * old data. That limit is 64 KiB over TCP, but 4 KiB in btl/ofi. This file replaces such a request before each restart. Open
 * MPI does the same with one that is still sending, so its callers expect the handle to change.
 */
#include "open_mpi.h"
#include "provider.h"
#include "redirect.h"

#include <search.h>

#define MPI_ERR_NO_MEM 39
#define EAGER_BYTES 1000 /* in every btl, of which self has the lowest limit */

struct buffered_send {
	void *request; /* the key */
	const void *data;
	void *type, *comm; /* which the request keeps alive */
	int count, rank, tag;
	bool was_started;
};

static struct {
	int (*init)(const void *data, int count, void *type, int rank, int tag, void *comm, void **out);
	int (*start)(void **request);
	int (*start_all)(int count, void **requests);
	int (*release)(void **request);
	int (*type_size)(void *type, long long *size_bytes);
} mpi;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static void *sends;              /* a tree */
static _Atomic bool has_had_any; /* spares other programs the lock */

static int compare(const void *a, const void *b)
{
	uintptr_t left = (uintptr_t)((const struct buffered_send *)a)->request;
	uintptr_t right = (uintptr_t)((const struct buffered_send *)b)->request;

	return (left > right) - (left < right);
}

static int remember(struct buffered_send *send, void *request)
{
	void *node;

	send->request = request;
	pthread_mutex_lock(&lock);
	node = tsearch(send, &sends, compare);
	pthread_mutex_unlock(&lock);
	if (node)
		return 0;
	free(send);
	return MPI_ERR_NO_MEM;
}

/* Gives the request's entry, or NULL if it has none. */
static struct buffered_send *forget(void *const *request)
{
	struct buffered_send *send = NULL, **node;

	if (!request || !atomic_load_explicit(&has_had_any, memory_order_relaxed))
		return NULL;
	pthread_mutex_lock(&lock);
	node = tfind(&(struct buffered_send){.request = *request}, &sends, compare);
	if (node) {
		send = *node;
		tdelete(send, &sends, compare);
	}
	pthread_mutex_unlock(&lock);
	return send;
}

static int init(const void *data, int count, void *type, int rank, int tag, void *comm, void **out)
{
	int error = mpi.init(data, count, type, rank, tag, comm, out);
	struct buffered_send *send;
	long long size_bytes;

	if (error || rank < 0 || !count)
		return error;
	if (mpi.type_size(type, &size_bytes) == 0 && size_bytes <= EAGER_BYTES / count)
		return 0; /* the program may have copies of the handle, so it stays where it can */
	send = malloc(sizeof *send);
	if (!send)
		return MPI_ERR_NO_MEM;
	*send = (struct buffered_send){NULL, data, type, comm, count, rank, tag, false};
	atomic_store_explicit(&has_had_any, true, memory_order_relaxed);
	return remember(send, *out);
}

static int renew(void **request)
{
	struct buffered_send *send = forget(request);
	void *old;
	int error = 0;

	if (!send)
		return 0;
	old = *request;
	if (send->was_started)
		error = mpi.init(send->data, send->count, send->type, send->rank, send->tag, send->comm, request)
				?: mpi.release(&old);
	send->was_started = true;
	return remember(send, *request) ?: error;
}

static int start(void **request)
{
	return renew(request) ?: mpi.start(request);
}

static int start_all(int count, void **requests)
{
	int error = 0;

	for (int i = 0; requests && i < count && !error; i++)
		error = renew(requests + i);
	return error ?: mpi.start_all(count, requests);
}

static int release(void **request)
{
	free(forget(request));
	return mpi.release(request);
}

static bool find_mpi(void *library)
{
	return (mpi.init = dlsym(library, "PMPI_Bsend_init")) && (mpi.start = dlsym(library, "PMPI_Start")) &&
	       (mpi.start_all = dlsym(library, "PMPI_Startall")) &&
	       (mpi.release = dlsym(library, "PMPI_Request_free")) &&
	       (mpi.type_size = dlsym(library, "PMPI_Type_size_x"));
}

void wfi_ompi_fix_buffered_sends(void)
{
	wfi_redirect_mpi("PMPI_Request_free", find_mpi, release);
	wfi_redirect_mpi("PMPI_Start", find_mpi, start);
	wfi_redirect_mpi("PMPI_Startall", find_mpi, start_all);
	wfi_redirect_mpi("PMPI_Bsend_init", find_mpi, init);
}
