/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The names of doors, and who is trusted at them.
 */
#include "wire/door.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/crc32c.h>
#include <weft/errors.h>

int weft__doors_init(struct doors *doors, const char *cluster, const char *dir, const uint32_t *allowed_uids,
		     unsigned int allowed_uid_count)
{
	struct sockaddr_un address;

	cluster = weft__local_setting(cluster, "WEFT_CLUSTER", "weft");
	dir = weft__local_setting(dir, "WEFT_RUNTIME_DIR", "");
	if (!weft__local_is_name(cluster, sizeof doors->cluster - 1))
		return weft_set_error(WEFT_EINVAL, "cluster \"%.64s\": its name is 1 to %zu of [A-Za-z0-9._-]", cluster,
				      sizeof doors->cluster - 1);
	if (strlen(dir) + strlen(cluster) + sizeof "/@00" > sizeof address.sun_path)
		return weft_set_error(WEFT_EINVAL, "directory %s is too long for a socket's path", dir);
	strcpy(doors->cluster, cluster);
	strcpy(doors->dir, dir);
	return weft__local_users(allowed_uids, allowed_uid_count, &doors->uids, &doors->uid_count)
		       ?: weft__local_users_add_owner(dir, &doors->uids, &doors->uid_count);
}

void weft__doors_add_named(struct doors *doors, const char *member)
{
	size_t path_bytes = strlen(doors->dir) + strlen(doors->cluster) + sizeof "/@" + sizeof doors->named_slot;

	if (*member && path_bytes <= sizeof((struct sockaddr_un){0}.sun_path))
		snprintf(doors->named_slot, sizeof doors->named_slot, "n%08x", weft_crc32c(0, member, strlen(member)));
}

void weft__doors_fini(struct doors *doors)
{
	free(doors->uids);
	doors->uids = NULL;
}

unsigned int weft__doors_slots(const struct doors *doors)
{
	return DOOR_SLOTS + (*doors->named_slot != 0);
}

unsigned int weft__doors_count(const struct doors *doors)
{
	return weft__doors_slots(doors) * (*doors->dir ? 1 : doors->uid_count);
}

/* Beside the sockets of nodes, whose names have no '@'. */
socklen_t weft__door_address(const struct doors *doors, unsigned int index, struct sockaddr_un *out)
{
	unsigned int slots = weft__doors_slots(doors);
	char number[12];
	const char *slot = index % slots == DOOR_SLOTS ? doors->named_slot : number;

	snprintf(number, sizeof number, "%u", index % slots);
	return weft__local_address(out, doors->dir, doors->uids[index / slots], "%s@%s", doors->cluster, slot);
}

union fd_control {
	char bytes[CMSG_SPACE(sizeof(int))];
	struct cmsghdr head;
};

bool weft__door_send(int fd, const void *data, size_t len_bytes, int passed_fd)
{
	union fd_control rights = {{0}};
	struct iovec piece = {(void *)data, len_bytes};
	struct msghdr message = {.msg_iov = &piece, .msg_iovlen = 1};

	if (passed_fd >= 0) {
		rights.head.cmsg_len = CMSG_LEN(sizeof passed_fd);
		rights.head.cmsg_level = SOL_SOCKET;
		rights.head.cmsg_type = SCM_RIGHTS;
		memcpy(CMSG_DATA(&rights.head), &passed_fd, sizeof passed_fd);
		message.msg_control = rights.bytes;
		message.msg_controllen = sizeof rights.bytes;
	}
	return sendmsg(fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

ssize_t weft__door_receive(int fd, void *data, size_t size_bytes, int *passed_fd)
{
	union fd_control rights = {{0}};
	struct iovec piece = {data, size_bytes};
	struct msghdr message = {.msg_iov = &piece,
				 .msg_iovlen = 1,
				 .msg_control = rights.bytes,
				 .msg_controllen = CMSG_LEN(sizeof(int))}; /* no room for a second */
	ssize_t got = recvmsg(fd, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);

	*passed_fd = -1;
	if (rights.head.cmsg_len == CMSG_LEN(sizeof(int)) && rights.head.cmsg_type == SCM_RIGHTS)
		memcpy(passed_fd, CMSG_DATA(&rights.head), sizeof(int));
	return got;
}

bool weft__door_trusts(const struct doors *doors, int fd, struct ucred *who)
{
	return weft__local_peer(fd, doors->uids, doors->uid_count, who);
}
