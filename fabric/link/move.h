/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Links that outlive their path. When it breaks while the peer lives, whoever made the link looks for another way to the
 * same incarnation; both say what they have of each other's lanes (WEFT__RESUME), and each sends again what the other
 * lacks. Messages arrive once and in order, as if nothing had been; requests that the peer had already end with
 * -WEFT_EPEERRESET, as their answers may be lost.
 *
 *   who connected                       the other
 *   hello: WEFT__RESUMES          ->
 *   RESUME what I have of yours   ->
 *                                 <-    RESUME what I have of your lanes
 *                                 <-    RESUME_DONE
 *   RESUME_DONE                   ->    and from then on each sends, first what the other lacks
 *
 * Nothing is sent before the peer is known to have heard the whole list, as frames of different lanes may overtake each
 * other. The end of a path is that of the link only if the peer has said so before (WEFT__LEAVE).
 *
 * The next way is tried beforehand, see scout.h, and later the link goes back to the best that it has had, see back.c.
 * Only links whose maker knows more than one way do all this; they keep what is not confirmed, see keep.c. The others have
 * no mover, and nothing of it costs them anything.
 */
#ifndef MOVE_H
#define MOVE_H

#include "link/link.h"

/* Whether who connects to this peer by that way knows another, should it break. Thread: any. */
bool weft__move_knows_ways(const struct weft_node *node, const char *peer_node, unsigned int way);
/* The link is up, and its path may be exchanged; connects: it is ours to find another. -WEFT_ENOMEM. */
int weft__move_begin(struct weft__link *link, bool connects);
/* The link ends, or rests: nothing of it is kept any more. */
void weft__move_end(struct weft__link *link);
/* The link ends while its path stands: the peer is not to look for another. */
void weft__move_say_leave(struct weft__link *link);
/* Whether something that was accepted waits for another path. */
bool weft__move_owes(const struct weft__link *link);

/* ---- events of the driver; false: it is none of a link that goes on ---- */

/* The path is down: true if the link goes on without it, or rests. */
bool weft__move_path_down(struct weft__link *link, const struct weft_path *path, enum weft_down_reason reason);
/* A path is down that was held for a link, and not taken yet. */
void weft__move_held_path_down(struct weft__link *link, const struct weft__link *holder);
/* The link's own connect has brought another path. */
bool weft__move_connected(struct weft__link *link, struct weft_path *path);
bool weft__move_connect_failed(struct weft__link *link);
/* The peer goes on by this path with a link that it thinks it has: true, also if there is none. */
bool weft__move_accepted(struct weft__station *station, struct weft_path *path, const struct weft__hello *hello);
/* The peer begins anew: what this says of a link that waits for it. */
void weft__move_outdated(struct weft__station *station, const struct weft_path *path, const struct weft__hello *hello);

/* ---- frames, and the end of a turn ---- */

/* What the peer says about all this. */
void weft__move_receive(struct weft__link *link, const struct weft_rx_frame *frame);
enum weft__move_flush { WEFT__MOVE_NO_ROOM, WEFT__MOVE_WAITS, WEFT__MOVE_GOES_ON };
/* Sends what is due; nothing else may be sent before it says that it goes on. */
enum weft__move_flush weft__move_flush(struct weft__link *link);
/* Whether the link is between two paths, or has yet to send again what the peer lacks. */
bool weft__move_under_way(const struct weft__link *link);

/* ---- keep.c: what is not confirmed ---- */

/* A lane on such a link keeps what is not confirmed. -WEFT_ENOMEM. */
int weft__keep_lane_open(struct weft__tx_lane *lane);
/* The lane is closed: what is not confirmed is kept, and its number used, until the peer says that it has closed it, too. */
void weft__keep_lane_close(struct weft__tx_lane *lane);
bool weft__keep_uses_number(const struct weft__link *link, uint16_t id);
/* The peer has closed one of its lanes, which it is to be told. */
void weft__keep_peer_closed(struct weft__link *link, uint16_t id);
/* Whether there is room to keep this frame. If not, the peer is asked what it has. */
bool weft__keep_room(struct weft__tx_lane *lane, const struct weft_tx_frame *frame);
/* Keeps a frame that the driver has taken; there is room. */
void weft__keep(struct weft__tx_lane *lane, const struct weft_tx_frame *frame);
/* The peer has all messages of the lane before this one. */
void weft__keep_confirmed(struct weft__tx_lane *lane, uint32_t sequence);
/* How much has been sent that the peer has not said to have. */
uint64_t weft__keep_bytes(const struct weft__link *link);
/* Asks, answers and tells what is due; false when there was no room. */
bool weft__keep_flush(struct weft__link *link);

#endif
