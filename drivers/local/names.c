/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The names of local sockets, and the users who are trusted at them.
 */
#include "shared_dir.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define NAME_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

struct local_users {
	uint32_t **uids;
	unsigned int *count;
};

const char *weft__local_setting(const char *given, const char *variable, const char *otherwise)
{
	const char *text = given ? given : secure_getenv(variable);

	return text && *text ? text : otherwise;
}

bool weft__local_is_name(const char *text, size_t max_bytes)
{
	return strlen(text) <= max_bytes && !text[strspn(text, NAME_LETTERS)];
}

socklen_t weft__local_address(struct sockaddr_un *out, const char *dir, uint32_t uid, const char *name_format, ...)
{
	size_t is_abstract = !dir || !*dir, room_bytes = sizeof out->sun_path - is_abstract;
	char name[sizeof out->sun_path];
	va_list arguments;
	int len;

	va_start(arguments, name_format);
	vsnprintf(name, sizeof name, name_format, arguments);
	va_end(arguments);
	*out = (struct sockaddr_un){.sun_family = AF_UNIX};
	len = is_abstract ? snprintf(out->sun_path + 1, room_bytes, "weft/%u/%s", uid, name)
			  : snprintf(out->sun_path, room_bytes, "%s/%s", dir, name);
	return (size_t)len < room_bytes ? (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len) : 0;
}

bool weft__local_has_user(const uint32_t *uids, unsigned int count, uint32_t uid)
{
	for (unsigned int i = 0; i < count; i++)
		if (uids[i] == uid)
			return true;
	return false;
}

static int add_user(uint32_t **uids, unsigned int *count, uint32_t uid)
{
	uint32_t *grown;

	if (weft__local_has_user(*uids, *count, uid))
		return 0;
	grown = reallocarray(*uids, *count + 1, sizeof *grown);
	if (!grown)
		return weft_set_error(WEFT_ENOMEM, "no memory for a list of users");
	grown[(*count)++] = uid;
	*uids = grown;
	return 0;
}

static int parse_user(void *user, char *text)
{
	const struct local_users *users = user;
	uint64_t uid;

	if (weft_parse_number(text, 0, UINT32_MAX - 1, &uid) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_ALLOWED_UIDS: \"%.40s\" is not a user id; see `id -u NAME`",
				      text);
	return add_user(users->uids, users->count, (uint32_t)uid);
}

int weft__local_users(const uint32_t *allowed, unsigned int allowed_count, uint32_t **uids, unsigned int *count)
{
	int rc;

	*uids = NULL;
	*count = 0;
	rc = add_user(uids, count, geteuid());
	for (unsigned int i = 0; rc == 0 && allowed && i < allowed_count; i++)
		rc = add_user(uids, count, allowed[i]);
	return rc;
}

static int add_weftd_user(uint32_t **uids, unsigned int *count)
{
	int fd = open(WEFT__WEFTD_UID_FILE, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	char text[16] = "";
	uint64_t uid;
	ssize_t len;

	if (fd < 0)
		return 0;
	len = read(fd, text, sizeof text - 1);
	close(fd);
	text[strcspn(text, "\n")] = '\0';
	if (len < 0 || weft_parse_number(text, 0, UINT32_MAX - 1, &uid) < 0)
		return weft_set_error(WEFT_EINVAL, WEFT__WEFTD_UID_FILE " has no user id: write `id -u weft` to it");
	return add_user(uids, count, (uint32_t)uid);
}

int weft__local_users_from_environment(uint32_t **uids, unsigned int *count)
{
	const char *text = weft__local_setting(NULL, "WEFT_ALLOWED_UIDS", "none");

	if (!secure_getenv("WEFT_ALLOWED_UIDS") && !weft__local_setting(NULL, "WEFT_RUNTIME_DIR", NULL))
		return add_weftd_user(uids, count);
	return strcmp(text, "none") == 0 ? 0
					 : weft_parse_list(text, ',', parse_user, &(struct local_users){uids, count});
}

int weft__local_users_add_owner(const char *dir, uint32_t **uids, unsigned int *count)
{
	struct weft__local_user_dir own;

	return weft__local_find_user_dir(dir, &own) ? add_user(uids, count, own.owner_uid) : 0;
}

bool weft__local_peer(int fd, const uint32_t *uids, unsigned int count, struct ucred *peer)
{
	socklen_t len = sizeof *peer;

	*peer = (struct ucred){.uid = UINT32_MAX};
	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, peer, &len) == 0 && weft__local_has_user(uids, count, peer->uid);
}
