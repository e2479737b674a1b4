/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorded feed of prices to many hosts. Start `weft topics record feed.prices --name prices --dir DIR` first.
 *
 *   feed follow                          gets each message once and in order
 *   feed sample                          a slow subscriber, which drops what it cannot take
 *   feed publish SUBSCRIBERS PAUSE_MS    waits for so many, recorders included, and then publishes and flushes bursts
 *   feed replay                          catches up from the start of the recording, and ends
 */
#include "application.h"

#include <weft/replay.h>

#define TOPIC "feed.prices"
#define BURST 10
#define SAMPLE_US 200000
#define PUBLISHERS_MAX 1024

struct update {
	uint64_t number;
	int64_t sent_us;
	char prices[1008];
};

static void publish(unsigned int subscriber_count, unsigned int pause_ms)
{
	struct weft_publisher *publisher;
	struct update update = {0};

	must(weft_publisher_open(NULL, TOPIC, NULL, &publisher));
	must(weft_publisher_wait_until(publisher, subscriber_count, weft_deadline_ms(60000)));
	for (; !is_stopping; usleep(pause_ms * 1000)) {
		update.sent_us = now_us();
		for (int i = 0; i < BURST; i++) {
			fill(update.prices, sizeof update.prices, ++update.number);
			must(weft_publish_until(publisher, &update, sizeof update, weft_deadline_ms(50000)));
		}
		must(weft_publisher_flush_until(publisher, weft_deadline_ms(50000)));
		for (int i = 0; i < BURST; i++)
			report_ok(update.sent_us);
	}
	must(weft_publisher_close(&publisher));
}

/* Only each publisher's own messages are ordered. A live subscriber may join its first publisher in mid-stream. */
static uint64_t *last_number_of(const struct weft_topic_message *message, bool is_live)
{
	static uint64_t publishers[PUBLISHERS_MAX], last_numbers[PUBLISHERS_MAX];
	static unsigned int count;

	for (unsigned int i = 0; i < count; i++)
		if (publishers[i] == message->publisher)
			return &last_numbers[i];
	if (count == PUBLISHERS_MAX)
		errx(1, "the feed has more than %d publishers", PUBLISHERS_MAX);
	publishers[count] = message->publisher;
	last_numbers[count] = is_live && !count ? message->sequence - 1 : 0;
	return &last_numbers[count++];
}

/* Each number must be either delivered or reported as missed, in order. */
static void consume(const struct weft_topic_message *message, bool is_live, bool may_miss)
{
	uint64_t *last_number = last_number_of(message, is_live);
	const struct update *update = message->data;

	if (message->missed && may_miss && message->missed != WEFT_TOPIC_MISSED_UNKNOWN) {
		*last_number += message->missed;
	} else if (message->missed) {
		report_failure("messages are reported as missed");
	} else if (message->len_bytes != sizeof *update ||
		   !is_intact(update->prices, sizeof update->prices, update->number)) {
		report_failure("a message is damaged");
	} else {
		if (update->number == *last_number + 1)
			report_ok(update->sent_us);
		else
			report_failure("a message is repeated, or missing without a report");
		*last_number = update->number;
	}
}

static void subscribe(bool is_slow)
{
	struct weft_subscriber_opts opts;
	struct weft_subscriber *subscriber;

	weft_subscriber_opts_init(&opts, sizeof opts);
	if (is_slow) {
		opts.policy = WEFT_TOPIC_DROP_OLDEST;
		opts.depth = BURST;
	}
	must(weft_subscriber_open(NULL, TOPIC, &opts, &subscriber));
	puts("ready");
	while (!is_stopping) {
		const struct weft_topic_message *message;
		int rc = weft_subscriber_next_until(subscriber, weft_deadline_ms(500), &message);

		if (rc == -WEFT_ETIMEDOUT)
			continue;
		must(rc);
		consume(message, true, is_slow);
		if (is_slow && !message->missed)
			usleep(SAMPLE_US);
	}
	weft_subscriber_close(&subscriber);
}

static void catch_up(void)
{
	const struct weft_topic_message *message;
	struct weft_replay_opts opts;
	struct weft_replay *replay;
	int rc = 0;

	weft_replay_opts_init(&opts, sizeof opts);
	opts.until_caught_up = true;
	must(weft_replay_open(NULL, TOPIC, &opts, &replay));
	while (!is_stopping && (rc = weft_replay_next(replay, weft_deadline_ms(30000), &message)) == 0)
		consume(message, false, false);
	if (rc != -WEFT_ECLOSED)
		must(rc);
	weft_replay_close(&replay);
}

int main(int argc, char **argv)
{
	application_start();
	if (is_command(argc, argv, "publish", 2))
		publish(parse_number(argv[2]), parse_number(argv[3]));
	else if (is_command(argc, argv, "follow", 0))
		subscribe(false);
	else if (is_command(argc, argv, "sample", 0))
		subscribe(true);
	else if (is_command(argc, argv, "replay", 0))
		catch_up();
	else
		errx(2, "usage: feed follow | sample | publish SUBSCRIBERS PAUSE_MS | replay");
	return exit_status;
}
