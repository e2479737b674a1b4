/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A switch is opened and closed.
 */
#include "member/switch_private.h"

#include <stdlib.h>
#include <weft/errors.h>
#include <weft/opts.h>

#define LEAF_QUOTA_BYTES (UINT64_C(4) << 20)
#define LINE_SLOTS 512u /* to a leaf, from the first packet on: what finds none cannot wait for the ring to grow */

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
	struct weft_switch *sw = user;

	sw->shm->arm(sw->port, on);
	sw->opts.driver->arm(sw->card, on);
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
	struct weft_net_port_opts port_opts;
	struct weft_net_opts opts;
	int rc;

	weft_net_opts_init(&opts, sizeof opts);
	opts.address = from->address;
	opts.runner = from->runner;
	opts.arena = from->arena;
	opts.clock = weft_worker_clock(from->runner);
	opts.takes_all = true;
	rc = weft_net_open(from->driver, &opts, &sw->net);
	if (rc < 0)
		return rc;
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = from->worker;
	port_opts.pool = from->pool;
	return weft_net_port_open(from->driver, sw->net, &port_opts, &sw->card);
}

static int listen_for_leaves(struct weft_switch *sw)
{
	const struct weft_switch_opts *from = &sw->opts;
	char name[WEFT_SWITCH_NAME_MAX + 2];
	struct weft_device_opts opts;
	struct weft_port_opts port_opts;
	int rc;

	if (strlen(from->name) > WEFT_SWITCH_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "the name of a member has at most %d letters", WEFT_SWITCH_NAME_MAX);
	weft__member_name(from->name, name);
	weft_device_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.runtime_dir = from->runtime_dir;
	opts.runner = from->runner;
	opts.arena = from->arena;
	opts.allowed_uids = from->allowed_uids;
	opts.allowed_uid_count = from->allowed_uid_count;
	opts.events = &weft__switch_events;
	opts.user = sw;
	opts.incarnation = from->incarnation;
	rc = weft_device_open(sw->shm, &opts, &sw->device);
	if (rc == -WEFT_EADDRINUSE)
		return weft_set_error(WEFT_EADDRINUSE,
				      "another process shares a network as \"%s\" on this machine: end it, or choose "
				      "another name",
				      from->name);
	if (rc < 0)
		return rc;
	weft_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = from->worker;
	port_opts.pool = from->pool;
	port_opts.loan_quota_bytes = from->leaf_quota_bytes / 2; /* a process may have twice that, by all its paths */
	port_opts.cold_slots = LINE_SLOTS;
	port_opts.user = sw;
	port_opts.fair = true;
	return weft_port_open(sw->shm, sw->device, &port_opts, &sw->port);
}

static void add_pollers(struct weft_switch *sw)
{
	sw->poller = (struct weft_poller){.poll = weft__switch_turn, .arm = sleeps, .disarm = wakes, .user = sw};
	weft_worker_add_poller(sw->opts.worker, &sw->poller);
	if (sw->opts.driver->caps & WEFT_NET_WAKES)
		return;
	/* One that cannot be armed has the worker look each millisecond. */
	sw->timed = (struct weft_poller){.poll = nothing};
	weft_worker_add_poller(sw->opts.worker, &sw->timed);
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
	weft_list_init(&sw->ended);
	weft_timer_init(&sw->grace, weft__switch_grace_tick, sw);
	sw->leaves = calloc(MEMBER_SLOTS, sizeof *sw->leaves);
	rc = sw->leaves ? open_network(sw) : weft_set_error(WEFT_ENOMEM, "no memory for a switch");
	if (rc == 0)
		rc = listen_for_leaves(sw);
	if (rc < 0) {
		weft_switch_close(&sw);
		return rc;
	}
	add_pollers(sw);
	weft__switch_grace_tick(&sw->grace, sw);
	sw->opts.name = sw->opts.address = sw->opts.runtime_dir = NULL;
	sw->opts.allowed_uids = NULL;
	*out = sw;
	return 0;
}

static void free_leaves(struct weft_switch *sw)
{
	for (unsigned int i = 1; sw->leaves && i < MEMBER_SLOTS; i++)
		for (unsigned int j = 0; j < WEFT_NET_PORTS_MAX; j++) {
			struct switch_line *line = sw->leaves[i].lines[j];

			for (uint32_t k = 0; line && k < line->route_room; k++)
				if (line->routes[k])
					sw->opts.driver->route_close(&line->routes[k]);
			if (line)
				weft__switch_line_free(line);
		}
	while (sw->retired_count)
		sw->opts.driver->route_close(&sw->retired[--sw->retired_count]);
	free(sw->leaves);
}

void weft_switch_close(struct weft_switch **out)
{
	struct weft_switch *sw = *out;

	*out = NULL;
	weft_timer_cancel(sw->opts.runner, &sw->grace);
	if (sw->poller.poll)
		weft_worker_remove_poller(sw->opts.worker, &sw->poller);
	if (sw->timed.poll)
		weft_worker_remove_poller(sw->opts.worker, &sw->timed);
	weft__switch_leave_ended(sw);
	if (sw->port)
		sw->shm->port_close(&sw->port);
	if (sw->device)
		sw->shm->device_close(&sw->device);
	free_leaves(sw);
	if (sw->card)
		sw->opts.driver->port_close(&sw->card);
	if (sw->net)
		sw->opts.driver->close(&sw->net);
	pthread_mutex_destroy(&sw->lock);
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
