/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A publisher whose worker polls seldom, so that frames about subscriptions pile up in its sockets.
 */
#include "session_sides.h"
#include "suite.h"

#include <stdio.h>
#include <unistd.h>

static void poll_side(unsigned int side)
{
	weft_worker_poll(weft_node_worker(sides[side].node, 0));
}

/* As after a wait in an event loop, the publisher's turn looks at the sockets first. */
static void turn_slowly(void)
{
	usleep(2000);
	weft_worker_disarm(weft_node_worker(sides[0].node, 0));
	turn();
}

static void change_another_subscription(void)
{
	subscribe(&sides[2], "other");
	poll_side(2);
	weft_subscriber_close(&sides[2].subscriber);
	poll_side(2);
}

static void keep_up_with(unsigned int changes)
{
	struct weft_publisher *publisher;
	unsigned int turns = 0;

	open_sides();
	subscribe(&sides[1], "t");
	subscribe(&sides[2], "t"); /* so that its links exist, which other threads set up */
	publisher = open_publisher("t", 2);
	weft_subscriber_close(&sides[2].subscriber);
	UNTIL(weft_publisher_subscribers(publisher) == 1);
	for (unsigned int i = 0; i < changes / 2; i++)
		change_another_subscription();
	subscribe(&sides[2], "t");
	for (; turns < changes && weft_publisher_subscribers(publisher) < 2; turns++)
		turn_slowly();
	CU_ASSERT(turns < 50);
	OK(weft_publisher_close(&publisher));
	close_sides();
}

static void it_keeps_up_with_changing_subscriptions(void)
{
	keep_up_with(200);
}

static void it_keeps_up_with_more_changes_than_one_turn_reads(void)
{
	keep_up_with(264);
}

static bool has_taken(struct weft_subscriber *subscriber)
{
	const struct weft_topic_message *message;

	return weft_subscriber_next(subscriber, 0, &message) == 0;
}

static void subscribe_required(void)
{
	struct weft_subscriber_opts opts;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.required = true;
	OK(weft_subscriber_open(sides[2].topics, "t", &opts, &sides[2].subscriber));
}

static struct weft_publisher *publish_to_required_subscriber(void)
{
	struct weft_publisher *publisher;

	open_sides();
	subscribe_required();
	publisher = open_publisher("t", 1);
	OK(weft_publish(publisher, "x", 1));
	UNTIL(has_taken(sides[2].subscriber));
	UNTIL(!has_taken(sides[2].subscriber) && weft_publisher_flush(publisher, 0) == 0);
	OK(weft_publish(publisher, "y", 1));
	poll_side(0);
	return publisher;
}

static void assert_flush_returns(struct weft_publisher *publisher, int expected)
{
	for (unsigned int i = 0; i < 20; i++)
		turn_slowly();
	CU_ASSERT_EQUAL(weft_publisher_subscribers(publisher), 0);
	CU_ASSERT_EQUAL(weft_publisher_flush(publisher, 0), expected);
	(void)weft_publisher_close(&publisher);
	close_sides();
}

static void close_after_the_last_message(bool is_socket_empty)
{
	struct weft_publisher *publisher = publish_to_required_subscriber();
	struct weft_subscriber *required = sides[2].subscriber;

	if (!is_socket_empty)
		change_another_subscription();
	CU_ASSERT_FATAL(PATIENCE_UNTIL(poll_side(2), has_taken(required)));
	weft_subscriber_close(&required);
	poll_side(2);
	assert_flush_returns(publisher, 0);
}

static void the_end_of_a_required_subscriber_does_not_overtake_its_acknowledgement(void)
{
	close_after_the_last_message(true);
}

static void nor_does_it_behind_other_frames(void)
{
	close_after_the_last_message(false);
}

/* The subscriber's session acknowledges the message, and the publisher polls its channel before its sockets. */
static void close_before_the_last_message(struct weft_publisher *publisher)
{
	weft_subscriber_close(&sides[2].subscriber);
	for (unsigned int i = 0; i < 20; i++) {
		usleep(2000);
		weft_worker_disarm(weft_node_worker(sides[2].node, 0));
		poll_side(2);
	}
	poll_side(0);
	assert_flush_returns(publisher, -WEFT_EUNREACHABLE);
}

static void a_later_acknowledgement_does_not_hide_what_a_required_subscriber_lacks(void)
{
	close_before_the_last_message(publish_to_required_subscriber());
}

static void nor_does_it_if_the_offer_was_on_its_way_too(void)
{
	struct weft_publisher *first = publish_to_required_subscriber(), *second;

	UNTIL(has_taken(sides[2].subscriber));
	UNTIL(!has_taken(sides[2].subscriber) && weft_publisher_flush(first, 0) == 0);
	OK(weft_publisher_close(&first));
	OK(weft_publisher_open(sides[0].topics, "t", NULL, &second));
	OK(weft_publish(second, "z", 1));
	poll_side(0);
	close_before_the_last_message(second);
}

static void a_required_subscriber_that_has_ended_is_not_blamed_on_the_next(void)
{
	struct weft_publisher *publisher = publish_to_required_subscriber();
	int rc;

	UNTIL(has_taken(sides[2].subscriber));
	UNTIL(!has_taken(sides[2].subscriber) && weft_publisher_flush(publisher, 0) == 0);
	weft_subscriber_close(&sides[2].subscriber);
	subscribe(&sides[2], "t");
	for (unsigned int i = 0; i < 20; i++)
		turn_slowly();
	OK(weft_publisher_close(&publisher));
	OK(weft_publisher_open(sides[0].topics, "t", NULL, &publisher));
	OK(weft_publish(publisher, "z", 1));
	poll_side(0);
	poll_side(2);
	subscribe_required();
	poll_side(2);
	for (unsigned int i = 0; i < 20; i++)
		turn_slowly();
	while (has_taken(sides[2].subscriber))
		continue;
	UNTIL((rc = weft_publisher_flush(publisher, 0)) != -WEFT_ETIMEDOUT);
	CU_ASSERT_EQUAL(rc, 0);
	CU_ASSERT_EQUAL(weft_publisher_close(&publisher), 0);
	close_sides();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(it_keeps_up_with_changing_subscriptions),
		SUITE_CASE(it_keeps_up_with_more_changes_than_one_turn_reads),
		SUITE_CASE(the_end_of_a_required_subscriber_does_not_overtake_its_acknowledgement),
		SUITE_CASE(nor_does_it_behind_other_frames),
		SUITE_CASE(a_later_acknowledgement_does_not_hide_what_a_required_subscriber_lacks),
		SUITE_CASE(nor_does_it_if_the_offer_was_on_its_way_too),
		SUITE_CASE(a_required_subscriber_that_has_ended_is_not_blamed_on_the_next),
	};
	static char cluster[32];

	snprintf(cluster, sizeof cluster, "slow-polling-ut-%d", (int)getpid());
	weft_topics_opts_init(&session_opts, sizeof session_opts);
	session_opts.cluster = cluster;
	session_opts.linger_ns = 0; /* one thread turns all nodes, so nobody could answer */
	session_opts.discovery_timeout_ns = WEFT_NEVER;
	return suite_main("publishers that poll seldom", cases, SUITE_COUNT(cases), argc, argv);
}
