/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A segment's memory returns to the system only when its borrowers have unmapped it too. The lender sends UNSHARE. The borrower's
 * runner drops the pages at once, but keeps the addresses until its worker has checked that nothing points there, so that a faulty
 * lender cannot crash it. It then answers UNSHARED, and the lender's worker releases the id.
 */
#include "shm/unshare.h"

#include "shm/shm.h"

#include <stdlib.h>
#include <weft/errors.h>

#define WORDS (SHM_SEGMENTS / 64)
#define UNANSWERED_MAX 64u /* ids that a peer whose worker does not poll may hold */

_Static_assert(SHM_SEGMENTS == WEFT__REUSED_SEGMENT_IDS, "every id that can be shared is counted");
_Static_assert(offsetof(struct shm_borrowed, mapping) == 0, "it is freed through its mapping");

static uint64_t bit_of(uint32_t segment_id)
{
	return UINT64_C(1) << segment_id % 64;
}

static uint32_t lowest_id(unsigned int word, uint64_t bits)
{
	return word * 64 + (uint32_t)__builtin_ctzll(bits);
}

static void post_bit(_Atomic uint64_t *bitmap, uint32_t segment_id)
{
	/* release: pairs with the acquire in take_bits */
	atomic_fetch_or_explicit(&bitmap[segment_id / 64], bit_of(segment_id), memory_order_release);
}

static uint64_t take_bits(_Atomic uint64_t *word)
{
	/* acquire: pairs with the release in post_bit */
	return atomic_exchange_explicit(word, 0, memory_order_acquire);
}

/* ---- the lender ---- */

static void unshare_closed(struct shm_path *path)
{
	struct shm_unshare *unshare = &path->unshare;

	for (unsigned int i = 0; i < WORDS; i++)
		for (uint64_t bits = unshare->offered[i]; bits; bits &= bits - 1) {
			uint32_t id = lowest_id(i, bits);

			if (weft__arena_has(path->device->opts.arena, id))
				continue;
			unshare->offered[i] &= ~bit_of(id);
			unshare->unanswered[i] |= bit_of(id);
			unshare->due[i] |= bit_of(id);
		}
	shm_control_flush(path);
}

static void on_segments_closed(struct weft_work_item *item, unsigned int events)
{
	struct shm_device *device = WEFT_CONTAINER_OF(item, struct shm_device, arena_watch.item);

	(void)events;
	WEFT_LIST_FOR_EACH(at, &device->paths) {
		struct shm_path *path = WEFT_CONTAINER_OF(at, struct shm_path, in_device);

		if (path->port && !path->bye_sent) /* else the peer may still read loans that we have forgotten */
			unshare_closed(path);
	}
}

static void drop_id(struct shm_path *path, uint32_t segment_id)
{
	post_bit(path->unshare.dropped, segment_id);
	if (path->port)
		shm_notify_worker(path, SHM_NOTIFY_UNSHARE);
}

/* A descriptor in a stopped peer's socket keeps a closed segment's memory, so such a peer gets no more. */
static bool is_peer_behind(const struct shm_path *path)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < WORDS; i++) {
		if (path->unshare.unanswered[i] & path->share_sent[i])
			return true;
		count += (unsigned int)__builtin_popcountll(path->unshare.unanswered[i]);
	}
	return count >= UNANSWERED_MAX;
}

static int send_share(struct shm_path *path, const struct weft_segment *segment)
{
	struct shm_wire wire = {.magic = SHM_WIRE_MAGIC,
				.version = WEFT__SHM_VERSION,
				.type = SHM_SHARE,
				.segment_len_bytes[0] = segment->len_bytes,
				.rings.segment_id = segment->segment_id};

	return is_peer_behind(path) ? -WEFT_EAGAIN : shm_wire_send(path->control_fd, &wire, &segment->fd, 1);
}

/* While one SHARE has to wait, those behind it must not hold the ids of closed segments. */
static void drop_unsent(struct shm_path *path)
{
	for (unsigned int i = 0; i < WORDS; i++)
		for (uint64_t bits = path->share_due[i]; bits; bits &= bits - 1)
			if (!weft__arena_has(path->device->opts.arena, lowest_id(i, bits))) {
				path->share_due[i] &= ~bit_of(lowest_id(i, bits));
				drop_id(path, lowest_id(i, bits));
			}
}

int shm_offer(struct shm_path *path, uint32_t segment_id)
{
	struct shm_device *device = path->device;
	const struct weft_segment *segment = weft__arena_pin(device->opts.arena, segment_id);
	int rc;

	if (!segment) {
		drop_id(path, segment_id);
		return 0;
	}
	if (!device->arena_watch.worker) {
		device->arena_watch = (struct weft__arena_watch){.worker = device->opts.runner,
								 .item.run = on_segments_closed};
		weft__arena_watch(device->opts.arena, &device->arena_watch);
	}
	rc = send_share(path, segment);
	if (rc == 0) {
		path->share_sent[segment_id / 64] |= bit_of(segment_id);
		path->unshare.offered[segment_id / 64] |= bit_of(segment_id);
	} else if (rc == -WEFT_EAGAIN) {
		drop_unsent(path);
	}
	if (rc < 0 || path->unshare.peer_reads)
		weft__arena_unpin(device->opts.arena, segment_id);
	return rc;
}

int shm_on_unshared(struct shm_path *path, uint32_t segment_id)
{
	struct shm_unshare *unshare = &path->unshare;
	uint32_t word = segment_id / 64;

	if (segment_id >= SHM_SEGMENTS ||
	    !(unshare->unanswered[word] & ~unshare->due[word] & ~path->share_sent[word] & bit_of(segment_id)))
		return -WEFT_EPROTO;
	unshare->unanswered[word] &= ~bit_of(segment_id);
	drop_id(path, segment_id);
	return 0;
}

static void forget_dropped(struct shm_path *path)
{
	for (unsigned int i = 0; i < WORDS; i++)
		for (uint64_t bits = take_bits(&path->unshare.dropped[i]); bits; bits &= bits - 1) {
			uint32_t id = lowest_id(i, bits);

			atomic_fetch_and_explicit(&path->shares_mapped[i], ~bit_of(id), memory_order_relaxed);
			path->shared[id] = SHM_SHARE_NONE;
			weft__arena_unref_id(path->device->opts.arena, id);
		}
}

/* ---- the borrower ---- */

void weft__shm_keep_mappings(struct weft_device *device)
{
	((struct shm_device *)(void *)device)->keeps_mappings = true;
}

int shm_on_unshare(struct shm_path *path, uint32_t segment_id)
{
	struct shm_shares *shares = atomic_load_explicit(&path->shares, memory_order_relaxed);
	struct shm_borrowed *borrowed;
	struct weft_mapping *mapping;

	if (!shares || segment_id >= SHM_SEGMENTS || path->device->keeps_mappings)
		return -WEFT_EPROTO;
	if (path->bye_sent) /* the peer has taken its loans back, and all is unmapped with the path */
		return 0;
	mapping = atomic_exchange_explicit(&shares->by_id[segment_id], NULL, memory_order_relaxed);
	if (!mapping)
		return -WEFT_EPROTO;
	weft__mapping_discard(mapping);
	shares->mapped_bytes -= mapping->len_bytes;
	borrowed = WEFT_CONTAINER_OF(mapping, struct shm_borrowed, mapping);
	borrowed->next = shares->closing;
	shares->closing = borrowed;
	post_bit(shares->to_check, segment_id);
	shm_notify_worker(path, SHM_NOTIFY_UNSHARE);
	return 0;
}

static bool is_in_use(const struct shm_path *path, const struct shm_shares *shares, uint32_t segment_id)
{
	for (unsigned int i = 0; i < SHM_LOANS; i++)
		if (shares->held[i] && shares->held_segment[i] == segment_id)
			return true;
	return path->ring_segments[WEFT_CLASS_EXPRESS] == segment_id + 1 ||
	       path->ring_segments[WEFT_CLASS_NORMAL] == segment_id + 1;
}

void shm_unshare_on_worker(struct shm_path *path)
{
	/* acquire: pairs with the release in shares_of() */
	struct shm_shares *shares = atomic_load_explicit(&path->shares, memory_order_acquire);

	forget_dropped(path);
	for (unsigned int i = 0; shares && path->state == SHM_PATH_UP && i < WORDS; i++)
		for (uint64_t bits = take_bits(&shares->to_check[i]); bits; bits &= bits - 1) {
			if (is_in_use(path, shares, lowest_id(i, bits))) {
				shm_path_doom(path);
				return;
			}
			post_bit(shares->checked, lowest_id(i, bits));
			weft_work_post(path->device->opts.runner, &path->work.unmap, 0);
		}
}

static void unmap(struct shm_path *path, struct shm_borrowed **at)
{
	struct shm_borrowed *borrowed = *at;

	*at = borrowed->next;
	shm_mapping_close(path, &borrowed->mapping);
	free(borrowed);
}

void shm_unmap_checked(struct weft_work_item *item, unsigned int events)
{
	struct shm_path *path = WEFT_CONTAINER_OF(item, struct shm_path, work.unmap);
	struct shm_shares *shares = atomic_load_explicit(&path->shares, memory_order_relaxed);
	uint64_t checked[WORDS];

	(void)events;
	for (unsigned int i = 0; i < WORDS; i++) {
		checked[i] = take_bits(&shares->checked[i]);
		path->unshare.answers_due[i] |= checked[i];
	}
	for (struct shm_borrowed **at = &shares->closing; *at;)
		if (checked[(*at)->mapping.segment_id / 64] & bit_of((*at)->mapping.segment_id))
			unmap(path, at);
		else
			at = &(*at)->next;
	shm_control_flush(path);
}

void shm_unshare_free(struct shm_path *path)
{
	struct shm_shares *shares = atomic_load_explicit(&path->shares, memory_order_relaxed);

	while (shares && shares->closing)
		unmap(path, &shares->closing);
	for (uint32_t id = 0; id < SHM_SEGMENTS; id++) {
		if (!path->unshare.peer_reads && path->unshare.offered[id / 64] & bit_of(id))
			weft__arena_unpin(path->device->opts.arena, id);
		if (path->shared[id] != SHM_SHARE_NONE)
			weft__arena_unref_id(path->device->opts.arena, id);
	}
}
