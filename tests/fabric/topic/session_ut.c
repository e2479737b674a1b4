/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sessions on real nodes of one process, through the public API.
 */
#include "link/table.h"
#include "session_sides.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/mesh.h>
#include <weft/topic.h>

static void one_buffer_is_lent_to_all_subscribers(void)
{
	const size_t len_bytes = (size_t)20 << 20;
	struct weft_publisher *publisher;
	struct weft_node_stats stats;
	struct weft_loan *loan;

	open_sides();
	for (unsigned int i = 0; i < SIDES; i++)
		subscribe(&sides[i], "t");
	publisher = open_publisher("t", SIDES);
	UNTIL(weft_publisher_loan(publisher, len_bytes, &loan) == 0);
	OK(weft_publish_loan(publisher, loan));
	UNTIL(sides[0].bytes + sides[1].bytes + sides[2].bytes == SIDES * len_bytes);
	for (unsigned int i = 0; i < SIDES; i++) {
		weft_node_describe(sides[i].node, &stats);
		CU_ASSERT(stats.copied_bytes == 0 && stats.lent_bytes == (i ? 0 : 2 * len_bytes));
	}
	close_sides();
}

static void a_stalled_topic_blocks_no_other_between_the_same_processes(void)
{
	static const char large[100000];
	const struct weft_topic_message *message;
	struct weft_publisher *slow, *fast;
	struct weft_subscriber *stalled;

	open_sides();
	OK(weft_subscriber_open(sides[1].topics, "slow", NULL, &stalled));
	subscribe(&sides[1], "fast");
	slow = open_publisher("slow", 1);
	fast = open_publisher("fast", 1);
	for (unsigned int i = 0; i < 128; i++)
		UNTIL(weft_publish(slow, large, sizeof large) == 0);
	for (unsigned int i = 0; i < 10000; i++)
		UNTIL(weft_publish(fast, large, i % 20 ? 8 : sizeof large) == 0);
	UNTIL(sides[1].messages == 10000);
	CU_ASSERT_EQUAL(weft_publish(slow, "", 0), -WEFT_EAGAIN);
	CU_ASSERT_EQUAL(weft_publisher_flush(slow, 0), -WEFT_ETIMEDOUT);
	counted = slow;
	UNTIL(weft_subscriber_next(stalled, 0, &message) == 0);
	UNTIL(writables == 1);
	OK(weft_publish(slow, "", 0));
	close_sides();
}

/* Together they hold more messages than either worker has loans. */
static void many_stalled_topics_block_no_other(void)
{
	enum { TOPICS = 20, MESSAGES = 128 };
	static uint8_t large[5000];
	const struct weft_topic_message *message;
	struct weft_subscriber *stalled;
	struct weft_publisher *fast;

	open_sides();
	OK(weft_subscriber_open(sides[1].topics, "slow", NULL, &stalled));
	subscribe(&sides[1], "fast");
	for (unsigned int topic = 0; topic < TOPICS; topic++) {
		struct weft_publisher *slow = open_publisher("slow", 1);

		for (unsigned int i = 1; i <= MESSAGES; i++) {
			memset(large, (int)i, sizeof large);
			UNTIL(weft_publish(slow, large, sizeof large) == 0);
		}
	}
	fast = open_publisher("fast", 1);
	for (unsigned int i = 0; i < 300; i++)
		UNTIL(weft_publish(fast, large, sizeof large) == 0);
	UNTIL(sides[1].messages == 300);
	for (unsigned int i = 0; i < TOPICS * MESSAGES; i++) {
		UNTIL(weft_subscriber_next(stalled, 0, &message) == 0);
		memset(large, (int)message->sequence, sizeof large);
		CU_ASSERT_FATAL(message->len_bytes == sizeof large && memcmp(message->data, large, sizeof large) == 0);
	}
	close_sides();
}

static void histories_do_not_use_up_the_workers_loans(void)
{
	static const char large[5000];

	open_sides();
	for (unsigned int topic = 0; topic < 40; topic++) {
		struct weft_publisher *publisher = open_publisher("t", 0);

		for (unsigned int i = 0; i < 128; i++)
			UNTIL(weft_publish(publisher, large, sizeof large) == 0);
	}
	close_sides();
}

static void a_callback_can_close_its_subscriber_and_a_node_can_open_another_session(void)
{
	struct side *side = &sides[1];
	struct weft_topics *second;

	open_sides();
	CU_ASSERT_EQUAL(weft_topics_open(side->node, weft_node_worker(side->node, 0), &session_opts, &second),
			-WEFT_EEXIST);
	for (unsigned int round = 0; round < 3; round++) {
		struct weft_publisher *publisher;

		side->messages = 0;
		side->close_after = 300;
		subscribe(side, "t");
		publisher = open_publisher("t", 1);
		for (unsigned int i = 0; i < 10000; i++)
			UNTIL(weft_publish(publisher, "x", 1) == 0);
		CU_ASSERT(side->messages == 300 && !side->subscriber);
		OK(weft_publisher_close(&publisher));
		UNTIL(weft_topics_drain(sides[0].topics, 0) == 0); /* or the next session could get its last messages */
		OK(weft_topics_close(&side->topics));
		OK(weft_topics_open(side->node, weft_node_worker(side->node, 0), &session_opts, &side->topics));
	}
	close_sides();
}

static void blocking_sessions_work_while_their_thread_is_elsewhere(void)
{
	const struct weft_topic_message *message;
	struct weft_topics *sending, *receiving;
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;

	OK(weft_topics_open(NULL, NULL, &session_opts, &sending));
	OK(weft_topics_open(NULL, NULL, &session_opts, &receiving));
	OK(weft_publisher_open(sending, "t", NULL, &publisher));
	OK(weft_subscriber_open(receiving, "t", NULL, &subscriber));
	OK(weft_publisher_wait(publisher, 1, PATIENCE_NS));
	for (uint64_t i = 0; i < 3000; i++)
		OK(weft_publish(publisher, &i, sizeof i));
	for (uint64_t i = 0; i < 3000; i++) {
		OK(weft_subscriber_next(subscriber, PATIENCE_NS, &message));
		CU_ASSERT_FATAL(message->len_bytes == sizeof i && memcmp(message->data, &i, sizeof i) == 0);
	}
	OK(weft_publisher_flush(publisher, PATIENCE_NS));
	OK(weft_topics_close(&receiving));
	OK(weft_topics_close(&sending));
}

static void a_blocking_session_does_not_wait_for_its_own_subscriber(void)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;
	struct weft_topics *topics;

	OK(weft_topics_open(NULL, NULL, &session_opts, &topics));
	OK(weft_subscriber_open(topics, "t", NULL, &subscriber));
	OK(weft_publisher_open(topics, "t", NULL, &publisher));
	for (unsigned int i = 0; i < WEFT_TOPIC_HISTORY_MAX; i++)
		OK(weft_publish(publisher, "a", 1));
	CU_ASSERT_EQUAL(weft_publish(publisher, "b", 1), -WEFT_EAGAIN);
	OK(weft_subscriber_next(subscriber, PATIENCE_NS, &message));
	CU_ASSERT(message->sequence == 1 && !message->missed);
	OK(weft_publish(publisher, "b", 1));
	weft_topics_close(&topics);
}

static uint64_t soon(void)
{
	return weft_clock_now(weft_clock_real()) + 2000000;
}

static bool timed_out_at(int rc, uint64_t deadline_ns)
{
	return rc == -WEFT_ETIMEDOUT && weft_clock_now(weft_clock_real()) >= deadline_ns;
}

static void calls_wait_until_their_deadlines(void)
{
	const struct weft_topic_message *message;
	struct weft_topics *sending, *receiving;
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;
	uint64_t deadline_ns;

	OK(weft_topics_open(NULL, NULL, &session_opts, &sending));
	OK(weft_topics_open(NULL, NULL, &session_opts, &receiving));
	OK(weft_publisher_open(sending, "t", NULL, &publisher));
	OK(weft_subscriber_open(receiving, "t", NULL, &subscriber));
	OK(weft_publisher_wait_until(publisher, 1, soon() + PATIENCE_NS));
	deadline_ns = soon();
	CU_ASSERT(timed_out_at(weft_publisher_wait_until(publisher, 2, deadline_ns), deadline_ns));
	deadline_ns = soon();
	CU_ASSERT(timed_out_at(weft_subscriber_next_until(subscriber, deadline_ns, &message), deadline_ns));
	for (unsigned int i = 0; i < WEFT_TOPIC_HISTORY_MAX; i++)
		OK(weft_publish_until(publisher, "a", 1, 0));
	deadline_ns = soon();
	CU_ASSERT(timed_out_at(weft_publish_until(publisher, "b", 1, deadline_ns), deadline_ns));
	deadline_ns = soon();
	CU_ASSERT(timed_out_at(weft_publisher_flush_until(publisher, deadline_ns), deadline_ns));
	for (unsigned int i = 0; i < WEFT_TOPIC_HISTORY_MAX; i++)
		OK(weft_subscriber_next_until(subscriber, soon() + PATIENCE_NS, &message));
	OK(weft_publisher_flush_until(publisher, soon() + PATIENCE_NS));
	OK(weft_topics_close(&receiving));
	OK(weft_topics_close(&sending));
}

static void several_subscribers_take_turns(void)
{
	static const char *const names[] = {"a", "quiet", "b"};
	const struct weft_topic_message *message;
	struct weft_subscriber *subscribers[4];
	unsigned int index, previous = 1;

	open_sides();
	for (unsigned int i = 0; i < 3; i++)
		OK(weft_subscriber_open(sides[0].topics, names[i], NULL, &subscribers[i]));
	OK(weft_subscriber_open(sides[1].topics, "c", NULL, &subscribers[3]));
	CU_ASSERT_EQUAL(weft_subscriber_next_any(subscribers, 4, 0, &index, &message), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_subscriber_next_any(subscribers, 0, 0, &index, &message), -WEFT_EINVAL);
	for (unsigned int i = 0; i < 3; i += 2) {
		struct weft_publisher *publisher = open_publisher(names[i], 1);

		for (unsigned int j = 0; j < 5; j++)
			OK(weft_publish(publisher, "x", 1));
	}
	turn();
	for (unsigned int i = 0; i < 10; i++, previous = index) {
		OK(weft_subscriber_next_any(subscribers, 3, soon() + PATIENCE_NS, &index, &message));
		CU_ASSERT(index != previous && strcmp(message->topic, names[index]) == 0);
	}
	CU_ASSERT_EQUAL(weft_subscriber_next_any(subscribers, 3, soon(), &index, &message), -WEFT_ETIMEDOUT);
	close_sides();
}

/* The publishers name the bridge's member and the subscriber does not, so only the bridge connects them. */
static void losing_the_bridge_with_messages_unacknowledged_is_an_error(void)
{
	struct weft_topics_opts opts = session_opts;
	struct weft_publisher *delivered, *closed, *left_open;
	struct weft_node *node;
	struct weft_topic_bridge *bridge;
	struct weft_subscriber *stalled;
	struct weft_mesh *mesh;

	open_sides();
	node = sides[2].node;
	opts.member = weft_node_name(node);
	opts.linger_ns = PATIENCE_NS;
	weft_topics_close(&sides[0].topics);
	weft_topics_close(&sides[2].topics);
	OK(weft_mesh_open(node, weft_node_worker(node, 0), NULL, &mesh));
	OK(weft_topic_bridge_open(node, weft_node_worker(node, 0), mesh, &session_opts, &bridge));
	OK(weft_topics_open(sides[0].node, weft_node_worker(sides[0].node, 0), &opts, &sides[0].topics));
	subscribe(&sides[1], "fast");
	OK(weft_subscriber_open(sides[1].topics, "slow", NULL, &stalled));
	delivered = open_publisher("fast", 1);
	closed = open_publisher("slow", 1);
	left_open = open_publisher("slow", 1);
	OK(weft_publish(delivered, "a", 1));
	OK(weft_publish(closed, "b", 1));
	OK(weft_publish(left_open, "c", 1));
	UNTIL(weft_publisher_flush(delivered, 0) == 0);
	weft_subscriber_close(&sides[1].subscriber); /* it would rightly report the loss of its publisher */
	weft_topic_bridge_close(&bridge);
	weft_mesh_close(&mesh);
	UNTIL(weft_publisher_flush(closed, 0) == -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(weft_publisher_close(&delivered), 0);
	CU_ASSERT_EQUAL(weft_publisher_close(&closed), -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(weft_topics_close(&sides[0].topics), -WEFT_EUNREACHABLE);
	close_sides();
}

static void break_links(const struct side *side, const struct side *peer)
{
	struct weft__context *context = weft__context_of(weft_node_worker(side->node, 0));

	WEFT__FOR_EACH_LINK(link, context, weft_node_name(peer->node))
		weft__link_violation(link, "injected by the test");
}

static void sessions_lose_nothing_when_their_link_breaks(void)
{
	struct weft_publisher *publisher;

	open_sides();
	subscribe(&sides[1], "t");
	publisher = open_publisher("t", 1);
	for (unsigned int round = 0; round < 4; round++) {
		for (unsigned int i = 0; i < 5000; i++)
			UNTIL(weft_publish(publisher, "x", 1) == 0);
		break_links(&sides[round % 2], &sides[!(round % 2)]);
	}
	OK(weft_publisher_close(&publisher));
	UNTIL(sides[1].messages == 20000);
	close_sides();
}

static void set_peer_uid(const struct side *side, const struct side *peer, uint32_t uid)
{
	struct weft__context *context = weft__context_of(weft_node_worker(side->node, 0));

	WEFT__FOR_EACH_LINK(link, context, weft_node_name(peer->node))
		link->peer_uid = uid;
}

/* A process chooses its incarnation, so only its user shows that it is the session that was authorized. */
static void frames_from_another_user_than_the_sessions_are_dropped(void)
{
	struct weft_publisher *publisher;

	open_sides();
	subscribe(&sides[1], "t");
	subscribe(&sides[2], "t");
	publisher = open_publisher("t", 2);
	OK(weft_publish(publisher, "x", 1));
	UNTIL(sides[1].messages == 1);
	set_peer_uid(&sides[1], &sides[0], geteuid() + 1);
	OK(weft_publish(publisher, "y", 1));
	UNTIL(sides[2].messages == 2);
	for (unsigned int i = 0; i < 100; i++)
		turn();
	CU_ASSERT_EQUAL(sides[1].messages, 1);
	set_peer_uid(&sides[1], &sides[0], geteuid());
	weft_subscriber_close(&sides[1].subscriber);
	UNTIL(weft_publisher_subscribers(publisher) == 1);
	close_sides();
}

static void a_trace_context_is_current_for_its_own_message_only(void)
{
	struct weft_trace_context context;
	struct weft_publisher *publisher;

	OK(weft_traceparent_parse("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", &context));
	open_sides();
	subscribe(&sides[1], "t");
	publisher = open_publisher("t", 1);
	weft_trace_set_current(&context);
	OK(weft_publish(publisher, "a", 1));
	weft_trace_set_current(NULL);
	UNTIL(sides[1].messages == 1);
	CU_ASSERT_EQUAL(memcmp(&sides[1].trace, &context, sizeof context), 0);
	OK(weft_publish(publisher, "b", 1));
	UNTIL(sides[1].messages == 2);
	CU_ASSERT_EQUAL(sides[1].trace.state, WEFT_TRACE_NONE);
	close_sides();
}

static void a_new_session_waits_for_a_subscriber_whose_worker_has_not_turned(void)
{
	struct weft_publisher *publisher;

	open_sides();
	turn(); /* writes the snapshots, without a pattern */
	weft_topics_close(&sides[0].topics);
	subscribe(&sides[1], "t");
	OK(weft_topics_open(sides[0].node, weft_node_worker(sides[0].node, 0), &session_opts, &sides[0].topics));
	OK(weft_publisher_open(sides[0].topics, "t", NULL, &publisher));
	OK(weft_publish(publisher, "x", 1));
	/* Turns only the publisher's worker, until well after it has looked for snapshots. */
	CU_ASSERT_EQUAL_FATAL(weft_publisher_flush(publisher, 200000000), -WEFT_ETIMEDOUT);
	OK(weft_publisher_close(&publisher));
	UNTIL(sides[1].messages == 1);
	close_sides();
}

static bool all_calls_fail(struct weft_topics *topics, struct weft_publisher *publisher,
			   struct weft_subscriber *subscriber)
{
	return !weft_publisher_subscribers(publisher) && !weft_topics_pending(topics) &&
	       !weft_publisher_awaits_recorders(publisher) && weft_subscriber_sync(subscriber, 0) == -WEFT_EFORK &&
	       weft_publisher_wait(publisher, 1, 0) == -WEFT_EFORK &&
	       weft_publisher_wait_until(publisher, 1, 0) == -WEFT_EFORK &&
	       weft_publisher_flush(publisher, 0) == -WEFT_EFORK &&
	       weft_publisher_flush_until(publisher, 0) == -WEFT_EFORK && weft_topics_drain(topics, 0) == -WEFT_EFORK &&
	       weft_publisher_open(topics, "u", NULL, &publisher) == -WEFT_EFORK &&
	       weft_subscriber_open(topics, "u", NULL, &subscriber) == -WEFT_EFORK;
}

static void calls_outside_the_data_path_fail_in_a_forked_child(void)
{
	struct weft_topics *blocking;

	open_sides();
	OK(weft_topics_open(NULL, NULL, &session_opts, &blocking));
	for (int is_blocking = 0; is_blocking <= 1; is_blocking++) {
		struct weft_topics *topics = is_blocking ? blocking : sides[0].topics;
		struct weft_subscriber *subscriber;
		struct weft_publisher *publisher;
		int status;
		pid_t child;

		OK(weft_publisher_open(topics, "t", NULL, &publisher));
		OK(weft_subscriber_open(topics, "other", NULL, &subscriber));
		child = fork();
		if (child == 0)
			_exit(!all_calls_fail(topics, publisher, subscriber));
		CU_ASSERT(waitpid(child, &status, 0) == child && status == 0);
	}
	close_sides();
	OK(weft_topics_close(&blocking));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(one_buffer_is_lent_to_all_subscribers),
		SUITE_CASE(a_trace_context_is_current_for_its_own_message_only),
		SUITE_CASE(a_stalled_topic_blocks_no_other_between_the_same_processes),
		SUITE_CASE(many_stalled_topics_block_no_other),
		SUITE_CASE(histories_do_not_use_up_the_workers_loans),
		SUITE_CASE(a_callback_can_close_its_subscriber_and_a_node_can_open_another_session),
		SUITE_CASE(blocking_sessions_work_while_their_thread_is_elsewhere),
		SUITE_CASE(a_blocking_session_does_not_wait_for_its_own_subscriber),
		SUITE_CASE(calls_wait_until_their_deadlines),
		SUITE_CASE(several_subscribers_take_turns),
		SUITE_CASE(losing_the_bridge_with_messages_unacknowledged_is_an_error),
		SUITE_CASE(sessions_lose_nothing_when_their_link_breaks),
		SUITE_CASE(frames_from_another_user_than_the_sessions_are_dropped),
		SUITE_CASE(a_new_session_waits_for_a_subscriber_whose_worker_has_not_turned),
		SUITE_CASE(calls_outside_the_data_path_fail_in_a_forked_child),
	};
	static char cluster[32];

	snprintf(cluster, sizeof cluster, "session-ut-%d", (int)getpid());
	weft_topics_opts_init(&session_opts, sizeof session_opts);
	session_opts.cluster = cluster;
	session_opts.linger_ns = 0; /* one thread turns all nodes, so nobody could answer */
	session_opts.grace_ns = 1000000;
	session_opts.discovery_timeout_ns = WEFT_NEVER;
	return suite_main("topic sessions", cases, SUITE_COUNT(cases), argc, argv);
}
