/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storing blobs. A small one travels in its request. For a large one the holder allocates a file, which the client maps, fills and
 * unmaps, and which the holder then seals.
 */
#include "client/client.h"
#include "client/file_version.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/opts.h>
#include <weft/os.h>

#define PIECE_BYTES (UINT64_C(4) << 20) /* between reports of progress */
#define GROWTH_MAX_BYTES (UINT64_C(64) << 20)

struct weft_blob_writer {
	struct weft_cache *cache;
	struct weft_cache_put_opts opts;
	uint64_t tag, generation; /* of its reservation */
	uint64_t size_bytes;
	uint8_t *data;
	uint32_t flags; /* beside those of opts */
};

void weft_cache_put_opts_init(struct weft_cache_put_opts *opts, size_t size)
{
	static const struct weft_cache_put_opts defaults = {.numa_node = WEFT_CACHE_NUMA_ANY};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static uint32_t flags_of(const struct weft_cache_put_opts *opts)
{
	return (opts->shared ? CACHE_F_SHARED : 0) | (opts->pin ? CACHE_F_PIN : 0);
}

static void report(const struct weft_cache_put_opts *opts, uint64_t done_bytes, uint64_t total_bytes)
{
	if (opts->on_progress)
		opts->on_progress(done_bytes, total_bytes, opts->user);
}

static void unmap(struct weft_blob_writer *writer)
{
	weft__cache_unmap(writer->data, writer->size_bytes);
	writer->data = NULL;
}

/* Otherwise the library fills it, and ends it within one call. */
static bool is_filled_by_application(uint32_t flags)
{
	return !(flags & CACHE_F_COPIED);
}

/* Makes the reservation, or enlarges it. The data may move. */
static int resize(struct weft_blob_writer *writer, uint64_t size_bytes, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = writer->tag ? CACHE_GROW : CACHE_RESERVE,
					      .size = size_bytes,
					      .value = writer->tag,
					      .flags = writer->flags & CACHE_F_OVERFLOW,
					      .numa_node = writer->opts.numa_node},
				  .generation = writer->generation,
				  .has_slot = true,
				  .repeatable = !writer->tag};
	int rc = weft__client_call(writer->cache, &call, deadline_ns);

	if (rc < 0)
		return rc;
	unmap(writer);
	writer->tag = call.request.tag;
	writer->generation = call.generation;
	writer->size_bytes = size_bytes;
	rc = weft__cache_map(call.fd, size_bytes, PROT_READ | PROT_WRITE, &writer->data);
	close(call.fd);
	return rc;
}

static int reserve(struct weft_cache *cache, uint64_t size_bytes, const struct weft_cache_put_opts *opts,
		   uint32_t flags, uint64_t deadline_ns, struct weft_blob_writer **out)
{
	struct weft_blob_writer *writer = calloc(1, sizeof *writer);
	int rc;

	if (!writer)
		return weft__client_no_memory();
	writer->cache = cache;
	writer->flags = flags;
	rc = WEFT_OPTS_TAKE(weft_cache_put_opts, &writer->opts, opts) ?: weft__client_check_fork(cache);
	if (rc == 0) {
		pthread_mutex_lock(&cache->lock);
		rc = weft__client_take_slot(cache, is_filled_by_application(flags), deadline_ns);
		pthread_mutex_unlock(&cache->lock);
	}
	if (rc < 0) {
		free(writer);
		return rc;
	}
	rc = resize(writer, size_bytes, deadline_ns);
	if (rc < 0)
		weft_blob_writer_abort(&writer);
	else
		*out = writer;
	return rc;
}

int weft_cache_reserve(struct weft_cache *cache, uint64_t size_bytes, const struct weft_cache_put_opts *opts,
		       uint64_t deadline_ns, struct weft_blob_writer **out)
{
	return reserve(cache, size_bytes, opts, 0, deadline_ns, out);
}

int weft__client_reserve(struct weft_cache *cache, uint64_t size_bytes, const struct weft_cache_put_opts *opts,
			 uint32_t flags, uint64_t deadline_ns, struct weft_blob_writer **out)
{
	struct weft_blob_writer *writer = NULL;
	int rc = reserve(cache, size_bytes, opts, flags, deadline_ns, &writer);

	if (!writer)
		return rc;
	(void)madvise(writer->data, size_bytes, WEFT_MADV_POPULATE_WRITE);
	*out = writer;
	return 0;
}

void *weft_blob_writer_data(const struct weft_blob_writer *writer)
{
	return writer->data;
}

void weft_blob_writer_abort(struct weft_blob_writer **writer_pointer)
{
	struct weft_blob_writer *writer = *writer_pointer;

	*writer_pointer = NULL;
	if (writer && writer->cache->pid == getpid()) {
		struct weft_cache *cache = writer->cache;

		unmap(writer);
		pthread_mutex_lock(&cache->lock);
		if (writer->tag && writer->generation == cache->generation)
			weft__client_notify(cache, CACHE_RELEASE, writer->tag, 0);
		weft__client_free_slot(cache, is_filled_by_application(writer->flags));
		pthread_mutex_unlock(&cache->lock);
	}
	free(writer);
}

int weft_blob_writer_seal(struct weft_blob_writer **writer_pointer, uint64_t size_bytes, uint64_t deadline_ns,
			  struct weft_blob_id *out)
{
	struct weft_blob_writer *writer = *writer_pointer;
	struct cache_call call = {.request = {.type = CACHE_SEAL,
					      .size = size_bytes,
					      .value = writer->tag,
					      .flags = flags_of(&writer->opts) | writer->flags},
				  .generation = writer->generation,
				  .has_slot = true,
				  .on_progress = writer->flags & CACHE_F_COPIED ? writer->opts.on_progress : NULL,
				  .user = writer->opts.user};
	int rc = weft__client_check_fork(writer->cache);

	if (rc == 0) {
		unmap(writer);
		rc = weft__retention_call(writer->cache, &call, deadline_ns);
	}
	if (rc == 0) {
		*out = call.reply.id;
		writer->tag = 0;
	}
	weft_blob_writer_abort(writer_pointer);
	return rc;
}

/* A slab cannot honour a placement. */
static bool goes_into_slab(uint64_t size_bytes, const struct weft_cache_put_opts *opts)
{
	return size_bytes <= CACHE_SMALL_BYTES && opts->numa_node == WEFT_CACHE_NUMA_ANY;
}

static int put_small(struct weft_cache *cache, const void *data, size_t len_bytes,
		     const struct weft_cache_put_opts *opts, uint32_t flags, uint64_t deadline_ns,
		     struct weft_blob_id *out)
{
	struct cache_call call = {.request = {.type = CACHE_PUT, .flags = flags_of(opts) | flags},
				  .payload = data,
				  .len_bytes = len_bytes,
				  .repeatable = true};
	int rc = weft__retention_call(cache, &call, deadline_ns);

	if (rc == 0)
		*out = call.reply.id;
	return rc;
}

/* Maps the pages of the piece that starts at offset in one call, not fault by fault. Returns its length. */
static size_t prepare_piece(const struct weft_blob_writer *writer, uint64_t offset)
{
	uint64_t end = offset - offset % PIECE_BYTES + PIECE_BYTES;
	size_t len_bytes = (end < writer->size_bytes ? end : writer->size_bytes) - offset;

	if (offset % PIECE_BYTES == 0)
		(void)madvise(writer->data + offset, len_bytes, WEFT_MADV_POPULATE_WRITE);
	return len_bytes;
}

int weft__client_put(struct weft_cache *cache, const void *data, uint64_t size_bytes,
		     const struct weft_cache_put_opts *opts, uint32_t flags, uint64_t deadline_ns,
		     struct weft_blob_id *out)
{
	struct weft_blob_writer *writer = NULL;
	int rc;

	if (goes_into_slab(size_bytes, opts))
		return put_small(cache, data, size_bytes, opts, flags, deadline_ns, out);
	rc = reserve(cache, size_bytes, opts, flags | CACHE_F_COPIED, deadline_ns, &writer);
	if (!writer)
		return rc;
	for (uint64_t done = 0; done < size_bytes;) {
		size_t len_bytes = prepare_piece(writer, done);

		memcpy(writer->data + done, (const char *)data + done, len_bytes);
		done += len_bytes;
		report(opts, done, size_bytes);
	}
	return weft_blob_writer_seal(&writer, size_bytes, deadline_ns, out);
}

int weft_cache_put(struct weft_cache *cache, const void *data, uint64_t size_bytes,
		   const struct weft_cache_put_opts *given, uint64_t deadline_ns, struct weft_blob_id *out)
{
	struct weft_cache_put_opts opts;
	int rc = WEFT_OPTS_TAKE(weft_cache_put_opts, &opts, given);

	return rc < 0 ? rc : weft__client_put(cache, data, size_bytes, &opts, 0, deadline_ns, out);
}

ssize_t weft__client_read(int fd, uint8_t *buffer, size_t len_bytes, uint64_t deadline_ns)
{
	size_t done = 0;

	while (done < len_bytes) {
		struct pollfd input = {fd, POLLIN, 0};
		int timeout_ms = weft__client_wait_ms(deadline_ns, INT32_MAX);
		ssize_t got;

		if (!timeout_ms)
			return weft_set_error(WEFT_ETIMEDOUT, "the input has not ended by the deadline");
		if (poll(&input, 1, timeout_ms) <= 0)
			continue;
		got = read(fd, buffer + done, len_bytes - done);
		if (got == 0)
			break;
		if (got < 0 && errno != EINTR && errno != EAGAIN)
			return weft__cache_system_error("cannot read the input");
		done += got > 0 ? (size_t)got : 0;
	}
	return (ssize_t)done;
}

/* Whole huge pages, and at most an eighth too many. */
static uint64_t grown(uint64_t size_bytes)
{
	uint64_t growth = size_bytes / 8 < GROWTH_MAX_BYTES ? size_bytes / 8 : GROWTH_MAX_BYTES;

	return (size_bytes + growth) / CACHE_HUGE_BYTES * CACHE_HUGE_BYTES + CACHE_HUGE_BYTES;
}

/* Appends the input to the *done bytes that are there. A file may also be longer or shorter than it said. */
static int read_rest(struct weft_blob_writer *writer, int fd, uint64_t *done, uint64_t total_bytes,
		     uint64_t deadline_ns)
{
	for (;;) {
		bool is_full = *done == writer->size_bytes;
		size_t wanted = is_full ? 1 : prepare_piece(writer, *done);
		uint8_t probe = 0;
		ssize_t got = weft__client_read(fd, is_full ? &probe : writer->data + *done, wanted, deadline_ns);

		if (got <= 0)
			return (int)got;
		if (is_full) {
			int rc = resize(writer, grown(*done), deadline_ns);

			if (rc == -WEFT_ENOSPC || rc == -WEFT_EQUOTA) /* the input may end sooner */
				rc = resize(writer, *done + WEFT_BLOB_CHUNK_BYTES, deadline_ns);
			if (rc < 0)
				return rc;
			writer->data[*done] = probe;
		}
		*done += (uint64_t)got;
		report(&writer->opts, *done, *done <= total_bytes ? total_bytes : 0);
		if ((size_t)got < wanted)
			return 0;
	}
}

struct put_input {
	int fd;
	bool is_file;                /* a regular one; only then are the other fields set */
	struct file_version version; /* before the first read */
	uint64_t offset, total_bytes;
};

static struct put_input examine_input(int fd)
{
	off_t position = lseek(fd, 0, SEEK_CUR);
	struct put_input input = {.fd = fd};
	struct stat info;

	if (position < 0 || fstat(fd, &info) < 0 || !S_ISREG(info.st_mode) || info.st_size < position)
		return input;
	input = (struct put_input){fd, true, weft__file_version(&info), (uint64_t)position,
				   (uint64_t)(info.st_size - position)};
	weft__file_await_tick(input.version.changed_ns);
	return input;
}

static int check_unchanged(const struct put_input *input)
{
	struct stat info;

	if (input->is_file && fstat(input->fd, &info) == 0 && !weft__file_has_version(&info, &input->version))
		return weft__file_changed();
	return 0;
}

/* head has the first bytes of the input. */
static int put_large(struct weft_cache *cache, const struct put_input *input, const uint8_t *head, uint64_t done,
		     const struct weft_cache_put_opts *opts, uint32_t flags, uint64_t deadline_ns,
		     struct weft_blob_id *out)
{
	struct weft_blob_writer *writer = NULL;
	int rc = reserve(cache, input->total_bytes >= done ? input->total_bytes : grown(done), opts,
			 flags | CACHE_F_COPIED, deadline_ns, &writer);

	if (!writer)
		return rc;
	memcpy(writer->data, head, done);
	rc = read_rest(writer, input->fd, &done, input->total_bytes, deadline_ns);
	if (rc == 0 && input->is_file)
		rc = weft__file_compare(input->fd, &input->version, input->offset, writer->data, done)
			     ?: check_unchanged(input);
	if (rc == 0)
		return weft_blob_writer_seal(&writer, done, deadline_ns, out);
	weft_blob_writer_abort(&writer);
	return rc;
}

int weft__client_put_fd(struct weft_cache *cache, int fd, const struct weft_cache_put_opts *opts, uint32_t flags,
			uint64_t deadline_ns, struct weft_blob_id *out)
{
	struct put_input input = examine_input(fd);
	uint8_t *head;
	ssize_t got = 0;
	int rc;

	if (fd < 0)
		return weft_set_error(WEFT_EBADF, "cannot read the input: %d is not a descriptor", fd);
	head = malloc(CACHE_SMALL_BYTES + 1);
	if (!head)
		return weft__client_no_memory();
	if (input.total_bytes <= CACHE_SMALL_BYTES)
		got = weft__client_read(fd, head, CACHE_SMALL_BYTES + 1, deadline_ns);
	if (got < 0)
		rc = (int)got;
	else if (input.total_bytes <= CACHE_SMALL_BYTES && goes_into_slab((uint64_t)got, opts))
		rc = check_unchanged(&input)
			     ?: put_small(cache, head, (size_t)got, opts, flags | CACHE_F_COPIED, deadline_ns, out);
	else
		rc = put_large(cache, &input, head, (uint64_t)got, opts, flags, deadline_ns, out);
	free(head);
	return rc;
}

int weft_cache_put_fd(struct weft_cache *cache, int fd, const struct weft_cache_put_opts *given, uint64_t deadline_ns,
		      struct weft_blob_id *out)
{
	struct weft_cache_put_opts opts;
	int rc = WEFT_OPTS_TAKE(weft_cache_put_opts, &opts, given);

	return rc < 0 ? rc : weft__client_put_fd(cache, fd, &opts, 0, deadline_ns, out);
}
