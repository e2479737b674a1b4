/* SPDX-License-Identifier: Apache-2.0 */
/* The mirror protocol under a virtual clock. MIRROR_SEED=N replays one seed of the random case; MIRROR_SEEDS=N runs more. */
#include "cluster/roles.h"
#include "mirror/mirror_private.h"
#include "seed.h"
#include "suite.h"
#include "tree.h"

#include <CUnit/CUnit.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MS MIRROR_MS
#define MIRRORS (tree.hosts + tree.root_count)
#define END (tree.hosts + tree.count)

static void grow(unsigned int mirrors)
{
	while (mirrors--)
		tree_add_mirror(NULL);
	tree_commit(1);
	tree_run(3000 * MS);
}

static bool is_present(const struct tree_host *host)
{
	return weft__mirror_is_present(tree.leader->mirror, host->self.id, host->self.name, tree.now_ns);
}

/* Each live mirror has everything, is known to the leader, and has a chain of parents that ends at a root. */
static bool is_settled(void)
{
	for (const struct tree_host *host = MIRRORS; host < END; host++) {
		const struct tree_host *ancestor = host;

		if (!host->mirror || host->is_paused)
			continue;
		for (unsigned int i = 0; i < MIRROR_DEPTH_MAX && ancestor && ancestor->mirror && !ancestor->is_root;
		     i++)
			ancestor = tree_parent(ancestor);
		if (!ancestor || !ancestor->is_root || !tree_status(host).is_current || !is_present(host) ||
		    host->state.index != tree.log.last_index || host->read_answered != host->read_asked)
			return false;
	}
	return true;
}

static struct tree_host *deepest(void)
{
	struct tree_host *found = MIRRORS;

	for (struct tree_host *host = MIRRORS; host < END; host++)
		if (host->mirror && tree_status(host).depth > tree_status(found).depth)
			found = host;
	return found;
}

/* Runs under load; returns whether all running mirrors stayed current and present throughout. */
static bool run_undisturbed(unsigned int duration_ms)
{
	bool is_undisturbed = true;

	for (unsigned int ms = 0; ms < duration_ms; ms += 50) {
		tree_commit(ms);
		tree_run(50 * MS);
		for (const struct tree_host *host = MIRRORS; host < END; host++)
			if (host->mirror && !host->is_paused)
				is_undisturbed &= tree_status(host).is_current && is_present(host);
	}
	tree_run(500 * MS);
	return is_undisturbed;
}

static void mirrors_that_start_together_form_a_shallow_tree(void)
{
	tree_open(nth_seed(1), 3, 3, NULL);
	grow(60);
	CU_ASSERT(is_settled());
	CU_ASSERT(tree_status(deepest()).depth <= 4);
	CU_ASSERT_EQUAL(weft__mirror_count(tree.leader->mirror), 60);
	tree_close();
}

static void a_proposal_and_a_read_travel_up_the_tree(void)
{
	struct tree_host *leaf;
	uint64_t value = 42;

	tree_open(nth_seed(2), 1, 1, NULL);
	grow(6);
	leaf = deepest();
	CU_ASSERT_EQUAL(tree_status(leaf).depth, 6);
	CU_ASSERT_EQUAL(weft__mirror_propose(leaf->mirror, &value, sizeof value), 0);
	tree_read(leaf);
	tree_run(400 * MS);
	CU_ASSERT(leaf->state.index == 2 && leaf->read_answered == 1);
	tree_close();
}

static void a_parent_that_dies_or_stops_disturbs_no_other_mirror(void)
{
	for (uint64_t seed = 0; seed < 6; seed++) {
		struct tree_host *parent;

		tree_open(nth_seed(seed), 3, 2, NULL);
		grow(30);
		parent = tree_parent(tree_parent(deepest()));
		CU_ASSERT_FATAL(!parent->is_root);
		if (seed % 2)
			parent->is_paused = true;
		else
			tree_kill(parent);
		CU_ASSERT(run_undisturbed(4000));
		CU_ASSERT(is_settled() && !is_present(parent));
		tree_close();
	}
}

static void an_election_leaves_the_tree_as_it_is(void)
{
	struct tree_host *parents[TREE_HOSTS_MAX] = {NULL};

	tree_open(nth_seed(3), 3, 3, NULL);
	grow(20);
	for (unsigned int i = tree.root_count; i < tree.count; i++)
		parents[i] = tree_parent(&tree.hosts[i]);
	tree_elect(NULL);
	tree_run(450 * MS);
	tree_elect(&tree.hosts[1]);
	CU_ASSERT(run_undisturbed(4000));
	for (unsigned int i = tree.root_count; i < tree.count; i++)
		CU_ASSERT(parents[i] == tree_parent(&tree.hosts[i]) && tree_status(&tree.hosts[i]).term == tree.term);
	tree_close();
}

static void a_chain_that_is_cut_off_is_stale_before_the_leader_misses_it(void)
{
	struct tree_host *leaf;

	tree_open(nth_seed(4), 1, 1, NULL);
	grow(8);
	leaf = deepest();
	for (struct tree_host *host = MIRRORS; host < END; host++)
		host->is_cut_off = true;
	tree_read(leaf);
	tree_run(MIRROR_LEASE_NS);
	for (const struct tree_host *host = MIRRORS; host < END; host++)
		CU_ASSERT(!tree_status(host).is_current && is_present(host));
	tree_run(MIRROR_SILENT_NS);
	CU_ASSERT(!is_present(leaf) && !leaf->read_answered);
	for (struct tree_host *host = MIRRORS; host < END; host++)
		host->is_cut_off = false;
	tree_run(10000 * MS);
	CU_ASSERT(is_settled());
	tree_close();
}

static bool all_descend_from(const struct tree_host *root)
{
	for (const struct tree_host *host = MIRRORS; host < END; host++) {
		const struct tree_host *ancestor = host;

		for (unsigned int i = 0; i < MIRROR_DEPTH_MAX && ancestor && !ancestor->is_root; i++)
			ancestor = tree_parent(ancestor);
		if (ancestor != root)
			return false;
	}
	return true;
}

/* The feed and the leases keep coming down. tree_run asserts that no mirror is current while the leader misses it. */
static void a_mirror_whose_reports_do_not_arrive_stops_serving(void)
{
	for (uint64_t seed = 0; seed < 12; seed++) {
		size_t queue_bytes;

		tree_open(nth_seed(seed), 3, 2, NULL);
		grow(20);
		queue_bytes = MIRRORS->mirror->presence.max_bytes;
		/* The short queue passes a child's own report, and loses the batches of its descendants. */
		for (struct tree_host *host = tree.hosts; host < MIRRORS; host++) {
			if (seed % 3 == 0)
				host->mirror->presence.max_bytes = 32;
			else
				host->uplink = seed % 3 == 1 ? TREE_LOSES : TREE_DELAYS;
		}
		/* Moving may be enough: past a short queue, or to the leader, which need not forward. */
		CU_ASSERT(!run_undisturbed(8000) || seed % 3 == 0 || all_descend_from(tree.leader));
		for (struct tree_host *host = tree.hosts; host < MIRRORS; host++) {
			host->mirror->presence.max_bytes = queue_bytes;
			host->uplink = TREE_FORWARDS;
		}
		tree_run(5000 * MS);
		CU_ASSERT(is_settled());
		tree_close();
	}
}

static void mirrors_leave_a_root_that_cannot_forward_reports(void)
{
	tree_open(nth_seed(11), 3, 3, NULL);
	grow(20);
	CU_ASSERT(tree_status(&tree.hosts[1]).child_count > 0);
	tree.hosts[1].uplink = TREE_LOSES;
	tree_run(10000 * MS);
	CU_ASSERT(is_settled() && !tree_status(&tree.hosts[1]).child_count);
	tree_close();
}

static void an_election_does_not_disturb_a_deep_tree(void)
{
	tree_open(nth_seed(12), 2, 1, NULL);
	tree.hosts[1].is_paused = true;
	for (unsigned int i = 0; i < 14; i++)
		grow(1);
	CU_ASSERT_EQUAL(tree_status(deepest()).depth, 14);
	tree.hosts[1].is_paused = false;
	for (unsigned int i = 1; i <= 4; i++) {
		tree_elect(NULL);
		for (unsigned int ms = 0; ms < 3000; ms += 10) {
			if (ms == 900)
				tree_elect(&tree.hosts[i % 2]);
			tree_run(10 * MS);
			for (const struct tree_host *host = MIRRORS; host < END; host++)
				CU_ASSERT(tree_status(host).is_current);
		}
	}
	tree_close();
}

static void a_long_election_timeout_delays_the_absence_of_a_mirror(void)
{
	tree_open(nth_seed(10), 1, 1, NULL);
	tree.leader->mirror->opts.margin_ns = 100000 * MS;
	grow(1);
	tree_run(100000 * MS);
	MIRRORS->is_cut_off = true;
	tree_run(100000 * MS);
	CU_ASSERT(is_present(MIRRORS));
	tree_run(MIRROR_SILENT_NS + 100 * MS);
	CU_ASSERT(!is_present(MIRRORS));
	tree_close();
}

static void only_a_mirror_that_is_far_behind_gets_a_snapshot(void)
{
	struct tree_host *host;

	tree_open(nth_seed(5), 1, 1, NULL);
	grow(2);
	host = deepest();
	for (unsigned int entries = 10; entries <= 1000; entries *= 100) {
		host->is_paused = true;
		tree_run(3000 * MS);
		for (unsigned int i = 0; i < entries; i++) {
			tree_commit(i);
			tree_run(5 * MS);
		}
		host->is_paused = false;
		tree_run(2000 * MS);
		CU_ASSERT(is_settled() && host->snapshots_loaded == (entries > 10));
	}
	tree_close();
}

static void a_long_snapshot_arrives_although_leases_are_late(void)
{
	struct tree_host *host;

	tree_open(nth_seed(5), 3, 4, NULL);
	for (unsigned int i = 0; i < 1000; i++)
		tree_commit(i);
	tree.snapshot_pieces = 400;
	tree.delay_max_ns = 800 * MS;
	host = tree_add_mirror(NULL);
	tree_run(120000 * MS);
	CU_ASSERT_EQUAL(host->snapshots_loaded, 1);
	tree_close();
}

static void a_zone_is_fed_from_within_or_by_one_link(void)
{
	unsigned int crossings[3] = {0};

	tree_open(nth_seed(6), 3, 4, "aba");
	tree_commit(1);
	for (unsigned int i = 0; i < 36; i++) {
		tree_add_mirror(&"abc"[i % 3]);
		tree_run(300 * MS);
	}
	CU_ASSERT(is_settled());
	for (const struct tree_host *host = MIRRORS; host < END; host++)
		crossings[*host->zone - 'a'] += strcmp(host->zone, tree_parent(host)->zone) != 0;
	CU_ASSERT(crossings[0] == 0 && crossings[1] == 0 && crossings[2] == 1);
	tree_close();
}

static void a_leader_without_mirror_support_grants_no_lease(void)
{
	tree_open(nth_seed(7), 3, 3, NULL);
	grow(5);
	tree.membership.members[0].flags = 0;
	tree_run(MIRROR_LEASE_NS);
	for (const struct tree_host *host = MIRRORS; host < END; host++)
		CU_ASSERT(!tree_status(host).is_current);
	tree_elect(&tree.hosts[1]);
	tree_run(3000 * MS);
	CU_ASSERT(is_settled());
	tree_close();
}

static void a_restarted_mirror_replaces_its_record(void)
{
	struct tree_host before;

	tree_open(nth_seed(8), 3, 3, NULL);
	grow(5);
	before = *MIRRORS;
	tree_kill(MIRRORS);
	tree_restart(MIRRORS);
	tree_run(4000 * MS);
	CU_ASSERT(is_settled() && !is_present(&before));
	CU_ASSERT(weft__mirror_count(tree.leader->mirror) == 5 && !tree.duplicates);
	tree_close();
}

/* As a root would pass it on. */
static int report_from(uint64_t id, const char *name, const char *address)
{
	Pb__MirrorMessage message = MIRROR_MESSAGE(PRESENCE);
	Pb__Presence record = PB__PRESENCE__INIT, *records = &record;
	Pb__PresenceList list = PB__PRESENCE_LIST__INIT;
	uint8_t inner[64], outer[128];

	record.id = id;
	record.name = (char *)name;
	record.address = (char *)address;
	list.records = &records;
	list.n_records = 1;
	message.group = TREE_GROUP;
	message.data = mirror_bytes(inner, pb__presence_list__pack(&list, inner));
	return weft__mirror_receive(tree.leader->mirror, "h1", outer, pb__mirror_message__pack(&message, outer),
				    tree.now_ns);
}

static int report(uint64_t id, const char *name)
{
	return report_from(id, name, "");
}

static void a_name_stays_contested_while_a_clone_reports_alone(void)
{
	const struct mirror_record *record;

	tree_open(nth_seed(9), 3, 3, NULL);
	tree_run(500 * MS);
	for (unsigned int i = 0; i < 30; i++) {
		CU_ASSERT_EQUAL(report_from(99, "m", i < 10 && i % 2 ? "original" : "clone"), 0);
		tree_run(500 * MS);
	}
	record = weft__mirror_record(tree.leader->mirror, 0);
	CU_ASSERT(tree.now_ns < record->contested.until_ns);
	tree_run(MIRROR_SILENT_NS);
	CU_ASSERT(report_from(99, "m", "clone") == 0 && tree.now_ns >= record->contested.until_ns);
	tree_close();
}

static void the_leader_reports_duplicate_names_and_a_full_table(void)
{
	char name[16];

	tree_open(nth_seed(9), 3, 3, NULL);
	grow(1);
	CU_ASSERT_EQUAL(report(2, "no\nname"), -WEFT_EPROTO);
	for (unsigned int i = 0; i < 10; i++) {
		CU_ASSERT_EQUAL(report(2, MIRRORS->self.name), 0);
		tree_run(500 * MS);
	}
	CU_ASSERT(tree.duplicates == 1 && is_present(MIRRORS));
	for (unsigned int i = 0; i < MIRRORS_MAX; i++) {
		snprintf(name, sizeof name, "m%05u", i);
		(void)report(4, name);
	}
	CU_ASSERT(weft__mirror_count(tree.leader->mirror) == MIRRORS_MAX && tree.overflows == 1);
	tree_close();
}

static unsigned int draw(unsigned int bound)
{
	return (unsigned int)weft_random_below(&tree.random, bound);
}

/* The leader is spared: Raft would replace it. */
static void disturb(void)
{
	struct tree_host *host = &tree.hosts[draw(tree.count)];
	unsigned int what = draw(6);

	if (host == tree.leader) {
		tree_elect(NULL);
	} else if (!host->mirror) {
		tree_restart(host);
	} else if (what == 0) {
		tree_kill(host);
	} else if (what == 1) {
		host->is_paused = !host->is_paused;
	} else if (what == 2) {
		for (host = tree.hosts; host < END; host++)
			host->is_cut_off = host != tree.leader && draw(3) == 0;
	} else if (what == 3) {
		tree.delay_max_ns = draw(4) ? 10 * MS : 400 * MS;
	} else if (host->is_root) {
		host->uplink = draw(3);
	}
}

static void run_seed(uint64_t seed)
{
	tree_open(nth_seed(seed), 3, 1 + seed % 3, NULL);
	grow(8 + draw(12));
	for (unsigned int round = 0; round < 150; round++) {
		struct tree_host *host = &MIRRORS[draw(tree.count - tree.root_count)], *root = &tree.hosts[draw(3)];

		disturb();
		if (!tree.leader && root->mirror && !root->is_paused && !root->is_cut_off)
			tree_elect(root);
		for (unsigned int i = tree.leader ? draw(30) : 0; i; i--)
			tree_commit(i);
		if (host->mirror && !host->is_paused)
			tree_read(host);
		tree_run(draw(300) * MS);
	}
	tree.delay_max_ns = 10 * MS;
	for (struct tree_host *host = tree.hosts; host < END; host++) {
		host->is_paused = host->is_cut_off = false;
		host->uplink = TREE_FORWARDS;
		if (!host->mirror)
			tree_restart(host);
	}
	tree_elect(tree.hosts);
	tree_run(20000 * MS);
	if (!is_settled()) {
		printf("seed %" PRIu64 " does not settle\n", seed);
		CU_FAIL("the tree settles");
	}
	tree_close();
}

static void the_tree_survives_random_failures(void)
{
	const char *one = secure_getenv("MIRROR_SEED"), *count = secure_getenv("MIRROR_SEEDS");
	uint64_t first = one ? strtoull(one, NULL, 10) : 0, end = count ? strtoull(count, NULL, 10) : 30;

	for (uint64_t seed = first; seed < (one ? first + 1 : end); seed++)
		run_seed(seed);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(mirrors_that_start_together_form_a_shallow_tree),
		SUITE_CASE(a_proposal_and_a_read_travel_up_the_tree),
		SUITE_CASE(a_parent_that_dies_or_stops_disturbs_no_other_mirror),
		SUITE_CASE(an_election_leaves_the_tree_as_it_is),
		SUITE_CASE(a_chain_that_is_cut_off_is_stale_before_the_leader_misses_it),
		SUITE_CASE(a_mirror_whose_reports_do_not_arrive_stops_serving),
		SUITE_CASE(mirrors_leave_a_root_that_cannot_forward_reports),
		SUITE_CASE(an_election_does_not_disturb_a_deep_tree),
		SUITE_CASE(a_long_election_timeout_delays_the_absence_of_a_mirror),
		SUITE_CASE(only_a_mirror_that_is_far_behind_gets_a_snapshot),
		SUITE_CASE(a_long_snapshot_arrives_although_leases_are_late),
		SUITE_CASE(a_zone_is_fed_from_within_or_by_one_link),
		SUITE_CASE(a_leader_without_mirror_support_grants_no_lease),
		SUITE_CASE(a_restarted_mirror_replaces_its_record),
		SUITE_CASE(a_name_stays_contested_while_a_clone_reports_alone),
		SUITE_CASE(the_leader_reports_duplicate_names_and_a_full_table),
		SUITE_CASE(the_tree_survives_random_failures),
	};

	return suite_main("mirrors", cases, SUITE_COUNT(cases), argc, argv);
}
