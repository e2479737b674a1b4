/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rank of a native job. It passes a message around a ring, and prints a line of JSON about itself.
 * With the argument "loop" it then calls barriers until one fails. Any other argument is a file whose bytes all ranks add up.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/job.h>
#include <weft/weft.h>

static unsigned char out[300000], in[sizeof out];

static void check(int rc)
{
	if (rc < 0) {
		fprintf(stderr, "failed: %s\n", weft_last_error());
		exit(1);
	}
}

static unsigned long sum_of_file(const char *path)
{
	FILE *file = fopen(path, "r");
	unsigned long sum = 0;

	if (!file) {
		perror(path);
		exit(1);
	}
	for (int byte; (byte = getc(file)) != EOF;)
		sum += (unsigned long)byte;
	fclose(file);
	return sum;
}

int main(int argc, char **argv)
{
	bool loop = argc > 1 && strcmp(argv[1], "loop") == 0;
	uint64_t sum = argc > 1 && !loop ? sum_of_file(argv[1]) : 1;
	unsigned int rank, size;
	struct weft_job *job;

	check(weft_job_open(NULL, &job));
	rank = weft_job_rank(job);
	size = weft_job_size(job);
	memset(out, (int)rank, sizeof out);
	check(weft_job_sendrecv(job, 0, (rank + 1) % size, out, sizeof out, (rank + size - 1) % size, in, sizeof in,
				NULL));
	check(weft_job_allreduce(job, &sum, &sum, 1, WEFT_JOB_UINT64, WEFT_JOB_SUM));
	printf("{\"rank\": %u, \"size\": %u, \"local_rank\": %u, \"host\": \"%s\", \"launcher\": \"%s\", \"from\": %d, "
	       "\"sum\": %llu, \"pid\": %d}\n",
	       rank, size, weft_job_local_rank(job), weft_job_host_name(job, rank), weft_job_launcher(job),
	       in[sizeof in - 1], (unsigned long long)sum, (int)getpid());
	fflush(stdout);
	if (loop) {
		for (;;) {
			check(weft_job_barrier(job));
			usleep(10000);
		}
	}
	check(weft_job_close(&job));
	return 0;
}
