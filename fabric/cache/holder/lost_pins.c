/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the plain pins that were dropped because of a missing or damaged file. The problem lasts until each of those blobs is
 * pinned again or removed, or the holder stops.
 */
#include "holder/disk.h"

#include <weft/log.h>
#include <weft/problem.h>

#define SUBJECT "pins"

struct lost_pin {
	struct weft_list link;
	struct weft_blob_id id;
	uint32_t uid;
};

#define LOST_PIN_OF(at) WEFT_CONTAINER_OF(at, struct lost_pin, link)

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
		"were lost to missing or damaged files: blob %s%s; on this host, run `weft cache get` and `weft cache pin`, or give up with `weft cache rm`",
		weft_blob_id_format(&LOST_PIN_OF(disk->lost_pins.next)->id, id), others);
}

void weft__lost_pins_add(struct cache_disk *disk, const struct weft_blob_id *id, uint32_t uid)
{
	struct lost_pin *pin = malloc(sizeof *pin);
	char text[WEFT_BLOB_ID_TEXT_BYTES];

	weft_log(
		WEFT_LOG_WARN, "cache",
		"lost the pin of user %u on blob %s: a file is missing or damaged; run `weft cache get` and `weft cache pin`",
		uid, weft_blob_id_format(id, text));
	if (!pin)
		return;
	*pin = (struct lost_pin){.id = *id, .uid = uid};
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

		if ((id && !cache_id_equal(&pin->id, id)) || (uid != CACHE_ANY_UID && pin->uid != uid))
			continue;
		weft_list_remove(&pin->link);
		free(pin);
		disk->lost_pin_count--;
		has_removed = true;
	}
	if (has_removed)
		weft__lost_pins_publish(disk);
	return has_removed;
}
