/* SPDX-License-Identifier: Apache-2.0 */
/* A parent's side: accepts or redirects mirrors, renews their leases, and passes on their proposals and reads. */
#include "mirror/mirror_private.h"

#include <weft/hash.h>

#define STALLED_NS (30000 * MIRROR_MS)
#define SLOWEST_NS_PER_BYTE 64000u /* 125 kbit/s */

void weft__mirror_drop_child(struct mirror *mirror, struct mirror_child *child)
{
	if (mirror->saving_for == child)
		weft__mirror_cancel_save(mirror);
	weft__mirror_detach(mirror, &child->link);
}

static bool may_adopt(const struct mirror *mirror, uint64_t id)
{
	bool is_connected = mirror->is_mirror ? mirror->parent.attachment : mirror->leader;

	for (unsigned int i = 0; i < mirror->depth; i++)
		if (mirror->path[i] == id)
			return false;
	return is_connected && mirror->now_ns < mirror->lease.end_ns && mirror->depth < MIRROR_DEPTH_MAX &&
	       id != mirror->opts.self->id;
}

/*
 * The lower, the better the child suits a mirror of that zone as an ancestor. Mirrors of a foreign zone all pick the same child,
 * so that they find each other below it.
 */
static uint64_t redirect_cost(const struct mirror *mirror, const struct mirror_child *child, const char *zone)
{
	uint64_t penalty = (uint64_t)(strcmp(child->zone, zone) != 0) << 34 | (uint64_t)!child->is_current << 33;

	if (zone[0] && strcmp(zone, mirror->opts.zone) != 0 && strcmp(zone, child->zone) != 0)
		return penalty | (uint32_t)weft_hash_u64(weft_hash_string(zone) ^ child->id);
	return penalty | child->subtree_size;
}

static struct mirror_child *best_child(struct mirror *mirror, const char *zone)
{
	struct mirror_child *best = NULL;

	FOR_EACH_CHILD(child, mirror)
		if (mirror->now_ns < child->link.heard_ns + 3 * MIRROR_HEARTBEAT_NS &&
		    (!best || redirect_cost(mirror, child, zone) < redirect_cost(mirror, best, zone)))
			best = child;
	return best;
}

static struct mirror_child *free_slot(struct mirror *mirror)
{
	for (unsigned int i = 0; i < mirror->opts.fanout; i++)
		if (!mirror->children[i].link.attachment)
			return &mirror->children[i];
	return NULL;
}

/* Children that have failed together would otherwise block all slots until other mirrors' sessions have ended. */
static void drop_expired_children(struct mirror *mirror)
{
	FOR_EACH_CHILD(child, mirror)
		if (mirror->now_ns >= child->link.heard_ns + MIRROR_LEASE_NS && child != mirror->saving_for)
			weft__mirror_drop_child(mirror, child);
}

void weft__mirror_on_attach(struct mirror *mirror, const char *name, const Pb__MirrorMessage *message)
{
	Pb__MirrorMessage redirect = MIRROR_MESSAGE(REDIRECT);
	struct mirror_link link = {.heard_ns = mirror->now_ns};
	struct mirror_child *slot = NULL, *best = NULL;
	bool is_possible = may_adopt(mirror, message->id);

	weft__mirror_link_set(&link, name, message->address, message->attachment);
	FOR_EACH_CHILD(child, mirror) {
		if (child->id == message->id)
			weft__mirror_drop_child(mirror, child);
		else if (strcmp(child->link.name, name) == 0) /* messages to the two could not be told apart */
			return;
	}
	if (is_possible) {
		best = best_child(mirror, message->zone);
		if (!best && !free_slot(mirror))
			drop_expired_children(mirror);
		slot = free_slot(mirror);
	}
	/* One feed into a foreign zone is enough. */
	if (best && message->zone[0] && strcmp(best->zone, message->zone) == 0 &&
	    strcmp(mirror->opts.zone, message->zone) != 0)
		slot = NULL;
	if (slot) {
		*slot = (struct mirror_child){.link = link,
					      .id = message->id,
					      .echo_ns = message->time_ns,
					      .subtree_size = 1,
					      .heartbeat_due = true};
		memcpy(slot->zone, message->zone, strlen(message->zone));
		return;
	}
	if (best) {
		best->subtree_size++; /* spreads a burst of joins; its next ACK corrects this */
		redirect.name = best->link.name;
		redirect.address = best->link.address;
	}
	weft__mirror_send(mirror, &link, &redirect);
}

static int on_ack(struct mirror *mirror, struct mirror_child *child, const Pb__MirrorMessage *message)
{
	if (message->offset_bytes < child->acked_bytes || message->offset_bytes > child->sent_bytes)
		return -WEFT_EPROTO;
	if (message->offset_bytes > child->acked_bytes)
		child->progress_ns = mirror->now_ns;
	child->acked_bytes = message->offset_bytes;
	child->link.heard_ns = mirror->now_ns;
	child->echo_ns = message->time_ns;
	child->subtree_size = MIN(message->subtree_size, MIRRORS_MAX);
	child->is_current = message->is_current;
	if (!child->next_index)
		child->next_index = message->index + 1;
	return weft__mirror_on_child_reports(mirror, child, message);
}

static int on_propose(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	struct raft_entries commands = {0, message->count, message->data.data, message->data.len};
	const struct raft_entry *entry = commands.data;

	if (!weft__raft_entries_valid(&commands))
		return -WEFT_EPROTO;
	for (uint32_t i = 0; i < commands.count; i++, entry = weft__raft_entry_next(entry))
		mirror->opts.calls->propose(mirror->opts.user, entry + 1, entry->len_bytes);
	return 0;
}

int weft__mirror_from_child(struct mirror *mirror, struct mirror_child *child, const Pb__MirrorMessage *message)
{
	switch (message->type) {
	case PB__MIRROR_MESSAGE__TYPE__ACK:
		return on_ack(mirror, child, message);
	case PB__MIRROR_MESSAGE__TYPE__PROPOSE:
		return on_propose(mirror, message);
	case PB__MIRROR_MESSAGE__TYPE__READ:
		if (child->read == CHILD_READ_NONE || child->read_id != message->id)
			child->read = CHILD_READ_WAITING;
		child->read_id = message->id;
		return 0;
	case PB__MIRROR_MESSAGE__TYPE__DETACH:
		child->link.attachment = 0;
		weft__mirror_drop_child(mirror, child);
		return 0;
	default:
		return -WEFT_EPROTO;
	}
}

/* A child repeats a read that gets no reply. */
void weft__mirror_barrier_done(struct mirror *mirror, bool succeeded)
{
	mirror->in_barrier = false;
	FOR_EACH_CHILD(child, mirror)
		if (child->read == CHILD_READ_IN_BARRIER)
			child->read = succeeded ? CHILD_READ_CONFIRMED : CHILD_READ_NONE;
}

/* A barrier covers only the reads that arrived before it started. */
static void serve_reads(struct mirror *mirror)
{
	Pb__MirrorMessage reply = MIRROR_MESSAGE(READ_REPLY);
	bool starts_barrier = false;

	FOR_EACH_CHILD(child, mirror) {
		if (child->read == CHILD_READ_CONFIRMED) {
			child->read = CHILD_READ_NONE;
			reply.id = child->read_id;
			reply.index = mirror->applied_index;
			weft__mirror_send(mirror, &child->link, &reply);
		} else if (child->read == CHILD_READ_WAITING && !mirror->in_barrier) {
			child->read = CHILD_READ_IN_BARRIER;
			starts_barrier = true;
		}
	}
	mirror->in_barrier |= starts_barrier;
	if (starts_barrier && mirror->opts.calls->barrier(mirror->opts.user) < 0)
		weft__mirror_barrier_done(mirror, false);
}

/*
 * The child read its clock before its message arrived here. A lease that is measured from the arrival here, and from that reading
 * there, therefore ends no later than ours, however long messages take.
 */
static void send_heartbeat(struct mirror *mirror, struct mirror_child *child)
{
	Pb__MirrorMessage heartbeat = MIRROR_MESSAGE(HEARTBEAT);
	void *members;
	size_t members_bytes;
	uint64_t hash, acked[MIRROR_BATCHES];

	weft__scratch_reset(&mirror->scratch);
	members = weft__scratch_take(&mirror->scratch, RAFT_MEMBERSHIP_MAX_BYTES);
	members_bytes = weft__raft_membership_encode(mirror->membership, members);
	hash = weft_hash_bytes(members, members_bytes);
	if (hash != child->membership_hash)
		heartbeat.data = mirror_bytes(members, members_bytes);
	child->membership_hash = hash;
	child->heartbeat_due = false;
	mirror->path[mirror->depth] = mirror->opts.self->id;
	heartbeat.path = mirror->path;
	heartbeat.n_path = mirror->depth + 1;
	heartbeat.time_ns = child->echo_ns;
	heartbeat.lease_ns = mirror->lease.end_ns - MIN(mirror->lease.end_ns, child->link.heard_ns);
	heartbeat.index = mirror->lease.index;
	heartbeat.leader = mirror->leader;
	heartbeat.term = mirror->term;
	heartbeat.acked = acked;
	heartbeat.n_acked = weft__mirror_collect_acked(mirror, child, acked);
	heartbeat.margin_ns = mirror->presence.margin_ns;
	heartbeat.is_searching = mirror->search.is_announced;
	weft__mirror_send(mirror, &child->link, &heartbeat);
}

static bool is_gone(const struct mirror *mirror, const struct mirror_child *child)
{
	uint64_t in_flight_bytes = child->sent_bytes - child->acked_bytes;

	return mirror->now_ns >= child->link.heard_ns + MIRROR_SILENT_NS ||
	       (in_flight_bytes &&
		mirror->now_ns >= child->progress_ns + STALLED_NS + in_flight_bytes * SLOWEST_NS_PER_BYTE);
}

uint64_t weft__mirror_poll_children(struct mirror *mirror)
{
	bool is_due = mirror->now_ns >= mirror->heartbeat_ns;
	uint64_t deadline_ns = MIRROR_NEVER;

	/* A mirror passes on each of its parent's heartbeats at once, so its own timer only fills gaps. */
	if (is_due)
		mirror->heartbeat_ns = mirror->now_ns + MIRROR_HEARTBEAT_NS * (mirror->is_mirror ? 2 : 1);
	FOR_EACH_CHILD(child, mirror) {
		if (is_gone(mirror, child)) {
			weft__mirror_drop_child(mirror, child);
			continue;
		}
		if (is_due || child->heartbeat_due)
			send_heartbeat(mirror, child);
		if (weft__mirror_feed(mirror, child))
			deadline_ns = mirror->now_ns;
		deadline_ns = MIN(deadline_ns, mirror->heartbeat_ns);
	}
	serve_reads(mirror);
	return deadline_ns;
}

uint64_t weft__mirror_child_id(const struct mirror *mirror, const char *name)
{
	FOR_EACH_CHILD(child, mirror)
		if (strcmp(child->link.name, name) == 0)
			return child->id;
	return 0;
}
