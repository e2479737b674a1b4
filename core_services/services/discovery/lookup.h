/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks seeds up by their A, AAAA or SRV records, on the resolver's threads.
 */
#ifndef DISCOVERY_LOOKUP_H
#define DISCOVERY_LOOKUP_H

#include "discovery/source.h"

struct weft__lookup;

struct weft__question {
	const char *name;
	unsigned int port;  /* 0: name has SRV records */
	const char *server; /* "HOST:PORT"; NULL: those of resolv.conf */
	const char *net;    /* put before each address, with a colon; may be NULL */
};

/*
 * Gives the addresses found within timeout_ns, as "IP:PORT". A lookup that takes longer stays in *pending, which is NULL at
 * first, and the next call with the same question goes on with it. -WEFT_EUNREACHABLE, -WEFT_ECANCELED (by stop_fd).
 */
int weft__lookup(struct weft__lookup **pending, const struct weft__question *question, uint64_t timeout_ns, int stop_fd,
		 struct weft__seeds *out);
/* Does not wait. Sets *pending, which may be NULL already, to NULL. */
void weft__lookup_abandon(struct weft__lookup **pending);

#endif
