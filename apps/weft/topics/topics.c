/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft topics ls`: the publishers and subscribers of the cluster, from two samples of their metrics.
 */
#include "stats/ask.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define SAMPLE_NS 500000000

enum { OPTION_LOCAL = 0x2000 };

struct topics_listing {
	struct cluster cluster;
	const char *prefix;
	bool is_local;
};

static const struct topics_field {
	const char *metric, *role, *name;
} fields[] = {
	{"weft_topic_published_messages_total", "publisher", "messages"},
	{"weft_topic_published_bytes_total", "publisher", "bytes"},
	{"weft_topic_subscribers", "publisher", "subscribers"},
	{"weft_topic_publisher_lag_messages", "publisher", "lag"},
	{"weft_topic_received_messages_total", "subscriber", "messages"},
	{"weft_topic_received_bytes_total", "subscriber", "bytes"},
	{"weft_topic_missed_messages_total", "subscriber", "missed"},
	{"weft_topic_subscriber_lag_messages", "subscriber", "lag"},
};

static const struct argp_option options[] = {
	{"local", OPTION_LOCAL, NULL, 0, "only this host, which needs no weftd", 0},
	CLUSTER_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct topics_listing *listing = state->input;

	switch (key) {
	case OPTION_LOCAL:
		listing->is_local = true;
		return 0;
	case ARGP_KEY_ARG:
		if (listing->prefix)
			usage_error("one prefix only");
		listing->prefix = arg;
		return 0;
	case ARGP_KEY_END:
		if (listing->is_local && (listing->cluster.name || listing->cluster.member))
			usage_error("--local cannot be combined with --cluster or --member");
		return 0;
	default:
		return cluster_option(&listing->cluster, key, arg);
	}
}

/* The row of a node's publishers or subscribers of a topic, by a key that sorts them. NULL without memory. */
static json_t *row_of(json_t *rows, const struct weft_series *series, const char *role, const char *topic)
{
	const char *host = weft_series_label(series, "host"), *node = weft_series_label(series, "node");
	json_t *key = json_sprintf("%s %s %s %s", topic, role, host, node);
	const char *text = json_string_value(key);
	json_t *row;

	if (!json_object_get(rows, text))
		json_object_set_new(rows, text,
				    json_pack("{ss ss ss* ss*}", "topic", topic, "role", role, "host",
					      *host ? host : NULL, "node", *node ? node : NULL));
	row = json_object_get(rows, text);
	json_decref(key);
	return row;
}

static bool is_listed(const struct topics_listing *listing, const char *topic)
{
	return !listing->prefix || strncmp(topic, listing->prefix, strlen(listing->prefix)) == 0;
}

static void add_figure(const struct topics_listing *listing, json_t *rows, const struct weft_series *series)
{
	const char *topic = weft_series_label(series, "topic");

	for (const struct topics_field *field = fields; field < fields + sizeof fields / sizeof *fields; field++)
		if (strcmp(series->name, field->metric) == 0 && is_listed(listing, topic))
			json_object_set_new(row_of(rows, series, field->role, topic), field->name,
					    json_integer(llround(series->value)));
	if (strcmp(series->name, "weft_topic_publisher_uses_trees") == 0 && is_listed(listing, topic))
		json_object_set_new(row_of(rows, series, "publisher", topic), "route",
				    json_string(series->value > 0 ? "trees" : "shortest"));
}

/* A problem names no node. It goes to the host's publishers that lag, or to a row of its own if its publisher is closing. */
static void add_problem(const struct topics_listing *listing, json_t *rows, const struct weft_series *series)
{
	const char *topic = weft_series_label(series, "subject"), *text = weft_series_label(series, "text"), *key;
	bool has_row = false;
	json_t *row;

	if (strcmp(weft_series_label(series, "kind"), "topic") != 0 || !is_listed(listing, topic))
		return;
	json_object_foreach(rows, key, row)
		if (strcmp(text_field(row, "topic"), topic) == 0 && strcmp(text_field(row, "role"), "publisher") == 0 &&
		    strcmp(text_field(row, "host"), weft_series_label(series, "host")) == 0 &&
		    integer_field(row, "lag")) {
			json_object_set_new(row, "problem", json_string(text));
			has_row = true;
		}
	if (!has_row)
		json_object_set_new(row_of(rows, series, "publisher", topic), "problem", json_string(text));
}

static int sample(const struct topics_listing *listing, json_t *rows, json_t *result)
{
	const struct weft_metrics_query query = {.size = sizeof query, .match = "weft_topic_*,weft_problem"};
	struct weft_metrics *metrics = NULL;
	int rc = weft_metrics_open(&metrics);

	if (rc == 0)
		rc = listing->is_local ? weft_metrics_collect(metrics, WEFT_METRICS_HOST, &query)
				       : stats_ask_cluster(&listing->cluster, &query, metrics, result);
	for (size_t i = 0; rc == 0 && i < weft_metrics_count(metrics); i++)
		add_figure(listing, rows, weft_metrics_at(metrics, i));
	for (size_t i = 0; rc == 0 && i < weft_metrics_count(metrics); i++)
		add_problem(listing, rows, weft_metrics_at(metrics, i));
	weft_metrics_close(&metrics);
	return rc;
}

static json_t *rate(const json_t *before, const json_t *after, const char *field, double seconds)
{
	double increase = real_field(after, field) - real_field(before, field);

	return json_integer(increase > 0 ? llround(fmax(1, increase / seconds)) : 0);
}

static int compare(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Gives the rows of after in order, with their rates; NULL without memory. */
static json_t *to_list(const json_t *before, json_t *after, double seconds)
{
	const char **keys = calloc(json_object_size(after) + 1, sizeof *keys), *key;
	json_t *list = keys ? json_array() : NULL, *row;
	size_t count = 0;

	if (!keys)
		return NULL;
	json_object_foreach(after, key, row)
		keys[count++] = key;
	qsort(keys, count, sizeof *keys, compare);
	for (size_t i = 0; i < count; i++) {
		const json_t *earlier = json_object_get(before, keys[i]);

		row = json_object_get(after, keys[i]);
		json_object_set_new(row, "messages_per_s", rate(earlier, row, "messages", seconds));
		json_object_set_new(row, "bytes_per_s", rate(earlier, row, "bytes", seconds));
		json_array_append(list, row);
	}
	free(keys);
	return list;
}

static void print_table(const json_t *list)
{
	json_t *table = table_new("TOPIC\tROLE\tHOST\tNODE\t>MESSAGES/s\t>BYTES/s\t>LAG\t>MISSED\tROUTE\tPROBLEM");
	const json_t *row;
	size_t i;

	json_array_foreach(list, i, row)
		table_row(table, "%s\t%s\t%s\t%s\t%lld\t%lld\t%lld\t%lld\t%s\t%s", text_field(row, "topic"),
			  text_field(row, "role"), text_field(row, "host"), text_field(row, "node"),
			  integer_field(row, "messages_per_s"), integer_field(row, "bytes_per_s"),
			  integer_field(row, "lag"), integer_field(row, "missed"), text_field(row, "route"),
			  text_field(row, "problem"));
	table_print(table, 0);
}

static int list(const struct topics_listing *listing)
{
	json_t *before = json_object(), *after = json_object(), *result = json_object();
	uint64_t start_ns = weft_clock_now(weft_clock_real());
	int rc = sample(listing, before, result);
	double seconds;

	if (rc == 0)
		nanosleep(&(struct timespec){.tv_nsec = SAMPLE_NS}, NULL);
	seconds = (double)(weft_clock_now(weft_clock_real()) - start_ns) / 1e9;
	if (rc == 0)
		rc = sample(listing, after, result);
	if (rc == 0 && json_object_set_new(result, "topics", to_list(before, after, seconds)) < 0)
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the list");
	if (rc == 0 && listing->cluster.json) {
		print_json_line(json_incref(result));
	} else if (rc == 0) {
		stats_warn_of_missing("weft topics ls", result);
		print_table(json_object_get(result, "topics"));
	}
	json_decref(before);
	json_decref(after);
	json_decref(result);
	return rc;
}

static int command_ls(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "[PREFIX]",
		.doc = "Lists the publishers and subscribers whose topic or pattern begins with PREFIX, with their rates and lag.",
	};
	struct topics_listing listing = {0};
	int status;

	parse_arguments(&argp, argc, argv, &listing);
	status = listing.is_local ? 0 : cluster_connect(&listing.cluster);
	status = status ?: cluster_status(list(&listing));
	cluster_disconnect(&listing.cluster);
	return status;
}

int command_topics(int argc, char **argv)
{
	static const struct command commands[] = {
		{"ls", "list publishers and subscribers, with their rates and lag", command_ls},
		{"record", "write topics to a log on disk, for replay", command_topics_record},
		{"recordings", "list, change and end named recordings", command_topics_recordings},
		{"groups", "list, reset and delete consumer groups", command_topics_groups},
	};

	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
