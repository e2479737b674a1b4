/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A task's encoding, in the store and on the wire (docs/guide/work.md).
 */
#ifndef WORK_RECORD_H
#define WORK_RECORD_H

#include <weft/tasks.h>

#define TASK_VERSION 1
#define TASK_HEADER_BYTES 24
#define TASK_TOKEN_BYTES 16
#define TASK_RECORD_MAX (TASK_HEADER_BYTES + TASK_TOKEN_BYTES + 3 * (WEFT_TASK_TEXT_MAX + 1) + WEFT_TASK_DATA_MAX)

struct task_record {
	struct weft_task task;
	uint16_t attempts_max;
	uint32_t retry_delay_ms, locality_wait_ms;
	bool needs_input;  /* on the wire: a worker that lacks the input declines */
	const void *token; /* on the wire: the queue's submit token, or NULL */
	bool knows_tokens; /* on the wire: the submitter sends one when asked */
};

/* Returns the length, which is at most TASK_RECORD_MAX; out may be NULL. */
size_t weft__task_encode(const struct task_record *record, uint8_t *out);
/* *out keeps data. -WEFT_EVERSION, -WEFT_EPROTO. */
int weft__task_decode(const void *data, size_t len_bytes, struct task_record *out);

/* Whether the list `have` ("a,b") includes all of `need`. */
bool weft__task_capable(const char *have, const char *need);
/* Copies as much as fits, with ? for what is not printable ASCII. */
void weft__task_copy_text(char out[WEFT_TASK_TEXT_MAX + 1], const char *text, size_t len_bytes);

static inline uint64_t task_backoff_ns(const struct task_record *record)
{
	unsigned int attempts = record->task.attempts;

	return attempts ? (record->retry_delay_ms * UINT64_C(1000000)) << (attempts > 7 ? 6 : attempts - 1) : 0;
}

#endif
