/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer groups in virtual time. The members run the real state machine against a model of the store and of a replicated log.
 * They are killed, paused and cut off; their reads are stale and their transactions late or lost; the log expires, is replaced,
 * and pauses for changes of primary. WEFT_TEST_RUNS sets the number of seeds.
 */
#include "replay/consumer/assignment.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/random.h>

#define MEMBERS 5u
#define PARTITIONS 7u
#define MESSAGES_MAX 4096u
#define TXNS 16u
#define STEP_NS UINT64_C(20000000)
#define SESSION_STEPS 100u
#define FAULT_STEPS 3000u
#define SETTLE_STEPS 4000u

enum planted_fault { NO_FAULT, IGNORES_REVISIONS, ACKS_FAILURES };

struct simulated_member {
	struct consumer_assignment state; /* token 0: it is dead */
	struct consumer_position replay;
	uint64_t paused_until, cut_until, heard, busy_until; /* steps */
};

/* Message i ends at block i + 1. */
struct simulated_message {
	unsigned int partition;
	bool is_poison, is_seen, is_done; /* done: acknowledged, skipped, or reported as lost */
	unsigned int holders;             /* a bit for each member that has handled it and not acknowledged it */
};

struct simulated_txn {
	uint64_t changed, token, due;
	struct consumer_partition values[CONSUMER_PARTITIONS_MAX];
};

static struct {
	struct weft_random random;
	enum planted_fault fault;
	const char *violation;
	bool has_faults;
	uint64_t step, revision, log, start, end, electing_until;
	unsigned int moves, repeats;
	struct consumer_group store;
	struct simulated_member members[MEMBERS];
	struct simulated_message messages[MESSAGES_MAX];
	struct simulated_txn txns[TXNS];
} sim;

static struct {
	unsigned int fenced, skips, losses, replacements;
} reached;

static uint64_t below(uint64_t bound)
{
	return weft_random_below(&sim.random, bound);
}

static bool is_fault_due(uint64_t steps)
{
	return sim.has_faults && !below(steps);
}

static void require(bool condition, const char *violation)
{
	if (!condition && !sim.violation)
		sim.violation = violation;
}

/* ---- the store ---- */

static void remove_member(uint64_t token)
{
	unsigned int kept = 0;

	for (unsigned int i = 0; i < sim.store.member_count; i++)
		if (sim.store.members[i] != token)
			sim.store.members[kept++] = sim.store.members[i];
	sim.store.member_count = kept;
}

static void join(struct simulated_member *member)
{
	member->state.token = sim.store.members[sim.store.member_count++] = ++sim.revision;
	member->heard = sim.step;
}

static void apply(const struct simulated_txn *txn)
{
	for (unsigned int i = 0; i < PARTITIONS && sim.fault != IGNORES_REVISIONS; i++) {
		if (txn->changed >> i & 1 && txn->values[i].revision != sim.store.partitions[i].revision) {
			reached.fenced += !consumer_is_member(&sim.store, txn->token);
			return;
		}
	}
	for (unsigned int i = 0; i < PARTITIONS; i++) {
		struct consumer_partition *stored = &sim.store.partitions[i];
		const struct consumer_position *to = &txn->values[i].position;

		if (!(txn->changed >> i & 1))
			continue;
		if (stored->owner != txn->token) {
			require(memcmp(to, &stored->position, sizeof *to) == 0, "a deposed owner moves a position");
			require(!consumer_is_member(&sim.store, stored->owner), "a live owner is deposed");
			sim.moves++;
		}
		for (uint64_t at = 0; to->log == sim.log && at < to->block; at++)
			require(sim.messages[at].partition != i || sim.messages[at].is_done,
				"a position passes an unacknowledged message");
		*stored = txn->values[i];
		stored->revision = ++sim.revision;
	}
}

static void administer(void)
{
	bool resets = is_fault_due(2000);

	for (struct consumer_partition *at = sim.store.partitions; at < sim.store.partitions + PARTITIONS; at++) {
		if (resets)
			*at = (struct consumer_partition){.revision = ++sim.revision, .position.log = sim.log};
		if (at->failure.attempts < 3 || at->failure.end.log != sim.log || below(20))
			continue;
		at->skipped = at->failure.end;
		at->revision = ++sim.revision;
		sim.messages[at->skipped.block - 1].is_done = sim.messages[at->skipped.block - 1].is_seen = true;
		reached.skips++;
	}
}

/* ---- members ---- */

static void poll_store(struct simulated_member *member)
{
	struct simulated_txn *txn = &sim.txns[below(TXNS)];

	member->heard = sim.step;
	member->state.group.partition_count = PARTITIONS;
	member->state.group.member_count = sim.store.member_count;
	memcpy(member->state.group.partitions, sim.store.partitions, PARTITIONS * sizeof *sim.store.partitions);
	memcpy(member->state.group.members, sim.store.members, sim.store.member_count * sizeof *sim.store.members);
	weft__assignment_update(&member->state, sim.step * STEP_NS);
	if (!consumer_is_member(&sim.store, member->state.token)) {
		join(member);
	} else if (sim.step >= member->busy_until && !txn->changed) {
		txn->changed = weft__assignment_propose(&member->state, sim.step * STEP_NS, txn->values);
		txn->token = member->state.token;
		txn->due = sim.step + below(is_fault_due(30) ? 300 : 4);
		member->busy_until = sim.step + 4;
	}
}

/* Of one partition, or with PARTITIONS of all. */
static void release_messages(const struct simulated_member *member, unsigned int partition, bool are_done)
{
	unsigned int bit = 1u << (member - sim.members);

	for (struct simulated_message *at = sim.messages; at < sim.messages + sim.end; at++) {
		if (at->holders & bit && (partition == PARTITIONS || at->partition == partition)) {
			at->holders &= ~bit;
			at->is_done |= are_done;
		}
	}
}

static void hold(const struct simulated_member *member, struct simulated_message *message)
{
	sim.repeats += message->is_seen;
	message->is_seen = true;
	message->holders |= 1u << (member - sim.members);
}

static void handle(struct simulated_member *member, struct simulated_message *message)
{
	for (const struct simulated_message *at = sim.messages; at < message; at++)
		require(at->partition != message->partition || at->is_seen, "a message overtakes an earlier one");
	if (!message->is_poison && !is_fault_due(100)) {
		hold(member, message);
	} else if (sim.fault == ACKS_FAILURES) {
		message->is_seen = true;
	} else {
		weft__assignment_reject(&member->state, message->partition,
					&(struct consumer_failure){.end = member->replay}, sim.step * STEP_NS,
					sim.step * STEP_NS);
		release_messages(member, message->partition, false);
	}
}

static void read_log(struct simulated_member *member)
{
	struct consumer_assignment *state = &member->state;
	struct consumer_position *at = &member->replay;

	if (state->needs_seek)
		*at = weft__assignment_seek(state);
	if (!state->reading || sim.step < sim.electing_until)
		return;
	if (at->log != sim.log)
		*at = (struct consumer_position){.log = sim.log};
	if (weft__assignment_enter_log(state, sim.log)) {
		reached.replacements++;
	} else if (at->block < sim.start) {
		for (; at->block < sim.start; at->block++)
			if (state->reading >> sim.messages[at->block].partition & 1)
				hold(member, &sim.messages[at->block]);
		weft__assignment_take_report(state, *at);
		reached.losses++;
	} else if (at->block < sim.end) {
		struct simulated_message *message = &sim.messages[at->block++];

		if (!(state->reading >> message->partition & 1) && below(2)) /* the recorder has filtered it */
			weft__assignment_advance(state, *at);
		else if (weft__assignment_take(state, message->partition, *at))
			handle(member, message);
	}
}

static void kill_member(struct simulated_member *member)
{
	remove_member(member->state.token);
	release_messages(member, PARTITIONS, false);
	memset(member, 0, sizeof *member);
}

static void run_member(struct simulated_member *member)
{
	if (is_fault_due(600))
		*(below(2) ? &member->paused_until : &member->cut_until) = sim.step + below(300);
	if (sim.step > member->heard + SESSION_STEPS)
		remove_member(member->state.token);
	if (sim.step < member->paused_until)
		return;
	if (sim.step >= member->cut_until && !below(3))
		poll_store(member);
	for (uint64_t i = below(16); i > 0; i--)
		read_log(member);
	if (!below(4)) {
		weft__assignment_ack(&member->state);
		release_messages(member, PARTITIONS, true);
	}
	if (is_fault_due(800))
		kill_member(member);
}

static void step(bool publishes)
{
	sim.step++;
	if (publishes && sim.step >= sim.electing_until && sim.end < MESSAGES_MAX && !below(6))
		sim.messages[sim.end++] = (struct simulated_message){(unsigned int)below(PARTITIONS),
								     .is_poison = is_fault_due(100)};
	if (is_fault_due(500))
		sim.electing_until = sim.step + below(100);
	if (is_fault_due(300))
		sim.start += below(sim.end - sim.start + 1);
	if (is_fault_due(3000)) {
		sim.log++;
		sim.start = sim.end = 0;
	}
	for (struct simulated_member *member = sim.members; member < sim.members + MEMBERS; member++) {
		if (member->state.token)
			run_member(member);
		else if (is_fault_due(200))
			join(member);
	}
	for (struct simulated_txn *txn = sim.txns; txn < sim.txns + TXNS; txn++) {
		if (txn->changed && sim.step >= txn->due && !is_fault_due(30))
			apply(txn);
		txn->changed = sim.step >= txn->due ? 0 : txn->changed;
	}
	administer();
}

/* ---- scenarios ---- */

static void begin(uint64_t seed)
{
	memset(&sim, 0, sizeof sim);
	weft_random_seed(&sim.random, seed);
	sim.log = 1;
	for (unsigned int i = 0; i < PARTITIONS; i++)
		sim.store.partitions[i].position.log = sim.log;
}

static unsigned int count_owned(const struct simulated_member *member)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < PARTITIONS; i++)
		count += sim.store.partitions[i].owner == member->state.token;
	return count;
}

static bool is_settled(void)
{
	for (unsigned int i = 0; i < PARTITIONS; i++)
		if (sim.store.partitions[i].position.log != sim.log ||
		    sim.store.partitions[i].position.block != sim.end)
			return false;
	return true;
}

/* Returns the guarantee that was broken, or "". */
static const char *simulate(uint64_t seed, enum planted_fault fault)
{
	begin(seed);
	sim.fault = fault;
	for (sim.has_faults = true; sim.step < FAULT_STEPS && !sim.violation;)
		step(true);
	if (!sim.members[0].state.token)
		join(&sim.members[0]);
	for (sim.has_faults = false; sim.step < FAULT_STEPS + SETTLE_STEPS && !sim.violation && !is_settled();)
		step(false);
	require(is_settled(), "the group does not reach the end of the log");
	if (sim.violation && fault == NO_FAULT)
		printf("\nseed %llu, step %llu: %s\n", (unsigned long long)seed, (unsigned long long)sim.step,
		       sim.violation);
	return sim.violation ?: "";
}

static void every_message_is_handled_in_order_under_faults(void)
{
	uint64_t runs = strtoull(getenv("WEFT_TEST_RUNS") ?: "100", NULL, 10), seed = suite_seed();

	for (uint64_t i = 0; i < runs; i++)
		CU_ASSERT(!*simulate(seed + i, NO_FAULT));
	CU_ASSERT(reached.fenced && reached.skips && reached.losses && reached.replacements);
}

static unsigned int count_moves(void)
{
	sim.moves = 0;
	for (unsigned int i = 0; i < 300; i++)
		step(true);
	return sim.moves;
}

static void only_the_partitions_that_must_move_do(void)
{
	begin(suite_seed());
	for (unsigned int i = 0; i < MEMBERS; i++) {
		join(&sim.members[i]);
		CU_ASSERT_EQUAL(count_moves(), PARTITIONS / (i + 1));
	}
	CU_ASSERT_EQUAL(sim.repeats, 0);
	for (unsigned int i = 0; i < MEMBERS - 1; i++) {
		struct simulated_member *victim = &sim.members[2 * i % MEMBERS];
		unsigned int owned = count_owned(victim);

		kill_member(victim);
		CU_ASSERT(owned && count_moves() == owned);
	}
	CU_ASSERT_PTR_NULL(sim.violation);
}

static void the_checks_find_planted_faults(void)
{
	CU_ASSERT_PTR_NOT_NULL(strstr(simulate(1, IGNORES_REVISIONS), "deposed"));
	CU_ASSERT_PTR_NOT_NULL(strstr(simulate(1, ACKS_FAILURES), "unacknowledged"));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(every_message_is_handled_in_order_under_faults),
		SUITE_CASE(only_the_partitions_that_must_move_do),
		SUITE_CASE(the_checks_find_planted_faults),
	};

	return suite_main("consumer groups", cases, SUITE_COUNT(cases), argc, argv);
}
