/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A report of what is in a data directory.
 */
#include "storage/scan.h"
#include "storage/snapshot.h"
#include "storage/summary.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/storage.h>

#define TRIES_IN_USE 5 /* a running member removes files under the reader */

struct inspection {
	struct scan scan;
	struct snapshot *snapshot;
	struct summary summary;
	struct weft_storage_report *report;
};

/* Into zeros of the same size. */
static void copy_printable(char *to, const char *from)
{
	for (; *from; from++)
		*to++ = (char)(*from >= ' ' && *from <= '~' ? *from : '?');
}

static int report_scan(struct weft_storage_report *report, const struct scan *scan)
{
	report->id = scan->identity.id;
	report->group = scan->identity.group;
	copy_printable(report->name, scan->identity.name);
	copy_printable(report->cluster, scan->identity.cluster);
	report->recovered = scan->last.recovered_group;
	report->term = scan->last.term;
	report->voted_for = scan->last.voted_for;
	report->commit_index = scan->last.commit_index;
	report->segments = calloc(scan->count + 1, sizeof *report->segments);
	if (!report->segments)
		return weft__storage_no_memory();
	report->segment_count = scan->count;
	for (size_t i = 0; i < scan->count; i++) {
		struct file file = weft__file(scan->dir, FILE_SEGMENT, scan->segments[i].number);

		copy_printable(report->segments[i].name, file.name);
		report->segments[i].size_bytes = scan->segments[i].size_bytes;
	}
	return 0;
}

static int report_snapshot(struct inspection *inspection)
{
	struct weft_storage_report *report = inspection->report;
	int rc = weft__snapshot_open(inspection->scan.dir, inspection->scan.last.snapshot_number,
				     &inspection->snapshot);

	if (rc < 0)
		return rc;
	copy_printable(report->snapshot_name, inspection->snapshot->file.name);
	report->snapshot_index = inspection->snapshot->meta.index;
	report->snapshot_term = inspection->snapshot->meta.term;
	report->snapshot_bytes = inspection->snapshot->meta.len_bytes;
	return 0;
}

static int report_record(const struct record_head *record, const struct scan_segment *in, void *user)
{
	struct inspection *inspection = user;
	struct weft_storage_segment *segment = &inspection->report->segments[in - inspection->scan.segments];

	segment->record_count++;
	if (record->count) {
		segment->first_index = MIN(segment->first_index ?: UINT64_MAX, record->first_index);
		segment->last_index = MAX(segment->last_index, record->first_index + record->count - 1);
	}
	return weft__summary_add(&(struct raft_write){.entries = weft__record_entries(record)}, &inspection->summary);
}

static int report_summary(struct weft_storage_report *report, const struct summary *summary)
{
	struct raft_membership membership;
	int rc = weft__summary_membership(summary, &membership);

	report->last_index = summary->last_index;
	report->last_term = summary->last_term;
	if (rc < 0)
		return rc;
	report->members = calloc(membership.count + 1, sizeof *report->members);
	if (!report->members)
		return weft__storage_no_memory();
	report->member_count = membership.count;
	for (unsigned int i = 0; i < membership.count; i++) {
		report->members[i].id = membership.members[i].id;
		report->members[i].voter = membership.members[i].voter;
		copy_printable(report->members[i].name, membership.members[i].name);
		copy_printable(report->members[i].address, membership.members[i].address);
	}
	return 0;
}

/* The first damage goes into the report, and the reading goes on; other errors end it. */
static int note(struct weft_storage_report *report, int rc)
{
	if (rc == -WEFT_EIO && !report->damage[0])
		snprintf(report->damage, sizeof report->damage, "%s", weft_last_error());
	return rc == -WEFT_EIO ? 0 : rc;
}

static int examine(struct inspection *inspection, struct directory *dir)
{
	struct weft_storage_report *report = inspection->report;
	struct scan *scan = &inspection->scan;
	int rc = weft__scan_open(scan, dir, report->in_use);

	if (rc == 0 && scan->is_new)
		return weft__identity_missing(dir);
	report->torn = rc == 0 && scan->torn;
	rc = note(report, rc);
	if (rc == 0)
		rc = report_scan(report, scan);
	if (rc == 0 && scan->last.snapshot_number)
		rc = note(report, report_snapshot(inspection));
	inspection->summary = weft__summary(dir, inspection->snapshot ? &inspection->snapshot->meta : NULL);
	if (rc == 0)
		rc = note(report, weft__scan_records(scan, report_record, inspection));
	if (rc == 0)
		rc = note(report, report_summary(report, &inspection->summary));
	if (rc == 0 && inspection->snapshot)
		rc = note(report, weft__snapshot_verify(inspection->snapshot));
	return rc;
}

static int inspect(struct directory *dir, struct weft_storage_report **out)
{
	for (unsigned int tries = 1;; tries++) {
		struct inspection inspection = {.report = calloc(1, sizeof *inspection.report)};
		struct weft_storage_report *report = inspection.report;
		bool again;
		int rc;

		if (!report)
			return weft__storage_no_memory();
		report->in_use = weft__directory_is_locked(dir);
		rc = examine(&inspection, dir);
		weft__summary_free(&inspection.summary);
		weft__snapshot_free(inspection.snapshot);
		weft__scan_close(&inspection.scan);
		again = report->in_use && tries < TRIES_IN_USE && (rc == -WEFT_ENOENT || report->damage[0]);
		if (rc == 0 && !again)
			*out = report;
		else
			weft_storage_report_free(&report);
		if (!again)
			return rc;
	}
}

int weft_storage_inspect(const char *dir, struct weft_storage_report **out)
{
	struct directory directory;
	int rc = weft__directory_open(&directory, dir);

	if (rc == 0)
		rc = inspect(&directory, out);
	weft__directory_close(&directory);
	return rc;
}

void weft_storage_report_free(struct weft_storage_report **report)
{
	if (!*report)
		return;
	free((*report)->members);
	free((*report)->segments);
	free(*report);
	*report = NULL;
}
