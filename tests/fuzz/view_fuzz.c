/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any content of a view: a reader neither leaves it nor goes round in it.
 */
#include "fuzz.h"
#include "view/view.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static const char *const keys[] = {"cn/a", "cn/ab", "cn/b", "r", ""};
	static char value[STORE_VALUE_MAX_BYTES];
	int fd = memfd_create("fuzz", MFD_ALLOW_SEALING);
	struct view *view = NULL;
	struct view_item item;
	uint64_t revision;

	WEFT_ASSERT(!len_bytes || write(fd, data, len_bytes) == (ssize_t)len_bytes);
	WEFT_ASSERT(!fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK));
	(void)weft__view_open(fd, &view);
	for (size_t i = 0; view && i < sizeof keys / sizeof *keys; i++)
		if (!weft__view_get(view, (struct key){keys[i], strlen(keys[i])}, value, sizeof value, &item,
				    &revision))
			WEFT_ASSERT(item.len_bytes < len_bytes && item.revision <= revision);
	weft__view_close(&view);
	close(fd);
	return 0;
}
