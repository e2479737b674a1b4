/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a broken assertion ends.
 */
#include <weft/assert.h>

#include "log_private.h"

#include <stdlib.h>

void weft_assert_failed(const char *expression, const char *file, int line, const char *function)
{
	weft_log_print("weft: assertion failed: %s, at %s:%d in %s", expression, file, line, function);
	weft_log_flush(LOG_LAST_LINES_NS);
	abort();
}
