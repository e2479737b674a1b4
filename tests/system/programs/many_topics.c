/* SPDX-License-Identifier: Apache-2.0 */
/*
 * many_topics sub COUNT: prints how many messages, duplicates and reports came, once COUNT messages have.
 * many_topics pub COUNT: opens COUNT topics, publishes two messages on each, and closes at the end of its input.
 * many_topics exit COUNT: publishes one message on each of COUNT topics, and exits without a turn of its worker.
 * many_topics close COUNT: the same, but it closes.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/simple.h>
#include <weft/weft.h>

#define MESSAGES 2u

static unsigned long received, duplicates, reports;
static unsigned char *seen;
static struct weft_subscriber *subscriber;

static void count_message(const struct weft_topic_message *message, void *user)
{
	unsigned int number;

	(void)user;
	reports += message->missed != 0;
	if (!message->missed) {
		memcpy(&number, message->data, sizeof number);
		duplicates += seen[number];
		received += !seen[number];
		seen[number] = 1;
	}
	weft_subscriber_ack(subscriber);
}

static int subscribe(struct weft_topics *topics, struct weft_worker *worker, unsigned int count)
{
	struct weft_subscriber_opts opts;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.on_message = count_message;
	opts.manual_ack = true;
	seen = calloc(count, 1);
	if (!seen || weft_subscriber_open(topics, "many.>", &opts, &subscriber) < 0)
		return weft_fail(NULL);
	for (unsigned long printed = 0;;) {
		weft_worker_turn(worker, WEFT_NEVER);
		if (received < count || printed == received + duplicates + reports)
			continue;
		printed = received + duplicates + reports;
		printf("%lu messages, %lu duplicates, %lu reports\n", received, duplicates, reports);
	}
}

static int publish(struct weft_topics *topics, struct weft_worker *worker, unsigned int count)
{
	static struct weft_publisher *publishers[1 << 18];
	char name[32];

	for (unsigned int i = 0; i < count; i++) {
		(void)snprintf(name, sizeof name, "many.%u", i);
		if (weft_publisher_open(topics, name, NULL, &publishers[i]) < 0)
			return weft_fail(NULL);
	}
	for (unsigned int i = 0; i < count; i++)
		if (weft_publisher_wait(publishers[i], 1, WEFT_NEVER) < 0)
			return weft_fail(NULL);
	for (unsigned int number = 0; number < MESSAGES * count; number++)
		while (weft_publish(publishers[number % count], &number, sizeof number) < 0)
			weft_worker_turn(worker, weft_deadline_ms(1));
	puts("published");
	while (poll(&(struct pollfd){.fd = 0, .events = POLLIN}, 1, 0) == 0)
		weft_worker_turn(worker, weft_deadline_ms(20));
	return weft_topics_close(&topics) < 0 ? weft_fail(NULL) : 0;
}

static int publish_once(struct weft_topics *topics, unsigned int count, bool closes)
{
	struct weft_publisher *publisher;
	char name[32];

	for (unsigned int i = 0; i < count; i++) {
		(void)snprintf(name, sizeof name, "many.%u", i);
		if (weft_publisher_open(topics, name, NULL, &publisher) < 0 || weft_publish(publisher, "1", 1) < 0)
			return weft_fail(NULL);
	}
	if (!closes)
		_exit(0);
	return weft_topics_close(&topics) < 0 ? weft_fail(NULL) : 0;
}

int main(int argc, char **argv)
{
	struct weft_node_opts opts;
	struct weft_topics *topics;
	struct weft_node *node;
	unsigned int count = argc == 3 ? (unsigned int)strtoul(argv[2], NULL, 10) : 0;
	int status;

	if (!count || count > 1 << 18)
		return 2;
	(void)setvbuf(stdout, NULL, _IOLBF, 0);
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	if (weft_node_open(&opts, &node) < 0 || weft_topics_open(node, weft_node_worker(node, 0), NULL, &topics) < 0)
		return weft_fail(NULL);
	if (strcmp(argv[1], "exit") == 0 || strcmp(argv[1], "close") == 0)
		status = publish_once(topics, count, strcmp(argv[1], "close") == 0);
	else
		status = (strcmp(argv[1], "sub") == 0 ? subscribe : publish)(topics, weft_node_worker(node, 0), count);
	weft_node_close(&node);
	return status;
}
