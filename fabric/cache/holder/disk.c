/* SPDX-License-Identifier: Apache-2.0 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft/problem.h>

#define COMMIT_DELAY_NS UINT64_C(20000000)        /* so that a series of pins makes one commit */
#define BUSY_COMMIT_DELAY_NS UINT64_C(1000000000) /* while files are being written */
#define RETRY_NS UINT64_C(10000000000)

/* ---- scheduling ---- */

void weft__disk_set_state(struct cache_blob *blob, enum cache_disk_state state)
{
	struct cache_disk *disk = blob->file->holder->disk;

	blob->disk_state = state;
	if (blob->file->is_on_disk)
		weft__disk_charge(blob->file, state == BLOB_WRITTEN ? 0 : blob->size_bytes);
	if (state == BLOB_IN_MEMORY && (!blob->file->is_on_disk || blob->integrity == BLOB_REPAIRED))
		weft__blob_set_integrity(blob, BLOB_INTACT);
	weft_list_remove(&blob->disk_link);
	if (state == BLOB_QUEUED || state == BLOB_FAILED)
		weft_list_push_back(state == BLOB_QUEUED ? &disk->queued : &disk->failed, &blob->disk_link);
}

void weft__disk_retry_writes(struct cache_disk *disk)
{
	WEFT_LIST_FOR_EACH(at, &disk->failed)
		weft__disk_set_state(WEFT_CONTAINER_OF(at, struct cache_blob, disk_link), BLOB_QUEUED);
}

void weft__disk_retry_later(struct cache_disk *disk)
{
	struct weft_worker *worker = disk->holder->worker;

	if (!disk->is_closing && !weft_timer_is_set(&disk->retry_timer))
		weft_timer_set(worker, &disk->retry_timer, weft_worker_now(worker) + RETRY_NS);
}

void weft__disk_report_failure(struct cache_disk *disk)
{
	if (weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "writes", WEFT_NEVER,
			       "fail, so a restart can lose pinned blobs: %s", weft_last_error()))
		weft_log(WEFT_LOG_WARN, "cache", "cannot save pinned blobs in %s: %s", disk->path, weft_last_error());
	weft__disk_retry_later(disk);
	weft__holder_wake(disk->holder);
}

static void on_retry(struct weft_timer *timer, void *user)
{
	struct cache_disk *disk = user;

	(void)timer;
	disk->retried_at = disk->holder->clock;
	disk->change_count += disk->committed_at < disk->attempted_at;
	weft__disk_retry_writes(disk);
	weft__disk_poll_damaged(disk);
	weft__disk_schedule(disk);
}

void weft__disk_schedule(struct cache_disk *disk)
{
	if (!disk->is_closing)
		weft_work_post(disk->holder->worker, &disk->step, 1);
}

static void on_commit_timer(struct weft_timer *timer, void *disk)
{
	(void)timer;
	weft__disk_schedule(disk);
}

static void on_room(struct cache_task *task)
{
	weft__disk_schedule(WEFT_CONTAINER_OF(task, struct cache_disk, write_task));
}

/* A withdrawal is committed at once, because its caller waits. */
static uint64_t commit_due_ns(const struct cache_disk *disk)
{
	if (MAX(disk->withdrawn_at, disk->freed_at) > disk->attempted_at)
		return 0;
	return disk->last_commit_ns + (weft_list_empty(&disk->queued) ? COMMIT_DELAY_NS : BUSY_COMMIT_DELAY_NS);
}

/* No write begins during a commit, which would delete its file. */
static void step(struct weft_work_item *item, unsigned int events)
{
	struct cache_disk *disk = WEFT_CONTAINER_OF(item, struct cache_disk, step);
	struct weft_worker *worker = disk->holder->worker;
	struct cache_blob *written = disk->write.blob ? weft__blob_find(disk->holder, &disk->write.blob->id) : NULL;

	(void)events;
	if (!disk->load)
		weft__disk_scrub(disk);
	if (disk->load || disk->commit.entries)
		return;
	if (disk->write.blob && !(written && written->pins))
		weft__job_pool_cancel(&disk->thread, &disk->write.job);
	if (disk->change_count > disk->attempted_at && weft_worker_now(worker) >= commit_due_ns(disk)) {
		disk->last_commit_ns = weft_worker_now(worker);
		if (weft__disk_commit_prepare(disk))
			weft__job_pool_submit(&disk->thread, &disk->commit.job);
		return;
	}
	if (!disk->write.blob && weft__disk_write_prepare(disk))
		weft__job_pool_submit(&disk->thread, &disk->write.job);
	if (disk->change_count > disk->attempted_at)
		weft_timer_set(worker, &disk->commit_timer, commit_due_ns(disk));
	else if (disk->committed_at == disk->change_count && weft_list_empty(&disk->queued) &&
		 weft_list_empty(&disk->failed))
		weft_problem_clear(DISK_PROBLEM, "writes");
}

/* ---- changes ---- */

void weft__disk_changed(struct cache_blob *blob, bool is_withdrawal)
{
	struct weft_cache_holder *holder = blob->file->holder;
	struct cache_disk *disk = holder->disk;

	if (!disk || disk->is_closing)
		return;
	for (unsigned int i = 0; i < blob->owner_count; i++)
		disk->newest_put_ns = MAX(disk->newest_put_ns, blob->owners[i].put_ns);
	if (holder->remote && weft__holder_has_unconfirmed_puts(holder))
		holder->remote->check_removals(holder->remote_user);
	blob->changed_at = ++disk->change_count;
	if (is_withdrawal && disk_lists(blob) && !disk->load)
		disk->withdrawn_at = disk->change_count;
	if (!is_withdrawal && blob->disk_state == BLOB_IN_MEMORY)
		weft__disk_set_state(blob, BLOB_QUEUED);
	weft__disk_schedule(disk);
}

bool weft__holder_has_unconfirmed_puts(const struct weft_cache_holder *holder)
{
	const struct cache_disk *disk = holder->disk;

	return disk && disk->is_member && disk->newest_put_ns && disk->newest_put_ns >= disk->confirmed_ns;
}

void weft__holder_confirm_puts(struct weft_cache_holder *holder, uint64_t before_ns)
{
	struct cache_disk *disk = holder->disk;

	if (!disk || before_ns <= disk->confirmed_ns)
		return;
	disk->confirmed_ns = before_ns;
	disk->change_count += disk->has_times;
	weft__disk_schedule(disk);
}

bool weft__holder_has_unloaded(const struct weft_cache_holder *holder)
{
	return holder->disk && (holder->disk->load || holder->disk->unloaded_count);
}

bool weft__disk_drop_unloaded(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_disk *disk = holder->disk;
	size_t count = 0;

	for (size_t i = 0; disk && i < disk->unloaded_count; i++)
		if (!cache_id_equal(&disk->unloaded[i].id, id) ||
		    (disk->unloaded[i].uid != uid && uid != CACHE_ANY_UID))
			disk->unloaded[count++] = disk->unloaded[i];
	if (!disk || count == disk->unloaded_count)
		return false;
	disk->unloaded_count = count;
	weft__holder_count_plain_pins(holder, 0);
	disk->withdrawn_at = ++disk->change_count;
	weft__disk_schedule(disk);
	return true;
}

int weft__disk_await_withdrawals(const struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	const struct cache_disk *disk = holder->disk;
	char name[DISK_NAME_BYTES];

	if (!disk || disk->committed_at >= disk->withdrawn_at)
		return 0;
	if (disk->attempted_at < disk->withdrawn_at)
		return -WEFT_EAGAIN;
	/* Unless the index is marked, the next start fetches a listed blob whose file is missing. */
	if (faccessat(disk->fd, disk_blob_name(id, name), F_OK, 0) < 0 && errno == ENOENT &&
	    (disk->is_index_marked || !weft__disk_index_may_list(disk, id)))
		return 0;
	return weft_set_error(WEFT_EIO, "cannot update %.300s, so a restart would undo this; see weft top", disk->path);
}

static bool has_not_failed(const struct cache_blob *blob)
{
	const struct cache_disk *disk = blob->file->holder->disk;

	return blob->disk_state != BLOB_FAILED && blob->integrity != BLOB_DAMAGED &&
	       !(blob->integrity == BLOB_UNVERIFIED && blob->load_status) &&
	       (blob->changed_at <= disk->committed_at || blob->changed_at > disk->attempted_at);
}

static bool is_committed(const struct cache_blob *blob)
{
	return blob->disk_state == BLOB_WRITTEN && blob->integrity == BLOB_INTACT &&
	       blob->changed_at <= blob->file->holder->disk->committed_at;
}

enum cache_durability weft__holder_durability(struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	const struct cache_blob *blob = weft__blob_find(holder, id);

	WEFT_ASSERT(blob && blob->pins);
	if (!holder->disk)
		return DURABLE_IN_MEMORY;
	if (is_committed(blob) && weft__parts_all(blob, is_committed))
		return DURABLE_ON_DISK;
	return has_not_failed(blob) && weft__parts_all(blob, has_not_failed) ? DURABLE_SOON : DURABLE_FAILED;
}

bool weft__holder_has_restored(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	for (size_t i = 0; holder->disk && i < holder->disk->restored_count; i++)
		if (holder->disk->restored[i].uid == uid && cache_id_equal(&holder->disk->restored[i].id, id))
			return true;
	return false;
}

/* ---- life cycle ---- */

/* A time namespace has a monotonic clock of its own. 0 if it is unknown. */
static uint64_t read_boot(void)
{
	FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
	struct stat namespace = {0};
	char text[64];
	bool is_read = file && fgets(text, sizeof text, file);

	if (file)
		(void)fclose(file);
	(void)stat("/proc/self/ns/time", &namespace);
	return is_read ? weft_hash_string(text) + namespace.st_ino : 0;
}

/* Clients reopen and execute files through /proc, which checks their modes. Only a private directory allows open modes. */
static void examine_directory(struct cache_disk *disk)
{
	struct statvfs system = {0};
	struct stat info;

	disk->file_mode = fstat(disk->fd, &info) == 0 && !(info.st_mode & (S_IRWXG | S_IRWXO)) ? 0555 : 0500;
	(void)fstatvfs(disk->fd, &system);
	disk->capacity_bytes = disk->budget_bytes ?: (uint64_t)system.f_blocks * system.f_frsize;
}

/* Other errors may pass, as on a full disk. */
static bool supports_tmpfile(int directory_fd)
{
	int fd = openat(directory_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, S_IRUSR | S_IWUSR);

	if (fd < 0)
		return errno != EOPNOTSUPP && errno != EISDIR && errno != EINVAL;
	close(fd);
	return true;
}

static int lock_directory(struct cache_disk *disk)
{
	if ((mkdir(disk->path, S_IRWXU) < 0 && errno != EEXIST) ||
	    (disk->fd = WEFT_CLOSE_ON_FORK(open(disk->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC))) < 0 ||
	    faccessat(disk->fd, ".", W_OK | X_OK, AT_EACCESS) < 0)
		return weft_set_error(WEFT_EIO, "cannot use %.300s as the cache's directory: %m", disk->path);
	if (flock(disk->fd, LOCK_EX | LOCK_NB) < 0)
		return weft_set_error(WEFT_EIO, "cannot lock %.300s: %m; does another cache use it?", disk->path);
	(void)unlinkat(disk->fd, DISK_TEMPORARY, 0);
	examine_directory(disk);
	disk->has_tmpfile = supports_tmpfile(disk->fd);
	weft__disk_watch_start(disk);
	return 0;
}

int weft__disk_open(struct weft_cache_holder *holder, const struct weft_cache_holder_opts *opts)
{
	struct cache_disk *disk = malloc(sizeof *disk);

	if (!disk)
		return weft__holder_no_memory();
	*disk = (struct cache_disk){.holder = holder,
				    .path = strdup(opts->disk_dir),
				    .fd = -1,
				    .watch.fd = -1,
				    .budget_bytes = opts->disk_budget_bytes,
				    .boot = read_boot(),
				    .is_member = opts->join_timeout_ns > 0,
				    .write_task.run = on_room,
				    .step.run = step};
	weft__job_pool_init(&disk->thread, "weft-cache", holder->worker, &holder->background.cpus, 1);
	weft_timer_init(&disk->commit_timer, on_commit_timer, disk);
	weft_timer_init(&disk->retry_timer, on_retry, disk);
	weft__job_pool_init(&disk->pool, "weft-cache", holder->worker, &holder->background.cpus, JOB_POOL_THREADS_MAX);
	weft_timer_init(&disk->idle_timer, weft__disk_files_on_timer, disk);
	weft_list_init(&disk->write_task.link);
	weft_list_init(&disk->open_files);
	weft_list_init(&disk->loads);
	weft_list_init(&disk->unverified);
	weft_list_init(&disk->damaged);
	weft_list_init(&disk->lost_pins);
	weft_list_init(&disk->unsaved);
	weft_list_init(&disk->queued);
	weft_list_init(&disk->failed);
	holder->disk = disk;
	return (disk->path ? lock_directory(disk) : weft__holder_no_memory()) ?: weft__disk_load_start(disk);
}

static void run_now(struct pool_job *job)
{
	int rc;

	while ((rc = job->step(job)) == CACHE_PENDING)
		continue;
	job->done(job, rc);
}

void weft__disk_stop(struct weft_cache_holder *holder)
{
	struct cache_disk *disk = holder->disk;

	if (!disk)
		return;
	disk->is_closing = true;
	weft__disk_watch_stop(disk);
	weft_work_cancel(holder->worker, &disk->step);
	weft_timer_cancel(holder->worker, &disk->commit_timer);
	weft_timer_cancel(holder->worker, &disk->retry_timer);
	weft_timer_cancel(holder->worker, &disk->idle_timer);
	weft_list_remove(&disk->write_task.link);
	weft__job_pool_fini(&disk->thread);
	weft__job_pool_fini(&disk->pool);
	weft__disk_loads_stop(disk);
	weft__disk_load_stop(disk);
	weft__disk_retry_writes(disk);
	if ((disk->withdrawn_at > disk->committed_at || disk->unsaved_bytes) &&
	    weft__disk_commit_prepare(disk)) /* makes room */
		run_now(&disk->commit.job);
	while (weft__disk_write_prepare(disk))
		run_now(&disk->write.job);
	if (disk->change_count > disk->committed_at && weft__disk_commit_prepare(disk))
		run_now(&disk->commit.job);
}

void weft__disk_close(struct weft_cache_holder *holder)
{
	struct cache_disk *disk = holder->disk;

	if (!disk)
		return;
	weft__disk_load_close(disk);
	(void)weft__lost_pins_remove(disk, NULL, CACHE_ANY_UID);
	weft_problem_clear(DISK_PROBLEM, NULL);
	if (disk->fd >= 0)
		close(disk->fd);
	free(disk->unloaded);
	free(disk->restored);
	free(disk->path);
	free(disk);
	holder->disk = NULL;
}
