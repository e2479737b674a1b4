/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Heartbeats from within a command. Both members are in this thread, so the leader can stop where a long command would hold it.
 */
#include "commands.h"
#include "expect.h"
#include "runner/runner.h"
#include "suite.h"

#include <unistd.h>

#define BOTH_UNTIL(condition) HOLDS(PATIENCE_UNTIL(turn_both(), condition))

static char names[2][32];
static struct weft_member *members[2];

/* Only the first votes, so it leads however long either stands still. */
static struct replica *start(int index)
{
	struct weft_member_opts opts;
	struct weft_node_opts node;

	snprintf(names[index], sizeof names[index], "pulse-%d-%d", (int)getpid(), index);
	weft_node_opts_init(&node, sizeof node);
	node.name = names[index];
	node.pages = WEFT_PAGES_SMALL;
	weft_member_opts_init(&opts, sizeof opts);
	opts.node = &node;
	opts.cluster = names[0];
	opts.founders = index == 0;
	opts.policy.voters = 1;
	opts.grace_ns = WEFT_NEVER;
	OK(weft_member_open(&opts, &members[index]));
	OK(weft_member_seed(members[index], names[0]));
	return &members[index]->replica;
}

static void turn_both(void)
{
	for (int i = 0; i < 2; i++)
		weft_worker_turn(weft_member_worker(members[i]), in_ms(0) + MS / 10);
}

/* Of a peer that takes nothing: with more than the lane's window. */
static void fill_lane(struct peer *peer)
{
	static char junk[1 << 20];

	while (!peer->outlets[PEER_RAFT].dropped)
		weft__peer_send(peer, PEER_RAFT, junk, sizeof junk);
}

static void note_done(int status, const void *data, size_t len_bytes, void *done)
{
	(void)data;
	(void)len_bytes;
	OK(status);
	*(bool *)done = true;
}

static void apply_long_command(struct replica *leader)
{
	Pb__Command *command = CHANGE(DELETE_PREFIX(""));
	struct subject s = {.state = leader->state}; /* past the log */
	uint8_t packed[64];
	bool done = false;

	OK(apply(&s, OPEN(.nonce = 1)));
	command->session = s.session = s.result->id;
	weft__state_set_pulse(s.state, NULL, NULL);
	OK(put_many(&s, "k", PULSE_STEPS, 0));
	command->sequence = ++s.sequence;
	pb__result__free_unpacked(s.result, NULL);
	leader->raft_opts.heartbeat_ns = 0; /* the runner's copy: any command is long */
	OK(weft__replica_propose(leader, packed, pb__command__pack(command, packed), note_done, &done));
	TURN_UNTIL(leader->worker, done);
}

static void a_heartbeat_from_within_a_command_passes_a_full_lane(void)
{
	struct replica *leader = start(0), *follower = start(1);
	struct peer *peer;
	uint64_t before;

	BOTH_UNTIL(follower->current);
	peer = weft__peers_named(&leader->peers, names[1]);
	for (int lane = 0; lane < PEER_MIRROR; lane++)
		BOTH_UNTIL(peer->outlets[lane].ready);
	before = leader->status.last_index;
	fill_lane(peer);
	apply_long_command(leader);
	TURN_UNTIL(follower->worker, follower->status.leader_commit_index > before);
	HOLDS(follower->status.last_index <= before);
	for (int i = 0; i < 2; i++)
		weft_member_close(&members[i]);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_heartbeat_from_within_a_command_passes_a_full_lane),
	};

	return suite_main("pulses", cases, SUITE_COUNT(cases), argc, argv);
}
