/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The view of a replicated log in the store. It has a key of its own, because older releases drop unknown fields when they
 * rewrite the recording's key.
 */
#ifndef WEFT_REPLAY_CONFIG_H
#define WEFT_REPLAY_CONFIG_H

#include "replay/recordings.h"
#include "replay/replication/replica.h"

#define VIEW_PATH_BYTES 80

struct stored_config {
	struct replica_config config;
	uint64_t revision, view_revision; /* of the two keys; 0: there is none */
	bool has_view;                    /* the recording is replicated */
};

/* Returns path. */
const char *weft__view_path(const char *name, char path[VIEW_PATH_BYTES]);
/* Gives the value. -WEFT_ENOMEM. */
int weft__view_encode(const struct replica_view *view, struct weft_value **out);
/* False: it is malformed, or of a newer version. */
bool weft__view_decode(const struct weft_value *value, struct replica_view *out);
/*
 * Reads the member's copy, which may be out of date. *out is all zeros if no recording has that name and pattern.
 * -WEFT_EVERSION, and the errors of weft_config_get.
 */
int weft__stored_config_read(struct weft_control *control, const char *name, const char *pattern,
			     struct stored_config *out);
/*
 * Replaces the view unless either key has changed. With NULL it only raises the version, so that swaps in flight fail. Errors and
 * callback as in weft_config_commit_async.
 */
int weft__stored_config_swap(struct weft_control *control, const char *name, const struct stored_config *stored,
			     const struct replica_view *view, weft_config_done_fn *done, void *user);

#endif
