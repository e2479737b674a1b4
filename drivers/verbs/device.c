/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Devices over RDMA, and the module's table.
 */
#include "verbs/events.h"
#include "verbs/renew.h"
#include "verbs/software.h"
#include "verbs/verbs.h"
#include "verbs/wanted.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

/* The flags are not enough: bnxt_re sets them, but its provider cannot allocate a window. */
static bool has_windows(const struct verbs_device *device)
{
	unsigned int flags = device->attr.device_cap_flags;
	struct ibv_mw *window;

	if (!(flags & (IBV_DEVICE_MEM_WINDOW_TYPE_2A | IBV_DEVICE_MEM_WINDOW_TYPE_2B)) ||
	    !(flags & IBV_DEVICE_MEM_MGT_EXTENSIONS))
		return false;
	window = ibv_alloc_mw(device->domain, IBV_MW_TYPE_2);
	if (!window)
		return false;
	ibv_dealloc_mw(window);
	return true;
}

/* Refuses a device that lacks what the driver needs, and names an alternative that works on it. */
static int check_device(struct verbs_device *device)
{
	const char *name = ibv_get_device_name(device->context->device);
	int rc = weft__verbs_check_transport(device->context->device);

	if (rc < 0)
		return rc;
	if (ibv_query_device(device->context, &device->attr))
		return weft__verbs_error("the device's capabilities cannot be queried");
	device->is_software = weft__verbs_is_software(&device->attr);
	if (!device->attr.max_srq)
		return weft_set_error(WEFT_ENOTSUP,
				      "verbs: %s has no shared receive queues: use ud:ADDRESS, which needs none", name);
	if (device->opts.trusts_peers) {
		weft_log(WEFT_LOG_INFO, "verbs", "device %s trust job action peers may read whole segments", name);
		return 0;
	}
	if (!has_windows(device))
		return weft_set_error(WEFT_ENOTSUP,
				      "verbs: %s has no type 2 memory windows, which limit what a peer can read: use "
				      "ud:ADDRESS, or set WEFT_TRUST=job on all nodes to let peers read all messages",
				      name);
	return 0;
}

/* ---- devices ---- */

int weft__verbs_watch(struct verbs_device *device, struct weft_fd_watch *watched, int fd, weft_fd_fn *ready)
{
	int rc;

	fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
	*watched = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = ready, .user = device};
	rc = weft_worker_add_fd(device->opts.runner, watched);
	if (rc < 0)
		watched->ready = NULL; /* nothing is to be taken away */
	return rc;
}

static void unwatch(struct verbs_device *device, struct weft_fd_watch *watched)
{
	if (watched->ready)
		weft_worker_remove_fd(device->opts.runner, watched);
	watched->ready = NULL;
}

/*
 * The removal of a Soft-RoCE device waits until its descriptors are closed, but librdmacm keeps them until it has seen another
 * device. It then closes them itself, so their numbers must stay in use.
 */
static void replace_descriptors(const struct ibv_context *context)
{
	int fd = open("/dev/null", O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return;
	(void)dup3(fd, context->async_fd, O_CLOEXEC);
	(void)dup3(fd, context->cmd_fd, O_CLOEXEC);
	close(fd);
}

void weft__verbs_nic_close(struct verbs_device *device)
{
	unwatch(device, &device->handshake_watch);
	unwatch(device, &device->channel_watch);
	if (device->handshake_cq)
		ibv_destroy_cq(device->handshake_cq);
	if (device->handshake_events)
		ibv_destroy_comp_channel(device->handshake_events);
	weft__verbs_slots_close(&device->handshake_slots);
	weft__verbs_regions_close(device);
	weft__verbs_regions_move(&device->application, NULL);
	if (device->domain)
		ibv_dealloc_pd(device->domain);
	if (weft__verbs_events_close(device) && device->is_software && device->recovery.is_removed)
		replace_descriptors(device->context);
	if (device->listener)
		rdma_destroy_id(device->listener);
	if (device->channel)
		rdma_destroy_event_channel(device->channel);
	device->handshake_cq = NULL;
	device->handshake_events = NULL;
	device->domain = NULL;
	device->context = NULL;
	device->listener = NULL;
	device->channel = NULL;
}

static void device_close(struct weft_device **out)
{
	struct verbs_device *device = (struct verbs_device *)(void *)*out;

	*out = NULL;
	weft__verbs_run_pending(device->opts.runner, device);
	WEFT_LIST_FOR_EACH(at, &device->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_device);

		weft__verbs_destroy(path);
		weft__verbs_path_free(path);
	}
	weft_timer_cancel(device->opts.runner, &device->recheck);
	weft__verbs_recovery_stop(device);
	weft__verbs_nic_close(device);
	pthread_rwlock_destroy(&device->application.lock);
	free(device);
}

static int open_handshake_cq(struct verbs_device *device)
{
	device->context = device->listener->verbs;
	device->domain = ibv_alloc_pd(device->context);
	if (device->domain)
		device->handshake_events = ibv_create_comp_channel(device->context);
	if (device->handshake_events)
		device->handshake_cq = ibv_create_cq(device->context, (VERBS_AUTH_TURNS + 2) * VERBS_GREETERS, NULL,
						     device->handshake_events, 0);
	if (!device->handshake_cq)
		return weft__verbs_error("no queue for handshakes");
	ibv_req_notify_cq(device->handshake_cq, 0);
	return weft__verbs_slots_open(&device->handshake_slots, 2 * VERBS_GREETERS)
		       ?: weft__verbs_slots_register(device, &device->handshake_slots);
}

int weft__verbs_nic_open(struct verbs_device *device, const char *address)
{
	int rc = weft__verbs_listen(device, address);

	if (rc == 0)
		rc = open_handshake_cq(device);
	if (rc == 0)
		rc = check_device(device);
	if (rc == 0)
		rc = weft__verbs_watch(device, &device->channel_watch, device->channel->fd, weft__verbs_on_channel);
	if (rc == 0)
		rc = weft__verbs_watch(device, &device->handshake_watch, device->handshake_events->fd,
				       weft__verbs_on_handshake_cq);
	return rc ?: weft__verbs_events_open(device);
}

static uint8_t by_class(uint64_t meta, enum weft_class class_)
{
	(void)meta;
	return (uint8_t)class_;
}

static int device_open(const struct weft_device_opts *opts, struct weft_device **out)
{
	struct verbs_device *device = calloc(1, sizeof *device);
	struct weft_device *base = (struct weft_device *)(void *)device;
	int rc;

	if (!device)
		return weft_set_error(WEFT_ENOMEM, "no memory for a device");
	memcpy(&device->opts, opts, opts->size < sizeof *opts ? opts->size : sizeof *opts); /* libweft may be older */
	if (!device->opts.stream_of)
		device->opts.stream_of = by_class;
	weft__put_offs_init(&device->put_offs, "verbs", opts->runner, opts->connect_timeout_ns);
	weft_timer_init(&device->recheck, weft__verbs_recheck, device);
	weft__verbs_recovery_init(device);
	pthread_rwlock_init(&device->application.lock, NULL);
	weft_list_init(&device->ports);
	weft_list_init(&device->paths);
	rc = weft__verbs_read_settings(&device->traffic_class);
	if (rc == 0)
		rc = weft__verbs_nic_open(device, opts->address ? opts->address : ":0");
	if (rc < 0) {
		device_close(&base);
		return rc;
	}
	weft__verbs_regions_move(&device->application, device->domain);
	weft__verbs_recovery_start(device);
	if (opts->security)
		weft_timer_set(opts->runner, &device->recheck, weft_clock_now(weft_worker_clock(opts->runner)));
	*out = base;
	return 0;
}

static void arm(struct weft_port *base, bool on)
{
	struct verbs_port *port = weft__verbs_port_of(base);
	struct ibv_cq *queue;
	unsigned int told = 0;
	void *context;

	WEFT_DASSERT(weft_worker_is_owner(port->worker));
	if (port->is_detached)
		return;
	if (on) {
		if (!port->is_watched)
			port->is_watched = weft_worker_add_fd(port->worker, &port->events_watch) == 0;
		ibv_req_notify_cq(port->cq, 0);
		return;
	}
	while (ibv_get_cq_event(port->events, &queue, &context) == 0)
		told++;
	if (errno == EIO && port->is_watched &&
	    !(port->events_watch.events & EPOLLET)) /* the descriptor of a removed device stays ready for ever */
		(void)weft_worker_change_fd(port->worker, &port->events_watch, EPOLLIN | EPOLLET);
	if (told)
		ibv_ack_cq_events(port->cq, told);
	port->stats.wakes += told;
}

static void describe(struct weft_port *base, struct weft_driver_stats *out)
{
	const uint64_t *from = (const uint64_t *)&weft__verbs_port_of(base)->stats;
	uint64_t *to = (uint64_t *)out;

	/* Word by word, as another thread writes them. */
	for (size_t i = 0; i < sizeof *out / sizeof *to; i++)
		to[i] = __atomic_load_n(&from[i], __ATOMIC_RELAXED);
	/* Small data is copied into a packet, and read where it was received. */
	out->copies = out->tx_frames - out->tx_loans;
	out->copied_bytes = out->tx_inline_bytes;
}

static void address(const struct weft_device *base, char *text)
{
	weft__ip_address_write(&((const struct verbs_device *)(const void *)base)->address, text);
}

static const struct weft_driver driver = {
	.size = sizeof driver,
	.name = "verbs",
	.caps = WEFT_DRIVER_RELIABLE | WEFT_DRIVER_LOANS | WEFT_DRIVER_WAKES | WEFT_DRIVER_PLACES,
	.device_open = device_open,
	.device_close = device_close,
	.port_open = weft__verbs_port_open,
	.port_close = weft__verbs_port_close,
	.connect = weft__verbs_connect,
	.disconnect = weft__verbs_disconnect,
	.share = weft__verbs_share,
	.arm = arm,
	.describe = describe,
	.copies = "small messages into a packet; no loans: the receiver's NIC reads them in place",
	.address = address,
	.addresses = "udp",
	.near = weft__verbs_near,
	.unacked_bytes = weft__verbs_unacked_bytes,
	.auth = weft__verbs_auth_of,
	.can_lend = weft__verbs_can_lend,
	.region_open = weft__verbs_region_open,
	.region_close = weft__verbs_region_close,
	.offer = weft__verbs_offer,
	.place = weft__verbs_place,
	.withdraw = weft__verbs_withdraw,
	.await_room = weft__verbs_await_room,
};

WEFT_DRIVER_MODULE(driver);
