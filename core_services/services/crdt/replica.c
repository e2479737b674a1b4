/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replication. Deltas are broadcast once, and anti-entropy repairs what that misses: neighbours compare digests, and one that
 * differs pulls the difference in pages. Nothing is kept for each peer, so a new host catches up like one that missed a delta.
 */
#include "crdt/replica.h"

#include "crdt/compensation.h"
#include "crdt/message.h"
#include "crdt/tombstones.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft_internal/backoff.h>

#define INTERVAL_MIN_NS (50 * CRDT_MS) /* doubles while nothing is amiss, as in Trickle (RFC 6206) */
#define INTERVAL_MAX_NS (1000 * CRDT_MS)
#define PULL_TIMEOUT_NS (1000 * CRDT_MS)
#define SYNC_TIMEOUT_MIN_NS (250 * CRDT_MS) /* doubles with each retransmit, for slow links */
#define SYNC_TIMEOUT_MAX_NS (8000 * CRDT_MS)
#define CLOCK_AHEAD_MAX_NS (60000 * CRDT_MS) /* so that one wrong clock does not spread */
#define SUMMARIES_MAX ((CRDT_MESSAGE_MAX - sizeof(struct crdt_header)) / sizeof(struct crdt_summary))
#define SEQ_MAX (UINT64_C(1) << 62)

/* Flags in the tag of a pull, which older peers just echo. */
#define TAG_WANTS_EXPIRED (UINT64_C(1) << 63)
#define TAG_IS_DISCARDING (UINT64_C(1) << 62)
#define TAG_WANTS_STATUS (UINT64_C(1) << 61)
/* In a page, and only after TAG_WANTS_STATUS: an older peer needs its tag back unchanged. */
#define TAG_IS_STARTING (UINT64_C(1) << 60)
/* Set in every pull. A peer that keeps tombstones clears it in its page. */
#define TAG_LACKS_TOMBSTONES (UINT64_C(1) << 59)
#define TAG_WANTS_REMOVED_SHARES (UINT64_C(1) << 58) /* they follow the last origin's removals */
#define TAG_FLAGS (~UINT64_C(0) << 58)
/* The tag of an empty delta, which older peers ignore: the sender has denied some of the receiver's records. */
#define TAG_DENIAL 1
/* In a digest's cursor, which older peers ignore: the sender's state includes removals that nobody else may have accepted. */
#define DIGEST_HAS_TOMBSTONES 1

static void transmit(struct crdt_replica *replica, uint64_t to, struct crdt_message *message, enum crdt_kind kind,
		     size_t body_bytes)
{
	message->header.version = CRDT_VERSION;
	message->header.kind = kind;
	replica->send(to, message, sizeof message->header + body_bytes, replica->user);
}

/* ---- deltas ---- */

static void flush_delta(struct crdt_replica *replica)
{
	if (replica->delta_bytes)
		transmit(replica, CRDT_EVERYONE, &replica->delta, CRDT_DELTA, replica->delta_bytes);
	replica->delta_bytes = 0;
}

/* A removal that is not this host's tombstone shows that another host has accepted it. */
static int join(struct crdt_replica *replica, const struct crdt_record *record)
{
	struct crdt_store *store = &replica->store;
	uint64_t changes = store->changes;
	bool has_confirmed = false;
	int rc;

	if (!crdt_has_author(record) && record->conflicts & CRDT_REMOVED_SHARE) {
		rc = weft__crdt_add_removed_share(store, record);
	} else if (record->type == CRDT_REMOVAL && crdt_is_own(replica, record)) {
		rc = weft__crdt_join_tombstone(store, record);
	} else {
		rc = weft__crdt_join(store, record);
		has_confirmed = record->type == CRDT_REMOVAL && weft__crdt_confirm(store, record);
	}
	if ((store->changes != changes || has_confirmed) && replica->on_change)
		replica->on_change(record, replica->user);
	return rc;
}

int weft__crdt_commit(struct crdt_replica *replica, struct crdt_record *record)
{
	const struct crdt_origin *own = weft__crdt_origin(&replica->store, replica->id);
	const struct crdt_range *last = own && own->seen.count ? own->seen.at[own->seen.count - 1] : NULL;
	bool is_held = replica->store.tombstones >= CRDT_TOMBSTONES_HOLD;
	int rc;

	/* Only a wall clock that has stepped back leaves it so far ahead. A write replaces what it has seen anyway. */
	if (replica->clock_ns > replica->time.wall_ns + CLOCK_AHEAD_MAX_NS)
		replica->clock_ns = 0;
	/* Nanoseconds are fine enough to serve as the logical part too. */
	record->time_ns = replica->clock_ns = MAX(replica->clock_ns + 1, replica->time.wall_ns);
	if (replica->shared_ns == CRDT_ALL_SHARED && !replica->has_peer) /* or each restart would add tombstones */
		weft__crdt_set_epochs(&replica->store, replica->clock_ns);
	if (!is_held || replica->shared_ns > replica->clock_ns)
		replica->shared_ns = replica->clock_ns;
	if (record->type == CRDT_REMOVAL) {
		record->epoch = replica->has_peer ? CRDT_ALL_SHARED : replica->shared_ns;
	} else {
		record->conflicts = CRDT_WRITTEN_HERE;
		record->dot = (struct crdt_dot){replica->id, last ? last->last + 1 : 1};
		record->last += record->dot.seq;
	}
	rc = join(replica, record);
	while (rc == 0 && !is_held && !crdt_append_record(&replica->delta, &replica->delta_bytes, record))
		flush_delta(replica);
	if (replica->store.tombstones >= CRDT_TOMBSTONES_HOLD / 8) /* so that a busy host gets them confirmed in time */
		weft__crdt_expedite(replica);
	return rc;
}

bool weft__crdt_lacks_tombstones(const struct crdt_replica *replica)
{
	return replica->in.header.kind == CRDT_DELTA || replica->in.header.tag & TAG_LACKS_TOMBSTONES;
}

/* from 0: they are not from a peer. A denial precedes the next pull, which would acknowledge a page that is handed over. */
static int merge(struct crdt_replica *replica, uint64_t from, const char *records, size_t len_bytes)
{
	const struct crdt_record *record;
	union crdt_record_buffer copy;
	bool has_denied = false;
	int rc;

	for (size_t at = 0; at < len_bytes; at += record->size) {
		record = weft__crdt_decode(records + at, len_bytes - at);
		if (!record || !record->dot.seq || record->dot.seq > record->last || record->last > SEQ_MAX)
			return -WEFT_EPROTO;
		rc = from && replica->check ? replica->check(from, record, replica->user) : 0;
		if (rc == -WEFT_EAGAIN)
			return rc;
		if (rc < 0) {
			has_denied = true;
			continue;
		}
		if (record->time_ns <= replica->time.wall_ns + CLOCK_AHEAD_MAX_NS)
			replica->clock_ns = MAX(replica->clock_ns, record->time_ns);
		if (from && record->conflicts) { /* a peer's flags must not pass for this host's */
			record = memcpy(&copy, record, record->size);
			copy.record.conflicts = 0;
		}
		if (from && replica->in.header.kind == CRDT_PAGE)
			weft__crdt_check_late_entry(replica, record);
		if ((from && weft__crdt_learn_removal(replica, record) < 0) ||
		    join(replica, from ? record : weft__crdt_restore(replica, record, &copy)) < 0)
			return -WEFT_ENOMEM;
		if (from)
			(void)weft__crdt_compensate(replica, record); /* or the next round does */
	}
	if (has_denied) {
		replica->out.header = (struct crdt_header){.tag = TAG_DENIAL};
		transmit(replica, from, &replica->out, CRDT_DELTA, 0);
	}
	return 0;
}

int weft__crdt_merge(struct crdt_replica *replica, const char *records, size_t len_bytes)
{
	return merge(replica, 0, records, len_bytes);
}

/* ---- anti-entropy ---- */

/*
 * An expired origin is left out of digests, so replicas need not agree on which they keep. Its removals still go to a replica
 * that has its entries, or asks for them. Expiry is a function of replicated data and the time, so all replicas agree on it.
 */
static bool is_expired(const struct crdt_replica *replica, const struct crdt_origin *origin)
{
	return !origin->entries.count && !origin->tombstones.count &&
	       origin->changed_ns + CRDT_RETENTION_NS < replica->time.wall_ns;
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
	replica->out.header = (struct crdt_header){.tag = digest(replica),
						   .cursor.phase = replica->store.tombstones ? DIGEST_HAS_TOMBSTONES
											     : 0};
	transmit(replica, to, &replica->out, kind, 0);
}

static bool is_syncing(const struct crdt_replica *replica, enum crdt_direction direction)
{
	return replica->sync.peer && !replica->sync.is_done && replica->sync.direction == direction;
}

/* An origin whose summary does not fit is sent in full. One with tombstones gets a wrong hash, so that the page confirms them. */
static void send_pull(struct crdt_replica *replica, uint64_t to)
{
	size_t body_bytes = 0;

	for (size_t i = 0; i < replica->store.origins.count; i++) {
		const struct crdt_origin *origin = replica->store.origins.at[i];
		const struct crdt_range *first = origin->seen.count ? origin->seen.at[0] : NULL;
		struct crdt_summary summary = {origin->replica, first && first->first == 1 ? first->last : 0,
					       weft__crdt_origin_hash(origin) + origin->tombstones.count};

		if (replica->store.origins.count <= SUMMARIES_MAX || !is_expired(replica, origin))
			crdt_append(&replica->out, &body_bytes, &summary, sizeof summary);
	}
	replica->pull.deadline_ns = replica->time.now_ns + PULL_TIMEOUT_NS;
	replica->out.header = (struct crdt_header){.tag = replica->pull.tag, .cursor = replica->pull.cursor};
	if (!replica->has_caught_up || replica->store.origins.count <= SUMMARIES_MAX)
		replica->out.header.tag |= TAG_WANTS_EXPIRED;
	replica->out.header.tag |= TAG_WANTS_STATUS | TAG_LACKS_TOMBSTONES |
				   (replica->is_discarding ? TAG_IS_DISCARDING : 0) |
				   (is_syncing(replica, CRDT_CATCH_UP) ? TAG_WANTS_REMOVED_SHARES : 0);
	transmit(replica, to, &replica->out, CRDT_PULL, body_bytes);
}

static void on_denial(struct crdt_replica *replica, uint64_t from)
{
	replica->denials++;
	replica->sync.is_partial |= is_syncing(replica, CRDT_HAND_OVER) && from == replica->sync.peer;
}

/* Leaves out this host's own change if its rules deny that by now, because the peer may not have them yet. False: the page is full. */
static bool add_to_page(struct crdt_replica *replica, uint64_t to, size_t *body_bytes, const struct crdt_record *record)
{
	union crdt_record_buffer renamed;

	record = weft__crdt_with_current_name(replica, record, &renamed);
	if (replica->check && crdt_is_own(replica, record) && replica->check(0, record, replica->user) < 0) {
		on_denial(replica, to);
		return true;
	}
	return crdt_append_record(&replica->out, body_bytes, record);
}

/* Adds the origin's records from the cursor on. False: the page is full. */
static bool fill_page(struct crdt_replica *replica, uint64_t to, size_t *body_bytes, const struct crdt_origin *origin,
		      uint64_t prefix)
{
	struct crdt_dot *dot = &replica->out.header.cursor.dot;
	const struct crdt_record *removal;
	struct crdt_record run;

	if (replica->out.header.cursor.phase == CRDT_ENTRIES) {
		for (size_t i = weft__crdt_seek_seq(origin, MAX(dot->seq, prefix + 1)); i < origin->entries.count;
		     i++) {
			const struct crdt_record *entry = origin->entries.at[i];

			*dot = entry->dot;
			if (!add_to_page(replica, to, body_bytes, entry))
				return false;
		}
		return true;
	}
	for (; (removal = weft__crdt_next_removal(origin, dot->seq, &run)); dot->seq = removal->last + 1)
		if (!add_to_page(replica, to, body_bytes, removal))
			return false;
	return true;
}

static int compare_summaries(const void *a, const void *b)
{
	uint64_t x = ((const struct crdt_summary *)a)->replica, y = ((const struct crdt_summary *)b)->replica;

	return (x > y) - (x < y);
}

static void note_progress(struct crdt_replica *replica, bool is_done)
{
	replica->sync.is_done = is_done;
	replica->sync.progress_ns = replica->time.now_ns;
	replica->sync.retry_ns = replica->time.now_ns + replica->sync.timeout_ns;
}

/* A pull that continues the last page acknowledges it. After any other, that page is sent again. */
static struct crdt_cursor resume_hand_over(struct crdt_replica *replica, const struct crdt_cursor *asked)
{
	if (memcmp(asked, &replica->sync.served, sizeof *asked) == 0) {
		replica->sync.acked = *asked;
		note_progress(replica, false);
	}
	return replica->sync.acked;
}

/* So that the last records are acknowledged too, an empty page follows them. */
static void note_handed_over(struct crdt_replica *replica, struct crdt_cursor *next, size_t body_bytes)
{
	if (next->phase == CRDT_DONE && body_bytes)
		*next = (struct crdt_cursor){CRDT_REMOVALS, {UINT64_MAX, SEQ_MAX + 1}};
	replica->sync.is_done = next->phase == CRDT_DONE;
	replica->sync.served = *next;
}

static void on_pull(struct crdt_replica *replica, uint64_t from, size_t summary_count)
{
	struct crdt_cursor *cursor = &replica->out.header.cursor;
	size_t body_bytes = 0;
	bool wants_expired = replica->in.header.tag & TAG_WANTS_EXPIRED;
	bool has_room = true, is_hand_over = is_syncing(replica, CRDT_HAND_OVER) && from == replica->sync.peer;

	if (replica->is_saving && replica->is_saving(replica->peer_changes, replica->user))
		return; /* the peer retransmits the pull */
	replica->shared_ns = MAX(replica->shared_ns, replica->clock_ns);
	replica->out.header = replica->in.header;
	replica->out.header.tag &= ~TAG_LACKS_TOMBSTONES;
	if (replica->is_starting && replica->in.header.tag & TAG_WANTS_STATUS)
		replica->out.header.tag |= TAG_IS_STARTING;
	if (is_hand_over) {
		replica->sync.is_partial |= (replica->in.header.tag & TAG_IS_DISCARDING) != 0;
		*cursor = resume_hand_over(replica, cursor);
	}
	while (has_room && cursor->phase < CRDT_DONE) {
		for (size_t i = 0; has_room && i < replica->store.origins.count; i++) {
			const struct crdt_origin *origin = replica->store.origins.at[i];
			const struct crdt_summary *theirs = bsearch(&(struct crdt_summary){.replica = origin->replica},
								    replica->in.body, summary_count, sizeof *theirs,
								    compare_summaries);

			if (origin->replica < cursor->dot.replica ||
			    (theirs ? theirs->hash == weft__crdt_origin_hash(origin)
				    : !wants_expired && is_expired(replica, origin)))
				continue;
			if (origin->replica > cursor->dot.replica)
				cursor->dot = (struct crdt_dot){origin->replica, 0};
			has_room = fill_page(replica, from, &body_bytes, origin, theirs ? theirs->prefix : 0);
		}
		if (has_room && cursor->phase == CRDT_REMOVALS && replica->in.header.tag & TAG_WANTS_REMOVED_SHARES)
			has_room = weft__crdt_page_removed_shares(replica, &body_bytes);
		if (has_room)
			*cursor = (struct crdt_cursor){.phase = cursor->phase + 1};
	}
	if (is_hand_over)
		note_handed_over(replica, cursor, body_bytes);
	transmit(replica, from, &replica->out, CRDT_PAGE, body_bytes);
}

static void on_page(struct crdt_replica *replica, uint64_t from, bool has_changed)
{
	const struct crdt_header *header = &replica->in.header;

	replica->repairs += has_changed;
	if (has_changed) /* the neighbours may lack it too */
		weft__crdt_expedite(replica);
	if ((header->tag & ~TAG_FLAGS) != replica->pull.tag || !replica->pull.deadline_ns)
		return;
	if (is_syncing(replica, CRDT_CATCH_UP)) {
		replica->sync.is_partial |= (header->tag & TAG_IS_STARTING) != 0;
		note_progress(replica, header->cursor.phase >= CRDT_DONE);
	}
	replica->pull.tag++;
	replica->pull.deadline_ns = 0;
	replica->pull.cursor = header->cursor.phase < CRDT_DONE ? header->cursor : (struct crdt_cursor){0};
	if (header->cursor.phase < CRDT_DONE)
		send_pull(replica, from);
	else
		replica->has_caught_up = true;
}

/* For when a peer without tombstones has the same state: it has accepted every removal. */
static void confirm_all(struct crdt_replica *replica)
{
	for (size_t i = 0; replica->store.tombstones && i < replica->store.origins.count; i++) {
		const struct crdt_origin *origin = replica->store.origins.at[i];

		while (origin->tombstones.count) { /* from the end, which moves no others */
			const struct crdt_record *last = origin->tombstones.at[origin->tombstones.count - 1];

			(void)join(replica, &(struct crdt_record){last->dot, last->last,
								  .size = sizeof *last}); /* needs no memory */
		}
	}
}

static void on_digest(struct crdt_replica *replica, uint64_t from)
{
	const struct crdt_header *header = &replica->in.header;
	bool is_pulling = replica->time.now_ns < replica->pull.deadline_ns || is_syncing(replica, CRDT_CATCH_UP);
	bool differs = header->tag != digest(replica);

	if (!differs && !(header->cursor.phase & DIGEST_HAS_TOMBSTONES))
		confirm_all(replica);
	if (header->kind == CRDT_DIGEST && (differs || header->cursor.phase & DIGEST_HAS_TOMBSTONES))
		send_digest(replica, from, CRDT_DIGEST_REPLY);
	if ((differs || replica->store.tombstones) &&
	    !is_pulling) /* or a new host would fetch everything from each neighbour */
		send_pull(replica, from);
}

void weft__crdt_receive(struct crdt_replica *replica, uint64_t from, const void *data, size_t len_bytes)
{
	const struct crdt_header *header = &replica->in.header;
	size_t body_bytes = len_bytes - sizeof *header;
	uint64_t changes;
	int rc = 0;

	weft__crdt_note_peer(replica);
	changes = replica->store.changes;
	replica->in.header.version = 0;
	if (len_bytes >= sizeof *header && len_bytes <= sizeof replica->in)
		memcpy(&replica->in, data, len_bytes);
	if (header->version != CRDT_VERSION || header->kind > CRDT_PAGE)
		rc = -WEFT_EPROTO;
	else if (header->kind == CRDT_DELTA || header->kind == CRDT_PAGE)
		rc = merge(replica, from, replica->in.body, body_bytes);
	if (rc < 0)
		replica->rejected += rc != -WEFT_EAGAIN;
	else if (header->kind == CRDT_PAGE)
		on_page(replica, from, replica->store.changes != changes);
	else if (header->kind == CRDT_PULL)
		on_pull(replica, from, body_bytes / sizeof(struct crdt_summary));
	else if (header->kind != CRDT_DELTA)
		on_digest(replica, from);
	else if (!body_bytes && header->tag == TAG_DENIAL)
		on_denial(replica, from);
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
	if (replica->scanned_changes != store->changes && replica->time.now_ns >= replica->pull.deadline_ns) {
		replica->scanned_changes = store->changes;
		if (weft__crdt_compensate_all(replica) < 0)
			replica->scanned_changes = 0;
		flush_delta(replica);
		weft__crdt_scan_conflicts(replica);
		replica->overflows = weft__crdt_count_overflows(store);
	}
	send_digest(replica, CRDT_NEIGHBOURS, CRDT_DIGEST);
}

void weft__crdt_sync(struct crdt_replica *replica, uint64_t peer, enum crdt_direction direction)
{
	replica->sync = (struct crdt_sync){peer, direction, .progress_ns = replica->time.now_ns};
	if (is_syncing(replica, CRDT_CATCH_UP)) {
		replica->pull.tag++;
		replica->pull.cursor = (struct crdt_cursor){0};
	}
}

static uint64_t tick_sync(struct crdt_replica *replica)
{
	struct crdt_sync *sync = &replica->sync;
	uint64_t pause_ns = SYNC_TIMEOUT_MIN_NS;

	if (!sync->peer || sync->is_done)
		return WEFT_NEVER;
	if (replica->time.now_ns < sync->retry_ns)
		return sync->retry_ns;
	if (sync->direction == CRDT_CATCH_UP) {
		pause_ns = weft__backoff_next(&sync->timeout_ns, SYNC_TIMEOUT_MIN_NS, SYNC_TIMEOUT_MAX_NS,
					      replica->id + replica->time.now_ns);
		send_pull(replica, sync->peer);
	} else { /* a wrong digest makes the peer pull even if it lacks nothing */
		sync->timeout_ns = SYNC_TIMEOUT_MIN_NS;
		replica->out.header = (struct crdt_header){.tag = ~digest(replica)};
		transmit(replica, sync->peer, &replica->out, CRDT_DIGEST_REPLY, 0);
	}
	return sync->retry_ns = replica->time.now_ns + pause_ns;
}

uint64_t weft__crdt_tick(struct crdt_replica *replica)
{
	uint64_t sync_ns;

	flush_delta(replica);
	sync_ns = tick_sync(replica);
	/* A cluster that has no replicated data sends nothing. */
	if (replica->store.origins.count && replica->time.now_ns >= replica->round_ns)
		run_round(replica);
	return replica->store.origins.count ? MIN(replica->round_ns, sync_ns) : sync_ns;
}
