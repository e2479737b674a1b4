/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How payloads are written and read in benchmarks: by the same code for weft and its peers, which takes little time of its own.
 */
#ifndef FLOOR_PAYLOAD_H
#define FLOOR_PAYLOAD_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <weft/api.h>

#define FLOOR_WORDS_MAX_BYTES 4096u

typedef uint64_t floor_words __attribute__((vector_size(16)));

/* Short ones by words, as a program fills in its fields. The library's memset is one store of 512 bits for 64 bytes, which some
 * processors cannot forward to the loads that follow. */
static inline void floor_payload_write(unsigned char *to, size_t len_bytes, unsigned char value)
{
	uint64_t word = value * UINT64_C(0x0101010101010101);
	unsigned char *end = to + len_bytes;
	floor_words words = {word, word};

	if (WEFT_UNLIKELY(len_bytes > FLOOR_WORDS_MAX_BYTES)) {
		memset(to, value, len_bytes);
		return;
	}
	for (; end - to >= WEFT_CACHE_LINE; to += WEFT_CACHE_LINE)
		for (size_t at = 0; at < WEFT_CACHE_LINE; at += sizeof words)
			memcpy(to + at, &words, sizeof words);
	if (to == end)
		return;
	for (; (size_t)(end - to) >= sizeof word; to += sizeof word)
		memcpy(to, &word, sizeof word);
	for (; to < end; to++)
		*to = value;
}

/* Returns a sum that depends on all of it. */
static inline uint64_t floor_payload_read(const unsigned char *from, size_t len_bytes)
{
	const unsigned char *end = from + len_bytes;
	floor_words sums = {0}, words;
	uint64_t sum, word;

	for (; end - from >= WEFT_CACHE_LINE; from += WEFT_CACHE_LINE)
		for (size_t at = 0; at < WEFT_CACHE_LINE; at += sizeof words) {
			memcpy(&words, from + at, sizeof words);
			sums += words;
		}
	sum = sums[0] + sums[1];
	if (from == end)
		return sum;
	for (; (size_t)(end - from) >= sizeof word; from += sizeof word) {
		memcpy(&word, from, sizeof word);
		sum += word;
	}
	for (; from < end; from++)
		sum += *from;
	return sum;
}

#endif
