/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a member and its group are, for `weft status`.
 */
#include "runner/runner.h"
#include "state/store.h"

#include <stdio.h>
#include <string.h>
#include <weft/raft.h>

#define WHY_BYTES 256
#define MIRRORS_LISTED_MAX 512
#define MIRRORS_LISTED_MAX_BYTES (72u << 10) /* with 128 members, the answer still fits in one message */

static enum weft_raft_health health_of(const struct raft_progress *progress)
{
	if (!progress->answers)
		return WEFT_RAFT_SILENT;
	if (progress->trouble)
		return progress->trouble <= WEFT_RAFT_DRAINING ? progress->trouble : WEFT_RAFT_UNKNOWN;
	if (progress->is_starting && !progress->in_snapshot)
		return WEFT_RAFT_STARTING;
	return progress->in_snapshot ? WEFT_RAFT_RESTORING : progress->caught_up ? WEFT_RAFT_WELL : WEFT_RAFT_LAGGING;
}

static void describe(const struct replica *replica, const struct raft_member *member, Pb__MemberStatus *out)
{
	const struct peer *peer = weft__peers_named(&replica->peers, member->name);
	struct raft_progress progress;

	pb__member_status__init(out);
	out->id = member->id;
	out->name = (char *)member->name;
	out->address = (char *)member->address;
	out->durable = !(member->flags & ROLE_DISKLESS);
	out->priority = member->priority;
	if (member->voter)
		out->role = ROLE_VOTER;
	else if (weft__role_of(member) == ROLE_CLIENT || member->flags & ~replica->self.flags & ROLE_DISKLESS)
		out->role = ROLE_CLIENT;
	else
		out->role = ROLE_LEARNER;
	if (weft__raft_progress(replica->raft, member->id, &progress)) {
		out->health = health_of(&progress);
		out->match_index = progress.match_index;
		out->silent_ns = progress.answers ? 0 : weft_worker_now(replica->worker) - progress.heard_ns;
		out->snapshot_sent_bytes = progress.in_snapshot ? progress.snapshot_sent_bytes : 0;
	} else if (member->id == replica->self.id) {
		out->health = replica->trouble == RAFT_STARTING ? WEFT_RAFT_STARTING : replica->trouble;
		out->match_index = replica->status.durable_index;
	} else {
		out->health = peer && !peer->outlets[PEER_RAFT].ready ? WEFT_RAFT_SILENT : WEFT_RAFT_UNKNOWN;
	}
}

void weft__status_of_members(struct replica *replica, Pb__AdminAnswer *answer)
{
	const struct raft_membership *membership = weft__replica_membership(replica);
	Pb__MemberStatus *all = weft__scratch_take(&replica->scratch, RAFT_MEMBERS_MAX * sizeof *all);

	answer->members = weft__scratch_take(&replica->scratch, RAFT_MEMBERS_MAX * sizeof(Pb__MemberStatus *));
	answer->n_members = membership && all && answer->members ? membership->count : 0;
	for (size_t i = 0; i < answer->n_members; i++) {
		answer->members[i] = &all[i];
		describe(replica, &membership->members[i], &all[i]);
	}
}

static void describe_mirror(const struct mirror_record *record, uint64_t now_ns, Pb__MemberStatus *out)
{
	static const uint8_t healths[] = {
		[MIRROR_CURRENT] = WEFT_RAFT_WELL,
		[MIRROR_LAGGING] = WEFT_RAFT_LAGGING,
		[MIRROR_RESTORING] = WEFT_RAFT_RESTORING,
	};
	bool is_silent = mirror_record_is_silent(record, now_ns);

	pb__member_status__init(out);
	out->id = record->member.id;
	out->name = (char *)record->member.name;
	out->address = (char *)record->member.address;
	out->parent = (char *)record->parent;
	out->durable = !(record->member.flags & ROLE_DISKLESS);
	out->priority = record->member.priority;
	out->health = is_silent ? WEFT_RAFT_SILENT : healths[record->state];
	out->match_index = record->applied_index;
	out->silent_ns = is_silent ? now_ns - record->heard_ns : 0;
}

struct mirror_list {
	struct replica *replica;
	Pb__AdminAnswer *answer;
	size_t len_bytes;
};

static char *copy_text(struct scratch *scratch, const char *text)
{
	char *copy = weft__scratch_take(scratch, strlen(text) + 1);

	return copy ? strcpy(copy, text) : NULL;
}

/* Counts it, and lists a copy if there is room. */
static void list_mirror(struct mirror_list *list, const Pb__MemberStatus *mirror)
{
	struct scratch *scratch = &list->replica->scratch;
	Pb__AdminAnswer *answer = list->answer;
	Pb__MemberStatus *copy;

	if (mirror->health != WEFT_RAFT_WELL && weft__roster_has_left(list->replica, mirror->name))
		return;
	answer->mirror_total++;
	answer->mirrors_unwell += mirror->health != WEFT_RAFT_WELL;
	list->len_bytes += pb__member_status__get_packed_size(mirror);
	if (!answer->mirrors || answer->n_mirrors == MIRRORS_LISTED_MAX || list->len_bytes > MIRRORS_LISTED_MAX_BYTES)
		return;
	copy = weft__scratch_take(scratch, sizeof *copy);
	if (!copy)
		return;
	*copy = *mirror;
	copy->name = copy_text(scratch, mirror->name);
	copy->address = copy_text(scratch, mirror->address);
	if (copy->name && copy->address)
		answer->mirrors[answer->n_mirrors++] = copy;
}

static void list_unheard(const char *name, const char *address, void *user)
{
	struct mirror_list *list = user;
	Pb__MemberStatus mirror = PB__MEMBER_STATUS__INIT;
	bool is_overdue = weft__mirror_knows_all(list->replica->mirroring.protocol,
						 weft_worker_now(list->replica->worker));

	mirror.name = (char *)name;
	mirror.address = (char *)address;
	mirror.health = is_overdue ? WEFT_RAFT_SILENT : WEFT_RAFT_UNKNOWN;
	list_mirror(list, &mirror);
}

/* Those that are not well come first, since there may be no room for all. */
void weft__status_of_mirrors(struct replica *replica, Pb__AdminAnswer *answer)
{
	const struct raft_membership *membership = weft__raft_membership(replica->raft);
	struct mirror_list list = {.replica = replica, .answer = answer};
	const struct mirror_record *record;
	Pb__MemberStatus one;

	answer->mirrors = weft__scratch_take(&replica->scratch, MIRRORS_LISTED_MAX * sizeof(Pb__MemberStatus *));
	weft__roster_visit_unheard(replica, list_unheard, &list);
	for (int lists_well = 0; lists_well <= 1; lists_well++) {
		for (unsigned int i = 0; (record = weft__mirror_record(replica->mirroring.protocol, i)); i++) {
			describe_mirror(record, weft_worker_now(replica->worker), &one);
			if ((one.health == WEFT_RAFT_WELL) == lists_well &&
			    !weft__raft_membership_find(membership, one.id) &&
			    !(one.health == WEFT_RAFT_SILENT && weft__roles_named(membership, one.name)))
				list_mirror(&list, &one);
		}
	}
}

static const char *why_not_serving(const struct replica *replica, char text[WHY_BYTES])
{
	const char *missing = weft__joining_missing_founder(replica);
	unsigned int heard = 0;

	if (replica->current && replica->starting)
		return replica->starting;
	if (!replica->current && weft_node_is_revoked(replica->node))
		return "its certificate is revoked: run `weft repair`";
	if (replica->current || replica->joining.hindrance[0])
		return replica->joining.hindrance;
	if (replica->mirroring.is_mirror)
		return replica->status.leader
			       ? "it is a mirror, and is catching up with its parent"
			       : "it is a mirror, and reaches no member that hears a leader with mirror support";
	if (missing) {
		snprintf(
			text, WHY_BYTES,
			"it has begun a cluster with %s, which has not entered it: if that is gone for good, start all founders with empty directories",
			missing);
		return text;
	}
	if (!replica->raft && weft_worker_now(replica->worker) < replica->joining.hold_ns)
		return "others are founding a cluster: see `weft status` there";
	if (replica->raft)
		return replica->status.leader
			       ? "it is catching up with the leader"
			       : "it hears no leader: a majority of the voters must run and reach each other";
	if (replica->opts.group)
		return "it has no log, and none of its seeds leads to its cluster: run `weft repair`";
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		heard += PEER_OF(at)->said.id && PEER_OF(at)->outlets[PEER_TALK].ready;
	if (replica->opts.founders)
		snprintf(text, WHY_BYTES, "%u founders are needed, and by %u seeds it has found %u besides itself",
			 replica->opts.founders, replica->joining.seeds.count, heard);
	else
		snprintf(text, WHY_BYTES, "none of its %u seeds leads to a cluster; to begin one, set founders",
			 replica->joining.seeds.count);
	return text;
}

void weft__status_own(struct replica *replica, Pb__AdminAnswer *answer)
{
	Pb__OwnStatus *own = answer->own = weft__scratch_take(&replica->scratch, sizeof *own + WHY_BYTES);
	const struct storage_status *disk = weft__storage_status(replica->storage);
	const struct store *store = weft__state_store(replica->state);
	const struct raft_status *status = &replica->status;
	struct mirror_status mirror = {.parent = ""};

	if (!own)
		return;
	if (replica->mirroring.is_mirror)
		weft__mirroring_status(replica, &mirror);
	pb__own_status__init(own);
	own->is_starting = replica->starting != NULL;
	own->is_mirror = mirror.is_mirror;
	own->parent = (char *)mirror.parent;
	own->cluster = (char *)replica->opts.cluster;
	own->group = replica->raft_opts.group;
	own->name = replica->self.name;
	own->phase = weft__replica_phase(replica);
	own->hindrance = (char *)why_not_serving(replica, (char *)(own + 1));
	own->leader = (char *)weft__post_name(replica, status->leader);
	own->term = status->term;
	own->last_index = status->last_index;
	own->durable_index = status->durable_index;
	own->commit_index = status->commit_index;
	own->applied_index = status->applied_index;
	own->snapshot_index = status->snapshot_index;
	own->quiet = status->quiet;
	own->revision = weft__state_revision(replica->state);
	own->log_bytes = disk->log_bytes;
	own->sync_ns = disk->sync_ns;
	own->pending = replica->pending.count - 1; /* without this request */
	own->shed = replica->pending.shed;
	own->refused = replica->refused;
	own->used_bytes = weft__store_usage(store).used_bytes;
	own->quota_bytes = weft__store_usage(store).quota_bytes;
	own->quota_full = weft__store_is_full(store);
	own->disk_error = (char *)weft__storage_error(replica->storage);
}
