/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The name backend of a holder that is in no cluster: a table in its memory.
 */
#include "holder/holder.h"

#include <time.h>

#define NAMES_PER_USER_MAX 16384

struct name_entry {
	struct weft_hash_node node;
	struct cache_user *user;
	struct weft_cache_name value;
	char name[];
};

static struct name_entry *find(struct weft_cache_holder *holder, const char *name)
{
	WEFT_HASH_FOR_EACH(node, &holder->names, weft_hash_table_hash(&holder->names, name, strlen(name)))
		if (strcmp(WEFT_CONTAINER_OF(node, struct name_entry, node)->name, name) == 0)
			return WEFT_CONTAINER_OF(node, struct name_entry, node);
	return NULL;
}

static void get(void *holder, const char *name, struct weft_cache_name_call *call)
{
	struct name_entry *entry = find(holder, name);

	weft_cache_name_call_done(call, 0, entry ? &entry->value : NULL);
}

static int create(struct weft_cache_holder *holder, const char *name, uint32_t uid, struct name_entry **out)
{
	struct cache_user *user = weft__holder_user(holder, uid);
	size_t len = strlen(name);
	struct name_entry *entry;

	if (!user || !weft_hash_table_reserve(&holder->names, holder->names.count + 1))
		return weft__holder_no_memory();
	if (user->names == NAMES_PER_USER_MAX)
		return weft_set_error(WEFT_EQUOTA, "user %u has %d names in the cache; remove some", uid,
				      NAMES_PER_USER_MAX);
	entry = calloc(1, sizeof *entry + len + 1);
	if (!entry)
		return weft__holder_no_memory();
	memcpy(entry->name, name, len + 1);
	entry->user = user;
	user->names++;
	weft_hash_table_insert(&holder->names, &entry->node, weft_hash_table_hash(&holder->names, name, len));
	*out = entry;
	return 0;
}

/* Versions start from the time of day in microseconds, so that a restarted holder does not repeat them. */
static uint64_t next_version(struct weft_cache_holder *holder)
{
	struct timespec now;

	if (!holder->name_version && clock_gettime(CLOCK_REALTIME, &now) == 0)
		holder->name_version = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
	return ++holder->name_version;
}

static void set(void *user, const char *name, const struct weft_cache_name *value, uint64_t if_version,
		struct weft_cache_name_call *call)
{
	struct weft_cache_holder *holder = user;
	struct name_entry *entry = find(holder, name);
	int rc = 0;

	if ((entry ? entry->value.version : 0) != if_version)
		rc = weft_set_error(WEFT_ECONFLICT, "the name %s has just been changed", name);
	else if (value && !entry)
		rc = create(holder, name, value->owner, &entry);
	if (rc == 0 && entry && value) {
		entry->value = *value;
		entry->value.version = next_version(holder);
	} else if (rc == 0 && entry) {
		weft_hash_table_remove(&holder->names, &entry->node);
		entry->user->names--;
		free(entry);
		entry = NULL;
	}
	weft_cache_name_call_done(call, rc, entry ? &entry->value : NULL);
	weft_cache_holder_name_changed(holder, name);
}

static void list(void *user, weft_cache_name_fn *visit, void *visit_user, struct weft_cache_name_call *call)
{
	const struct weft_hash_table *names = &((struct weft_cache_holder *)user)->names;
	int rc = 0;

	for (size_t i = 0; i < names->bucket_count; i++)
		for (struct weft_hash_node *node = names->buckets[i].first; node && rc == 0; node = node->next) {
			const struct name_entry *entry = WEFT_CONTAINER_OF(node, struct name_entry, node);

			rc = visit(entry->name, &entry->value, visit_user);
		}
	weft_cache_name_call_done(call, rc, NULL);
}

const struct weft_cache_name_backend weft__name_table = {sizeof weft__name_table, get, set, list};

static void free_entry(struct weft_hash_node *node)
{
	free(WEFT_CONTAINER_OF(node, struct name_entry, node));
}

void weft__name_table_fini(struct weft_cache_holder *holder)
{
	weft_hash_table_fini(&holder->names, free_entry);
}
