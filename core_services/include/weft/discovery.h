/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Discovery: where the other members of a cluster may be. In libweft-discovery.so, which loads libcurl only for sources that use HTTP.
 * Sources are written as words, with commas or line breaks between them (docs/operate/discovery.md):
 *
 *   static SEED...                                   as weft_member_seed takes them
 *   dns NAME [server=ADDRESS:PORT] [net=NET]         SRV records; for NAME:PORT, A and AAAA records
 *   etcd URL... [prefix=KEY] [ttl=TIME] [ca=FILE] [cert=FILE] [key=FILE]
 *   consul URL... [service=NAME] [token=FILE] [ttl=TIME] [register=no] [net=NET] [ca=FILE] [cert=FILE] [key=FILE]
 *   kubernetes SERVICE [namespace=NAME] [port=NAME|NUMBER] [net=NET] [server=URL] [account=DIR]
 *
 * While seeds are wanted the sources are asked in their order: the next at once when one fails or knows nobody, and after a
 * while when what it knew has not helped. After the last there is a pause, which doubles with each round. In etcd and Consul the member
 * announces itself, with a time to live, whether seeds are wanted or not.
 *
 * One thread does all that may wait. It inherits the binding of the one that opens, and takes no signals. Each name lookup
 * has a short-lived thread too, which closing does not wait for.
 */
#ifndef WEFT_DISCOVERY_H
#define WEFT_DISCOVERY_H

#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_discovery;

#define WEFT_DISCOVERY_SOURCES_MAX 8
#define WEFT_DISCOVERY_SEEDS_MAX 64 /* that are taken of one answer */

/* A seed for weft_member_seed; the same ones come again and again. Borrows seed. */
typedef void weft_discovery_seed_fn(const char *seed, void *user);

struct weft_discovery_opts {
	size_t size;
	const char *sources;     /* NULL: none yet */
	const char *cluster;     /* default "weft" */
	const char *name;        /* which is announced; NULL: nothing is */
	const char *address;     /* "NET:ADDRESS+..."; default none, for a member that only its machine reaches */
	uint64_t timeout_ns;     /* for an answer of a server; default 2 s */
	uint64_t patience_ns;    /* that seeds are given to help, before the next source is asked; default 1 s */
	uint64_t backoff_max_ns; /* the pause between rounds grows from 100 ms to this; default 10 s */
	weft_discovery_seed_fn *on_seed; /* in a turn of the worker */
	void *user;
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_discovery_opts_init(struct weft_discovery_opts *opts, size_t size);
/* Whether sources are well written; asks none. Borrows. -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_discovery_check(const char *sources);

/* No seeds are wanted yet. Keeps worker, copies opts. Gives. -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_EMFILE. Thread: the worker's. */
WEFT_API int weft_discovery_open(struct weft_worker *worker, const struct weft_discovery_opts *opts,
				 struct weft_discovery **out);
/*
 * Withdraws what was announced, for which it waits up to half a second a source. Sets *discovery to NULL. Not inside a callback.
 * Thread: the worker's.
 */
WEFT_API void weft_discovery_close(struct weft_discovery **discovery);

/* Begins with the first source, or stops asking. Saying the same again changes nothing. Thread: the worker's. */
WEFT_API void weft_discovery_want(struct weft_discovery *discovery, bool wanted);
/* Other sources from now on; after an error the old ones. Copies. -WEFT_EINVAL, -WEFT_ENOMEM. Thread: the worker's. */
WEFT_API int weft_discovery_set_sources(struct weft_discovery *discovery, const char *sources);

WEFT_END_DECLS

#endif
