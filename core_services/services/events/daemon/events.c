/* SPDX-License-Identifier: Apache-2.0 */
#include "events.h"
#include "access/access.h"

#include "config_event.h"
#include "runtime/service.h"

#include <jansson.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft/event_service.h>
#include <weft/instance.h>
#include <weft/problem.h>
#include <weft_internal/event_rules.h>
#include <weft_internal/link_log.h>
#include <weft_internal/mesh_services.h>

_Static_assert(WEFT_EVENT_MESH_SERVICE == WEFT__MESH_EVENTS, "the public number is the listed one");

#define QUEUED_MAX_BYTES (16u << 20)
#define BATCH_BYTES (48u << 10)
#define RULES_NAMESPACE "weft"
#define RULES_PATH "events/rules"
#define TAKEOVER "takeover" /* the correlation id of queued rules that an earlier leader has applied */

/* Events of one type, or with type NULL the encoded rules, on the way to the overlay's thread. */
struct queued_event {
	struct weft_list link;
	const char *type;
	char correlation[WEFT_EVENT_CORRELATION_MAX + 1];
	size_t len_bytes;
	char data[]; /* of each event, with a zero byte */
};

struct own_events {
	struct weft_event_service *store;          /* the overlay thread's */
	_Atomic enum weft_log_level printed_level; /* guards no other data, so relaxed */
	struct weft_work_item item;
	pthread_mutex_t lock;       /* for the rest */
	struct weft_worker *worker; /* NULL: there is no service */
	struct weft_list list;
	size_t len_bytes, dropped;
};

/* Configuration changes travel in batches: a wake-up of the overlay's thread for each would cost more than the change. */
struct change_summary {
	struct own_events *own;
	const char *self;
	bool is_leader;
	uint64_t revision;  /* of the transaction whose event is begun: there is one for all its keys */
	uint64_t key_count; /* 0: none is begun */
	size_t event_count;
	char *end;
	char batch[BATCH_BYTES + CONFIG_EVENT_MAX_BYTES];
};

/* The service's state, which belongs to the runner. */
struct event_observer {
	uint64_t term;           /* in which it leads, or 0 */
	uint64_t revision;       /* that it has seen */
	uint64_t rules_revision; /* that it applies, or 0 */
	bool has_served;
	bool has_taken_over; /* it has served as the leader since it last was none, so further rules are new */
	struct change_summary summary;
	_Alignas(max_align_t) char rules[1 << 16];
};

static struct own_events *own_of(const struct weftd_service *service)
{
	return service->context->config->events;
}

/* ---- on the overlay's thread ---- */

static void apply_rules(struct own_events *own, const struct queued_event *queued)
{
	struct weft_value rules;
	bool has_rules = weft_value_decode(queued->data, queued->len_bytes, &rules) == 0;

	if ((strcmp(queued->correlation, TAKEOVER) == 0
		     ? weft__event_service_take_over_rules
		     : weft_event_service_set_rules)(own->store, has_rules ? &rules : NULL) < 0) {
		weft_log(WEFT_LOG_ERROR, "events", "the event rules are ignored: %s", weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_WARNING, "events", "rules", WEFT_NEVER, "are ignored: %s",
				   weft_last_error());
	} else if (has_rules) {
		weft_log(WEFT_LOG_INFO, "events", "applies %zu event rules", weft_value_count(&rules));
	}
}

static void emit_all(struct own_events *own, const struct queued_event *queued)
{
	struct weft_event event = {.type = queued->type, .correlation = queued->correlation};

	for (size_t at = 0; at < queued->len_bytes; at += event.len_bytes + 1) {
		event.data = queued->data + at;
		event.len_bytes = strlen(queued->data + at);
		weft_event_service_emit(own->store, &event);
	}
}

static void drain(struct weft_work_item *item, unsigned int events)
{
	struct own_events *own = WEFT_CONTAINER_OF(item, struct own_events, item);
	struct queued_event *queued;
	size_t dropped;

	(void)events;
	do {
		struct weft_list *link;

		pthread_mutex_lock(&own->lock);
		link = weft_list_pop_front(&own->list);
		queued = link ? WEFT_CONTAINER_OF(link, struct queued_event, link) : NULL;
		own->len_bytes -= queued ? sizeof *queued + queued->len_bytes : 0;
		dropped = link ? 0 : own->dropped;
		own->dropped -= dropped;
		pthread_mutex_unlock(&own->lock);
		if (queued && own->store && !queued->type)
			apply_rules(own, queued);
		else if (queued && own->store)
			emit_all(own, queued);
		free(queued);
	} while (queued);
	if (dropped)
		weft_log(WEFT_LOG_WARN, "events", "%zu of weftd's own events were dropped: too many came at once",
			 dropped);
}

static void set_worker(struct own_events *own, struct weft_worker *worker)
{
	pthread_mutex_lock(&own->lock);
	if (own->worker)
		weft_work_cancel(own->worker, &own->item);
	own->worker = worker;
	pthread_mutex_unlock(&own->lock);
}

static void events_close(struct weftd_service *service)
{
	struct own_events *own = own_of(service);

	set_worker(own, NULL);
	drain(&own->item, 0);
	weft_event_service_close(&own->store);
}

static int events_open(struct weftd_service *service)
{
	const struct service_context *context = service->context;
	const struct service_config *config = context->config;
	struct own_events *own = config->events;
	const struct weft_event_service_opts opts = {.size = sizeof opts,
						     .memory_bytes = config->event_memory_bytes,
						     .dir = config->event_dir,
						     .authorize = access_authorize,
						     .authorize_user = config->access};
	int rc;

	set_worker(own, context->worker);
	rc = weft_event_service_open(context->node, context->worker, &opts, &own->store);
	if (rc == 0)
		return 0;
	events_close(service);
	return config->blame(config->settings, opts.dir && rc != -WEFT_ENOMEM ? "event_dir" : "event_memory", rc);
}

static int events_attach(struct weftd_service *service)
{
	(void)weft_event_service_attach(own_of(service)->store,
					service->context->mesh); /* its number is free in a new mesh */
	return 0;
}

static void events_detach(struct weftd_service *service)
{
	(void)weft_event_service_attach(own_of(service)->store, NULL);
}

static bool events_hand_over(struct weftd_service *service)
{
	return weft_event_service_hand_over(own_of(service)->store) == 0;
}

void events_emit(struct own_events *own, const struct weft_event *event)
{
	weft_event_service_emit(own->store, event);
}

/* ---- on any thread ---- */

static bool post(struct own_events *own, const char *type, const char *correlation, const void *data, size_t len_bytes,
		 size_t count)
{
	struct queued_event *queued = malloc(sizeof *queued + len_bytes);
	bool is_queued;

	if (queued) {
		*queued = (struct queued_event){.type = type, .len_bytes = len_bytes};
		snprintf(queued->correlation, sizeof queued->correlation, "%.*s", WEFT_EVENT_CORRELATION_MAX,
			 correlation);
		memcpy(queued->data, data, len_bytes);
	}
	pthread_mutex_lock(&own->lock);
	is_queued = queued && own->worker && own->len_bytes < QUEUED_MAX_BYTES;
	if (is_queued) {
		weft_list_push_back(&own->list, &queued->link);
		own->len_bytes += sizeof *queued + len_bytes;
		weft_work_post(own->worker, &own->item, 1);
	} else if (own->worker) {
		own->dropped += count;
	}
	pthread_mutex_unlock(&own->lock);
	if (!is_queued)
		free(queued);
	return is_queued;
}

void events_record(struct own_events *own, const char *type, const char *correlation, json_t *data)
{
	char *text = json_dumps(data, JSON_COMPACT);

	post(own, type, correlation, text ?: "{}", strlen(text ?: "{}") + 1, 1);
	free(text);
	json_decref(data);
}

json_t *events_text(const char *text)
{
	json_t *json = json_string(text);
	char ascii[1200];

	if (json || !text)
		return json;
	snprintf(ascii, sizeof ascii, "%s", text);
	for (char *at = ascii; *at; at++)
		if (*at & 0x80)
			*at = '?';
	return json_string(ascii);
}

static void log_sink(enum weft_log_level level, const char *component, const char *line, void *user)
{
	struct own_events *own = user;
	bool is_failover = strcmp(component, "fallback") == 0 && strstr(line, LINK_LOG_FALLBACK);

	if (level <= atomic_load_explicit(&own->printed_level, memory_order_relaxed))
		weft_log_to_stderr(level, component, line, NULL);
	if (level <= WEFT_LOG_WARN)
		events_record(own, is_failover ? "weft.link.failover" : "weft.warning", component,
			      json_pack("{ss so}", "component", component, "message", events_text(line)));
}

/* ---- on the runner ---- */

int events_create(struct own_events **out)
{
	struct own_events *own = malloc(sizeof *own);

	if (!own)
		return weft_set_error(WEFT_ENOMEM, "no memory for weftd's events");
	*own = (struct own_events){.item.run = drain, .lock = PTHREAD_MUTEX_INITIALIZER};
	weft_list_init(&own->list);
	*out = own;
	return 0;
}

void events_set_log_level(struct own_events *own, enum weft_log_level level)
{
	atomic_store_explicit(&own->printed_level, level, memory_order_relaxed);
	weft_log_set_sink(log_sink, level > WEFT_LOG_WARN ? level : WEFT_LOG_WARN, own);
}

static void post_batch(struct change_summary *summary)
{
	if (summary->event_count)
		post(summary->own, "weft.config.changed", "", summary->batch, (size_t)(summary->end - summary->batch),
		     summary->event_count);
	summary->event_count = 0;
	summary->end = summary->batch;
}

static void finish_transaction(struct change_summary *summary)
{
	if (!summary->key_count)
		return;
	summary->end = config_event_end(summary->end, summary->key_count);
	summary->key_count = 0;
	summary->event_count++;
	if (summary->end >= summary->batch + BATCH_BYTES)
		post_batch(summary);
}

struct instance_events {
	const char *kind; /* the first capability, which libweft-coordination sets */
	const char *added, *removed, *lost, *loaded;
};

static const struct instance_events *events_of(const struct weft_instance *instance)
{
	static const struct instance_events table[] = {
		{"weft.lock", "weft.lock.requested", "weft.lock.released", "weft.lock.lost", NULL},
		{"weft.election", "weft.election.joined", "weft.election.left", "weft.election.lost",
		 "weft.election.won"},
		{"weft.barrier", "weft.barrier.reached", "weft.barrier.left", "weft.barrier.lost", NULL},
		{"weft.group", "weft.group.joined", "weft.group.left", "weft.group.lost", NULL},
		{"", "weft.service.added", "weft.service.removed", "weft.service.lost", NULL},
	};
	const struct instance_events *row = table;
	size_t len = strcspn(instance->capabilities, ",");

	while (*row->kind && (strlen(row->kind) != len || strncmp(instance->capabilities, row->kind, len) != 0))
		row++;
	return row;
}

static void record_instance(struct own_events *own, const struct weft_member_change *change)
{
	const struct weft_instance *instance = change->instance;
	const struct instance_events *events = events_of(instance);
	const char *type = instance->load ? events->loaded : NULL;

	if (change->is_new)
		type = events->added;
	else if (change->is_deleted)
		type = change->member ? events->removed : events->lost;
	if (type == events->lost && !*events->kind)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "instance", instance->peer, WEFT_PROBLEM_RECENT_NS,
				   "has ended on %s without unregistering", instance->member);
	if (type)
		events_record(own, type, instance->name,
			      json_pack("{ss ss so* sI sb}", "name", instance->name, "member", instance->member,
					"program", events_text(instance->program), "token", (json_int_t)instance->token,
					"unique", instance->unique));
}

/* Every member applies a change. The one whose program made it records it, and the leader those that no program made. */
static void on_change(const struct weft_member_change *change, void *user)
{
	struct change_summary *summary = user;

	if (change->member ? strcmp(change->member, summary->self) != 0 : !summary->is_leader)
		return;
	if (change->revision != summary->revision)
		finish_transaction(summary);
	if (change->instance) {
		if (!summary->key_count) /* events stay in the order of their revisions */
			post_batch(summary);
		record_instance(summary->own, change);
	} else if (summary->key_count++ == 0) {
		summary->revision = change->revision;
		summary->end = config_event_begin(summary->end, change);
	}
}

/* The leader alone applies the rules, so that each match is reported once. */
static void update_rules(struct own_events *own, struct event_observer *observed, const struct weft_member *member)
{
	struct weft_config_entry entry = {0};
	int rc = observed->term ? weft_member_config_get(member, RULES_NAMESPACE, RULES_PATH, observed->rules,
							 sizeof observed->rules, &entry)
				: -WEFT_ENOENT;

	if (rc == -WEFT_ETRUNCATED)
		entry.revision = UINT64_MAX;
	if (entry.revision == observed->rules_revision ||
	    !post(own, NULL, observed->has_taken_over ? "" : TAKEOVER, observed->rules,
		  rc < 0 ? 0 : weft_value_encode(&entry.value, NULL, 0), 1))
		return;
	weft_problem_clear("key", RULES_PATH);
	if (rc == -WEFT_ETRUNCATED) {
		weft_log(WEFT_LOG_ERROR, "events", "the event rules are ignored: %s", "they exceed 64 KiB");
		weft_problem_raise(WEFT_PROBLEM_WARNING, "key", RULES_PATH, WEFT_NEVER,
				   "is ignored: it exceeds 64 KiB");
	}
	observed->rules_revision = entry.revision;
}

/* Records what has happened in the member since the last call. */
static void events_observe(struct weftd_service *service)
{
	const struct weft_member *member = service->context->member;
	const char *name = weft_node_name(service->context->node);
	struct own_events *own = own_of(service);
	struct event_observer *observed = service->state;
	struct change_summary *summary = &observed->summary;
	uint64_t previous_term = observed->term;

	observed->term = weft_member_leader_term(member);
	summary->own = own;
	summary->self = name;
	summary->is_leader = observed->term != 0;
	summary->end = summary->batch;
	update_rules(own, observed, member);
	observed->has_taken_over = observed->term &&
				   (observed->has_taken_over || weft_member_phase(member) == WEFT_MEMBER_SERVING);
	if (observed->term && observed->term != previous_term)
		events_record(own, "weft.leader.elected", name,
			      json_pack("{ss sI}", "member", name, "term", (json_int_t)observed->term));
	/* Until it serves it replays its log, which is old news. */
	observed->revision = weft_member_changes(member, observed->revision, observed->has_served ? on_change : NULL,
						 summary);
	finish_transaction(summary);
	post_batch(summary);
	if (!observed->has_served && weft_member_phase(member) == WEFT_MEMBER_SERVING) {
		observed->has_served = true;
		events_record(own, "weft.member.started", name, json_pack("{ss}", "member", name));
	}
}

const struct service_ops events_service = {
	.state_bytes = sizeof(struct event_observer),
	.open = events_open,
	.attach = events_attach,
	.update = events_observe,
	.stop = events_observe,
	.hand_over = events_hand_over,
	.waits_for_subscribers = true,
	.detach = events_detach,
	.close = events_close,
};
