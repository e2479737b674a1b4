/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/replay.h: a message is recorded and replayed. And a subscriber that acknowledges manually, as a recorder does.
 */
#include "every_function.h"

#include <filesystem>
#include <string>
#include <unistd.h>
#include <weft/replay.h>

static uint64_t soon()
{
	return weft_clock_now(weft_clock_real()) + 1000000;
}

static void call_manual_ack(struct weft_topics *from, const struct weft_topics_opts *topics_opts)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;
	struct weft_subscriber_opts opts;
	struct weft_topics *to;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.manual_ack = true;
	REQUIRE(weft_topics_open(nullptr, nullptr, topics_opts, &to) == 0);
	REQUIRE(weft_subscriber_open(to, "b", &opts, &subscriber) == 0);
	REQUIRE(weft_publisher_open(from, "b", nullptr, &publisher) == 0);
	REQUIRE(weft_publisher_wait(publisher, 1, WEFT_NEVER) == 0 && weft_publish(publisher, "", 0) == 0);
	REQUIRE(weft_subscriber_next(subscriber, WEFT_NEVER, &message) == 0);
	REQUIRE(weft_publisher_flush(publisher, 50000000) == -WEFT_ETIMEDOUT);
	weft_subscriber_ack(subscriber);
	REQUIRE(weft_publisher_flush(publisher, WEFT_NEVER) == 0);
	REQUIRE(weft_topics_close(&to) == 0);
}

void call_replay()
{
	std::string cluster = "cxx-replay-" + std::to_string(getpid());
	char dir[] = "/dev/shm/weft-cxx-XXXXXX", *cursor;
	const struct weft_topic_message *message;
	struct weft_recorder_opts recorder_opts;
	struct weft_replay_opts replay_opts;
	struct weft_publisher *publisher;
	struct weft_recorder *recorder;
	struct weft_topics_opts opts;
	struct weft_topics *topics;
	struct weft_replay *replay;

	weft_topics_opts_init(&opts, sizeof opts);
	weft_recorder_opts_init(&recorder_opts, sizeof recorder_opts);
	weft_replay_opts_init(&replay_opts, sizeof replay_opts);
	opts.cluster = recorder_opts.cluster = cluster.c_str();
	REQUIRE(mkdtemp(dir) && weft_recorder_open("a.>", dir, &recorder_opts, &recorder) == 0);
	REQUIRE(weft_topics_open(nullptr, nullptr, &opts, &topics) == 0);
	REQUIRE(weft_publisher_open(topics, "a.b", nullptr, &publisher) == 0);
	REQUIRE(weft_publisher_wait(publisher, 1, WEFT_NEVER) == 0 && weft_publish(publisher, "hi", 2) == 0);
	while (weft_publisher_flush(publisher, 0) == -WEFT_ETIMEDOUT)
		REQUIRE(weft_recorder_run(recorder, soon()) == 0);
	REQUIRE(!weft_publisher_awaits_recorders(publisher));
	replay_opts.recorder = weft_recorder_id(recorder);
	REQUIRE(weft_replay_open(topics, std::string(WEFT_REPLAY_PATTERN_MAX + 1, 'a').c_str(), nullptr, &replay) < 0);
	REQUIRE(weft_replay_open(topics, "a.*", &replay_opts, &replay) == 0);
	while (weft_replay_next(replay, 0, &message) < 0)
		REQUIRE(weft_recorder_run(recorder, soon()) == 0);
	REQUIRE(message->len_bytes == 2 && weft_replay_cursor(replay, &cursor) == 0);
	std::free(cursor);
	weft_replay_close(&replay);
	REQUIRE(weft_recorder_close(&recorder) == 0);
	call_manual_ack(topics, &opts);
	REQUIRE(weft_topics_close(&topics) == 0);
	std::filesystem::remove_all(dir);
}
