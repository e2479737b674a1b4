/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps: the pins that this host holds for the cluster. They belong to the holder, so that they outlast the connection to the
 * cluster and are saved on disk. The transfer code decides when each ends.
 */
#include "holder/holder.h"

const struct weft_list *weft__holder_keeps(const struct weft_cache_holder *holder)
{
	return &holder->keeps;
}

struct cache_keep *weft__holder_find_keep(const struct weft_cache_holder *holder, const struct cache_keep *wanted)
{
	WEFT_LIST_FOR_EACH(at, &holder->keeps) {
		struct cache_keep *keep = KEEP_OF(at);

		if (keep->key == wanted->key && keep->kind == wanted->kind && keep->uid == wanted->uid &&
		    cache_id_equal(&keep->id, &wanted->id))
			return keep;
	}
	return NULL;
}

int weft__holder_keep(struct weft_cache_holder *holder, const struct cache_keep *wanted)
{
	struct cache_blob *blob = weft__blob_find_intact(holder, &wanted->id, wanted->uid);
	struct cache_user *user = weft__holder_user(holder, wanted->uid);
	struct cache_keep *keep;
	int rc;

	if (!blob)
		return -WEFT_ENOENT;
	if (weft__holder_find_keep(holder, wanted))
		return 0;
	keep = user ? malloc(sizeof *keep) : NULL;
	if (!keep)
		return weft__holder_no_memory();
	rc = weft__parts_pin(blob, user);
	if (rc == 0 && (rc = weft__blob_pin_indirectly(blob, user)) < 0)
		weft__parts_unpin(blob, wanted->uid);
	if (rc < 0) {
		free(keep);
		return rc;
	}
	weft__blob_owner(blob, wanted->uid)->keeps++;
	*keep = *wanted;
	weft__holder_count_plain_pins(holder, keep->kind == KEEP_FOR_HOST);
	weft_list_push_back(&holder->keeps, &keep->link);
	return 0;
}

void weft__holder_unkeep(struct weft_cache_holder *holder, struct cache_keep *keep)
{
	struct cache_blob *blob = weft__blob_find(holder, &keep->id);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, keep->uid) : NULL;

	WEFT_ASSERT(owner && owner->keeps);
	owner->keeps--;
	weft__holder_count_plain_pins(holder, -(keep->kind == KEEP_FOR_HOST));
	weft__parts_unpin(blob, keep->uid);
	weft__blob_unpin_indirectly(blob, owner);
	weft_list_remove(&keep->link);
	free(keep);
}

void weft__keeps_withdraw(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
			  bool with_superseded)
{
	WEFT_LIST_FOR_EACH(at, &holder->keeps) {
		struct cache_keep *keep = KEEP_OF(at);

		if ((keep->uid == uid || uid == CACHE_ANY_UID) && cache_id_equal(&keep->id, id) &&
		    (keep->kind == KEEP_FOR_HOST || (with_superseded && keep->is_superseded)))
			weft__holder_unkeep(holder, keep);
	}
}
