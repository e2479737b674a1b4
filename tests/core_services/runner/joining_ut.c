/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What keeps founders from beginning a second cluster, and when newcomers back off. The members are in this thread, so one can
 * end between any two turns.
 */
#include "expect.h"
#include "runner/runner.h"
#include "suite.h"

#include <unistd.h>
#include <weft/control.h>

#define COUNT 3
#define UNTIL(condition) HOLDS(PATIENCE_UNTIL(turn_next(), condition))

static struct founder {
	char name[32], dir[48];
	struct weft_node_opts node;
	struct weft_member_opts opts;
	struct weft_member *member;
} founders[COUNT];

static void prepare(unsigned int wanted, const char *dir)
{
	for (int i = 0; i < COUNT; i++) {
		struct founder *each = &founders[i];

		snprintf(each->name, sizeof each->name, "founder-%d-%d", (int)getpid(), i);
		snprintf(each->dir, sizeof each->dir, "%s/%d", dir ? dir : "", i);
		weft_node_opts_init(&each->node, sizeof each->node);
		each->node.name = each->name;
		each->node.pages = WEFT_PAGES_SMALL;
		each->node.idle = WEFT_IDLE_BLOCK;
		weft_member_opts_init(&each->opts, sizeof each->opts);
		each->opts.node = &each->node;
		each->opts.cluster = founders[0].name;
		each->opts.data_dir = dir ? each->dir : NULL;
		each->opts.founders = wanted;
		each->opts.expects_seeds = true;
	}
}

static struct replica *start(int index, int seeds)
{
	OK(weft_member_open(&founders[index].opts, &founders[index].member));
	for (int i = 0; i < seeds; i++)
		OK(weft_member_seed(founders[index].member, founders[i].name));
	return &founders[index].member->replica;
}

/* Whether a single founder, whose first seed is itself and whose others are silent, has begun a cluster by then. */
static bool begins(int seeds, uint64_t after_ns)
{
	struct replica *replica = start(0, seeds);
	bool has_begun;

	weft__joining_review(replica, replica->joining.began_ns + after_ns);
	has_begun = weft__joining_is_founder(replica);
	weft_member_close(&founders[0].member);
	return has_begun;
}

static void a_founder_waits_a_while_for_seeds_that_are_looked_up_or_silent(void)
{
	prepare(1, NULL);
	HOLDS(!begins(0, 1900 * MS) && begins(0, 2100 * MS));
	HOLDS(!begins(2, 1900 * MS) && begins(2, 2100 * MS));
	HOLDS(begins(1, 0));
}

static void turn_next(void)
{
	static unsigned int next;
	struct weft_member *member = founders[next++ % COUNT].member;

	if (member)
		weft_worker_turn(weft_member_worker(member), in_ms(0) + MS / 10);
}

static int who_has_begun(void)
{
	for (int i = 0; i < COUNT; i++)
		if (founders[i].member->replica.raft)
			return i;
	return -1;
}

/* The answer comes after all that raft has sent before, which is more urgent. */
static void exchange_greetings(struct replica *from, const struct replica *to)
{
	struct peer *peer = weft__peers_named(&from->peers, to->self.name);

	peer->greeted_ns = 0;
	weft__greet(from, peer);
	UNTIL(peer->greeted_ns);
}

static void nobody_is_elected_until_all_founders_have_entered_and_one_may_start_again(void)
{
	char removal[] = "rm -r founders-XXXXXX";
	struct replica *first, *second, *third;
	uint64_t id, deadline_ns;
	int late;

	prepare(COUNT, mkdtemp(strrchr(removal, ' ') + 1));
	for (int i = 0; i < COUNT; i++)
		start(i, COUNT);
	UNTIL(who_has_begun() >= 0);
	first = &founders[who_has_begun()].member->replica;
	second = &founders[(who_has_begun() + 1) % COUNT].member->replica;
	late = (who_has_begun() + 2) % COUNT;
	id = founders[late].member->replica.self.id;
	weft_member_close(&founders[late].member);

	UNTIL(second->raft && first->status.state != RAFT_FOLLOWER);
	deadline_ns = weft__raft_deadline(first->raft);
	UNTIL(weft__raft_deadline(first->raft) > deadline_ns); /* it has asked for votes once more */
	exchange_greetings(first, second);
	exchange_greetings(first, second);
	IS(first->status.term, 1);
	OK(strcmp(weft__joining_missing_founder(first), founders[late].name));

	third = start(late, COUNT);
	HOLDS(third->self.id == id && !third->raft);
	UNTIL(first->current && second->current && third->current);
	IS(weft__replica_group(third), weft__replica_group(first));
	for (int i = 0; i < COUNT; i++)
		weft_member_close(&founders[i].member);
	OK(system(removal));
}

/* How often a newcomer that has backed off so often does it again, if its seed seems to take that long to tell its name. */
static unsigned int count_backoffs(uint64_t handshake_ns, unsigned int earlier)
{
	struct replica *seed, *newcomer;
	unsigned int backoffs;

	prepare(1, NULL);
	founders[0].node.listen = founders[1].node.listen = "udp:127.0.0.1:0";
	founders[1].opts.founders = 0;
	seed = start(0, 1);
	UNTIL(seed->current);
	newcomer = start(1, 0);
	newcomer->joining.backoffs = earlier;
	OK(weft_member_seed(founders[1].member, seed->self.address));
	UNTIL(newcomer->joining.seeds.all[0].probe);
	newcomer->joining.seeds.all[0].probe_ns -= handshake_ns;
	UNTIL(newcomer->current || newcomer->joining.backoffs > earlier);
	backoffs = newcomer->joining.backoffs - earlier;
	newcomer->joining.resume_ns = 0; /* skips the wait */
	weft__joining_hurry(newcomer);
	UNTIL(newcomer->current);
	weft_member_close(&founders[1].member);
	weft_member_close(&founders[0].member);
	return backoffs;
}

static void a_slow_handshake_makes_a_newcomer_back_off_five_times_at_most(void)
{
	IS(count_backoffs(250 * MS, 0), 0);
	IS(count_backoffs(3000 * MS, 0), 1);
	IS(count_backoffs(3000 * MS, 4), 1);
	IS(count_backoffs(3000 * MS, 5), 0);
}

static void a_member_that_knows_its_cluster_neither_founds_nor_joins_another(void)
{
	struct replica *seed, *newcomer;

	prepare(1, NULL);
	seed = start(0, 1);
	UNTIL(seed->current);
	IS(weft_member_format(founders[0].member), WEFT_FORMAT_0_4);
	founders[1].opts.group = seed->raft_opts.group + 1;
	newcomer = start(1, 1);
	UNTIL(strstr(newcomer->joining.hindrance, "another cluster"));
	HOLDS(!newcomer->raft && !newcomer->opts.founders);
	weft_member_close(&founders[1].member);
	founders[1].opts.group = seed->raft_opts.group;
	newcomer = start(1, 1);
	UNTIL(newcomer->current);
	weft_member_close(&founders[1].member);
	weft_member_close(&founders[0].member);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_founder_waits_a_while_for_seeds_that_are_looked_up_or_silent),
		SUITE_CASE(nobody_is_elected_until_all_founders_have_entered_and_one_may_start_again),
		SUITE_CASE(a_slow_handshake_makes_a_newcomer_back_off_five_times_at_most),
		SUITE_CASE(a_member_that_knows_its_cluster_neither_founds_nor_joins_another),
	};

	return suite_main("joining", cases, SUITE_COUNT(cases), argc, argv);
}
