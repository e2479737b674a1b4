/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mark follows the log into each new segment, when it comes to rest, and once a second in between.
 */
#include "storage/mark.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#define PERIOD_NS UINT64_C(1000000000)

void weft__mark_note(struct mark *mark, const struct record_head *record, uint64_t segment_number, uint64_t now_ns)
{
	if (!(record->flags & RECORD_SEAL)) {
		mark->sequence = record->sequence;
		if (segment_number == mark->segment_number && now_ns < mark->wanted_ns + PERIOD_NS)
			return;
		mark->segment_number = segment_number;
	}
	mark->wanted = mark->sequence;
	mark->wanted_ns = now_ns;
}

static int move(struct pool_job *job)
{
	struct mark *mark = WEFT_CONTAINER_OF(job, struct mark, job);
	struct file from = weft__file(mark->dir, FILE_MARK, mark->named);
	struct file to = weft__file(mark->dir, FILE_MARK, mark->asked);

	if (renameat(mark->dir->fd, from.name, mark->dir->fd, to.name) == 0 ||
	    (errno == ENOENT && weft__file_open(&to, O_WRONLY | O_CREAT) == 0))
		mark->named = mark->asked;
	weft__file_close(&to);
	return 0;
}

static void moved(struct pool_job *job, int rc)
{
	(void)rc;
	WEFT_CONTAINER_OF(job, struct mark, job)->moving = false;
}

void weft__mark_poll(struct mark *mark, struct job_pool *jobs)
{
	if (mark->moving || mark->asked == mark->wanted)
		return;
	mark->asked = mark->wanted;
	mark->moving = true;
	weft__job_pool_add(jobs, &mark->job, move, moved);
}

void weft__mark_close(struct mark *mark)
{
	mark->asked = mark->sequence;
	if (mark->asked > mark->named)
		move(&mark->job);
}
