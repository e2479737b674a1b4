/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches, as the member knows them: a guest has a set of prefixes and one cursor into the history, and is sent a change once,
 * however many of its watches want it. A new change is matched once against the prefixes of all guests, so it costs nothing
 * for those whom it does not concern.
 */
#include "registry/name.h"
#include "runner/front/front_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft_internal/grants.h>

#define INTERESTS_OF_A_GUEST_MAX 16384u
#define INTERESTS_MAX 131072u
#define MATCHES_A_TURN 2048u /* no fewer than small commands are applied in one */
#define LOOKS_A_TURN 512u
#define STEP_BYTES 128u /* of keys, gone through or hashed, count as one more of either */

/* Of one guest in one prefix. */
struct interest {
	struct guest *guest;
	struct weft_list link;
	struct prefix_entry in_guest, in_front;
	uint64_t watches;
	struct weft_list in_workers;
	char queue_ns[]; /* empty unless the prefix is that of a queue's workers */
};

static struct key queue_namespace_of(struct key prefix)
{
	static const char first[] = "riwork.", last[] = "/workers ";

	if (prefix.len_bytes < strlen(first) + strlen(last) || memcmp(prefix.data, first, strlen(first)) != 0 ||
	    memcmp(prefix.data + prefix.len_bytes - strlen(last), last, strlen(last)) != 0)
		return KEY_EMPTY;
	return (struct key){prefix.data + RECORDS_PREFIX.len_bytes,
			    prefix.len_bytes - RECORDS_PREFIX.len_bytes - strlen(last)};
}

void weft__front_vouchers(const struct front *front, weft_member_voucher_fn *visit, void *user)
{
	WEFT_LIST_FOR_EACH(at, &front->worker_interests) {
		const struct interest *interest = WEFT_CONTAINER_OF(at, struct interest, in_workers);
		char path[64];

		if (interest->guest->checks_rules || !weft__guest_may_submit(interest->guest, interest->queue_ns))
			continue;
		snprintf(path, sizeof path, WEFT__TASK_VOUCHER_FOLDER "%016" PRIx64, interest->guest->incarnation);
		visit(interest->queue_ns, path, user);
	}
}

static struct interest *find(struct guest *guest, struct key prefix)
{
	struct weft_list *entries = weft__prefixes_find(&guest->feed.prefixes, prefix);

	return entries ? WEFT_CONTAINER_OF(entries->next, struct interest, in_guest.link) : NULL;
}

static void forget(struct interest *interest)
{
	struct guest *guest = interest->guest;

	weft__prefixes_remove(&guest->feed.prefixes, &interest->in_guest);
	weft__prefixes_remove(&guest->front->interests, &interest->in_front);
	weft_list_remove(&interest->link);
	if (*interest->queue_ns)
		weft_list_remove(&interest->in_workers);
	guest->front->interest_count--;
	free(interest);
}

static int take_interest(struct guest *guest, struct key prefix)
{
	struct interest *interest = find(guest, prefix);
	struct front *front = guest->front;
	struct key queue_ns = front->opts->authorize ? queue_namespace_of(prefix) : KEY_EMPTY;

	if (interest) {
		interest->watches++;
		return 0;
	}
	if (guest->feed.prefixes.count == INTERESTS_OF_A_GUEST_MAX || front->interest_count == INTERESTS_MAX)
		return -WEFT_EQUOTA;
	interest = malloc(sizeof *interest + queue_ns.len_bytes + 1);
	if (!interest)
		return -WEFT_ENOMEM;
	*interest = (struct interest){.guest = guest, .watches = 1};
	weft_list_push_back(&guest->feed.interests, &interest->link);
	snprintf(interest->queue_ns, queue_ns.len_bytes + 1, "%.*s", (int)queue_ns.len_bytes, queue_ns.data);
	if (*interest->queue_ns)
		weft_list_push_back(&front->worker_interests, &interest->in_workers);
	if (!front->interest_count++) /* nothing was matched while nobody watched */
		front->cursor = weft__history_seek(front_store(front), weft__store_revision(front_store(front)) + 1);
	if (weft__prefixes_add(&guest->feed.prefixes, prefix, &interest->in_guest) == 0 &&
	    weft__prefixes_add(&front->interests, prefix, &interest->in_front) == 0)
		return 0;
	forget(interest);
	return -WEFT_ENOMEM;
}

/* From where the front's cursor stands, it has to look for itself. */
static void put_behind(struct guest *guest)
{
	struct feed *feed = &guest->feed;

	if (feed->behind)
		return;
	if (feed->cursor < guest->front->cursor)
		feed->cursor = guest->front->cursor;
	feed->behind = true;
	guest_stir(guest);
}

static void tell_progress(struct guest *guest, uint64_t revision)
{
	if (guest->feed.open || revision != guest->feed.told)
		guest_say(guest, FRAME_PROGRESS, 0, revision);
	guest->feed.open = 0;
	guest->feed.told = revision;
}

int weft__feed_watch(struct guest *guest, struct key prefix, uint64_t from_revision)
{
	const struct store *store = front_store(guest->front);
	uint64_t first = weft__history_seek(store, from_revision);
	struct feed *feed = &guest->feed;
	int rc;

	if (prefix.len_bytes > KEY_MAX_BYTES)
		return -WEFT_EPROTO;
	if (weft__guest_authorize_read(guest, FRAME_WATCH, prefix) < 0) {
		guest_deny(guest, FRAME_WATCHING, 0);
		return 0;
	}
	rc = from_revision <= weft__store_compacted(store) ? -WEFT_ECOMPACTED : take_interest(guest, prefix);
	guest_say(guest, FRAME_WATCHING, rc, 0);
	if (rc < 0)
		return 0;
	put_behind(guest);
	if (first < feed->cursor) {
		feed->cursor = first;
		feed->open = feed->told = 0;
	}
	return 0;
}

int weft__feed_unwatch(struct guest *guest, struct key prefix)
{
	struct interest *interest = find(guest, prefix);

	if (!interest)
		return -WEFT_EPROTO;
	if (!--interest->watches)
		forget(interest);
	return 0;
}

void weft__feed_end(struct guest *guest)
{
	WEFT_LIST_FOR_EACH(at, &guest->feed.interests)
		forget(WEFT_CONTAINER_OF(at, struct interest, link));
}

static unsigned int work_of(const struct prefix_cursor *cursor)
{
	return 1 + (unsigned int)((cursor->len_bytes + cursor->hashed_bytes) / STEP_BYTES);
}

/* Returns how much work that was. */
static unsigned int offer(struct guest *guest, const struct change *change)
{
	uint64_t revision = change->version->revision;
	struct prefix_cursor cursor = {0};
	Pb__Change message;

	if (guest->feed.open && guest->feed.open != revision)
		tell_progress(guest, revision - 1);
	if (!weft__prefixes_match(&guest->feed.prefixes, version_key(change->version), &cursor) ||
	    !weft__guest_sees(guest, version_key(change->version)))
		return work_of(&cursor);
	message = weft__front_describe(change);
	weft__frames_put_message(&guest->outbox, (struct frame){.kind = FRAME_CHANGE, .number = revision},
				 &message.base);
	guest->feed.open = revision;
	return work_of(&cursor);
}

void weft__feed_run(struct guest *guest)
{
	const struct store *store = front_store(guest->front);
	size_t full_bytes = frames_len(&guest->outbox) + CHUNK_MAX_BYTES;
	struct feed *feed = &guest->feed;
	struct change change;

	for (unsigned int work = 0; feed->behind && work < LOOKS_A_TURN && frames_len(&guest->outbox) < full_bytes;) {
		int rc = weft__history_at(store, feed->cursor, &change);

		if (rc == 0) {
			work += offer(guest, &change);
			feed->cursor++;
		} else if (rc == -WEFT_ECOMPACTED) {
			guest_say(guest, FRAME_COMPACTED, 0, weft__store_compacted(store));
			feed->cursor = weft__history_seek(store, weft__store_compacted(store) + 1);
			feed->open = 0;
		} else {
			tell_progress(guest, weft__store_revision(store));
			feed->behind = false;
		}
	}
}

/* Returns how much work that was. */
static unsigned int match(struct front *front, struct key key)
{
	struct prefix_cursor cursor = {0};
	struct weft_list *entries;
	unsigned int count = 0;

	while ((entries = weft__prefixes_match(&front->interests, key, &cursor)))
		WEFT_LIST_FOR_EACH(at, entries) {
			put_behind(WEFT_CONTAINER_OF(at, struct interest, in_front.link)->guest);
			count++;
		}
	return work_of(&cursor) + count / 16;
}

/* Changes have gone before they were matched, and may have been anybody's. */
static void put_all_behind(struct front *front)
{
	WEFT_LIST_FOR_EACH(at, &front->guests) {
		struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (guest->feed.prefixes.count)
			put_behind(guest);
	}
	front->cursor = weft__history_seek(front_store(front), weft__store_revision(front_store(front)) + 1);
}

void weft__feeds_match(struct front *front)
{
	const struct store *store = front_store(front);
	struct change change;

	for (unsigned int work = 0; work < MATCHES_A_TURN; front->cursor++) {
		int rc = front->interest_count ? weft__history_at(store, front->cursor, &change) : -WEFT_ENOENT;

		if (rc == -WEFT_ECOMPACTED)
			put_all_behind(front);
		if (rc < 0) {
			front->unmatched = false;
			return;
		}
		work += match(front, version_key(change.version));
	}
}

void weft__feeds_reassure(struct front *front)
{
	const struct store *store = front_store(front);
	uint64_t matched = weft__store_revision(store);
	struct change change;
	int rc;

	if (!front->interest_count || (rc = weft__history_at(store, front->cursor, &change)) == -WEFT_ECOMPACTED)
		return;
	if (rc == 0)
		matched = change.version->revision - 1;
	WEFT_LIST_FOR_EACH(at, &front->guests) {
		struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (guest->feed.prefixes.count && !guest->feed.behind && guest->kept_count &&
		    guest->feed.told < matched)
			tell_progress(guest, matched);
	}
}
