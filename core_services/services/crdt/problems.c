/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/problems.h"

#include <weft/log.h>
#include <weft/problem.h>

#define DENIED_NS (10000 * CRDT_MS) /* anti-entropy repeats a denial about once a second */

static void update(bool *is_raised, bool holds, const char *subject, const char *text)
{
	if (holds && !*is_raised)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "state", subject, WEFT_NEVER, "%s", text);
	else if (!holds && *is_raised)
		weft_problem_clear("state", subject);
	*is_raised = holds;
}

void weft__crdt_problems_update(struct crdt_problems *raised, const struct crdt_replica *replica)
{
	const struct crdt_store *store = &replica->store;

	update(&raised->is_almost_full,
	       store->entries.count > (size_t)CRDT_ENTRIES_MAX / 10 * 9 ||
		       store->bytes > (size_t)CRDT_BYTES_MAX / 10 * 9,
	       "entries", "use over 90 % of their limit: remove some");
	update(&raised->has_overflow, replica->overflows > 0, "counter", "has overflowed: `weft state get` names it");
	if (raised->denials != replica->denials &&
	    weft_problem_raise(WEFT_PROBLEM_WARNING, "state", "changes", DENIED_NS,
			       "from this host are denied by access rules, and stay in its copy"))
		weft_log(WEFT_LOG_WARN, "access", "the rules deny replicated data from this host");
	raised->denials = replica->denials;
	if (raised->doubtful_shares != replica->doubtful_shares)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "state", "counters", WEFT_PROBLEM_RECENT_NS,
				   "may include removed amounts: weftd's log names them");
	raised->doubtful_shares = replica->doubtful_shares;
}
