/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A new session waits to hear what the sessions that were there first subscribe to.
 */
#include "topic/connection.h"

static void stop_waiting(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;

	if (connection->is_awaited && --endpoint->undiscovered_count == 0) {
		weft_timer_cancel(endpoint->worker, &endpoint->discovery_timer);
		weft__topic_set_discovering(topic_endpoint_core(endpoint), false);
	}
	connection->is_awaited = false;
}

void weft__topic_discovered(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;

	if (connection->is_unanswered && --endpoint->unanswered_count == 0) {
		endpoint->core.is_incomplete = false;
		endpoint->core.is_interest_due = true;
	}
	connection->is_unanswered = false;
	stop_waiting(connection);
}

void weft__topic_discovery_timed_out(struct weft_timer *timer, void *user)
{
	struct topic_endpoint *endpoint = user;

	WEFT_LIST_FOR_EACH(at, &endpoint->connections) {
		if (CONNECTION(at)->is_awaited && CONNECTION(at)->is_bridge_slot &&
		    weft_worker_now(endpoint->worker) < endpoint->bridge_deadline_ns) {
			weft_timer_set(endpoint->worker, timer, endpoint->bridge_deadline_ns);
			continue;
		}
		if (CONNECTION(at)->is_awaited)
			weft_log(WEFT_LOG_WARN, "fallback",
				 "process %d does not answer; its subscribers may miss messages",
				 (int)CONNECTION(at)->pid);
		stop_waiting(CONNECTION(at));
	}
}

/* A process that was stopped all along may have subscribers, which must learn what they missed. */
void weft__topic_discovery_on_finished(struct topic_core *core, struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &WEFT_CONTAINER_OF(core, struct topic_endpoint, core)->connections) {
		const struct connection *first = CONNECTION(at)->first;

		if (CONNECTION(at)->peer.is_undiscovered && (!first || !first->peer.version))
			weft__topic_leave_tail(core, stream, &CONNECTION(at)->peer);
	}
}

/* Its interest may have come over another connection than the one that we made. */
void weft__topic_discovery_note(struct connection *first)
{
	if (first->endpoint->unanswered_count && first->peer.version)
		WEFT_LIST_FOR_EACH(at, &first->endpoint->connections)
			if (CONNECTION(at)->first == first)
				weft__topic_discovered(CONNECTION(at));
}
