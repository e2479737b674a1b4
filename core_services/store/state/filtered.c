/* SPDX-License-Identifier: Apache-2.0 */
#include "state/filtered.h"

#include "state/store_private.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/errors.h>

#define HISTORY_BYTES (4u << 20) /* for reads and lists that are under way */
#define LITERAL(text) ((struct key){text, sizeof(text) - 1})
#define ROLLOUT(path) LITERAL("cweft/rollout/" path)

struct filtered {
	struct store store;
	const struct store *source;
	key_filter_fn *filter;
	void *user;
	uint64_t next_change; /* in the source's history */
};

static int copy(struct filtered *filtered, const struct version *version, const struct audit_stamp *stamp)
{
	return weft__store_restore(&filtered->store, version, version_key(version).data, version_value(version), stamp);
}

/* The keys from which a client takes a rollout's staged value (client/staged.c). */
static bool is_staging_key(struct key key)
{
	const struct key keys[] = {ROLLOUT("key"), ROLLOUT("from"), ROLLOUT("to")};

	for (size_t i = 0; i < sizeof keys / sizeof *keys; i++)
		if (key.len_bytes == keys[i].len_bytes && key_has_prefix(key, keys[i]))
			return true;
	return key_has_prefix(key, ROLLOUT("hosts/"));
}

/* The target is an encoded string: its type, "NAMESPACE/PATH" and a NUL. */
static bool shows_rollout_target(const struct filtered *filtered, uint64_t revision)
{
	const struct version *target = weft__store_get(filtered->source, ROLLOUT("key"), revision);
	char text[KEY_MAX_BYTES + 1];
	struct key key;

	if (!target || target->value_bytes < 2 || target->value_bytes > sizeof text)
		return false;
	key = (struct key){memcpy(text, version_value(target), target->value_bytes), target->value_bytes - 1};
	text[0] = KEY_CONFIG;
	return weft__store_get(filtered->source, key, revision) && filtered->filter(key, filtered->user);
}

/* Whoever may read a key gets its staged value too. Otherwise a canary would pass without having tested it. */
static bool stages_visible_key(const struct filtered *filtered, const struct version *version)
{
	if (!is_staging_key(version_key(version)))
		return false;
	if (!version->created) /* a deletion */
		return weft__store_get(&filtered->store, version_key(version), STORE_NOW) != NULL;
	return shows_rollout_target(filtered, MAX(version->revision, filtered->store.revision));
}

static int copy_staging_keys(struct filtered *filtered)
{
	const struct version *version;
	struct key after = KEY_EMPTY;
	int rc = 0;

	while (rc == 0 && (version = weft__store_next(filtered->source, ROLLOUT(""), after))) {
		after = version_key(version);
		if (!filtered->filter(after, filtered->user) && stages_visible_key(filtered, version))
			rc = copy(filtered, version, NULL);
	}
	return rc;
}

static int copy_all(struct filtered *filtered)
{
	const struct version *version;
	struct key after = KEY_EMPTY;
	char end[KEY_MAX_BYTES + 1];
	int rc = 0;

	while (rc == 0 && (version = weft__store_next(filtered->source, KEY_EMPTY, after))) {
		struct key ns = key_namespace_prefix(after = version_key(version));

		if (filtered->filter(after, filtered->user)) {
			rc = copy(filtered, version, NULL);
		} else if (ns.len_bytes && !filtered->filter(ns, filtered->user)) {
			/* Skips the namespace: UTF-8 has no byte 0xff. */
			*(char *)mempcpy(end, ns.data, ns.len_bytes) = '\xff';
			after = (struct key){end, ns.len_bytes + 1};
		}
	}
	return rc;
}

int weft__filtered_open(const struct store *source, key_filter_fn *filter, void *user, struct filtered **out)
{
	struct filtered *filtered = weft__state_allocate(sizeof *filtered);
	int rc = filtered ? weft__store_open(&filtered->store, true) : -WEFT_ENOMEM;

	if (rc < 0) {
		free(filtered);
		return rc;
	}
	filtered->source = source;
	filtered->filter = filter;
	filtered->user = user;
	filtered->next_change = source->history.committed;
	filtered->store.usage.history_bytes = HISTORY_BYTES;
	filtered->store.revision = filtered->store.compacted = source->revision;
	rc = copy_all(filtered) ?: copy_staging_keys(filtered);
	if (rc < 0) {
		weft__filtered_close(&filtered);
		return rc;
	}
	weft__store_publish(&filtered->store);
	*out = filtered;
	return 0;
}

void weft__filtered_close(struct filtered **filtered)
{
	if (!*filtered)
		return;
	weft__store_close(&(*filtered)->store);
	free(*filtered);
	*filtered = NULL;
}

int weft__filtered_update(struct filtered *filtered)
{
	struct store *store = &filtered->store;
	struct change change;
	int rc;

	for (; (rc = weft__history_at(filtered->source, filtered->next_change, &change)) == 0; filtered->next_change++)
		if ((filtered->filter(version_key(change.version), filtered->user) ||
		     stages_visible_key(filtered, change.version)) &&
		    copy(filtered, change.version, &(struct audit_stamp){0}) < 0)
			return -WEFT_ENOMEM;
	if (rc != -WEFT_ENOENT)
		return rc;
	store->revision = filtered->source->revision;
	weft__history_compact(store, 0);
	weft__store_publish(store);
	weft__history_sweep(store);
	return 0;
}

const struct store *weft__filtered_store(const struct filtered *filtered)
{
	return &filtered->store;
}

int weft__filtered_view_fd(const struct filtered *filtered)
{
	return filtered->store.heap.region.reader_fd;
}

void weft__filtered_vouch(struct filtered *filtered, uint64_t valid_until_ns)
{
	/* Pairs with weft__view_valid_until_ns. */
	atomic_store_explicit(&filtered->store.heap.region.head->valid_until_ns, valid_until_ns, memory_order_release);
}
