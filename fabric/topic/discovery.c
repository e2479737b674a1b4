/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A new session waits to hear what the sessions that were there first subscribe to, and for a bridge that is starting.
 */
#include "topic/connection.h"
#include "topic/loss.h"
#include "topic/recordings_file.h"
#include "topic/sync.h"

#include <poll.h>
#include <sys/ioctl.h>

#define POLLED_MAX 64u
#define FRAMES_MAX 1024u /* more than a socket of the default size holds */

static void update_discovering(struct topic_endpoint *endpoint)
{
	weft__topic_set_discovering(topic_endpoint_core(endpoint),
				    endpoint->undiscovered_count || endpoint->startup == TOPIC_STARTUP_WAITING);
}

static void stop_waiting(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;

	if (connection->is_awaited && --endpoint->undiscovered_count == 0) {
		weft_timer_cancel(endpoint->worker, &endpoint->discovery_timer);
		update_discovering(endpoint);
	}
	connection->is_awaited = false;
}

static bool is_given_grace(const struct connection *connection)
{
	return connection->slot == TOPIC_BRIDGE_SLOT && connection->endpoint->bridge_deadline_ns &&
	       !connection->endpoint->core.is_bridge;
}

void weft__topic_discovered(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;

	if (connection->is_unanswered && !connection->is_awaited && is_given_grace(connection))
		endpoint->core.silent_bridges--;
	/* A weftd that hangs up before its hello has ended, or refuses this user. */
	endpoint->core.syncs.needs_bridge |= connection->slot == TOPIC_BRIDGE_SLOT;
	if (connection->is_unanswered && --endpoint->unanswered_count == 0) {
		endpoint->core.is_incomplete = false;
		endpoint->core.is_interest_due = true;
	}
	connection->is_unanswered = false;
	stop_waiting(connection);
}

static void warn_of_silence(struct connection *connection)
{
	if (!connection->is_reported)
		weft_log(WEFT_LOG_WARN, "fallback", "process %d does not answer; its subscribers may miss messages",
			 (int)connection->pid);
	connection->is_reported = true;
}

static bool may_want_any(const struct connection *connection)
{
	WEFT_LIST_FOR_EACH(at, &connection->endpoint->core.streams)
		if (TOPIC_STREAM(at)->zone == TOPIC_ZONE_NONE &&
		    weft__topic_snapshot_may_match(connection, TOPIC_STREAM(at)->topic))
			return true;
	return !connection->snapshot;
}

void weft__topic_discovery_timed_out(struct weft_timer *timer, void *user)
{
	struct topic_endpoint *endpoint = user;

	WEFT_LIST_FOR_EACH(at, &endpoint->connections) {
		if (!CONNECTION(at)->is_awaited)
			continue;
		if (CONNECTION(at)->slot == TOPIC_BRIDGE_SLOT &&
		    weft_worker_now(endpoint->worker) < endpoint->bridge_deadline_ns) {
			weft_timer_set(endpoint->worker, timer, endpoint->bridge_deadline_ns);
			continue;
		}
		if (may_want_any(CONNECTION(at)))
			warn_of_silence(CONNECTION(at));
		endpoint->core.silent_bridges += is_given_grace(CONNECTION(at));
		stop_waiting(CONNECTION(at));
	}
}

void weft__topic_discovery_probe(struct weft_timer *timer, void *user)
{
	struct topic_endpoint *endpoint = user;

	(void)timer;
	if (!endpoint->undiscovered_count)
		return;
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->is_awaited && CONNECTION(at)->slot != TOPIC_BRIDGE_SLOT)
			weft__topic_snapshot_read(CONNECTION(at));
	update_discovering(endpoint);
}

static void set_startup(struct topic_endpoint *endpoint, enum topic_startup startup)
{
	endpoint->startup = startup;
	weft_timer_cancel(endpoint->worker, &endpoint->startup_timer);
	update_discovering(endpoint);
}

void weft__topic_startup_timed_out(struct weft_timer *timer, void *user)
{
	(void)timer;
	set_startup(user, TOPIC_STARTUP_LATE);
}

/* A session waits only once: through a later restart it keeps the interest of the previous bridge. */
static void follow_startup(struct topic_endpoint *endpoint, const struct topic_peer *bridge)
{
	if (endpoint->startup == TOPIC_STARTUP_DONE)
		return;
	if (!topic_says(bridge, TOPIC_STATUS_STARTING) &&
	    bridge->interest.version >= topic_max(bridge->status.version, 1)) {
		set_startup(endpoint, TOPIC_STARTUP_DONE);
	} else if (topic_says(bridge, TOPIC_STATUS_STARTING) && endpoint->startup == TOPIC_STARTUP_UNKNOWN) {
		bool waits = endpoint->bridge_deadline_ns && bridge->status.startup_deadline_ns > endpoint->core.now_ns;

		set_startup(endpoint, waits ? TOPIC_STARTUP_WAITING : TOPIC_STARTUP_LATE);
		if (waits && bridge->status.startup_deadline_ns != WEFT_NEVER)
			weft_timer_set(endpoint->worker, &endpoint->startup_timer, bridge->status.startup_deadline_ns);
	}
}

bool weft__topic_discovery_holds(const struct topic_core *core, const struct topic_stream *stream)
{
	const struct topic_endpoint *endpoint = WEFT_CONTAINER_OF(core, const struct topic_endpoint, core);

	if (endpoint->startup == TOPIC_STARTUP_WAITING)
		return true;
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->is_awaited && weft__topic_snapshot_may_match(CONNECTION(at), stream->topic))
			return true;
	return false;
}

/* A host without weftd is normal, so it takes a sign that one is missed. */
static void warn_of_no_bridge(struct topic_endpoint *endpoint, const char *sign)
{
	if (!endpoint->is_bridge_accounted_for && !endpoint->core.is_bridge)
		weft_log(WEFT_LOG_WARN, "fallback", "weftd is not running here, so topics stay on this host; %s", sign);
	endpoint->is_bridge_accounted_for = true;
}

/* A process that was stopped all along may have subscribers, which must learn what they missed. */
void weft__topic_discovery_on_finished(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_endpoint *endpoint = WEFT_CONTAINER_OF(core, struct topic_endpoint, core);
	bool is_unread = stream->next > 1 && !stream->readers_opened;

	WEFT_LIST_FOR_EACH(at, &endpoint->connections) {
		struct connection *connection = CONNECTION(at);

		if (!topic_is_undiscovered(&connection->peer) ||
		    (connection->first && connection->first->peer.interest.version) ||
		    !weft__topic_snapshot_may_match(connection, stream->topic))
			continue;
		warn_of_silence(connection);
		if (connection->slot == TOPIC_BRIDGE_SLOT)
			weft__topic_loss_on_unanswered(core, &connection->peer, stream);
		weft__topic_leave_tail(core, stream, &connection->peer);
		is_unread = false;
	}
	core->has_undelivered |= !weft__topic_unsent_on_close(endpoint, stream);
	weft__topic_saved_will_remove(endpoint, stream);
	if (is_unread)
		warn_of_no_bridge(endpoint, "no subscriber got the messages");
	if (stream->next > 1 && endpoint->startup == TOPIC_STARTUP_LATE) {
		weft_log(WEFT_LOG_WARN, "fallback",
			 "weftd is not ready, so subscribers on other hosts may miss messages");
		endpoint->startup = TOPIC_STARTUP_DONE;
	}
}

/* Other hosts may wait for a restarted bridge's sessions only a little longer than this: see topic_search_ns. */
static void notify_if_late(const struct connection *connection)
{
	struct topic_core *core = topic_endpoint_core(connection->endpoint);

	if (core->is_bridge && core->host_count && connection->is_unanswered &&
	    core->now_ns > topic_after(connection->opened_ns, core->grace_ns / 2))
		weft__topic_loss_notify(core, &connection->first->peer, 0, TOPIC_LOSS_ANY);
}

/* Its interest may have come over another connection than the one that we made. */
void weft__topic_discovery_note(struct connection *first)
{
	if (topic_is_bridge(&first->peer) && !first->endpoint->core.is_bridge)
		follow_startup(first->endpoint, &first->peer);
	first->endpoint->is_bridge_accounted_for |= first->endpoint->startup != TOPIC_STARTUP_UNKNOWN;
	if (topic_says(&first->peer, TOPIC_STATUS_LOST_BRIDGE))
		warn_of_no_bridge(first->endpoint, "other programs have seen it go");
	if (first->endpoint->unanswered_count && first->peer.interest.version)
		WEFT_LIST_FOR_EACH(at, &first->endpoint->connections)
			if (CONNECTION(at)->first == first) {
				notify_if_late(CONNECTION(at));
				weft__topic_discovered(CONNECTION(at));
			}
}

void weft__topic_announce_now(struct topic_endpoint *endpoint)
{
	weft__topic_interest_poll(topic_endpoint_core(endpoint));
	endpoint->core.is_interest_stale = true; /* the next poll writes the snapshot */
}

/* It leaves a hang-up to the worker. */
static void read_socket(struct connection *connection, bool has_hung_up)
{
	struct topic_endpoint *endpoint = connection->endpoint;
	int queued_bytes = 0; /* a sync relies on our reading all of these */

	connection->seen_bytes = 0;
	(void)ioctl(connection->watch.fd, FIONREAD, &queued_bytes);
	for (unsigned int i = 0; i < FRAMES_MAX || queued_bytes > 0; i++) {
		ssize_t len = weft__topic_domain_read(connection->watch.fd, endpoint->input, sizeof endpoint->input);

		if (len <= 0)
			return;
		queued_bytes -= (int)len;
		weft__topic_local_receive(connection->first, endpoint->input, (size_t)len);
		if (!has_hung_up)
			weft__topic_saved_will_on_frame(connection->first);
		weft__topic_discovery_note(connection->first);
	}
}

/* True: the topic is new to the session's filter. */
static bool announce_filter(struct topic_core *core, const char *topic)
{
	bool was_stale = core->is_interest_stale, was_due = core->is_interest_due;

	if (!weft__topic_sync_on_publisher(core, topic))
		return false;
	core->syncs.urgent_type = TOPIC_STATUS;
	weft__topic_interest_poll(core);
	core->syncs.urgent_type = 0;
	/* Others have set these so that a poll follows. */
	core->is_interest_stale = was_stale;
	core->is_interest_due = was_due || core->is_interest_blocked;
	return true;
}

void weft__topic_discovery_catch_up(struct topic_endpoint *endpoint, const char *topic)
{
	bool is_new = announce_filter(topic_endpoint_core(endpoint), topic);

	for (struct weft_list *at = endpoint->connections.next; at != &endpoint->connections;) {
		struct connection *polled[POLLED_MAX];
		struct pollfd fds[POLLED_MAX];
		unsigned int count = 0;

		for (; at != &endpoint->connections && count < POLLED_MAX; at = at->next) {
			if (!CONNECTION(at)->first || (topic_is_bridge(&CONNECTION(at)->peer) && !is_new))
				continue;
			polled[count] = CONNECTION(at);
			fds[count++] = (struct pollfd){.fd = CONNECTION(at)->watch.fd, .events = POLLIN};
		}
		if (!count || poll(fds, count, 0) <= 0)
			continue;
		for (unsigned int i = 0; i < count; i++)
			if (fds[i].revents == POLLIN || (fds[i].revents & POLLIN && topic_is_bridge(&polled[i]->peer)))
				read_socket(polled[i], fds[i].revents != POLLIN);
	}
}

static bool dispatch_if_readable(struct weft_fd_watch *watch)
{
	struct pollfd fd = {.fd = watch->fd, .events = POLLIN};

	if (!watch->events || poll(&fd, 1, 0) <= 0)
		return false;
	watch->ready(watch, (uint32_t)fd.revents, watch->user);
	return true;
}

/* One event at a time, because each may close any connection. */
static bool dispatch_bridge_event(struct topic_endpoint *endpoint)
{
	struct topic_listener *listener = &endpoint->listeners[TOPIC_ZONE_LOCAL];

	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if ((!CONNECTION(at)->first || topic_is_bridge(&CONNECTION(at)->peer)) &&
		    dispatch_if_readable(&CONNECTION(at)->watch))
			return true;
	return listener->domain.fd >= 0 && dispatch_if_readable(&listener->watch);
}

void weft__topic_discovery_refresh(struct topic_endpoint *endpoint)
{
	const struct topic_core *core = &endpoint->core;
	bool is_in_outage = core->has_lost_bridge || core->list.asked_ns;

	weft_worker_renew_now(endpoint->worker);
	if (is_in_outage && !weft_worker_in_callback(endpoint->worker))
		for (unsigned int i = 0; i < FRAMES_MAX && dispatch_bridge_event(endpoint); i++)
			continue;
	weft__topic_recordings_load(endpoint);
}
