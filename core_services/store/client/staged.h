/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The value that a rollout stages on some hosts in place of the stored one (docs/observe/rollouts.md).
 */
#ifndef WEFT_CLIENT_STAGED_H
#define WEFT_CLIENT_STAGED_H

#include "view/view.h"

#define STAGED_VALUE_MAX_BYTES 16384u /* encoded */

/* Whether a rollout stages a value on that member. */
bool weft__config_is_canary(struct view_read *read, const char *member);

/*
 * If `key`, whose encoded value is item->value, has a staged value on that member, points item->value and item->len_bytes at it
 * and returns true.
 */
bool weft__config_stage(struct view_read *read, const char *member, struct key key, struct view_item *item);

#endif
