/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory gives each member id a small number, its slot, and stores each process's profile (boot id, name, addresses
 * and zone) once. A member table is then an array of 8-byte entries, indexed by slot.
 */
#ifndef WEFT_OVERLAY_DIRECTORY_H
#define WEFT_OVERLAY_DIRECTORY_H

#include "overlay/membership.h"
#include "overlay/membership/bitmap.h"

#include <weft/node.h>
#include <weft_internal/hash_table.h>

#define PROFILE_TEXT_MAX 255 /* addresses and zone */
#define PROFILE_MAX (8 + 1 + WEFT_NAME_MAX + 2 * (1 + PROFILE_TEXT_MAX))
#define RECORD_MAX (15 + PROFILE_MAX)
#define INCARNATION_MAX (UINT32_MAX - 1024)

/* One report about a member. profile is borrowed, from a frame or the directory. */
struct weft__member_record {
	uint64_t id, boot_id;
	uint32_t incarnation;
	enum weft_overlay_state state;
	const uint8_t *profile;
	size_t profile_bytes;
	uint32_t slot;    /* NO_SLOT: the directory lacks the id */
	unsigned int ttl; /* of a member that left: sweeps until the sender's tombstone expires; otherwise 0 */
};

struct weft__profile_text {
	char name[WEFT_NAME_MAX + 1], addresses[PROFILE_TEXT_MAX + 1], zone[PROFILE_TEXT_MAX + 1];
};

struct weft__profile {
	struct weft_hash_node by_id;
	uint64_t id, boot_id;
	uint32_t slot, references;
	uint16_t index, wire_bytes;
	const char *name, *addresses, *zone;
	uint8_t wire[]; /* as in a record, followed by the strings */
};

struct weft__ring_position {
	uint64_t id;
	uint32_t slot;
};

struct weft__directory {
	struct weft_hash_table by_id;
	struct weft__profile **profiles;  /* by index; index 0 is not used */
	struct weft__ring_position *ring; /* sorted by id */
	struct weft__bitmap free_indexes, free_slots;
	uint32_t ring_count, index_count, slot_count, capacity;
};

uint32_t weft__directory_slot(const struct weft__directory *directory, uint64_t id);
/* The first position on the ring whose id is not lower; may be ring_count. */
uint32_t weft__directory_position(const struct weft__directory *directory, uint64_t id);
/* Takes a reference to the profile of a checked record, and stores it if it is new. NULL: no memory, or 65,535 profiles. */
struct weft__profile *weft__directory_acquire(struct weft__directory *directory,
					      const struct weft__member_record *record);
void weft__directory_release(struct weft__directory *directory, struct weft__profile *profile);

/* False: the profile is malformed, or its name does not give the record's id. */
bool weft__profile_decode(const struct weft__member_record *record, struct weft__profile_text *out);
/* False: malformed. */
bool weft__member_record_decode(const struct weft__directory *directory, struct weft__decoder *in,
				struct weft__member_record *out);
void weft__member_record_encode(struct weft__encoder *out, const struct weft__member_record *record);

#endif
