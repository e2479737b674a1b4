/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A session that publishes while weftd is down may end before it can tell the next one. So it saves its last will in a file, and
 * revokes it once that weftd is ready. weftd turns the wills of ended sessions into loss notices, and watches the others.
 *
 * Only a closed socket begins an outage. A timeout would also expire under load, and cause false notices.
 */
#include "topic/bridge.h"
#include "topic/loss.h"

#include <unistd.h>

#define DETECTION_NS UINT64_C(1000000000) /* for which a session may publish before it notices the closed socket */
#define WATCH_NS UINT64_C(500000000)
#define WATCHED_MAX 512u

/* ---- a session ---- */

/* A bridge may have a file open, so deleting it is not enough. */
static void revoke_files(struct topic_will_file **files)
{
	while (*files) {
		(void)!ftruncate((*files)->fd, 0);
		weft__topic_will_file_close(files, true);
	}
}

/* The notice that waits for the bridge, and what the open publishers would add to it. */
static struct topic_will_content content_of(const struct topic_endpoint *endpoint)
{
	const struct topic_saved_will *will = &endpoint->will;
	const struct topic_notice *notice = &will->notice;
	struct topic_will_content content = {will->filter, will->has_unanswered ? 0 : will->heard_ns, 0};

	if (notice->is_set) {
		content.filter |= notice->filter;
		content.since_ns = topic_min(content.since_ns,
					     notice->until_ns - topic_min(notice->span_ns, notice->until_ns));
		content.until_ns = notice->until_ns;
	}
	if (will->stream_count)
		content.until_ns = endpoint->is_closing ? endpoint->core.now_ns : 0;
	return content;
}

static void write_files(struct topic_endpoint *endpoint, struct topic_will_content content)
{
	uint64_t offset_ns = topic_wall_clock_ns() - weft_worker_renew_now(endpoint->worker);

	endpoint->will.saved = content;
	content.since_ns += content.since_ns ? offset_ns : 0;
	content.until_ns += content.until_ns ? offset_ns : 0;
	for (struct topic_will_file **link = &endpoint->will.files; *link;) {
		if (weft__topic_will_file_write(*link, content)) {
			link = &(*link)->next;
			continue;
		}
		weft__topic_will_file_close(link, true);
		endpoint->will.storage = TOPIC_WILL_IN_MARKERS; /* another file may not outlast a reboot */
	}
}

/* A marker covers only the subscriptions that are older than it. */
static void renew_markers(struct topic_endpoint *endpoint, uint64_t filter)
{
	if (!weft__topic_unsent_mark(endpoint, filter))
		endpoint->will.storage = TOPIC_WILL_NOT_SAVED;
}

static void save(struct topic_endpoint *endpoint)
{
	const struct topic_peer *bridge = topic_find_bridge(&endpoint->core);
	struct topic_saved_will *will = &endpoint->will;
	struct topic_will_file *previous = NULL;
	struct topic_will_content content;
	bool has_changed;

	if (bridge)
		will->notice = bridge->loss.notice;
	content = content_of(endpoint);
	has_changed = memcmp(&content, &will->saved, sizeof content) != 0;
	if (will->storage == TOPIC_WILL_NOT_TRIED && content.filter) {
		previous = will->files;
		will->files = NULL;
		will->storage = weft__topic_unsent_create_wills(endpoint) ? TOPIC_WILL_IN_FILES
									  : TOPIC_WILL_NO_DIRECTORY;
		has_changed = true;
	}
	if (has_changed)
		write_files(endpoint, content);
	if (will->storage == TOPIC_WILL_IN_FILES && !will->files)
		will->storage = TOPIC_WILL_IN_MARKERS;
	if (will->storage == TOPIC_WILL_IN_MARKERS && has_changed)
		renew_markers(endpoint, content.filter);
	revoke_files(&previous);
}

/* Whether other hosts want the stream, but have not heard of it. */
static bool is_unanswered(const struct topic_stream *stream, const struct topic_peer *bridge)
{
	const struct topic_reader *reader = bridge ? weft__topic_reader_find(stream, bridge) : NULL;

	return reader && !reader->has_answered && !reader->is_closing;
}

static bool add_stream(struct topic_endpoint *endpoint, struct topic_stream *stream)
{
	struct topic_saved_will *will = &endpoint->will;
	const struct topic_peer *bridge;

	if (stream->is_in_will || weft__is_replay_topic(stream->topic))
		return false;
	bridge = topic_find_bridge(&endpoint->core);
	stream->is_in_will = true;
	will->stream_count++;
	if (bridge || endpoint->core.list.is_saved) /* or no other host can get this session's messages */
		will->filter |= weft__topic_loss_filter(stream->topic);
	will->has_unanswered |= is_unanswered(stream, bridge);
	return true;
}

void weft__topic_saved_will_begin(struct topic_endpoint *endpoint)
{
	const struct topic_core *core = topic_endpoint_core(endpoint);
	const struct topic_peer *bridge = topic_find_bridge(core);

	if (core->is_bridge || endpoint->is_closing)
		return;
	endpoint->will.is_in_outage = true;
	endpoint->will.storage = TOPIC_WILL_NOT_TRIED; /* the last bridge may have saved the recordings again */
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (stream->zone == TOPIC_ZONE_NONE && stream->next > 1 &&
		    (stream->publish.burst || core->now_ns < stream->publish.burst_end_ns + DETECTION_NS ||
		     is_unanswered(stream, bridge)))
			add_stream(endpoint, stream);
	}
	save(endpoint);
}

void weft__topic_saved_will_add(struct topic_endpoint *endpoint, struct topic_stream *stream)
{
	if (add_stream(endpoint, stream))
		save(endpoint);
	if (endpoint->will.storage == TOPIC_WILL_IN_MARKERS) /* for all streams, which then share one directory scan */
		renew_markers(endpoint, endpoint->will.filter);
}

void weft__topic_saved_will_remove(struct topic_endpoint *endpoint, const struct topic_stream *stream)
{
	if (!stream->is_in_will || --endpoint->will.stream_count)
		return;
	endpoint->will.filter = 0;
	endpoint->will.has_unanswered = false;
}

static bool is_ready(const struct topic_peer *bridge)
{
	return bridge && !topic_is_away(bridge) && bridge->status.flags && !topic_says(bridge, TOPIC_STATUS_STARTING);
}

void weft__topic_saved_will_poll(struct topic_endpoint *endpoint)
{
	const struct topic_peer *bridge = topic_find_bridge(&endpoint->core);
	struct topic_saved_will *will = &endpoint->will;

	if (!is_ready(bridge) || bridge->loss.is_due || bridge->interest.version < bridge->status.version) {
		save(endpoint);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &endpoint->core.streams) {
		if (TOPIC_STREAM(at)->is_in_will)
			weft__topic_wills_send(endpoint, TOPIC_STREAM(at));
		TOPIC_STREAM(at)->is_in_will = false;
	}
	revoke_files(&will->files);
	*will = (struct topic_saved_will){.heard_ns = will->heard_ns};
}

void weft__topic_saved_will_on_frame(struct connection *first)
{
	struct topic_endpoint *endpoint = first->endpoint;

	if (!topic_is_bridge(&first->peer) || !is_ready(&first->peer))
		return;
	if (endpoint->will.is_in_outage) /* no poll need follow the frame that ends it */
		weft__topic_saved_will_poll(endpoint);
	if (!endpoint->will.is_in_outage)
		endpoint->will.heard_ns = weft_worker_renew_now(endpoint->worker);
}

void weft__topic_saved_will_close(struct topic_endpoint *endpoint)
{
	struct topic_saved_will *will = &endpoint->will;

	if (will->is_in_outage)
		save(endpoint);
	if (endpoint->absent_bridge.loss.is_due) /* the will may be outdated, and spares older subscriptions */
		endpoint->core.has_undelivered |= !weft__topic_unsent_mark(endpoint,
									   endpoint->absent_bridge.loss.notice.filter);
	if (endpoint->core.is_bridge && will->files)
		weft_timer_cancel(endpoint->worker, &will->timer);
	while (will->files)
		weft__topic_will_file_close(&will->files, !will->saved.filter && !endpoint->core.is_bridge);
}

/* ---- the bridge ---- */

static void execute(struct topic_endpoint *endpoint, struct topic_will_content content)
{
	uint64_t now_ns = topic_wall_clock_ns(), until_ns = content.until_ns ?: now_ns;
	struct topic_core *core = &endpoint->core;

	if (!content.filter)
		return;
	core->now_ns = weft_worker_renew_now(endpoint->worker);
	if (until_ns > now_ns || content.since_ns > until_ns) /* the clock was set back */
		weft__topic_loss_notify_hosts(core, 0, WEFT_NEVER, content.filter);
	else
		weft__topic_loss_notify_hosts(core, now_ns - until_ns,
					      content.since_ns ? until_ns - content.since_ns : WEFT_NEVER,
					      content.filter);
	endpoint->will.has_executed = true;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS)
			weft__topic_notice_widen(TOPIC_HOST(TOPIC_PEER(at)));
}

static void execute_unlocked(struct weft_timer *timer, void *user)
{
	struct topic_endpoint *endpoint = user;

	for (struct topic_will_file **link = &endpoint->will.files; *link;) {
		if (weft__topic_will_file_is_locked(*link)) {
			link = &(*link)->next;
			continue;
		}
		execute(endpoint, weft__topic_will_file_read(*link));
		weft__topic_will_file_close(link, true);
		endpoint->will.watched_count--;
	}
	if (endpoint->will.files)
		weft_timer_set(endpoint->worker, timer, weft_worker_now(endpoint->worker) + WATCH_NS);
}

static bool is_watched(const struct topic_saved_will *will, const struct topic_will_file *file)
{
	for (const struct topic_will_file *each = will->files; each; each = each->next)
		if (strcmp(each->path, file->path) == 0)
			return true;
	return false;
}

/* A locked will is valid whatever its list's time. Beyond its limit of descriptors, the bridge assumes that the session has ended. */
void weft__topic_saved_will_load(struct topic_endpoint *endpoint, struct topic_will_file *file, uint64_t list_ns)
{
	struct topic_saved_will *will = &endpoint->will;
	bool is_locked = weft__topic_will_file_is_locked(file);

	if (is_watched(will, file)) {
		weft__topic_will_file_close(&file, false);
		return;
	}
	if (!is_locked || will->watched_count == WATCHED_MAX) {
		struct topic_will_content content = weft__topic_will_file_read(file);

		if (is_locked || file->list_ns == list_ns)
			execute(endpoint, content);
		weft__topic_will_file_close(&file, true);
		return;
	}
	if (!will->watched_count++) {
		weft_timer_init(&will->timer, execute_unlocked, endpoint);
		weft_timer_set(endpoint->worker, &will->timer, weft_worker_now(endpoint->worker) + WATCH_NS);
	}
	file->next = will->files;
	will->files = file;
}
