/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listening on a local socket, and the runtime directory.
 */
#include "shared_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <weft/driver.h>
#include <weft/errors.h>
#include <weft/os.h>

#define LOCK_PAUSE_NS 1000000
#define LOCK_TRIES 3000
#define SHARING_HINT "; weftd's directory admits its allowed_uids, if it is mounted or in /run"

int weft__local_socket(void)
{
	int fd = WEFT_CLOSE_ON_FORK(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));

	return fd >= 0 ? fd : weft_set_error(weft_error_from_errno(errno), "no Unix socket: %m");
}

static int open_dir(const char *dir, enum weft__local_dir kind)
{
	bool is_readable = kind == WEFT__LOCAL_DIR_READABLE;
	struct stat info;
	int fd;

	if (kind == WEFT__LOCAL_DIR_PRIVATE && dir[0] != '/')
		return weft_set_error(WEFT_EINVAL,
				      "directory %s is not an absolute path, so it would differ between processes",
				      dir);
	if (kind != WEFT__LOCAL_DIR_EXISTING && mkdir(dir, is_readable ? 0755 : 0700) < 0 && errno != EEXIST)
		return weft_set_error(
			weft_error_from_errno(errno),
			"directory %s cannot be created: %m; choose one whose parent exists and is writable", dir);
	fd = WEFT_CLOSE_ON_FORK(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC | (is_readable ? 0 : O_NOFOLLOW)));
	if (fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "directory %s: %m%s", dir,
				      errno == EACCES ? SHARING_HINT : "");
	if (kind == WEFT__LOCAL_DIR_EXISTING ||
	    (fstat(fd, &info) == 0 && info.st_uid == geteuid() && !(info.st_mode & 022)))
		return fd;
	close(fd);
	return weft_set_error(
		WEFT_EACCES,
		"directory %s must belong to user %u and be writable by nobody else: run as its owner, or name a dedicated directory%s",
		dir, geteuid(), SHARING_HINT);
}

int weft__local_lock(const char *dir, enum weft__local_dir kind, bool may_wait, int *lock)
{
	int fd, rc = 0;

	*lock = -1;
	if (!dir || !*dir)
		return 0;
	fd = open_dir(dir, kind);
	if (fd < 0)
		return fd;
	for (unsigned int tries = 0; rc == 0 && flock(fd, LOCK_EX | LOCK_NB) < 0; tries++) {
		if (errno != EWOULDBLOCK && errno != EINTR)
			rc = weft_set_error(weft_error_from_errno(errno), "directory %s: flock: %m", dir);
		else if (!may_wait || tries == LOCK_TRIES)
			rc = weft_set_error(WEFT_EBUSY,
					    "directory %s is locked by a process that stalled while starting", dir);
		else
			nanosleep(&(struct timespec){.tv_nsec = LOCK_PAUSE_NS}, NULL);
	}
	if (rc < 0)
		close(fd);
	else
		*lock = fd;
	return rc;
}

void weft__local_unlock(int lock)
{
	if (lock >= 0)
		close(lock);
}

static ino_t inode_of(const struct weft__local_name *name)
{
	struct stat info;

	return *name->address.sun_path && lstat(name->address.sun_path, &info) == 0 ? info.st_ino : 0;
}

bool weft__local_has_lost_file(const struct weft__local_name *name)
{
	return *name->address.sun_path && (!name->inode || inode_of(name) != name->inode);
}

bool weft__local_remove_stale(const struct weft__local_name *name)
{
	const char *path = name->address.sun_path;
	struct stat info;
	bool is_stale;
	int fd;

	/* Nobody listens at a file that is not a socket either, but that is not ours to remove. */
	if (!*path || lstat(path, &info) < 0 || !S_ISSOCK(info.st_mode))
		return false;
	fd = weft__local_socket();
	if (fd < 0)
		return false;
	is_stale = connect(fd, (const struct sockaddr *)&name->address, name->len) < 0 && errno == ECONNREFUSED;
	weft_socket_hang_up(fd);
	return is_stale && unlink(path) == 0;
}

int weft__local_listen(struct weft__local_name *name, int backlog)
{
	const char *path = name->address.sun_path;
	int fd, rc;

	weft__local_remove_stale(name);
	fd = weft__local_socket();
	if (fd < 0)
		return fd;
	if (bind(fd, (const struct sockaddr *)&name->address, name->len) == 0 && weft__local_set_access(name) == 0 &&
	    listen(fd, backlog) == 0) {
		name->inode = inode_of(name);
		return fd;
	}
	rc = weft_set_error(weft_error_from_errno(errno), "cannot listen on the socket %s: %m",
			    *path ? path : path + 1);
	close(fd);
	return rc;
}

/* Connections that wait to be accepted may have sent descriptors, whose closing can block. So they are taken out first. */
void weft__local_stop(const struct weft__local_name *name, int fd)
{
	int waiting;

	if (name && *name->address.sun_path && !weft__local_has_lost_file(name))
		unlink(name->address.sun_path);
	shutdown(fd, SHUT_RD);
	while ((waiting = WEFT_CLOSE_ON_FORK(accept4(fd, NULL, NULL, SOCK_CLOEXEC))) >= 0)
		weft_socket_hang_up(waiting);
	if (errno == EMFILE || errno == ENFILE)
		weft_socket_close_received(fd, fd); /* its name is free a moment later */
	else
		close(fd);
}
