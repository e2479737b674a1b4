/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A device: its net, its listener, the path slots of its ports, and the work items for their workers.
 */
#include "path/device.h"

#include "path/handshake/accepted.h"
#include "path/table.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/random.h>

#define PATH_BUCKETS 512u /* one page: lookups are rare */
#define PAGE_WORDS 8u     /* of the bitmap, for the 512 slots in a page */
#define CLOSE_NS UINT64_C(300000000)
#define CLOSE_TOGETHER_NS UINT64_C(1000000000)

/* ---- slots ---- */

int weft__device_slot_take(struct weft__path_device *device, struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	/* A slot is drawn within one page until that is full, so that few are touched. The first page is secret too. */
	uint64_t first = weft_siphash(device->id_key, "slot", 4) * PAGE_WORDS, drawn;

	/* Only this thread adds, so the count can only have fallen. */
	if (atomic_load_explicit(&path->source->paths, memory_order_relaxed) >= WEFT__SOURCE_PATHS)
		return -WEFT_ENOSPC;
	drawn = weft_siphash(device->id_key, &device->id_count, sizeof device->id_count);
	device->id_count++;
	for (unsigned int i = 0; i < WEFT__SLOT_WORDS; i++) {
		unsigned int word = (unsigned int)(first + (i ^ drawn % PAGE_WORDS)) % WEFT__SLOT_WORDS;
		/* Only this thread sets bits, so a slot that looks free is free. */
		uint64_t taken = atomic_load_explicit(&port->slots_taken[word], memory_order_relaxed);
		uint64_t free_above = ~taken & UINT64_MAX << drawn / PAGE_WORDS % 64;
		unsigned int bit;

		if (taken == UINT64_MAX)
			continue;
		bit = (unsigned int)__builtin_ctzll(free_above ?: ~taken);
		/* Acquire: pairs with the release of slot_free, so that the one before has gone. */
		atomic_fetch_or_explicit(&port->slots_taken[word], UINT64_C(1) << bit, memory_order_acquire);
		atomic_fetch_add_explicit(&path->source->paths, 1, memory_order_relaxed);
		path->id = drawn / WEFT__PORT_SLOTS * WEFT__PORT_SLOTS | (word * 64 + bit);
		if (!path->id) /* 0 means no path */
			path->id = UINT64_C(1) << 63;
		return 0;
	}
	return -WEFT_ENOSPC;
}

void weft__device_slot_free(const struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned int slot = (unsigned int)(path->id % WEFT__PORT_SLOTS);

	atomic_fetch_sub_explicit(&path->source->paths, 1, memory_order_relaxed);
	/* Release: pairs with the acquire of slot_take. */
	atomic_fetch_and_explicit(&port->slots_taken[slot / 64], ~(UINT64_C(1) << slot % 64), memory_order_release);
}

/* ---- closing ---- */

uint64_t weft__device_close_deadline(struct weft__path_device *device, uint64_t now_ns)
{
	uint64_t end_ns;

	pthread_mutex_lock(&device->lock);
	if (now_ns - device->closing_ns >= CLOSE_TOGETHER_NS)
		device->closing_ns = now_ns;
	end_ns = device->closing_ns + CLOSE_NS;
	pthread_mutex_unlock(&device->lock);
	return now_ns < end_ns ? now_ns + (end_ns - now_ns) / 2 : now_ns;
}

/* ---- work items ---- */

void weft__port_post(struct weft__path_port *port, struct weft_work_item *item,
		     void (*run)(struct weft_work_item *item, unsigned int events))
{
	*item = (struct weft_work_item){.run = run, .group = &port->notice};
	weft_work_post(port->worker, item, 0);
}

static void on_notice(struct weft_work_item *item, unsigned int events)
{
	struct weft__path_port *port = WEFT_CONTAINER_OF(item, struct weft__path_port, notice);

	if (events & WEFT__PORT_NETWORK_DOWN)
		weft__paths_network_down(port);
	if (events & WEFT__PORT_RESETS)
		weft__resets_apply(port);
	if (events & WEFT__PORT_VERDICTS)
		weft__paths_apply_verdicts(port);
	if (events & WEFT__PORT_STRIPES)
		weft__stripes_run(port);
	if (events & WEFT__PORT_HEARTBEAT)
		atomic_fetch_add_explicit(&port->keepalive.heartbeat, 1, memory_order_relaxed);
}

void weft__ports_notify(struct weft__path_device *device, enum weft__port_event event)
{
	pthread_mutex_lock(&device->lock);
	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++) {
		struct weft__path_port *port = device->ports[i];

		if (port && port->takes_notices)
			weft_work_post(port->worker, &port->notice, event);
	}
	pthread_mutex_unlock(&device->lock);
}

static void set_takes_notices(struct weft__path_port *port, bool on)
{
	pthread_mutex_lock(&port->device->lock);
	port->takes_notices = on;
	pthread_mutex_unlock(&port->device->lock);
}

void weft__port_start_work(struct weft__path_port *port)
{
	port->notice = (struct weft_work_item){.run = on_notice, .group = &port->notice};
	set_takes_notices(port, true);
}

void weft__port_stop_work(struct weft__path_port *port)
{
	struct weft_work_item *item;
	unsigned int events;

	set_takes_notices(port, false);
	while ((item = weft_work_take(port->worker, &port->notice, &events)))
		item->run(item, WEFT__PORT_CLOSING);
}

static void on_network_down(void *device)
{
	weft__ports_notify(device, WEFT__PORT_NETWORK_DOWN);
}

/* ---- devices ---- */

static void listener_arm(void *user)
{
	struct weft__path_device *device = user;

	device->driver->arm(device->listener, true);
}

static void listener_disarm(void *user)
{
	struct weft__path_device *device = user;

	device->driver->arm(device->listener, false);
}

bool weft__device_wakes(const struct weft__path_device *device)
{
	/* A worker on a virtual clock never sleeps. */
	return (device->driver->caps & WEFT_NET_WAKES) || weft_clock_is_virtual(weft_worker_clock(device->opts.runner));
}

static int open_net(struct weft__path_device *device)
{
	struct weft_net_opts net_opts;
	struct weft_net_port_opts listener_opts;
	int rc;

	weft_net_opts_init(&net_opts, sizeof net_opts);
	net_opts.address = device->opts.address;
	net_opts.runner = device->opts.runner;
	net_opts.arena = device->opts.arena;
	net_opts.clock = weft_worker_clock(device->opts.runner);
	net_opts.faults = device->opts.faults;
	net_opts.incarnation = device->opts.incarnation;
	net_opts.worker_count = device->opts.worker_count;
	net_opts.checks_itself = true;
	net_opts.flags = WEFT_NET_ANY_INDEX;
	net_opts.cut = on_network_down;
	net_opts.user = device;
	net_opts.name = device->opts.name;
	net_opts.runtime_dir = device->opts.runtime_dir;
	net_opts.allowed_uids = device->opts.allowed_uids;
	net_opts.allowed_uid_count = device->opts.allowed_uid_count;
	rc = weft_net_open(device->driver, &net_opts, &device->net);
	if (rc < 0)
		return rc;
	weft_net_port_opts_init(&listener_opts, sizeof listener_opts);
	listener_opts.worker = device->opts.runner;
	return weft_net_port_open(device->driver, device->net, &listener_opts, &device->listener);
}

void weft__path_device_close(struct weft_device **out)
{
	struct weft__path_device *device = (struct weft__path_device *)(void *)*out;

	*out = NULL;
	weft__connects_cancel(device, NULL);
	weft__half_open_expire(device, UINT64_MAX);
	if (device->secure.timer.fire)
		weft__renewals_stop(device);
	if (device->poller.poll)
		weft_worker_remove_poller(device->opts.runner, &device->poller);
	if (device->listener)
		device->driver->port_close(&device->listener);
	if (device->net)
		device->driver->close(&device->net);
	pthread_mutex_destroy(&device->lock);
	free((char *)(uintptr_t)device->opts.name);
	weft__accepted_free(device->accepted);
	weft__table_free(device->paths.buckets, PATH_BUCKETS, sizeof *device->paths.buckets);
	weft__table_free(device->source_tags, WEFT__SOURCES, sizeof *device->source_tags);
	free(device);
}

static int draw_key(const struct weft_device_opts *opts, uint64_t *out)
{
	if (!opts->random)
		return weft_random_system(out);
	*out = weft_random_next(opts->random);
	return 0;
}

int weft__path_device_open(const struct weft_device_opts *opts, struct weft_device **out)
{
	struct weft__path_device *device = calloc(1, sizeof *device);
	struct weft_device *opened = (struct weft_device *)(void *)device;
	bool can_arm;
	int rc;

	if (!device)
		return weft_set_error(WEFT_ENOMEM, "no memory for a network");
	device->opts = *opts;
	device->driver = weft__path_net_of(opts->driver);
	pthread_mutex_init(&device->lock, NULL);
	weft_list_init(&device->connects);
	weft_list_init(&device->secure.keys);
	weft_list_init(&device->secure.half_open);
	device->opts.name = opts->name ? strdup(opts->name) : NULL;
	rc = device->opts.name || !opts->name ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for a network");
	if (rc == 0)
		rc = weft__congestion_find(opts->congestion, &device->congestion);
	for (unsigned int i = 0; rc == 0 && i < 2; i++) {
		rc = draw_key(opts, &device->cookie_key[i]);
		if (rc == 0)
			rc = draw_key(opts, &device->id_key[i]);
	}
	weft_hash_table_init_fixed(&device->paths, weft__table_new(PATH_BUCKETS, sizeof *device->paths.buckets),
				   PATH_BUCKETS);
	device->accepted = weft__accepted_new(device->cookie_key);
	device->source_tags = weft__table_new(WEFT__SOURCES, sizeof *device->source_tags);
	if (rc == 0 && (!device->accepted || !device->paths.buckets || !device->source_tags))
		rc = weft_set_error(WEFT_ENOMEM, "no memory for a network");
	if (rc == 0)
		rc = open_net(device);
	if (rc < 0) {
		weft__path_device_close(&opened);
		return rc;
	}
	can_arm = weft__device_wakes(device) || device->driver->caps & WEFT_NET_KNOCKS;
	device->poller = (struct weft_poller){.poll = weft__listener_poll,
					      .arm = can_arm ? listener_arm : NULL,
					      .disarm = can_arm ? listener_disarm : NULL,
					      .user = device};
	weft_worker_add_poller(opts->runner, &device->poller);
	if (opts->security)
		weft__renewals_start(device);
	*out = opened;
	return 0;
}
