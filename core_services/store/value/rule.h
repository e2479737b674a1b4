/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A schema is a tree of rules. A rule is a map of keywords, which are those of JSON Schema (docs/guide/schema.md).
 */
#ifndef WEFT_VALUE_RULE_H
#define WEFT_VALUE_RULE_H

#include "value/flaw.h"
#include "value/schema.h"

/* They bound what one value or path can cost. */
#define RULE_LIST_MAX 256 /* of enum and required */
#define RULE_PROPERTIES_MAX 1024
#define RULE_TYPES_MAX 8

#define TYPE_BIT(name) (1u << WEFT_VALUE_##name)

/* In the order of their names, which is that of a map's keys. */
enum keyword {
	KEYWORD_ADDITIONAL,
	KEYWORD_DESCRIPTION,
	KEYWORD_ENUM,
	KEYWORD_ITEMS,
	KEYWORD_MAX_ITEMS,
	KEYWORD_MAX_LENGTH,
	KEYWORD_MAXIMUM,
	KEYWORD_MIN_ITEMS,
	KEYWORD_MIN_LENGTH,
	KEYWORD_MINIMUM,
	KEYWORD_MUTABLE,
	KEYWORD_PROPERTIES,
	KEYWORD_REQUIRED,
	KEYWORD_TYPE,
	KEYWORD_COUNT,
};

enum rule_kind {
	RULE_ANYTHING, /* any value, and any path below */
	RULE_FOLDER,   /* speaks of keys and has no type: paths below, or within a value a map */
	RULE_VALUE,
};

struct rule {
	enum rule_kind kind;
	unsigned int types;                    /* of TYPE_BIT; 0: any */
	uint64_t work;                         /* of reading it */
	struct weft_value says[KEYWORD_COUNT]; /* WEFT_VALUE_NONE where it is silent */
};

/* Whether a value is a schema: of values, or of a namespace. The others take only parts of one that is. */
bool weft__rule_check(const struct weft_value *source, bool of_namespace, struct flaw *flaw);

/* What is no map allows anything. */
void weft__rule_read(const struct weft_value *source, struct rule *out);
/* The rule for a key of a map or a folder, if it may have that key. out may be rule. */
bool weft__rule_of_key(const struct rule *rule, const char *key, size_t len, struct rule *out, struct flaw *flaw);
/* That the work is spent is a flaw too. */
bool weft__rule_fits(const struct rule *rule, const struct weft_value *value, struct work *work, struct flaw *flaw);
bool weft__rule_fits_types(unsigned int types, const struct weft_value *value, struct flaw *flaw);

/* As weft_value_validate, weft__schema_check_put and weft__schema_check_required, for callers who know a file to blame. */
bool weft__schema_fits(const struct weft_value *schema, const struct weft_value *value, struct flaw *flaw);
bool weft__schema_fits_path(const struct weft_value *schema, const char *path, size_t len,
			    const struct weft_value *value, struct flaw *flaw);
bool weft__schema_has_required(const struct weft_value *schema, const char *path, size_t len, struct schema_keys *keys,
			       struct flaw *flaw);

/* Exact for integers and floats alike, where long double has 64 bits of mantissa or more. */
static inline long double rule_number(const struct weft_value *number)
{
	return number->type == WEFT_VALUE_INTEGER ? (long double)number->integer : number->real;
}

#endif
