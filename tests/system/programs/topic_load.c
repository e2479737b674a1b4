/* SPDX-License-Identifier: Apache-2.0 */
/*
 * topic_load pub TOPICS BYTES  for each number on standard input, publishes so many messages on each of the topics load.0,
 *                              load.1 and so on, waits until a subscriber has taken them, and prints how often it has done so
 * topic_load sub [in-place]    takes these messages, and fails if one is missing or wrong
 *
 * It turns its worker only when it has to wait, so its bursts do not depend on its speed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/weft.h>

#define TOPICS_MAX 16
#define PAYLOAD_BYTE 0xa5 /* between the first and the last */

static struct weft_worker *worker;
static size_t alignment;

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void on_message(const struct weft_topic_message *message, void *user)
{
	const uint8_t *bytes = message->data;

	(void)user;
	if (message->missed || bytes[0] != (uint8_t)message->sequence || bytes[message->len_bytes - 1] != bytes[0] ||
	    (uintptr_t)bytes % alignment)
		check(weft_set_error(WEFT_EIO, "message %llu is missing or wrong",
				     (unsigned long long)message->sequence));
}

static void subscribe(struct weft_topics *topics, bool in_place)
{
	struct weft_subscriber *subscriber;
	struct weft_subscriber_opts opts;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.on_message = on_message;
	opts.in_place = in_place;
	alignment = in_place ? 1 : 16;
	check(weft_subscriber_open(topics, "load.*", &opts, &subscriber));
	weft_worker_run(worker);
}

static void send_one(struct weft_publisher *publisher, const uint8_t *message, size_t len_bytes)
{
	int rc;

	while ((rc = weft_publish(publisher, message, len_bytes)) == -WEFT_EAGAIN)
		weft_worker_turn(worker, WEFT_NEVER);
	check(rc);
}

static void publish(struct weft_topics *topics, unsigned long count, size_t len_bytes)
{
	static uint8_t message[8 << 20];
	struct weft_publisher *publishers[TOPICS_MAX];
	uint8_t sequence = 0;
	char text[32];

	if (count > TOPICS_MAX || !len_bytes || len_bytes > sizeof message)
		check(weft_set_error(WEFT_EINVAL, "too many topics or bytes"));
	memset(message, PAYLOAD_BYTE, len_bytes);
	for (unsigned long i = 0; i < count; i++) {
		snprintf(text, sizeof text, "load.%lu", i);
		check(weft_publisher_open(topics, text, NULL, &publishers[i]));
		check(weft_publisher_wait(publishers[i], 1, WEFT_NEVER));
	}
	for (unsigned int round = 1; fgets(text, sizeof text, stdin); round++) {
		for (unsigned long left = strtoul(text, NULL, 10); left; left--) {
			message[0] = message[len_bytes - 1] = ++sequence;
			for (unsigned long i = 0; i < count; i++)
				send_one(publishers[i], message, len_bytes);
		}
		for (unsigned long i = 0; i < count; i++)
			check(weft_publisher_flush(publishers[i], WEFT_NEVER));
		printf("round %u\n", round);
		fflush(stdout);
	}
}

int main(int argc, char **argv)
{
	struct weft_node_opts opts;
	struct weft_topics *topics;
	struct weft_node *node;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.listen = opts.share = "none";
	check(weft_node_open(&opts, &node));
	worker = weft_node_worker(node, 0);
	check(weft_topics_open(node, worker, NULL, &topics));
	if (argc == 4)
		publish(topics, strtoul(argv[2], NULL, 10), strtoul(argv[3], NULL, 10));
	else
		subscribe(topics, argc == 3);
	check(weft_topics_close(&topics));
	weft_node_close(&node);
	return 0;
}
