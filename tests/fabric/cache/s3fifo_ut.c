/* SPDX-License-Identifier: Apache-2.0 */
/*
 * S3-FIFO by itself, and against LRU on a trace.
 */
#include "holder/s3fifo.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <weft/hash.h>
#include <weft/random.h>

#define POPULAR 5000
#define CAPACITY 500
#define ROUNDS 20
#define ROUND_REQUESTS 5000
#define SCAN_LENGTH 1000

static struct item {
	struct s3fifo_entry entry;
	struct weft_list lru_link;
	bool in_fifo, in_lru, pinned;
} items[POPULAR + ROUNDS * SCAN_LENGTH];
static struct s3fifo fifo;
static struct weft_list lru;
static unsigned int lru_count;

static void set_up(void)
{
	static const uint64_t key[2];

	for (size_t i = 0; i < SUITE_COUNT(items); i++)
		items[i] = (struct item){.entry = {.key = weft_siphash(key, &i, sizeof i), .size_bytes = 1}};
	weft__s3fifo_init(&fifo);
	weft_list_init(&lru);
	lru_count = 0;
}

static bool is_unpinned(struct s3fifo_entry *entry, void *user)
{
	(void)user;
	return !WEFT_CONTAINER_OF(entry, struct item, entry)->pinned;
}

static bool request_s3fifo(struct item *item)
{
	if (item->in_fifo) {
		weft__s3fifo_hit(&item->entry);
		return true;
	}
	if (fifo.small.count + fifo.main.count == CAPACITY) {
		struct s3fifo_entry *victim = weft__s3fifo_victim(&fifo, &(struct s3fifo_scan){0}, is_unpinned, NULL);

		weft__s3fifo_remove(&fifo, victim, true);
		WEFT_CONTAINER_OF(victim, struct item, entry)->in_fifo = false;
	}
	weft__s3fifo_insert(&fifo, &item->entry);
	item->in_fifo = true;
	return false;
}

static bool request_lru(struct item *item)
{
	bool hit = item->in_lru;

	if (hit)
		weft_list_remove(&item->lru_link);
	else if (lru_count == CAPACITY)
		WEFT_CONTAINER_OF(weft_list_pop_front(&lru), struct item, lru_link)->in_lru = false;
	else
		lru_count++;
	weft_list_push_back(&lru, &item->lru_link);
	item->in_lru = true;
	return hit;
}

/* Zipf with exponent 1, by bisecting its cumulative weights. */
static unsigned int draw(struct weft_random *random, const double *cumulative)
{
	double point = weft_random_unit(random) * cumulative[POPULAR - 1];
	unsigned int low = 0, high = POPULAR - 1;

	while (low < high) {
		unsigned int middle = (low + high) / 2;

		if (cumulative[middle] < point)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static void it_hits_more_than_lru_on_a_zipf_trace_with_scans(void)
{
	static double cumulative[POPULAR];
	unsigned int fifo_hits = 0, lru_hits = 0;
	struct weft_random random;

	set_up();
	weft_random_seed(&random, suite_seed());
	for (unsigned int i = 0; i < POPULAR; i++)
		cumulative[i] = (i ? cumulative[i - 1] : 0) + 1.0 / (i + 1);
	for (unsigned int round = 0; round < ROUNDS; round++)
		for (unsigned int i = 0; i < ROUND_REQUESTS + SCAN_LENGTH; i++) {
			struct item *item =
				&items[i < ROUND_REQUESTS ? draw(&random, cumulative)
							  : POPULAR + round * SCAN_LENGTH + i - ROUND_REQUESTS];

			fifo_hits += request_s3fifo(item);
			lru_hits += request_lru(item);
		}
	printf("hits: S3-FIFO %u, LRU %u ", fifo_hits, lru_hits);
	CU_ASSERT(fifo_hits > lru_hits + lru_hits / 10);
	weft__s3fifo_fini(&fifo);
}

static void a_scan_displaces_nothing_that_was_hit_or_is_pinned(void)
{
	set_up();
	items[0].pinned = true;
	request_s3fifo(&items[0]);
	for (unsigned int i = 0; i < CAPACITY; i++)
		request_s3fifo(&items[1 + i / 2]);
	for (unsigned int i = POPULAR; i < SUITE_COUNT(items); i++)
		request_s3fifo(&items[i]);
	for (unsigned int i = 0; i <= CAPACITY / 2; i++)
		CU_ASSERT(items[i].in_fifo);
	weft__s3fifo_fini(&fifo);
}

static void an_entry_that_returns_soon_goes_to_the_main_queue(void)
{
	set_up();
	for (unsigned int i = 0; i <= CAPACITY; i++)
		request_s3fifo(&items[i]);
	CU_ASSERT_FALSE(items[0].in_fifo);
	weft__s3fifo_insert(&fifo, &items[0].entry);
	CU_ASSERT(items[0].entry.in_main);
	weft__s3fifo_fini(&fifo);
}

static void there_is_no_victim_if_none_is_eligible(void)
{
	set_up();
	for (unsigned int i = 0; i < 30; i++) {
		items[i % 20].pinned = true;
		request_s3fifo(&items[i % 20]);
	}
	CU_ASSERT_PTR_NULL(weft__s3fifo_victim(&fifo, &(struct s3fifo_scan){0}, is_unpinned, NULL));
	items[3].pinned = false;
	CU_ASSERT_PTR_EQUAL(weft__s3fifo_victim(&fifo, &(struct s3fifo_scan){0}, is_unpinned, NULL), &items[3].entry);
	weft__s3fifo_fini(&fifo);
}

static bool count_and_test(struct s3fifo_entry *entry, void *count)
{
	++*(unsigned int *)count;
	return is_unpinned(entry, NULL);
}

static void a_series_of_evictions_tests_each_entry_once(void)
{
	unsigned int tests = 0, evictions = 0;
	struct s3fifo_scan scan = {0};
	struct s3fifo_entry *victim;

	set_up();
	for (unsigned int i = 0; i < 200; i++) {
		items[i].pinned = i < 100;
		weft__s3fifo_insert(&fifo, &items[i].entry);
		if (!items[i].pinned)
			weft__s3fifo_hit(&items[i].entry);
	}
	for (; (victim = weft__s3fifo_victim(&fifo, &scan, count_and_test, &tests)); evictions++)
		weft__s3fifo_remove(&fifo, victim, true);
	CU_ASSERT_EQUAL(evictions, 100);
	CU_ASSERT_EQUAL(tests, 200);
	weft__s3fifo_fini(&fifo);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(it_hits_more_than_lru_on_a_zipf_trace_with_scans),
		SUITE_CASE(a_scan_displaces_nothing_that_was_hit_or_is_pinned),
		SUITE_CASE(an_entry_that_returns_soon_goes_to_the_main_queue),
		SUITE_CASE(there_is_no_victim_if_none_is_eligible),
		SUITE_CASE(a_series_of_evictions_tests_each_entry_once),
	};

	return suite_main("s3fifo", cases, SUITE_COUNT(cases), argc, argv);
}
