/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a data directory as a crash may have left it. Nothing in here changes it.
 */
#ifndef WEFT_STORAGE_SCAN_H
#define WEFT_STORAGE_SCAN_H

#include "storage/format.h"
#include "storage/identity.h"

struct scan_segment {
	uint64_t number, size_bytes;
	/* Its records that count. Those from the first of a later segment on were written again there. */
	uint64_t first_sequence, end_sequence;
};

struct scan {
	struct directory *dir;
	struct storage_identity identity;
	bool is_new;                   /* nobody's yet */
	struct scan_segment *segments; /* by number */
	size_t count;
	struct record_head last;
	uint64_t marked_sequence;         /* storage/mark.h; 0: there is none */
	uint64_t tail_number, tail_bytes; /* the segment that has it, and where in that it ends */
	bool torn;                        /* behind it lies a part of another */
	struct record_head *record;       /* the one that was read last */
	uint64_t record_offset_bytes;     /* for scan_record_fn: where that begins in its segment */
	size_t room_bytes;
};

typedef int scan_record_fn(const struct record_head *record, const struct scan_segment *segment, void *user);

/*
 * Finds the identity and the last record. `live`: the log is growing, so what lies behind that record means nothing.
 * It is to be closed after a failure too. -WEFT_EIO, -WEFT_EVERSION, -WEFT_ENOMEM.
 */
int weft__scan_open(struct scan *scan, struct directory *dir, bool live);
/* Also one of zeros, and twice. */
void weft__scan_close(struct scan *scan);
/* Each record that is still needed, checked, oldest first. Ends early with what `each` fails with. */
int weft__scan_records(struct scan *scan, scan_record_fn *each, void *user);

#endif
