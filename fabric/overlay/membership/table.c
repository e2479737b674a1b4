/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member table: which of two reports wins, refutation, flap damping and expiry.
 */
#include "overlay/membership/state.h"
#include "overlay/own_name.h"

#include <weft/log.h>
#include <weft/problem.h>

#define SWEEP_NS (10 * OVERLAY_SECOND)
#define TOMBSTONE_SWEEPS 60
#define HOLD_ROUNDS 3       /* a member is suspect for this long before a report of its death is believed */
#define LONG_HOLD_ROUNDS 12 /* if the report came without a suspicion before it, as after a partition */
#define FLAPS_MAX 3
#define RESTART_STEP 64 /* skips the incarnations of a predecessor that are still on their way */
#define CONFLICTS_MAX 3
#define ESTABLISHED_CONFLICTS_MAX 8
#define ESTABLISHED_ROUNDS 10 /* in the cluster before the first conflict */
#define CONFLICT_WINDOW_NS (60 * OVERLAY_SECOND)

_Static_assert(sizeof(struct weft__member_entry) == 8, "10,000 simulated members hold 10^8 entries");

struct weft__member_record weft__members_record(const struct weft__membership *m, uint32_t slot)
{
	const struct weft__member_entry *entry = &m->entries[slot];
	const struct weft__profile *profile = profile_of(m, entry);

	return (struct weft__member_record){
		.id = profile->id,
		.boot_id = profile->boot_id,
		.incarnation = entry->incarnation,
		.state = entry->state,
		.profile = profile->wire,
		.profile_bytes = profile->wire_bytes,
		.slot = slot,
		.ttl = entry->state == WEFT_OVERLAY_LEFT ? entry->timer : 0,
	};
}

void weft__members_describe(const struct weft__membership *m, uint32_t slot, struct weft_overlay_member *out)
{
	const struct weft__member_entry *entry = &m->entries[slot];
	const struct weft__profile *profile = profile_of(m, entry);
	const struct weft__member_peer *peer = weft__peers_find(m, profile->id);

	*out = (struct weft_overlay_member){
		.id = profile->id,
		.name = profile->name,
		.addresses = profile->addresses,
		.zone = profile->zone,
		.boot_id = profile->boot_id,
		.incarnation = entry->incarnation,
		.state = (enum weft_overlay_state)entry->state,
		.reason = (enum weft_overlay_reason)entry->reason,
		.is_neighbour = peer && peer->is_neighbour,
		.rtt_ns = peer && peer->is_neighbour ? peer->rtt_ns : 0,
	};
}

/* Adds an entry to the counts and digests, or with step -1 takes it out. */
static void account(struct weft__membership *m, const struct weft__member_entry *entry, int step)
{
	const struct weft__profile *profile;
	uint64_t hash;

	if (!entry->profile)
		return;
	if (is_hidden(entry))
		m->hidden_count += (unsigned int)step;
	else
		m->counts[entry->state] += (unsigned int)step;
	/* Tombstones expire at different times on different members, so digests leave them out. */
	if (!is_live(entry))
		return;
	profile = profile_of(m, entry);
	hash = weft_hash_u64(profile->id + 3 * profile->boot_id + ((uint64_t)entry->incarnation << 32) + entry->state);
	m->digest ^= hash;
	m->range_digests[profile->id >> (64 - DIGEST_BITS)] ^= (uint32_t)hash;
}

static void notify(struct weft__membership *m, const struct weft_overlay_member *member)
{
	if (m->context->io.on_member)
		m->context->io.on_member(member, m->context->io.user);
}

/* Tells the protocols above that a process is gone or dead. */
static void retire(struct weft__membership *m, uint64_t id, bool was_live)
{
	struct weft__member_peer *peer = weft__peers_find(m, id);

	if (peer)
		weft__peers_reset(m, peer);
	if (was_live && id != m->context->id)
		m->opts.member_gone(m->opts.user, id);
}

/* Every change to an entry, but for its timers and its removal, goes through here. */
static void store(struct weft__membership *m, uint32_t slot, struct weft__member_entry entry)
{
	const struct weft__member_entry old = m->entries[slot];
	bool is_other_process = old.profile != entry.profile;
	uint64_t id = profile_of(m, &entry)->id;

	account(m, &old, -1);
	account(m, &entry, 1);
	m->entries[slot] = entry;
	if (entry.state == WEFT_OVERLAY_SUSPECT)
		weft__bitmap_set(&m->suspects, slot);
	else
		weft__bitmap_clear(&m->suspects, slot);
	if (m->dialled.id == id)
		m->dialled.id = 0;
	m->changed_ns = now_of(m);
	m->is_graph_stale = true;
	if (is_live(&old) && (is_other_process || !is_live(&entry)))
		retire(m, id, true);
	weft__gossip_spread(m, slot);
	if (old.profile)
		m->urgent_until_ns = now_of(m) + m->interval_ns;
	weft__membership_schedule(m, is_other_process || old.state != entry.state);
	if (is_other_process || old.state != entry.state) {
		struct weft_overlay_member member;

		weft__members_describe(m, slot, &member);
		if (!is_hidden(&entry) && (slot != m->self || old.profile))
			notify(m, &member);
	}
	if (is_other_process && old.profile)
		weft__directory_release(m->directory, profile_of(m, &old));
}

/* The entry after the same process has changed to a state. */
static struct weft__member_entry changed(struct weft__member_entry entry, enum weft_overlay_state state)
{
	static const uint8_t reasons[] = {WEFT_OVERLAY_REFUTED, WEFT_OVERLAY_UNRESPONSIVE, WEFT_OVERLAY_TIMED_OUT,
					  WEFT_OVERLAY_SHUT_DOWN};
	bool was_live = is_live(&entry);

	if (state != entry.state)
		entry.reason = reasons[state] & 7u;
	entry.state = state;
	entry.is_reported_dead = false;
	entry.timer = is_live(&entry) ? HOLD_ROUNDS : TOMBSTONE_SWEEPS;
	if (!is_live(&entry))
		entry.is_damped = false;
	if (was_live && state == WEFT_OVERLAY_DEAD) {
		if (entry.flaps < FLAPS_MAX)
			entry.flaps++;
		entry.has_flapped = true;
	} else if (!was_live && is_live(&entry)) {
		entry.is_damped = entry.flaps == FLAPS_MAX;
		entry.reason = entry.is_damped ? WEFT_OVERLAY_DAMPED : WEFT_OVERLAY_RECOVERED;
	}
	return entry;
}

static bool reserve(struct weft__membership *m, uint32_t slot)
{
	uint32_t step = slot < 1024 ? 64 : 1024, count = (slot / step + 1) * step;
	struct weft__member_entry *entries;

	if (slot < m->entry_count)
		return true;
	entries = weft__bitmap_reserve(&m->suspects, count) ? realloc(m->entries, count * sizeof *entries) : NULL;
	if (!entries)
		return false;
	memset(entries + m->entry_count, 0, (count - m->entry_count) * sizeof *entries);
	m->entries = entries;
	m->entry_count = count;
	return true;
}

/* Stores a process that the table lacks. Without memory it is skipped, and anti-entropy brings it again. */
static uint32_t add_process(struct weft__membership *m, const struct weft__member_record *record,
			    enum weft_overlay_reason reason)
{
	struct weft__profile *profile = weft__directory_acquire(m->directory, record);
	struct weft__member_entry entry = {.incarnation = record->incarnation, .reason = reason & 7u};

	if (!profile)
		return NO_SLOT;
	if (!reserve(m, profile->slot)) {
		weft__directory_release(m->directory, profile);
		return NO_SLOT;
	}
	if (record->id == m->context->id)
		m->self = profile->slot;
	else if (!m->joined_ns)
		m->joined_ns = now_of(m);
	entry.profile = profile->index;
	entry = changed(entry, record->state);
	if (reason == WEFT_OVERLAY_JOINED && record->state == WEFT_OVERLAY_LEFT) {
		/* A copy expires before its source, so that members cannot keep a tombstone alive by passing it on. */
		entry.timer = (record->ttl - 1) & 63u;
		entry.reason = WEFT_OVERLAY_JOINED; /* which hides it */
	}
	store(m, profile->slot, entry);
	return profile->slot;
}

bool weft__members_add_self(struct weft__membership *m, const struct weft__member_record *record)
{
	return add_process(m, record, WEFT_OVERLAY_JOINED) != NO_SLOT;
}

static bool has_room(struct weft__membership *m)
{
	bool is_full = live_count(m) + m->counts[WEFT_OVERLAY_DEAD] + m->counts[WEFT_OVERLAY_LEFT] + m->hidden_count >=
		       WEFT_OVERLAY_MEMBERS_MAX;

	if (is_full && !m->is_full) {
		weft_log(WEFT_LOG_WARN, "overlay", "the member table is full at %d entries; new members are ignored",
			 WEFT_OVERLAY_MEMBERS_MAX);
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "overlay", "table", WEFT_PROBLEM_RECENT_NS,
				   "is full, so new members are ignored");
	}
	m->is_full = is_full;
	return !is_full;
}

/* Positive if the record wins over the entry. The order is total, so all members end up with the same winner. */
static int compare(const struct weft__membership *m, const struct weft__member_record *record,
		   const struct weft__member_entry *entry)
{
	uint64_t boot_id = profile_of(m, entry)->boot_id;

	if (record->incarnation != entry->incarnation)
		return record->incarnation > entry->incarnation ? 1 : -1;
	if (record->boot_id != boot_id)
		return record->boot_id > boot_id ? 1 : -1;
	return (int)record->state - (int)entry->state;
}

/*
 * A predecessor's records stop coming; a rival's do not. Either process may see the conflict first, so an established member
 * holds out longer than a newcomer, and starts counting again for each new rival.
 */
static bool loses_name(struct weft__membership *m, uint64_t rival_boot_id)
{
	struct weft__member_entry self = changed(m->entries[m->self], WEFT_OVERLAY_LEFT);

	if (!m->name_conflicts || now_of(m) - m->name_conflict_ns > CONFLICT_WINDOW_NS) {
		m->name_conflicts = 0;
		m->is_established = m->joined_ns && now_of(m) - m->joined_ns >= ESTABLISHED_ROUNDS * m->interval_ns;
	}
	if (m->is_established && rival_boot_id != m->rival_boot_id)
		m->name_conflicts = 0;
	m->rival_boot_id = rival_boot_id;
	m->name_conflict_ns = now_of(m);
	if (++m->name_conflicts <= (m->is_established ? ESTABLISHED_CONFLICTS_MAX : CONFLICTS_MAX))
		return false;
	weft_log(WEFT_LOG_ERROR, "overlay", "another live member is called %s; restart this one under its own name",
		 profile_of(m, &self)->name);
	weft_problem_raise(WEFT_PROBLEM_CRITICAL, "overlay", "name", WEFT_NEVER,
			   "is taken by another member: restart this one under its own");
	m->is_superseded = true;
	self.reason = WEFT_OVERLAY_RESTARTED;
	store(m, m->self, self);
	return true;
}

void weft__membership_set_unconfirmed(struct weft__membership *m, bool is_unconfirmed)
{
	m->is_unconfirmed = is_unconfirmed;
}

bool weft__members_refute(struct weft__membership *m, const struct weft__member_record *record)
{
	struct weft__member_entry self = m->entries[m->self];
	bool is_other_process = record->boot_id != m->context->boot_id;
	uint32_t incarnation = record->incarnation + (is_other_process ? RESTART_STEP : 1);

	if (!is_live(&self) || compare(m, record, &self) <= 0 || incarnation > INCARNATION_MAX)
		return false;
	if (is_other_process && record->state <= WEFT_OVERLAY_SUSPECT && m->is_unconfirmed)
		return false;
	if (now_of(m) <
	    (is_other_process && record->state == WEFT_OVERLAY_ALIVE ? m->yield_until_ns : m->stale_until_ns))
		return false;
	if (is_other_process && record->state == WEFT_OVERLAY_ALIVE && loses_name(m, record->boot_id))
		return false;
	if (!is_other_process) {
		m->context->stats.refutations++;
		weft__detector_raise_health(m);
	}
	self.incarnation = incarnation;
	store(m, m->self, self);
	return true;
}

/* A report of death may be the other side's view of a partition, so the member gets time to refute it. */
static void hold_death(struct weft__membership *m, uint32_t slot, uint32_t incarnation)
{
	struct weft__member_entry entry = m->entries[slot];
	bool is_new = entry.state != WEFT_OVERLAY_SUSPECT || entry.incarnation != incarnation;

	if (is_new)
		entry = changed(entry, WEFT_OVERLAY_SUSPECT);
	if (!entry.is_reported_dead && entry.timer == HOLD_ROUNDS)
		entry.timer = LONG_HOLD_ROUNDS;
	entry.incarnation = incarnation;
	entry.is_reported_dead = true;
	if (is_new)
		store(m, slot, entry);
	else if (entry.timer)
		m->entries[slot] = entry;
	else
		store(m, slot, changed(entry, WEFT_OVERLAY_DEAD));
}

void weft__members_report_dead(struct weft__membership *m, uint32_t slot)
{
	hold_death(m, slot, m->entries[slot].incarnation);
}

static void update(struct weft__membership *m, const struct weft__member_record *record)
{
	struct weft__member_entry entry = m->entries[record->slot];

	if (is_live(&entry) && record->state == WEFT_OVERLAY_DEAD) {
		hold_death(m, record->slot, record->incarnation);
		return;
	}
	if (!is_live(&entry) && record->state <= WEFT_OVERLAY_SUSPECT)
		m->healing_until_ns = now_of(m) + HOLD_ROUNDS * m->interval_ns;
	if (record->incarnation != entry.incarnation)
		weft__detector_refuted(m, record->id);
	entry.incarnation = record->incarnation;
	store(m, record->slot, changed(entry, record->state));
}

static void expire(struct weft__membership *m, uint32_t slot)
{
	const struct weft__member_entry old = m->entries[slot];
	struct weft__profile *profile = profile_of(m, &old);
	struct weft_overlay_member member;

	weft__members_describe(m, slot, &member);
	member.state = old.state == WEFT_OVERLAY_LEFT ? WEFT_OVERLAY_LEFT : WEFT_OVERLAY_DEAD;
	member.reason = WEFT_OVERLAY_EXPIRED;
	member.is_neighbour = false;
	account(m, &old, -1);
	m->entries[slot] = (struct weft__member_entry){0};
	weft__bitmap_clear(&m->suspects, slot);
	retire(m, profile->id, is_live(&old));
	if (old.state != WEFT_OVERLAY_LEFT)
		weft__join_remember(m, profile);
	if (!is_hidden(&old))
		notify(m, &member);
	weft__directory_release(m->directory, profile);
}

void weft__members_merge(struct weft__membership *m, const struct weft__member_record *record,
			 struct weft__member_peer *from)
{
	const struct weft__member_entry *entry = entry_at(m, record->slot);
	uint32_t slot = record->slot;
	int order;

	/* To users, whatever supersedes a hidden tombstone is a new member. */
	if (is_hidden(entry) && record->state != WEFT_OVERLAY_DEAD && compare(m, record, entry) > 0) {
		expire(m, slot);
		entry = NULL;
	}
	if (record->id == m->context->id)
		weft__members_refute(m, record);
	else if (!entry && (record->state <= WEFT_OVERLAY_SUSPECT || record->ttl) && has_room(m))
		slot = add_process(m, record, WEFT_OVERLAY_JOINED);
	else if (is_shown(entry) && compare(m, record, entry) > 0 && record->boot_id != profile_of(m, entry)->boot_id)
		add_process(m, record, WEFT_OVERLAY_RESTARTED);
	else if (is_shown(entry) && compare(m, record, entry) > 0)
		update(m, record);
	entry = entry_at(m, slot);
	if (!entry || !from)
		return;
	order = compare(m, record, entry);
	if (order == 0) {
		weft__bitmap_clear(&from->pending, slot);
	} else if (order < 0) {
		weft__bitmap_set(&from->pending, slot);
		weft__membership_schedule(m, false);
	}
}

void weft__members_declare(struct weft__membership *m, uint32_t slot, enum weft_overlay_state state)
{
	WEFT_ASSERT(is_live(entry_at(m, slot)) && state > m->entries[slot].state);
	store(m, slot, changed(m->entries[slot], state));
}

void weft__members_forget(struct weft__membership *m)
{
	for (uint32_t slot = 0; slot < m->entry_count; slot++)
		if (entry_at(m, slot) && slot != m->self)
			expire(m, slot);
	weft__member_peers_prune(m);
	weft__membership_schedule(m, true);
}

static void sweep(struct weft__membership *m, uint32_t slot)
{
	struct weft__member_entry *entry = &m->entries[slot];

	if (entry->flaps && !entry->has_flapped)
		entry->flaps--;
	entry->has_flapped = false;
	if (entry->flaps <= 1)
		entry->is_damped = false;
	if (!is_live(entry) && slot != m->self && entry->timer-- == 0)
		expire(m, slot);
}

void weft__members_round(struct weft__membership *m)
{
	uint32_t slot = now_of(m) < m->healing_until_ns ? NO_SLOT : weft__bitmap_next(&m->suspects, 0);

	for (; slot != NO_SLOT; slot = weft__bitmap_next(&m->suspects, slot + 1)) {
		struct weft__member_entry *entry = &m->entries[slot];

		if (entry->timer)
			entry->timer--;
		if (!entry->timer && entry->is_reported_dead)
			weft__members_declare(m, slot, WEFT_OVERLAY_DEAD);
	}
	if (now_of(m) < m->sweep_ns)
		return;
	m->sweep_ns = now_of(m) + SWEEP_NS;
	for (slot = 0; slot < m->entry_count; slot++)
		if (m->entries[slot].profile)
			sweep(m, slot);
}
