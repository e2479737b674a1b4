/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft sub: prints the messages of the topics that match a pattern.
 */
#include "common/cluster.h"
#include "common/stream.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/topic.h>

#define SIGNAL_CHECK_NS UINT64_C(200000000)

enum { OPTION_DEPTH = 0x2000, OPTION_HISTORY, OPTION_RAW };

struct sub {
	struct cluster cluster;
	struct weft_subscriber_opts opts;
	const char *pattern;
	uint64_t count;
	bool is_raw, is_verbose, is_terminal, has_depth;
};

static const struct argp_option options[] = {
	{"count", 'n', "N", 0, "exit after N messages", 0},
	{"policy", 'p', "POLICY", 0, "when it falls behind: block (default), drop-oldest or latest", 0},
	{"depth", OPTION_DEPTH, "N", 0, "how many messages drop-oldest keeps (default: 4096)", 0},
	{"history", OPTION_HISTORY, "N", 0, "start with up to N earlier messages of each publisher", 0},
	{"raw", OPTION_RAW, NULL, 0, "add no newline after a message", 0},
	{"verbose", 'v', NULL, 0, "say when it has subscribed, and print each message's topic", 0},
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1},
	{"member", OPTION_MEMBER, "NAME", 0, "act as a program on this member's host", 1},
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "fail if no message comes for this long", 1},
	{"json", OPTION_JSON, NULL, 0, "print one JSON object for each message", 1},
	{0},
};

static enum weft_topic_policy parse_policy(const char *text)
{
	static const char *const names[] = {
		[WEFT_TOPIC_BLOCK] = "block", [WEFT_TOPIC_DROP_OLDEST] = "drop-oldest", [WEFT_TOPIC_LATEST] = "latest"};

	for (unsigned int i = 0; i < sizeof names / sizeof *names; i++)
		if (strcmp(text, names[i]) == 0)
			return (enum weft_topic_policy)i;
	usage_error("--policy: '%.40s' is not block, drop-oldest or latest", text);
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct sub *sub = state->input;

	switch (key) {
	case 'n':
		sub->count = parse_unsigned("--count", arg);
		return 0;
	case 'p':
		sub->opts.policy = parse_policy(arg);
		return 0;
	case OPTION_DEPTH:
		sub->opts.depth = (unsigned int)parse_number("--depth", arg, 0, WEFT_TOPIC_HISTORY_MAX);
		sub->has_depth = true;
		return 0;
	case OPTION_HISTORY:
		sub->opts.history = (unsigned int)parse_number("--history", arg, 0, WEFT_TOPIC_HISTORY_MAX);
		return 0;
	case OPTION_RAW:
		sub->is_raw = true;
		return 0;
	case 'v':
		sub->is_verbose = true;
		return 0;
	case ARGP_KEY_ARG:
		if (sub->pattern)
			usage_error("one pattern only; quote it if it has * or >");
		sub->pattern = arg;
		return 0;
	case ARGP_KEY_NO_ARGS:
		usage_error("which topic?");
	default:
		return cluster_option(&sub->cluster, key, arg);
	}
}

static void print_json(const struct weft_topic_message *message)
{
	json_t *object = json_object();

	set_bytes(object, "topic", "topic_hex", message->topic, strlen(message->topic));
	json_object_set_new(object, "publisher", json_sprintf("%016" PRIx64, message->publisher));
	json_object_set_new(object, "sequence", json_integer((json_int_t)message->sequence));
	if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN)
		json_object_set_new(object, "missed", json_null());
	else if (message->missed)
		json_object_set_new(object, "missed", json_integer((json_int_t)message->missed));
	else
		set_bytes(object, "data", "data_hex", message->data, message->len_bytes);
	print_json_line(object);
}

static void print_report(const struct weft_topic_message *message)
{
	fflush(stdout);
	if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN)
		fprintf(stderr, "weft sub: %s: lost contact with publisher %016" PRIx64 " before message %" PRIu64 "\n",
			message->topic, message->publisher, message->sequence);
	else
		fprintf(stderr,
			"weft sub: %s: missed messages %" PRIu64 " to %" PRIu64 " of publisher %016" PRIx64 "\n",
			message->topic, message->sequence, message->sequence + message->missed - 1, message->publisher);
}

static void print_text(const struct sub *sub, const struct weft_topic_message *message)
{
	if (sub->is_verbose)
		printf("%s ", message->topic);
	if (sub->is_terminal)
		print_escaped(stdout, message->data, message->len_bytes, ESCAPE_LINES);
	else
		fwrite_unlocked(message->data, 1, message->len_bytes, stdout);
	if (!sub->is_raw)
		putchar_unlocked('\n');
}

/* Flushes the output only when it has to wait. */
static int next(const struct sub *sub, struct weft_subscriber *subscriber, const struct weft_topic_message **out)
{
	uint64_t left_ns = sub->cluster.timeout_ns ? sub->cluster.timeout_ns : WEFT_NEVER;
	int rc = weft_subscriber_next(subscriber, 0, out);

	while (rc == -WEFT_ETIMEDOUT && left_ns) {
		uint64_t wait_ns = left_ns < SIGNAL_CHECK_NS ? left_ns : SIGNAL_CHECK_NS;

		if (fflush(stdout) != 0 || stream_interrupted)
			return -WEFT_EINTR;
		rc = weft_subscriber_next(subscriber, wait_ns, out);
		left_ns -= wait_ns;
	}
	return rc;
}

static int print_messages(struct sub *sub, struct weft_subscriber *subscriber)
{
	while (sub->count && !stream_interrupted && !ferror_unlocked(stdout)) {
		const struct weft_topic_message *message;
		int rc = next(sub, subscriber, &message);

		if (rc < 0)
			return rc == -WEFT_EINTR ? 0 : rc;
		if (sub->cluster.json)
			print_json(message);
		else if (message->missed)
			print_report(message);
		else
			print_text(sub, message);
		sub->count -= !message->missed;
	}
	return 0;
}

int command_sub(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "TOPIC",
		.doc = "Prints each message of TOPIC on a line. In TOPIC, * matches one token and a final > the rest, as in "
		       "'sensors.*.wind' or 'sensors.>'.",
	};
	struct sub sub = {.count = UINT64_MAX, .is_terminal = isatty(STDOUT_FILENO)};
	struct weft_subscriber *subscriber;
	struct weft_topics *topics = NULL;
	struct weft_topics_opts opts;
	int rc;

	weft_subscriber_opts_init(&sub.opts, sizeof sub.opts);
	parse_arguments(&argp, argc, argv, &sub);
	if (sub.has_depth && sub.opts.policy != WEFT_TOPIC_DROP_OLDEST)
		usage_error("--depth needs --policy drop-oldest");
	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = sub.cluster.name;
	opts.member = sub.cluster.member;
	stream_catch_signals();
	signal(SIGPIPE, SIG_DFL); /* `weft sub t | head` ends quietly */
	rc = weft_topics_open(NULL, NULL, &opts, &topics);
	if (rc == 0)
		rc = weft_subscriber_open(topics, sub.pattern, &sub.opts, &subscriber);
	if (rc == 0 && sub.is_verbose)
		fprintf(stderr, "weft sub: subscribed to %s\n", sub.pattern);
	if (rc == 0)
		rc = print_messages(&sub, subscriber);
	if (rc < 0)
		command_fail();
	fflush(stdout);
	weft_topics_close(&topics);
	if (rc == -WEFT_EINVAL || rc == -WEFT_ETIMEDOUT)
		return rc == -WEFT_EINVAL ? STATUS_USAGE : STATUS_UNAVAILABLE;
	return rc < 0;
}
