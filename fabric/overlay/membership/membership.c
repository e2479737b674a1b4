/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing, timers, dispatch, and reading the table.
 */
#include "overlay/membership/state.h"

/* A death takes 7 rounds, poor health makes them four times as long, and gossip adds some. */
#define DETECTION_ROUNDS 50
#define PROBE_INTERVAL_NS (100 * OVERLAY_MS)
#define PROBE_INTERVAL_MIN_NS OVERLAY_MS
#define PROBE_INTERVAL_MAX_NS (60 * OVERLAY_SECOND)
#define JOINS_HOLD_ROUNDS 8
#define JOINS_HOLD_MAX_NS (4 * OVERLAY_SECOND)
#define UPDATES_PER_ROUND 5
#define REPLACEABLE_NS (2 * OVERLAY_SECOND) /* of silence, after which a cluster gives a name to another process */
#define STALE_NS (OVERLAY_SECOND / 2)       /* for the frames that were queued during a stall */
#define YIELD_NS (5 * OVERLAY_SECOND)       /* for its owner to notice that its name is in doubt */
#define STALL_MIN_NS (OVERLAY_SECOND / 2)   /* less than others need to declare this member dead */
#define STALL_MAX_NS (120 * OVERLAY_SECOND) /* well below the life of a tombstone */

static int add_self(struct weft__membership *m, const struct weft__membership_opts *opts)
{
	uint8_t bytes[PROFILE_MAX];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	struct weft__member_record record = {.id = m->context->id, .boot_id = m->context->boot_id, .profile = bytes};
	struct weft__profile_text text;

	weft__encode_uint(&out, record.boot_id, 8);
	weft__encode_text(&out, opts->name);
	weft__encode_text(&out, opts->addresses ? opts->addresses : "");
	weft__encode_text(&out, opts->zone ? opts->zone : "");
	record.profile_bytes = out.len_bytes;
	if (out.failed || !weft__profile_decode(&record, &text))
		return weft_set_error(WEFT_EINVAL,
				      "a member needs a name of 1 to %d bytes, and addresses and a zone of at most %d "
				      "bytes each, all in printable ASCII",
				      WEFT_NAME_MAX, PROFILE_TEXT_MAX);
	return weft__members_add_self(m, &record) ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for the member table");
}

int weft__membership_open(struct weft__overlay_context *context, const struct weft__membership_opts *opts,
			  struct weft__membership **out)
{
	uint64_t interval_ns = opts->probe_interval_ns ? opts->probe_interval_ns : PROBE_INTERVAL_NS;
	struct weft__membership *m;
	int rc;

	if (interval_ns < PROBE_INTERVAL_MIN_NS || interval_ns > PROBE_INTERVAL_MAX_NS)
		return weft_set_error(WEFT_EINVAL, "the probe interval must be between 1 ms and 60 s");
	m = calloc(1, sizeof *m);
	if (!m)
		return weft_set_error(WEFT_ENOMEM, "no memory for the member table");
	m->context = context;
	m->opts = *opts;
	m->opts.name = m->opts.addresses = m->opts.zone = m->opts.topology = NULL;
	m->opts.probe_interval_ns = m->interval_ns = interval_ns;
	m->directory = opts->directory;
	/* A random phase keeps members that start together from probing together. */
	m->round_ns = context->now_ns + interval_ns / 2 + weft_random_below(&context->random, interval_ns);
	m->next_lost = random_below(m, INT32_MAX);
	m->update_ns = WEFT_NEVER;
	rc = weft__topology_parse(opts->topology ? opts->topology : "hyparview", 0, &m->topology);
	if (rc == 0 && !m->directory)
		rc = weft__member_directory_open(weft_random_next(&context->random), &m->directory);
	if (rc == 0)
		rc = add_self(m, opts);
	if (rc < 0)
		weft__membership_close(&m);
	else
		*out = m;
	return rc;
}

void weft__membership_close(struct weft__membership **membership)
{
	struct weft__membership *m = *membership;

	for (unsigned int i = 0; i < m->peer_count; i++) {
		weft__bitmap_fini(&m->peers[i]->pending);
		free(m->peers[i]);
	}
	for (uint32_t slot = 0; slot < m->entry_count; slot++)
		if (entry_at(m, slot))
			weft__directory_release(m->directory, profile_of(m, &m->entries[slot]));
	if (!m->opts.directory)
		weft__member_directory_close(&m->directory);
	weft__topology_fini(&m->topology);
	weft__bitmap_fini(&m->suspects);
	free(m->contacts);
	free(m->peers);
	free(m->entries);
	free(m);
	*membership = NULL;
}

/* An isolated change is passed on at once. In a large cluster those that follow are batched. */
void weft__membership_schedule(struct weft__membership *m, bool is_stale)
{
	m->is_stale |= is_stale;
	if (m->update_ns != WEFT_NEVER)
		return;
	m->update_ns = m->updated_ns +
		       (live_count(m) > 2 * OVERLAY_SMALL_MEMBERS ? m->interval_ns / UPDATES_PER_ROUND : 0);
	if (m->update_ns < now_of(m))
		m->update_ns = now_of(m);
	weft__overlay_wake_at(m->context, m->update_ns);
}

/* Frames may be handled before the round that is overdue. */
struct weft__membership_stall weft__membership_last_stall(const struct weft__membership *m)
{
	if (!m->joined_ns || now_of(m) < m->round_ns + STALL_MIN_NS)
		return m->last_stall;
	return (struct weft__membership_stall){m->round_ns - MIN(m->round_ns, m->interval_ns), now_of(m)};
}

/* After a long stall the table and the queued frames may name members whose tombstones have expired everywhere else. */
static void check_stall(struct weft__membership *m)
{
	m->last_stall = weft__membership_last_stall(m);
	if (m->joined_ns && now_of(m) >= m->round_ns + REPLACEABLE_NS) {
		m->resumed_ns = now_of(m);
		m->stale_until_ns = now_of(m) + STALE_NS;
		m->yield_until_ns = now_of(m) + YIELD_NS;
	}
	if (now_of(m) < m->round_ns + STALL_MAX_NS)
		return;
	m->round_ns = m->deaf_until_ns = now_of(m) + m->interval_ns;
	weft__members_forget(m);
}

/* Up to 32 members the interval is the configured one. Each doubling beyond that adds half of it. */
static uint64_t healthy_interval(const struct weft__membership *m)
{
	unsigned int halves = 2;

	for (unsigned int count = live_count(m); count >= 2 * OVERLAY_SMALL_MEMBERS; count /= 2)
		halves++;
	return m->opts.probe_interval_ns * halves / 2;
}

/* Poor local health stretches the interval, so that an overloaded member both waits longer and sends less. */
static uint64_t scaled_interval(const struct weft__membership *m)
{
	return healthy_interval(m) * (1 + m->health / HEALTH_STEP);
}

static void run_round(struct weft__membership *m)
{
	bool is_late = now_of(m) - m->round_ns > m->interval_ns / 2;

	if (m->joined_ns && live_count(m) == 1) /* it is cut off */
		m->yield_until_ns = now_of(m) + YIELD_NS;
	if (m->is_leaving) {
		weft__leave_round(m);
	} else {
		weft__detector_round(m, is_late);
		weft__neighbours_round(m);
		weft__join_round(m);
		weft__membership_schedule(m, false);
	}
	m->interval_ns = scaled_interval(m);
	m->round_ns = (is_late ? now_of(m) : m->round_ns) + m->interval_ns;
}

/* Hosts that start together would each be passed on separately by every member. Changes of state are never held back. */
static void flush_gossip(struct weft__membership *m)
{
	bool has_pending = false;

	if (now_of(m) < m->joins.next_ns && now_of(m) >= m->urgent_until_ns)
		return; /* each round brings another update */
	for (unsigned int i = 0; i < m->peer_count; i++) {
		has_pending |= m->peers[i]->pending.count > 0;
		weft__gossip_flush(m, m->peers[i]);
	}
	if (has_pending && live_count(m) > OVERLAY_SMALL_MEMBERS && m->topology.kind == TOPOLOGY_HYPARVIEW)
		weft__throttle_hold(&m->joins, now_of(m), MIN(m->interval_ns, OVERLAY_SECOND),
				    MIN(JOINS_HOLD_ROUNDS * m->interval_ns, JOINS_HOLD_MAX_NS));
}

static void update(struct weft__membership *m)
{
	m->update_ns = WEFT_NEVER;
	m->updated_ns = now_of(m);
	if (m->is_stale) {
		m->is_stale = false;
		if (!m->is_leaving)
			weft__neighbours_update(m);
	}
	flush_gossip(m);
	weft__member_peers_prune(m);
}

void weft__membership_tick(struct weft__membership *m)
{
	if (m->is_superseded) {
		weft__members_forget(m);
		return;
	}
	check_stall(m);
	if (now_of(m) >= m->round_ns)
		run_round(m);
	if (now_of(m) >= m->update_ns)
		update(m);
	weft__overlay_wake_at(m->context, m->round_ns);
	weft__overlay_wake_at(m->context, m->update_ns);
}

bool weft__membership_receive(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	static bool (*const handlers[])(struct weft__membership *, struct weft__overlay_frame *) = {
		[MEMBERSHIP_PING] = weft__heartbeat_receive,
		[MEMBERSHIP_ACK] = weft__heartbeat_receive,
		[MEMBERSHIP_INDIRECT] = weft__detector_receive,
		[MEMBERSHIP_RECORDS] = weft__gossip_receive_records,
		[MEMBERSHIP_RECORDS_ACK] = weft__gossip_receive_ack,
		[MEMBERSHIP_DIGESTS] = weft__gossip_receive_digests,
		[MEMBERSHIP_TOPOLOGY] = weft__switch_receive,
		[MEMBERSHIP_QUERY] = weft__join_receive_query,
		[MEMBERSHIP_REFERRAL] = weft__join_receive_referral,
	};

	if (frame->type >= sizeof handlers / sizeof *handlers)
		return false;
	check_stall(m);
	return m->is_superseded || now_of(m) < m->deaf_until_ns || handlers[frame->type](m, frame);
}

bool weft__membership_find(const struct weft__membership *m, uint64_t id, struct weft_overlay_member *out)
{
	uint32_t slot = weft__directory_slot(m->directory, id);

	if (!is_shown(entry_at(m, slot)))
		return false;
	weft__members_describe(m, slot, out);
	return true;
}

void weft__membership_each(const struct weft__membership *m, weft_overlay_member_fn *visit, void *user)
{
	struct weft_overlay_member member;

	for (uint32_t slot = 0; slot < m->entry_count; slot++) {
		if (is_shown(entry_at(m, slot))) {
			weft__members_describe(m, slot, &member);
			visit(&member, user);
		}
	}
}

void weft__membership_each_neighbour(const struct weft__membership *m, weft_overlay_member_fn *visit, void *user)
{
	struct weft_overlay_member member;

	for (unsigned int i = 0; i < m->peer_count; i++) {
		if (m->peers[i]->is_neighbour && entry_at(m, m->peers[i]->slot)) {
			weft__members_describe(m, m->peers[i]->slot, &member);
			visit(&member, user);
		}
	}
}

bool weft__membership_uses_link_state(const struct weft__membership *m)
{
	return m->opts.has_link_state && m->topology.kind == TOPOLOGY_HYPARVIEW;
}

bool weft__membership_has_link_state(const struct weft__membership *m, uint64_t id)
{
	const struct weft__member_peer *peer = weft__peers_find(m, id);

	return peer && peer->has_link_state;
}

void weft__membership_each_link_state_peer(const struct weft__membership *m,
					   void (*visit)(uint64_t id, uint64_t *sent_change, void *user), void *user)
{
	for (unsigned int i = 0; i < m->peer_count; i++)
		if (m->peers[i]->is_neighbour && m->peers[i]->has_link_state)
			visit(m->peers[i]->id, &m->peers[i]->sent_link_change, user);
}

uint64_t weft__membership_round_ns(const struct weft__membership *m)
{
	return m->interval_ns;
}

uint64_t weft__membership_detection_ns(const struct weft__membership *m)
{
	return DETECTION_ROUNDS * healthy_interval(m);
}

bool weft__membership_is_overloaded(const struct weft__membership *m)
{
	return m->health >= HEALTH_STEP;
}

unsigned int weft__membership_count(const struct weft__membership *m, enum weft_overlay_state state)
{
	return state <= WEFT_OVERLAY_LEFT ? m->counts[state] : 0;
}
