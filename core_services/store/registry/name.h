/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registered names, and their keys in the store:
 *
 *   "rn" NAMESPACE/NAME             its roster (registry/roster.h)
 *   "ri" NAMESPACE/NAME " " TOKEN   the record of an instance (registry/record.h), owned by its session
 *
 * The token is 16 letters, "a" to "p", and a blank sorts before all that a name may hold: so records are in the order of name and age.
 */
#ifndef WEFT_REGISTRY_NAME_H
#define WEFT_REGISTRY_NAME_H

#include "view/key.h"

#define NAME_PART_MAX 64u
#define NAME_TOKEN_BYTES 16u
#define RECORDS_PREFIX ((struct key){"ri", 2})

/* The keys that are made of it lie in it, each until the next of its kind is made. */
struct name {
	size_t len_bytes;
	char roster[2 + 2 * NAME_PART_MAX + 2];
	char record[2 + 2 * NAME_PART_MAX + 2 + NAME_TOKEN_BYTES];
};

/* "NAMESPACE/NAME", or "NAME" in the namespace "default". -WEFT_EINVAL. */
int weft__name_parse(struct name *name, const char *text);
/* The same, or "NAMESPACE/", or NULL or "" for all: what the keys of their records begin with. -WEFT_EINVAL. */
int weft__name_parse_scope(struct name *name, const char *text, struct key *prefix);
struct key weft__name_record_key(struct name *name, uint64_t token);

static inline const char *name_text(const struct name *name)
{
	return name->roster + 2;
}

static inline struct key name_roster_key(const struct name *name)
{
	return (struct key){name->roster, 2 + name->len_bytes};
}

#endif
