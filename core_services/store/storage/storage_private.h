/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a member's storage is made of.
 */
#ifndef WEFT_STORAGE_STORAGE_PRIVATE_H
#define WEFT_STORAGE_STORAGE_PRIVATE_H

#include "storage/snapshot.h"
#include "storage/wal.h"

struct storage {
	struct storage_identity identity;
	struct storage_status status, reported;
	struct snapshot *snapshot, *draft;
	struct snapshot *released; /* those in memory, which are freed little by little */
	bool on_disk;              /* else the rest is unused */
	int event_fd;
	struct directory dir;
	struct scan scan; /* until it is replayed */
	struct wal wal;
	struct job_pool bulk; /* snapshots and removals, which the log must not queue behind */
};

#endif
