/* SPDX-License-Identifier: Apache-2.0 */
/* The mirror protocol's entry points: lifetime, message dispatch and polling. */
#include "cluster/roles.h"
#include "mirror/mirror_private.h"

#include <stdio.h>
#include <stdlib.h>

#define BATCHES_PER_BLOCK 2

void weft__mirror_opts_init(struct mirror_opts *opts)
{
	*opts = (struct mirror_opts){
		.fanout = MIRROR_FANOUT_MAX,
		.entry_max_bytes = RAFT_ENTRY_MAX_BYTES,
		.batch_bytes = 64u << 10,
		.window_bytes = 2u << 20,
		.ring_bytes = 4u << 20,
	};
}

int weft__mirror_open(const struct mirror_opts *opts, struct mirror **out)
{
	struct mirror *mirror = calloc(1, sizeof *mirror);

	WEFT_ASSERT(opts->fanout && opts->fanout <= MIRROR_FANOUT_MAX && opts->batch_bytes <= opts->entry_max_bytes);
	WEFT_ASSERT(opts->entry_max_bytes >= RAFT_MEMBERSHIP_MAX_BYTES &&
		    opts->entry_max_bytes <= RAFT_ENTRY_MAX_BYTES);
	if (mirror) {
		mirror->opts = *opts;
		weft_random_seed(&mirror->random, opts->seed);
		mirror->ring.block_bytes = mirror->proposals.block_bytes = BATCHES_PER_BLOCK * opts->batch_bytes;
		mirror->presence.batch = opts->seed / 2 + 1; /* a late acknowledgement must not match after a restart */
		mirror->log = &mirror->ring;
		mirror->membership = &mirror->members;
		/* These take memory only as far as they are used. */
		mirror->out = malloc(opts->entry_max_bytes + MIRROR_HEADER_MAX_BYTES);
		mirror->presence.max_bytes = MIN(opts->entry_max_bytes,
						 MIRROR_CONTROL_MAX_BYTES - MIRROR_HEADER_MAX_BYTES);
		mirror->presence.outgoing = malloc(mirror->presence.max_bytes);
	}
	if (!mirror || !mirror->out || !mirror->presence.outgoing ||
	    weft__scratch_open(&mirror->scratch, 4 * opts->entry_max_bytes) < 0) {
		weft__mirror_close(&mirror);
		return weft_set_error(WEFT_ENOMEM, "no memory to serve mirrors");
	}
	*out = mirror;
	return 0;
}

void weft__mirror_close(struct mirror **mirror_ptr)
{
	struct mirror *mirror = *mirror_ptr;

	if (!mirror)
		return;
	weft__mirror_cancel_save(mirror);
	weft__mirror_cancel_load(mirror);
	weft__mirror_forget_records(mirror);
	weft__raft_log_close(&mirror->ring);
	weft__raft_log_close(&mirror->proposals);
	weft__scratch_close(&mirror->scratch);
	free(mirror->presence.outgoing);
	free(mirror->out);
	free(mirror);
	*mirror_ptr = NULL;
}

/* Children, leases and reads of the one mode mean nothing in the other. */
static void set_mode(struct mirror *mirror, bool is_mirror)
{
	FOR_EACH_CHILD(child, mirror)
		weft__mirror_drop_child(mirror, child);
	weft__mirror_drop_parent(mirror);
	weft__mirror_forget_records(mirror);
	weft__raft_log_close(&mirror->ring);
	mirror->search = (struct mirror_search){0};
	mirror->reads = (struct mirror_reads){.id = mirror->reads.id};
	mirror->lease = mirror->latest = mirror->goal = (struct mirror_lease){0};
	mirror->leader = 0;
	mirror->is_mirror = is_mirror;
}

void weft__mirror_start(struct mirror *mirror, const struct raft_membership *membership, uint64_t applied_index,
			uint64_t now_ns)
{
	mirror->now_ns = now_ns;
	weft__raft_membership_copy(&mirror->members, membership);
	if (mirror->is_mirror)
		return;
	set_mode(mirror, true);
	weft__raft_log_reset(&mirror->ring, applied_index, 0);
	mirror->log = &mirror->ring;
	mirror->membership = &mirror->members;
	mirror->applied_index = applied_index;
	mirror->was_current = false;
}

void weft__mirror_stop(struct mirror *mirror)
{
	set_mode(mirror, false);
}

void weft__mirror_send(struct mirror *mirror, const struct mirror_link *to, Pb__MirrorMessage *message)
{
	bool is_data = message->type == PB__MIRROR_MESSAGE__TYPE__ENTRIES ||
		       message->type == PB__MIRROR_MESSAGE__TYPE__SNAPSHOT ||
		       message->type == PB__MIRROR_MESSAGE__TYPE__PROPOSE;

	message->group = mirror->opts.group;
	message->attachment = to->attachment;
	WEFT_ASSERT(pb__mirror_message__get_packed_size(message) <=
		    mirror->opts.entry_max_bytes + MIRROR_HEADER_MAX_BYTES);
	mirror->opts.calls->send(mirror->opts.user, to->name, to->address, is_data ? MIRROR_DATA : MIRROR_CONTROL,
				 mirror->out, pb__mirror_message__pack(message, mirror->out));
}

void weft__mirror_detach(struct mirror *mirror, struct mirror_link *link)
{
	Pb__MirrorMessage detach = MIRROR_MESSAGE(DETACH);

	if (link->attachment)
		weft__mirror_send(mirror, link, &detach);
	link->attachment = 0;
}

bool weft__mirror_text_valid(const char *text, size_t max_bytes)
{
	size_t len = 0;

	while (text[len] >= ' ' && text[len] <= '~')
		len++;
	return !text[len] && len <= max_bytes;
}

void weft__mirror_link_set(struct mirror_link *link, const char *name, const char *address, uint64_t attachment)
{
	link->attachment = attachment;
	snprintf(link->name, sizeof link->name, "%s", name);
	snprintf(link->address, sizeof link->address, "%s", address);
}

static bool is_valid(const struct mirror *mirror, const Pb__MirrorMessage *message)
{
	return message && message->group == mirror->opts.group && message->type != PB__MIRROR_MESSAGE__TYPE__NONE &&
	       (unsigned int)message->type <= PB__MIRROR_MESSAGE__TYPE__PRESENCE_ACK && message->index <= INT64_MAX &&
	       (message->attachment || message->type >= PB__MIRROR_MESSAGE__TYPE__PRESENCE) &&
	       weft__mirror_text_valid(message->name, RAFT_NAME_MAX) &&
	       weft__mirror_text_valid(message->address, RAFT_ADDRESS_MAX) &&
	       weft__mirror_text_valid(message->zone, MIRROR_ZONE_MAX);
}

int weft__mirror_receive(struct mirror *mirror, const char *name, const void *data, size_t len_bytes, uint64_t now_ns)
{
	const Pb__MirrorMessage *message = pb__mirror_message__unpack(weft__scratch_reset(&mirror->scratch), len_bytes,
								      data);
	struct mirror_attempt *attempt = weft__mirror_attempt_at(mirror, name);
	struct mirror_link stranger;

	mirror->now_ns = now_ns;
	if (!is_valid(mirror, message))
		return -WEFT_EPROTO;
	if (message->type == PB__MIRROR_MESSAGE__TYPE__PRESENCE)
		return weft__mirror_on_root_reports(mirror, name, message);
	if (message->type == PB__MIRROR_MESSAGE__TYPE__PRESENCE_ACK) {
		if (!mirror->is_mirror)
			weft__mirror_on_acked(mirror, message);
		return 0;
	}
	if (message->type == PB__MIRROR_MESSAGE__TYPE__ATTACH) {
		weft__mirror_on_attach(mirror, name, message);
		return 0;
	}
	if (mirror_link_is(&mirror->parent, name, message->attachment))
		return weft__mirror_from_parent(mirror, message);
	if (attempt && attempt->candidate.attachment == message->attachment)
		return weft__mirror_from_candidate(mirror, attempt, message);
	FOR_EACH_CHILD(child, mirror)
		if (mirror_link_is(&child->link, name, message->attachment))
			return weft__mirror_from_child(mirror, child, message);
	/* The sender still believes in an attachment that has ended here. */
	if (message->type == PB__MIRROR_MESSAGE__TYPE__HEARTBEAT || message->type == PB__MIRROR_MESSAGE__TYPE__ACK) {
		weft__mirror_link_set(&stranger, name, "", message->attachment);
		weft__mirror_detach(mirror, &stranger);
	}
	return 0;
}

void weft__mirror_peer_down(struct mirror *mirror, const char *name)
{
	struct mirror_attempt *attempt = weft__mirror_attempt_at(mirror, name);

	FOR_EACH_CHILD(child, mirror)
		if (strcmp(child->link.name, name) == 0)
			weft__mirror_drop_child(mirror, child);
	if (mirror->parent.attachment && strcmp(mirror->parent.name, name) == 0)
		weft__mirror_drop_parent(mirror);
	if (attempt)
		weft__mirror_candidate_failed(mirror, attempt);
}

/* A leader that knows no mirrors ends their sessions, so under it they get no lease. */
static void take_root(struct mirror *mirror, const struct mirror_root *root)
{
	const struct raft_member *record = weft__raft_membership_find(root->membership, root->leader);
	uint64_t leader = record && weft__level_of(record) >= FEATURE_LEVEL_MIRRORS ? root->leader : 0;

	if (leader && (leader != mirror->leader || root->term != mirror->term))
		mirror->heartbeat_ns = 0;
	mirror->log = root->log;
	mirror->membership = root->membership;
	mirror->applied_index = root->applied_index;
	mirror->leader = leader;
	mirror->term = root->term;
	if (leader)
		mirror->lease = (struct mirror_lease){root->applied_index, mirror->now_ns + MIRROR_LEASE_NS};
}

uint64_t weft__mirror_poll(struct mirror *mirror, const struct mirror_root *root, uint64_t now_ns)
{
	uint64_t upstream_ns, children_ns;

	WEFT_ASSERT(mirror->is_mirror == !root);
	mirror->now_ns = now_ns;
	if (root)
		take_root(mirror, root);
	upstream_ns = root ? weft__mirror_poll_presence(mirror) : weft__mirror_poll_parent(mirror);
	children_ns = weft__mirror_poll_children(mirror);
	return MIN(upstream_ns, children_ns);
}

void weft__mirror_status(const struct mirror *mirror, uint64_t now_ns, struct mirror_status *out)
{
	*out = (struct mirror_status){
		.is_mirror = mirror->is_mirror,
		.is_current = now_ns < mirror_current_until(mirror),
		.is_loading = mirror->loaded_bytes != 0,
		.lease_end_ns = mirror->latest.end_ns,
		.leader = now_ns < mirror->latest.end_ns ? mirror->leader : 0,
		.term = mirror->term,
		.applied_index = mirror->applied_index,
		.commit_index = MAX(mirror->latest.index, mirror->applied_index),
		.route_changes = mirror->route_changes,
		.parent = mirror->parent.attachment ? mirror->parent.name : "",
		.has_contact = weft__mirror_has_contact(mirror),
		.depth = mirror->depth,
	};
	FOR_EACH_CHILD(child, mirror)
		out->child_count++;
}

const struct raft_membership *weft__mirror_membership(const struct mirror *mirror)
{
	return &mirror->members;
}
