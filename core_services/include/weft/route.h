/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Routes. A route is a channel opened to a registered name (weft/registry.h). It keeps senders to the name's instances
 * as these come and go, on this host and on others, and picks one for each message. In libweft-control.so.
 *
 * Messages go straight to the instance; picking takes no lock, allocation or system call. Only weft_route_request_retry
 * sends anything again: any other request whose instance dies ends as weft/request.h says. A route sends nothing new to
 * an instance that drains or unregisters, and waits for the requests in flight there. But while it has no other instance
 * and is connecting to one, it keeps using the one that drains, for up to a second. While a shared name has no other
 * instance, a route without refuse_stale also keeps one that answers although its probe has timed out or its registration has expired.
 *
 * Instances on other hosts are reached over the networks that the node listens on. A node without a listen option joins
 * the network that its member shares (weft_node_join_network). Their addresses are also given to weft_node_set_peer.
 */
#ifndef WEFT_ROUTE_H
#define WEFT_ROUTE_H

#include <weft/guard.h>
#include <weft/registry.h>
#include <weft/request.h>

WEFT_BEGIN_DECLS

struct weft_route;

/* The most instances that one route uses. If a name has more, each route chooses a different subset, or the nearest
 * with WEFT_PICK_NEAREST. */
#define WEFT_ROUTE_SENDERS_MAX 64

enum weft_route_flags {
	/* Connects to all workers of each instance, and sends each request to the least busy. Requests then have no order. */
	WEFT_ROUTE_ALL_WORKERS = 1 << 0,
};

struct weft_route_opts {
	size_t size;
	enum weft_pick policy; /* default WEFT_PICK_LEAST_OUTSTANDING */
	struct weft_filter filter;
	unsigned int requests_max; /* in flight; default 1024, up to 2^20 */
	/* Called when a call that returned -WEFT_EAGAIN or -WEFT_ENOENT, or that the guard refused, may succeed. May
	 * be NULL */
	void (*on_ready)(struct weft_route *route, void *user);
	void *user;
	/* Requests must pass it, and it may eject failing instances (docs/guide/registry.md). Kept until close; routes of one worker may
	 * share it. Default: none */
	struct weft_guard *guard;
	/* While the member is away or has no leader, calls to a unique name fail with -WEFT_ESTALE, and calls to a shared name go
	 * to the instances that are connected. With this option they fail too. Default false */
	bool refuse_stale;
	uint64_t flags; /* weft_route_flags bits; default 0 */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_route_opts_init(struct weft_route_opts *opts, size_t size);

/*
 * Opens a route on the connection's worker; the name need not be registered yet, and opts may be NULL. Copies name and
 * opts. Keeps control, and channel, which must belong to control's node. Close the route before them. The caller owns
 * the result. Errors: -WEFT_EINVAL, -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_route_open(struct weft_control *control, struct weft_channel *channel, const char *name,
			     const struct weft_route_opts *opts, struct weft_route **out);
/* Closes the route as weft_sender_close does. It may be called inside a callback. Requests that wait for a retry end
 * before it returns. Sets *route to NULL. Thread: owner. */
WEFT_API void weft_route_close(struct weft_route **route);
/* Polls the worker until an instance is connected and the route has room for a request, which only a guard may then
 * refuse. Errors: -WEFT_ETIMEDOUT, and the last error says what is missing.
 * Do not call it inside a callback. Thread: owner. */
WEFT_API int weft_route_wait(struct weft_route *route, uint64_t deadline_ns);

/*
 * Picks an instance, for any call of weft/send.h. The sender is borrowed until the caller returns to the worker or
 * polls it. What it has accepted still completes if the instance drains or reports too much load. token may be NULL.
 * Errors: -WEFT_ENOENT (no instance matches), -WEFT_EAGAIN (none is connected; the last
 * error says why); -WEFT_ESTALE (see refuse_stale) unless the filter allows it. Thread: owner.
 */
WEFT_API int weft_route_pick(struct weft_route *route, struct weft_sender **out, uint64_t *token);
/*
 * Picks an instance that has room and calls weft_request, with the errors of both and of weft_guard_acquire. A request that
 * has to wait for an idle link, a buffer or credit is copied and sent later, up to the channel's window_bytes for each
 * instance. Only these requests count as outstanding, or pass the guard. Borrows data, keeps user. Thread: owner.
 */
WEFT_API int weft_route_request(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
				weft_reply_fn *on_reply, void *user, struct weft_op **op);
/*
 * Like weft_route_request, but to the worker with the index key % worker_count of the instance that it picks. Requests with one key
 * to one instance keep their order. Errors: -WEFT_EINVAL without WEFT_ROUTE_ALL_WORKERS; -WEFT_ENOTSUP if the instance is older than
 * 0.5.0; -WEFT_EAGAIN while that worker is not connected. Thread: owner.
 */
WEFT_API int weft_route_request_key(struct weft_route *route, uint64_t key, const void *data, size_t len_bytes,
				    uint64_t deadline_ns, weft_reply_fn *on_reply, void *user, struct weft_op **op);
/*
 * Like weft_route_request, but for a request that may safely be carried out twice. After a failure it is sent again as
 * the route's guard allows, to another instance if there is one. on_reply runs once, with the result of the last
 * attempt. Keeps data and user until then. Errors: -WEFT_EINVAL if the route has no guard. Thread: owner.
 */
WEFT_API int weft_route_request_retry(struct weft_route *route, const void *data, size_t len_bytes,
				      uint64_t deadline_ns, weft_reply_fn *on_reply, void *user);

WEFT_END_DECLS

#endif
