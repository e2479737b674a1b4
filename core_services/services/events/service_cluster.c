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

struct member_state {
	uint64_t id;
	enum weft_overlay_state state;
};

static void print_name(const struct weft_overlay_member *member, void *stream)
{
	fwrite(member->name, strlen(member->name) + 1, 1, stream);
}

int weft__event_service_list_hosts(const struct weft_event_service *service, struct weft_rx *rx)
{
	char *names = NULL;
	size_t len_bytes;
	FILE *stream = open_memstream(&names, &len_bytes);
	int rc;

	if (!stream)
		return -WEFT_ENOMEM;
	if (service->mesh)
		weft_mesh_members(service->mesh, print_name, stream);
	else
		print_name(&(struct weft_overlay_member){.name = weft_node_name(service->node)}, stream);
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

static void on_event(const struct weft_event *event, void *user)
{
	struct weft_event_service *service = user;

	weft__event_rules_feed(service->rules, event, weft_worker_now(service->worker), on_match, service);
}

static void on_gap(const char *host, uint64_t from_ns, uint64_t to_ns, void *user)
{
	(void)user;
	weft_log(WEFT_LOG_INFO, "events", "the rules may have missed events of %s during %.3f s", host,
		 (double)(to_ns - from_ns) / 1e9);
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

int weft_event_service_set_rules(struct weft_event_service *service, const struct weft_value *rules)
{
	struct weft_event_filter filter = {.size = sizeof filter};
	const struct weft_event_subscription_opts opts = {.size = sizeof opts,
							  .filter = &filter,
							  .on_event = on_event,
							  .on_gap = on_gap,
							  .on_status = on_status,
							  .user = service,
							  .is_background = true};
	struct weft_event_subscription *subscription;
	int rc;

	weft_problem_clear("events", "rules");
	weft_events_close(&service->rule_reader);
	weft__event_rules_close(&service->rules);
	rc = rules ? weft__event_rules_open(rules, &service->rules) : 0;
	if (!service->rules)
		return rc;
	filter.types = weft__event_rules_types(service->rules);
	if (!*filter.types)
		return 0;
	return weft__events_open(service->node, service->worker, NULL, &service->rule_reader)
		       ?: weft_events_subscribe(service->rule_reader, &opts, &subscription);
}
