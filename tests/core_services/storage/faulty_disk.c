/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A directory that fails on command, for programs that know nothing of it (FUSE):
 *
 *	faulty_disk BACKING MOUNTPOINT [TRACE] &	ready when MOUNTPOINT/.fault is there; ends with SIGTERM or its parent
 *	echo slow 100 >MOUNTPOINT/.fault
 *
 *	well		as BACKING
 *	full		ENOSPC for all that writes
 *	failing		EIO for all that writes or syncs
 *	failing-sync	writes can be read back, and syncs fail
 *	torn		some sectors of each write land, and it fails
 *	slow MS		each sync takes so long, or until the next command
 *	once N		after N more writes and syncs one fails
 */
#define FUSE_USE_VERSION 31
#include "disk_trace.h"
#include "seed.h"

#include <dirent.h>
#include <errno.h>
#include <fuse.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <unistd.h>

#define CONTROL "/.fault"
#define SECTOR_BYTES ((size_t)512)

enum fault { WELL, FULL, FAILING, FAILING_SYNC, TORN, SLOW, ONCE, FAULT_COUNT };

static atomic_int fault;
static atomic_long amount;
static int backing, trace_fd = -1;

static const char *relative(const char *path)
{
	return path && path[1] ? path + 1 : ".";
}

static bool is_control(const char *path)
{
	return path && strcmp(path, CONTROL) == 0;
}

static int result(long rc)
{
	return rc < 0 ? -errno : (int)rc;
}

static void trace(enum trace_type type, const char *path, uint64_t number, const void *data, size_t len_bytes)
{
	struct trace_event event = {.type = type, .len_bytes = (uint32_t)len_bytes, .number = number};

	snprintf(event.name, sizeof event.name, "%s", relative(path));
	if (trace_fd >= 0 &&
	    writev(trace_fd, (struct iovec[]){{&event, sizeof event}, {(void *)data, len_bytes}}, 2) < 0)
		abort();
}

static int traced(int rc, enum trace_type type, const char *path, uint64_t number)
{
	if (rc == 0)
		trace(type, path, number, NULL, 0);
	return rc;
}

static int command(const char *data, size_t len_bytes)
{
	static const char *const names[] = {"well", "full", "failing", "failing-sync", "torn", "slow", "once"};
	char line[64] = {0}, *rest = line;

	memcpy(line, data, MIN(len_bytes, sizeof line - 1));
	strsep(&rest, " \n");
	for (int i = 0; i < FAULT_COUNT; i++)
		if (strcmp(line, names[i]) == 0) {
			amount = rest ? strtol(rest, NULL, 10) : 0;
			fault = i;
			return (int)len_bytes;
		}
	return -EINVAL;
}

static bool fails(void)
{
	return fault == FAILING || (fault == ONCE && amount-- == 0);
}

static int write_fault(void)
{
	if (fault == FULL)
		return -ENOSPC;
	return fails() ? -EIO : 0;
}

static int sync_fault(void)
{
	for (long ms = 0; fault == SLOW && ms < amount; ms += 10)
		usleep(10000);
	return fault == FAILING_SYNC || fails() ? -EIO : 0;
}

static int put(const char *path, int fd, const char *data, size_t len_bytes, off_t offset)
{
	int rc = result(pwrite(fd, data, len_bytes, offset));

	if (rc > 0)
		trace(TRACE_WRITE, path, (uint64_t)offset, data, (size_t)rc);
	return rc;
}

static int on_write(const char *path, const char *data, size_t len_bytes, off_t offset, struct fuse_file_info *file)
{
	bool torn = fault == TORN;
	int rc;

	if (is_control(path))
		return command(data, len_bytes);
	rc = torn ? -EIO : write_fault();
	if (rc == 0)
		return put(path, (int)file->fh, data, len_bytes, offset);
	for (size_t at = 0; torn && at < len_bytes; at += SECTOR_BYTES)
		if (random() & 1)
			put(path, (int)file->fh, data + at, MIN(SECTOR_BYTES, len_bytes - at), offset + (off_t)at);
	trace(TRACE_FAILED, path, 0, NULL, 0);
	return rc;
}

static int on_fsync(const char *path, int data_only, struct fuse_file_info *file)
{
	int rc = sync_fault() ?: result((data_only ? fdatasync : fsync)((int)file->fh));

	trace(rc ? TRACE_FAILED : TRACE_SYNC, path, 0, NULL, 0);
	return rc;
}

static int on_fsyncdir(const char *path, int data_only, struct fuse_file_info *file)
{
	return traced(sync_fault(), TRACE_SYNC_DIRECTORY, path, 0);
}

static int on_open(const char *path, struct fuse_file_info *file)
{
	int fd = is_control(path) ? dup(backing) : openat(backing, relative(path), file->flags & ~O_DIRECT, 0600);

	file->fh = (uint64_t)fd;
	file->direct_io = is_control(path);
	return fd < 0 ? -errno : 0;
}

static int on_create(const char *path, mode_t mode, struct fuse_file_info *file)
{
	return traced(write_fault() ?: on_open(path, file), TRACE_CREATE, path, 0);
}

static int on_release(const char *path, struct fuse_file_info *file)
{
	return close((int)file->fh);
}

static int on_read(const char *path, char *out, size_t len_bytes, off_t offset, struct fuse_file_info *file)
{
	return result(pread((int)file->fh, out, len_bytes, offset));
}

static int on_getattr(const char *path, struct stat *status, struct fuse_file_info *file)
{
	*status = (struct stat){.st_mode = S_IFREG | 0200, .st_nlink = 1};
	if (is_control(path))
		return 0;
	return result(file ? fstat((int)file->fh, status) : fstatat(backing, relative(path), status, 0));
}

static int on_fallocate(const char *path, int mode, off_t offset, off_t len_bytes, struct fuse_file_info *file)
{
	int rc = write_fault() ?: result(fallocate((int)file->fh, mode, offset, len_bytes));

	return traced(rc, TRACE_RESIZE, path, (uint64_t)lseek((int)file->fh, 0, SEEK_END));
}

static int on_truncate(const char *path, off_t size_bytes, struct fuse_file_info *file)
{
	return file ? traced(result(ftruncate((int)file->fh, size_bytes)), TRACE_RESIZE, path, (uint64_t)size_bytes)
		    : -ENOTSUP;
}

static int on_rename(const char *from, const char *to, unsigned int flags)
{
	int rc = write_fault() ?: result(renameat2(backing, relative(from), backing, relative(to), flags));

	if (rc == 0)
		trace(TRACE_RENAME, from, 0, relative(to), strlen(to));
	return rc;
}

static int on_unlink(const char *path)
{
	return traced(result(unlinkat(backing, relative(path), 0)), TRACE_UNLINK, path, 0);
}

static int on_mkdir(const char *path, mode_t mode)
{
	return write_fault() ?: result(mkdirat(backing, relative(path), mode));
}

static int on_rmdir(const char *path)
{
	return result(unlinkat(backing, relative(path), AT_REMOVEDIR));
}

static int on_readdir(const char *path, void *out, fuse_fill_dir_t fill, off_t offset, struct fuse_file_info *file,
		      enum fuse_readdir_flags flags)
{
	struct dirent **names;
	int count = scandirat(backing, relative(path), &names, NULL, NULL);

	if (count < 0)
		return -errno;
	for (int i = 0; i < count; i++) {
		fill(out, names[i]->d_name, NULL, 0, 0);
		free(names[i]);
	}
	free(names);
	return 0;
}

static void *on_init(struct fuse_conn_info *connection, struct fuse_config *config)
{
	connection->want &= ~FUSE_CAP_ASYNC_DIO; /* the kernel passes on no sync for such a write */
	config->hard_remove = 1;
	return NULL;
}

int main(int argc, char **argv)
{
	static const struct fuse_operations operations = {
		.init = on_init,
		.getattr = on_getattr,
		.readdir = on_readdir,
		.mkdir = on_mkdir,
		.rmdir = on_rmdir,
		.create = on_create,
		.open = on_open,
		.release = on_release,
		.read = on_read,
		.write = on_write,
		.fallocate = on_fallocate,
		.truncate = on_truncate,
		.fsync = on_fsync,
		.fsyncdir = on_fsyncdir,
		.rename = on_rename,
		.unlink = on_unlink,
	};

	if (argc < 3 || argc > 4) {
		fputs("usage: faulty_disk BACKING MOUNTPOINT [TRACE]\n", stderr);
		return 2;
	}
	backing = open(argv[1], O_RDONLY | O_DIRECTORY);
	if (argc == 4)
		trace_fd = open(argv[3], O_WRONLY | O_CREAT | O_APPEND, 0600);
	if (backing < 0 || (argc == 4 && trace_fd < 0)) {
		perror("faulty_disk");
		return 1;
	}
	srandom((unsigned int)seed_of_run());
	prctl(PR_SET_PDEATHSIG, SIGTERM);
	return fuse_main(4, ((char *[]){argv[0], "-f", "-omax_idle_threads=64", argv[2], NULL}), &operations, NULL);
}
