/* SPDX-License-Identifier: Apache-2.0 */
#include "overlay/query.h"

#include "common/stream.h"

#include <stdlib.h>
#include <string.h>

int overlay_query(const struct cluster *cluster, json_t *request, json_t **reply)
{
	char *text = json_dumps(request, JSON_COMPACT), *answer = NULL;
	int rc = text ? weft_members_query(cluster->control, text, cluster_deadline(cluster), &answer)
		      : weft_set_error(WEFT_EINVAL, "the request cannot be encoded as JSON: is each argument UTF-8?");

	*reply = rc == 0 ? json_loads(answer, 0, NULL) : NULL;
	if (rc == 0 && !*reply)
		rc = weft_set_error(WEFT_EPROTO, "the reply of weftd is not JSON");
	json_decref(request);
	free(text);
	free(answer);
	return rc;
}

void overlay_pause(const struct cluster *cluster, uint64_t duration_ns)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + duration_ns;

	while (!stream_interrupted && weft_clock_now(weft_clock_real()) < deadline_ns)
		weft_worker_turn(weft_control_worker(cluster->control), deadline_ns);
}

static const char *name_at(const json_t *array, const void *index)
{
	const json_t *item = json_array_get(array, *(const size_t *)index);

	return json_string_value(item) ?: text_field(item, "name");
}

static int compare_names(const void *a, const void *b, void *array)
{
	return strverscmp(name_at(array, a), name_at(array, b));
}

json_t *sorted_by_name(const json_t *array)
{
	size_t count = json_array_size(array), *order = calloc(count + 1, sizeof *order);
	json_t *sorted = json_array();

	if (!order || !sorted)
		exit(command_error("no memory to sort %zu members", count));
	for (size_t i = 0; i < count; i++)
		order[i] = i;
	qsort_r(order, count, sizeof *order, compare_names, (void *)array);
	for (size_t i = 0; i < count; i++)
		json_array_append(sorted, json_array_get(array, order[i]));
	free(order);
	return sorted;
}
