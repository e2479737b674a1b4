/* SPDX-License-Identifier: Apache-2.0 */
#include "transfer/scheduler.h"

#include <limits.h>
#include <weft/assert.h>

#define NO_RANK UINT_MAX

void weft__scheduler_init(struct weft__scheduler *scheduler)
{
	*scheduler = (struct weft__scheduler){.piece_count = 1, .next_piece = {0, 1}};
}

/* ---- sources ---- */

static struct weft__source *find_source(struct weft__scheduler *scheduler, uint64_t member)
{
	for (unsigned int i = 0; i < scheduler->source_count; i++)
		if (scheduler->sources[i].member == member)
			return &scheduler->sources[i];
	return NULL;
}

bool weft__scheduler_add(struct weft__scheduler *scheduler, uint64_t member, unsigned int stripes, unsigned int rank)
{
	struct weft__source *source = find_source(scheduler, member);

	if (!source && scheduler->source_count < SCHEDULER_SOURCES_MAX)
		source = &scheduler->sources[scheduler->source_count++];
	if (!source || source->failures >= SCHEDULER_ATTEMPTS)
		return false;
	source->member = member;
	source->stripes = stripes;
	source->rank = rank;
	source->window = SCHEDULER_SOURCE_WINDOW;
	source->has_failed = false;
	return true;
}

unsigned int weft__tree_ancestors(const uint64_t *receivers, size_t count, size_t index, unsigned int stripe,
				  uint64_t *out)
{
	size_t position = stripe ? count - 1 - index : index;
	unsigned int depth = 0;

	WEFT_ASSERT(index < count);
	while (position > 0) {
		position = (position - 1) / 2;
		out[depth++] = receivers[stripe ? count - 1 - position : position];
	}
	return depth;
}

void weft__scheduler_add_trees(struct weft__scheduler *scheduler, uint64_t origin, const uint64_t *ancestors,
			       unsigned int even_count, unsigned int total_count)
{
	weft__scheduler_add(scheduler, origin, SCHEDULER_ALL_STRIPES, SCHEDULER_LAST_RANK);
	for (unsigned int i = 0; i < total_count; i++)
		weft__scheduler_add(scheduler, ancestors[i], i < even_count ? 1 : 2, 1 + i);
}

static void withdraw_slot(struct weft__scheduler *scheduler, struct weft__slot *slot)
{
	slot->state = !scheduler->withdraw || scheduler->withdraw(scheduler, slot) ? SLOT_UNASSIGNED : SLOT_RECEIVING;
}

void weft__scheduler_withdraw(struct weft__scheduler *scheduler, const struct weft__source *source)
{
	for (struct weft__slot *slot = scheduler->slots; slot < scheduler->slots + SCHEDULER_WINDOW; slot++)
		if (slot->state == SLOT_REQUESTED && (!source || slot->source == source))
			withdraw_slot(scheduler, slot);
}

void weft__scheduler_redirect(struct weft__scheduler *scheduler, const uint64_t *ancestors, unsigned int count)
{
	for (unsigned int i = 0; i < scheduler->source_count; i++)
		scheduler->sources[i].rank = SCHEDULER_LAST_RANK;
	for (unsigned int i = 0; i < count && i < SCHEDULER_ANCESTORS_MAX; i++)
		weft__scheduler_add(scheduler, ancestors[i], SCHEDULER_ALL_STRIPES, 1 + i);
	weft__scheduler_withdraw(scheduler, NULL);
}

static void fail_source(struct weft__scheduler *scheduler, struct weft__source *source)
{
	source->failures += !source->has_failed;
	source->has_failed = true;
	weft__scheduler_withdraw(scheduler, source);
}

bool weft__scheduler_fail(struct weft__scheduler *scheduler, uint64_t member)
{
	struct weft__source *source = find_source(scheduler, member);

	if (!source || source->has_failed)
		return false;
	fail_source(scheduler, source);
	return true;
}

static bool serves(const struct weft__source *source, unsigned int stripe)
{
	return !source->has_failed && source->stripes & 1u << stripe;
}

static unsigned int best_rank(const struct weft__scheduler *scheduler, unsigned int stripe)
{
	unsigned int rank = NO_RANK;

	for (unsigned int i = 0; i < scheduler->source_count; i++)
		if (serves(&scheduler->sources[i], stripe) && scheduler->sources[i].rank < rank)
			rank = scheduler->sources[i].rank;
	return rank;
}

static unsigned int owed_by(const struct weft__scheduler *scheduler, const struct weft__source *source)
{
	unsigned int count = 0;

	for (const struct weft__slot *slot = scheduler->slots; slot < scheduler->slots + SCHEDULER_WINDOW; slot++)
		count += (slot->state == SLOT_REQUESTED || slot->state == SLOT_RECEIVING) && slot->source == source;
	return count;
}

/* ---- requests ---- */

/* The lowest piece of these stripes that nobody owes. A new one is returned in a free slot. */
static struct weft__slot *next_slot(struct weft__scheduler *scheduler, unsigned int stripes)
{
	struct weft__slot *retry = NULL, *unused = NULL;
	uint32_t piece = scheduler->piece_count;

	for (struct weft__slot *slot = scheduler->slots; slot < scheduler->slots + SCHEDULER_WINDOW; slot++) {
		if (slot->state == SLOT_FREE)
			unused = slot;
		else if (slot->state == SLOT_UNASSIGNED && stripes & 1u << slot->piece % SCHEDULER_STRIPES &&
			 (!retry || slot->piece < retry->piece))
			retry = slot;
	}
	for (unsigned int stripe = 0; stripe < SCHEDULER_STRIPES; stripe++)
		if (stripes & 1u << stripe && scheduler->next_piece[stripe] < piece)
			piece = scheduler->next_piece[stripe];
	if (retry || !unused || piece == scheduler->piece_count)
		return retry;
	unused->piece = piece;
	return unused;
}

static bool request_one(struct weft__scheduler *scheduler, struct weft__source *source, unsigned int stripes,
			weft__request_fn *request, void *user)
{
	struct weft__slot *slot = next_slot(scheduler, stripes);

	if (!slot)
		return false;
	slot->source = source;
	slot->sequence = ++scheduler->sequence;
	if (!request(slot, user))
		return false;
	if (slot->state == SLOT_FREE)
		scheduler->next_piece[slot->piece % SCHEDULER_STRIPES] += SCHEDULER_STRIPES;
	slot->state = SLOT_REQUESTED;
	return true;
}

static unsigned int stripes_in_use(const struct weft__scheduler *scheduler, const struct weft__source *source)
{
	unsigned int stripes = 0;

	for (unsigned int stripe = 0; stripe < SCHEDULER_STRIPES; stripe++)
		if (serves(source, stripe) && source->rank == best_rank(scheduler, stripe))
			stripes |= 1u << stripe;
	return stripes;
}

void weft__scheduler_run(struct weft__scheduler *scheduler, uint64_t now_ns, weft__request_fn *request, void *user)
{
	struct weft__source *end = scheduler->sources + scheduler->source_count;
	unsigned int rounds = 0, owed[SCHEDULER_SOURCES_MAX] = {0};

	/* A source's time runs while it owes a piece, or does not accept a request. */
	for (struct weft__source *source = scheduler->sources; source < end; source++) {
		if (source->heard_ns && now_ns > source->heard_ns + SCHEDULER_STALL_NS)
			fail_source(scheduler, source);
		if (source->has_failed)
			source->heard_ns = 0;
		owed[source - scheduler->sources] = owed_by(scheduler, source);
		rounds = source->window > rounds ? source->window : rounds;
	}
	/* In rounds, so that a short blob is spread over the sources too. */
	for (unsigned int round = 0; round < rounds; round++) {
		for (struct weft__source *source = scheduler->sources; source < end; source++) {
			unsigned int stripes = stripes_in_use(scheduler, source),
				     *count = &owed[source - scheduler->sources];

			if (!*count && !next_slot(scheduler, stripes))
				source->heard_ns = 0;
			else if (!source->heard_ns && !source->has_failed)
				source->heard_ns = now_ns;
			if (*count == round && *count < source->window && now_ns >= source->busy_until_ns)
				*count += request_one(scheduler, source, stripes, request, user);
		}
	}
}

/* ---- replies ---- */

struct weft__slot *weft__scheduler_heard(struct weft__scheduler *scheduler, uint32_t sequence, uint64_t now_ns)
{
	for (struct weft__slot *slot = scheduler->slots; slot < scheduler->slots + SCHEDULER_WINDOW; slot++) {
		if (slot->state == SLOT_REQUESTED && slot->sequence == sequence) {
			slot->source->heard_ns = now_ns;
			return slot;
		}
	}
	return NULL;
}

void weft__scheduler_defer(struct weft__scheduler *scheduler, struct weft__slot *slot, uint64_t now_ns)
{
	WEFT_ASSERT(slot->state == SLOT_REQUESTED);
	slot->source->busy_until_ns = now_ns + SCHEDULER_BUSY_NS;
	withdraw_slot(scheduler, slot);
}

void weft__scheduler_receiving(struct weft__slot *slot)
{
	WEFT_ASSERT(slot->state == SLOT_REQUESTED);
	slot->state = SLOT_RECEIVING;
}

void weft__scheduler_received(struct weft__scheduler *scheduler, struct weft__slot *slot, bool is_whole,
			      uint64_t now_ns)
{
	WEFT_ASSERT(slot->state == SLOT_RECEIVING);
	slot->state = is_whole ? SLOT_VERIFYING : SLOT_UNASSIGNED;
	slot->source->heard_ns = now_ns;
	if (!is_whole)
		fail_source(scheduler, slot->source);
}

void weft__scheduler_verified(struct weft__scheduler *scheduler, struct weft__slot *slot, bool is_intact)
{
	WEFT_ASSERT(slot->state == SLOT_VERIFYING);
	slot->state = is_intact ? SLOT_FREE : SLOT_UNASSIGNED;
	scheduler->verified_count += is_intact;
	if (!is_intact) {
		fail_source(scheduler, slot->source);
		slot->source->failures = SCHEDULER_ATTEMPTS;
	} else if (!slot->source->has_failed) {
		slot->source->failures = 0;
	}
}

/* ---- questions ---- */

bool weft__scheduler_has(const struct weft__scheduler *scheduler, uint32_t piece)
{
	for (const struct weft__slot *slot = scheduler->slots; slot < scheduler->slots + SCHEDULER_WINDOW; slot++)
		if (slot->state != SLOT_FREE && slot->piece == piece)
			return false;
	return piece < scheduler->next_piece[piece % SCHEDULER_STRIPES];
}

bool weft__scheduler_needs_sources(const struct weft__scheduler *scheduler)
{
	for (unsigned int stripe = 0; stripe < SCHEDULER_STRIPES; stripe++) {
		bool is_wanted = scheduler->next_piece[stripe] < scheduler->piece_count;

		for (const struct weft__slot *slot = scheduler->slots; slot < scheduler->slots + SCHEDULER_WINDOW;
		     slot++)
			is_wanted |= slot->state == SLOT_UNASSIGNED && slot->piece % SCHEDULER_STRIPES == stripe;
		if (is_wanted && best_rank(scheduler, stripe) == NO_RANK)
			return true;
	}
	return false;
}

struct weft__slot *weft__scheduler_verifying(struct weft__scheduler *scheduler, uint32_t piece)
{
	struct weft__slot *slot = scheduler->slots;

	while (slot->state != SLOT_VERIFYING || slot->piece != piece) {
		slot++;
		WEFT_ASSERT(slot < scheduler->slots + SCHEDULER_WINDOW);
	}
	return slot;
}
