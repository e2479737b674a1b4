/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rank that sums a vector large enough for the ring, with the API of 0.3.0. It prints the total of the result.
 */
#include <stdio.h>
#include <weft/job.h>

#define COUNT 100000

int main(void)
{
	static uint32_t values[COUNT];
	struct weft_job *job;
	unsigned int total = 0;

	if (weft_job_open(NULL, &job) < 0)
		return 1;
	for (size_t i = 0; i < COUNT; i++)
		values[i] = weft_job_rank(job) + 1;
	if (weft_job_allreduce(job, values, values, COUNT, WEFT_JOB_UINT32, WEFT_JOB_SUM) < 0)
		puts(weft_last_error());
	for (size_t i = 0; i < COUNT; i++)
		total += values[i];
	printf("%u\n", total);
	return weft_job_close(&job) < 0;
}
