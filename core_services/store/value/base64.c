/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Base64, for !!binary.
 */
#include "value/scalar.h"

#include <stdlib.h>
#include <string.h>

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

char *weft__base64_encode(const uint8_t *bytes, size_t len_bytes)
{
	char *text = malloc((len_bytes + 2) / 3 * 4 + 1), *to = text;

	if (!text)
		return NULL;
	for (size_t at = 0; at < len_bytes; at += 3) {
		size_t left = len_bytes - at;
		uint32_t group = 0;

		for (size_t i = 0; i < 3; i++)
			group = group << 8 | (i < left ? bytes[at + i] : 0);
		for (size_t i = 0; i < 4; i++)
			*to++ = i <= left ? alphabet[group >> (18 - 6 * i) & 63] : '=';
	}
	*to = 0;
	return text;
}

bool weft__base64_decode(char *text, size_t *len_bytes)
{
	size_t len = 0, digits = 0, padding = 0;
	uint32_t group = 0;

	for (const char *at = text; *at; at++) {
		const char *digit = strchr(alphabet, *at);

		if (digit && !padding) {
			group = group << 6 | (uint32_t)(digit - alphabet);
			if (digits % 4) /* each digit of four but the first completes a byte */
				text[len++] = (char)(group >> (6 - 2 * (digits % 4)));
			digits++;
		} else if (*at == '=') {
			padding++;
		} else if (!strchr(" \t\r\n", *at)) {
			return false;
		}
	}
	if (padding > 2 || (digits + padding) % 4)
		return false;
	*len_bytes = len;
	return true;
}
