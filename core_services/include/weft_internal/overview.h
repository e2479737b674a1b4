/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What `weft top` and weftd's page show, as one JSON object; weft-top(1) lists its fields. Each host turns its counters into a
 * summary, a cluster-wide query merges those, and the overview adds the control plane and names the problems.
 */
#ifndef WEFT_INTERNAL_OVERVIEW_H
#define WEFT_INTERNAL_OVERVIEW_H

#include <jansson.h>
#include <weft/events.h>
#include <weft/metrics_reader.h>

#define SUMMARY_QUERY_KIND "summary"

/* Zero it, and set host and scope. */
struct host_summary {
	const char *host;
	enum weft_metrics_scope scope;
	uint64_t sampled_ns;
	json_t *counters, *tables; /* of the last sample */
};

/* Gives the tables hosts, links, channels, topics and problems. Rates are since the previous call. NULL: see the last error. */
json_t *summary_take(struct host_summary *summary);
/* Marks the links to overlay neighbours in a summary of host alone. neighbours has their round trips by name. */
void summary_add_neighbours(json_t *own, const char *host, const json_t *neighbours);
/* Gives one summary for an array of them, with only the most notable rows of each table. */
json_t *summary_merge(const json_t *summaries);
void summary_fini(struct host_summary *summary);

/* Zero it, and set the first fields. */
struct overview {
	struct weft_control *control;
	uint64_t timeout_ns; /* for the members' summaries */
	bool is_restricted;  /* leave out what the access rules govern */
	struct weft_events *events;
	uint64_t events_due_ns;
	json_t *recent; /* events and errors, which are read less often */
};

/* Gives the cluster's overview. What cannot be read is one of its problems. Thread: the connection's owner. */
json_t *overview_of_cluster(struct overview *overview);
/* Gives the overview of one host, from its summary alone. */
json_t *overview_of_host(struct host_summary *summary);
void overview_fini(struct overview *overview);

/* ---- shared by its parts and `weft top` ---- */

/* Adds events, errors, decisions and the roll-out. */
void overview_add_events(struct overview *overview, json_t *view);
/* The registry forgets a service with its last instance. This adds those that died lately to services, which is by name. */
void overview_add_lost_services(const struct overview *overview, const json_t *view, json_t *services);
/* Adds to problems, and gives the rows that have one its level. */
void overview_diagnose(json_t *view);
/* row may be NULL. */
void overview_report(json_t *view, json_t *row, bool is_critical, const char *kind, const char *subject,
		     const char *format, ...) __attribute__((format(printf, 6, 7)));

/* Fields of a row: 0 and "" where one is missing or of another type. */
double row_number(const json_t *row, const char *field);
const char *row_text(const json_t *row, const char *field);
void row_add(json_t *row, const char *field, double amount);
void row_raise(json_t *row, const char *field, double at_least);
/* Borrows the row with that key, which it adds to the object if need be. */
json_t *row_find(json_t *rows, const char *key);
/* Takes an array or object of rows, and gives an array of the first: by descending rank, which may be NULL, then by name. */
json_t *rows_sorted(json_t *rows, double (*rank)(const json_t *row), size_t limit);
/* Gives any bytes as a string; if they are not UTF-8, only ASCII is kept. */
json_t *text_json(const void *bytes, size_t len_bytes);
/* Higher is worse. */
double link_rank(const json_t *link);
/* Of a channel or topic: a sender waits, and nothing is sent. */
bool flow_is_blocked(const json_t *flow);
/* Of a channel or topic: it carries weft's own protocols. */
bool flow_is_internal(const json_t *flow);

#endif
