/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Joining through seeds, reconnecting to dead members to heal partitions, and leaving.
 */
#include "overlay/membership/state.h"

#include <stdio.h>
#include <weft_internal/backoff.h>

#define SEEDS_MAX 256
#define REMEMBERED_MAX 32
#define RECONNECT_NS OVERLAY_SECOND
#define RECONNECT_SHARE 8 /* attempts per second that one dead member gets from the whole cluster, at most */
#define RECONNECT_BATCH 4 /* and that one member makes */
#define LEAVE_FANOUT 3
#define LEAVE_ROUNDS 10

static struct weft__member_contact *find_contact(const struct weft__membership *m, uint64_t id)
{
	for (unsigned int i = 0; i < m->contact_count; i++)
		if (m->contacts[i].id == id)
			return &m->contacts[i];
	return NULL;
}

/* At the limit for its kind, a contact replaces a random one that has served its purpose. NULL: none has, or no memory. */
static struct weft__member_contact *add_contact(struct weft__membership *m, bool is_seed)
{
	struct weft__member_contact *contacts, *victim = NULL;
	unsigned int count = 0, joined = 0;

	for (unsigned int i = 0; i < m->contact_count; i++) {
		if (m->contacts[i].is_seed != is_seed)
			continue;
		count++;
		if (m->contacts[i].has_joined && random_below(m, ++joined) == 0)
			victim = &m->contacts[i];
	}
	if (count >= (is_seed ? SEEDS_MAX : REMEMBERED_MAX))
		return victim;
	contacts = realloc(m->contacts, (m->contact_count + 1) * sizeof *contacts);
	if (!contacts)
		return NULL;
	m->contacts = contacts;
	return &contacts[m->contact_count++];
}

static void set_contact(struct weft__member_contact *contact, const char *name, const char *addresses)
{
	*contact = (struct weft__member_contact){.id = weft_overlay_id(name)};
	snprintf(contact->name, sizeof contact->name, "%s", name);
	snprintf(contact->addresses, sizeof contact->addresses, "%s", addresses);
}

void weft__join_remember(struct weft__membership *m, const struct weft__profile *profile)
{
	struct weft__member_contact *contact = find_contact(m, profile->id);

	if (contact && contact->is_seed)
		return;
	contact = contact ? contact : add_contact(m, false);
	if (contact) {
		set_contact(contact, profile->name, profile->addresses);
		contact->has_joined = true;
	}
}

void weft__join_dial(struct weft__membership *m, const struct weft__member_record *record)
{
	struct weft__profile_text text;

	if (weft__profile_decode(record, &text))
		set_contact(&m->dialled, text.name, text.addresses);
}

bool weft__membership_locate(const struct weft__membership *m, uint64_t id, struct weft_overlay_member *out)
{
	const struct weft__member_contact *contact = &m->dialled;

	if (!id || contact->id != id) {
		uint32_t slot = weft__directory_slot(m->directory, id);

		if (entry_at(m, slot)) {
			weft__members_describe(m, slot, out);
			return true;
		}
		contact = find_contact(m, id);
	}
	if (contact)
		*out = (struct weft_overlay_member){.id = id,
						    .name = contact->name,
						    .addresses = contact->addresses,
						    .zone = ""};
	return contact != NULL;
}

static void try_seed(struct weft__membership *m, struct weft__member_contact *seed)
{
	seed->attempts += seed->attempts < 2;
	seed->has_joined = is_live(entry_of(m, seed->id));
	/* A seed that has pinged this member is in the table, but their tables have yet to be compared. */
	if (seed->has_joined && seed->attempts > 1)
		return;
	seed->retry_ns = now_of(m) + weft__backoff_next(&seed->retry_mean_ns, m->interval_ns / 2, RECONNECT_NS,
							seed->id + now_of(m));
	if (!seed->has_joined)
		m->dialled = *seed;
	weft__heartbeat_join(m, seed->id);
}

int weft__membership_join(struct weft__membership *m, const char *name, const char *addresses)
{
	uint64_t id = weft_overlay_id(name);
	struct weft__member_contact *seed = find_contact(m, id);

	addresses = addresses ? addresses : "";
	if (!name[0] || strlen(name) > WEFT_NAME_MAX || strlen(addresses) > PROFILE_TEXT_MAX)
		return weft_set_error(WEFT_EINVAL,
				      "a seed needs a name of 1 to %d bytes and at most %d bytes of addresses",
				      WEFT_NAME_MAX, PROFILE_TEXT_MAX);
	if (id == m->context->id || m->is_leaving || m->is_superseded ||
	    (seed && seed->is_seed && strcmp(seed->addresses, addresses) == 0 && is_live(entry_of(m, id))))
		return 0;
	seed = seed ? seed : add_contact(m, true);
	if (!seed)
		return weft_set_error(WEFT_ENOMEM, "no room for the seed %s; at most %d can be waiting for an answer",
				      name, SEEDS_MAX);
	set_contact(seed, name, addresses);
	seed->is_seed = true;
	try_seed(m, seed);
	return 0;
}

static void send_query(struct weft__membership *m, uint64_t to)
{
	uint8_t bytes[16];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__encode_uint(&out, m->topology.stamp.version, 8);
	weft__encode_uint(&out, m->topology.stamp.hash, 8);
	send_message(m, to, MEMBERSHIP_QUERY, &out);
}

/* A random usable member, other than this one, that the topology lets id link to; or NO_SLOT. */
static uint32_t random_partner(const struct weft__membership *m, uint64_t id)
{
	const struct weft__directory *directory = m->directory;
	uint32_t start = random_below(m, directory->ring_count);

	for (uint32_t i = 0; i < directory->ring_count; i++) {
		const struct weft__ring_position *at = &directory->ring[(start + i) % directory->ring_count];

		if (at->slot != m->self && at->id != id && is_live(entry_at(m, at->slot)) &&
		    weft__topology_allows(&m->topology, m->hub, id, at->id))
			return at->slot;
	}
	return NO_SLOT;
}

/* A member that the topology has cut off asks for a newer topology, or for a member that it may link to. */
bool weft__join_receive_query(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	uint8_t bytes[RECORD_MAX];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	struct weft__topology_stamp stamp;
	struct weft__member_record record;
	uint32_t slot;

	stamp.version = weft__decode_uint(&frame->body, 8);
	stamp.hash = weft__decode_uint(&frame->body, 8);
	if (frame->body.failed || frame->body.left_bytes)
		return false;
	if (!entry_of(m, frame->from) && !find_contact(m, frame->from))
		set_contact(&m->dialled, frame->from_name, "");
	if (weft__topology_is_newer(m->topology.stamp, stamp)) {
		weft__switch_send(m, frame->from);
	} else if (weft__topology_is_newer(stamp, m->topology.stamp)) {
		send_query(m, frame->from);
	} else if ((slot = random_partner(m, frame->from)) != NO_SLOT) {
		record = weft__members_record(m, slot);
		weft__member_record_encode(&out, &record);
		send_message(m, frame->from, MEMBERSHIP_REFERRAL, &out);
	}
	return true;
}

bool weft__join_receive_referral(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	struct weft__member_record record;

	if (!weft__member_record_decode(m->directory, &frame->body, &record) || frame->body.left_bytes)
		return false;
	if (record.id != m->context->id && !is_live(entry_at(m, record.slot)) &&
	    weft__membership_may_link(m, record.id)) {
		weft__join_dial(m, &record);
		weft__heartbeat_join(m, record.id);
	}
	return true;
}

static bool is_lost(const struct weft__membership *m, const struct weft__member_contact *contact)
{
	const struct weft__member_entry *entry = entry_of(m, contact->id);

	return contact->has_joined && (contact->is_seed ? !is_live(entry) : !entry);
}

/* The id of the nth among the lost contacts and then the dead members. Selects its address. */
static uint64_t select_lost(struct weft__membership *m, unsigned int n)
{
	for (unsigned int i = 0; i < m->contact_count; i++) {
		if (is_lost(m, &m->contacts[i]) && n-- == 0) {
			m->dialled = m->contacts[i];
			return m->dialled.id;
		}
	}
	m->dialled.id = 0;
	for (const struct weft__member_entry *entry = m->entries;; entry++) {
		WEFT_ASSERT(entry < m->entries + m->entry_count);
		if (entry->profile && entry->state == WEFT_OVERLAY_DEAD && n-- == 0)
			return profile_of(m, entry)->id;
	}
}

/* Takes the lost members in turn, so that a few live ones are soon found among many dead. */
static void reconnect(struct weft__membership *m)
{
	unsigned int lost = m->counts[WEFT_OVERLAY_DEAD], attempts;

	for (unsigned int i = 0; i < m->contact_count; i++)
		lost += is_lost(m, &m->contacts[i]);
	attempts = (RECONNECT_SHARE * lost + random_below(m, live_count(m))) / live_count(m);
	for (unsigned int i = 0; i < attempts && i < lost && i < RECONNECT_BATCH; i++) {
		uint64_t id = select_lost(m, m->next_lost++ % lost);

		if (weft__membership_may_link(m, id))
			weft__heartbeat_join(m, id);
		else
			send_query(m, id);
	}
}

/* A restricted topology lets this member link to only a few of the lost ones, which get a turn of their own. */
static void reconnect_named(struct weft__membership *m)
{
	const struct weft__topology *topology = &m->topology;

	for (unsigned int i = 0; i < topology->count; i++) {
		uint64_t id = topology->names[m->next_named++ % topology->count];
		const struct weft__member_entry *entry = entry_of(m, id);

		if ((entry ? entry->state == WEFT_OVERLAY_DEAD : find_contact(m, id) != NULL) &&
		    weft__membership_may_link(m, id)) {
			weft__heartbeat_join(m, id);
			return;
		}
	}
}

void weft__join_round(struct weft__membership *m)
{
	m->dialled.id = 0;
	for (unsigned int i = 0; i < m->contact_count; i++)
		if (!m->contacts[i].has_joined && now_of(m) >= m->contacts[i].retry_ns)
			try_seed(m, &m->contacts[i]);
	if (now_of(m) < m->reconnect_ns)
		return;
	m->reconnect_ns = now_of(m) + RECONNECT_NS - m->interval_ns / 2;
	if (now_of(m) < m->overloaded_until_ns) /* the dead may only be too busy, and each attempt is a handshake */
		m->reconnect_ns += m->health / HEALTH_STEP * RECONNECT_NS;
	reconnect_named(m);
	reconnect(m);
}

void weft__leave_round(struct weft__membership *m)
{
	m->has_left |= m->leave_rounds++ == LEAVE_ROUNDS;
	for (unsigned int i = 0; !m->has_left && i < m->peer_count; i++) {
		if (m->peers[i]->is_neighbour) {
			weft__gossip_flush(m, m->peers[i]);
			weft__heartbeat_ping(m, m->peers[i]);
		}
	}
	/* The neighbours may all be leaving too. */
	for (unsigned int i = 0; !m->has_left && (m->leave_rounds > 1 || !m->neighbour_count) && i < LEAVE_FANOUT;
	     i++) {
		uint32_t slot = random_partner(m, m->context->id);

		if (slot != NO_SLOT)
			weft__heartbeat_join(m, profile_of(m, &m->entries[slot])->id);
	}
}

bool weft__membership_leave(struct weft__membership *m)
{
	if (!m->is_leaving && !m->is_superseded) {
		m->is_leaving = true;
		weft__members_declare(m, m->self, WEFT_OVERLAY_LEFT);
		weft__leave_round(m);
	}
	return m->has_left || m->is_superseded || live_count(m) == 0;
}
