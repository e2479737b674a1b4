/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/admission.h"

#include <stdio.h>

static void copy_name(const struct weft_overlay_member *member, void *name)
{
	snprintf(name, WEFT_NAME_MAX + 1, "%s", member->name);
}

static bool was_denied(const struct crdt_admission *admission, uint64_t host)
{
	for (size_t i = 0; i < CRDT_DENIED_HOSTS_MAX; i++)
		if (admission->denied[i] == host)
			return true;
	return false;
}

bool weft__crdt_admits(struct crdt_admission *admission, const struct weft_state_service_opts *opts,
		       const struct weft_mesh *mesh, const struct crdt_replica *replica, uint64_t from,
		       const struct crdt_record *record)
{
	const struct crdt_origin *origin = weft__crdt_origin(&replica->store, record->dot.replica);
	size_t first = origin ? weft__crdt_seek_seq(origin, record->dot.seq) : 0;
	size_t end = origin ? weft__crdt_seek_seq(origin, record->last + 1) : 0; /* of the entries that it covers */
	bool is_delta = replica->in.header.kind == CRDT_DELTA, is_allowed = true;
	char host[WEFT_NAME_MAX + 1];
	struct weft_access_request request = {.member = host,
					      .resource = WEFT_RESOURCE_STATE,
					      .is_write = true,
					      .is_filter = !is_delta && was_denied(admission, from)}; /* pages repeat */

	if (!opts->authorize)
		return true;
	if (record->type != CRDT_REMOVAL) {
		request.member = crdt_host(record);
		request.name = record->text;
		is_allowed = first < end || weft_overlay_id(request.member) != from ||
			     opts->authorize(&request, opts->user) == 0;
	} else if ((is_delta || request.is_filter) && first < end && weft_mesh_find(mesh, from, copy_name, host)) {
		for (size_t i = first; is_allowed && i < end; i++) {
			request.name = ((const struct crdt_record *)origin->entries.at[i])->text;
			is_allowed = opts->authorize(&request, opts->user) == 0;
		}
	}
	if (!is_allowed && !was_denied(admission, from))
		admission->denied[admission->denied_count++ % CRDT_DENIED_HOSTS_MAX] = from;
	return is_allowed;
}
