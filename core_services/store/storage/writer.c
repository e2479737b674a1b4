/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One durable write at a time. RWF_DSYNC makes write and sync one request, and on a device with FUA one command.
 */
#include "storage/writer.h"

#include <string.h>
#include <weft/log.h>

static void do_without_ring(struct writer *writer, int error)
{
	weft__writer_close(writer);
	weft_log(WEFT_LOG_WARN, "storage", "no io_uring, a thread writes the log: %s", strerror(error));
}

/* IOSQE_ASYNC came in Linux 5.6, as did probing. Older kernels would fail the write itself. */
static bool has_async_flag(struct io_uring *ring)
{
	struct io_uring_probe probe = {0};

	return io_uring_register_probe(ring, &probe, 0) == 0;
}

/* Otherwise the ring's threads run on the workers' cores. */
static void pin_threads(struct io_uring *ring)
{
#ifdef WEFT_LACKS_IOWQ_AFF
	(void)ring;
#else
	cpu_set_t cpus;

	if (sched_getaffinity(0, sizeof cpus, &cpus) == 0)
		io_uring_register_iowq_aff(ring, sizeof cpus, &cpus);
#endif
}

void weft__writer_open(struct writer *writer, struct job_pool *jobs)
{
	int rc = io_uring_queue_init(2, &writer->ring, 0);

	writer->jobs = jobs;
	writer->has_ring = rc == 0;
	if (rc == 0 && !has_async_flag(&writer->ring))
		rc = -EOPNOTSUPP;
	if (rc == 0)
		rc = io_uring_register_eventfd(&writer->ring, jobs->event_fd);
	if (rc < 0)
		do_without_ring(writer, -rc);
	else
		pin_threads(&writer->ring);
}

void weft__writer_close(struct writer *writer)
{
	if (writer->has_ring)
		io_uring_queue_exit(&writer->ring);
	writer->has_ring = false;
}

static int write_waiting(struct pool_job *job)
{
	struct writer *writer = WEFT_CONTAINER_OF(job, struct writer, job);
	ssize_t put = pwritev2(writer->file->fd, &writer->bytes, 1, (off_t)writer->offset_bytes, RWF_DSYNC);

	writer->result = put < 0 ? -errno : put;
	return 0;
}

static void written(struct pool_job *job, int rc)
{
	(void)rc;
	WEFT_CONTAINER_OF(job, struct writer, job)->finished = true;
}

static void submit(struct writer *writer, bool at_once)
{
	if (writer->has_ring) {
		struct io_uring_sqe *request = io_uring_get_sqe(&writer->ring);
		int rc;

		io_uring_prep_writev(request, writer->file->fd, &writer->bytes, 1, writer->offset_bytes);
		request->rw_flags = RWF_DSYNC;
		io_uring_sqe_set_flags(request, at_once ? 0 : IOSQE_ASYNC);
		rc = io_uring_submit(&writer->ring);
		if (rc == 1)
			return;
		do_without_ring(writer, rc < 0 ? -rc : EAGAIN);
	}
	weft__job_pool_add(writer->jobs, &writer->job, write_waiting, written);
}

void weft__writer_start(struct writer *writer, const struct file *file, void *data, size_t len_bytes,
			uint64_t offset_bytes, bool at_once)
{
	writer->file = file;
	writer->bytes = (struct iovec){data, len_bytes};
	writer->offset_bytes = offset_bytes;
	writer->busy = true;
	submit(writer, at_once);
}

bool weft__writer_reap(struct writer *writer, int *rc)
{
	struct io_uring_cqe *completion;

	if (!writer->busy)
		return false;
	if (writer->has_ring && io_uring_peek_cqe(&writer->ring, &completion) == 0) {
		writer->result = completion->res;
		io_uring_cqe_seen(&writer->ring, completion);
	} else if (!writer->finished) {
		return false;
	}
	writer->busy = writer->finished = false;
	/* A short write keeps its reason to itself, and that may be a failed sync: so it is not continued. */
	if (writer->result == (ssize_t)writer->bytes.iov_len)
		*rc = 0;
	else
		*rc = weft__file_failed(writer->file, "written", writer->result < 0 ? (int)-writer->result : EIO);
	return true;
}
