/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A copy of some namespaces of a store, with the same revisions and a view of its own. Whoever maps a view can read all of it,
 * so this is what a user gets who may read only a part. It also has the staged value of a rollout whose key it has.
 */
#ifndef WEFT_STATE_FILTERED_H
#define WEFT_STATE_FILTERED_H

#include "state/store.h"

struct filtered;

/* Its answers must not change while the copy is open. If it hides a namespace's prefix, it must hide all keys below. */
typedef bool key_filter_fn(struct key key, void *user);

/* What all keys of its namespace begin with, up to and with the '/'. Empty if key is a prefix that spans namespaces. */
static inline struct key key_namespace_prefix(struct key key)
{
	const char *slash = memchr(key.data, '/', key.len_bytes);

	return (struct key){key.data, slash ? (size_t)(slash - key.data) + 1 : 0};
}

/* Keeps source and user. Gives. -WEFT_ENOMEM, -WEFT_EMFILE. */
int weft__filtered_open(const struct store *source, key_filter_fn *filter, void *user, struct filtered **out);
void weft__filtered_close(struct filtered **filtered);
/* Copies the source's new changes. After -WEFT_ECOMPACTED or -WEFT_ENOMEM it can only be closed. */
int weft__filtered_update(struct filtered *filtered);

/* Its history is short, and has no authors. */
const struct store *weft__filtered_store(const struct filtered *filtered);
/* As weft__state_view_fd and weft__state_vouch. */
int weft__filtered_view_fd(const struct filtered *filtered);
void weft__filtered_vouch(struct filtered *filtered, uint64_t valid_until_ns);

#endif
