/* SPDX-License-Identifier: Apache-2.0 */
#include <weft_internal/overview.h>
#include <weft_internal/query.h>

static void add_neighbour(const struct weft_overlay_member *member, void *neighbours)
{
	if (member->is_neighbour)
		json_object_set_new(neighbours, member->name, json_integer((json_int_t)member->rtt_ns));
}

static json_t *list_neighbours(const struct weft_mesh *mesh)
{
	json_t *neighbours = json_object();

	weft_mesh_members(mesh, add_neighbour, neighbours);
	return neighbours;
}

static json_t *answer(const json_t *neighbours, void *user)
{
	struct host_summary *summary = user;
	json_t *own = summary_take(summary);

	if (own)
		summary_add_neighbours(own, summary->host, neighbours);
	return own;
}

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	(void)request;
	(void)user;
	return summary_merge(answers);
}

void summary_query_add(struct queries *queries, struct host_summary *summary, const char *member)
{
	*summary = (struct host_summary){.host = member, .scope = WEFT_METRICS_MEMBER};
	queries_add_kind(queries, &(struct query_kind){.name = SUMMARY_QUERY_KIND,
						       .answer = answer,
						       .merge = merge,
						       .is_open = true,
						       .is_slow = true,
						       .prepare = list_neighbours,
						       .user = summary});
}
