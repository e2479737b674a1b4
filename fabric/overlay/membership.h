/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who is in the cluster, whether they are alive, and which of them are this member's neighbours.
 */
#ifndef WEFT_OVERLAY_MEMBERSHIP_H
#define WEFT_OVERLAY_MEMBERSHIP_H

#include "overlay/context.h"

struct weft__membership;
/* Names and addresses, stored once. Simulated members share one directory; it gives them no knowledge of each other. */
struct weft__directory;

int weft__member_directory_open(uint64_t seed, struct weft__directory **out);
void weft__member_directory_close(struct weft__directory **directory);

/* Up to this size, a flood or a link to every member costs too little to be worth avoiding or pacing. */
#define OVERLAY_SMALL_MEMBERS 32u

struct weft__membership_opts {
	const char *name, *addresses, *zone, *topology; /* copied */
	uint64_t probe_interval_ns;                     /* 0: the default */
	struct weft__directory *directory;              /* kept; NULL: its own */
	bool ignores_proximity; /* keeps its random neighbours, as a baseline for measurements */
	bool has_link_state;    /* the router floods lists of neighbours; each simulated member would hold them all */
	/* For the protocols above, each before the application hears of the change. Being neighbours is symmetric, apart from
	 * messages in flight. A member is gone when it is dead, has left or has restarted; neighbour_down comes first. */
	void (*neighbour_up)(void *user, uint64_t id);
	void (*neighbour_down)(void *user, uint64_t id);
	void (*member_gone)(void *user, uint64_t id);
	void *user;
};

/* -WEFT_EINVAL, -WEFT_ENOMEM. Keeps context. */
int weft__membership_open(struct weft__overlay_context *context, const struct weft__membership_opts *opts,
			  struct weft__membership **out);
void weft__membership_close(struct weft__membership **membership);

/* False: the frame is malformed. */
bool weft__membership_receive(struct weft__membership *membership, struct weft__overlay_frame *frame);
/* Any valid frame, of any protocol, shows that its sender lives. */
void weft__membership_heard(struct weft__membership *membership, const struct weft__overlay_frame *frame);
void weft__membership_tick(struct weft__membership *membership);
void weft__membership_link_down(struct weft__membership *membership, uint64_t id);
void weft__membership_writable(struct weft__membership *membership, uint64_t id);

/* Remembers a seed, and joins through it until it is known to be in the same overlay. Copies.
 * -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__membership_join(struct weft__membership *membership, const char *name, const char *addresses);
/* Announces that this member leaves. True once that has been acknowledged, or nobody is left to tell. */
bool weft__membership_leave(struct weft__membership *membership);
/* Spreads a topology to all members; the highest version wins. 0 is one more than the highest known, and is
 * refused if it would cut off a live member. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__membership_switch(struct weft__membership *membership, const char *topology, uint64_t version);
/* The topology in force, borrowed until the next input. It is settled when the neighbours are those that it asks for. */
const char *weft__membership_topology(const struct weft__membership *membership, uint64_t *version, bool *is_settled);

/* False: not in the table. The strings are borrowed until the next input. */
bool weft__membership_find(const struct weft__membership *membership, uint64_t id, struct weft_overlay_member *out);
/* The same for the links, which also need seeds and members that are being contacted: only name and addresses are set. */
bool weft__membership_locate(const struct weft__membership *membership, uint64_t id, struct weft_overlay_member *out);
void weft__membership_each(const struct weft__membership *membership, weft_overlay_member_fn *visit, void *user);
void weft__membership_each_neighbour(const struct weft__membership *membership, weft_overlay_member_fn *visit,
				     void *user);
/* Whether this member publishes its links, and routes over those of others. Only hyparview needs that. */
bool weft__membership_uses_link_state(const struct weft__membership *membership);
/* Whether that member has said in a heartbeat that it takes link state. */
bool weft__membership_has_link_state(const struct weft__membership *membership, uint64_t id);
/* Visits the neighbours that take link state. *sent_change is the visitor's, and returns to 0 when frames may have been lost. */
void weft__membership_each_link_state_peer(const struct weft__membership *membership,
					   void (*visit)(uint64_t id, uint64_t *sent_change, void *user), void *user);
/* The probe interval, as the size of the cluster and local health stretch it. */
uint64_t weft__membership_round_ns(const struct weft__membership *membership);
/* How long a member can be unreachable before this one learns of its death, even with poor local health. */
uint64_t weft__membership_detection_ns(const struct weft__membership *membership);
/* Whether local health is poor. Silence then says little about a peer, and trying other peers would only add to the load. */
bool weft__membership_is_overloaded(const struct weft__membership *membership);
/* The last stall that made a round at least half a second late, or zeros. It may have begun up to a round later. */
struct weft__membership_stall {
	uint64_t began_ns, ended_ns;
};

struct weft__membership_stall weft__membership_last_stall(const struct weft__membership *membership);
unsigned int weft__membership_count(const struct weft__membership *membership, enum weft_overlay_state state);
/* Whether the topology allows a link to this member. mesh and hyparview allow any; the others only those they name. */
bool weft__membership_may_link(const struct weft__membership *membership, uint64_t id);

#endif
