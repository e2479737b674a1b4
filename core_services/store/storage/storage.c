/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member's storage: identity, log and snapshots put together.
 */
#include "storage/storage_private.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/log.h>

#define BLOCKS_FREED_AT_ONCE 16

/*
 * Only a snapshot makes room, and it needs some first: at most that of the last one and of the log since. It is asked for
 * while there is still so much, and some for the log to go on meanwhile.
 */
static bool room_is_short(const struct storage *storage)
{
	const struct wal *wal = &storage->wal;
	uint64_t last_bytes = storage->snapshot ? storage->snapshot->meta.len_bytes : 0;
	uint64_t free_bytes = wal->compaction.free_bytes, log_bytes = wal->batches.log_bytes;

	if (log_bytes < wal->segment_bytes || free_bytes <= last_bytes)
		return false; /* it would gain nothing, or fail */
	return free_bytes < last_bytes + log_bytes + 3 * wal->segment_bytes;
}

static void refresh(struct storage *storage)
{
	struct storage_status *status = &storage->status;
	const struct snapshot *draft = storage->draft;
	const struct wal *wal = &storage->wal;

	status->snapshot_stored_bytes = draft ? draft->stored_bytes : 0;
	status->snapshot_durable = draft && draft->durable;
	status->snapshot_error = draft ? draft->error : 0;
	if (!storage->on_disk) {
		status->deadline_ns = storage->released ? 0 : UINT64_MAX;
		return;
	}
	status->written = wal->written;
	status->deadline_ns = weft__wal_deadline(wal);
	status->health = weft__wal_health(wal);
	status->files_are_lost = wal->verify.error;
	status->sync_ns = wal->pace.smoothed_ns;
	status->log_bytes = wal->batches.log_bytes;
	status->wants_snapshot = room_is_short(storage);
}

static int open_on_disk(struct storage *storage, const struct storage_opts *opts)
{
	struct scan *scan = &storage->scan;
	int rc = weft__directory_make(opts->dir);

	if (rc == 0)
		rc = weft__directory_open(&storage->dir, opts->dir);
	if (rc == 0)
		rc = weft__directory_lock(&storage->dir);
	if (rc == 0)
		rc = weft__scan_open(scan, &storage->dir, false);
	if (rc == 0 && scan->last.snapshot_number)
		rc = weft__snapshot_open(&storage->dir, scan->last.snapshot_number, &storage->snapshot);
	if (rc < 0)
		return rc;
	storage->identity = scan->identity;
	storage->wal.verify.has_identity = !scan->is_new;
	storage->event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (storage->event_fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "no eventfd for storage: %s", strerror(errno));
	rc = weft__job_pool_start(&storage->bulk, "weft-snapshot", storage->event_fd);
	if (rc == 0)
		rc = weft__wal_open(&storage->wal, &storage->dir, opts->dir, opts->segment_bytes, storage->event_fd);
	if (rc < 0 || !scan->is_new)
		return rc;
	weft__scan_close(scan);
	return weft__wal_create(&storage->wal);
}

int weft__storage_open(const struct storage_opts *opts, struct storage **out)
{
	struct storage *storage = calloc(1, sizeof *storage);
	int rc;

	if (!storage)
		return weft__storage_no_memory();
	storage->event_fd = storage->dir.fd = storage->dir.lock_fd = -1;
	storage->on_disk = opts->dir;
	rc = opts->dir ? open_on_disk(storage, opts) : 0;
	if (rc < 0) {
		weft__storage_close(&storage);
		return rc;
	}
	refresh(storage);
	*out = storage;
	return 0;
}

static void release(struct storage *storage, struct snapshot **snapshot, bool abandoned)
{
	if (!*snapshot)
		return;
	if (storage->on_disk) {
		weft__snapshot_release(*snapshot, &storage->bulk, abandoned);
	} else {
		(*snapshot)->next_released = storage->released;
		storage->released = *snapshot;
	}
	*snapshot = NULL;
}

/* Giving a gigabyte back at once would take longer than a heartbeat. */
static void free_some(struct storage *storage)
{
	struct snapshot *snapshot = storage->released;

	for (unsigned int i = 0; i < BLOCKS_FREED_AT_ONCE && snapshot->count; i++)
		free(snapshot->blocks[--snapshot->count]);
	if (snapshot->count)
		return;
	storage->released = snapshot->next_released;
	weft__snapshot_free(snapshot);
}

void weft__storage_close(struct storage **handle)
{
	struct storage *storage = *handle;

	if (!storage)
		return;
	release(storage, &storage->draft, true);
	weft__job_pool_fini(&storage->bulk);
	weft__wal_close(&storage->wal);
	while (storage->released)
		free_some(storage);
	weft__snapshot_free(storage->snapshot);
	weft__scan_close(&storage->scan);
	weft__directory_close(&storage->dir);
	if (storage->event_fd >= 0)
		close(storage->event_fd);
	free(storage);
	*handle = NULL;
}

const struct storage_identity *weft__storage_identity(const struct storage *storage)
{
	return &storage->identity;
}

int weft__storage_set_identity(struct storage *storage, const struct storage_identity *identity)
{
	int rc = storage->on_disk ? weft__identity_write(&storage->dir, identity) : 0;

	if (rc < 0)
		return rc;
	storage->identity = *identity;
	storage->wal.verify.has_identity = true;
	return 0;
}

const struct raft_snapshot *weft__storage_snapshot(const struct storage *storage)
{
	return storage->snapshot ? &storage->snapshot->meta : NULL;
}

int weft__storage_snapshot_read(struct storage *storage, uint64_t offset_bytes, void *out, size_t len_bytes)
{
	const struct raft_snapshot *meta = weft__storage_snapshot(storage);

	if (!meta || offset_bytes > meta->len_bytes || len_bytes > meta->len_bytes - offset_bytes)
		return weft_set_error(WEFT_ERANGE, "the snapshot has no %zu bytes at %" PRIu64, len_bytes,
				      offset_bytes);
	return weft__snapshot_read(storage->snapshot, offset_bytes, out, len_bytes);
}

int weft__storage_replay(struct storage *storage, int (*each)(const struct raft_write *write, void *user), void *user)
{
	int rc = storage->scan.dir ? weft__wal_replay(&storage->wal, &storage->scan, each, user) : 0;

	if (rc == 0)
		weft__scan_close(&storage->scan);
	refresh(storage);
	return rc;
}

int weft__storage_write(struct storage *storage, const struct raft_write *write)
{
	struct snapshot *draft = storage->draft;

	WEFT_ASSERT(!storage->scan.dir);
	if (write->snapshot_index && !(draft && draft->durable && draft->meta.index == write->snapshot_index))
		return weft_set_error(WEFT_EINVAL, "no snapshot of index %" PRIu64 " is stored", write->snapshot_index);
	if (storage->on_disk) {
		int rc = weft__batches_add(&storage->wal.batches, write, draft ? draft->number : 0);

		if (rc < 0)
			return rc;
	} else {
		storage->status.written = write->number;
		storage->status.log_bytes = write->snapshot_index
						    ? 0
						    : storage->status.log_bytes + write->entries.len_bytes;
	}
	if (write->snapshot_index) {
		release(storage, &storage->snapshot, false);
		storage->snapshot = draft;
		storage->draft = NULL;
	}
	refresh(storage);
	return 0;
}

int weft__storage_snapshot_begin(struct storage *storage, const struct raft_snapshot *snapshot)
{
	weft__storage_snapshot_abandon(storage);
	if (!storage->on_disk)
		return weft__snapshot_begin(NULL, NULL, snapshot, &storage->draft);
	return weft__snapshot_begin(&storage->dir, &storage->bulk, snapshot, &storage->draft);
}

int weft__storage_snapshot_append(struct storage *storage, const void *data, size_t len_bytes)
{
	struct snapshot *draft = storage->draft;
	int rc;

	if (!draft || draft->finished)
		return weft_set_error(WEFT_EINVAL, "no snapshot is being written");
	if (!draft->error && draft->meta.len_bytes - draft->stored_bytes + len_bytes > STORAGE_SNAPSHOT_BACKLOG_BYTES)
		return -WEFT_EAGAIN;
	rc = weft__snapshot_append(draft, data, len_bytes);
	refresh(storage);
	return rc;
}

void weft__storage_snapshot_finish(struct storage *storage)
{
	if (storage->draft)
		weft__snapshot_finish(storage->draft);
	refresh(storage);
}

void weft__storage_snapshot_abandon(struct storage *storage)
{
	release(storage, &storage->draft, true);
	refresh(storage);
	/* The next one is news, even if it comes to the same. */
	storage->reported.snapshot_stored_bytes = UINT64_MAX;
}

static void log_health(const struct storage *storage)
{
	if (storage->status.health == STORAGE_WELL)
		weft_log(WEFT_LOG_INFO, "storage", "the disk has recovered: %s", storage->dir.path);
	else if (storage->status.health == STORAGE_SLOW)
		weft_log(WEFT_LOG_WARN, "storage", "the disk is slow: %s", storage->dir.path);
	else if (storage->wal.verify.error)
		weft_log(WEFT_LOG_ERROR, "storage", "files are lost: %s", storage->wal.verify.why);
	else
		weft_log(WEFT_LOG_ERROR, "storage", "the disk fails, and is tried again: %s", storage->wal.why);
}

bool weft__storage_poll(struct storage *storage, uint64_t now_ns)
{
	const struct storage_status *now = &storage->status, before = storage->reported;

	if (storage->on_disk) {
		weft__wal_poll(&storage->wal, now_ns);
		weft__job_pool_reap(&storage->bulk);
		weft__mark_poll(&storage->wal.mark, &storage->bulk);
		weft__compaction_sweep(&storage->wal.compaction, &storage->bulk);
	} else if (storage->released) {
		free_some(storage);
	}
	refresh(storage);
	storage->reported = *now;
	if (now->health != before.health || now->files_are_lost > before.files_are_lost)
		log_health(storage);
	return now->written != before.written || now->health != before.health ||
	       now->wants_snapshot != before.wants_snapshot ||
	       now->snapshot_stored_bytes != before.snapshot_stored_bytes ||
	       now->snapshot_durable != before.snapshot_durable || now->snapshot_error != before.snapshot_error;
}

const struct storage_status *weft__storage_status(const struct storage *storage)
{
	return &storage->status;
}

const char *weft__storage_error(const struct storage *storage)
{
	return weft__wal_error(&storage->wal);
}

int weft__storage_fd(const struct storage *storage)
{
	return storage->event_fd;
}
