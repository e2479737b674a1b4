/* SPDX-License-Identifier: Apache-2.0 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft/problem.h>

#define SAVE_DELAY_NS UINT64_C(100000000) /* so that a series of pins makes one save */

static int lock_directory(struct cache_disk *disk)
{
	if ((mkdir(disk->path, S_IRWXU) < 0 && errno != EEXIST) ||
	    (disk->fd = WEFT_CLOSE_ON_FORK(open(disk->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC))) < 0 ||
	    faccessat(disk->fd, ".", W_OK | X_OK, AT_EACCESS) < 0)
		return weft_set_error(WEFT_EIO, "cannot use %.300s as the cache's directory: %m", disk->path);
	if (flock(disk->fd, LOCK_EX | LOCK_NB) < 0)
		return weft_set_error(WEFT_EIO, "cannot lock %.300s: %m; does another cache use it?", disk->path);
	return 0;
}

int weft__disk_open(struct weft_cache_holder *holder, const char *path)
{
	struct cache_disk *disk = malloc(sizeof *disk);
	int rc;

	if (!disk)
		return weft__holder_no_memory();
	*disk = (struct cache_disk){.holder = holder, .path = strdup(path), .fd = -1};
	weft__background_init(&disk->thread, holder->worker, &holder->background.cpus, 1);
	weft_timer_init(&disk->save_timer, weft__disk_save_start, disk);
	holder->disk = disk;
	rc = disk->path ? lock_directory(disk) : weft__holder_no_memory();
	return rc < 0 ? rc : weft__disk_load_start(disk);
}

void weft__disk_changed(struct weft_cache_holder *holder)
{
	struct cache_disk *disk = holder->disk;

	if (!disk || disk->is_closing)
		return;
	disk->is_dirty = true;
	if (!disk->load && !disk->save && !disk->is_frozen && !weft_timer_is_set(&disk->save_timer))
		weft_timer_set(holder->worker, &disk->save_timer, weft_worker_now(holder->worker) + SAVE_DELAY_NS);
}

void weft__disk_stop(struct weft_cache_holder *holder)
{
	struct cache_disk *disk = holder->disk;

	if (!disk)
		return;
	disk->is_closing = true;
	weft_timer_cancel(holder->worker, &disk->save_timer);
	weft__background_fini(&disk->thread);
	weft__disk_load_stop(disk);
	if (disk->is_dirty && !disk->is_frozen)
		weft__disk_save_now(disk);
}

void weft__disk_close(struct weft_cache_holder *holder)
{
	struct cache_disk *disk = holder->disk;

	if (!disk)
		return;
	weft__disk_load_close(disk);
	weft_problem_clear(DISK_PROBLEM, NULL);
	if (disk->fd >= 0)
		close(disk->fd);
	free(disk->path);
	free(disk);
	holder->disk = NULL;
}
