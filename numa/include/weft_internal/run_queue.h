/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether the machine lacks CPU; not installed. Late timers would not tell: the scheduler favours threads that mostly sleep, and
 * starves the few that have work.
 */
#ifndef WEFT_INTERNAL_RUN_QUEUE_H
#define WEFT_INTERNAL_RUN_QUEUE_H

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define WEFT__RUN_QUEUE_OVERLOADED 16u /* above it, members open few links and suspect each other later */

/* The machine's runnable threads per CPU at this moment, or 0 if /proc does not say. It allocates. Thread: any. */
static inline unsigned int weft__run_queue_length(void)
{
	FILE *file = fopen("/proc/loadavg", "re");
	char text[16];
	unsigned long runnable;
	long cpus;

	if (!file)
		return 0;
	runnable = fscanf(file, "%*s %*s %*s %15s", text) == 1 ? strtoul(text, NULL, 10) : 0;
	fclose(file);
	cpus = sysconf(_SC_NPROCESSORS_ONLN);
	return (unsigned int)(runnable / (unsigned long)(cpus > 0 ? cpus : 1));
}

#endif
