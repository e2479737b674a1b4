/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Problems: states that need an operator (docs/observe/monitoring.md).
 *
 * A problem is a series of the gauge weft_problem, so it shows in `weft top`, on weftd's page and in Prometheus, and ends with
 * its process at the latest. Its kind and subject identify it. These calls take a lock, so keep them off the data path. None
 * of them logs, or changes the last error.
 */
#ifndef WEFT_PROBLEM_H
#define WEFT_PROBLEM_H

#include <weft/clock.h>

WEFT_BEGIN_DECLS

#define WEFT_PROBLEMS_MAX 32 /* of one kind in a process; further ones are dropped */
/* A duration for failures that have no clear end, such as a refused request */
#define WEFT_PROBLEM_RECENT_NS UINT64_C(120000000000)

enum weft_problem_level {
	WEFT_PROBLEM_WARNING,
	WEFT_PROBLEM_CRITICAL,
};

/*
 * Raises a problem or updates it. It lasts until it is cleared, or until weft_problems_expire is called after duration_ns, which
 * may be WEFT_NEVER. Kind, subject and text should read as a sentence: "queue", "jobs", "has no worker". Keep changing figures
 * out of the text, which is a label. Copies up to 255 bytes of each. Returns whether the problem is new or has changed, and so is
 * worth logging. Thread: any.
 */
WEFT_API bool weft_problem_raise(enum weft_problem_level level, const char *kind, const char *subject,
				 uint64_t duration_ns, const char *format, ...) WEFT_PRINTF(5, 6);
/* Ends a problem, if it exists; with a NULL subject, all of that kind. Borrows its arguments. Thread: any. */
WEFT_API void weft_problem_clear(const char *kind, const char *subject);
/* Ends the problems whose duration has passed. A member or cache holder in the process calls it regularly. Thread: any. */
WEFT_API void weft_problems_expire(void);

WEFT_END_DECLS

#endif
