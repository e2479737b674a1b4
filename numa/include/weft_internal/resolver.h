/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Name lookups by libc. They may take minutes and cannot be interrupted, so they run on threads that nobody has to wait for.
 */
#ifndef WEFT_INTERNAL_RESOLVER_H
#define WEFT_INTERNAL_RESOLVER_H

#include <netdb.h>
#include <stdatomic.h>
#include <stdbool.h>

typedef void weft__resolved_fn(const struct addrinfo *address, const char *ip, void *user);

/*
 * Visits the addresses of a host, and blocks meanwhile. IPv4 comes first whatever this machine prefers, so that a listener and its
 * peers choose the same address. port is numeric, or NULL. -WEFT_EUNREACHABLE. Thread: any.
 */
int weft__resolve(const char *host, const char *port, weft__resolved_fn *visit, void *user);

/* The first member of what a caller shares with its lookup threads. That comes from malloc, and starts with one reference. */
struct weft__lookup_shared {
	atomic_uint references;
	void (*fini)(struct weft__lookup_shared *shared); /* before it is freed; may be NULL */
};

/* Calls run(task) on a new thread, which holds a reference meanwhile. Thread: any that has a reference. */
int weft__lookup_start(struct weft__lookup_shared *shared, void (*run)(void *task), void *task);
/* Whether only the caller's reference is left. It then sees all that the threads have written. */
bool weft__lookup_is_done(const struct weft__lookup_shared *shared);
/* Drops the caller's reference, and does not wait. */
void weft__lookup_release(struct weft__lookup_shared *shared);

#endif
