/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leases, and the heap of their deadlines. No command looks at a deadline: a lease ends when the log says so.
 */
#include "state/state_private.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

static bool earlier(const struct kept_lease *a, const struct kept_lease *b)
{
	return a->lease.deadline_ns < b->lease.deadline_ns;
}

static void seat(struct state *state, struct kept_lease *kept, size_t place)
{
	state->deadlines[place] = kept;
	kept->place = place;
}

static void sift_down(struct state *state, struct kept_lease *kept, size_t place)
{
	struct kept_lease **heap = state->deadlines;

	for (size_t child; (child = 2 * place + 1) < state->leases.count; place = child) {
		child += child + 1 < state->leases.count && earlier(heap[child + 1], heap[child]);
		if (!earlier(heap[child], kept))
			break;
		seat(state, heap[child], place);
	}
	seat(state, kept, place);
}

static void sift(struct state *state, struct kept_lease *kept, size_t place)
{
	for (; place && earlier(kept, state->deadlines[(place - 1) / 2]); place = (place - 1) / 2)
		seat(state, state->deadlines[(place - 1) / 2], place);
	sift_down(state, kept, place);
}

const struct lease *weft__lease_find(const struct state *state, uint64_t id)
{
	return weft__table_find(&state->leases, id);
}

const struct lease *weft__lease_next(const struct state *state, uint64_t after)
{
	return weft__table_next(&state->leases, after);
}

size_t weft__lease_count(const struct state *state)
{
	return state->leases.count;
}

static size_t *count_of(const struct state *state, uint32_t uid)
{
	return weft__table_find(&state->lease_counts, (uint64_t)uid + 1);
}

size_t weft__lease_count_of(const struct state *state, uint32_t uid)
{
	return count_of(state, uid) ? *count_of(state, uid) : 0;
}

static int count_up(struct state *state, uint32_t uid)
{
	size_t *count = count_of(state, uid);

	if (!count) {
		count = weft__state_allocate(sizeof *count);
		if (!count || weft__table_add(&state->lease_counts, (uint64_t)uid + 1, count)) {
			free(count);
			return -WEFT_ENOMEM;
		}
	}
	++*count;
	return 0;
}

const struct lease *weft__lease_first(const struct state *state)
{
	return state->leases.count ? &state->deadlines[0]->lease : NULL;
}

void weft__lease_postpone(struct state *state, uint64_t id, uint64_t deadline_ns)
{
	struct kept_lease *kept = weft__table_find(&state->leases, id);

	if (!kept)
		return;
	kept->lease.deadline_ns = deadline_ns;
	sift(state, kept, kept->place);
}

void weft__leases_restart(struct state *state, uint64_t now_ns)
{
	for (size_t place = state->leases.count; place--;) {
		struct kept_lease *kept = state->deadlines[place];

		kept->lease.deadline_ns = now_ns + kept->lease.ttl_ns;
		sift_down(state, kept, place);
	}
}

int weft__lease_add(struct state *state, const struct lease *lease)
{
	size_t count = state->leases.count;
	struct kept_lease **deadlines = weft__state_reserve(state->deadlines, &state->deadline_capacity, count + 1,
							    sizeof(struct kept_lease *));
	struct kept_lease *kept;

	if (!deadlines)
		return -WEFT_ENOMEM;
	state->deadlines = deadlines;
	kept = weft__state_allocate(sizeof *kept);
	if (!kept || weft__table_add(&state->leases, lease->id, kept)) {
		free(kept);
		return -WEFT_ENOMEM;
	}
	kept->lease = *lease;
	kept->saved = state->snapshots;
	sift(state, kept, count);
	return count_up(state, lease->uid) ?: weft__table_add(&state->store.owners, lease->id, &kept->owner);
}

int weft__lease_grant(struct state_command *command, uint64_t ttl_ns)
{
	struct lease lease = {.ttl_ns = ttl_ns, .deadline_ns = command->now_ns + ttl_ns};

	if (ttl_ns < LEASE_TTL_MIN_NS || ttl_ns > LEASE_TTL_MAX_NS)
		return weft_set_error(WEFT_EINVAL, "a lease lives for 1 ms to 366 days, not for %" PRIu64 " ns",
				      ttl_ns);
	if (command->state->leases.count >= LEASES_MAX)
		return weft_set_error(WEFT_EQUOTA, "the cluster has its %u leases: let keys share them", LEASES_MAX);
	lease.id = ++command->state->last_id;
	lease.uid = command->session->author->uid;
	stpcpy(lease.member, command->session->member_name);
	command->result->id = lease.id;
	command->result->ttl_ns = ttl_ns;
	return weft__lease_add(command->state, &lease);
}

int weft__lease_missing(uint64_t id)
{
	return weft_set_error(WEFT_EEXPIRED, "lease %" PRIu64 " has ended, or never existed: request another", id);
}

int weft__lease_renew(struct state_command *command, uint64_t id)
{
	struct kept_lease *kept = weft__table_find(&command->state->leases, id);

	if (!kept)
		return weft__lease_missing(id);
	if (weft__save_lease(command->state, kept))
		return -WEFT_ENOMEM;
	kept->lease.renewals++;
	weft__lease_postpone(command->state, id, command->now_ns + kept->lease.ttl_ns);
	command->result->id = id;
	command->result->ttl_ns = kept->lease.ttl_ns;
	return 0;
}

int weft__lease_revoke(struct state_command *command, uint64_t id)
{
	struct state *state = command->state;
	struct kept_lease *kept = weft__table_find(&state->leases, id);
	int rc;

	if (!kept)
		return weft__lease_missing(id);
	if (weft__save_lease(state, kept))
		return -WEFT_ENOMEM;
	rc = weft__owner_end(command, id, CHANGE_LEASE_ENDED);
	if (rc)
		return rc;
	--*count_of(state, kept->lease.uid);
	weft__table_remove(&state->leases, id);
	if (kept->place != state->leases.count)
		sift(state, state->deadlines[state->leases.count], kept->place);
	free(kept);
	return 0;
}

int weft__lease_expire(struct state_command *command, const Pb__LeaseExpire *message)
{
	const struct lease *lease = weft__lease_find(command->state, message->lease);

	if (lease && lease->renewals != message->renewals)
		return weft_set_error(WEFT_ECONFLICT, "lease %" PRIu64 " has been renewed since", lease->id);
	return weft__lease_revoke(command, message->lease);
}

void weft__leases_free(struct state *state)
{
	for (size_t i = 0; i < state->leases.count; i++)
		free(state->leases.rows[i].thing);
	for (size_t i = 0; i < state->lease_counts.count; i++)
		free(state->lease_counts.rows[i].thing);
	free(state->lease_counts.rows);
	free(state->leases.rows);
	free(state->deadlines);
}
