/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What commands show of the library's log, on standard error. By default that is errors and fallbacks,
 * because users ignore warnings that appear in every run.
 */
#include "common/command.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

/* What lines begin with; NULL: WEFT_LOG has asked for the log as it is. */
static const char *prefix;

/* On a terminal a line replaces the progress bar. progress_clear() would block while the terminal is stopped. */
static void print_line(const char *line)
{
	weft_log_print("%s%s: %s", isatty(STDERR_FILENO) ? "\r\033[K" : "", prefix, line);
}

static void on_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	if (!prefix) {
		if (isatty(STDERR_FILENO))
			weft_log_print("\r\033[K\033[A"); /* up one line, to make up for the newline */
		weft_log_to_stderr(level, component, line, user);
	} else if (level == WEFT_LOG_ERROR || strcmp(component, "fallback") == 0 ||
		   (level == WEFT_LOG_WARN && (strcmp(component, "security") == 0 || strcmp(component, "lock") == 0))) {
		print_line(line);
	}
}

void start_log(const char *speaker)
{
	const char *wanted = secure_getenv("WEFT_LOG");
	enum weft_log_level level = WEFT_LOG_WARN;

	if (!wanted || !*wanted)
		prefix = speaker;
	else if (weft_log_level_parse(wanted, &level) < 0)
		usage_error("WEFT_LOG: %s", weft_last_error());
	weft_log_set_sink(on_line, level, NULL);
}

void warn_of_unused_addresses(const struct weft_node *node)
{
	const char *text;

	for (unsigned int i = 0; prefix && (text = weft_node_degraded(node, i)); i++)
		if (weft_node_degraded_require(node, i) == WEFT_REQUIRE_NETWORKS)
			print_line(text);
}
