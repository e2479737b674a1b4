/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Assertions that print the library's sentence.
 */
#ifndef EXPECT_H
#define EXPECT_H

#include "patience.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config.h>

#define MS UINT64_C(1000000)
#define SOON patience_end_ns()

/* Nothing can go on after a failure: callbacks are under way that point into the case's frame. */
static inline void expect(long long got, long long wanted, const char *what, const char *file, int line)
{
	CU_ASSERT_EQUAL(got, wanted);
	if (got == wanted)
		return;
	fprintf(stderr, "%s:%d: %s is %lld, not %lld; the last error: %s\n", file, line, what, got, wanted,
		weft_last_error());
	abort();
}

#define IS(got, wanted) expect((long long)(got), (long long)(wanted), #got, __FILE__, __LINE__)
#define OK(call) expect(call, 0, #call, __FILE__, __LINE__)
#define HOLDS(condition) expect(!!(condition), 1, #condition, __FILE__, __LINE__)
#define SAYS(words) HOLDS(strstr(weft_last_error(), words))

static inline uint64_t in_ms(uint64_t count)
{
	return weft_clock_now(weft_clock_real()) + count * MS;
}

#define TURN_UNTIL(worker, condition) \
	expect(PATIENCE_UNTIL(weft_worker_turn(worker, in_ms(5)), condition), 1, #condition, __FILE__, __LINE__)

/* The integer at a path of namespace "n", or an error. */
static inline int64_t number_at(struct weft_control *control, const char *path, enum weft_config_read how)
{
	struct weft_config_entry entry;
	int rc = weft_config_get(control, "n", path, how, NULL, 0, &entry);

	return rc < 0 ? rc : entry.value.integer;
}

/* Returns the revision. */
static inline uint64_t set_number(struct weft_control *control, const char *path, int64_t number)
{
	struct weft_config_result result = {0};

	OK(weft_config_set(control, "n", path, weft_value_integer(number), SOON, &result));
	return result.revision;
}

struct tally {
	unsigned int done, failed;
	int status; /* of the last that failed */
};

static inline void tally_up(int status, const struct weft_config_result *result, void *user)
{
	struct tally *tally = user;

	IS(result == NULL, status < 0);
	tally->done += status == 0;
	tally->failed += status < 0;
	tally->status = status < 0 ? status : tally->status;
}

/* Makes a path that must not be there: a second time it would fail. */
static inline int create_async(struct weft_control *control, unsigned int number, struct tally *tally)
{
	char path[32];
	struct weft_config_compare absent = {WEFT_CONFIG_IF_REVISION, .path = path};
	struct weft_config_op op = {WEFT_CONFIG_SET, path, weft_value_integer(number), 0};

	snprintf(path, sizeof path, "made/%06u", number);
	return weft_config_commit_async(control, &(struct weft_config_txn){"n", &absent, 1, &op, 1, 0}, WEFT_NEVER,
					tally_up, tally);
}

/* For a watch that each revision has one change for; user is the last that it has seen. */
static inline void follow(int status, const struct weft_config_change *change, void *user)
{
	OK(status);
	IS(change->entry.revision, ++*(uint64_t *)user);
}

static inline void note_status(int status, void *user)
{
	*(int *)user = status;
}

#endif
