/* SPDX-License-Identifier: Apache-2.0 */
/* When mirrors look for a parent, under a virtual clock. */
#include "suite.h"
#include "tree.h"

#include <CUnit/CUnit.h>

#define MS MIRROR_MS
#define MIRRORS 20
#define RACK_ROOTS 16

static void grow(void)
{
	tree_open(suite_seed(), 3, 3, NULL);
	for (int i = 0; i < MIRRORS; i++)
		tree_add_mirror(NULL);
	tree_commit(1);
	tree_run(3000 * MS);
}

static bool are_all_current(void)
{
	for (unsigned int i = tree.root_count; i < tree.count; i++)
		if (tree.hosts[i].mirror && !tree.hosts[i].is_paused && !tree_status(&tree.hosts[i]).is_current)
			return false;
	return true;
}

enum outage { LEADER_STEPS_DOWN, LEADER_DIES, LEADER_STALLS };

/* How many mirrors below other mirrors ask a root during an outage of that length, or in the election that ends it. */
static unsigned int deep_searches(enum outage outage, uint64_t outage_ns, unsigned int *deep_count)
{
	bool is_deep[TREE_HOSTS_MAX] = {false};
	unsigned int count = 0;

	grow();
	tree_elect(&tree.hosts[2]); /* unlike the first leader, it has a subtree */
	tree_run(3000 * MS);
	CU_ASSERT(tree_status(tree.leader).child_count > 0);
	*deep_count = 0;
	for (unsigned int i = tree.root_count; i < tree.count; i++) {
		is_deep[i] = !tree_parent(&tree.hosts[i])->is_root;
		*deep_count += is_deep[i];
		tree.hosts[i].attaches = 0;
	}
	tree.leader->is_paused = outage == LEADER_STALLS;
	if (outage == LEADER_DIES)
		tree_kill(tree.leader);
	tree_elect(NULL);
	tree_run(outage_ns);
	tree_elect(&tree.hosts[1]);
	tree_commit(2);
	tree_run(3000 * MS);
	CU_ASSERT(are_all_current());
	for (unsigned int i = tree.root_count; i < tree.count; i++)
		count += is_deep[i] && tree.hosts[i].attaches;
	tree_close();
	return count;
}

static void only_the_children_of_roots_search_unless_an_outage_is_long(void)
{
	for (enum outage outage = LEADER_STEPS_DOWN; outage <= LEADER_STALLS; outage++) {
		unsigned int deep_count, count = deep_searches(outage, 7000 * MS, &deep_count);

		CU_ASSERT(count == 0 && deep_count > 0);
		count = deep_searches(outage, 21000 * MS, &deep_count);
		CU_ASSERT_EQUAL(count, deep_count);
	}
}

static void a_mirror_replaces_a_dead_parent(void)
{
	struct tree_host *orphan;

	grow();
	for (orphan = &tree.hosts[tree.root_count]; tree_parent(orphan)->is_root;)
		orphan++;
	tree.attaches = 0;
	tree_kill(tree_parent(orphan));
	tree_run(2000 * MS);
	CU_ASSERT(are_all_current() && tree.attaches > 0);
	tree_close();
}

static void mirrors_leave_a_root_that_stays_cut_off_after_a_long_outage(void)
{
	grow();
	tree_elect(NULL);
	tree_run(30000 * MS);
	tree.hosts[2].is_cut_off = true;
	tree_elect(&tree.hosts[1]);
	tree_run(5000 * MS);
	CU_ASSERT(are_all_current());
	tree_close();
}

static void pause_roots(bool is_paused)
{
	for (unsigned int i = 0; i < tree.root_count; i++)
		tree.hosts[i].is_paused = is_paused;
}

static void grow_rack(uint64_t seed, unsigned int voters)
{
	tree_open(seed, RACK_ROOTS, MIRROR_FANOUT_MAX, NULL);
	for (unsigned int i = voters; i < RACK_ROOTS; i++)
		tree.membership.members[i].voter = false;
	while (tree.count < TREE_HOSTS_MAX)
		tree_add_mirror(NULL);
	tree_commit(1);
	tree_run(3000 * MS);
}

static void a_long_outage_costs_few_handshakes_and_ends_at_once(void)
{
	const unsigned int seconds = 120, seconds_per_handshake = 27;

	for (int roots_stall = 0; roots_stall < 2; roots_stall++) {
		grow_rack(suite_seed(), 3);
		tree_elect(NULL);
		pause_roots(roots_stall);
		tree_run(60000 * MS);
		tree.handshakes = 0;
		tree_run(seconds * (1000 * MS));
		CU_ASSERT(tree.handshakes > 0 &&
			  tree.handshakes < (tree.count - RACK_ROOTS) * seconds / seconds_per_handshake);
		tree.hosts[0].is_paused = tree.hosts[1].is_paused = false; /* a bare majority */
		tree_elect(&tree.hosts[1]);
		tree_run(2000 * MS);
		CU_ASSERT(are_all_current());
		tree_close();
	}
}

/* Silences all non-voters, as many voters as can be spared, and mirrors up to a third of the hosts: first the voters' children. */
static void fail_a_third(unsigned int voters, bool leader_fails)
{
	unsigned int failed = 0, first = leader_fails ? 0 : 1;

	for (unsigned int i = first; i < tree.count && failed < tree.count / 3; i++) {
		if (i < RACK_ROOTS)
			tree.hosts[i].is_paused = i >= voters || i < first + voters / 2;
		else
			tree.hosts[i].is_paused = tree_parent(&tree.hosts[i]) < tree.hosts + voters;
		failed += tree.hosts[i].is_paused;
	}
	for (unsigned int i = RACK_ROOTS; failed < tree.count / 3; i++) {
		failed += !tree.hosts[i].is_paused;
		tree.hosts[i].is_paused = true;
	}
}

/* A lock outlasts its mirror's lease by 2 s, so these mirrors keep theirs. */
static void mirrors_serve_within_three_seconds_after_a_third_of_a_rack_fails(void)
{
	for (unsigned int round = 0; round < 12; round++) {
		unsigned int voters = 3 + round % 3 * 2;
		bool leader_fails = round % 2;

		grow_rack(suite_seed() + round, voters);
		tree_run(weft_random_below(&tree.random, MIRROR_HEARTBEAT_NS));
		fail_a_third(voters, leader_fails);
		if (leader_fails)
			tree_elect(NULL);
		tree_run(1600 * MS); /* the longest election of a quiet group */
		if (leader_fails)
			tree_elect(&tree.hosts[voters - 1]);
		tree_run(1300 * MS);
		for (unsigned int ms = 0; ms < 2000; ms += 100) {
			CU_ASSERT(are_all_current());
			tree_run(100 * MS);
		}
		tree_close();
	}
}

static void a_mirror_that_reaches_no_voter_tries_a_root_that_is_known_to_serve(void)
{
	struct tree_host *root = &tree.hosts[RACK_ROOTS - 1], *mirror;

	tree_open(suite_seed(), RACK_ROOTS, 1, NULL);
	for (unsigned int i = 3; i < RACK_ROOTS; i++)
		tree.membership.members[i].voter = false;
	pause_roots(true);
	mirror = tree_add_mirror(NULL);
	tree_run(100000 * MS);
	root->is_paused = false;
	weft__mirror_note_serving(mirror->mirror, root->self.name);
	tree_run(500 * MS);
	CU_ASSERT(tree_parent(mirror) == root);
	tree_close();
}

static void a_mirror_returns_as_soon_as_its_network_does(void)
{
	grow();
	tree.hosts[tree.count - 1].is_cut_off = true;
	tree_run(100000 * MS);
	CU_ASSERT(!are_all_current());
	tree.hosts[tree.count - 1].is_cut_off = false;
	tree_run(2000 * MS);
	CU_ASSERT(are_all_current());
	tree_close();
}

static void mirrors_follow_an_election_at_once(void)
{
	for (enum outage outage = LEADER_STEPS_DOWN; outage <= LEADER_STALLS; outage++) {
		grow();
		tree_elect(&tree.hosts[2]);
		tree_run(3000 * MS);
		tree.leader->is_paused = outage == LEADER_STALLS;
		if (outage == LEADER_DIES)
			tree_kill(tree.leader);
		tree_elect(NULL);
		tree_run((500 + weft_random_below(&tree.random, 6500)) * MS);
		tree_elect(&tree.hosts[1]);
		tree_run(3000 * MS);
		CU_ASSERT(are_all_current());
		tree_close();
	}
}

static void mirrors_leave_a_root_that_cannot_reach_the_leader(void)
{
	tree_open(suite_seed(), 5, 3, NULL);
	for (int i = 0; i < MIRRORS; i++)
		tree_add_mirror(NULL);
	tree_run(3000 * MS);
	tree.hosts[1].uplink = TREE_LOSES;
	tree_kill(&tree.hosts[2]);
	tree_run(8000 * MS);
	CU_ASSERT(are_all_current());
	tree_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(only_the_children_of_roots_search_unless_an_outage_is_long),
		SUITE_CASE(a_mirror_replaces_a_dead_parent),
		SUITE_CASE(mirrors_leave_a_root_that_stays_cut_off_after_a_long_outage),
		SUITE_CASE(a_long_outage_costs_few_handshakes_and_ends_at_once),
		SUITE_CASE(mirrors_serve_within_three_seconds_after_a_third_of_a_rack_fails),
		SUITE_CASE(a_mirror_that_reaches_no_voter_tries_a_root_that_is_known_to_serve),
		SUITE_CASE(a_mirror_returns_as_soon_as_its_network_does),
		SUITE_CASE(mirrors_follow_an_election_at_once),
		SUITE_CASE(mirrors_leave_a_root_that_cannot_reach_the_leader),
	};

	return suite_main("mirror search", cases, SUITE_COUNT(cases), argc, argv);
}
