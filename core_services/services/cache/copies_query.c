/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query "copies", which finds the blobs that only one host has. With {"all": true}, it covers named blobs too.
 *
 *     hosts    the names of those that have listed their blobs, as keys
 *     blobs    the host of each pinned blob, or true if there are several; "cached" is the same for all blobs
 *     wanted   the blobs that a name or a cluster-wide pin points to, as keys
 */
#include "cache_pins.h"

#include <weft_internal/query.h>

#define KEY_DIGITS 16 /* a whole id would let the asker read the blob */

struct blob_listing {
	json_t *blobs, *cached, *host;
};

static void add(json_t *table, const struct weft_blob_id *id, json_t *value)
{
	if (table)
		json_object_setn(table, weft_blob_id_format(id, (char[WEFT_BLOB_ID_TEXT_BYTES]){0}), KEY_DIGITS, value);
}

static void add_blob(const struct weft_blob_id *id, bool is_pinned, void *user)
{
	const struct blob_listing *listing = user;

	add(is_pinned ? listing->blobs : NULL, id, listing->host);
	add(listing->cached, id, listing->host);
}

static json_t *answer(const json_t *request, void *user)
{
	struct cache_pins *pins = user;
	bool wants_all = json_is_true(json_object_get(request, "all"));
	struct blob_listing listing = {json_object(), wants_all ? json_object() : NULL, json_string(pins->member)};
	json_t *wanted = json_object(), *hosts = json_object();

	if (pins->cluster && !pins->cannot_list && weft_cache_cluster_blobs(pins->cluster, add_blob, &listing))
		json_object_set(hosts, pins->member, json_true());
	pthread_mutex_lock(&pins->lock);
	for (size_t i = 0; wants_all && i < pins->list.count; i++)
		add(wanted, &pins->list.items[i].id, json_true());
	pthread_mutex_unlock(&pins->lock);
	json_decref(listing.host);
	return json_pack("{so so so* so}", "hosts", hosts, "blobs", listing.blobs, "cached", listing.cached, "wanted",
			 wanted);
}

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	json_t *merged = json_pack("{s{} s{} s{} s{}}", "hosts", "blobs", "cached", "wanted"), *table, *value;
	const char *name, *key;

	(void)request, (void)user;
	json_object_foreach(merged, name, table)
		for (size_t i = 0; i < json_array_size(answers); i++)
			json_object_foreach(json_object_get(json_array_get(answers, i), name), key, value)
				json_object_set(table, key, json_object_get(table, key) ? json_true() : value);
	return merged;
}

void cache_copies_query_add(struct queries *queries, struct cache_pins *pins, const char *member)
{
	pins->member = member;
	queries_add_kind(queries,
			 &(struct query_kind){
				 .name = "copies", .answer = answer, .merge = merge, .is_open = true, .user = pins});
}
