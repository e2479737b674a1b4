/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Queries, and causal chains, which take one query for each generation.
 */
#include "events/client.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#define CHAIN_MAX 10000

/* Each event is one allocation, which begins with its host's name. */
struct event_results {
	struct weft_event_list list;
	struct weft_event *events;
	size_t capacity;
	char **missing;
	bool is_chain;
	int error;
};

void weft_event_list_free(struct weft_event_list **list)
{
	struct event_results *results = (struct event_results *)*list;

	if (!results)
		return;
	for (size_t i = 0; i < results->list.count; i++)
		free((void *)results->events[i].host);
	for (size_t i = 0; i < results->list.missing_count; i++)
		free(results->missing[i]);
	free(results->events);
	free(results->missing);
	free(results);
	*list = NULL;
}

static bool make_room(struct event_results *results)
{
	size_t capacity = MAX(64, 2 * results->capacity);
	struct weft_event *events;

	if (results->list.count < results->capacity)
		return true;
	events = reallocarray(results->events, capacity, sizeof *events);
	if (!events)
		return false;
	results->list.events = results->events = events;
	results->capacity = capacity;
	return true;
}

static void on_event(const struct weft_event *event, void *user)
{
	struct event_results *results = user;
	size_t host_bytes = strlen(event->host) + 1;
	char *copy;

	if (results->is_chain && results->list.count == CHAIN_MAX) {
		results->list.is_incomplete = true;
		return;
	}
	for (size_t i = 0; results->is_chain && i < results->list.count; i++)
		if (results->events[i].id == event->id) /* emitters can choose ids, and so make cycles */
			return;
	copy = make_room(results) ? malloc(host_bytes + weft__event_size(event)) : NULL;
	if (!copy) {
		results->error = weft_set_error(WEFT_ENOMEM, "no memory for the events that were found: set a limit");
		return;
	}
	weft__event_encode(event, results->list.count, copy + host_bytes);
	results->events[results->list.count] = event_record_view((const void *)(copy + host_bytes));
	results->events[results->list.count++].host = memcpy(copy, event->host, host_bytes);
}

static void on_gap(const char *host, uint64_t from_ns, uint64_t to_ns, void *results)
{
	(void)host;
	(void)from_ns;
	(void)to_ns;
	((struct event_results *)results)->list.is_incomplete = true;
}

static int add_missing(struct event_results *results, const char *host)
{
	char **missing = reallocarray(results->missing, results->list.missing_count + 1, sizeof *missing);

	if (missing)
		results->list.missing = (const char *const *)(results->missing = missing);
	if (!missing || !(missing[results->list.missing_count] = strdup(host)))
		return weft_set_error(WEFT_ENOMEM, "no memory for the hosts that are missing");
	results->list.missing_count++;
	return 0;
}

static bool is_finished(const struct weft_event_subscription *query)
{
	for (size_t i = 0; i < query->host_count; i++)
		if (!query->hosts[i]->is_done)
			return false;
	return query->has_hosts;
}

static int wait_for_hosts(struct weft_event_subscription *query, uint64_t deadline_ns, struct event_results *results)
{
	struct weft_worker *worker = query->events->daemon.worker;
	bool has_answer = false;

	while (!is_finished(query) && !results->error && weft_worker_renew_now(worker) < deadline_ns) {
		if (query->status == -WEFT_EACCES || query->status == -WEFT_ECONNREFUSED)
			return weft__events_explain(query->events, query->status);
		weft_worker_turn(worker, deadline_ns);
	}
	for (size_t i = 0; !results->error && i < query->host_count; i++) {
		const struct host_reader *host = query->hosts[i];

		has_answer |= host->end || host->status;
		if (!host->is_done || host->status)
			results->error = add_missing(results, host->name);
	}
	return results->error ?: has_answer ? 0 : weft__events_explain(query->events, -WEFT_ETIMEDOUT);
}

static int compare_ids(const void *a, const void *b)
{
	return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

/* Adds what passes filter, or is a child of one of these events. Hosts that are missing already are not asked. */
static int run_query(struct weft_events *events, const struct weft_event_filter *filter,
		     const struct weft_event *parents, size_t parent_count, uint64_t deadline_ns,
		     struct event_results *results)
{
	const struct weft_event_subscription_opts opts = {.size = sizeof opts,
							  .filter = filter,
							  .cursor = "0",
							  .on_event = on_event,
							  .on_gap = on_gap,
							  .user = results};
	struct weft_event_subscription *query;
	int rc = weft_events_subscribe(events, &opts, &query);

	if (rc < 0)
		return rc;
	query->is_query = true;
	for (size_t i = 0; i < results->list.missing_count; i++) {
		struct host_reader *host = weft__subscription_host(query, results->missing[i]);

		if (host)
			host->is_done = true;
	}
	query->read.filter.parent_count = (uint32_t)parent_count;
	for (size_t i = 0; i < parent_count; i++)
		query->read.filter.parents[i] = parents[i].id;
	qsort(query->read.filter.parents, parent_count, sizeof(uint64_t), compare_ids);
	rc = wait_for_hosts(query, deadline_ns, results);
	weft_event_subscription_close(&query);
	return rc;
}

/* Events with one time keep the order in which their host stored them: a batch has a single time. */
static int compare_times(const void *left, const void *right)
{
	const struct weft_event *a = left, *b = right;
	const struct event_record *record_a = WEFT_CONTAINER_OF(a->type, struct event_record, text);
	const struct event_record *record_b = WEFT_CONTAINER_OF(b->type, struct event_record, text);

	if (a->time_ns != b->time_ns)
		return a->time_ns < b->time_ns ? -1 : 1;
	return strcmp(a->host, b->host) ?: record_a->position < record_b->position ? -1 : 1;
}

static void sort_from(struct event_results *results, size_t first)
{
	if (results->list.count > first)
		qsort(results->events + first, results->list.count - first, sizeof *results->events, compare_times);
}

static int begin(struct weft_events *events, const char *what, struct event_results **out)
{
	int rc = weft__events_check_waiting(events, what);

	*out = rc < 0 ? NULL : calloc(1, sizeof **out);
	if (rc == 0 && !*out)
		return weft_set_error(WEFT_ENOMEM, "no memory for a query");
	return rc;
}

static int end(struct event_results *results, int rc, struct weft_event_list **out)
{
	if (rc < 0)
		weft_event_list_free(&(struct weft_event_list *){(struct weft_event_list *)results});
	else
		*out = &results->list;
	return rc;
}

int weft_events_query(struct weft_events *events, const struct weft_event_filter *filter, uint64_t deadline_ns,
		      struct weft_event_list **out)
{
	struct event_results *results;
	int rc = begin(events, __func__, &results) ?: run_query(events, filter, NULL, 0, deadline_ns, results);

	if (rc < 0)
		return end(results, rc, out);
	sort_from(results, 0);
	if (filter && filter->size > offsetof(struct weft_event_filter, limit) && filter->limit &&
	    results->list.count > filter->limit) {
		size_t extra = results->list.count - filter->limit;

		for (size_t i = 0; i < extra; i++)
			free((void *)results->events[i].host);
		results->list.count = filter->limit;
		memmove(results->events, results->events + extra, filter->limit * sizeof *results->events);
	}
	return end(results, 0, out);
}

/* ---- chains ---- */

/* A silent host may use up half of the time, once. */
static uint64_t halfway(const struct weft_events *events, uint64_t deadline_ns)
{
	uint64_t now_ns = weft_worker_renew_now(events->daemon.worker);

	return deadline_ns > now_ns ? now_ns + (deadline_ns - now_ns) / 2 : now_ns;
}

/* Finds the event and its ancestors, and puts the oldest first. */
static int find_ancestors(struct weft_events *events, uint64_t id, uint64_t deadline_ns, struct event_results *results)
{
	struct weft_event_filter filter = {.size = sizeof filter, .id = id};

	for (size_t found = 0; filter.id; found++) {
		int rc = run_query(events, &filter, NULL, 0, halfway(events, deadline_ns), results);
		struct weft_event parent;

		if (rc < 0)
			return rc;
		if (results->list.count == found)
			break;
		parent = results->events[found];
		memmove(results->events + 1, results->events, found * sizeof parent);
		results->events[0] = parent;
		filter.id = parent.parent;
	}
	if (!results->list.count)
		return weft_set_error(WEFT_ENOENT, "no host has event %016" PRIx64 ": it may have been dropped%s", id,
				      results->list.missing_count ? ", or be on a host that does not answer" : "");
	return 0;
}

/* Moves the children of each event, from the first on, to just behind it: that gives the order of an indented tree. */
static void order_as_tree(struct weft_event *events, size_t count, size_t first)
{
	for (size_t i = first; i < count; i++) {
		for (size_t j = i + 1, to = i + 1; j < count; j++) {
			struct weft_event child = events[j];

			if (child.parent != events[i].id)
				continue;
			memmove(events + to + 1, events + to, (j - to) * sizeof child);
			events[to++] = child;
		}
	}
}

int weft_events_chain(struct weft_events *events, uint64_t id, uint64_t deadline_ns, struct weft_event_list **out)
{
	struct event_results *results;
	int rc = begin(events, __func__, &results);
	size_t self;

	if (rc < 0)
		return rc;
	results->is_chain = true;
	rc = find_ancestors(events, id, deadline_ns, results);
	if (rc < 0)
		return end(results, rc, out);
	self = results->list.count - 1;
	for (size_t at = self, count; rc == 0 && at < results->list.count; at += count) {
		count = MIN(results->list.count - at, EVENT_PARENTS_MAX);
		rc = run_query(events, NULL, results->events + at, count, halfway(events, deadline_ns), results);
	}
	sort_from(results, self + 1);
	order_as_tree(results->events, results->list.count, self);
	return end(results, rc, out);
}
