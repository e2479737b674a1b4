/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subscription keeps one READ in flight for each host. Since it pulls, a slow subscriber needs no queue: it falls behind in the
 * stores, and learns of what they drop.
 */
#include "events/client.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/opts.h>
#include <weft_internal/backoff.h>

#define LIST_INTERVAL_NS (1000 * EVENTS_MS)
#define HOSTS_PER_WAIT 16u /* so that a background subscription polls 8 quiet hosts a second */
#define BUSY_RETRY_NS (2 * EVENTS_MS)
#define DENIED_RETRY_NS (10000 * EVENTS_MS) /* weftd logs each denial */
#define ERROR_RETRY_NS (250 * EVENTS_MS)
#define PROBE_RTT_MAX_NS (20 * EVENTS_MS) /* a slower probe gives wide bounds, and is repeated */
#define PROBES_MAX 3u
#define JOIN_NS (30000 * EVENTS_MS) /* within which a new host is listed after its start */

static void free_subscription(struct weft_event_subscription *subscription)
{
	for (size_t i = 0; i < subscription->host_count; i++) {
		weft__daemon_cancel(&subscription->hosts[i]->call);
		free(subscription->hosts[i]);
	}
	weft__daemon_cancel(&subscription->list_call);
	weft_timer_cancel(subscription->events->daemon.worker, &subscription->timer);
	weft_list_remove(&subscription->link);
	free(subscription->hosts);
	free(subscription);
}

void weft_event_subscription_close(struct weft_event_subscription **subscription)
{
	if (*subscription && (*subscription)->is_in_callback)
		(*subscription)->is_closed = true;
	else if (*subscription && !weft_worker_forked((*subscription)->events->daemon.worker))
		free_subscription(*subscription);
	*subscription = NULL;
}

static void end_callback(struct weft_event_subscription *subscription)
{
	subscription->is_in_callback = false;
	if (subscription->is_closed)
		free_subscription(subscription);
}

static void wake_by(struct weft_event_subscription *subscription, uint64_t deadline_ns)
{
	if (!weft_timer_is_set(&subscription->timer) || deadline_ns < subscription->timer.deadline_ns)
		weft_timer_set(subscription->events->daemon.worker, &subscription->timer, deadline_ns);
}

/* host NULL: the local weftd. */
static void set_status(struct weft_event_subscription *subscription, struct host_reader *host, int status)
{
	int *current = host ? &host->status : &subscription->status;
	bool is_news = !*current != !status || (status == -WEFT_EACCES && *current != status);

	if (status == -WEFT_EAGAIN)
		return;
	*current = status;
	if (!is_news || !subscription->opts.on_status || subscription->is_closed)
		return;
	if (status && host)
		weft_set_error(status, "cannot read the events of %s: %s", host->name, weft_error_text(status));
	else if (status)
		status = weft__events_explain(subscription->events, status);
	subscription->opts.on_status(host ? host->name : NULL, status, subscription->opts.user);
}

/* It backs off, or the retries for hundreds of hosts would keep a busy weftd busy. */
static uint64_t retry_time(struct weft_event_subscription *subscription, int status, uint64_t *backoff_ns)
{
	uint64_t max_ns = status == -WEFT_EACCES && subscription->opts.is_background ? DENIED_RETRY_NS : ERROR_RETRY_NS;
	uint64_t retry_ns = weft_worker_now(subscription->events->daemon.worker);

	if (status != -WEFT_EAGAIN)
		*backoff_ns = max_ns;
	retry_ns += weft__backoff_next(backoff_ns, BUSY_RETRY_NS, max_ns, retry_ns);
	wake_by(subscription, retry_ns);
	return retry_ns;
}

/* ---- the start ---- */

static uint64_t age_ns(const struct weft_event_subscription *subscription)
{
	uint64_t wall_ns = weft__event_wall_ns();

	return wall_ns - MIN(subscription->start, wall_ns);
}

static bool seeks_start(const struct host_reader *host)
{
	return host->position && !host->is_exact && host->start.step != START_BY_AGE;
}

/* Positions count nanoseconds, so the bounds are those of Cristian's algorithm. True: the page begins at the start. */
static bool find_start(struct host_reader *host, const struct events_page *page)
{
	uint64_t now_age_ns = age_ns(host->subscription), present = MAX(page->after, 1);

	if (host->start.step == START_PROBING) {
		host->start.earliest = present - MIN(now_age_ns, present - 1);
		host->start.latest = present - MIN(host->start.sent_age_ns, present - 1);
		if (++host->start.probes == PROBES_MAX || now_age_ns <= host->start.sent_age_ns + PROBE_RTT_MAX_NS)
			host->start.step = START_BY_TIME;
		return false;
	}
	if (page->after <= host->start.latest)
		return true;
	host->start.step = START_BY_AGE;
	host->position = host->start.earliest;
	return false;
}

/* ---- pages ---- */

/* Before the first page. A store that has begun since the subscription did replaces another, unless its host has just joined. */
static bool has_restarted_unseen(const struct host_reader *host, const struct events_page *page)
{
	uint64_t listed = host->start.latest + host->listed_age_ns;

	return page->restarted > host->start.latest && (page->restarted > listed || page->restarted + JOIN_NS < listed);
}

static void report_gap(const struct host_reader *host, const struct events_page *page)
{
	const struct weft_event_subscription *subscription = host->subscription;
	uint64_t from = page->after, to = 0;

	if (!host->position)
		return;
	for (int i = 0; i < EVENT_CLASSES; i++)
		if (page->dropped[i] > MAX(from, host->dropped[i]))
			to = MAX(to, MIN(page->dropped[i], page->next));
	if (!subscription->is_query &&
	    (host->is_exact || subscription->is_resumed || has_restarted_unseen(host, page)) &&
	    from < page->restarted && page->restarted <= page->next)
		to = MAX(to, page->restarted);
	if (host->is_exact && from < host->position) /* it has restarted with its clock set back */
		to = host->position;
	if (to && subscription->opts.on_gap && !subscription->is_closed)
		subscription->opts.on_gap(host->name, from, to, subscription->opts.user);
}

static void deliver(struct host_reader *host, const struct events_page *page, size_t len_bytes)
{
	const struct weft_event_subscription *subscription = host->subscription;

	if (seeks_start(host) && !find_start(host, page))
		return;
	report_gap(host, page);
	if (!host->position)
		memcpy(host->dropped, page->dropped, sizeof host->dropped);
	host->backoff_ns = 0;
	host->end = host->end ?: page->end;
	for (size_t at = sizeof *page; at < len_bytes && !subscription->is_closed;) {
		const struct event_record *record = (const void *)((const char *)page + at);
		struct weft_event event = event_record_view(record);

		at += event_record_size(record);
		event.host = host->name;
		host->position = record->position;
		host->is_exact = true;
		subscription->opts.on_event(&event, subscription->opts.user);
	}
	host->position = page->next;
	host->is_exact = true;
	host->is_done = subscription->is_query && page->next >= host->end;
}

static weft_reply_fn on_page;

static void read_host(struct host_reader *host)
{
	struct weft_event_subscription *subscription = host->subscription;
	struct events_read *read = &subscription->read;
	uint64_t now_ns = weft_worker_now(subscription->events->daemon.worker);
	int rc;

	if (host->call || host->is_done || !host->is_listed || subscription->is_closed)
		return;
	if (host->is_absent && host->status) /* the list of hosts shows its return, so it needs no retries */
		return;
	if (now_ns < host->retry_ns) {
		wake_by(subscription, host->retry_ns);
		return;
	}
	read->host = weft_overlay_id(host->name);
	read->after = host->position;
	read->header.status = seeks_start(host) ? EVENTS_AFTER_IS_TIME : 0;
	if (seeks_start(host) && host->start.step == START_PROBING) {
		read->after = INT64_MAX; /* a host takes a future time for its present */
		host->start.sent_age_ns = age_ns(subscription);
	}
	read->last = subscription->is_query && !host->position ? subscription->last : 0;
	/* The first answer says soon that the host is there, and fixes the position in it. */
	read->may_wait = !subscription->is_query && host->end && !host->status && !subscription->status;
	if (subscription->opts.is_background)
		read->may_wait *= (uint32_t)MIN(howmany(subscription->host_count, HOSTS_PER_WAIT), EVENTS_WAITS_MAX);
	rc = weft__events_call(subscription->events, read, events_read_size(read),
			       now_ns + EVENTS_READ_TIMEOUT_NS + events_extra_wait_ns(read), on_page, host,
			       &host->call);
	if (rc < 0) {
		host->retry_ns = retry_time(subscription, rc, &host->backoff_ns);
		set_status(subscription, NULL, rc);
	}
}

static void on_page(struct weft_rx *reply, int status, void *user)
{
	struct host_reader *host = user;
	struct weft_event_subscription *subscription = host->subscription;
	const struct events_page *page = (const void *)subscription->page;

	subscription->is_in_callback = true;
	if (status == 0 &&
	    (reply->len_bytes < sizeof *page || reply->len_bytes > EVENTS_PAGE_MAX ||
	     !weft__events_page_is_valid(memcpy(subscription->page, reply->data, reply->len_bytes), reply->len_bytes)))
		status = -WEFT_EPROTO;
	set_status(subscription, NULL, status);
	if (status == 0) {
		status = page->header.status;
		set_status(subscription, host, status);
		host->is_done = subscription->is_query && status < 0 && status != -WEFT_EAGAIN;
	}
	if (status == 0)
		deliver(host, page, reply->len_bytes);
	else
		host->retry_ns = retry_time(subscription, status, &host->backoff_ns);
	read_host(host);
	end_callback(subscription);
}

/* ---- hosts ---- */

static int take_hosts(struct weft_event_subscription *subscription, const char *names, size_t len_bytes)
{
	bool follows_mark = false;

	for (size_t i = 0; i < subscription->host_count; i++)
		subscription->hosts[i]->is_listed = false;
	for (size_t at = 0, len; at < len_bytes; at += len + 1) {
		char name[WEFT_NAME_MAX + 1] = "";
		size_t known_count = subscription->host_count;
		bool is_absent = follows_mark;
		struct host_reader *host;

		len = strnlen(names + at, MIN(len_bytes - at, WEFT_NAME_MAX));
		memcpy(name, names + at, len);
		follows_mark = strcmp(name, EVENTS_HOST_ABSENT) == 0;
		if (!weft__event_type_is_valid(name)) /* the same characters */
			continue;
		host = weft__subscription_host(subscription, name);
		if (!host)
			return -WEFT_ENOMEM;
		if (subscription->has_hosts && subscription->host_count > known_count)
			host->listed_age_ns = age_ns(subscription);
		host->is_listed = true;
		host->is_absent = is_absent;
	}
	subscription->has_hosts = true;
	return 0;
}

static void on_hosts(struct weft_rx *reply, int status, void *user)
{
	struct weft_event_subscription *subscription = user;

	subscription->is_in_callback = true;
	status = status ?: take_hosts(subscription, reply->data, reply->len_bytes);
	if (status < 0) {
		subscription->list_ns = retry_time(subscription, status, &subscription->list_backoff_ns);
		set_status(subscription, NULL, status);
	} else {
		subscription->list_ns = subscription->is_query ? WEFT_NEVER
							       : weft_worker_now(subscription->events->daemon.worker) +
									 LIST_INTERVAL_NS;
		subscription->list_backoff_ns = 0;
		wake_by(subscription, 0);
	}
	end_callback(subscription);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	static const struct events_header request = {EVENTS_VERSION, EVENTS_HOSTS, 0, 0};
	struct weft_event_subscription *subscription = user;
	uint64_t now_ns = weft_worker_now(subscription->events->daemon.worker);

	(void)timer;
	subscription->is_in_callback = true;
	if (!subscription->list_call && now_ns >= subscription->list_ns) {
		int rc = weft__events_call(subscription->events, &request, sizeof request,
					   now_ns + EVENTS_READ_TIMEOUT_NS, on_hosts, subscription,
					   &subscription->list_call);

		if (rc < 0) {
			subscription->list_ns = retry_time(subscription, rc, &subscription->list_backoff_ns);
			set_status(subscription, NULL, rc);
		}
	} else if (!subscription->list_call && subscription->list_ns != WEFT_NEVER) {
		wake_by(subscription, subscription->list_ns);
	}
	for (size_t i = 0; i < subscription->host_count; i++)
		read_host(subscription->hosts[i]);
	end_callback(subscription);
}

/* ---- opening ---- */

static int take_filter(struct weft_event_subscription *subscription, const struct weft_event_filter *given)
{
	struct weft_event_filter filter = {.size = sizeof filter};
	struct event_filter *out = &subscription->read.filter;
	struct host_reader *host;
	int rc = weft_opts_take(&filter, sizeof filter, given, "weft_event_filter");

	if (rc < 0 || (filter.types && (rc = weft__event_types_check(filter.types)) < 0))
		return rc;
	if (filter.correlation && (!*filter.correlation || strlen(filter.correlation) > WEFT_EVENT_CORRELATION_MAX))
		return weft_set_error(WEFT_EINVAL, "a correlation id must be 1 to %d bytes",
				      WEFT_EVENT_CORRELATION_MAX);
	if (filter.host && !weft__event_type_is_valid(filter.host))
		return weft_set_error(WEFT_EINVAL, "a host must be a member's name, as `weft members` shows it");
	*out = (struct event_filter){.since_ns = filter.since_ns, .until_ns = filter.until_ns, .id = filter.id};
	stpcpy(out->types, filter.types ?: "");
	stpcpy(out->correlation, filter.correlation ?: "");
	subscription->last = (uint32_t)MIN(filter.limit, UINT32_MAX);
	if (!filter.host)
		return 0;
	host = weft__subscription_host(subscription, filter.host);
	if (!host)
		return weft_set_error(WEFT_ENOMEM, "no memory for a subscription");
	host->is_listed = subscription->has_hosts = true;
	subscription->list_ns = WEFT_NEVER;
	return 0;
}

int weft_events_subscribe(struct weft_events *events, const struct weft_event_subscription_opts *given,
			  struct weft_event_subscription **out)
{
	struct weft_event_subscription_opts opts = {.size = sizeof opts};
	struct weft_event_subscription *subscription;
	int rc = weft_opts_take(&opts, sizeof opts, given, "weft_event_subscription_opts");

	if (rc < 0 || !opts.on_event)
		return rc ?: weft_set_error(WEFT_EINVAL, "a subscription needs on_event");
	subscription = calloc(1, sizeof *subscription);
	if (!subscription)
		return weft_set_error(WEFT_ENOMEM, "no memory for a subscription");
	subscription->events = events;
	subscription->opts = opts;
	subscription->read.header = (struct events_header){EVENTS_VERSION, EVENTS_READ, 0, 0};
	subscription->start = weft__event_wall_ns();
	subscription->is_resumed = opts.cursor;
	weft_list_push_back(&events->subscriptions, &subscription->link);
	weft_timer_init(&subscription->timer, on_timer, subscription);
	rc = opts.cursor ? weft__subscription_parse_cursor(subscription, opts.cursor) : 0;
	if (rc < 0 || (rc = take_filter(subscription, opts.filter)) < 0) {
		free_subscription(subscription);
		return rc;
	}
	wake_by(subscription, 0);
	*out = subscription;
	return 0;
}
