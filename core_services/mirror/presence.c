/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which mirrors are alive. Each one reports itself periodically, records are batched on their way up the tree, and only the leader
 * keeps a table of them. Nothing is written to the log.
 */
#include "mirror/mirror_private.h"

#include <stdlib.h>

#define REPORT_NS (400 * MIRROR_MS) /* with every second heartbeat */
#define FORGET_NS (60000 * MIRROR_MS)

/* The position of the first record that does not sort before this name and id. */
static unsigned int lower_bound(const struct mirror_presence *presence, const char *name, uint64_t id)
{
	unsigned int low = 0, high = presence->count;

	while (low < high) {
		unsigned int middle = (low + high) / 2;
		const struct raft_member *member = &presence->records[middle]->member;
		int order = strcmp(member->name, name);

		if (order < 0 || (order == 0 && member->id < id))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* The record at that position if it has that name, else NULL. */
static struct mirror_record *named_at(const struct mirror_presence *presence, unsigned int at, const char *name)
{
	return at < presence->count && strcmp(presence->records[at]->member.name, name) == 0 ? presence->records[at]
											     : NULL;
}

/* NULL: the table is full, or memory is. */
static struct mirror_record *find_or_add(struct mirror *mirror, const Pb__Presence *report)
{
	struct mirror_presence *presence = &mirror->presence;
	unsigned int at = lower_bound(presence, report->name, report->id);
	struct mirror_record *record = named_at(presence, at, report->name);

	if (record && record->member.id == report->id)
		return record;
	if (!presence->records)
		presence->records = calloc(MIRRORS_MAX, sizeof(struct mirror_record *));
	record = presence->records && presence->count < MIRRORS_MAX ? calloc(1, sizeof *record) : NULL;
	if (!record)
		return NULL;
	memmove(&presence->records[at + 1], &presence->records[at],
		(presence->count++ - at) * sizeof(struct mirror_record *));
	presence->records[at] = record;
	record->member.id = report->id;
	memcpy(record->member.name, report->name, strlen(report->name));
	record->first_heard_ns = mirror->now_ns;
	return record;
}

static int store(struct mirror *mirror, const Pb__Presence *report)
{
	struct mirror_record *record;

	if (!report->id || !report->name[0] || report->state > MIRROR_RESTORING || report->flags > UINT16_MAX ||
	    report->priority > UINT8_MAX || !weft__mirror_text_valid(report->name, RAFT_NAME_MAX) ||
	    !weft__mirror_text_valid(report->parent, RAFT_NAME_MAX) ||
	    !weft__mirror_text_valid(report->address, RAFT_ADDRESS_MAX))
		return -WEFT_EPROTO;
	record = find_or_add(mirror, report);
	if (!record) {
		if (!mirror->presence.was_full)
			mirror->opts.calls->table_full(mirror->opts.user, report->name);
		mirror->presence.was_full = true;
		return 0;
	}
	memcpy(record->member.address, report->address, strlen(report->address) + 1);
	memcpy(record->parent, report->parent, strlen(report->parent) + 1);
	record->member.flags = (uint16_t)report->flags;
	record->member.priority = (uint8_t)report->priority;
	record->state = (enum mirror_state)report->state;
	record->applied_index = report->index;
	record->heard_ns = mirror->now_ns;
	return 0;
}

int weft__mirror_take_presence(struct mirror *mirror, ProtobufCBinaryData list, bool is_urgent)
{
	struct mirror_presence *presence = &mirror->presence;
	const Pb__PresenceList *reports;
	int rc = 0;

	if (!list.len)
		return 0;
	if (!presence->leads_since_ns) {
		if ((mirror->parent.attachment || !mirror->is_mirror) &&
		    list.len <= presence->max_bytes - presence->outgoing_bytes) {
			memcpy(presence->outgoing + presence->outgoing_bytes, list.data, list.len);
			presence->outgoing_bytes += list.len;
			presence->is_urgent |= is_urgent || presence->outgoing_bytes >= presence->max_bytes / 4;
		}
		return 0;
	}
	reports = pb__presence_list__unpack(&mirror->scratch.allocator, list.len, list.data);
	for (size_t i = 0; reports && i < reports->n_records; i++)
		rc = store(mirror, reports->records[i]) ?: rc;
	return reports ? rc : -WEFT_EPROTO;
}

static enum mirror_state own_state(const struct mirror *mirror)
{
	if (mirror->loaded_bytes || !mirror->was_current)
		return MIRROR_RESTORING;
	return mirror->now_ns < mirror->lease.end_ns ? MIRROR_CURRENT : MIRROR_LAGGING;
}

/* After a change of route or state the record is urgent: the leader may know nothing of this mirror yet. */
void weft__mirror_report(struct mirror *mirror)
{
	const struct raft_member *self = mirror->opts.self;
	struct mirror_presence *presence = &mirror->presence;
	Pb__Presence report = PB__PRESENCE__INIT, *reports = &report;
	Pb__PresenceList list = PB__PRESENCE_LIST__INIT;
	bool is_urgent = !presence->next_ns || presence->reported != own_state(mirror);
	uint8_t packed[2 * RAFT_NAME_MAX + RAFT_ADDRESS_MAX + 64];

	if (!is_urgent && !(mirror->ack_due && mirror->now_ns >= presence->next_ns))
		return;
	presence->next_ns = mirror->now_ns + REPORT_NS;
	report.id = self->id;
	report.name = (char *)self->name;
	report.address = (char *)self->address;
	report.flags = self->flags;
	report.priority = self->priority;
	report.state = presence->reported = own_state(mirror);
	report.index = mirror->applied_index;
	report.parent = mirror->parent.name;
	list.records = &reports;
	list.n_records = 1;
	(void)weft__mirror_take_presence(mirror, mirror_bytes(packed, pb__presence_list__pack(&list, packed)),
					 is_urgent);
}

void weft__mirror_forget_records(struct mirror *mirror)
{
	struct mirror_presence *presence = &mirror->presence;

	while (presence->count)
		free(presence->records[--presence->count]);
	free(presence->records);
	presence->records = NULL;
	presence->was_full = false;
	presence->leads_since_ns = 0;
}

/* A mirror that restarts may have a new id. Its old record goes once that is silent; if it is not, there are two. */
static bool is_obsolete(struct mirror *mirror, struct mirror_record *record, const struct mirror_record *other)
{
	if (!other || strcmp(other->member.name, record->member.name) != 0)
		return false;
	if (!record->is_duplicate && other->first_heard_ns < record->first_heard_ns &&
	    other->heard_ns > record->first_heard_ns + MIRROR_SILENT_NS) {
		record->is_duplicate = true;
		mirror->opts.calls->duplicate(mirror->opts.user, &record->member);
	}
	return mirror_record_is_silent(record, mirror->now_ns) && other->heard_ns > record->heard_ns;
}

static void expire(struct mirror *mirror)
{
	struct mirror_presence *presence = &mirror->presence;
	unsigned int kept = 0;

	for (unsigned int i = 0; i < presence->count; i++) {
		struct mirror_record *record = presence->records[i];

		if (mirror->now_ns >= record->heard_ns + FORGET_NS + mirror->opts.margin_ns ||
		    weft__raft_membership_find(mirror->membership, record->member.id) ||
		    is_obsolete(mirror, record, kept ? presence->records[kept - 1] : NULL) ||
		    is_obsolete(mirror, record, i + 1 < presence->count ? presence->records[i + 1] : NULL))
			free(record);
		else
			presence->records[kept++] = record;
	}
	presence->count = kept;
}

uint64_t weft__mirror_poll_presence(struct mirror *mirror)
{
	struct mirror_presence *presence = &mirror->presence;
	Pb__MirrorMessage message = MIRROR_MESSAGE(PRESENCE);
	const struct raft_member *leader;
	struct mirror_link link;

	if (mirror->leader != mirror->opts.self->id)
		weft__mirror_forget_records(mirror);
	else if (!presence->leads_since_ns)
		presence->leads_since_ns = mirror->now_ns;
	if (mirror->now_ns < presence->next_ns && !presence->is_urgent)
		return presence->outgoing_bytes ? presence->next_ns : MIRROR_NEVER;
	expire(mirror);
	leader = weft__raft_membership_find(mirror->membership, mirror->leader);
	if (presence->outgoing_bytes && leader && !presence->leads_since_ns) {
		weft__mirror_link_set(&link, leader->name, leader->address, 0);
		message.data = mirror_bytes(presence->outgoing, presence->outgoing_bytes);
		weft__mirror_send(mirror, &link, &message);
	}
	presence->outgoing_bytes = 0;
	presence->is_urgent = false;
	presence->next_ns = mirror->now_ns + MIRROR_HEARTBEAT_NS / 2;
	return MIRROR_NEVER;
}

const struct mirror_record *weft__mirror_record(const struct mirror *mirror, unsigned int nth)
{
	return nth < mirror->presence.count ? mirror->presence.records[nth] : NULL;
}

unsigned int weft__mirror_count(const struct mirror *mirror)
{
	return mirror->presence.count;
}

bool weft__mirror_knows_all(const struct mirror *mirror, uint64_t now_ns)
{
	return mirror->presence.leads_since_ns && now_ns >= mirror->presence.leads_since_ns + MIRROR_SILENT_NS;
}

bool weft__mirror_is_present(const struct mirror *mirror, uint64_t id, const char *name, uint64_t now_ns)
{
	const struct mirror_presence *presence = &mirror->presence;
	const struct mirror_record *record;

	now_ns -= MIN(now_ns, mirror->opts.margin_ns);
	for (unsigned int at = lower_bound(presence, name, 0); (record = named_at(presence, at, name)); at++)
		if (!mirror_record_is_silent(record, now_ns) &&
		    (record->member.id == id || record->state == MIRROR_RESTORING))
			return true;
	return !weft__mirror_knows_all(mirror, now_ns);
}
