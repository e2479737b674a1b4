/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Formats log messages and hands them to the one sink.
 */
#include <weft/errors.h>
#include <weft/log.h>

#include "log_private.h"

#include <errno.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static const char *const level_names[] = {"error", "warn", "info", "debug"};

/* Set before the first node opens, only read after: not atomic. */
static weft_log_sink_fn *current_sink;
static void *current_user;

static _Atomic enum weft_log_level current_level;

static struct {
	uint64_t device, inode;
} journal;

/* At load time, because another thread may change the environment while a line is logged. */
static __attribute__((constructor)) void find_journal(void)
{
	char *text = secure_getenv("JOURNAL_STREAM");

	if (!text)
		return;
	journal.device = strtoull(text, &text, 10);
	journal.inode = *text == ':' ? strtoull(text + 1, NULL, 10) : 0;
}

void weft_log_set_sink(weft_log_sink_fn *sink, enum weft_log_level max_level, void *user)
{
	atomic_store_explicit(&current_level, max_level, memory_order_relaxed);
	if (sink == current_sink && user == current_user)
		return;
	current_sink = sink;
	current_user = user;
}

int weft_log_level_parse(const char *text, enum weft_log_level *out)
{
	for (size_t i = 0; i < sizeof level_names / sizeof *level_names; i++)
		if (strcmp(text, level_names[i]) == 0) {
			*out = (enum weft_log_level)i;
			return 0;
		}
	return weft_set_error(WEFT_EINVAL, "log level \"%s\" is not one of error, warn, info, debug", text);
}

bool weft_log_enabled(enum weft_log_level level)
{
	return current_sink && level <= atomic_load_explicit(&current_level, memory_order_relaxed);
}

void weft_log(enum weft_log_level level, const char *component, const char *format, ...)
{
	char line[1024];
	va_list args;

	if (!weft_log_enabled(level))
		return;
	va_start(args, format);
	vsnprintf(line, sizeof line, format, args);
	va_end(args);
	current_sink(level, component, line, current_user);
}

/* Children inherit the variable, so it counts only while it names standard error (systemd.exec(5)). */
const char *weft__log_priority(enum weft_log_level level)
{
	static const char *const prefixes[] = {"<3>", "<4>", "<6>", "<7>"};
	struct stat status;
	int saved = errno;
	bool is_journal = journal.inode && fstat(STDERR_FILENO, &status) == 0 && status.st_dev == journal.device &&
			  status.st_ino == journal.inode;

	errno = saved;
	return is_journal ? prefixes[level] : "";
}

void weft__log_format(enum weft_log_level level, const char *component, const char *line, char out[LOG_LINE_BYTES])
{
	struct timespec now;
	struct tm utc;
	size_t len;

	clock_gettime(CLOCK_REALTIME, &now);
	gmtime_r(&now.tv_sec, &utc);
	len = (size_t)(stpcpy(out, weft__log_priority(level)) - out);
	len += strftime(out + len, LOG_LINE_BYTES - len, "%Y-%m-%dT%H:%M:%S", &utc);
	snprintf(out + len, LOG_LINE_BYTES - len, ".%06ldZ %s %s %s", now.tv_nsec / 1000, level_names[level], component,
		 line);
}

void weft_log_to_stderr(enum weft_log_level level, const char *component, const char *line, void *user)
{
	char text[LOG_LINE_BYTES];

	(void)user;
	weft__log_format(level, component, line, text);
	weft_log_print("%s", text);
}
