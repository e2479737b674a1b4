/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handshake. The listener keeps no state until a cookie has validated the connector's address (RFC 9000, section 8.1).
 *
 *   connector                 listener
 *   CONNECT          ->
 *                         <-  COOKIE
 *   CONNECT + cookie ->
 *                         <-  ACCEPT or REFUSE
 *
 * With keys, a TLS handshake follows the cookie (secure/tls.h). Thread: runner.
 */
#ifndef PATH_HANDSHAKE_H
#define PATH_HANDSHAKE_H

#include "path/handshake/hello.h"

#include <weft/net.h>

struct weft__path_keys;
struct weft__path;
struct weft__path_device;
struct weft__path_port;
struct weft__session;

#define WEFT__COOKIE_LIFE_NS UINT64_C(4000000000) /* by default a connector gives up after half of it */

/* The arguments of path_up. */
struct weft__path_handshake {
	struct weft_hello *hello; /* the peer's; NULL once the path is up */
	void *request;            /* as passed to connect; NULL if the peer connected */
};

void weft__handshake_send(struct weft__path_device *device, struct weft_net_route *route, uint16_t steer,
			  const struct weft__handshake *handshake);
/* Logs once per device. */
void weft__log_version_mismatch(struct weft__path_device *device, const struct weft__handshake *handshake,
				const struct weft_net_address *from);
/* A path for weft__path_begin. NULL: no memory, no slot, or the peer's host has too many. */
struct weft__path *weft__path_new(struct weft__path_device *device, struct weft__path_port *port,
				  const struct weft_net_address *to);
void weft__path_set_peer(struct weft__path *path, const struct weft__handshake *handshake);
/* Frees a path that has not begun. Thread: any. */
void weft__path_discard(struct weft__path *path);

/* ---- listener.c ---- */

/* Handles the packets at the device's port 0, and returns their number. */
unsigned int weft__listener_poll(void *device);
/* Sends from the address that the request was sent to. */
void weft__listener_reply(struct weft__path_device *device, const struct weft_net_rx *packet,
			  const struct weft__handshake *request, const struct weft__handshake *handshake);
void weft__listener_refuse(struct weft__path_device *device, const struct weft__handshake *request,
			   const struct weft_net_rx *packet, int code);
/* Asks the layer above, and replies. session is NULL for plain text; else *session is taken and cleared if a path is made. */
void weft__listener_accept(struct weft__path_device *device, const struct weft__handshake *request,
			   const struct weft_net_rx *packet, struct weft__session **session);

/* ---- connect.c ---- */

/* See weft/driver.h. */
int weft__path_connect(struct weft_port *port, const char *to, const struct weft_hello *mine, void *request);
/* Starts a renewal of these keys, which ends in weft__renewal_end. False: no memory or no route. */
bool weft__connect_renew(struct weft__path_device *device, struct weft__path_keys *keys);
/* Handles COOKIE, ACCEPT, REFUSE and TLS. */
void weft__connect_on_reply(struct weft__path_device *device, const struct weft__handshake *handshake,
			    const struct weft_net_rx *packet);
/* Cancels the attempts of a port, or all (NULL), without an event. */
void weft__connects_cancel(struct weft__path_device *device, struct weft__path_port *port);

#endif
