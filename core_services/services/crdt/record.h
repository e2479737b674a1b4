/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one format of replicated data: in the store, between replicas, and between a program and its weftd. Little-endian.
 */
#ifndef WEFT_CRDT_RECORD_H
#define WEFT_CRDT_RECORD_H

#include <string.h>
#include <weft/state.h>

#define CRDT_VERSION 1
#define CRDT_MS UINT64_C(1000000)
#define CRDT_REMOVAL 0 /* beside enum weft_state_type */
#define CRDT_RECORD_MAX (WEFT_STATE_VALUE_MAX + 2048)

/* Flags in the field `conflicts` of a stored entry. They go to the disk, where older versions ignore them, but not to peers. */
#define CRDT_CONFLICT_REPORTED 1u
#define CRDT_WRITTEN_HERE 2u /* under whatever name the host had */
/* Marks a removal without text on disk as the record of a removed share: see compensation.h. Older versions read it as a removal. */
#define CRDT_REMOVED_SHARE 4u
#define CRDT_REMOVED_ELSEWHERE 8u /* beside that flag: another host has removed the share */

/* The top two bits of a share's id. Version 0.1.0 never folds so late an epoch, and the constant of versions up to 0.4.0 has others. */
#define CRDT_SHARE_ID_TAG UINT64_C(2)
#define CRDT_SHARE_SEQ_MAX (UINT64_C(1) << 61) /* so that peers accept a compensation's `last` */

/* Identifies one write. Each weftd process is a new replica, and numbers its writes from 1. */
struct crdt_dot {
	uint64_t replica, seq;
};

/*
 * An entry, which is the value of one write; or a removal of the dots from dot.seq to last. A removal with text is a tombstone: it
 * covers one dot, and names the object and the host that removed it. Older versions read it as a removal, and skip the text.
 * The tombstone of another replica's share of a counter has the share's amount, and its id as value.
 */
struct crdt_record {
	struct crdt_dot dot;
	uint64_t last;
	uint64_t time_ns;
	int64_t amount;     /* of a counter */
	uint64_t epoch;     /* of a counter, see types.c; of a tombstone, its replica's shared_ns or CRDT_ALL_SHARED */
	uint32_t conflicts; /* in a reply; in the store, an entry's flags, or whether the tombstone was made here */
	uint16_t size;      /* in all, a multiple of 8 */
	uint16_t value_bytes;
	uint64_t type;
	char text[]; /* name, key, host and value, each followed by a zero byte */
};

union crdt_record_buffer {
	struct crdt_record record;
	char bytes[CRDT_RECORD_MAX];
};

/* Whether it is an entry or a tombstone. */
static inline bool crdt_has_author(const struct crdt_record *record)
{
	return record->size > sizeof *record;
}

static inline const char *crdt_key(const struct crdt_record *entry)
{
	return entry->text + strlen(entry->text) + 1;
}

static inline const char *crdt_host(const struct crdt_record *entry)
{
	return crdt_key(entry) + strlen(crdt_key(entry)) + 1;
}

static inline const char *crdt_value(const struct crdt_record *entry)
{
	return crdt_host(entry) + strlen(crdt_host(entry)) + 1;
}

/* The id of the share whose removal the record reports, or 0. Without text, a removal has it in its epoch. */
static inline uint64_t crdt_removed_share_id(const struct crdt_record *record)
{
	uint64_t id = crdt_has_author(record) ? 0 : record->epoch;

	if (record->type != CRDT_REMOVAL || record->dot.seq != record->last || record->last > CRDT_SHARE_SEQ_MAX)
		return 0;
	if (crdt_has_author(record) && record->value_bytes == sizeof id)
		memcpy(&id, crdt_value(record), sizeof id);
	return id >> 62 == CRDT_SHARE_ID_TAG ? id : 0;
}

/* Checks the item and writes it as an entry without a dot. A name may end with *. -WEFT_EINVAL, -WEFT_EMSGSIZE. */
int weft__crdt_encode(const struct weft_state_item *item, union crdt_record_buffer *out);
/* The valid record at data, which is aligned, or NULL. */
const struct crdt_record *weft__crdt_decode(const void *data, size_t len_bytes);
/* Points into entry. */
struct weft_state_item weft__crdt_item(const struct crdt_record *entry);

#endif
