/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A data directory: its making, its lock, and the names in it.
 */
#include "storage/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/os.h>

static int sync_parent(const char *path)
{
	struct directory dir;
	struct file parent = {&dir, -1, ".."};
	int rc = weft__directory_open(&dir, path);

	if (rc == 0)
		rc = weft__file_open(&parent, O_RDONLY);
	if (rc == 0)
		rc = weft__file_sync(&parent);
	weft__file_close(&parent);
	weft__directory_close(&dir);
	return rc;
}

static int make_one(const char *path, bool last)
{
	if (mkdir(path, last ? 0700 : 0755) == 0)
		return sync_parent(path);
	if (errno != EEXIST)
		return weft_set_error(
			weft_error_from_errno(errno),
			"the directory %s cannot be created: %s; create it for this user, or name another", path,
			strerror(errno));
	if (last) /* whoever made it may not have; but its parent need not be ours to open */
		(void)sync_parent(path);
	return 0;
}

int weft__directory_make(const char *path)
{
	char part[PATH_MAX];
	size_t len = strlen(path);
	int rc = 0;

	while (len > 1 && path[len - 1] == '/')
		len--;
	if (len == 0 || len >= sizeof part)
		return weft_set_error(WEFT_EINVAL, "a data directory's path has 1 to %d bytes", PATH_MAX - 1);
	for (size_t end = 1; end <= len && rc == 0; end++) {
		if (end < len && path[end] != '/')
			continue;
		memcpy(part, path, end);
		part[end] = 0;
		rc = make_one(part, end == len);
	}
	return rc;
}

int weft__directory_open(struct directory *dir, const char *path)
{
	*dir = (struct directory){.lock_fd = -1, .next_number = 1};
	memcpy(dir->path, path, strnlen(path, sizeof dir->path - 1));
	dir->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return dir->fd < 0 ? weft__file_failed(&(struct file){.dir = dir}, "opened", errno) : 0;
}

void weft__directory_close(struct directory *dir)
{
	if (dir->lock_fd >= 0) {
		fcntl(dir->lock_fd, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK}); /* a child may share it */
		close(dir->lock_fd);
	}
	if (dir->fd >= 0)
		close(dir->fd);
}

int weft__directory_lock(struct directory *dir)
{
	struct file file = {dir, -1, LOCK_NAME};
	int rc = weft__file_open(&file, O_RDWR | O_CREAT);

	if (rc < 0)
		return rc;
	dir->lock_fd = WEFT_CLOSE_ON_FORK(file.fd);
	if (fcntl(file.fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK}) == 0)
		return 0;
	if (errno != EAGAIN && errno != EACCES)
		return weft__file_failed(&file, "locked", errno);
	return weft_set_error(WEFT_EBUSY, "%s is in use by a running member: stop that one, or name another directory",
			      dir->path);
}

bool weft__directory_is_locked(const struct directory *dir)
{
	struct file file = {dir, -1, LOCK_NAME};
	struct flock lock = {.l_type = F_RDLCK};
	bool asked = weft__file_open(&file, O_RDONLY) == 0 && fcntl(file.fd, F_OFD_GETLK, &lock) == 0;

	weft__file_close(&file);
	return asked && lock.l_type != F_UNLCK;
}

int weft__directory_sync(const struct directory *dir)
{
	return weft__file_sync(&(struct file){.dir = dir, .fd = dir->fd});
}

uint64_t weft__directory_free_bytes(const struct directory *dir)
{
	struct statvfs status;

	if (fstatvfs(dir->fd, &status) < 0 || status.f_blocks == 0)
		return UINT64_MAX;
	return (uint64_t)status.f_bavail * status.f_frsize;
}

struct file weft__file(const struct directory *dir, enum file_kind kind, uint64_t number)
{
	struct file file = {.dir = dir, .fd = -1};

	snprintf(file.name, sizeof file.name, "%012" PRIu64 ".%s", number,
		 (const char *[]){"wal", "snapshot", "draft", "mark"}[kind]);
	return file;
}

int weft__directory_list(const struct directory *dir, int (*each)(enum file_kind kind, uint64_t number, void *user),
			 void *user)
{
	struct dirent **names;
	int count = scandirat(dir->fd, ".", &names, NULL, NULL), rc = 0;

	if (count < 0)
		return weft__file_failed(&(struct file){.dir = dir}, "listed", errno);
	for (int i = 0; i < count; i++) {
		uint64_t number = strtoull(names[i]->d_name, NULL, 10);

		for (enum file_kind kind = FILE_SEGMENT; kind <= FILE_MARK && rc == 0; kind++)
			if (number < INT64_MAX && strcmp(names[i]->d_name, weft__file(dir, kind, number).name) == 0)
				rc = each(kind, number, user);
		free(names[i]);
	}
	free(names);
	return rc;
}

struct range {
	const struct directory *dir;
	enum file_kind kind;
	uint64_t from, to;
};

static int remove_within(enum file_kind kind, uint64_t number, void *user)
{
	const struct range *range = user;
	struct file file = weft__file(range->dir, kind, number);

	if (kind == range->kind && number >= range->from && number < range->to)
		weft__file_remove(&file);
	return 0;
}

void weft__directory_remove(const struct directory *dir, enum file_kind kind, uint64_t from, uint64_t to)
{
	weft__directory_list(dir, remove_within, &(struct range){dir, kind, from, to});
}
