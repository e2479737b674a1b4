/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A device: the runner's side of a network. It runs the handshakes, and hands finished paths to the workers' ports.
 */
#ifndef PATH_DEVICE_H
#define PATH_DEVICE_H

#include "path/handshake/slow_listeners.h"
#include "path/path.h"
#include "path/path_private.h"
#include "path/secure/tls.h"

#include <pthread.h>
#include <stdatomic.h>
#include <weft/node.h>

#define WEFT__SLOT_WORDS (WEFT__PORT_SLOTS / 64)

/* Events of the work items that the runner posts to a port. */
enum weft__port_event {
	WEFT__PORT_NETWORK_DOWN = 1 << 0,
	WEFT__PORT_RESETS = 1 << 1,    /* stateless resets have arrived */
	WEFT__PORT_CLOSING = 1 << 2,   /* the item only frees what it holds */
	WEFT__PORT_VERDICTS = 1 << 3,  /* some paths' keys have one */
	WEFT__PORT_HEARTBEAT = 1 << 4, /* the runner checks whether the worker is polled */
	WEFT__PORT_STRIPES = 1 << 5,   /* from another worker: stripes have been added or finished */
};

struct weft__accepted_table;

struct weft__path_device {
	struct weft_device_opts opts;
	const struct weft_net_driver *driver;
	const struct weft__congestion_control *congestion;
	struct weft_net *net;
	struct weft_net_port *listener; /* port 0 of the net: the runner's */
	struct weft_poller poller;
	uint64_t cookie_key[2];
	_Atomic uint32_t *source_tags; /* for each of WEFT__SOURCES, the host that has claimed it, or 0; relaxed */
	uint64_t id_key[2]; /* path ids are keyed hashes of id_count, so that one reveals nothing about another */
	uint64_t id_count;
	struct weft_list connects; /* attempts in progress */
	struct weft__slow_listeners slow;
	struct weft__accepted_table *accepted;
	bool mtu_logged;      /* that a route's MTU is too small for the handshake */
	bool version_logged;  /* that a peer has another version */
	pthread_mutex_t lock; /* for closing_ns, ports, their takes_notices, paths, and resets */
	uint64_t closing_ns;  /* the start of the period that closing ports share */
	struct weft__path_port *ports[WEFT_NET_PORTS_MAX];
	struct weft_hash_table paths; /* of all ports, by id: for keepalives */
	struct weft__resets resets;
	struct weft__reset_limit reset_limit; /* the runner's */
	struct weft__device_secure secure;
};

/* The table's functions, see weft/driver.h. */
int weft__path_device_open(const struct weft_device_opts *opts, struct weft_device **out);
void weft__path_device_close(struct weft_device **out);
int weft__path_port_open(struct weft_device *base, const struct weft_port_opts *opts, struct weft_port **out);
void weft__path_port_close(struct weft_port **out);
void weft__path_flush(struct weft_port *base);
/* Whether packets wake a sleeping worker; else it looks for them by timer. */
bool weft__device_wakes(const struct weft__path_device *device);
/* The net driver below one of ours. */
const struct weft_net_driver *weft__path_net_of(const struct weft_driver *driver);
weft__stream_fn *weft__path_streams_of(const struct weft_driver *driver);

/* The runner takes a port's path slots, and the worker frees them. */
/* Draws the path's id, whose low bits are the slot. -WEFT_ENOSPC: the port, or the peer's host, has no slot left. */
int weft__device_slot_take(struct weft__path_device *device, struct weft__path *path);
void weft__device_slot_free(const struct weft__path *path);

/*
 * Until when a closing port may wait for its paths to drain. Ports that close within a second of the first share 300
 * ms; each gets half of what is left.
 */
uint64_t weft__device_close_deadline(struct weft__path_device *device, uint64_t now_ns);

/* Has the port's worker call run, exactly once: with no events, or with WEFT__PORT_CLOSING. Thread: runner. */
void weft__port_post(struct weft__path_port *port, struct weft_work_item *item,
		     void (*run)(struct weft_work_item *item, unsigned int events));
/* Posts an event to every open port. Thread: runner. */
void weft__ports_notify(struct weft__path_device *device, enum weft__port_event event);
/* A port gets those events from start to stop; stop also drops all its pending work items. */
void weft__port_start_work(struct weft__path_port *port);
void weft__port_stop_work(struct weft__path_port *port);

static inline uint64_t weft__device_now(const struct weft__path_device *device)
{
	return weft_clock_now(weft_worker_clock(device->opts.runner));
}

static inline uint64_t weft__path_timeout_ns(const struct weft__path *path)
{
	const struct weft_device_opts *opts = &weft__path_port(path)->device->opts;

	return __atomic_load_n(&opts->peer_timeout_ns, __ATOMIC_RELAXED) ?: WEFT__PEER_TIMEOUT_NS;
}

/* The steering number that packets for the port begin with. The port's owner may change it. */
static inline uint16_t weft__net_port_steer(const struct weft_net_port *port)
{
	return __atomic_load_n(&port->steer, __ATOMIC_RELAXED);
}

#endif
