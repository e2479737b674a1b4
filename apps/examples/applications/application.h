/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the applications share (docs/guide/applications.md). Each runs until SIGINT or SIGTERM, and prints a line for each
 * operation: "ok MICROSECONDS", or "failed: REASON". After a failure, its exit status is 1.
 */
#ifndef APPLICATION_H
#define APPLICATION_H

#include <err.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <weft/simple.h>
#include <weft/weft.h>

static volatile sig_atomic_t is_stopping;
static int exit_status;

static inline void on_stop(int number)
{
	is_stopping = number;
}

static inline void application_start(void)
{
	signal(SIGINT, on_stop);
	signal(SIGTERM, on_stop);
	setlinebuf(stdout);
}

static inline bool is_command(int argc, char **argv, const char *name, int argument_count)
{
	return argc == 2 + argument_count && strcmp(argv[1], name) == 0;
}

static inline unsigned int parse_number(const char *text)
{
	char *end;
	unsigned long value = strtoul(text, &end, 10);

	if (end == text || *end || value > 1000000)
		errx(2, "\"%s\" is not a number from 0 to 1000000", text);
	return (unsigned int)value;
}

/* For the calls without which the application cannot go on. */
static inline void must(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

/* The wall clock, because hosts compare these times. */
static inline int64_t now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static inline void report_ok(int64_t began_us)
{
	printf("ok %" PRId64 "\n", now_us() - began_us);
}

static inline void report_failure(const char *reason)
{
	printf("failed: %s\n", reason);
	exit_status = 1;
}

/* The data of the applications. Each word depends on the key and on its position, so that a reader can check it. */
static inline uint64_t word_of(uint64_t key, size_t offset)
{
	return (key << 24) + offset;
}

static inline void fill(void *data, size_t len_bytes, uint64_t key)
{
	for (size_t at = 0; at + 8 <= len_bytes; at += 8)
		memcpy((char *)data + at, &(uint64_t){word_of(key, at)}, 8);
}

static inline bool is_intact(const void *data, size_t len_bytes, uint64_t key)
{
	for (size_t at = 0; at + 8 <= len_bytes; at += 8) {
		uint64_t word;

		memcpy(&word, (const char *)data + at, 8);
		if (word != word_of(key, at))
			return false;
	}
	return true;
}

#endif
