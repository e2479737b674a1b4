/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An attempt to connect, as connect.c and secure/tls_client.c share it. Thread: runner.
 */
#ifndef PATH_ATTEMPT_H
#define PATH_ATTEMPT_H

#include "path/device.h"

/* Belongs to the runner until it ends, then to the worker, which frees it. */
struct weft__connect_attempt {
	struct weft_list link;
	struct weft_work_item work;
	struct weft__path *path;         /* not begun yet; NULL in a renewal */
	struct weft__path_keys *renewed; /* NULL unless it is a renewal */
	struct weft_net_route *route;
	struct weft__handshake handshake; /* what is sent */
	struct weft_timer timer;
	struct weft__path_device *device;
	uint64_t wait_ns, timeout_ns, give_up_ns;
	uint64_t first_step_ns; /* how long the cookie took */
	uint64_t delay_ns;      /* of its listener, if that is slow */
	uint64_t hold_ns;       /* before the next message, as a busy listener has asked */
	unsigned int steps;     /* messages sent, without retransmissions */
	int error;
	const char *why;

	/* With keys: */
	struct weft__session *session; /* NULL: no TLS handshake is under way */
	struct weft_hello hello;       /* ours until it can be sealed; in the end, the answer to a renewal */
	uint32_t acked_bytes;          /* of the session's stream */
	uint64_t peer_incarnation;     /* from a cookie with WEFT__FEATURE_SHARED_LINK; else 0 */
	bool has_won;                  /* a simultaneous open */
	uint16_t listener_steer;
	bool had_timeout; /* then packets have the minimum length, in case long ones are dropped */
};

/* Sends the attempt's next message, and retransmits it until there is a reply or the timeout has passed. */
void weft__attempt_send(struct weft__connect_attempt *attempt);
/* why is a static string. May free the attempt. */
void weft__attempt_end(struct weft__connect_attempt *attempt, int error, const char *why);

#endif
