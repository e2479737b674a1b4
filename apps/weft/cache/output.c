/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The output file of `weft cache get`. It is written under a temporary name and renamed, so that nobody sees a partial copy.
 */
#include "cache/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/replace_file.h>

static char temporary[PATH_MAX]; /* empty if the output is written in place */

static void on_signal(int number)
{
	unlink(temporary);
	(void)signal(number, SIG_DFL);
	(void)raise(number);
}

static void remove_on_signals(void)
{
	static const int fatal[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ};

	for (size_t i = 0; i < sizeof fatal / sizeof *fatal; i++)
		if (signal(fatal[i], on_signal) == SIG_IGN) /* as under nohup */
			(void)signal(fatal[i], SIG_IGN);
}

int cache_output_open(const char *path, bool in_place)
{
	const char *slash = strrchr(path, '/');
	struct stat old;
	bool exists = lstat(path, &old) == 0;
	int fd;

	*temporary = '\0';
	if (in_place || (exists && !S_ISREG(old.st_mode))) /* renaming would replace the device, pipe or link itself */
		return open(path, O_WRONLY | O_TRUNC | O_CLOEXEC | (in_place && exists ? 0 : O_CREAT), 0666);
	if (exists ? access(path, W_OK) < 0 : errno != ENOENT)
		return -1;
	/* A truncated template makes mkostemp fail. */
	snprintf(temporary, sizeof temporary, "%.*s.weft-XXXXXX", slash ? (int)(slash + 1 - path) : 0, path);
	remove_on_signals();
	fd = mkostemp(temporary, O_CLOEXEC);
	if (fd < 0)
		return -1;
	if (exists) {
		if (fchown(fd, old.st_uid, old.st_gid) < 0 && fchown(fd, (uid_t)-1, old.st_gid) < 0)
			old.st_mode &= ~(mode_t)S_IRWXG; /* they were meant for another group */
	} else {
		mode_t mask = umask(0);

		umask(mask);
		old.st_mode = 0666 & ~mask;
	}
	(void)fchmod(fd, old.st_mode & 0777); /* some file systems have no modes */
	return fd;
}

bool cache_output_close(int fd, const char *path, bool complete)
{
	int error = complete ? 0 : errno;

	/* A power failure must not cost an existing file both contents. A new one is not worth the wait, as with cp. */
	if (*temporary && !error && access(path, F_OK) == 0) {
		error = weft__replace_file(fd, AT_FDCWD, temporary, path) < 0 ? errno : 0;
		*temporary = '\0';
	}
	if (close(fd) < 0 && !error)
		error = errno;
	if (*temporary && !error && rename(temporary, path) < 0)
		error = errno;
	if (*temporary && error)
		unlink(temporary);
	errno = error;
	return !error;
}
