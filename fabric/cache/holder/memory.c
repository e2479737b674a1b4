/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Allocates a file's pages before anybody writes to them, so that a lack of memory is an error and not SIGBUS or an OOM kill.
 *
 * Huge pages come from MADV_COLLAPSE, which works with the default shmem_enabled=never. A hugetlb file could not have a blob's
 * exact size. The file may be resized by its writer at any time, so nothing here touches the mapping.
 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/mempolicy.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft/plan.h>

#define HEADROOM_BYTES (UINT64_C(16) << 20) /* for page tables, the heap and other processes */
#define NODES_MAX 1024

struct node_set {
	unsigned long words[NODES_MAX / LONG_BIT];
};

static bool has_node(const struct node_set *mask, int node)
{
	return node >= 0 && node < NODES_MAX && mask->words[node / LONG_BIT] >> node % LONG_BIT & 1;
}

static int allowed_nodes(int wanted, struct node_set *mask)
{
	if (syscall(SYS_get_mempolicy, NULL, mask->words, NODES_MAX + 1, NULL, MPOL_F_MEMS_ALLOWED) < 0)
		return weft__cache_system_error("the holder cannot place memory on NUMA nodes");
	if (wanted != WEFT_CACHE_NUMA_INTERLEAVE && !has_node(mask, wanted))
		return weft_set_error(WEFT_EINVAL, "the holder may use no NUMA node %d; `weft info` lists them",
				      wanted);
	return 0;
}

/* MPOL_INTERLEAVE would not do: it goes by page number, and a collapse follows the first page, whose number is always even. */
static int interleaved_node(const struct node_set *mask, uint64_t extent)
{
	uint64_t count = 0;

	for (int node = 0; node < NODES_MAX; node++)
		count += has_node(mask, node);
	for (int node = 0, seen = 0; node < NODES_MAX && count; node++)
		if (has_node(mask, node) && (uint64_t)seen++ == extent % count)
			return node;
	return 0;
}

static struct node_set only(int node)
{
	struct node_set mask = {{0}};

	mask.words[node / LONG_BIT] = 1UL << node % LONG_BIT;
	return mask;
}

/* Gives the allocated pages a policy of their own, so that automatic NUMA balancing does not move them to a reader. */
static int keep_in_place(const struct cache_file *file, const struct node_set *allowed)
{
	bool interleaved = file->numa_node == WEFT_CACHE_NUMA_INTERLEAVE;
	struct node_set mask = interleaved ? *allowed : only(file->numa_node);

	if (syscall(SYS_mbind, file->writable, file->allocated_bytes, interleaved ? MPOL_INTERLEAVE : MPOL_PREFERRED,
		    mask.words, NODES_MAX + 1, 0) < 0)
		return weft__cache_system_error("the holder cannot bind memory to NUMA nodes");
	return 0;
}

/* Sets this thread's policy. Preferred and not bound, because a full node must not wake the OOM killer. */
static int prefer_node(int node)
{
	struct node_set mask = only(node);

	if (syscall(SYS_set_mempolicy, MPOL_PREFERRED, mask.words, NODES_MAX + 1) < 0)
		return weft__cache_system_error("the holder cannot place memory on a NUMA node");
	return 0;
}

/* Where an extent of the current step begins. A file that has grown may start between huge pages. */
static uint64_t extent_offset(const struct cache_file *file, uint64_t index)
{
	uint64_t aligned = (file->allocated_bytes / CACHE_HUGE_BYTES + index) * CACHE_HUGE_BYTES;

	return MIN(MAX(aligned, file->allocated_bytes), file->size_bytes);
}

/* On node, unless that is negative. */
static int populate_extent(struct cache_file *file, uint64_t index, int node)
{
	uint64_t offset = extent_offset(file, index), len_bytes = extent_offset(file, index + 1) - offset;
	uint8_t *start = file->writable + offset;
	int actual = -1;

	/* A collapse needs one page to start from, and fills the rest with zeros. */
	file->extents[index].is_huge = len_bytes == CACHE_HUGE_BYTES &&
				       madvise(start, 1, WEFT_MADV_POPULATE_WRITE) == 0 &&
				       madvise(start, len_bytes, WEFT_MADV_COLLAPSE) == 0;
	if (!file->extents[index].is_huge && fallocate(file->write_fd, 0, (off_t)offset, (off_t)len_bytes) < 0)
		return weft_set_error(WEFT_ENOMEM, "the holder cannot allocate a blob's memory: %m");
	if (file->keep_writable) /* saves the worker the page faults */
		(void)madvise(start, len_bytes, WEFT_MADV_POPULATE_WRITE);
	file->extents[index].is_misplaced = node >= 0 &&
					    (syscall(SYS_get_mempolicy, &actual, NULL, 0, start + len_bytes - 1,
						     MPOL_F_NODE | MPOL_F_ADDR) < 0 ||
					     actual != node);
	return 0;
}

static int allocate_extent(struct pool_job *job, uint64_t index)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	struct node_set nodes = {{0}};
	int node = file->numa_node, rc;

	if (node == WEFT_CACHE_NUMA_ANY) { /* by first touch, so that a policy from numactl still holds */
		weft__job_pool_move_to_node(file->near_node);
		return populate_extent(file, index, node);
	}
	rc = allowed_nodes(node, &nodes);
	if (rc < 0)
		return rc;
	if (node == WEFT_CACHE_NUMA_INTERLEAVE)
		node = interleaved_node(&nodes, extent_offset(file, index) / CACHE_HUGE_BYTES);
	weft__job_pool_move_to_node(node);
	rc = prefer_node(node) ?: populate_extent(file, index, node);
	(void)syscall(SYS_set_mempolicy, MPOL_DEFAULT, NULL, 0);
	return rc;
}

static int commit_extents(struct cache_file *file)
{
	struct node_set nodes = {{0}};

	for (unsigned int i = 0; i < file->extent_count; i++) {
		uint64_t len_bytes = extent_offset(file, i + 1) - extent_offset(file, i);

		file->huge_bytes += file->extents[i].is_huge ? len_bytes : 0;
		file->misplaced_bytes += file->extents[i].is_misplaced ? len_bytes : 0;
	}
	file->allocated_bytes = extent_offset(file, file->extent_count);
	file->extent_count = 0;
	if (file->numa_node == WEFT_CACHE_NUMA_ANY)
		return 0;
	return allowed_nodes(file->numa_node, &nodes) ?: keep_in_place(file, &nodes);
}

static int check_available(uint64_t size_bytes)
{
	uint64_t available = weft_cgroup_memory_available(NULL);

	if (available >= size_bytes + HEADROOM_BYTES)
		return 0;
	return weft_set_error(WEFT_ENOMEM,
			      "the cache needs %" PRIu64 " MiB more, but the holder's cgroup or host has only %" PRIu64
			      " MiB left; lower the cache's budget or raise the memory limit",
			      (size_bytes + HEADROOM_BYTES) >> 20, available >> 20);
}

static int resize_and_map(struct cache_file *file)
{
	int rc;

	if (!weft_file_size_allowed(file->size_bytes) || ftruncate(file->write_fd, (off_t)file->size_bytes) < 0)
		return weft__cache_system_error("the holder cannot set a blob's size");
	file->mapped_bytes = file->size_bytes;
	rc = weft__cache_map(file->write_fd, file->mapped_bytes, PROT_READ | PROT_WRITE, &file->writable);
	if (rc == 0 && file->keep_writable)
		rc = weft__cache_map(file->fd, file->mapped_bytes, PROT_READ, &file->data);
	return rc;
}

/* A single extent is allocated at once, so that a slab needs no pool. */
static int start_extents(struct cache_file *file)
{
	/* At each step, because other processes allocate too. */
	int rc = check_available(file->size_bytes - file->allocated_bytes);

	if (rc == 0 && !file->writable)
		rc = resize_and_map(file);
	if (rc < 0)
		return rc;
	while (file->extent_count < CACHE_STEP_EXTENTS && extent_offset(file, file->extent_count) < file->size_bytes)
		file->extent_count++;
	if (file->extent_count > 1)
		return pool_job_split(&file->job, allocate_extent, file->extent_count);
	return file->extent_count ? allocate_extent(&file->job, 0) : 0;
}

int weft__file_allocate_step(struct pool_job *job)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	int rc;

	if (file->is_on_disk)
		return weft__disk_file_allocate(file);
	rc = file->extent_count ? 0 : start_extents(file);
	if (rc != 0)
		return rc;
	rc = commit_extents(file);
	if (rc < 0 || file->allocated_bytes < file->size_bytes)
		return rc < 0 ? rc : CACHE_PENDING;
	if (!file->keep_writable) {
		weft__cache_unmap(file->writable, file->mapped_bytes);
		file->writable = NULL;
	}
	return 0;
}
