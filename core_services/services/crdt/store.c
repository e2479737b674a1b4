/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/store.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

struct entry_key {
	const char *name, *key;
	uint64_t type;
	struct crdt_dot dot;
};

static size_t lower_bound(const struct crdt_index *index, bool (*is_before)(const void *item, const void *key),
			  const void *key)
{
	size_t low = 0, high = index->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (is_before(index->at[middle], key))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool reserve_more(struct crdt_index *index, size_t more)
{
	size_t capacity = 2 * (index->count + more);
	void **at;

	if (index->count + more <= index->capacity)
		return true;
	at = reallocarray(index->at, capacity, sizeof *at);
	if (at)
		*index = (struct crdt_index){at, index->count, capacity};
	return at != NULL;
}

static bool reserve(struct crdt_index *index)
{
	return reserve_more(index, 1);
}

static void insert(struct crdt_index *index, size_t position, void *item)
{
	memmove(index->at + position + 1, index->at + position, (index->count++ - position) * sizeof *index->at);
	index->at[position] = item;
}

static void *take(struct crdt_index *index, size_t position)
{
	void *item = index->at[position];

	memmove(index->at + position, index->at + position + 1, (--index->count - position) * sizeof *index->at);
	return item;
}

static void free_all(struct crdt_index *index)
{
	for (size_t i = 0; i < index->count; i++)
		free(index->at[i]);
	free(index->at);
}

static bool origin_is_before(const void *origin, const void *replica)
{
	return ((const struct crdt_origin *)origin)->replica < *(const uint64_t *)replica;
}

static bool range_is_before(const void *range, const void *seq)
{
	return ((const struct crdt_range *)range)->last < *(const uint64_t *)seq;
}

static bool seq_is_before(const void *entry, const void *seq)
{
	return ((const struct crdt_record *)entry)->dot.seq < *(const uint64_t *)seq;
}

static bool entry_is_before(const void *item, const void *key)
{
	const struct crdt_record *a = item;
	const struct entry_key *b = key;
	int order = strcmp(a->text, b->name) ?: COMPARE(a->type, b->type) ?: strcmp(crdt_key(a), b->key);

	return (order ?: COMPARE(a->dot.replica, b->dot.replica) ?: COMPARE(a->dot.seq, b->dot.seq)) < 0;
}

static size_t position_of(const struct crdt_store *store, const struct crdt_record *entry)
{
	return lower_bound(&store->entries, entry_is_before,
			   &(struct entry_key){entry->text, crdt_key(entry), entry->type, entry->dot});
}

size_t weft__crdt_seek(const struct crdt_store *store, const char *name, uint64_t type, const char *key)
{
	return lower_bound(&store->entries, entry_is_before, &(struct entry_key){name, key, type, {0, 0}});
}

size_t weft__crdt_seek_seq(const struct crdt_origin *origin, uint64_t seq)
{
	return lower_bound(&origin->entries, seq_is_before, &seq);
}

struct crdt_origin *weft__crdt_origin(const struct crdt_store *store, uint64_t replica)
{
	size_t i = lower_bound(&store->origins, origin_is_before, &replica);
	struct crdt_origin *origin = i < store->origins.count ? store->origins.at[i] : NULL;

	return origin && origin->replica == replica ? origin : NULL;
}

static struct crdt_origin *add_origin(struct crdt_store *store, uint64_t replica)
{
	struct crdt_origin *origin = reserve(&store->origins) ? calloc(1, sizeof *origin) : NULL;

	if (origin) {
		origin->replica = replica;
		insert(&store->origins, lower_bound(&store->origins, origin_is_before, &replica), origin);
	}
	return origin;
}

/* Adds the dots to the context. Returns whether any is new, or -WEFT_ENOMEM. */
static int add_range(struct crdt_index *seen, uint64_t first, uint64_t last)
{
	size_t i = lower_bound(seen, range_is_before, &(uint64_t){first - 1});
	struct crdt_range *range = i < seen->count ? seen->at[i] : NULL;

	if (range && range->first <= first && last <= range->last)
		return 0;
	if (!range || range->first > last + 1) {
		range = reserve(seen) ? malloc(sizeof *range) : NULL;
		if (!range)
			return -WEFT_ENOMEM;
		*range = (struct crdt_range){first, last};
		insert(seen, i, range);
	}
	*range = (struct crdt_range){MIN(range->first, first), MAX(range->last, last)};
	while (i + 1 < seen->count && ((struct crdt_range *)seen->at[i + 1])->first <= range->last + 1) {
		struct crdt_range *next = take(seen, i + 1);

		range->last = MAX(range->last, next->last);
		free(next);
	}
	return 1;
}

static int join_entry(struct crdt_store *store, struct crdt_origin *origin, const struct crdt_record *record)
{
	struct crdt_record *entry = reserve(&origin->entries) && reserve(&store->entries) ? malloc(record->size) : NULL;
	int rc = entry ? add_range(&origin->seen, record->dot.seq, record->dot.seq) : -WEFT_ENOMEM;

	if (rc <= 0) { /* a dot that was seen is either here or removed */
		free(entry);
		return rc;
	}
	memcpy(entry, record, record->size);
	entry->conflicts &= CRDT_WRITTEN_HERE;
	insert(&origin->entries, weft__crdt_seek_seq(origin, entry->dot.seq), entry);
	insert(&store->entries, position_of(store, entry), entry);
	origin->entries_hash += weft_hash_u64(entry->dot.seq);
	origin->written_ns = MAX(origin->written_ns, entry->time_ns);
	store->bytes += entry->size;
	return 1;
}

static int join_removal(struct crdt_store *store, struct crdt_origin *origin, const struct crdt_record *removal)
{
	size_t first = weft__crdt_seek_seq(origin, removal->dot.seq);
	int rc = add_range(&origin->seen, removal->dot.seq, removal->last);

	for (size_t i = weft__crdt_seek_seq(origin, removal->last + 1); rc >= 0 && i > first; i--) {
		struct crdt_record *entry = take(&origin->entries, i - 1);

		take(&store->entries, position_of(store, entry));
		origin->entries_hash -= weft_hash_u64(entry->dot.seq);
		store->bytes -= entry->size;
		free(entry);
		rc = 1;
	}
	return rc;
}

int weft__crdt_join(struct crdt_store *store, const struct crdt_record *record)
{
	struct crdt_origin *origin = weft__crdt_origin(store, record->dot.replica)
					     ?: add_origin(store, record->dot.replica);
	int rc = origin ? (record->type == CRDT_REMOVAL ? join_removal : join_entry)(store, origin, record)
			: -WEFT_ENOMEM;

	if (rc < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for replicated data");
	origin->changed_ns = MAX(origin->changed_ns, record->time_ns);
	store->changes += rc > 0;
	return 0;
}

/* The origin's first tombstone from seq on, or NULL. */
static const struct crdt_record *next_tombstone(const struct crdt_origin *origin, uint64_t seq)
{
	size_t i = lower_bound(&origin->tombstones, seq_is_before, &seq);

	return i < origin->tombstones.count ? origin->tombstones.at[i] : NULL;
}

static bool has_dot(const struct crdt_index *records, uint64_t seq)
{
	size_t i = lower_bound(records, seq_is_before, &seq);

	return i < records->count && ((const struct crdt_record *)records->at[i])->dot.seq == seq;
}

int weft__crdt_reserve_tombstone(struct crdt_store *store, uint64_t replica, size_t size)
{
	struct crdt_origin *origin = weft__crdt_origin(store, replica);
	bool has_room = origin && reserve(&store->spares) && reserve_more(&origin->tombstones, store->spares.count + 1);
	void *spare = has_room ? malloc(size) : NULL;

	if (!spare)
		return weft_set_error(WEFT_ENOMEM, "no memory for replicated data");
	store->spares.at[store->spares.count++] = spare;
	return 0;
}

void weft__crdt_free_spares(struct crdt_store *store)
{
	while (store->spares.count)
		free(store->spares.at[--store->spares.count]);
}

int weft__crdt_join_tombstone(struct crdt_store *store, const struct crdt_record *tombstone)
{
	struct crdt_origin *origin = weft__crdt_origin(store, tombstone->dot.replica)
					     ?: add_origin(store, tombstone->dot.replica);
	struct crdt_record *copy = NULL;
	int rc;

	if (origin && reserve(&origin->tombstones))
		copy = store->spares.count ? store->spares.at[--store->spares.count] : malloc(tombstone->size);
	if (!copy)
		return weft_set_error(WEFT_ENOMEM, "no memory for replicated data");
	rc = weft__crdt_join(store, tombstone);
	if (rc < 0 || has_dot(&origin->tombstones, tombstone->dot.seq)) {
		free(copy);
		return rc;
	}
	memcpy(copy, tombstone, tombstone->size);
	insert(&origin->tombstones, lower_bound(&origin->tombstones, seq_is_before, &copy->dot.seq), copy);
	store->tombstones++;
	return 0;
}

bool weft__crdt_confirm(struct crdt_store *store, const struct crdt_record *removal)
{
	struct crdt_origin *origin = store->tombstones ? weft__crdt_origin(store, removal->dot.replica) : NULL;
	struct crdt_index *index;
	size_t first, end;

	if (!origin)
		return false;
	index = &origin->tombstones;
	first = lower_bound(index, seq_is_before, &removal->dot.seq);
	end = lower_bound(index, seq_is_before, &(uint64_t){removal->last + 1});
	if (first == end)
		return false;
	for (size_t i = first; i < end; i++)
		free(index->at[i]);
	memmove(index->at + first, index->at + end, (index->count - end) * sizeof *index->at);
	index->count -= end - first;
	store->tombstones -= end - first;
	return true;
}

bool weft__crdt_has_accepted(const struct crdt_store *store, const struct crdt_record *record)
{
	const struct crdt_origin *origin = weft__crdt_origin(store, record->dot.replica);
	uint64_t seq = record->dot.seq, share_id = crdt_removed_share_id(record);
	const struct crdt_record *removed = share_id ? weft__crdt_removed_share(store, share_id) : NULL;
	size_t i = origin ? lower_bound(&origin->seen, range_is_before, &seq) : 0;

	if (share_id && (!removed || removed->dot.seq < seq)) /* it would subtract from a later version */
		return false;
	if (!origin || i == origin->seen.count || ((const struct crdt_range *)origin->seen.at[i])->first > seq)
		return false;
	return record->type != CRDT_REMOVAL || (!has_dot(&origin->entries, seq) && !has_dot(&origin->tombstones, seq));
}

static bool epoch_is_before(const void *record, const void *epoch)
{
	return ((const struct crdt_record *)record)->epoch < *(const uint64_t *)epoch;
}

static struct crdt_record *find_removed_share(const struct crdt_index *shares, uint64_t epoch)
{
	size_t i = lower_bound(shares, epoch_is_before, &epoch);
	struct crdt_record *found = i < shares->count ? shares->at[i] : NULL;

	return found && found->epoch == epoch ? found : NULL;
}

const struct crdt_record *weft__crdt_removed_share(const struct crdt_store *store, uint64_t epoch)
{
	return find_removed_share(&store->removed_shares, epoch);
}

size_t weft__crdt_seek_removed_share(const struct crdt_store *store, uint64_t epoch)
{
	return lower_bound(&store->removed_shares, epoch_is_before, &epoch);
}

static int compare_newest_first(const void *a, const void *b)
{
	return COMPARE((*(struct crdt_record *const *)b)->time_ns, (*(struct crdt_record *const *)a)->time_ns);
}

static int compare_epochs(const void *a, const void *b)
{
	return COMPARE((*(struct crdt_record *const *)a)->epoch, (*(struct crdt_record *const *)b)->epoch);
}

/* In batches, because it sorts twice. */
static void forget_oldest_shares(struct crdt_store *store)
{
	struct crdt_index *shares = &store->removed_shares;

	if (shares->count < CRDT_REMOVED_SHARES_MIN + CRDT_REMOVED_SHARES_MIN / 8)
		return;
	qsort(shares->at, shares->count, sizeof *shares->at, compare_newest_first);
	while (shares->count > CRDT_REMOVED_SHARES_MIN)
		free(shares->at[--shares->count]);
	store->oldest_removed_ns = ((const struct crdt_record *)shares->at[shares->count - 1])->time_ns;
	qsort(shares->at, shares->count, sizeof *shares->at, compare_epochs);
}

int weft__crdt_add_removed_share(struct crdt_store *store, const struct crdt_record *removed)
{
	struct crdt_index *shares = &store->removed_shares;
	struct crdt_record *copy = find_removed_share(shares, removed->epoch);

	if (copy) {
		if (removed->dot.seq > copy->dot.seq)
			*copy = *removed;
		return 0;
	}
	forget_oldest_shares(store);
	copy = reserve(shares) ? malloc(sizeof *copy) : NULL;
	if (!copy)
		return weft_set_error(WEFT_ENOMEM, "no memory for replicated data");
	*copy = *removed;
	if (!shares->count || copy->time_ns < store->oldest_removed_ns)
		store->oldest_removed_ns = copy->time_ns;
	insert(shares, lower_bound(shares, epoch_is_before, &copy->epoch), copy);
	return 0;
}

uint64_t weft__crdt_origin_hash(const struct crdt_origin *origin)
{
	uint64_t hash = weft_hash_u64(weft_hash_u64(origin->replica) + origin->changed_ns) + origin->entries_hash;

	for (size_t i = 0; i < origin->seen.count; i++)
		hash = weft_hash_u64(hash) + weft_hash_bytes(origin->seen.at[i], sizeof(struct crdt_range));
	return weft_hash_u64(hash);
}

static bool next_removed(const struct crdt_origin *origin, uint64_t seq, struct crdt_range *out)
{
	size_t live = weft__crdt_seek_seq(origin, seq);

	for (size_t i = lower_bound(&origin->seen, range_is_before, &seq); i < origin->seen.count; i++) {
		const struct crdt_range *range = origin->seen.at[i];

		for (seq = MAX(seq, range->first); seq <= range->last; seq++, live++) {
			const struct crdt_record *next = live < origin->entries.count ? origin->entries.at[live] : NULL;

			if (!next || next->dot.seq > seq) {
				*out = (struct crdt_range){seq,
							   next ? MIN(range->last, next->dot.seq - 1) : range->last};
				return true;
			}
		}
	}
	return false;
}

const struct crdt_record *weft__crdt_next_removal(const struct crdt_origin *origin, uint64_t seq,
						  struct crdt_record *run)
{
	const struct crdt_record *tombstone = next_tombstone(origin, seq);
	struct crdt_range range;

	if (!next_removed(origin, seq, &range))
		return NULL;
	if (tombstone && tombstone->dot.seq == range.first)
		return tombstone;
	*run = (struct crdt_record){{origin->replica, range.first},
				    tombstone ? MIN(range.last, tombstone->dot.seq - 1) : range.last,
				    origin->changed_ns,
				    .size = sizeof *run};
	return run;
}

static void free_origin(struct crdt_store *store, size_t index)
{
	struct crdt_origin *origin = take(&store->origins, index);

	free_all(&origin->seen);
	free_all(&origin->entries);
	free_all(&origin->tombstones);
	free(origin);
}

void weft__crdt_store_fini(struct crdt_store *store)
{
	while (store->origins.count)
		free_origin(store, store->origins.count - 1);
	free(store->origins.at);
	free(store->entries.at);
	free_all(&store->spares);
	free_all(&store->removed_shares);
	*store = (struct crdt_store){0};
}
