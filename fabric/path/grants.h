/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Flow control of large messages at their receiver.
 */
#ifndef PATH_GRANTS_H
#define PATH_GRANTS_H

#include <weft/worker.h>

struct weft__incoming;
struct weft__path;
struct weft__path_port;

/* ---- grants.c: who may send large messages now ---- */

void weft__grants_give(struct weft__path_port *port);
/* The timer that finds those who do not use their grants. */
void weft__grants_look_for_slow(struct weft_timer *timer, void *user);

/* ---- budget.c: how much may be on its way to a port ---- */

void weft__budget_init(struct weft__path_port *port);
/* A packet has come, marked or not. */
void weft__budget_heard(struct weft__path *path, uint32_t len_bytes, bool marked);
/* The sender of a message knows from now on that so much of it may come. */
void weft__budget_expect(struct weft__incoming *incoming, uint64_t told_bytes);
/* And that by a grant. */
void weft__budget_grant(struct weft__incoming *incoming, uint64_t told_bytes);
/* So much of it has come for the first time. */
void weft__budget_come(struct weft__incoming *incoming, uint64_t bytes);
/* It does not use what it may: that is somebody else's. Until it has used it. */
void weft__budget_is_slow(struct weft__incoming *incoming);
/* Nothing more is expected of it. */
void weft__budget_forget(struct weft__incoming *incoming);
/* What it may have beyond what it has. */
uint64_t weft__budget_left(const struct weft__incoming *incoming);
/* A grant for less is not worth its packet. */
uint64_t weft__budget_step(const struct weft__incoming *incoming);
/* Tells the peer what it may send without a grant, if it should know. */
void weft__budget_tell(struct weft__path *path);

#endif
