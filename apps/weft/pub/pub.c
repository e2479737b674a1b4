/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft pub: publishes the lines of standard input.
 */
#include "common/cluster.h"
#include "common/runtime_dir.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/topic.h>

#define READ_BYTES ((size_t)64 << 10)
#define MESSAGE_MAX_BYTES ((size_t)1 << 30)

enum { OPTION_WHOLE = 0x2000, OPTION_BLOCK_LIMIT, OPTION_HISTORY, OPTION_PRODUCER, OPTION_FIRST_SEQUENCE };

struct pub {
	struct cluster cluster;
	const char *topic;
	uint64_t subscribers, messages;
	bool is_whole;
	struct weft_publisher_opts opts;
	struct weft_publisher *publisher;
	char *buffer; /* starts with the unfinished message */
	size_t len_bytes, size_bytes;
};

static const struct argp_option options[] = {
	{"subscribers", 'w', "N", OPTION_EXACT, "wait for N subscribers first", 0},
	{"wait", 0, "N", OPTION_ALIAS, NULL, 0},
	{"whole", OPTION_WHOLE, NULL, 0, "publish all of the input as one message", 0},
	{"block-limit", OPTION_BLOCK_LIMIT, "TIME", 0, "go on without a subscriber that takes nothing for this long",
	 0},
	{"history", OPTION_HISTORY, "N", 0, "keep N messages for late subscribers (default: 4096)", 0},
	{"producer", OPTION_PRODUCER, "NAME", OPTION_EXACT,
	 "recordings skip the message numbers that they have from NAME", 0},
	{"first-sequence", OPTION_FIRST_SEQUENCE, "N", OPTION_EXACT,
	 "with --producer: the first message's number (default: 1)", 0},
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1},
	{"member", OPTION_MEMBER, "NAME", 0, "act as a program on this member's host", 1},
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "limit each wait for subscribers to appear or catch up", 1},
	{"json", OPTION_JSON, NULL, 0, "print a summary as JSON", 1},
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct pub *pub = state->input;

	switch (key) {
	case 'w':
		pub->subscribers = parse_number("--subscribers", arg, 0, UINT_MAX);
		return 0;
	case OPTION_WHOLE:
		pub->is_whole = true;
		return 0;
	case OPTION_BLOCK_LIMIT:
		pub->opts.block_limit_ns = parse_duration("--block-limit", arg);
		return 0;
	case OPTION_HISTORY:
		pub->opts.history = (uint32_t)parse_number("--history", arg, 0, WEFT_TOPIC_HISTORY_MAX)
					    ?: WEFT_TOPIC_HISTORY_NONE;
		return 0;
	case OPTION_PRODUCER:
		pub->opts.producer = arg;
		return 0;
	case OPTION_FIRST_SEQUENCE:
		pub->opts.first_sequence = parse_number("--first-sequence", arg, 1, INT64_MAX);
		return 0;
	case ARGP_KEY_ARG:
		if (pub->topic)
			usage_error("one topic only; the messages come from standard input");
		pub->topic = arg;
		return 0;
	case ARGP_KEY_NO_ARGS:
		usage_error("which topic?");
	default:
		return cluster_option(&pub->cluster, key, arg);
	}
}

/* Appends to the buffer. Returns how many bytes, 0 at the end, or an error. */
static ssize_t read_more(struct pub *pub)
{
	ssize_t len;

	if (pub->len_bytes > MESSAGE_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE, "message %" PRIu64 " is longer than 1 GiB", pub->messages + 1);
	if (pub->size_bytes - pub->len_bytes < READ_BYTES) {
		size_t size_bytes = 2 * (pub->len_bytes + READ_BYTES);
		char *larger = realloc(pub->buffer, size_bytes);

		if (!larger)
			return weft_set_error(WEFT_ENOMEM, "no memory for a message of over %zu bytes", pub->len_bytes);
		pub->buffer = larger;
		pub->size_bytes = size_bytes;
	}
	len = read(STDIN_FILENO, pub->buffer + pub->len_bytes, READ_BYTES);
	if (len < 0)
		return weft_set_error(WEFT_EIO, "standard input cannot be read: %s", strerror(errno));
	pub->len_bytes += (size_t)len;
	return len;
}

static int publish(struct pub *pub, const char *data, size_t len_bytes)
{
	pub->messages++;
	return weft_publish(pub->publisher, data, len_bytes);
}

static int publish_input(struct pub *pub)
{
	ssize_t len;

	while ((len = read_more(pub)) > 0) {
		char *line = pub->buffer, *end = pub->buffer + pub->len_bytes;

		for (char *at = end - len; !pub->is_whole && (at = memchr(at, '\n', (size_t)(end - at))); line = ++at) {
			int rc = publish(pub, line, (size_t)(at - line));

			if (rc < 0)
				return rc;
		}
		pub->len_bytes = (size_t)(end - line);
		if (line != pub->buffer)
			memmove(pub->buffer, line, pub->len_bytes);
	}
	return len == 0 && (pub->len_bytes || pub->is_whole) ? publish(pub, pub->buffer, pub->len_bytes) : (int)len;
}

static int status_of(int rc)
{
	if (rc == 0)
		return 0;
	command_fail();
	if (rc == -WEFT_EINVAL)
		return STATUS_USAGE;
	return rc == -WEFT_ETIMEDOUT ? STATUS_UNAVAILABLE : 1;
}

int command_pub(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "TOPIC",
		.doc = "Publishes each line of standard input on TOPIC, such as sensors.roof.wind, and exits when the "
		       "subscribers have them.",
	};
	struct weft_topics *topics = NULL;
	struct weft_topics_opts opts;
	struct pub pub = {0};
	char id[17] = "";
	int rc, status;

	weft_publisher_opts_init(&pub.opts, sizeof pub.opts);
	parse_arguments(&argp, argc, argv, &pub);
	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = pub.cluster.name;
	opts.member = pub.cluster.member;
	opts.expects_weftd = !runtime_dir_warn(opts.cluster);
	if (pub.cluster.timeout_ns)
		opts.linger_ns = pub.cluster.timeout_ns;
	pub.opts.timeout_ns = pub.cluster.timeout_ns;
	rc = weft_topics_open(NULL, NULL, &opts, &topics);
	if (rc == 0)
		rc = weft_publisher_open(topics, pub.topic, &pub.opts, &pub.publisher);
	if (rc == 0) {
		snprintf(id, sizeof id, "%016" PRIx64, weft_publisher_id(pub.publisher));
		rc = weft_publisher_wait(pub.publisher, (unsigned int)pub.subscribers, opts.linger_ns);
	}
	status = status_of(rc == 0 ? publish_input(&pub) : rc);
	free(pub.buffer);
	rc = weft_topics_close(&topics);
	status = status ? status : status_of(rc);
	if (status == 0 && pub.cluster.json)
		print_json_line(json_pack("{s:s,s:I}", "publisher", id, "messages", (json_int_t)pub.messages));
	return status;
}
