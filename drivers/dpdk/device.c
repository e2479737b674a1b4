/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The device of a net: found or made by DPDK, with buffers for its packets.
 */
#include "dpdk/dpdk.h"

#include <rte_dev.h>
#include <rte_errno.h>
#include <rte_malloc.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

#define POOL_CACHE 256u
#define SHIFT_MAX 8u
#define JUMBO_BYTES 10240u
#define LINGER_FIRST_US 25000u
#define LINGER_LAST_US 1600000u

/* What is known of drivers that DPDK does not tell. */
static const struct driver {
	const char *name;
	unsigned int copies;   /* of each packet */
	const char *gives_up;  /* who has this in its words does, when it has lost the other end */
	bool apart;            /* is half done in another thread: see apart.c */
	bool counts_from_pool; /* finds bytes by arithmetic on the pool, so that they stay where it put them */
	const char *why;
	const char *jumbo; /* words that make room for packets beyond 1500 bytes, which DPDK says that it has not */
} drivers[] = {
	{"net_memif", 1, "role=client", true, false, "memif copies each packet into shared memory and out of it",
	 ",bsize=10240"},
	{"net_af_packet", 1, NULL, false, false, "af_packet copies each packet into the kernel and out of it",
	 ",framesz=10240,blocksz=40960,framecnt=256"},
	{"net_af_xdp", 1, NULL, false, true, "af_xdp copies each packet, unless the network card's driver knows better",
	 NULL},
	{"net_pcap", 1, NULL, false, false, "pcap copies each packet into the kernel and out of it", NULL},
	{"net_tap", 1, NULL, false, false, "tap copies each packet into the kernel and out of it", NULL},
	{"net_virtio_user", 0, NULL, false, false, NULL, NULL},
	{"net_vhost", 1, NULL, false, false, "vhost copies each packet into shared memory and out of it", NULL},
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
	return weft_set_error(code == WEFT_ENOMEM || code == WEFT_EACCES || code == WEFT_EBUSY ? code : WEFT_ENODEV,
			      "dpdk device \"%.120s\" %s: %s (%s)", device, what, rte_strerror(rc < 0 ? -rc : rc),
			      weft__dpdk_complaint());
}

/* A device's words, and those that long packets need, unless they are there. */
static void write_words(const char *device, bool jumbo, char *out, size_t size)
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
	char name[SPEC_DEVICE_MAX], words[SPEC_DEVICE_MAX + 64];
	unsigned long mtu;
	int rc = weft__dpdk_read_mtu(&mtu);

	if (rc < 0)
		return rc;
	snprintf(name, sizeof name, "%.*s", (int)strcspn(net->spec.device, ","), net->spec.device);
	if (rte_eth_dev_get_port_by_name(name, &device->id) == 0)
		return 0;
	rc = weft__interface_is_free(net->spec.device);
	if (rc < 0)
		return rc;
	weft__dpdk_memif_clear(net->spec.device);
	write_words(net->spec.device, mtu > RTE_ETHER_MTU, words, sizeof words);
	rc = rte_dev_probe(words);
	if (rc < 0)
		return weft__dpdk_no_device(net->spec.device, "is not to be had", rc);
	if (rte_eth_dev_get_port_by_name(name, &device->id) != 0)
		return weft__dpdk_no_device(net->spec.device, "is no device for packets", ENODEV);
	device->probed = true;
	return 0;
}

/* ---- its buffers ---- */

static void shift(struct rte_mempool *pool, void *shift_bytes, void *object, unsigned int index)
{
	uint16_t bytes = (uint16_t)(uintptr_t)shift_bytes;
	struct rte_mbuf *mbuf = object;

	(void)pool;
	(void)index;
	mbuf->buf_addr = (char *)mbuf->buf_addr + bytes;
	mbuf->buf_iova += bytes;
	mbuf->buf_len = (uint16_t)(mbuf->buf_len - bytes);
}

/* So that what follows the headers of a received packet lies on whole words. */
static uintptr_t shift_of(const struct dpdk_net *net)
{
	uintptr_t head_bytes = net->own.host.version == 4 ? FRAME_V4_HEAD_BYTES : FRAME_V6_HEAD_BYTES;

	if (net->device.vlan)
		head_bytes += sizeof(struct rte_vlan_hdr);
	return (SHIFT_MAX - head_bytes % SHIFT_MAX) % SHIFT_MAX;
}

/*
 * af_xdp shows the kernel as much memory as all buffers would take without the gaps at the ends of pages. What is sent from
 * those beyond is lost without a word: they are taken out for good.
 */
static void keep_within_reach(struct rte_mempool *pool)
{
	uintptr_t first = (uintptr_t)STAILQ_FIRST(&pool->mem_list)->addr;
	size_t reach_bytes = (size_t)pool->populated_size * (pool->header_size + pool->elt_size + pool->trailer_size);
	struct rte_mbuf *kept = NULL, *mbuf;

	while ((mbuf = rte_mbuf_raw_alloc(pool)))
		if ((uintptr_t)mbuf - first <= reach_bytes - pool->elt_size) {
			mbuf->next = kept;
			kept = mbuf;
		}
	while ((mbuf = kept)) {
		kept = mbuf->next;
		mbuf->next = NULL;
		rte_mbuf_raw_free(mbuf);
	}
}

static int make_pool(struct dpdk_net *net, bool shifts)
{
	struct dpdk_device *device = &net->device;
	/* Each packet that waits may be the only one of its route, which has a keeper then. Of those of af_xdp two in
	 * five may be out of reach. */
	unsigned int count = device->queue_count * ((shifts ? 2 : 4) * DPDK_DESCRIPTORS) + 2 * DPDK_RING_PACKETS +
			     2 * DPDK_ALL_WAITING_MAX;
	uint32_t room = RTE_PKTMBUF_HEADROOM + device->mtu + FRAME_ETHER_BYTES + 4 + SHIFT_MAX;
	char name[RTE_MEMPOOL_NAMESIZE];

	if (room < RTE_MBUF_DEFAULT_BUF_SIZE + SHIFT_MAX)
		room = RTE_MBUF_DEFAULT_BUF_SIZE + SHIFT_MAX;
	/* af_packet wants room for as much as it could receive. */
	else if (room < RTE_PKTMBUF_HEADROOM + JUMBO_BYTES + SHIFT_MAX)
		room = RTE_PKTMBUF_HEADROOM + JUMBO_BYTES + SHIFT_MAX;
	snprintf(name, sizeof name, "weft_%u", device->id);
	device->pool = rte_pktmbuf_pool_create(name, count, POOL_CACHE, RTE_ALIGN(sizeof(struct dpdk_meta), 8),
					       (uint16_t)RTE_ALIGN(room, WEFT_CACHE_LINE),
					       rte_eth_dev_socket_id(device->id));
	if (!device->pool)
		return weft_set_error(WEFT_ENOMEM,
				      "dpdk: no memory for %u buffers of %u bytes: %s; free huge pages help", count,
				      room, rte_strerror(rte_errno));
	if (shifts)
		rte_mempool_obj_iter(device->pool, shift, (void *)shift_of(net));
	else
		keep_within_reach(device->pool);
	return 0;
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

/* Devices made of rings have none: one of those that anybody may choose, by the address of IP. */
static void find_mac(struct dpdk_net *net)
{
	const struct frame_host *host = &net->own.host;
	struct rte_ether_addr mac;

	if (rte_eth_macaddr_get(net->device.id, &mac) < 0 || rte_is_zero_ether_addr(&mac)) {
		mac = (struct rte_ether_addr){.addr_bytes = {2}};
		memcpy(mac.addr_bytes + 2, host->bytes + (host->version == 4 ? 0 : 12), 4);
	}
	memcpy(net->own.mac, mac.addr_bytes, FRAME_MAC_BYTES);
}

static int open_found(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_eth_dev_info info;
	const struct driver *driver;
	int rc = rte_eth_dev_info_get(device->id, &info);

	if (rc < 0)
		return weft__dpdk_no_device(net->spec.device, "says nothing about itself", rc);
	driver = known(info.driver_name);
	device->restarts = driver->gives_up && strstr(net->spec.device, driver->gives_up);
	device->apart = driver->apart;
	device->copies = driver->copies;
	device->copies_why = driver->why;
	device->jumbo = driver->jumbo;
	device->interface = info.if_index;
	rc = weft__dpdk_choose(net, &info);
	if (rc == 0)
		rc = make_pool(net, !driver->counts_from_pool);
	if (rc == 0)
		rc = weft__dpdk_configure(net, &info);
	if (rc < 0)
		return rc;
	find_mac(net);
	rc = weft__dpdk_line_start(net);
	/* Who waits for another end tries again. */
	if (rc < 0 && !device->restarts)
		return weft__dpdk_no_device(net->spec.device, "does not start", rc);
	net->own.mark = FRAME_CHOOSES;
	/* Whoever takes all has one worker. */
	if (!net->takes_all && weft__dpdk_steer(net, &info))
		net->own.mark |= FRAME_STEERS;
	return 0;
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

	weft__dpdk_line_end(net);
	weft__xdp_close(&net->sockets);
	rte_mempool_free(device->pool);
	atomic_store_explicit(&used[device->id], false, memory_order_relaxed);
}
