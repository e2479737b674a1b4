/* SPDX-License-Identifier: Apache-2.0 */
#include "session_sides.h"

#include <string.h>

struct side sides[SIDES];
struct weft_topics_opts session_opts;
const struct weft_publisher *counted;
unsigned int writables;

void turn(void)
{
	for (unsigned int i = 0; i < SIDES; i++)
		if (sides[i].node)
			weft_worker_poll(weft_node_worker(sides[i].node, 0));
}

void open_sides(void)
{
	struct weft_node_opts opts;

	memset(sides, 0, sizeof sides);
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	for (struct side *side = sides; side < sides + SIDES; side++) {
		OK(weft_node_open(&opts, &side->node));
		OK(weft_topics_open(side->node, weft_node_worker(side->node, 0), &session_opts, &side->topics));
	}
}

void close_sides(void)
{
	for (struct side *side = sides; side < sides + SIDES; side++) {
		weft_topics_close(&side->topics);
		weft_node_close(&side->node);
	}
}

static void count_message(const struct weft_topic_message *message, void *user)
{
	struct side *side = user;

	CU_ASSERT(!message->missed && message->sequence == ++side->messages);
	side->bytes += message->len_bytes;
	weft_trace_current(&side->trace);
	if (side->messages == side->close_after)
		weft_subscriber_close(&side->subscriber);
}

void subscribe(struct side *side, const char *pattern)
{
	struct weft_subscriber_opts opts;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.on_message = count_message;
	opts.user = side;
	OK(weft_subscriber_open(side->topics, pattern, &opts, &side->subscriber));
}

static void count_writable(struct weft_publisher *publisher, void *user)
{
	(void)user;
	writables += publisher == counted;
}

struct weft_publisher *open_publisher(const char *topic, unsigned int subscribers)
{
	const struct weft_publisher_opts opts = {.size = sizeof opts, .on_writable = count_writable};
	struct weft_publisher *publisher;

	OK(weft_publisher_open(sides[0].topics, topic, &opts, &publisher));
	UNTIL(weft_publisher_subscribers(publisher) == subscribers);
	return publisher;
}
