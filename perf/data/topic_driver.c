/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One end of topics.py: topic-driver SYSTEM BYTES COUNT GAP_US [SUBSCRIBERS]. With SUBSCRIBERS it publishes COUNT messages,
 * GAP_US apart, and prints when it began. Otherwise it subscribes, and prints when it had all and the median latency.
 *
 * topic-driver publish|wildcard PREFIX COUNT handles one message on each of the topics PREFIX.0, PREFIX.1 and so on.
 * It starts at a line of input, prints "done", and stays.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <weft/route.h>
#include <weft/weft.h>
#ifdef HAS_NATS
#include <nats/nats.h>
#endif

#define NAME "benchmark"

/* The start of each message. */
struct payload {
	uint64_t number, sent_ns;
};

static uint64_t count, gap_us, received, *latencies_ns;
static size_t message_bytes;
static unsigned int subscribers;
static struct weft_node *node;
static struct weft_worker *worker;

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static int compare(const void *a, const void *b)
{
	return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

static void say(const char *word, uint64_t value)
{
	dprintf(STDOUT_FILENO, "%s %llu\n", word, (unsigned long long)value);
}

static void receive(const void *data, size_t len_bytes)
{
	struct payload payload;

	if (len_bytes != message_bytes || (memcpy(&payload, data, sizeof payload), payload.number != received))
		check(weft_set_error(WEFT_EPROTO, "message %llu is missing", (unsigned long long)received));
	if (gap_us)
		latencies_ns[received] = now_ns() - payload.sent_ns;
	if (++received < count)
		return;
	say("end", now_ns());
	if (gap_us)
		qsort(latencies_ns, count, sizeof *latencies_ns, compare);
	say("latency", gap_us ? latencies_ns[count / 2] : 0);
}

static void pause_for_gap(void)
{
	uint64_t until_ns;

	if (!worker) {
		usleep((useconds_t)gap_us);
		return;
	}
	until_ns = weft_worker_renew_now(worker) + 1000 * gap_us;
	while (weft_worker_renew_now(worker) < until_ns)
		weft_worker_turn(worker, until_ns);
}

/* Inlined, so that no system pays for an indirect call. */
static inline __attribute__((always_inline)) void send_all(int (*send)(void *, const struct payload *), void *to)
{
	struct payload *payload = calloc(1, message_bytes);

	if (!payload)
		exit(weft_fail("no memory for a message"));
	say("start", now_ns());
	for (; payload->number < count; payload->number++) {
		int rc;

		if (gap_us) {
			pause_for_gap();
			payload->sent_ns = now_ns();
		}
		while ((rc = send(to, payload)) == -WEFT_EAGAIN)
			weft_worker_turn(worker, WEFT_NEVER);
		check(rc);
	}
	free(payload);
}

static void open_node(const char *name)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	check(weft_node_open(&opts, &node));
	worker = weft_node_worker(node, 0);
}

static void turn_until_received(void)
{
	say("ready", 0);
	while (received < count)
		weft_worker_turn(worker, WEFT_NEVER);
}

static int send_on_channel(void *sender, const struct payload *payload)
{
	return weft_send(sender, payload, message_bytes);
}

static void on_rx(struct weft_rx *rx, void *user)
{
	(void)user;
	receive(rx->data, rx->len_bytes);
}

/* Both ends stay until they are killed. */
static void run_channel(void)
{
	struct weft_channel *channel;
	struct weft_sender *sender;

	open_node(subscribers ? NULL : NAME);
	check(weft_channel_open(node, NAME, NULL, &channel));
	if (subscribers) {
		check(weft_sender_open(worker, channel, NAME, NULL, &sender));
		check(weft_sender_wait(sender, WEFT_NEVER));
		send_all(send_on_channel, sender);
	} else {
		weft_channel_handle(channel, on_rx, NULL);
		turn_until_received();
	}
	weft_worker_run(worker);
}

static int send_on_topic(void *publisher, const struct payload *payload)
{
	return weft_publish(publisher, payload, message_bytes);
}

static void on_message(const struct weft_topic_message *message, void *user)
{
	(void)user;
	receive(message->data, message->len_bytes);
}

static void run_topic(bool is_blocking)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;
	struct weft_subscriber_opts opts;
	struct weft_topics *topics;

	if (!is_blocking)
		open_node(NULL);
	check(weft_topics_open(node, worker, NULL, &topics));
	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.on_message = is_blocking ? NULL : on_message;
	if (subscribers) {
		check(weft_publisher_open(topics, NAME, NULL, &publisher));
		check(weft_publisher_wait(publisher, subscribers, WEFT_NEVER));
		send_all(send_on_topic, publisher);
	} else if (is_blocking) {
		check(weft_subscriber_open(topics, NAME, &opts, &subscriber));
		for (say("ready", 0); received < count; receive(message->data, message->len_bytes))
			check(weft_subscriber_next(subscriber, WEFT_NEVER, &message));
	} else {
		check(weft_subscriber_open(topics, NAME, &opts, &subscriber));
		turn_until_received();
	}
	check(weft_topics_close(&topics));
	weft_node_close(&node);
}

static void handle_topics(const char *role, const char *prefix, struct weft_topics *topics)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *subscriber = NULL;
	struct weft_publisher *publisher = NULL;
	struct weft_subscriber_opts opts;
	char name[WEFT_TOPIC_NAME_MAX + 1];

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.history = 1;
	snprintf(name, sizeof name, "%s.>", prefix);
	if (strcmp(role, "wildcard") == 0)
		check(weft_subscriber_open(topics, name, &opts, &subscriber));
	else if (strcmp(role, "publish") == 0)
		check(weft_publisher_open(topics, prefix, NULL, &publisher));
	for (uint64_t i = 0; i < count; i++) {
		snprintf(name, sizeof name, "%s.%llu", prefix, (unsigned long long)i);
		check(publisher ? weft_publish_to(publisher, name, (char[64]){0}, 64, WEFT_NEVER)
				: weft_subscriber_next(subscriber, WEFT_NEVER, &message));
	}
}

static void run_many_topics(const char *role, const char *prefix)
{
	struct weft_topics *topics;

	check(weft_topics_open(NULL, NULL, NULL, &topics));
	say("ready", 0);
	if (getchar() == EOF)
		return;
	handle_topics(role, prefix, topics);
	say("done", 0);
	pause();
}

#ifdef HAS_NATS
static int nats_error(natsStatus status)
{
	return status == NATS_OK ? 0 : weft_set_error(WEFT_EIO, "NATS: %s", natsStatus_GetText(status));
}

static int send_on_nats(void *connection, const struct payload *payload)
{
	return nats_error(natsConnection_Publish(connection, NAME, payload, (int)message_bytes));
}

static void on_nats_message(natsConnection *connection, natsSubscription *subscription, natsMsg *message, void *user)
{
	(void)connection, (void)subscription, (void)user;
	receive(natsMsg_GetData(message), (size_t)natsMsg_GetDataLength(message));
	natsMsg_Destroy(message);
	if (received == count)
		_exit(0);
}

/* With its best settings for each measurement: buffered for the rate, unbuffered for the latency. */
static void run_nats(void)
{
	natsSubscription *subscription;
	natsConnection *connection;
	natsOptions *opts;

	check(nats_error(natsOptions_Create(&opts)));
	check(nats_error(natsOptions_SetURL(opts, getenv("NATS_URL"))));
	check(nats_error(natsOptions_SetSecure(opts, true)));
	check(nats_error(natsOptions_SkipServerVerification(opts, true)));
	check(nats_error(natsOptions_SetSendAsap(opts, gap_us != 0)));
	check(nats_error(natsConnection_Connect(&connection, opts)));
	if (subscribers) {
		send_all(send_on_nats, connection);
		check(nats_error(natsConnection_Flush(connection)));
		return;
	}
	check(nats_error(natsConnection_Subscribe(&subscription, connection, NAME, on_nats_message, NULL)));
	check(nats_error(natsSubscription_SetPendingLimits(subscription, -1, -1)));
	check(nats_error(natsConnection_Flush(connection)));
	say("ready", 0);
	pause();
}
#endif

int main(int argc, char **argv)
{
	if (argc < 4)
		check(weft_set_error(WEFT_EINVAL, "usage: see perf/data/topic_driver.c"));
	count = strtoull(argv[3], NULL, 10);
	if (argc == 4) {
		run_many_topics(argv[1], argv[2]);
		return 0;
	}
	message_bytes = strtoull(argv[2], NULL, 10);
	gap_us = strtoull(argv[4], NULL, 10);
	subscribers = argc > 5 ? (unsigned int)strtoul(argv[5], NULL, 10) : 0;
	if (message_bytes < sizeof(struct payload))
		check(weft_set_error(WEFT_EINVAL, "a message has at least %zu bytes", sizeof(struct payload)));
	if (gap_us && !(latencies_ns = calloc(count, sizeof *latencies_ns)))
		check(weft_set_error(WEFT_ENOMEM, "no memory for %s samples", argv[3]));
	if (strcmp(argv[1], "channel") == 0)
		run_channel();
	else if (strcmp(argv[1], "topic") == 0 || strcmp(argv[1], "blocking") == 0)
		run_topic(strcmp(argv[1], "blocking") == 0);
#ifdef HAS_NATS
	else if (strcmp(argv[1], "nats") == 0)
		run_nats();
#endif
	else
		check(weft_set_error(WEFT_EINVAL, "%s is unknown, or its library is not installed", argv[1]));
	return 0;
}
