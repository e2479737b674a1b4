/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What one revision made of one key. It does not change, but for losing what is older.
 */
#ifndef WEFT_VIEW_VERSION_H
#define WEFT_VIEW_VERSION_H

#include "view/key.h"

/* The key follows, then a NUL, then at the next multiple of 8 the value. */
struct version {
	_Atomic uint64_t older; /* where the key's version before it is, or 0 */
	uint64_t revision;
	uint64_t created; /* the revision since which the key has been there; 0: this is a tombstone */
	uint64_t owner;   /* the lease or session with whose end the key goes, or 0 */
	uint32_t value_bytes;
	uint16_t key_bytes;
	uint16_t slot; /* of the writer, while the transaction is open: which of its changes this is */
};

static inline size_t version_value_offset(size_t key_bytes)
{
	return sizeof(struct version) + ((key_bytes + 8) & ~(size_t)7);
}

static inline struct key version_key(const struct version *version)
{
	return (struct key){(const char *)(version + 1), version->key_bytes};
}

static inline const void *version_value(const struct version *version)
{
	return (const char *)version + version_value_offset(version->key_bytes);
}

static inline bool version_has_value(const struct version *version, const void *value, size_t len_bytes)
{
	return version->value_bytes == len_bytes && (!len_bytes || !memcmp(version_value(version), value, len_bytes));
}

/* version may be NULL. */
static inline bool version_is_live(const struct version *version)
{
	return version && version->created;
}

#endif
