/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The graceful shutdown of an instance.
 */
#include "client/drain.h"
#include "client/registration.h"
#include "client/registry_wait.h"

#include <sys/param.h>
#include <weft/log.h>

#define CONFIRMATION_MAX_NS (10000 * CLIENT_MS) /* so that a stopped caller cannot hold up a restart */
/* Plain senders and older routes confirm nothing, so only their silence counts. */
#define QUIET_NS (100 * CLIENT_MS)
#define QUIET_WITH_SENDERS_NS (2000 * CLIENT_MS) /* above the second for which a route awaits a successor */

/* Probes cannot be told from other empty requests, and would prolong the wait. */
static void stop_probes(struct weft_control *control, const struct name *name)
{
	struct registration *registration = weft__registration_find(control, name);

	if (!registration || !registration->wanted || !*registration->wish.probe)
		return;
	*registration->wish.probe = 0;
	registration->outdated = true;
	registration_kick(registration);
}

/* Leaves half of the time for unregistering. */
static uint64_t confirmation_wait_ns(uint64_t active_ns, uint64_t deadline_ns)
{
	return MIN(CONFIRMATION_MAX_NS, (deadline_ns - MIN(active_ns, deadline_ns)) / 2);
}

static int wait_until_quiet(struct weft_control *control, const struct name *name, struct weft_channel *channel,
			    uint64_t deadline_ns)
{
	uint64_t active_ns = 0, last_traffic = UINT64_MAX;
	struct weft__channel_activity activity;
	int rc;

	do {
		uint64_t now_ns = weft_clock_now(weft_clock_real());

		activity = weft__channel_activity(channel, drain_key_of(name));
		if (activity.received_messages != last_traffic || activity.transfers)
			active_ns = now_ns;
		last_traffic = activity.received_messages;
		if (activity.unanswered)
			rc = weft_set_error_static(WEFT_EAGAIN, "requests are still unanswered");
		else if (activity.transfers)
			rc = weft_set_error_static(WEFT_EAGAIN, "a request or reply is still being transferred");
		else if (activity.unconfirmed && now_ns - active_ns < confirmation_wait_ns(active_ns, deadline_ns))
			rc = weft_set_error_static(WEFT_EAGAIN, "a caller has not confirmed the drain");
		else if (now_ns - active_ns < (activity.lanes ? QUIET_WITH_SENDERS_NS : QUIET_NS))
			rc = weft_set_error_static(WEFT_EAGAIN, "callers may still be sending");
		else
			rc = 0;
	} while (registry_waits_on(control, deadline_ns, &rc));
	if (rc == 0 && activity.unconfirmed)
		weft_log(WEFT_LOG_WARN, "registry",
			 "name %s: not all callers have confirmed the drain, so their next requests may fail",
			 name_text(name));
	return rc;
}

int weft_registry_shutdown(struct weft_control *control, const char *name, struct weft_channel *channel,
			   uint64_t deadline_ns)
{
	struct registration *registration;
	struct weft_error_scope scope;
	struct client_wait wait;
	struct name parsed;
	int rc = weft__client_wait_begin(control, &wait) ?: weft__name_parse(&parsed, name);

	if (rc < 0)
		return rc;
	if (!channel)
		return weft_set_error(WEFT_EINVAL, "the shutdown of %s needs the channel that it serves", name);
	registration = weft__registration_find(control, &parsed);
	if (!registration || !registration->wanted)
		return weft_set_error(WEFT_ENOENT, "this connection has not registered %s", name_text(&parsed));
	weft_error_scope_begin(&scope);
	rc = registration->held.token ? weft_registry_drain(control, name, registration->held.token, true, deadline_ns)
				      : -WEFT_ENOENT;
	if (rc == -WEFT_ENOENT) /* the instance was lost with its session, and must not come back */
		rc = weft_registry_unregister(control, name, deadline_ns);
	if (rc == 0) {
		stop_probes(control, &parsed);
		rc = wait_until_quiet(control, &parsed, channel, deadline_ns);
	}
	if (rc == 0)
		rc = weft_registry_unregister(control, name, deadline_ns);
	return weft_error_scope_end(&scope, rc);
}
