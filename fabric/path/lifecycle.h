/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A path from the end of its handshake to its close, and its timer.
 */
#ifndef PATH_LIFECYCLE_H
#define PATH_LIFECYCLE_H

#include <weft/driver.h>
#include <weft/worker.h>

struct weft__path;
struct weft__path_port;

enum weft__path_state {
	WEFT__PATH_UP,      /* the layer above knows it */
	WEFT__PATH_ENDED,   /* path_down is or will be reported; nothing is sent or received */
	WEFT__PATH_CLOSING, /* disconnected: it drains its data, then repeats its CLOSE frame */
};

struct weft__path_lifecycle {
	uint64_t refresh_ns; /* when the route was last refreshed */
	uint64_t lost_bytes; /* unacknowledged when it ended */
	uint64_t close_ns;   /* when the next CLOSE is due; before the first, when it first dropped a frame */
	unsigned int closes_sent;
	uint32_t unsent_pings; /* in a row, that the net did not take while the peer was silent */
	struct weft_timer timer;
	uint64_t last_rx_ns, last_tx_ns;
	uint64_t idle_ns;          /* when it last left its pings to the port */
	uint64_t waiting_since_ns; /* since when the peer owes an ACK, or the path is closing */
};

struct weft__port_lifecycle {
	struct weft_list ended;   /* paths whose path_down is yet to be reported, by in_dirty */
	struct weft_list closing; /* by in_port */
	struct weft__path *early; /* the latest path whose timer was left earlier than needed */
	bool mtu_logged;          /* that a path's MTU is too small */
};

/* Takes a path over from the runner, and reports path_up. 0, or the error of opening its route. */
int weft__path_begin(struct weft__path_port *port, struct weft__path *path);
/* Stops all traffic. The next rx reports path_down. */
void weft__path_end(struct weft__path *path, enum weft_down_reason reason);
/* Logs that the peer does not answer, and ends the path. Frees one that is closing. */
void weft__path_give_up(struct weft__path *path, enum weft_down_reason reason);
/* Handles a CLOSE frame. May free the path. */
void weft__path_closed_by_peer(struct weft__path *path);
void weft__path_violation(struct weft__path *path, const char *what);
void weft__path_disconnect(struct weft_path *path);
/* The next step of a closing path. May free it. */
void weft__path_continue_close(struct weft__path *path);
void weft__paths_report_down(struct weft__path_port *port);
/* The network is down: ends the paths that can fail over. */
void weft__paths_network_down(struct weft__path_port *port);
/* Wakes the paths whose keys have a verdict. */
void weft__paths_apply_verdicts(struct weft__path_port *port);
/* Sets the timer to the path's earliest deadline. */
void weft__path_schedule(struct weft__path *path);
/* Makes the timer fire no later than that. */
void weft__path_wake_by(struct weft__path *path, uint64_t deadline_ns);
/* Before the worker sleeps: moves such a timer to its real deadline, which saves a wake-up. */
void weft__paths_before_sleep(struct weft__path_port *port);
void weft__path_free(struct weft__path *path);
/* Moves a timer that would fire too early, where that is safe. Accepts NULL. */
void weft__path_postpone_timer(struct weft__path *path);

#endif
