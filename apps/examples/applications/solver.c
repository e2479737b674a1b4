/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A parallel job of at least two ranks. Start it with `weft run`, srun or mpirun.
 *
 *   solver iterate COMPUTE_MS    each rank locks its partition; in each step, one sends its halo and computes, and all reduce
 *   solver stream PAUSE_MS       another job, which broadcasts bulk data
 *
 * A rank prints "late" if a halo arrived only after its sender had finished computing.
 */
#include "application.h"

#include <weft/job.h>
#include <weft/lock.h>

#define HALO_PARTS 8
#define PART_BYTES (32u << 10)

static struct weft_job *job;
static unsigned int rank, size;

/* All ranks end after the same step. */
static bool goes_on(void)
{
	int32_t stops = is_stopping;

	must(weft_job_allreduce(job, &stops, &stops, 1, WEFT_JOB_INT32, WEFT_JOB_MAX));
	return !stops;
}

static void exchange_halo(uint64_t step, unsigned int compute_ms)
{
	unsigned int sender = step % size, receiver = (sender + 1) % size;
	int64_t done_us, computed_us;
	static char part[PART_BYTES];

	for (uint64_t key = step * HALO_PARTS; key < (step + 1) * HALO_PARTS; key++) {
		if (rank == sender) {
			fill(part, sizeof part, key);
			must(weft_job_send(job, receiver, 0, part, sizeof part));
		} else if (rank == receiver) {
			must(weft_job_recv(job, sender, 0, part, sizeof part, NULL));
			if (!is_intact(part, sizeof part, key))
				report_failure("a halo is wrong");
		}
	}
	if (rank == sender)
		usleep(compute_ms * 1000); /* the computation, which makes no call of weft */
	done_us = computed_us = now_us();
	must(weft_job_broadcast(job, sender, &computed_us, sizeof computed_us));
	if (rank == receiver && done_us > computed_us)
		puts("late");
}

static void iterate(unsigned int compute_ms)
{
	struct weft_control *control;
	struct weft_lock *lock;
	char name[32];

	snprintf(name, sizeof name, "partition-%u", rank);
	must(weft_control_open(NULL, weft_deadline_ms(60000), &control));
	must(weft_lock_acquire(control, name, NULL, weft_deadline_ms(60000), &lock));
	for (uint64_t step = 0; goes_on(); step++) {
		uint64_t residual = step * (rank + 1);
		int64_t began_us = now_us();

		exchange_halo(step, compute_ms);
		must(weft_job_allreduce(job, &residual, &residual, 1, WEFT_JOB_UINT64, WEFT_JOB_SUM));
		if (residual == step * size * (size + 1) / 2)
			report_ok(began_us);
		else
			report_failure("a sum is wrong");
		weft_worker_poll(weft_control_worker(control));
		if (weft_lock_check(lock) == -WEFT_EEXPIRED) {
			report_failure("the lock is lost");
			is_stopping = true;
		}
	}
	weft_lock_close(&lock);
	weft_control_close(&control);
}

static void stream(unsigned int pause_ms)
{
	static char block[2 << 20];

	for (uint64_t key = 0; goes_on(); key++, usleep(pause_ms * 1000)) {
		int64_t began_us = now_us();

		if (rank == 0)
			fill(block, sizeof block, key);
		must(weft_job_broadcast(job, 0, block, sizeof block));
		if (is_intact(block, sizeof block, key))
			report_ok(began_us);
		else
			report_failure("a block is wrong");
	}
}

int main(int argc, char **argv)
{
	bool is_stream = is_command(argc, argv, "stream", 1);

	if (!is_stream && !is_command(argc, argv, "iterate", 1))
		errx(2, "usage: solver iterate COMPUTE_MS | stream PAUSE_MS");
	application_start();
	must(weft_job_open(NULL, &job));
	rank = weft_job_rank(job);
	size = weft_job_size(job);
	if (size < 2)
		errx(2, "it needs at least two ranks: start it with `weft run -n 2`");
	if (is_stream)
		stream(parse_number(argv[2]));
	else
		iterate(parse_number(argv[2]));
	must(weft_job_close(&job));
	return exit_status;
}
