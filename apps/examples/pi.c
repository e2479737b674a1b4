/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A parallel job: each rank integrates a part of 4 / (1 + x^2), and an allreduce adds the parts up. Start it with
 * `weft run -n 4 pi`, srun or mpirun.
 */
#include <stdio.h>
#include <weft/job.h>

#define STEPS 1000000

int main(void)
{
	struct weft_job *job;
	double part = 0, pi;

	if (weft_job_open(NULL, &job) < 0)
		return weft_fail("pi");
	for (unsigned int i = weft_job_rank(job); i < STEPS; i += weft_job_size(job)) {
		double x = (i + 0.5) / STEPS;

		part += 4 / (1 + x * x) / STEPS;
	}
	if (weft_job_allreduce(job, &part, &pi, 1, WEFT_JOB_DOUBLE, WEFT_JOB_SUM) < 0)
		return weft_fail("pi");
	if (weft_job_rank(job) == 0)
		printf("pi is %.9f, by %u ranks on %u hosts\n", pi, weft_job_size(job), weft_job_host_count(job));
	return weft_job_close(&job) < 0 ? weft_fail("pi") : 0;
}
