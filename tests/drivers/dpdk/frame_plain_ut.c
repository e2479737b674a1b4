/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that the quick ways say what the thorough ones do: of frames that come, and of the sums of those that go.
 */
#include "golden.h"
#include "suite.h"
#include "whole_frame.h"

#include <CUnit/Basic.h>
#include <stdlib.h>
#include <weft/random.h>

#define PAYLOAD_BYTES 136u
#define FRAME_BYTES (FRAME_V4_HEAD_BYTES + PAYLOAD_BYTES)

static void write_plain(uint8_t bytes[FRAME_BYTES])
{
	static const uint8_t payload[PAYLOAD_BYTES];

	whole_frame(bytes, &golden_him4, &golden_own4, 2, payload, sizeof payload);
}

/* What the quick way says, from memory of just that length, which must be what the other says. */
static uint32_t read_both_ways(const uint8_t *bytes, uint32_t len)
{
	uint8_t *copy = malloc(len ? len : 1);
	struct frame_plain plain;
	uint32_t payload_bytes;
	struct eth_frame frame;

	CU_ASSERT_PTR_NOT_NULL_FATAL(copy);
	memcpy(copy, bytes, len);
	weft__frame_plain_init(&plain, &golden_own4);
	payload_bytes = weft__frame_plain_read(copy, len, &plain);
	weft__eth_frame_read(copy, len, &golden_own4, FRAME_CHECKED_UDP, &frame);
	free(copy);
	CU_ASSERT_TRUE(!payload_bytes || (frame.kind == FRAME_UDP && frame.payload_at == FRAME_V4_HEAD_BYTES &&
					  frame.payload_bytes == payload_bytes));
	return payload_bytes;
}

static void a_frame_of_our_own_kind_is_plain_unless_it_is_cut(void)
{
	uint8_t bytes[FRAME_BYTES + 4] = {0};

	write_plain(bytes);
	for (uint32_t len = 0; len <= sizeof bytes; len++)
		CU_ASSERT_EQUAL(read_both_ways(bytes, len), len < FRAME_BYTES ? 0 : PAYLOAD_BYTES);
}

static void sum_anew(uint8_t *ip)
{
	uint16_t sum;

	weft__put16(ip + V4_SUM, 0);
	sum = weft__frame_sum_end(weft__frame_sum(ip, V4_BYTES, 0));
	memcpy(ip + V4_SUM, &sum, sizeof sum);
}

static void no_frame_is_plain_that_would_be_refused(void)
{
	uint8_t bytes[FRAME_BYTES];

	for (uint32_t at = 0; at < FRAME_V4_HEAD_BYTES; at++)
		for (unsigned int value = 0; value <= UINT8_MAX; value++) {
			write_plain(bytes);
			bytes[at] = (uint8_t)value;
			(void)read_both_ways(bytes, sizeof bytes);
			sum_anew(bytes + FRAME_ETHER_BYTES);
			(void)read_both_ways(bytes, sizeof bytes);
			bytes[at + 1] = (uint8_t)value;
			sum_anew(bytes + FRAME_ETHER_BYTES);
			(void)read_both_ways(bytes, sizeof bytes);
		}
}

static void words_are_summed_alike_while_they_are_copied(void)
{
	uint8_t from[512], to[sizeof from + 1];
	struct weft_random random;

	weft_random_seed(&random, suite_seed());
	for (unsigned int round = 0; round < 20; round++) {
		for (size_t i = 0; i < sizeof from; i++) /* in the first, all that can be carried is */
			from[i] = round ? (uint8_t)weft_random_next(&random) : UINT8_MAX;
		for (size_t len = 8; len <= sizeof from; len += 8) {
			memset(to, 1, sizeof to);
			CU_ASSERT_EQUAL(weft__frame_sum_end(weft__frame_copy_words(to, from, len)),
					weft__frame_sum_end(weft__frame_sum(from, len, 0)));
			CU_ASSERT_TRUE(memcmp(to, from, len) == 0 && to[len] == 1);
		}
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_frame_of_our_own_kind_is_plain_unless_it_is_cut),
		SUITE_CASE(no_frame_is_plain_that_would_be_refused),
		SUITE_CASE(words_are_summed_alike_while_they_are_copied),
	};

	return suite_main("plain frames", cases, SUITE_COUNT(cases), argc, argv);
}
