/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See default_key.h.
 */
#include "default_key.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>

/* The file appears complete or not at all, and of jobs that start at once the first one's key stays. */
static int create_key(const char *path)
{
	char temporary[PATH_MAX + 8], line[WEFT__KEY_LINE_BYTES];
	uint8_t secret[WEFT__SECURE_KEY_BYTES];
	int fd, error = 0;
	size_t len;

	if (getentropy(secret, sizeof secret) < 0)
		return weft_set_error(WEFT_EIO, "cannot get random bytes: %s", strerror(errno));
	len = weft__key_format(secret, false, line);
	snprintf(temporary, sizeof temporary, "%s.XXXXXX", path);
	for (char *slash = temporary; (slash = strchr(slash + 1, '/')); *slash = '/') {
		*slash = 0;
		mkdir(temporary, 0700);
	}
	errno = ENOSPC; /* for a short write */
	fd = mkstemp(temporary);
	if (fd < 0 || write(fd, line, len) != (ssize_t)len || fsync(fd) < 0 ||
	    (link(temporary, path) < 0 && errno != EEXIST))
		error = errno;
	if (fd >= 0) {
		close(fd);
		unlink(temporary);
	}
	explicit_bzero(secret, sizeof secret);
	explicit_bzero(line, sizeof line);
	if (!error)
		return 0;
	return weft_set_error(weft_error_from_errno(error),
			      "cannot create the key %s: %s: set WEFT_KEY_FILE to a key that all hosts can read", path,
			      strerror(error));
}

int mpi_default_key(char path[PATH_MAX])
{
	const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");

	config = config && *config ? config : NULL;
	if (!config && !(home && *home))
		return weft_set_error(WEFT_ENOENT,
				      "HOME is not set: set WEFT_KEY_FILE to a key that all hosts can read");
	if (snprintf(path, PATH_MAX, "%s%s/weft/mpi.key", config ? config : home, config ? "" : "/.config") >= PATH_MAX)
		return weft_set_error(WEFT_EINVAL, "the path of the home directory is too long: set WEFT_KEY_FILE");
	return access(path, F_OK) == 0 ? 0 : create_key(path);
}
