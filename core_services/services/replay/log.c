/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/random.h>

/* A member's directory has a file of this name too, so that neither takes the other's for an empty one. */
#define IDENTITY_NAME "identity"
#define SEAL_SYNC_NS REPLAY_SECOND_NS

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

struct replay_place weft__recording_content_before(const struct recording_block *block)
{
	struct replay_input in = block->records;
	struct replay_record record;

	while (weft__replay_decode(&in, &record))
		if (record.note.kind == NOTE_CONTENT_END)
			return record.note.content_end;
	return (struct replay_place){block->position, 0};
}

void weft__recording_note_block(struct recording *log, const struct recording_block *block)
{
	struct recording_segment *segment = &log->segments[segment_at(log, block->position)];
	struct replay_input in = block->records;
	struct replay_record record;

	segment->first_ns = segment->first_ns ?: block->time_ns;
	segment->last_ns = MAX(segment->last_ns, block->time_ns);
	segment->valid_end = MAX(segment->valid_end, block->end);
	if (log->version == RECORDING_VERSION && !segment->epoch.boot && segment > log->segments)
		segment->epoch = segment[-1].epoch; /* a backup also starts segments where its primary did not */
	while (weft__replay_decode(&in, &record)) {
		if (block->position >= log->content_end.block &&
		    (*record.message.topic || record.note.kind == NOTE_LOSS || record.note.kind == NOTE_DOWNTIME))
			log->content_end = (struct replay_place){block->position,
								 block->records.left_bytes - in.left_bytes};
		if (record.note.kind == NOTE_CLOCK) {
			segment->epoch = record.note.epoch;
		} else if (record.note.kind == NOTE_LOSS) {
			log->loss_end = block->end;
			log->loss_reason = record.note.reason;
		} else if (record.note.kind == NOTE_DOWNTIME) {
			log->downtime_end = MAX(log->downtime_end, block->end);
		} else if (record.note.kind == NOTE_COMPLETE &&
			   record.note.completion.before > log->completion.before) {
			log->completion = record.note.completion;
		}
	}
}

int weft__recording_open_segment(struct recording *log, struct append_log *to, struct recording_segment segment,
				 int flags)
{
	weft__append_log_close(to);
	*to = weft__append_log(weft__file(&log->dir, FILE_SEGMENT, segment.start), RECORDING_SEAL_NAME);
	to->salt = log->dir.salt;
	to->start = segment.start;
	to->committed = to->end = segment.end;
	return weft__file_open(&to->file, flags);
}

int weft__recording_read(struct recording *log, uint64_t position, struct recording_block *out)
{
	for (size_t i = segment_at(log, position); i < log->count; i++) {
		const struct recording_segment *segment = &log->segments[i];
		struct append_block block;
		int rc = log->reading.file.fd >= 0 && log->reading.start == segment->start
				 ? 0
				 : weft__recording_open_segment(log, &log->reading, *segment, O_RDONLY);

		log->reading.end = segment->end;
		rc = rc ?: weft__append_log_read(&log->reading, position, &block);
		if (rc < 0 && rc != -WEFT_ENOENT)
			return rc;
		if (rc == 0 && block.position < segment->end) {
			*out = recording_block_of(&block);
			out->time_ns += segment->correction_ns;
			return 0;
		}
	}
	*out = (struct recording_block){.position = log->end, .end = log->end, .time_ns = UINT64_MAX};
	return 0;
}

const struct recording_segment *weft__recording_segment(const struct recording *log, uint64_t position)
{
	static const struct recording_segment none;
	size_t i = segment_at(log, position);

	return i < log->count ? &log->segments[i] : &none;
}

uint64_t weft__recording_seek(const struct recording *log, uint64_t time_ns)
{
	uint64_t position = 0;

	for (size_t i = 0; i < log->count; i++) {
		const struct recording_segment *segment = &log->segments[i];

		if (segment->valid_end && segment->last_ns + segment->correction_ns >= time_ns)
			break;
		position = MAX(position, segment->valid_end);
	}
	return position;
}

static int start_segment(struct recording *log)
{
	int rc = weft__recording_open_segment(log, &log->writing,
					      (struct recording_segment){.start = log->end, .end = log->end},
					      O_WRONLY | O_CREAT | O_TRUNC);

	if (rc == 0 && (!log->count || log->segments[log->count - 1].start != log->end))
		rc = add_segment(log, log->end, log->end);
	return rc ?: weft__directory_sync(&log->dir);
}

static int append(struct recording *log, const struct recording_block *blocks, size_t count, bool starts_segment)
{
	uint64_t began_ns = replay_now();
	int rc = starts_segment || log->writing.file.fd < 0 ? start_segment(log) : 0;

	for (const struct recording_block *block = blocks; rc == 0 && block < blocks + count; block++)
		rc = weft__append_log_write(&log->writing, block->records.next, block->records.left_bytes,
					    block->time_ns);
	if (rc == 0 && log->before_sync)
		log->before_sync(log, blocks);
	rc = rc ?: weft__append_log_commit(&log->writing, true);
	if (rc < 0) {
		/* After a failed sync the next one may succeed without the data, so the retry goes to a new segment. */
		weft__append_log_close(&log->writing);
		return rc;
	}
	log->segments[log->count - 1].end = log->end = log->writing.end;
	log->written_ns = replay_now();
	log->write_ns = log->written_ns - began_ns;
	log->seal_due_ns = log->seal_due_ns ?: log->written_ns + SEAL_SYNC_NS;
	if (append_log_ends_with_page(&log->writing)) /* or damage to this block could pass for a torn write */
		weft__recording_sync_seal(log, WEFT_NEVER);
	return 0;
}

void weft__recording_sync_seal(struct recording *log, uint64_t now_ns)
{
	struct file seal = {&log->dir, -1, RECORDING_SEAL_NAME ".seal"};

	if (!log->seal_due_ns || now_ns < log->seal_due_ns)
		return;
	log->seal_due_ns = 0; /* after an error, the next append writes it again */
	if (weft__file_open(&seal, O_WRONLY) == 0)
		(void)weft__file_sync(&seal);
	weft__file_close(&seal);
}

int weft__recording_insert_segment(struct recording *log, uint64_t start)
{
	struct file file = weft__file(&log->dir, FILE_SEGMENT, start);
	size_t i = segment_at(log, start);
	int rc = weft__file_open(&file, O_WRONLY | O_CREAT | O_TRUNC) ?: weft__directory_sync(&log->dir);

	weft__file_close(&file);
	rc = rc ?: add_segment(log, start, start);
	if (rc < 0)
		return rc;
	memmove(log->segments + i + 1, log->segments + i, (log->count - 1 - i) * sizeof *log->segments);
	log->segments[i] = (struct recording_segment){.start = start, .end = start};
	return 0;
}

/* Overwrites the damaged part of a segment, or continues one that is too short. */
static int fill(struct recording *log, const struct recording_block *block, bool is_last, bool starts_segment)
{
	struct append_log target = {.file.fd = -1, .seal.fd = -1};
	size_t i = segment_at(log, block->position);
	int rc = 0;

	if (i == log->count || log->segments[i].start > block->position) {
		if (i && (starts_segment ? log->segments[i - 1].start : log->segments[i - 1].end) == block->position)
			i--;
		else
			rc = weft__recording_insert_segment(log, block->position);
	}
	rc = rc ?: weft__recording_open_segment(log, &target, log->segments[i], O_WRONLY | O_CREAT);
	rc = rc
		     ?: weft__append_log_overwrite(&target, block->position, block->records.next,
						   block->records.left_bytes, block->time_ns);
	if (rc == 0 && (is_last || (i + 1 < log->count && log->segments[i + 1].start == block->end)))
		rc = weft__file_sync(&target.file) ?: weft__directory_sync(&log->dir);
	weft__append_log_close(&target);
	if (rc == 0)
		log->segments[i].end = MAX(log->segments[i].end, block->end);
	return rc;
}

int weft__recording_copy(struct recording *log, const struct recording_block *blocks, size_t count, bool starts_segment)
{
	bool is_tail = blocks->position == log->end;
	int rc = is_tail ? append(log, blocks, count, starts_segment) : 0;

	for (size_t i = 0; rc == 0 && i < count; i++)
		if (is_tail || (rc = fill(log, &blocks[i], i + 1 == count, starts_segment && i == 0)) == 0)
			weft__recording_note_block(log, &blocks[i]);
	return rc;
}

int weft__recording_append(struct recording *log, struct replay_input records, uint64_t time_ns, bool starts_segment,
			   struct recording_block *out)
{
	*out = (struct recording_block){log->end, log->end + sizeof(struct append_header) + records.left_bytes, time_ns,
					records};
	return weft__recording_copy(log, out, 1, starts_segment);
}

int weft__recording_set_end(struct recording *log, uint64_t end)
{
	struct recording_segment *last;
	int rc = 0;

	if (end != log->end)
		log->content_end = (struct replay_place){end, 0};
	weft__file_close(&log->reading.file);
	for (; log->count && log->segments[log->count - 1].start > end; log->count--) {
		struct file file = weft__file(&log->dir, FILE_SEGMENT, log->segments[log->count - 1].start);

		if (unlinkat(log->dir.fd, file.name, 0) < 0 && errno != ENOENT)
			return weft__file_failed(&file, "deleted", errno);
	}
	if (!log->count && !log->end && !end)
		return 0;
	if (!log->count || log->segments[log->count - 1].end < end)
		rc = weft__recording_insert_segment(log, end);
	if (rc < 0)
		return rc;
	last = &log->segments[log->count - 1];
	log->end = last->end = end;
	last->valid_end = MIN(last->valid_end, end);
	rc = weft__recording_open_segment(log, &log->writing, *last, O_WRONLY | O_CREAT)
		     ?: weft__append_log_truncate(&log->writing, end);
	/* A seal that is too high after a power failure would bring the truncated part back as a hole. */
	rc = rc ?: weft__file_sync(&log->writing.seal) ?: weft__directory_sync(&log->dir);
	if (rc < 0)
		weft__append_log_close(&log->writing);
	return rc;
}

void weft__recording_trim(struct recording *log, uint64_t max_bytes, uint64_t before)
{
	uint64_t size_bytes = 0;

	for (size_t i = 0; max_bytes != UINT64_MAX && i < log->count; i++)
		size_bytes += log->segments[i].end - log->segments[i].start;
	weft__file_close(&log->reading.file); /* or a deleted file would keep its space */
	while (log->count > 1 && log->segments[1].start <= recording_commit(log) &&
	       (size_bytes > max_bytes || (before && log->segments->end <= before))) {
		struct file file = weft__file(&log->dir, FILE_SEGMENT, recording_start(log));

		size_bytes -= MIN(size_bytes, log->segments->end - log->segments->start);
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

int weft__recording_save_identity(struct recording *log, uint64_t recording)
{
	return weft__recording_save_version(log, recording, RECORDING_VERSION_PRIVATE);
}

int weft__recording_save_version(struct recording *log, uint64_t recording, uint64_t version)
{
	struct recording_identity identity = {.version = version, .salt = log->dir.salt, .recording = recording};
	struct file file = {&log->dir, -1, IDENTITY_NAME ".draft"};
	int rc;

	if (log->version == version && log->recording == recording)
		return 0;
	weft__stamp_set(&identity, RECORDING_IDENTITY_MAGIC, sizeof identity);
	rc = weft__file_open(&file, O_WRONLY | O_CREAT | O_TRUNC)
		     ?: weft__file_write(&file, &identity, sizeof identity, 0);
	rc = rc ?: weft__file_publish(&file, IDENTITY_NAME);
	weft__file_close(&file);
	if (rc == 0) {
		log->version = version;
		log->recording = recording;
	}
	return rc;
}

static int load_identity(struct recording *log)
{
	struct file file = {&log->dir, -1, IDENTITY_NAME};
	struct recording_identity identity = {0};
	int rc = weft__file_open(&file, O_RDONLY) ?: weft__file_read(&file, &identity, sizeof identity, 0);

	weft__file_close(&file);
	if (rc == -WEFT_ENOENT && !log->count)
		return weft_random_system(&log->dir.salt) ?: weft__recording_save_identity(log, 0);
	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	rc = weft__stamp_check(&identity, sizeof identity, RECORDING_IDENTITY_MAGIC,
			       offsetof(struct recording_identity, recording));
	if (rc == -WEFT_EPROTO)
		return weft_set_error(WEFT_EPROTO,
				      "%s is not a recorder's directory, or its file " IDENTITY_NAME
				      " is missing or damaged: name another directory",
				      log->dir.path);
	if (rc < 0 || identity.version > RECORDING_VERSION)
		return weft_set_error(WEFT_EVERSION, "%s has a newer format than %d: run the weft that wrote it",
				      log->dir.path, RECORDING_VERSION);
	log->dir.salt = identity.salt;
	log->version = identity.version;
	log->recording = identity.recording;
	return 0;
}

int weft__recording_open(struct recording *log, const char *path)
{
	const struct append_log closed = {.file.fd = -1, .seal.fd = -1};
	int rc;

	*log = (struct recording){.dir = {.fd = -1, .lock_fd = -1}, .writing = closed, .reading = closed};
	rc = weft__directory_make(path) ?: weft__directory_open(&log->dir, path) ?: weft__directory_lock(&log->dir);
	if (rc == -WEFT_EBUSY)
		return weft_set_error(WEFT_EBUSY, "%s is in use: give each recorder a directory of its own", path);
	rc = rc ?: weft__directory_list(&log->dir, note_file, log) ?: load_identity(log);
	log->id = weft_siphash((uint64_t[]){log->dir.salt, 0}, "id", 2) ?: 1;
	return rc;
}

void weft__recording_close(struct recording *log)
{
	weft__recording_sync_seal(log, WEFT_NEVER);
	weft__append_log_close(&log->writing);
	weft__append_log_close(&log->reading);
	weft__directory_close(&log->dir);
	free(log->segments);
}
