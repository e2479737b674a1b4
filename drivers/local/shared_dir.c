/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A runtime directory that its owner shares with other users. POSIX ACLs do the checking, since the kernel applies them to the real
 * user in any user namespace, while a process there sees all users of the host as one.
 */
#include "shared_dir.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define USERS_DIR "@users" /* no socket has this name */
#define ACL_XATTR "system.posix_acl_access"
#define ACL_ALL (ACL_READ | ACL_WRITE | ACL_EXECUTE)
#define ACL_FIXED_ENTRIES 4 /* the owner, the group, the mask and others */

struct acl {
	struct posix_acl_xattr_header header;
	struct posix_acl_xattr_entry entries[];
};

static struct posix_acl_xattr_entry acl_entry(uint16_t tag, uint16_t permissions, uint32_t uid)
{
	return (struct posix_acl_xattr_entry){htole16(tag), htole16(permissions), htole32(uid)};
}

/* Leaves path to its owner and these users. As a system call, -1 with errno. */
static int set_acl(const char *path, const uint32_t *uids, unsigned int uid_count, uint16_t permissions)
{
	struct acl *acl = malloc(sizeof *acl + (uid_count + ACL_FIXED_ENTRIES) * sizeof *acl->entries);
	uint32_t own_uid = geteuid();
	size_t count = 0;
	int rc;

	if (!acl)
		return -1;
	acl->header.a_version = htole32(POSIX_ACL_XATTR_VERSION);
	acl->entries[count++] = acl_entry(ACL_USER_OBJ, ACL_ALL, UINT32_MAX);
	for (unsigned int i = 0; i < uid_count; i++)
		if (uids[i] != own_uid)
			acl->entries[count++] = acl_entry(ACL_USER, permissions, uids[i]);
	if (count == 1)
		permissions = 0;
	acl->entries[count++] = acl_entry(ACL_GROUP_OBJ, 0, UINT32_MAX);
	acl->entries[count++] = acl_entry(ACL_MASK, permissions, UINT32_MAX);
	acl->entries[count++] = acl_entry(ACL_OTHER, 0, UINT32_MAX);
	rc = setxattr(path, ACL_XATTR, acl, sizeof *acl + count * sizeof *acl->entries, 0);
	free(acl);
	return rc;
}

static bool has_acl(const char *path)
{
	return lgetxattr(path, ACL_XATTR, NULL, 0) > 0;
}

/* ---- the owner ---- */

void weft__local_user_path(char out[WEFT__LOCAL_PATH_BYTES], const char *dir, uint32_t uid)
{
	snprintf(out, WEFT__LOCAL_PATH_BYTES, "%s/" USERS_DIR "/%" PRIu32, dir, uid);
}

static bool make_dir(const char *path)
{
	return mkdir(path, 0700) == 0 || errno == EEXIST;
}

static bool has_other_user(const uint32_t *uids, unsigned int count)
{
	for (unsigned int i = 0; i < count; i++)
		if (uids[i] != geteuid())
			return true;
	return false;
}

/* A process that is in its subdirectory already would not need to pass the directories above. */
static bool close_unlisted(const char *dir, const char *users_path, const uint32_t *uids, unsigned int count)
{
	char path[WEFT__LOCAL_PATH_BYTES];
	DIR *users = opendir(users_path);
	const struct dirent *entry;
	bool is_done = true;

	if (!users)
		return false;
	while (is_done && (entry = readdir(users))) {
		uint64_t uid;

		if (weft_parse_number(entry->d_name, 0, UINT32_MAX, &uid) < 0 ||
		    weft__local_has_user(uids, count, (uint32_t)uid))
			continue;
		weft__local_user_path(path, dir, (uint32_t)uid);
		is_done = set_acl(path, NULL, 0, 0) == 0 || errno == ENOENT;
	}
	closedir(users);
	return is_done;
}

int weft__local_share(const char *dir, const uint32_t *uids, unsigned int count)
{
	char path[WEFT__LOCAL_PATH_BYTES];
	bool is_done;

	snprintf(path, sizeof path, "%s/" USERS_DIR, dir);
	if (!*dir || (count < 2 && !has_acl(path)))
		return 0;
	if (strlen(dir) > WEFT__LOCAL_SHARED_DIR_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL, "directory %s is closed to allowed_uids: its path has over %d bytes",
				      dir, WEFT__LOCAL_SHARED_DIR_MAX_BYTES);
	is_done = make_dir(path) && set_acl(path, uids, count, ACL_READ | ACL_EXECUTE) == 0 &&
		  close_unlisted(dir, path, uids, count);
	for (unsigned int i = 1; is_done && i < count; i++) {
		weft__local_user_path(path, dir, uids[i]);
		is_done = make_dir(path) && set_acl(path, &uids[i], 1, ACL_ALL) == 0;
	}
	/* Not readable: a user who could open it could hold its lock, and keep the owner's programs from starting. */
	if (is_done && set_acl(dir, uids, count, ACL_EXECUTE) == 0)
		return 0;
	return weft_set_error(weft_error_from_errno(errno),
			      "directory %s is closed to allowed_uids: %m; it needs a file system with POSIX ACLs",
			      dir);
}

bool weft__local_has_lost_user_dir(const char *dir, const uint32_t *uids, unsigned int count)
{
	char path[WEFT__LOCAL_PATH_BYTES];

	if (count < 2 || strlen(dir) > WEFT__LOCAL_SHARED_DIR_MAX_BYTES || !has_acl(dir))
		return false;
	for (unsigned int i = 1; i < count; i++) {
		weft__local_user_path(path, dir, uids[i]);
		if (!has_acl(path))
			return true;
	}
	return false;
}

/* ---- the other users ---- */

/* The kernel translates the ACL's ids into our user namespace. Unlike access(2), this tells root's subdirectory from the rest. */
static bool is_for_this_user(const char *path)
{
	struct {
		struct posix_acl_xattr_header header;
		struct posix_acl_xattr_entry owner, user, rest[ACL_FIXED_ENTRIES - 1];
	} acl;

	return lgetxattr(path, ACL_XATTR, &acl, sizeof acl) == sizeof acl && le16toh(acl.user.e_tag) == ACL_USER &&
	       le32toh(acl.user.e_id) == geteuid();
}

/* Any user can create such a directory in /tmp, and would then pass for weftd. So it must be mounted, or in a place like /run. */
static bool is_trusted(const char *dir, uint32_t *owner_uid)
{
	char path[WEFT__LOCAL_PATH_BYTES];
	struct statx info, parent;
	size_t len = strlen(dir);

	while (len > 1 && dir[len - 1] == '/') /* which would follow a link */
		len--;
	snprintf(path, sizeof path, "%.*s", (int)len, dir);
	if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS, &info) < 0 || !S_ISDIR(info.stx_mode) ||
	    info.stx_mode & 022)
		return false;
	*owner_uid = info.stx_uid;
	if (info.stx_attributes & STATX_ATTR_MOUNT_ROOT)
		return true;
	snprintf(path, sizeof path, "%s/..", dir);
	return statx(AT_FDCWD, path, 0, STATX_BASIC_STATS, &parent) == 0 && parent.stx_uid == 0 &&
	       !(parent.stx_mode & 022);
}

bool weft__local_find_user_dir(const char *dir, struct weft__local_user_dir *out)
{
	struct weft__local_user_dir found = {0};
	const struct dirent *entry;
	DIR *users;

	*out = found;
	if (!dir || *dir != '/' || strlen(dir) > WEFT__LOCAL_SHARED_DIR_MAX_BYTES)
		return false;
	snprintf(found.path, sizeof found.path, "%s/" USERS_DIR, dir);
	users = opendir(found.path);
	if (!users)
		return false;
	while (!*out->path && (entry = readdir(users))) {
		found.host_uid = (uint32_t)strtoul(entry->d_name, NULL, 10);
		weft__local_user_path(found.path, dir, found.host_uid);
		if (is_for_this_user(found.path) && is_trusted(dir, &found.owner_uid))
			*out = found;
	}
	closedir(users);
	return *out->path;
}

/* ---- sockets ---- */

/* Pins the socket at path, which somebody else can replace, and gives a path that leads to it alone. -1 with errno. */
static int open_socket_file(const char *path, struct sockaddr_un *pinned)
{
	int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	struct stat info;

	if (fd < 0)
		return -1;
	if (fstat(fd, &info) < 0 || !S_ISSOCK(info.st_mode)) {
		close(fd);
		errno = ENOTSOCK;
		return -1;
	}
	*pinned = (struct sockaddr_un){.sun_family = AF_UNIX};
	snprintf(pinned->sun_path, sizeof pinned->sun_path, "/proc/thread-self/fd/%d", fd);
	return fd;
}

bool weft__local_connect_nofollow(int fd, const char *path)
{
	struct sockaddr_un pinned;
	int file = open_socket_file(path, &pinned);
	bool is_connected = file >= 0 && connect(fd, (struct sockaddr *)&pinned, sizeof pinned) == 0;

	if (file >= 0)
		close(file);
	return is_connected;
}

int weft__local_set_access(const struct weft__local_name *name)
{
	const char *path = name->address.sun_path;
	struct sockaddr_un pinned;
	int fd, rc;

	/* If the file system has no ACLs, the socket stays private, and weft__local_share reports that. */
	if (*path && !name->is_in_user_dir && has_other_user(name->uids, name->uid_count))
		(void)set_acl(path, name->uids, name->uid_count, ACL_READ | ACL_WRITE);
	if (!name->is_in_user_dir)
		return 0;
	/* The owner may have no id here, so the subdirectory keeps others out. */
	fd = open_socket_file(path, &pinned);
	if (fd < 0)
		return -1;
	rc = chmod(pinned.sun_path, 0666);
	close(fd);
	return rc;
}
