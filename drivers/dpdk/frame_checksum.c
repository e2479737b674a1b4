/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checksum of the Internet (RFC 1071), which is the same in either order of bytes as long as it is kept to.
 */
#include "dpdk/frame.h"

#include <string.h>
#include <weft/api.h>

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

/* ---- while copying ---- */

#define BLOCK_BYTES 64u

static uint64_t copy_word(uint8_t *to, const uint8_t *from, size_t len_bytes)
{
	memcpy(to, from, len_bytes);
	return sum_word(from, len_bytes);
}

static uint64_t copy_block(uint8_t *to, const uint8_t *from)
{
	uint64_t sum = 0;

#if defined(__x86_64__) /* one chain of carries, which gcc does not find: three instructions a word instead of seven */
	uint64_t word;

	__asm__ __volatile__("clc\n\t"
			     ".irp at, 0, 8, 16, 24, 32, 40, 48, 56\n\t"
			     "movq \\at(%2), %1\n\t"
			     "adcq %1, %0\n\t"
			     "movq %1, \\at(%3)\n\t"
			     ".endr\n\t"
			     "adcq $0, %0"
			     : "+&r"(sum), "=&r"(word)
			     : "r"(from), "r"(to)
			     : "cc", "memory");
	sum = (sum & UINT32_MAX) + (sum >> 32);
#else
	for (size_t at = 0; at < BLOCK_BYTES; at += 8)
		sum += copy_word(to + at, from + at, 8);
#endif
	return sum;
}

/* Word by word: a wider load would wait until the stores that it spans have reached the cache. For the same reason the first goes
 * in halves; and its second half last, as that is the packet's own checksum, which may still be being worked out. */
uint64_t weft__frame_copy_words(uint8_t *to, const uint8_t *from, size_t len_bytes)
{
	size_t at = 8, blocks_end = at + (len_bytes - at) / BLOCK_BYTES * BLOCK_BYTES;
	uint64_t sum = copy_word(to, from, 4);

	for (; at != blocks_end; at += BLOCK_BYTES)
		sum += copy_block(to + at, from + at);
#pragma GCC unroll 1
	for (; at != len_bytes; at += 8)
		sum += copy_word(to + at, from + at, 8);
	return sum + copy_word(to + 4, from + 4, 4);
}

/* ---- the end ---- */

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
