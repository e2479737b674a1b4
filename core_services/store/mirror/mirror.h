/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tree that feeds mirrors (docs/internals/raft.md), as a pure state machine: no clock, socket or thread. Every member has one. On a
 * Raft member it is a root, which serves children from Raft's log. After weft__mirror_start it has a parent instead.
 *
 * Messages to one peer on one lane arrive in order; weft__mirror_peer_down reports that some may be lost.
 */
#ifndef WEFT_MIRROR_MIRROR_H
#define WEFT_MIRROR_MIRROR_H

#include "raft/log.h"

#define MIRROR_MS UINT64_C(1000000)
#define MIRROR_HEARTBEAT_NS (250 * MIRROR_MS)
#define MIRROR_LEASE_NS (1500 * MIRROR_MS)  /* a mirror stays current this long after its root was last known to be */
#define MIRROR_SILENT_NS (2500 * MIRROR_MS) /* without a message for this long, a peer counts as gone */
#define MIRROR_FANOUT_MAX 8
#define MIRROR_DEPTH_MAX 16
#define MIRROR_ZONE_MAX 32
#define MIRRORS_MAX 16384
#define MIRROR_CONTROL_MAX_BYTES (1u << 20)
#define MIRROR_HEADER_MAX_BYTES 1024
#define MIRROR_DATA_MAX_BYTES (RAFT_ENTRY_MAX_BYTES + MIRROR_HEADER_MAX_BYTES)

struct mirror;

enum mirror_lane { MIRROR_CONTROL, MIRROR_DATA };

/* All data is borrowed. Of this header's functions, a callback may call only the const ones and weft__mirror_propose. */
struct mirror_calls {
	/* address may be "". */
	void (*send)(void *user, const char *name, const char *address, enum mirror_lane lane, const void *data,
		     size_t len_bytes);
	/* Committed entries, each once and in order. */
	void (*apply)(void *user, const struct raft_entries *entries);
	/* Reads up to that number may be answered from what has been applied. */
	void (*readable)(void *user, uint64_t number);
	/* Passes a descendant's command towards the leader. It may be lost. */
	void (*propose)(void *user, const void *command, size_t len_bytes);
	/* Starts a read barrier for descendants. After 0, weft__mirror_barrier_done must follow. */
	int (*barrier)(void *user);
	/* As weft__state_save_*, of all that has been applied. After an error save_begin is tried again. */
	int (*save_begin)(void *user);
	size_t (*save_next)(void *user, void *out, size_t size_bytes);
	void (*save_end)(void *user);
	/* A piece of a snapshot; offset_bytes 0 starts one. */
	int (*load)(void *user, uint64_t offset_bytes, const void *data, size_t len_bytes);
	/* Makes the loaded snapshot the state as of that entry. Index 0 discards it. */
	int (*load_end)(void *user, uint64_t index);
	/* On the leader: a mirror has the name of another that is still heard. */
	void (*duplicate)(void *user, const struct raft_member *member);
	/* On the leader, once: the table of mirrors has no room for this one. */
	void (*table_full)(void *user, const char *name);
	/* Keeps the link to a root open, or keeps connecting, for a few seconds. False: messages are still queued for it. */
	bool (*keep_link)(void *user, const char *name, const char *address);
};

struct mirror_opts {
	const struct raft_member *self; /* kept */
	const char *zone;               /* kept; may be "" */
	uint64_t group;
	uint64_t seed; /* different at each start */
	uint64_t
		margin_ns; /* added to MIRROR_SILENT_NS before a mirror is absent: a cut-off root takes so much longer to notice */
	unsigned int fanout;
	size_t entry_max_bytes; /* of a payload; the buffers follow from it */
	size_t batch_bytes;     /* of entries or snapshot in a message, unless it has only one entry */
	size_t window_bytes;    /* sent to a child and not acknowledged */
	size_t ring_bytes;      /* of applied entries that a mirror keeps; 16 times as much while a child needs them */
	const struct mirror_calls *calls;
	void *user;
};

/* What a root knows from Raft. The pointers must stay valid until the next poll. */
struct mirror_root {
	const struct raft_log *log;
	const struct raft_membership *membership;
	uint64_t applied_index, term;
	uint64_t leader; /* 0 unless this member is current and hears a leader */
};

struct mirror_status {
	bool is_mirror, is_current, is_loading;
	uint64_t lease_end_ns; /* of the latest lease, whether or not its entries have been applied */
	uint64_t leader, term;
	uint64_t applied_index, commit_index;
	uint64_t route_changes; /* when this grows, proposals may have been lost */
	const char *parent;     /* "": none */
	unsigned int depth, child_count;
	bool has_contact; /* it has a parent, or a root answers */
};

enum mirror_state { MIRROR_CURRENT, MIRROR_LAGGING, MIRROR_RESTORING };

/* What the leader knows of a mirror. */
struct mirror_record {
	struct raft_member member;
	char parent[RAFT_NAME_MAX + 1];
	enum mirror_state state;
	uint64_t applied_index, first_heard_ns, heard_ns;
	/* Its previous address may still report, since a copied directory has the same id. */
	struct mirror_contest {
		uint64_t addresses; /* a hash of both */
		uint64_t since_ns, until_ns;
	} contested;
	bool is_duplicate;
};

/* Sets the sizes; the rest is left 0. */
void weft__mirror_opts_init(struct mirror_opts *opts);
/* Gives. -WEFT_ENOMEM. */
int weft__mirror_open(const struct mirror_opts *opts, struct mirror **out);
/* Ends a snapshot that is being saved or loaded; sends nothing. */
void weft__mirror_close(struct mirror **mirror);

/* Becomes a mirror whose state has the entries up to applied_index. If it is one already, only takes the membership. Copies. */
void weft__mirror_start(struct mirror *mirror, const struct raft_membership *membership, uint64_t applied_index,
			uint64_t now_ns);
/* A Raft member has taken so long to answer. The search for a parent slows down accordingly. */
void weft__mirror_note_rtt(struct mirror *mirror, uint64_t rtt_ns);
/* That member has just said that it has a leader. A search that has found nobody so far tries it next. */
void weft__mirror_note_serving(struct mirror *mirror, const char *name);
/* The id of the child with that name, or 0. */
uint64_t weft__mirror_child_id(const struct mirror *mirror, const char *name);
/* While that is set, a mirror reports itself as lagging at best. */
void weft__mirror_set_unready(struct mirror *mirror, bool is_unready);
/* As leader it gives mirrors at most this margin, since its successor may allow for no more. */
void weft__mirror_limit_margin(struct mirror *mirror, uint64_t margin_ns);
/* As weft__raft_drop_entries, for those that a mirror keeps for its children. */
void weft__mirror_drop_entries(struct mirror *mirror, uint64_t index);
/* Becomes a root again. */
void weft__mirror_stop(struct mirror *mirror);

/* name: the sender's. -WEFT_EPROTO: the message is malformed or of another group, and was dropped. */
int weft__mirror_receive(struct mirror *mirror, const char *name, const void *data, size_t len_bytes, uint64_t now_ns);
void weft__mirror_peer_down(struct mirror *mirror, const char *name);
/* Sends what is due. Call it after any input, and by the time that it returns. root: NULL on a mirror. */
uint64_t weft__mirror_poll(struct mirror *mirror, const struct mirror_root *root, uint64_t now_ns);

/* On a mirror. Copies. The command may be lost. -WEFT_EUNREACHABLE (no parent), -WEFT_EAGAIN, -WEFT_ENOMEM. */
int weft__mirror_propose(struct mirror *mirror, const void *command, size_t len_bytes);
/* On a mirror. `readable` follows, however many parents it takes. */
void weft__mirror_read(struct mirror *mirror, uint64_t number);
void weft__mirror_barrier_done(struct mirror *mirror, bool succeeded);
/* Ends a snapshot that is being saved. Call it before the state is replaced by other means than load_end. */
void weft__mirror_cancel_save(struct mirror *mirror);

void weft__mirror_status(const struct mirror *mirror, uint64_t now_ns, struct mirror_status *out);
/* On a mirror: Raft's members, as last heard. */
const struct raft_membership *weft__mirror_membership(const struct mirror *mirror);

/* On the leader: the mirrors, sorted by name; NULL beyond the last. Borrowed until the next call that is not const. */
const struct mirror_record *weft__mirror_record(const struct mirror *mirror, unsigned int nth);
unsigned int weft__mirror_count(const struct mirror *mirror);
/* For how long this member has collected the records; 0: it does not lead. */
uint64_t weft__mirror_table_age_ns(const struct mirror *mirror, uint64_t now_ns);
/* Whether this member has led long enough to have heard of every live mirror. */
bool weft__mirror_knows_all(const struct mirror *mirror, uint64_t now_ns);
/* On the leader: whether that mirror is heard, or one of its name that is still restoring, or it is too early to tell. */
bool weft__mirror_is_present(const struct mirror *mirror, uint64_t id, const char *name, uint64_t now_ns);

static inline bool mirror_record_is_silent(const struct mirror_record *record, uint64_t now_ns)
{
	return now_ns >= record->heard_ns + MIRROR_SILENT_NS;
}

#endif
