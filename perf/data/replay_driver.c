/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For recording.py: replay-driver weft|jetstream COUNT REPLICAS STEP... Each step prints its name and its nanoseconds.
 *
 *   recorded   publishes COUNT messages of 1 KiB on one topic, and waits until all are acknowledged
 *   replayed   reads them back
 *   spread     publishes as many on 200 topics
 *   shared     four consumers share those, keep each topic in order, and store their positions
 *   caught-up  200 replays read one of those topics each (only weft)
 *   flushed    the median of COUNT flushes of one message (only weft)
 */
#include <nats/nats.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/consumer.h>

#define SINGLE "benchmark.single"
#define SPREAD "benchmark.spread"
#define WINDOW_MESSAGES 4096
#define FETCH_MESSAGES 1024
#define TIMEOUT_MS 60000
#define MILLISECOND_NS UINT64_C(1000000)

enum { TOPICS = 200, MEMBERS = 4 };

static uint64_t count, replicas, began_ns, spread_ns, payload[128];
static struct weft_topics *topics;
static natsConnection *connection;
static jsCtx *context;
static pthread_barrier_t members_ready;
static _Atomic uint64_t handled[TOPICS]; /* messages of each topic */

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

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

/* The third token lets a JetStream consumer select its share. */
static const char *topic_of(uint64_t number, char out[64])
{
	(void)snprintf(out, 64, SPREAD ".%d.%d", (int)(number % MEMBERS), (int)(number % TOPICS));
	return out;
}

static void handle(const void *data, size_t len_bytes)
{
	uint64_t topic = 0;

	memcpy(&topic, data, len_bytes < sizeof topic ? 0 : sizeof topic);
	topic %= TOPICS;
	check_message(data, len_bytes,
		      topic + TOPICS * atomic_fetch_add_explicit(&handled[topic], 1, memory_order_relaxed));
}

static bool are_all_handled(void)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < TOPICS; i++)
		sum += atomic_load_explicit(&handled[i], memory_order_relaxed);
	return sum == count;
}

static void run_members(void *(*member)(void *index))
{
	pthread_t threads[MEMBERS];
	int indexes[MEMBERS];

	pthread_barrier_init(&members_ready, NULL, MEMBERS + 1);
	for (int i = 0; i < MEMBERS; i++) {
		indexes[i] = i;
		if (pthread_create(&threads[i], NULL, member, &indexes[i]) != 0)
			check(weft_set_error(WEFT_ENOMEM, "no thread for a consumer"));
	}
	pthread_barrier_wait(&members_ready);
	began_ns = now();
	pthread_barrier_wait(&members_ready);
}

/* ---- weft ---- */

static void record_weft(void)
{
	struct weft_publisher *publisher;

	check(weft_publisher_open(topics, SINGLE, NULL, &publisher));
	check(weft_publisher_wait(publisher, 1, WEFT_NEVER));
	for (began_ns = now(), payload[0] = 0; payload[0] < count; payload[0]++)
		check(weft_publish(publisher, payload, sizeof payload));
	check(weft_publisher_close(&publisher));
}

static void replay_weft(void)
{
	const struct weft_topic_message *message;
	struct weft_replay *replay;

	check(weft_replay_open(topics, SINGLE, NULL, &replay));
	for (uint64_t i = 0; i < count; i++) {
		check(weft_replay_next(replay, WEFT_NEVER, &message));
		check_message(message->data, message->len_bytes, i);
	}
	weft_replay_close(&replay);
}

static void spread_weft(void)
{
	struct weft_publisher *publishers[TOPICS];
	struct timespec wall;
	char topic[64];

	clock_gettime(CLOCK_REALTIME, &wall);
	spread_ns = (uint64_t)wall.tv_sec * 1000 * MILLISECOND_NS + (uint64_t)wall.tv_nsec;
	for (uint64_t i = 0; i < TOPICS; i++)
		check(weft_publisher_open(topics, topic_of(i, topic), NULL, &publishers[i]));
	for (payload[0] = 0; payload[0] < count; payload[0]++)
		check(weft_publish(publishers[payload[0] % TOPICS], payload, sizeof payload));
	for (size_t i = 0; i < TOPICS; i++)
		check(weft_publisher_close(&publishers[i]));
}

static void *consume_weft(void *index)
{
	const struct weft_consumer_opts opts = {.size = sizeof opts, .since_ns = spread_ns};
	const struct weft_topic_message *message;
	struct weft_consumer *consumer;

	(void)index;
	check(weft_consumer_open("benchmark", SPREAD ".>", &opts, WEFT_NEVER, &consumer));
	for (int i = 0; i < 100; i++) { /* the members divide the partitions meanwhile */
		(void)weft_consumer_commit(consumer, 0);
		nanosleep(&(struct timespec){.tv_nsec = 10 * MILLISECOND_NS}, NULL);
	}
	pthread_barrier_wait(&members_ready);
	for (bool is_idle = false; !is_idle || !are_all_handled();) {
		int rc = weft_consumer_next(consumer, now() + 2 * MILLISECOND_NS, &message);

		is_idle = rc == -WEFT_ETIMEDOUT;
		if (is_idle)
			continue;
		check(rc);
		handle(message->data, message->len_bytes);
		weft_consumer_ack(consumer);
	}
	check(weft_consumer_commit(consumer, WEFT_NEVER));
	pthread_barrier_wait(&members_ready);
	return NULL;
}

static void share_weft(void)
{
	run_members(consume_weft);
}

static void catch_up(void)
{
	const struct weft_topic_message *message;
	struct weft_replay *replays[TOPICS];
	char topic[64];

	for (uint64_t i = 0; i < TOPICS; i++)
		check(weft_replay_open(topics, topic_of(i, topic), NULL, &replays[i]));
	for (bool has_begun = false; !are_all_handled();) {
		for (size_t i = 0; i < TOPICS; i++)
			while (weft_replay_next(replays[i], 0, &message) == 0)
				handle(message->data, message->len_bytes);
		if (!has_begun && (has_begun = handled[TOPICS - 1] != 0))
			puts("reading");
		nanosleep(&(struct timespec){.tv_nsec = 10 * MILLISECOND_NS}, NULL);
	}
}

static int compare(const void *a, const void *b)
{
	return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

static void flush(void)
{
	struct weft_publisher *publisher;
	uint64_t *times_ns = calloc(count, sizeof *times_ns);

	if (!times_ns)
		exit(1);
	check(weft_publisher_open(topics, SINGLE, NULL, &publisher));
	for (uint64_t i = 0; i < count; i++) {
		began_ns = now();
		check(weft_publish(publisher, payload, 100));
		check(weft_publisher_flush(publisher, WEFT_NEVER));
		times_ns[i] = now() - began_ns;
	}
	check(weft_publisher_close(&publisher));
	qsort(times_ns, count, sizeof *times_ns, compare);
	began_ns = now() - times_ns[count / 2];
	free(times_ns);
}

/* ---- JetStream, with its fastest calls, and all leaders on the client's host ---- */

static void connect_nats(natsConnection **out, jsCtx **out_context)
{
	check_nats(natsConnection_ConnectTo(out, "nats://127.0.0.1:4222"));
	check_nats(natsConnection_JetStream(out_context, *out,
					    &(jsOptions){.Wait = TIMEOUT_MS,
							 .PublishAsync = {.MaxPending = WINDOW_MESSAGES,
									  .StallWait = TIMEOUT_MS}}));
}

static bool is_local(const jsClusterInfo *cluster)
{
	return replicas == 1 || (cluster && cluster->Leader && strcmp(cluster->Leader, "n0") == 0);
}

/* Of a consumer of the stream, or with NULL of the stream itself. */
static void move_leader(const char *stream, const char *consumer)
{
	char subject[128];

	(void)snprintf(subject, sizeof subject, "$JS.API.%s.LEADER.STEPDOWN.%s%s%s", consumer ? "CONSUMER" : "STREAM",
		       stream, consumer ? "." : "", consumer ?: "");
	for (bool is_moved = false; !is_moved;) {
		jsConsumerInfo *of_consumer = NULL;
		jsStreamInfo *of_stream = NULL;
		jsOptions brief = {.Wait = 200};
		natsMsg *reply = NULL;

		if ((consumer ? js_GetConsumerInfo(&of_consumer, context, stream, consumer, &brief, NULL)
			      : js_GetStreamInfo(&of_stream, context, stream, &brief, NULL)) != NATS_OK)
			continue;
		is_moved = is_local(consumer ? of_consumer->Cluster : of_stream->Cluster);
		if (!is_moved) {
			(void)natsConnection_RequestString(&reply, connection, subject, "", 1000);
			nats_Sleep(300);
		}
		natsMsg_Destroy(reply);
		jsConsumerInfo_Destroy(of_consumer);
		jsStreamInfo_Destroy(of_stream);
	}
}

static void publish_jetstream(const char *stream, const char *pattern, bool spreads)
{
	char topic[64];

	check_nats(js_AddStream(NULL, context,
				&(jsStreamConfig){.Name = stream,
						  .Subjects = &pattern,
						  .SubjectsLen = 1,
						  .Storage = js_FileStorage,
						  .Replicas = (int64_t)replicas},
				NULL, NULL));
	move_leader(stream, NULL);
	for (began_ns = now(), payload[0] = 0; payload[0] < count; payload[0]++)
		check_nats(js_PublishAsync(context, spreads ? topic_of(payload[0], topic) : pattern, payload,
					   sizeof payload, NULL));
	check_nats(js_PublishAsyncComplete(context, NULL));
}

static void record_jetstream(void)
{
	publish_jetstream("single", SINGLE, false);
}

static void spread_jetstream(void)
{
	publish_jetstream("spread", SPREAD ".>", true);
}

/* An ordered consumer acknowledges nothing. It has one replica, on a server that is chosen at random. */
static void replay_jetstream(void)
{
	jsSubOptions ordered = {.Ordered = true, .Config = {.DeliverPolicy = -1, .AckPolicy = -1, .ReplayPolicy = -1}};
	natsSubscription *subscription = NULL;

	for (bool is_placed = false; !is_placed;) {
		jsConsumerInfo *info;

		if (subscription) {
			check_nats(natsSubscription_Unsubscribe(subscription));
			natsSubscription_Destroy(subscription);
			nats_Sleep(300);
		}
		began_ns = now();
		check_nats(js_SubscribeSync(&subscription, context, SINGLE, NULL, &ordered, NULL));
		check_nats(natsSubscription_SetPendingLimits(subscription, -1, -1));
		check_nats(natsSubscription_GetConsumerInfo(&info, subscription, NULL, NULL));
		is_placed = is_local(info->Cluster);
		jsConsumerInfo_Destroy(info);
	}
	for (uint64_t i = 0; i < count; i++) {
		natsMsg *message;

		check_nats(natsSubscription_NextMsg(&message, subscription, TIMEOUT_MS));
		check_message(natsMsg_GetData(message), (size_t)natsMsg_GetDataLength(message), i);
		natsMsg_Destroy(message);
	}
}

/* A shared consumer would keep no order. So each has its own, and acknowledges a whole batch at once. */
static void *consume_jetstream(void *index)
{
	jsSubOptions opts = {.Config = {.DeliverPolicy = -1,
					.AckPolicy = js_AckAll,
					.ReplayPolicy = -1,
					.MaxAckPending = (int64_t)count}};
	natsSubscription *subscription;
	char name[16], filter[64];
	natsConnection *own;
	jsCtx *own_context;

	(void)snprintf(name, sizeof name, "member%d", *(int *)index);
	(void)snprintf(filter, sizeof filter, SPREAD ".%d.*", *(int *)index);
	connect_nats(&own, &own_context);
	check_nats(js_PullSubscribe(&subscription, own_context, filter, name, NULL, &opts, NULL));
	move_leader("spread", name);
	pthread_barrier_wait(&members_ready);
	for (uint64_t left = count / MEMBERS; left;) {
		natsMsgList list;

		check_nats(natsSubscription_Fetch(&list, subscription,
						  left < FETCH_MESSAGES ? (int)left : FETCH_MESSAGES, TIMEOUT_MS,
						  NULL));
		for (int i = 0; i < list.Count; i++)
			handle(natsMsg_GetData(list.Msgs[i]), (size_t)natsMsg_GetDataLength(list.Msgs[i]));
		left -= (uint64_t)list.Count;
		check_nats(left ? natsMsg_Ack(list.Msgs[list.Count - 1], NULL)
				: natsMsg_AckSync(list.Msgs[list.Count - 1], NULL, NULL));
		natsMsgList_Destroy(&list);
	}
	pthread_barrier_wait(&members_ready);
	return NULL;
}

static void share_jetstream(void)
{
	run_members(consume_jetstream);
}

static void run_step(const char *name, bool is_weft)
{
	static const struct {
		const char *name;
		void (*run[2])(void);
	} steps[] = {{"recorded", {record_jetstream, record_weft}},
		     {"replayed", {replay_jetstream, replay_weft}},
		     {"spread", {spread_jetstream, spread_weft}},
		     {"shared", {share_jetstream, share_weft}},
		     {"caught-up", {NULL, catch_up}},
		     {"flushed", {NULL, flush}}};

	for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
		if (strcmp(name, steps[i].name) == 0 && steps[i].run[is_weft]) {
			began_ns = now();
			steps[i].run[is_weft]();
			printf("%s %llu\n", name, (unsigned long long)(now() - began_ns));
			return;
		}
	}
	check(weft_set_error(WEFT_EINVAL, "there is no step %s", name));
}

int main(int argc, char **argv)
{
	if (argc < 5 || !(count = strtoull(argv[2], NULL, 10)))
		check(weft_set_error(WEFT_EINVAL, "usage: weft|jetstream COUNT REPLICAS STEP..."));
	replicas = strtoull(argv[3], NULL, 10);
	(void)setvbuf(stdout, NULL, _IOLBF, 0);
	if (strcmp(argv[1], "weft") == 0)
		check(weft_topics_open(NULL, NULL, NULL, &topics));
	else
		connect_nats(&connection, &context);
	for (int i = 4; i < argc; i++)
		run_step(argv[i], topics != NULL);
	return 0;
}
