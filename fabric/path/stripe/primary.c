/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a primary path has subflows. The listener's end invites them once a large message passes, and the connector's end connects
 * them, because only that direction is known to work. Either end closes them all if one fails or lags.
 */
#include "path/stripe/group.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>
#include <weft_internal/backoff.h>

#define SECOND_NS UINT64_C(1000000000)
#define CONNECT_NS (10 * SECOND_NS)
#define IDLE_NS (30 * SECOND_NS)
#define BACKOFF_MAX_NS (64 * SECOND_NS)
#define LAG_NS (SECOND_NS / 10)
#define LAG_RTTS 8u

static uint64_t now_of(const struct weft__path *path)
{
	return weft_worker_now(weft__path_port(path)->worker);
}

void weft__stripes_stop(struct weft__path *path)
{
	struct weft__stripe_primary *primary = path->stripes;

	if (!primary || !primary->group)
		return;
	weft__stripe_group_close(primary->group);
	primary->group = NULL;
	primary->width = 0;
	weft_list_remove(&primary->in_port);
	weft_timer_cancel(weft__path_port(path)->worker, &primary->timer);
	weft__stripes_reclaim(primary);
	weft__path_port(path)->grants.due = true;
	if (now_of(path) - primary->opened_ns >= IDLE_NS)
		primary->backoff_ns = 0;
	primary->retry_ns = now_of(path) +
			    weft__backoff_next(&primary->backoff_ns, SECOND_NS, BACKOFF_MAX_NS, now_of(path));
}

/* When the primary gives up on its subflows. */
static uint64_t failure_deadline(const struct weft__stripe_primary *primary)
{
	uint64_t limit_ns = LAG_NS + LAG_RTTS * primary->path->recovery.smoothed_rtt_ns;
	uint64_t deadline_ns = primary->width ? WEFT_NEVER : primary->opened_ns + CONNECT_NS;

	if (primary->tx_wait_ns != WEFT_NEVER)
		deadline_ns = MIN(deadline_ns, primary->tx_wait_ns + limit_ns);
	if (primary->rx_state == WEFT__STRIPES_WAITING)
		deadline_ns = MIN(deadline_ns,
				  primary->rx_state_ns + (uint64_t)MAX((int64_t)limit_ns - primary->lag_ns, 0));
	return deadline_ns;
}

static void warn_of_fallback(const struct weft__stripe_primary *primary)
{
	bool is_news = !primary->backoff_ns && !weft__path_port(primary->path)->stripes.node->is_opportunistic;
	char text[WEFT_NET_TEXT_MAX];

	weft__path_peer_address(&primary->path->base, text);
	weft_log(
		is_news ? WEFT_LOG_WARN : WEFT_LOG_INFO, "fallback",
		"large messages with the peer at %s are not striped cause %s action one worker carries them for a while",
		text,
		primary->width ? "another worker or its network is too slow" : "another worker could not connect");
}

static void update(struct weft__stripe_primary *primary)
{
	struct weft__path *path = primary->path;
	struct weft__path_port *port = weft__path_port(path);
	enum weft__subflow_state state = weft__stripe_group_state(primary->group);
	unsigned int outgoing_count = path->outgoing.count;
	uint64_t deadline_ns;

	if (!primary->width && state == WEFT__SUBFLOW_UP) {
		primary->width = atomic_load_explicit(&primary->group->width, memory_order_relaxed);
		weft__stripe_group_wake(primary->group); /* a SPLIT may have come first */
	}
	weft__stripes_collect(primary);
	if (primary->rx_first != primary->rx_next || primary->tx_first != primary->tx_next)
		primary->used_ns = now_of(path);
	deadline_ns = failure_deadline(primary);
	if (now_of(path) >= deadline_ns)
		warn_of_fallback(primary);
	deadline_ns = MIN(deadline_ns, primary->used_ns + IDLE_NS);
	if (state == WEFT__SUBFLOW_DOWN || now_of(path) >= deadline_ns)
		weft__stripes_stop(path);
	else if (!weft_timer_is_set(&primary->timer) || deadline_ns < primary->timer.deadline_ns)
		weft_timer_set(port->worker, &primary->timer, deadline_ns);
	if (path->outgoing.count != outgoing_count) {
		weft__admission_run(path);
		weft__path_report_room(path);
	}
}

static void on_timer(struct weft_timer *timer, void *primary)
{
	(void)timer;
	update(primary);
}

/* NULL: the path cannot stripe, or there is no memory. */
static struct weft__stripe_primary *primary_of(struct weft__path *path)
{
	if (!weft__path_port(path)->stripes.node || !(path->peer_features & WEFT__FEATURE_STRIPES) || path->subflow ||
	    path->state != WEFT__PATH_UP)
		return NULL;
	if (!path->stripes && (path->stripes = calloc(1, sizeof *path->stripes))) {
		path->stripes->path = path;
		weft_timer_init(&path->stripes->timer, on_timer, path->stripes);
	}
	return path->stripes;
}

static void open_group(struct weft__stripe_primary *primary, uint64_t token, unsigned int width)
{
	struct weft__path_port *port = weft__path_port(primary->path);

	primary->opened_ns = primary->used_ns = now_of(primary->path);
	primary->retry_ns = primary->opened_ns + CONNECT_NS;
	primary->tx_wait_ns = WEFT_NEVER;
	primary->group = weft__stripe_group_open(primary->path, token, width);
	if (!primary->group)
		return;
	weft_list_push_back(&port->stripes.primaries, &primary->in_port);
	weft_timer_set(port->worker, &primary->timer, failure_deadline(primary));
}

static void invite(struct weft__stripe_primary *primary)
{
	struct weft__path *path = primary->path;
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t token, unique[2] = {path->id};
	unsigned char *to;

	primary->used_ns = now_of(path);
	if (primary->group || path->handshake.request || now_of(path) < primary->retry_ns ||
	    !(to = weft__control_frame_reserve(path, WEFT__GRANT_BYTES)))
		return;
	unique[1] = ++primary->generation;
	token = weft_siphash(port->device->id_key, unique, sizeof unique);
	weft__stripe_frame_write(to, WEFT__FRAME_SUBFLOWS, port->stripes.node->width, primary->generation, token);
	open_group(primary, token, 0);
}

bool weft__stripes_want(struct weft__path *path, uint8_t stream, bool is_outgoing, uint64_t total_bytes)
{
	const struct weft__striping *node = weft__path_port(path)->stripes.node;
	struct weft__stripe_primary *primary = total_bytes >= 2 * WEFT__STRIPE_MIN_BYTES ? primary_of(path) : NULL;

	if (!primary || (node->allows && !node->allows(&path->base, stream, is_outgoing)))
		return false;
	invite(primary);
	return true;
}

/* Each invitation costs handshakes, so a peer that repeats them faster than its backoff allows is ignored. */
static void on_invitation(struct weft__stripe_primary *primary, const struct weft__frame *frame)
{
	struct weft__path *path = primary->path;

	if (!path->handshake.request || frame->stream < 2 || frame->sequence <= primary->generation ||
	    (primary->generation && now_of(path) - primary->opened_ns < SECOND_NS / 2))
		return;
	weft__stripes_stop(path);
	primary->generation = frame->sequence;
	open_group(primary, frame->offset_bytes, MIN(frame->stream, weft__path_port(path)->stripes.node->width));
}

void weft__stripes_on_frame(struct weft__path *path, const struct weft__frame *frame)
{
	struct weft__stripe_primary *primary = primary_of(path);

	if (frame->kind == WEFT__FRAME_COMPLETE && path->stripes)
		weft__outgoing_complete(path, frame);
	else if (frame->kind == WEFT__FRAME_SUBFLOWS && primary)
		on_invitation(primary, frame);
	else if (frame->kind == WEFT__FRAME_SPLIT && primary && primary->group)
		weft__stripes_on_split(primary, frame);
	if (frame->kind != WEFT__FRAME_SPLIT && path->state != WEFT__PATH_ENDED) {
		weft__admission_run(path);
		weft__path_report_room(path);
	}
}

unsigned int weft__stripes_width(const struct weft__path *path)
{
	return path->stripes && path->stripes->width ? path->stripes->width : 1;
}

void weft__stripes_free(struct weft__path *path)
{
	WEFT_DASSERT(!path->stripes || !path->stripes->group);
	if (path->subflow)
		weft__subflow_detach(path->subflow);
	free(path->stripes);
}

/* ---- the port ---- */

void weft__striping_enable(struct weft_port *port, struct weft__striping *striping)
{
	weft__port_of(port)->stripes.node = striping;
}

void weft__striping_disable(struct weft_port *port)
{
	WEFT_LIST_FOR_EACH(at, &weft__port_of(port)->stripes.primaries)
		weft__stripes_stop(WEFT_CONTAINER_OF(at, struct weft__stripe_primary, in_port)->path);
	weft__port_of(port)->stripes.node = NULL;
}

void weft__stripes_wake(struct weft__path_port *port)
{
	weft_work_post(port->worker, &port->notice, WEFT__PORT_STRIPES);
}

void weft__stripes_run(struct weft__path_port *port)
{
	weft_worker_renew_now(port->worker); /* work items run before a turn reads the clock */
	WEFT_LIST_FOR_EACH(at, &port->stripes.subflows)
		weft__subflow_run(WEFT_CONTAINER_OF(at, struct weft__subflow, in_port));
	WEFT_LIST_FOR_EACH(at, &port->stripes.primaries)
		update(WEFT_CONTAINER_OF(at, struct weft__stripe_primary, in_port));
}

void weft__stripes_port_close(struct weft__path_port *port)
{
	WEFT_LIST_FOR_EACH(at, &port->stripes.primaries)
		weft__stripes_stop(WEFT_CONTAINER_OF(at, struct weft__stripe_primary, in_port)->path);
	WEFT_LIST_FOR_EACH(at, &port->stripes.subflows)
		weft__subflow_close(WEFT_CONTAINER_OF(at, struct weft__subflow, in_port));
}
