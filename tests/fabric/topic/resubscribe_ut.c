/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Subscriptions that come and go on a simulated cluster (cluster_sim.h). Each client subscribes, publishes a request, and waits
 * for a reply from every host. A reply is part of its host's feed, whose publisher stays open, or has a publisher of its own.
 * WEFT_TEST_RUNS gives the number of seeds.
 */
#include "cluster_sim.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <inttypes.h>
#include <stdio.h>

#define SECOND (1000 * SIM_MS)
#define CLIENTS_MAX 3u
#define BROADCAST_HOSTS 9u
#define RUN_NS (20 * SECOND)
#define REPLY_WAIT_NS (20 * SECOND)

enum outage { NO_OUTAGE, STALL, PARTITION, RESTART, ANY_OUTAGE };

struct message {
	uint64_t client, request; /* request 0: it is no reply */
};

static struct server {
	struct topic_subscription requests;
	struct topic_stream *feed;
	struct message replies[CLIENTS_MAX]; /* that wait for room */
} servers[BROADCAST_HOSTS];

static struct client {
	enum { UNSUBSCRIBED, AWAITING_REPLIES, READING } state;
	struct topic_subscription inbox;
	struct topic_stream *requests;
	uint64_t request, until_ns;
	unsigned int replies;
	uint64_t next[BROADCAST_HOSTS]; /* from each feed */
	bool has_read[BROADCAST_HOSTS]; /* in this subscription */
} clients[CLIENTS_MAX];

static struct {
	unsigned int client_count, victim;
	unsigned int feed_period; /* in steps; 0: the feeds have only replies */
	bool has_reply_publishers;
	enum outage outage; /* the latest */
	uint64_t repair_ns, next_outage_ns;
	uint64_t found_ns, informed_ns; /* until when a restart delays the sessions' interest, and a host's events */
	uint64_t answered;
	const char *violation;
} run;

static const struct topic_limits limits = {.streams = 1024,
					   .idle_streams = 1024,
					   .tombstones = 1 << 16,
					   .tombstone_ns = 120 * SECOND,
					   .heap_bytes = 1 << 20};
static unsigned int seed_count = 12;

static uint64_t below(uint64_t bound)
{
	return weft_random_below(&sim.random, bound);
}

static void require(bool condition, const char *violation)
{
	if (!condition && !run.violation)
		run.violation = violation;
}

static bool publish(unsigned int host, struct topic_stream *stream, struct message message)
{
	struct topic_core *core = &sim.hosts[host].session;

	require(!weft__topic_stream_owed(stream), "a publisher fails");
	return weft__topic_stream_make_room(core, stream) &&
	       weft__topic_publish(core, stream, &message, sizeof message, NULL) == 0;
}

static bool send_reply(unsigned int host, struct message reply)
{
	struct topic_stream *stream;

	if (!run.has_reply_publishers)
		return publish(host, servers[host].feed, reply);
	WEFT_ASSERT(!weft__topic_publisher_open(&sim.hosts[host].session, "feed", &stream));
	WEFT_ASSERT(publish(host, stream, reply));
	weft__topic_publisher_close(&sim.hosts[host].session, stream);
	return true;
}

static void serve(unsigned int host)
{
	struct server *server = &servers[host];
	const struct weft_topic_message *message;

	while ((message = weft__topic_take(&sim.hosts[host].session, &server->requests))) {
		const struct message *request = message->data;

		require(!message->missed, "a request is reported as missed");
		if (!message->missed)
			server->replies[request->client] = *request;
	}
	for (struct message *reply = server->replies; reply < server->replies + CLIENTS_MAX; reply++)
		if (reply->request && send_reply(host, *reply))
			reply->request = 0;
	if (run.feed_period && !below(run.feed_period))
		publish(host, server->feed, (struct message){0});
}

static void check(unsigned int index, const struct weft_topic_message *message)
{
	struct client *client = &clients[index];
	const struct message *reply = message->data;
	unsigned int host = 0;

	while (host < sim.host_count && servers[host].feed->id != message->publisher)
		host++;
	/* An outage may be reported for publishers that have ended, and the reply may be among their messages. */
	if (message->missed && host == sim.host_count && run.has_reply_publishers && run.outage != NO_OUTAGE) {
		client->state = READING;
		client->until_ns = sim.now_ns;
		return;
	}
	require(message->publisher, "a loss notice arrives");
	require(message->missed != WEFT_TOPIC_MISSED_UNKNOWN, "lost contact is reported");
	require(!message->missed, "a gap is reported");
	if (run.violation)
		return;
	client->replies += reply->client == index && reply->request == client->request;
	require(client->replies <= sim.host_count, "a reply is delivered twice");
	if (host == sim.host_count)
		return;
	require(message->sequence >= client->next[host], "a message is delivered twice");
	require(!client->has_read[host] || message->sequence == client->next[host], "a message is skipped");
	client->next[host] = message->sequence + 1;
	client->has_read[host] = true;
}

static uint64_t pause_ns(void)
{
	return below(4) ? below(8) * SIM_STEP_NS : below(SECOND);
}

static void subscribe(unsigned int index)
{
	struct client *client = &clients[index];

	client->inbox = (struct topic_subscription){.pattern = "feed"};
	WEFT_ASSERT(weft__topic_subscribe(&sim.hosts[index].session, &client->inbox));
	weft__topic_poll(&sim.hosts[index].session);
	memset(client->has_read, 0, sizeof client->has_read);
	client->replies = 0;
	client->request++;
	if (below(4) && publish(index, client->requests, (struct message){index, client->request})) {
		client->state = AWAITING_REPLIES;
		client->until_ns = sim.now_ns + REPLY_WAIT_NS;
	} else {
		client->state = READING;
		client->until_ns = sim.now_ns + pause_ns();
	}
}

static void unsubscribe(unsigned int index)
{
	weft__topic_unsubscribe(&sim.hosts[index].session, &clients[index].inbox);
	weft__topic_poll(&sim.hosts[index].session);
	clients[index].state = UNSUBSCRIBED;
	clients[index].until_ns = sim.now_ns + pause_ns();
}

static void act(unsigned int index)
{
	struct client *client = &clients[index];
	const struct weft_topic_message *message;

	while (client->state != UNSUBSCRIBED && (message = weft__topic_take(&sim.hosts[index].session, &client->inbox)))
		check(index, message);
	if (client->state == AWAITING_REPLIES && client->replies == sim.host_count) {
		run.answered++;
		client->state = READING;
		client->until_ns = sim.now_ns + pause_ns();
	}
	require(client->state != AWAITING_REPLIES || sim.now_ns < client->until_ns, "a reply is lost");
	if (client->state == READING && sim.now_ns >= client->until_ns)
		unsubscribe(index);
	if (client->state == UNSUBSCRIBED && sim.now_ns >= client->until_ns)
		subscribe(index);
}

/* A new weftd may find its session late, and the other hosts may hear of it late. */
static void restart(void)
{
	sim_start(run.victim);
	if (below(2))
		return;
	sim.delays_interest = SIM_TO_BRIDGE;
	run.found_ns = sim.now_ns + below(SECOND / 4);
	sim.hosts[(run.victim + 1) % 3].delays_events = true;
	run.informed_ns = sim.now_ns + below(SECOND / 4);
}

/* Each outage ends within the grace time. */
static void disturb(enum outage outage)
{
	if (run.repair_ns && sim.now_ns >= run.repair_ns) {
		run.repair_ns = 0;
		if (run.outage == RESTART)
			restart();
		weft_overlay_sim_partition(sim.overlay, run.victim, 0);
	}
	if (sim.now_ns >= run.found_ns)
		sim.delays_interest = SIM_NO_HOP;
	for (unsigned int host = 0; host < 3; host++)
		sim.hosts[host].delays_events &= sim.now_ns < run.informed_ns;
	if (outage == NO_OUTAGE || sim.now_ns < run.next_outage_ns)
		return;
	run.outage = outage == ANY_OUTAGE ? (enum outage)(STALL + below(3)) : outage;
	run.victim = (unsigned int)below(3);
	run.repair_ns = sim.now_ns + below(below(3) ? SECOND / 10 : 2 * SECOND);
	run.next_outage_ns = run.repair_ns + 2 * (run.repair_ns - sim.now_ns) + SECOND / 4 + below(SECOND);
	if (run.outage == STALL)
		sim_pause(run.victim, run.repair_ns - sim.now_ns);
	else if (run.outage == PARTITION)
		weft_overlay_sim_partition(sim.overlay, run.victim, 1);
	else
		sim_kill(run.victim);
}

static void open_run(uint64_t number)
{
	memset(&run, 0, sizeof run);
	memset(clients, 0, sizeof clients);
	sim_limits = &limits;
	sim_open(number % 5 == 4 ? BROADCAST_HOSTS : 3, "hyparview", TOPIC_GRACE_NS, number);
	run.client_count = 1 + number % CLIENTS_MAX;
	run.has_reply_publishers = number % 7 >= 4;
	for (unsigned int host = 1; number % 11 >= 7 && host < sim.host_count; host++)
		WEFT_ASSERT(!weft_overlay_sim_set_latency(sim.overlay, (unsigned int)below(host), host,
							  below(20 * SIM_MS)));
	run.feed_period = (const unsigned int[]){0, 1, 10, 100}[number % 4];
	for (unsigned int host = 0; host < sim.host_count; host++) {
		struct topic_core *core = &sim.hosts[host].session;

		servers[host] = (struct server){.requests.pattern = "request"};
		WEFT_ASSERT(weft__topic_subscribe(core, &servers[host].requests));
		WEFT_ASSERT(!weft__topic_publisher_open(core, "feed", &servers[host].feed));
		WEFT_ASSERT(host >= run.client_count ||
			    !weft__topic_publisher_open(core, "request", &clients[host].requests));
	}
	while (sim.now_ns < 4 * SECOND)
		sim_step();
	run.next_outage_ns = sim.now_ns + below(SECOND);
}

static void close_run(void)
{
	for (unsigned int host = 0; host < sim.host_count; host++) {
		if (host < run.client_count && clients[host].state != UNSUBSCRIBED)
			unsubscribe(host);
		weft__topic_unsubscribe(&sim.hosts[host].session, &servers[host].requests);
	}
	sim_close();
}

static bool is_overdue(void)
{
	for (const struct client *client = clients; client < clients + run.client_count; client++)
		if (client->state == AWAITING_REPLIES && client->until_ns < sim.now_ns + REPLY_WAIT_NS - SECOND / 4)
			return true;
	return false;
}

static void simulate(enum outage outage, uint64_t number)
{
	open_run(number);
	for (; !run.violation && (sim.now_ns < RUN_NS || is_overdue()); sim_step()) {
		disturb(outage);
		for (unsigned int host = 0; host < sim.host_count; host++)
			serve(host);
		for (unsigned int index = 0; index < run.client_count; index++)
			act(index);
	}
	if (run.violation)
		printf("\noutage %d, run %" PRIu64 ", at %" PRIu64 " ms: %s\n", outage, number, sim.now_ns / SIM_MS,
		       run.violation);
	CU_ASSERT(!run.violation && run.answered);
	close_run();
}

static void explore(enum outage outage)
{
	for (unsigned int i = 0; i < seed_count; i++)
		simulate(outage, nth_seed(i));
}

static void a_healthy_cluster_loses_repeats_and_reports_nothing(void)
{
	explore(NO_OUTAGE);
}

static void stalls_lose_repeat_and_report_nothing(void)
{
	explore(STALL);
}

static void partitions_lose_repeat_and_report_nothing(void)
{
	explore(PARTITION);
}

static void restarts_lose_repeat_and_report_nothing(void)
{
	explore(RESTART);
}

static void mixed_outages_lose_repeat_and_report_nothing(void)
{
	explore(ANY_OUTAGE);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_healthy_cluster_loses_repeats_and_reports_nothing),
		SUITE_CASE(stalls_lose_repeat_and_report_nothing),
		SUITE_CASE(partitions_lose_repeat_and_report_nothing),
		SUITE_CASE(restarts_lose_repeat_and_report_nothing),
		SUITE_CASE(mixed_outages_lose_repeat_and_report_nothing),
	};
	const char *runs = getenv("WEFT_TEST_RUNS");

	seed_count = runs ? (unsigned int)strtoul(runs, NULL, 10) : seed_count;
	return suite_main("subscriptions that come and go", cases, SUITE_COUNT(cases), argc, argv);
}
