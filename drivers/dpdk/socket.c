/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The socket of a server of memif or vhost, which leaves its file behind when it is killed and does not start where one is:
 * it is removed if nobody listens there any more.
 */
#include "dpdk/dpdk.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

/* Whether one of the words between commas is this one. */
static bool has_word(const char *device, const char *word)
{
	const char *at = strstr(device, word);
	size_t len = strlen(word);

	return at && at > device && at[-1] == ',' && (at[len] == ',' || !at[len]);
}

static bool find_path(const char *device, const char *key, struct sockaddr_un *at)
{
	const char *path = strstr(device, key);
	size_t len;

	if (!path)
		return false;
	path += strlen(key);
	len = strcspn(path, ",");
	if (!len || len >= sizeof at->sun_path)
		return false;
	memset(at, 0, sizeof *at);
	at->sun_family = AF_UNIX;
	memcpy(at->sun_path, path, len);
	return true;
}

static bool is_vhost(const char *device)
{
	return strncmp(device, "net_vhost", strlen("net_vhost")) == 0;
}

/* False: it makes no file to listen at. */
static bool find_socket(const char *device, struct sockaddr_un *at)
{
	if (strncmp(device, "net_memif", strlen("net_memif")) == 0)
		return has_word(device, "socket-abstract=no") && has_word(device, "role=server") &&
		       find_path(device, ",socket=", at);
	return is_vhost(device) && !has_word(device, "client=1") && find_path(device, ",iface=", at);
}

/* With a socket of another type than theirs, of which who listens notices nothing. EPROTOTYPE: somebody does. */
static int call(const struct sockaddr_un *at)
{
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0), error;

	if (fd < 0)
		return errno;
	error = connect(fd, (const struct sockaddr *)at, sizeof *at) < 0 ? errno : 0;
	close(fd);
	return error;
}

int weft__dpdk_socket_clear(const char *device)
{
	struct sockaddr_un at;
	struct stat file;
	int error;

	if (!find_socket(device, &at) || lstat(at.sun_path, &file) < 0 || !S_ISSOCK(file.st_mode))
		return 0;
	error = call(&at);
	if (error == EPROTOTYPE && is_vhost(device)) /* which would fail, and remove the other's file as it does */
		return weft_set_error(WEFT_EBUSY, "dpdk device \"%.120s\": another server listens at its socket",
				      device);
	if (error == ECONNREFUSED && unlink(at.sun_path) == 0)
		weft_log(WEFT_LOG_INFO, "dpdk", "removed the socket %s of a server that is gone", at.sun_path);
	return 0;
}
