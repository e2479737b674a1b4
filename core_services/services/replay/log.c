/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/log.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/random.h>

/* A member's directory has a file of this name too, so that neither takes the other's for an empty one. */
#define IDENTITY_NAME "identity"

static int add_segment(struct recording *log, uint64_t start, uint64_t end)
{
	struct recording_segment *segments = reallocarray(log->segments, log->count + 1, sizeof *segments);

	if (!segments)
		return weft__replay_no_memory();
	log->segments = segments;
	segments[log->count++] = (struct recording_segment){.start = start, .end = end};
	return 0;
}

/* The index of the first segment that ends after the position, or count. */
static size_t segment_at(const struct recording *log, uint64_t position)
{
	size_t low = 0, high = log->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (log->segments[middle].end > position)
			high = middle;
		else
			low = middle + 1;
	}
	return low;
}

static void note_time(struct recording *log, const struct recording_block *block)
{
	struct recording_segment *segment = &log->segments[segment_at(log, block->position)];

	segment->first_ns = segment->first_ns ?: block->time_ns;
	log->last_ns = segment->last_ns = block->time_ns;
}

/* -WEFT_EPROTO, without a last error, if no intact block starts there. */
static int read_block(struct recording *log, const struct recording_segment *segment, uint64_t position,
		      struct recording_block *out)
{
	struct recording_header header;
	char *records;
	int rc = weft__file_read(&log->reading, &header, sizeof header, position - segment->start);

	if (rc < 0)
		return rc;
	if (weft__stamp_check(&header, sizeof header, RECORDING_BLOCK_MAGIC, sizeof header) < 0 ||
	    header.salt != log->dir.salt || header.position != position ||
	    sizeof header + header.len_bytes > segment->end - position)
		return -WEFT_EPROTO;
	weft__replay_clear(&log->buffer);
	records = weft__replay_extend(&log->buffer, header.len_bytes);
	if (!records)
		return weft__replay_no_memory();
	rc = weft__file_read(&log->reading, records, header.len_bytes, position - segment->start + sizeof header);
	if (rc < 0)
		return rc;
	if (weft_crc32c(0, records, header.len_bytes) != header.crc)
		return -WEFT_EPROTO;
	*out = (struct recording_block){position,
					position + sizeof header + header.len_bytes,
					header.time_ns,
					{records, header.len_bytes}};
	return 0;
}

/* Advances the position to the next header that has the salt, or to the end of the segment. */
static int find_header(struct recording *log, const struct recording_segment *segment, uint64_t *position)
{
	char window[16384];

	for (++*position; *position < segment->end; *position += sizeof window - sizeof log->dir.salt) {
		int rc = weft__file_read(&log->reading, window, sizeof window,
					 *position - segment->start + offsetof(struct recording_header, salt));
		const char *found = rc < 0 ? NULL : memmem(window, sizeof window, &log->dir.salt, sizeof log->dir.salt);

		if (found)
			*position += (uint64_t)(found - window);
		if (found || rc < 0)
			return rc;
	}
	return 0;
}

static int open_for_reading(struct recording *log, uint64_t start)
{
	if (log->reading.fd >= 0 && log->reading_start == start)
		return 0;
	weft__file_close(&log->reading);
	log->reading = weft__file(&log->dir, FILE_SEGMENT, start);
	log->reading_start = start;
	return weft__file_open(&log->reading, O_RDONLY);
}

int weft__recording_read(struct recording *log, uint64_t position, struct recording_block *out)
{
	for (size_t i = segment_at(log, position); i < log->count; i++) {
		const struct recording_segment *segment = &log->segments[i];
		int rc = open_for_reading(log, segment->start);

		for (uint64_t at = MAX(position, segment->start); rc == 0 && at < segment->end;) {
			rc = read_block(log, segment, at, out);
			if (rc != -WEFT_EPROTO)
				return rc;
			rc = find_header(log, segment, &at);
		}
		if (rc < 0 && rc != -WEFT_ENOENT)
			return rc;
	}
	*out = (struct recording_block){.position = log->end, .end = log->end, .time_ns = log->last_ns};
	return 0;
}

uint64_t weft__recording_seek(const struct recording *log, uint64_t time_ns)
{
	for (size_t i = 0; i < log->count; i++)
		if (log->segments[i].last_ns >= time_ns)
			return log->segments[i].start;
	return log->end;
}

static int start_segment(struct recording *log)
{
	int rc;

	weft__file_close(&log->writing);
	log->writing = weft__file(&log->dir, FILE_SEGMENT, log->end);
	rc = weft__file_open(&log->writing, O_WRONLY | O_CREAT | O_TRUNC);
	if (rc == 0 && (!log->count || log->segments[log->count - 1].start != log->end))
		rc = add_segment(log, log->end, log->end);
	rc = rc ?: weft__directory_sync(&log->dir);
	if (rc < 0)
		weft__file_close(&log->writing);
	return rc;
}

static int write_block(const struct file *file, const struct recording_header *header, const void *records,
		       uint64_t offset)
{
	struct stat status;
	int rc = weft__file_write(file, header, sizeof *header, offset);

	rc = rc ?: weft__file_write(file, records, header->len_bytes, offset + sizeof *header);
	rc = rc ?: weft__file_sync(file);
	if (rc == 0 && fstat(file->fd, &status) == 0 && !status.st_nlink) /* writes to a deleted file succeed */
		rc = weft__file_failed(file, "written", ENOENT);
	return rc;
}

int weft__recording_append(struct recording *log, struct replay_input records, uint64_t time_ns, bool starts_segment,
			   struct recording_block *out)
{
	struct recording_header header = {.salt = log->dir.salt,
					  .position = log->end,
					  .time_ns = MAX(time_ns, log->last_ns),
					  .len_bytes = (uint32_t)records.left_bytes,
					  .crc = weft_crc32c(0, records.next, records.left_bytes)};
	int rc = starts_segment || log->writing.fd < 0 ? start_segment(log) : 0;
	struct recording_segment *segment;

	if (rc < 0)
		return rc;
	segment = &log->segments[log->count - 1];
	weft__stamp_set(&header, RECORDING_BLOCK_MAGIC, sizeof header);
	rc = write_block(&log->writing, &header, records.next, log->end - segment->start);
	if (rc < 0) {
		/* After a failed sync the next one may succeed without the data, so the retry goes to a new segment. */
		if (ftruncate(log->writing.fd, (off_t)(log->end - segment->start)) < 0)
			weft_log(WEFT_LOG_WARN, "recorder", "cannot truncate %s: %m", log->writing.name);
		weft__file_close(&log->writing);
		return rc;
	}
	segment->end = log->end += sizeof header + records.left_bytes;
	*out = (struct recording_block){header.position, log->end, header.time_ns, records};
	note_time(log, out);
	return 0;
}

void weft__recording_trim(struct recording *log, uint64_t max_bytes, uint64_t before_ns)
{
	weft__file_close(&log->reading); /* or a deleted file would keep its space */
	while (log->count > 1 && (log->end - recording_start(log) > max_bytes || log->segments->last_ns < before_ns)) {
		struct file file = weft__file(&log->dir, FILE_SEGMENT, recording_start(log));

		weft__file_remove(&file);
		memmove(log->segments, log->segments + 1, --log->count * sizeof *log->segments);
	}
}

static int note_file(enum file_kind kind, uint64_t number, void *user)
{
	struct recording *log = user;
	struct file file = weft__file(&log->dir, kind, number);
	uint64_t size_bytes = 0;
	int rc;

	if (kind != FILE_SEGMENT)
		return 0;
	rc = weft__file_open(&file, O_RDONLY) ?: weft__file_size(&file, &size_bytes);
	weft__file_close(&file);
	return rc ?: add_segment(log, number, number + size_bytes);
}

static int compare_segments(const void *a, const void *b)
{
	const struct recording_segment *first = a, *second = b;

	return (first->start > second->start) - (first->start < second->start);
}

static int create_identity(struct recording *log, struct recording_identity *identity)
{
	struct file file = {&log->dir, -1, IDENTITY_NAME ".draft"};
	int rc = weft_random_system(&identity->salt);

	identity->version = RECORDING_VERSION;
	weft__stamp_set(identity, RECORDING_IDENTITY_MAGIC, sizeof *identity);
	rc = rc ?: weft__file_open(&file, O_WRONLY | O_CREAT | O_TRUNC);
	rc = rc ?: weft__file_write(&file, identity, sizeof *identity, 0);
	rc = rc ?: weft__file_publish(&file, IDENTITY_NAME);
	weft__file_close(&file);
	return rc;
}

static int load_identity(struct recording *log)
{
	struct file file = {&log->dir, -1, IDENTITY_NAME};
	struct recording_identity identity = {0};
	int rc = weft__file_open(&file, O_RDONLY) ?: weft__file_read(&file, &identity, sizeof identity, 0);

	weft__file_close(&file);
	if (rc == -WEFT_ENOENT)
		rc = log->count ? 0 : create_identity(log, &identity);
	if (rc < 0)
		return rc;
	rc = weft__stamp_check(&identity, sizeof identity, RECORDING_IDENTITY_MAGIC, sizeof identity);
	if (rc == -WEFT_EPROTO)
		return weft_set_error(WEFT_EPROTO,
				      "%s is not a recorder's directory, or its file " IDENTITY_NAME
				      " is missing or damaged: name another directory",
				      log->dir.path);
	if (rc < 0 || identity.version != RECORDING_VERSION)
		return weft_set_error(WEFT_EVERSION, "%s has a newer format than %d: run the weft that wrote it",
				      log->dir.path, RECORDING_VERSION);
	log->dir.salt = identity.salt;
	log->id = weft_siphash((uint64_t[]){identity.salt, 0}, "id", 2) ?: 1;
	return 0;
}

/* Also syncs: a killed recorder may have left a block that can be read but is not durable. */
static int cut_tail(struct recording *log, uint64_t valid_end)
{
	struct recording_segment *last = &log->segments[log->count - 1];
	struct file file = weft__file(&log->dir, FILE_SEGMENT, last->start);
	int rc = weft__file_open(&file, O_WRONLY);

	last->end = MAX(valid_end, last->start);
	if (rc == 0 && last->end < log->end) {
		weft_log(WEFT_LOG_WARN, "recorder", "%s/%s ends with an incomplete block, which is truncated",
			 log->dir.path, file.name);
		if (ftruncate(file.fd, (off_t)(last->end - last->start)) < 0)
			rc = weft__file_failed(&file, "truncated", errno);
	}
	log->end = last->end;
	rc = rc ?: weft__file_sync(&file);
	weft__file_close(&file);
	return rc;
}

static int recover(struct recording *log, recording_block_fn *each, void *user)
{
	struct recording_block block;
	uint64_t position;
	int rc;

	qsort(log->segments, log->count, sizeof *log->segments, compare_segments);
	for (size_t i = 1; i < log->count; i++) /* a segment replaces a failed write at the end of the one before */
		log->segments[i - 1].end = MIN(log->segments[i - 1].end, log->segments[i].start);
	log->end = log->segments[log->count - 1].end;
	position = recording_start(log);
	while ((rc = weft__recording_read(log, position, &block)) == 0 && block.position < log->end) {
		if (block.position != position)
			weft_log(WEFT_LOG_ERROR, "recorder",
				 "%s is damaged from position %" PRIu64 " to %" PRIu64 "; replays report the loss",
				 log->dir.path, position, block.position);
		note_time(log, &block);
		position = block.end;
		if ((rc = each(&block, user)) < 0)
			break;
	}
	return rc ?: cut_tail(log, position);
}

int weft__recording_open(struct recording *log, const char *path, recording_block_fn *each, void *user)
{
	int rc;

	*log = (struct recording){.dir = {.fd = -1, .lock_fd = -1}, .writing.fd = -1, .reading.fd = -1};
	rc = weft__directory_make(path) ?: weft__directory_open(&log->dir, path) ?: weft__directory_lock(&log->dir);
	if (rc == -WEFT_EBUSY)
		return weft_set_error(WEFT_EBUSY, "%s is in use: give each recorder a directory of its own", path);
	rc = rc ?: weft__directory_list(&log->dir, note_file, log) ?: load_identity(log);
	return rc == 0 && log->count ? recover(log, each, user) : rc;
}

void weft__recording_close(struct recording *log)
{
	weft__file_close(&log->writing);
	weft__file_close(&log->reading);
	weft__directory_close(&log->dir);
	free(log->segments);
	free(log->buffer.data);
}
