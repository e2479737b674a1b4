/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A work queue's task, as a worker reads it from the store or from a submitter.
 */
#include "coordination/work/record.h"
#include "fuzz.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static uint8_t again[TASK_RECORD_MAX];
	struct task_record record;

	if (weft__task_decode(data, len_bytes, &record) < 0)
		return 0;
	if (weft__task_encode(&record, again) != len_bytes || memcmp(again + 8, data + 8, len_bytes - 8) != 0)
		abort();
	if (!weft__task_capable(record.task.capabilities, record.task.capabilities))
		abort();
	(void)weft__task_capable(record.task.input, record.task.capabilities);
	return 0;
}
