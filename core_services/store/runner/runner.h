/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner: the one thread that feeds a member's state machines and carries out what they say. Messages, requests and the
 * disk only step them; their actions are taken once a turn (pump.c), so all that came in that turn shares messages and a write.
 * What can wait some milliseconds is looked at by a timer (review.c).
 */
#ifndef WEFT_RUNNER_RUNNER_H
#define WEFT_RUNNER_RUNNER_H

#include "cluster/founding.h"
#include "cluster/roles.h"
#include "mirror/mirror.h"
#include "runner/front.h"
#include "runner/gather.h"
#include "runner/pending.h"
#include "runner/seeds.h"
#include "storage/storage.h"
#include "view/key.h"
#include "wire/peer.pb-c.h"
#include "wire/scratch.h"

#include <weft/log.h>
#include <weft_internal/metrics.h>

#define RUNNER_VERSION 1
#define RUNNER_VERSION_LEAST 1
#define RUNNER_MS UINT64_C(1000000)
#define RUNNER_APPLIES_NS (2000 * RUNNER_MS) /* one wants to be let in for so long after its last greeting */
/* Versions before 0.4.0 know a refusal only by its text, so these two must not change. */
#define RUNNER_REMOVED "was removed from the cluster: `weft raft add` lets it in again"
#define RUNNER_CLONE "has a copy of the data directory of a running member: empty it, and choose another name"

struct clone_check {
	/* The member is offline in all states but the first. */
	enum clone_state {
		CLONE_NONE,
		CLONE_CHECKING,
		CLONE_SUSPENDED, /* a voter, while its certificate is revoked */
		CLONE_REVOKED,   /* the same for good */
		CLONE_REFUSED,   /* for good, and it leaves the overlay too */
	} state;
	struct weft_sender *probe; /* while it checks: to its own name at its previous address */
	uint64_t deadline_ns;
	uint64_t revoked_hash; /* of the credentials with which it was suspended; 0: they have changed */
};

struct joining {
	struct seeds seeds;
	struct founding founding;
	uint64_t began_ns;
	uint64_t settled_ns; /* when it last needed no seeds, or began */
	uint64_t hold_ns;    /* no cluster is begun before: one has been heard of */
	uint64_t greet_ns;   /* when all are greeted next */
	uint64_t pause_mean_ns;
	uint64_t resume_ns; /* until then it leaves overloaded seeds alone */
	uint64_t absence_mean_ns;
	unsigned int backoffs;
	/* What a lone founder knows about the cluster that it has founded: see fork.c. */
	enum { FOUNDED_EARLIER, FOUNDED_SEEDS_SILENT, FOUNDED_SEEDS_HEARD } founded;
	bool was_admitted;
	bool is_removed;       /* a leader has said so, and it has not served since */
	bool is_duplicate;     /* it has been told so, and tells each later leader */
	uint64_t duplicate_id; /* of the last member that greeted under this one's name */
	char hindrance[256];
	uint64_t hindered_ns;
};

struct snapshots {
	enum { SNAPSHOT_NONE, SNAPSHOT_SAVING, SNAPSHOT_SAVED, SNAPSHOT_RECEIVING } stage;
	struct raft_snapshot about;
	struct state *incoming;
	uint64_t done_bytes, told_bytes;
	bool wanted;
	int error;          /* of the last one */
	uint64_t replay_ns; /* that the entries after the last one have taken to apply */
	uint64_t spared_ns; /* of that, by the one under way */
	uint64_t saved_ns, retry_ns;
};

struct mirroring {
	struct mirror *protocol; /* open whenever raft is */
	bool is_mirror;
	enum { BARRIER_NONE, BARRIER_SUCCEEDED, BARRIER_FAILED } barrier; /* an outcome for the next poll */
	struct state *incoming;
	uint64_t since_ns, deadline_ns, route_changes;
	/* Without a lease it asks its seeds until end_ns, and then pauses. */
	struct seed_window {
		uint64_t end_ns, pause_ns, mean_ns;
	} seeds;
};

struct member_lease {
	uint64_t ticket, sent_ns; /* of the latest renewal; ticket 0: it is acknowledged */
	uint64_t end_ns;
	uint64_t saved_election_ns; /* what the data directory says */
	uint64_t served_ns;         /* when the member last could serve */
	uint64_t flush_ns;          /* the same, if the write that follows a gap succeeds; 0: none is under way */
};

struct revision_gap {
	bool is_open, is_compacting;
	uint64_t closed_index; /* of the entry that compacted it, until the log up to there is dropped */
	uint64_t admit_ns;     /* older members wait until then */
};

struct member_problems {
	uint64_t due_ns;
	uint64_t current_ns;       /* when it last served */
	uint64_t voters_ns, term;  /* when, in that term, their number was last right */
	char after[KEY_MAX_BYTES]; /* the scan of the registry has come this far */
	size_t after_bytes;
	unsigned int parts, last_parts; /* of this scan and of the one before */
};

struct replica {
	struct weft_member_opts opts;
	struct weft_node_opts node_opts;
	struct raft_opts raft_opts; /* group 0, and no raft: it has not joined */
	struct raft_member self;    /* as it wants to stand in the membership */

	struct weft_node *node;
	struct weft_worker *worker;
	struct storage *storage;
	struct raft *raft;
	struct state *state;
	struct front *front;
	struct peers peers;
	struct pending pending;
	struct gather gather;
	struct joining joining;
	struct clone_check clone;
	struct snapshots snapshots;
	struct mirroring mirroring;
	struct member_lease lease;
	struct revision_gap gap;
	struct weft_list chunks; /* that are being read */
	size_t chunks_bytes;
	struct scratch scratch;

	struct member_problems problems;
	struct weft_sampler sampler;
	struct weft_metric *metrics[sizeof(struct weft__raft_metrics) / sizeof(uint64_t)];

	struct weft_poller poller;
	struct weft_fd_watch disk;
	struct weft_timer alarm, review;
	size_t received_bytes; /* since the last actions */
	uint64_t turn_end_ns;  /* 0: there are no turns yet */
	uint64_t pulse_ns;     /* when the command that is being applied owes the others a sign of life */
	bool stirred;          /* there may be actions */

	struct raft_status status; /* as of the last actions */
	uint64_t state_index;      /* the last entry in the state; ahead of Raft on a former mirror */
	uint64_t applied_term, written, read_asked;
	uint64_t wall_offset_ns, proposed_ns;
	uint64_t progress_ns;           /* when the oldest of its proposals was last applied */
	bool proposal_is_lost;          /* a later one was applied before the oldest */
	uint64_t goal_index, behind_ns; /* what it is to catch up with, and since when it has not; 0: it has */
	uint64_t status_ns;
	uint64_t doubt_ticket; /* of the read that it waits for, having stood still; or 0 */
	uint64_t drain_end_ns;
	uint64_t refused;
	uint8_t trouble; /* weft_raft_health, or RAFT_STARTING */
	bool current, drained, failed;
	bool has_refused_newer;
	bool quota_is_full; /* as last logged */
	struct {
		uint64_t base_bytes;  /* where it begins */
		uint64_t quota_bytes; /* for which that was chosen */
	} reserve;
	const char *starting; /* see weft_member_set_starting */
};

struct weft_member {
	struct replica replica;
};

/* invariants.c */
/* After weft__review_status. */
void weft__replica_assert_invariants(const struct replica *replica);
/* Before the leader proposes it. */
void weft__replica_assert_change(const struct replica *replica, const struct roles_change *change);

/* metrics.c */
bool weft__replica_sample(void *user);

/* problems.c */
void weft__replica_check_problems(struct replica *replica);

/* opts.c */
int weft__policy_check(const struct weft_member_policy *policy);
/* Fills in opts, node_opts, raft_opts and, but for id and address, self. */
int weft__replica_take_opts(struct replica *replica, const struct weft_member_opts *opts);

/* restore.c */
/* Opens storage, state and, if the member belongs to a group, raft, which is yet to be started. */
int weft__replica_restore(struct replica *replica);
/* Belongs to that group from now on. founders: as weft__raft_start. */
void weft__replica_enter(struct replica *replica, uint64_t group, const struct raft_membership *founders);

/* pump.c */
int weft__pump_start(struct replica *replica);
void weft__pump_stop(struct replica *replica);
int weft__replica_step(struct replica *replica, const struct raft_event *event);
/* Of RAFT_APPLY: one at least, and puts back what is left at the end of the turn. Errors of weft__state_apply. */
int weft__replica_apply(struct replica *replica, const struct raft_entries *entries, uint64_t now_ns);
/* Skips an entry that the state already has. Errors of weft__state_apply. */
int weft__replica_apply_entry(struct replica *replica, uint64_t index, const struct raft_entry *entry, uint64_t now_ns);
/* It cannot go on: says why, and does nothing more. */
void weft__replica_fail(struct replica *replica, const char *doing, int error);

/* post.c: between raft and peers */
void weft__post_receive(void *user, enum peer_lane lane, const char *name, const void *data, size_t len_bytes);
void weft__post_change(void *user, struct peer *peer, enum peer_lane lane, bool up);
/* NULL: raft's messages cannot go there now. */
struct peer *weft__post_reach(struct replica *replica, uint64_t id, enum peer_lane lane);
void weft__post_send(struct replica *replica, const struct raft_action *action);
/* Of weft__raft_next_pulse: at once, or not at all. */
void weft__post_pulse(struct replica *replica, const struct raft_action *action);
/* Fills in who speaks. Without a peer it is the reply to what is being received. */
void weft__post_talk(struct replica *replica, struct peer *peer, Pb__PeerMessage *message);
struct peer *weft__post_member(struct replica *replica, const struct raft_member *member);
/* Of a member or peer, or "". */
const char *weft__post_name(const struct replica *replica, uint64_t id);

/* requests.c */
/* For raft_opts.check, with the replica. */
int weft__requests_check(const void *command, size_t len_bytes, void *user);
/* Ends the proposal that the leader has denied, or passes the message on. */
void weft__requests_denied(struct replica *replica, Pb__PeerMessage *message);
/* Steps raft with what has been asked. */
void weft__requests_feed(struct replica *replica);
void weft__requests_readable(struct replica *replica, uint64_t ticket);
/* That proposal of this member has been applied, and is about to end. */
void weft__requests_applied(struct replica *replica, const struct pending_request *errand, uint64_t now_ns);
/* What has been proposed may be lost. */
void weft__requests_repeat(struct replica *replica);
void weft__requests_review(struct replica *replica, uint64_t now_ns);

/* reserve.c */
/* For raft_opts.amend, with the replica. */
void *weft__reserve_amend(const void *command, size_t *len_bytes, void *user);

/* revision_gap.c */
/* Whether a member with these flags must wait before it joins. If so, this prepares for it. */
bool weft__gap_delays(struct replica *replica, const char *name, uint16_t flags);
/* Before each entry is applied. */
void weft__gap_track(struct replica *replica);
void weft__gap_review(struct replica *replica, uint64_t now_ns);

/* lease.c */
uint64_t weft__member_lease_ns(const struct replica *replica, uint64_t election_ns);
/* Sends a renewal if one is due. */
void weft__member_lease_renew(struct replica *replica, uint64_t now_ns);
/* Reads up to that ticket have completed. */
void weft__member_lease_acked(struct replica *replica, uint64_t ticket);
/* Whether a member that is otherwise current may serve. */
bool weft__member_lease_holds(struct replica *replica, uint64_t now_ns);

/* lease_file.c */
/* Before Raft is opened: sets its past_election_ns. */
void weft__lease_file_load(struct replica *replica);
/* Waits for the disk if the timeout differs from the saved one. */
void weft__lease_file_update(struct replica *replica, uint64_t election_ns);

/* snapshots.c */
void weft__snapshots_act(struct replica *replica, const struct raft_action *action);
/* Goes on with the one under way; returns whether it did anything. */
bool weft__snapshots_poll(struct replica *replica);
/* Whether the next review starts one, unless the state is being saved for a mirror or a backup. */
bool weft__snapshots_are_due(const struct replica *replica);
void weft__snapshots_review(struct replica *replica, uint64_t now_ns);
void weft__snapshots_unreadable(struct replica *replica, const char *why);
void weft__snapshots_abandon(struct replica *replica);
/* Takes *incoming, a snapshot of that entry, as the state, unless the state is already beyond it. */
void weft__replica_replace_state(struct replica *replica, struct state **incoming, uint64_t index);

/* mirroring.c */
int weft__mirroring_open(struct replica *replica);
/* Raft's members, also on a mirror. NULL until it has joined. */
const struct raft_membership *weft__replica_membership(const struct replica *replica);
/* Another member has told this one to be a mirror. membership is encoded and unchecked. */
void weft__mirroring_start(struct replica *replica, const char *from, const void *membership, size_t len_bytes);
void weft__mirroring_poll(struct replica *replica);
/* On a mirror, after replica->status was read from Raft: corrects it, or stops being a mirror. Returns whether it is current. */
bool weft__mirroring_review(struct replica *replica);
/* On a mirror: whether it can do without its seeds. */
bool weft__mirroring_is_settled(const struct replica *replica);
/* Whether a mirror must leave the seeds alone for now. In an outage all want them, so they back off. */
bool weft__mirroring_defers_seeds(struct replica *replica);
void weft__mirroring_status(const struct replica *replica, struct mirror_status *out);
/* On the leader: the live mirror of that name, or NULL. */
const struct mirror_record *weft__mirroring_find(const struct replica *replica, const char *name);

/* roster.c */
typedef void roster_visit_fn(const char *name, const char *address, void *user);
/* The address that the roster gives a mirror's name to, or NULL. */
const char *weft__roster_address(struct replica *replica, const char *name, char out[RAFT_ADDRESS_MAX + 1]);
/* Whether `weft leave` has removed that host lately. */
bool weft__roster_has_left(const struct replica *replica, const char *name);
/* On the leader: the hosts that are in the roster, but neither in Raft nor in its table of mirrors. An address may be "". */
void weft__roster_visit_unheard(struct replica *replica, roster_visit_fn *visit, void *user);
/* Assigns the role that the host had when it was last in Raft's list, which a recovery empties. */
void weft__roster_restore_role(struct replica *replica, struct raft_member *newcomer);

/* chunks.c */
/* Of RAFT_SEND_CHUNK. */
void weft__chunks_fetch(struct replica *replica, const struct raft_action *action);
/* Those that have been read. */
void weft__chunks_send(struct replica *replica);
/* After the storage is closed. */
void weft__chunks_free(struct replica *replica);

/* review.c */
void weft__review(struct weft_timer *timer, void *user);
void weft__review_soon(struct replica *replica);
/* After actions: takes the status, and tells who must know. */
void weft__review_status(struct replica *replica, uint64_t now_ns);
enum weft_member_phase weft__replica_phase(const struct replica *replica);

/* greeting.c */
void weft__greet(struct replica *replica, struct peer *peer);
void weft__greeting_receive(struct replica *replica, const char *name, const Pb__PeerMessage *message);
enum refusal weft__greeting_refusal(const Pb__Greeting *greeting);
/* NULL if the message is of our cluster and version; else what is wrong with its sender. */
const char *weft__greeting_misfit(const struct replica *replica, const Pb__PeerMessage *message);

/* namesakes.c */
/* NULL if who greets has a right to the peer's name; else what is now known of it. */
const struct namesake *weft__namesakes_hear(struct replica *replica, struct peer *peer, const Pb__PeerMessage *message);
/* One that may be the member itself, back without its memory, and wants its place; or NULL. */
const struct namesake *weft__namesakes_heir(const struct peer *peer, uint64_t now_ns);

/* clones.c */
/* Once Raft is started. Keeps a member that has a new address offline until it has checked the previous one. */
void weft__clone_check_start(struct replica *replica);
/* The member neither votes nor serves, and gives that reason. Only CLONE_SUSPENDED ends before a restart. */
void weft__replica_go_offline(struct replica *replica, enum clone_state state, const char *reason);
void weft__replica_go_online(struct replica *replica);
/* Whether the member is offline. */
bool weft__clone_review(struct replica *replica, uint64_t now_ns);
/*
 * Whether the message that is being received counts as the peer's, which may be NULL. id is its sender's, or 0 if it does not say.
 * may_replace: a sender with another id has a right to the name.
 */
bool weft__clone_admits(struct replica *replica, struct peer *peer, uint64_t id, bool may_replace);
/* The same, and it sends and receives refusals. */
bool weft__clone_admits_greeting(struct replica *replica, const char *name, const Pb__Greeting *greeting);

/* superseded.c */
/* For a Raft message that was refused: tells its sender if this cluster was recovered from that one's. */
void weft__superseded_notify(struct replica *replica, const char *name, const void *data, size_t len_bytes);
/* Returns whether the notice is valid, and the member has gone offline. */
bool weft__superseded_receive(struct replica *replica, const char *name, const Pb__PeerMessage *notice);
/* Takes a voter offline if its certificate is revoked. Needs raft. */
void weft__superseded_check_certificate(struct replica *replica);
/* Returns whether the member stays offline, because of what it heard before its restart. */
bool weft__superseded_restore(struct replica *replica);

/* fork.c */
/* For a Raft message that was refused: notes that its sender may belong to an earlier cluster of this founder. */
void weft__fork_hear_raft(struct replica *replica, const char *name, const void *data, size_t len_bytes);
/* For a greeting that does not fit: fences a lone founder if it shows that the cluster existed already. */
void weft__fork_hear_greeting(struct replica *replica, struct peer *peer, const Pb__PeerMessage *message);
void weft__fork_note_founding(struct replica *replica, bool has_heard_seeds);
/* Greets those who may know of such a cluster. Returns whether it still needs the seeds. */
bool weft__fork_review(struct replica *replica, uint64_t now_ns);
/* Returns whether the member stays offline, because it was fenced before its restart. */
bool weft__fork_restore(struct replica *replica);

/* markers.c. The prefixes are in weft_internal/superseded.h. Without a data directory, no marker exists. */
bool weft__marker_exists(const struct replica *replica, const char *prefix, uint64_t id);
int weft__marker_create(const struct replica *replica, const char *prefix, uint64_t id);
/* For a marker that keeps the member offline. Warns if it cannot be created. */
void weft__marker_save(const struct replica *replica, const char *prefix, uint64_t id);
void weft__marker_remove(const struct replica *replica, const char *prefix, uint64_t id);

/* own_name.c */
/* Reports seeds that lead to another member with this one's name, here and to that member. With each round of greetings. */
void weft__own_name_check(struct replica *replica);
/* Such a member has greeted. */
void weft__own_name_heard(struct replica *replica, const Pb__Greeting *greeting);

/* joining.c */
/* Whether a new member leaves its seeds alone for now, because they are overloaded. */
bool weft__joining_backs_off(struct replica *replica);
/* Whether it serves, and its record is as it should be: then it greets nobody. */
bool weft__joining_is_over(const struct replica *replica);
/* Whether that peer is not to be greeted. */
bool weft__joining_ignores(const struct replica *replica, const struct peer *peer);
/* Something has happened: greets again at once. */
void weft__joining_hurry(struct replica *replica);
void weft__joining_hindered(struct replica *replica, const char *format, ...) WEFT_PRINTF(2, 3);
/* Whether it has begun its group. */
bool weft__joining_is_founder(const struct replica *replica);
/* One that has backed this member and is not in its group yet, or NULL. Backing ends, and a group does not: until all are bound to
 * it for good there must be no election, or one of them could help to begin a second cluster. */
const char *weft__joining_missing_founder(const struct replica *replica);
void weft__joining_review(struct replica *replica, uint64_t now_ns);

/* leading.c */
void weft__leading_roster(const struct replica *replica, struct cluster_roster *out);
void weft__leading_change(struct replica *replica, const struct roles_change *change);
void weft__leading_review(struct replica *replica, uint64_t now_ns);

/* admin.c */
/* Answers it, or, if it may, passes it on to the leader. */
void weft__admin_run(struct replica *replica, struct pending_request *errand, bool may_pass_on);
void weft__admin_receive(struct replica *replica, struct peer *peer, Pb__PeerMessage *message);

/* status.c: all in scratch memory */
void weft__status_of_members(struct replica *replica, Pb__AdminAnswer *answer);
void weft__status_of_mirrors(struct replica *replica, Pb__AdminAnswer *answer);
void weft__status_own(struct replica *replica, Pb__AdminAnswer *answer);

#endif
