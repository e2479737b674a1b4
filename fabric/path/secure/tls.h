/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The TLS handshake over datagrams. It follows the cookie, and takes the place of the second connect request:
 *
 *   connector                           listener
 *   CONNECT                    ->
 *                                   <-  COOKIE, with its mode and key hint
 *   TLS + cookie               ->
 *                                   <-  TLS
 *   TLS + cookie + sealed hello ->
 *                                   <-  ACCEPT with a sealed hello, or REFUSE
 *
 * A TLS packet carries the next piece of its sender's stream, and acknowledges the other's; long flights take more round trips.
 * Only the connector retransmits. The listener answers each packet with one that is no longer. Thread: runner.
 */
#ifndef PATH_TLS_H
#define PATH_TLS_H

#include "path/handshake/hello.h"
#include "path/secure/keys.h"

#define WEFT__HALF_OPEN_MAX 256u /* of a device; one host may have as many as are still free */

struct weft__connect_attempt;

struct weft__device_secure {
	struct weft_list keys;
	struct weft_list half_open; /* handshakes that peers have begun, oldest first */
	unsigned int half_open_count;
	uint64_t busy_until_ns; /* when the handshakes so far will have taken only half of the runner's time */
	struct weft_timer timer;
	struct weft_work_item on_reset;
	struct weft__refusal_log log;
	uint64_t plaintext_log_ns; /* when a peer without keys may be logged again */
	bool is_tie_broken;        /* for the request that is being accepted */
};

/* ---- tls.c ---- */

/* The feature bit of the device's mode; 0: it has no keys. */
uint64_t weft__device_mode(const struct weft__path_device *device);
/* The refusal for a peer whose features have another mode. */
enum weft__refusal weft__tls_refuse_mode(const struct weft__path_device *device, uint64_t features);
/* Logs the error message. */
void weft__tls_log_refusal(struct weft__path_device *device, const struct weft_net_address *peer, unsigned int refusal);
void weft__tls_log_plaintext(struct weft__path_device *device, const struct weft_net_address *peer);
/* Fills in a TLS packet of at most most_bytes with the session's stream from offset on, which must be within it. */
void weft__tls_put_piece(const struct weft__session *session, uint32_t offset, uint32_t most_bytes,
			 struct weft__handshake *packet);
/* Feeds a packet's piece to the session if it is the next one. */
enum weft__refusal weft__tls_take_piece(struct weft__session *session, const struct weft__tls_piece *piece);
/* The hello of a message, with its other fields as associated data. */
void weft__tls_seal_hello(struct weft__session *session, struct weft__handshake *handshake);
bool weft__tls_open_hello(struct weft__session *session, struct weft__handshake *handshake);

/* ---- tls_client.c ---- */

/* The first cookie has arrived at a device with keys. */
void weft__tls_client_begin(struct weft__connect_attempt *attempt, const struct weft__handshake *cookie);
/* Prepares the attempt's next TLS packet. */
void weft__tls_client_fill(struct weft__connect_attempt *attempt);
/* Handles TLS and ACCEPT. */
void weft__tls_client_on_reply(struct weft__connect_attempt *attempt, const struct weft__handshake *reply,
			       const struct weft_net_rx *packet);
/* Handles a REFUSE that gives a security reason. */
void weft__tls_client_on_refusal(struct weft__connect_attempt *attempt, const struct weft__handshake *refusal);

/* ---- tls_server.c ---- */

/* Handles a request with a valid cookie, unless it is one in plain text that the device allows: then it returns false. */
bool weft__tls_server_on_request(struct weft__path_device *device, const struct weft__handshake *request,
				 const struct weft_net_rx *packet);
/* Drops the half-open handshakes that have timed out by then. */
void weft__half_open_expire(struct weft__path_device *device, uint64_t now_ns);
/* Whether that node has begun a handshake with WEFT__FEATURE_SHARED_LINK. */
bool weft__half_open_has_shared_link(struct weft__path_device *device, uint64_t incarnation);

/* ---- simultaneous.c ---- */

/* Whether both the device and the sender of a request or cookie resolve a simultaneous open. */
bool weft__simultaneous_applies(const struct weft__path_device *device, const struct weft__handshake *theirs);
/* Whether one of our attempts wins over the request. */
bool weft__simultaneous_refuses(struct weft__path_device *device, const struct weft__handshake *request,
				const struct weft_net_address *from);
/* The request's path is on its way to the worker: ends our own attempt, whose packets may have been lost. */
void weft__simultaneous_on_accept(struct weft__path_device *device, const struct weft__handshake *request,
				  const struct weft_net_address *from);
/* Whether the peer's handshake wins over an attempt that has got its first cookie. */
bool weft__simultaneous_yields(struct weft__connect_attempt *attempt, const struct weft__handshake *cookie);

#endif
