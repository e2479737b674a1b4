/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the mirror protocol (mirror/mirror.h) on a member. A mirror keeps an idle Raft instance, so that a leader can add it to
 * Raft's list at any time; it then keeps its state, and skips the entries that it already has.
 */
#include "runner/runner.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <weft/problem.h>
#include <weft_internal/backoff.h>

#define UNCONFIRMED_NS (2000 * RUNNER_MS) /* without a lease for so long, a mirror contacts its seeds again */
#define ATTACHED_NS (15000 * RUNNER_MS)   /* one that still has a parent waits once or twice that long too */
#define SEEDS_WINDOW_NS (4000 * RUNNER_MS)
#define SEEDS_PAUSE_FIRST_NS (8000 * RUNNER_MS)
#define SEEDS_PAUSE_MAX_NS (32000 * RUNNER_MS)
#define CONTACT_FACTOR 4u /* the seeds rarely know more than the members that it hears */

static void send_message(void *user, const char *name, const char *address, enum mirror_lane lane, const void *data,
			 size_t len_bytes)
{
	struct replica *replica = user;
	struct peer *peer = weft__peers_want_mirror(&replica->peers, name);

	if (!peer)
		return;
	weft__peer_hearsay(peer, address);
	weft__peer_send(peer, lane == MIRROR_DATA ? PEER_MIRROR_DATA : PEER_MIRROR, data, len_bytes);
}

static void apply(void *user, const struct raft_entries *entries)
{
	struct replica *replica = user;
	const struct raft_entry *entry = entries->data;
	int rc = 0;

	weft__state_set_pulse(replica->state, NULL, NULL);
	for (uint32_t i = 0; rc == 0 && i < entries->count; i++, entry = weft__raft_entry_next(entry))
		rc = weft__replica_apply_entry(replica, entries->first_index + i, entry,
					       weft_worker_now(replica->worker));
	if (rc < 0)
		weft__replica_fail(replica, "applying its log", rc);
	weft__front_applied(replica->front);
}

static void readable(void *user, uint64_t number)
{
	weft__requests_readable(user, number);
}

static void propose(void *user, const void *command, size_t len_bytes)
{
	struct replica *replica = user;

	if (replica->mirroring.is_mirror)
		(void)weft__mirror_propose(replica->mirroring.protocol, command, len_bytes);
	else if (!weft__replica_leads(replica) || weft__requests_check(command, len_bytes, replica) == 0)
		weft__replica_step(replica,
				   &(struct raft_event){RAFT_PROPOSE, .data = command, .len_bytes = len_bytes});
}

static void on_barrier(int status, const void *data, size_t len_bytes, void *user)
{
	struct replica *replica = user;

	(void)data;
	(void)len_bytes;
	replica->mirroring.barrier = status == 0 ? BARRIER_SUCCEEDED : BARRIER_FAILED;
	replica->stirred = true;
}

static int barrier(void *user)
{
	return weft__replica_barrier(user, on_barrier, user);
}

/* Raft's own snapshot goes first, or a queue of children would let the log grow. */
static int save_begin(void *user)
{
	struct replica *replica = user;

	if (!weft__state_is_saving(replica->state) && !weft__snapshots_are_due(replica) &&
	    (replica->mirroring.is_mirror || replica->state_index == replica->status.applied_index))
		return weft__state_save_begin(replica->state);
	return -WEFT_EBUSY;
}

static size_t save_next(void *user, void *out, size_t size_bytes)
{
	return weft__state_save_next(((struct replica *)user)->state, out, size_bytes);
}

static void save_end(void *user)
{
	struct replica *replica = user;

	weft__state_save_end(replica->state);
}

/* Another parent would not help with a newer format or too little memory. */
static int check_load(struct replica *replica, int rc)
{
	if (rc < 0 && rc != -WEFT_EPROTO)
		weft__replica_fail(replica, "loading a snapshot", rc);
	return rc;
}

static int load(void *user, uint64_t offset_bytes, const void *data, size_t len_bytes)
{
	struct replica *replica = user;
	struct state **incoming = &replica->mirroring.incoming;
	int rc = offset_bytes ? 0 : weft__state_open(&(struct state_opts){.shared = true}, incoming);

	return check_load(replica, rc < 0 ? rc : weft__state_load(*incoming, data, len_bytes));
}

static int load_end(void *user, uint64_t index)
{
	struct replica *replica = user;
	struct state **incoming = &replica->mirroring.incoming;
	int rc = index ? weft__state_load_end(*incoming, weft_worker_now(replica->worker)) : 0;

	if (index && rc == 0) {
		weft_log(WEFT_LOG_INFO, "member", "%s has loaded a snapshot of entry %" PRIu64 " from its parent",
			 replica->self.name, index);
		weft__snapshots_abandon(replica);
		weft__replica_replace_state(replica, incoming, index);
	}
	weft__state_close(incoming);
	return check_load(replica, rc);
}

static void duplicate(void *user, const struct raft_member *member)
{
	(void)user;
	weft_log(WEFT_LOG_WARN, "member", "two mirrors are named %s: rename the one at %s", member->name,
		 member->address[0] ? member->address : "an unknown address");
	weft_problem_raise(WEFT_PROBLEM_WARNING, "peer", member->name, WEFT_PROBLEM_RECENT_NS,
			   "has the name of another member: rename one of them");
}

static void table_full(void *user, const char *name)
{
	(void)user;
	weft_log(WEFT_LOG_WARN, "member",
		 "too many mirrors: the limit is %d, so the sessions of %s and later ones will end; stop some",
		 MIRRORS_MAX, name);
	weft_problem_raise(WEFT_PROBLEM_CRITICAL, "Raft", "mirrors", WEFT_PROBLEM_RECENT_NS,
			   "exceed the limit of %d: stop some", MIRRORS_MAX);
}

static bool keep_link(void *user, const char *name, const char *address)
{
	struct peer *peer = weft__peers_want_mirror(&((struct replica *)user)->peers, name);

	if (peer)
		weft__peer_hearsay(peer, address);
	return !peer || !peer->outlets[PEER_MIRROR].waiting_bytes;
}

int weft__mirroring_open(struct replica *replica)
{
	static const struct mirror_calls calls = {
		.send = send_message,
		.apply = apply,
		.readable = readable,
		.propose = propose,
		.barrier = barrier,
		.save_begin = save_begin,
		.save_next = save_next,
		.save_end = save_end,
		.load = load,
		.load_end = load_end,
		.duplicate = duplicate,
		.table_full = table_full,
		.keep_link = keep_link,
	};
	struct mirror_opts opts;

	weft__mirror_opts_init(&opts);
	opts.self = &replica->self;
	opts.zone = replica->opts.zone ?: "";
	opts.group = replica->raft_opts.group;
	opts.seed = replica->raft_opts.seed;
	opts.margin_ns = 2 * replica->raft_opts.election_ns;
	opts.calls = &calls;
	opts.user = replica;
	return weft__mirror_open(&opts, &replica->mirroring.protocol);
}

const struct raft_membership *weft__replica_membership(const struct replica *replica)
{
	if (replica->mirroring.is_mirror)
		return weft__mirror_membership(replica->mirroring.protocol);
	return replica->raft ? weft__raft_membership(replica->raft) : NULL;
}

static void set_mode(struct replica *replica, bool is_mirror)
{
	weft_log(WEFT_LOG_INFO, "member", "%s %s", replica->self.name,
		 is_mirror ? "becomes a mirror" : "stops being a mirror: it has been added to Raft");
	replica->mirroring.is_mirror = is_mirror;
	replica->behind_ns = 0;
	replica->read_asked = 0;
	weft__requests_repeat(replica);
}

void weft__mirroring_start(struct replica *replica, const char *from, const void *membership, size_t len_bytes)
{
	struct mirroring *mirroring = &replica->mirroring;
	struct raft_membership members;
	struct raft_status raft;

	weft__raft_status(replica->raft, &raft);
	if (raft.leader || raft.applied_index < raft.commit_index ||
	    weft__raft_membership_decode(membership, len_bytes, &members) < 0)
		return;
	if (!mirroring->is_mirror) {
		mirroring->since_ns = weft_worker_renew_now(replica->worker);
		set_mode(replica, true);
	}
	weft__mirror_start(mirroring->protocol, &members, replica->state_index, weft_worker_now(replica->worker));
	weft__mirror_note_rtt(mirroring->protocol, replica->peers.rtt_ns);
	weft__mirror_note_serving(mirroring->protocol, from);
}

void weft__mirroring_status(const struct replica *replica, struct mirror_status *out)
{
	weft__mirror_status(replica->mirroring.protocol, weft_worker_now(replica->worker), out);
}

bool weft__mirroring_is_settled(const struct replica *replica)
{
	struct mirror_status status;
	uint64_t wait_ns = UNCONFIRMED_NS;

	weft__mirroring_status(replica, &status);
	/* With a parent it has lost only the leader. The seeds may be electing the next one, and all mirrors would come at once. */
	if (status.parent[0] && status.lease_end_ns)
		wait_ns += ATTACHED_NS + replica->self.id % ATTACHED_NS;
	return weft_worker_now(replica->worker) < MAX(status.lease_end_ns, replica->mirroring.since_ns) + wait_ns;
}

bool weft__mirroring_defers_seeds(struct replica *replica)
{
	struct mirroring *mirroring = &replica->mirroring;
	uint64_t now_ns = weft_worker_now(replica->worker);
	struct mirror_status status;

	if (!mirroring->is_mirror)
		return false;
	weft__mirroring_status(replica, &status);
	if (now_ns >= mirroring->seeds.end_ns + mirroring->seeds.pause_ns * (status.has_contact ? CONTACT_FACTOR : 1)) {
		mirroring->seeds.end_ns = now_ns + SEEDS_WINDOW_NS;
		mirroring->seeds.pause_ns = weft__backoff_next(&mirroring->seeds.mean_ns, SEEDS_PAUSE_FIRST_NS,
							       SEEDS_PAUSE_MAX_NS, replica->self.id + now_ns);
	}
	return now_ns >= mirroring->seeds.end_ns;
}

bool weft__mirroring_review(struct replica *replica)
{
	struct mirroring *mirroring = &replica->mirroring;
	struct raft_status *raft = &replica->status;
	struct mirror_status status;

	if (raft->leader) { /* a leader sends Raft's messages only to those in its list */
		weft__mirror_stop(mirroring->protocol);
		set_mode(replica, false);
		return false;
	}
	weft__mirroring_status(replica, &status);
	if (status.is_current)
		mirroring->seeds = (struct seed_window){0};
	if (status.route_changes != mirroring->route_changes)
		weft__requests_repeat(replica);
	mirroring->route_changes = status.route_changes;
	raft->leader = status.leader;
	raft->term = MAX(raft->term, status.term);
	raft->last_index = raft->applied_index = status.applied_index;
	raft->commit_index = raft->leader_commit_index = status.commit_index;
	return status.is_current;
}

void weft__mirroring_poll(struct replica *replica)
{
	struct mirroring *mirroring = &replica->mirroring;
	const struct raft_status *status = &replica->status;
	bool is_usable = weft__replica_is_current(replica) && replica->state_index == status->applied_index;
	struct mirror_root root = {weft__raft_entries(replica->raft), weft__raft_membership(replica->raft),
				   status->applied_index, status->term, is_usable ? status->leader : 0};

	if (mirroring->barrier != BARRIER_NONE)
		weft__mirror_barrier_done(mirroring->protocol, mirroring->barrier == BARRIER_SUCCEEDED);
	mirroring->barrier = BARRIER_NONE;
	weft__mirror_limit_margin(mirroring->protocol, 2 * weft__raft_shortest_election_ns(replica->raft));
	mirroring->deadline_ns = weft__mirror_poll(mirroring->protocol, mirroring->is_mirror ? NULL : &root,
						   weft_worker_now(replica->worker));
}

const struct mirror_record *weft__mirroring_find(const struct replica *replica, const char *name)
{
	const struct mirror_record *record;

	for (unsigned int i = 0; (record = weft__mirror_record(replica->mirroring.protocol, i)); i++)
		if (strcmp(record->member.name, name) == 0 &&
		    !mirror_record_is_silent(record, weft_worker_now(replica->worker)))
			return record;
	return NULL;
}

bool weft__replica_is_upgrading(const struct replica *replica)
{
	const struct raft_membership *membership = weft__replica_membership(replica);

	for (unsigned int i = 0; membership && i < membership->count; i++)
		if (weft__level_of(&membership->members[i]) < FEATURE_LEVEL_RESERVE)
			return true;
	return false;
}
