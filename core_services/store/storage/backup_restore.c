/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a data directory from a backup: its state as the snapshot of entry 1, with one member. The identity is written last,
 * so no member starts from a partial restore.
 */
#include "state/jump.h"
#include "state/session.h"
#include "state/state.h"
#include "storage/backup_file.h"
#include "storage/identity.h"
#include "storage/storage_private.h"
#include "wire/command.pb-c.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/clock.h>
#include <weft/errors.h>
#include <weft/random.h>
#include <weft_internal/upgrade.h>

#define NAME_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"
#define CLUSTER_NAME_MAX 32

struct restore {
	struct backup_file file;
	struct storage_identity identity;
	struct storage *storage;
	struct state *state; /* loaded only up to the first keys, for its sessions */
	uint64_t min_revision;
};

static int copy_name(char *to, const char *what, const char *name, size_t max)
{
	if (!*name || strlen(name) > max || name[strspn(name, NAME_LETTERS)])
		return weft_set_error(WEFT_EINVAL, "\"%.80s\": the name of a %s is 1 to %zu of [A-Za-z0-9._-]", name,
				      what, max);
	strcpy(to, name);
	return 0;
}

static int draw_id(uint64_t *id)
{
	int rc = 0;

	while (rc == 0 && !*id)
		rc = weft_random_system(id);
	return rc;
}

static int refuse_used(enum file_kind kind, uint64_t number, void *dir)
{
	(void)kind;
	(void)number;
	return weft_set_error(WEFT_EEXIST, "%s already has a member's files: restore into a new or empty directory",
			      ((const struct directory *)dir)->path);
}

static int check_directory(struct directory *dir)
{
	struct stat status;

	if (fstatat(dir->fd, IDENTITY_NAME, &status, 0) == 0)
		return refuse_used(FILE_SEGMENT, 0, dir);
	/* The member could not read files that root adds. */
	if (fstat(dir->fd, &status) == 0 && status.st_uid != geteuid())
		return weft_set_error(WEFT_EPERM, "%s belongs to user %u: restore as that user", dir->path,
				      status.st_uid);
	return weft__directory_list(dir, refuse_used, dir);
}

static void empty_directory(const struct directory *dir)
{
	for (enum file_kind kind = FILE_SEGMENT; kind <= FILE_MARK; kind++)
		weft__directory_remove(dir, kind, 0, UINT64_MAX);
	unlinkat(dir->fd, IDENTITY_NAME, 0);
	unlinkat(dir->fd, IDENTITY_NAME ".draft", 0);
	unlinkat(dir->fd, LOCK_NAME, 0);
}

/* Waits until the storage's threads have done something. */
static int await_disk(struct storage *storage)
{
	struct pollfd event = {weft__storage_fd(storage), POLLIN, 0};
	eventfd_t count;

	if (poll(&event, 1, 100) > 0)
		eventfd_read(event.fd, &count);
	weft__storage_poll(storage, weft_clock_now(weft_clock_real()));
	return weft__storage_status(storage)->snapshot_error;
}

static int store_block(const void *data, size_t len_bytes, void *user)
{
	struct restore *restore = user;
	int rc = weft__state_is_loading_keys(restore->state) ? 0 : weft__state_load(restore->state, data, len_bytes);

	while (rc == 0 && (rc = weft__storage_snapshot_append(restore->storage, data, len_bytes)) == -WEFT_EAGAIN)
		rc = await_disk(restore->storage);
	return rc;
}

static int store_snapshot(struct restore *restore)
{
	struct raft_snapshot snapshot = {.index = 1, .term = 1, .membership.count = 1};
	struct storage *storage = restore->storage;
	int rc;

	snapshot.membership.members[0] = (struct raft_member){.id = restore->identity.id, .voter = true};
	strcpy(snapshot.membership.members[0].name, restore->identity.name);
	rc = weft__storage_snapshot_begin(storage, &snapshot);
	if (rc < 0)
		return rc;
	storage->draft->is_offline = true;
	/* The draft tells an interrupted restore from a new directory, so it must be durable from the start. */
	rc = weft__file_open(&storage->draft->file, O_RDWR | O_CREAT | O_EXCL) ?: weft__directory_sync(&storage->dir);
	rc = rc ?: weft__backup_read_blocks(&restore->file, store_block, restore);
	if (rc == 0 && !weft__state_is_loading_keys(restore->state))
		rc = weft_set_error(WEFT_EPROTO, "the backup is damaged: its state is incomplete; use another copy");
	if (rc == 0)
		weft__storage_snapshot_finish(storage);
	while (rc == 0 && !weft__storage_status(storage)->snapshot_durable)
		rc = await_disk(storage);
	return rc;
}

/* The old cluster's processes will never attach, and their registrations must not be served meanwhile. */
static int end_session(struct restore *restore, const struct session *session, uint64_t index)
{
	struct {
		struct raft_entry header;
		struct command_head proposer;
		uint8_t command[40];
	} entry = {{.term = 1, .type = RAFT_ENTRY_COMMAND}, {.wall_ns = restore->file.info.wall_ns}, {0}};
	struct raft_write write = {.number = index, .term = 1, .commit_index = index, .entries = {index, 1, &entry, 0}};
	Pb__SessionClose close = PB__SESSION_CLOSE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	close.session = session->id;
	close.attachment = session->attachment;
	command.what_case = PB__COMMAND__WHAT_CLOSE;
	command.close = &close;
	entry.header.len_bytes = (uint32_t)(sizeof entry.proposer + pb__command__pack(&command, entry.command));
	write.entries.len_bytes = weft__raft_entry_size(entry.header.len_bytes);
	return weft__storage_write(restore->storage, &write);
}

static int store_jump(struct restore *restore)
{
	struct jump_entry entry = weft__jump_entry(1, restore->min_revision);
	struct raft_write write = {.number = 2,
				   .term = 1,
				   .commit_index = 2,
				   .entries = {2, 1, &entry, weft__raft_entry_size(entry.header.len_bytes)}};

	return weft__storage_write(restore->storage, &write);
}

static int store_log(struct restore *restore)
{
	const struct raft_write first = {.number = 1, .term = 1, .commit_index = 1, .snapshot_index = 1};
	int rc = weft__storage_write(restore->storage, &first) ?: store_jump(restore);
	const struct session *session = weft__session_next(restore->state, 0);

	for (uint64_t index = 3; rc == 0 && session; session = weft__session_next(restore->state, session->id))
		rc = end_session(restore, session, index++);
	return rc ?: weft__wal_flush(&restore->storage->wal);
}

static int fill_directory(struct restore *restore, const char *path)
{
	int rc = weft__state_open(&(struct state_opts){0}, &restore->state);

	rc = rc ?: weft__storage_open(&(struct storage_opts){.dir = path}, &restore->storage);
	rc = rc ?: store_snapshot(restore);
	rc = rc ?: store_log(restore);
	return rc ?: weft__storage_set_identity(restore->storage, &restore->identity);
}

static int restore_into(struct restore *restore, const char *path)
{
	bool is_new = mkdir(path, 0700) == 0;
	struct directory dir;
	struct weft_error_scope scope;
	int rc;

	if (!is_new && errno != EEXIST)
		return weft_set_error(WEFT_EIO, "cannot create the directory %s: %s", path, strerror(errno));
	rc = weft__directory_open(&dir, path) ?: check_directory(&dir);
	if (rc == 0) {
		rc = fill_directory(restore, path);
		weft_error_scope_begin(&scope);
		weft__storage_close(&restore->storage);
		weft__state_close(&restore->state);
		if (rc < 0 && rc != -WEFT_EBUSY) /* then another process has the directory */
			empty_directory(&dir);
		weft_error_scope_end(&scope, 0);
	}
	weft__directory_close(&dir);
	if (rc < 0 && is_new)
		rmdir(path);
	return rc;
}

int weft_storage_restore(int fd, const char *dir, const char *name, const char *cluster, struct weft_backup_info *out)
{
	return weft_storage_restore_above(fd, dir, name, cluster, 0, out);
}

int weft_storage_restore_above(int fd, const char *dir, const char *name, const char *cluster, uint64_t min_revision,
			       struct weft_backup_info *out)
{
	struct restore restore = {.file.fd = fd, .min_revision = min_revision};
	struct storage_identity *identity = &restore.identity;
	int rc;

	if (min_revision >= JUMP_FLOOR_MAX)
		return weft_set_error_static(WEFT_EINVAL, "the minimum revision must be below 2^53");
	rc = copy_name(identity->name, "member", name, RAFT_NAME_MAX) ?: weft__backup_read_header(&restore.file);
	rc = rc ?: copy_name(identity->cluster, "cluster", cluster ?: restore.file.info.cluster, CLUSTER_NAME_MAX);
	rc = rc ?: draw_id(&identity->id) ?: draw_id(&identity->group);
	identity->group = weft__group_make(identity->group, FORMAT_CURRENT);
	rc = rc ?: restore_into(&restore, dir);
	if (rc == 0 && out)
		*out = restore.file.info;
	return rc;
}
