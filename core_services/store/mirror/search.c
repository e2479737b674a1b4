/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finding a parent: a mirror asks a Raft member, and follows redirections down the tree. It keeps its old parent until a new one
 * accepts it, so a false alarm or an election leaves the tree as it is.
 */
#include "cluster/roles.h"
#include "mirror/mirror_private.h"

#include <weft/hash.h>

/* A lease that has not been renewed for so long starts a search. Deeper mirrors wait, since an ancestor may move them all. */
#define OVERDUE_NS (600 * MIRROR_MS)
#define OVERDUE_PER_LEVEL_NS (200 * MIRROR_MS)
#define UNACKED_NS (1500 * MIRROR_MS) /* the same for reports that the leader has not acknowledged */
#define RELY_NS (10000 * MIRROR_MS)   /* a mirror leaves the search to an ancestor for once or twice that */
#define LOAD_STALL_NS (10000 * MIRROR_MS)
#define REPLY_TIMEOUT_NS (300 * MIRROR_MS)
#define PAUSE_MIN_NS (4 * MIRROR_MS)
#define BACKOFF_RTTS 8
#define BACKOFF_MAX_NS (5000 * MIRROR_MS)
#define DOUBLINGS_MAX 7u
#define HOLD_PER_MIRROR_NS (100 * MIRROR_MS) /* so all of them together try about ten roots a second */
#define HOLD_MAX_NS (60000 * MIRROR_MS)
#define HOLD_DOUBLINGS 3u
#define QUICK_TRIES 3u     /* some roots may be dead, starting or cut off */
#define ATTACHED_TRIES 16u /* outlast an election; after them, a mirror with a parent repeats no request */
#define TRIES_PER_ROOT 4   /* if only its descendants refuse: they may be just starting */

static bool is_limited(const struct mirror_search *search)
{
	return search->mirror_count > MIRRORS_FEW && search->failures >= QUICK_TRIES;
}

/* Higher is better: own zone first, the leader last, and otherwise spread by hash. A zone without roots sticks together. */
static uint64_t preference(const struct mirror *mirror, const struct raft_member *root)
{
	const struct raft_member *self = mirror->opts.self;
	/* After several failures, its whole zone may have failed. */
	bool is_near = is_limited(&mirror->search) || !((root->flags ^ self->flags) & ROLE_ZONE_MASK);
	uint64_t key = is_near || !mirror->opts.zone[0] ? self->id : weft_hash_string(mirror->opts.zone);

	if (weft__level_of(root) < FEATURE_LEVEL_MIRRORS || strcmp(root->name, self->name) == 0)
		return 0;
	return (uint64_t)is_near << 63 | (uint64_t)(root->id != mirror->leader) << 62 |
	       weft_hash_u64(key ^ root->id) >> 2 | 1;
}

/* The nth best, starting over after the last. NULL: no member serves mirrors. */
static const struct raft_member *nth_root(const struct mirror *mirror, unsigned int nth)
{
	const struct raft_membership *members = &mirror->members;
	uint64_t scores[RAFT_MEMBERS_MAX];
	unsigned int usable = 0;

	for (unsigned int i = 0; i < members->count; i++) {
		scores[i] = preference(mirror, &members->members[i]);
		usable += scores[i] != 0;
	}
	for (unsigned int i = 0; usable && i < members->count; i++) {
		unsigned int better = 0;

		for (unsigned int j = 0; j < members->count; j++)
			better += scores[j] > scores[i];
		if (better == nth % usable)
			return &members->members[i];
	}
	return NULL;
}

/* Each further candidate costs a handshake, so a busy cluster is asked less often, and gets longer to answer. */
static uint64_t backoff_ns(const struct mirror_search *search)
{
	return MIN(BACKOFF_RTTS * search->rtt_ns, BACKOFF_MAX_NS);
}

void weft__mirror_note_rtt(struct mirror *mirror, uint64_t rtt_ns)
{
	mirror->search.rtt_ns = MAX(rtt_ns, mirror->search.rtt_ns / 2);
}

void weft__mirror_candidate_failed(struct mirror *mirror)
{
	struct mirror_search *search = &mirror->search;
	uint64_t pause_ns = (PAUSE_MIN_NS << MIN(search->failures, DOUBLINGS_MAX)) + backoff_ns(search);

	search->candidate.attachment = 0;
	search->position += search->redirects ? 1 : TRIES_PER_ROOT;
	search->failures++;
	search->next_ns = mirror->now_ns + pause_ns / 2 + weft_random_below(&mirror->random, pause_ns);
}

static void ask(struct mirror *mirror, const char *name, const char *address)
{
	Pb__MirrorMessage attach = MIRROR_MESSAGE(ATTACH);
	struct mirror_search *search = &mirror->search;

	if (!name[0] || search->redirects > MIRROR_DEPTH_MAX || strcmp(name, mirror->opts.self->name) == 0 ||
	    (mirror->parent.attachment && strcmp(name, mirror->parent.name) == 0)) {
		weft__mirror_candidate_failed(mirror);
		return;
	}
	weft__mirror_link_set(&search->candidate, name, address, weft_random_next(&mirror->random) | 1);
	search->next_ns = mirror->now_ns + REPLY_TIMEOUT_NS * (1 + MIN(search->failures, DOUBLINGS_MAX) / 2) +
			  backoff_ns(search);
	search->asked_ns = mirror->now_ns;
	attach.id = mirror->opts.self->id;
	attach.address = (char *)mirror->opts.self->address;
	attach.zone = (char *)mirror->opts.zone;
	attach.time_ns = mirror->now_ns;
	weft__mirror_send(mirror, &search->candidate, &attach);
}

int weft__mirror_from_candidate(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	struct mirror_search *search = &mirror->search;

	weft__mirror_note_rtt(mirror, mirror->now_ns - search->asked_ns);
	if (!search->redirects && mirror->now_ns - search->asked_ns < REPLY_TIMEOUT_NS)
		search->prompt_root = search->asked_root;
	if (message->type == PB__MIRROR_MESSAGE__TYPE__HEARTBEAT) {
		weft__mirror_drop_parent(mirror);
		mirror->parent = search->candidate;
		search->candidate.attachment = 0;
		return weft__mirror_from_parent(mirror, message);
	}
	if (message->type == PB__MIRROR_MESSAGE__TYPE__REDIRECT) {
		search->redirects += message->name[0] != 0;
		ask(mirror, message->name, message->address);
		return 0;
	}
	weft__mirror_candidate_failed(mirror);
	return message->type == PB__MIRROR_MESSAGE__TYPE__DETACH ? 0 : -WEFT_EPROTO;
}

/* The network may just have returned, so a request that has stayed open counts as sent now. */
void weft__mirror_note_contact(struct mirror *mirror)
{
	struct mirror_search *search = &mirror->search;

	if (!search->has_contact && search->candidate.attachment && search->hold_until_ns) {
		search->next_ns = mirror->now_ns + MIRROR_SILENT_NS;
		search->asked_ns = mirror->now_ns;
	}
	search->has_contact = true;
}

void weft__mirror_note_parent_search(struct mirror *mirror, bool is_searching)
{
	struct mirror_search *search = &mirror->search;

	if (is_searching && !(search->parent_searches && search->parent_last_ns))
		search->parent_since_ns = mirror->now_ns;
	if (is_searching)
		search->parent_last_ns = mirror->now_ns;
	search->parent_searches = is_searching;
}

static uint64_t overdue_ns(const struct mirror *mirror)
{
	return MIN(OVERDUE_NS + mirror->depth * OVERDUE_PER_LEVEL_NS, MIRROR_LEASE_NS);
}

/* Until when the parent's leases and the leader's acknowledgements are in time. */
static uint64_t served_until(const struct mirror *mirror)
{
	uint64_t lease_ns = mirror->latest.end_ns - MIN(MIRROR_LEASE_NS - overdue_ns(mirror), mirror->latest.end_ns);
	uint64_t acked_ns = MAX(mirror->presence.acked_ns, mirror->route_changed_ns) + UNACKED_NS +
			    mirror->depth * OVERDUE_PER_LEVEL_NS;

	return mirror->parent.attachment ? MIN(lease_ns, acked_ns) : 0;
}

/*
 * An ancestor that searches takes its subtree along. If all of that searched, the voters would have a handshake with every mirror
 * just when they must hold an election.
 */
static uint64_t relies_until(const struct mirror *mirror)
{
	const struct mirror_search *search = &mirror->search;

	if (!search->parent_last_ns)
		return 0;
	return MIN(search->parent_last_ns + overdue_ns(mirror),
		   search->parent_since_ns + RELY_NS + mirror->opts.self->id % RELY_NS);
}

static void announce(struct mirror *mirror, bool is_searching)
{
	if (is_searching && !mirror->search.is_announced)
		mirror->heartbeat_ns = 0;
	mirror->search.is_announced = is_searching;
}

/*
 * When the roots are overloaded or have no leader, all mirrors search at once, and their handshakes would keep the roots from
 * recovering. So the time between two roots grows with their number, as RTCP's interval does (RFC 3550, section 6.2).
 */
static void start_hold(struct mirror *mirror)
{
	struct mirror_search *search = &mirror->search;
	uint64_t mean_ns;

	search->expired_holds += search->hold_until_ns && mirror->now_ns >= search->hold_until_ns;
	search->hold_until_ns = 0;
	if (!is_limited(search) || !search->candidate.attachment)
		return;
	mean_ns = MIN((search->mirror_count - MIRRORS_FEW) * HOLD_PER_MIRROR_NS, HOLD_MAX_NS);
	mean_ns >>= HOLD_DOUBLINGS - MIN(search->expired_holds, HOLD_DOUBLINGS);
	search->hold_until_ns = mirror->now_ns + mean_ns / 2 + weft_random_below(&mirror->random, mean_ns);
}

/*
 * A mirror that hears nobody keeps its request open, so that it returns as soon as its network does. One that has a prompt root may
 * ask that again, which needs no handshake. Any other stays silent.
 */
static uint64_t held_until(const struct mirror *mirror)
{
	const struct mirror_search *search = &mirror->search;

	if (search->candidate.attachment)
		return search->has_contact ? 0 : search->hold_until_ns;
	if (search->prompt_root && (!mirror->parent.attachment || search->failures < ATTACHED_TRIES))
		return 0;
	return search->has_contact ? search->hold_until_ns : 0;
}

static void ask_root(struct mirror *mirror)
{
	struct mirror_search *search = &mirror->search;
	bool is_held = mirror->now_ns < search->hold_until_ns;
	const struct raft_member *root = is_held ? weft__raft_membership_find(&mirror->members, search->prompt_root)
						 : NULL;

	if (!search->failures)
		search->mirror_count = mirror->opts.calls->count_mirrors(mirror->opts.user);
	root = root ?: nth_root(mirror, search->position / TRIES_PER_ROOT);
	search->asked_root = root ? root->id : 0;
	if (is_held || search->prompt_root == search->asked_root)
		search->prompt_root = 0;
	search->redirects = 0;
	ask(mirror, root ? root->name : "", root ? root->address : "");
	if (!is_held)
		start_hold(mirror);
}

uint64_t weft__mirror_poll_search(struct mirror *mirror)
{
	uint64_t served_ns = served_until(mirror), wait_ns = MAX(served_ns, relies_until(mirror));
	bool is_loading = mirror->loaded_bytes && mirror->now_ns < mirror->loaded_ns + LOAD_STALL_NS;
	struct mirror_search *search = &mirror->search;

	announce(mirror, !is_loading && (mirror->now_ns >= served_ns || search->parent_searches));
	/* Another parent would start the snapshot again, and on a slow link the snapshot itself makes leases late. */
	if (is_loading) {
		weft__mirror_detach(mirror, &search->candidate);
		return mirror->loaded_ns + LOAD_STALL_NS;
	}
	if (mirror->now_ns < wait_ns) {
		weft__mirror_detach(mirror, &search->candidate);
		search->failures = search->position = search->expired_holds = 0;
		search->next_ns = search->hold_until_ns = search->rtt_ns = search->prompt_root = 0;
		search->has_contact = false;
		return mirror->now_ns < served_ns ? served_ns : wait_ns;
	}
	wait_ns = MAX(search->next_ns, held_until(mirror));
	if (mirror->now_ns < wait_ns)
		return wait_ns;
	if (search->candidate.attachment) {
		weft__mirror_candidate_failed(mirror);
		if (!search->prompt_root || mirror->now_ns < held_until(mirror)) /* else the timeout was pause enough */
			return search->next_ns;
	}
	ask_root(mirror);
	return search->next_ns;
}
