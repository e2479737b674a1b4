/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The plain pins that were dropped because of a missing or damaged file. In a cluster, such a pin stays in the index, and is restored
 * once its blob has been fetched. The problem lasts until then, or until the blob is pinned again, unpinned or removed.
 */
#include "holder/disk.h"

#include <weft/log.h>
#include <weft/problem.h>

#define SUBJECT "pins"

struct lost_pin {
	struct weft_list link;
	struct disk_entry entry;
	bool is_resident, was_tried;
	bool awaits_fetch; /* else it is only reported */
};

#define LOST_PIN_OF(at) WEFT_CONTAINER_OF(at, struct lost_pin, link)

static bool matches(const struct lost_pin *pin, const struct weft_blob_id *id, uint32_t uid)
{
	return (!id || cache_id_equal(&pin->entry.id, id)) && (uid == CACHE_ANY_UID || pin->entry.uid == uid);
}

void weft__lost_pins_publish(const struct cache_disk *disk)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], others[64] = "";

	if (!disk->lost_pin_count) {
		weft_problem_clear(DISK_PROBLEM, SUBJECT);
		return;
	}
	if (disk->lost_pin_count > 1)
		snprintf(others, sizeof others, " and %zu more in the log", disk->lost_pin_count - 1);
	weft_problem_raise(
		WEFT_PROBLEM_WARNING, DISK_PROBLEM, SUBJECT, WEFT_NEVER,
		"were lost to missing or damaged files: blob %s%s; on this host, run `weft cache put --pin`, or give up with `weft cache rm`",
		/* The analyser cannot tell that a removed pin is off the list. NOLINTNEXTLINE(clang-analyzer-unix.Malloc) */
		weft_blob_id_format(&LOST_PIN_OF(disk->lost_pins.next)->entry.id, id), others);
}

void weft__lost_pins_add(struct cache_disk *disk, const struct disk_entry *entry)
{
	struct lost_pin *pin = disk->lost_pin_count ? LOST_PIN_OF(disk->lost_pins.prev) : NULL;
	bool awaits_fetch = disk->is_member && !disk->is_index_stale;
	char text[WEFT_BLOB_ID_TEXT_BYTES];

	if (disk_entry_is_resident(entry)) { /* which follows the pin's line */
		if (pin && matches(pin, &entry->id, entry->uid))
			pin->is_resident = true;
		return;
	}
	weft_log(WEFT_LOG_WARN, "cache", "lost the pin of user %u on blob %s: a file is missing or damaged; %s",
		 entry->uid, weft_blob_id_format(&entry->id, text),
		 awaits_fetch ? "fetching it from another host" : "put it again");
	pin = malloc(sizeof *pin);
	if (!pin)
		return;
	*pin = (struct lost_pin){.entry = *entry, .awaits_fetch = awaits_fetch};
	pin->entry.is_kept = false;
	weft_list_push_back(&disk->lost_pins, &pin->link);
	disk->lost_pin_count++;
	if (!disk->load)
		weft__lost_pins_publish(disk);
}

bool weft__lost_pins_remove(struct cache_disk *disk, const struct weft_blob_id *id, uint32_t uid)
{
	bool has_removed = false;

	if (!disk)
		return false;
	WEFT_LIST_FOR_EACH(at, &disk->lost_pins) {
		struct lost_pin *pin = LOST_PIN_OF(at);

		if (!matches(pin, id, uid))
			continue;
		if (pin->awaits_fetch)
			disk->withdrawn_at = ++disk->change_count;
		weft_list_remove(&pin->link);
		free(pin);
		disk->lost_pin_count--;
		has_removed = true;
	}
	if (!has_removed)
		return false;
	weft__lost_pins_publish(disk);
	weft__disk_schedule(disk);
	return true;
}

size_t weft__lost_pins_list(const struct cache_disk *disk, struct disk_entry *entries)
{
	size_t count = 0;

	WEFT_LIST_FOR_EACH(at, &disk->lost_pins) {
		if (!LOST_PIN_OF(at)->awaits_fetch)
			continue;
		entries[count++] = LOST_PIN_OF(at)->entry;
		if (LOST_PIN_OF(at)->is_resident) {
			entries[count] = LOST_PIN_OF(at)->entry;
			entries[count++].is_part = true; /* see disk_entry_is_resident */
		}
	}
	return count;
}

/* ---- restoring ---- */

static struct lost_pin *find_awaited(const struct weft_cache_holder *holder, const struct weft_blob_id *id,
				     uint32_t uid)
{
	if (holder->disk)
		WEFT_LIST_FOR_EACH(at, &holder->disk->lost_pins)
			if (LOST_PIN_OF(at)->awaits_fetch && matches(LOST_PIN_OF(at), id, uid))
				return LOST_PIN_OF(at);
	return NULL;
}

bool weft__holder_has_lost_pin(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	return find_awaited(holder, id, uid);
}

static struct lost_pin *find_next(const struct weft_cache_holder *holder)
{
	if (holder->needs_removals && !holder->knows_removals) /* the blob may have been removed */
		return NULL;
	return find_awaited(holder, NULL, CACHE_ANY_UID);
}

bool weft__holder_has_untried_lost_pin(const struct weft_cache_holder *holder)
{
	const struct lost_pin *pin = find_next(holder);

	return pin && !pin->was_tried;
}

bool weft__holder_next_lost_pin(struct weft_cache_holder *holder, struct weft_blob_id *id, uint32_t *uid)
{
	struct lost_pin *pin = find_next(holder);

	if (!pin)
		return false;
	pin->was_tried = true;
	weft_list_remove(&pin->link);
	weft_list_push_back(&holder->disk->lost_pins, &pin->link);
	*id = pin->entry.id;
	*uid = pin->entry.uid;
	return true;
}

/* Otherwise the pin would leave the index until its files are written. */
static int keep_listed(struct cache_blob *blob, void *user)
{
	(void)user;
	if (blob->disk_state != BLOB_WRITTEN && blob->integrity == BLOB_INTACT)
		weft__blob_set_integrity(blob, BLOB_REPAIRED);
	return 0;
}

int weft__holder_restore_lost_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	const struct lost_pin *pin = find_awaited(holder, id, uid);
	struct cache_blob *blob = weft__blob_find_intact(holder, id, uid);
	struct cache_user *user = weft__holder_user(holder, uid);
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	bool is_resident;
	int rc;

	WEFT_ASSERT(pin);
	if (!blob || !user)
		return blob ? weft__holder_no_memory() : -WEFT_ENOENT;
	is_resident = pin->is_resident;
	rc = weft__blob_own(blob, (struct cache_owner){.user = user,
						       .pinned = true,
						       .shared = pin->entry.is_shared,
						       .put_ns = pin->entry.put_ns});
	if (rc < 0)
		return rc;
	(void)weft__lost_pins_remove(holder->disk, id, uid);
	weft__blob_visit(blob, keep_listed, NULL);
	if (is_resident && weft__resident_set(blob, weft__blob_owner(blob, uid), true) < 0)
		weft_log(WEFT_LOG_WARN, "cache", "a blob is now pinned only on disk: %s", weft_last_error());
	weft_log(WEFT_LOG_INFO, "cache", "restored the pin of user %u on blob %s", uid, weft_blob_id_format(id, text));
	return 0;
}
