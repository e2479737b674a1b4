/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Peers that say "not now". That is what a peer says that is connecting to us as well, or that lacks something for a moment, and
 * whoever asks again gets on. One that says nothing else must not keep us asking for ever: after a time its word is not
 * taken for what it is any more.
 */
#ifndef PUT_OFF_H
#define PUT_OFF_H

#include <weft/worker.h>

#define WEFT__PUT_OFF_NS UINT64_C(10000000000) /* for which a peer may say it */
/* Without an answer: what was said before is forgotten. Longer than a handshake and any pause before the next together, or
 * whoever answers at the last moment would never have said anything before. */
#define WEFT__PUT_OFF_GAP_NS UINT64_C(10000000000)

/* What peers have said to the ports of a device; the runner's. */
struct weft__put_offs {
	const char *driver; /* for people */
	struct weft_worker *runner;
	uint64_t limit_ns; /* the connect timeout, but at least WEFT__PUT_OFF_NS */
	struct weft_list peers;
};

void weft__put_offs_init(struct weft__put_offs *offs, const char *driver, struct weft_worker *runner,
			 uint64_t connect_timeout_ns);
/*
 * What a connect to that peer has come to (0: a path), as its worker is to be told: -WEFT_ETIMEDOUT when the peer has said
 * nothing but "not now" (-WEFT_EBUSY, -WEFT_EAGAIN) for limit_ns, else as it is.
 */
int weft__put_off(struct weft__put_offs *offs, const void *port, const char *to, int error);
/* Forgets what was said to a port, or to all (NULL). */
void weft__put_offs_drop(struct weft__put_offs *offs, const void *port);

#endif
