/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache's keys in the cluster's configuration: cluster-wide pins, and this host's copy of a name.
 */
#include "cache/cache.h"
#include "host/machine.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft_internal/local_socket.h>

/* The cache knows users by their ids on the host, which a container may number differently. */
static uint32_t host_uid(void)
{
	struct weft__local_user_dir user_dir;

	return weft__local_find_user_dir(machine_runtime_dir(), &user_dir) ? user_dir.host_uid : geteuid();
}

static char *translate(char to[WEFT_CACHE_NAME_MAX + 1], const char *text, char old, char new)
{
	snprintf(to, WEFT_CACHE_NAME_MAX + 1, "%s", text);
	for (char *at = to; (at = strchr(at, old));)
		*at = new;
	return to;
}

static int connect_once(struct invocation *in, uint64_t deadline_ns)
{
	struct weft_control_opts opts;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = in->cluster.name;
	opts.member = in->cluster.member;
	return in->control ? 0 : weft_control_open(&opts, deadline_ns, &in->control);
}

int cache_read_stale_name(struct invocation *in, const char *name, uint64_t deadline_ns, struct weft_blob_id *id)
{
	char path[WEFT_CACHE_NAME_MAX + 1];
	struct weft_config_entry *entry;
	struct weft_value text;
	int rc = connect_once(in, deadline_ns);

	if (rc == 0)
		rc = weft_config_fetch(in->control, WEFT_CACHE_NAMES_NAMESPACE, translate(path, name, '/', '%'),
				       WEFT_CONFIG_STALE, deadline_ns, &entry);
	if (rc != 0)
		return rc;
	text = weft_value_find(&entry->value, "id");
	rc = weft_blob_id_parse(text.type == WEFT_VALUE_STRING ? text.string : "", id);
	free(entry);
	return rc;
}

/* Writes the pin's key. A name must exist, unless its pin is being removed. */
static int find_key(struct invocation *in, const char *argument, char path[WEFT_CACHE_NAME_MAX + 1])
{
	struct weft_cache_name name;
	struct weft_blob_id id;
	int rc;

	if (weft_blob_id_parse(argument, &id) == 0) {
		weft_blob_id_format(&id, path);
		return 0;
	}
	rc = cache_read_name(in, argument, &name);
	if (rc == 0 && host_uid() != 0 && name.owner != host_uid())
		return weft_set_error(WEFT_EACCES, "the name %s belongs to user %u", argument, name.owner);
	translate(path, argument, '/', '%');
	return rc == -WEFT_ENOENT && !in->copies ? 0 : rc;
}

int cache_read_pin(struct invocation *in, const char *argument, uint32_t *copies)
{
	char path[WEFT_CACHE_NAME_MAX + 1];
	struct weft_config_entry *entry;
	struct weft_blob_id id;
	struct weft_value value;
	int rc = connect_once(in, cache_deadline(in));

	if (weft_blob_id_parse(argument, &id) == 0)
		argument = weft_blob_id_format(&id, path);
	else
		translate(path, argument, '/', '%');
	if (rc == 0)
		rc = weft_config_fetch(in->control, WEFT_CACHE_PINS_NAMESPACE, path, WEFT_CONFIG_LINEARIZABLE,
				       cache_deadline(in), &entry);
	if (rc == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOENT, "%.200s is not pinned cluster-wide", argument);
	if (rc != 0)
		return rc;
	value = weft_value_find(&entry->value, "copies");
	*copies = value.type == WEFT_VALUE_INTEGER ? (uint32_t)value.integer : WEFT_CACHE_ALL_HOSTS;
	free(entry);
	return 0;
}

struct pin_count {
	const char *except;
	size_t count;
};

static int count_pin(const struct weft_config_entry *entry, void *user)
{
	struct pin_count *others = user;

	if (strcmp(entry->path, others->except) != 0 && ++others->count == WEFT_CACHE_PINS_MAX)
		return -WEFT_EQUOTA;
	return 0;
}

static int check_room(struct invocation *in, const char *path)
{
	const struct weft_config_range all = {WEFT_CACHE_PINS_NAMESPACE, "", 0, WEFT_CONFIG_LINEARIZABLE};
	int rc = weft_config_list(in->control, &all, cache_deadline(in), count_pin, &(struct pin_count){path, 0}, NULL);

	if (rc == -WEFT_EQUOTA)
		return weft_set_error(WEFT_EQUOTA, "the cluster has %d pins; end one with --copies 0",
				      WEFT_CACHE_PINS_MAX);
	return rc;
}

int cache_pin_in_cluster(struct invocation *in, const char *argument)
{
	const struct weft_field fields[] = {{"copies", in->copies == WEFT_CACHE_ALL_HOSTS
							       ? weft_value_string("all")
							       : weft_value_integer(in->copies)},
					    {"owner", weft_value_integer(host_uid())}};
	char path[WEFT_CACHE_NAME_MAX + 1];
	struct weft_value *value = NULL;
	int rc = find_key(in, argument, path) ?: connect_once(in, cache_deadline(in));

	if (rc == 0 && !in->copies)
		rc = weft_config_delete(in->control, WEFT_CACHE_PINS_NAMESPACE, path, cache_deadline(in), NULL);
	else if (rc == 0 && (rc = check_room(in, path) ?: weft_value_map(fields, 2, &value)) == 0)
		rc = weft_config_set(in->control, WEFT_CACHE_PINS_NAMESPACE, path, *value, cache_deadline(in), NULL);
	weft_value_free(&value);
	return rc;
}

static int list_pin(const struct weft_config_entry *entry, void *array)
{
	struct weft_value copies = weft_value_find(&entry->value, "copies");
	char label[WEFT_CACHE_NAME_MAX + 1];

	json_array_append_new(array, json_pack("{s:s, s:I, s:o}", "pin", translate(label, entry->path, '%', '/'),
					       "version", (json_int_t)entry->revision, "copies",
					       copies.type == WEFT_VALUE_STRING    ? json_string(copies.string)
					       : copies.type == WEFT_VALUE_INTEGER ? json_integer(copies.integer)
										   : json_null()));
	return 0;
}

int cache_list_pins(struct invocation *in)
{
	const struct weft_config_range all = {WEFT_CACHE_PINS_NAMESPACE, "", 0, WEFT_CONFIG_LINEARIZABLE};
	json_t *array = json_array(), *table, *row;
	int rc = connect_once(in, cache_deadline(in));
	size_t i;

	if (rc == 0)
		rc = weft_config_list(in->control, &all, cache_deadline(in), list_pin, array, NULL);
	if (rc == 0 && in->cluster.json) {
		print_json_line(json_incref(array));
	} else if (rc == 0) {
		table = table_new(">COPIES\t>VERSION\tPIN");
		json_array_foreach(array, i, row)
			if (json_is_string(json_object_get(row, "copies")))
				table_row(table, "%s\t%lld\t%s", text_field(row, "copies"),
					  integer_field(row, "version"), text_field(row, "pin"));
			else
				table_row(table, "%lld\t%lld\t%s", integer_field(row, "copies"),
					  integer_field(row, "version"), text_field(row, "pin"));
		table_print(table, 0);
	}
	json_decref(array);
	return cluster_status(rc);
}
