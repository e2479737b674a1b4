/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft sub: prints the messages of the topics that match a pattern.
 */
#include "common/cluster.h"
#include "common/cursor_output.h"
#include "common/runtime_dir.h"
#include "common/stream.h"
#include "sub/group.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/replay.h>
#include <weft_internal/replay_topics.h>

#define SIGNAL_CHECK_NS UINT64_C(200000000)
#define JSON_MIN_BYTES 48 /* of a line, besides its data */

enum {
	OPTION_DEPTH = 0x2000,
	OPTION_HISTORY,
	OPTION_RAW,
	OPTION_FROM,
	OPTION_CURSOR,
	OPTION_RECORDER,
	OPTION_RECORDING,
	OPTION_GROUP,
	OPTION_PARTITIONS,
	OPTION_SESSION_TIMEOUT,
	OPTION_SYNC,
	OPTION_UNTIL_CAUGHT_UP
};

struct sub {
	struct cluster cluster;
	struct weft_subscriber_opts opts;
	struct weft_replay_opts replay_opts;
	const char *pattern;
	const char *after_separator; /* the argument that follows "--" */
	uint64_t count;
	bool is_raw, is_verbose, is_terminal, has_depth, is_replay, is_caught_up, syncs;
	struct weft_subscriber *subscriber;
	struct weft_replay *replay; /* instead of the subscriber */
	struct cursor_output output;
	struct sub_group group;
};

static const struct argp_option options[] = {
	{"count", 'n', "N", 0, "exit after N messages", 0},
	{"policy", 'p', "POLICY", 0, "when it falls behind: block (default), drop-oldest or latest", 0},
	{"depth", OPTION_DEPTH, "N", 0, "how many messages drop-oldest keeps (default: 4096)", 0},
	{"history", OPTION_HISTORY, "N", 0, "start with up to N earlier messages of each publisher", 0},
	{"sync", OPTION_SYNC, NULL, OPTION_EXACT, "say when the subscription has taken effect on all hosts, or fail",
	 0},
	{"from", OPTION_FROM, "WHEN", OPTION_EXACT,
	 "replay first: from start, last (of each topic), 10m (ago) or 2030-01-31T12:00:00Z", 0},
	{"cursor", OPTION_CURSOR, "FILE", OPTION_EXACT, "replay from the position in FILE, and keep it up to date", 0},
	{"recorder", OPTION_RECORDER, "ID", OPTION_EXACT, "replay from this recorder (default: any)", 0},
	{"recording", OPTION_RECORDING, "NAME", OPTION_EXACT, "replay from the recorders of this named recording", 0},
	{"until-caught-up", OPTION_UNTIL_CAUGHT_UP, NULL, OPTION_EXACT, "exit at the end of the recorder's log", 0},
	{"group", OPTION_GROUP, "NAME", OPTION_EXACT,
	 "share a recording's messages among the members of this consumer group", 0},
	{"partitions", OPTION_PARTITIONS, "N", OPTION_EXACT, "of a new group (default: 16)", 0},
	{"session-timeout", OPTION_SESSION_TIMEOUT, "TIME", OPTION_EXACT,
	 "a member that is stopped for this long loses its partitions (default: 30s)", 0},
	{"raw", OPTION_RAW, NULL, 0, "add no newline after a message", 0},
	{"verbose", 'v', NULL, 0, "say when it has subscribed or caught up, and print each message's topic", 0},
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

static void parse_replay_option(struct sub *sub, int key, const char *text)
{
	struct weft_replay_opts *opts = &sub->replay_opts;

	sub->is_replay = true;
	if (key == OPTION_CURSOR) {
		sub->output.path = text;
	} else if (key == OPTION_RECORDING) {
		opts->recording = text;
	} else if (key == OPTION_UNTIL_CAUGHT_UP) {
		opts->until_caught_up = true;
	} else if (key == OPTION_FROM) {
		opts->last = strcmp(text, "last") == 0;
		opts->since_ns = opts->last || strcmp(text, "start") == 0
					 ? 0
					 : parse_time("--from takes start, last or a time", text);
	} else {
		opts->recorder = strtoull(text, NULL, 16);
		if (!opts->recorder || strspn(text, "0123456789abcdef") != 16 || text[16])
			usage_error("--recorder: '%.40s' is not an id as `weft topics record` prints it", text);
	}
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
	case OPTION_FROM:
	case OPTION_CURSOR:
	case OPTION_RECORDER:
	case OPTION_RECORDING:
	case OPTION_UNTIL_CAUGHT_UP:
		parse_replay_option(sub, key, arg);
		return 0;
	case OPTION_GROUP:
		sub->group.name = arg;
		return 0;
	case OPTION_PARTITIONS:
		sub->group.opts.partitions = (unsigned int)parse_number("--partitions", arg, 1, UINT32_MAX);
		return 0;
	case OPTION_SESSION_TIMEOUT:
		sub->group.opts.session_timeout_ns = parse_duration("--session-timeout", arg);
		return 0;
	case OPTION_RAW:
		sub->is_raw = true;
		return 0;
	case OPTION_SYNC:
		sub->syncs = true;
		return 0;
	case 'v':
		sub->is_verbose = true;
		return 0;
	case ARGP_KEY_ARG:
		if (sub->pattern && sub->group.name && arg == sub->after_separator) {
			sub->group.command = state->argv + state->next - 1;
			state->next = state->argc;
			return 0;
		}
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

static void print_json(const struct sub *sub, const struct weft_topic_message *message)
{
	json_t *object = json_object();

	set_bytes(object, "topic", "topic_hex", message->topic, strlen(message->topic));
	json_object_set_new(object, "publisher", json_sprintf("%016" PRIx64, message->publisher));
	json_object_set_new(object, "sequence", json_integer((json_int_t)message->sequence));
	if (sub->replay && weft_replay_time(sub->replay))
		json_object_set_new(object, "time_ns", json_integer((json_int_t)weft_replay_time(sub->replay)));
	if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN)
		json_object_set_new(object, "missed", json_null());
	else if (message->missed)
		json_object_set_new(object, "missed", json_integer((json_int_t)message->missed));
	else
		set_bytes(object, "data", "data_hex", message->data, message->len_bytes);
	print_json_line(object);
}

static const char *loss_text(uint64_t reason)
{
	switch (reason) {
	case WEFT_REPLAY_LOSS_DOWNTIME:
		return "the recorder was not running or was cut off";
	case WEFT_REPLAY_LOSS_ENDED:
		return "the recording has ended";
	case WEFT_REPLAY_LOSS_REPLACED:
		return "the recording has a new log, which is replayed from its start";
	case WEFT_REPLAY_LOSS_PATTERN:
		return "the cursor is from another pattern, which lacks some of these topics";
	default:
		return "a part of the log is deleted or damaged";
	}
}

static void print_report(const struct sub *sub, const struct weft_topic_message *message)
{
	fflush(stdout);
	if (!message->publisher)
		fprintf(stderr, "weft sub: %s: may have missed messages: %s\n", message->topic,
			sub->subscriber ? "contact with unknown publishers was lost" : loss_text(message->sequence));
	else if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN)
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

static void print_message(const struct weft_topic_message *message, void *user)
{
	const struct sub *sub = user;

	if (sub->cluster.json)
		print_json(sub, message);
	else if (message->missed)
		print_report(sub, message);
	else
		print_text(sub, message);
}

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

static int add_checkpoint(struct sub *sub)
{
	char *cursor;
	int rc = weft_replay_cursor(sub->replay, &cursor);

	return rc == -WEFT_EAGAIN ? 0 : rc ?: cursor_output_add(&sub->output, cursor);
}

static int take(struct sub *sub, uint64_t timeout_ns, const struct weft_topic_message **out)
{
	int rc;

	if (!sub->replay)
		return weft_subscriber_next(sub->subscriber, timeout_ns, out);
	if (sub->is_verbose && !sub->is_caught_up && weft_replay_is_caught_up(sub->replay)) {
		sub->is_caught_up = true;
		fflush(stdout);
		fprintf(stderr, "weft sub: caught up with the log of %s\n", sub->pattern);
	}
	rc = cursor_output_is_due(&sub->output) ? add_checkpoint(sub) : 0;
	return rc ?: weft_replay_next(sub->replay, timeout_ns ? now() + timeout_ns : 0, out);
}

/* Flushes the output only when it has to wait. */
static int next(struct sub *sub, const struct weft_topic_message **out)
{
	uint64_t left_ns = sub->cluster.timeout_ns ? sub->cluster.timeout_ns : WEFT_NEVER;
	int rc = take(sub, 0, out);

	while (rc == -WEFT_ETIMEDOUT && left_ns) {
		uint64_t wait_ns = left_ns < SIGNAL_CHECK_NS ? left_ns : SIGNAL_CHECK_NS;

		if (fflush(stdout) != 0 || stream_interrupted)
			return -WEFT_EINTR;
		rc = take(sub, wait_ns, out);
		left_ns -= wait_ns;
	}
	return rc;
}

static int print_messages(struct sub *sub)
{
	while (sub->count && !stream_interrupted && !ferror_unlocked(stdout)) {
		const struct weft_topic_message *message;
		int rc = next(sub, &message);

		if (rc < 0)
			return rc == -WEFT_EINTR || rc == -WEFT_ECLOSED ? 0 : rc;
		print_message(message, sub);
		sub->output.printed_bytes += message->len_bytes +
					     (sub->cluster.json ? JSON_MIN_BYTES : !sub->is_raw && !message->missed);
		sub->count -= !message->missed;
	}
	return 0;
}

static int open_subscriber(struct sub *sub, struct weft_topics *topics)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real()), timeout_ns = sub->cluster.timeout_ns ?: WEFT_NEVER;
	const uint64_t began_ns = now_ns;
	int rc = weft_subscriber_open(topics, sub->pattern, &sub->opts, &sub->subscriber);

	if (rc < 0 || !sub->syncs)
		return rc;
	do {
		rc = weft_subscriber_sync(sub->subscriber, now_ns + SIGNAL_CHECK_NS);
		now_ns = weft_clock_now(weft_clock_real());
	} while (rc == -WEFT_ETIMEDOUT && !stream_interrupted && now_ns - began_ns < timeout_ns);
	return stream_interrupted ? 0 : rc;
}

static int open_replay(struct sub *sub, struct weft_topics *topics)
{
	char *cursor = NULL;
	int rc = sub->output.path ? cursor_output_load(&sub->output, "without one", &cursor) : 0;

	sub->replay_opts.cursor = cursor;
	rc = rc ?: weft_replay_open(topics, sub->pattern, &sub->replay_opts, &sub->replay);
	if (rc == -WEFT_EINVAL && cursor && sub->replay_opts.recording) { /* a cursor overrides even an invalid name */
		sub->replay_opts.recording = NULL;
		rc = weft_replay_open(topics, sub->pattern, &sub->replay_opts, &sub->replay);
	}
	if (rc == -WEFT_EINVAL && cursor && weft__is_replay_pattern(sub->pattern, WEFT_REPLAY_PATTERN_MAX))
		rc = weft_set_error(WEFT_EIO, "%s holds no cursor: remove it to start without one", sub->output.path);
	free(cursor);
	return rc;
}

static int run_group(struct sub *sub)
{
	const struct weft_replay_opts *opts = &sub->replay_opts;

	if (!sub->group.name)
		usage_error("--partitions and --session-timeout need --group");
	if (sub->opts.policy != WEFT_TOPIC_BLOCK || sub->opts.history || sub->output.path || opts->recorder ||
	    opts->last || opts->until_caught_up)
		usage_error(
			"--group takes none of --policy, --history, --cursor, --recorder, --until-caught-up and --from last");
	sub->group.opts.recording = opts->recording;
	sub->group.opts.since_ns = opts->since_ns;
	sub->group.count = sub->count;
	sub->group.is_verbose = sub->is_verbose;
	sub->group.print = print_message;
	sub->group.user = sub;
	return sub_group_run(&sub->group, &sub->cluster, sub->pattern);
}

int command_sub(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "TOPIC\nTOPIC --group NAME [-- COMMAND...]",
		.doc = "Prints each message of TOPIC on a line. In TOPIC, * matches one token and a final > the rest, as in "
		       "'sensors.*.wind' or 'sensors.>'.",
	};
	struct sub sub = {.count = UINT64_MAX, .is_terminal = isatty(STDOUT_FILENO)};
	struct weft_topics *topics = NULL;
	struct weft_topics_opts opts;
	int rc;

	weft_subscriber_opts_init(&sub.opts, sizeof sub.opts);
	sub.opts.in_place = true;
	weft_replay_opts_init(&sub.replay_opts, sizeof sub.replay_opts);
	for (int i = 1; i < argc && !sub.after_separator; i++)
		if (strcmp(argv[i], "--") == 0)
			sub.after_separator = argv[i + 1];
	parse_arguments(&argp, argc, argv, &sub);
	if (sub.has_depth && sub.opts.policy != WEFT_TOPIC_DROP_OLDEST)
		usage_error("--depth needs --policy drop-oldest");
	if (sub.syncs && (sub.is_replay || sub.group.name))
		usage_error("a replay or a group reads a recording, and needs no --sync");
	if (sub.group.name || sub.group.opts.partitions || sub.group.opts.session_timeout_ns)
		return run_group(&sub);
	if (sub.is_replay && (sub.opts.policy != WEFT_TOPIC_BLOCK || sub.opts.history))
		usage_error("a replay drops nothing, and takes neither --policy nor --history");
	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = sub.cluster.name;
	opts.member = sub.cluster.member;
	stream_catch_signals();
	signal(SIGPIPE, SIG_DFL); /* `weft sub t | head` ends quietly */
	runtime_dir_warn(opts.cluster);
	rc = weft_topics_open(NULL, NULL, &opts, &topics);
	if (rc == 0)
		rc = sub.is_replay ? open_replay(&sub, topics) : open_subscriber(&sub, topics);
	if (rc == 0 && (sub.syncs ? !stream_interrupted : sub.is_verbose))
		fprintf(stderr, "weft sub: subscribed to %s\n", sub.pattern);
	if (rc == 0)
		rc = print_messages(&sub);
	if (rc < 0)
		command_fail();
	fflush(stdout);
	if (sub.replay && sub.output.path && rc != -WEFT_EIO && add_checkpoint(&sub) < 0) {
		rc = -WEFT_EIO;
		command_fail();
	}
	weft_replay_close(&sub.replay);
	weft_topics_close(&topics);
	if (cursor_output_finish(&sub.output) < 0)
		return command_fail();
	if (rc == -WEFT_EINVAL || rc == -WEFT_ETIMEDOUT)
		return rc == -WEFT_EINVAL ? STATUS_USAGE : STATUS_UNAVAILABLE;
	return rc < 0;
}
