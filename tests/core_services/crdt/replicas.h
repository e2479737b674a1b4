/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes, reads and compares the simulated replicas.
 */
#ifndef TESTS_CRDT_REPLICAS_H
#define TESTS_CRDT_REPLICAS_H

#include "network.h"

#include <CUnit/CUnit.h>
#include <inttypes.h>
#include <stdio.h>
#include <weft/hash.h>

/* Everything that a store holds, and not by the hash that the replicas use. */
static uint64_t fingerprint(const struct crdt_store *store)
{
	uint64_t hash = 0;

	for (size_t i = 0; i < store->entries.count; i++) {
		const struct crdt_record *entry = store->entries.at[i];

		hash = weft_hash_u64(hash) + weft_hash_bytes(entry, offsetof(struct crdt_record, conflicts)) +
		       weft_hash_bytes(entry->text, entry->size - sizeof *entry);
	}
	for (size_t i = 0; i < store->origins.count; i++) {
		const struct crdt_origin *origin = store->origins.at[i];

		for (size_t j = 0; j < origin->seen.count; j++)
			hash = weft_hash_u64(hash + origin->replica) +
			       weft_hash_bytes(origin->seen.at[j], sizeof(struct crdt_range));
	}
	return hash;
}

static bool have_converged(void)
{
	for (unsigned int i = 1; i < HOSTS; i++)
		if (fingerprint(&replicas[i].store) != fingerprint(&replicas[0].store))
			return false;
	return true;
}

static void heal(void)
{
	memset(net.side, 0, sizeof net.side);
	for (unsigned int i = 0; i < 1000 && !have_converged(); i++)
		run(10);
	CU_ASSERT_TRUE_FATAL(have_converged());
}

static inline void partition(void)
{
	net.side[0] = net.side[1] = 1;
}

static int try_write(unsigned int host, enum weft_state_type type, const char *name, const char *key, const char *value)
{
	return weft__crdt_write(at(host), &(struct weft_state_item){name, key, value, strlen(value), .type = type});
}

static inline void put(unsigned int host, enum weft_state_type type, const char *name, const char *key,
		       const char *value)
{
	CU_ASSERT_EQUAL_FATAL(try_write(host, type, name, key, value), 0);
}

static void increment(unsigned int host, int64_t amount)
{
	const struct weft_state_item item = {"counter", "", .count = amount, .type = WEFT_STATE_COUNTER};

	CU_ASSERT_EQUAL_FATAL(weft__crdt_write(at(host), &item), 0);
}

static void print_item(const struct weft_state_item *item, void *stream)
{
	if (item->type == WEFT_STATE_COUNTER)
		fprintf(stream, "%" PRId64, item->count);
	else
		fprintf(stream, "%s=%s%.*s ", item->key, (const char *)item->value, (int)item->conflicts, "!!!!!");
}

/* Each item as "key=value ", with a ! for each conflict. */
static const char *show(unsigned int host, const char *pattern, enum weft_state_rule rule)
{
	static char text[256];
	FILE *stream = fmemopen(text, sizeof text, "w");

	text[0] = '\0';
	weft__crdt_read(&replicas[host].store, pattern, rule, print_item, stream);
	fclose(stream);
	return text;
}

#endif
