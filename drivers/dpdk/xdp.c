/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DPDK 22.11 leaves the sockets of a device of af_xdp open when it closes the device, and then nobody can have the interface for as
 * long as this process lives. It does not tell which they are: those of that kind that have come while the device was set up.
 */
#include "dpdk/xdp.h"

#include <dirent.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/* What no other socket ever has; 0: it is none of af_xdp. */
static uint64_t cookie_of(int fd)
{
	socklen_t domain_bytes = sizeof(int), cookie_bytes = sizeof(uint64_t);
	uint64_t cookie;
	int domain;

	if (getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &domain_bytes) < 0 || domain != AF_XDP)
		return 0;
	return getsockopt(fd, SOL_SOCKET, SO_COOKIE, &cookie, &cookie_bytes) == 0 ? cookie : 0;
}

static bool has(const struct xdp_sockets *sockets, uint64_t cookie)
{
	for (unsigned int i = 0; i < sockets->count; i++)
		if (sockets->at[i].cookie == cookie)
			return true;
	return false;
}

void weft__xdp_list(const struct xdp_sockets *but, struct xdp_sockets *out)
{
	DIR *fds = !but || but->complete ? opendir("/proc/self/fd") : NULL;
	const struct dirent *entry;

	*out = (struct xdp_sockets){.count = 0};
	if (!fds)
		return;
	while (out->count < XDP_SOCKETS_MAX && (entry = readdir(fds))) {
		int fd = (int)strtol(entry->d_name, NULL, 10);
		uint64_t cookie = cookie_of(fd);

		if (cookie && !(but && has(but, cookie)))
			out->at[out->count++] = (struct xdp_socket){fd, cookie};
	}
	out->complete = out->count < XDP_SOCKETS_MAX;
	closedir(fds);
}

void weft__xdp_close(struct xdp_sockets *sockets)
{
	for (unsigned int i = 0; i < sockets->count; i++)
		if (cookie_of(sockets->at[i].fd) == sockets->at[i].cookie)
			close(sockets->at[i].fd);
	sockets->count = 0;
}
