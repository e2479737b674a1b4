/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other members as the runner reaches them: by name, over four lanes each, and two more between a mirror and its parent.
 * A peer is kept while it is heard or wanted.
 */
#ifndef WEFT_RUNNER_PEERS_H
#define WEFT_RUNNER_PEERS_H

#include "cluster/roles.h"
#include "raft/raft.h"

#include <weft/receive.h>

#define PEERS_STRANGERS_MAX 192 /* beyond so many peers only members are added */
#define PEER_NAMESAKES_MAX 4

enum peer_lane { PEER_RAFT, PEER_PULSE, PEER_SNAPSHOT, PEER_TALK, PEER_MIRROR, PEER_MIRROR_DATA, PEER_LANES };

/* One who greets under a member's name with another id. */
struct namesake {
	uint64_t id, first_ns, greeted_ns;
	uint16_t flags; /* cluster/roles.h */
	bool applies, is_duplicate;
};

/* The process that speaks under a peer's name (clones.c). Processes are told apart by their nodes' incarnations. */
struct peer_process {
	uint64_t incarnation;           /* 0: none is known, or its link has broken */
	uint64_t id, heard_ns;          /* id 0: it has not told it */
	uint64_t newcomer, newcomer_ns; /* another one with that id, and since when it waits; 0: none */
	uint64_t probed_ns;
	uint64_t refused; /* a clone, which stays out even while the original is down */
};

struct peer {
	struct weft_list link;
	uint64_t id; /* of the member that has this name; 0: not known */
	uint64_t expires_ns;
	uint64_t mirror_expires_ns; /* the same for the mirror protocol; the later one counts */
	bool has_mirror_lanes;
	struct peers *peers;
	struct outlet {
		struct peer *peer;
		struct weft_sender *sender;
		struct weft_list waiting; /* for room */
		size_t waiting_bytes;
		bool ready, dropped;
	} outlets[PEER_LANES];
	uint64_t located_ns; /* since when it has its address */
	char name[WEFT_NAME_MAX + 1];
	char address[RAFT_ADDRESS_MAX + 1];
	bool by_address;                   /* the outlets do not look for the name on this machine */
	struct weft_sender *address_probe; /* while no outlet is ready: is a member at the address? */
	uint64_t progress_ns;              /* when an outlet was last ready, or the last attempt began */

	/* What its last greeting said. */
	uint64_t greeted_ns;
	struct raft_member said;
	unsigned int mirror_threshold;
	bool is_founder, has_group, applies, was_admitted;
	const char *hindrance, *misfit; /* what has been logged against it */
	enum refusal refusal;           /* the code of the hindrance */
	unsigned int format;            /* from its greeting */
	uint64_t
		returning_voter; /* its new id, while this leader has given it the role voter only to reserve its vote */
	bool is_removed;         /* by this leader, and not admitted since */

	uint64_t asked_ns;                /* when the periodic greeting last went to it */
	uint64_t pause_ns, pause_mean_ns; /* until the next one, while it is a newcomer */
	uint64_t request_ns;              /* when the request that awaits its reply was sent; 0: none does */
	uint64_t heard_ns;                /* by raft, as a member */
	/* In another cluster, from which it has sent Raft's messages: see fork.c. */
	enum { FOREIGN_NONE, FOREIGN_MEMBER, FOREIGN_LEADER } foreign_role;
	bool has_other_group; /* its last greeting came from another cluster with the same name */
	struct namesake namesakes[PEER_NAMESAKES_MAX];
	struct peer_process process;
};

struct peers_calls {
	/* data is a private copy, aligned to 8. */
	void (*receive)(void *user, enum peer_lane lane, const char *name, const void *data, size_t len_bytes);
	/* up: it can be sent to, and what was sent before may be lost. Else its link has broken. */
	void (*change)(void *user, struct peer *peer, enum peer_lane lane, bool up);
	void *user;
};

struct peers {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channels[PEER_LANES];
	struct peers_calls calls;
	bool members_only; /* on this host, only root and own_uid can be members */
	uint32_t own_uid;
	uint64_t next_warning_ns;
	/* How busy the cluster is: the round trip of the latest request to any peer, and the lesser of the latest two. */
	uint64_t last_rtt_ns, rtt_ns;
	struct weft_list all;
	unsigned int count;
	struct weft_rx *rx;   /* the message that is being received, unless it is a reply */
	uint64_t incarnation; /* of its sender, also for a reply */
	bool is_offline;      /* nothing is received, no peer can be wanted, and the next prune drops them all */
	char *in, *out;       /* of RAFT_MESSAGE_MAX_BYTES; `out` is for who makes a message */
};

#define PEER_OF(at) WEFT_CONTAINER_OF(at, struct peer, link)

/* It is to be closed whatever this returns. */
int weft__peers_open(struct peers *peers, struct weft_node *node, const struct peers_calls *calls);
void weft__peers_close(struct peers *peers);

struct peer *weft__peers_named(const struct peers *peers, const char *name);
struct peer *weft__peers_by_id(const struct peers *peers, uint64_t id);
/* Finds or adds one, and keeps it for a while. NULL: it is our own name or none, or there is no room. */
struct peer *weft__peers_want(struct peers *peers, const char *name, bool is_member);
/* The same with the mirror lanes, and for a shorter while: many mirrors only ask to be redirected. */
struct peer *weft__peers_want_mirror(struct peers *peers, const char *name);
/* Drops those that nobody has wanted for long. */
void weft__peers_prune(struct peers *peers);
/* Call it periodically: connects by address to those whose names lead to no member. */
void weft__peers_check_links(struct peers *peers);
void weft__peers_note_rtt(struct peers *peers, uint64_t rtt_ns);
/* What a timeout adds for the round trip before it begins another handshake. Negligible while replies are prompt. */
uint64_t weft__peers_slack_ns(const struct peers *peers);

/* Where it says that it is. */
void weft__peer_locate(struct peer *peer, const char *address);
/* Where others say that it is: counts when the address that it has was tried in vain. */
void weft__peer_hearsay(struct peer *peer, const char *address);
/* Copies. Dropped while there is no link, or too much waits: then `change` says when to try again.
 * The mirror lanes also queue while they connect, and report a failure as a broken link. */
void weft__peer_send(struct peer *peer, enum peer_lane lane, const void *data, size_t len_bytes);
/* The same on PEER_TALK, so that it can be replied to, unless the last one is still under way. */
void weft__peer_ask(struct peer *peer, const void *data, size_t len_bytes);
/* Whether such a request is still in flight. */
bool weft__peer_owes_reply(const struct peer *peer);

/* While a message is received: these mean the very node that has sent it, whoever else has its name. */
void weft__peers_reply(struct peers *peers, const void *data, size_t len_bytes);
/* Whether what is sent to the peer must keep away from that node. */
void weft__peer_shun(struct peer *peer, bool shunned);

/* Whether that could be the name of a node, and has at most so many bytes. */
bool weft__runner_name_valid(const char *name, size_t max_bytes);

#endif
