/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The Unix sockets at which the processes of a host find nodes, members, topic sessions and caches; not installed. By default a
 * socket is abstract: it ends with its process, and reaches as far as the network namespace. With a runtime directory it is a file
 * there, which permissions guard and which can be mounted into containers. Thread: any.
 */
#ifndef WEFT_INTERNAL_LOCAL_SOCKET_H
#define WEFT_INTERNAL_LOCAL_SOCKET_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/types.h>
#include <sys/un.h>

/* ---- names and users ---- */

/* given, or if that is NULL the variable; otherwise if the result is unset or empty. Borrows. */
const char *weft__local_setting(const char *given, const char *variable, const char *otherwise);
/* Whether text is at most max_bytes of [A-Za-z0-9._-]. */
bool weft__local_is_name(const char *text, size_t max_bytes);
/* DIR/NAME, or if dir is NULL or empty, the abstract weft/UID/NAME. Returns the address's length, or 0 if it does not fit. */
socklen_t weft__local_address(struct sockaddr_un *out, const char *dir, uint32_t uid, const char *name_format, ...)
	__attribute__((format(printf, 4, 5)));

/* Gives this user and then those allowed, each once, for free(3) even after an error. allowed may be NULL. -WEFT_ENOMEM. */
int weft__local_users(const uint32_t *allowed, unsigned int allowed_count, uint32_t **uids, unsigned int *count);
/* `weft init` and `weft join` write the id of weftd's user there, so that other users' programs need no variable. */
#define WEFT__WEFTD_UID_FILE "/etc/weft/weftd.uid"
/* Adds those in $WEFT_ALLOWED_UIDS or, without that and $WEFT_RUNTIME_DIR, in that file. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__local_users_from_environment(uint32_t **uids, unsigned int *count);
/* Who is at the other end, and whether that is one of these users. The uid is UINT32_MAX if it is unknown. */
bool weft__local_peer(int fd, const uint32_t *uids, unsigned int count, struct ucred *peer);

/* ---- a runtime directory for several users ---- */

/*
 * The owner's sockets are in DIR. Each allowed user's are in DIR/@users/UID, which only that user and the owner can enter. So a
 * socket's place says whose it is, also in a user namespace that has no id for the other side.
 */
#define WEFT__LOCAL_PATH_BYTES sizeof((struct sockaddr_un){0}.sun_path)
#define WEFT__LOCAL_SHARED_DIR_MAX_BYTES 64 /* leaves room for the subdirectory and a topic session's socket */

struct weft__local_user_dir {
	char path[WEFT__LOCAL_PATH_BYTES]; /* "": there is none */
	uint32_t host_uid;                 /* of this user, as the owner sees it */
	uint32_t owner_uid;                /* as this process sees it */
};

/* For the owner: lets these users in, and no others. uids are from weft__local_users. With no other user, a directory that
 * is not shared stays as it is. */
int weft__local_share(const char *dir, const uint32_t *uids, unsigned int count);
/* For the owner: whether dir is shared, but the subdirectory of one of these users has been removed. */
bool weft__local_has_lost_user_dir(const char *dir, const uint32_t *uids, unsigned int count);
/* For the owner: connects to a socket in a user's subdirectory, where a symbolic link could lead to any socket of the host. */
bool weft__local_connect_nofollow(int fd, const char *path);
/* For the owner: where a user's sockets are. A path that does not fit is cut, and then too long for weft__local_address. */
void weft__local_user_path(char out[WEFT__LOCAL_PATH_BYTES], const char *dir, uint32_t uid);
/* Whether another user shares dir with this one, and can be trusted. dir may be NULL. */
bool weft__local_find_user_dir(const char *dir, struct weft__local_user_dir *out);
/* If so, adds the owner to a list from weft__local_users. -WEFT_ENOMEM. */
int weft__local_users_add_owner(const char *dir, uint32_t **uids, unsigned int *count);

/* ---- sockets ---- */

/* Returns a non-blocking packet socket that no child process inherits, or an error. */
int weft__local_socket(void);

enum weft__local_dir {
	WEFT__LOCAL_DIR_PRIVATE, /* an absolute path that only this user can write to; it is created for this user alone */
	WEFT__LOCAL_DIR_READABLE, /* any such path, or a link to one; it is created for all users to read */
	WEFT__LOCAL_DIR_EXISTING, /* a node has created and checked it */
};

/*
 * Hold the directory's lock around weft__local_listen and weft__local_remove_stale: between bind and listen, a socket looks like
 * one that a killed process has left. Does nothing if dir is NULL or empty. If may_wait, it waits up to 3 s before -WEFT_EBUSY.
 */
int weft__local_lock(const char *dir, enum weft__local_dir kind, bool may_wait, int *lock);
void weft__local_unlock(int lock);

/* Set the first two fields by weft__local_address. */
struct weft__local_name {
	struct sockaddr_un address;
	socklen_t len;
	ino_t inode; /* of the file that weft__local_listen has created */
	bool is_in_user_dir;
	const uint32_t *uids; /* in the owner's directory: the users who may connect; borrowed */
	unsigned int uid_count;
};

/* Returns a listening socket, which replaces a stale file. -WEFT_EADDRINUSE, or the system's error. */
int weft__local_listen(struct weft__local_name *name, int backlog);
/* Removes the socket file of a process that has ended. False: there is none, or somebody listens. */
bool weft__local_remove_stale(const struct weft__local_name *name);
/* Whether its file has been removed or replaced, as cleaners of /tmp and /run do. Never true of an abstract socket. */
bool weft__local_has_lost_file(const struct weft__local_name *name);
/* Closes a listening socket without blocking, and removes its file unless name is NULL or that is lost. */
void weft__local_stop(const struct weft__local_name *name, int fd);

#endif
