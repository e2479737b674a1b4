/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The check sum of the Internet (RFC 1071), which is the same in either order of bytes as long as it is kept to.
 */
#include "dpdk/frame.h"

#include <string.h>

/* Sums are those of words of 32 bits, of which no frame has so many that something would be carried out of 64. */

/* Two words of 64 bits, as most processors add them at once. */
typedef uint64_t pair __attribute__((vector_size(16)));

/* Of whole pairs, two at a time. The sum of the lower halves is what is left of that of whole words without the upper ones. */
static uint64_t sum_pairs(const uint8_t *at, size_t len_bytes)
{
	pair whole = {0}, upper = {0}, first, second;

	for (const uint8_t *end = at + len_bytes; at < end; at += 2 * sizeof(pair)) {
		memcpy(&first, at, sizeof first);
		memcpy(&second, at + sizeof first, sizeof second);
		whole += first + second;
		upper += (first >> 32) + (second >> 32);
	}
	whole += upper - (upper << 32);
	return whole[0] + whole[1];
}

#if defined(__x86_64__)
#define WIDE_FROM_BYTES 512u

typedef uint64_t quad __attribute__((vector_size(2 * sizeof(pair))));

/* The same in a third of the instructions. */
static __attribute__((target("avx2"), noinline)) uint64_t sum_quads(const uint8_t *at, size_t len_bytes)
{
	quad whole = {0}, upper = {0}, next;

#pragma GCC unroll 4
	for (size_t i = 0; i < len_bytes / sizeof next; i++) {
		memcpy(&next, at + i * sizeof next, sizeof next);
		whole += next;
		upper += next >> 32;
	}
	whole += upper - (upper << 32);
	return whole[0] + whole[1] + whole[2] + whole[3];
}
#endif

static uint64_t sum_many(const uint8_t *at, size_t len_bytes)
{
#if defined(__x86_64__)
	if (len_bytes >= WIDE_FROM_BYTES && __builtin_cpu_supports("avx2"))
		return sum_quads(at, len_bytes);
#endif
	return sum_pairs(at, len_bytes);
}

/* Of 1, 2, 4 or 8 bytes. */
static uint64_t sum_word(const uint8_t *at, size_t len_bytes)
{
	uint64_t word = 0;

	memcpy(&word, at, len_bytes);
	return (word & UINT32_MAX) + (word >> 32);
}

uint64_t weft__frame_sum(const void *bytes, size_t len_bytes, uint64_t sum)
{
	size_t in_pairs = len_bytes & ~(2 * sizeof(pair) - 1);
	const uint8_t *at = (const uint8_t *)bytes + in_pairs;

	sum += sum_many(bytes, in_pairs);
	for (len_bytes -= in_pairs; len_bytes >= 8; len_bytes -= 8, at += 8)
		sum += sum_word(at, 8);
	if (WEFT_LIKELY(!len_bytes))
		return sum;
	if (len_bytes & 4)
		sum += sum_word(at, 4);
	if (len_bytes & 2)
		sum += sum_word(at + (len_bytes & 4), 2);
	if (len_bytes & 1)
		sum += sum_word(at + (len_bytes & 6), 1);
	return sum;
}

/* A word and itself with its halves exchanged have the sum of both, with what was carried, in their upper half. */
uint16_t weft__frame_sum_end(uint64_t sum)
{
	uint32_t half = (uint32_t)((sum + (sum << 32 | sum >> 32)) >> 32);

	return (uint16_t) ~((half + (half << 16 | half >> 16)) >> 16);
}

uint64_t weft__frame_sum_pseudo(const uint8_t *head, uint8_t version, uint8_t protocol, uint32_t len_bytes)
{
	uint64_t sum = (uint64_t)htobe16(protocol) + htobe16((uint16_t)len_bytes);

	return version == 4 ? weft__frame_sum(head + V4_FROM, 8, sum) : weft__frame_sum(head + V6_FROM, 32, sum);
}
