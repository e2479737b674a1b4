/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The argument of docs/internals/lock-safety.md, on real Raft under a virtual clock, with seeded timeouts and faults.
 */
#include "group.h"
#include "raft/core.h"
#include "runner/runner.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <sys/param.h>
#include <weft/random.h>

#define STEP_NS (10 * MS)
#define STOP_NS (400 * MS)

static struct replica replicas[1 + GROUP_MAX];
static struct {
	uint64_t term, leads_since_ns;
	uint64_t lease_sent_ns; /* of the renewal that its lease counts from */
	uint64_t doubt_ns;      /* that its holders declare, or 0 */
} seen[1 + GROUP_MAX];
static struct weft_random generator;
static unsigned int verdicts;

static unsigned int draw(unsigned int bound)
{
	return (unsigned int)weft_random_below(&generator, bound);
}

static void start(uint64_t seed)
{
	uint64_t grace_ns;

	weft_random_seed(&generator, seed);
	grace_ns = (100 + draw(9000)) * MS;
	group_reset();
	group.opts.heartbeat_ns = (20 + draw(200)) * MS;
	group.opts.election_ns = 6 * group.opts.heartbeat_ns;
	group_start(GROUP_MAX, draw(2) ? 3 : GROUP_MAX);
	memset(seen, 0, sizeof seen);
	memset(replicas, 0, sizeof replicas);
	for (unsigned int id = 1; id <= GROUP_MAX; id++) {
		replicas[id].raft = group.members[id].raft;
		replicas[id].raft->opts.election_ns *= 1 + draw(3); /* as during a rolling change */
		replicas[id].raft_opts = replicas[id].raft->opts;
		replicas[id].self.id = id;
		replicas[id].opts.grace_ns = grace_ns;
		seen[id].doubt_ns = draw(2) ? 0 : draw(12000) * MS;
	}
}

/* By when a holder has stopped, if its clock is 0.2% slow. One that declares no doubt time has the longest safe one. */
static uint64_t holder_end_ns(unsigned int id)
{
	uint64_t doubt_ns = seen[id].doubt_ns ?: MAX(replicas[id].opts.grace_ns, 5000 * MS) - 3000 * MS;
	uint64_t end_ns = weft__replica_lease_end_ns(&replicas[id]) + doubt_ns + STOP_NS;

	return end_ns + (end_ns - seen[id].lease_sent_ns) / 500;
}

/* The worst case: the failure detector has missed everyone since the election. */
static void judge(unsigned int leader)
{
	struct raft_status status = group_status(leader);

	for (unsigned int id = 1; id <= GROUP_MAX; id++)
		if (seen[id].term > status.term) /* its expiries cannot commit */
			return;
	if (status.state != RAFT_LEADER)
		return;
	if (seen[leader].term != status.term)
		seen[leader].leads_since_ns = group.now_ns;
	seen[leader].term = status.term;
	for (unsigned int id = 1; id <= GROUP_MAX; id++) {
		if (id == leader || !weft__replica_is_fenced(&replicas[leader], id, "", seen[id].doubt_ns,
							     seen[leader].leads_since_ns, group.now_ns))
			continue;
		verdicts++;
		CU_ASSERT_FATAL(holder_end_ns(id) <= group.now_ns);
	}
}

static void run(uint64_t span_ns)
{
	for (uint64_t end_ns = group.now_ns + span_ns; group.now_ns < end_ns; group_run(STEP_NS))
		for (unsigned int id = 1; id <= GROUP_MAX; id++) {
			if (group.members[id].stopped)
				continue;
			weft__member_lease_acked(&replicas[id], group.members[id].readable);
			if (!replicas[id].lease.ticket)
				seen[id].lease_sent_ns = replicas[id].lease.sent_ns;
			weft__member_lease_renew(&replicas[id], group.now_ns);
			judge(id);
		}
}

static void heal(void)
{
	memset(group.cut, 0, sizeof group.cut);
	for (unsigned int id = 1; id <= GROUP_MAX; id++)
		group.members[id].stopped = group.members[id].link_slow = false;
}

static void inject_fault(void)
{
	enum { PAUSE, DELAY, CUT_OUTBOUND, CUT_INBOUND, CUT_SOME, KINDS };
	unsigned int id = 1 + draw(GROUP_MAX), kind = draw(KINDS);

	group.members[id].stopped |= kind == PAUSE;
	group.members[id].link_slow |= kind == DELAY;
	for (unsigned int other = 1; other <= GROUP_MAX; other++) {
		group.cut[id][other] |= kind == CUT_OUTBOUND || (kind == CUT_SOME && draw(2));
		group.cut[other][id] |= kind == CUT_INBOUND || (kind == CUT_SOME && draw(2));
	}
}

static void holders_have_stopped_before_a_leader_passes_their_locks_on(void)
{
	for (uint64_t seed = suite_seed(), end = seed + 20; seed != end; seed++) {
		start(seed);
		run(2000 * MS);
		for (int round = 0; round < 20; round++) {
			if (draw(2))
				heal();
			inject_fault();
			run(draw(12000) * MS);
		}
		heal();
		run(20000 * MS);
		for (unsigned int id = 1; id <= GROUP_MAX; id++)
			CU_ASSERT(weft__replica_lease_end_ns(&replicas[id]) > group.now_ns);
	}
	CU_ASSERT(verdicts > 0);
}

/* As a restart does, with what the data directory has kept. */
static void set_election_timeout(unsigned int id, uint64_t election_ns)
{
	struct raft *raft = replicas[id].raft;

	raft->reads.longest_ms = (uint32_t)(weft__raft_longest_election_ns(raft) / MS);
	raft->opts.election_ns = replicas[id].raft_opts.election_ns = election_ns;
}

static void a_lowered_election_timeout_does_not_shorten_the_wait_for_a_running_lease(void)
{
	for (uint64_t seed = suite_seed(), end = seed + 10; seed != end; seed++) {
		start(seed);
		for (unsigned int id = 1; id <= GROUP_MAX; id++)
			set_election_timeout(id, 10000 * MS);
		run(5000 * MS);
		group_isolate(GROUP_MAX, true);
		CU_ASSERT(weft__replica_lease_end_ns(&replicas[GROUP_MAX]) > group.now_ns + 20000 * MS);
		for (unsigned int id = 1; id < GROUP_MAX; id++)
			set_election_timeout(id, group.opts.election_ns);
		if (draw(2))
			CU_ASSERT_EQUAL(STEP(1, RAFT_TRANSFER, .peer = 2), 0);
		verdicts = 0;
		run(60000 * MS);
		CU_ASSERT(verdicts > 0);
		CU_ASSERT_EQUAL(weft__raft_longest_election_ns(replicas[3].raft),
				MAX(group.opts.election_ns, 300 * MS));
	}
}

static void the_last_renewal_of_a_removed_member_still_counts(void)
{
	uint64_t renewed_ns;

	start(suite_seed());
	run(30000 * MS);
	group_isolate(GROUP_MAX, true);
	renewed_ns = seen[GROUP_MAX].lease_sent_ns;
	CU_ASSERT_EQUAL(STEP(1, RAFT_REMOVE_MEMBER, .peer = GROUP_MAX), 0);
	group_run(100 * MS);
	CU_ASSERT_EQUAL(weft__raft_membership(replicas[1].raft)->count, GROUP_MAX - 1);
	CU_ASSERT(weft__raft_forgotten_renewal_ns(replicas[1].raft) >= renewed_ns);
	CU_ASSERT_FALSE(weft__replica_is_fenced(&replicas[1], GROUP_MAX, "", 0, 0, group.now_ns));
}

static void leases_never_lapse_without_faults(void)
{
	start(suite_seed());
	verdicts = 0;
	for (run(100 * MS); group.now_ns < 30000 * MS; run(STEP_NS))
		for (unsigned int id = 1; id <= GROUP_MAX; id++)
			CU_ASSERT_FATAL(weft__replica_lease_end_ns(&replicas[id]) > group.now_ns);
	CU_ASSERT_EQUAL(verdicts, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(holders_have_stopped_before_a_leader_passes_their_locks_on),
		SUITE_CASE(a_lowered_election_timeout_does_not_shorten_the_wait_for_a_running_lease),
		SUITE_CASE(the_last_renewal_of_a_removed_member_still_counts),
		SUITE_CASE(leases_never_lapse_without_faults),
	};

	return suite_main("member leases", cases, SUITE_COUNT(cases), argc, argv);
}
