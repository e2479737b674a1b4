/* SPDX-License-Identifier: Apache-2.0 */
/* Splits the changes of a large import into transactions, each of which leaves the namespace valid. */
#ifndef WEFT_CONFIG_BATCHES_H
#define WEFT_CONFIG_BATCHES_H

#include <weft/value.h>

struct batch_change {
	const char *path;
	const struct weft_value *value; /* NULL: the path is deleted */
	bool is_tied;                   /* to the change before it: both must be in one transaction */
};

/*
 * Reorders sorted changes, which either all set or all delete, so that a key which the schema requires is set no later, and
 * deleted no earlier, than the rest of its folder. Sets is_tied. schema is checked, or NULL. -WEFT_ENOMEM.
 */
int weft__import_order(struct batch_change *changes, size_t count, const struct weft_value *schema);
/* How many of the first changes make the next transaction. */
size_t weft__import_next_batch(const struct batch_change *changes, size_t count);

#endif
