/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For recording.py: replay-driver weft|jetstream COUNT [REPLICAS]. It publishes COUNT messages of 1 KiB and waits
 * until all are acknowledged, then reads them back. It prints the nanoseconds that each part took.
 */
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/replay.h>

#define NAME "benchmark"
#define WINDOW_MESSAGES 4096
#define TIMEOUT_MS 60000

static uint64_t count, began_ns, payload[128];

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void check_nats(natsStatus status)
{
	check(status == NATS_OK ? 0 : weft_set_error(WEFT_EIO, "NATS: %s", natsStatus_GetText(status)));
}

static void check_message(const void *data, size_t len_bytes, uint64_t number)
{
	if (len_bytes != sizeof payload || memcmp(data, &number, sizeof number) != 0)
		check(weft_set_error(WEFT_EPROTO, "message %llu is missing", (unsigned long long)number));
}

/* Ends the part with that name, if any, and begins the next. */
static void lap(const char *name)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	if (name)
		printf("%s %llu\n", name, (unsigned long long)(now_ns - began_ns));
	began_ns = now_ns;
}

static void run_weft(void)
{
	const struct weft_topic_message *message;
	struct weft_publisher *publisher;
	struct weft_replay *replay;
	struct weft_topics *topics;

	check(weft_topics_open(NULL, NULL, NULL, &topics));
	check(weft_publisher_open(topics, NAME, NULL, &publisher));
	check(weft_publisher_wait(publisher, 1, WEFT_NEVER));
	for (lap(NULL); payload[0] < count; payload[0]++)
		check(weft_publish(publisher, payload, sizeof payload));
	check(weft_publisher_close(&publisher));
	lap("recorded");
	check(weft_replay_open(topics, NAME, NULL, &replay));
	for (uint64_t i = 0; i < count; i++) {
		check(weft_replay_next(replay, WEFT_NEVER, &message));
		check_message(message->data, message->len_bytes, i);
	}
	lap("replayed");
	weft_replay_close(&replay);
	check(weft_topics_close(&topics));
}

/* With its fastest calls: asynchronous publishing, and an ordered consumer, which acknowledges nothing. */
static void run_jetstream(int64_t replicas)
{
	jsStreamConfig stream = {.Name = NAME, .Storage = js_FileStorage, .Replicas = replicas};
	natsSubscription *subscription;
	natsConnection *connection;
	jsCtx *context;

	check_nats(natsConnection_ConnectTo(&connection, "nats://127.0.0.1:4222"));
	check_nats(natsConnection_JetStream(&context, connection,
					    &(jsOptions){.Wait = TIMEOUT_MS,
							 .PublishAsync = {.MaxPending = WINDOW_MESSAGES,
									  .StallWait = TIMEOUT_MS}}));
	check_nats(js_AddStream(NULL, context, &stream, NULL, NULL));
	for (lap(NULL); payload[0] < count; payload[0]++)
		check_nats(js_PublishAsync(context, NAME, payload, sizeof payload, NULL));
	check_nats(js_PublishAsyncComplete(context, NULL));
	lap("recorded");
	check_nats(
		js_SubscribeSync(&subscription, context, NAME, NULL,
				 &(jsSubOptions){.Ordered = true,
						 .Config = {.DeliverPolicy = -1, .AckPolicy = -1, .ReplayPolicy = -1}},
				 NULL));
	check_nats(natsSubscription_SetPendingLimits(subscription, -1, -1));
	for (uint64_t i = 0; i < count; i++) {
		natsMsg *message;

		check_nats(natsSubscription_NextMsg(&message, subscription, TIMEOUT_MS));
		check_message(natsMsg_GetData(message), (size_t)natsMsg_GetDataLength(message), i);
		natsMsg_Destroy(message);
	}
	lap("replayed");
}

int main(int argc, char **argv)
{
	if (argc != 3 && argc != 4)
		check(weft_set_error(WEFT_EINVAL, "usage: weft|jetstream COUNT [REPLICAS]"));
	count = strtoull(argv[2], NULL, 10);
	if (strcmp(argv[1], "weft") == 0)
		run_weft();
	else
		run_jetstream(argc == 4 ? strtoll(argv[3], NULL, 10) : 1);
	return 0;
}
