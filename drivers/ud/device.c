/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which RDMA device has an address. Over Ethernet a device's addresses (GIDs) are those of the network interface below it.
 */
#include "ud/ud.h"
#include "verbs/error.h"
#include "verbs/retry.h"
#include "verbs/wanted.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/os.h>
#include <weft/random.h>

/* The address of IP behind a GID; its port is 0. False: there is none that others can reach. */
static bool address_of(const union ibv_gid *gid, struct weft_net_address *out)
{
	static const uint8_t v4[12] = {[10] = 0xff, [11] = 0xff}, link_local[2] = {0xfe, 0x80};

	if (memcmp(gid->raw, link_local, sizeof link_local) == 0)
		return false;
	if (memcmp(gid->raw, v4, sizeof v4) == 0)
		weft__ip_address_join(4, gid->raw + sizeof v4, 0, out);
	else
		weft__ip_address_join(6, gid->raw, 0, out);
	return true;
}

/* Whether the net can be at this address of a device's. */
static bool fits(const struct ud_net *net, const struct weft_net_address *address)
{
	struct weft_net_address wanted = net->address;

	if (weft__ip_address_is_any(&wanted))
		return true;
	weft__ip_address_set_port(&wanted, 0);
	if (weft__ip_address_is_wildcard(&wanted))
		return wanted.len_bytes == address->len_bytes;
	return memcmp(&wanted, address, sizeof wanted) == 0;
}

/* Whether that entry of the GID table is a RoCE v2 address that the net can have. */
static bool gid_fits(const struct ud_net *net, struct ibv_context *context, int index, struct weft_net_address *out)
{
	struct ibv_gid_entry entry;

	return ibv_query_gid_ex(context, net->nic_port, (uint32_t)index, &entry, 0) == 0 &&
	       entry.gid_type == IBV_GID_TYPE_ROCE_V2 && address_of(&entry.gid, out) && fits(net, out);
}

static bool take_nic_port(struct ud_net *net, struct ibv_context *context, uint8_t nic_port)
{
	struct weft_net_address address;
	struct ibv_port_attr attr;

	if (ibv_query_port(context, nic_port, &attr) || attr.active_mtu < IBV_MTU_1024)
		return false;
	net->nic_port = nic_port;
	net->payload_max = (uint16_t)(128u << attr.active_mtu); /* IBV_MTU_256 is 1 */
	if (attr.link_layer != IBV_LINK_LAYER_ETHERNET)
		return weft__ud_infiniband_take(net, context, nic_port, &attr);
	for (int i = 0; i < attr.gid_tbl_len && i <= UINT8_MAX; i++) {
		if (!gid_fits(net, context, i, &address))
			continue;
		weft__ip_address_set_port(&address, weft__ip_address_port(&net->address));
		if (!net->version) /* after the first time it is the same, and workers read it */
			net->address = address;
		net->gid_index = (uint8_t)i;
		return true;
	}
	return false;
}

static bool take_device(struct ud_net *net, struct ibv_device *device)
{
	struct ibv_context *context = ibv_open_device(device);
	bool found = false;

	if (!context)
		return false;
	WEFT_CLOSE_ON_FORK(context->cmd_fd);
	if (ibv_query_device(context, &net->attr) == 0)
		for (uint8_t nic_port = 1; !found && nic_port <= net->attr.phys_port_cnt; nic_port++)
			found = take_nic_port(net, context, nic_port);
	if (found)
		net->context = context;
	else
		ibv_close_device(context);
	return found;
}

static int refuse(const struct ud_net *net)
{
	char text[WEFT_NET_TEXT_MAX] = "of any interface";

	if (!weft__ip_address_is_wildcard(&net->address))
		weft__ip_address_write(&net->address, text);
	return weft_set_error(
		WEFT_ENODEV,
		"ud: no active RDMA device has the address %s and an MTU of 1500 or more: `rdma link` lists "
		"devices with their network interfaces; `rdma link add` creates a software device",
		text);
}

static void find_nic(struct ud_net *net)
{
	char text[sizeof "ud:" + WEFT_NET_TEXT_MAX] = "ud:";

	weft__ip_address_write(&net->address, text + strlen(text));
	if (weft__ip_address_is_wildcard(&net->address)
		    ? !weft__nic_choose(&(struct weft__nic_query){.goal = WEFT__NIC_RDMA}, &net->nic)
		    : !weft__nic_of_address(text, &net->nic))
		net->nic = (struct weft__nic){.numa_node = -1};
}

int weft__ud_device_open(struct ud_net *net)
{
	const char *wanted = weft__verbs_wanted();
	struct ibv_device **all;
	uint64_t key = 0;
	int count = 0, rc = weft_random_system(&key);

	if (rc < 0)
		return rc;
	/* A new key tells peers that the queue pairs have changed. Its highest bit is for the privileged. */
	net->key = (uint32_t)key & INT32_MAX;
	find_nic(net);
	errno = 0;
	all = ibv_get_device_list(&count);
	if (!all && errno == ENOMEM)
		return weft__verbs_error("no list of devices");
	for (int i = 0; i < count && !net->context; i++)
		if (!wanted || strcmp(wanted, ibv_get_device_name(all[i])) == 0)
			take_device(net, all[i]);
	if (all)
		ibv_free_device_list(all);
	if (!net->context)
		return refuse(net);
	net->is_in_sysfs = access(net->context->device->dev_path, F_OK) == 0;
	net->domain = ibv_alloc_pd(net->context);
	weft__ud_regions_move(net, net->domain);
	return net->domain ? 0 : weft__verbs_error("the device cannot allocate a protection domain");
}

void weft__ud_device_close(struct ud_net *net)
{
	weft__ud_handles_close(net);
	weft__ud_regions_move(net, NULL);
	if (net->domain)
		ibv_dealloc_pd(net->domain);
	if (net->context)
		ibv_close_device(net->context);
	net->domain = NULL;
	net->context = NULL;
}

/* An address that is removed and added again may get another index. */
static bool refresh_gid(struct ud_net *net)
{
	struct weft_net_address address;

	for (int i = 0; i <= UINT8_MAX; i++, net->gid_index++)
		if (gid_fits(net, net->context, net->gid_index, &address))
			return true;
	return false;
}

enum ud_device_change weft__ud_device_change(struct ud_net *net, bool asks_port)
{
	unsigned int mtu_bytes = net->nic.mtu_bytes;
	struct ibv_port_attr attr;
	char mtu[16];

	if (net->is_in_sysfs && weft__verbs_has_left_sysfs(net->context))
		return UD_REMOVED;
	if (!net->lid && !refresh_gid(net))
		return ibv_query_port(net->context, net->nic_port, &attr) ? UD_REMOVED : UD_ADDRESS_LOST;
	if (mtu_bytes && weft__nic_attribute(net->nic.name, "mtu", mtu, sizeof mtu))
		mtu_bytes = (unsigned int)strtoul(mtu, NULL, 10);
	if ((!asks_port && mtu_bytes == net->nic.mtu_bytes) || ibv_query_port(net->context, net->nic_port, &attr) ||
	    attr.state != IBV_PORT_ACTIVE)
		return UD_UNCHANGED;
	if (net->lid)
		net->lid = attr.lid; /* the subnet manager may have changed it */
	if (128u << attr.active_mtu != net->payload_max)
		return UD_MTU_CHANGED;
	net->nic.mtu_bytes = mtu_bytes;
	return UD_UNCHANGED;
}
