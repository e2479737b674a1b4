/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves the hashes against published values, since names hashed on one machine are compared on another, and the hash table.
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/hash.h>
#include <weft_internal/hash_table.h>

static void fnv1a_gives_the_published_values(void)
{
	CU_ASSERT_EQUAL(weft_hash_string(""), UINT64_C(0xcbf29ce484222325));
	CU_ASSERT_EQUAL(weft_hash_string("a"), UINT64_C(0xaf63dc4c8601ec8c));
	CU_ASSERT_EQUAL(weft_hash_string("foobar"), UINT64_C(0x85944171f73967e8));
	CU_ASSERT_EQUAL(weft_hash_bytes("foobarbaz", 6), weft_hash_string("foobar"));
}

static void neighbouring_numbers_land_far_apart(void)
{
	for (uint64_t i = 0; i < 1000; i++) {
		int changed = __builtin_popcountll(weft_hash_u64(i) ^ weft_hash_u64(i + 1));

		CU_ASSERT_TRUE(changed > 8 && changed < 56);
	}
}

#define NODES 300u
#define HASHES 100u

static unsigned int released;

static void release(struct weft_hash_node *node)
{
	(void)node;
	released++;
}

/* Node i has hash i % HASHES. Removes the middle one of each three, and expects the others in insertion order. */
static void check_and_empty(struct weft_hash_table *table, struct weft_hash_node *nodes)
{
	for (unsigned int hash = 0; hash < HASHES; hash++) {
		unsigned int i = hash;

		WEFT_HASH_FOR_EACH(node, table, hash) {
			CU_ASSERT_PTR_EQUAL(node, &nodes[i]);
			if (i / HASHES == 1)
				weft_hash_table_remove(table, node);
			i += HASHES;
		}
		CU_ASSERT_EQUAL(i, hash + NODES);
		CU_ASSERT_PTR_EQUAL(weft_hash_table_next(&nodes[hash]), &nodes[hash + 2 * HASHES]);
	}
	CU_ASSERT_PTR_NULL(weft_hash_table_first(table, HASHES));
	CU_ASSERT_EQUAL(table->count, NODES - HASHES);
	released = 0;
	weft_hash_table_fini(table, release);
	CU_ASSERT_EQUAL(released, NODES - HASHES);
	CU_ASSERT_PTR_NULL(weft_hash_table_first(table, 0));
}

static void a_table_grows_from_nothing_and_keeps_insertion_order(void)
{
	struct weft_hash_table table = {0};
	struct weft_hash_node nodes[NODES];

	CU_ASSERT_PTR_NULL(weft_hash_table_first(&table, 0));
	for (unsigned int i = 0; i < NODES; i++) {
		CU_ASSERT_TRUE(weft_hash_table_reserve(&table, i + 1));
		weft_hash_table_insert(&table, &nodes[i], i % HASHES);
	}
	CU_ASSERT_FALSE(weft_hash_table_reserve(&table, SIZE_MAX));
	CU_ASSERT_EQUAL(table.bucket_count, 512);
	check_and_empty(&table, nodes);
}

static void a_fixed_table_holds_more_nodes_than_buckets(void)
{
	struct weft_hash_bucket buckets[4] = {0};
	struct weft_hash_table table;
	struct weft_hash_node nodes[NODES];

	weft_hash_table_init_fixed(&table, buckets, 4);
	for (unsigned int i = 0; i < NODES; i++)
		weft_hash_table_insert(&table, &nodes[i], i % HASHES);
	CU_ASSERT_PTR_EQUAL(table.buckets, buckets);
	check_and_empty(&table, nodes);
}

static void the_hash_of_a_table_depends_on_its_key_alone(void)
{
	struct weft_hash_table a = {.key = {1, 2}}, b = {.key = {1, 2}}, c = {.key = {1, 3}};

	weft_hash_table_fini(&b, NULL);
	CU_ASSERT_EQUAL(weft_hash_table_hash(&a, "peer", 4), weft_hash_table_hash(&b, "peer", 4));
	CU_ASSERT_NOT_EQUAL(weft_hash_table_hash(&a, "peer", 4), weft_hash_table_hash(&c, "peer", 4));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(fnv1a_gives_the_published_values),
		SUITE_CASE(neighbouring_numbers_land_far_apart),
		SUITE_CASE(a_table_grows_from_nothing_and_keeps_insertion_order),
		SUITE_CASE(a_fixed_table_holds_more_nodes_than_buckets),
		SUITE_CASE(the_hash_of_a_table_depends_on_its_key_alone),
	};

	return suite_main("hash", cases, SUITE_COUNT(cases), argc, argv);
}
