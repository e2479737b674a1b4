/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A repeated connect request gets the same reply, and makes no second path. As with a port's tables, one host may have
 * as many slots as are still free.
 */
#include "path/handshake/accepted.h"

#include "path/device.h"
#include "path/free_list.h"
#include "path/table.h"

#include <stdlib.h>
#include <string.h>
#include <weft_internal/hash_table.h>

#define SLOTS 4096u
#define BUCKETS 1024u
#define RECENT 256u /* entries that are searched for a simultaneous open; missing one costs only a handshake */

struct weft__accepted {
	struct weft_hash_node in_index;
	struct weft_list by_age; /* or free */
	struct weft_net_address from;
	struct weft__handshake answer;
	uint64_t incarnation;
	uint64_t from_path;
	uint32_t source;
	bool is_shared_link;
	uint64_t until_ns;
};
/* Not touched until the first request arrives. */
struct accepted_entries {
	struct weft_hash_bucket buckets[BUCKETS];
	uint16_t has[WEFT__SOURCES];
	struct weft__accepted slots[SLOTS];
};

struct weft__accepted_table {
	struct weft_hash_table index;
	struct weft_list by_age;
	struct weft__free_list free;
	struct accepted_entries *entries;
};

struct weft__accepted_table *weft__accepted_new(const uint64_t key[2])
{
	struct weft__accepted_table *table = calloc(1, sizeof *table);

	if (!table || !(table->entries = weft__table_new(1, sizeof *table->entries))) {
		free(table);
		return NULL;
	}
	weft_hash_table_init_fixed(&table->index, table->entries->buckets, BUCKETS);
	memcpy(table->index.key, key, sizeof table->index.key);
	weft_list_init(&table->by_age);
	weft__free_list_init(&table->free, &table->entries->slots[0].by_age, sizeof(struct weft__accepted), SLOTS);
	return table;
}

void weft__accepted_free(struct weft__accepted_table *table)
{
	if (table)
		weft__table_free(table->entries, 1, sizeof *table->entries);
	free(table);
}

static uint64_t hash_of(const struct weft__path_device *device, const struct weft__handshake *request,
			const struct weft_net_address *from)
{
	unsigned char bytes[sizeof *from + 16];

	memcpy(bytes, from, sizeof *from);
	memcpy(bytes + sizeof *from, &request->incarnation, 8);
	memcpy(bytes + sizeof *from + 8, &request->from_path, 8);
	return weft_hash_table_hash(&device->accepted->index, bytes, sizeof bytes);
}

/* While there is plenty of space, a reply outlasts its cookie: after an outage, the connector may repeat its request much later. */
static bool is_kept(const struct weft__path_device *device, const struct weft__accepted *accepted, uint64_t now_ns)
{
	return now_ns <
	       accepted->until_ns + (device->accepted->index.count < SLOTS / 4 ? device->opts.connect_timeout_ns : 0);
}

const struct weft__handshake *weft__accepted_find(const struct weft__path_device *device,
						  const struct weft__handshake *request,
						  const struct weft_net_address *from)
{
	uint64_t now_ns = weft__device_now(device);

	WEFT_HASH_FOR_EACH(at, &device->accepted->index, hash_of(device, request, from)) {
		const struct weft__accepted *accepted = WEFT_CONTAINER_OF(at, struct weft__accepted, in_index);

		if (is_kept(device, accepted, now_ns) && accepted->incarnation == request->incarnation &&
		    accepted->from_path == request->from_path && memcmp(&accepted->from, from, sizeof *from) == 0)
			return &accepted->answer;
	}
	return NULL;
}

bool weft__accepted_take_shared_link(struct weft__path_device *device, uint64_t incarnation)
{
	struct weft_list *all = &device->accepted->by_age, *at = all->prev;

	for (unsigned int i = 0; i < RECENT && at != all; i++, at = at->prev) {
		struct weft__accepted *accepted = WEFT_CONTAINER_OF(at, struct weft__accepted, by_age);

		if (accepted->is_shared_link && accepted->incarnation == incarnation) {
			accepted->is_shared_link = false;
			return is_kept(device, accepted, weft__device_now(device));
		}
	}
	return false;
}

static void forget_old(struct weft__path_device *device, uint64_t now_ns)
{
	struct weft__accepted_table *table = device->accepted;

	WEFT_LIST_FOR_EACH(at, &table->by_age) {
		struct weft__accepted *accepted = WEFT_CONTAINER_OF(at, struct weft__accepted, by_age);

		if (is_kept(device, accepted, now_ns))
			return;
		weft_hash_table_remove(&table->index, &accepted->in_index);
		weft_list_remove(&accepted->by_age);
		weft__free_list_put(&table->free, &accepted->by_age);
		table->entries->has[accepted->source]--;
	}
}

bool weft__accepted_has_space(struct weft__path_device *device, const struct weft_net_address *from)
{
	struct weft__accepted_table *table = device->accepted;
	unsigned int has;

	forget_old(device, weft__device_now(device));
	has = table->entries->has[weft__source_index(device, from)];
	return has ? has < SLOTS - table->index.count : table->index.count < SLOTS;
}

void weft__accepted_add(struct weft__path_device *device, const struct weft__handshake *request,
			const struct weft_net_address *from, const struct weft__handshake *answer)
{
	struct weft__accepted_table *table = device->accepted;
	struct weft__accepted *accepted = WEFT_CONTAINER_OF(weft__free_list_get(&table->free), struct weft__accepted,
							    by_age);

	*accepted = (struct weft__accepted){.from = *from,
					    .answer = *answer,
					    .incarnation = request->incarnation,
					    .from_path = request->from_path,
					    .source = weft__source_index(device, from),
					    .is_shared_link = request->features & WEFT__FEATURE_SHARED_LINK,
					    .until_ns = weft__device_now(device) + WEFT__COOKIE_LIFE_NS};
	weft_hash_table_insert(&table->index, &accepted->in_index, hash_of(device, request, from));
	weft_list_push_back(&table->by_age, &accepted->by_age);
	table->entries->has[accepted->source]++;
}
