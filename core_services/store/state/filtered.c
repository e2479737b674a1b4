/* SPDX-License-Identifier: Apache-2.0 */
#include "state/filtered.h"

#include "state/store_private.h"

#include <stdlib.h>
#include <weft/errors.h>

#define HISTORY_BYTES (4u << 20) /* for reads and lists that are under way */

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
	rc = copy_all(filtered);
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
		if (filtered->filter(version_key(change.version), filtered->user) &&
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
