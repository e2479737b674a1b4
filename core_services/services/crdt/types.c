/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The types, as ways to write and read entries. A write adds one entry and removes those of the same key that it has seen, so
 * concurrent writes stay side by side and survive a concurrent removal. A register is a map with the one key "", and a set is a
 * map without values.
 *
 * A counter has a running total for each replica. Totals are never merged: no replica can know that a later one is not on its way.
 * Version 0.1.0 starts a total in each weekly epoch, and folds old ones into a base entry, which has a value and stands for all
 * epochs before its own. Only the best base counts.
 */
#include "crdt/compensation.h"
#include "crdt/replica.h"
#include "crdt/tombstones.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>

/* Adjacent entries of the store. */
struct entry_span {
	size_t first, end;
};

static struct crdt_record *entry_at(const struct crdt_store *store, size_t index)
{
	return store->entries.at[index];
}

/* The entries of one key; with key NULL, of the whole name. */
static struct entry_span find(const struct crdt_store *store, const char *name, uint64_t type, const char *key)
{
	struct entry_span span;

	span.first = weft__crdt_seek(store, name, type, key ?: "");
	for (span.end = span.first; span.end < store->entries.count; span.end++) {
		const struct crdt_record *entry = entry_at(store, span.end);

		if (strcmp(entry->text, name) != 0 ||
		    (key && (entry->type != type || strcmp(crdt_key(entry), key) != 0)))
			break;
	}
	return span;
}

static struct entry_span key_at(const struct crdt_store *store, size_t index)
{
	const struct crdt_record *entry = entry_at(store, index);

	return find(store, entry->text, entry->type, crdt_key(entry));
}

static struct entry_span match(const struct crdt_store *store, const char *pattern)
{
	char name[WEFT_STATE_NAME_MAX + 2] = "";
	size_t len = MIN(strcspn(pattern, "*"), WEFT_STATE_NAME_MAX), first;

	memcpy(name, pattern, len);
	first = weft__crdt_seek(store, name, 0, "");
	name[len] = pattern[len] ? '\x7f' : '\1'; /* after, or before, every character of a name */
	return (struct entry_span){first, weft__crdt_seek(store, name, 0, "")};
}

static bool is_later(const struct crdt_record *a, const struct crdt_record *b)
{
	return a->time_ns != b->time_ns ? a->time_ns > b->time_ns : a->dot.replica > b->dot.replica;
}

/* ---- counters ---- */

static const struct crdt_record *best_base(const struct crdt_store *store, struct entry_span span)
{
	const struct crdt_record *best = NULL;

	for (size_t i = span.first; i < span.end; i++) {
		const struct crdt_record *entry = entry_at(store, i);

		if (entry->value_bytes &&
		    (!best || entry->epoch > best->epoch || (entry->epoch == best->epoch && is_later(entry, best))))
			best = entry;
	}
	return best;
}

static __int128 counter_sum(const struct crdt_store *store, struct entry_span span)
{
	const struct crdt_record *base = best_base(store, span), *newer = NULL;
	__int128 sum = base ? base->amount : 0;

	for (size_t i = span.end; i-- > span.first;) {
		const struct crdt_record *entry = entry_at(store, i);

		if (entry->value_bytes || (base && entry->epoch < base->epoch))
			continue;
		if (crdt_is_compensation(entry)) {
			sum += weft__crdt_compensation_counts(store, entry) ? entry->amount : 0;
			continue;
		}
		/* The removal of a replica's earlier total may still be missing. */
		if (!newer || newer->dot.replica != entry->dot.replica || newer->epoch != entry->epoch)
			sum += entry->amount;
		newer = entry;
	}
	return sum;
}

/* Concurrent increments that each fit can add up to more. */
static int64_t saturate(__int128 sum)
{
	return (int64_t)MAX(MIN(sum, INT64_MAX), INT64_MIN);
}

static bool is_own_total(const struct crdt_replica *replica, const struct crdt_record *entry)
{
	return entry->dot.replica == replica->id && !crdt_is_compensation(entry);
}

static int continue_total(const struct crdt_replica *replica, struct entry_span span, struct crdt_record *total)
{
	__int128 sum = counter_sum(&replica->store, span) + total->amount;
	bool overflows = total->amount > 0 ? sum > INT64_MAX : total->amount < 0 && sum < INT64_MIN;

	total->epoch = weft__crdt_new_share_id(replica);
	for (size_t i = span.first; i < span.end; i++) {
		const struct crdt_record *entry = entry_at(&replica->store, i);

		if (!is_own_total(replica, entry))
			continue;
		total->epoch = entry->epoch;
		overflows |= __builtin_add_overflow(total->amount, entry->amount, &total->amount);
	}
	if (overflows)
		return weft_set_error(WEFT_ERANGE,
				      "%s: the counter, or this host's share of it, would overflow 64 bits",
				      total->text);
	return 0;
}

size_t weft__crdt_count_overflows(const struct crdt_store *store)
{
	size_t count = 0;

	for (size_t i = 0; i < store->entries.count; i++) {
		struct entry_span span;
		__int128 sum;

		if (entry_at(store, i)->type != WEFT_STATE_COUNTER)
			continue;
		span = key_at(store, i);
		sum = counter_sum(store, span);
		count += sum != saturate(sum);
		i = span.end - 1;
	}
	return count;
}

/* ---- writing ---- */

static bool has_type(const struct crdt_store *store, const char *name, uint64_t type, uint64_t last_type)
{
	size_t i = weft__crdt_seek(store, name, type, "");

	return i < store->entries.count && strcmp(entry_at(store, i)->text, name) == 0 &&
	       entry_at(store, i)->type <= last_type;
}

static int check_write(const struct crdt_store *store, const struct weft_state_item *item)
{
	bool has_keys = item->type == WEFT_STATE_MAP || item->type == WEFT_STATE_SET;

	if (strchr(item->name, '*'))
		return weft_set_error(WEFT_EINVAL, "%s: a change needs a name without *", item->name);
	if (has_keys == !*item->key || (item->type >= WEFT_STATE_SET && item->len_bytes))
		return weft_set_error(WEFT_EINVAL, "%s: a map's key or a set's element must not be empty", item->name);
	if (has_type(store, item->name, 0, WEFT_STATE_COUNTER) && !has_type(store, item->name, item->type, item->type))
		return weft_set_error(WEFT_EINVAL, "%s has another type: remove it first, or use another name",
				      item->name);
	return 0;
}

static int check_tombstones(const struct crdt_store *store, const char *name)
{
	if (store->tombstones < CRDT_TOMBSTONES_MAX)
		return 0;
	return weft_set_error(
		WEFT_EQUOTA,
		"%s: no other host has accepted this host's last 131,072 removals and overwrites: check the access rules",
		name);
}

static bool replaces(const struct crdt_replica *replica, const struct crdt_record *record,
		     const struct crdt_record *old)
{
	if (old->dot.replica == record->dot.replica && old->dot.seq == record->dot.seq)
		return false;
	return record->type != WEFT_STATE_COUNTER || is_own_total(replica, old);
}

/* Nothing may fail once the new entry is committed, or a program that retries would increment twice. */
static int overwrite(struct crdt_replica *replica, struct entry_span span, struct crdt_record *record)
{
	struct crdt_store *store = &replica->store;
	int rc = 0;

	for (size_t i = span.first; rc == 0 && i < span.end; i++)
		if (replaces(replica, record, entry_at(store, i)))
			rc = weft__crdt_reserve_removal(replica, entry_at(store, i));
	rc = rc ?: weft__crdt_commit(replica, record);
	for (size_t i = span.end + 1; rc == 0 && i-- > span.first;)
		if (replaces(replica, record, entry_at(store, i)))
			rc = weft__crdt_commit_removal(replica, entry_at(store, i));
	weft__crdt_free_spares(store);
	return rc;
}

int weft__crdt_write(struct crdt_replica *replica, const struct weft_state_item *given)
{
	const struct crdt_store *store = &replica->store;
	struct weft_state_item item = *given;
	union crdt_record_buffer buffer;
	struct crdt_record *record = &buffer.record;
	struct entry_span span = find(store, item.name, item.type, item.key);
	size_t old_bytes = 0;
	int rc;

	item.host = replica->host;
	rc = check_write(store, &item) ?: weft__crdt_encode(&item, &buffer);
	if (rc == 0 && item.type == WEFT_STATE_COUNTER)
		rc = continue_total(replica, span, record);
	if (rc != 0)
		return rc;
	for (size_t i = span.first; i < span.end; i++)
		if (replaces(replica, record, entry_at(store, i)))
			old_bytes += entry_at(store, i)->size;
	if ((!old_bytes && store->entries.count >= CRDT_ENTRIES_MAX) ||
	    (record->size > old_bytes && store->bytes + record->size - old_bytes > CRDT_BYTES_MAX))
		return weft_set_error(WEFT_EQUOTA,
				      "%s: the replicated data is at its limit of 65,536 entries or 8 MiB: remove some",
				      item.name);
	return (old_bytes ? check_tombstones(store, item.name) : 0) ?: overwrite(replica, span, record);
}

int weft__crdt_remove(struct crdt_replica *replica, const char *name, const char *key)
{
	uint64_t changes = replica->store.changes;
	int rc = check_tombstones(&replica->store, name);

	for (uint64_t type = WEFT_STATE_REGISTER; type <= WEFT_STATE_COUNTER; type++) {
		struct entry_span span = find(&replica->store, name, type, *key ? key : NULL);

		while (rc == 0 && span.end > span.first)
			rc = weft__crdt_remove_entry(replica, entry_at(&replica->store, --span.end));
	}
	if (rc == 0 && changes == replica->store.changes)
		return weft_set_error(WEFT_ENOENT, "%s%s%.80s does not exist on this host", name, *key ? " " : "", key);
	return rc;
}

/* ---- reading ---- */

static int compare_bytes(const struct crdt_record *a, const struct crdt_record *b)
{
	return memcmp(crdt_value(a), crdt_value(b), MIN(a->value_bytes, b->value_bytes))
		       ?: a->value_bytes - b->value_bytes;
}

static bool parse_number(const struct crdt_record *entry, long double *number)
{
	const char *text = crdt_value(entry);
	char *end;

	*number = strtold(text, &end);
	return end > text && end == text + entry->value_bytes && !text[strspn(text, "0123456789+-.eE")];
}

static int compare_values(const struct crdt_record *a, const struct crdt_record *b)
{
	long double x, y;
	bool is_a_number = parse_number(a, &x), is_b_number = parse_number(b, &y);

	if (is_a_number != is_b_number)
		return is_a_number ? -1 : 1;
	return (is_a_number ? (x > y) - (x < y) : 0) ?: compare_bytes(a, b);
}

static bool is_preferred(const struct crdt_record *a, const struct crdt_record *b, enum weft_state_rule rule)
{
	if (rule == WEFT_STATE_MIN || rule == WEFT_STATE_MAX)
		return rule == WEFT_STATE_MIN ? compare_values(a, b) < 0 : compare_values(a, b) > 0;
	return is_later(a, b);
}

/* Of equal values the latest stands for all, and so does a replica's latest write for those whose removal is still missing. */
static bool is_hidden(const struct crdt_store *store, struct entry_span span, const struct crdt_record *entry)
{
	for (size_t i = span.first; i < span.end; i++) {
		const struct crdt_record *other = entry_at(store, i);

		if (is_later(other, entry) &&
		    (other->dot.replica == entry->dot.replica || !compare_bytes(other, entry)))
			return true;
	}
	return false;
}

/* The best of the values that rank below previous, or NULL. */
static const struct crdt_record *next_value(const struct crdt_store *store, struct entry_span span,
					    enum weft_state_rule rule, const struct crdt_record *previous)
{
	const struct crdt_record *best = NULL;

	for (size_t i = span.first; i < span.end; i++) {
		const struct crdt_record *entry = entry_at(store, i);

		if ((!previous || is_preferred(previous, entry, rule)) && (!best || is_preferred(entry, best, rule)) &&
		    !is_hidden(store, span, entry))
			best = entry;
	}
	return best;
}

static struct weft_state_item item_of(const struct crdt_store *store, struct entry_span span,
				      const struct crdt_record *entry)
{
	struct weft_state_item item = weft__crdt_item(entry);

	item.conflicts = 0;
	if (item.type == WEFT_STATE_COUNTER) {
		item.count = saturate(counter_sum(store, span));
		item.value = "";
		item.len_bytes = 0;
	}
	for (size_t i = span.first; item.type <= WEFT_STATE_MAP && i < span.end; i++)
		item.conflicts += entry_at(store, i) != entry && !is_hidden(store, span, entry_at(store, i));
	return item;
}

void weft__crdt_read(const struct crdt_store *store, const char *pattern, enum weft_state_rule rule,
		     crdt_item_fn *visit, void *user)
{
	for (struct entry_span all = match(store, pattern), span; all.first < all.end; all.first = span.end) {
		const struct crdt_record *entry = NULL;

		span = key_at(store, all.first);
		while ((entry = next_value(store, span, rule, entry))) {
			struct weft_state_item item = item_of(store, span, entry);

			visit(&item, user);
			if (rule != WEFT_STATE_ALL || !item.conflicts)
				break;
		}
	}
}

uint64_t weft__crdt_version(const struct crdt_store *store, const char *pattern)
{
	uint64_t version = 0;

	for (struct entry_span span = match(store, pattern); span.first < span.end; span.first++)
		version += weft_hash_u64(entry_at(store, span.first)->dot.replica +
					 entry_at(store, span.first)->dot.seq);
	return version | 1;
}

void weft__crdt_scan_conflicts(struct crdt_replica *replica)
{
	const struct crdt_store *store = &replica->store;

	replica->conflicts = 0;
	for (size_t i = 0; i + 1 < store->entries.count; i++) {
		struct weft_state_item item;
		struct entry_span span;

		if (entry_at(store, i)->type > WEFT_STATE_MAP ||
		    strcmp(crdt_key(entry_at(store, i)), crdt_key(entry_at(store, i + 1))) != 0 ||
		    strcmp(entry_at(store, i)->text, entry_at(store, i + 1)->text) != 0)
			continue;
		span = key_at(store, i);
		item = item_of(store, span, next_value(store, span, WEFT_STATE_LATEST, NULL));
		replica->conflicts += item.conflicts > 0;
		for (size_t j = span.first; item.conflicts && j < span.end; j++)
			if (entry_at(store, j)->dot.replica == replica->id &&
			    !(entry_at(store, j)->conflicts & CRDT_CONFLICT_REPORTED)) {
				entry_at(store, j)->conflicts |= CRDT_CONFLICT_REPORTED;
				replica->on_conflict(&item, replica->user);
			}
		i = span.end - 1;
	}
}
