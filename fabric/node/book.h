/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The book: at which addresses a peer is reached that is not on this machine.
 */
#ifndef BOOK_H
#define BOOK_H

#include "node/hosts.h"
#include "node/rails.h"

#include <pthread.h>

#define WEFT__ADDRESSES_MAX WEFT_PEER_ADDRESSES_MAX
#define WEFT__BOOK_CHAINS 32u

/* One address of a peer: "udp:10.0.0.1:7000". */
struct weft__address {
	unsigned int rail;
	bool is_connection; /* of which a device has few */
	bool is_name;       /* text has a host name, and rail only says on which network */
	char text[WEFT_HOST_PORT_MAX];
};

struct weft__book_entry {
	char peer[WEFT_NAME_MAX + 1];
	struct weft__address addresses[WEFT__ADDRESSES_MAX];
	unsigned int count;
};

struct weft__book {
	pthread_mutex_t lock;
	struct weft__book_page *_Atomic chains[WEFT__BOOK_CHAINS];
	struct weft__hosts hosts;
};

/* The ways to a peer. The first is by its name on this machine, the others are its addresses. */
struct weft__ways {
	unsigned int count;
	unsigned int connections; /* a bit for each way that is one */
};

void weft__book_init(struct weft__book *book);
void weft__book_fini(struct weft__book *book);
/* Adds, replaces or, without addresses, forgets. -WEFT_ENOMEM. Thread: any; locks. */
int weft__book_write(struct weft__book *book, const struct weft__book_entry *entry);
/* They may be others by the time that one is tried. Thread: any; does not lock. */
struct weft__ways weft__book_ways(const struct weft__book *book, const char *peer);
/* Whether a way after a break has been tried (link/scout.h); returns what it was. False again when the peer gets other
 * addresses. Thread: any; does not lock. */
bool weft__book_set_scouted(struct weft__book *book, const char *peer, bool is_scouted);
/* False: it has not so many. Thread: any; locks. */
bool weft__book_address(struct weft__book *book, const char *peer, unsigned int index, struct weft__address *out);

/* ---- addresses.c ---- */

/* Reads "peers", and opens the rails that lead to them. Thread: init. */
int weft__book_read(const struct weft__opening *opening);

/*
 * Replaces a host name by one of its IP addresses, and sets the rail for that. -WEFT_EAGAIN (it is being looked up),
 * -WEFT_EUNREACHABLE, -WEFT_EACCES, -WEFT_ENODEV. Never blocks. Thread: runner.
 */
int weft__address_resolve(struct weft_node *node, struct weft__ip_choice *choice, struct weft__address *address);

#endif
