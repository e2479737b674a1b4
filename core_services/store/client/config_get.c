/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One value of the configuration, from the member's memory. It is copied first and checked then.
 */
#include "client/client.h"
#include "client/control_private.h"
#include "client/staged.h"
#include "config/key.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <weft_internal/upgrade.h>

#define NUMBER_MAX_BYTES 9 /* encoded */
#define FETCH_FIRST_BYTES 256

struct key_lookup {
	const char *member;
	uint64_t unstaged_revision;
	bool is_canary;
	struct key key;
	void *buffer;
	size_t size_bytes;
	bool numbers_only; /* the buffer does not outlive the call */
	struct view_item item;
	uint64_t as_of;
};

static int look(struct view_read *read, void *user)
{
	struct key_lookup *lookup = user;

	lookup->as_of = read->revision;
	if (!weft__view_find(read, lookup->key, &lookup->item))
		return -WEFT_ENOENT;
	lookup->is_canary = read->revision != lookup->unstaged_revision && weft__config_is_canary(read, lookup->member);
	if (lookup->is_canary)
		weft__config_stage(read, lookup->member, lookup->key, &lookup->item);
	if (lookup->item.len_bytes > lookup->size_bytes)
		return -WEFT_ETRUNCATED;
	memcpy(lookup->buffer, lookup->item.value, lookup->item.len_bytes);
	return 0;
}

static bool needs_buffer(const uint8_t *encoded, size_t len_bytes)
{
	return len_bytes && *encoded != WEFT_VALUE_INTEGER && *encoded != WEFT_VALUE_FLOAT &&
	       *encoded != WEFT_VALUE_BOOLEAN;
}

static inline int get(struct weft_control *control, struct key_lookup *lookup, enum weft_config_read how,
		      const char *path, struct weft_config_entry *out)
{
	const struct view_item *item = &lookup->item;
	int rc;

	lookup->member = weft__client_first_member(control);
	lookup->unstaged_revision = atomic_load_explicit(&control->views.unstaged_revision, memory_order_relaxed);
	rc = weft__client_read(control, how != WEFT_CONFIG_LOCAL, look, lookup);
	if (rc < 0)
		return rc;
	if (lookup->as_of != lookup->unstaged_revision && !lookup->is_canary && *lookup->member)
		atomic_store_explicit(&control->views.unstaged_revision, lookup->as_of, memory_order_relaxed);
	if (lookup->numbers_only && needs_buffer(lookup->buffer, item->len_bytes))
		return -WEFT_ETRUNCATED;
	if (weft_value_decode(lookup->buffer, item->len_bytes, &out->value) < 0)
		return weft_set_error(WEFT_EPROTO, "the member's value for \"%s\" is malformed", path);
	out->path = path;
	out->revision = item->revision;
	out->created = item->created;
	out->lease = item->owner;
	out->as_of = lookup->as_of;
	return 0;
}

static int check_local(enum weft_config_read how)
{
	if (how == WEFT_CONFIG_LOCAL || how == WEFT_CONFIG_STALE)
		return 0;
	return weft_set_error(WEFT_EINVAL,
			      "a linearizable read has to wait: use weft_config_fetch, or weft_control_sync first");
}

static int no_such_path(const struct weft_control *control, const char *ns, const char *path)
{
	return weft_set_error(WEFT_ENOENT, "namespace \"%s\" has no \"%s\"%s", ns, path,
			      weft__client_missing_hint(control));
}

int weft_config_get(struct weft_control *control, const char *ns, const char *path, enum weft_config_read how,
		    void *buffer, size_t size_bytes, struct weft_config_entry *out)
{
	char room[KEY_MAX_BYTES], number[NUMBER_MAX_BYTES];
	struct key_lookup lookup; /* to clear it would take a tenth of the read */
	int rc = check_local(how);

	lookup.buffer = buffer ? buffer : number;
	lookup.size_bytes = buffer ? size_bytes : sizeof number;
	lookup.numbers_only = !buffer;
	lookup.item.len_bytes = 0;
	if (rc == 0)
		rc = weft__config_key(ns, path, room, &lookup.key);
	if (rc == 0)
		rc = get(control, &lookup, how, path, out);
	if (rc == -WEFT_ETRUNCATED)
		return weft_set_error(WEFT_ETRUNCATED,
				      "\"%s\" needs a buffer of %zu bytes: give one, or use weft_config_fetch", path,
				      lookup.item.len_bytes);
	return rc == -WEFT_ENOENT ? no_such_path(control, ns, path) : rc;
}

static int fetch(struct weft_control *control, struct key key, const char *path, enum weft_config_read how,
		 uint64_t deadline_ns, struct weft_config_entry **out)
{
	struct key_lookup lookup = {.key = key, .item.len_bytes = FETCH_FIRST_BYTES};
	size_t path_bytes = strlen(path) + 1;
	int rc = how == WEFT_CONFIG_LINEARIZABLE ? weft__client_sync_for(control, key, deadline_ns) : 0;

	while (rc == 0 || rc == -WEFT_ETRUNCATED) {
		struct weft_config_entry *entry = malloc(sizeof *entry + path_bytes + lookup.item.len_bytes);

		if (!entry)
			return weft_set_error(WEFT_ENOMEM, "no memory for a value of %zu bytes", lookup.item.len_bytes);
		lookup.buffer = mempcpy(entry + 1, path, path_bytes);
		lookup.size_bytes = lookup.item.len_bytes;
		rc = get(control, &lookup, how, (const char *)(entry + 1), entry);
		if (rc == 0) {
			*out = entry;
			break;
		}
		free(entry);
	}
	return rc;
}

int weft_config_fetch(struct weft_control *control, const char *ns, const char *path, enum weft_config_read how,
		      uint64_t deadline_ns, struct weft_config_entry **out)
{
	char room[KEY_MAX_BYTES];
	struct key key;
	int rc = weft__config_key(ns, path, room, &key);

	if (rc == 0)
		rc = fetch(control, key, path, how, deadline_ns, out);
	return rc == -WEFT_ENOENT ? no_such_path(control, ns, path) : rc;
}

int weft_config_schema(struct weft_control *control, const char *ns, enum weft_config_read how, uint64_t deadline_ns,
		       struct weft_config_entry **out)
{
	char room[KEY_MAX_BYTES];
	struct key key;
	int rc = weft__config_schema_key(ns, room, &key);

	if (rc == 0)
		rc = fetch(control, key, "", how, deadline_ns, out);
	return rc == -WEFT_ENOENT ? weft_set_error(rc, "namespace \"%s\" has no schema", ns) : rc;
}

static int look_at_revision(struct view_read *read, void *revision)
{
	*(uint64_t *)revision = read->revision;
	return 0;
}

int weft_config_revision(struct weft_control *control, enum weft_config_read how, uint64_t *out)
{
	uint64_t revision;
	int rc = check_local(how);

	if (rc == 0)
		rc = weft__client_read(control, how == WEFT_CONFIG_STALE, look_at_revision, &revision);
	if (rc == 0)
		*out = revision;
	return rc;
}

unsigned int weft_control_format(struct weft_control *control)
{
	struct weft_config_entry entry;
	char buffer[64];
	int rc = weft_config_get(control, UPGRADE_NAMESPACE, UPGRADE_PATH, WEFT_CONFIG_STALE, buffer, sizeof buffer,
				 &entry);

	return weft__cluster_format(control->group, rc == 0 ? &entry.value : NULL);
}

uint64_t weft__control_group(const struct weft_control *control)
{
	return control->group;
}
