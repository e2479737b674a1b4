/* SPDX-License-Identifier: Apache-2.0 */
/*
 * At which address of which RDMA device a node is reached.
 */
#include "verbs/verbs.h"
#include "verbs/wanted.h"

#include <errno.h>
#include <ifaddrs.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/os.h>

#define BACKLOG 64

/* Binds the listener to a host; false: see errno. */
static bool bind_to(struct verbs_device *device, const union ip_sockaddr *at)
{
	int error;

	if (rdma_create_id(device->channel, &device->listener, NULL, RDMA_PS_TCP))
		return false;
	error = rdma_bind_addr(device->listener, (struct sockaddr *)(uintptr_t)&at->any) ? errno : 0;
	if (!error && device->listener->verbs)
		return true;
	rdma_destroy_id(device->listener);
	device->listener = NULL;
	errno = error ? error : ENODEV;
	return false;
}

/* Whether WEFT_VERBS_DEVICE names another one. */
static bool is_unwanted(const struct verbs_device *device)
{
	const char *wanted = weft__verbs_wanted();

	return wanted && strcmp(wanted, ibv_get_device_name(device->listener->verbs->device)) != 0;
}

/* The first address of this machine that an RDMA device has. */
static bool bind_to_any(struct verbs_device *device, uint16_t port)
{
	struct ifaddrs *all = NULL;
	bool found = false;

	if (getifaddrs(&all) < 0)
		return false;
	for (struct ifaddrs *at = all; at && !found; at = at->ifa_next) {
		union ip_sockaddr own = {0};
		struct weft_net_address address;

		if (!at->ifa_addr || (at->ifa_addr->sa_family != AF_INET && at->ifa_addr->sa_family != AF_INET6))
			continue;
		memcpy(&own, at->ifa_addr, at->ifa_addr->sa_family == AF_INET ? sizeof own.v4 : sizeof own.v6);
		if (!weft__ip_address_from(&own, &address) || weft__ip_address_is_loopback(&address))
			continue;
		weft__ip_address_set_port(&address, port);
		weft__ip_address_to(&address, &own);
		found = bind_to(device, &own);
		if (found && is_unwanted(device)) {
			rdma_destroy_id(device->listener);
			device->listener = NULL;
			found = false;
		}
	}
	freeifaddrs(all);
	return found;
}

int weft__verbs_listen(struct verbs_device *device, const char *text)
{
	union ip_sockaddr at;
	struct weft_net_address wanted;
	int rc = weft__ip_address_read(text, &wanted);
	bool any;

	if (rc == 0)
		rc = weft__verbs_check_wanted();
	if (rc < 0)
		return rc;
	device->channel = rdma_create_event_channel();
	if (!device->channel)
		return weft_set_error(WEFT_ENODEV,
				      "verbs: this machine has no RDMA connection manager: load the module rdma_ucm");
	WEFT_CLOSE_ON_FORK(device->channel->fd);
	any = weft__ip_address_is_any(&wanted) || weft__ip_address_is_wildcard(&wanted);
	weft__ip_address_to(&wanted, &at);
	errno = 0;
	if (any ? !bind_to_any(device, weft__ip_address_port(&wanted)) : !bind_to(device, &at)) {
		if (errno == EADDRINUSE)
			return weft_set_error(WEFT_EADDRINUSE, "verbs: %s is in use", text);
		if (!any && errno != ENODEV && errno != EADDRNOTAVAIL)
			return weft_set_error(WEFT_ENODEV, "verbs: the RDMA device at %s cannot be used: %s", text,
					      strerror(errno));
		return weft_set_error(WEFT_ENODEV,
				      "verbs: no RDMA device has the address %s: `rdma link` lists devices with their "
				      "network interfaces; `rdma link add` creates a software device",
				      any ? "of any interface" : text);
	}
	if (rdma_listen(device->listener, BACKLOG))
		return weft__verbs_error("cannot listen");
	if (device->address.len_bytes) /* after the first time it is the same, and other threads read it */
		return 0;
	memset(&at, 0, sizeof at);
	memcpy(&at, rdma_get_local_addr(device->listener),
	       rdma_get_local_addr(device->listener)->sa_family == AF_INET ? sizeof at.v4 : sizeof at.v6);
	weft__ip_address_from(&at, &device->address);
	weft__ip_address_set_port(&device->address, ntohs(rdma_get_src_port(device->listener)));
	return 0;
}

/* Where the kernel would send from; false: it does not get there. */
static bool find_source(const struct weft_net_address *peer, union ip_sockaddr *own)
{
	socklen_t len = weft__ip_address_to(peer, own);
	int fd = socket(own->any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, IPPROTO_UDP);
	bool found;

	if (fd < 0)
		return false;
	found = connect(fd, &own->any, len) == 0; /* which sends nothing */
	len = sizeof *own;
	found = found && getsockname(fd, &own->any, &len) == 0;
	close(fd);
	return found;
}

/* The device that has this address, only to be compared; NULL: none. */
static const struct ibv_context *nic_of(union ip_sockaddr *own)
{
	const struct ibv_context *context;
	struct rdma_cm_id *id;

	if (rdma_create_id(NULL, &id, NULL, RDMA_PS_TCP))
		return NULL;
	context = rdma_bind_addr(id, &own->any) == 0 ? id->verbs : NULL;
	rdma_destroy_id(id);
	return context;
}

bool weft__verbs_address_has_moved(const struct verbs_device *device)
{
	struct weft_net_address address = device->address;
	const struct ibv_context *context;
	union ip_sockaddr at;

	weft__ip_address_set_port(&address, 0);
	weft__ip_address_to(&address, &at);
	context = nic_of(&at);
	return context && context != device->context;
}

void weft__verbs_near(const char *to, char *text)
{
	struct weft_net_address peer, own;
	uint8_t peer_host[16], own_host[16];
	union ip_sockaddr at = {0};

	*text = 0;
	if (weft__verbs_wanted() || weft__ip_address_read(to, &peer) < 0 || !weft__ip_address_is_host(&peer) ||
	    !find_source(&peer, &at) || !weft__ip_address_from(&at, &own))
		return;
	weft__ip_address_set_port(&own, 0);
	weft__ip_address_split(&own, own_host);
	weft__ip_address_split(&peer, peer_host);
	weft__ip_address_to(&own, &at);
	if (memcmp(own_host, peer_host, sizeof own_host) != 0 && nic_of(&at))
		weft__ip_address_write(&own, text);
}
