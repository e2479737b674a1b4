/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the configuration may hold.
 */
#ifndef WEFT_CONFIG_RULES_H
#define WEFT_CONFIG_RULES_H

#include "state/store.h"
#include "value/work.h"

/* -WEFT_EMSGSIZE: with so much more, the work is spent. */
int weft__config_spend(struct work *work, uint64_t more);
/* Whether bytes are a value, and under a schema's key a schema. -WEFT_EINVAL. */
int weft__config_check_value(struct key key, const void *data, size_t len_bytes);
/* Of a snapshot: whether a put could have made this. key is valid. */
bool weft__config_is_sound(struct key key, const void *data, size_t len_bytes);
/*
 * Whether the namespace, as the open transaction leaves it, fits its schema (-WEFT_EINVAL), and unless it is forced has only
 * changed where that is allowed at run time (-WEFT_EPERM). Also errors of weft__config_spend.
 */
int weft__config_check_rules(const struct store *store, const char *ns, bool forced, struct work *work);

#endif
