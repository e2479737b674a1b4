/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The schema of a namespace (docs/guide/schema.md), which is a value and is read where it lies. Pure: nothing is allocated, and the
 * same arguments give the same result and the same sentence (weft_last_error) on each member.
 *
 * A valid namespace stays valid if a transaction passes, for each path that it changes,
 *
 *   weft__schema_check_mutable    unless it also sets the schema, or puts the value that is there
 *   weft__schema_check_put        if it puts
 *   weft__schema_check_required   if the path comes or goes
 *
 * None of them costs more for the number of keys. A new schema must pass weft__schema_check, weft__schema_check_required for
 * the empty path, and the last two for each key.
 *
 * Each adds to `work`. Once that is spent, what it returns means nothing.
 *
 * Paths are within their namespace: names with '/' between them, none in front, no NUL needed behind.
 */
#ifndef WEFT_VALUE_SCHEMA_H
#define WEFT_VALUE_SCHEMA_H

#include "value/work.h"

#include <weft/value.h>

#define SCHEMA_BYTES_MAX (64u << 10)
#define SCHEMA_PATH_MAX 1024u

/* Whether a value is the schema of a namespace. The others take only one that is. -WEFT_EINVAL. */
int weft__schema_check(const struct weft_value *schema);

/* Whether the path is on the list of those that may change at run time. -WEFT_EPERM. */
int weft__schema_check_mutable(const struct weft_value *schema, const char *path, size_t len, struct work *work);
/* Whether the path is known and the value fits it. -WEFT_EINVAL. */
int weft__schema_check_put(const struct weft_value *schema, const char *path, size_t len,
			   const struct weft_value *value, struct work *work);

/* As it will be after the transaction: whether there is that key or, if path ends in '/', any key that begins so. */
typedef bool schema_exists_fn(const char *path, size_t len, void *user);

/* A namespace that does not change while it is asked about. */
struct schema_keys {
	schema_exists_fn *exists;
	void *user;
	/* The last path that has passed, whose folders need no second look; NULL at first. */
	const char *passed;
	size_t passed_len;
};

/* Whether the namespace, and each folder on the way to the path that is not empty, has what it requires. Keeps path. -WEFT_EINVAL. */
int weft__schema_check_required(const struct weft_value *schema, const char *path, size_t len, struct schema_keys *keys,
				struct work *work);

#endif
