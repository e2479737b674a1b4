/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Windows whose ranks share a host. The origin reaches the target's memory through the kernel, and the locks and counters are in
 * shared memory, so that nothing waits for the target.
 */
#include "window.h"

#include <fcntl.h>
#include <ompi/mca/coll/coll.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <weft/random.h>

#define RANKS_MAX 1024

/* The atomics are sequentially consistent: each change publishes the accesses before it to the rank that sees the change. */
struct wompi_shared {
	_Alignas(64) pthread_mutex_t mutex; /* for accumulates and the next two */
	struct iovec attached;
	uint64_t attached_version;
	_Atomic int holder_count; /* of its lock; -1: one has it exclusively */
	_Atomic int completed_count;
	_Atomic bool
		has_posted[RANKS_MAX]; /* to this rank. A target cannot post again before the origin has completed */
};

static size_t shared_bytes(const struct wompi_window *window)
{
	return (size_t)window->size * sizeof(struct wompi_shared);
}

void wompi_local_offer(const struct wompi_window *window, struct wompi_window_info *mine)
{
	mine->fd = -1;
	if (!wompi.uses_shm || !wompi.uses_single_copy || window->size > RANKS_MAX ||
	    weft_random_system(&mine->token) < 0)
		return;
	if (window->rank == 0 && ((mine->fd = memfd_create("weft-window", MFD_CLOEXEC)) < 0 ||
				  ftruncate(mine->fd, (off_t)shared_bytes(window)) < 0))
		return;
	mine->host = wompi.host;
	mine->pid = getpid();
	mine->token_address = (uintptr_t)&mine->token;
}

static bool can_reach(const struct wompi_window_info *info)
{
	uint64_t token = 0;
	struct iovec ours = {&token, sizeof token}, theirs = {(void *)(uintptr_t)info->token_address, sizeof token};

	return info->host == wompi.host && process_vm_readv(info->pid, &ours, 1, &theirs, 1, 0) == sizeof token &&
	       token == info->token;
}

static struct wompi_shared *map_shared(const struct wompi_window *window)
{
	pthread_mutexattr_t attributes;
	struct wompi_shared *shared;
	char path[64];
	int fd;

	for (int rank = 0; rank < window->size; rank++)
		if (!can_reach(&window->ranks[rank].info))
			return NULL;
	snprintf(path, sizeof path, "/proc/%d/fd/%d", window->ranks->info.pid, window->ranks->info.fd);
	fd = open(path, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return NULL;
	shared = mmap(NULL, shared_bytes(window), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	close(fd);
	if (shared == MAP_FAILED)
		return NULL;
	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
	pthread_mutex_init(&shared[window->rank].mutex, &attributes);
	pthread_mutexattr_destroy(&attributes);
	return shared;
}

int wompi_local_open(struct wompi_window *window)
{
	mca_coll_base_comm_coll_t *coll = window->comm->c_coll;
	int is_mapped, error;

	window->shared = map_shared(window);
	is_mapped = window->shared != NULL;
	error = coll->coll_allreduce(MPI_IN_PLACE, &is_mapped, 1, MPI_INT, MPI_LAND, window->comm,
				     coll->coll_allreduce_module);
	if (!is_mapped)
		wompi_local_close(window);
	return error;
}

void wompi_local_close(struct wompi_window *window)
{
	if (window->shared)
		munmap(window->shared, shared_bytes(window));
	window->shared = NULL;
}

void wompi_local_copy(const struct wompi_window *window, int rank, struct iovec ours, const struct iovec *blocks,
		      size_t count, bool writes)
{
	ssize_t copied = (writes ? process_vm_writev : process_vm_readv)(window->ranks[rank].info.pid, &ours, 1, blocks,
									 count, 0);
	int cause = copied < 0 ? errno : EFAULT;

	if (copied != (ssize_t)ours.iov_len) {
		wmpi_wait_for_launcher();
		wompi_abort("it cannot access the memory of rank %d of a window: %s", rank, strerror(cause));
	}
	wompi.single_copy_bytes += ours.iov_len;
}

void wompi_local_begin(struct wompi_window *window, int rank)
{
	struct wompi_shared *shared = window->shared ? &window->shared[rank] : NULL;
	struct wompi_window_rank *target = &window->ranks[rank];
	struct iovec theirs;

	if (!shared)
		return;
	if (pthread_mutex_lock(&shared->mutex)) {
		wmpi_wait_for_launcher();
		wompi_abort("a rank has died during an access to a window");
	}
	if (target->attached_version == shared->attached_version)
		return;
	theirs = shared->attached;
	free(target->attached);
	target->attached = wompi_allocate(theirs.iov_len);
	target->attached_count = theirs.iov_len / sizeof *target->attached;
	target->attached_version = shared->attached_version;
	wompi_local_copy(window, rank, (struct iovec){target->attached, theirs.iov_len}, &theirs, 1, false);
}

void wompi_local_end(struct wompi_window *window, int rank, bool has_changed_attached)
{
	struct wompi_shared *shared = window->shared ? &window->shared[rank] : NULL;
	struct wompi_window_rank *target = &window->ranks[rank];

	if (!shared)
		return;
	if (has_changed_attached) {
		shared->attached = (struct iovec){target->attached, target->attached_count * sizeof *target->attached};
		shared->attached_version = ++target->attached_version;
	}
	pthread_mutex_unlock(&shared->mutex);
}

void wompi_local_notify(struct wompi_window *window, int rank, enum wompi_window_type type)
{
	struct wompi_window_rank *target = &window->ranks[rank];
	struct wompi_shared *shared = &window->shared[rank];

	if (type == WOMPI_POST)
		atomic_store(&shared->has_posted[window->rank], true);
	else if (type == WOMPI_COMPLETE)
		atomic_fetch_add(&shared->completed_count, 1);
	else if (type == WOMPI_UNLOCK)
		atomic_fetch_add(&shared->holder_count, target->is_exclusive ? 1 : -1);
	else
		target->is_exclusive = type == WOMPI_LOCK_EXCLUSIVE;
}

/* Readers overtake a waiting writer, as in window_target.c. */
static bool try_lock(struct wompi_shared *shared, bool is_exclusive)
{
	int count = atomic_load(&shared->holder_count);

	while (is_exclusive ? count == 0 : count >= 0)
		if (atomic_compare_exchange_weak(&shared->holder_count, &count, is_exclusive ? -1 : count + 1))
			return true;
	return false;
}

void wompi_local_poll(struct wompi_window *window, int rank)
{
	struct wompi_window_rank *target = &window->ranks[rank];

	if (!window->shared)
		return;
	if (target->lock == WOMPI_LOCK_REQUESTED && try_lock(&window->shared[rank], target->is_exclusive))
		target->lock = WOMPI_LOCK_HELD;
	target->posts += atomic_exchange(&window->shared[window->rank].has_posted[rank], false);
	window->completed_count += atomic_exchange(&window->shared[window->rank].completed_count, 0);
}
