/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a kept message stalls its sender. A local sender says so itself. A message from another host is in this worker's pool.
 */
#include "channel/loan.h"
#include "context/memory.h"
#include "link/pending.h"
#include "path/path.h"

#include <weft/stall.h>
#include <weft_internal/lender_stalls.h>

static bool may_lack_credit(const struct weft__rx_lane *lane)
{
	return lane && lane->received_bytes + lane->max_message_bytes > lane->limit_bytes;
}

int weft_loan_sender_stalls(const struct weft_loan *loan, uint32_t *counter)
{
	const struct weft__link *link = loan->from;
	uint32_t stalls = weft__context_is_short(loan->context);
	bool is_known = true;

	WEFT__ASSERT_OWNER(loan->context);
	if (link && link->state != WEFT__LINK_UP)
		return weft_set_error_static(WEFT_ECLOSED, "the link that the message came by has ended");
	if (link && weft__link_ends_with_acks(link)) {
		stalls |= weft__path_lacks_buffers(link->path);
		is_known = weft__path_has_quota(link->path);
	} else if (link) {
		is_known = weft__shm_read_stalls(link->path, &stalls);
	} else if (loan->buf && !loan->buf->pool) { /* a slice, whose parent may be borrowed */
		is_known = false;
	}
	if (!(stalls & 1) && (!is_known || may_lack_credit(loan->lane)))
		return weft_set_error_static(WEFT_ENOTSUP, "it is unknown whether the sender of the message waits");
	*counter = stalls;
	return 0;
}
