/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finding a parent: a mirror asks a Raft member, and follows redirections down the tree. It keeps its old parent until a new one
 * accepts it, so a false alarm or an election leaves the tree as it is.
 *
 * Attempts at several roots overlap, as in Happy Eyeballs (RFC 8305): a dead root delays the next one only briefly, and a slow
 * root's answer still counts. Each new root costs a handshake, so after the first few they are added with exponential backoff.
 */
#include "cluster/roles.h"
#include "mirror/mirror_private.h"

#include <weft/hash.h>
#include <weft_internal/backoff.h>

/* A lease that has not been renewed for so long starts a search. Deeper mirrors wait, since an ancestor may move them all. */
#define OVERDUE_NS (600 * MIRROR_MS)
#define OVERDUE_PER_LEVEL_NS (200 * MIRROR_MS)
#define UNACKED_NS (1500 * MIRROR_MS) /* the same for reports that the leader has not acknowledged */
#define RELY_NS (10000 * MIRROR_MS)   /* a mirror leaves the search to an ancestor for once or twice that */
#define LOAD_STALL_NS (10000 * MIRROR_MS)
#define PREFERRED_ROOTS 2u            /* are tried before the voters */
#define STAGGER_NS (200 * MIRROR_MS)  /* between the attempts at those, and at the voters */
#define ATTEMPT_NS (5000 * MIRROR_MS) /* outlasts an election */
#define NEW_ROOT_FIRST_NS (1000 * MIRROR_MS)
#define NEW_ROOT_MAX_NS (32000 * MIRROR_MS)
#define RETRY_FIRST_NS (8 * MIRROR_MS) /* at the same root, whose link is open */
#define RETRY_MAX_NS (400 * MIRROR_MS)
#define REDIRECT_TIMEOUT_NS (500 * MIRROR_MS)
#define SLOWDOWN_RTTS 8
#define SLOWDOWN_MAX_NS (5000 * MIRROR_MS)

#define FOR_EACH_ATTEMPT(attempt, mirror)                                          \
	for (struct mirror_attempt *attempt = (mirror)->search.attempts;           \
	     attempt < (mirror)->search.attempts + MIRROR_ATTEMPTS_MAX; attempt++) \
		if (attempt->root)

/*
 * Higher is better: the parent that has failed last, own zone first, the leader late, and otherwise spread by hash. A zone without
 * roots sticks together.
 */
static uint64_t preference(const struct mirror *mirror, const struct raft_member *root)
{
	const struct raft_member *self = mirror->opts.self;
	bool is_near = !((root->flags ^ self->flags) & ROLE_ZONE_MASK);
	uint64_t key = is_near || !mirror->opts.zone[0] ? self->id : weft_hash_string(mirror->opts.zone);

	if (weft__level_of(root) < FEATURE_LEVEL_MIRRORS || strcmp(root->name, self->name) == 0)
		return 0;
	if (strcmp(root->name, mirror->parent.name) == 0)
		return mirror->parent.attachment ? 0 : 1;
	return (uint64_t)is_near << 63 | (uint64_t)(root->id != mirror->leader) << 62 |
	       weft_hash_u64(key ^ root->id) >> 2 | 2;
}

static bool has_attempt(struct mirror *mirror, const struct raft_member *root)
{
	FOR_EACH_ATTEMPT(attempt, mirror)
		if (attempt->root == root->id)
			return true;
	return false;
}

/* The best root without an attempt, or NULL. Unless `below` is 0, only a lower preference counts. */
static const struct raft_member *best_root(struct mirror *mirror, uint64_t below, bool must_vote)
{
	const struct raft_member *best = NULL;
	uint64_t best_score = 0;

	for (unsigned int i = 0; i < mirror->members.count; i++) {
		const struct raft_member *root = &mirror->members.members[i];
		uint64_t score = preference(mirror, root);

		if (score > best_score && (!below || score < below) && (root->voter || !must_vote) &&
		    !has_attempt(mirror, root)) {
			best = root;
			best_score = score;
		}
	}
	return best;
}

/* A leader needs a majority of the voters, so any other majority includes one that works. NULL: a majority has attempts. */
static const struct raft_member *next_voter(struct mirror *mirror)
{
	unsigned int voters = 0, asked = 0;

	for (unsigned int i = 0; i < mirror->members.count; i++) {
		const struct raft_member *root = &mirror->members.members[i];

		voters += root->voter;
		asked += root->voter && has_attempt(mirror, root);
	}
	return 2 * asked > voters ? NULL : best_root(mirror, 0, true);
}

/* A busy cluster is asked less often, and gets longer to answer. */
static uint64_t slowdown_ns(const struct mirror *mirror)
{
	return MIN(SLOWDOWN_RTTS * mirror->search.rtt_ns, SLOWDOWN_MAX_NS);
}

void weft__mirror_note_rtt(struct mirror *mirror, uint64_t rtt_ns)
{
	mirror->search.rtt_ns = rtt_ns;
}

static uint64_t back_off(struct mirror *mirror, uint64_t *mean_ns, uint64_t first_ns, uint64_t max_ns)
{
	return mirror->now_ns + slowdown_ns(mirror) +
	       weft__backoff_next(mean_ns, first_ns, max_ns, weft_random_next(&mirror->random));
}

static bool is_recent(const struct mirror *mirror, uint64_t heard_ns)
{
	return heard_ns && mirror->now_ns < heard_ns + MIRROR_SILENT_NS + 2 * slowdown_ns(mirror);
}

bool weft__mirror_has_contact(const struct mirror *mirror)
{
	return mirror->parent.attachment || is_recent(mirror, mirror->search.heard_ns);
}

struct mirror_attempt *weft__mirror_attempt_at(struct mirror *mirror, const char *name)
{
	FOR_EACH_ATTEMPT(attempt, mirror)
		if (attempt->candidate.attachment && strcmp(attempt->candidate.name, name) == 0)
			return attempt;
	return NULL;
}

void weft__mirror_candidate_failed(struct mirror *mirror, struct mirror_attempt *attempt)
{
	attempt->candidate.attachment = 0;
	attempt->next_ns = back_off(mirror, &attempt->retry_ns, RETRY_FIRST_NS, RETRY_MAX_NS);
}

static void ask(struct mirror *mirror, struct mirror_attempt *attempt, const char *name, const char *address)
{
	Pb__MirrorMessage attach = MIRROR_MESSAGE(ATTACH);

	attempt->candidate.attachment = 0;
	/* A second request to one member would end the attachment of the first. */
	if (!name[0] || attempt->redirects > MIRROR_DEPTH_MAX || strcmp(name, mirror->opts.self->name) == 0 ||
	    (mirror->parent.attachment && strcmp(name, mirror->parent.name) == 0) ||
	    weft__mirror_attempt_at(mirror, name)) {
		weft__mirror_candidate_failed(mirror, attempt);
		return;
	}
	weft__mirror_link_set(&attempt->candidate, name, address, weft_random_next(&mirror->random) | 1);
	attempt->asked_ns = mirror->now_ns;
	attempt->next_ns = mirror->now_ns + slowdown_ns(mirror) + attempt->patience_ns +
			   (attempt->redirects ? REDIRECT_TIMEOUT_NS : MIRROR_SILENT_NS);
	attach.id = mirror->opts.self->id;
	attach.address = (char *)mirror->opts.self->address;
	attach.zone = (char *)mirror->opts.zone;
	attach.time_ns = mirror->now_ns;
	weft__mirror_send(mirror, &attempt->candidate, &attach);
}

static void add_attempt(struct mirror *mirror, const struct raft_member *root)
{
	for (unsigned int i = 0; i < MIRROR_ATTEMPTS_MAX; i++) {
		if (mirror->search.attempts[i].root)
			continue;
		mirror->search.attempts[i] = (struct mirror_attempt){.root = root->id,
								     .end_ns = mirror->now_ns + ATTEMPT_NS +
									       slowdown_ns(mirror)};
		return;
	}
}

/* The preferred roots go first, or all mirrors would attach to their seeds. */
void weft__mirror_note_serving(struct mirror *mirror, const char *name)
{
	const struct raft_member *root = weft__roles_named(&mirror->members, name);

	if (root && mirror->search.root_count > PREFERRED_ROOTS && preference(mirror, root) &&
	    !has_attempt(mirror, root))
		add_attempt(mirror, root);
}

/* A candidate that accepts afterwards is told to detach. */
static void end_attempts(struct mirror *mirror)
{
	FOR_EACH_ATTEMPT(attempt, mirror)
		attempt->root = 0;
	mirror->search.root_count = 0;
	mirror->search.new_root_ns = mirror->search.new_root_mean_ns = 0;
}

/* The first heartbeat echoes the request, so its lease may be over. The pause lasts until the next ones. */
static int take_parent(struct mirror *mirror, const struct mirror_attempt *attempt, const Pb__MirrorMessage *heartbeat)
{
	weft__mirror_drop_parent(mirror);
	mirror->parent = attempt->candidate;
	end_attempts(mirror);
	mirror->search.next_ns = back_off(mirror, &mirror->search.trial_ns, OVERDUE_NS, SLOWDOWN_MAX_NS);
	return weft__mirror_from_parent(mirror, heartbeat);
}

int weft__mirror_from_candidate(struct mirror *mirror, struct mirror_attempt *attempt, const Pb__MirrorMessage *message)
{
	struct mirror_search *search = &mirror->search;

	if (!attempt->redirects) {
		/* A single slow answer may have waited for a handshake, or for the network to return. */
		search->rtt_ns = MIN(mirror->now_ns - attempt->asked_ns, attempt->rtt_ns);
		attempt->rtt_ns = mirror->now_ns - attempt->asked_ns;
	}
	search->heard_ns = attempt->heard_ns = mirror->now_ns;
	if (message->type == PB__MIRROR_MESSAGE__TYPE__HEARTBEAT)
		return take_parent(mirror, attempt, message);
	if (message->type != PB__MIRROR_MESSAGE__TYPE__REDIRECT) {
		weft__mirror_candidate_failed(mirror, attempt);
		return message->type == PB__MIRROR_MESSAGE__TYPE__DETACH ? 0 : -WEFT_EPROTO;
	}
	if (message->name[0] && !attempt->retry_ns) /* this root works, so another is probably not needed */
		search->next_ns = MAX(search->next_ns, mirror->now_ns + STAGGER_NS);
	attempt->redirects++;
	ask(mirror, attempt, message->name, message->address);
	return 0;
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

/* Adds an attempt if one is due. Returns when the next may be. */
static uint64_t widen(struct mirror *mirror)
{
	struct mirror_search *search = &mirror->search;
	const struct raft_member *root = NULL;

	if (mirror->now_ns < search->next_ns)
		return search->next_ns;
	if (!search->root_count)
		search->began_ns = mirror->now_ns;
	if (search->root_count >= PREFERRED_ROOTS &&
	    (mirror->now_ns < search->began_ns + ATTEMPT_NS || !weft__mirror_has_contact(mirror)))
		root = next_voter(mirror);
	if (!root && mirror->now_ns < search->new_root_ns)
		return search->new_root_ns;
	if (!root) {
		root = best_root(mirror, search->last_preference, false) ?: best_root(mirror, 0, false);
		search->last_preference = root ? preference(mirror, root) : 0;
		if (++search->root_count >= PREFERRED_ROOTS)
			search->new_root_ns = back_off(mirror, &search->new_root_mean_ns, NEW_ROOT_FIRST_NS,
						       NEW_ROOT_MAX_NS);
	}
	if (root)
		add_attempt(mirror, root);
	search->next_ns = mirror->now_ns + STAGGER_NS + slowdown_ns(mirror);
	return search->next_ns;
}

static void advance(struct mirror *mirror, struct mirror_attempt *attempt, const struct raft_member *root)
{
	bool is_queued = !mirror->opts.calls->keep_link(mirror->opts.user, root->name, root->address);

	if (attempt->candidate.attachment && !attempt->redirects && is_queued)
		attempt->next_ns = mirror->now_ns + MIRROR_SILENT_NS;
	if (mirror->now_ns < attempt->next_ns)
		return;
	if (attempt->candidate.attachment) {
		attempt->patience_ns = MIN(2 * attempt->patience_ns + REDIRECT_TIMEOUT_NS, SLOWDOWN_MAX_NS);
		weft__mirror_candidate_failed(mirror, attempt);
		return;
	}
	attempt->redirects = 0;
	ask(mirror, attempt, root->name, root->address);
}

/*
 * In a long outage, one live member is enough to learn of its end: the parent, or else a root that answers. A mirror that hears
 * nobody keeps its requests to the voters open, so that it returns as soon as they or its network do.
 */
static uint64_t advance_attempts(struct mirror *mirror, uint64_t deadline_ns)
{
	bool needs_contact = !mirror->parent.attachment;

	FOR_EACH_ATTEMPT(attempt, mirror) {
		const struct raft_member *root = weft__raft_membership_find(&mirror->members, attempt->root);

		if (root && needs_contact && is_recent(mirror, attempt->heard_ns)) {
			needs_contact = false;
		} else if (root && root->voter && !weft__mirror_has_contact(mirror)) {
			attempt->end_ns = mirror->now_ns + ATTEMPT_NS;
		} else if (!root || mirror->now_ns >= attempt->end_ns) {
			attempt->root = 0;
			continue;
		}
		advance(mirror, attempt, root);
		deadline_ns = MIN(deadline_ns, attempt->next_ns);
	}
	return deadline_ns;
}

uint64_t weft__mirror_poll_search(struct mirror *mirror)
{
	uint64_t served_ns = served_until(mirror), wait_ns = MAX(served_ns, relies_until(mirror));
	bool is_loading = mirror->loaded_bytes && mirror->now_ns < mirror->loaded_ns + LOAD_STALL_NS;
	struct mirror_search *search = &mirror->search;

	announce(mirror, !is_loading && (mirror->now_ns >= served_ns || search->parent_searches));
	/* Another parent would start the snapshot again, and on a slow link the snapshot itself makes leases late. */
	if (is_loading) {
		end_attempts(mirror);
		return mirror->loaded_ns + LOAD_STALL_NS;
	}
	if (mirror->now_ns < wait_ns) {
		end_attempts(mirror);
		search->next_ns = search->trial_ns = search->rtt_ns = search->heard_ns = search->last_preference = 0;
		return mirror->now_ns < served_ns ? served_ns : wait_ns;
	}
	return advance_attempts(mirror, widen(mirror));
}
