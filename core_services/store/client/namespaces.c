/* SPDX-License-Identifier: Apache-2.0 */
/* Lists namespaces by adding up the sizes of their keys, so that a write has no counter to maintain. */
#include "client/client.h"
#include "config/key.h"
#include "state/store_private.h"

#include <stdlib.h>

struct total {
	char name[CONFIG_NAMESPACE_MAX + 1];
	struct weft_config_namespace sums;
};

/* A namespace with paths and a schema has two totals. */
struct survey {
	struct client_wait wait;
	struct total *totals;
	size_t count, room;
	uint64_t as_of;
};

static struct total *total_of(struct survey *survey, const char *name, size_t len)
{
	struct total *total = survey->count ? &survey->totals[survey->count - 1] : NULL;

	if (total && strncmp(total->name, name, len) == 0 && !total->name[len])
		return total;
	total = weft__state_reserve(survey->totals, &survey->room, survey->count + 1, sizeof *total);
	if (!total)
		return NULL;
	survey->totals = total;
	total = memset(&total[survey->count++], 0, sizeof *total);
	memcpy(total->name, name, len);
	return total;
}

static int add_key(const Pb__Change *change, uint64_t as_of, void *user)
{
	size_t len = strcspn(change->key + 1, "/");
	struct total *total;

	(void)as_of;
	if (len > CONFIG_NAMESPACE_MAX)
		return weft_set_error(WEFT_EPROTO, "the member has listed a key without a namespace");
	total = total_of(user, change->key + 1, len);
	if (!total)
		return weft_set_error(WEFT_ENOMEM, "no memory for a list of namespaces");
	total->sums.paths += *change->key == KEY_CONFIG;
	total->sums.has_schema |= *change->key == KEY_SCHEMA;
	/* An older member sends the value instead of its size. */
	total->sums.used_bytes += STORE_OVERHEAD_BYTES + strlen(change->key) + change->value.len + change->value_bytes;
	return 0;
}

static void on_end(int status, uint64_t as_of, void *user)
{
	struct survey *survey = user;

	survey->as_of = as_of;
	weft__client_wait_end(status, &survey->wait);
}

static int add_key_space(struct weft_control *control, struct survey *survey, char space, enum weft_config_read how,
			 uint64_t deadline_ns)
{
	struct client_scan scan = {{&space, 1}, false, survey->as_of, how, add_key, on_end, survey, .sizes_only = true};
	int rc = weft__client_wait_begin(control, &survey->wait) ?: weft__client_scan(control, &scan, deadline_ns);

	return rc ?: weft__client_wait(control, &survey->wait);
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct total *)a)->name, ((const struct total *)b)->name);
}

int weft_config_namespaces(struct weft_control *control, enum weft_config_read how, uint64_t deadline_ns,
			   weft_config_namespace_fn *each, void *user)
{
	struct survey survey = {0};
	int rc = add_key_space(control, &survey, KEY_SCHEMA, how, deadline_ns);

	rc = rc ?: add_key_space(control, &survey, KEY_CONFIG, WEFT_CONFIG_STALE, deadline_ns); /* same revision */
	if (survey.count)
		qsort(survey.totals, survey.count, sizeof *survey.totals, by_name);
	for (size_t i = 0; rc == 0 && i < survey.count; i++) {
		struct total *total = &survey.totals[i];

		if (i + 1 < survey.count && by_name(total, total + 1) == 0) {
			total[1].sums.paths += total->sums.paths;
			total[1].sums.used_bytes += total->sums.used_bytes;
			total[1].sums.has_schema |= total->sums.has_schema;
		} else {
			total->sums.name = total->name;
			rc = each(&total->sums, user);
		}
	}
	free(survey.totals);
	return rc;
}
