/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bounds-checked reading and writing of little-endian fields. An overrun sets `failed` and yields zeros, so a caller checks
 * once, after the last field and before it acts on any.
 */
#ifndef WEFT_OVERLAY_CODEC_H
#define WEFT_OVERLAY_CODEC_H

#include <endian.h>
#include <string.h>
#include <weft/api.h>

struct weft__decoder {
	const uint8_t *next;
	size_t left_bytes;
	bool failed;
};

struct weft__encoder {
	uint8_t *buffer;
	size_t size_bytes, len_bytes;
	bool failed;
};

#define WEFT__ENCODER(array) ((struct weft__encoder){.buffer = (array), .size_bytes = sizeof(array)})

/* NULL after an overrun. */
static inline const void *weft__decode_bytes(struct weft__decoder *in, size_t len_bytes)
{
	const uint8_t *bytes = in->next;

	in->failed |= len_bytes > in->left_bytes;
	if (in->failed)
		return NULL;
	in->next += len_bytes;
	in->left_bytes -= len_bytes;
	return bytes;
}

/* An unsigned number of 1 to 8 bytes. */
static inline uint64_t weft__decode_uint(struct weft__decoder *in, size_t width_bytes)
{
	const void *bytes = weft__decode_bytes(in, width_bytes);
	uint64_t value = 0;

	if (bytes)
		memcpy(&value, bytes, width_bytes);
	return le64toh(value);
}

/* A length byte and printable ASCII, into a string of size_bytes with its terminator. */
static inline void weft__decode_text(struct weft__decoder *in, char *text, size_t size_bytes)
{
	size_t len = weft__decode_uint(in, 1);
	const char *bytes = weft__decode_bytes(in, len);

	in->failed |= len >= size_bytes;
	for (size_t i = 0; !in->failed && i < len; i++) {
		text[i] = bytes[i];
		in->failed = bytes[i] < ' ' || bytes[i] > '~';
	}
	text[in->failed ? 0 : len] = '\0';
}

static inline void weft__encode_bytes(struct weft__encoder *out, const void *bytes, size_t len_bytes)
{
	out->failed |= len_bytes > out->size_bytes - out->len_bytes;
	if (out->failed || !len_bytes)
		return;
	memcpy(out->buffer + out->len_bytes, bytes, len_bytes);
	out->len_bytes += len_bytes;
}

static inline void weft__encode_uint(struct weft__encoder *out, uint64_t value, size_t width_bytes)
{
	value = htole64(value);
	weft__encode_bytes(out, &value, width_bytes);
}

static inline void weft__encode_text(struct weft__encoder *out, const char *text)
{
	size_t len = strlen(text);

	out->failed |= len > UINT8_MAX;
	weft__encode_uint(out, len, 1);
	weft__encode_bytes(out, text, len);
}

#endif
