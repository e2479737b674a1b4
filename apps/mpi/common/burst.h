/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognises a burst of small sends, which may share a packet.
 */
#ifndef WMPI_BURST_H
#define WMPI_BURST_H

#include <stdbool.h>
#include <stdint.h>

#define WMPI_HELD_BYTES 1024 /* the longest message that may wait to share a packet */

/* The latest run of sends to a peer. */
struct wmpi_burst {
	uint64_t polls, last_ns; /* at the last send */
	unsigned int count;      /* up to the length of a long one */
	unsigned int untimed;    /* sends since last_ns */
	bool follows_long;
};

/* Counts a send, and returns whether it should wait for the next ones. polls is weft__progress_polls. */
bool wmpi_burst_continues(struct wmpi_burst *burst, uint64_t polls, uint64_t now_ns);
/* Whether the next send begins a burst and goes out at once, whatever the time. The call above can then follow it. */
bool wmpi_burst_begins(const struct wmpi_burst *burst, uint64_t polls);
/* Call it only while sends are held. True: this one continues a long burst and waits too, without wmpi_burst_continues. */
bool wmpi_burst_skips_clock(struct wmpi_burst *burst, uint64_t polls);

#endif
