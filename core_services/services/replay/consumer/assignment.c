/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/consumer/assignment.h"

#include "replay/protocol.h"

#include <sys/param.h>
#include <weft/assert.h>

#define COMMIT_NS UINT64_C(200000000)
#define PAUSE_NS UINT64_C(100000000)
#define PAUSE_DOUBLINGS 8u

static uint64_t bit(unsigned int partition)
{
	return UINT64_C(1) << partition;
}

static bool is_equal(struct consumer_position a, struct consumer_position b)
{
	return a.log == b.log && a.block == b.block && a.offset == b.offset;
}

static bool has_reached(struct consumer_position position, struct consumer_position goal)
{
	return !goal.log ||
	       (position.log == goal.log && !replay_is_before((struct replay_place){position.block, position.offset},
							      (struct replay_place){goal.block, goal.offset}));
}

/* Applies `scanned` to the partitions, which would cost too much for each message. */
static void catch_up(struct consumer_assignment *member)
{
	for (unsigned int i = 0; i < member->group.partition_count; i++) {
		struct assigned_partition *own = &member->partitions[i];

		if (member->reading & bit(i) && !has_reached(own->delivered, member->scanned))
			own->delivered = member->scanned;
		if (!(member->unacked & bit(i)))
			own->acked = own->delivered;
		if (own->failure.attempts && has_reached(own->acked, own->failure.end))
			own->failure = (struct consumer_failure){0};
	}
}

static void set_state(struct consumer_assignment *member, unsigned int partition, enum assigned_state state)
{
	struct assigned_partition *own = &member->partitions[partition];

	WEFT_ASSERT(own->state != ASSIGNED_REVOKING || state == ASSIGNED_NO);
	member->needs_seek |= own->state == ASSIGNED_ACTIVE || state == ASSIGNED_ACTIVE;
	member->reading &= ~bit(partition);
	own->state = state;
}

/* The older members get the remainder. So no share rises when a member joins, and none falls when one leaves. */
static unsigned int share_of(const struct consumer_group *group, uint64_t token)
{
	for (unsigned int i = 0; i < group->member_count; i++)
		if (group->members[i] == token)
			return group->partition_count / group->member_count +
			       (i < group->partition_count % group->member_count);
	return 0;
}

void weft__assignment_update(struct consumer_assignment *member, uint64_t now_ns)
{
	unsigned int share = share_of(&member->group, member->token), kept = 0;
	bool is_member = consumer_is_member(&member->group, member->token);

	catch_up(member);
	for (unsigned int i = 0; i < member->group.partition_count; i++) {
		const struct consumer_partition *stored = &member->group.partitions[i];
		struct assigned_partition *own = &member->partitions[i];

		if (!is_member || stored->owner != member->token) {
			member->was_fenced |= own->state != ASSIGNED_NO &&
					      (member->unacked & bit(i) ||
					       !has_reached(stored->position, own->handled));
			member->unacked &= ~bit(i);
			set_state(member, i, ASSIGNED_NO);
			continue;
		}
		if (own->state == ASSIGNED_NO)
			*own = (struct assigned_partition){.delivered = stored->position,
							   .acked = stored->position,
							   .failure = stored->failure};
		if (has_reached(stored->position, own->handled))
			own->handled = (struct consumer_position){0};
		if (own->state == ASSIGNED_NO ||
		    (own->state == ASSIGNED_PAUSED && !(member->unacked & bit(i)) &&
		     (now_ns >= MAX(own->resume_ns, member->retry_ns) || is_equal(stored->skipped, own->failure.end))))
			set_state(member, i, ASSIGNED_ACTIVE);
		if (own->state != ASSIGNED_REVOKING && ++kept > share)
			set_state(member, i, ASSIGNED_REVOKING);
	}
}

/* All members deal out the free partitions in the same order, so their claims rarely conflict. */
static uint64_t claims_of(const struct consumer_group *group, uint64_t token)
{
	uint64_t claims = 0;
	unsigned int next = 0;

	for (unsigned int m = 0; m < group->member_count && m < group->partition_count; m++) {
		unsigned int count = 0, share = share_of(group, group->members[m]);

		for (unsigned int i = 0; i < group->partition_count; i++)
			count += group->partitions[i].owner == group->members[m];
		for (; count < share && next < group->partition_count; next++) {
			if (consumer_is_member(group, group->partitions[next].owner))
				continue;
			claims |= group->members[m] == token ? bit(next) : 0;
			count++;
		}
	}
	return claims;
}

static bool has_new_failure(const struct assigned_partition *own, const struct consumer_partition *stored)
{
	return own->failure.attempts != stored->failure.attempts || !is_equal(own->failure.end, stored->failure.end);
}

uint64_t weft__assignment_propose(struct consumer_assignment *member, uint64_t now_ns,
				  struct consumer_partition changes[CONSUMER_PARTITIONS_MAX])
{
	uint64_t changed = claims_of(&member->group, member->token);

	catch_up(member);
	for (unsigned int i = 0; i < member->group.partition_count; i++) {
		const struct consumer_partition *stored = &member->group.partitions[i];
		const struct assigned_partition *own = &member->partitions[i];
		bool releases = own->state == ASSIGNED_REVOKING && !(member->unacked & bit(i));

		changes[i] = *stored;
		changes[i].owner = releases ? 0 : member->token;
		if (own->state == ASSIGNED_NO)
			continue;
		WEFT_ASSERT(stored->owner == member->token);
		changes[i].position = own->acked;
		changes[i].failure = own->failure;
		if (releases || has_new_failure(own, stored) ||
		    (now_ns >= member->commit_ns && !is_equal(own->acked, stored->position)))
			changed |= bit(i);
	}
	if (changed && now_ns >= member->commit_ns)
		member->commit_ns = now_ns + COMMIT_NS;
	return changed;
}

bool weft__assignment_is_committed(const struct consumer_assignment *member)
{
	for (unsigned int i = 0; i < member->group.partition_count; i++) {
		const struct consumer_partition *stored = &member->group.partitions[i];
		const struct assigned_partition *own = &member->partitions[i];

		if (own->state != ASSIGNED_NO &&
		    (!is_equal(stored->position, own->acked) || has_new_failure(own, stored)))
			return false;
	}
	return true;
}

struct consumer_position weft__assignment_seek(struct consumer_assignment *member)
{
	struct consumer_position start = {0};

	catch_up(member);
	member->reading = 0;
	member->scanned = start;
	member->needs_seek = false;
	for (unsigned int i = 0; i < member->group.partition_count; i++) {
		const struct assigned_partition *own = &member->partitions[i];

		if (own->state != ASSIGNED_ACTIVE)
			continue;
		if (member->reading && own->delivered.log != start.log)
			start = (struct consumer_position){0};
		else if (!member->reading || has_reached(start, own->delivered))
			start = own->delivered;
		member->reading |= bit(i);
	}
	return start;
}

bool weft__assignment_enter_log(struct consumer_assignment *member, uint64_t log)
{
	bool is_replaced = false;

	if (log == member->scanned.log)
		return false;
	catch_up(member);
	member->scanned = (struct consumer_position){.log = log};
	for (unsigned int i = 0; i < member->group.partition_count; i++) {
		struct assigned_partition *own = &member->partitions[i];

		if (!(member->reading & bit(i)) || own->delivered.log == log)
			continue;
		own->delivered = member->scanned;
		own->failure = (struct consumer_failure){0};
		member->unacked |= bit(i);
		is_replaced = true;
	}
	return is_replaced;
}

void weft__assignment_advance(struct consumer_assignment *member, struct consumer_position position)
{
	WEFT_ASSERT(position.log == member->scanned.log);
	member->scanned = position;
}

bool weft__assignment_take(struct consumer_assignment *member, unsigned int partition, struct consumer_position end)
{
	struct assigned_partition *own = &member->partitions[partition];
	bool is_new = member->reading & bit(partition) && !has_reached(own->delivered, end);
	bool is_skipped = is_equal(member->group.partitions[partition].skipped, end);

	/* The store has one skipped message for a partition, so no later rejection may go back before it. */
	if (is_new && is_skipped && member->unacked & bit(partition)) {
		own->resume_ns = 0;
		set_state(member, partition, ASSIGNED_PAUSED);
	} else if (is_new && is_skipped) {
		own->acked = own->delivered = end;
	} else if (is_new) {
		own->delivered = end;
		member->unacked |= bit(partition);
	}
	weft__assignment_advance(member, end);
	return is_new && !is_skipped;
}

void weft__assignment_take_report(struct consumer_assignment *member, struct consumer_position end)
{
	catch_up(member);
	member->unacked |= member->reading;
	weft__assignment_advance(member, end);
}

void weft__assignment_ack(struct consumer_assignment *member)
{
	for (; member->unacked; member->unacked &= member->unacked - 1) {
		struct assigned_partition *own = &member->partitions[__builtin_ctzll(member->unacked)];

		own->handled = own->acked = own->delivered;
	}
}

void weft__assignment_reject(struct consumer_assignment *member, unsigned int partition,
			     const struct consumer_failure *failure, uint64_t taken_ns, uint64_t now_ns)
{
	struct assigned_partition *own = &member->partitions[partition];
	uint64_t earlier = is_equal(own->failure.end, failure->end) ? own->failure.attempts : 0;

	if (!(member->unacked & bit(partition))) /* it was taken away meanwhile */
		return;
	member->unacked &= ~bit(partition);
	own->delivered = own->acked;
	own->failure = *failure;
	own->failure.attempts = earlier + 1;
	own->resume_ns = now_ns + (PAUSE_NS << MIN(earlier, PAUSE_DOUBLINGS));
	/* The other partitions get as much time as the failures have taken, or slow ones would starve them. */
	member->retry_ns = MIN(MAX(member->retry_ns, taken_ns) + 2 * (now_ns - taken_ns),
			       now_ns + (PAUSE_NS << PAUSE_DOUBLINGS));
	if (own->state == ASSIGNED_ACTIVE)
		set_state(member, partition, ASSIGNED_PAUSED);
}
