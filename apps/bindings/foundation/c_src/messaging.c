/* SPDX-License-Identifier: Apache-2.0 */
/* Operations on events, topics and metrics. */
#include "bridge.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/events.h>
#include <weft/metrics.h>
#include <weft/parse.h>
#include <weft/topic.h>
#include <weft/trace_export.h>
#include <weft/value.h>

#define LINGER_NS UINT64_C(5000000000)
#define STALL_NS UINT64_C(30000000000)
#define PROGRESS_CHECK_NS 100000000
#define EVENT_QUERY_LIMIT 1000
#define RECORD_QUERY_LIMIT 100000 /* as in `weft errors` and `weft advise` */

static struct weft_events *events;
static struct weft_topics *topics;
static struct weft_publisher **publishers;
static size_t publisher_count;
static bool is_channel;

static int open_events(void)
{
	return events ? 0 : weft_events_open(bridge_control, &events);
}

/* type, correlation id, data */
static int emit_event(const struct port_request *r)
{
	struct weft_event event = {.type = r->arg[0],
				   .correlation = r->arg[1],
				   .data = r->arg[2],
				   .len_bytes = r->len_bytes[2]};
	int rc = open_events() ?: weft_events_emit(events, &event, 1, r->deadline_ns, NULL);

	return rc ?: weft_events_flush_nosync(events, r->deadline_ns);
}

static void reply_event(void *id, const char *kind, const struct weft_event *event)
{
	reply(id, kind, "ssub", event->type, event->host, event->time_ns, event->data, event->len_bytes);
}

/* As reply_event, with the correlation id too, and the data parsed. It skips data that is no JSON object. */
static void reply_json_row(void *id, const struct weft_event *event)
{
	struct weft_value *value = NULL;

	if (weft_value_from_yaml_notes(event->data, event->len_bytes, NULL, NULL, NULL, NULL, &value) == 0 &&
	    value->type == WEFT_VALUE_MAP)
		reply(id, "row", "ssuvs", event->type, event->host, event->time_ns, value, event->correlation);
	weft_value_free(&value);
}

/* severity; then service, code and message of an error, and of its cause if that service is not "" */
static int report_error(const struct port_request *r)
{
	struct weft_error_info chain[2];
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	for (size_t i = 0; i < 2; i++)
		chain[i] = (struct weft_error_info){.size = sizeof *chain,
						    .severity = (enum weft_severity)strtoul(r->arg[0], NULL, 10),
						    .service = r->arg[1 + 3 * i],
						    .code = (int)strtol(r->arg[2 + 3 * i], NULL, 10),
						    .message = r->arg[3 + 3 * i]};
	chain[0].cause = *chain[1].service ? &chain[1] : NULL;
	return weft_error_report(chain)
		       ?: weft_trace_export_flush(r->deadline_ns > now_ns ? r->deadline_ns - now_ns : 0);
}

/* types, correlation id or "", earliest time. "query_records" adds an empty row if events are left out. */
static int query_events(const struct port_request *r)
{
	bool is_records = strcmp(r->operation, "query_records") == 0;
	struct weft_event_filter filter = {.size = sizeof filter,
					   .types = r->arg[0],
					   .correlation = *r->arg[1] ? r->arg[1] : NULL,
					   .since_ns = strtoull(r->arg[2], NULL, 10),
					   .limit = is_records ? RECORD_QUERY_LIMIT : EVENT_QUERY_LIMIT};
	struct weft_event_list *list;
	int rc = open_events() ?: weft_events_query(events, &filter, r->deadline_ns, &list);

	if (rc < 0)
		return rc;
	for (size_t i = 0; i < list->count; i++) {
		if (is_records || strcmp(r->operation, "query_json") == 0)
			reply_json_row(r->id, &list->events[i]);
		else
			reply_event(r->id, "row", &list->events[i]);
	}
	for (size_t i = 0; i < list->missing_count; i++)
		reply(r->id, "row", "s", list->missing[i]);
	if (is_records && (list->is_incomplete || list->count == filter.limit))
		reply(r->id, "row", "");
	weft_event_list_free(&list);
	return 0;
}

static void on_event(const struct weft_event *event, void *id)
{
	reply_event(id, "event", event);
}

static void on_json_event(const struct weft_event *event, void *id)
{
	struct weft_value *value = NULL;

	if (weft_value_from_yaml_notes(event->data, event->len_bytes, NULL, NULL, NULL, NULL, &value) == 0 &&
	    value->type == WEFT_VALUE_MAP)
		reply(id, "event", "ssuv", event->type, event->host, event->time_ns, value);
	weft_value_free(&value);
}

static void on_gap(const char *host, uint64_t from_ns, uint64_t to_ns, void *id)
{
	reply(id, "event", "suu", host, from_ns, to_ns);
}

static int close_subscription(void *object, const struct port_request *r)
{
	struct weft_event_subscription *subscription = object;

	(void)r;
	weft_event_subscription_close(&subscription);
	return 0;
}

/* types, and a time that only older port programs use: a filter by time would hide the events of a host whose clock is slow. */
static int subscribe_to_events(const struct port_request *r)
{
	bool is_json = strcmp(r->operation, "watch_json") == 0;
	struct weft_event_filter filter = {.size = sizeof filter, .types = r->arg[0]};
	struct weft_event_subscription_opts opts = {.size = sizeof opts,
						    .filter = &filter,
						    .on_event = is_json ? on_json_event : on_event,
						    .on_gap = on_gap,
						    .user = r->id};
	struct weft_event_subscription *subscription;
	int rc = open_events() ?: weft_events_subscribe(events, &opts, &subscription);

	if (rc == 0)
		handle_add(r, subscription, close_subscription);
	return rc;
}

static bool starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

static int open_topics(const char *topic)
{
	struct weft_topics_opts opts;

	if (topics)
		return 0;
	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = bridge_opts.cluster;
	opts.member = bridge_opts.member;
	/* Each channel has a port program of its own. The one for metrics also holds locks, and so must not stay. */
	is_channel = !starts_with(topic, "foundation.metrics.");
	opts.linger_ns = is_channel ? PROGRESS_CHECK_NS : LINGER_NS;
	return weft_topics_open(weft_control_node(bridge_control), weft_control_worker(bridge_control), &opts, &topics);
}

int topic_session(const char *topic, struct weft_topics **out)
{
	int rc = open_topics(topic);

	if (rc == 0)
		*out = topics;
	return rc;
}

/* The BEAM's standard error may be a pipe, whose reader would wait for as long as this program does. */
static void release_stderr(uint64_t stall_ns)
{
	fprintf(stderr,
		"weft-foundation-port: a channel's subscriber is behind; delivery continues in the background, "
		"and is given up after %g s without progress (WEFT_LINGER)\n",
		(double)stall_ns / 1e9);
	(void)!freopen("/dev/null", "w", stderr);
}

/* Waits for as long as the subscribers make progress. */
static int drain_channel(void)
{
	uint64_t start_ns = weft_clock_now(weft_clock_real()), now_ns = start_ns, progress_ns = start_ns;
	uint64_t stall_ns = STALL_NS, previous = weft_topics_pending(topics);
	const char *linger = getenv("WEFT_LINGER");
	bool has_stderr = true;
	int rc = 0;

	if (linger && *linger) /* the node has checked it */
		(void)weft_parse_duration(linger, 1000000000, 0, WEFT_NEVER, &stall_ns);
	for (size_t i = 0; i < publisher_count; i++)
		rc = weft_publisher_close(&publishers[i]) ?: rc;
	while (now_ns - progress_ns < stall_ns &&
	       weft_topics_drain(topics, now_ns + PROGRESS_CHECK_NS) == -WEFT_ETIMEDOUT) {
		uint64_t pending = weft_topics_pending(topics);

		now_ns = weft_clock_now(weft_clock_real());
		if (pending < previous)
			progress_ns = now_ns;
		previous = pending;
		if (has_stderr && now_ns - start_ns >= LINGER_NS) {
			release_stderr(stall_ns);
			has_stderr = false;
		}
	}
	return rc;
}

int close_topics(void)
{
	int rc = topics && is_channel ? drain_channel() : 0;

	return weft_topics_close(&topics) ?: rc;
}

static int open_publisher(const struct port_request *r, struct weft_publisher **out)
{
	const char *topic = r->arg[0];
	struct weft_publisher_opts opts;
	int rc;

	weft_publisher_opts_init(&opts, sizeof opts);
	opts.high_priority = starts_with(topic, "foundation.coordination.");
	if (r->arg_count > 2) {
		opts.block_limit_ns = strtoull(r->arg[2], NULL, 10) * 1000000;
		opts.history = (uint32_t)strtoul(r->arg[3], NULL, 10) ?: WEFT_TOPIC_HISTORY_NONE;
	}
	rc = open_topics(topic) ?: weft_publisher_open(topics, topic, &opts, out);
	if (rc)
		return rc;
	publishers = allocated(reallocarray(publishers, publisher_count + 1, sizeof(struct weft_publisher *)));
	publishers[publisher_count++] = *out;
	return 0;
}

static int flush(const struct port_request *r)
{
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < publisher_count; i++) {
		while ((rc = weft_publisher_flush(publishers[i], 0)) == -WEFT_ETIMEDOUT &&
		       wait_to_retry(r->deadline_ns))
			continue;
	}
	return rc;
}

/* topic, data, and optionally the limits of a new publisher: block limit in milliseconds or 0, and history */
static int publish(const struct port_request *r)
{
	void **slot = cached("publisher", r->arg[0]);
	struct weft_publisher *publisher = *slot;
	int rc = publisher ? 0 : open_publisher(r, &publisher);

	if (rc < 0)
		return rc;
	*slot = publisher;
	while ((rc = weft_publish(publisher, r->arg[1], r->len_bytes[1])) == -WEFT_EAGAIN)
		if (!wait_to_retry(r->deadline_ns))
			return weft_set_error(WEFT_EAGAIN, "a subscriber of %s is behind: try again later", r->arg[0]);
	return rc;
}

static void on_message(const struct weft_topic_message *message, void *id)
{
	if (message->missed)
		reply(id, "event", "u", message->missed);
	else
		reply(id, "event", "b", message->data, message->len_bytes);
}

static int close_subscriber(void *object, const struct port_request *r)
{
	struct weft_subscriber *subscriber = object;

	(void)r;
	weft_subscriber_close(&subscriber);
	return 0;
}

/* pattern, "block" | "drop" | "drop_oldest" | "latest", and optionally depth and history */
static int subscribe_to_topic(const struct port_request *r)
{
	struct weft_subscriber_opts opts;
	struct weft_subscriber *subscriber;
	int rc;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.policy = starts_with(r->arg[1], "drop")     ? WEFT_TOPIC_DROP_OLDEST
		      : strcmp(r->arg[1], "latest") == 0 ? WEFT_TOPIC_LATEST
							 : WEFT_TOPIC_BLOCK;
	if (r->arg_count > 2) {
		opts.depth = (unsigned int)strtoul(r->arg[2], NULL, 10);
		opts.history = (unsigned int)strtoul(r->arg[3], NULL, 10);
	}
	opts.on_message = on_message;
	opts.user = r->id;
	rc = open_topics(r->arg[0]) ?: weft_subscriber_open(topics, r->arg[0], &opts, &subscriber);
	if (rc == 0)
		handle_add(r, subscriber, close_subscriber);
	return rc;
}

/* name, value. A name that ends in "_total" is a counter. */
static int set_metric(const struct port_request *r)
{
	void **slot = cached("metric", r->arg[0]);
	struct weft_metric *metric = *slot;
	const char *suffix = strrchr(r->arg[0], '_');
	struct weft_metric_opts opts;
	int rc;

	weft_metric_opts_init(&opts, sizeof opts);
	opts.name = r->arg[0];
	opts.help = "A metric of Foundation.Telemetry.";
	opts.type = suffix && strcmp(suffix, "_total") == 0 ? WEFT_METRIC_COUNTER : WEFT_METRIC_GAUGE;
	rc = metric ? 0 : weft_metric_open(&opts, &metric);
	if (rc < 0)
		return rc;
	*slot = metric;
	weft_metric_set(metric, strtoll(r->arg[1], NULL, 10));
	return 0;
}

const struct port_operation messaging_operations[] = {
	{"emit", "ssb", emit_event},
	{"query_events", "sss", query_events},
	{"query_records", "sss", query_events},
	{"query_json", "sss", query_events},
	{"report_error", "sssssss", report_error},
	{"watch_events", "ss", subscribe_to_events},
	{"watch_json", "ss", subscribe_to_events},
	{"flush", "", flush},
	{"publish", "sb", publish},
	{"publish_with", "sbss", publish},
	{"subscribe", "ss", subscribe_to_topic},
	{"subscribe_with", "ssss", subscribe_to_topic},
	{"set_metric", "ss", set_metric},
	{0},
};
