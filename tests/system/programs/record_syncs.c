/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into weftd: records what a power failure would leave of the directory $SYNCED_DIR. In $SYNCED_DIR.synced, each synced file
 * gets a hard link that is named after its inode, and the file "names" lists the directory as it was last synced.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#endif
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void record_names(const char *directory, int synced)
{
	int out = openat(synced, "names.new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	struct dirent **files = NULL;
	int count = scandir(directory, &files, NULL, NULL);

	for (int i = 0; i < count; i++) {
		if (files[i]->d_name[0] != '.')
			dprintf(out, "%s %lu\n", files[i]->d_name, (unsigned long)files[i]->d_ino);
		free(files[i]);
	}
	free(files);
	close(out);
	(void)renameat(synced, "names.new", synced, "names");
}

static int record(int fd, long result)
{
	const char *directory = secure_getenv("SYNCED_DIR");
	char link[32], path[PATH_MAX] = "";
	struct stat info;
	int synced;

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (result < 0 || !directory || readlink(link, path, sizeof path - 1) < 0 ||
	    strncmp(path, directory, strlen(directory)) != 0 || fstat(fd, &info) < 0)
		return (int)result;
	(void)snprintf(path, sizeof path, "%s.synced", directory);
	synced = open(path, O_PATH | O_CLOEXEC);
	(void)snprintf(path, sizeof path, "%lu", (unsigned long)info.st_ino);
	if (S_ISDIR(info.st_mode))
		record_names(directory, synced);
	else
		(void)!linkat(AT_FDCWD, link, synced, path, AT_SYMLINK_FOLLOW);
	close(synced);
	return 0;
}

int fsync(int fd)
{
	return record(fd, syscall(SYS_fsync, fd));
}

int fdatasync(int fildes)
{
	return record(fildes, syscall(SYS_fdatasync, fildes));
}
