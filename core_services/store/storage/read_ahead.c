/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A log is read once. Filling the page cache with it and copying it from there would take a quarter of a replay's processor time.
 */
#include "storage/read_ahead.h"

#include <fcntl.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

#define SLOT_BYTES ((size_t)4 << 20)
#define MEMORY_BYTES (READ_AHEAD_SLOTS * SLOT_BYTES)

void weft__read_ahead_start(struct read_ahead *ahead)
{
	char *memory = mmap(NULL, MEMORY_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	int event_fd;

	if (memory == MAP_FAILED)
		return;
	(void)madvise(memory, MEMORY_BYTES, MADV_HUGEPAGE); /* fewer pages to pin for each read */
	event_fd = eventfd(0, EFD_CLOEXEC);
	if (event_fd < 0)
		goto unmap;
	if (weft__job_pool_start(&ahead->jobs, "weft-replay", event_fd) < 0)
		goto close_event;
	ahead->memory = memory;
	return;

close_event:
	close(event_fd);
unmap:
	munmap(memory, MEMORY_BYTES);
}

void weft__read_ahead_stop(struct read_ahead *ahead)
{
	if (!ahead->memory)
		return;
	weft__job_pool_fini(&ahead->jobs);
	close(ahead->jobs.event_fd);
	munmap(ahead->memory, MEMORY_BYTES);
}

static int fill(struct pool_job *job)
{
	struct read_slot *slot = WEFT_CONTAINER_OF(job, struct read_slot, job);
	ssize_t got = 0;

	if (weft__file_open(&slot->file, O_RDONLY) == 0) {
		fcntl(slot->file.fd, F_SETFL, O_DIRECT); /* where it can be had */
		got = pread(slot->file.fd, slot->data, SLOT_BYTES, 0);
	}
	weft__file_close(&slot->file);
	slot->len_bytes = got > 0 ? (size_t)got : 0;
	return 0;
}

static void on_filled(struct pool_job *job, int rc)
{
	(void)rc;
	WEFT_CONTAINER_OF(job, struct read_slot, job)->busy = false;
}

const struct read_slot *weft__read_ahead_wait(struct read_ahead *ahead, size_t n)
{
	const struct read_slot *slot = &ahead->slots[n % READ_AHEAD_SLOTS];
	eventfd_t count;

	while (slot->busy) {
		eventfd_read(ahead->jobs.event_fd, &count);
		weft__job_pool_reap(&ahead->jobs);
	}
	return slot;
}

void weft__read_ahead_ask(struct read_ahead *ahead, size_t n, struct file file)
{
	struct read_slot *slot = &ahead->slots[n % READ_AHEAD_SLOTS];

	if (!ahead->memory)
		return;
	weft__read_ahead_wait(ahead, n);
	*slot = (struct read_slot){.file = file,
				   .data = ahead->memory + n % READ_AHEAD_SLOTS * SLOT_BYTES,
				   .busy = true};
	weft__job_pool_add(&ahead->jobs, &slot->job, fill, on_filled);
}
