/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which mirrors are alive. Each one reports itself periodically, records are batched on their way up the tree, and only the leader
 * keeps a table of them. Nothing is written to the log. Acknowledgements retrace the batches' path down the tree.
 */
#include "mirror/mirror_private.h"

#include <stdlib.h>
#include <weft/hash.h>

#define REPORT_NS (400 * MIRROR_MS) /* with every second heartbeat */
#define FLUSH_NS (20 * MIRROR_MS)   /* short, so that a report from any depth is acknowledged in time */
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

/* Two addresses that keep reporting are a mirror and its clone. Then the name stays where it is until both are silent. */
static void note_address(struct mirror *mirror, struct mirror_record *record, const char *address)
{
	uint64_t addresses = weft_hash_string(record->member.address) ^ weft_hash_string(address);
	struct mirror_contest *contest = &record->contested;

	if (!record->heard_ns || mirror_record_is_silent(record, mirror->now_ns)) {
		*contest = (struct mirror_contest){0};
	} else if (addresses && (addresses != contest->addresses || mirror->now_ns >= contest->until_ns)) {
		*contest = (struct mirror_contest){addresses, mirror->now_ns, record->heard_ns + MIRROR_SILENT_NS};
	} else if (addresses && contest->until_ns != MIRROR_NEVER) {
		contest->until_ns = record->heard_ns + MIRROR_SILENT_NS;
		if (mirror->now_ns > contest->since_ns + MIRROR_SILENT_NS)
			contest->until_ns = MIRROR_NEVER;
	}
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
	note_address(mirror, record, report->address);
	memcpy(record->member.address, report->address, strlen(report->address) + 1);
	memcpy(record->parent, report->parent, strlen(report->parent) + 1);
	record->member.flags = (uint16_t)report->flags;
	record->member.priority = (uint8_t)report->priority;
	record->state = (enum mirror_state)report->state;
	record->applied_index = report->index;
	record->heard_ns = mirror->now_ns;
	return 0;
}

static int store_list(struct mirror *mirror, ProtobufCBinaryData list)
{
	const Pb__PresenceList *reports = pb__presence_list__unpack(&mirror->scratch.allocator, list.len, list.data);
	int rc = 0;

	for (size_t i = 0; reports && i < reports->n_records; i++)
		rc = store(mirror, reports->records[i]) ?: rc;
	return reports ? rc : -WEFT_EPROTO;
}

/* false: the list is dropped. */
static bool enqueue(struct mirror *mirror, ProtobufCBinaryData list, bool is_urgent)
{
	struct mirror_presence *presence = &mirror->presence;

	if ((mirror->is_mirror && !mirror->parent.attachment) ||
	    presence->outgoing_bytes + list.len > presence->max_bytes)
		return false;
	if (!presence->outgoing_bytes)
		presence->flush_ns = mirror->now_ns + FLUSH_NS;
	memcpy(presence->outgoing + presence->outgoing_bytes, list.data, list.len);
	presence->outgoing_bytes += list.len;
	presence->is_urgent |= is_urgent || presence->outgoing_bytes >= presence->max_bytes / 4;
	return true;
}

void weft__mirror_next_batch(struct mirror *mirror)
{
	struct mirror_presence *presence = &mirror->presence;

	if (presence->outgoing_bytes) {
		presence->batch++;
		presence->batches[presence->batch % MIRROR_BATCHES] = (struct mirror_batch){0};
	}
	presence->outgoing_bytes = 0;
	presence->is_urgent = false;
}

int weft__mirror_on_child_reports(struct mirror *mirror, struct mirror_child *child, const Pb__MirrorMessage *ack)
{
	struct mirror_relay *relay = &child->relays[ack->batch % MIRROR_BATCHES];

	if (!ack->data.len)
		return 0;
	if (mirror->presence.leads_since_ns) {
		if (store_list(mirror, ack->data) < 0)
			return -WEFT_EPROTO;
		*relay = (struct mirror_relay){ack->batch, 0};
		child->heartbeat_due |= ack->is_urgent;
	} else if (enqueue(mirror, ack->data, ack->is_urgent)) {
		*relay = (struct mirror_relay){ack->batch, mirror->presence.batch};
		child->awaits_ack |= ack->is_urgent;
	}
	return 0;
}

int weft__mirror_on_root_reports(struct mirror *mirror, const char *name, const Pb__MirrorMessage *message)
{
	Pb__MirrorMessage reply = MIRROR_MESSAGE(PRESENCE_ACK);
	uint64_t batch = message->batch;
	struct mirror_link link;

	if (!mirror->presence.leads_since_ns)
		return 0;
	if (store_list(mirror, message->data) < 0)
		return -WEFT_EPROTO;
	reply.acked = &batch;
	reply.n_acked = 1;
	reply.margin_ns = mirror->opts.margin_ns - mirror->presence.withheld_ns;
	weft__mirror_link_set(&link, name, "", 0);
	weft__mirror_send(mirror, &link, &reply);
	return 0;
}

/* NULL: it has not been sent, or is too old. */
static struct mirror_batch *sent_batch(struct mirror_presence *presence, uint64_t number)
{
	return number < presence->batch && presence->batch - number < MIRROR_BATCHES
		       ? &presence->batches[number % MIRROR_BATCHES]
		       : NULL;
}

void weft__mirror_on_acked(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	struct mirror_presence *presence = &mirror->presence;

	for (size_t i = 0; i < message->n_acked; i++) {
		struct mirror_batch *batch = sent_batch(presence, message->acked[i]);

		if (!batch)
			continue;
		batch->is_acked = true;
		presence->acked_ns = MAX(presence->acked_ns, batch->report_ns);
		presence->margin_ns = message->margin_ns;
		if (mirror->is_mirror)
			mirror->heartbeat_ns = 0;
		FOR_EACH_CHILD(child, mirror)
			child->heartbeat_due |= child->awaits_ack;
	}
}

size_t weft__mirror_collect_acked(struct mirror *mirror, struct mirror_child *child, uint64_t out[MIRROR_BATCHES])
{
	size_t count = 0;

	for (struct mirror_relay *relay = child->relays; relay < child->relays + MIRROR_BATCHES; relay++) {
		const struct mirror_batch *carrier = sent_batch(&mirror->presence, relay->carrier);

		if (relay->number && (!relay->carrier || (carrier && carrier->is_acked))) {
			out[count++] = relay->number;
			relay->number = 0;
			child->awaits_ack = false;
		}
	}
	return count;
}

void weft__mirror_set_unready(struct mirror *mirror, bool is_unready)
{
	mirror->is_unready = is_unready;
}

void weft__mirror_limit_margin(struct mirror *mirror, uint64_t margin_ns)
{
	mirror->presence.withheld_ns = mirror->opts.margin_ns - MIN(margin_ns, mirror->opts.margin_ns);
}

static enum mirror_state own_state(const struct mirror *mirror)
{
	if (mirror->loaded_bytes || !mirror->was_current)
		return MIRROR_RESTORING;
	return mirror->now_ns < mirror_current_until(mirror) && !mirror->is_unready ? MIRROR_CURRENT : MIRROR_LAGGING;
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
	if (enqueue(mirror, mirror_bytes(packed, pb__presence_list__pack(&list, packed)), is_urgent))
		presence->batches[presence->batch % MIRROR_BATCHES].report_ns = mirror->now_ns;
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
	if (presence->leads_since_ns)
		presence->margin_ns = mirror->opts.margin_ns - presence->withheld_ns;
	if (mirror->now_ns < presence->next_ns && !presence->is_urgent)
		return presence->outgoing_bytes ? presence->next_ns : MIRROR_NEVER;
	expire(mirror);
	leader = weft__raft_membership_find(mirror->membership, mirror->leader);
	if (presence->outgoing_bytes && leader && !presence->leads_since_ns) {
		weft__mirror_link_set(&link, leader->name, leader->address, 0);
		message.data = mirror_bytes(presence->outgoing, presence->outgoing_bytes);
		message.batch = presence->batch;
		weft__mirror_send(mirror, &link, &message);
	}
	weft__mirror_next_batch(mirror);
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

uint64_t weft__mirror_table_age_ns(const struct mirror *mirror, uint64_t now_ns)
{
	uint64_t since_ns = mirror->presence.leads_since_ns;

	return since_ns && now_ns > since_ns ? now_ns - since_ns : 0;
}

bool weft__mirror_knows_all(const struct mirror *mirror, uint64_t now_ns)
{
	return weft__mirror_table_age_ns(mirror, now_ns) >= MIRROR_SILENT_NS;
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
