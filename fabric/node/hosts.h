/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Host names, looked up by libc. A running node never waits for that: each lookup has a thread, and the last answer is kept.
 */
#ifndef HOSTS_H
#define HOSTS_H

#include <weft/address.h>

#define WEFT__HOST_IPS_MAX 8u

/* The addresses of a host, IPv4 first, each as "10.0.0.1" or "[fd00::1]". */
struct weft__ips {
	unsigned int count;
	char texts[WEFT__HOST_IPS_MAX][WEFT_NET_TEXT_MAX - 8];
};

/* The names of a node's peers. All zero is empty. Thread: init, then the runner. */
struct weft__hosts {
	struct weft__host *first;
	uint64_t open_deadline_ns; /* until when opening the node waits for answers */
};

enum weft__host_wait {
	WEFT__HOST_KNOWN, /* any earlier answer will do */
	WEFT__HOST_FRESH, /* -WEFT_EAGAIN for a moment, while an old answer is refreshed */
	WEFT__HOST_BLOCK, /* sleeps until there is an answer; only while the node opens */
};

/* The addresses of the host in "HOST:PORT". -WEFT_EAGAIN (ask again), -WEFT_EUNREACHABLE, -WEFT_ENOMEM. */
int weft__hosts_get(struct weft__hosts *hosts, const char *address, enum weft__host_wait wait, struct weft__ips *out);
/* Logs the last error as the reason why that host is of no use, once until its addresses change. */
void weft__hosts_warn(struct weft__hosts *hosts, const char *address);
/* Does not wait for lookups that are still running. */
void weft__hosts_fini(struct weft__hosts *hosts);

/*
 * Writes an address to listen on in numeric form, without trailing white space. Blocks while a name is looked up.
 * -WEFT_EINVAL, -WEFT_EUNREACHABLE. Thread: init.
 */
int weft__host_resolve_own(const struct weft_net_driver *net, const char *address, char out[WEFT_NET_TEXT_MAX]);

#endif
