/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the front asks of the group (replica.h). It is queued, and stepped in the next turn: the front asks from inside callbacks.
 */
#include "runner/ca_guard.h"
#include "runner/runner.h"

#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>

#define REPEAT_NS (700 * RUNNER_MS)
#define REPEATED_MAX_BYTES 4096u   /* so little is sent again without knowing that it was lost */
#define SLOWEST_NS_PER_BYTE 64000u /* 125 kbit/s to each member */
#define PASSED_ON_NS (500 * RUNNER_MS)
#define GATHERED_MAX_BYTES (32u << 10)
#define ADMIN_MAX_BYTES 192
#define ROUTE_MAX 16
#define DENIAL_MAX_BYTES 4096

static int ask(struct replica *replica, enum pending_queue queue, size_t len_bytes, replica_done_fn *done, void *user,
	       char **data)
{
	struct pending_request *errand;
	int rc;

	if (replica->failed)
		return weft_set_error(WEFT_ECLOSED, "member %s is ending", replica->self.name);
	/* The only voter leads even while it is offline, and would commit. */
	if (queue != PENDING_ADMIN &&
	    (replica->peers.is_offline || (!replica->current && !weft__replica_leads(replica))))
		return weft_set_error(WEFT_EUNREACHABLE,
				      "member %s hears no leader, or is behind it: see `weft raft status`",
				      replica->self.name);
	rc = weft__pending_add(&replica->pending, queue, len_bytes, &errand);
	if (rc < 0)
		return weft_set_error(rc, "member %s is overloaded, with %u requests of %zu bytes waiting: try later",
				      replica->self.name, replica->pending.count, replica->pending.bytes);
	errand->since_ns = weft_worker_now(replica->worker);
	errand->done = done;
	errand->user = user;
	*data = errand->data;
	replica->stirred = true;
	return 0;
}

int weft__replica_propose(struct replica *replica, const void *command, size_t len_bytes, replica_done_fn *done,
			  void *user)
{
	char *data = NULL;
	int rc;

	if (len_bytes > RAFT_ENTRY_MAX_BYTES - sizeof(struct command_head))
		return weft_set_error(WEFT_EMSGSIZE, "a change of %zu bytes is too long for the log: split it",
				      len_bytes);
	rc = ask(replica, PENDING_UNSENT, sizeof(struct command_head) + len_bytes, done, user, &data);
	if (data && len_bytes)
		memcpy(data + sizeof(struct command_head), command, len_bytes);
	return rc;
}

void weft__replica_append(struct replica *replica, const void *command, size_t len_bytes)
{
	struct {
		struct command_head head;
		char command[64];
	} entry = {.head = {replica->self.id, 0, weft_worker_now(replica->worker) + replica->wall_offset_ns}};
	struct raft_event event = {RAFT_PROPOSE, .data = &entry, .len_bytes = sizeof entry.head + len_bytes};
	struct raft_status status;

	WEFT_ASSERT(len_bytes <= sizeof entry.command);
	memcpy(entry.command, command, len_bytes);
	weft__raft_status(replica->raft, &status);
	if (status.state == RAFT_LEADER)
		weft__replica_step(replica, &event);
}

int weft__replica_barrier(struct replica *replica, replica_done_fn *done, void *user)
{
	char *data = NULL;

	return ask(replica, PENDING_READS, 0, done, user, &data);
}

int weft__replica_admin(struct replica *replica, const void *admin, size_t len_bytes, replica_done_fn *done, void *user)
{
	char *data = NULL;
	int rc = len_bytes > ADMIN_MAX_BYTES ? -WEFT_EMSGSIZE
					     : ask(replica, PENDING_ADMIN, len_bytes, done, user, &data);

	if (data && len_bytes)
		memcpy(data, admin, len_bytes);
	return rc;
}

/* Sends a denial to the next name of its route. If it is lost, the proposal is retransmitted and denied again. */
static void forward_denial(struct replica *replica, Pb__PeerMessage *message)
{
	struct peer *peer = weft__peers_named(&replica->peers, message->route[--message->n_route]);

	if (peer && pb__peer_message__get_packed_size(message) <= DENIAL_MAX_BYTES)
		weft__post_talk(replica, peer, message);
}

/* Tells the proposer the last error. A mirror is reached through its ancestors. */
static void send_denial(struct replica *replica, const void *command)
{
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	const struct mirror_record *record;
	const struct raft_member *member;
	struct command_head head;
	char *route[ROUTE_MAX];

	memcpy(&head, command, sizeof head);
	member = weft__raft_membership_find(weft__replica_membership(replica), head.member);
	for (unsigned int i = 0; !member && (record = weft__mirror_record(replica->mirroring.protocol, i)); i++)
		member = record->member.id == head.member ? &record->member : NULL;
	for (const char *name = member ? member->name : NULL;
	     name && strcmp(name, replica->self.name) != 0 && message.n_route < ROUTE_MAX;) {
		route[message.n_route++] = (char *)name;
		record = weft__roles_named(weft__replica_membership(replica), name)
				 ? NULL
				 : weft__mirroring_find(replica, name);
		name = record ? record->parent : NULL;
	}
	message.ticket = head.ticket;
	message.denial = (char *)weft_last_error();
	message.denial_error = WEFT_EACCES;
	message.route = route;
	if (message.n_route)
		forward_denial(replica, &message);
}

void weft__requests_denied(struct replica *replica, Pb__PeerMessage *message)
{
	struct pending_request *request = weft__pending_find(&replica->pending, message->ticket);

	if (request && request->queue > PENDING_PROPOSED)
		request = NULL;
	if (message->n_route)
		forward_denial(replica, message);
	else if (request && request->is_retransmitted) /* another copy may be in the log: see client/calls.c */
		weft__pending_end(&replica->pending, request,
				  weft_set_error(WEFT_EAGAIN, "the leader has denied a retransmit"), NULL, 0);
	else if (request)
		weft__pending_end(&replica->pending, request, -WEFT_EACCES, message->denial,
				  strnlen(message->denial, WEFT_ERROR_BYTES - 1));
	replica->stirred = true;
}

/* In the log it would stop each member, at each start anew. */
int weft__requests_check(const void *command, size_t len_bytes, void *user)
{
	struct replica *replica = user;
	int rc = weft__state_check(replica->state, command, len_bytes);

	if (rc == -WEFT_EVERSION && !replica->has_refused_newer) {
		weft_log(WEFT_LOG_WARN, "member", "%s refuses commands of a newer version of weft: upgrade all members",
			 replica->self.name);
		replica->has_refused_newer = true;
	}
	rc = rc ?: weft__ca_guard_check_command(replica, command, len_bytes);
	rc = rc ?: weft__front_authorize_forwarded(replica->front, command, len_bytes);
	if (rc == -WEFT_EACCES && weft__replica_leads(replica))
		send_denial(replica, command);
	return rc;
}

/* A disk that is not well says nothing of what a commit takes. Much at once fills writes without waiting. */
static bool waits_for_more(struct replica *replica, uint64_t now_ns)
{
	const struct storage_status *disk = weft__storage_status(replica->storage);
	const struct pending *pending = &replica->pending;
	bool may_pay = disk->health == STORAGE_WELL && pending->bytes <= GATHERED_MAX_BYTES;

	return weft__gather_holds(&replica->gather, pending->lengths[PENDING_UNSENT],
				  pending->lengths[PENDING_PROPOSED], may_pay ? disk->sync_ns : 0, now_ns);
}

static int propose(struct replica *replica, struct pending_request *errand, uint64_t now_ns)
{
	struct command_head head = {replica->self.id, errand->ticket, errand->since_ns + replica->wall_offset_ns};
	struct raft_event event = {RAFT_PROPOSE, .data = errand->data, .len_bytes = errand->len_bytes};
	int rc;

	memcpy(errand->data, &head, sizeof head);
	if (replica->mirroring.is_mirror)
		rc = weft__mirror_propose(replica->mirroring.protocol, event.data, event.len_bytes);
	else
		rc = weft__raft_step(replica->raft, &event, now_ns);
	if (rc == 0)
		weft__pending_move(&replica->pending, errand, PENDING_PROPOSED);
	return rc;
}

/* More would overflow the queue to the leader, and all of it would be sent again. */
static bool flight_is_full(const struct replica *replica)
{
	return !weft__replica_leads(replica) && replica->pending.proposed_bytes >= replica->raft_opts.flight_bytes;
}

static void feed_proposals(struct replica *replica, uint64_t now_ns)
{
	struct pending *pending = &replica->pending;
	struct pending_request *errand;

	if (!weft__pending_first(pending, PENDING_PROPOSED)) {
		replica->proposed_ns = now_ns;
		replica->proposal_is_lost = false;
	}
	if (waits_for_more(replica, now_ns))
		return;
	while ((errand = weft__pending_first(pending, PENDING_UNSENT)) && !flight_is_full(replica))
		if (propose(replica, errand, now_ns) < 0)
			return; /* what makes room, or a leader, stirs us */
}

/* One for the newest stands for all. */
static void feed_reads(struct replica *replica, uint64_t now_ns)
{
	const struct weft_list *reads = &replica->pending.queues[PENDING_READS];
	uint64_t ticket = weft_list_empty(reads) ? 0
						 : WEFT_CONTAINER_OF(reads->prev, struct pending_request, link)->ticket;

	if (ticket < replica->doubt_ticket)
		ticket = replica->doubt_ticket;
	if (replica->mirroring.is_mirror)
		weft__mirror_read(replica->mirroring.protocol, ticket);
	else if (ticket > replica->read_asked &&
		 weft__raft_step(replica->raft, &(struct raft_event){RAFT_READ, .number = ticket}, now_ns) == 0)
		replica->read_asked = ticket;
}

void weft__requests_feed(struct replica *replica)
{
	struct pending_request *admin = weft__pending_first(&replica->pending, PENDING_ADMIN);

	if (admin) {
		weft__admin_run(replica, admin, true);
		replica->stirred = true;
	}
	if (!replica->raft)
		return;
	feed_proposals(replica, weft_worker_now(replica->worker));
	feed_reads(replica, weft_worker_now(replica->worker));
	weft__member_lease_renew(replica, weft_worker_now(replica->worker));
}

void weft__requests_readable(struct replica *replica, uint64_t ticket)
{
	struct pending_request *errand;

	weft__member_lease_acked(replica, ticket);
	if (ticket >= replica->doubt_ticket)
		replica->doubt_ticket = 0;
	while ((errand = weft__pending_first(&replica->pending, PENDING_READS)) && errand->ticket <= ticket)
		weft__pending_end(&replica->pending, errand, 0, NULL, 0);
}

void weft__requests_applied(struct replica *replica, const struct pending_request *errand, uint64_t now_ns)
{
	if (errand->queue != PENDING_PROPOSED)
		return;
	replica->proposal_is_lost = errand != weft__pending_first(&replica->pending, PENDING_PROPOSED);
	if (!replica->proposal_is_lost)
		replica->proposed_ns = replica->progress_ns = now_ns;
	if (flight_is_full(replica))
		replica->stirred = true; /* it may have room now */
}

void weft__requests_repeat(struct replica *replica)
{
	weft__pending_recall(&replica->pending);
	replica->stirred = true;
}

/*
 * A leader without room drops what is forwarded to it, and time alone cannot tell that from a slow link. So an empty command
 * follows large proposals: if that is applied first, they were lost.
 */
static void repeat_or_probe(struct replica *replica, uint64_t now_ns)
{
	struct pending *pending = &replica->pending;
	struct pending_request *probe;

	if (replica->proposal_is_lost || pending->proposed_bytes <= REPEATED_MAX_BYTES ||
	    weft__pending_add(pending, PENDING_UNSENT, sizeof(struct command_head), &probe) < 0) {
		weft__requests_repeat(replica);
		return;
	}
	probe->since_ns = replica->proposed_ns = now_ns;
	probe->done = NULL;
	(void)propose(replica, probe, now_ns); /* or it goes in its turn */
}

/* Its client would send it again, so with a leader it gets the time that a slow link takes. */
static bool is_overdue(const struct replica *replica, const struct pending_request *errand, uint64_t now_ns)
{
	uint64_t from_ns = errand->since_ns;

	if (replica->status.leader && errand->queue != PENDING_READS)
		from_ns = MAX(from_ns, replica->progress_ns) + replica->pending.proposed_bytes * SLOWEST_NS_PER_BYTE;
	return now_ns > from_ns + replica->opts.request_timeout_ns;
}

void weft__requests_review(struct replica *replica, uint64_t now_ns)
{
	uint64_t passed_on_ns = MAX(PASSED_ON_NS, replica->raft_opts.election_ns);
	struct pending *pending = &replica->pending;
	struct pending_request *errand;

	for (enum pending_queue queue = PENDING_UNSENT; queue <= PENDING_READS; queue++)
		while ((errand = weft__pending_first(pending, queue)) && is_overdue(replica, errand, now_ns))
			weft__pending_end(pending, errand,
					  weft_set_error(WEFT_ETIMEDOUT, "no majority has answered member %s",
							 replica->self.name),
					  NULL, 0);
	while ((errand = weft__pending_first(pending, PENDING_PASSED_ON)) && now_ns > errand->since_ns + passed_on_ns)
		weft__admin_run(replica, errand, false);
	/* A leader's own log loses nothing. */
	if (!weft__replica_leads(replica) && (replica->current || replica->lease.flush_ns) &&
	    now_ns > replica->proposed_ns + REPEAT_NS)
		repeat_or_probe(replica, now_ns);
}

void weft__replica_count_shed(struct replica *replica)
{
	replica->pending.shed++;
}

struct state *weft__replica_state(const struct replica *replica)
{
	return replica->state;
}

uint64_t weft__replica_id(const struct replica *replica)
{
	return replica->self.id;
}

uint64_t weft__replica_group(const struct replica *replica)
{
	return replica->raft_opts.group;
}

bool weft__replica_has_peer(const struct replica *replica, const char *name)
{
	return weft__peers_named(&replica->peers, name) != NULL;
}

bool weft__replica_leads(const struct replica *replica)
{
	return replica->status.state == RAFT_LEADER;
}

static uint64_t id_of(const struct raft_membership *membership, const char *name)
{
	for (unsigned int i = 0; i < membership->count; i++)
		if (strcmp(membership->members[i].name, name) == 0)
			return membership->members[i].id;
	return 0;
}

bool weft__replica_misses(const struct replica *replica, uint64_t id, const char *name)
{
	const struct raft_membership *membership;
	struct raft_progress progress;
	bool is_gone;

	if (!replica->raft)
		return false;
	membership = weft__raft_membership(replica->raft);
	is_gone = !weft__raft_membership_find(membership, id);
	if (is_gone && replica->mirroring.protocol &&
	    weft__mirror_is_present(replica->mirroring.protocol, id, name, weft_worker_now(replica->worker)))
		return false;
	if (!weft__raft_progress(replica->raft, is_gone ? id_of(membership, name) : id, &progress))
		return is_gone;
	if (!progress.answers || progress.stalled)
		return true;
	if (progress.in_snapshot) /* it waits in vain for one that we cannot take */
		return replica->snapshots.error && !progress.snapshot_sent_bytes;
	return is_gone;
}
