/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/replication/config.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft_internal/upgrade.h>

#define VIEW_VERSION 1
#define NUMBER_BYTES 17
#define VALUE_BYTES 4096
#define SWAP_NS (2 * REPLAY_SECOND_NS)
#define FIELD(name)                                                                                      \
	{                                                                                                \
#name, offsetof(struct replica_view, name), sizeof(((struct replica_view *)0)->name) / 8 \
	}
#define FIELD_COUNT (sizeof fields / sizeof *fields)

_Static_assert(REPLICAS_MAX == WEFT_RECORDERS_MAX, "each recorder is a replica");

/* Each is stored as hexadecimal numbers, separated by spaces. */
static const struct view_field {
	const char *name;
	size_t offset, count;
} fields[] = {FIELD(identity), FIELD(cluster), FIELD(epoch), FIELD(primary),      FIELD(incarnation),
	      FIELD(quorum),   FIELD(in_sync), FIELD(base),  FIELD(oldest_epoch), FIELD(history)};

const char *weft__view_path(const char *name, char path[VIEW_PATH_BYTES])
{
	snprintf(path, VIEW_PATH_BYTES, "%s" RECORDING_VIEW_SUFFIX, name);
	return path;
}

int weft__view_encode(const struct replica_view *view, struct weft_value **out)
{
	struct weft_field map[FIELD_COUNT + 1] = {[FIELD_COUNT] = {"version", weft_value_integer(VIEW_VERSION)}};
	char text[sizeof *view / 8 * NUMBER_BYTES], *end = text;

	for (size_t i = 0; i < FIELD_COUNT; i++, end++) {
		const uint64_t *numbers = (const void *)((const char *)view + fields[i].offset);
		const char *start = end;

		for (size_t j = 0; j < fields[i].count; j++)
			end += sprintf(end, "%s%" PRIx64, j ? " " : "", numbers[j]);
		map[i] = (struct weft_field){fields[i].name, weft_value_string(start)};
	}
	return weft_value_map(map, FIELD_COUNT + 1, out);
}

bool weft__view_decode(const struct weft_value *value, struct replica_view *out)
{
	struct weft_value version = weft_value_find(value, "version");

	for (size_t i = 0; i < FIELD_COUNT; i++) {
		struct weft_value field = weft_value_find(value, fields[i].name);
		const char *text = field.type == WEFT_VALUE_STRING ? field.string : "";
		uint64_t *numbers = (void *)((char *)out + fields[i].offset);

		for (size_t j = 0; j < fields[i].count; j++) {
			size_t len = strspn(text, "0123456789abcdef");

			if (!len || len >= NUMBER_BYTES || text[len] != (j + 1 < fields[i].count ? ' ' : 0))
				return false;
			numbers[j] = strtoull(text, NULL, 16);
			text += len + 1;
		}
	}
	return version.type == WEFT_VALUE_INTEGER && version.integer == VIEW_VERSION && out->quorum <= REPLICAS_MAX &&
	       out->base < INT64_MAX;
}

/* The view is read second. So once the version has changed, a swap that was in flight is either visible or has failed. */
int weft__stored_config_read(struct weft_control *control, const char *name, const char *pattern,
			     struct stored_config *out)
{
	char buffer[VALUE_BYTES], path[VIEW_PATH_BYTES];
	struct weft_config_entry entry, view;
	struct weft_recording_info info;
	struct stored_config stored = {0};
	int rc = weft_config_get(control, RECORDINGS_NAMESPACE, name, WEFT_CONFIG_STALE, buffer, sizeof buffer, &entry);

	if (rc == 0 && weft__recording_parse(&entry, &info) && strcmp(info.pattern, pattern) == 0) {
		stored.revision = entry.revision;
		stored.config.copies = info.copies;
		stored.config.cluster = weft__control_group(control);
		memcpy(stored.config.recorders, info.recorders, sizeof info.recorders);
		rc = weft_config_get(control, RECORDINGS_NAMESPACE, weft__view_path(name, path), WEFT_CONFIG_STALE,
				     buffer, sizeof buffer, &view);
		stored.view_revision = rc == 0 ? view.revision : 0;
		stored.has_view = stored.view_revision >= entry.created; /* an older release's `end` leaves the view */
		if (stored.has_view && !weft__view_decode(&view.value, &stored.config.view))
			return weft_set_error(WEFT_EVERSION,
					      "the key %s of " RECORDINGS_NAMESPACE
					      " is damaged, or from a newer version of weft",
					      path);
		/* Epochs thus keep rising if the recording is ended and created again. */
		stored.config.view.epoch = stored.config.view.epoch ?: entry.created;
		stored.config.version = stored.revision + stored.view_revision;
	}
	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	*out = stored;
	return 0;
}

int weft__stored_config_swap(struct weft_control *control, const char *name, const struct stored_config *stored,
			     const struct replica_view *view, weft_config_done_fn *done, void *user)
{
	char path[VIEW_PATH_BYTES], buffer[VALUE_BYTES];
	const struct weft_config_compare compares[] = {{WEFT_CONFIG_IF_REVISION, name, .revision = stored->revision},
						       {WEFT_CONFIG_IF_REVISION, weft__view_path(name, path),
							.revision = stored->view_revision}};
	struct weft_config_op op = {.action = WEFT_CONFIG_SET, .path = view ? path : name};
	const struct weft_config_txn txn = {RECORDINGS_NAMESPACE, compares, 2, &op, 1, 0};
	struct weft_config_entry entry = {0};
	struct weft_value *value = NULL;
	int rc = view ? weft__view_encode(view, &value)
		      : weft_config_get(control, RECORDINGS_NAMESPACE, name, WEFT_CONFIG_STALE, buffer, sizeof buffer,
					&entry);

	op.value = value ? *value : entry.value;
	rc = rc ?: weft_config_commit_async(control, &txn, replay_now() + SWAP_NS, done, user);
	weft_value_free(&value);
	return rc;
}
