/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subscriber's host is cut off for longer than the member table remembers it, on a simulated cluster (cluster_sim.h).
 */
#include "cluster_sim.h"
#include "suite.h"
#include "topic/loss.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define ABSENT 2u
#define EXPIRED_HOSTS 256u /* that a bridge keeps */
#define IDLE_STREAMS 32u   /* half of them are kept for an expired host, and a sixteenth for any one topic */

static struct topic_subscription subscription = {.pattern = ">"};
static uint64_t accounted[UINT8_MAX + 1]; /* messages received or reported, by the first letter of their topic */
static unsigned int notices;
static unsigned int succeeded;

static void on_finished(struct topic_core *core, struct topic_stream *stream)
{
	(void)core;
	succeeded += !stream->owed && stream->obstacle == TOPIC_NO_OBSTACLE;
}

static void run_for(uint64_t seconds)
{
	const struct weft_topic_message *message;

	for (uint64_t end_ns = sim.now_ns + seconds * 1000 * SIM_MS; sim.now_ns < end_ns; sim_step())
		while ((message = weft__topic_take(&sim.hosts[ABSENT].session, &subscription)))
			if (message->publisher)
				accounted[(uint8_t)*message->topic] += message->missed ?: 1;
			else
				notices += message->missed == WEFT_TOPIC_MISSED_UNKNOWN &&
					   strcmp(message->topic, ">") == 0;
}

static void publish(const char *topic, unsigned int count)
{
	struct topic_core *core = &sim.hosts[0].session;
	struct topic_stream *stream;

	CU_ASSERT_FATAL(weft__topic_publisher_open(core, topic, &stream) == 0);
	while (count--)
		CU_ASSERT(weft__topic_publish(core, stream, "x", 1, NULL) == 0);
	weft__topic_publisher_close(core, stream);
	run_for(2);
}

static void open_cluster(void)
{
	memset(accounted, 0, sizeof accounted);
	notices = 0;
	subscription = (struct topic_subscription){.pattern = ">"};
	sim_open(3, "hyparview", TOPIC_GRACE_NS, suite_seed());
	CU_ASSERT_FATAL(weft__topic_subscribe(&sim.hosts[ABSENT].session, &subscription));
	run_for(3);
}

static void cut_off(void)
{
	weft_overlay_sim_partition(sim.overlay, ABSENT, 1);
	run_for(20);
}

static void reconnect(void)
{
	weft_overlay_sim_partition(sim.overlay, ABSENT, 0);
	run_for(60);
}

static void close_cluster(void)
{
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &subscription);
	sim_close();
}

static void it_is_told_what_it_missed_and_fails_no_publisher(void)
{
	struct topic_subscription unrelated = {.pattern = "unrelated.>"};
	const struct topic_host *absent;
	char topic[16];

	open_cluster();
	CU_ASSERT_FATAL(weft__topic_subscribe(&sim.hosts[ABSENT].session, &unrelated));
	sim.hosts[0].session.on_finished = on_finished;
	sim.hosts[0].bridge->core.limits.idle_streams = IDLE_STREAMS;
	sim.hosts[ABSENT].session.limits.tombstones = IDLE_STREAMS;
	cut_off();
	publish("early", 5);
	run_for(660);
	absent = weft__topic_host_find(&sim.hosts[0].hosts, weft_overlay_sim_id(sim.overlay, ABSENT));
	CU_ASSERT(absent && absent->is_expired);
	succeeded = 0;
	for (unsigned int i = 0; i < 3 * IDLE_STREAMS; i++) {
		snprintf(topic, sizeof topic, "many.%u", i);
		publish(i < IDLE_STREAMS ? "busy" : i == IDLE_STREAMS ? "quiet" : topic, 1);
	}
	CU_ASSERT_EQUAL(succeeded, 3 * IDLE_STREAMS);
	CU_ASSERT_EQUAL(sim.hosts[0].bridge->core.idle_count, IDLE_STREAMS / 2);
	reconnect();
	CU_ASSERT(notices == 1 && !weft__topic_take(&sim.hosts[ABSENT].session, &unrelated));
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &unrelated);
	publish("last", 1);
	CU_ASSERT(accounted['e'] == 5 && accounted['b'] && accounted['q'] == 1 && accounted['l'] == 1);
	CU_ASSERT_EQUAL(sim.hosts[0].bridge->core.by_id.count, 0);
	close_cluster();
}

static void tell_of_host(uint64_t id, enum weft_overlay_state state, enum weft_overlay_reason reason)
{
	const struct weft_overlay_member member = {
		.id = id, .name = "other", .addresses = "", .state = state, .reason = reason};

	weft__topic_hosts_update(&sim.hosts[0].hosts, &member);
}

static void it_gets_a_notice_if_too_many_hosts_have_expired(void)
{
	uint64_t absent;

	open_cluster();
	absent = weft_overlay_sim_id(sim.overlay, ABSENT);
	cut_off();
	publish("early", 1);
	tell_of_host(absent, WEFT_OVERLAY_DEAD, WEFT_OVERLAY_EXPIRED);
	for (uint64_t id = 1; id <= EXPIRED_HOSTS; id++) {
		struct weft__decoder interest = {(const uint8_t *)"\0\0other", sizeof "\0\0other", false};

		tell_of_host(id, WEFT_OVERLAY_ALIVE, 0);
		CU_ASSERT(weft__topic_interest_receive(&sim.hosts[0].bridge->core,
						       &weft__topic_host_find(&sim.hosts[0].hosts, id)->peer, 0, 2,
						       &interest));
		tell_of_host(id, WEFT_OVERLAY_DEAD, 0);
	}
	run_for(6);
	for (uint64_t id = 1; id <= EXPIRED_HOSTS; id++)
		tell_of_host(id, WEFT_OVERLAY_DEAD, WEFT_OVERLAY_EXPIRED);
	CU_ASSERT_PTR_NULL(weft__topic_host_find(&sim.hosts[0].hosts, absent));
	reconnect();
	CU_ASSERT(notices == 1 && !accounted['e']);
	close_cluster();
}

static void it_gets_a_notice_from_a_weftd_that_has_never_known_it(void)
{
	struct topic_subscription later = {.pattern = ">"};

	open_cluster();
	cut_off();
	sim_kill(0);
	sim_start(0);
	run_for(10);
	publish("early", 1);
	reconnect();
	CU_ASSERT(notices == 1 && !accounted['e']);

	/* The notice is acknowledged, and does not concern later subscribers. */
	CU_ASSERT_EQUAL(weft__topic_host_find(&sim.hosts[0].hosts, weft_overlay_sim_id(sim.overlay, ABSENT))
				->peer.loss.attempts,
			1);
	CU_ASSERT_FATAL(weft__topic_subscribe(&sim.hosts[ABSENT].session, &later));
	sim_kill(ABSENT);
	sim_start(ABSENT);
	run_for(10);
	CU_ASSERT(notices == 1 && !weft__topic_take(&sim.hosts[ABSENT].session, &later));
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &later);
	close_cluster();
}

static void it_gets_no_notice_if_it_misses_nothing_unreported(void)
{
	open_cluster();
	for (unsigned int host = 0; host < 3; host++) {
		sim_kill(host);
		run_for(20);
		sim_start(host);
		run_for(20);
	}
	cut_off();
	publish("early", 5);
	reconnect();
	CU_ASSERT(!notices && accounted['e'] == 5);
	close_cluster();
}

static unsigned int count_notices(struct topic_subscription *other)
{
	const struct weft_topic_message *message;
	unsigned int count = 0;

	while ((message = weft__topic_take(&sim.hosts[ABSENT].session, other)))
		count += !message->publisher;
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, other);
	return count;
}

static void subscribe(struct topic_subscription *other, const char *pattern)
{
	*other = (struct topic_subscription){0};
	(void)snprintf(other->pattern, sizeof other->pattern, "%s", pattern);
	CU_ASSERT_FATAL(weft__topic_subscribe(&sim.hosts[ABSENT].session, other));
	run_for(1);
}

static void only_a_subscription_that_has_missed_a_publisher_in_a_partition_gets_a_notice(void)
{
	struct topic_subscription older, missing, unrelated, younger;

	open_cluster();
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &subscription);
	subscription = (struct topic_subscription){.pattern = "known"};
	CU_ASSERT_FATAL(weft__topic_subscribe(&sim.hosts[ABSENT].session, &subscription));
	subscribe(&older, "news.old");
	cut_off();
	publish("news.early", 1);
	subscribe(&missing, "news.new");
	subscribe(&unrelated, "unrelated.>");
	publish("news.new", 1);
	subscribe(&younger, "news.*");
	reconnect();
	CU_ASSERT_EQUAL(count_notices(&missing), 1);
	CU_ASSERT_EQUAL(notices + count_notices(&older) + count_notices(&unrelated) + count_notices(&younger), 0);
	close_cluster();
}

static struct topic_peer *peer_of(unsigned int host, unsigned int other)
{
	return &weft__topic_host_find(&sim.hosts[host].hosts, weft_overlay_sim_id(sim.overlay, other))->peer;
}

/* As after a stall or a false death: the publisher's host notices the outage late, or never. */
static void check_one_sided_outage(bool is_noticed_late)
{
	struct topic_subscription older, missing, unrelated, younger;
	struct topic_core *bridge;

	open_cluster();
	bridge = &sim.hosts[ABSENT].bridge->core;
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &subscription);
	subscribe(&subscription, "known");
	subscribe(&older, "news.old");
	weft__topic_peer_suspend(bridge, peer_of(ABSENT, 0));
	run_for(1);
	subscribe(&missing, "news.new");
	subscribe(&unrelated, "unrelated.>");
	if (!is_noticed_late) /* the publishers of a previous weftd count as ended when the next one starts */
		weft__topic_loss_on_restart(&sim.hosts[0].bridge->core, weft__topic_loss_filter("unrelated"));
	run_for(1);
	publish("news.new", 1);
	subscribe(&younger, "news.*");
	run_for(30);
	if (is_noticed_late) {
		weft__topic_peer_suspend(&sim.hosts[0].bridge->core, peer_of(0, ABSENT));
		weft__topic_peer_resume(&sim.hosts[0].bridge->core, peer_of(0, ABSENT), false);
	}
	weft__topic_peer_resume(bridge, peer_of(ABSENT, 0), false);
	run_for(2);
	CU_ASSERT_EQUAL(count_notices(&missing), 1);

	/* A later status repeats the outage, which must not count again. */
	publish("news.old", 1);
	topic_request(bridge, peer_of(ABSENT, 0), TOPIC_DUE_STATUS);
	run_for(2);
	CU_ASSERT_EQUAL(notices + count_notices(&older) + count_notices(&unrelated) + count_notices(&younger), 0);
	close_cluster();
}

static void a_subscription_from_a_one_sided_outage_gets_a_notice(void)
{
	check_one_sided_outage(false);
	check_one_sided_outage(true);
}

static void a_weftd_that_has_never_known_it_spares_unrelated_subscriptions(void)
{
	struct topic_subscription unrelated;

	open_cluster();
	subscribe(&unrelated, "unrelated.>");
	cut_off();
	sim_kill(0);
	sim_start(0);
	run_for(10);
	publish("early", 1);
	reconnect();
	CU_ASSERT(count_notices(&unrelated) == 0 && notices == 1);
	close_cluster();
}

static void it_gets_a_notice_if_a_publishing_host_never_returns(void)
{
	struct topic_subscription unrelated;

	open_cluster();
	subscribe(&unrelated, "unrelated.>");
	publish("early", 1);
	weft_overlay_sim_partition(sim.overlay, 0, 1);
	run_for(20);
	publish("early", 1);
	CU_ASSERT(accounted['e'] == 1 && !notices);
	run_for(660);
	CU_ASSERT(count_notices(&unrelated) == 0 && notices == 1);
	close_cluster();
}

static void changes_of_interest_do_not_repeat_a_notice_to_an_old_host(void)
{
	struct topic_subscription other;

	open_cluster();
	sim.drops_notices = true;
	weft__topic_loss_notify_hosts(&sim.hosts[0].bridge->core, 0, WEFT_NEVER, TOPIC_LOSS_ANY);
	for (unsigned int i = 0; i < 20; i++) {
		subscribe(&other, "other");
		weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &other);
		run_for(1);
	}
	CU_ASSERT(sim.dropped_notices > 1 && sim.dropped_notices <= 11);
	close_cluster();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(it_is_told_what_it_missed_and_fails_no_publisher),
		SUITE_CASE(it_gets_a_notice_if_too_many_hosts_have_expired),
		SUITE_CASE(it_gets_a_notice_from_a_weftd_that_has_never_known_it),
		SUITE_CASE(it_gets_no_notice_if_it_misses_nothing_unreported),
		SUITE_CASE(only_a_subscription_that_has_missed_a_publisher_in_a_partition_gets_a_notice),
		SUITE_CASE(a_subscription_from_a_one_sided_outage_gets_a_notice),
		SUITE_CASE(a_weftd_that_has_never_known_it_spares_unrelated_subscriptions),
		SUITE_CASE(it_gets_a_notice_if_a_publishing_host_never_returns),
		SUITE_CASE(changes_of_interest_do_not_repeat_a_notice_to_an_old_host),
	};

	return suite_main("a long outage", cases, SUITE_COUNT(cases), argc, argv);
}
