/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blobs that arrive from other hosts chunk by chunk. Each chunk is verified where it lies, so the whole is not hashed again.
 * For a disk file, a chunk arrives in a buffer, which is freed once the chunk is verified and written.
 */
#include "common/multi_hash.h"
#include "holder/disk.h"

#include <sys/mman.h>
#include <sys/param.h>

/* Allocating all at once would take CPU time from the workers just when a broadcast fills its pipeline. */
#define ALLOCATE_AHEAD_CHUNKS 24
#define BATCH_WAIT_NS UINT64_C(100000000) /* for more chunks to hash together */

enum chunk_state { CHUNK_MISSING, CHUNK_VERIFYING, CHUNK_VALID };

struct partial_chunk {
	struct pool_job job; /* of the batch that it begins */
	struct cache_partial *partial;
	struct partial_chunk *next; /* in its batch */
	bool is_intact;             /* the job's result */
	enum chunk_state state;
};

struct cache_partial {
	struct cache_task task;
	struct weft_cache_holder *holder;
	struct cache_ref ref, *complete, *base;
	struct cache_digest *digests; /* the file's, once there is one */
	const struct cache_partial_ops *ops;
	void *user;
	struct cache_file *file;
	struct partial_chunk *chunks;
	struct partial_chunk *batch, *batch_last; /* that have arrived, and have no job yet */
	struct weft_timer batch_timer;
	unsigned int batch_count, job_count;
	bool is_forwarded; /* other hosts wait for its chunks */
	bool overflows;    /* as for weft__make_room_anywhere */
	uint64_t verifying_count;
	uint64_t missing, ready_count, wanted_count; /* chunks */
	unsigned int refs;                           /* the caller's, and one for each job */
	int near_node;
	bool closed, is_allocating;
	bool is_repair; /* of a damaged blob, or a lost pin's */
};

static void unref(struct cache_partial *partial)
{
	if (--partial->refs > 0)
		return;
	if (partial->base)
		weft__holder_release(partial->base);
	if (partial->file && partial->ref.is_on_disk)
		partial->holder->disk->fetch_count--;
	if (partial->file)
		weft__file_unref(partial->file);
	else
		free(partial->digests);
	free(partial->chunks);
	free(partial);
}

/* A repair must not undo a removal, or change an owner's permissions. */
static int add_blob(struct cache_partial *partial)
{
	struct cache_file *file = partial->file;
	struct cache_owner owner = {.user = file->user,
				    .shared = partial->ref.access.shared,
				    .is_part = partial->ref.access.is_part};
	struct cache_blob *blob = weft__blob_find(partial->holder, &partial->ref.id);

	if (partial->is_repair && !blob && !weft__holder_has_lost_pin(partial->holder, &partial->ref.id, CACHE_ANY_UID))
		return weft_set_error(WEFT_ENOENT, "the blob was removed while it was being repaired");
	if (partial->is_repair && blob && weft__blob_owner(blob, owner.user->uid))
		owner = (struct cache_owner){.user = file->user, .is_part = true};
	return weft__blob_add(file, 0, file->size_bytes, &partial->ref.id, owner, &blob)
		       ?: weft__ref_open(blob, &partial->complete);
}

static void on_sealed(struct pool_job *job, int status)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	struct cache_partial *partial = file->job_user;

	file->on_unregistered = NULL;
	if (!partial->closed)
		partial->ops->complete(partial->user, status ?: add_blob(partial));
	unref(partial);
}

static void seal(struct cache_file *file)
{
	weft__file_submit(file, weft__file_seal_step, on_sealed, file->job_user);
}

static void seal_if_complete(struct cache_partial *partial)
{
	if (partial->closed || partial->missing)
		return;
	partial->refs++;
	partial->file->job_user = partial;
	weft__regions_drain(partial->file, seal); /* pinned pages prevent sealing */
}

/* Ends after each step, so that chunks can arrive while the rest is allocated. */
static int allocate_step(struct pool_job *job)
{
	int rc = weft__file_allocate_step(job);

	return rc == CACHE_PENDING && !job->part_count ? 0 : rc;
}

static void on_allocated(struct pool_job *job, int status);

static uint64_t count_ready(const struct cache_partial *partial)
{
	uint64_t count = cache_chunk_count(partial->file->allocated_bytes); /* steps are whole chunks */
	uint64_t end;

	if (!partial->ref.is_on_disk)
		return count;
	end = MIN(count, count - partial->missing + weft__disk_fetch_window(partial->holder));
	return MAX(end, partial->ready_count); /* the window shrinks when other fetches start */
}

static void allocate_ahead(struct cache_partial *partial)
{
	if (partial->closed || partial->is_allocating || partial->ref.is_on_disk ||
	    partial->ready_count >= partial->wanted_count)
		return;
	partial->is_allocating = true;
	partial->refs++;
	weft__file_submit(partial->file, allocate_step, on_allocated, partial);
}

static void on_allocated(struct pool_job *job, int status)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	struct cache_partial *partial = file->job_user;

	if (status == 0) {
		partial->is_allocating = false; /* after a failure it stays set, so that there is no other attempt */
		partial->ref.data = file->data;
		partial->ready_count = count_ready(partial);
	}
	if (!partial->closed)
		partial->ops->ready(partial->user, status, partial->ready_count);
	if (status == 0) {
		allocate_ahead(partial);
		seal_if_complete(partial);
	}
	unref(partial);
}

static int create_file(struct cache_partial *partial)
{
	struct cache_user *user = weft__holder_user(partial->holder, partial->ref.access.owner);
	uint64_t size_bytes = partial->ref.size_bytes;
	int rc = user ? weft__make_room_anywhere(partial->holder, &partial->task, user, weft__file_cost(size_bytes),
						 size_bytes, partial->overflows)
		      : weft__holder_no_memory();

	if (rc < 0)
		return rc;
	partial->chunks = calloc(partial->missing + 1, sizeof *partial->chunks);
	if (!partial->chunks)
		return weft__holder_no_memory();
	partial->ref.is_on_disk = rc == CACHE_ON_DISK;
	return rc == CACHE_ON_DISK ? weft__disk_file_create(partial->holder, user, size_bytes, false, &partial->file)
				   : weft__file_create(partial->holder, user, size_bytes, &partial->file);
}

static void allocate(struct cache_task *task)
{
	struct cache_partial *partial = WEFT_CONTAINER_OF(task, struct cache_partial, task);
	int rc = create_file(partial);

	if (rc == -WEFT_EAGAIN) {
		weft__holder_wait(partial->holder, task);
	} else if (rc != 0) {
		partial->ops->ready(partial->user, rc, 0);
	} else {
		if (partial->ref.is_on_disk)
			partial->holder->disk->fetch_count++;
		partial->ref.file = partial->file;
		partial->file->digests = partial->digests;
		partial->file->keep_writable = true;
		partial->file->near_node = partial->near_node;
		partial->is_allocating = true;
		partial->refs++;
		weft__file_submit(partial->file, allocate_step, on_allocated, partial);
	}
}

static weft_timer_fn on_batch_timer;

int weft__partial_open(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint64_t size_bytes,
		       const struct cache_digest *digests, struct cache_access access,
		       const struct cache_partial_ops *ops, void *user, struct cache_partial **out)
{
	uint64_t count = cache_chunk_count(size_bytes);
	struct cache_partial *partial;
	struct cache_digest *copy;
	struct weft_blob_id actual;
	int rc = weft__cache_id_of_digests(size_bytes, digests, &actual);

	if (rc < 0)
		return rc;
	if (!cache_id_equal(id, &actual))
		return weft_set_error(WEFT_EPROTO, "a blob's size and chunk digests do not match its id");
	partial = malloc(sizeof *partial);
	copy = calloc(count + 1, sizeof *copy);
	if (!partial || !copy) {
		free(partial);
		free(copy);
		return weft__holder_no_memory();
	}
	if (count)
		memcpy(copy, digests, count * sizeof *copy);
	*partial = (struct cache_partial){.task = {.run = allocate, .started_at = ++holder->clock},
					  .holder = holder,
					  .ref = {*id, size_bytes, NULL, copy, access, NULL, false},
					  .is_repair = weft__holder_is_damaged(holder, id) ||
						       weft__holder_has_lost_pin(holder, id, CACHE_ANY_UID),
					  .digests = copy,
					  .ops = ops,
					  .user = user,
					  .missing = count,
					  .near_node = -1,
					  .refs = 1};
	weft_timer_init(&partial->batch_timer, on_batch_timer, partial);
	weft_list_init(&partial->task.link);
	weft__holder_wait(holder, &partial->task);
	weft__holder_wake(holder);
	*out = partial;
	return 0;
}

void weft__partial_prefer_node(struct cache_partial *partial, int numa_node)
{
	WEFT_ASSERT(!partial->file);
	partial->near_node = numa_node;
}

void weft__partial_set_directory_size(struct cache_partial *partial, uint64_t size_bytes)
{
	WEFT_ASSERT(!partial->file);
	partial->overflows = size_bytes > partial->holder->stats.budget_bytes;
}

static bool is_in_state(const struct cache_partial *partial, uint64_t index, enum chunk_state state)
{
	return index < partial->ready_count && partial->chunks[index].state == state;
}

void *weft__partial_chunk(struct cache_partial *partial, uint64_t index)
{
	return is_in_state(partial, index, CHUNK_MISSING) ? partial->file->writable + index * WEFT_BLOB_CHUNK_BYTES
							  : NULL;
}

bool weft__partial_has(const struct cache_partial *partial, uint64_t index)
{
	return is_in_state(partial, index, CHUNK_VALID);
}

static uint64_t count_common(const struct cache_partial *partial, const struct cache_blob *blob)
{
	uint64_t count = cache_chunk_count(MIN(partial->ref.size_bytes, blob->size_bytes));
	uint64_t common = 0;

	for (uint64_t i = 0; i < count; i++)
		common += memcmp(&partial->digests[i], &blob->file->digests[i], sizeof *partial->digests) == 0;
	return common;
}

void weft__partial_find_base(struct cache_partial *partial, uint32_t uid)
{
	struct cache_blob *best = NULL;
	uint64_t most = 0;

	WEFT_ASSERT(!partial->base);
	if (partial->ref.size_bytes < CACHE_BASE_MIN_BYTES)
		return;
	WEFT_LIST_FOR_EACH(at, &partial->holder->bases) {
		struct cache_blob *blob = WEFT_CONTAINER_OF(at, struct cache_blob, base_link);
		uint64_t common = !blob->file->is_on_disk && weft__blob_grantor(blob, uid) ? count_common(partial, blob)
											   : 0;

		if (common > most) {
			most = common;
			best = blob;
		}
	}
	if (best)
		(void)weft__ref_open(best, &partial->base); /* without memory, all is fetched */
}

bool weft__partial_is_in_base(const struct cache_partial *partial, uint64_t index)
{
	const struct cache_ref *base = partial->base;

	return base && index < cache_chunk_count(base->size_bytes) &&
	       cache_chunk_bytes(base->size_bytes, index) == cache_chunk_bytes(partial->ref.size_bytes, index) &&
	       memcmp(&base->digests[index], &partial->digests[index], sizeof *partial->digests) == 0;
}

static uint64_t index_of(const struct partial_chunk *chunk)
{
	return (uint64_t)(chunk - chunk->partial->chunks);
}

static uint8_t *data_of(const struct partial_chunk *chunk)
{
	return chunk->partial->file->writable + index_of(chunk) * WEFT_BLOB_CHUNK_BYTES;
}

static size_t bytes_of(const struct partial_chunk *chunk)
{
	return cache_chunk_bytes(chunk->partial->ref.size_bytes, index_of(chunk));
}

static int verify_step(struct pool_job *job)
{
	struct partial_chunk *first = WEFT_CONTAINER_OF(job, struct partial_chunk, job);
	const struct cache_partial *partial = first->partial;
	struct cache_digest digests[CACHE_HASH_LANES], *digest = digests;
	const uint8_t *data[CACHE_HASH_LANES];
	unsigned int count = 0;
	bool is_hashed;

	weft__job_pool_move_to_page(data_of(first));
	if (weft__partial_is_in_base(partial, index_of(first))) { /* the base is sealed, and was verified */
		memcpy(data_of(first), partial->base->data + index_of(first) * WEFT_BLOB_CHUNK_BYTES, bytes_of(first));
		first->is_intact = true;
		return 0;
	}
	for (const struct partial_chunk *chunk = first; chunk; chunk = chunk->next)
		data[count++] = data_of(chunk);
	is_hashed = count > 1 && weft__multi_hash(data, count, digests);
	for (struct partial_chunk *chunk = first; chunk; chunk = chunk->next, digest++)
		chunk->is_intact = (is_hashed || weft__cache_digest(data_of(chunk), bytes_of(chunk), digest) == 0) &&
				   memcmp(digest, &partial->digests[index_of(chunk)], sizeof *digest) == 0;
	return 0;
}

static int verify_and_write_step(struct pool_job *job)
{
	const struct partial_chunk *chunk = WEFT_CONTAINER_OF(job, struct partial_chunk, job);
	struct cache_file *file = chunk->partial->file;
	int rc = verify_step(job);

	for (; rc == 0 && chunk; chunk = chunk->next) {
		if (!chunk->is_intact)
			continue;
		rc = weft__disk_pwrite(file->write_fd, data_of(chunk), bytes_of(chunk),
				       index_of(chunk) * WEFT_BLOB_CHUNK_BYTES);
		if (rc == 0 && index_of(chunk) == 0)
			rc = weft__disk_copy_manifest(data_of(chunk), file->size_bytes, &file->data);
		(void)madvise(data_of(chunk), bytes_of(chunk), MADV_DONTNEED);
	}
	return rc;
}

static void report(struct partial_chunk *chunk, bool is_valid)
{
	struct cache_partial *partial = chunk->partial;
	bool is_reused = weft__partial_is_in_base(partial, index_of(chunk));

	chunk->state = is_valid ? CHUNK_VALID : CHUNK_MISSING;
	partial->missing -= is_valid;
	partial->verifying_count--;
	if (!is_reused)
		partial->holder->stats.hashed_bytes += bytes_of(chunk);
	if (is_valid && is_reused)
		partial->holder->reused_bytes += bytes_of(chunk);
	else if (is_valid)
		partial->holder->stats.fetched_bytes += bytes_of(chunk);
	if (!partial->closed)
		partial->ops->verified(partial->user, index_of(chunk), is_valid);
}

static void submit_batch_if_due(struct cache_partial *partial);

static void on_verified(struct pool_job *job, int status)
{
	struct partial_chunk *chunk = WEFT_CONTAINER_OF(job, struct partial_chunk, job), *next;
	struct cache_partial *partial = chunk->partial;

	for (; chunk && (status == 0 || !partial->ref.is_on_disk);
	     chunk = next) { /* a failed write is not the source's fault */
		next = chunk->next;
		report(chunk, status == 0 && chunk->is_intact);
	}
	if (partial->ref.is_on_disk && !partial->closed) {
		partial->ready_count = count_ready(partial);
		partial->ops->ready(partial->user, status, partial->ready_count);
	}
	partial->job_count--;
	submit_batch_if_due(partial);
	seal_if_complete(partial);
	unref(partial);
}

static void submit(struct partial_chunk *first)
{
	first->partial->refs++;
	first->partial->job_count++;
	weft__job_pool_add(weft__file_pool(first->partial->file), &first->job,
			   first->partial->ref.is_on_disk ? verify_and_write_step : verify_step, on_verified);
}

static void submit_batch(struct cache_partial *partial)
{
	weft_timer_cancel(partial->holder->worker, &partial->batch_timer);
	partial->batch_count = 0;
	submit(partial->batch);
}

static void on_batch_timer(struct weft_timer *timer, void *user)
{
	(void)timer;
	submit_batch(user);
}

/* Each hop of a broadcast would add the wait, so there a batch is only what arrives while all threads are busy. */
static void submit_batch_if_due(struct cache_partial *partial)
{
	if (!partial->batch_count || partial->closed)
		return;
	if (partial->batch_count >= weft__multi_hash_lanes() || partial->verifying_count == partial->missing ||
	    ((partial->is_forwarded || partial->ref.is_on_disk) &&
	     partial->job_count < partial->holder->background.threads_max))
		submit_batch(partial);
}

static void add_to_batch(struct cache_partial *partial, struct partial_chunk *chunk)
{
	struct weft_worker *worker = partial->holder->worker;

	if (partial->batch_count++) {
		partial->batch_last->next = chunk;
	} else {
		partial->batch = chunk;
		weft_timer_set(worker, &partial->batch_timer, weft_worker_now(worker) + BATCH_WAIT_NS);
	}
	partial->batch_last = chunk;
}

void weft__partial_expect_forwarding(struct cache_partial *partial)
{
	partial->is_forwarded = true;
}

void weft__partial_verify(struct cache_partial *partial, uint64_t index)
{
	struct partial_chunk *chunk = &partial->chunks[index];

	WEFT_ASSERT(is_in_state(partial, index, CHUNK_MISSING));
	*chunk = (struct partial_chunk){.partial = partial, .state = CHUNK_VERIFYING};
	partial->verifying_count++;
	if (bytes_of(chunk) < WEFT_BLOB_CHUNK_BYTES || weft__partial_is_in_base(partial, index))
		submit(chunk);
	else
		add_to_batch(partial, chunk);
	submit_batch_if_due(partial);
	partial->wanted_count = MIN(MAX(partial->wanted_count, index + ALLOCATE_AHEAD_CHUNKS),
				    cache_chunk_count(partial->ref.size_bytes));
	allocate_ahead(partial);
}

const struct cache_ref *weft__partial_ref(const struct cache_partial *partial)
{
	return &partial->ref;
}

void weft__partial_close(struct cache_partial *partial)
{
	partial->closed = true;
	weft_timer_cancel(partial->holder->worker, &partial->batch_timer);
	weft_list_remove(&partial->task.link);
	if (partial->complete)
		weft__holder_release(partial->complete);
	if (partial->file)
		weft__job_pool_cancel(weft__file_pool(partial->file), &partial->file->job);
	unref(partial);
}
