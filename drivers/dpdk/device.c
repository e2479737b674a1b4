/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The device of a net: found or made by DPDK, with buffers for its packets.
 */
#include "dpdk/dpdk.h"
#include "dpdk/vfio_api.h"

#include <net/if.h>
#include <rte_dev.h>
#include <rte_errno.h>
#include <rte_malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

#define UNAVAILABLE "is not available"
#define LINGER_FIRST_US 25000u
#define LINGER_LAST_US 1600000u

/* What is known of drivers that DPDK does not tell. */
static const struct driver {
	const char *name;
	enum dpdk_reach reach;
	unsigned int copies;        /* of each packet */
	const char *restart_devarg; /* with this device argument, it does not reconnect after losing its peer */
	bool uses_interrupt_thread; /* see interrupt_thread.c */
	bool counts_from_pool;      /* finds bytes by arithmetic on the pool, so that they stay where it put them */
	const char *why;
	const char *jumbo;    /* device arguments for packets beyond 1500 bytes, which the PMD does not advertise */
	bool makes_syscalls;  /* for each poll */
	bool reads_peer_ring; /* reads the peer's ring index for each transmit burst, even an empty one */
	/* Its checksum offload needs rte_eth_tx_prepare for each burst, and may lack one IP version: weft does without. */
	bool needs_prepare;
	bool has_timers;     /* its watchdog runs only if the application runs DPDK's timers */
	bool skips_cleanup;  /* its rte_eth_tx_done_cleanup walks the ring without a bound */
	bool reads_mac_once; /* when it is probed, and it has no rte_eth_dev_reset */
} drivers[] = {
	{"net_memif", REACH_ANY, .copies = 1, .restart_devarg = "role=client", .uses_interrupt_thread = true,
	 .reads_peer_ring = true, .why = "memif copies each packet into shared memory and out of it",
	 .jumbo = ",bsize=10240"},
	{"net_af_packet", REACH_ANY, .copies = 1, .why = "af_packet copies each packet into the kernel and out of it",
	 .jumbo = ",framesz=10240,blocksz=40960,framecnt=256"},
	{"net_af_xdp", REACH_POOL, .copies = 1, .counts_from_pool = true, .makes_syscalls = true,
	 .why = "af_xdp copies each packet, unless the NIC's driver supports zero copy"},
	{"net_pcap", REACH_POOL, .copies = 1, .makes_syscalls = true,
	 .why = "pcap copies each packet into the kernel and out of it"},
	{"net_tap", REACH_POOL, .copies = 1, .makes_syscalls = true,
	 .why = "tap copies each packet into the kernel and out of it"},
	{"net_ena", .needs_prepare = true, .has_timers = true},
	{"net_e1000_igb_vf", .skips_cleanup = true, .reads_mac_once = true},
	{"net_e1000_igb", .skips_cleanup = true},
	{"net_virtio_user", REACH_EAL, .copies = 0},
	{"net_vhost", REACH_ANY, .copies = 1, .why = "vhost copies each packet into shared memory and out of it"},
};

/* By the driver's name, or a device's, which begins with it. */
static const struct driver *known(const char *name)
{
	static const struct driver other;

	for (size_t i = 0; i < sizeof drivers / sizeof *drivers; i++)
		if (strncmp(drivers[i].name, name, strlen(drivers[i].name)) == 0)
			return &drivers[i];
	return &other;
}

/* ---- which one ---- */

int weft__dpdk_no_device(const char *device, const char *what, int rc)
{
	int code = weft_error_from_errno(rc < 0 ? -rc : rc);
	char lacks[160];

	if (weft__dpdk_lacks(device, lacks, sizeof lacks))
		return weft_set_error(weft__dpdk_is_pci(device) ? WEFT_ENODEV : WEFT_EACCES,
				      "dpdk device \"%.120s\" %s: %s", device, what, lacks);
	if (rc == -ENOTSUP && weft__dpdk_is_pci(device) && strcmp(what, UNAVAILABLE) == 0)
		return weft_set_error(
			WEFT_ENODEV,
			"dpdk device \"%.120s\" %s: no installed DPDK driver knows this NIC: on Debian, apt-get install librte-meta-net",
			device, what);
	if (rc == -1) /* many PMDs return -1 for any failure, so it is not EPERM */
		return weft_set_error(WEFT_ENODEV, "dpdk device \"%.120s\" %s (%s)", device, what,
				      weft__dpdk_last_error());
	if (if_nametoindex(device))
		return weft_set_error(WEFT_ENODEV,
				      "dpdk device \"%s\" %s: it is a kernel interface; write "
				      "net_af_packet0,iface=%s",
				      device, what, device);
	return weft_set_error(code == WEFT_ENOMEM || code == WEFT_EACCES || code == WEFT_EBUSY ? code : WEFT_ENODEV,
			      "dpdk device \"%.120s\" %s: %s (%s)", device, what, rte_strerror(rc < 0 ? -rc : rc),
			      weft__dpdk_last_error());
}

/* The device arguments, with those for jumbo frames unless they are given. */
static void write_devargs(const char *device, bool jumbo, char *out, size_t size)
{
	const char *more = jumbo ? known(device)->jumbo : NULL;

	if (more && strstr(device, more[1] == 'b' ? ",bsize=" : ",framesz="))
		more = NULL;
	snprintf(out, size, "%s%s", device, more ? more : "");
}

/* One that is there already, of the application's or of the bus, is not made again. */
static int find(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	unsigned long mtu;
	int rc = weft__dpdk_read_mtu(&mtu);

	if (rc < 0)
		return rc;
	write_devargs(net->spec.device, mtu > RTE_ETHER_MTU, device->devargs, sizeof device->devargs);
	if (weft__dpdk_find_port(net->spec.device, &device->id))
		return 0;
	rc = weft__interface_is_free(net->spec.device);
	if (rc == 0)
		rc = weft__dpdk_socket_clear(net->spec.device);
	if (rc < 0)
		return rc;
	weft__dpdk_clear_last_error();
	rc = weft__dpdk_probe(device->devargs);
	if (rc < 0)
		return weft__dpdk_no_device(net->spec.device, UNAVAILABLE, rc);
	if (!weft__dpdk_find_port(net->spec.device, &device->id))
		return weft__dpdk_no_device(net->spec.device, "is not a network device", ENODEV);
	device->probed = true;
	return 0;
}

/* ---- which memory ---- */

/* Such devices show all of DPDK's memory to their other end, and fail if it knows of any that is not its own. */
static bool shares_memory(const char *devargs)
{
	return devargs && (strstr(devargs, "virtio_user") || strstr(devargs, "zero-copy=yes"));
}

static void find_reach(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_memory *memory = &net->device.memory;

	memory->nic = weft__dpdk_is_pci(net->spec.device) ? info->device : NULL;
	memory->maps_alone = strstr(info->driver_name, "mlx"); /* which are not of vfio */
	memory->reach = memory->nic ? REACH_MAPPED : known(info->driver_name)->reach;
	if (shares_memory(net->spec.device))
		memory->why = "the device shares no other memory with its peer";
	else if (memory->nic && shares_memory(secure_getenv("WEFT_DPDK_DEVICE")))
		memory->why =
			"virtio-user, or memif without copies, does not work beside a NIC that accesses other memory";
	else if (memory->reach == REACH_EAL || strstr(info->driver_name, "nfp")) /* whose addresses have 40 bits */
		memory->why = "the device is not known to access other memory";
	if (memory->why)
		memory->reach = REACH_EAL;
}

/* ---- all of it ---- */

static int refuse_used(const struct dpdk_net *net)
{
	char text[WEFT_NET_TEXT_MAX];

	weft__ip_address_write(&net->address, text);
	return weft_set_error(WEFT_EADDRINUSE,
			      "dpdk %s: device \"%.120s\" is in use: each net needs a device of its own", text,
			      net->spec.device);
}

/* Which devices have a net. Thread: init, with nothing else going on. */
static _Atomic bool used[RTE_MAX_ETHPORTS];

/* Ring devices have none, and get a locally administered one, made from the IP address. */
void weft__dpdk_read_mac(struct dpdk_net *net)
{
	uint64_t word = 0;
	const struct frame_host *host = &net->own.host;
	struct rte_ether_addr mac;

	if (rte_eth_macaddr_get(net->device.id, &mac) < 0 || rte_is_zero_ether_addr(&mac)) {
		mac = (struct rte_ether_addr){.addr_bytes = {2}};
		memcpy(mac.addr_bytes + 2, host->bytes + (host->version == 4 ? 0 : 12), 4);
	}
	memcpy(net->own.mac, mac.addr_bytes, FRAME_MAC_BYTES);
	memcpy(&word, mac.addr_bytes, FRAME_MAC_BYTES);
	atomic_store_explicit(&net->mac, word, memory_order_relaxed);
}

static int open_found(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_eth_dev_info info;
	const struct driver *driver;
	int rc = rte_eth_dev_info_get(device->id, &info);

	if (rc < 0)
		return weft__dpdk_no_device(net->spec.device, "reports no device information", rc);
	driver = known(info.driver_name);
	device->restarts = driver->restart_devarg && strstr(net->spec.device, driver->restart_devarg);
	device->uses_interrupt_thread = driver->uses_interrupt_thread;
	device->copies = driver->copies;
	device->copies_why = driver->why;
	device->counts_from_pool = driver->counts_from_pool;
	device->makes_syscalls = driver->makes_syscalls;
	device->reads_peer_ring = driver->reads_peer_ring;
	device->jumbo = driver->jumbo;
	device->interface = info.if_index;
	device->needs_prepare = driver->needs_prepare;
	device->has_timers = driver->has_timers;
	device->skips_cleanup = driver->skips_cleanup;
	device->reads_mac_once = driver->reads_mac_once;
	device->isolated = strstr(info.driver_name, "mlx");
	device->memory.is_replugged = DPDK_CAN_REPLUG && driver->reads_mac_once &&
				      (device->probed || !weft__dpdk_is_adopted());
	find_reach(net, &info);
	rc = weft__dpdk_choose(net, &info);
	if (rc == 0 && device->isolated)
		rc = weft__dpdk_isolate(net);
	if (rc == 0)
		rc = weft__dpdk_pool_open(net, &info);
	if (rc == 0)
		rc = weft__dpdk_configure(net, &info);
	if (rc < 0)
		return rc;
	weft__dpdk_read_mac(net);
	weft__dpdk_watch_removal(device);
	rc = weft__dpdk_link_start(net);
	/* A client whose server is absent is started again later. */
	if (rc < 0 && !device->restarts)
		return weft__dpdk_no_device(net->spec.device, "does not start", rc);
	net->steers = (!net->takes_all || net->worker_count > 1) && device->steers;
	if (device->isolated && net->runner && (rc = weft__dpdk_neighbour_socket_open(net)) < 0)
		return rc;
	return weft__dpdk_await_link(net);
}

static bool is_own_xdp(const struct dpdk_net *net)
{
	return net->device.probed && known(net->spec.device) == known("net_af_xdp");
}

static int open_xdp(struct dpdk_net *net)
{
	struct xdp_sockets before;
	int rc;

	weft__xdp_list(NULL, &before);
	rc = open_found(net);
	weft__xdp_list(&before, &net->sockets);
	return rc;
}

static int try_open(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	int rc = find(net);

	if (rc < 0)
		return rc;
	if (atomic_exchange_explicit(&used[device->id], true, memory_order_relaxed))
		return refuse_used(net);
	rc = is_own_xdp(net) ? open_xdp(net) : open_found(net);
	if (rc < 0)
		weft__dpdk_device_close(net);
	return rc;
}

/* The kernel frees the queue of an interface some time after a socket of af_xdp has left it, and DPDK does not say that this is why
 * a device that it has just made is of no use. */
int weft__dpdk_device_open(struct dpdk_net *net)
{
	int rc = try_open(net);

	for (unsigned int us = LINGER_FIRST_US; rc == -WEFT_ENODEV && is_own_xdp(net) && us <= LINGER_LAST_US;
	     us *= 2) {
		usleep(us);
		net->device.pool = NULL;
		net->device.probed = false;
		rc = try_open(net);
	}
	return rc;
}

void weft__dpdk_device_close(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;

	weft__dpdk_neighbour_socket_close(net);
	weft__dpdk_link_end(net);
	weft__xdp_close(&net->sockets);
	weft__dpdk_pool_close(device);
	atomic_store_explicit(&used[device->id], false, memory_order_relaxed);
}
