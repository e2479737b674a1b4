/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves when hosts are asked for, by whom, and what is remembered of them.
 */
#include "dpdk/neighbours.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <string.h>

#define MS UINT64_C(1000000)
#define BEGIN_NS (1000 * MS)

static struct neighbours all;
static const struct frame_host him = {4, {10, 9, 0, 2}}, other = {4, {10, 9, 0, 3}};
static const uint8_t mac[FRAME_MAC_BYTES] = {2, 0, 0, 0, 0, 0xff}, later_mac[FRAME_MAC_BYTES] = {2, 0, 0, 0, 0, 1};

static void begin(void)
{
	memset(&all, 0, sizeof all);
}

static bool hear(const struct frame_host *host, const uint8_t *from, bool asked, uint64_t now_ns)
{
	struct frame_end end = {.host = *host};

	memcpy(end.mac, from, FRAME_MAC_BYTES);
	return weft__neighbours_hear(&all, &end, asked, now_ns);
}

static void one_who_does_not_answer_is_asked_for_ever_less_often(void)
{
	struct neighbour *neighbour;
	unsigned int asked = 0, asked_late = 0;

	begin();
	neighbour = weft__neighbour_get(&all, &him);
	CU_ASSERT_PTR_NOT_NULL_FATAL(neighbour);
	for (uint64_t ms = 0; ms < 10000; ms++) {
		enum neighbour_ask ask = weft__neighbour_ask(neighbour, BEGIN_NS + ms * MS);

		CU_ASSERT_NOT_EQUAL(ask, ASK_HIM);
		asked += ask == ASK_ALL;
		asked_late += ask == ASK_ALL && ms >= 5000;
	}
	CU_ASSERT_TRUE(asked > 10 && asked < 20);
	CU_ASSERT_EQUAL(asked_late, 5);
}

static void only_one_who_looks_is_told_to_ask(void)
{
	struct neighbour *neighbour;

	begin();
	neighbour = weft__neighbour_get(&all, &him);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS), ASK_ALL);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS), ASK_NOBODY);
}

static void one_who_was_heard_is_known_and_left_alone_for_a_while(void)
{
	uint8_t found[FRAME_MAC_BYTES];
	struct neighbour *neighbour;

	begin();
	neighbour = weft__neighbour_get(&all, &him);
	CU_ASSERT_FALSE(weft__neighbour_mac(neighbour, found));
	CU_ASSERT_TRUE(hear(&him, mac, false, BEGIN_NS));
	CU_ASSERT_TRUE(weft__neighbour_mac(neighbour, found));
	CU_ASSERT_EQUAL(memcmp(found, mac, sizeof mac), 0);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 10000 * MS), ASK_NOBODY);
	/* Then he alone is asked, later all; his word holds meanwhile, until he says otherwise. */
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 16000 * MS), ASK_HIM);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 16001 * MS), ASK_NOBODY);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 30000 * MS), ASK_ALL);
	CU_ASSERT_TRUE(weft__neighbour_mac(neighbour, found));
	CU_ASSERT_TRUE(hear(&him, later_mac, false, BEGIN_NS + 31000 * MS));
	CU_ASSERT_TRUE(weft__neighbour_mac(neighbour, found));
	CU_ASSERT_EQUAL(memcmp(found, later_mac, sizeof later_mac), 0);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 32000 * MS), ASK_NOBODY);
}

static void a_silent_neighbour_is_resolved_again_once_a_second(void)
{
	struct neighbour *neighbour;

	begin();
	neighbour = weft__neighbour_get(&all, &him);
	CU_ASSERT_TRUE(hear(&him, mac, false, BEGIN_NS));
	weft__neighbour_expire(neighbour);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + MS), ASK_ALL);
	CU_ASSERT_TRUE(hear(&him, mac, false, BEGIN_NS + 2 * MS));
	weft__neighbour_expire(neighbour);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 900 * MS), ASK_NOBODY);
	CU_ASSERT_EQUAL(weft__neighbour_ask(neighbour, BEGIN_NS + 1100 * MS), ASK_ALL);
}

static void who_neither_is_sent_to_nor_asked_is_not_remembered(void)
{
	uint8_t found[FRAME_MAC_BYTES];

	begin();
	CU_ASSERT_FALSE(hear(&him, mac, false, BEGIN_NS));
	CU_ASSERT_FALSE(weft__neighbour_mac(weft__neighbour_get(&all, &him), found));
	CU_ASSERT_FALSE(hear(&other, mac, false, BEGIN_NS));
}

static void who_was_sent_to_or_asked_for_us_is_known_at_the_next_time(void)
{
	uint8_t found[FRAME_MAC_BYTES];
	struct neighbour *neighbour;

	begin();
	CU_ASSERT_TRUE(hear(&other, mac, true, BEGIN_NS));
	CU_ASSERT_TRUE(weft__neighbour_mac(weft__neighbour_get(&all, &other), found));
	neighbour = weft__neighbour_get(&all, &him);
	CU_ASSERT_PTR_EQUAL(weft__neighbour_get(&all, &him), neighbour);
	weft__neighbour_put(neighbour);
	weft__neighbour_put(neighbour);
	/* He answers when nobody waits for it any more. */
	CU_ASSERT_TRUE(hear(&him, later_mac, false, BEGIN_NS));
	CU_ASSERT_TRUE(weft__neighbour_mac(weft__neighbour_get(&all, &him), found));
	CU_ASSERT_EQUAL(memcmp(found, later_mac, sizeof later_mac), 0);
}

static struct frame_host host_of(uint32_t number)
{
	struct frame_host host = {.version = 4};

	memcpy(host.bytes, &number, sizeof number);
	return host;
}

static void a_full_table_says_so_and_has_room_again_later(void)
{
	struct neighbour *first = NULL;

	begin();
	for (uint32_t i = 0; i < NEIGHBOURS_MAX; i++) {
		struct frame_host host = host_of(i);
		struct neighbour *made = weft__neighbour_get(&all, &host);

		CU_ASSERT_PTR_NOT_NULL_FATAL(made);
		first = first ? first : made;
	}
	CU_ASSERT_PTR_NULL(weft__neighbour_get(&all, &him));
	CU_ASSERT_FALSE(hear(&him, mac, true, BEGIN_NS));
	weft__neighbour_put(first);
	CU_ASSERT_PTR_EQUAL(weft__neighbour_get(&all, &him), first);
}

static void whoever_asks_takes_places_of_those_that_nobody_sends_to_the_oldest_first(void)
{
	uint8_t found[FRAME_MAC_BYTES];
	struct frame_host host = host_of(1);
	struct neighbour *kept;

	begin();
	kept = weft__neighbour_get(&all, &him);
	CU_ASSERT_TRUE(hear(&him, mac, false, BEGIN_NS));
	for (uint32_t i = 1; i < 3 * NEIGHBOURS_MAX; i++) {
		host = host_of(i);
		CU_ASSERT_TRUE(hear(&host, later_mac, true, BEGIN_NS + i));
	}
	weft__neighbour_host(kept, &host);
	CU_ASSERT_EQUAL(memcmp(&host, &him, sizeof him), 0);
	CU_ASSERT_TRUE(weft__neighbour_mac(kept, found));
	CU_ASSERT_TRUE(weft__neighbour_mac(weft__neighbour_get(&all, &host), found));
	host = host_of(3 * NEIGHBOURS_MAX - NEIGHBOURS_MAX + 1);
	CU_ASSERT_TRUE(weft__neighbour_mac(weft__neighbour_get(&all, &host), found));
	host = host_of(1);
	CU_ASSERT_FALSE(weft__neighbour_mac(weft__neighbour_get(&all, &host), found));
}

/* Hosts come and go in a table that is full, each with the hardware address that is made of his number. */
#define THREADS 3u
#define ROUNDS 3000u

static _Atomic unsigned int wrong;

static void *come_and_go(void *user)
{
	uint32_t random = (uint32_t)nth_seed((uintptr_t)user);
	uint8_t said[FRAME_MAC_BYTES] = {2}, found[FRAME_MAC_BYTES];

	for (unsigned int i = 0; i < ROUNDS; i++) {
		uint32_t number = (random = random * 1664525 + 1013904223) >> 20;
		struct frame_host host = host_of(number), held;
		struct neighbour *neighbour;

		memcpy(said + 2, &number, sizeof number);
		if (i % 2) {
			hear(&host, said, true, BEGIN_NS + i);
			continue;
		}
		neighbour = weft__neighbour_get(&all, &host);
		if (!neighbour) {
			wrong++;
			continue;
		}
		weft__neighbour_host(neighbour, &held);
		wrong += memcmp(&held, &host, sizeof host) != 0;
		wrong += weft__neighbour_mac(neighbour, found) && memcmp(found, said, sizeof said) != 0;
		weft__neighbour_put(neighbour);
	}
	return NULL;
}

static void nobody_gets_anothers_address_while_threads_change_the_table(void)
{
	pthread_t threads[THREADS];

	begin();
	for (uint32_t i = 0; i < NEIGHBOURS_MAX; i++) {
		struct frame_host host = host_of(i + 100000);

		hear(&host, mac, true, BEGIN_NS);
	}
	for (uintptr_t i = 0; i < THREADS; i++)
		CU_ASSERT_EQUAL_FATAL(pthread_create(&threads[i], NULL, come_and_go, (void *)(i + 1)), 0);
	for (unsigned int i = 0; i < THREADS; i++)
		pthread_join(threads[i], NULL);
	CU_ASSERT_EQUAL(wrong, 0);
	for (unsigned int i = 0; i < NEIGHBOURS_MAX; i++)
		CU_ASSERT_EQUAL_FATAL(all.entries[i].users, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(one_who_does_not_answer_is_asked_for_ever_less_often),
		SUITE_CASE(only_one_who_looks_is_told_to_ask),
		SUITE_CASE(one_who_was_heard_is_known_and_left_alone_for_a_while),
		SUITE_CASE(a_silent_neighbour_is_resolved_again_once_a_second),
		SUITE_CASE(who_neither_is_sent_to_nor_asked_is_not_remembered),
		SUITE_CASE(who_was_sent_to_or_asked_for_us_is_known_at_the_next_time),
		SUITE_CASE(a_full_table_says_so_and_has_room_again_later),
		SUITE_CASE(whoever_asks_takes_places_of_those_that_nobody_sends_to_the_oldest_first),
		SUITE_CASE(nobody_gets_anothers_address_while_threads_change_the_table),
	};

	return suite_main("neighbours", cases, SUITE_COUNT(cases), argc, argv);
}
