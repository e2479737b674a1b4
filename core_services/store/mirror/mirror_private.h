/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of the mirror protocol share. */
#ifndef WEFT_MIRROR_MIRROR_PRIVATE_H
#define WEFT_MIRROR_MIRROR_PRIVATE_H

#include "mirror/mirror.h"
#include "wire/mirror.pb-c.h"
#include "wire/scratch.h"

#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/random.h>

#define MIRROR_NEVER UINT64_MAX
/* Each data message takes this much of the window beyond its payload, which bounds how many the transport must queue. */
#define MIRROR_MESSAGE_COST_BYTES 4096
#define MIRROR_BATCHES 64      /* of reports in flight on one link; an older one is never acknowledged */
#define MIRROR_ATTEMPTS_MAX 10 /* seven voters, and a few other roots */
#define MIRROR_MESSAGE(name) mirror_message(PB__MIRROR_MESSAGE__TYPE__##name)

struct mirror_link {
	uint64_t attachment; /* 0: unused */
	uint64_t heard_ns;
	char name[RAFT_NAME_MAX + 1];
	char address[RAFT_ADDRESS_MAX + 1];
};

/* A state that has `index` is current until end_ns. */
struct mirror_lease {
	uint64_t index, end_ns;
};

/* Reports that this member sent up in one message. Each batch is acknowledged by itself, since any may be lost. */
struct mirror_batch {
	uint64_t report_ns; /* when this mirror's own report was added; 0: it has none */
	bool is_acked;
};

/* A child's batch that has yet to be acknowledged to it. */
struct mirror_relay {
	uint64_t number;  /* 0: unused */
	uint64_t carrier; /* this member's batch that it went into; 0: stored here, on the leader */
};

struct mirror_child {
	struct mirror_link link;
	uint64_t id;
	char zone[MIRROR_ZONE_MAX + 1];
	uint64_t echo_ns;    /* its clock in the message that arrived at link.heard_ns */
	uint64_t next_index; /* 0 until its first ACK */
	uint64_t sent_bytes, acked_bytes, progress_ns;
	uint64_t membership_hash; /* of the last one that it was sent */
	uint64_t read_id;
	enum { CHILD_READ_NONE, CHILD_READ_WAITING, CHILD_READ_IN_BARRIER, CHILD_READ_CONFIRMED } read;
	struct mirror_relay relays[MIRROR_BATCHES];
	uint32_t subtree_size;
	bool is_current, heartbeat_due;
	bool awaits_ack; /* of an urgent report, without which it may not serve */
};

/* Asks one root for a parent, again and again, and follows its redirections. */
struct mirror_attempt {
	uint64_t root;                /* its id; 0: unused */
	struct mirror_link candidate; /* whose answer is awaited */
	unsigned int redirects;
	uint64_t asked_ns, heard_ns;
	uint64_t rtt_ns;      /* of the root's last answer */
	uint64_t next_ns;     /* when the candidate is given up, or the root is asked again */
	uint64_t retry_ns;    /* the mean pause after a refusal */
	uint64_t patience_ns; /* by how much earlier timeouts extend the next */
	uint64_t end_ns;      /* unless it is still needed then */
};

struct mirror_search {
	struct mirror_attempt attempts[MIRROR_ATTEMPTS_MAX];
	uint64_t began_ns;
	uint64_t next_ns;                         /* no attempt is added before */
	unsigned int root_count;                  /* that were tried in the order of preference */
	uint64_t last_preference;                 /* of the last of those */
	uint64_t new_root_ns, new_root_mean_ns;   /* when the next is due, and the mean pause */
	uint64_t trial_ns;                        /* the mean time that a new parent gets to send a lease */
	uint64_t heard_ns, rtt_ns;                /* of the last answer */
	bool is_announced;                        /* is_searching in the heartbeats to the children */
	bool parent_searches;                     /* the same in the parent's last heartbeat */
	uint64_t parent_since_ns, parent_last_ns; /* the first and the last heartbeat in a row that said so */
};

struct mirror_reads {
	enum { READS_IDLE, READS_DUE, READS_ASKED, READS_CONFIRMED } phase;
	uint64_t wanted, number; /* the highest that the host has asked for, and that this round covers */
	uint64_t id, index;
};

struct mirror_presence {
	uint64_t withheld_ns; /* of opts.margin_ns */
	uint8_t *outgoing;    /* a packed PresenceList */
	size_t outgoing_bytes, max_bytes;
	uint64_t batch;    /* the number that `outgoing` will have */
	uint64_t flush_ns; /* when a mirror sends `outgoing` at the latest */
	struct mirror_batch batches[MIRROR_BATCHES];
	uint64_t acked_ns;  /* when this mirror made the latest report that the leader has acknowledged; 0: none */
	uint64_t margin_ns; /* that leader's */
	bool is_urgent;
	uint64_t next_ns; /* when a mirror adds its own record, or a root forwards or expires them */
	enum mirror_state reported;
	uint64_t leads_since_ns; /* 0: this member does not lead */
	struct mirror_record **records;
	unsigned int count;
	bool was_full;
};

struct mirror {
	struct mirror_opts opts;
	struct weft_random random;
	struct scratch scratch;
	uint8_t *out;
	uint64_t now_ns;
	bool is_mirror, is_unready;

	/* From Raft on a root, from the parent on a mirror. */
	const struct raft_log *log;
	const struct raft_membership *membership;
	uint64_t applied_index, leader, term;
	struct mirror_lease lease; /* its index has been applied */

	/* Towards the parent. */
	struct mirror_link parent;
	struct mirror_search search;
	struct mirror_lease latest, goal; /* the goal stays until it is applied, so that it is reached under load */
	uint64_t path[MIRROR_DEPTH_MAX + 1];
	unsigned int depth;
	uint64_t route_changes, route_changed_ns;
	uint64_t received_bytes, acked_bytes;
	uint64_t loaded_bytes; /* 0: no snapshot is being loaded */
	uint64_t loaded_ns;    /* when its last piece arrived */
	bool ack_due, was_current;
	struct raft_log ring, proposals;
	uint64_t forwarded_index;
	struct mirror_reads reads;

	/* Towards the children. */
	struct mirror_child children[MIRROR_FANOUT_MAX];
	uint64_t heartbeat_ns;
	struct mirror_child *saving_for;
	uint64_t saving_index, saved_bytes;
	bool in_barrier;

	struct mirror_presence presence;
	struct raft_membership members; /* of a mirror */
};

#define FOR_EACH_CHILD(child, mirror)                                                \
	for (struct mirror_child *child = (struct mirror_child *)(mirror)->children; \
	     child < (mirror)->children + MIRROR_FANOUT_MAX; child++)                \
		if (child->link.attachment)

static inline Pb__MirrorMessage mirror_message(Pb__MirrorMessage__Type type)
{
	Pb__MirrorMessage message = PB__MIRROR_MESSAGE__INIT;

	message.type = type;
	return message;
}

static inline ProtobufCBinaryData mirror_bytes(const void *data, size_t len_bytes)
{
	return (ProtobufCBinaryData){len_bytes, (uint8_t *)data};
}

static inline bool mirror_link_is(const struct mirror_link *link, const char *name, uint64_t attachment)
{
	return link->attachment && link->attachment == attachment && strcmp(link->name, name) == 0;
}

/* A mirror serves only while it has a lease and the leader is certain to count it as present. */
static inline uint64_t mirror_current_until(const struct mirror *mirror)
{
	const struct mirror_presence *presence = &mirror->presence;

	if (!mirror->is_mirror)
		return mirror->lease.end_ns;
	return presence->acked_ns
		       ? MIN(mirror->lease.end_ns, presence->acked_ns + MIRROR_SILENT_NS + presence->margin_ns)
		       : 0;
}

/* mirror.c */
/* Fills in the group and the attachment. */
void weft__mirror_send(struct mirror *mirror, const struct mirror_link *to, Pb__MirrorMessage *message);
/* Tells the other end, and frees the link. */
void weft__mirror_detach(struct mirror *mirror, struct mirror_link *link);
/* Printable ASCII of at most that length. */
bool weft__mirror_text_valid(const char *text, size_t max_bytes);
void weft__mirror_link_set(struct mirror_link *link, const char *name, const char *address, uint64_t attachment);

/* children.c */
void weft__mirror_on_attach(struct mirror *mirror, const char *name, const Pb__MirrorMessage *message);
int weft__mirror_from_child(struct mirror *mirror, struct mirror_child *child, const Pb__MirrorMessage *message);
void weft__mirror_drop_child(struct mirror *mirror, struct mirror_child *child);
uint64_t weft__mirror_poll_children(struct mirror *mirror);

/* feed.c */
/* Sends entries or a snapshot as far as the window allows. true: there is more to send now. */
bool weft__mirror_feed(struct mirror *mirror, struct mirror_child *child);
int weft__mirror_on_entries(struct mirror *mirror, const Pb__MirrorMessage *message);
int weft__mirror_on_snapshot(struct mirror *mirror, const Pb__MirrorMessage *message);
void weft__mirror_cancel_load(struct mirror *mirror);

/* parent.c */
int weft__mirror_from_parent(struct mirror *mirror, const Pb__MirrorMessage *message);
void weft__mirror_drop_parent(struct mirror *mirror);
uint64_t weft__mirror_poll_parent(struct mirror *mirror);

/* search.c */
/* The attempt that awaits this member's answer, or NULL. */
struct mirror_attempt *weft__mirror_attempt_at(struct mirror *mirror, const char *name);
int weft__mirror_from_candidate(struct mirror *mirror, struct mirror_attempt *attempt,
				const Pb__MirrorMessage *message);
void weft__mirror_candidate_failed(struct mirror *mirror, struct mirror_attempt *attempt);
bool weft__mirror_has_contact(const struct mirror *mirror);
void weft__mirror_note_parent_search(struct mirror *mirror, bool is_searching);
uint64_t weft__mirror_poll_search(struct mirror *mirror);

/* presence.c */
/* Reports from below: the leader stores them, and others queue them. */
int weft__mirror_on_child_reports(struct mirror *mirror, struct mirror_child *child, const Pb__MirrorMessage *ack);
int weft__mirror_on_root_reports(struct mirror *mirror, const char *name, const Pb__MirrorMessage *message);
/* Empties the queue, whether or not it has been sent. */
void weft__mirror_next_batch(struct mirror *mirror);
void weft__mirror_on_acked(struct mirror *mirror, const Pb__MirrorMessage *message);
/* Returns how many of the child's batches have reached the leader since the last call. */
size_t weft__mirror_collect_acked(struct mirror *mirror, struct mirror_child *child, uint64_t out[MIRROR_BATCHES]);
/* Queues this mirror's own record if that is due. */
void weft__mirror_report(struct mirror *mirror);
uint64_t weft__mirror_poll_presence(struct mirror *mirror);
void weft__mirror_forget_records(struct mirror *mirror);

#endif
