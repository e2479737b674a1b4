/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subscriber's host is cut off for longer than the member table remembers it, on a simulated cluster (cluster_sim.h).
 */
#include "cluster_sim.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <weft/log.h>

#define ABSENT 2u
#define IDLE_STREAMS 32u /* half of them are kept for an expired host, and a sixteenth for any one topic */

static struct topic_subscription subscription = {.pattern = ">"};
static uint64_t accounted[UINT8_MAX + 1]; /* messages received or reported, by the first letter of their topic */
static unsigned int succeeded, warnings;

static void on_log(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level;
	(void)component;
	(void)user;
	warnings += strstr(line, "may not be told of every gap") != NULL;
}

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
			accounted[(uint8_t)*message->topic] += message->missed ?: 1;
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

static void it_is_told_what_it_missed_and_fails_no_publisher(void)
{
	const struct topic_host *absent;
	char topic[16];

	weft_log_set_sink(on_log, WEFT_LOG_WARN, NULL);
	sim_open(3, "hyparview", TOPIC_GRACE_NS, suite_seed());
	sim.hosts[0].session.on_finished = on_finished;
	sim.hosts[0].bridge->core.limits.idle_streams = IDLE_STREAMS;
	sim.hosts[ABSENT].session.limits.tombstones = IDLE_STREAMS;
	CU_ASSERT_FATAL(weft__topic_subscribe(&sim.hosts[ABSENT].session, &subscription));
	run_for(3);
	weft_overlay_sim_partition(sim.overlay, ABSENT, 1);
	run_for(20);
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
	weft_overlay_sim_partition(sim.overlay, ABSENT, 0);
	run_for(60);
	CU_ASSERT_EQUAL(warnings, 1);
	publish("last", 1);
	CU_ASSERT(accounted['e'] == 5 && accounted['b'] && accounted['q'] == 1 && accounted['l'] == 1);
	CU_ASSERT_EQUAL(sim.hosts[0].bridge->core.by_id.count, 0);
	weft__topic_unsubscribe(&sim.hosts[ABSENT].session, &subscription);
	sim_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(it_is_told_what_it_missed_and_fails_no_publisher)};

	return suite_main("a long outage", cases, SUITE_COUNT(cases), argc, argv);
}
