/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removing blobs. A removal succeeds only when the directory on disk can no longer bring the blob back.
 */
#include "holder/disk.h"

#define REMOVALS_WAIT_NS UINT64_C(10000000000) /* after that, a host without a majority loads its disk anyway */
#define ORDER_WAIT_NS UINT64_C(7000000000)     /* for which gets wait for the other hosts to give a record's age */

struct recorded_removal {
	struct weft_list link;
	struct weft_blob_id id;
	uint32_t uid;
	struct weft_timer wait_timer; /* set while gets wait for its exact time */
	bool is_unordered;
};

#define REMOVAL_OF(at) WEFT_CONTAINER_OF(at, struct recorded_removal, link)

/* Withdraws that owner, or with NULL all. */
static int remove_owners(struct cache_blob *blob, struct cache_owner *owner)
{
	for (unsigned int i = 0; i < blob->owner_count; i++)
		if ((!owner || owner == &blob->owners[i]) && blob->owners[i].indirect_pins)
			return weft_set_error(
				WEFT_EBUSY,
				"the blob is part of a pinned directory, or pinned cluster-wide; unpin that first");
	for (unsigned int i = 0; i < blob->owner_count; i++) {
		if (owner && owner != &blob->owners[i])
			continue;
		weft__blob_unpin(blob, &blob->owners[i]);
		weft__parts_disown(blob, blob->owners[i].user->uid);
	}
	weft__slab_unshare(blob->file);
	if (owner)
		weft__blob_disown(blob, owner);
	else
		weft__blob_remove(blob, false);
	return 0;
}

int weft__remove_here(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find(holder, id);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, uid) : NULL;
	uint32_t whose = !owner && weft__holder_is_admin(holder, uid) ? CACHE_ANY_UID : uid;
	bool was_on_disk;

	if (weft__holder_is_loading(holder, id, whose))
		return -WEFT_EAGAIN;
	was_on_disk = weft__disk_drop_unloaded(holder, id, whose);
	was_on_disk |= weft__lost_pins_remove(holder->disk, id, whose);
	if (!owner && !(blob && whose == CACHE_ANY_UID)) {
		if (was_on_disk)
			return 0;
		return weft__blob_find_readable(holder, id, uid)
			       ? weft_set_error(WEFT_EACCES, "only a blob's owner may remove it")
			       : -WEFT_ENOENT;
	}
	weft__keeps_withdraw(holder, id, whose, false);
	return remove_owners(blob, owner);
}

int weft__holder_remove_own(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find(holder, id);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, uid) : NULL;

	if (weft__holder_is_loading(holder, id, uid))
		return -WEFT_EAGAIN;
	(void)weft__disk_drop_unloaded(holder, id, uid);
	(void)weft__lost_pins_remove(holder->disk, id, uid);
	weft__keeps_withdraw(holder, id, uid, true);
	return (owner ? remove_owners(blob, owner) : 0) ?: weft__disk_await_withdrawals(holder, id) ?: owner != NULL;
}

bool weft__removal_is_recorded(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	WEFT_LIST_FOR_EACH(at, &holder->removals)
		if ((REMOVAL_OF(at)->uid == uid || uid == CACHE_ANY_UID) && cache_id_equal(&REMOVAL_OF(at)->id, id))
			return true;
	return false;
}

bool weft__removal_is_pending(const struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	WEFT_LIST_FOR_EACH(at, &holder->removals)
		if (weft_timer_is_set(&REMOVAL_OF(at)->wait_timer) && cache_id_equal(&REMOVAL_OF(at)->id, id))
			return true;
	return false;
}

static void end_wait(struct weft_timer *timer, void *user)
{
	struct weft_cache_holder *holder = user;

	weft_timer_cancel(holder->worker, timer);
	weft__holder_wake(holder);
}

void weft__removals_init(struct weft_cache_holder *holder)
{
	weft_timer_init(&holder->removals_timer, end_wait, holder);
	if (holder->expects_cluster)
		weft_timer_set(holder->worker, &holder->removals_timer,
			       weft_worker_renew_now(holder->worker) + REMOVALS_WAIT_NS);
}

void weft__holder_removals_known(struct weft_cache_holder *holder)
{
	holder->knows_removals = true;
	if (weft_timer_is_set(&holder->removals_timer))
		end_wait(&holder->removals_timer, holder);
}

void weft__holder_require_removals(struct weft_cache_holder *holder)
{
	holder->needs_removals = true;
}

int weft__holder_check_not_removed(struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	const struct cache_blob *blob = holder->expects_cluster && !holder->knows_removals ? weft__blob_find(holder, id)
											   : NULL;

	if (!blob || !blob->is_recovered)
		return 0;
	if (weft_timer_is_set(&holder->removals_timer))
		return -WEFT_EAGAIN;
	if (!holder->needs_removals)
		return 0;
	return weft_set_error(
		WEFT_EUNREACHABLE,
		"the blob may have been removed while this host was away, and no majority answers: see `weft status`, or accept this host's copy with --local");
}

/* NULL without memory. */
static struct recorded_removal *note_removal(struct weft_cache_holder *holder, const struct weft_blob_id *id,
					     uint32_t uid)
{
	struct recorded_removal *removal;

	WEFT_LIST_FOR_EACH(at, &holder->removals)
		if (REMOVAL_OF(at)->uid == uid && cache_id_equal(&REMOVAL_OF(at)->id, id))
			return REMOVAL_OF(at);
	removal = malloc(sizeof *removal);
	if (removal) {
		*removal = (struct recorded_removal){.id = *id, .uid = uid};
		weft_timer_init(&removal->wait_timer, end_wait, holder);
		weft_list_push_back(&holder->removals, &removal->link);
	}
	return removal;
}

enum put_order { PUT_BEFORE, PUT_AFTER, PUT_UNORDERED };

static enum put_order order_of(uint64_t put_ns, uint64_t latest_ns, bool is_exact)
{
	if (put_ns == CACHE_EARLIER_BOOT_NS)
		return is_exact && latest_ns > put_ns ? PUT_BEFORE : PUT_UNORDERED;
	return put_ns > latest_ns ? PUT_AFTER : put_ns && !is_exact ? PUT_UNORDERED : PUT_BEFORE;
}

int weft__holder_apply_removal(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
			       uint64_t latest_ns, bool is_exact)
{
	struct recorded_removal *removal = note_removal(holder, id, uid);
	struct cache_blob *blob = weft__blob_find(holder, id);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, uid) : NULL;
	bool may_follow = owner && !(holder->disk && owner->put_ns < holder->disk->confirmed_ns);
	enum put_order order = order_of(may_follow ? owner->put_ns : 0, latest_ns, is_exact);
	int rc;

	if (!removal)
		return weft__holder_no_memory();
	if (weft__holder_is_loading(holder, NULL, 0)) /* pinned directories and keeps are not complete yet */
		return -WEFT_EAGAIN;
	if (order == PUT_UNORDERED && !removal->is_unordered)
		weft_timer_set(holder->worker, &removal->wait_timer, weft_worker_now(holder->worker) + ORDER_WAIT_NS);
	else if (order != PUT_UNORDERED && removal->is_unordered)
		end_wait(&removal->wait_timer, holder);
	removal->is_unordered = order == PUT_UNORDERED;
	if (order != PUT_BEFORE)
		return order == PUT_AFTER ? weft__disk_await_withdrawals(holder, id) : 1;
	rc = weft__holder_remove_own(holder, id, uid);
	if (rc != -WEFT_EBUSY)
		return rc < 0 ? rc : 0;
	weft__blob_unpin(blob, owner); /* something else needs the content now */
	return weft__disk_await_withdrawals(holder, id);
}

void weft__removals_apply(struct weft_cache_holder *holder)
{
	WEFT_LIST_FOR_EACH(at, &holder->removals)
		(void)weft__holder_apply_removal(holder, &REMOVAL_OF(at)->id, REMOVAL_OF(at)->uid, WEFT_NEVER, false);
}

void weft__removals_close(struct weft_cache_holder *holder)
{
	weft_timer_cancel(holder->worker, &holder->removals_timer);
	WEFT_LIST_FOR_EACH(at, &holder->removals) {
		weft_timer_cancel(holder->worker, &REMOVAL_OF(at)->wait_timer);
		free(REMOVAL_OF(at));
	}
}
