/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of the cache's directory on disk: what is accepted is written as the same text.
 */
#include "fuzz.h"
#include "holder/disk_index.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	FILE *input = len_bytes ? fmemopen((void *)(uintptr_t)data, len_bytes, "r") : NULL, *output;
	struct disk_entry *entries;
	size_t count, again_bytes;
	char *again;

	if (!input)
		return 0;
	if (weft__disk_index_read(input, &entries, &count) == 0) {
		output = open_memstream(&again, &again_bytes);
		if (!output)
			abort();
		weft__disk_index_write(output, entries, count);
		if (fclose(output) != 0 || again_bytes != len_bytes || memcmp(again, data, len_bytes) != 0)
			abort();
		free(again);
		free(entries);
	}
	(void)fclose(input);
	return 0;
}
