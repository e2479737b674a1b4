/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices that a shared tree has changed since it was written. A list beside the tree has a hash of each entry's metadata, followed
 * by its path. A directory's time covers added entries.
 *
 * Comparing all entries is too slow for each start. So a process that does it first sets a one-shot inotify watch on each directory.
 * Any change makes the kernel drop a watch, so later processes only look whether /proc still lists the same watches.
 */
#include "cache/tree.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft_internal/parallel.h>

#define LIST "list"
#define WATCHES "watches" /* a symbolic link whose text is a hash and the path of what was hashed */
#define WATCHES_BYTES 96
#define READ_BYTES 32768 /* stdio would read /proc in steps of 1 KiB */
#define CHANGES (IN_MODIFY | IN_CLOSE_WRITE | IN_ATTRIB | IN_CREATE | IN_DELETE | IN_MOVE)
#define BATCH_ENTRIES 256
#define BATCHES_MAX (WEFT_CACHE_DIRECTORY_ENTRIES_MAX / BATCH_ENTRIES + 2)
#define TICK_MAX_MS 20

struct tree_check {
	int root;
	const char *batches[BATCHES_MAX + 1]; /* the last one is the end */
};

/* ---- the list ---- */

/* Its lowest bit marks a directory. A hard link from elsewhere alters the change time, and overlayfs may alter inode numbers. */
static uint64_t hash_of(const struct stat *info)
{
	uint64_t hash = weft_hash_u64((uint64_t)info->st_size ^ (uint64_t)info->st_mode << 48);

	hash = weft_hash_u64(hash ^ (uint64_t)info->st_mtim.tv_sec << 30 ^ (uint64_t)info->st_mtim.tv_nsec);
	return hash << 1 | S_ISDIR(info->st_mode);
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

static int check_batch(size_t batch, bool is_caller, void *user)
{
	const struct tree_check *check = user;
	struct tree_cursor cursor = {.root = check->root, .fd = -1};
	int rc = 0;

	(void)is_caller;
	for (const char *at = check->batches[batch]; rc == 0 && at < check->batches[batch + 1]; at += strlen(at) + 1) {
		const char *name;
		struct stat info;
		uint64_t hash;

		memcpy(&hash, at, sizeof hash);
		at += sizeof hash;
		name = tree_cursor_seek(&cursor, at);
		if (!name || fstatat(cursor.fd, name, &info, AT_SYMLINK_NOFOLLOW) < 0 || hash_of(&info) != hash)
			rc = -WEFT_EIO;
	}
	tree_cursor_close(&cursor);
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

/* ---- the watches ---- */

/* Writes the text of the link WATCHES for that file in /proc. */
static bool describe_watches(const char *path, char text[WATCHES_BYTES])
{
	FILE *file = fopen(path, "re");
	uint64_t hash = 0;
	char line[256], buffer[READ_BYTES];
	bool is_read;

	if (!file)
		return false;
	(void)setvbuf(file, buffer, _IOFBF, sizeof buffer);
	while (fgets(line, sizeof line, file))
		hash = weft_hash_u64(hash ^ weft_hash_string(line));
	is_read = !ferror(file);
	(void)fclose(file);
	return is_read && snprintf(text, WATCHES_BYTES, "%016" PRIx64 "%s", hash, path) < WATCHES_BYTES;
}

static bool has_all_watches(int parent)
{
	char recorded[WATCHES_BYTES] = "", current[WATCHES_BYTES];

	return readlinkat(parent, WATCHES, recorded, sizeof recorded - 1) > 0 && strchr(recorded, '/') &&
	       describe_watches(strchr(recorded, '/'), current) && strcmp(recorded, current) == 0;
}

/* Gives a descriptor and the link's text, or -1 if the host's limits do not allow it. */
static int add_watches(int root, const char *at, const char *end, char text[WATCHES_BYTES])
{
	char pid[16] = "", path[PATH_MAX + 32];
	int fd = inotify_init1(IN_CLOEXEC);
	bool is_watched = fd >= 0 && readlink("/proc/self", pid, sizeof pid - 1) > 0;

	for (; is_watched && at < end; at += strlen(at) + 1) {
		uint64_t hash;

		memcpy(&hash, at, sizeof hash);
		at += sizeof hash;
		if (hash & 1) {
			snprintf(path, sizeof path, "/proc/self/fd/%d/%s", root, at);
			is_watched = inotify_add_watch(fd, path, CHANGES | IN_ONESHOT) >= 0;
		}
	}
	snprintf(path, sizeof path, "/proc/%s/fdinfo/%d", pid, fd);
	if (is_watched && describe_watches(path, text))
		return fd;
	if (fd >= 0)
		close(fd);
	return -1;
}

/* The watches come first, so that no change falls between the two. They stay until this process ends. */
static bool watch_and_compare(int parent, struct tree_check *check, size_t batch_count)
{
	char text[WATCHES_BYTES];
	int fd = add_watches(check->root, check->batches[0], check->batches[batch_count], text);
	bool passes = parallel_for(batch_count, check_batch, check) == 0;

	(void)unlinkat(parent, WATCHES, 0);
	if (fd >= 0 && (!passes || symlinkat(text, parent, WATCHES) < 0))
		close(fd);
	return passes;
}

static bool matches_list(int parent, int root)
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
	passes = count && watch_and_compare(parent, &check, count);
	munmap(list, (size_t)info.st_size);
	return passes;
}

bool tree_check_passes(int parent, int root)
{
	return has_all_watches(parent) || matches_list(parent, root);
}
