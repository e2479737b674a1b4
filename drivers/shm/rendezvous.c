/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where devices of one machine find each other: a local socket with the node's name.
 */
#include "shm/shm.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/os.h>

#define BACKLOG 128
#define SWEEP_MAX 64 /* probes at a start, so that starting many nodes is not quadratic in them */
#define FILE_CHECK_NS UINT64_C(1000000000)

#ifndef SO_PEERPIDFD
#define SO_PEERPIDFD 77
#endif

static const char *own_dir(const struct shm_device *device)
{
	return *device->user_dir.path ? device->user_dir.path : device->runtime_dir;
}

/* ---- listening ---- */

/* A datagram socket cannot connect to a node, so the probe wakes none. It is refused only if no socket is bound to the file. */
static void remove_if_stale(const char *dir, const struct dirent *entry, int probe)
{
	struct sockaddr_un address;
	socklen_t len = weft__local_address(&address, dir, geteuid(), "%s", entry->d_name);
	struct stat info;

	if (len && connect(probe, (struct sockaddr *)&address, len) < 0 && errno == ECONNREFUSED &&
	    lstat(address.sun_path, &info) == 0 && S_ISSOCK(info.st_mode))
		unlink(address.sun_path);
}

/* Most names are never used again, so the files of killed nodes would pile up. With the directory's lock. */
static void sweep(const char *path)
{
	int probe = WEFT_CLOSE_ON_FORK(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
	DIR *dir = probe < 0 ? NULL : opendir(path);
	uint64_t count = 0, at = weft_hash_u64(weft_clock_now(weft_clock_real())) >> 1;

	if (dir) {
		while (readdir(dir))
			count++;
		rewinddir(dir);
		for (const struct dirent *entry; (entry = readdir(dir)); at++)
			if (at % (count / SWEEP_MAX + 1) == 0 && !strchr(entry->d_name, '@')) /* those are not nodes' */
				remove_if_stale(path, entry, probe);
		closedir(dir);
	}
	if (probe >= 0)
		close(probe);
}

static int open_listener(struct shm_device *device, int *out)
{
	struct weft__local_name *name = &device->socket_name;
	const char *dir = own_dir(device);
	int lock, fd;

	name->is_in_user_dir = *device->user_dir.path;
	name->uids = device->allowed_uids;
	name->uid_count = device->opts.allowed_uid_count;
	name->len = weft__local_address(&name->address, dir, geteuid(), "%s", device->name);
	if (!name->len)
		return weft_set_error(WEFT_EINVAL, "directory %s is too long for a socket's path", device->runtime_dir);
	fd = weft__local_lock(dir, name->is_in_user_dir ? WEFT__LOCAL_DIR_EXISTING : WEFT__LOCAL_DIR_PRIVATE, true,
			      &lock)
		     ?: weft__local_listen(name, BACKLOG);
	if (fd >= 0 && lock >= 0)
		sweep(dir);
	weft__local_unlock(lock);
	if (fd == -WEFT_EADDRINUSE)
		return weft_set_error(WEFT_EADDRINUSE,
				      "a node named \"%s\" is running already: choose another name, or end it",
				      device->name);
	if (fd < 0)
		return fd;
	*out = fd;
	return 0;
}

static int replace_listener(struct shm_device *device)
{
	int fd = -1, rc = open_listener(device, &fd);

	if (rc < 0)
		return rc;
	shm_pause_remove(&device->listen_pause, device->opts.runner, &device->listen_watch);
	weft__local_stop(NULL, device->listen_fd);
	device->listen_watch.fd = device->listen_fd = fd;
	if (weft_worker_add_fd(device->opts.runner, &device->listen_watch) < 0)
		shm_pause_begin(&device->listen_pause, device->opts.runner, &device->listen_watch);
	weft_log(WEFT_LOG_WARN, "shm", "recreated the socket %s, which had been removed",
		 device->socket_name.address.sun_path);
	return 0;
}

/* Cleaners of /tmp and /run remove sockets that are in use. This polls, since a user gets few inotify instances. */
static void check_file(struct weft_timer *timer, void *user)
{
	struct shm_device *device = user;
	bool is_lost = weft__local_has_lost_file(&device->socket_name) && replace_listener(device) < 0;

	if (is_lost && !device->is_file_lost)
		weft_log(WEFT_LOG_WARN, "shm", "lost the socket %s, and keeps trying to recreate it: %s",
			 device->socket_name.address.sun_path, weft_last_error());
	device->is_file_lost = is_lost;
	weft_timer_set(device->opts.runner, timer, weft_worker_now(device->opts.runner) + FILE_CHECK_NS);
}

int shm_rendezvous_listen(struct shm_device *device)
{
	int rc = open_listener(device, &device->listen_fd);

	if (rc < 0)
		return rc;
	device->listen_watch = (struct weft_fd_watch){.fd = device->listen_fd,
						      .events = EPOLLIN,
						      .ready = shm_attach_accept,
						      .user = device};
	rc = weft_worker_add_fd(device->opts.runner, &device->listen_watch);
	if (rc < 0) {
		device->listen_watch.ready = NULL;
		return rc;
	}
	weft_timer_init(&device->file_check, check_file, device);
	if (device->runtime_dir)
		weft_timer_set(device->opts.runner, &device->file_check,
			       weft_worker_now(device->opts.runner) + FILE_CHECK_NS);
	return 0;
}

void shm_rendezvous_pause(struct shm_device *device, int error)
{
	if ((error == EPERM || error == ENOSYS) && !device->listen_said)
		weft_log(WEFT_LOG_ERROR, "shm", "no peer can connect to node %s: accept4: %s action allow the call",
			 device->name, strerror(error));
	else if (error && !device->listen_said)
		weft_log(WEFT_LOG_WARN, "shm",
			 "node %s error %s action peers wait and are accepted later: raise the limit of "
			 "open descriptors (ulimit -n)",
			 device->name, weft_error_name(-weft_error_from_errno(error)));
	device->listen_said |= error != 0;
	shm_pause_begin(&device->listen_pause, device->opts.runner, &device->listen_watch);
}

void shm_rendezvous_close(struct shm_device *device)
{
	if (device->listen_watch.ready) {
		weft_timer_cancel(device->opts.runner, &device->file_check);
		shm_pause_remove(&device->listen_pause, device->opts.runner, &device->listen_watch);
	}
	if (device->listen_fd >= 0)
		weft__local_stop(&device->socket_name, device->listen_fd);
}

/* ---- connecting ---- */

/* Whether the socket is of the user after whom it is named: any user can bind any abstract name, or link to any socket. */
static int check_owner(const char *to, uint32_t uid, int fd)
{
	struct ucred cred;

	if (weft__local_peer(fd, &uid, 1, &cred))
		return 0;
	if (cred.uid == UINT32_MAX)
		return -WEFT_EIO;
	weft_log(WEFT_LOG_WARN, "shm",
		 "refused node %s uid %u: pid %d of uid %u has taken its name action end that, or use a runtime "
		 "directory",
		 to, uid, cred.pid, cred.uid);
	return -WEFT_EACCES;
}

static int connect_as(const char *dir, const char *to, uint32_t uid, int fd)
{
	struct sockaddr_un address;
	socklen_t len = weft__local_address(&address, dir, uid, "%s", to);

	if (!len)
		return -WEFT_EINVAL;
	if (connect(fd, (struct sockaddr *)&address, len) == 0)
		return dir ? 0 : check_owner(to, uid, fd);
	if (errno == ENOENT || errno == ECONNREFUSED)
		return -WEFT_ECONNREFUSED;
	return errno == EAGAIN ? -WEFT_EBUSY : -weft_error_from_errno(errno);
}

/* A socket that does not admit us counts as absent: a network may lead to that node. */
static int connect_to_owner(const struct shm_device *device, const char *to, int fd)
{
	struct sockaddr_un address;
	socklen_t len = weft__local_address(&address, device->runtime_dir, 0, "%s", to);

	if (len && connect(fd, (struct sockaddr *)&address, len) == 0)
		return check_owner(to, device->user_dir.owner_uid, fd);
	return len && errno == EAGAIN ? -WEFT_EBUSY : -WEFT_ECONNREFUSED;
}

/* Whatever is wrong in a user's subdirectory, even a full backlog, must not end the search. May replace *fd. */
static int connect_to_user(const struct shm_device *device, const char *to, uint32_t uid, int *fd)
{
	char dir[WEFT__LOCAL_PATH_BYTES];
	struct sockaddr_un address;
	int fresh;

	weft__local_user_path(dir, device->runtime_dir, uid);
	if (!weft__local_address(&address, dir, uid, "%s", to) || !weft__local_connect_nofollow(*fd, address.sun_path))
		return -WEFT_ECONNREFUSED;
	if (check_owner(to, uid, *fd) == 0)
		return 0;
	fresh = weft__local_socket();
	if (fresh < 0)
		return fresh;
	shm_foreign_hang_up(*fd, 0);
	*fd = fresh;
	return -WEFT_ECONNREFUSED;
}

int shm_rendezvous_connect(struct shm_device *device, const char *to, uint32_t uid, int *out)
{
	unsigned int allowed_count = *device->user_dir.path ? 0 : device->opts.allowed_uid_count;
	int fd = weft__local_socket(), rc;

	if (fd < 0)
		return fd;
	rc = connect_as(own_dir(device), to, geteuid(), fd);
	if (rc == -WEFT_ECONNREFUSED && *device->user_dir.path)
		rc = connect_to_owner(device, to, fd);
	for (unsigned int i = 0; rc == -WEFT_ECONNREFUSED && i < allowed_count; i++) {
		if (!device->runtime_dir)
			rc = connect_as(NULL, to, device->allowed_uids[i], fd);
		else if (uid == SHM_ANY_UID || uid == device->allowed_uids[i])
			rc = connect_to_user(device, to, device->allowed_uids[i], &fd);
	}
	if (rc < 0) {
		shm_foreign_hang_up(fd, 0);
		return weft_set_error(rc, "node \"%s\" cannot be reached: %s", to, weft_error_text(rc));
	}
	*out = fd;
	return 0;
}

/* ---- who is there ---- */

int shm_rendezvous_peer(struct shm_device *device, int fd, struct weft_peer_identity *out)
{
	struct ucred cred;
	bool is_listed = weft__local_peer(fd, device->allowed_uids, device->opts.allowed_uid_count, &cred);

	if (cred.uid == UINT32_MAX)
		return weft_set_error(WEFT_EIO, "no credentials of a peer: %s", strerror(errno));
	/* In a user namespace other users may have the owner's id, but they cannot reach this user's sockets. */
	is_listed |= *device->user_dir.path && cred.uid == device->user_dir.owner_uid;
	if (!is_listed && cred.uid != geteuid()) {
		weft_log(WEFT_LOG_WARN, "shm", "refused uid %u pid %d action add it to allowed_uids", cred.uid,
			 cred.pid);
		return weft_set_error(WEFT_EACCES, "the peer runs as user %u: add it to allowed_uids", cred.uid);
	}
	*out = (struct weft_peer_identity){.pid = cred.pid, .uid = cred.uid};
	return 0;
}

int shm_rendezvous_pidfd(int fd, const struct weft_peer_identity *peer)
{
	socklen_t len = sizeof(int);
	struct pollfd socket_end = {.fd = fd, .events = POLLIN};
	int pid_fd;

	if (getsockopt(fd, SOL_SOCKET, SO_PEERPIDFD, &pid_fd, &len) == 0) {
		fcntl(pid_fd, F_SETFD, FD_CLOEXEC);
		return pid_fd;
	}
	if (peer->pid <= 0 || weft_under_valgrind())
		return -1;
	pid_fd = (int)syscall(SYS_pidfd_open, (pid_t)peer->pid, 0);
	/* Still connected after that: the number was not somebody else's by then. */
	if (pid_fd >= 0 && poll(&socket_end, 1, 0) > 0 && socket_end.revents & POLLHUP) {
		close(pid_fd);
		return -1;
	}
	return pid_fd;
}
