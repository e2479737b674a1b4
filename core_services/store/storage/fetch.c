/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading the member's snapshot without waiting. The same thread releases snapshots, so one outlasts the fetches from it.
 */
#include "storage/storage_private.h"

#include <stdio.h>
#include <weft/assert.h>

static int read_bytes(struct pool_job *job)
{
	struct storage_fetch *fetch = WEFT_CONTAINER_OF(job, struct storage_fetch, job);

	return weft__snapshot_read(fetch->snapshot, fetch->offset_bytes, fetch->out, fetch->len_bytes);
}

static void fetched(struct pool_job *job, int rc)
{
	struct storage_fetch *fetch = WEFT_CONTAINER_OF(job, struct storage_fetch, job);

	fetch->rc = rc;
	snprintf(fetch->why, sizeof fetch->why, "%s", rc < 0 ? weft_last_error() : "");
	fetch->done = true;
}

void weft__storage_snapshot_fetch(struct storage *storage, struct storage_fetch *fetch)
{
	WEFT_ASSERT(storage->snapshot && fetch->offset_bytes + fetch->len_bytes <= storage->snapshot->meta.len_bytes);
	fetch->snapshot = storage->snapshot;
	if (storage->on_disk)
		weft__job_pool_add(&storage->bulk, &fetch->job, read_bytes, fetched);
	else
		fetched(&fetch->job, read_bytes(&fetch->job));
}
