/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member in this process: what it refuses, and that it leaves nothing behind.
 */
#include "client/client.h"
#include "commands.h"
#include "fault.h"
#include "patience.h"
#include "raft/message.h"
#include "runner/runner.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/storage.h>

static struct weft_member_opts opts;
static struct weft_node_opts node;
static struct weft_member *member;

#define TURN_UNTIL(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(weft_worker_poll(weft_member_worker(member)), condition))

static void prepare(unsigned int founders)
{
	static char name[32];

	snprintf(name, sizeof name, "alone-%d", (int)getpid());
	weft_node_opts_init(&node, sizeof node);
	weft_member_opts_init(&opts, sizeof opts);
	opts.cluster = node.name = name;
	node.pages = WEFT_PAGES_SMALL;
	opts.node = &node;
	opts.founders = founders;
	opts.grace_ns = WEFT_NEVER;
}

static void wrong_options_and_seeds_are_named(void)
{
	prepare(1);
	opts.policy.voters = 4;
	CU_ASSERT(weft_member_open(&opts, &member) == -WEFT_EINVAL && strstr(weft_last_error(), "voters 4"));
	prepare(1);
	node.listen = "udp:127.0.0.1:0";
	opts.advertise = "udp:127.0.0.1:0";
	CU_ASSERT(weft_member_open(&opts, &member) == -WEFT_EINVAL && strstr(weft_last_error(), "advertise"));
	opts.advertise = NULL;
	CU_ASSERT_EQUAL_FATAL(weft_member_open(&opts, &member), 0);
	CU_ASSERT_EQUAL(weft_member_seed(member, "no name"), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_member_seed(member, "udp:10.0.0.1:7000"), -WEFT_EACCES);
	weft_member_close(&member);
}

static void check_refused(const char *words)
{
	CU_ASSERT_EQUAL(weft_member_open(&opts, &member), -WEFT_EINVAL);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), words));
	weft_member_close(&member);
	prepare(1);
}

static void each_option_beyond_its_limit_is_named(void)
{
	char address[RAFT_ADDRESS_MAX + 2] = "";

	prepare(1);
	node.name = NULL;
	check_refused("name:");
	opts.cluster = ".hidden";
	check_refused("cluster \".hidden\"");
	opts.zone = "a b";
	check_refused("zone");
	opts.advertise = memset(address, 'a', sizeof address - 1);
	check_refused("advertise: the limit");
	opts.role = WEFT_MEMBER_MIRROR + 1;
	check_refused("role");
	opts.role = WEFT_MEMBER_MIRROR;
	check_refused("cannot found");
	opts.founders = 8;
	check_refused("founders 8");
	opts.mirror_threshold = RAFT_MEMBERS_MAX + 1;
	check_refused("mirror_threshold");
	opts.policy.priority = 256;
	check_refused("priority 256");
	opts.policy.snapshot_bytes = 0;
	check_refused("snapshot");
	opts.election_timeout_ns = RAFT_ELECTION_MAX_MS * RUNNER_MS + 1;
	check_refused("election_timeout");
	opts.heartbeat_ns = 100 * RUNNER_MS;
	opts.election_timeout_ns = 3 * opts.heartbeat_ns - 1;
	check_refused("at most a third");
}

static void nothing_is_left_wherever_opening_fails(void)
{
	unsigned long kept = fault_count_kept();

	prepare(1);
	for (unsigned int skip = 0;; skip++) {
		bool failed;
		int rc;

		fault_arm(skip);
		rc = weft_member_open(&opts, &member);
		failed = fault_disarm();
		CU_ASSERT((rc == 0) == (member != NULL) && (failed || rc == 0));
		weft_member_close(&member);
		if (!failed)
			break;
	}
	CU_ASSERT(fault_keeps_only(kept));
}

static void welcome_as(unsigned int version, unsigned int least)
{
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	Pb__Greeting greeting = PB__GREETING__INIT;
	uint8_t packed[256];

	greeting.id = message.group = 7;
	greeting.welcome = greeting.is_answer = true;
	message.version = version;
	message.version_least = least;
	message.cluster = (char *)opts.cluster;
	message.greeting = &greeting;
	weft__post_receive(&member->replica, PEER_TALK, "alone-other", packed,
			   pb__peer_message__pack(&message, packed));
}

static void a_cluster_is_joined_only_if_its_version_fits(void)
{
	prepare(0);
	CU_ASSERT_EQUAL_FATAL(weft_member_open(&opts, &member), 0);
	welcome_as(RUNNER_VERSION + 1, RUNNER_VERSION + 1);
	welcome_as(RUNNER_VERSION_LEAST - 1, 0);
	CU_ASSERT_EQUAL(weft_member_phase(member), WEFT_MEMBER_JOINING);
	CU_ASSERT_PTR_NOT_NULL(strstr(member->replica.joining.hindrance, "version"));
	welcome_as(RUNNER_VERSION + 1, RUNNER_VERSION);
	CU_ASSERT_EQUAL(weft_member_phase(member), WEFT_MEMBER_SEEKING);
	weft_member_close(&member);
}

static void count_down(int status, const void *data, size_t len_bytes, void *waiting)
{
	(void)status;
	(void)data;
	(void)len_bytes;
	--*(unsigned int *)waiting;
}

static void an_overloaded_member_refuses_more_and_still_answers_its_operator(void)
{
	unsigned int waiting = 1;
	int rc;

	prepare(1);
	CU_ASSERT_EQUAL_FATAL(weft_member_open(&opts, &member), 0);
	CU_ASSERT_EQUAL(weft__replica_barrier(&member->replica, NULL, NULL), -WEFT_EUNREACHABLE);
	TURN_UNTIL(weft_member_phase(member) == WEFT_MEMBER_SERVING);
	while ((rc = weft__replica_barrier(&member->replica, count_down, &waiting)) == 0)
		waiting++;
	CU_ASSERT(rc == -WEFT_EBUSY && strstr(weft_last_error(), "overloaded"));
	CU_ASSERT_EQUAL(weft__replica_propose(&member->replica, "", 0, NULL, NULL), -WEFT_EBUSY);
	CU_ASSERT_EQUAL(weft__replica_admin(&member->replica, "", 0, count_down, &waiting), 0);
	TURN_UNTIL(!waiting);
	waiting = 1;
	CU_ASSERT_EQUAL(weft__replica_propose(&member->replica, "", 0, count_down, &waiting), 0);
	weft_member_close(&member);
	CU_ASSERT_EQUAL(waiting, 0);
}

static void short_commands_that_are_much_work_end_a_turn_and_bring_a_snapshot(void)
{
	Pb__Command *heavy = TRANSACTION(THEN(DELETE_PREFIX("")), .dry_run = true);
	char removal[] = "rm -r /dev/shm/weft-alone-XXXXXX";
	struct subject s = {0};
	unsigned int waiting;
	uint8_t packed[64];

	prepare(1);
	opts.data_dir = mkdtemp(strrchr(removal, ' ') + 1);
	opts.policy.snapshot_bytes = 128 << 10;
	CU_ASSERT_EQUAL_FATAL(weft_member_open(&opts, &member), 0);
	TURN_UNTIL(weft_member_phase(member) == WEFT_MEMBER_SERVING);
	s.state = member->replica.state; /* past the log, which stays short */
	CU_ASSERT(!apply(&s, OPEN(.nonce = 1)));
	heavy->session = s.session = s.result->id;
	CU_ASSERT(!put_many(&s, "k", 10000, 0));
	for (waiting = 0; waiting < 16; waiting++) {
		heavy->sequence = ++s.sequence;
		CU_ASSERT(!weft__replica_propose(&member->replica, packed, pb__command__pack(heavy, packed), count_down,
						 &waiting));
	}
	TURN_UNTIL(waiting < 16);
	CU_ASSERT(waiting > 0);
	TURN_UNTIL(!waiting && member->replica.status.snapshot_index);
	pb__result__free_unpacked(s.result, NULL);
	weft_member_close(&member);
	CU_ASSERT(!system(removal));
}

static void ask_for_snapshot(bool *done);

static void inspect_when_done(int status, const void *data, size_t len_bytes, void *done)
{
	struct weft_storage_report *report;

	CU_ASSERT_EQUAL_FATAL(status, 0);
	if (weft__client_admin_answer(data, len_bytes, NULL) == -WEFT_EAGAIN) {
		ask_for_snapshot(done); /* in each turn, so as to hear of it at the first moment */
		return;
	}
	CU_ASSERT_EQUAL_FATAL(weft_storage_inspect(opts.data_dir, &report), 0);
	CU_ASSERT(report->snapshot_index > 0);
	weft_storage_report_free(&report);
	*(bool *)done = true;
}

static void ask_for_snapshot(bool *done)
{
	Pb__Admin admin = PB__ADMIN__INIT;
	uint8_t packed[16];

	admin.what = PB__ADMIN__WHAT__SNAPSHOT;
	admin.index = 1;
	CU_ASSERT(!weft__replica_admin(&member->replica, packed, pb__admin__pack(&admin, packed), inspect_when_done,
				       done));
}

static void a_snapshot_is_said_to_be_taken_only_when_a_restart_would_find_it(void)
{
	char removal[] = "rm -r /dev/shm/weft-alone-XXXXXX";
	bool done = false;

	prepare(1);
	opts.data_dir = mkdtemp(strrchr(removal, ' ') + 1);
	CU_ASSERT_EQUAL_FATAL(weft_member_open(&opts, &member), 0);
	TURN_UNTIL(weft_member_phase(member) == WEFT_MEMBER_SERVING);
	ask_for_snapshot(&done);
	TURN_UNTIL(done);
	weft_member_close(&member);
	CU_ASSERT(!system(removal));
}

/* In one message from the member 2: a command of that version, and one of ours. */
static void forward(struct replica *leader, uint32_t version)
{
	struct {
		struct raft_head head;
		struct {
			struct raft_entry entry;
			struct command_head head;
			uint8_t packed[8];
		} commands[2];
	} message = {.head = {RAFT_MESSAGE_VERSION, RAFT_MSG_PROPOSE, .count = 2, .group = leader->raft_opts.group,
			      .from = 2, .to = leader->self.id, .term = leader->status.term}};

	for (unsigned int i = 0; i < 2; i++) {
		size_t len_bytes = pb__command__pack(COMMAND(COMPACT, .version = i ? COMMAND_VERSION : version),
						     message.commands[i].packed);

		message.commands[i].entry = (struct raft_entry){message.head.term,
								(uint32_t)(sizeof(struct command_head) + len_bytes),
								RAFT_ENTRY_COMMAND};
	}
	weft__post_receive(leader, PEER_RAFT, "alone-other", &message, sizeof message);
}

static void a_forwarded_command_of_a_newer_version_stays_out_of_the_log(void)
{
	struct raft_member other = {.id = 2, .name = "alone-other"};
	struct raft_status before, after;
	struct replica *leader;

	prepare(1);
	CU_ASSERT_EQUAL_FATAL(weft_member_open(&opts, &member), 0);
	leader = &member->replica;
	TURN_UNTIL(weft__replica_step(leader, &(struct raft_event){RAFT_SET_MEMBER, .member = &other}) == 0);
	weft__raft_status(leader->raft, &before);
	forward(leader, COMMAND_VERSION + 1);
	weft__raft_status(leader->raft, &after);
	CU_ASSERT(after.last_index == before.last_index + 1 && leader->refused == 1);
	TURN_UNTIL(leader->failed || leader->status.applied_index >= after.last_index);
	CU_ASSERT(!leader->failed);
	weft_member_close(&member);
}

static void a_member_with_a_key_file_takes_only_members_whatever_the_environment_says(void)
{
	static struct replica taken;

	weft_node_opts_init(&node, sizeof node);
	weft_member_opts_init(&opts, sizeof opts);
	node.name = "a";
	node.key_file = "cluster.key";
	opts.node = &node;
	CU_ASSERT_EQUAL(setenv("WEFT_SECURITY", "none", 1), 0);
	CU_ASSERT_EQUAL(weft__replica_take_opts(&taken, &opts), 0);
	CU_ASSERT_TRUE(taken.node_opts.members_only);
	CU_ASSERT_EQUAL(unsetenv("WEFT_SECURITY"), 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(wrong_options_and_seeds_are_named),
		SUITE_CASE(each_option_beyond_its_limit_is_named),
		SUITE_CASE(nothing_is_left_wherever_opening_fails),
		SUITE_CASE(a_cluster_is_joined_only_if_its_version_fits),
		SUITE_CASE(an_overloaded_member_refuses_more_and_still_answers_its_operator),
		SUITE_CASE(short_commands_that_are_much_work_end_a_turn_and_bring_a_snapshot),
		SUITE_CASE(a_snapshot_is_said_to_be_taken_only_when_a_restart_would_find_it),
		SUITE_CASE(a_forwarded_command_of_a_newer_version_stays_out_of_the_log),
		SUITE_CASE(a_member_with_a_key_file_takes_only_members_whatever_the_environment_says),
	};

	return suite_main("a member alone", cases, SUITE_COUNT(cases), argc, argv);
}
