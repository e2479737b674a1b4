/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fields of etcd's requests and answers. Base64 is that of RFC 4648, section 4.
 */
#include "discovery/etcd_json.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

json_t *weft__etcd_bytes(const char *text)
{
	char encoded[WEFT__ETCD_KEY_BYTES / 3 * 4];
	unsigned int bits = 0, count = 0;
	size_t len = 0;

	for (; *text; text++) {
		bits = bits << 8 | (unsigned char)*text;
		for (count += 8; count >= 6; count -= 6)
			encoded[len++] = digits[bits >> (count - 6) & 63];
	}
	if (count)
		encoded[len++] = digits[bits << (6 - count) & 63];
	while (len % 4)
		encoded[len++] = '=';
	return json_stringn(len ? encoded : "", len);
}

/* False: it is no text, or too long. */
static bool read_text(const json_t *object, const char *field, char text[WEFT__ETCD_KEY_BYTES])
{
	unsigned int bits = 0, count = 0;
	size_t len = 0;

	for (const char *at = json_string_value(json_object_get(object, field)); at && *at && *at != '='; at++) {
		const char *digit = strchr(digits, *at);

		if (!digit || len == WEFT__ETCD_KEY_BYTES - 1)
			return false;
		bits = bits << 6 | (unsigned int)(digit - digits);
		count += 6;
		if (count >= 8) {
			count -= 8;
			text[len++] = (char)(bits >> count);
		}
	}
	text[len] = 0;
	return strlen(text) == len;
}

int64_t weft__etcd_number(const json_t *object, const char *field)
{
	const char *text = json_string_value(json_object_get(object, field));

	return text ? strtoll(text, NULL, 10) : 0;
}

bool weft__etcd_holds(const json_t *answer, const char *value, int64_t lease)
{
	const json_t *pair = json_array_get(json_object_get(answer, "kvs"), 0);
	char text[WEFT__ETCD_KEY_BYTES];

	return weft__etcd_number(pair, "lease") == lease && read_text(pair, "value", text) && strcmp(text, value) == 0;
}

void weft__etcd_seeds(const json_t *answer, const char *folder, const char *own_seed, struct weft__seeds *seeds)
{
	char key[WEFT__ETCD_KEY_BYTES], address[WEFT__ETCD_KEY_BYTES], seed[2 * WEFT__ETCD_KEY_BYTES];
	const json_t *pairs = json_object_get(answer, "kvs");
	const char *name = key + strlen(folder);

	for (size_t i = 0; i < json_array_size(pairs); i++) {
		const json_t *pair = json_array_get(pairs, i);

		if (!read_text(pair, "key", key) || !read_text(pair, "value", address) ||
		    strncmp(key, folder, strlen(folder)) != 0 || !*name)
			continue;
		snprintf(seed, sizeof seed, "%s%s%s", name, *address ? "=" : "", address);
		if (strcmp(seed, own_seed) != 0)
			weft__seeds_add(seeds, seed);
	}
}
