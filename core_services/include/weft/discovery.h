/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Discovery of the other members of a cluster. In libweft-discovery.so, which loads libcurl only for sources that use
 * HTTP. Sources are written as words, with commas or line breaks between them (docs/operate/discovery.md):
 *
 *   static SEED...                                   as weft_member_seed takes them
 *   dns NAME [server=ADDRESS:PORT] [net=NET]         SRV records; for NAME:PORT, A and AAAA records
 *   etcd URL... [prefix=KEY] [ttl=TIME] [ca=FILE] [cert=FILE] [key=FILE]
 *   consul URL... [service=NAME] [token=FILE] [ttl=TIME] [register=no] [net=NET] [ca=FILE] [cert=FILE] [key=FILE]
 *   kubernetes SERVICE [namespace=NAME] [port=NAME|NUMBER] [net=NET] [server=URL] [account=DIR]
 *
 * While seeds are wanted the sources are asked in order. The next source is asked at once if one fails or knows no
 * member, and after a while if its seeds have not helped. After the last there is a pause, which doubles with each
 * round. In etcd and Consul the member announces itself, with a time to live, whether seeds are wanted or not.
 *
 * One thread does all work that may block. It inherits the CPU binding of the opening thread, and handles no signals.
 * Each name lookup has a short-lived thread too, which closing does not wait for.
 */
#ifndef WEFT_DISCOVERY_H
#define WEFT_DISCOVERY_H

#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_discovery;

#define WEFT_DISCOVERY_SOURCES_MAX 8
#define WEFT_DISCOVERY_SEEDS_MAX 64 /* the most seeds taken from one answer */

/* Delivers a seed for weft_member_seed. The same seeds are delivered repeatedly. Borrows seed. */
typedef void weft_discovery_seed_fn(const char *seed, void *user);

struct weft_discovery_opts {
	size_t size;
	const char *sources;     /* NULL: none yet */
	const char *cluster;     /* default "weft" */
	const char *name;        /* the name to announce; if NULL, nothing is announced */
	const char *address;     /* "NET:ADDRESS+..."; default none, for a member that only its host reaches */
	uint64_t timeout_ns;     /* for an answer of a server; default 2 s */
	uint64_t patience_ns;    /* how long a source's seeds are tried before the next source is asked; default 1 s */
	uint64_t backoff_max_ns; /* the pause between rounds grows from 100 ms to this; default 10 s */
	weft_discovery_seed_fn *on_seed; /* in a turn of the worker */
	void *user;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_discovery_opts_init(struct weft_discovery_opts *opts, size_t size);
/* Checks the syntax of sources, without contacting any. Borrows its arguments. Errors: -WEFT_EINVAL, -WEFT_ENOMEM.
 * Thread: any. */
WEFT_API int weft_discovery_check(const char *sources);

/* Starts discovery, which looks for no seeds until weft_discovery_want. Keeps worker, copies opts. The caller owns
 * the result. Errors: -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_EMFILE. Thread: the worker's owner. */
WEFT_API int weft_discovery_open(struct weft_worker *worker, const struct weft_discovery_opts *opts,
				 struct weft_discovery **out);
/* Closes discovery and withdraws its announcements, waiting up to half a second for each source. Sets *discovery to
 * NULL. Do not call it inside a callback. Thread: the worker's owner. */
WEFT_API void weft_discovery_close(struct weft_discovery **discovery);

/* Starts to look for seeds at the first source, or stops looking. Repeating a call changes nothing. Thread: the
 * worker's owner. */
WEFT_API void weft_discovery_want(struct weft_discovery *discovery, bool wanted);
/* Replaces the sources. After an error the old ones remain. Copies its arguments. Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM. Thread: the worker's owner. */
WEFT_API int weft_discovery_set_sources(struct weft_discovery *discovery, const char *sources);

WEFT_END_DECLS

#endif
