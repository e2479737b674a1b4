/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sentences for what a member says by a code alone.
 */
#include "client/control_private.h"

#include <stdatomic.h>

int weft__control_check(const struct weft_control *control)
{
	if (weft_worker_forked(control->worker))
		return weft_set_error(WEFT_EFORK, "the connection to the control plane is the parent's: open another");
	if (!weft_worker_is_owner(control->worker))
		return weft_set_error(WEFT_EINVAL,
				      "another thread polls the connection's worker, and this one may only read: "
				      "post to that worker, or open a connection here");
	if (control->closing)
		return weft__control_explain(control, -WEFT_ECLOSED);
	return control->stranded ? weft__control_explain(control, -WEFT_EUNREACHABLE) : 0;
}

const char *weft__client_missing_hint(const struct weft_control *control)
{
	return atomic_load_explicit(&control->is_filtered, memory_order_relaxed) ? ", or the member's rules hide it"
										 : "";
}

static int explain_timeout(const struct weft_control *control)
{
	if (!control->connected)
		return weft_set_error(WEFT_ETIMEDOUT, "the deadline has passed: %s", control->trouble);
	return weft_set_error(WEFT_ETIMEDOUT, "the deadline has passed: member \"%s\" %s; see weft status",
			      control->line->member,
			      weft__views_are_fresh(&control->views) ? "has not answered yet"
								     : "hears no leader, or is stalled");
}

int weft__control_explain(const struct weft_control *control, int status)
{
	const char *member = control->line ? control->line->member : "";

	if (status == -WEFT_EUNREACHABLE && control->stranded)
		return weft_set_error(status, "%s, founded anew or recovered: connect again", control->trouble);
	switch (-status) {
	case 0:
		return 0;
	case WEFT_ETIMEDOUT:
		return explain_timeout(control);
	case WEFT_ECLOSED:
		return weft_set_error(status, "the connection to the control plane is closed");
	case WEFT_EEXPIRED:
		return weft_set_error(
			status, "the session has ended because it had no member: read whether the change was made");
	case WEFT_EBUSY:
		return weft_set_error(status,
				      "member \"%s\" is overloaded and has refused the request: try again later",
				      member);
	case WEFT_ESTALE:
		if (!control->group)
			return weft_set_error(status, "member \"%s\" has not joined a cluster yet: see weft status",
					      member);
		return weft_set_error(
			status, "member \"%s\" hears no leader, so its data may be stale: wait, or allow stale reads",
			member);
	case WEFT_ECOMPACTED:
		return weft_set_error(status,
				      "that revision has been compacted: read the latest, and go on from there");
	case WEFT_ERANGE:
		return weft_set_error(status, "member \"%s\" has not reached that revision", member);
	case WEFT_EQUOTA:
		return weft_set_error(status, "member \"%s\" takes no more watched prefixes, or sessions: close some",
				      member);
	case WEFT_EACCES:
		if (*control->denial)
			return weft_set_error(status, "%s", control->denial);
		return weft_set_error(status, "only root and the user of member \"%s\" may do that", member);
	default:
		return weft_set_error(status, "member \"%s\": %s", member, weft_error_text(status));
	}
}
