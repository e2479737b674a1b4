/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A watch of the registry: a list at one revision, then the changes after it; and both anew if that fails.
 */
#include "client/client.h"
#include "registry/name.h"
#include "registry/record.h"
#include "state/store.h"

#include <stdlib.h>
#include <weft/registry.h>

#define RETRY_NS UINT64_C(100000000)

struct weft_registry_watch {
	struct weft_control *control;
	struct client_observer observer;
	struct name scope;
	struct key prefix;
	struct weft_timer start;
	bool listing; /* a scan cannot be called off, so its end frees a watch that was closed meanwhile */
	bool closed;
	bool has_told;
	uint64_t node_id; /* of the instance that was read last */
	struct client_watch *changes;
	weft_registry_watch_fn *on_event;
	void *user;
};

/* The watch may be gone afterwards. */
static void tell(struct weft_registry_watch *watch, enum weft_registry_event event,
		 const struct weft_instance *instance, uint64_t revision)
{
	watch->has_told = event != WEFT_REGISTRY_RESET;
	watch->on_event(event, instance, revision, watch->user);
}

static void start_over(struct weft_registry_watch *watch)
{
	struct weft_worker *worker = weft_control_worker(watch->control);

	weft__client_watch_close(&watch->changes);
	weft_timer_set(worker, &watch->start, weft_worker_now(worker) + RETRY_NS);
	if (watch->has_told)
		tell(watch, WEFT_REGISTRY_RESET, NULL, 0);
}

static enum weft_registry_event event_of(const Pb__Change *change)
{
	if (change->created)
		return change->created == change->revision ? WEFT_REGISTRY_ADDED : WEFT_REGISTRY_CHANGED;
	return change->cause == CHANGE_SESSION_ENDED ? WEFT_REGISTRY_EXPIRED : WEFT_REGISTRY_REMOVED;
}

static bool read_instance(struct weft_registry_watch *watch, const Pb__Change *change, struct weft_instance *out)
{
	const ProtobufCBinaryData *record = change->created ? &change->value : &change->before;

	if (!weft__record_decode(record->data, record->len, out))
		return false;
	watch->node_id = weft__record_node_id(record->data);
	return true;
}

uint64_t weft__registry_watch_node_id(const struct weft_registry_watch *watch)
{
	return watch->node_id;
}

static void on_change(int status, const Pb__Change *change, bool more, const struct client_watcher *watcher)
{
	struct weft_instance instance;

	(void)more;
	if (status == 0 && read_instance(watcher->user, change, &instance))
		tell(watcher->user, event_of(change), &instance, change->revision);
	else if (status != -WEFT_EUNREACHABLE) /* nothing newer will come, and a route may go on with the old */
		start_over(watcher->user);
}

static int on_listed(const Pb__Change *change, uint64_t as_of, void *user)
{
	struct weft_registry_watch *watch = user;
	struct weft_instance instance;

	if (watch->closed)
		return -WEFT_ECANCELED;
	if (read_instance(watch, change, &instance))
		tell(watch, WEFT_REGISTRY_ADDED, &instance, as_of);
	return 0;
}

static void on_list_end(int status, uint64_t as_of, void *user)
{
	struct weft_registry_watch *watch = user;
	struct client_watcher watcher = {.tell = on_change, .user = watch};

	watch->listing = false;
	if (watch->closed)
		free(watch);
	else if (status == 0 &&
		 weft__client_watch(watch->control, watch->prefix, as_of + 1, watcher, &watch->changes) == 0)
		tell(watch, WEFT_REGISTRY_SYNCED, NULL, as_of);
	else if (status != -WEFT_ECLOSED && status != -WEFT_EUNREACHABLE)
		start_over(watch);
}

static int start_listing(struct weft_registry_watch *watch)
{
	struct client_scan scan = {.prefix = watch->prefix,
				   .how = WEFT_CONFIG_STALE,
				   .each = on_listed,
				   .end = on_list_end,
				   .user = watch};
	int rc = weft__client_scan(watch->control, &scan, WEFT_NEVER);

	watch->listing = rc == 0;
	return rc;
}

static void on_start(struct weft_timer *timer, void *user)
{
	(void)timer;
	if (start_listing(user) < 0)
		start_over(user);
}

static void on_close(struct client_observer *observer)
{
	struct weft_registry_watch *watch = WEFT_CONTAINER_OF(observer, struct weft_registry_watch, observer);

	weft_registry_watch_close(&watch);
}

/* token is NULL for a whole scope. */
static int open_watch(struct weft_control *control, const char *scope, const uint64_t *token,
		      weft_registry_watch_fn *on_event, void *user, struct weft_registry_watch **out)
{
	struct weft_registry_watch *watch = malloc(sizeof *watch);
	int rc;

	if (!watch)
		return weft_set_error(WEFT_ENOMEM, "no memory for a watch of the registry");
	*watch = (struct weft_registry_watch){.control = control,
					      .observer.on_close = on_close,
					      .on_event = on_event,
					      .user = user};
	weft_timer_init(&watch->start, on_start, watch);
	rc = token ? weft__name_parse(&watch->scope, scope)
		   : weft__name_parse_scope(&watch->scope, scope, &watch->prefix);
	if (rc == 0 && token)
		watch->prefix = weft__name_record_key(&watch->scope, *token);
	if (rc == 0)
		rc = start_listing(watch);
	if (rc < 0) {
		free(watch);
		return rc;
	}
	weft__client_observe(control, &watch->observer);
	*out = watch;
	return 0;
}

int weft_registry_watch(struct weft_control *control, const char *scope, weft_registry_watch_fn *on_event, void *user,
			struct weft_registry_watch **out)
{
	return open_watch(control, scope, NULL, on_event, user, out);
}

int weft_registry_watch_instance(struct weft_control *control, const char *name, uint64_t token,
				 weft_registry_watch_fn *on_event, void *user, struct weft_registry_watch **out)
{
	return open_watch(control, name, &token, on_event, user, out);
}

void weft_registry_watch_close(struct weft_registry_watch **watch_ptr)
{
	struct weft_registry_watch *watch = *watch_ptr;

	*watch_ptr = NULL;
	if (!watch || weft_worker_forked(weft_control_worker(watch->control)))
		return;
	weft_list_remove(&watch->observer.link);
	weft_timer_cancel(weft_control_worker(watch->control), &watch->start);
	weft__client_watch_close(&watch->changes);
	watch->closed = true;
	if (!watch->listing)
		free(watch);
}
