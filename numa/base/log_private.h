/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files that write to standard error share.
 */
#ifndef LOG_PRIVATE_H
#define LOG_PRIVATE_H

#include <weft/log.h>

#define LOG_LINE_BYTES 1200
#define LOG_LAST_LINES_NS UINT64_C(3000000000) /* how long a process that is ending waits for standard error */

/* The prefix of sd-daemon(3) if standard error is the journal, else "". */
const char *weft__log_priority(enum weft_log_level level);
/* That prefix and "TIME level component line", cut if it is too long. */
void weft__log_format(enum weft_log_level level, const char *component, const char *line, char out[LOG_LINE_BYTES]);

#endif
