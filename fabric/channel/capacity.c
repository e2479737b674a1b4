/* SPDX-License-Identifier: Apache-2.0 */
#include "channel/sender.h"
#include "link/pending.h"
#include "path/congestion/reply_grants.h"
#include "path/path.h"
#include "path/queues.h"
#include "wire/meta.h"

#include <weft/capacity.h>
#include <weft_internal/sender_capacity.h>

int weft__sender_room(const struct weft_sender *sender, uint64_t partition_key, uint64_t *room_bytes)
{
	const struct weft__tx_lane *lane = &sender->lanes[partition_key % sender->lane_count];
	bool has_room;

	WEFT__ASSERT_OWNER(sender->context);
	if (sender->status < 0 || !sender->path)
		return -WEFT_EAGAIN;
	if (!weft__link_ends_with_acks(sender->link))
		return -WEFT_ENOTSUP;
	has_room = weft__lane_has_credit(lane, 0) && lane->limit_bytes > lane->sent_bytes &&
		   weft__path_has_room(sender->path, (enum weft_class)sender->class_,
				       weft__meta(WEFT__DATA, 0, lane->id, 0));
	*room_bytes = has_room ? lane->limit_bytes - lane->sent_bytes : 0;
	return 0;
}

size_t weft__sender_stripe_bytes(const struct weft_sender *sender)
{
	WEFT__ASSERT_OWNER(sender->context);
	return sender->status == 0 && sender->path && weft__link_ends_with_acks(sender->link)
		       ? weft__path_striped_bytes(sender->path)
		       : 0;
}

void weft_sender_expect_reply(struct weft_sender *sender, size_t len_bytes)
{
	WEFT__ASSERT_OWNER(sender->context);
	if (sender->status == 0 && sender->path && weft__link_ends_with_acks(sender->link))
		weft__path_grant_reply(sender->path, len_bytes);
}
