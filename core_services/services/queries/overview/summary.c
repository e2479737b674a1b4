/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A host's summary. Each host works out its own rates, so that no viewer needs its raw counters or a common clock.
 */
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <weft_internal/ciphers.h>
#include <weft_internal/overview.h>

#define INTERVAL_MIN_SECONDS 0.5 /* a second viewer gets the same sample */
#define INTERVAL_MAX_SECONDS 60  /* an older sample says nothing about now */
#define DECAY_SECONDS 10.0
#define KEY_BYTES ((WEFT_METRIC_LABELS_MAX + 4) * (WEFT_METRIC_TEXT_MAX + 1))

enum summary_table { HOSTS, LINKS, CHANNELS, TOPICS, PROBLEMS, TABLE_COUNT };

enum summary_method {
	SUM,
	MAX_NS, /* of seconds */
	RATE,
	MAX_SHARE,   /* the highest rate of a counter of seconds */
	RECENT,      /* the increase, fading in DECAY_SECONDS: rare events stay visible for a while */
	UNDO_RECENT, /* the same, subtracted */
	STAYS_ZERO,
};

/* clang-format off */
static const struct summary_column {
	const char *metric;
	enum summary_table table;
	enum summary_method method;
	const char *field;
} columns[] = {
	{"weft_channel_sent_messages_total",     HOSTS,    RATE,       "sent_per_s"},
	{"weft_channel_received_messages_total", HOSTS,    RATE,       "received_per_s"},
	{"weft_channel_sent_bytes_total",        HOSTS,    RATE,       "sent_bytes_per_s"},
	{"weft_path_lost_packets_total",         HOSTS,    RATE,       "lost_per_s"},
	{"weft_channel_dropped_messages_total",  HOSTS,    RATE,       "drops_per_s"},
	{"weft_topic_missed_messages_total",     HOSTS,    RATE,       "drops_per_s"},
	{"weft_worker_busy_seconds_total",       HOSTS,    MAX_SHARE,  "busy"},
	{"weft_cache_blobs",                     HOSTS,    SUM,        "cache_blobs"},
	{"weft_cache_used_bytes",                HOSTS,    SUM,        "cache_bytes"},
	{"weft_cache_budget_bytes",              HOSTS,    SUM,        "cache_budget_bytes"},
	{"weft_cache_hits_total",                HOSTS,    RATE,       "cache_hits_per_s"},
	{"weft_cache_misses_total",              HOSTS,    RATE,       "cache_misses_per_s"},
	{"weft_link_sent_bytes_total",           LINKS,    RATE,       "bytes_per_s"},
	{"weft_link_up",                         LINKS,    STAYS_ZERO, "down"},
	{"weft_path_sent_packets_total",         LINKS,    RECENT,     "recent_packets"},
	{"weft_path_lost_packets_total",         LINKS,    RECENT,     "recent_lost"},
	{"weft_path_spurious_losses_total",      LINKS,    UNDO_RECENT, "recent_lost"},
	{"weft_path_rtt_seconds",                LINKS,    MAX_NS,     "rtt_ns"},
	{"weft_channel_sent_messages_total",     CHANNELS, RATE,       "sent_per_s"},
	{"weft_channel_received_messages_total", CHANNELS, RATE,       "received_per_s"},
	{"weft_channel_backpressure_total",      CHANNELS, RATE,       "backpressure_per_s"},
	{"weft_channel_blocked_senders",         CHANNELS, SUM,        "blocked_senders"},
	{"weft_channel_dropped_messages_total",  CHANNELS, RECENT,     "recent_drops"},
	{"weft_channel_send_queue_messages",     CHANNELS, SUM,        "queued"},
	{"weft_channel_receive_queue_messages",  CHANNELS, SUM,        "queued"},
	{"weft_topic_published_messages_total",  TOPICS,   RATE,       "sent_per_s"},
	{"weft_topic_received_messages_total",   TOPICS,   RATE,       "received_per_s"},
	{"weft_topic_backpressure_total",        TOPICS,   RATE,       "backpressure_per_s"},
	{"weft_topic_missed_messages_total",     TOPICS,   RECENT,     "recent_drops"},
};
/* clang-format on */

/* The 20 packets keep one loss on a quiet link from outranking steady loss on a busy one. */
double link_rank(const json_t *link)
{
	return row_number(link, "down") + row_number(link, "recent_lost") / (row_number(link, "recent_packets") + 20) +
	       row_number(link, "rtt_ns") * 1e-12 + row_number(link, "bytes_per_s") * 1e-18;
}

bool flow_is_blocked(const json_t *flow)
{
	const char *waiting = json_object_get(flow, "blocked_senders") ? "blocked_senders" : "backpressure_per_s";

	return row_number(flow, waiting) > 0 && json_object_get(flow, "sent_per_s") &&
	       row_number(flow, "sent_per_s") == 0;
}

bool flow_is_internal(const json_t *flow)
{
	const char *name = row_text(flow, "name");

	/* `weft send` and jobs carry the user's data. */
	return strncmp(name, "weft.", 5) == 0 && strcmp(name, "weft.stream") != 0 && strncmp(name, "weft.job.", 9) != 0;
}

/* weft's own heartbeats would otherwise push a quiet application off the screen. */
static double flow_rank(const json_t *flow)
{
	return 1e12 * (flow_is_blocked(flow) + (row_number(flow, "recent_drops") > 0)) +
	       1e10 * !flow_is_internal(flow) + row_number(flow, "sent_per_s") + row_number(flow, "received_per_s");
}

static double problem_rank(const json_t *problem)
{
	return json_is_true(json_object_get(problem, "critical"));
}

static const struct {
	const char *name, *label; /* the label that names a row */
	double (*rank)(const json_t *row);
	size_t limit;
} tables[TABLE_COUNT] = {
	[HOSTS] = {"hosts", NULL, NULL, SIZE_MAX},
	[LINKS] = {"links", "peer", link_rank, 4096},
	[CHANNELS] = {"channels", "channel", flow_rank, 200},
	[TOPICS] = {"topics", "topic", flow_rank, 200},
	[PROBLEMS] = {"problems", "subject", problem_rank, 200},
};

struct summary_sample {
	const struct host_summary *summary;
	double seconds; /* since the last; 0: there is none */
	json_t *counters, *rows[TABLE_COUNT];
};

static json_t *find_row(const struct summary_sample *sample, enum summary_table table, const struct weft_series *series)
{
	const char *host = sample->summary->host, *address = weft_series_label(series, "address");
	const char *name = table == HOSTS ? host : weft_series_label(series, tables[table].label);
	const char *node = table == CHANNELS || table == TOPICS ? weft_series_label(series, "node") : "";
	char key[KEY_BYTES];
	json_t *row;
	int name_len = (int)strcspn(name, table == LINKS ? "/" : ""); /* without the peer's worker */

	snprintf(key, sizeof key, "%s %.*s", node, name_len, name);
	row = row_find(sample->rows[table], key);
	if (!json_object_size(row))
		json_object_update_new(row, json_pack("{ss# ss* ss*}", "name", name, name_len, "host",
						      table == HOSTS ? NULL : host, "node", *node ? node : NULL));
	if (table == LINKS && *address)
		json_object_set_new(row, "address", json_string(address));
	return row;
}

static void note_busiest(json_t *host, const struct weft_series *series, double share)
{
	if (share >= row_number(host, "busy"))
		json_object_update_new(host, json_pack("{sf ss}", "busy", round(1000 * share) / 1000, "busiest_node",
						       weft_series_label(series, "node")));
}

/* Each series is followed on its own, because a sum goes down when a process exits. */
static void add_to_row(struct summary_sample *sample, const struct summary_column *column,
		       const struct weft_series *series, const char *key)
{
	const json_t *last = sample->seconds > 0 ? json_object_get(sample->summary->counters, key) : NULL;
	double before = json_number_value(json_array_get(last, 0));
	double increase = series->value >= before ? series->value - before : series->value, recent = 0;
	json_t *row = find_row(sample, column->table, series);

	/* Of a long interval only a part is recent. The rest would dilute the loss that follows. */
	if (sample->seconds > 0)
		recent = json_number_value(json_array_get(last, 1)) * exp(-sample->seconds / DECAY_SECONDS) +
			 increase * fmin(1, DECAY_SECONDS / sample->seconds);
	json_object_set_new(sample->counters, key, json_pack("[ff]", series->value, recent));
	if (column->method == SUM)
		row_add(row, column->field, series->value);
	else if (column->method == MAX_NS)
		row_raise(row, column->field, round(series->value * 1e9));
	else if (column->method == STAYS_ZERO && last && before == 0 && series->value == 0)
		row_raise(row, column->field, 1);
	else if (column->method == RATE && sample->seconds > 0)
		row_add(row, column->field, increase > 0 ? fmax(1, round(increase / sample->seconds)) : 0);
	else if (column->method == MAX_SHARE && sample->seconds > 0)
		note_busiest(row, series, fmin(1, increase / sample->seconds));
	else if ((column->method == RECENT || column->method == UNDO_RECENT) && sample->seconds > 0)
		row_add(row, column->field, round(column->method == RECENT ? recent : -recent));
}

/* Processes that have the same problem share a row. */
static void add_problem(struct summary_sample *sample, const struct weft_series *series)
{
	const char *kind = weft_series_label(series, "kind"), *subject = weft_series_label(series, "subject");
	const char *text = weft_series_label(series, "text");
	char key[KEY_BYTES];

	snprintf(key, sizeof key, "%s %s", kind, subject);
	json_object_set_new_nocheck(sample->rows[PROBLEMS], key,
				    json_pack("{ss so so so sb}", "host", sample->summary->host, "kind",
					      text_json(kind, strlen(kind)), "name",
					      text_json(subject, strlen(subject)), "text",
					      text_json(text, strlen(text)), "critical",
					      strcmp(weft_series_label(series, "level"), "critical") == 0));
}

static void add_blocker(const struct summary_sample *sample, const struct weft_series *series)
{
	const char *peer = weft_series_label(series, "peer"), *pid = weft_series_label(series, "peer_pid");

	json_object_set_new(find_row(sample, CHANNELS, series), "blocked_by",
			    *pid ? json_sprintf("process %s (node %s)", pid, peer) : json_sprintf("node %s", peer));
}

static void add_cipher(const struct summary_sample *sample, const struct weft_series *series)
{
	if (series->value >= WEFT__AES_256_GCM && series->value < WEFT__AEAD_END)
		json_object_set_new(find_row(sample, LINKS, series), "cipher",
				    json_string(weft__aead_name((unsigned int)series->value)));
}

static void add_series(struct summary_sample *sample, const struct weft_series *series)
{
	char key[KEY_BYTES];
	size_t len = 0;

	if (strcmp(series->name, "weft_problem") == 0)
		add_problem(sample, series);
	if (strcmp(series->name, "weft_channel_blocked_by") == 0)
		add_blocker(sample, series);
	if (strcmp(series->name, "weft_path_cipher") == 0)
		add_cipher(sample, series);
	if (strcmp(weft_series_label(series, "reason"), "superseded") == 0)
		return; /* that is what a latest-value channel is for */
	for (const struct summary_column *column = columns; column < columns + sizeof columns / sizeof *columns;
	     column++) {
		if (strcmp(column->metric, series->name) != 0)
			continue;
		if (!len) {
			len = (size_t)snprintf(key, sizeof key, "%s", series->name);
			for (unsigned int i = 0; i < series->label_count && len < sizeof key; i++)
				len += (size_t)snprintf(key + len, sizeof key - len, " %s", series->labels[i].value);
		}
		add_to_row(sample, column, series, key);
	}
}

/* Most channels and links are idle, and would bury the rest. */
static void remove_idle(json_t *rows)
{
	const char *key, *field;
	json_t *row, *value;
	void *next;

	json_object_foreach_safe(rows, next, key, row)
	{
		bool is_idle = true;

		json_object_foreach(row, field, value)
			is_idle &= json_number_value(value) == 0;
		if (is_idle)
			json_object_del(rows, key);
	}
}

static int take_sample(struct host_summary *summary, double seconds)
{
	const struct weft_metrics_query query = {
		.size = sizeof query,
		.match =
			"weft_channel_*,weft_link_*,weft_path_*,weft_topic_*,weft_cache_*,weft_worker_busy_*,weft_problem"};
	struct summary_sample sample = {.summary = summary, .seconds = seconds};
	struct weft_metrics *metrics = NULL;
	int rc = weft_metrics_open(&metrics);

	if (rc == 0)
		rc = weft_metrics_collect(metrics, summary->scope, &query);
	if (rc < 0) {
		weft_metrics_close(&metrics);
		return rc;
	}
	sample.counters = json_object();
	for (enum summary_table table = 0; table < TABLE_COUNT; table++)
		sample.rows[table] = json_object();
	for (size_t i = 0; i < weft_metrics_count(metrics); i++)
		add_series(&sample, weft_metrics_at(metrics, i));
	weft_metrics_close(&metrics);
	for (enum summary_table table = LINKS; table <= TOPICS; table++)
		remove_idle(sample.rows[table]);
	if (!json_object_size(sample.rows[HOSTS]))
		json_object_set_new(sample.rows[HOSTS], "", json_pack("{ss}", "name", summary->host));
	summary_fini(summary);
	summary->counters = sample.counters;
	summary->tables = json_object();
	for (enum summary_table table = 0; table < TABLE_COUNT; table++)
		json_object_set_new(summary->tables, tables[table].name,
				    rows_sorted(sample.rows[table], tables[table].rank, tables[table].limit));
	return 0;
}

json_t *summary_take(struct host_summary *summary)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());
	double seconds = summary->tables ? (double)(now_ns - summary->sampled_ns) / 1e9 : INFINITY;

	if (seconds >= INTERVAL_MIN_SECONDS) {
		if (take_sample(summary, seconds <= INTERVAL_MAX_SECONDS ? seconds : 0) < 0)
			return NULL;
		summary->sampled_ns = now_ns;
	}
	return json_deep_copy(summary->tables);
}

void summary_add_neighbours(json_t *own, const char *host, const json_t *neighbours)
{
	json_t *links = json_object_get(own, "links"), *rest = json_copy((json_t *)neighbours), *link, *rtt;
	const char *name;
	size_t i;

	json_array_foreach(links, i, link) {
		rtt = json_object_get(neighbours, row_text(link, "name"));
		if (rtt)
			json_object_update_missing_new(link, json_pack("{sb sO}", "neighbour", 1, "rtt_ns", rtt));
		json_object_del(rest, row_text(link, "name"));
	}
	json_object_foreach(rest, name, rtt)
		json_array_append_new(links, json_pack("{ss ss sb sO}", "host", host, "name", name, "neighbour", 1,
						       "rtt_ns", rtt));
	json_decref(rest);
}

json_t *summary_merge(const json_t *summaries)
{
	json_t *merged = json_object();

	for (enum summary_table table = 0; table < TABLE_COUNT; table++) {
		json_t *rows = json_array();

		for (size_t i = 0; i < json_array_size(summaries); i++)
			json_array_extend(rows, json_object_get(json_array_get(summaries, i), tables[table].name));
		json_object_set_new(merged, tables[table].name,
				    rows_sorted(rows, tables[table].rank, tables[table].limit));
	}
	return merged;
}

void summary_fini(struct host_summary *summary)
{
	json_decref(summary->counters);
	json_decref(summary->tables);
	summary->counters = summary->tables = NULL;
}
