/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replication. Deltas are broadcast once, and anti-entropy repairs what that misses: neighbours compare digests, and one that
 * differs pulls the difference in pages. Nothing is kept for each peer, so a new host catches up like one that missed a delta.
 */
#include "crdt/replica.h"

#include <stdlib.h>
#include <sys/param.h>

#define INTERVAL_MIN_NS (50 * CRDT_MS) /* doubles while nothing is amiss, as in Trickle (RFC 6206) */
#define INTERVAL_MAX_NS (1000 * CRDT_MS)
#define PULL_TIMEOUT_NS (1000 * CRDT_MS)
#define COMPACT_NS (3600000 * CRDT_MS)
#define CLOCK_AHEAD_MAX_NS (60000 * CRDT_MS) /* so that one wrong clock does not spread */
#define SEQ_MAX (UINT64_C(1) << 62)

static void transmit(struct crdt_replica *replica, uint64_t to, struct crdt_message *message, enum crdt_kind kind,
		     size_t body_bytes)
{
	message->header.version = CRDT_VERSION;
	message->header.kind = kind;
	replica->send(to, message, sizeof message->header + body_bytes, replica->user);
}

static bool append(struct crdt_message *message, size_t *body_bytes, const void *data, size_t len_bytes)
{
	if (len_bytes > sizeof message->body - *body_bytes)
		return false;
	memcpy(message->body + *body_bytes, data, len_bytes);
	*body_bytes += len_bytes;
	return true;
}

/* ---- deltas ---- */

static void flush_delta(struct crdt_replica *replica)
{
	if (replica->delta_bytes)
		transmit(replica, CRDT_EVERYONE, &replica->delta, CRDT_DELTA, replica->delta_bytes);
	replica->delta_bytes = 0;
}

int weft__crdt_commit(struct crdt_replica *replica, struct crdt_record *record)
{
	const struct crdt_origin *own = weft__crdt_origin(&replica->store, replica->id);
	const struct crdt_range *last = own && own->seen.count ? own->seen.at[own->seen.count - 1] : NULL;
	int rc;

	/* Nanoseconds are fine enough to serve as the logical part too. */
	record->time_ns = replica->clock_ns = MAX(replica->clock_ns + 1, replica->time.wall_ns);
	if (record->type != CRDT_REMOVAL) {
		record->last = last ? last->last + 1 : 1;
		record->dot = (struct crdt_dot){replica->id, record->last};
	}
	rc = weft__crdt_join(&replica->store, record);
	while (rc == 0 && !append(&replica->delta, &replica->delta_bytes, record, record->size))
		flush_delta(replica);
	return rc;
}

/* False: a record is malformed. */
static bool join_all(struct crdt_replica *replica, size_t body_bytes)
{
	const struct crdt_record *record;

	for (size_t at = 0; at < body_bytes; at += record->size) {
		record = weft__crdt_decode(replica->in.body + at, body_bytes - at);
		if (!record || !record->dot.seq || record->dot.seq > record->last || record->last > SEQ_MAX)
			return false;
		if (record->time_ns <= replica->time.wall_ns + CLOCK_AHEAD_MAX_NS)
			replica->clock_ns = MAX(replica->clock_ns, record->time_ns);
		(void)weft__crdt_join(&replica->store,
				      record); /* without memory the digests differ, and it is pulled again */
	}
	return true;
}

/* ---- anti-entropy ---- */

/* A function of replicated data and the time, so all replicas agree and none teaches another what it has just forgotten. */
static bool is_expired(const struct crdt_replica *replica, const struct crdt_origin *origin)
{
	return !origin->entries.count && origin->changed_ns + CRDT_RETENTION_NS < replica->time.wall_ns;
}

static uint64_t digest(const struct crdt_replica *replica)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < replica->store.origins.count; i++)
		if (!is_expired(replica, replica->store.origins.at[i]))
			sum += weft__crdt_origin_hash(replica->store.origins.at[i]);
	return sum;
}

static void send_digest(struct crdt_replica *replica, uint64_t to, enum crdt_kind kind)
{
	replica->out.header = (struct crdt_header){.tag = digest(replica)};
	transmit(replica, to, &replica->out, kind, 0);
}

/* An origin whose summary does not fit is sent in full. */
static void send_pull(struct crdt_replica *replica, uint64_t to)
{
	size_t body_bytes = 0;

	for (size_t i = 0; i < replica->store.origins.count; i++) {
		const struct crdt_origin *origin = replica->store.origins.at[i];
		const struct crdt_range *first = origin->seen.count ? origin->seen.at[0] : NULL;
		struct crdt_summary summary = {origin->replica, first && first->first == 1 ? first->last : 0,
					       weft__crdt_origin_hash(origin)};

		append(&replica->out, &body_bytes, &summary, sizeof summary);
	}
	replica->pull.deadline_ns = replica->time.now_ns + PULL_TIMEOUT_NS;
	replica->out.header = (struct crdt_header){.tag = ++replica->pull.tag, .cursor = replica->pull.cursor};
	transmit(replica, to, &replica->out, CRDT_PULL, body_bytes);
}

/* Adds the origin's records from the cursor on. False: the page is full. */
static bool fill_page(struct crdt_message *page, size_t *body_bytes, const struct crdt_origin *origin, uint64_t prefix)
{
	struct crdt_dot *dot = &page->header.cursor.dot;
	struct crdt_range range;

	if (page->header.cursor.phase == CRDT_ENTRIES) {
		for (size_t i = weft__crdt_seek_seq(origin, MAX(dot->seq, prefix + 1)); i < origin->entries.count;
		     i++) {
			const struct crdt_record *entry = origin->entries.at[i];

			*dot = entry->dot;
			if (!append(page, body_bytes, entry, entry->size))
				return false;
		}
		return true;
	}
	for (; weft__crdt_next_removed(origin, dot->seq, &range); dot->seq = range.last + 1) {
		const struct crdt_record removal = {{origin->replica, range.first},
						    range.last,
						    origin->changed_ns,
						    .size = sizeof removal};

		if (!append(page, body_bytes, &removal, sizeof removal))
			return false;
	}
	return true;
}

static int compare_summaries(const void *a, const void *b)
{
	uint64_t x = ((const struct crdt_summary *)a)->replica, y = ((const struct crdt_summary *)b)->replica;

	return (x > y) - (x < y);
}

static void on_pull(struct crdt_replica *replica, uint64_t from, size_t summary_count)
{
	struct crdt_cursor *cursor = &replica->out.header.cursor;
	size_t body_bytes = 0;
	bool has_room = true;

	replica->out.header = replica->in.header;
	while (has_room && cursor->phase < CRDT_DONE) {
		for (size_t i = 0; has_room && i < replica->store.origins.count; i++) {
			const struct crdt_origin *origin = replica->store.origins.at[i];
			const struct crdt_summary *theirs = bsearch(&(struct crdt_summary){.replica = origin->replica},
								    replica->in.body, summary_count, sizeof *theirs,
								    compare_summaries);

			if (origin->replica < cursor->dot.replica || is_expired(replica, origin) ||
			    (theirs && theirs->hash == weft__crdt_origin_hash(origin)))
				continue;
			if (origin->replica > cursor->dot.replica)
				cursor->dot = (struct crdt_dot){origin->replica, 0};
			has_room = fill_page(&replica->out, &body_bytes, origin, theirs ? theirs->prefix : 0);
		}
		if (has_room)
			*cursor = (struct crdt_cursor){.phase = cursor->phase + 1};
	}
	transmit(replica, from, &replica->out, CRDT_PAGE, body_bytes);
}

static void on_page(struct crdt_replica *replica, uint64_t from, bool has_changed)
{
	const struct crdt_header *header = &replica->in.header;

	replica->repairs += has_changed;
	if (has_changed) /* the neighbours may lack it too */
		weft__crdt_expedite(replica);
	if (header->tag != replica->pull.tag || !replica->pull.deadline_ns)
		return;
	replica->pull.deadline_ns = 0;
	replica->pull.cursor = header->cursor.phase < CRDT_DONE ? header->cursor : (struct crdt_cursor){0};
	if (header->cursor.phase < CRDT_DONE)
		send_pull(replica, from);
}

static void on_digest(struct crdt_replica *replica, uint64_t from)
{
	bool is_pulling = replica->time.now_ns < replica->pull.deadline_ns;

	if (replica->in.header.tag != digest(replica)) {
		if (replica->in.header.kind == CRDT_DIGEST)
			send_digest(replica, from, CRDT_DIGEST_REPLY);
		if (!is_pulling) /* or a new host would fetch everything from each neighbour */
			send_pull(replica, from);
	} else if (!is_pulling && replica->compact_ns && replica->time.now_ns >= replica->compact_ns) {
		/* Only when in sync, and not soon after the start: a sum must not miss an old entry. */
		replica->compact_ns = replica->time.now_ns + COMPACT_NS;
		weft__crdt_compact(replica);
	}
}

void weft__crdt_receive(struct crdt_replica *replica, uint64_t from, const void *data, size_t len_bytes)
{
	const struct crdt_header *header = &replica->in.header;
	size_t body_bytes = len_bytes - sizeof *header;
	uint64_t changes = replica->store.changes;

	replica->in.header.version = 0;
	if (len_bytes >= sizeof *header && len_bytes <= sizeof replica->in)
		memcpy(&replica->in, data, len_bytes);
	if (header->version != CRDT_VERSION || header->kind > CRDT_PAGE ||
	    ((header->kind == CRDT_DELTA || header->kind == CRDT_PAGE) && !join_all(replica, body_bytes)))
		replica->rejected++;
	else if (header->kind == CRDT_PAGE)
		on_page(replica, from, replica->store.changes != changes);
	else if (header->kind == CRDT_PULL)
		on_pull(replica, from, body_bytes / sizeof(struct crdt_summary));
	else if (header->kind != CRDT_DELTA)
		on_digest(replica, from);
}

void weft__crdt_expedite(struct crdt_replica *replica)
{
	replica->interval_ns = INTERVAL_MIN_NS;
	replica->round_ns = MIN(replica->round_ns, replica->time.now_ns + INTERVAL_MIN_NS);
}

static void run_round(struct crdt_replica *replica)
{
	struct crdt_store *store = &replica->store;

	replica->interval_ns = MIN(MAX(2 * replica->interval_ns, INTERVAL_MIN_NS), INTERVAL_MAX_NS);
	replica->round_ns = replica->time.now_ns + replica->interval_ns;
	replica->compact_ns = replica->compact_ns ?: replica->time.now_ns + COMPACT_NS;
	for (size_t i = store->origins.count; i-- > 0;) {
		const struct crdt_origin *origin = store->origins.at[i];

		if (origin->replica != replica->id && is_expired(replica, origin)) /* its own has the next seq */
			weft__crdt_forget(store, i);
	}
	if (replica->scanned_changes != store->changes && replica->time.now_ns >= replica->pull.deadline_ns) {
		replica->scanned_changes = store->changes;
		weft__crdt_scan_conflicts(replica);
	}
	send_digest(replica, CRDT_NEIGHBOURS, CRDT_DIGEST);
}

uint64_t weft__crdt_tick(struct crdt_replica *replica)
{
	flush_delta(replica);
	/* A cluster that has no replicated data sends nothing. */
	if (replica->store.origins.count && replica->time.now_ns >= replica->round_ns)
		run_round(replica);
	return replica->store.origins.count ? replica->round_ns : WEFT_NEVER;
}
