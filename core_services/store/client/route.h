/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route knows all instances of its name from a watch (route_targets.c), connects to those that it has chosen (route_connect.c),
 * and sends to them (route.c), through its guard if it has one (route_guard.c).
 */
#ifndef WEFT_CLIENT_ROUTE_H
#define WEFT_CLIENT_ROUTE_H

#include "guard/breaker.h"
#include "registry/name.h"
#include "registry/pick.h"

#include <weft/route.h>
#include <weft_internal/requests.h>

#define ROUTE_RETRY_NS UINT64_C(100000000)

/* Why the registry no longer offers a target that the route keeps as its last resort (route_fallback.c). */
enum fallback { FALLBACK_NONE, FALLBACK_UNHEALTHY, FALLBACK_EXPIRED };

/* An instance that fits the filter, or did. */
struct target {
	struct weft_list link;
	struct weft_route *route;
	struct seat seat;
	uint32_t load;
	uint32_t outstanding;
	struct breaker breaker; /* open while it is ejected */
	bool retired;           /* it gets nothing new, and is freed when nothing is outstanding */
	bool unconfirmed;       /* not told again since the watch began anew */
	bool is_draining;       /* but in use, until another instance is connected */
	bool is_live;           /* it was retired although it still answers */
	bool chosen;
	bool is_unique;
	uint64_t rank; /* the lowest are chosen */
	struct weft_sender *sender;
	/* With WEFT_ROUTE_ALL_WORKERS, `sender` goes to worker 0, and these by index to the others (route_workers.c). */
	struct weft_sender **workers;
	unsigned int worker_count, next_worker; /* the count is 0 while it is not known */
	uint64_t workers_opened_ns;
	uint64_t peer_id;      /* of its senders' options */
	bool has_network;      /* the sender knows the addresses */
	bool predates_network; /* it was opened before the node joined the shared network */
	bool lacks_channel;
	bool is_logged;
	uint64_t draining_ns;       /* since when it is draining */
	uint64_t removed_ns;        /* when its registration ended; 0: it has not */
	unsigned int failed_checks; /* in a row */
	char trouble[344];          /* what went wrong when the sender was opened */
	uint64_t node_id;           /* 0: not known */
	uint64_t waiting_ns;        /* since when requests have gone without any answer; 0: none has */
	enum fallback fallback;
	uint64_t register_by_ns; /* when an expired fallback is retired; WEFT_NEVER while its member may be down */
	struct weft_members_watch *members; /* of an expired fallback on another host */
	bool was_member_down;
	struct weft_sender *probe_sender; /* of a fallback that has a probe */
	uint64_t probe_interval_ns, probed_ns;
	bool is_probing; /* the probe counts as outstanding */
	char member[sizeof(((struct weft_instance *)0)->member)];
	const char *addresses; /* behind the peer */
	char peer[];
};

struct route_request {
	struct route_request *next_free;
	struct target *target;
	weft_reply_fn *on_reply;
	void *user;
};

struct weft_route {
	struct weft_control *control;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct name name;
	struct weft_route_opts opts;
	char capabilities[256], tags[256]; /* in place of those of opts */

	struct weft_registry_watch *watch;
	bool synced;
	bool omits_instances; /* more fit than it has chosen */
	struct weft_list targets;
	struct weft_timer review, check;
	uint64_t seed;

	struct weft_picker picker;
	struct candidates candidates;
	struct seat seats[WEFT_ROUTE_SENDERS_MAX];
	struct target *chosen[WEFT_ROUTE_SENDERS_MAX];

	/* What the pick in progress leaves out: instances that are ejected at this time, and one more. Else WEFT_NEVER and 0 */
	uint64_t pick_ns, avoided_token;
	const uint64_t *key;             /* of the request being sent, or NULL */
	bool ignores_room;               /* in weft_route_pick, whose callers may want each instance in turn */
	enum weft__readiness needed;     /* of the sender that it picks */
	struct guarded_request *guarded; /* NULL without a guard */
	struct weft_timer admit;         /* set while on_ready is owed for a refusal by the guard */

	bool closed;  /* it is freed when nothing is outstanding */
	bool starved; /* a request has found none free */
	unsigned int outstanding;
	struct route_request *free_requests;
	struct route_request requests[];
};

/* The index of a connected target, or PICK_NONE. For a request, it prefers those that have room. */
unsigned int weft__route_try_pick(struct weft_route *route, struct weft_picker *picker);
/* Returns the index, or -WEFT_ESTALE if that target must not be used without a current view of the registry.
 * With a key, it also fails if the target's workers are not known. */
int weft__route_check_stale(const struct weft_route *route, unsigned int index);
/* The index of a chosen target, or an error. */
int weft__route_pick(struct weft_route *route, struct weft_picker *picker);
/* Frees a closed route, unless something is outstanding. */
void weft__route_free_when_idle(struct weft_route *route);
/* Frees the request and calls its callback. May free the route. */
void weft__route_end_request(struct weft_route *route, struct route_request *request, struct weft_rx *reply,
			     int status);

int weft__route_guard_open(struct weft_route *route);
void weft__route_guard_close(struct weft_route *route);
/* As weft__route_pick, but avoids ejected instances and the one with failed_token, if there are others. */
int weft__route_pick_healthy(struct weft_route *route, uint64_t now_ns, uint64_t failed_token);
/* Sends the first free request. */
int weft__route_send_guarded(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
			     bool may_retry, struct weft_op **op);

/* Begins to follow the name. */
int weft__route_follow(struct weft_route *route);
/* Retires the targets that drain, unless the route has no other yet and is still connecting to one. */
void weft__route_retire_draining(struct weft_route *route);
/* Closes the targets that are not chosen, once they have answered all requests. */
void weft__route_dismiss_others(struct weft_route *route);

/* Keeps the target as a fallback if it qualifies, and returns whether it did. */
bool weft__route_fall_back(struct target *target, const struct weft_instance *instance, enum fallback cause);
/* Closes the probe sender and the member watch, if the target has them. */
void weft__target_close_fallback(struct target *target);
/* Probes the fallbacks, and retires those that are silent, disconnected or no longer needed. */
void weft__route_check_fallbacks(struct weft_route *route);

/* Opens the missing senders to the other workers, once the first sender has told their number. */
void weft__target_open_workers(struct target *target);
/* Closes its senders to all workers. */
void weft__target_close(struct target *target);
/* Whether its senders have requests or messages pending, also those that the program has sent after weft_route_pick. */
bool weft__target_has_pending(const struct target *target);
bool weft__target_is_connecting_workers(const struct target *target);
/* Whether weft_route_wait should wait for more of its workers. */
bool weft__target_awaits_workers(const struct target *target);
/* The sender to the worker that owns the route's key, which may be NULL, or else to the least busy one. */
struct weft_sender *weft__target_pick_worker(const struct target *target);

static inline struct weft_sender *target_sender(const struct target *target)
{
	return WEFT_UNLIKELY(target->workers) ? weft__target_pick_worker(target) : target->sender;
}

/* Opens the target's sender. False: it is to be tried again. */
bool weft__route_connect(struct target *target);
/* Sets the sentence that says why no target is ready. Returns -WEFT_EAGAIN. */
int weft__route_explain(const struct weft_route *route);
/* Runs while a chosen target is not ready: logs it, or connects again if the node has joined a network meanwhile. */
weft_timer_fn weft__route_check;
void weft__route_check_soon(struct weft_route *route);

/* Senders are opened and closed from a timer: once for many changes, and never under a caller that has picked one. */
static inline void route_review_soon(struct weft_route *route)
{
	weft_timer_set(route->worker, &route->review, 0);
}

static inline void target_retire(struct target *target)
{
	target->retired = true;
	route_review_soon(target->route);
}

static inline void target_begin_request(struct target *target)
{
	target->outstanding++;
	target->next_worker++;
	if (!target->waiting_ns)
		target->waiting_ns = weft_worker_now(target->route->worker);
}

static inline void target_end_request(struct target *target, int status)
{
	target->outstanding--;
	if (status != -WEFT_ETIMEDOUT && status != -WEFT_ECANCELED)
		target->waiting_ns = target->outstanding ? weft_worker_now(target->route->worker) : 0;
	if (!target->route->closed && !target->chosen && !target->outstanding)
		route_review_soon(target->route);
}

static inline bool target_is_ready(const struct target *target)
{
	return !target->retired && target->sender && weft_sender_status(target->sender) == 0;
}

#endif
