/* SPDX-License-Identifier: Apache-2.0 */
/* Operations on the configuration, on replicated data and on the cluster itself. */
#include "bridge.h"

#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft/members.h>
#include <weft/raft.h>
#include <weft/state.h>

static void on_committed(int status, const struct weft_config_result *result, void *id)
{
	if (status == 0)
		reply(id, "row", "u", result->revision);
	reply_status(status, id);
}

/* namespace, path, "yaml" | "bytes" | "delete", value, the revision that the path must have or "" */
static int config_put(const struct port_request *r)
{
	struct weft_config_compare compare = {.path = r->arg[1], .revision = strtoull(r->arg[4], NULL, 10)};
	struct weft_config_op op = {.path = r->arg[1]};
	struct weft_config_txn txn = {r->arg[0], &compare, *r->arg[4] != 0, &op, 1, 0};
	struct weft_value *parsed = NULL;
	int rc = 0;

	if (strcmp(r->arg[2], "delete") == 0)
		op.action = WEFT_CONFIG_DELETE;
	else if (strcmp(r->arg[2], "bytes") == 0)
		op.value = weft_value_bytes(r->arg[3], r->len_bytes[3]);
	else if ((rc = weft_value_from_yaml(r->arg[3], r->len_bytes[3], NULL, NULL, &parsed)) == 0)
		op.value = *parsed;
	if (rc == 0)
		rc = weft_config_commit_async(bridge_control, &txn, r->deadline_ns, on_committed, r->id);
	weft_value_free(&parsed);
	return rc ?: PENDING;
}

static int on_entry(const struct weft_config_entry *entry, void *id)
{
	reply(id, "row", "svu", entry->path, &entry->value, entry->revision);
	return 0;
}

static void on_listed(int status, uint64_t as_of, void *id)
{
	(void)as_of;
	reply_status(status, id);
}

/* namespace, prefix */
static int config_list(const struct port_request *r)
{
	struct weft_config_range range = {.ns = r->arg[0], .prefix = r->arg[1], .how = WEFT_CONFIG_LINEARIZABLE};

	return weft_config_list_async(bridge_control, &range, r->deadline_ns, on_entry, on_listed, r->id) ?: PENDING;
}

static int on_initial_entry(const struct weft_config_entry *entry, void *id)
{
	reply(id, "event", "svu", entry->path, &entry->value, entry->revision);
	return 0;
}

static void on_change(int status, const struct weft_config_change *change, void *id)
{
	if (status < 0)
		reply_status(status, id);
	else
		on_initial_entry(&change->entry, id);
}

static int close_config_watch(void *object, const struct port_request *r)
{
	struct weft_config_watch *watch = object;

	(void)r;
	weft_config_watch_close(&watch);
	return 0;
}

/* namespace, prefix. Reports the current entries, then each change. */
static int config_watch(const struct port_request *r)
{
	struct weft_config_range range = {.ns = r->arg[0], .prefix = r->arg[1], .how = WEFT_CONFIG_STALE};
	struct weft_config_watch *watch;
	uint64_t as_of;
	int rc = weft_config_list(bridge_control, &range, r->deadline_ns, on_initial_entry, r->id, &as_of);

	if (rc == 0)
		rc = weft_config_watch(bridge_control, range.ns, range.prefix, as_of + 1, on_change, r->id, &watch);
	if (rc == 0)
		handle_add(r, watch, close_config_watch);
	return rc;
}

static int state_get(struct weft_state *state, const struct port_request *r)
{
	struct weft_state_list *list;
	int rc = weft_state_get(state, r->arg[1], WEFT_STATE_LATEST, r->deadline_ns, &list);

	if (rc < 0)
		return rc;
	for (const struct weft_state_item *item = list->items; item < list->items + list->count; item++)
		reply(r->id, "row", "usbi", (uint64_t)item->type, item->key, item->value, item->len_bytes, item->count);
	weft_state_list_free(&list);
	return 0;
}

/* "set" | "add" | "increment" | "remove" | "get", name, key or "", value */
static int state_call(const struct port_request *r)
{
	static struct weft_state *state;
	const char *action = r->arg[0], *name = r->arg[1], *key = *r->arg[2] ? r->arg[2] : NULL;
	int rc = state ? 0 : weft_state_open(bridge_control, &state);

	if (rc < 0)
		return rc;
	if (strcmp(action, "set") == 0)
		return weft_state_set(state, name, key, r->arg[3], r->len_bytes[3], r->deadline_ns);
	if (strcmp(action, "add") == 0)
		return weft_state_add(state, name, r->arg[2], r->deadline_ns);
	if (strcmp(action, "increment") == 0)
		return weft_state_increment(state, name, strtoll(r->arg[3], NULL, 10), r->deadline_ns);
	if (strcmp(action, "remove") == 0)
		return weft_state_remove(state, name, key, r->deadline_ns);
	return state_get(state, r);
}

static int raft_status(const struct port_request *r)
{
	struct weft_raft_status *status;
	int rc = weft_raft_status(bridge_control, r->deadline_ns, &status);

	if (rc < 0)
		return rc;
	reply(r->id, "row", "ssu", status->name, status->leader, status->term);
	weft_raft_status_free(&status);
	return 0;
}

static int reply_json(void *id, const char *text, size_t len_bytes)
{
	struct weft_value *value;
	int rc = weft_value_from_yaml_notes(text, len_bytes, NULL, NULL, NULL, NULL, &value);

	if (rc < 0)
		return rc;
	reply(id, "row", "v", value);
	weft_value_free(&value);
	return 0;
}

/* JSON text. Erlang/OTP has no JSON parser before version 27. */
static int parse_json(const struct port_request *r)
{
	return reply_json(r->id, r->arg[0], r->len_bytes[0]);
}

/* JSON request */
static int overlay_query(const struct port_request *r)
{
	char *text = NULL;
	int rc = weft_members_query(bridge_control, r->arg[0], r->deadline_ns, &text);

	if (rc == 0)
		rc = reply_json(r->id, text, strlen(text));
	free(text);
	return rc;
}

const struct port_operation store_operations[] = {
	{"config_put", "sssbs", config_put},   {"config_list", "ss", config_list},
	{"config_watch", "ss", config_watch},  {"state", "sssb", state_call},
	{"raft_status", "", raft_status},      {"parse_json", "b", parse_json},
	{"overlay_query", "s", overlay_query}, {0},
};
