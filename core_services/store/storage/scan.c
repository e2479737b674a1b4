/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a log ends, and whether it is whole up to there. A record is written only when the one before it is durable. So one
 * that is not whole was torn if no later one is found, in whatever order its sectors landed, and has been damaged otherwise.
 */
#include "storage/scan.h"

#include "storage/read_ahead.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

struct cursor {
	struct file file;
	uint64_t offset_bytes, size_bytes;
	const struct read_slot *ahead; /* or NULL */
};

static int cursor_open(struct cursor *at, const struct scan *scan, const struct scan_segment *segment)
{
	int rc;

	*at = (struct cursor){.file = weft__file(scan->dir, FILE_SEGMENT, segment->number)};
	rc = weft__file_open(&at->file, O_RDONLY);
	return rc < 0 ? rc : weft__file_size(&at->file, &at->size_bytes);
}

static int cursor_read(const struct cursor *at, void *out, size_t len_bytes, uint64_t offset_bytes)
{
	if (!at->ahead || offset_bytes + len_bytes > at->ahead->len_bytes)
		return weft__file_read(&at->file, out, len_bytes, offset_bytes);
	memcpy(out, at->ahead->data + offset_bytes, len_bytes);
	return 0;
}

static int make_room(struct scan *scan, size_t size_bytes)
{
	void *record;

	if (size_bytes <= scan->room_bytes)
		return 0;
	record = realloc(scan->record, size_bytes);
	if (!record)
		return weft__storage_no_memory();
	scan->record = record;
	scan->room_bytes = size_bytes;
	return 0;
}

static int check_head(const struct record_head *head)
{
	return weft__stamp_check(head, WAL_BLOCK_BYTES, RECORD_MAGIC, sizeof *head);
}

/* Reads a record and steps over it. -WEFT_EPROTO, without a sentence: there is no whole one. */
static int read_record(struct scan *scan, struct cursor *at)
{
	const struct record_head *head = scan->record;
	int rc = cursor_read(at, scan->record, WAL_BLOCK_BYTES, at->offset_bytes);
	size_t size_bytes;

	if (rc == 0)
		rc = check_head(head);
	if (rc < 0)
		return rc == -WEFT_EVERSION ? weft__file_bad_head(&at->file, rc) : rc;
	if (!scan->is_new && head->salt != scan->dir->salt)
		return weft__file_damaged(&at->file, "it comes from another member's directory");
	if (!head->oldest_sequence || head->oldest_sequence > head->sequence || head->sequence > INT64_MAX ||
	    head->first_index > INT64_MAX || head->len_bytes > RECORD_MAX_BYTES)
		return weft__file_damaged(&at->file, "the record at byte %" PRIu64 " makes no sense", at->offset_bytes);
	size_bytes = weft__record_size(head->len_bytes);
	if (at->offset_bytes + size_bytes > at->size_bytes)
		return -WEFT_EPROTO;
	rc = make_room(scan, size_bytes);
	if (rc == 0)
		rc = cursor_read(at, (char *)scan->record + WAL_BLOCK_BYTES, size_bytes - WAL_BLOCK_BYTES,
				 at->offset_bytes + WAL_BLOCK_BYTES);
	if (rc < 0)
		return rc;
	head = scan->record;
	if (head->entries_crc != weft_crc32c(0, head + 1, head->len_bytes))
		return -WEFT_EPROTO;
	at->offset_bytes += size_bytes;
	return 0;
}

static int not_whole(const struct cursor *at)
{
	return weft__file_damaged(&at->file, "the record at byte %" PRIu64 " is lost or altered, and later ones follow",
				  at->offset_bytes);
}

static int read_expected(struct scan *scan, struct cursor *at, uint64_t sequence)
{
	uint64_t offset_bytes = at->offset_bytes;
	int rc = read_record(scan, at);

	if (rc < 0 || scan->record->sequence == sequence)
		return rc;
	at->offset_bytes = offset_bytes;
	return not_whole(at);
}

static int note_file(enum file_kind kind, uint64_t number, void *user)
{
	struct scan *scan = user;
	struct scan_segment *segments;

	if (kind == FILE_MARK) {
		if (number > scan->marked_sequence)
			scan->marked_sequence = number;
		return 0;
	}
	if (number >= scan->dir->next_number)
		scan->dir->next_number = number + 1;
	if (kind == FILE_DRAFT && scan->is_new)
		return weft_set_error(
			WEFT_EIO,
			"%s holds an interrupted `weft restore`: run `weft repair --discard-log`, and restore again before you start weftd",
			scan->dir->path);
	if (kind == FILE_SNAPSHOT && scan->is_new)
		return weft__file_damaged(&(struct file){.dir = scan->dir},
					  "it has a snapshot and no identity, as after an interrupted `weft restore`");
	if (kind != FILE_SEGMENT)
		return 0;
	segments = realloc(scan->segments, (scan->count + 1) * sizeof *segments);
	if (!segments)
		return weft__storage_no_memory();
	segments[scan->count++] = (struct scan_segment){.number = number};
	scan->segments = segments;
	return 0;
}

static int by_number(const void *a, const void *b)
{
	const struct scan_segment *left = a, *right = b;

	return (left->number > right->number) - (left->number < right->number);
}

/* From the first record of the last segment that has one. */
static int find_last(struct scan *scan, struct cursor *at)
{
	int rc;

	do {
		scan->last = *scan->record;
		scan->tail_bytes = at->offset_bytes;
		rc = read_expected(scan, at, scan->last.sequence + 1);
	} while (rc == 0);
	return rc == -WEFT_EPROTO ? 0 : rc;
}

/* Newest first; *end is the lowest sequence that later segments have, or 0. */
static int place_segment(struct scan *scan, struct scan_segment *segment, uint64_t *end)
{
	struct cursor at;
	int rc = cursor_open(&at, scan, segment);

	segment->size_bytes = at.size_bytes;
	if (rc == 0)
		rc = read_record(scan, &at);
	if (rc == 0 && (!*end || scan->record->sequence < *end)) {
		segment->first_sequence = scan->record->sequence;
		if (!*end) {
			rc = find_last(scan, &at);
			scan->tail_number = segment->number;
			*end = scan->last.sequence + 1;
		}
		segment->end_sequence = *end;
		*end = segment->first_sequence;
	}
	weft__file_close(&at.file);
	return rc == -WEFT_EPROTO ? 0 : rc;
}

/* Behind the last record there may be parts of the next, where that would begin, and nothing newer. */
static int check_rest(struct scan *scan, const struct scan_segment *segment)
{
	static const char zeros[WAL_BLOCK_BYTES];
	const struct record_head *head = scan->record;
	struct cursor at;
	int rc = cursor_open(&at, scan, segment);

	at.offset_bytes = segment->number == scan->tail_number ? scan->tail_bytes : 0;
	for (uint64_t offset = at.offset_bytes; offset < at.size_bytes && rc == 0; offset += WAL_BLOCK_BYTES) {
		rc = weft__file_read(&at.file, scan->record, WAL_BLOCK_BYTES, offset);
		if (rc < 0 || memcmp(scan->record, zeros, sizeof zeros) == 0)
			continue;
		scan->torn = true;
		if (check_head(head) == 0 && head->salt == scan->dir->salt &&
		    head->sequence > scan->last.sequence + (offset == at.offset_bytes))
			rc = not_whole(&at);
	}
	weft__file_close(&at.file);
	return rc;
}

/* A directory gets a first seal, then its identity, and only then anything to remember. */
static int check_complete(const struct scan *scan, bool live)
{
	const struct file whole = {.dir = scan->dir};

	if (scan->is_new && scan->last.term)
		return weft__file_damaged(&whole, "it has a log and no identity");
	if (!scan->is_new && !scan->last.sequence)
		return weft__file_damaged(&whole, "it has an identity and no log");
	if (!scan->is_new && !live && scan->last.sequence < scan->marked_sequence)
		return weft__file_damaged(&whole,
					  "its log has lost its end, records %" PRIu64 " to %" PRIu64 " at least",
					  scan->last.sequence + 1, scan->marked_sequence);
	return 0;
}

int weft__scan_open(struct scan *scan, struct directory *dir, bool live)
{
	uint64_t end = 0;
	int rc;

	*scan = (struct scan){.dir = dir};
	rc = weft__identity_read(dir, &scan->identity);
	scan->is_new = rc == -WEFT_ENOENT;
	if (rc == 0 || scan->is_new)
		rc = make_room(scan, WAL_BLOCK_BYTES);
	if (rc == 0)
		rc = weft__directory_list(dir, note_file, scan);
	if (scan->count)
		qsort(scan->segments, scan->count, sizeof *scan->segments, by_number);
	for (size_t i = scan->count; i > 0 && rc == 0; i--)
		rc = place_segment(scan, &scan->segments[i - 1], &end);
	for (size_t i = 0; i < scan->count && rc == 0 && !live; i++)
		if (scan->segments[i].number >= scan->tail_number)
			rc = check_rest(scan, &scan->segments[i]);
	if (scan->last.recovered_group)
		scan->identity.group = scan->last.recovered_group;
	return rc < 0 ? rc : check_complete(scan, live);
}

void weft__scan_close(struct scan *scan)
{
	free(scan->segments);
	free(scan->record);
	*scan = (struct scan){0};
}

static int walk(struct scan *scan, const struct scan_segment *segment, const struct read_slot *ahead,
		scan_record_fn *each, void *user)
{
	struct cursor at;
	int rc = cursor_open(&at, scan, segment);

	at.ahead = ahead;
	for (uint64_t sequence = segment->first_sequence; sequence < segment->end_sequence && rc == 0; sequence++) {
		struct raft_entries entries;

		scan->record_offset_bytes = at.offset_bytes;
		rc = read_expected(scan, &at, sequence);
		if (rc == -WEFT_EPROTO)
			rc = weft__file_damaged(&at.file,
						"record %" PRIu64 ", due at byte %" PRIu64
						" or in a next file, is lost or altered",
						sequence, at.offset_bytes);
		if (rc < 0 || sequence < scan->last.oldest_sequence)
			continue;
		entries = weft__record_entries(scan->record);
		if ((entries.count || entries.len_bytes) && !weft__raft_entries_valid(&entries))
			rc = weft__file_damaged(&at.file, "the entries of record %" PRIu64 " make no sense", sequence);
		else
			rc = each(scan->record, segment, user);
	}
	weft__file_close(&at.file);
	return rc;
}

static int walk_all(struct scan *scan, struct read_ahead *ahead, scan_record_fn *each, void *user)
{
	uint64_t next = scan->last.oldest_sequence;
	size_t asked = 0;
	int rc = 0;

	for (size_t i = 0; i < scan->count && rc == 0; i++) {
		const struct scan_segment *segment = &scan->segments[i];

		if (segment->end_sequence <= next)
			continue;
		if (segment->first_sequence > next)
			return weft__file_damaged(&(struct file){.dir = scan->dir},
						  "the records before %s are lost or altered",
						  weft__file(scan->dir, FILE_SEGMENT, segment->number).name);
		for (asked = asked > i ? asked : i; asked < scan->count && asked < i + READ_AHEAD_SLOTS; asked++)
			weft__read_ahead_ask(ahead, asked,
					     weft__file(scan->dir, FILE_SEGMENT, scan->segments[asked].number));
		rc = walk(scan, segment, weft__read_ahead_wait(ahead, i), each, user);
		next = segment->end_sequence;
	}
	return rc;
}

int weft__scan_records(struct scan *scan, scan_record_fn *each, void *user)
{
	struct read_ahead ahead = {0};
	int rc;

	if (scan->count > READ_AHEAD_SLOTS)
		weft__read_ahead_start(&ahead);
	rc = walk_all(scan, &ahead, each, user);
	weft__read_ahead_stop(&ahead);
	return rc;
}
