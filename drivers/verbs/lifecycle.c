/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a path begins and ends.
 *
 * The runner makes it whole and hands it to its worker. When it ends, by whoever's will, the worker asks the runner to destroy
 * it: the runner closes the windows and stops the queue pair, the worker takes what is complete, the runner destroys the queue
 * pair, and only then says that the buffers which any of them could reach are ours alone.
 */
#include "verbs/receives.h"
#include "verbs/verbs.h"

#include <stdlib.h>
#include <weft/log.h>

#define CHECK_NS UINT64_C(250000000)
#define LINGER_NS UINT64_C(1000000000)
#define SILENT_CHECKS 32u /* as long as a handshake may take */

void weft__verbs_run_pending(struct weft_worker *worker, const void *group)
{
	struct weft_work_item *item;
	unsigned int events;

	while ((item = weft_work_take(worker, group, &events)))
		item->run(item, events);
}

/* ---- on the runner ---- */

static void request_destroy(struct verbs_path *path)
{
	bool peer_knows = path->bye_received || (path->bye_sent && !path->broken && path->posted == path->retired);

	if (path->destroy_requested)
		return;
	path->destroy_requested = true;
	weft_work_post(path->device->opts.runner, &path->to_runner,
		       VERBS_TELL_DESTROY | (peer_knows ? 0 : VERBS_TELL_HANG_UP));
}

static void run_on_runner(struct weft_work_item *item, unsigned int what)
{
	struct verbs_path *path = WEFT_CONTAINER_OF(item, struct verbs_path, to_runner);

	if (what & VERBS_TELL_REGISTER)
		weft__verbs_register_wanted(path->device);
	if (what & VERBS_TELL_WINDOWS)
		weft__verbs_windows_make(path);
	if (what & VERBS_TELL_STARTED)
		weft__verbs_send_reply(path);
	if (what & VERBS_TELL_DESTROY)
		weft__verbs_stop(path, what & VERBS_TELL_HANG_UP);
	if (what & VERBS_TELL_LAST)
		weft__verbs_stopped(path);
	if (what & VERBS_TELL_DRAINED)
		weft__verbs_destroy(path);
}

static void run_on_worker(struct weft_work_item *item, unsigned int what);

static void init_lists(struct verbs_path *path)
{
	struct weft_list *lists[] = {&path->in_port,    &path->in_changed, &path->in_active, &path->in_owing,
				     &path->in_starved, &path->arrived,    &path->held,      &path->lent_up,
				     &path->fetching,   &path->sending,    &path->in_stopped};

	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
		weft_list_init(lists[i]);
}

struct verbs_path *weft__verbs_path_new(struct verbs_device *device, struct verbs_port *port)
{
	struct verbs_path *path = calloc(1, sizeof *path);

	if (!path)
		return NULL;
	init_lists(path);
	weft_list_init(&path->timer.link); /* it may be cancelled before it was ever set */
	path->device = device;
	path->port = port;
	path->greeter = -1;
	path->window = VERBS_WINDOW;
	path->to_worker = (struct weft_work_item){.run = run_on_worker, .group = port};
	path->to_runner = (struct weft_work_item){.run = run_on_runner, .group = device};
	weft_list_push_back(&device->paths, &path->in_device);
	return path;
}

void weft__verbs_path_free(struct verbs_path *path)
{
	WEFT_DASSERT(!path->to_worker.events && !path->to_runner.events); /* neither is pending */
	weft__session_close(path->auth.session);
	free(atomic_load_explicit(&path->lent, memory_order_relaxed));
	free(path);
}

/* ---- on the worker ---- */

static void start(struct verbs_path *path)
{
	struct verbs_port *port = path->port;

	weft__verbs_receives_take(port);
	path->serial = port->next_serial++;
	path->base.port = &port->base;
	path->base.peer = (struct weft_peer_identity){.incarnation = path->theirs.incarnation,
						      .pid = -1,
						      .uid = UINT32_MAX};
	weft_list_push_back(&port->paths, &path->in_port);
	weft_hash_table_insert(&port->by_queue_pair, &path->by_queue_pair, path->qp_number);
	if (!weft_timer_is_set(&port->look))
		weft_timer_set(port->worker, &port->look, weft_worker_now(port->worker) + CHECK_NS);
	if (path->asks) {
		/* It was made for us: the first packet says that we have it. */
		path->established = true;
		weft__verbs_note(&port->changed, &path->in_changed);
		weft__verbs_say(path, VERBS_NOTHING, 0, 0);
		weft__verbs_ring(port);
	} else {
		weft_work_post(path->device->opts.runner, &path->to_runner, VERBS_TELL_STARTED);
	}
}

/* Neither a device nor the layer above knows of it any more. */
static void finish(struct verbs_path *path)
{
	weft_list_remove(&path->in_port);
	weft_list_remove(&path->in_changed);
	weft_list_remove(&path->in_active);
	weft_list_remove(&path->in_owing);
	weft_list_remove(&path->in_starved);
	weft__verbs_path_free(path);
}

static void destroyed(struct verbs_path *path)
{
	if (!path->destroyed)
		weft_hash_table_remove(&path->port->by_queue_pair, &path->by_queue_pair);
	path->destroyed = true;
	path->port->completions += (int)(path->posted - path->retired);
	path->retired = path->posted;
	path->port->last = NULL;
	weft__verbs_lent_release_all(path);
	WEFT_LIST_FOR_EACH(at, &path->sending)
		weft__verbs_packet_give(path, WEFT_CONTAINER_OF(at, struct verbs_slot, link));
	if (path->open)
		weft__verbs_packet_give(path, path->open);
	path->open = NULL;
	weft__verbs_forget(path);
	if (path->state == VERBS_GONE)
		finish(path);
}

static void run_on_worker(struct weft_work_item *item, unsigned int what)
{
	struct verbs_path *path = WEFT_CONTAINER_OF(item, struct verbs_path, to_worker);
	struct verbs_port *port = path->port;

	if (what & VERBS_TELL_FAILED) {
		if (!port->closing)
			path->device->opts.events->connect_failed(port->base.user, path->request, path->error,
								  path->refusal);
		weft__verbs_path_free(path);
		return;
	}
	if (what & VERBS_TELL_START)
		start(path);
	if (what & VERBS_TELL_REMOVED)
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, "the RDMA device has gone away");
	if (what & VERBS_TELL_FENCED)
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, "weftd has been silent for a minute");
	if (what & VERBS_TELL_DIED) {
		/* What it sent before is complete by now; a close message may be there. */
		weft__verbs_harvest_all(port);
		if (!path->bye_received)
			weft__verbs_path_end(path, WEFT_DOWN_DIED, "its connection was ended");
	}
	if (what & VERBS_TELL_DESTROYED) {
		destroyed(path);
		/* A late flush must not be taken for a lost receive request. */
		if (port->device->is_software && !port->closing)
			weft__verbs_harvest_all(port);
	} else if (what & VERBS_TELL_DRAIN) {
		weft__verbs_harvest_all(port);
		weft_work_post(path->device->opts.runner, &path->to_runner, VERBS_TELL_DRAINED);
	}
}

void weft__verbs_path_end(struct verbs_path *path, enum weft_down_reason reason, const char *why)
{
	if (!path->ending) {
		path->reason = reason;
		path->why = why;
	}
	path->ending = true;
	/* A peer that closed has waited for its loans; otherwise loans in flight never arrive. */
	path->broken |= reason != WEFT_DOWN_CLOSED;
	if (path->state != VERBS_GONE)
		weft__verbs_note(&path->port->changed, &path->in_changed);
}

/* ---- up and down ---- */

static void go_up(struct verbs_path *path)
{
	struct verbs_port *port = path->port;

	path->state = VERBS_UP;
	port->stats.paths = ++port->path_count;
	weft__verbs_note(&port->active, &path->in_active);
	if (!port->closing)
		path->device->opts.events->path_up(port->base.user, &path->base, &path->theirs.hello, path->request);
}

static void go_down(struct verbs_path *path)
{
	struct verbs_port *port = path->port;

	path->state = VERBS_DOWN;
	weft__verbs_forget(path);
	request_destroy(path);
	if (path->why)
		weft_log(WEFT_LOG_WARN, "verbs", "path broken incarnation %llx why %s",
			 (unsigned long long)path->base.peer.incarnation, path->why);
	if (!port->closing)
		path->device->opts.events->path_down(port->base.user, &path->base, path->reason);
}

/* Whether all has been handed up that will be. */
static bool is_read(const struct verbs_path *path)
{
	if (path->broken)
		return !path->has_ready && (weft_list_empty(&path->arrived) || !weft__verbs_may_hold(path));
	return weft_list_empty(&path->arrived) && !path->held_count;
}

/* What is to be told of one path. True: there may be more later. */
static bool report_change(struct verbs_path *path)
{
	switch (path->state) {
	case VERBS_MADE:
		if (path->established) {
			go_up(path);
			return path->ending;
		}
		if (path->ending) {
			path->state = VERBS_GONE;
			request_destroy(path);
		}
		return false;
	case VERBS_UP:
		if (path->ending && is_read(path)) {
			go_down(path);
			return false;
		}
		return path->ending;
	case VERBS_CLOSING:
		weft__verbs_linger(path, weft_worker_now(path->port->worker));
		return path->state == VERBS_CLOSING;
	default:
		return false;
	}
}

void weft__verbs_report_changes(struct verbs_port *port)
{
	struct weft_list due;
	struct weft_list *first;

	weft_list_init(&due);
	while ((first = weft_list_pop_front(&port->changed)))
		weft_list_push_back(&due, first);
	/* Events may end paths, those in due too. */
	while ((first = weft_list_pop_front(&due))) {
		struct verbs_path *path = WEFT_CONTAINER_OF(first, struct verbs_path, in_changed);

		if (report_change(path))
			weft__verbs_note(&port->changed, &path->in_changed);
	}
}

/* ---- closing ---- */

void weft__verbs_linger(struct verbs_path *path, uint64_t now_ns)
{
	bool late = now_ns >= path->linger_ns;

	if (!path->broken && !path->bye_received && path->lent_count && !late)
		return;
	if (!path->broken && !path->bye_sent) {
		path->bye_sent = true;
		weft__verbs_say(path, VERBS_BYE, 0, 0);
		weft__verbs_ring(path->port);
	}
	if (!path->broken && path->posted != path->retired && !late)
		return;
	path->state = VERBS_GONE;
	request_destroy(path);
}

void weft__verbs_disconnect(struct weft_path *base)
{
	struct verbs_path *path = weft__verbs_path_of(base);
	struct verbs_port *port = path->port;

	WEFT_DASSERT(weft_worker_is_owner(port->worker));
	WEFT_LIST_FOR_EACH(at, &path->lent_up)
		weft__verbs_incoming_free(WEFT_CONTAINER_OF(at, struct verbs_incoming, link));
	if (path->state != VERBS_MADE)
		port->stats.paths = --port->path_count;
	if (path->state == VERBS_DOWN) {
		path->state = VERBS_GONE;
		if (path->destroyed)
			finish(path);
		return;
	}
	path->state = VERBS_CLOSING;
	weft__verbs_close_packet(path);
	weft__verbs_ring(port);
	weft__verbs_forget(path);
	path->linger_ns = weft_worker_now(port->worker) + LINGER_NS;
	weft__verbs_note(&port->changed, &path->in_changed);
}

/* ---- keepalives ---- */

/* The index of the path that gets this round-robin ping. Each node begins elsewhere, so together they soon reach any peer. */
static uint64_t next_to_ping(struct verbs_port *port)
{
	uint64_t count = 0;

	WEFT_LIST_FOR_EACH(at, &port->paths)
		count++;
	return count ? (port->device->opts.incarnation + port->looks++) % count : 0;
}

void weft__verbs_look(struct weft_timer *timer, void *user)
{
	struct verbs_port *port = user;
	uint64_t turn = next_to_ping(port), index = 0;

	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_port);
		/* The first ping after traffic does not wait, since it also completes what was sent before. */
		bool has_turn = index++ == turn || !port->device->opts.round_robin_pings || !path->established ||
				path->posted != path->pinged_posted;

		/* Its device answers by itself, whether or not anybody there wants the path. */
		if (path->state == VERBS_MADE && !path->established && ++path->silent_checks == SILENT_CHECKS)
			weft__verbs_path_end(path, WEFT_DOWN_BROKEN, "the peer never sent anything on it");
		/* A side that only receives would not notice a broken link: the device reports errors only for what it sends. */
		if (has_turn && path->state <= VERBS_UP && !path->ending && path->posted == path->checked_posted &&
		    weft__verbs_has_room(path, VERBS_REQUESTS / 4)) {
			weft__verbs_say(path, VERBS_NOTHING, 0, 0);
			path->pinged_posted = path->posted;
		}
		path->checked_posted = path->posted;
	}
	weft__verbs_ring(port);
	if (!port->is_detached && port->device->is_software)
		weft__verbs_receives_recover(port);
	if (!weft_list_empty(&port->paths))
		weft_timer_set(port->worker, timer, weft_worker_now(port->worker) + CHECK_NS);
}
