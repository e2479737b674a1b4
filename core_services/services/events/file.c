/* SPDX-License-Identifier: Apache-2.0 */
#include "events/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/log.h>

#define SIGNATURE ((struct iovec){(void *)EVENT_FILE_SIGNATURE, EVENT_FILE_HEADER_BYTES})
#define PREVIOUS_BYTES sizeof(uint64_t)

struct file_loader {
	struct event_store *store;
	struct event_file *file;
	struct event_file_scan *scan;
};

static struct append_log log_of(const struct directory *dir, enum event_class class, const char *suffix)
{
	static const char *const names[EVENT_CLASSES] = {"weft", "errors", "spans", "application"};
	struct file file = {dir, -1, ""};

	snprintf(file.name, sizeof file.name, "%s.%s", names[class], suffix);
	return weft__append_log(file, file.name);
}

struct event_file weft__event_file(const struct directory *dir, enum event_class class, const struct event_ring *ring)
{
	return (struct event_file){class, ring->capacity * EVENT_BLOCK_BYTES, log_of(dir, class, "log"),
				   .dirty = NO_DIRTY_FILES};
}

static int rename_log(const struct append_log *from, const struct append_log *to)
{
	int dir_fd = from->file.dir->fd;

	if (renameat(dir_fd, from->file.name, dir_fd, to->file.name) < 0 && errno != ENOENT)
		return weft__file_failed(&from->file, "renamed", errno);
	(void)renameat(dir_fd, from->seal.name, dir_fd, to->seal.name); /* a log can do without */
	return 0;
}

static int copy_version_1(struct append_log *draft, const char *data, size_t len_bytes)
{
	int rc = weft__append_log_create(draft, SIGNATURE);
	struct event_frame frame;

	for (size_t at = EVENT_FILE_HEADER_BYTES; rc == 0 && at + sizeof frame <= len_bytes;
	     at += sizeof frame + frame.len_bytes) {
		memcpy(&frame, data + at, sizeof frame);
		if (frame.len_bytes > len_bytes - at - sizeof frame)
			break;
		rc = weft__append_log_write(draft, data + at + offsetof(struct event_frame, previous),
					    PREVIOUS_BYTES + frame.len_bytes, 0);
	}
	return rc ?: weft__append_log_commit(draft, true);
}

/* Replaces the open file of version 1 with an append log. That needs space, so a start does not depend on it. */
static int migrate(struct event_file *file)
{
	struct append_log *log = &file->log, draft = log_of(log->file.dir, file->class, "new");
	char *data = malloc(log->end);
	int rc = data ? weft__file_read(&log->file, data, log->end, 0) : weft__storage_no_memory();

	rc = rc ?: copy_version_1(&draft, data, log->end) ?: rename_log(&draft, log);
	free(data);
	if (rc < 0) {
		weft__file_remove(&draft.file);
	} else {
		weft__append_log_close(log);
		log->file.fd = draft.file.fd;
		draft.file.fd = -1;
		log->salt = draft.salt;
		log->committed = log->end = draft.end;
		file->is_version_1 = false;
		file->dirty.is_name_dirty = true;
	}
	weft__append_log_close(&draft);
	return rc;
}

static int rotate(struct event_file *file)
{
	const struct append_log old = log_of(file->log.file.dir, file->class, "old");
	int rc = rename_log(&file->log, &old);

	if (rc < 0)
		return rc;
	weft__file_close(&file->dirty.rotated); /* the rename has deleted that file */
	file->dirty.rotated = old.file;
	file->dirty.rotated.fd = file->dirty.current.fd;
	file->dirty.current.fd = -1;
	return 0;
}

static int mark_dirty(struct event_file *file)
{
	struct file *current = &file->dirty.current;

	if (current->fd >= 0)
		return 0;
	*current = file->log.file;
	current->fd = fcntl(current->fd, F_DUPFD_CLOEXEC, 0);
	return current->fd < 0 ? weft__file_failed(current, "opened", errno) : 0;
}

int weft__event_file_append(struct event_file *file, const struct event_frame *frame)
{
	struct append_log *log = &file->log;
	int rc;

	if (file->is_version_1 && (rc = migrate(file)) < 0)
		return rc;
	if (log->file.fd >= 0 && log->end >= file->max_bytes && (rc = rotate(file)) < 0)
		return rc;
	if (log->file.fd < 0 || weft__file_check_in_place(&log->file) < 0) {
		weft__file_close(&file->dirty.current);
		file->dirty.is_name_dirty = true;
		rc = weft__append_log_create(log, SIGNATURE) ?: weft__append_log_commit(log, false);
		if (rc < 0) {
			weft__append_log_close(log);
			return rc;
		}
	}
	rc = mark_dirty(file) ?: weft__append_log_write(log, &frame->previous, PREVIOUS_BYTES + frame->len_bytes, 0);
	return rc ?: weft__append_log_commit(log, false);
}

int weft__dirty_files_sync(const struct dirty_files *dirty, const struct directory *dir)
{
	int rc = dirty->rotated.fd >= 0 ? weft__file_sync(&dirty->rotated) : 0;

	if (rc == 0 && dirty->current.fd >= 0)
		rc = weft__file_sync(&dirty->current);
	if (rc == 0 && dirty->is_name_dirty)
		rc = weft__directory_sync(dir);
	return rc;
}

void weft__dirty_files_close(struct dirty_files *dirty)
{
	weft__file_close(&dirty->current);
	weft__file_close(&dirty->rotated);
}

/* The next frame's `previous` shows readers what a damaged one held. */
static int load_block(const struct append_block *block, void *user)
{
	const struct file_loader *loader = user;
	struct event_frame frame = {0};

	loader->scan->is_clean = block->len_bytes == PREVIOUS_BYTES;
	/* The mark of a clean shutdown has no such position. */
	loader->scan->is_damaged |= loader->scan->is_clean && block->position != loader->scan->valid_bytes;
	loader->scan->valid_bytes = loader->scan->is_clean ? block->position : block->end;
	if (block->len_bytes < PREVIOUS_BYTES)
		return 0;
	memcpy(&frame.previous, block->data, PREVIOUS_BYTES);
	frame.len_bytes = (uint32_t)(block->len_bytes - PREVIOUS_BYTES);
	if (!frame.len_bytes)
		loader->scan->restarted = frame.previous;
	else if (!weft__event_frame_load(loader->store, loader->file->class, &frame, block->data + PREVIOUS_BYTES))
		loader->scan->is_damaged = true;
	return 0;
}

static int load_version_1(struct append_log *log, const struct file_loader *loader, bool is_current)
{
	size_t len_bytes = log->end;
	char *data = malloc(len_bytes + 1);
	int rc = data ? weft__file_read(&log->file, data, len_bytes, 0) : weft__storage_no_memory();

	rc = rc ?: weft__event_file_load(loader->store, loader->file->class, data, len_bytes, loader->scan);
	if (rc == 0 && loader->scan->is_damaged)
		weft_log(WEFT_LOG_WARN, "events", "damaged events are cut off: %s/%s ends at byte %zu",
			 log->file.dir->path, log->file.name, loader->scan->valid_bytes);
	free(data);
	if (rc < 0 || !is_current)
		return rc;
	log->end = loader->scan->valid_bytes;
	if (ftruncate(log->file.fd, (off_t)log->end) < 0)
		return weft__file_failed(&log->file, "truncated", errno);
	loader->file->is_version_1 = log->end > 0;
	if (!log->end)
		weft__append_log_close(log);
	return 0;
}

static int load(struct append_log *log, struct file_loader *loader, bool is_current)
{
	struct event_file_scan *out = loader->scan;
	unsigned char header[EVENT_FILE_HEADER_BYTES];
	struct append_scan scan;
	int rc = weft__file_open(&log->file, O_RDWR | O_NONBLOCK)
			 ?: weft__file_read(&log->file, header, sizeof header, 0);

	*out = (struct event_file_scan){0};
	if (rc < 0)
		return rc == -WEFT_ENOENT ? 0 : rc;
	if (memcmp(header, EVENT_FILE_SIGNATURE, sizeof header - 1) == 0 &&
	    header[sizeof header - 1] > EVENT_FILE_SIGNATURE[sizeof header - 1])
		return -WEFT_EVERSION;
	rc = weft__append_log_load(log, SIGNATURE, load_block, loader, &scan);
	if (rc < 0)
		return rc == -WEFT_EPROTO ? load_version_1(log, loader, is_current) : rc;
	out->is_damaged |= scan.is_tail_damaged || scan.is_torn;
	if (scan.damaged_bytes)
		weft_log(WEFT_LOG_WARN, "events", "%s/%s has %" PRIu64 " damaged bytes; readers are told of the gap",
			 log->file.dir->path, log->file.name, scan.damaged_bytes);
	else if (scan.is_torn)
		weft_log(WEFT_LOG_WARN, "events", "damaged events are cut off: %s/%s ends at byte %zu",
			 log->file.dir->path, log->file.name, out->valid_bytes);
	if (!out->valid_bytes) /* or each start would report the same loss */
		weft__file_remove(&log->file);
	return is_current && out->valid_bytes ? weft__append_log_truncate(log, out->valid_bytes) : 0;
}

int weft__event_file_open(struct event_file *file, struct event_store *store, struct event_file_scan *out)
{
	struct append_log old = log_of(file->log.file.dir, file->class, "old"), *failed = &old;
	struct file_loader loader = {store, file, out};
	int rc = load(&old, &loader, false);
	bool is_old_damaged = out->is_damaged;

	weft__append_log_close(&old);
	if (rc == 0)
		rc = load(failed = &file->log, &loader, true);
	file->dirty.is_name_dirty = file->log.file.fd >= 0; /* the previous weftd may not have synced it */
	out->is_damaged |= is_old_damaged && file->log.file.fd < 0;
	if (rc == -WEFT_EVERSION)
		weft_set_error(WEFT_EVERSION, "%s/%s is of a newer version of weft: upgrade, or remove the file",
			       failed->file.dir->path, failed->file.name);
	return rc;
}
