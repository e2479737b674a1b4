/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Probing and removing devices. That is also the reset of a device that was unplugged or unbound, and of a virtual function whose
 * PMD reads its MAC address only in the probe.
 */
#define ALLOW_EXPERIMENTAL_API /* rte_dev_event_callback_register, in 22.11 */

#include "dpdk/dpdk.h"
#include "dpdk/vfio_api.h"

#include <linux/vfio.h>
#include <net/if.h>
#include <pthread.h>
#include <rte_dev.h>
#include <stdio.h>
#include <string.h>

#define PCI_DEVICES "/sys/bus/pci/devices"

/* DPDK's lists of devices have no lock, and a runner may reset its NIC while another node opens. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

/* A NIC's port need not be named after it: mlx5 appends the name of a bond. */
bool weft__dpdk_find_port(const char *device, uint16_t *id)
{
	char name[SPEC_DEVICE_MAX];
	struct rte_dev_iterator ports;

	snprintf(name, sizeof name, "%.*s", (int)strcspn(device, ","), device);
	if (rte_eth_dev_get_port_by_name(name, id) == 0)
		return true;
	if (!weft__dpdk_is_pci(device) || rte_eth_iterator_init(&ports, name) < 0)
		return false;
	*id = rte_eth_iterator_next(&ports);
	if (*id == RTE_MAX_ETHPORTS)
		return false;
	rte_eth_iterator_cleanup(&ports);
	return true;
}

int weft__dpdk_probe(const char *devargs)
{
	int rc;

	pthread_mutex_lock(&lock);
	rc = rte_dev_probe(devargs);
	pthread_mutex_unlock(&lock);
	return rc;
}

static int unplug(uint16_t id)
{
	struct rte_eth_dev_info info;
	int rc = rte_eth_dev_info_get(id, &info);

	if (rc < 0)
		return rc;
	(void)rte_eth_dev_close(id); /* which may fail for hardware that is gone */
	return rte_dev_remove(info.device);
}

/* ---- noticing a removal ---- */

static _Atomic bool is_requested[RTE_MAX_ETHPORTS]; /* guards no other data */

/* In DPDK's interrupt thread. The kernel waits until vfio's device is closed, and repeats its request meanwhile. */
static void on_device_event(const char *name, enum rte_dev_event_type event, void *user)
{
	uint16_t id;

	(void)user;
	if (event == RTE_DEV_EVENT_REMOVE && rte_eth_dev_get_port_by_name(name, &id) == 0)
		atomic_store_explicit(&is_requested[id], true, memory_order_relaxed);
}

static void register_event_callback(void)
{
	(void)rte_dev_event_callback_register(NULL, on_device_event, NULL);
}

void weft__dpdk_watch_removal(const struct dpdk_device *device)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	atomic_store_explicit(&is_requested[device->id], false, memory_order_relaxed);
	pthread_once(&once, register_event_callback);
}

static bool is_removed(const struct dpdk_device *device, bool is_up)
{
	char name[IF_NAMESIZE];

	if (device->memory.nic)
		return atomic_load_explicit(&is_requested[device->id], memory_order_relaxed) ||
		       (!is_up && rte_eth_dev_is_removed(device->id));
	return !is_up && device->interface && !if_indextoname(device->interface, name) && errno == ENXIO;
}

/* af_xdp does not give back the buffers in its rings when it closes, so the pool would run out. */
enum dpdk_presence weft__dpdk_presence(const struct dpdk_device *device, bool is_up)
{
	bool is_ours = device->probed || (device->memory.nic && !weft__dpdk_is_adopted());
	bool needs_vfio = device->memory.nic && !device->memory.maps_alone;

	if (device->is_unplugged || !is_removed(device, is_up))
		return DPDK_PRESENT;
	return is_ours && !device->counts_from_pool && (DPDK_CAN_REPLUG || !needs_vfio) ? DPDK_REMOVED : DPDK_LOST;
}

/* ---- resets ---- */

/* The kernel drops all DMA mappings with the last device of a VFIO container. A second descriptor of the NIC keeps them. */
static int hold_mappings(struct dpdk_device *device)
{
	struct vfio_device_info info = {.argsz = sizeof info};
	int rc;

	snprintf(device->pci, sizeof device->pci, "%s", rte_dev_name(device->memory.nic));
	rc = rte_vfio_setup_device(PCI_DEVICES, device->pci, &device->vfio_fd, &info);
	if (rc != 0)
		device->vfio_fd = -1;
	return rc < 0 ? -EIO : 0;
}

static void release_mappings(struct dpdk_device *device)
{
	if (device->vfio_fd >= 0)
		(void)rte_vfio_release_device(PCI_DEVICES, device->pci, device->vfio_fd);
	device->is_unplugged = false;
}

/* A new port gets the lowest free number. */
bool weft__dpdk_would_keep_its_id(const struct dpdk_device *device)
{
	for (uint16_t id = 0; id < device->id; id++)
		if (!rte_eth_dev_is_valid_port(id))
			return false;
	return true;
}

static int probe_again(struct dpdk_net *net, struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	int rc = rte_dev_probe(device->devargs);
	uint16_t id;

	if (rc < 0)
		return rc;
	if (!weft__dpdk_find_port(net->spec.device, &id) || rte_eth_dev_info_get(id, info) < 0)
		return -ENODEV;
	if (id != device->id) {
		(void)unplug(id);
		return -EBUSY;
	}
	release_mappings(device);
	return 0;
}

static int replug(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_eth_dev_info info;
	int rc;

	if (!device->is_unplugged) {
		if (!weft__dpdk_would_keep_its_id(device))
			return -ENOTSUP;
		rc = hold_mappings(device);
		if (rc < 0)
			return rc;
		device->is_unplugged = true;
		(void)unplug(device->id); /* if it fails, so does the probe */
	}
	rc = probe_again(net, &info);
	if (rc == 0)
		device->memory.nic = info.device;
	return rc;
}

/* Gives up all that the kernel's removal may wait for. Returns an error, because the reset is not complete. */
static int release(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;

	weft__dpdk_neighbour_socket_close(net);
	weft__dpdk_dma_detach(&device->memory);
	device->vfio_fd = -1;
	device->is_unplugged = true;
	(void)unplug(device->id);
	atomic_store_explicit(&is_requested[device->id], false, memory_order_relaxed);
	return -ENODEV;
}

static int reopen(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_eth_dev_info info;
	int rc = weft__dpdk_would_keep_its_id(device) ? probe_again(net, &info) : -EBUSY;

	if (rc < 0)
		return rc;
	device->interface = info.if_index;
	if (device->memory.nic && !weft__dpdk_dma_attach(&device->memory, info.device))
		return -ENOMEM;
	if (device->memory.nic && !device->memory.maps_alone && !weft__dpdk_remap_read_only())
		return -ENOMEM;
	if (device->isolated && (weft__dpdk_isolate(net) < 0 || weft__dpdk_neighbour_socket_open(net) < 0))
		return -EIO;
	return 0;
}

int weft__dpdk_reset(struct dpdk_net *net)
{
	int rc;

	if (net->device.presence == DPDK_REMOVED) {
		pthread_mutex_lock(&lock);
		rc = net->device.is_unplugged ? reopen(net) : release(net);
		pthread_mutex_unlock(&lock);
		return rc;
	}
	if (!net->device.memory.is_replugged) {
		rc = rte_eth_dev_reset(net->device.id);
	} else {
		pthread_mutex_lock(&lock);
		rc = replug(net);
		pthread_mutex_unlock(&lock);
	}
	net->device.keeps_mac = net->device.reads_mac_once && rc == -ENOTSUP;
	/* Without a reset, stopping and starting it has to do. */
	return rc == -ENOTSUP && !net->device.is_unplugged ? 0 : rc;
}

void weft__dpdk_remove(struct dpdk_device *device)
{
	pthread_mutex_lock(&lock);
	if (device->is_unplugged)
		release_mappings(device);
	else if (device->probed)
		(void)unplug(device->id);
	pthread_mutex_unlock(&lock);
}
