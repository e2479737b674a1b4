/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clusters are written as a letter for each member, a capital for a voter; the first leads. a: well; s: silent; d: long dead;
 * b: behind; t: in trouble; m: without a disk; v, l: asks to be a voter, a learner; o: of feature level 0, while mirrors
 * are in use.
 */
#include "cluster/roles.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <weft/random.h>

static struct raft_membership membership;
static struct cluster_roster roster;
static bool guards_votes;

static void make(const char *cluster, unsigned int voters)
{
	roster = (struct cluster_roster){&membership,
					 .leader = 1,
					 .now_ns = 100,
					 .voters_wanted = voters,
					 .level_needed = FEATURE_LEVEL_MIRRORS,
					 .replace_ns = 50,
					 .guards_votes = guards_votes};
	membership.count = (unsigned int)strlen(cluster);
	for (unsigned int i = 0; i < membership.count; i++) {
		struct raft_member *member = &membership.members[i];
		int kind = tolower(cluster[i]);

		*member = (struct raft_member){.id = i + 1, .voter = isupper(cluster[i])};
		member->flags = kind == 'm' ? ROLE_DISKLESS : kind == 'v' ? ROLE_VOTER : kind == 'l' ? ROLE_LEARNER : 0;
		member->flags |= kind == 'o' ? 0 : FEATURE_LEVEL << ROLE_LEVEL_SHIFT;
		snprintf(member->name, sizeof member->name, "m%u", i + 1);
		roster.progress[i] = (struct raft_progress){.heard_ns = kind == 'd' ? 0 : 90,
							    .answers = !strchr("sd", kind),
							    .caught_up = !strchr("sdb", kind),
							    .trouble = kind == 't'};
	}
}

static const char *settle(const char *cluster, unsigned int voters)
{
	static char now[RAFT_MEMBERS_MAX + 1];
	struct roles_change change;

	snprintf(now, sizeof now, "%s", cluster);
	make(now, voters);
	for (unsigned int steps = 0; weft__roles_balance(&roster, &change); steps++) {
		char *letter = &now[change.member.id - 1];

		*letter = (char)(change.member.voter ? toupper(*letter) : tolower(*letter));
		make(now, voters);
		if (steps > 2 * membership.count || !weft__roles_can_spare(&roster, NULL))
			return "wrong";
	}
	return now;
}

static void voters_grow_by_two_up_to_the_wanted_number(void)
{
	CU_ASSERT_STRING_EQUAL(settle("Aa", 3), "Aa");
	CU_ASSERT_STRING_EQUAL(settle("Aaaaa", 3), "AAAaa");
	CU_ASSERT_STRING_EQUAL(settle("AAAaaa", 7), "AAAAAa");
	CU_ASSERT_STRING_EQUAL(settle("AAAaaaaaa", 7), "AAAAAAAaa");
	CU_ASSERT_STRING_EQUAL(settle("AAAAS", 3), "AaAAs");
}

static void who_is_not_fit_gets_no_vote(void)
{
	CU_ASSERT_STRING_EQUAL(settle("AAsdbtml", 3), "AAsdbtml");
	CU_ASSERT_STRING_EQUAL(settle("MMm", 3), "MMM");
}

static void a_voter_is_replaced_only_when_it_is_long_dead_and_another_is_there(void)
{
	CU_ASSERT_STRING_EQUAL(settle("AASa", 3), "AASa");
	CU_ASSERT_STRING_EQUAL(settle("AAD", 3), "AAD");
	CU_ASSERT_STRING_EQUAL(settle("AADa", 3), "AAdA");
	CU_ASSERT_STRING_EQUAL(settle("AAADDa", 5), "AAAdDA");
}

static void roles_that_are_asked_for_come_first(void)
{
	CU_ASSERT_STRING_EQUAL(settle("AAAv", 3), "AaAV");
	CU_ASSERT_STRING_EQUAL(settle("AALa", 3), "AAlA");
	CU_ASSERT_STRING_EQUAL(settle("ASL", 3), "ASL");
	CU_ASSERT_STRING_EQUAL(settle("Vvvvvvvv", 3), "VVVVVVVv");
}

static void guarded_votes_fill_only_vacancies_in_the_order_of_joining(void)
{
	guards_votes = true;
	CU_ASSERT_STRING_EQUAL(settle("Aaav", 3), "AAAv");
	CU_ASSERT_STRING_EQUAL(settle("AAAv", 3), "AAAv");
	CU_ASSERT_STRING_EQUAL(settle("AAav", 3), "AAAv");
	CU_ASSERT_STRING_EQUAL(settle("AALav", 3), "AAlAv");
	CU_ASSERT_STRING_EQUAL(settle("AADav", 3), "AADav");
	make("AAD", 3);
	CU_ASSERT(!weft__roles_lack_voters(&roster));
	make("AAd", 3);
	CU_ASSERT(weft__roles_lack_voters(&roster));
	guards_votes = false;
}

static void a_guarded_vote_waits_for_its_host_to_catch_up_on_a_new_disk(void)
{
	static const char *const clusters[] = {"AADaa", "AADADaa"};
	struct raft_member said = {.id = 99, .name = "m3", .flags = FEATURE_LEVEL << ROLE_LEVEL_SHIFT};
	struct roles_change change;

	for (unsigned int i = 0; i < 2; i++) {
		make(clusters[i], 3 + 2 * i);
		roster.guards_votes = true;
		roster.now_ns += 2000000000;
		CU_ASSERT_FATAL(weft__roles_admit(&roster, &said, &change));
		weft__roles_inherit(&roster, &said, &change);
		CU_ASSERT(change.replaces == 3 && !change.removes && !change.member.voter);
		membership.members[2] = change.member;
		CU_ASSERT(!weft__roles_balance(&roster, &change) && !weft__roles_lack_voters(&roster));
		roster.progress[2] = roster.progress[1];
		CU_ASSERT(weft__roles_balance(&roster, &change) && change.member.id == 99 && change.member.voter);
	}
}

static void any_cluster_settles_and_keeps_its_majority(void)
{
	static const char letters[] = "aaasdbtmvloAAASDBTVLO";
	struct weft_random random;

	weft_random_seed(&random, nth_seed(1));
	for (unsigned int round = 0; round < 20000; round++) {
		unsigned int voters = 1 + 2 * (round % 4);
		char cluster[12] = "A";

		for (uint64_t i = weft_random_below(&random, sizeof cluster - 1); i; i--)
			cluster[i] = letters[weft_random_below(&random, sizeof letters - 1)];
		make(cluster, voters);
		if (weft__roles_can_spare(&roster, NULL) && strcmp(settle(cluster, voters), "wrong") == 0) {
			printf("%s with %u voters\n", cluster, voters);
			CU_FAIL_FATAL("it does not");
		}
	}
}

static void a_newcomer_takes_a_name_only_from_one_that_is_silent(void)
{
	struct raft_member said = {.id = 99, .voter = true, .name = "m3"};
	struct roles_change change;

	make("AAA", 3);
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change) && change.why);
	make("AAS", 3); /* as a leader sees it that has just been elected */
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change) && !change.why);
	membership.members[2].flags = ROLE_DISKLESS;
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change));
	roster.now_ns += 1000000000;
	CU_ASSERT(weft__roles_admit(&roster, &said, &change));
	membership.members[2].flags = 0;
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change));
	roster.now_ns += 1000000000;
	CU_ASSERT(weft__roles_admit(&roster, &said, &change) && change.removes && change.member.id == 3);
	make("AA", 3);
	CU_ASSERT(weft__roles_admit(&roster, &said, &change) && !change.removes && !change.member.voter);
	said.id = 2; /* a copy of that one's directory */
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change) && change.why);
}

static void a_member_that_moves_keeps_its_vote_and_the_role_that_it_was_given(void)
{
	struct raft_member said = {.id = 2, .name = "m2"};
	struct roles_change change;

	make("AAA", 3);
	membership.members[1].flags = ROLE_VOTER << ROLE_GIVEN_SHIFT;
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change) && !change.why);
	strcpy(said.address, "udp:10.0.0.2:7000");
	CU_ASSERT(weft__roles_admit(&roster, &said, &change) && change.member.voter);
	CU_ASSERT(weft__role_of(&change.member) == ROLE_VOTER && change.member.address[0]);
}

static void a_full_cluster_makes_room_only_among_the_long_dead(void)
{
	struct raft_member said = {.id = 999, .name = "new"};
	char cluster[RAFT_MEMBERS_MAX + 1] = "A";
	struct roles_change change;

	memset(cluster + 1, 's', RAFT_MEMBERS_MAX - 1);
	make(cluster, 1);
	CU_ASSERT(!weft__roles_admit(&roster, &said, &change) && change.why);
	cluster[40] = 'd';
	make(cluster, 1);
	CU_ASSERT(weft__roles_admit(&roster, &said, &change) && change.removes && change.member.id == 41);
}

static void a_version_without_mirrors_votes_only_for_lack_of_another(void)
{
	CU_ASSERT_STRING_EQUAL(settle("AADo", 3), "AADo");
	CU_ASSERT(weft__roles_lack_voters(&roster));
	CU_ASSERT_STRING_EQUAL(settle("AAO", 3), "AAO");
	CU_ASSERT(weft__roles_lack_voters(&roster));
	CU_ASSERT_STRING_EQUAL(settle("AAOa", 3), "AAoA");
	CU_ASSERT(!weft__roles_lack_voters(&roster));
}

static void a_new_leader_promotes_an_older_version_only_when_it_knows_of_no_mirror(void)
{
	struct roles_change change;

	make("AADo", 3);
	roster.level_needed = 0;
	roster.level_may_rise = true;
	CU_ASSERT(!weft__roles_balance(&roster, &change));
	roster.level_may_rise = false;
	CU_ASSERT(weft__roles_balance(&roster, &change) && change.member.id == 4);
}

static void a_newcomer_is_a_mirror_if_the_list_is_long_and_all_voters_support_it(void)
{
	make("AAAo", 3);
	CU_ASSERT(weft__roles_is_mirror(&membership, "new", 4));
	CU_ASSERT(!weft__roles_is_mirror(&membership, "new", 5) && !weft__roles_is_mirror(&membership, "new", 0));
	CU_ASSERT(!weft__roles_is_mirror(&membership, "m4", 4));
	make("AAOa", 3);
	CU_ASSERT(!weft__roles_is_mirror(&membership, "new", 4));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(voters_grow_by_two_up_to_the_wanted_number),
		SUITE_CASE(who_is_not_fit_gets_no_vote),
		SUITE_CASE(a_voter_is_replaced_only_when_it_is_long_dead_and_another_is_there),
		SUITE_CASE(roles_that_are_asked_for_come_first),
		SUITE_CASE(guarded_votes_fill_only_vacancies_in_the_order_of_joining),
		SUITE_CASE(a_guarded_vote_waits_for_its_host_to_catch_up_on_a_new_disk),
		SUITE_CASE(any_cluster_settles_and_keeps_its_majority),
		SUITE_CASE(a_newcomer_takes_a_name_only_from_one_that_is_silent),
		SUITE_CASE(a_member_that_moves_keeps_its_vote_and_the_role_that_it_was_given),
		SUITE_CASE(a_full_cluster_makes_room_only_among_the_long_dead),
		SUITE_CASE(a_version_without_mirrors_votes_only_for_lack_of_another),
		SUITE_CASE(a_new_leader_promotes_an_older_version_only_when_it_knows_of_no_mirror),
		SUITE_CASE(a_newcomer_is_a_mirror_if_the_list_is_long_and_all_voters_support_it),
	};

	return suite_main("roles", cases, SUITE_COUNT(cases), argc, argv);
}
