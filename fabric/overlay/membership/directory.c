/* SPDX-License-Identifier: Apache-2.0 */
#include "overlay/membership/directory.h"

#include <weft/errors.h>

int weft__member_directory_open(uint64_t seed, struct weft__directory **out)
{
	struct weft__directory *directory = calloc(1, sizeof *directory);

	if (!directory)
		return weft_set_error(WEFT_ENOMEM, "no memory for the member directory");
	directory->by_id.key[0] = seed;
	directory->index_count = 1;
	*out = directory;
	return 0;
}

void weft__member_directory_close(struct weft__directory **directory)
{
	struct weft__directory *d = *directory;

	if (!d)
		return;
	WEFT_ASSERT(d->by_id.count == 0);
	weft_hash_table_fini(&d->by_id, NULL);
	weft__bitmap_fini(&d->free_indexes);
	weft__bitmap_fini(&d->free_slots);
	free(d->profiles);
	free(d->ring);
	free(d);
	*directory = NULL;
}

/* A bijection, so profiles with equal hashes have equal ids. */
static uint64_t hash_of(const struct weft__directory *directory, uint64_t id)
{
	return weft_hash_u64(id ^ directory->by_id.key[0]);
}

/* The record's profile, or NULL. Sets *slot if any profile has the record's id. */
static struct weft__profile *find(const struct weft__directory *directory, const struct weft__member_record *record,
				  uint32_t *slot)
{
	struct weft_hash_node *node = weft_hash_table_first(&directory->by_id, hash_of(directory, record->id));

	*slot = NO_SLOT;
	for (; node; node = weft_hash_table_next(node)) {
		struct weft__profile *profile = WEFT_CONTAINER_OF(node, struct weft__profile, by_id);

		*slot = profile->slot;
		if (profile->wire_bytes == record->profile_bytes &&
		    memcmp(profile->wire, record->profile, record->profile_bytes) == 0)
			return profile;
	}
	return NULL;
}

uint32_t weft__directory_slot(const struct weft__directory *directory, uint64_t id)
{
	struct weft_hash_node *node = weft_hash_table_first(&directory->by_id, hash_of(directory, id));

	return node ? WEFT_CONTAINER_OF(node, struct weft__profile, by_id)->slot : NO_SLOT;
}

uint32_t weft__directory_position(const struct weft__directory *directory, uint64_t id)
{
	uint32_t low = 0, high = directory->ring_count;

	while (low < high) {
		uint32_t middle = (low + high) / 2;

		if (directory->ring[middle].id < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool make_room(struct weft__directory *directory)
{
	uint32_t capacity = directory->capacity ? 2 * directory->capacity : 16;
	void *array;

	if (directory->free_indexes.count || directory->index_count < directory->capacity)
		return true;
	if (capacity > UINT16_MAX + 1)
		return false;
	array = realloc(directory->profiles, capacity * sizeof(struct weft__profile *));
	if (!array)
		return false;
	directory->profiles = array;
	array = realloc(directory->ring, capacity * sizeof *directory->ring);
	if (!array)
		return false;
	directory->ring = array;
	if (!weft_hash_table_reserve(&directory->by_id, 2 * (size_t)capacity) ||
	    !weft__bitmap_reserve(&directory->free_indexes, capacity) ||
	    !weft__bitmap_reserve(&directory->free_slots, capacity))
		return false;
	directory->capacity = capacity;
	return true;
}

static uint32_t take_number(struct weft__bitmap *free_numbers, uint32_t *count)
{
	uint32_t number = weft__bitmap_next(free_numbers, 0);

	if (number == NO_SLOT)
		return (*count)++;
	weft__bitmap_clear(free_numbers, number);
	return number;
}

static uint32_t add_slot(struct weft__directory *directory, uint64_t id)
{
	uint32_t position = weft__directory_position(directory, id);
	struct weft__ring_position *at = &directory->ring[position];

	memmove(at + 1, at, (directory->ring_count++ - position) * sizeof *at);
	*at = (struct weft__ring_position){id, take_number(&directory->free_slots, &directory->slot_count)};
	return at->slot;
}

static const char *append(char **end, const char *text)
{
	const char *start = *end;

	*end = stpcpy(*end, text) + 1;
	return start;
}

struct weft__profile *weft__directory_acquire(struct weft__directory *directory,
					      const struct weft__member_record *record)
{
	uint32_t slot;
	struct weft__profile *profile = find(directory, record, &slot);
	struct weft__profile_text text;
	char *end;

	if (profile) {
		profile->references++;
		return profile;
	}
	if (!weft__profile_decode(record, &text) || !make_room(directory))
		return NULL;
	profile = malloc(sizeof *profile + 2 * record->profile_bytes);
	if (!profile)
		return NULL;
	*profile = (struct weft__profile){
		.id = record->id,
		.boot_id = record->boot_id,
		.slot = slot == NO_SLOT ? add_slot(directory, record->id) : slot,
		.references = 1,
		.index = (uint16_t)take_number(&directory->free_indexes, &directory->index_count),
		.wire_bytes = (uint16_t)record->profile_bytes,
	};
	memcpy(profile->wire, record->profile, record->profile_bytes);
	end = (char *)profile->wire + record->profile_bytes;
	profile->name = append(&end, text.name);
	profile->addresses = append(&end, text.addresses);
	profile->zone = append(&end, text.zone);
	directory->profiles[profile->index] = profile;
	weft_hash_table_insert(&directory->by_id, &profile->by_id, hash_of(directory, record->id));
	return profile;
}

void weft__directory_release(struct weft__directory *directory, struct weft__profile *profile)
{
	if (--profile->references)
		return;
	weft_hash_table_remove(&directory->by_id, &profile->by_id);
	weft__bitmap_set(&directory->free_indexes, profile->index);
	if (weft__directory_slot(directory, profile->id) == NO_SLOT) {
		uint32_t position = weft__directory_position(directory, profile->id);
		struct weft__ring_position *at = &directory->ring[position];

		memmove(at, at + 1, (--directory->ring_count - position) * sizeof *at);
		weft__bitmap_set(&directory->free_slots, profile->slot);
	}
	free(profile);
}

bool weft__profile_decode(const struct weft__member_record *record, struct weft__profile_text *out)
{
	struct weft__decoder in = {record->profile, record->profile_bytes, false};

	weft__decode_uint(&in, 8);
	weft__decode_text(&in, out->name, sizeof out->name);
	weft__decode_text(&in, out->addresses, sizeof out->addresses);
	weft__decode_text(&in, out->zone, sizeof out->zone);
	return !in.failed && !in.left_bytes && out->name[0] && weft_overlay_id(out->name) == record->id;
}

bool weft__member_record_decode(const struct weft__directory *directory, struct weft__decoder *in,
				struct weft__member_record *out)
{
	struct weft__profile_text text;
	uint64_t state;

	out->id = weft__decode_uint(in, 8);
	out->incarnation = (uint32_t)weft__decode_uint(in, 4);
	state = weft__decode_uint(in, 1);
	out->profile_bytes = weft__decode_uint(in, 2);
	out->profile = weft__decode_bytes(in, out->profile_bytes);
	out->state = (enum weft_overlay_state)(state & 3);
	out->ttl = (unsigned int)(state >> 2);
	if (in->failed || (out->ttl && out->state != WEFT_OVERLAY_LEFT) || out->incarnation > INCARNATION_MAX)
		return false;
	out->boot_id = weft__decode_uint(&(struct weft__decoder){out->profile, out->profile_bytes, false}, 8);
	return find(directory, out, &out->slot) || weft__profile_decode(out, &text);
}

void weft__member_record_encode(struct weft__encoder *out, const struct weft__member_record *record)
{
	weft__encode_uint(out, record->id, 8);
	weft__encode_uint(out, record->incarnation, 4);
	weft__encode_uint(out, record->state | record->ttl << 2, 1);
	weft__encode_uint(out, record->profile_bytes, 2);
	weft__encode_bytes(out, record->profile, record->profile_bytes);
}
