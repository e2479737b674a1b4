/* SPDX-License-Identifier: Apache-2.0 */
#include "cache_pins.h"

#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft/problem.h>
#include <weft_internal/cache_names.h>

#define NAMES_MAX 4096
#define KEY_BYTES 2048 /* holds any key, or the search would not advance */
#define VALUE_BYTES 256
#define SCAN_INTERVAL_NS UINT64_C(50000000)
#define SCAN_INTERVAL_PER_KEY_NS UINT64_C(200000)

/* ---- on the overlay's thread ---- */

static void apply(struct weft_work_item *item, unsigned int events)
{
	struct cache_pins *pins = WEFT_CONTAINER_OF(item, struct cache_pins, change);
	int rc = 0;

	(void)events;
	pthread_mutex_lock(&pins->lock);
	if (pins->is_known)
		rc = weft_cache_cluster_set_pins(pins->cluster, pins->list.items, pins->list.count)
			     ?: weft_cache_cluster_set_removals(pins->cluster, pins->list.removals,
								pins->list.removal_count);
	pthread_mutex_unlock(&pins->lock);
	if (rc < 0)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "cache", "pins", WEFT_NEVER, "are not all applied: %s",
				   weft_last_error());
	else
		weft_problem_clear("cache", "pins");
}

void cache_pins_init(struct cache_pins *pins)
{
	pthread_mutex_init(&pins->lock, NULL);
	pins->change.run = apply;
}

void cache_pins_fini(struct cache_pins *pins)
{
	free(pins->list.items);
	free(pins->list.removals);
}

void cache_pins_attach(struct cache_pins *pins, struct weft_worker *worker, struct weft_cache_cluster *cluster)
{
	pthread_mutex_lock(&pins->lock);
	weft_work_cancel(worker, &pins->change);
	pins->worker = worker;
	pins->cluster = cluster;
	if (cluster)
		weft_work_post(worker, &pins->change, 1);
	pthread_mutex_unlock(&pins->lock);
}

/* ---- on the runner ---- */

static bool read_number(const struct weft_value *map, const char *key, uint32_t *out)
{
	struct weft_value value = weft_value_find(map, key);

	if (value.type != WEFT_VALUE_INTEGER || value.integer < 0 || value.integer > UINT32_MAX)
		return false;
	*out = (uint32_t)value.integer;
	return true;
}

static bool read_name(const struct weft_member *member, const char *path, struct weft_cache_cluster_pin *pin)
{
	struct weft_config_entry entry;
	char buffer[VALUE_BYTES];
	struct weft_value id;

	if (weft_member_config_get(member, WEFT_CACHE_NAMES_NAMESPACE, path, buffer, sizeof buffer, &entry) < 0)
		return false;
	pin->alias = pin->alias ?: entry.revision;
	id = weft_value_find(&entry.value, "id");
	return id.type == WEFT_VALUE_STRING && weft_blob_id_parse(id.string, &pin->id) == 0 &&
	       read_number(&entry.value, "owner", &pin->uid);
}

/* A pin of a name that does not exist waits for that name. */
static bool read_pin(const struct weft_member *member, const char *path, struct weft_cache_cluster_pin *pin)
{
	struct weft_config_entry entry;
	char buffer[VALUE_BYTES];

	if (weft_member_config_get(member, WEFT_CACHE_PINS_NAMESPACE, path, buffer, sizeof buffer, &entry) == 0) {
		struct weft_value copies = weft_value_find(&entry.value, "copies");
		bool is_all = copies.type == WEFT_VALUE_STRING && strcmp(copies.string, "all") == 0;

		pin->copies = WEFT_CACHE_ALL_HOSTS;
		pin->alias = entry.revision;
		if (read_number(&entry.value, "owner", &pin->uid) &&
		    (is_all || (read_number(&entry.value, "copies", &pin->copies) && pin->copies > 0 &&
				pin->copies <= WEFT_CACHE_COPIES_MAX)))
			return weft_blob_id_parse(path, &pin->id) == 0 || read_name(member, path, pin);
	}
	weft_problem_raise(WEFT_PROBLEM_WARNING, "cache key", "value", WEFT_NEVER,
			   "is not a valid pin: see `weft cache ls --pins`");
	return false;
}

static struct weft_cache_cluster_pin *make_room(struct pin_list *list)
{
	if (list->count == list->capacity) {
		struct weft_cache_cluster_pin *more = reallocarray(list->items, 2 * list->capacity + 16, sizeof *more);

		list->is_incomplete |= !more;
		if (!more)
			return NULL;
		list->items = more;
		list->capacity = 2 * list->capacity + 16;
	}
	return memset(&list->items[list->count], 0, sizeof *list->items);
}

static void scan(const struct weft_member *member, const char *prefix, size_t max_count,
		 bool (*read)(const struct weft_member *, const char *, struct weft_cache_cluster_pin *),
		 struct pin_list *list)
{
	char key[KEY_BYTES], after[KEY_BYTES] = "";
	const char *path = key + strlen(prefix);

	for (size_t i = 0; weft_member_config_next(member, prefix, after, key, sizeof key) == 0; i++) {
		struct weft_cache_cluster_pin *pin = make_room(list);

		if (i == max_count)
			return;
		stpcpy(after, key);
		if (!pin || strlen(path) > WEFT_CACHE_NAME_MAX || !read(member, path, pin))
			continue;
		for (size_t at = 0; path[at]; at++)
			pin->label[at] = (char)(path[at] == '%' ? '/' : path[at]);
		pin->alias = list->hides_names ? pin->alias : 0;
		list->count++;
	}
}

static void scan_removals(const struct weft_member *member, struct pin_list *list)
{
	static const char prefix[] = WEFT_CACHE_REMOVALS_NAMESPACE "/";
	char key[KEY_BYTES], after[KEY_BYTES] = "";

	for (size_t capacity = 0; weft_member_config_next(member, prefix, after, key, sizeof key) == 0;) {
		if (list->removal_count == capacity) {
			struct weft_cache_removal *more = reallocarray(list->removals, capacity = 2 * capacity + 16,
								       sizeof *more);

			list->is_incomplete |= !more;
			if (!more)
				return;
			list->removals = more;
		}
		stpcpy(after, key);
		list->removal_count += cache_removal_parse(key + strlen(prefix),
							   memset(&list->removals[list->removal_count], 0,
								  sizeof *list->removals));
	}
}

static bool is_equal(const void *left, size_t left_count, const void *right, size_t right_count, size_t item_bytes)
{
	return left_count == right_count && (!left_count || memcmp(left, right, left_count * item_bytes) == 0);
}

static void publish(struct cache_pins *pins, struct pin_list *list)
{
	struct pin_list old = pins->list;

	if (pins->is_known && old.hides_names == list->hides_names &&
	    is_equal(old.items, old.count, list->items, list->count, sizeof *old.items) &&
	    is_equal(old.removals, old.removal_count, list->removals, list->removal_count, sizeof *old.removals))
		return;
	pthread_mutex_lock(&pins->lock);
	pins->list = *list;
	pins->is_known = true;
	if (pins->cluster)
		weft_work_post(pins->worker, &pins->change, 1);
	pthread_mutex_unlock(&pins->lock);
	*list = old;
}

void cache_pins_follow(struct cache_pins *pins, struct weft_member *member, bool hides_names)
{
	uint64_t now_ns = weft_worker_now(weft_member_worker(member));
	uint64_t revision = weft_member_changes(member, 0, NULL, NULL), term = weft_member_leader_term(member);
	enum weft_member_phase phase = weft_member_phase(member);
	struct pin_list list = {.hides_names = hides_names};

	/* Until it first serves, the member replays old states. */
	if ((!pins->is_known && phase != WEFT_MEMBER_SERVING) || now_ns < pins->next_scan_ns ||
	    (pins->is_known && revision == pins->scanned_revision && term == pins->scanned_term &&
	     hides_names == pins->list.hides_names))
		return;
	weft_problem_clear("cache key", NULL);
	scan(member, WEFT_CACHE_PINS_NAMESPACE "/", SIZE_MAX, read_pin,
	     &list); /* ignoring one would release its copies */
	if (list.count > WEFT_CACHE_PINS_MAX)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache key", "count", WEFT_NEVER, "exceeds %d pins: end some",
				   WEFT_CACHE_PINS_MAX);
	if (term)
		scan(member, WEFT_CACHE_NAMES_NAMESPACE "/", NAMES_MAX, read_name, &list);
	scan_removals(member, &list);
	pins->next_scan_ns = now_ns + SCAN_INTERVAL_NS + (list.count + list.removal_count) * SCAN_INTERVAL_PER_KEY_NS;
	if (!list.is_incomplete) {
		publish(pins, &list);
		pins->scanned_revision = revision;
		pins->scanned_term = term;
	}
	free(list.items);
	free(list.removals);
}
