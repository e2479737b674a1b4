/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Striping, as the rest of path/ calls it. Thread: the worker of the path or port.
 */
#ifndef PATH_STRIPE_H
#define PATH_STRIPE_H

#include "path/packet.h"

#include <weft/list.h>

#define WEFT__STRIPE_MIN_BYTES UINT64_C(131072)

struct weft__incoming;
struct weft__path;
struct weft__path_port;
struct weft__subflow;

struct weft__port_stripes {
	struct weft__striping *node; /* NULL: the port does not stripe */
	struct weft_list primaries;  /* that have a group */
	struct weft_list subflows;
};

/* ---- primary.c ---- */

/* A large message passes, so the path opens subflows if both nodes have workers for them. False: it is not to be striped. */
bool weft__stripes_want(struct weft__path *path, uint8_t stream, bool is_outgoing, uint64_t total_bytes);
/* How many workers carry the path's large messages. */
unsigned int weft__stripes_width(const struct weft__path *path);
/* Handles a SUBFLOWS, SPLIT or COMPLETE frame. It may end the path. */
void weft__stripes_on_frame(struct weft__path *path, const struct weft__frame *frame);
/* Takes all messages back. Once it returns, no other worker touches them. */
void weft__stripes_stop(struct weft__path *path);
/* Before a primary path or a subflow is freed. */
void weft__stripes_free(struct weft__path *path);
/* Has the port's worker call weft__stripes_run. Thread: any. */
void weft__stripes_wake(struct weft__path_port *port);
void weft__stripes_run(struct weft__path_port *port);
void weft__stripes_port_close(struct weft__path_port *port);

/* ---- messages.c ---- */

/* Before a grant: sets the message's own_bytes, and asks for the rest on the subflows. */
void weft__stripes_split(struct weft__incoming *incoming);
/* Its offer has been answered. Only for a path with `stripes`. */
void weft__stripes_on_answer(struct weft__incoming *incoming, bool has_target);
/* It has gained or lost a target. Moves what the subflows have received, and returns how many bytes that is. */
uint64_t weft__stripes_move(struct weft__incoming *incoming);

/* ---- subflow.c ---- */

/* A subflow touches messages only between these calls, which may nest. False: its access has been revoked. */
bool weft__subflow_enter(struct weft__subflow *subflow);
void weft__subflow_leave(struct weft__subflow *subflow);
/* Takes a frame of a stream that is no duplicate, with the results of weft__incoming_take. */
int weft__subflow_take(struct weft__path *path, const struct weft__frame *frame);
/* Sets the target of a stripe, and returns an empty buffer in place of one from the pool. */
struct weft_buf *weft__subflow_buffer(struct weft__incoming *incoming);
/* Writes a chunk of a stripe. With from NULL, the bytes are in place already. */
void weft__subflow_store(struct weft__incoming *incoming, uint64_t at, uint64_t end, const void *from);

#endif
