/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Failover: a link outlives its path. When the path breaks while the peer lives, the initiator (the side that connected) tries
 * the other candidates for the same incarnation. Both sides report what they have of each other's lanes, and retransmit what
 * is missing, so messages arrive once and in order. Requests that the peer had already received end with -WEFT_EPEERRESET,
 * because their replies may be lost.
 *
 *   initiator                           acceptor
 *   hello: WEFT__RESUMES          ->
 *   RESUME (my list of lanes)     ->
 *                                 <-    RESUME (my list of lanes)
 *                                 <-    RESUME_DONE
 *   RESUME_DONE                   ->    then each retransmits, and sends new messages
 *
 * Nothing is sent until the peer has the whole list, because frames of different lanes may overtake each other. Closing a path
 * ends the link only if WEFT__LEAVE came before.
 *
 * Only links whose initiator knows several candidates do this; the others pay nothing. See also replay.h, standby_probe.h and
 * failback.c.
 */
#ifndef LINK_FAILOVER_H
#define LINK_FAILOVER_H

#include "link/link.h"

/* Whether a link that connects by this candidate has another to fail over to. Thread: any. */
bool weft__failover_has_standby(const struct weft__node_core *node, const char *peer_node, unsigned int candidate);
/* For a link that has come up. -WEFT_ENOMEM. */
int weft__failover_enable(struct weft__link *link, bool is_initiator);
/* The link ends or goes dormant: frees its failover state and replay buffers. */
void weft__failover_disable(struct weft__link *link);
/* The link ends while its path works: tells the peer not to fail over. */
void weft__failover_send_leave(struct weft__link *link);
/* Whether the link is between two paths, or has yet to retransmit what the peer lacks. */
bool weft__failover_in_progress(const struct weft__link *link);
/* Whether accepted messages wait for another path. */
bool weft__failover_has_pending(const struct weft__link *link);

/* ---- driver events; those that return false have not handled the event ---- */

/* True if the link fails over or goes dormant. */
bool weft__failover_path_down(struct weft__link *link, const struct weft_path *path, enum weft_down_reason reason);
/* The path that a placeholder holds for a failback is down. */
void weft__failover_held_path_down(struct weft__link *link, const struct weft__link *placeholder);
/* The outcome of the link's own connect. */
bool weft__failover_connected(struct weft__link *link, struct weft_path *path);
bool weft__failover_connect_failed(struct weft__link *link);
/* True if the peer wants to resume a link on this path, even one that does not exist. */
bool weft__failover_accepted(struct weft__context *context, struct weft_path *path, const struct weft__hello *hello);
/* The peer opens a new link: ends those that wait for it in vain. */
void weft__failover_drop_stale(struct weft__context *context, const struct weft_path *path,
			       const struct weft__hello *hello);

/* ---- frames, and the end of a turn ---- */

void weft__failover_receive(struct weft__link *link, const struct weft_rx_frame *frame);

enum weft__failover_flush { WEFT__FAILOVER_NO_ROOM, WEFT__FAILOVER_WAITS, WEFT__FAILOVER_DONE };
/* Sends what is due. Nothing else may be sent until it returns WEFT__FAILOVER_DONE. */
enum weft__failover_flush weft__failover_flush(struct weft__link *link);

#endif
