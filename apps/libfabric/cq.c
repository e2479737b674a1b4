/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completion queues. They grow instead of overflowing, and keep errors in order with the other entries.
 */
#include "provider.h"

#define UNUSED_POLL_PERIOD 256

#include <sys/eventfd.h>

#define FIRST_CAPACITY 256

static struct wfi_cq *cq_of(void *fid)
{
	return WEFT_CONTAINER_OF(fid, struct wfi_cq, fid);
}

static struct wfi_completion *at(const struct wfi_cq *cq, size_t position)
{
	return &cq->ring[position & (cq->capacity - 1)];
}

static __attribute__((noinline)) bool grow(struct wfi_cq *cq)
{
	size_t capacity = MAX(2 * cq->capacity, FIRST_CAPACITY);
	struct wfi_completion *ring = reallocarray(NULL, capacity, sizeof *ring);

	if (!ring) {
		cq->overrun = true;
		return false;
	}
	for (size_t i = cq->head; i != cq->tail; i++)
		ring[i & (capacity - 1)] = *at(cq, i);
	free(cq->ring);
	cq->ring = ring;
	cq->capacity = capacity;
	return true;
}

struct wfi_completion *wfi_cq_add(struct wfi_cq *cq)
{
	wfi_wait_notify(&cq->wait);
	if (WEFT_UNLIKELY(cq->tail - cq->head == cq->capacity) && !grow(cq))
		return NULL;
	return at(cq, cq->tail++);
}

struct wfi_completion *wfi_cq_try_add(struct wfi_cq *cq)
{
	if (cq->wait.armed || cq->wait.domain->sleepers || cq->tail - cq->head == cq->capacity)
		return NULL;
	return at(cq, cq->tail++);
}

/* Each entry format is a prefix of the tagged one. */
static ssize_t take(struct wfi_cq *cq, char *buf, size_t count, fi_addr_t *sources)
{
	size_t taken = 0, head = cq->head, entry_bytes = cq->entry_bytes;

	if (head == cq->tail)
		return cq->overrun ? -FI_EOVERRUN : -FI_EAGAIN;
	if (at(cq, head)->error)
		return -FI_EAVAIL;
	count = MIN(count, cq->tail - head);
	for (; taken < count && !at(cq, head + taken)->error; taken++, buf += entry_bytes) {
		const struct wfi_completion *completion = at(cq, head + taken);

		if (entry_bytes == sizeof(struct fi_cq_tagged_entry))
			memcpy(buf, &completion->entry, sizeof(struct fi_cq_tagged_entry));
		else if (entry_bytes == sizeof(struct fi_cq_entry))
			memcpy(buf, &completion->entry, sizeof(struct fi_cq_entry));
		else if (entry_bytes == sizeof(struct fi_cq_msg_entry))
			memcpy(buf, &completion->entry, sizeof(struct fi_cq_msg_entry));
		else
			memcpy(buf, &completion->entry, sizeof(struct fi_cq_data_entry));
		if (sources)
			sources[taken] = completion->source;
	}
	cq->head = head + taken;
	return (ssize_t)taken;
}

/* A program that has read a send's completion may exit. */
static inline void flush_held_sends(struct wfi_domain *domain)
{
	if (WEFT_UNLIKELY(atomic_load_explicit(&domain->progress.holds_sends, memory_order_relaxed)))
		wfi_progress(domain);
}

static ssize_t readfrom(struct fid_cq *fid, void *buf, size_t count, fi_addr_t *sources)
{
	struct wfi_cq *cq = cq_of(fid);
	struct wfi_domain *domain = cq->wait.domain;
	ssize_t rc;

	wfi_enter(domain);
	if (WEFT_UNLIKELY(domain->skips_read)) {
		domain->skips_read = false;
		wfi_leave(domain);
		return -FI_EAGAIN;
	}
	if (cq->head == cq->tail || !count) {
		/* Many callers read until the queue is empty. A poll for that last read would only delay their answer. */
		bool polls = !domain->has_just_delivered || !count;

		if (polls)
			wfi_progress_inline(domain);
		domain->has_just_delivered = polls && cq->head != cq->tail;
	}
	flush_held_sends(domain);
	rc = take(cq, buf, count, sources);
	wfi_leave(domain);
	return rc;
}

static WFI_HOT WFI_RARE ssize_t poll_and_read(struct fid_cq *fid, void *buf, size_t count)
{
	return readfrom(fid, buf, count, NULL);
}

/* An MPI that uses only its own shared memory still reads the queue in each of its polls, which must stay short. */
static ssize_t read_entries(struct fid_cq *fid, void *buf, size_t count)
{
	struct wfi_domain *domain = cq_of(fid)->wait.domain;

	if (atomic_load_explicit(&domain->is_unused, memory_order_relaxed)) {
		unsigned int skipped = atomic_load_explicit(&domain->skipped_polls, memory_order_relaxed) + 1;

		atomic_store_explicit(&domain->skipped_polls, skipped, memory_order_relaxed);
		if (skipped % UNUSED_POLL_PERIOD)
			return -FI_EAGAIN;
	}
	return poll_and_read(fid, buf, count);
}

static ssize_t readerr(struct fid_cq *fid, struct fi_cq_err_entry *buf, uint64_t flags)
{
	struct wfi_cq *cq = cq_of(fid);
	uint32_t version = cq->wait.domain->fabric->fid.api_version;
	bool has_size = FI_VERSION_GE(version, FI_VERSION(1, 5));
	ssize_t rc = -FI_EAGAIN;

	(void)flags;
	wfi_enter(cq->wait.domain);
	if (cq->head != cq->tail && at(cq, cq->head)->error) {
		const struct wfi_completion *completion = at(cq, cq->head++);

		memcpy(buf, &completion->entry, sizeof completion->entry);
		buf->olen = completion->overflow_bytes;
		buf->err = buf->prov_errno = completion->error;
		if (!has_size || !buf->err_data_size)
			buf->err_data = NULL;
		if (has_size)
			buf->err_data_size = 0;
		/* src_addr follows from API 1.20 on, whichever headers this was built with. */
		if (FI_VERSION_GE(version, FI_VERSION(1, 20)))
			memcpy((char *)buf + offsetof(struct fi_cq_err_entry, err_data_size) + sizeof(size_t),
			       &completion->source, sizeof(fi_addr_t));
		rc = 1;
	}
	wfi_leave(cq->wait.domain);
	return rc;
}

static bool has_entries(void *argument)
{
	const struct wfi_cq *cq = argument;

	return cq->head != cq->tail || cq->overrun;
}

static bool has_entries_or_signal(void *argument)
{
	return has_entries(argument) || atomic_load_explicit(&cq_of(argument)->signaled, memory_order_relaxed);
}

/* A threshold is a hint, which fi_cq(3) allows a provider to ignore. */
static ssize_t sreadfrom(struct fid_cq *fid, void *buf, size_t count, fi_addr_t *sources, const void *threshold,
			 int timeout_ms)
{
	struct wfi_cq *cq = cq_of(fid);
	ssize_t rc;

	(void)threshold;
	if (cq->wait.kind == FI_WAIT_NONE)
		return -FI_EINVAL;
	wfi_enter(cq->wait.domain);
	wfi_block(cq->wait.domain, has_entries_or_signal, cq, timeout_ms);
	flush_held_sends(cq->wait.domain);
	rc = take(cq, buf, count, sources);
	if (rc == -FI_EAGAIN)
		atomic_store_explicit(&cq->signaled, false, memory_order_relaxed);
	wfi_leave(cq->wait.domain);
	return rc;
}

static ssize_t sread(struct fid_cq *fid, void *buf, size_t count, const void *threshold, int timeout_ms)
{
	return sreadfrom(fid, buf, count, NULL, threshold, timeout_ms);
}

static int signal_waiter(struct fid_cq *fid)
{
	struct wfi_cq *cq = cq_of(fid);

	atomic_store_explicit(&cq->signaled, true, memory_order_relaxed);
	wfi_wake(cq->wait.domain);
	if (cq->wait.fd >= 0)
		eventfd_write(cq->wait.fd, 1);
	return 0;
}

static const char *describe(struct fid_cq *fid, int error, const void *data, char *buf, size_t len)
{
	(void)fid, (void)data;
	return wfi_strerror(error, buf, len);
}

int wfi_cq_trywait(struct fid *fid)
{
	return wfi_wait_try(&cq_of(fid)->wait, has_entries, cq_of(fid));
}

static int control(struct fid *fid, int command, void *argument)
{
	return wfi_wait_control(&cq_of(fid)->wait, command, argument);
}

static int close_cq(struct fid *fid)
{
	struct wfi_cq *cq = cq_of(fid);
	int rc = wfi_wait_close(&cq->wait);

	if (rc < 0)
		return rc;
	free(cq->ring);
	free(cq);
	return 0;
}

static struct fi_ops fid_ops = WFI_FID_OPS(close_cq, WFI_ENOSYS, control);
static struct fi_ops_cq ops = {sizeof ops, read_entries, readfrom, readerr, sread, sreadfrom, signal_waiter, describe};

int wfi_cq_open(struct fid_domain *domain, struct fi_cq_attr *attr, struct fid_cq **out, void *context)
{
	static const size_t entry_bytes[] = {
		[FI_CQ_FORMAT_CONTEXT] = sizeof(struct fi_cq_entry),
		[FI_CQ_FORMAT_MSG] = sizeof(struct fi_cq_msg_entry),
		[FI_CQ_FORMAT_DATA] = sizeof(struct fi_cq_data_entry),
		[FI_CQ_FORMAT_TAGGED] = sizeof(struct fi_cq_tagged_entry),
	};
	struct wfi_cq *cq;
	int rc;

	if (!attr || (unsigned int)attr->format > FI_CQ_FORMAT_TAGGED || attr->flags & ~FI_AFFINITY)
		return -FI_EINVAL;
	cq = calloc(1, sizeof *cq);
	if (!cq)
		return -FI_ENOMEM;
	rc = wfi_wait_open(&cq->wait, WEFT_CONTAINER_OF(domain, struct wfi_domain, fid), attr->wait_obj);
	if (rc < 0) {
		free(cq);
		return rc;
	}
	cq->fid = (struct fid_cq){{FI_CLASS_CQ, context, &fid_ops}, &ops};
	cq->entry_bytes = entry_bytes[attr->format ?: FI_CQ_FORMAT_CONTEXT];
	*out = &cq->fid;
	return 0;
}
