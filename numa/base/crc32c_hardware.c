/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRC-32C by the instructions of x86-64 (SSE4.2) and of 64-bit ARM, found at run time: the rest of the library runs on
 * processors without them.
 */
#include "crc32c_private.h"

#include <string.h>

static inline uint64_t word_at(const unsigned char *bytes)
{
	uint64_t word;

	memcpy(&word, bytes, sizeof word);
	return word;
}

#if defined(__x86_64__)
#include <immintrin.h>

bool weft__crc32c_has_hardware(void)
{
	return __builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul");
}

#define WITH_INSTRUCTIONS __attribute__((target("sse4.2,pclmul")))

/*
 * The instruction takes three cycles, and one can start in each. So three lanes of adjacent data go side by side and are
 * then joined: the first is multiplied by x^(16 * lane_bytes), as if zeros had followed it, the second by
 * x^(8 * lane_bytes). far and near are these powers, divided by the x^33 that the product of two reflected numbers and
 * the instruction add.
 */
static const struct lanes {
	size_t lane_bytes;
	int far, near;
} lanes[] = {
	{1024, (int)0xa51b6135, 0x170076fa},
	{448, 0x68bce87a, 0x1b03397f}, /* nearly all of a packet of Ethernet */
	{128, (int)0xb9e02b86, 0x0d3b6092},
};
#define PACKET_BYTES (3 * lanes[1].lane_bytes)

WITH_INSTRUCTIONS static uint64_t times(uint64_t state, int power)
{
	__m128i product = _mm_clmulepi64_si128(_mm_cvtsi64_si128((long long)state), _mm_cvtsi32_si128(power), 0);

	return (uint64_t)_mm_cvtsi128_si64(product);
}

WITH_INSTRUCTIONS static inline uint64_t join(const uint64_t states[3], const struct lanes *of)
{
	return states[2] ^ _mm_crc32_u64(0, times(states[0], of->far) ^ times(states[1], of->near));
}

WITH_INSTRUCTIONS static inline void step(uint64_t states[3], const unsigned char *bytes, const struct lanes *of)
{
	states[0] = _mm_crc32_u64(states[0], word_at(bytes));
	states[1] = _mm_crc32_u64(states[1], word_at(bytes + of->lane_bytes));
	states[2] = _mm_crc32_u64(states[2], word_at(bytes + 2 * of->lane_bytes));
}

WITH_INSTRUCTIONS static inline __attribute__((always_inline)) uint64_t three_lanes(uint64_t state,
										    const unsigned char *bytes,
										    const struct lanes *of)
{
	uint64_t states[3] = {state};

#pragma GCC unroll 64
	for (size_t at = 0; at < of->lane_bytes; at += 8)
		step(states, bytes + at, of);
	return join(states, of);
}

WITH_INSTRUCTIONS static inline uint64_t words(uint64_t state, const unsigned char *bytes, unsigned int len_bytes)
{
#pragma GCC unroll 8
	for (unsigned int at = 0; at < len_bytes; at += 8)
		state = _mm_crc32_u64(state, word_at(bytes + at));
	return state;
}

/* Most packets are short, and a loop over their words would be mostly counting. */
WITH_INSTRUCTIONS static inline uint32_t one_lane(uint64_t state, const unsigned char *bytes, size_t len_bytes)
{
	for (; len_bytes >= 64; bytes += 64, len_bytes -= 64)
		state = words(state, bytes, 64);
	for (; len_bytes >= 8; bytes += 8, len_bytes -= 8)
		state = words(state, bytes, 8);
	for (; len_bytes; bytes++, len_bytes--)
		state = _mm_crc32_u8((uint32_t)state, *bytes);
	return (uint32_t)state;
}

WITH_INSTRUCTIONS static __attribute__((noinline)) uint32_t in_lanes(uint64_t state, const unsigned char *bytes,
								     size_t len_bytes)
{
	if (len_bytes == PACKET_BYTES)
		return (uint32_t)three_lanes(state, bytes, &lanes[1]);
#pragma GCC unroll 3
	for (unsigned int i = 0; i < sizeof lanes / sizeof *lanes; i++) {
		size_t step_bytes = 3 * lanes[i].lane_bytes;

		for (; len_bytes >= step_bytes; bytes += step_bytes, len_bytes -= step_bytes)
			state = three_lanes(state, bytes, &lanes[i]);
	}
	return one_lane(state, bytes, len_bytes);
}

WITH_INSTRUCTIONS uint32_t weft__crc32c_hardware(uint32_t state, const void *data, size_t len_bytes)
{
	return len_bytes < 3 * lanes[2].lane_bytes ? one_lane(state, data, len_bytes)
						   : in_lanes(state, data, len_bytes);
}

/* The checksum takes a cycle for each word, in which the copy is free. */
__attribute__((target("avx2,sse4.2,pclmul"))) uint32_t weft__crc32c_fused(uint32_t state, void *to, const void *from,
									  size_t len_bytes)
{
	const unsigned char *bytes = from;
	__m256i *vectors = to;

	for (; len_bytes >= PACKET_BYTES; bytes += PACKET_BYTES, len_bytes -= PACKET_BYTES) {
		uint64_t states[3] = {state};

#pragma GCC unroll 64
		for (size_t word = 0; word < lanes[1].lane_bytes / 8; word++) {
			step(states, bytes + 8 * word, &lanes[1]);
			if (word % 4) { /* three vectors for each four steps */
				size_t at = (word - word / 4 - 1) * sizeof *vectors;

				_mm256_storeu_si256(vectors++, _mm256_loadu_si256((const void *)(bytes + at)));
			}
		}
		state = (uint32_t)join(states, &lanes[1]);
	}
	return len_bytes ? weft__crc32c_hardware(state, memcpy(vectors, bytes, len_bytes), len_bytes) : state;
}

#elif defined(__aarch64__) && defined(__linux__)
#include <endian.h>
#include <sys/auxv.h>

#define HWCAP_OF_CRC32 (1ul << 7) /* HWCAP_CRC32 of <asm/hwcap.h> */

bool weft__crc32c_has_hardware(void)
{
	return getauxval(AT_HWCAP) & HWCAP_OF_CRC32;
}

/* Written out, since the intrinsics need the whole file compiled for such processors. */
uint32_t weft__crc32c_hardware(uint32_t state, const void *data, size_t len_bytes)
{
	const unsigned char *bytes = data;

	for (; len_bytes >= 8; bytes += 8, len_bytes -= 8)
		__asm__(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(state) : "r"(le64toh(word_at(bytes))));
	for (; len_bytes; bytes++, len_bytes--)
		__asm__(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1" : "+r"(state) : "r"((uint32_t)*bytes));
	return state;
}

#else

bool weft__crc32c_has_hardware(void)
{
	return false;
}

uint32_t weft__crc32c_hardware(uint32_t state, const void *data, size_t len_bytes)
{
	return weft__crc32c_tables(state, data, len_bytes);
}
#endif
