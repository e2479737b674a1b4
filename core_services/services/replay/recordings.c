/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/recordings.h"

#include "replay/creation.h"

#include <inttypes.h>
#include <stdlib.h>
#include <weft/registry.h>

#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"
#define NAME_MAX_BYTES 64
#define RETRY 1
#define SPREAD_NS (REPLAY_SECOND_NS / 4) /* each weftd looks for changes every 100 ms, and tells its publishers */

bool weft__recording_parse(const struct weft_config_entry *entry, struct weft_recording_info *out)
{
	struct weft_value pattern = weft_value_find(&entry->value, "pattern");
	struct weft_value copies = weft_value_find(&entry->value, "copies");
	struct weft_value recorders = weft_value_find(&entry->value, "recorders");
	struct weft_value failing = weft_value_find(&entry->value, "failing");
	struct weft_value registered = weft_value_find(&entry->value, "registered");

	if (pattern.type != WEFT_VALUE_STRING || copies.type != WEFT_VALUE_INTEGER || copies.integer < 1 ||
	    copies.integer > WEFT_RECORDERS_MAX)
		return false;
	*out = (struct weft_recording_info){entry->path, pattern.string, .copies = (unsigned int)copies.integer};
	for (size_t i = 0; i < WEFT_RECORDERS_MAX && weft_value_key(&recorders, i); i++) {
		struct weft_value host = weft_value_at(&recorders, i);

		out->recorders[out->recorder_count] = strtoull(weft_value_key(&recorders, i), NULL, 16);
		out->hosts[out->recorder_count] = host.type == WEFT_VALUE_STRING ? host.string : "";
		out->is_disk_failing[out->recorder_count] =
			weft_value_find(&failing, weft_value_key(&recorders, i)).type == WEFT_VALUE_STRING;
		out->is_down[out->recorder_count] = weft_value_find(&registered, weft_value_key(&recorders, i)).type ==
						    WEFT_VALUE_STRING;
		out->recorder_count += out->recorders[out->recorder_count] != 0;
	}
	return true;
}

int weft__recording_check(const char *name, unsigned int copies)
{
	size_t len = name ? strspn(name, NAME_CHARACTERS) : 0;

	if (!len || len > NAME_MAX_BYTES || name[len])
		return weft_set_error(WEFT_EINVAL, "a recording's name is 1 to %d letters, digits, '.', '_' or '-'",
				      NAME_MAX_BYTES);
	if (copies < 1 || copies > WEFT_RECORDERS_MAX)
		return weft_set_error(WEFT_EINVAL, "a recording has 1 to %d copies", WEFT_RECORDERS_MAX);
	return 0;
}

static int not_found(const char *name)
{
	return weft_set_error(WEFT_ENOENT, "there is no recording \"%s\": see `weft topics recordings ls`", name);
}

/* The recordings at one revision. */
struct recording_search {
	const struct recording_change *change;
	size_t count;
	struct weft_value *value; /* of the one to change, or NULL */
	uint64_t created;
	bool has_view;
};

static int find_recording(const struct weft_config_entry *entry, void *user)
{
	struct recording_search *search = user;
	char path[VIEW_PATH_BYTES];

	search->count += !strchr(entry->path, '/');
	if (strcmp(entry->path, weft__view_path(search->change->name, path)) == 0)
		search->has_view = search->value && entry->revision >= search->created;
	if (strcmp(entry->path, search->change->name) != 0)
		return 0;
	search->created = entry->created;
	return weft_value_copy(&entry->value, &search->value);
}

static int apply(const struct recording_change *change, const char *host, struct weft_recording_info *info)
{
	unsigned int i = 0;

	if (change->pattern && strcmp(change->pattern, info->pattern) != 0)
		return weft_set_error(WEFT_ECONFLICT,
				      "the recording \"%s\" has the pattern %s: use that, or another name",
				      change->name, info->pattern);
	if (change->checks_copies && change->copies != info->copies)
		return weft_set_error(
			WEFT_ECONFLICT,
			"the recording \"%s\" has %u copies, not %u: change that with `weft topics recordings set`",
			change->name, info->copies, change->copies);
	info->copies = change->sets_copies ? change->copies : info->copies;
	while (i < info->recorder_count && info->recorders[i] != (change->joining ?: change->leaving))
		i++;
	if (change->leaving && i == info->recorder_count)
		return weft_set_error(WEFT_ENOENT, "the recording \"%s\" has no recorder %016" PRIx64, change->name,
				      change->leaving);
	if (change->joining && i == WEFT_RECORDERS_MAX)
		return weft_set_error(
			WEFT_ENOSPC,
			"the recording \"%s\" has %d recorders: remove one with `weft topics recordings forget`",
			change->name, WEFT_RECORDERS_MAX);
	if (change->leaving) {
		info->recorders[i] = info->recorders[--info->recorder_count];
		info->hosts[i] = info->hosts[info->recorder_count];
		info->is_disk_failing[i] = info->is_disk_failing[info->recorder_count];
		info->is_down[i] = info->is_down[info->recorder_count];
	} else if (change->joining && !(change->is_absent && i < info->recorder_count)) {
		info->recorders[i] = change->joining;
		info->hosts[i] = change->is_absent ? "" : host;
		info->is_disk_failing[i] = change->is_disk_failing;
		info->is_down[i] = change->is_registered;
		if (change->is_added && i == info->recorder_count)
			*change->is_added = true;
		info->recorder_count += i == info->recorder_count;
	}
	return 0;
}

/* Maps the ids of the selected recorders, or of all, to the text, or else to their hosts. */
static int encode_recorders(const struct weft_recording_info *info, const bool *selected, const char *text,
			    struct weft_value **out)
{
	struct weft_field fields[WEFT_RECORDERS_MAX];
	char ids[WEFT_RECORDERS_MAX][17];
	size_t count = 0;

	for (unsigned int i = 0; i < info->recorder_count; i++) {
		snprintf(ids[i], sizeof ids[i], "%016" PRIx64, info->recorders[i]);
		if (!selected || selected[i])
			fields[count++] = (struct weft_field){ids[i], weft_value_string(text ?: info->hosts[i])};
	}
	return count || !selected ? weft_value_map(fields, count, out) : 0;
}

static int encode(const struct weft_recording_info *info, struct weft_value **out)
{
	static const char *const names[] = {"recorders", "failing", "registered"};
	struct weft_field fields[5] = {{"pattern", weft_value_string(info->pattern)},
				       {"copies", weft_value_integer(info->copies)}};
	struct weft_value *maps[3] = {0};
	size_t count = 2;
	int rc = encode_recorders(info, NULL, NULL, &maps[0]);

	rc = rc ?: encode_recorders(info, info->is_disk_failing, "disk", &maps[1]);
	rc = rc ?: encode_recorders(info, info->is_down, "", &maps[2]);
	for (size_t i = 0; i < 3; i++)
		if (maps[i])
			fields[count++] = (struct weft_field){names[i], *maps[i]};
	rc = rc ?: weft_value_map(fields, count, out);
	for (size_t i = 0; i < 3; i++)
		weft_value_free(&maps[i]);
	return rc;
}

int weft__recording_refuse_private(const char *name)
{
	return weft_set_error(
		WEFT_ECONFLICT,
		"the directory has a log that is not part of the recording \"%s\": start the recorder in an empty directory, and replay this one with a recorder without a name",
		name);
}

/* Gives a view only if the recording is to get its first. */
static int make_value(struct weft_control *control, const struct recording_search *search, struct weft_value **out,
		      struct weft_value **view)
{
	const struct recording_change *change = search->change;
	struct weft_recording_info info = {change->name, change->pattern, .copies = change->copies};
	bool exists = search->value &&
		      weft__recording_parse(&(struct weft_config_entry){.value = *search->value}, &info);

	if (!exists && !change->may_create)
		return not_found(change->name);
	if (!search->value && search->count >= WEFT_RECORDINGS_MAX)
		return weft_set_error(WEFT_ENOSPC,
				      "a cluster has at most %d recordings: end one, or use wider patterns",
				      WEFT_RECORDINGS_MAX);
	if (search->has_view && change->log == JOINS_PRIVATE)
		return weft__recording_refuse_private(change->name);
	if (!search->has_view && !info.recorder_count &&
	    (change->log == JOINS_REPLICATED ||
	     (change->log == JOINS_EMPTY && weft_control_format(control) >= WEFT_FORMAT_0_4)) &&
	    weft__view_encode(&(struct replica_view){0}, view) < 0)
		return -WEFT_ENOMEM;
	return apply(change, weft_control_member(control) ?: "", &info) ?: encode(&info, out);
}

static void await_publishers(struct weft_control *control)
{
	for (uint64_t end_ns = replay_now() + SPREAD_NS; replay_now() < end_ns;)
		weft_worker_turn(weft_control_worker(control), end_ns);
}

/* Returns RETRY if another process has changed a recording meanwhile. */
static int try_change(struct weft_control *control, const struct recording_change *change, uint64_t deadline_ns)
{
	const struct weft_config_range all = {RECORDINGS_NAMESPACE, "", 0, WEFT_CONFIG_LINEARIZABLE};
	struct weft_config_compare compare = {.test = WEFT_CONFIG_IF_UNCHANGED, .path = ""};
	char path[VIEW_PATH_BYTES], pending[VIEW_PATH_BYTES];
	struct weft_config_op ops[3] = {{WEFT_CONFIG_SET, .path = change->name}};
	struct weft_config_txn txn = {RECORDINGS_NAMESPACE, &compare, 1, ops, 1, 0};
	struct recording_search search = {.change = change};
	struct weft_value *value = NULL, *view = NULL;
	int rc = weft_config_list(control, &all, deadline_ns, find_recording, &search, &compare.revision);

	rc = rc ?: make_value(control, &search, &value, &view);
	if (rc == 0 && (!search.value || !weft_value_equal(value, search.value))) {
		ops[0].value = *value;
		if (view)
			ops[txn.op_count++] = (struct weft_config_op){WEFT_CONFIG_SET,
								      weft__view_path(change->name, path),
								      .value = *view};
		if (!search.value)
			ops[txn.op_count++] = (struct weft_config_op){WEFT_CONFIG_SET,
								      recording_pending_path(change->name, pending),
								      .value = weft_value_boolean(true)};
		rc = weft_config_commit(control, &txn, deadline_ns, NULL);
		rc = rc == -WEFT_ECONFLICT ? RETRY : rc;
		if (rc == 0 && (!search.value || change->sets_copies))
			await_publishers(control);
	}
	weft_value_free(&value);
	weft_value_free(&view);
	weft_value_free(&search.value);
	return rc;
}

int weft__recording_change(struct weft_control *control, const struct recording_change *change, uint64_t deadline_ns)
{
	int rc = weft__recording_check(change->name, change->copies);

	if (rc == 0)
		while ((rc = try_change(control, change, deadline_ns)) == RETRY)
			continue;
	return rc;
}

int weft_recording_set(struct weft_control *control, const char *name, const char *pattern, unsigned int copies,
		       uint64_t deadline_ns)
{
	const struct recording_change change = {name, pattern, copies, .may_create = true, .sets_copies = true};
	int rc = weft__replay_check_pattern(pattern) ?: weft__recording_change(control, &change, deadline_ns);

	return rc ?: weft__recording_creation_wait(control, name, deadline_ns);
}

int weft_recording_forget(struct weft_control *control, const char *name, uint64_t recorder, uint64_t deadline_ns)
{
	if (!recorder)
		return weft_set_error(WEFT_EINVAL, "0 is not the id of a recorder");
	return weft__recording_change(control, &(struct recording_change){name, .copies = 1, .leaving = recorder},
				      deadline_ns);
}

int weft_recording_end(struct weft_control *control, const char *name, uint64_t deadline_ns)
{
	char path[VIEW_PATH_BYTES], pending[VIEW_PATH_BYTES], loss[VIEW_PATH_BYTES];
	const struct weft_config_op ops[] = {{WEFT_CONFIG_DELETE, .path = name},
					     {WEFT_CONFIG_DELETE, .path = recording_loss_path(name ?: "", loss)},
					     {WEFT_CONFIG_DELETE, .path = recording_pending_path(name ?: "", pending)},
					     {WEFT_CONFIG_DELETE, .path = weft__view_path(name ?: "", path)}};
	const struct weft_config_txn txn = {RECORDINGS_NAMESPACE, NULL, 0, ops, 4, 0};
	struct weft_config_result result;
	int rc = weft__recording_check(name, 1) ?: weft_config_commit(control, &txn, deadline_ns, &result);

	return rc == 0 && !result.changes ? not_found(name) : rc;
}

struct recording_listing {
	struct weft_control *control;
	weft_recording_fn *each;
	void *user;
};

static bool is_unregistered(struct weft_control *control, uint64_t recorder)
{
	const struct weft_filter any = {.tolerated = WEFT_ANY_CONDITION};
	char name[RECORDER_NAME_BYTES];
	unsigned int count;

	snprintf(name, sizeof name, RECORDER_NAME, recorder);
	return weft_registry_count(control, name, &any, &count) == 0 && count == 0;
}

/* Adds the unconfirmed hosts, and calls back. */
static int report_recording(const struct recording_listing *listing, struct weft_recording_info *info, uint64_t created)
{
	struct weft_config_entry *pending = NULL;
	const char **hosts = NULL;
	int rc;

	if (weft__recording_pending_fetch(listing->control, info->name, created, &pending) == 0 &&
	    pending->value.type == WEFT_VALUE_LIST) {
		while (weft_value_at(&pending->value, info->unconfirmed_count).type == WEFT_VALUE_STRING)
			info->unconfirmed_count++;
		hosts = calloc(info->unconfirmed_count + 1, sizeof *hosts);
		for (unsigned int i = 0; hosts && i < info->unconfirmed_count; i++)
			hosts[i] = weft_value_at(&pending->value, i).string;
	}
	info->unconfirmed_hosts = hosts;
	rc = info->unconfirmed_count && !hosts ? weft_set_error(WEFT_ENOMEM, "no memory for the list of hosts")
					       : listing->each(info, listing->user);
	free(hosts);
	free(pending);
	return rc;
}

static int list_recording(const struct weft_config_entry *entry, void *user)
{
	const struct recording_listing *listing = user;
	struct weft_recording_info info;
	struct stored_config stored = {0};
	const struct replica_view *view = &stored.config.view;

	if (!weft__recording_parse(entry, &info))
		return 0;
	(void)weft__stored_config_read(listing->control, info.name, info.pattern, &stored);
	info.epoch = stored.has_view ? view->epoch : 0;
	info.primary = replica_has_view(&stored.config) && view->incarnation ? view->primary : 0;
	for (unsigned int i = 0; i < info.recorder_count; i++) {
		info.is_down[i] = info.is_down[i] && is_unregistered(listing->control, info.recorders[i]);
		info.is_behind[i] = view->identity.id && !replica_is_listed(view->in_sync, info.recorders[i]);
	}
	return report_recording(listing, &info, entry->created);
}

int weft_recording_list(struct weft_control *control, uint64_t deadline_ns, weft_recording_fn *each, void *user)
{
	const struct weft_config_range all = {RECORDINGS_NAMESPACE, "", 0, WEFT_CONFIG_LINEARIZABLE};

	return weft_config_list(control, &all, deadline_ns, list_recording,
				&(struct recording_listing){control, each, user}, NULL);
}
