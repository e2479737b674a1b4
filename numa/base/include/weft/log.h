/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logging. Each message is one line with a level and a component, and gives values as `key value`. The data path never
 * logs; it updates counters. The library prints nothing by itself: messages are discarded until a sink is set.
 */
#ifndef WEFT_LOG_H
#define WEFT_LOG_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

enum weft_log_level { WEFT_LOG_ERROR, WEFT_LOG_WARN, WEFT_LOG_INFO, WEFT_LOG_DEBUG };

/*
 * Receives a finished line without newline; borrows its arguments. Called from any thread, also from several at
 * once; must not block, and must not call weft, except for weft_log_to_stderr and weft_log_print.
 */
typedef void weft_log_sink_fn(enum weft_log_level level, const char *component, const char *line, void *user);

/* Sets the process's sink (NULL: silence) and the most verbose level that reaches it. Keeps user. Thread: init,
 * before the first node is opened; any, if only the level changes. */
WEFT_API void weft_log_set_sink(weft_log_sink_fn *sink, enum weft_log_level max_level, void *user);

/* A ready-made sink, which prints "2026-11-24T10:47:56.123456Z level component line" with weft_log_print.
 * Thread: any. */
WEFT_API weft_log_sink_fn weft_log_to_stderr;

/*
 * Writes one line (at most 1199 bytes; the newline is added) to standard error, for sinks with a format of their own.
 * It does not block on a reader that stalls and raises no signal: up to 256 KiB are queued, and further lines are
 * dropped and counted. All callers together wait at most 50 ms per second for their lines to be written. Not for the
 * data path. Thread: any.
 */
WEFT_API void weft_log_print(const char *format, ...) WEFT_PRINTF(1, 2);

/* Returns how many lines weft_log_print and weft_log_to_stderr have dropped in this process, because the queue was
 * full or the write failed. The log reports them too, once standard error takes lines again. Thread: any. */
WEFT_API uint64_t weft_log_dropped(void);

/*
 * Waits at most timeout_ns for queued lines to be written, and returns whether none is left. exit() does this by itself;
 * call it before _exit, exec or abort. Thread: any.
 */
WEFT_API bool weft_log_flush(uint64_t timeout_ns);

/* Parses "error", "warn", "info", "debug". Errors: -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_log_level_parse(const char *text, enum weft_log_level *out);

/* Returns whether a message of this level would reach the sink. Use it to skip costly arguments. Thread: any. */
WEFT_API bool weft_log_enabled(enum weft_log_level level);

/* Formats one message and passes it to the sink. Borrows its arguments. Not for the data path. Thread: any. */
WEFT_API void weft_log(enum weft_log_level level, const char *component, const char *format, ...) WEFT_PRINTF(3, 4);

WEFT_END_DECLS

#endif
