/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Namespaces and paths, checked and copied: this is on the way of each local read.
 */
#include "config/key.h"

#include "value/encoding.h"

#include <weft/errors.h>

_Static_assert(CONFIG_NAMESPACE_MAX + CONFIG_PATH_MAX + 4 <= KEY_MAX_BYTES, "with its space, two '/' and a NUL");

static bool is_plain(char c)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || c == '.' || c == '_' ||
	       c == '-';
}

static inline int begin(enum key_space space, const char *ns, char *room, struct key *out)
{
	size_t len = 0;

	for (; len < CONFIG_NAMESPACE_MAX && is_plain(ns[len]); len++)
		room[1 + len] = ns[len];
	if (!len || ns[len])
		return weft_set_error(WEFT_EINVAL, "a namespace is 1 to %u letters, digits, '.', '_' or '-'",
				      CONFIG_NAMESPACE_MAX);
	room[0] = (char)space;
	room[1 + len] = '/';
	*out = (struct key){room, len + 2};
	return 0;
}

#define EACH_BYTE(byte) (UINT64_C(0x0101010101010101) * (byte))

/* Whether eight bytes are printable ASCII, without two '/' in a row. */
static bool is_ordinary_word(const char *text)
{
	uint64_t word, slashes;

	memcpy(&word, text, sizeof word);
	slashes = ~((word ^ EACH_BYTE('/')) + EACH_BYTE(0x7f));
	return !((word | (word + EACH_BYTE(1)) | (word - EACH_BYTE(' ')) | (slashes & slashes << 8)) & EACH_BYTE(0x80));
}

/* Most paths pass this quicker check. The words overlap, so that each pair of bytes is in one. */
static bool is_ordinary(const char *path, size_t len)
{
	if (len < 8 || len > CONFIG_PATH_MAX || path[0] == '/')
		return false;
	for (size_t at = 0; at + 8 < len; at += 7)
		if (!is_ordinary_word(path + at))
			return false;
	return is_ordinary_word(path + len - 8);
}

static int check_path(const char *path)
{
	uint8_t last = '/', seen = 0;
	size_t len = 0;

	for (uint8_t c; (c = (uint8_t)path[len]); last = c, len++) {
		if (len == CONFIG_PATH_MAX)
			return weft_set_error(WEFT_EINVAL, "a path has at most %u bytes", CONFIG_PATH_MAX);
		if (c < ' ' || c == 0x7f || (last == 0xc2 && c >= 0x80 && c <= 0x9f))
			return weft_set_error(WEFT_EINVAL, "a path has a control character at byte %zu", len);
		if (c == '/' && last == '/')
			return weft_set_error(WEFT_EINVAL, "a path has an empty name at byte %zu: write a/b/c", len);
		seen |= c;
	}
	if (seen & 0x80 && !weft__value_is_text(path, len))
		return weft_set_error(WEFT_EINVAL, "a path is not UTF-8");
	return 0;
}

int weft__config_prefix(const char *ns, const char *prefix, char *room, struct key *out)
{
	struct key key = KEY_EMPTY;
	size_t len;

	prefix += *prefix == '/';
	len = strlen(prefix);
	if (begin(KEY_CONFIG, ns, room, &key) || (!is_ordinary(prefix, len) && check_path(prefix)))
		return -WEFT_EINVAL;
	key_copy(room + key.len_bytes, (struct key){prefix, len});
	*out = (struct key){room, key.len_bytes + len};
	return 0;
}

int weft__config_key(const char *ns, const char *path, char *room, struct key *out)
{
	struct key key;

	if (weft__config_prefix(ns, path, room, &key))
		return -WEFT_EINVAL;
	if (room[key.len_bytes - 1] == '/')
		return weft_set_error(WEFT_EINVAL, "the path '%.200s' does not end in a name: write a/b/c", path);
	*out = (struct key){room, key.len_bytes};
	return 0;
}

int weft__config_schema_key(const char *ns, char *room, struct key *out)
{
	return begin(KEY_SCHEMA, ns, room, out);
}

struct key weft__config_path(struct key key)
{
	const char *slash = memchr(key.data, '/', key.len_bytes);

	return slash ? (struct key){slash + 1, key.len_bytes - (size_t)(slash + 1 - key.data)} : KEY_EMPTY;
}
