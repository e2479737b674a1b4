/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A switch is opened and closed.
 */
#include "member/switch_private.h"
#include "shm/unshare.h"

#include <stdlib.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/opts.h>
#include <weft_internal/idle.h>

#define LEAF_QUOTA_BYTES (UINT64_C(4) << 20)
#define CONNECTION_SLOTS \
	512u /* to a leaf, from the first packet on: what finds none cannot wait for the ring to grow */

void weft_switch_opts_init(struct weft_switch_opts *opts, size_t size)
{
	const struct weft_switch_opts defaults = {
		.name = WEFT_SWITCH_NAME,
		.leaf_quota_bytes = LEAF_QUOTA_BYTES,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static void arm(void *user, bool on)
{
	struct weft_switch_queue *queue = user;

	queue->sw->shm->arm(queue->port, on);
	queue->card->driver->arm(queue->card, on);
}

static void sleeps(void *user)
{
	arm(user, true);
}

static void wakes(void *user)
{
	arm(user, false);
}

static unsigned int nothing(void *user)
{
	(void)user;
	return 0;
}

static int open_network(struct weft_switch *sw)
{
	const struct weft_switch_opts *from = &sw->opts;
	struct weft_net_opts opts;

	weft_net_opts_init(&opts, sizeof opts);
	opts.address = from->address;
	opts.runner = from->runner;
	opts.arena = from->arena;
	opts.clock = weft_worker_clock(from->runner);
	opts.takes_all = true;
	opts.checks_itself = true; /* the leaves verify a CRC or an authentication tag */
	opts.worker_count = sw->queue_count;
	return weft_net_open(from->driver, &opts, &sw->net);
}

static int listen_for_leaves(struct weft_switch *sw)
{
	const struct weft_switch_opts *from = &sw->opts;
	struct weft_device_opts opts;
	int rc;

	if (strlen(from->name) > WEFT_SWITCH_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "the name of a member has at most %d letters", WEFT_SWITCH_NAME_MAX);
	weft__member_name(from->name, sw->name);
	weft_device_opts_init(&opts, sizeof opts);
	opts.name = sw->name;
	opts.runtime_dir = from->runtime_dir;
	opts.runner = from->runner;
	opts.arena = from->arena;
	opts.allowed_uids = from->allowed_uids;
	opts.allowed_uid_count = from->allowed_uid_count;
	opts.events = &weft__switch_events;
	opts.user = sw;
	opts.incarnation = from->incarnation;
	rc = weft_device_open(sw->shm, &opts, &sw->device);
	if (rc == 0 && from->driver->caps & WEFT_NET_LEAF_MEMORY) /* the NIC registers the leaves' mappings */
		weft__shm_keep_mappings(sw->device);
	if (rc == -WEFT_EADDRINUSE)
		return weft_set_error(WEFT_EADDRINUSE,
				      "another process shares a network as \"%s\" on this machine: end it, or choose "
				      "another name",
				      from->name);
	return rc;
}

static void add_pollers(struct weft_switch_queue *queue)
{
	queue->poller = (struct weft_poller){.poll = weft__switch_turn, .arm = sleeps, .disarm = wakes, .user = queue};
	weft__worker_add_own_poller(queue->worker, &queue->poller);
	if (queue->card->driver->caps & WEFT_NET_WAKES)
		return;
	/* One that cannot be armed has the worker poll each millisecond. */
	queue->timed = (struct weft_poller){.poll = nothing};
	weft_worker_add_poller(queue->worker, &queue->timed);
}

static int open_queue(struct weft_switch_queue *queue)
{
	struct weft_switch *sw = queue->sw;
	struct weft_net_port_opts nic_opts;
	struct weft_port_opts opts;
	int rc = weft__switch_handoff_init(queue);

	weft_net_port_opts_init(&nic_opts, sizeof nic_opts);
	nic_opts.worker = queue->worker;
	nic_opts.pool = queue->pool;
	nic_opts.user = queue;
	nic_opts.index = (unsigned int)(queue - sw->queues);
	if (rc == 0)
		rc = weft_net_port_open(sw->opts.driver, sw->net, &nic_opts, &queue->card);
	weft_port_opts_init(&opts, sizeof opts);
	opts.worker = queue->worker;
	opts.pool = queue->pool;
	opts.loan_quota_bytes = sw->opts.leaf_quota_bytes / 2; /* a process may have twice that, by all its paths */
	opts.cold_slots = CONNECTION_SLOTS;
	opts.user = queue;
	opts.fair = true;
	if (rc == 0)
		rc = weft_port_open(sw->shm, sw->device, &opts, &queue->port);
	if (rc == 0)
		add_pollers(queue);
	return rc;
}

static int allocate(struct weft_switch *sw)
{
	const struct weft_switch_opts *opts = &sw->opts;
	const struct weft_switch_worker first = {opts->worker, opts->pool, opts->user};

	if (opts->more_worker_count >= WEFT_NET_QUEUES_MAX)
		return weft_set_error(WEFT_EINVAL, "a switch has at most %u workers", WEFT_NET_QUEUES_MAX);
	sw->leaves = calloc(MEMBER_SLOTS, sizeof *sw->leaves);
	sw->queues = aligned_alloc(WEFT_CACHE_LINE, (opts->more_worker_count + 1) * sizeof *sw->queues);
	if (!sw->leaves || !sw->queues)
		return weft_set_error(WEFT_ENOMEM, "no memory for a switch");
	for (unsigned int i = 0; i <= opts->more_worker_count; i++) {
		const struct weft_switch_worker *own = i ? &opts->more_workers[i - 1] : &first;

		sw->queues[sw->queue_count++] = (struct weft_switch_queue){
			.sw = sw,
			.worker = own->worker,
			.pool = own->pool,
			.user = own->user,
			.pacing.round = 2}; /* a new connection has sent nothing in it or the one before */
		weft_list_init(&sw->queues[i].ended);
		weft_list_init(&sw->queues[i].draining);
	}
	return 0;
}

int weft_switch_open(const struct weft_switch_opts *given, struct weft_switch **out)
{
	struct weft_switch_opts full, *opts = &full;
	struct weft_switch *sw;
	int rc = WEFT_OPTS_TAKE_UNSIZED(weft_switch_opts, &full, given, user);

	if (rc < 0)
		return rc;
	sw = calloc(1, sizeof *sw);
	if (!sw)
		return weft_set_error(WEFT_ENOMEM, "no memory for a switch");
	sw->opts = *opts;
	sw->opened_ns = weft_clock_now(weft_worker_clock(opts->runner));
	sw->shm = weft_driver_find("shm");
	pthread_mutex_init(&sw->lock, NULL);
	sw->region_work.run = weft__switch_region_work;
	weft_timer_init(&sw->grace, weft__switch_grace_tick, sw);
	weft__switch_reports_init(sw);
	rc = weft__switch_sockets_init(sw) ?: allocate(sw) ?: open_network(sw) ?: listen_for_leaves(sw);
	for (unsigned int i = 0; rc == 0 && i < sw->queue_count; i++)
		rc = open_queue(&sw->queues[i]);
	if (rc < 0) {
		weft_switch_close(&sw);
		return rc;
	}
	weft__switch_grace_tick(&sw->grace, sw);
	sw->opts.name = sw->opts.address = sw->opts.runtime_dir = sw->opts.direct_ports = sw->opts.data_networks = NULL;
	sw->opts.allowed_uids = NULL;
	sw->opts.more_workers = NULL;
	*out = sw;
	return 0;
}

static void free_leaves(struct weft_switch *sw)
{
	for (unsigned int i = 1; sw->leaves && i < MEMBER_SLOTS; i++)
		for (unsigned int j = 0; j < WEFT_NET_PORTS_MAX; j++) {
			struct switch_line *line = sw->leaves[i].lines[j];

			for (uint32_t k = 0; line && k < line->route_capacity; k++)
				if (line->routes[k])
					sw->opts.driver->route_close(&line->routes[k]);
			if (line)
				free(line->routes);
			free(line);
		}
	free(sw->leaves);
}

/* Ends the ports of leaves whose memory is registered or borrowed. */
static void end_borrowers(struct weft_switch *sw)
{
	for (unsigned int i = 1; sw->leaves && i < MEMBER_SLOTS; i++)
		for (unsigned int j = 0; j < WEFT_NET_PORTS_MAX; j++) {
			struct switch_line *line = sw->leaves[i].lines[j];

			if (line && (line->region_count || line->loan_count))
				weft__switch_events.path_down(line->queue, line->path, WEFT_DOWN_CLOSED);
		}
}

/* Leaves' memory is unmapped with the shm port, so the NIC must let go of it first. */
static void take_from_nic(struct weft_switch_queue *queue)
{
	struct weft_switch *sw = queue->sw;

	if (queue->loan_count)
		queue->card->driver->release_buffers(queue->card);
	weft__switch_region_work(&sw->region_work, 0); /* finishes those that are opening */
	weft__switch_leave_ended(queue);
	weft__switch_region_work(&sw->region_work, 0);
	weft__switch_leave_ended(queue);
	WEFT_ASSERT(weft_list_empty(&queue->draining));
}

static void close_connections(struct weft_switch_queue *queue)
{
	WEFT_ASSERT(!queue->direct.steer);
	if (queue->poller.poll)
		weft_worker_remove_poller(queue->worker, &queue->poller);
	if (queue->timed.poll)
		weft_worker_remove_poller(queue->worker, &queue->timed);
	take_from_nic(queue);
	if (queue->port)
		queue->sw->shm->port_close(&queue->port);
}

static void close_nic_port(struct weft_switch_queue *queue)
{
	const struct weft_net_driver *driver = queue->sw->opts.driver;

	while (queue->retired_count)
		driver->route_close(&queue->retired[--queue->retired_count]);
	if (queue->card)
		driver->port_close(&queue->card);
	free(queue->handoff.slots);
}

void weft_switch_close(struct weft_switch **out)
{
	struct weft_switch *sw = *out;

	*out = NULL;
	weft_timer_cancel(sw->opts.runner, &sw->grace);
	weft__direct_switch_close(sw);
	end_borrowers(sw);
	for (unsigned int i = 0; i < sw->queue_count; i++)
		close_connections(&sw->queues[i]);
	weft_work_cancel(sw->opts.runner, &sw->region_work);
	weft__switch_reports_fini(sw);
	if (sw->device)
		sw->shm->device_close(&sw->device);
	free_leaves(sw);
	for (unsigned int i = 0; i < sw->queue_count; i++)
		close_nic_port(&sw->queues[i]);
	if (sw->net)
		sw->opts.driver->close(&sw->net);
	pthread_mutex_destroy(&sw->lock);
	free(sw->queues);
	free(sw);
}

void weft_switch_address(const struct weft_switch *sw, struct weft_net_address *out)
{
	sw->opts.driver->address(sw->net, out);
}

const char *weft_switch_degraded(const struct weft_switch *sw, unsigned int i)
{
	return sw->opts.driver->degraded ? sw->opts.driver->degraded(sw->net, i) : NULL;
}
