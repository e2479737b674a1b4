/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection's life.
 */
#include "client/control_private.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/opts.h>
#include <weft/random.h>

#define SCRATCH_BYTES (6u << 20)
#define BOX_MAX_BYTES (32u << 20)
#define OWN_NODE_BYTES (16u << 20)

void weft_control_opts_init(struct weft_control_opts *opts, size_t size)
{
	const struct weft_control_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check(const struct weft_control_opts *opts)
{
	if (opts->member && strlen(opts->member) > WEFT_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "member: a name has at most %d bytes", WEFT_NAME_MAX);
	if (opts->worker && !opts->node)
		return weft_set_error(WEFT_EINVAL, "worker: name its node too");
	if (opts->node && !weft_worker_is_owner(opts->worker ? opts->worker : weft_node_worker(opts->node, 0)))
		return weft_set_error(WEFT_EINVAL,
				      "worker: another thread polls it; open the connection there, or use weft_attach");
	return 0;
}

/* The networks that the environment names are for the application's node; only "none" is for this one too. */
static int open_own_node(const struct weft_control_opts *opts, const struct doors *doors, struct weft_node **out)
{
	const char *listen = secure_getenv("WEFT_LISTEN");
	struct weft_node_opts node;
	char name[WEFT_NAME_MAX + 1];
	uint64_t random;
	int rc = weft_random_system(&random);

	if (rc < 0)
		return rc;
	snprintf(name, sizeof name, "control-%d-%08x", (int)getpid(), (unsigned int)random);
	weft_node_opts_init(&node, sizeof node);
	node.name = name;
	node.role = WEFT_NODE_LEAF;
	node.worker_count = 0;
	node.stripe_workers = 1;
	/* Its thread has no core of its own, and may share one with the member. */
	node.idle = opts->sleeps_at_once ? WEFT_IDLE_BLOCK : WEFT_IDLE_YIELD;
	node.expects_heartbeats = opts->sleeps_at_once; /* for its rare back-stop */
	node.memory_max_bytes = OWN_NODE_BYTES;
	node.runtime_dir = opts->runtime_dir;
	node.allowed_uids = doors->uids + 1;
	node.allowed_uid_count = doors->uid_count - 1;
	node.listen = listen && strcmp(listen, "none") == 0 ? "none" : "auto";
	node.peers = node.share = "";
	return weft_node_open(&node, out);
}

static int acquire(struct weft_control *control, const struct weft_control_opts *opts)
{
	int rc = weft__doors_init(&control->doors, opts->cluster, opts->runtime_dir, opts->allowed_uids,
				  opts->allowed_uid_count);

	if (rc == 0 && !opts->allowed_uids)
		rc = weft__local_users_from_environment(&control->doors.uids, &control->doors.uid_count);
	if (rc == 0)
		rc = weft__scratch_open(&control->unpacked, SCRATCH_BYTES);
	if (rc == 0)
		rc = weft__scratch_open(&control->building, SCRATCH_BYTES);
	if (rc < 0)
		return rc;
	weft__doors_add_named(&control->doors, opts->member ? opts->member : "");
	control->search.knocks = calloc(weft__doors_count(&control->doors), sizeof *control->search.knocks);
	if (!control->search.knocks)
		return weft_set_error(WEFT_ENOMEM, "no memory to look for members");
	return opts->node ? 0 : open_own_node(opts, &control->doors, &control->own_node);
}

static void release(struct weft_control *control)
{
	for (int i = 0; control->is_held && i < 2; i++)
		close(control->hold[i]);
	weft_node_close(&control->own_node);
	free(control->search.knocks);
	weft__scratch_close(&control->building);
	weft__scratch_close(&control->unpacked);
	weft__doors_fini(&control->doors);
	free(control);
}

int weft_control_open_async(const struct weft_control_opts *given, struct weft_control **out)
{
	struct weft_control_opts full, *opts = &full;
	struct weft_control *control;
	int rc = WEFT_OPTS_TAKE(weft_control_opts, &full, given);

	if (rc == 0)
		rc = check(opts);
	if (rc < 0)
		return rc;
	control = aligned_alloc(WEFT_CACHE_LINE, sizeof *control);
	if (!control)
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection to the control plane");
	memset(control, 0, sizeof *control);
	rc = acquire(control, opts);
	if (rc < 0) {
		release(control);
		return rc;
	}
	control->node = opts->node ? opts->node : control->own_node;
	control->worker = opts->worker ? opts->worker : weft_node_worker(control->node, 0);
	control->on_event = opts->on_event;
	control->user = opts->user;
	strcpy(control->wanted, opts->member ? opts->member : "");
	control->inbox.max_bytes = control->outbox.max_bytes = BOX_MAX_BYTES;
	weft_list_init(&control->observers);
	weft_list_init(&control->verdicts);
	weft_list_init(&control->registrations);
	weft__calls_init(&control->calls);
	weft__watches_init(&control->watches);
	weft__network_init(control);
	weft__control_start(control);
	*out = control;
	return 0;
}

static int await_member(struct weft_control *control, bool patient, uint64_t deadline_ns)
{
	const struct search *search = &control->search;

	if (weft_worker_in_callback(control->worker))
		return weft_set_error(WEFT_EINVAL, "inside a callback of its worker, use weft_control_open_async");
	while (!control->connected) {
		if (search->refusal && !search->unanswered && !search->best.rank && !control->line &&
		    !(patient && search->refusal == -WEFT_ECONNREFUSED))
			return weft_set_error(search->refusal, "%s", control->trouble);
		if (weft_worker_renew_now(control->worker) >= deadline_ns)
			return weft__control_explain(control, -WEFT_ETIMEDOUT);
		weft_worker_turn(control->worker, deadline_ns);
	}
	return 0;
}

int weft_control_open(const struct weft_control_opts *opts, uint64_t deadline_ns, struct weft_control **out)
{
	struct weft_control *control = NULL;
	struct weft_error_scope scope;
	char why[512];
	struct weft_control_opts full;
	int rc = WEFT_OPTS_TAKE(weft_control_opts, &full, opts);

	if (rc == 0)
		rc = weft_control_open_async(&full, &control);
	if (!control)
		return rc;
	weft_error_scope_begin(&scope);
	rc = weft_error_scope_end(&scope, await_member(control, full.wait_for_member, deadline_ns));
	if (rc == 0) {
		*out = control;
		return 0;
	}
	snprintf(why, sizeof why, "%s", weft_last_error());
	weft_control_close(&control);
	return weft_set_error(rc, "%s", why);
}

void weft_control_close(struct weft_control **control_ptr)
{
	struct weft_control *control = *control_ptr;
	struct weft_list *link;

	if (!control || weft_worker_forked(control->worker) || control->closing) {
		*control_ptr = NULL;
		return;
	}
	WEFT_ASSERT(!control->in_turn); /* which would go on in freed memory */
	control->closing = true;
	weft__calls_close(control);
	weft__registrations_close(control);
	while ((link = weft_list_pop_front(&control->observers))) {
		struct client_observer *observer = WEFT_CONTAINER_OF(link, struct client_observer, link);

		observer->on_close(observer);
	}
	weft__verdicts_close(control);
	weft__watches_close(control);
	weft__search_stop(control);
	weft__network_close(control);
	weft__line_close(control, true);
	weft__control_stop(control);
	weft__views_close(&control->views);
	release(control);
	*control_ptr = NULL;
}

struct weft_node *weft_control_node(const struct weft_control *control)
{
	return control->node;
}

struct weft_worker *weft_control_worker(const struct weft_control *control)
{
	return control->worker;
}

void *weft_control_user(const struct weft_control *control)
{
	return control->user;
}

const char *weft_control_member(const struct weft_control *control)
{
	return control->connected ? control->line->member : NULL;
}

uint64_t weft_control_grace_ns(const struct weft_control *control)
{
	return control->connected ? control->line->grace_ns : 0;
}

void weft__client_observe(struct weft_control *control, struct client_observer *observer)
{
	weft_list_push_back(&control->observers, &observer->link);
}

const char *weft__client_first_member(const struct weft_control *control)
{
	/* pairs with the release in go_to */
	return atomic_load_explicit(&control->has_zone, memory_order_acquire) ? control->first_member : "";
}

const char *weft__client_zone(const struct weft_control *control)
{
	/* pairs with the release in go_to */
	return atomic_load_explicit(&control->has_zone, memory_order_acquire) ? control->zone : "";
}
