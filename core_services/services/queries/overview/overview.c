/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the overview. Each source is read on its own, because some will fail just when the overview is needed.
 */
#include "access/rules.h"
#include "enrollment/records.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/members.h>
#include <weft/raft.h>
#include <weft/registry.h>
#include <weft/switch.h>
#include <weft_internal/health.h>
#include <weft_internal/overview.h>

#define LOCAL_TIMEOUT_NS UINT64_C(2000000000) /* for what the local member answers by itself */
#define SERVICES_MAX 1000

static uint64_t after(uint64_t duration_ns)
{
	return weft_clock_now(weft_clock_real()) + duration_ns;
}

static void report_failure(json_t *view, const char *what)
{
	overview_report(view, NULL, false, "monitoring", what, "cannot be read: %s", weft_last_error());
}

/* ---- summaries ---- */

/* Gives the host in "NET:HOST:PORT" or "HOST:PORT". */
static json_t *host_of(const char *address, size_t len_bytes)
{
	const char *first = memchr(address, ':', len_bytes), *last = memrchr(address, ':', len_bytes);

	first = first != last && *address != '[' ? first + 1 : address;
	return json_stringn(first, last ? (size_t)(last - first) : 0);
}

/* Gives the members' names by IP address; null where members share one. */
static json_t *index_addresses(json_t *members)
{
	json_t *names = json_object(), *member;
	const char *name;

	json_object_foreach(members, name, member)
		for (const char *at = row_text(member, "addresses"); *at; at += *at == '+') {
			size_t len_bytes = strcspn(at, "+");
			json_t *host = host_of(at, len_bytes);
			const char *ip = json_string_value(host) ?: "";
			bool is_shared = json_object_get(names, ip) && strcmp(row_text(names, ip), name) != 0;

			json_object_set_new(names, ip, is_shared ? json_null() : json_string(name));
			json_decref(host);
			at += len_bytes;
		}
	return names;
}

/* The member that a link leads to, by its peer's name or address; else that name. */
static void name_target(const json_t *link, const json_t *members, const json_t *names, char *out, size_t size_bytes)
{
	const char *peer = row_text(link, "name"), *address = row_text(link, "address");
	json_t *host = host_of(address, strlen(address));
	const char *member = row_text(names, json_string_value(host) ?: "");

	snprintf(out, size_bytes, "%s", peer);
	if (*member && !json_object_get(members, out))
		snprintf(out, size_bytes, "%s", member);
	json_decref(host);
}

/* The programs of a host may differ, for example during an upgrade. */
static void add_cipher(json_t *pair, const char *cipher)
{
	const char *others = row_text(pair, "cipher");

	if (!strstr(others, cipher))
		json_object_set_new(pair, "cipher", json_sprintf("%s%s%s", others, *others ? "," : "", cipher));
}

/* One row for all links from one host to another. */
static json_t *join_links(const json_t *links, json_t *members)
{
	static const char *const sums[] = {"bytes_per_s", "recent_packets", "recent_lost"};
	json_t *names = index_addresses(members), *pairs = json_object(), *link;
	char target[WEFT_METRIC_TEXT_MAX + 1], key[2 * sizeof target];
	size_t i;

	json_array_foreach(links, i, link) {
		const char *state;
		json_t *pair;

		name_target(link, members, names, target, sizeof target);
		/* A link to a seed has no named peer yet, and a seed need not be up. */
		if (strncmp(target, WEFT_SWITCH_ANYONE, strlen(WEFT_SWITCH_ANYONE)) == 0)
			continue;
		state = row_text(json_object_get(members, target), "state");
		/* A dead member is one problem, not one for each link to it. */
		if (strcmp(target, row_text(link, "host")) == 0 || strcmp(state, "dead") == 0 ||
		    strcmp(state, "left") == 0)
			continue;
		snprintf(key, sizeof key, "%s %s", row_text(link, "host"), target);
		pair = row_find(pairs, key);
		json_object_update_new(pair, json_pack("{ss ss}", "host", row_text(link, "host"), "name", target));
		for (size_t j = 0; j < sizeof sums / sizeof *sums; j++)
			row_add(pair, sums[j], fmax(0, row_number(link, sums[j])));
		row_raise(pair, "rtt_ns", row_number(link, "rtt_ns"));
		if (json_object_get(link, "cipher"))
			add_cipher(pair, row_text(link, "cipher"));
		if (json_object_get(link, "down"))
			row_raise(pair, "down", 1);
		if (json_object_get(link, "neighbour"))
			json_object_set(pair, "neighbour", json_true());
		if (row_number(pair, "recent_packets") > 0)
			json_object_set_new(pair, "loss",
					    json_real(fmin(1, row_number(pair, "recent_lost") /
								      row_number(pair, "recent_packets"))));
	}
	json_decref(names);
	return rows_sorted(pairs, link_rank, SIZE_MAX);
}

static void add_summary(json_t *view, json_t *members, const json_t *summary)
{
	json_t *totals = json_object_get(view, "totals"), *host, *value;
	const char *field;
	size_t i;

	json_array_foreach(json_object_get(summary, "hosts"), i, host) {
		json_object_update_missing(row_find(members, row_text(host, "name")), host);
		json_object_foreach(host, field, value)
			if (strstr(field, "_per_s"))
				row_add(totals, field, json_number_value(value));
	}
	json_object_set_new(view, "links", join_links(json_object_get(summary, "links"), members));
	json_array_extend(json_object_get(view, "channels"), json_object_get(summary, "channels"));
	json_array_extend(json_object_get(view, "topics"), json_object_get(summary, "topics"));
	json_object_set(view, "raised", json_object_get(summary, "problems"));
}

/* ---- the cluster ---- */

static json_t *ask(const struct overview *overview, const char *request, uint64_t timeout_ns)
{
	char *text = NULL;
	int rc = weft_members_query(overview->control, request, after(timeout_ns), &text);
	json_t *reply = rc == 0 ? json_loads(text, 0, NULL) : NULL;

	if (rc == 0 && !reply)
		weft_set_error(WEFT_EPROTO, "the reply of weftd is not JSON");
	else if (rc == -WEFT_EINVAL)
		weft_set_error(rc, "the local weftd is too old: upgrade it");
	free(text);
	return reply;
}

static void add_overlay(const struct overview *overview, json_t *view, json_t *members)
{
	json_t *table = ask(overview, "{\"op\":\"members\"}", LOCAL_TIMEOUT_NS), *result = NULL, *item;
	char request[128];
	size_t i;

	json_array_foreach(json_object_get(table, "members"), i, item)
		json_object_set_new(members, row_text(item, "name"),
				    json_pack("{ss ss ss ss ss}", "name", row_text(item, "name"), "state",
					      row_text(item, "state"), "zone", row_text(item, "zone"), "addresses",
					      row_text(item, "addresses"), "version", row_text(item, "version")));
	snprintf(request, sizeof request, "{\"op\":\"query\",\"kind\":\"" SUMMARY_QUERY_KIND "\",\"timeout_ns\":%ju}",
		 (uintmax_t)overview->timeout_ns);
	if (table)
		result = ask(overview, request, overview->timeout_ns + LOCAL_TIMEOUT_NS);
	if (!result)
		report_failure(view, "metrics");
	json_array_foreach(json_object_get(result, "missing"), i, item) {
		json_array_append(json_object_get(view, "missing"), item);
		json_object_set(json_object_get(members, json_string_value(item)), "missing", json_true());
	}
	add_summary(view, members, json_object_get(result, "answer"));
	json_decref(table);
	json_decref(result);
}

static void add_roles(json_t *members, const struct weft_raft_member *list, unsigned int count, const char *leader)
{
	for (const struct weft_raft_member *one = list; one < list + count; one++)
		json_object_update_new(row_find(members, one->name),
				       json_pack("{ss ss ss}", "name", one->name, "role",
						 strcmp(one->name, leader) == 0 ? "leader"
										: weft_member_role_name(one->role),
						 "health", weft_raft_health_name(one->health)));
}

static bool has_key(const struct overview *overview, const char *ns, const char *path)
{
	return weft_config_get(overview->control, ns, path, WEFT_CONFIG_STALE, (char[2048]){0}, 2048,
			       &(struct weft_config_entry){0}) == 0;
}

static bool is_removed(const struct overview *overview, const char *name)
{
	char path[sizeof ACCESS_REMOVED_FOLDER + RECORDS_PATH_BYTES];

	if (has_key(overview, RECORDS_NAMESPACE, RECORDS_CRL) &&
	    !has_key(overview, RECORDS_NAMESPACE, records_path(RECORDS_HOSTS, name, path)))
		return true;
	snprintf(path, sizeof path, ACCESS_REMOVED_FOLDER "%s", name);
	return has_key(overview, ACCESS_NAMESPACE, path);
}

/* The overlay lists a host that was removed as dead for some minutes. */
static void drop_removed(const struct overview *overview, json_t *view, json_t *members)
{
	json_t *missing = json_object_get(view, "missing"), *member;
	const char *name;
	void *next;

	json_object_foreach_safe(members, next, name, member)
	{
		if (strcmp(row_text(member, "state"), "dead") != 0 || !is_removed(overview, name))
			continue;
		for (size_t i = json_array_size(missing); i-- > 0;)
			if (json_equal(json_array_get(missing, i), json_object_get(member, "name")))
				json_array_remove(missing, i);
		json_object_del(members, name);
	}
}

static void add_health(const struct overview *overview, const struct weft_raft_status *status, json_t *view)
{
	struct health health;

	health_collect(overview->control, status, HEALTH_NO_COPIES, &health);
	json_object_set_new(view, "state", json_string(health_state_name(health.state)));
	health_fini(&health);
}

static void add_raft(const struct overview *overview, json_t *view, json_t *members)
{
	const struct weft_raft_storage *storage;
	const struct weft_raft_mirrors *mirrors;
	struct weft_raft_status *status;

	if (weft_raft_status(overview->control, after(LOCAL_TIMEOUT_NS), &status) < 0) {
		report_failure(view, "Raft");
		return;
	}
	storage = weft_raft_status_storage(status);
	mirrors = weft_raft_status_mirrors(status);
	json_object_update_new(view, json_pack("{ss ss ss}", "cluster", status->cluster, "member", status->name,
					       "leader", status->leader));
	add_roles(members, status->members, status->member_count, status->leader);
	add_roles(members, mirrors->members, mirrors->count, status->leader);
	add_health(overview, status, view);
	drop_removed(overview, view, members);
	if (!*status->leader)
		overview_report(view, NULL, true, "cluster", status->cluster, "has no leader that %s can hear%s%s",
				status->name, *status->hindrance ? ": " : "", status->hindrance);
	if (storage->quota_full)
		overview_report(view, NULL, true, "cluster", status->cluster, "has used up its storage quota");
	weft_raft_status_free(&status);
}

struct service_index {
	json_t *by_name, *by_peer;
};

static int count_instance(const struct weft_instance *instance, void *user)
{
	const struct service_index *services = user;
	json_t *service = row_find(services->by_name, instance->name);

	json_object_set_new(services->by_peer, instance->peer,
			    json_sprintf("%s on %s", instance->name, instance->member));
	json_object_set_new(service, "name", json_string(instance->name));
	row_add(service, "instances", 1);
	row_add(service, "available", !instance->conditions);
	row_add(service, "unhealthy", !!(instance->conditions & WEFT_UNHEALTHY));
	row_add(service, "overloaded", !!(instance->conditions & WEFT_OVERLOADED));
	row_add(service, "draining", !!(instance->conditions & WEFT_DRAINING));
	row_add(service, "load", instance->load);
	if (instance->conditions & (WEFT_UNHEALTHY | WEFT_OVERLOADED))
		json_object_set_new(service, "failing_on", json_string(instance->member));
	return 0;
}

static double service_rank(const json_t *service)
{
	return 1 - row_number(service, "available") / fmax(1, row_number(service, "instances"));
}

static void add_services(const struct overview *overview, json_t *view)
{
	const struct weft_filter all = {.tolerated = WEFT_ANY_CONDITION, .allow_stale = true};
	struct service_index services = {json_object(), json_object()};
	json_t *link;
	size_t i;

	if (weft_registry_list(overview->control, NULL, &all, after(LOCAL_TIMEOUT_NS), count_instance, &services,
			       NULL) < 0)
		report_failure(view, "services");
	else
		overview_add_lost_services(overview, view, services.by_name);
	json_object_set_new(view, "services", rows_sorted(services.by_name, service_rank, SERVICES_MAX));
	/* A link that is down has no address, and its peer's name alone says little. */
	json_array_foreach(json_object_get(view, "links"), i, link) {
		json_t *service = json_object_get(services.by_peer, row_text(link, "name"));

		if (service)
			json_object_set(link, "service", service);
	}
	json_decref(services.by_peer);
}

/* ---- both ---- */

static json_t *begin(const char *scope)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return json_pack("{ss sI s[] s[] s{} s[] s[] s[] s[] s[] s[] s[]}", "scope", scope, "time_ms",
			 (json_int_t)now.tv_sec * 1000 + now.tv_nsec / 1000000, "problems", "missing", "totals",
			 "members", "links", "channels", "topics", "services", "events", "errors");
}

static json_t *end(json_t *view, json_t *members)
{
	json_object_set_new(view, "members", rows_sorted(members, NULL, SIZE_MAX));
	overview_diagnose(view);
	return view;
}

json_t *overview_of_cluster(struct overview *overview)
{
	json_t *view = begin("cluster"), *members = json_object();

	add_overlay(overview, view, members);
	add_raft(overview, view, members);
	if (overview->is_restricted) {
		json_object_set(view, "restricted", json_true());
	} else {
		overview_add_events(overview, view);
		add_services(overview, view);
	}
	return end(view, members);
}

json_t *overview_of_host(struct host_summary *summary)
{
	json_t *view = begin("host"), *members = json_object(), *tables = summary_take(summary);

	if (!tables)
		report_failure(view, "metrics");
	else if (!json_object_size(summary->counters))
		overview_report(view, NULL, false, "monitoring", "metrics",
				"are empty: no process that this user may read uses weft");
	json_object_set_new(view, "member", json_string(summary->host));
	add_summary(view, members, tables);
	json_decref(tables);
	return end(view, members);
}

void overview_fini(struct overview *overview)
{
	if (overview->events)
		weft_events_close(&overview->events);
	json_decref(overview->recent);
	overview->recent = NULL;
}
