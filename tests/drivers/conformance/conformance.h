/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cases of the suite, by file. needs: what a driver must be able to do (enum weft_driver_caps) for the case to
 * apply to it; lacks: what it must not.
 */
#ifndef CONFORMANCE_H
#define CONFORMANCE_H

#include <weft/driver.h>

struct conformance_case {
	const char *sentence;
	void (*run)(void);
	unsigned int needs, lacks;
};
#define CONFORMANCE_CASE_WITHOUT(function, needs, lacks) \
	{                                                \
#function, function, needs, lacks        \
	}
#define CONFORMANCE_CASE(function, needs) CONFORMANCE_CASE_WITHOUT(function, needs, 0)
#define CONFORMANCE_END \
	{               \
		0       \
	}

/* Each ends with CONFORMANCE_END. */
extern const struct conformance_case conformance_life[], conformance_frames[], conformance_loans[],
	conformance_limits[], conformance_processes[], conformance_threads[];

/* The driver of that name; NULL with the last error. Drivers know of some, the fabric of more. */
const struct weft_driver *conformance_driver(const char *name);
/* Set by it for a driver whose fixture leaves things behind when its process is killed: conformance_processes are not run. */
extern bool conformance_is_one_process;

#endif
