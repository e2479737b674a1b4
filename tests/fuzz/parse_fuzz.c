/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any text may come as a number, a size, a duration or a list: it is refused, or the result is in range. A plain number has the
 * same value for all three, and list items are trimmed.
 */
#include "fuzz.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define MIN 2
#define MAX (UINT64_C(1) << 62)

static void check(int rc, uint64_t value)
{
	WEFT_ASSERT(rc == 0 ? value >= MIN && value <= MAX : rc == -WEFT_EINVAL && value == 0);
}

static int check_item(void *text, char *item)
{
	WEFT_ASSERT(*item && !strchr(item, ',') && strstr(text, item));
	WEFT_ASSERT(*item != ' ' && item[strlen(item) - 1] != ' ');
	return 0;
}

void fuzz_text(const char *text, size_t len_bytes)
{
	uint64_t number = 0, size_bytes = 0, duration_ns = 0;
	int rc = weft_parse_number(text, MIN, MAX, &number);

	(void)len_bytes;
	check(rc, number);
	rc = weft_parse_size(text, MIN, MAX, &size_bytes);
	check(rc, size_bytes);
	rc = weft_parse_duration(text, 1, MIN, MAX, &duration_ns);
	check(rc, duration_ns);
	WEFT_ASSERT(!number || (size_bytes == number && duration_ns == number));
	WEFT_ASSERT(weft_parse_list(text, ',', check_item, (void *)text) == 0);
}
