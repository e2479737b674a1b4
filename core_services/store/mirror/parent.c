/* SPDX-License-Identifier: Apache-2.0 */
/* A mirror's side of the link to its parent: leases, acknowledgements, proposals and reads. */
#include "mirror/mirror_private.h"

#define PROPOSALS_MAX_BYTES (4u << 20)

void weft__mirror_drop_parent(struct mirror *mirror)
{
	weft__mirror_detach(mirror, &mirror->parent);
	weft__mirror_cancel_load(mirror);
	mirror->depth = 0;
	mirror->search.parent_last_ns = 0;
	mirror->received_bytes = mirror->acked_bytes = 0;
	mirror->forwarded_index = mirror->proposals.last_index;
	weft__mirror_next_batch(mirror);
	mirror->presence.next_ns = 0;
}

static void take_path(struct mirror *mirror, const Pb__MirrorMessage *heartbeat)
{
	size_t len_bytes = heartbeat->n_path * sizeof *heartbeat->path;

	if (heartbeat->n_path == mirror->depth && memcmp(mirror->path, heartbeat->path, len_bytes) == 0 &&
	    heartbeat->leader == mirror->leader && heartbeat->term == mirror->term)
		return;
	memcpy(mirror->path, heartbeat->path, len_bytes);
	mirror->depth = (unsigned int)heartbeat->n_path;
	mirror->leader = heartbeat->leader;
	mirror->term = heartbeat->term;
	mirror->route_changes++;
	mirror->route_changed_ns = mirror->now_ns;
	mirror->heartbeat_ns = 0;
	mirror->presence.next_ns = 0;
}

/* Mirrors that move at the same time can form a loop, or a chain that is too long. */
static bool path_is_usable(const struct mirror *mirror, const Pb__MirrorMessage *heartbeat)
{
	for (size_t i = 0; i < heartbeat->n_path; i++)
		if (heartbeat->path[i] == mirror->opts.self->id)
			return false;
	return heartbeat->n_path <= MIRROR_DEPTH_MAX;
}

static int on_heartbeat(struct mirror *mirror, const Pb__MirrorMessage *heartbeat)
{
	const ProtobufCBinaryData *members = &heartbeat->data;
	uint64_t end_ns;

	if (!heartbeat->n_path || heartbeat->time_ns > mirror->now_ns ||
	    (members->len && weft__raft_membership_decode(members->data, members->len, NULL) < 0))
		return -WEFT_EPROTO;
	if (!path_is_usable(mirror, heartbeat)) {
		weft__mirror_drop_parent(mirror);
		return 0;
	}
	if (members->len)
		(void)weft__raft_membership_decode(members->data, members->len, &mirror->members);
	take_path(mirror, heartbeat);
	weft__mirror_on_acked(mirror, heartbeat);
	weft__mirror_note_parent_search(mirror, heartbeat->is_searching);
	end_ns = heartbeat->time_ns + MIN(heartbeat->lease_ns, mirror->now_ns - heartbeat->time_ns + MIRROR_LEASE_NS);
	if (heartbeat->lease_ns && end_ns > mirror->latest.end_ns)
		mirror->latest = (struct mirror_lease){heartbeat->index, end_ns};
	mirror->parent.heard_ns = mirror->now_ns;
	mirror->ack_due = true;
	if (mirror->reads.phase == READS_ASKED)
		mirror->reads.phase = READS_DUE;
	return 0;
}

static int on_message(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	struct mirror_reads *reads = &mirror->reads;

	switch (message->type) {
	case PB__MIRROR_MESSAGE__TYPE__HEARTBEAT:
		return on_heartbeat(mirror, message);
	case PB__MIRROR_MESSAGE__TYPE__ENTRIES:
		mirror->received_bytes += message->data.len + MIRROR_MESSAGE_COST_BYTES;
		return weft__mirror_on_entries(mirror, message);
	case PB__MIRROR_MESSAGE__TYPE__SNAPSHOT:
		mirror->received_bytes += message->data.len + MIRROR_MESSAGE_COST_BYTES;
		return weft__mirror_on_snapshot(mirror, message);
	case PB__MIRROR_MESSAGE__TYPE__READ_REPLY:
		if ((reads->phase == READS_DUE || reads->phase == READS_ASKED) && message->id == reads->id) {
			reads->phase = READS_CONFIRMED;
			reads->index = message->index;
		}
		return 0;
	case PB__MIRROR_MESSAGE__TYPE__DETACH:
		mirror->parent.attachment = 0;
		weft__mirror_drop_parent(mirror);
		return 0;
	default:
		return -WEFT_EPROTO;
	}
}

/* The stream cannot continue past a bad message, so a new attachment starts it again. */
int weft__mirror_from_parent(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	int rc = on_message(mirror, message);

	if (rc < 0) {
		weft__mirror_drop_parent(mirror);
		mirror->search.next_ns = mirror->now_ns + MIRROR_HEARTBEAT_NS;
	}
	return rc;
}

int weft__mirror_propose(struct mirror *mirror, const void *command, size_t len_bytes)
{
	struct raft_entry head = {.len_bytes = (uint32_t)len_bytes, .type = RAFT_ENTRY_COMMAND};

	WEFT_ASSERT(len_bytes <= mirror->opts.entry_max_bytes);
	if (!mirror->parent.attachment)
		return -WEFT_EUNREACHABLE;
	if (weft__raft_log_bytes_after(&mirror->proposals, mirror->forwarded_index) >= PROPOSALS_MAX_BYTES)
		return -WEFT_EAGAIN;
	return weft__raft_log_append(&mirror->proposals, &head, command);
}

void weft__mirror_read(struct mirror *mirror, uint64_t number)
{
	mirror->reads.wanted = MAX(mirror->reads.wanted, number);
}

static void send_proposals(struct mirror *mirror)
{
	Pb__MirrorMessage message = MIRROR_MESSAGE(PROPOSE);
	struct raft_entries run;

	while (weft__raft_log_take(&mirror->proposals, &mirror->forwarded_index, mirror->opts.batch_bytes, &run)) {
		message.count = run.count;
		message.data = mirror_bytes(run.data, run.len_bytes);
		weft__mirror_send(mirror, &mirror->parent, &message);
	}
}

/* One round at a time; it covers the reads that were asked for before it started. */
static void advance_reads(struct mirror *mirror)
{
	Pb__MirrorMessage message = MIRROR_MESSAGE(READ);
	struct mirror_reads *reads = &mirror->reads;

	if (reads->phase == READS_CONFIRMED && mirror->applied_index >= reads->index) {
		reads->phase = READS_IDLE;
		mirror->opts.calls->readable(mirror->opts.user, reads->number);
	}
	if (reads->phase == READS_IDLE && reads->wanted > reads->number) {
		reads->phase = READS_DUE;
		reads->number = reads->wanted;
		reads->id++;
	}
	if (reads->phase == READS_DUE && mirror->parent.attachment) {
		reads->phase = READS_ASKED;
		message.id = reads->id;
		weft__mirror_send(mirror, &mirror->parent, &message);
	}
}

static void advance_lease(struct mirror *mirror)
{
	const struct mirror_lease *reached = mirror->applied_index >= mirror->latest.index ? &mirror->latest
											   : &mirror->goal;

	if (mirror->applied_index < reached->index)
		return;
	if (reached->end_ns > mirror->lease.end_ns) {
		mirror->lease = *reached;
		mirror->heartbeat_ns = 0;
	}
	mirror->goal = mirror->latest;
	mirror->was_current |= mirror->now_ns < mirror_current_until(mirror);
}

static void send_ack(struct mirror *mirror)
{
	Pb__MirrorMessage ack = MIRROR_MESSAGE(ACK);
	struct mirror_presence *presence = &mirror->presence;

	ack.time_ns = mirror->now_ns;
	ack.index = mirror->applied_index;
	ack.offset_bytes = mirror->acked_bytes = mirror->received_bytes;
	ack.is_current = mirror->now_ns < mirror->lease.end_ns;
	ack.subtree_size = 1;
	FOR_EACH_CHILD(child, mirror)
		ack.subtree_size += child->subtree_size;
	ack.data = mirror_bytes(presence->outgoing, presence->outgoing_bytes);
	ack.batch = presence->batch;
	ack.is_urgent = presence->is_urgent;
	weft__mirror_send(mirror, &mirror->parent, &ack);
	weft__mirror_next_batch(mirror);
	mirror->ack_due = false;
}

uint64_t weft__mirror_poll_parent(struct mirror *mirror)
{
	const struct mirror_presence *presence = &mirror->presence;
	uint64_t deadline_ns;

	if (mirror->parent.attachment && mirror->now_ns >= mirror->parent.heard_ns + MIRROR_SILENT_NS)
		weft__mirror_drop_parent(mirror);
	advance_lease(mirror);
	advance_reads(mirror);
	deadline_ns = weft__mirror_poll_search(mirror);
	if (mirror->now_ns < mirror_current_until(mirror)) /* the host must notice when it ends */
		deadline_ns = MIN(deadline_ns, mirror_current_until(mirror));
	if (!mirror->parent.attachment)
		return deadline_ns;
	send_proposals(mirror);
	weft__mirror_report(mirror);
	if (mirror->ack_due || presence->is_urgent ||
	    (presence->outgoing_bytes && mirror->now_ns >= presence->flush_ns) ||
	    mirror->received_bytes - mirror->acked_bytes >= mirror->opts.window_bytes / 4)
		send_ack(mirror);
	if (presence->outgoing_bytes)
		deadline_ns = MIN(deadline_ns, presence->flush_ns);
	return MIN(deadline_ns, mirror->parent.heard_ns + MIRROR_SILENT_NS);
}
