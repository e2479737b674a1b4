/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Drivers of datagrams as drivers: over a net driver (weft/net.h) the same frames, loans and events as over shared
 * memory, with loss recovery, congestion control and grants in between (docs/internals/path.md).
 */
#ifndef PATH_PATH_H
#define PATH_PATH_H

#include <weft/driver.h>
#include <weft/net.h>
#include <weft_internal/metrics_table.h>

struct weft__path_stats {
	uint64_t tx_packets, rx_packets;
	uint64_t doubles;     /* packets that came twice, or too late to know */
	uint64_t bad_packets; /* altered, malformed, of another version, or for a path that is not there */
	uint64_t resent;      /* retransmitted units */
	uint64_t probes, refused, held;
	uint64_t rx_stripes; /* that its subflows have completed */
};

/*
 * Given a frame's meta and class, in which order it belongs: frames of one stream (below 128) keep their order, different
 * ones do not wait for each other, and those of 128 go when all before them have arrived. It goes by the lower
 * 32 bits of meta alone. Thread: the port's.
 */
typedef uint8_t weft__stream_fn(uint64_t meta, enum weft_class class_);

/*
 * The driver over a net driver; its name is the net's. Without stream_of (NULL) each class is a stream. Borrowed for
 * ever; NULL with the last error when there are too many. Thread: any.
 */
const struct weft_driver *weft__path_driver_over(const struct weft_net_driver *net, weft__stream_fn *stream_of);

/* The same in the caller's memory, for a net driver that does not live for ever. stream_of is needed. */
struct weft__path_over {
	struct weft_driver driver;
	const struct weft_net_driver *net;
	weft__stream_fn *stream_of;
};
void weft__path_over_init(struct weft__path_over *over, const struct weft_net_driver *net, weft__stream_fn *stream_of);

/* The node that a connect request names; false if none. Writes WEFT_NAME_MAX + 1 bytes. Thread: any. */
bool weft__handshake_wanted(const void *packet, uint32_t len_bytes, char *name);

/* Writes the reset that answers a packet for an unknown path, and returns its length; 0: it gets none. Thread: any. */
uint32_t weft__reset_write(const void *packet, uint32_t len_bytes, void *reset);
/* Whether a packet is a reset, and undamaged. Thread: any. */
bool weft__is_reset(const void *packet, uint32_t len_bytes);

/* Whether something has come that the next rx goes on with: nothing would wake a worker for it. */
bool weft__path_has_unread(struct weft_port *port);
/* Whether the last poll of the net has returned any packet. */
bool weft__path_has_received(struct weft_port *port);

/* Packets sent and received so far. Chunks and ACKs deliver no frame, so only this shows that a transfer is moving. */
uint64_t weft__path_packet_count(struct weft_port *port);
/*
 * A sum that changes whenever an unfinished large message advances, in either direction. It covers those that started before
 * before_ns, and is 0 if there is none.
 */
uint64_t weft__path_transfer_progress(struct weft_port *port, uint64_t before_ns);
/* Whether the port has recently sent urgent messages. */
bool weft__path_is_low_latency(struct weft_port *port);
/* Whether accepted data has yet to be transmitted. */
bool weft__path_has_unsent(struct weft_path *path);

/* Called when a path's peer has made room. It must not send. Returns whether it still waits. */
typedef bool weft__room_fn(struct weft_path *path);
void weft__path_await_room(struct weft_port *port, weft__room_fn *on_room);
/* Whether the path's own queues take another message like that. Tables and memory that it shares may not. */
bool weft__path_has_room(struct weft_path *path, enum weft_class class_, uint64_t meta);
/* Keeps the pointer. Its value is SIZE_MAX until the node's limit has kept the pool from growing. */
void weft__path_watch_pool_limit(struct weft_port *port, const size_t *refused_bytes);
/* The minimum round-trip time; 0 until it is measured. */
uint64_t weft__path_min_rtt_ns(struct weft_path *path);
/* Whether an incoming message of the path's port waits for a reassembly buffer. Thread: the port's. */
bool weft__path_lacks_buffers(struct weft_path *path);
/* Whether the peer's reassembly quota has room for another message to begin. Thread: the port's. */
bool weft__path_has_quota(struct weft_path *path);
/* See weft__sender_suspect_peer. Thread: the port's. */
void weft__path_suspect_peer(struct weft_path *path);
/* Whether that check still runs, or has ended the path. */
bool weft__path_is_suspect(struct weft_path *path);

/* What a port's engine has counted. */
void weft__path_describe(struct weft_port *port, struct weft__path_stats *out);

/* For metrics. The first writes WEFT_NET_TEXT_MAX bytes at most; the last adds to sum. Thread: the port's. */
void weft__path_peer_address(struct weft_path *path, char *text);
void weft__path_sample(struct weft_path *path, struct weft__path_metrics *out);
void weft__path_port_sample(struct weft_port *port, struct weft__worker_metrics *sum);

/* Raises a problem that expires within seconds, if the path is relayed for a reason that an operator can remove. Returns whether it
 * did. Thread: the port's. */
bool weft__path_report_relayed(struct weft_path *path);

/* The i-th thing that a device's net could not have; NULL past the end. Borrowed until close. Thread: runner, or init. */
const char *weft__path_degraded(const struct weft_device *device, unsigned int i);
/* For a device over the driver "member": as weft__data_verbs_address. Thread: any. */
bool weft__path_verbs_address(const struct weft_device *device, char text[WEFT_NET_TEXT_MAX]);
/* During the accept event: whether our own attempt to connect to that peer, if there is one, will yield. Thread: runner. */
bool weft__path_is_tie_broken(const struct weft_device *device);
/* Thread: any. */
void weft__path_set_peer_timeout(struct weft_device *device, uint64_t timeout_ns);

#endif
