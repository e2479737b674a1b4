/* SPDX-License-Identifier: Apache-2.0 */
#include "stats/ask.h"

#include "overlay/query.h"

#include <stdlib.h>
#include <string.h>

static bool has_name(const json_t *names, const json_t *name)
{
	for (size_t i = 0; i < json_array_size(names); i++)
		if (json_equal(json_array_get(names, i), name))
			return true;
	return false;
}

/* The query goes through the overlay, so it may know nothing of members outside it, such as those of version 0.1.0. */
static int add_unasked(const struct cluster *cluster, json_t *missing)
{
	json_t *table, *member;
	size_t i;
	int rc = overlay_query(cluster, json_pack("{ss}", "op", "members"), &table);

	if (rc < 0)
		return rc;
	json_array_foreach(json_object_get(table, "members"), i, member) {
		const char *state = text_field(member, "state");
		json_t *name = json_object_get(member, "name");

		if ((strcmp(state, "no-overlay") == 0 || strcmp(state, "unknown") == 0) && !has_name(missing, name))
			json_array_append(missing, name);
	}
	json_decref(table);
	return 0;
}

int stats_ask_cluster(const struct cluster *cluster, const struct weft_metrics_query *query,
		      struct weft_metrics *metrics, json_t *result)
{
	json_t *reply, *answer;
	int rc = overlay_query(cluster,
			       json_pack("{ss ss sb s{ss* ss* ss*}}", "op", "query", "kind", "metrics", "roster", true,
					 "request", "match", query->match, "by", query->by, "without", query->without),
			       &reply);

	if (rc < 0)
		return rc;
	answer = json_object_get(reply, "answer");
	if (json_is_string(answer))
		rc = weft_metrics_decode(metrics, json_string_value(answer), json_string_length(answer));
	else
		rc = weft_set_error(WEFT_EIO, "weftd could not collect or merge the metrics: select fewer");
	if (rc == 0)
		rc = add_unasked(cluster, json_object_get(reply, "missing"));
	json_object_set_new(result, "answered", json_integer(integer_field(reply, "answered")));
	json_object_set_new(result, "missing", sorted_by_name(json_object_get(reply, "missing")));
	json_decref(reply);
	return rc;
}

void stats_warn_of_missing(const char *speaker, const json_t *result)
{
	const json_t *missing = json_object_get(result, "missing");
	char *names = json_array_size(missing) ? json_dumps(missing, JSON_ENSURE_ASCII) : NULL;

	if (names)
		fprintf(stderr, "%s: these hosts did not answer and are not counted: %s\n", speaker, names);
	free(names);
}
