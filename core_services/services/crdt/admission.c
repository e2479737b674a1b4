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

static int authorize(const struct weft_state_service_opts *opts, const char *host, const char *name, bool is_repeated)
{
	const struct weft_access_request request = {host, .resource = WEFT_RESOURCE_STATE, .name = name,
						    .is_write = true, .is_filter = is_repeated};

	return opts->authorize(&request, opts->user);
}

/* Without a tombstone, only the entries that a removal covers can name its objects. */
static int check_covered(const struct weft_state_service_opts *opts, const struct weft_mesh *mesh,
			 const struct crdt_store *store, uint64_t from, const struct crdt_record *removal,
			 bool is_repeated)
{
	const struct crdt_origin *origin = weft__crdt_origin(store, removal->dot.replica);
	size_t first = origin ? weft__crdt_seek_seq(origin, removal->dot.seq) : 0;
	size_t end = origin ? weft__crdt_seek_seq(origin, removal->last + 1) : 0;
	char host[WEFT_NAME_MAX + 1];
	int rc = 0;

	if (first >= end || !weft_mesh_find(mesh, from, copy_name, host))
		return 0;
	for (size_t i = first; rc == 0 && i < end; i++)
		rc = authorize(opts, host, ((const struct crdt_record *)origin->entries.at[i])->text, is_repeated);
	return rc;
}

int weft__crdt_check(struct crdt_admission *admission, const struct weft_state_service_opts *opts,
		     const struct weft_mesh *mesh, const struct crdt_replica *replica, uint64_t from,
		     const struct crdt_record *record)
{
	bool is_delta = replica->in.header.kind == CRDT_DELTA, is_repeated;
	int rc = 0;

	if (!opts->authorize)
		return 0;
	if (!from)
		return authorize(opts, replica->host, record->text, true);
	is_repeated = !is_delta && was_denied(admission, from);
	if (!crdt_has_author(record)) {
		if (weft__crdt_lacks_tombstones(replica) && (is_delta || is_repeated))
			rc = check_covered(opts, mesh, &replica->store, from, record, is_repeated);
	} else if (weft_overlay_id(crdt_host(record)) == from && !weft__crdt_has_accepted(&replica->store, record)) {
		rc = authorize(opts, crdt_host(record), record->text, is_repeated);
	}
	if (rc < 0 && rc != -WEFT_EAGAIN && !was_denied(admission, from))
		admission->denied[admission->denied_count++ % CRDT_DENIED_HOSTS_MAX] = from;
	return rc;
}
