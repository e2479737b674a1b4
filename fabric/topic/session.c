/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing sessions.
 */
#include "topic/session.h"

#include "topic/connection.h"
#include "topic/linger.h"

#include <stdio.h>
#include <unistd.h>
#include <weft/opts.h>

#define PAUSE_MS 1                          /* without a call, before the progress thread takes over */
#define POLL_NS UINT64_C(50000)             /* calls that need not wait still turn the worker this often */
#define PATTERN_WAIT_NS UINT64_C(100000000) /* shorter than TOPIC_LINGER_NS, since it delays a program's exit */

void weft__topic_enter_own(struct weft_topics *topics)
{
	struct weft_worker *worker = topics->endpoint.worker;
	uint64_t now_ns;

	weft__progress_enter_locked(&topics->progress);
	weft__progress_count_poll(&topics->progress);
	if (!weft_worker_is_owner(worker))
		weft_worker_take(worker);
	now_ns = weft_worker_renew_now(worker);
	if (now_ns - topics->polled_ns >= POLL_NS) {
		topics->polled_ns = now_ns;
		weft_worker_poll(worker);
	}
}

int weft__topic_enter_checked(struct weft_topics *topics)
{
	if (weft_worker_forked(topics->endpoint.worker))
		return weft_set_error_static(WEFT_EFORK, "topics: the session belongs to the parent process");
	topic_enter(topics);
	return 0;
}

void weft_topics_opts_init(struct weft_topics_opts *opts, size_t size)
{
	const struct weft_topics_opts defaults = {.discovery_timeout_ns = TOPIC_DISCOVERY_NS,
						  .linger_ns = WEFT_NEVER,
						  .grace_ns = TOPIC_GRACE_NS};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft__topic_wait(struct weft_topics *topics, uint64_t timeout_ns, bool (*is_done)(const void *argument),
		     const void *argument)
{
	struct weft_worker *worker = topics->endpoint.worker;
	uint64_t now_ns, deadline_ns;

	if (is_done(argument))
		return 0;
	if (weft_worker_in_callback(worker))
		return timeout_ns ? weft_set_error_static(WEFT_EINVAL, "topics: a callback cannot wait")
				  : -WEFT_ETIMEDOUT;
	now_ns = weft_worker_renew_now(worker);
	deadline_ns = timeout_ns < WEFT_NEVER - now_ns ? now_ns + timeout_ns : WEFT_NEVER;
	do {
		weft_worker_turn(worker, deadline_ns);
		if (is_done(argument))
			return 0;
	} while (weft_worker_renew_now(worker) < deadline_ns);
	return -WEFT_ETIMEDOUT;
}

uint64_t weft__topic_timeout(struct weft_topics *topics, uint64_t deadline_ns)
{
	if (deadline_ns == WEFT_NEVER)
		return WEFT_NEVER;
	return deadline_ns - topic_min(deadline_ns, weft_worker_renew_now(topics->endpoint.worker));
}

static unsigned int deliver(struct topic_endpoint *endpoint)
{
	struct weft_topics *topics = WEFT_CONTAINER_OF(endpoint, struct weft_topics, endpoint);
	unsigned int count = weft__topic_subscribers_notify(topics);

	return count + weft__topic_publishers_notify(topics);
}

static void on_retry(struct weft_timer *timer, void *user)
{
	struct weft_topics *topics = user;

	(void)timer;
	WEFT_LIST_FOR_EACH(at, &topics->blocked)
		WEFT_CONTAINER_OF(at, struct weft_publisher, in_blocked)->lacks_memory = false;
	atomic_store_explicit(&topics->endpoint.is_due, true, memory_order_relaxed);
}

static int open_node(const struct weft_topics_opts *given, struct weft_node **out)
{
	struct weft_node_opts opts;
	char name[WEFT_NAME_MAX + 1];
	uint64_t random;
	int rc = weft_random_system(&random);

	if (rc < 0)
		return rc;
	/* In a container, the default PROGRAM-PID can take a name such as weft-3 from a member of `weft up`. */
	snprintf(name, sizeof name, "topics-%d-%08x", (int)getpid(), (unsigned int)random);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.role = WEFT_NODE_LEAF;
	opts.worker_count = 0;
	opts.runtime_dir = given->runtime_dir;
	opts.allowed_uids = given->allowed_uids;
	opts.allowed_uid_count = given->allowed_uid_count;
	opts.listen = opts.peers = opts.share = "none";
	opts.memory_max_bytes = 8 * TOPIC_MESSAGE_MAX_BYTES;
	opts.links_max = 2 * TOPIC_SLOTS;
	opts.linger_ns = 1; /* the protocol has waited already */
	return weft_node_open(&opts, out);
}

/* Having no weftd is normal, unless the program expects one or the host has one that is out of reach. True: it warned. */
static bool warn_of_missing_bridge(const struct topic_domain *domain, const struct weft_topics_opts *opts)
{
	const char *member = opts->member;
	int64_t uid = weft__topic_domain_bridge_user(domain);
	bool is_foreign = uid >= 0;

	for (unsigned int i = 0; i < domain->uid_count; i++)
		is_foreign &= uid != domain->uids[i];
	if (is_foreign)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "weftd runs as user %u, which is not in WEFT_ALLOWED_UIDS; topics stay on this host",
			 (unsigned int)uid);
	else if (member && *member)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "member %s is not running here, or has no overlay; messages stay on this host until it starts",
			 member);
	else if (opts->expects_weftd)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "weftd is not running here, so topics stay on this host; start it to reach other hosts");
	return is_foreign || (member && *member) || opts->expects_weftd;
}

static int start(struct weft_topics *topics, struct weft_node *node, struct weft_worker *worker,
		 const struct weft_topics_opts *opts)
{
	struct topic_endpoint *endpoint = &topics->endpoint;
	int rc = weft__topic_endpoint_open(endpoint, node, worker);

	if (rc < 0)
		return rc;
	topics->linger_ns = opts->linger_ns;
	weft_list_init(&topics->publishers);
	weft_list_init(&topics->blocked);
	weft_timer_init(&topics->retry_timer, on_retry, topics);
	endpoint->deliver = deliver;
	rc = weft__topic_endpoint_join(endpoint, TOPIC_ZONE_LOCAL, opts, opts->member);
	if (rc == 0 && !endpoint->is_bridge_accounted_for) {
		weft__topic_unsent_init(endpoint);
		endpoint->is_bridge_accounted_for =
			warn_of_missing_bridge(&endpoint->listeners[TOPIC_ZONE_LOCAL].domain, opts);
		endpoint->core.syncs.needs_bridge = endpoint->is_bridge_accounted_for;
	}
	if (rc == 0 && topics->own_node)
		rc = weft__progress_start_worker(&topics->progress, endpoint->worker, PAUSE_MS);
	if (rc < 0)
		weft__topic_endpoint_close(endpoint);
	return rc;
}

int weft_topics_open(struct weft_node *node, struct weft_worker *worker, const struct weft_topics_opts *opts,
		     struct weft_topics **out)
{
	struct weft_topics_opts full;
	struct weft_topics *topics;
	int rc = WEFT_OPTS_TAKE(weft_topics_opts, &full, opts);

	if (rc < 0)
		return rc;
	if (!node != !worker)
		return weft_set_error(WEFT_EINVAL, "topics: give both a node and its worker, or neither");
	topics = calloc(1, sizeof *topics);
	if (!topics)
		return weft_set_error(WEFT_ENOMEM, "no memory for topics");
	if (node)
		rc = start(topics, node, worker, &full);
	else if ((rc = open_node(&full, &topics->own_node)) == 0)
		rc = start(topics, topics->own_node, weft_node_worker(topics->own_node, 0), &full);
	if (rc < 0) {
		weft_node_close(&topics->own_node);
		free(topics);
		return rc;
	}
	*out = topics;
	return 0;
}

static bool is_all_delivered(const void *argument)
{
	const struct topic_core *core = argument;

	/* A stream without a publisher is freed as soon as it is delivered. */
	WEFT_LIST_FOR_EACH(at, &core->streams)
		if (TOPIC_STREAM(at)->zone == TOPIC_ZONE_NONE && !topic_has_lingered(TOPIC_STREAM(at)))
			return false;
	return true;
}

static bool has_no_lingering_stream(const void *argument)
{
	const struct topic_core *core = argument;

	return !core->linger.count;
}

static bool has_no_late_offer(const void *argument)
{
	const struct topic_core *core = argument;

	WEFT_LIST_FOR_EACH(at, &core->streams)
		if (topic_has_lingered(TOPIC_STREAM(at)))
			return false;
	return true;
}

static int wait_until(struct weft_topics *topics, uint64_t deadline_ns, bool (*is_done)(const void *core))
{
	return weft__topic_wait(topics, weft__topic_timeout(topics, deadline_ns), is_done, &topics->endpoint.core);
}

/* A late offer may be for a subscriber that is owed nothing, so its wait is bounded and cannot fail. */
static int drain(struct weft_topics *topics, uint64_t deadline_ns)
{
	const struct topic_linger *linger = &topics->endpoint.core.linger;
	int rc = wait_until(topics, deadline_ns, is_all_delivered);

	if (rc < 0 || !linger->last_ns || weft_worker_in_callback(topics->endpoint.worker))
		return rc;
	(void)wait_until(topics, topic_min(deadline_ns, linger->last_ns + PATTERN_WAIT_NS), has_no_lingering_stream);
	(void)wait_until(topics, topic_min(deadline_ns, linger->last_ns + TOPIC_LINGER_NS), has_no_late_offer);
	return wait_until(topics, deadline_ns, is_all_delivered); /* a callback may have published meanwhile */
}

/* True: it has set the last error. */
static bool explain_recording(const struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->streams)
		if (weft__topic_recording_explain(core, TOPIC_STREAM(at)))
			return true;
	return false;
}

int weft_topics_drain(struct weft_topics *topics, uint64_t deadline_ns)
{
	int rc = weft__topic_enter_checked(topics);

	if (rc < 0)
		return rc;
	rc = drain(topics, deadline_ns);
	if (rc == -WEFT_ETIMEDOUT && !explain_recording(&topics->endpoint.core))
		weft_set_error_static(WEFT_ETIMEDOUT, "topics: a publisher is open, or a subscriber lacks messages");
	return topic_leave(topics, rc);
}

uint64_t weft_topics_pending(struct weft_topics *topics)
{
	uint64_t count = 0;

	if (weft__topic_enter_checked(topics) < 0)
		return 0;
	WEFT_LIST_FOR_EACH(at, &topics->endpoint.core.streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (stream->zone != TOPIC_ZONE_NONE || topic_has_lingered(stream))
			continue;
		count += topic_awaits_recorders(stream) ? stream->next - stream->recording.end : 0;
		WEFT_LIST_FOR_EACH(link, &stream->readers) {
			const struct topic_reader *reader = TOPIC_READER(link);

			if (!topic_is_gone(reader->peer))
				count += stream->next -
					 topic_min(topic_max(reader->acked, reader->start), stream->next);
		}
	}
	topic_leave(topics, 0);
	return count;
}

int weft_topics_close(struct weft_topics **topics_ptr)
{
	struct weft_topics *topics = *topics_ptr;
	struct topic_core *core;
	char why[512] = "topics: closed before all subscribers had all messages";
	bool has_undelivered, has_denied;
	int rc;

	*topics_ptr = NULL;
	if (!topics || weft_worker_forked(topics->endpoint.worker))
		return 0;
	if (topics->own_node)
		weft__progress_stop(&topics->progress);
	core = &topics->endpoint.core;
	WEFT_LIST_FOR_EACH(at, &core->subscriptions)
		weft__topic_subscriber_free(WEFT_CONTAINER_OF(at, struct weft_subscriber, subscription.link));
	WEFT_LIST_FOR_EACH(at, &topics->publishers)
		weft__topic_publisher_free(WEFT_CONTAINER_OF(at, struct weft_publisher, link));
	rc = drain(topics, topic_after(weft_worker_renew_now(topics->endpoint.worker), topics->linger_ns));
	if (rc < 0 && explain_recording(core))
		snprintf(why, sizeof why, "%s", weft_last_error());
	has_denied = core->has_denied;
	weft_timer_cancel(topics->endpoint.worker, &topics->retry_timer);
	weft__topic_endpoint_close(&topics->endpoint);
	has_undelivered = core->has_undelivered; /* the close saves the last markers, which can fail */
	weft_node_close(&topics->own_node);
	free(topics);
	if (rc < 0)
		return weft_set_error(WEFT_ETIMEDOUT, "%s", why);
	if (has_denied)
		return weft_set_error(WEFT_EACCES, "topics: publishing: " TOPIC_DENIED_TEXT);
	return has_undelivered ? weft_set_error(WEFT_EUNREACHABLE, "topics: " TOPIC_UNDELIVERED_TEXT) : 0;
}
