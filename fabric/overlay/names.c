/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Member ids, and the names of states and reasons.
 */
#include <string.h>
#include <weft/hash.h>
#include <weft/overlay.h>

uint64_t weft_overlay_id(const char *name)
{
	uint64_t id = weft_siphash((uint64_t[2]){0}, name, strlen(name));

	return id ? id : 1;
}

const char *weft_overlay_state_name(enum weft_overlay_state state)
{
	static const char *const names[] = {"alive", "suspect", "dead", "left"};

	return (size_t)state < sizeof names / sizeof *names ? names[state] : "?";
}

const char *weft_overlay_reason_name(enum weft_overlay_reason reason)
{
	static const char *const names[] = {"joined",    "restarted", "unresponsive", "refuted", "timed-out",
					    "recovered", "shut-down", "damped",       "expired"};

	return (size_t)reason < sizeof names / sizeof *names ? names[reason] : "?";
}
