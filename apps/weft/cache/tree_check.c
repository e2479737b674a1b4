/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices that a shared tree has changed since it was written. A list beside the tree has a hash of each entry's metadata, followed
 * by its path. A directory's time covers added entries.
 */
#include "cache/tree.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft_internal/parallel.h>

#define LIST "list"
#define BATCH_ENTRIES 256
#define BATCHES_MAX (WEFT_CACHE_DIRECTORY_ENTRIES_MAX / BATCH_ENTRIES + 2)
#define TICK_MAX_MS 20

struct tree_check {
	int root;
	const char *batches[BATCHES_MAX + 1]; /* the last one is the end */
};

/* Not the change time, which a hard link from elsewhere alters, nor the inode number, which overlayfs may not keep. */
static uint64_t hash_of(const struct stat *info)
{
	uint64_t hash = weft_hash_u64((uint64_t)info->st_size ^ (uint64_t)info->st_mode << 48);

	return weft_hash_u64(hash ^ (uint64_t)info->st_mtim.tv_sec << 30 ^ (uint64_t)info->st_mtim.tv_nsec);
}

/* File times advance in ticks, so a write within the last one could leave its time as it is. */
static void await_tick(void)
{
	struct timespec start, now;

	clock_gettime(CLOCK_REALTIME_COARSE, &start);
	for (int i = 0; i < TICK_MAX_MS; i++) {
		clock_gettime(CLOCK_REALTIME_COARSE, &now);
		if (now.tv_nsec != start.tv_nsec)
			return;
		cache_sleep(1000000);
	}
}

static bool list_entry(FILE *list, int root, const char *path)
{
	struct stat info;
	uint64_t hash;

	if (fstatat(root, path, &info, AT_SYMLINK_NOFOLLOW) < 0)
		return false;
	hash = hash_of(&info);
	return fwrite(&hash, sizeof hash, 1, list) == 1 && fwrite(path, strlen(path) + 1, 1, list) == 1;
}

bool tree_check_record(int parent, int root, const struct tree_source *source)
{
	int fd = openat(parent, LIST, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, S_IRUSR | S_IWUSR);
	FILE *list = fd < 0 ? NULL : fdopen(fd, "w");
	bool is_listed = true;

	if (!list) {
		if (fd >= 0)
			close(fd);
		return false;
	}
	for (size_t i = 0; is_listed && i < tree_count(source); i++)
		is_listed = list_entry(list, root, tree_entry(source, i).path);
	is_listed = is_listed && list_entry(list, root, "."); /* last, so that it marks a complete list */
	await_tick();
	return fclose(list) == 0 && is_listed;
}

/* Each directory is opened once for its entries in a row, which shortens the lookups. */
static int check_batch(size_t batch, bool is_caller, void *user)
{
	const struct tree_check *check = user;
	char parent_path[PATH_MAX + 1] = "";
	int parent = -1, rc = 0;

	(void)is_caller;
	for (const char *at = check->batches[batch]; rc == 0 && at < check->batches[batch + 1]; at += strlen(at) + 1) {
		const char *path = at + sizeof(uint64_t), *slash = strrchr(path, '/');
		size_t len = slash ? (size_t)(slash + 1 - path) : 0;
		struct stat info;
		uint64_t hash;

		memcpy(&hash, at, sizeof hash);
		at = path;
		if (len && (strlen(parent_path) != len || memcmp(parent_path, path, len) != 0)) {
			if (parent >= 0)
				close(parent);
			snprintf(parent_path, sizeof parent_path, "%.*s", (int)len, path);
			parent = openat(check->root, parent_path, O_PATH | O_DIRECTORY | O_CLOEXEC);
		}
		if (fstatat(len ? parent : check->root, path + len, &info, AT_SYMLINK_NOFOLLOW) < 0 ||
		    hash_of(&info) != hash)
			rc = -WEFT_EIO;
	}
	if (parent >= 0)
		close(parent);
	return rc;
}

/* Returns their number, or 0 if the list is incomplete. */
static size_t split_into_batches(struct tree_check *check, const char *at, const char *end)
{
	for (size_t count = 0; count / BATCH_ENTRIES < BATCHES_MAX && (size_t)(end - at) > sizeof(uint64_t); count++) {
		const char *path = at + sizeof(uint64_t), *zero = memchr(path, '\0', (size_t)(end - path));

		if (!zero)
			break;
		if (count % BATCH_ENTRIES == 0)
			check->batches[count / BATCH_ENTRIES] = at;
		at = check->batches[count / BATCH_ENTRIES + 1] = zero + 1;
		if (strcmp(path, ".") == 0)
			return count / BATCH_ENTRIES + 1;
	}
	return 0;
}

bool tree_check_passes(int parent, int root)
{
	int fd = openat(parent, LIST, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct tree_check check = {.root = root};
	char *list = MAP_FAILED;
	struct stat info;
	size_t count;
	bool passes;

	if (fd >= 0 && fstat(fd, &info) == 0)
		list = mmap(NULL, (size_t)info.st_size, PROT_READ, MAP_PRIVATE | MAP_POPULATE, fd, 0);
	if (fd >= 0)
		close(fd);
	if (list == MAP_FAILED)
		return false;
	count = split_into_batches(&check, list, list + info.st_size);
	passes = count && parallel_for(count, check_batch, &check) == 0;
	munmap(list, (size_t)info.st_size);
	return passes;
}
