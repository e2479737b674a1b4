/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of the store: bytes other than NUL, in the order of memcmp. The first says whose they are.
 */
#ifndef WEFT_VIEW_KEY_H
#define WEFT_VIEW_KEY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define KEY_MAX_BYTES 1100u
#define STORE_VALUE_MAX_BYTES (1u << 20)

enum key_space { KEY_CONFIG = 'c', KEY_REGISTRY = 'r', KEY_SCHEMA = 's' };

struct key {
	const char *data;
	size_t len_bytes;
};

#define KEY_EMPTY ((struct key){"", 0})

static inline bool key_is_valid(struct key key)
{
	return key.len_bytes && key.len_bytes <= KEY_MAX_BYTES && !memchr(key.data, '\0', key.len_bytes);
}

/* The length is hidden from gcc. If it knows a bound it takes `rep movs`, which needs longer to start than memcpy to finish. */
static inline void key_copy(char *to, struct key key)
{
	__asm__("" : "+r"(key.len_bytes));
	memcpy(to, key.data, key.len_bytes);
}

static inline bool key_has_prefix(struct key key, struct key prefix)
{
	return key.len_bytes >= prefix.len_bytes && !memcmp(key.data, prefix.data, prefix.len_bytes);
}

static inline int key_compare(struct key a, struct key b)
{
	int order = memcmp(a.data, b.data, a.len_bytes < b.len_bytes ? a.len_bytes : b.len_bytes);

	return order ? order : (a.len_bytes > b.len_bytes) - (a.len_bytes < b.len_bytes);
}

#endif
