/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of blobs, and who owns them. Identical content is one blob with several owners. A user becomes an owner by
 * presenting the content, or by pinning a blob that it may read; knowing the id is not enough.
 */
#include "common/directory.h"
#include "holder/disk.h"

#include <inttypes.h>
#include <sys/param.h>

struct cache_blob *weft__blob_find(struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	WEFT_HASH_FOR_EACH(node, &holder->blobs, weft_hash_table_hash(&holder->blobs, id, sizeof *id))
		if (cache_id_equal(&WEFT_CONTAINER_OF(node, struct cache_blob, node)->id, id))
			return WEFT_CONTAINER_OF(node, struct cache_blob, node);
	return NULL;
}

struct cache_owner *weft__blob_owner(const struct cache_blob *blob, uint32_t uid)
{
	for (unsigned int i = 0; i < blob->owner_count; i++)
		if (blob->owners[i].user->uid == uid)
			return &blob->owners[i];
	return NULL;
}

const struct cache_owner *weft__blob_grantor(const struct cache_blob *blob, uint32_t uid)
{
	const struct cache_owner *owner = weft__blob_owner(blob, uid);

	for (unsigned int i = 0; !owner && i < blob->owner_count; i++)
		if (blob->owners[i].shared)
			owner = &blob->owners[i];
	return owner;
}

bool weft__blob_is_shared(const struct cache_blob *blob)
{
	for (unsigned int i = 0; i < blob->owner_count; i++)
		if (blob->owners[i].shared)
			return true;
	return false;
}

/* One message for both cases, so that it does not reveal what others have stored. */
struct cache_blob *weft__blob_find_readable(struct weft_cache_holder *holder, const struct weft_blob_id *id,
					    uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find(holder, id);
	char text[WEFT_BLOB_ID_TEXT_BYTES];

	if (blob && weft__blob_grantor(blob, uid))
		return blob;
	weft_set_error(WEFT_ENOENT, "blob %s is not in the cache, or not shared with user %u",
		       weft_blob_id_format(id, text), uid);
	return NULL;
}

struct cache_blob *weft__blob_find_intact(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find_readable(holder, id, uid);
	char text[WEFT_BLOB_ID_TEXT_BYTES];

	if (!blob || blob->integrity != BLOB_DAMAGED)
		return blob;
	weft_set_error(WEFT_ENOENT, "this host's copy of blob %s is damaged; fetch it, or put it again",
		       weft_blob_id_format(id, text));
	return NULL;
}

static bool is_pinning(const struct cache_owner *owner)
{
	return owner->pinned || owner->indirect_pins;
}

/* Charges an owner who pins it, else the oldest owner. A slab stays with the user who filled it. */
static void recharge(struct cache_blob *blob)
{
	unsigned int payer = 0;

	while (blob->pins && payer + 1 < blob->owner_count && !is_pinning(&blob->owners[payer]))
		payer++;
	if (!blob->file->is_slab)
		weft__file_charge(blob->file, blob->owners[payer].user, blob->file->size_bytes);
}

bool weft__holder_count_plain_pins(struct weft_cache_holder *holder, int change)
{
	holder->plain_pin_count += (size_t)change;
	if (!holder->on_plain_pins || (!holder->plain_pin_count && weft__holder_is_loading(holder, NULL, 0)))
		return true;
	return holder->on_plain_pins(holder->plain_pin_count + weft__holder_has_unloaded(holder),
				     holder->plain_pins_user);
}

static int add_owner(struct cache_blob *blob, struct cache_owner wanted)
{
	struct weft_cache_stats *stats = &blob->file->holder->stats;
	struct cache_owner *owner = weft__blob_owner(blob, wanted.user->uid);
	bool pins = is_pinning(&wanted) && !(owner && is_pinning(owner));
	uint64_t quota_bytes = weft__pin_quota(blob->file->holder);

	if (pins && wanted.user->pinned_bytes + blob->size_bytes > quota_bytes)
		return weft_set_error(WEFT_EQUOTA,
				      "user %u has pinned %" PRIu64 " MiB of its share of %" PRIu64
				      " MiB; unpin something",
				      wanted.user->uid, wanted.user->pinned_bytes >> 20, quota_bytes >> 20);
	if (!owner) {
		struct cache_owner *owners = realloc(blob->owners, (blob->owner_count + 1) * sizeof *owners);

		if (!owners)
			return weft__holder_no_memory();
		blob->owners = owners;
		owner = &owners[blob->owner_count++];
		*owner = (struct cache_owner){.user = wanted.user, .is_part = true};
	}
	owner->shared |= wanted.shared;
	owner->is_part &= wanted.is_part;
	if (wanted.pinned && !owner->pinned) {
		weft__holder_count_plain_pins(blob->file->holder, 1);
		(void)weft__lost_pins_remove(blob->file->holder->disk, &blob->id, wanted.user->uid);
	}
	owner->pinned |= wanted.pinned;
	owner->put_ns = MAX(owner->put_ns, wanted.put_ns);
	owner->indirect_pins += wanted.indirect_pins;
	if (pins) {
		owner->user->pinned_bytes += blob->size_bytes;
		stats->pinned_bytes += blob->pins++ ? 0 : blob->size_bytes;
	}
	recharge(blob);
	if (blob->pins)
		weft__disk_changed(blob, false);
	return 0;
}

int weft__blob_own(struct cache_blob *blob, struct cache_owner wanted)
{
	const struct cache_owner *owner = weft__blob_owner(blob, wanted.user->uid);
	bool pins_parts = wanted.pinned && !(owner && owner->pinned);
	int rc = pins_parts ? weft__parts_pin(blob, wanted.user) : 0;

	if (rc < 0)
		return rc;
	rc = add_owner(blob, wanted);
	if (rc < 0 && pins_parts)
		weft__parts_unpin(blob, wanted.user->uid);
	return rc;
}

int weft__blob_pin_indirectly(struct cache_blob *blob, struct cache_user *user)
{
	return add_owner(blob, (struct cache_owner){.user = user, .is_part = true, .indirect_pins = 1});
}

static void account_unpin(struct cache_blob *blob, const struct cache_owner *owner)
{
	weft__disk_changed(blob, true);
	if (is_pinning(owner))
		return;
	owner->user->pinned_bytes -= blob->size_bytes;
	blob->file->holder->stats.pinned_bytes -= --blob->pins ? 0 : blob->size_bytes;
	recharge(blob);
}

void weft__blob_unpin(struct cache_blob *blob, struct cache_owner *owner)
{
	if (!owner->pinned)
		return;
	(void)weft__resident_set(blob, owner, false);
	owner->pinned = false;
	weft__holder_count_plain_pins(blob->file->holder, -1);
	weft__parts_unpin(blob, owner->user->uid);
	account_unpin(blob, owner);
}

void weft__blob_unpin_indirectly(struct cache_blob *blob, struct cache_owner *owner)
{
	WEFT_ASSERT(owner && owner->indirect_pins);
	owner->indirect_pins--;
	account_unpin(blob, owner);
}

void weft__blob_disown(struct cache_blob *blob, struct cache_owner *owner)
{
	WEFT_ASSERT(!owner->indirect_pins);
	if (blob->owner_count == 1) {
		weft__blob_remove(blob, false);
		return;
	}
	if (blob->pins)
		weft__disk_changed(blob, true);
	weft__blob_unpin(blob, owner);
	memmove(owner, owner + 1, (size_t)(blob->owners + --blob->owner_count - owner) * sizeof *owner);
	recharge(blob);
	WEFT_LIST_FOR_EACH(at, &blob->holds) {
		struct cache_hold *hold = WEFT_CONTAINER_OF(at, struct cache_hold, blob_link);

		if (hold->client && !weft__blob_is_shared(blob) && !weft__blob_owner(blob, hold->client->user->uid))
			weft__hold_recall(hold, true);
	}
}

static void enter_file(struct cache_blob *blob, struct cache_file *file, uint64_t offset)
{
	blob->file = file;
	blob->offset = offset;
	weft_list_push_back(&file->blobs, &blob->file_link);
	file->refs++;
	file->blob_count++;
	file->live_bytes += weft__slab_footprint(blob->size_bytes);
	file->holder->disk_only_bytes += file->is_on_disk ? file->size_bytes : 0;
	weft__file_use(file);
}

static void leave_file(struct cache_blob *blob)
{
	struct cache_file *file = blob->file;

	weft_list_remove(&blob->file_link);
	file->blob_count--;
	file->live_bytes -= weft__slab_footprint(blob->size_bytes);
	if (file->is_on_disk)
		weft__disk_file_left(file);
	weft__slab_review(file);
	weft__file_unref(file);
}

void weft__blob_move(struct cache_blob *blob, struct cache_file *file, uint64_t offset)
{
	bool changes_tier = blob->file->is_on_disk || file->is_on_disk;

	if (blob->resident_pins && blob->file->is_on_disk && !file->is_on_disk)
		file->holder->resident_bytes += blob->size_bytes;
	leave_file(blob);
	enter_file(blob, file, offset);
	if (changes_tier)
		recharge(blob);
}

static void announce(struct weft_cache_holder *holder, const struct cache_blob *blob, bool present)
{
	if (holder->remote && holder->remote->changed)
		holder->remote->changed(holder->remote_user, &blob->id, present);
}

int weft__blob_add(struct cache_file *file, uint64_t offset, uint64_t size_bytes, const struct weft_blob_id *id,
		   struct cache_owner owner, struct cache_blob **out)
{
	struct weft_cache_holder *holder = file->holder;
	struct cache_blob *blob = weft__blob_find(holder, id);
	struct directory_manifest manifest = {0};
	int rc;

	if (blob) {
		if (blob->integrity == BLOB_DAMAGED)
			weft__blob_repair(blob, file, offset, size_bytes);
		else if (blob->file->is_on_disk && !file->is_on_disk && weft_list_empty(&blob->holds))
			weft__blob_move(blob, file, offset);
		*out = blob;
		return weft__blob_own(blob, owner);
	}
	blob = weft_hash_table_reserve(&holder->blobs, holder->blobs.count + 1) ? calloc(1, sizeof *blob) : NULL;
	if (!blob)
		return weft__holder_no_memory();
	blob->id = *id;
	blob->size_bytes = size_bytes;
	blob->is_directory = file->data && weft__directory_parse(file->data + offset, size_bytes, &manifest) == 0;
	weft_list_init(&blob->holds);
	weft_list_init(&blob->directory_link);
	weft_list_init(&blob->base_link);
	weft_list_init(&blob->disk_link);
	weft_list_init(&blob->integrity_link);
	enter_file(blob, file, offset);
	rc = weft__blob_own(blob, owner);
	if (rc < 0) {
		leave_file(blob);
		free(blob);
		return rc;
	}
	blob->entry.key = weft_hash_table_hash(&holder->blobs, id, sizeof *id);
	blob->entry.size_bytes = weft__slab_footprint(size_bytes);
	weft_hash_table_insert(&holder->blobs, &blob->node, blob->entry.key);
	weft__s3fifo_insert(&holder->fifo, &blob->entry);
	if (blob->is_directory)
		weft_list_push_back(&holder->directories, &blob->directory_link);
	if (blob->is_directory && holder->on_newer_format && weft__directory_has_sparse_file(&manifest))
		holder->on_newer_format(holder->newer_format_user);
	if (size_bytes >= CACHE_BASE_MIN_BYTES)
		weft_list_push_back(&holder->bases, &blob->base_link);
	announce(holder, blob, true);
	*out = blob;
	return 0;
}

/* Its holds keep the file, and with it the charge, until they end. */
void weft__blob_remove(struct cache_blob *blob, bool evicted)
{
	struct weft_cache_holder *holder = blob->file->holder;

	for (unsigned int i = 0; i < blob->owner_count; i++) {
		weft__blob_unpin(blob, &blob->owners[i]);
		while (blob->owners[i].indirect_pins) /* only while the holder closes */
			weft__blob_unpin_indirectly(blob, &blob->owners[i]);
	}
	weft_list_remove(&blob->directory_link);
	weft_list_remove(&blob->base_link);
	weft_list_remove(&blob->disk_link);
	weft__blob_set_integrity(blob, BLOB_INTACT);
	if (!weft_list_empty(&blob->holds))
		holder->stats.mapped_bytes -= blob->size_bytes;
	WEFT_LIST_FOR_EACH(at, &blob->holds) {
		struct cache_hold *hold = WEFT_CONTAINER_OF(at, struct cache_hold, blob_link);

		if (hold->client)
			weft__hold_recall(hold, true);
		weft_list_remove(&hold->blob_link);
		hold->blob = NULL;
	}
	weft_hash_table_remove(&holder->blobs, &blob->node);
	weft__s3fifo_remove(&holder->fifo, &blob->entry, evicted);
	holder->stats.evictions += evicted;
	announce(holder, blob, false);
	leave_file(blob);
	free(blob->owners);
	free(blob);
}
