/* SPDX-License-Identifier: Apache-2.0 */
/* The schema's own check of required keys tells which other changes a change depends on. */
#include "config/batches.h"

#include "value/schema.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

/* Far below a transaction's limits, so that other writers are not held up. */
#define BATCH_CHANGES 4096u
#define BATCH_BYTES (512u << 10)

struct ordering {
	const struct batch_change *sorted;
	size_t count, taken_count;
	bool *is_taken;
	struct batch_change *out;
};

static void take(struct ordering *ordering, size_t index, bool is_tied)
{
	if (ordering->is_taken[index])
		return;
	ordering->is_taken[index] = true;
	ordering->out[ordering->taken_count] = ordering->sorted[index];
	ordering->out[ordering->taken_count++].is_tied = is_tied;
}

/* A required name is asked for as a key, then as a folder. Whether it is missing is left to the cluster. */
static bool take_required(const char *path, size_t len, void *user)
{
	struct ordering *ordering = user;
	bool is_folder = path[len - 1] == '/', is_there;
	size_t low = 0, high = ordering->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (strncmp(ordering->sorted[middle].path, path, len) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	is_there = low < ordering->count && strncmp(ordering->sorted[low].path, path, len) == 0 &&
		   (is_folder || !ordering->sorted[low].path[len]);
	if (is_there)
		take(ordering, low, true);
	return is_there || is_folder;
}

static void take_all(struct ordering *ordering, const struct weft_value *schema)
{
	struct schema_keys keys = {.exists = take_required, .user = ordering};

	for (size_t i = 0, checked = 0; i < ordering->count; i++)
		for (take(ordering, i, false); checked < ordering->taken_count; checked++) {
			const char *path = ordering->out[checked].path;

			(void)weft__schema_check_required(schema, path, strlen(path), &keys, WORK_UNLIMITED);
		}
}

int weft__import_order(struct batch_change *changes, size_t count, const struct weft_value *schema)
{
	struct ordering ordering = {.sorted = changes, .count = count};
	int rc = 0;

	if (!schema || !count)
		return 0;
	ordering.is_taken = calloc(count, sizeof *ordering.is_taken);
	ordering.out = calloc(count + 1, sizeof *ordering.out);
	if (ordering.is_taken && ordering.out)
		take_all(&ordering, schema);
	else
		rc = weft_set_error(WEFT_ENOMEM, "no memory to order %zu changes", count);
	if (rc == 0 && changes->value)
		memcpy(changes, ordering.out, count * sizeof *changes);
	else /* deleting passes through the same states as setting, backwards */
		for (size_t i = 0; rc == 0 && i < count; i++)
			changes[i] = (struct batch_change){ordering.out[count - 1 - i].path, NULL,
							   ordering.out[count - i].is_tied};
	free(ordering.out);
	free(ordering.is_taken);
	return rc;
}

size_t weft__import_next_batch(const struct batch_change *changes, size_t count)
{
	size_t taken = 0;

	for (size_t len_bytes = 0; taken < count; taken++) {
		const struct batch_change *change = &changes[taken];

		len_bytes += strlen(change->path) + (change->value ? weft_value_encode(change->value, NULL, 0) : 0);
		if (taken && !change->is_tied && (taken >= BATCH_CHANGES || len_bytes > BATCH_BYTES))
			break;
	}
	return taken;
}
