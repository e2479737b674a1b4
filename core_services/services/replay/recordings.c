/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/recordings.h"

#include <inttypes.h>
#include <stdlib.h>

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
};

static int find_recording(const struct weft_config_entry *entry, void *user)
{
	struct recording_search *search = user;

	search->count++;
	return strcmp(entry->path, search->change->name) == 0 ? weft_value_copy(&entry->value, &search->value) : 0;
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
	} else if (change->joining) {
		info->recorders[i] = change->joining;
		info->hosts[i] = host;
		info->is_disk_failing[i] = change->is_disk_failing;
		if (change->is_added && i == info->recorder_count)
			*change->is_added = true;
		info->recorder_count += i == info->recorder_count;
	}
	return 0;
}

static int encode(const struct weft_recording_info *info, struct weft_value **out)
{
	struct weft_field fields[WEFT_RECORDERS_MAX], failing_fields[WEFT_RECORDERS_MAX];
	struct weft_value *recorders = NULL, *failing = NULL;
	char ids[WEFT_RECORDERS_MAX][17];
	size_t failing_count = 0;
	int rc;

	for (unsigned int i = 0; i < info->recorder_count; i++) {
		snprintf(ids[i], sizeof ids[i], "%016" PRIx64, info->recorders[i]);
		fields[i] = (struct weft_field){ids[i], weft_value_string(info->hosts[i])};
		if (info->is_disk_failing[i])
			failing_fields[failing_count++] = (struct weft_field){ids[i], weft_value_string("disk")};
	}
	rc = weft_value_map(fields, info->recorder_count, &recorders);
	if (rc == 0 && (rc = weft_value_map(failing_fields, failing_count, &failing)) == 0) {
		fields[0] = (struct weft_field){"pattern", weft_value_string(info->pattern)};
		fields[1] = (struct weft_field){"copies", weft_value_integer(info->copies)};
		fields[2] = (struct weft_field){"recorders", *recorders};
		fields[3] = (struct weft_field){"failing", *failing};
		rc = weft_value_map(fields, failing_count ? 4 : 3, out);
	}
	weft_value_free(&recorders);
	weft_value_free(&failing);
	return rc;
}

static int make_value(struct weft_control *control, const struct recording_search *search, struct weft_value **out)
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
	struct weft_config_op op = {.action = WEFT_CONFIG_SET, .path = change->name};
	const struct weft_config_txn txn = {RECORDINGS_NAMESPACE, &compare, 1, &op, 1, 0};
	struct recording_search search = {change, 0, NULL};
	struct weft_value *value = NULL;
	int rc = weft_config_list(control, &all, deadline_ns, find_recording, &search, &compare.revision);

	rc = rc ?: make_value(control, &search, &value);
	if (rc == 0 && (!search.value || !weft_value_equal(value, search.value))) {
		op.value = *value;
		rc = weft_config_commit(control, &txn, deadline_ns, NULL);
		rc = rc == -WEFT_ECONFLICT ? RETRY : rc;
		if (rc == 0 && (!search.value || change->sets_copies))
			await_publishers(control);
	}
	weft_value_free(&value);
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

	return weft__replay_check_pattern(pattern) ?: weft__recording_change(control, &change, deadline_ns);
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
	struct weft_config_result result;
	int rc = weft__recording_check(name, 1)
			 ?: weft_config_delete(control, RECORDINGS_NAMESPACE, name, deadline_ns, &result);

	return rc == 0 && !result.changes ? not_found(name) : rc;
}

struct recording_listing {
	weft_recording_fn *each;
	void *user;
};

static int list_recording(const struct weft_config_entry *entry, void *user)
{
	const struct recording_listing *listing = user;
	struct weft_recording_info info;

	return weft__recording_parse(entry, &info) ? listing->each(&info, listing->user) : 0;
}

int weft_recording_list(struct weft_control *control, uint64_t deadline_ns, weft_recording_fn *each, void *user)
{
	const struct weft_config_range all = {RECORDINGS_NAMESPACE, "", 0, WEFT_CONFIG_LINEARIZABLE};

	return weft_config_list(control, &all, deadline_ns, list_recording, &(struct recording_listing){each, user},
				NULL);
}
