/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading bursts of packets, and delivering their messages in stream order.
 */
#ifndef PATH_RECEIVE_H
#define PATH_RECEIVE_H

#include "path/limits.h"

#include <weft/driver.h>
#include <weft/net.h>

struct weft__path;
struct weft__path_port;

struct weft__path_rx {
	uint64_t held_streams[(WEFT__STREAMS + 63) / 64]; /* by bit: may have a held or a reassembled message */
	uint32_t next[WEFT__STREAMS];                     /* sequence numbers to deliver */
};

struct weft__port_rx {
	uint64_t polled_ns;             /* when the net was last polled */
	uint64_t unseen_ns;             /* the time between the last two polls */
	uint64_t drained_ns;            /* the last poll that left nothing in the net */
	uint64_t wait_ns;               /* an upper bound on how long the last timed burst waited in this host */
	uint64_t awake_ns;              /* the end of the last local stall; a peer's silence counts from then */
	struct weft__path *ready_path;  /* has deliverable messages on ready_stream; may be NULL */
	struct weft__path *packet_path; /* of the packet being read; NULL: none is */
	uint64_t packet_number;
	unsigned int packet_count, packet_at;
	uint32_t frame_at; /* offset in the packet at packet_at */
	uint8_t ready_stream;
	uint8_t host_delay;          /* wait_ns, encoded for ACKs */
	uint8_t full_count;          /* a poll that returns fewer packets has drained the net */
	bool is_drained;             /* by the last poll */
	bool packet_refused;         /* a frame found no space, so the packet is not acknowledged */
	bool ack_eliciting, ack_now; /* of that packet */
	bool delivered;              /* the layer above may read the burst until the next rx */
	bool polled_since_reap;
	bool prepares_bursts;  /* they may be encrypted or shared */
	bool prepares_packets; /* those of this burst need weft__prepare_packet */
	bool clock_is_new;     /* the clock was read for this burst */
	struct weft_net_rx packets[WEFT__NET_BURST];
};

/* See weft/driver.h. */
unsigned int weft__path_rx(struct weft_port *port, struct weft_rx_frame *frames, unsigned int max);
/* Processes ACKs and control frames, up to the first message to deliver. */
void weft__path_process_control(struct weft__path_port *port);
/* The last packet had nothing but a chunk, which was appended: takes those that continue it (series.c). */
void weft__series_receive(struct weft__path *path);
/* Reads the clock for the burst just received: a round trip may be shorter than the worker's clock interval. */
void weft__port_time_arrival(struct weft__path_port *port);

#endif
