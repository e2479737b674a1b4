/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A monitor is a registry watch that remembers what it has reported. The log does not say why a session ended, so it asks the
 * overlay whether the instance's member is alive.
 */
#include "coordination/counters.h"

#include <stdlib.h>
#include <string.h>
#include <weft/group.h>
#include <weft/members.h>

#define RETRY_NS UINT64_C(100000000)

struct monitored {
	struct weft_list link;
	bool is_unconfirmed; /* not listed again since the watch restarted */
	struct weft_instance instance;
};

struct down_member {
	struct weft_list link;
	char name[];
};

struct weft_monitor {
	struct weft_control *control;
	weft_monitor_fn *on_event;
	void *user;
	struct weft_registry_watch *watch;
	struct weft_members_watch *overlay;
	struct weft_timer retry;
	struct weft_list instances, down_members;
	bool knows_overlay, has_reported;
	bool is_reporting, is_closed; /* a callback may close it, and it is freed afterwards */
	char scope[];
};

const char *weft_monitor_event_name(enum weft_monitor_event event)
{
	static const char *const names[] = {"up", "absent", "left", "exited", "host-lost", "gone"};

	return (size_t)event < sizeof names / sizeof *names ? names[event] : "unknown";
}

/* The link is the first field of both kinds of entry. */
static void free_all(struct weft_list *list)
{
	WEFT_LIST_FOR_EACH(at, list)
		free(at);
	weft_list_init(list);
}

/* ---- which members are down ---- */

static struct down_member *find_down(struct weft_monitor *monitor, const char *name)
{
	WEFT_LIST_FOR_EACH(at, &monitor->down_members)
		if (strcmp(WEFT_CONTAINER_OF(at, struct down_member, link)->name, name) == 0)
			return WEFT_CONTAINER_OF(at, struct down_member, link);
	return NULL;
}

static void note_member(struct weft_monitor *monitor, const struct weft_overlay_member *member)
{
	struct down_member *down = find_down(monitor, member->name);
	bool is_down = member->state != WEFT_OVERLAY_ALIVE && member->reason != WEFT_OVERLAY_EXPIRED;
	size_t name_bytes = strlen(member->name) + 1;

	if (down && !is_down) {
		weft_list_remove(&down->link);
		free(down);
	} else if (!down && is_down) {
		down = malloc(sizeof *down + name_bytes);
		if (!down) {
			monitor->knows_overlay = false;
			return;
		}
		memcpy(down->name, member->name, name_bytes);
		weft_list_push_back(&monitor->down_members, &down->link);
	}
}

static void on_overlay(enum weft_members_event event, const struct weft_overlay_member *member, void *user)
{
	struct weft_monitor *monitor = user;

	if (member)
		note_member(monitor, member);
	else
		monitor->knows_overlay = event == WEFT_MEMBERS_SNAPSHOT_END;
	if (event == WEFT_MEMBERS_SNAPSHOT_BEGIN)
		free_all(&monitor->down_members);
}

static enum weft_monitor_event cause_of_expiry(struct weft_monitor *monitor, const struct weft_instance *instance)
{
	if (!monitor->knows_overlay)
		return WEFT_MONITOR_GONE;
	return find_down(monitor, instance->member) ? WEFT_MONITOR_HOST_LOST : WEFT_MONITOR_EXITED;
}

/* ---- instances ---- */

static void report(struct weft_monitor *monitor, enum weft_monitor_event event, const struct weft_instance *instance)
{
	if (monitor->is_closed)
		return;
	monitor->has_reported = true;
	weft__coordination_count(COUNTER_MONITOR_FAILURES, event >= WEFT_MONITOR_EXITED);
	monitor->on_event(event, instance, monitor->user);
}

static struct monitored *monitored_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct monitored, link);
}

static struct monitored *find(struct weft_monitor *monitor, uint64_t token)
{
	WEFT_LIST_FOR_EACH(at, &monitor->instances)
		if (monitored_at(at)->instance.token == token)
			return monitored_at(at);
	return NULL;
}

static void doubt_all(struct weft_monitor *monitor)
{
	WEFT_LIST_FOR_EACH(at, &monitor->instances)
		monitored_at(at)->is_unconfirmed = true;
}

static void retry_later(struct weft_monitor *monitor)
{
	struct weft_worker *worker = weft_control_worker(monitor->control);

	weft_timer_set(worker, &monitor->retry, weft_worker_now(worker) + RETRY_NS);
}

static void update(struct weft_monitor *monitor, const struct weft_instance *instance)
{
	struct monitored *known = find(monitor, instance->token), *entry = known ? known : malloc(sizeof *entry);

	if (!entry) { /* a new watch lists it again */
		weft_registry_watch_close(&monitor->watch);
		retry_later(monitor);
		return;
	}
	entry->instance = *instance;
	entry->is_unconfirmed = false;
	if (known)
		return;
	weft_list_push_back(&monitor->instances, &entry->link);
	report(monitor, WEFT_MONITOR_UP, instance);
}

static void end(struct weft_monitor *monitor, struct monitored *entry, enum weft_monitor_event cause)
{
	if (!entry)
		return;
	weft_list_remove(&entry->link);
	report(monitor, cause, &entry->instance);
	free(entry);
}

static void on_synced(struct weft_monitor *monitor)
{
	WEFT_LIST_FOR_EACH(at, &monitor->instances)
		if (monitored_at(at)->is_unconfirmed)
			end(monitor, monitored_at(at), WEFT_MONITOR_GONE);
	if (!monitor->has_reported)
		report(monitor, WEFT_MONITOR_ABSENT, NULL);
}

static void destroy(struct weft_monitor *monitor)
{
	free_all(&monitor->instances);
	free_all(&monitor->down_members);
	free(monitor);
}

static void on_registry(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
			void *user)
{
	struct weft_monitor *monitor = user;

	(void)revision;
	monitor->is_reporting = true;
	switch (event) {
	case WEFT_REGISTRY_ADDED:
	case WEFT_REGISTRY_CHANGED:
		update(monitor, instance);
		break;
	case WEFT_REGISTRY_REMOVED:
		end(monitor, find(monitor, instance->token), WEFT_MONITOR_LEFT);
		break;
	case WEFT_REGISTRY_EXPIRED:
		end(monitor, find(monitor, instance->token), cause_of_expiry(monitor, instance));
		break;
	case WEFT_REGISTRY_RESET:
		doubt_all(monitor);
		break;
	case WEFT_REGISTRY_SYNCED:
		on_synced(monitor);
		break;
	}
	monitor->is_reporting = false;
	if (monitor->is_closed)
		destroy(monitor);
}

static void on_retry(struct weft_timer *timer, void *user)
{
	struct weft_monitor *monitor = user;

	(void)timer;
	doubt_all(monitor);
	if (weft_registry_watch(monitor->control, monitor->scope, on_registry, monitor, &monitor->watch) < 0)
		retry_later(monitor);
}

int weft_monitor_open(struct weft_control *control, const char *scope, weft_monitor_fn *on_event, void *user,
		      struct weft_monitor **out)
{
	size_t scope_bytes = scope ? strlen(scope) : 0;
	struct weft_monitor *monitor = calloc(1, sizeof *monitor + scope_bytes + 1);
	int rc;

	if (!monitor)
		return weft_set_error(WEFT_ENOMEM, "no memory for a monitor");
	monitor->control = control;
	monitor->on_event = on_event;
	monitor->user = user;
	memcpy(monitor->scope, scope ? scope : "", scope_bytes);
	weft_list_init(&monitor->instances);
	weft_list_init(&monitor->down_members);
	weft_timer_init(&monitor->retry, on_retry, monitor);
	weft__coordination_counters_open();
	rc = weft_registry_watch(control, scope, on_registry, monitor, &monitor->watch);
	if (rc < 0) {
		free(monitor);
		return rc;
	}
	rc = weft_members_watch(control, on_overlay, monitor, &monitor->overlay);
	if (rc < 0)
		weft_monitor_close(&monitor);
	else
		*out = monitor;
	return rc;
}

void weft_monitor_close(struct weft_monitor **monitor_ptr)
{
	struct weft_monitor *monitor = *monitor_ptr;

	*monitor_ptr = NULL;
	if (!monitor || weft_worker_forked(weft_control_worker(monitor->control)))
		return;
	weft_registry_watch_close(&monitor->watch);
	weft_members_watch_close(&monitor->overlay);
	weft_timer_cancel(weft_control_worker(monitor->control), &monitor->retry);
	monitor->is_closed = true;
	if (!monitor->is_reporting)
		destroy(monitor);
}
