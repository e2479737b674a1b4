/* SPDX-License-Identifier: Apache-2.0 */
#include "work.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define LINE_BYTES 64u
#define AFTER_PAUSE_NS UINT64_C(100000000)

struct work work;

void work_fail(const char *what)
{
	fprintf(stderr, "%s\n", what);
	_exit(1);
}

void work_init(int argc, char **argv)
{
	const char *path = getenv("PROGRESS_FILE");
	int fd;

	require(argc == 4 && path, "usage: PROGRESS_FILE=FILE PROGRAM ROLE BYTES PEER");
	work.role = argv[1];
	work.len_bytes = strtoul(argv[2], NULL, 10);
	work.peer = argv[3];
	require(work.len_bytes && work.len_bytes % sizeof(uint64_t) == 0, "BYTES must be a multiple of 8");
	work.buffer = mmap(NULL, work.len_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	fd = open(path, O_RDWR | O_CLOEXEC);
	require(fd >= 0, "cannot open the progress file");
	work.progress = mmap(NULL, sizeof *work.progress, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	require(work.buffer != MAP_FAILED && work.progress != MAP_FAILED, "cannot map memory");
	close(fd);
}

bool work_is(const char *role)
{
	return strcmp(work.role, role) == 0;
}

void work_ready(void)
{
	dprintf(STDOUT_FILENO, "ready\n");
}

void work_produce(void *data)
{
	static uint64_t produced;
	const uint64_t number = ++produced;
	const size_t len_bytes = work.len_bytes;

	for (size_t at = 0; at < len_bytes; at += LINE_BYTES)
		memcpy((char *)data + at, &number, sizeof number);
}

void work_consume(const void *data, size_t len_bytes)
{
	static uint64_t consumed;
	uint64_t number, difference = 0;

	require(len_bytes == work.len_bytes, "a message has the wrong length");
	consumed++;
	for (size_t at = 0; at < len_bytes; at += LINE_BYTES) {
		memcpy(&number, (const char *)data + at, sizeof number);
		difference |= number ^ consumed;
	}
	require(!difference, "a message is missing, repeated or damaged");
}

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

void work_done(void)
{
	static uint64_t done, resumed_ns;
	uint64_t pause_ms = atomic_load_explicit(&work.progress->pause_ms, memory_order_relaxed);

	atomic_store_explicit(&work.progress->done, ++done, memory_order_relaxed);
	if (resumed_ns && now_ns() - resumed_ns <= AFTER_PAUSE_NS)
		atomic_fetch_add_explicit(&work.progress->after_pause, 1, memory_order_relaxed);
	if (pause_ms) {
		usleep((useconds_t)(pause_ms * 1000));
		resumed_ns = now_ns();
		atomic_store_explicit(&work.progress->pause_ms, 0, memory_order_relaxed);
	}
}
