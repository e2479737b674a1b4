/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the service does for the cluster as a whole: it lists the hosts, records their deaths, and applies the rules.
 */
#include "events/client.h"
#include "events/service.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft_internal/event_rules.h>

struct member_state {
	uint64_t id;
	enum weft_overlay_state state;
};

struct host_list {
	const struct weft_mesh *mesh;
	FILE *stream;
};

static void ignore_member(const struct weft_overlay_member *member, void *user)
{
	(void)member;
	(void)user;
}

static void print_name(const struct weft_mesh_host *host, void *user)
{
	const struct host_list *list = user;

	if (list->mesh && !weft_mesh_find(list->mesh, host->id, ignore_member, NULL))
		fwrite(EVENTS_HOST_ABSENT, sizeof EVENTS_HOST_ABSENT, 1, list->stream);
	fwrite(host->name, strlen(host->name) + 1, 1, list->stream);
}

int weft__event_service_list_hosts(const struct weft_event_service *service, struct weft_rx *rx)
{
	char *names = NULL;
	size_t len_bytes;
	FILE *stream = open_memstream(&names, &len_bytes);
	struct host_list list = {service->mesh, stream};
	int rc;

	if (!stream)
		return -WEFT_ENOMEM;
	if (service->mesh)
		weft_mesh_roster(service->mesh, print_name, &list);
	else
		print_name(&(struct weft_mesh_host){.name = weft_node_name(service->node)}, &list);
	rc = fclose(stream) == 0 ? weft_reply(rx, names, len_bytes) : -WEFT_ENOMEM;
	free(names);
	return rc;
}

/* All members see a death, and the live one with the lowest id records it. */
static void report(struct weft_event_service *service, const struct weft_overlay_member *member, const char *type)
{
	char data[WEFT_NAME_MAX + 64];
	struct weft_event event = {.type = type, .correlation = member->name, .data = data};

	for (const struct member_state *at = service->members; at < service->members + service->member_count; at++)
		if (at->id < service->host && at->id != member->id && at->state == WEFT_OVERLAY_ALIVE)
			return;
	event.len_bytes = (size_t)snprintf(data, sizeof data, "{\"member\":\"%.64s\",\"reason\":\"%s\"}", member->name,
					   weft_overlay_reason_name(member->reason));
	weft_event_service_emit(service, &event);
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct weft_event_service *service = user;
	struct member_state *known = service->members;
	bool is_down = member->state >= WEFT_OVERLAY_DEAD;

	if (is_down || member->reason == WEFT_OVERLAY_RESTARTED)
		weft__event_service_fail_reads(service, member->id, is_down ? -WEFT_EUNREACHABLE : -WEFT_EAGAIN);
	while (known && known < service->members + service->member_count && known->id != member->id)
		known++;
	if (!known || known == service->members + service->member_count) {
		known = reallocarray(service->members, service->member_count + 1, sizeof *known);
		if (!known)
			return;
		service->members = known;
		known += service->member_count++;
	} else if (member->id != service->host && is_down && known->state < WEFT_OVERLAY_DEAD) {
		report(service, member, member->state == WEFT_OVERLAY_DEAD ? "weft.member.died" : "weft.member.left");
	} else if (member->id != service->host && member->reason == WEFT_OVERLAY_RECOVERED &&
		   known->state == WEFT_OVERLAY_DEAD) {
		report(service, member, "weft.member.recovered");
	}
	*known = (struct member_state){member->id, member->state};
	if (member->reason == WEFT_OVERLAY_EXPIRED)
		*known = service->members[--service->member_count];
}

static void on_undelivered(uint64_t member, uint64_t count, void *service)
{
	(void)count;
	weft__event_service_fail_reads(service, member, -WEFT_EAGAIN);
}

int weft_event_service_attach(struct weft_event_service *service, struct weft_mesh *mesh)
{
	const struct weft_mesh_service calls = {.size = sizeof calls,
						.on_message = weft__event_service_on_message,
						.on_member = on_member,
						.on_undelivered = on_undelivered,
						.user = service};
	int rc;

	if (service->mesh)
		(void)weft_mesh_serve(service->mesh, WEFT_EVENT_MESH_SERVICE, NULL);
	weft__event_service_fail_reads(service, 0, -WEFT_EUNREACHABLE);
	free(service->members);
	service->members = NULL;
	service->member_count = 0;
	rc = mesh ? weft_mesh_serve(mesh, WEFT_EVENT_MESH_SERVICE, &calls) : 0;
	service->mesh = rc == 0 ? mesh : NULL;
	if (service->mesh)
		weft_mesh_members(mesh, on_member, service);
	return rc;
}

/* ---- rules: an ordinary subscriber, whose weftd is this one ---- */

static void on_match(const struct weft_event *event, void *service)
{
	weft_event_service_emit(service, event);
}

/* The position in the host's store at which the rules began to run here. */
static uint64_t start_in(const struct weft_event_service *service, const struct host_reader *host)
{
	return host->start.latest + service->replayed_ns;
}

static void on_event(const struct weft_event *event, void *user)
{
	struct weft_event_service *service = user;
	const struct host_reader *host = service->replayed_ns
						 ? weft__subscription_host(service->rule_subscription, event->host)
						 : NULL;
	uint64_t now_ns = weft_worker_now(service->worker);

	if (host && host->position < start_in(service, host))
		weft__event_rules_replay(service->rules, event, start_in(service, host) - host->position, now_ns,
					 on_match, service);
	else
		weft__event_rules_feed(service->rules, event, now_ns, on_match, service);
}

static void on_gap(const char *name, uint64_t from_ns, uint64_t to_ns, void *user)
{
	struct weft_event_service *service = user;
	const struct host_reader *host = weft__subscription_host(service->rule_subscription, name);

	(void)from_ns;
	if (!host || to_ns > start_in(service, host)) /* the report of the takeover covers what is earlier */
		weft__event_rules_report_gap("store", name, on_match, service);
}

static void on_status(const char *host, int status, void *user)
{
	(void)user;
	if (!host && status == -WEFT_EACCES) {
		weft_log(WEFT_LOG_WARN, "events", "the event rules cannot run: %s", weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_WARNING, "events", "rules", WEFT_NEVER, "cannot run: %s",
				   weft_last_error());
	}
}

static int set_rules(struct weft_event_service *service, const struct weft_value *rules, bool is_takeover)
{
	struct weft_event_filter filter = {.size = sizeof filter};
	const struct weft_event_subscription_opts opts = {.size = sizeof opts,
							  .filter = &filter,
							  .on_event = on_event,
							  .on_gap = on_gap,
							  .on_status = on_status,
							  .user = service,
							  .is_background = true};
	struct event_rules *previous = service->rules;
	bool continues;
	int rc;

	weft_problem_clear("events", "rules");
	weft_events_close(&service->rule_reader);
	service->rules = NULL;
	rc = rules ? weft__event_rules_open(rules, &service->rules) : 0;
	continues = service->rules && previous && weft__event_rules_inherit(service->rules, previous);
	weft__event_rules_close(&previous);
	if (!service->rules)
		return rc;
	filter.types = weft__event_rules_types(service->rules);
	if (!*filter.types)
		return 0;
	rc = weft__events_open(service->node, service->worker, NULL, &service->rule_reader)
		     ?: weft_events_subscribe(service->rule_reader, &opts, &service->rule_subscription);
	if (rc < 0)
		return rc;
	service->replayed_ns = is_takeover && !continues ? MIN(weft__event_rules_horizon_ns(service->rules),
							       service->rule_subscription->start - 1)
							 : 0;
	service->rule_subscription->start -= service->replayed_ns;
	if (is_takeover || continues) /* the previous subscription may have been behind */
		weft__event_rules_report_gap(is_takeover ? "leader" : "rules", "", on_match, service);
	return 0;
}

int weft_event_service_set_rules(struct weft_event_service *service, const struct weft_value *rules)
{
	return set_rules(service, rules, false);
}

int weft__event_service_take_over_rules(struct weft_event_service *service, const struct weft_value *rules)
{
	return set_rules(service, rules, true);
}
