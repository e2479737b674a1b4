/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when a NIC whose link is up has stopped working. Pure.
 *
 * A NIC that is given frames and receives none is either stuck or alone. If its own counter says that it sends none, it is stuck.
 * Otherwise only a reset tells the two apart, so that is tried later, and ever more rarely.
 * A transmit queue that neither takes frames nor frees buffers is stuck whatever the NIC receives.
 */
#ifndef DPDK_WATCHDOG_H
#define DPDK_WATCHDOG_H

#include <stdbool.h>
#include <stdint.h>

/* Times count checks, so that a stall of the process is not held against the NIC. */
#define WATCHDOG_STALL_CHECKS 20u
#define WATCHDOG_SILENCE_CHECKS 100u
#define WATCHDOG_BACKOFF_MAX 6u      /* doublings of those */
#define WATCHDOG_TRAFFIC_CHECKS 100u /* with received frames, which end the backoff for silence */
#define WATCHDOG_UNKNOWN UINT64_MAX

enum watchdog_verdict { WATCHDOG_OK, WATCHDOG_TX_STALLED, WATCHDOG_RX_SILENT, WATCHDOG_QUEUE_STUCK };

/* All 0 at first. */
struct watchdog {
	bool has_received; /* ever */
	unsigned int silent_checks,
		sending_checks;      /* since the first unanswered frame; those of them with frames to send */
	unsigned int stalled_checks; /* since tx_counter changed */
	unsigned int offered_checks; /* those of them with frames to send */
	uint64_t tx_counter;
	unsigned int resets; /* since the last frame was received */
	bool was_stalled;    /* the last of them was not for WATCHDOG_RX_SILENT */
	/* Stray frames, such as a monitor's pings, arrive without any peer, so a few frames do not end this backoff. */
	unsigned int silence_backoff;
	unsigned int traffic_checks;               /* with received frames, since the last reset */
	unsigned int stuck_checks, unstuck_checks; /* in a row, with and without a stuck queue */
	unsigned int stuck_resets;                 /* until WATCHDOG_TRAFFIC_CHECKS have passed without one */
};

/* What has happened since the previous check. */
struct watchdog_sample {
	bool is_up, has_offered, has_stuck_queue;
	bool has_received;   /* a unicast frame */
	uint64_t tx_counter; /* the frames that the NIC has sent, or WATCHDOG_UNKNOWN */
};

/* Whether the next sample needs tx_counter, which is slow to read on a virtual function. */
bool weft__watchdog_needs_counter(const struct watchdog *watchdog);
/* Anything but WATCHDOG_OK asks for a reset. */
enum watchdog_verdict weft__watchdog_check(struct watchdog *watchdog, const struct watchdog_sample *sample);

#endif
