/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hot part of receiving: from the peers' rings, and who is looked at how often.
 */
#include "shm/shm.h"

#include <sys/param.h>
#include <weft/assert.h>
#include <weft_internal/idle.h>

static inline __attribute__((always_inline)) void fill(struct weft_rx_frame *frame, struct shm_path *path,
						       const struct shm_unit *header, const unsigned char *scratch,
						       uint32_t len_bytes)
{
	frame->path = &path->base;
	frame->meta = __atomic_load_n(&header->meta, __ATOMIC_RELAXED);
	frame->data = scratch;
	frame->len_bytes = len_bytes;
	frame->loan_data = NULL;
}

/* Copies at least len_bytes and at most SHM_PAIR_DATA from behind a header. */
static inline __attribute__((always_inline)) void copy_short(unsigned char *to, const struct shm_unit *header,
							     uint32_t len_bytes)
{
	memcpy(to, header + 1, SHM_LINE_DATA);
	if (len_bytes > SHM_LINE_DATA)
		memcpy(to + SHM_LINE_DATA, header + SHM_LINE_UNITS, SHM_UNIT_BYTES);
	if (len_bytes > SHM_LINE_DATA + SHM_UNIT_BYTES)
		memcpy(to + SHM_LINE_DATA + SHM_UNIT_BYTES, header + SHM_LINE_UNITS + 1, SHM_LINE_DATA);
}

/*
 * Copies out the message at the head, whose header was seen; false if that is nonsense. What the peer can still change is read
 * once: the header into locals, the data into scratch, and only copies are looked at. The caller advances the head.
 */
static inline __attribute__((always_inline)) bool take(struct shm_path *path, const struct shm_rx *rx, uint64_t start,
						       unsigned char *scratch, struct weft_rx_frame *frame)
{
	const struct shm_rx ring = {.units = rx->units, .mask = rx->mask}; /* no store can alias it */
	uint32_t len = shm_start_len(start), data_units = shm_units_for(len) - 1, index = rx->head & ring.mask;

	if (WEFT_UNLIKELY(len > SHM_INLINE_MAX || !shm_units_fit(shm_start_units(start), data_units)))
		return false;
	fill(frame, path, &ring.units[index], scratch, len);
	shm_rx_read(&ring, index, scratch, data_units);
	return true;
}

static inline bool is_small(uint64_t start)
{
	return shm_start_kind(start) == SHM_INLINE;
}

/* Whether it is small data that was published on its own, in the one or two lines that shm_tx_end gives it. */
static inline bool is_alone(uint64_t start)
{
	uint32_t len = shm_start_len(start), rest = (uint32_t)(start >> 32) & 0xff00ffff; /* kind, units and lines */

	if (len <= SHM_LINE_DATA)
		return rest == (SHM_INLINE | SHM_LINE_UNITS << 8);
	return len <= SHM_PAIR_DATA && (rest & ~(SHM_LINE_UNITS << 8)) == (SHM_INLINE | 2 * SHM_LINE_UNITS << 8);
}

/* Seldom, for it takes the line from the producer, which never needs the last part of the ring to go on. */
static inline void publish_head(struct shm_rx *rx, uint32_t after)
{
	if (WEFT_UNLIKELY(rx->head - rx->published > after))
		shm_rx_publish(rx);
}

/* What is not small data, now in scratch: 1 a frame for the layer above, 0 a message for this driver, -1 nonsense. */
static __attribute__((noinline)) int take_other(struct shm_path *path, struct shm_rx *rx, uint64_t start,
						const unsigned char *scratch, struct weft_rx_frame *frame)
{
	uint32_t len_bytes = shm_start_len(start);
	struct shm_loan loan;

	switch (shm_start_kind(start)) {
	case SHM_LOAN:
		if (len_bytes < sizeof loan || len_bytes > sizeof loan + SHM_LOAN_HEAD_MAX)
			return -1;
		memcpy(&loan, scratch, sizeof loan);
		frame->data = scratch + sizeof loan;
		frame->len_bytes = len_bytes - (uint32_t)sizeof loan;
		return shm_loan_check(path, &loan, frame) ? 1 : -1;
	case SHM_RELEASE:
		if (len_bytes % 4)
			return -1;
		shm_loan_released(path, (const uint32_t *)(const void *)scratch, len_bytes / 4);
		return 0;
	case SHM_MOVE:
		return shm_hot_follow(path, rx, scratch, len_bytes) ? 0 : -1;
	default:
		return -1;
	}
}

/*
 * A burst mostly repeats one length. `start` is the header of small data of at most SHM_PAIR_DATA that was just taken, so one
 * comparison checks each next header that differs from it only by its position. Returns how many such it has taken.
 */
static __attribute__((noinline)) unsigned int take_alike(struct shm_path *path, struct shm_rx *rx, uint64_t start,
							 unsigned char *scratch, struct weft_rx_frame *frames,
							 unsigned int max)
{
	uint32_t len = shm_start_len(start), units = shm_start_units(start), index = rx->head & rx->mask;
	uint32_t to_end = rx->mask + 1 - index, published = rx->fetch_end - rx->head, count;
	const struct shm_unit *header = &rx->units[index], *fetch_last;
	struct weft_rx_frame *frame = frames, *end;

	if (to_end < 4 * SHM_LINE_UNITS)
		return 0;
	end = frames + MIN(max, (to_end - 2 * SHM_LINE_UNITS) / units); /* copy_short stays within the ring */
	published = published <= SHM_STAGE_UNITS ? MIN(published, to_end) : 0;
	fetch_last = header + (published ? published - 1 : 0);
	start = shm_start(rx->head, SHM_INLINE, units, len);
	/* acquire: pairs with the release of whoever publishes, as in shm_rx_start(). */
	while (frame != end && atomic_load_explicit(&header->start, memory_order_acquire) == start) {
		const struct shm_unit *ahead = fetch_last - header > SHM_FETCH_UNITS ? header + SHM_FETCH_UNITS
										     : fetch_last;

		__builtin_prefetch(ahead, 0, 3);
		if (units > SHM_LINE_UNITS && published > SHM_LINE_UNITS)
			__builtin_prefetch(ahead - SHM_LINE_UNITS, 0, 3);
		fill(frame++, path, header, scratch, len);
		copy_short(scratch, header, len);
		scratch += SHM_SCRATCH_BYTES;
		header += units;
		start += units;
	}
	count = (uint32_t)(frame - frames);
	rx->head += count * units;
	if (published && count)
		rx->fetched = shm_line_end(rx->head);
	path->port->stats.rx_inline_bytes += (uint64_t)count * len;
	return count;
}

/* All that one ring has, at most max, from the header that was seen. Returns the frames. */
static __attribute__((noinline)) unsigned int drain(struct shm_path *path, struct shm_rx *rx, uint64_t start,
						    struct weft_rx_frame *frames, unsigned int max)
{
	unsigned char(*scratch)[SHM_SCRATCH_BYTES] = &path->port->scratch[path->port->burst];
	unsigned int count = 0;

	/* Bounded by messages, not by frames: releases make none, and a peer could send them for ever. */
	for (unsigned int looks = 0; looks < SHM_DRAIN_MAX && count < max; looks++) {
		uint64_t before = start;
		int taken = -1;

		shm_rx_together(rx, start);
		shm_rx_fetch(rx);
		if (WEFT_LIKELY(take(path, rx, start, scratch[count], &frames[count]))) {
			rx->head += shm_start_units(start);
			taken = is_small(start) ? 1 : take_other(path, rx, start, scratch[count], &frames[count]);
		}
		if (WEFT_UNLIKELY(taken < 0)) {
			shm_path_down(path, WEFT_DOWN_VIOLATION);
			break;
		}
		count += (unsigned int)taken;
		start = shm_rx_start(rx);
		if (is_small(before)) {
			path->port->stats.rx_inline_bytes += shm_start_len(before);
			if (start >> 32 == (before >> 32 & 0xffffff) && shm_start_len(before) <= SHM_PAIR_DATA &&
			    count < max) {
				count += take_alike(path, rx, before, scratch[count], frames + count, max - count);
				start = shm_rx_start(rx);
			}
		}
		publish_head(rx, rx->mask / 4);
		if (!shm_rx_ready(rx, start))
			break;
	}
	path->port->burst += count;
	return count;
}

/* Both rings of a path, express first. */
static __attribute__((noinline)) unsigned int drain_both(struct shm_path *path, uint64_t express_start,
							 uint64_t normal_start, struct weft_rx_frame *frames,
							 unsigned int max)
{
	struct shm_rx *normal = &path->rx[WEFT_CLASS_NORMAL];
	unsigned int count = drain(path, &path->rx[WEFT_CLASS_EXPRESS], express_start, frames, max);

	if (shm_rx_ready(normal, normal_start) && count < max && path->state == SHM_PATH_UP)
		count += drain(path, normal, normal_start, frames + count, max - count);
	return count;
}

/*
 * Takes such a message, whose header is at index of the normal ring, and puts the next header into *start. Returns whether
 * a message stands there; -1 if it has taken nothing.
 */
static inline __attribute__((always_inline)) int take_alone(struct shm_path *path, struct shm_port *port,
							    const struct shm_unit *header, uint32_t index,
							    uint64_t *start, unsigned char *scratch,
							    struct weft_rx_frame *frame)
{
	struct shm_rx *rx = &path->rx[WEFT_CLASS_NORMAL];
	uint32_t len = shm_start_len(*start), head;

	if (WEFT_UNLIKELY(!is_alone(*start) || index + (len <= SHM_LINE_DATA ? 1 : 2) * SHM_LINE_UNITS - 1 > rx->mask))
		return -1;
	copy_short(scratch, header, len);
	fill(frame, path, header, scratch, len);
	port->stats.rx_inline_bytes += len;
	head = rx->head += shm_start_units(*start);
	/* Rather with the next empty look: an answer to this message would wait in the store buffer behind the line. */
	publish_head(rx, rx->mask / 2);
	*start = shm_rx_start(rx);
	return (uint32_t)*start == head + 1;
}

/* One ring, in which mostly a single small message stands. */
static inline __attribute__((always_inline)) unsigned int drain_normal(struct shm_path *path, uint64_t start,
								       struct weft_rx_frame *frames, unsigned int max)
{
	struct shm_rx *rx = &path->rx[WEFT_CLASS_NORMAL];
	struct shm_port *port = path->port;
	uint32_t index = rx->head & rx->mask;
	int more = max ? take_alone(path, port, &rx->units[index], index, &start, port->scratch[port->burst], frames)
		       : -1;

	if (WEFT_UNLIKELY(more < 0))
		return drain(path, rx, start, frames, max);
	port->burst++;
	return WEFT_UNLIKELY(more) ? 1 + drain(path, rx, start, frames + 1, max - 1) : 1;
}

/* What a path has; appends to the burst of this turn. */
static inline __attribute__((always_inline)) unsigned int poll_path(struct shm_path *path, struct weft_rx_frame *frames,
								    unsigned int max)
{
	struct shm_rx *express = &path->rx[WEFT_CLASS_EXPRESS], *normal = &path->rx[WEFT_CLASS_NORMAL];
	uint64_t express_start = shm_rx_start(express), normal_start = shm_rx_start(normal);
	bool has_express = shm_rx_ready(express, express_start), has_normal = shm_rx_ready(normal, normal_start);

	if (WEFT_LIKELY(!(has_express | has_normal))) {
		publish_head(normal, normal->mask / 4);
		return 0;
	}
	path->empty_looks = 0;
	if (WEFT_UNLIKELY(path->port->is_fair) && max > path->port->share)
		max = path->port->share;
	if (WEFT_UNLIKELY(has_express))
		return drain_both(path, express_start, normal_start, frames, max);
	return drain_normal(path, normal_start, frames, max);
}

/* A few of the paths that were quiet, in turn; all of them before sleeping and after. */
static __attribute__((noinline)) unsigned int poll_quiet(struct shm_port *port, struct weft_rx_frame *frames,
							 unsigned int first, unsigned int max)
{
	bool all = port->look_at_all || port->quiet_count <= SHM_SLICE;
	unsigned int looks = all ? port->quiet_count : SHM_SLICE;
	struct weft_list *at = port->quiet.next;
	unsigned int count = first, got;

	for (; looks && count < max; looks--) {
		struct shm_path *path = WEFT_CONTAINER_OF(at, struct shm_path, in_polled);

		at = at->next;
		got = poll_path(path, frames + count, max - count);
		if (got && path->state == SHM_PATH_UP)
			shm_path_busy(path);
		count += got;
	}
	port->look_at_all = port->look_at_all && looks;
	if (!all) {
		/* The next ones come first the next time: the list's head moves to where this walk ended. */
		weft_list_remove(&port->quiet);
		weft_list_push_back(at, &port->quiet);
	}
	return count - first;
}

void shm_path_busy(struct shm_path *path)
{
	path->empty_looks = 0;
	if (path->busy)
		return;
	path->busy = true;
	path->port->quiet_count--;
	weft_list_remove(&path->in_polled);
	weft_list_push_back(&path->port->busy, &path->in_polled);
}

static void path_quiet(struct shm_path *path)
{
	path->busy = false;
	path->port->quiet_count++;
	weft_list_remove(&path->in_polled);
	weft_list_push_back(&path->port->quiet, &path->in_polled);
}

/* Nothing has come for long, or nothing more will. */
static __attribute__((noinline)) void path_idle(struct shm_path *path)
{
	if (path->ending)
		shm_path_down(path, path->ending_reason);
	else
		path_quiet(path);
}

/* All paths that are busy, once. */
static inline unsigned int poll_busy(struct shm_port *port, struct weft_rx_frame *frames, unsigned int max)
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &port->busy) {
		struct shm_path *path = WEFT_CONTAINER_OF(at, struct shm_path, in_polled);
		unsigned int got = poll_path(path, frames + count, max - count);

		if (!got && WEFT_UNLIKELY(++path->empty_looks > path->empty_limit))
			path_idle(path);
		count += got;
		if (count < max)
			continue;
		/* The next ones come first the next time: the list's head moves behind this one. */
		if (path->state == SHM_PATH_UP) {
			weft_list_remove(&port->busy);
			weft_list_push_front(at, &port->busy);
		}
		break;
	}
	return count;
}

static __attribute__((noinline)) void take_down_doomed(struct shm_port *port)
{
	port->any_doomed = false;
	while (!weft_list_empty(&port->doomed))
		shm_path_down(WEFT_CONTAINER_OF(port->doomed.next, struct shm_path, in_doomed), WEFT_DOWN_VIOLATION);
}

/* Half a burst for all that are busy: what one has in plenty is no longer in hand than what the others have. */
static __attribute__((noinline)) void share_burst(struct shm_port *port)
{
	uint32_t busy = port->stats.paths - port->quiet_count;

	port->share = busy < SHM_BURST / 2 ? SHM_BURST / 2 / (busy + !busy) : 1;
}

static __attribute__((noinline)) unsigned int poll_paths(struct shm_port *port, struct weft_rx_frame *frames,
							 unsigned int max)
{
	unsigned int count = 0, room;

	max = max < SHM_BURST ? max : SHM_BURST;
	port->burst = 0;
	if (WEFT_UNLIKELY(port->is_fair))
		share_burst(port);
	if (WEFT_UNLIKELY(port->any_doomed))
		take_down_doomed(port);
	/* What has come is not kept waiting for a look at those that are quiet, but for each eighth time; or each one may be
	 * somebody who has waited for his turn. Then there is room for one of them, however much the others have. */
	room = max;
	if (port->quiet_count && (port->is_fair || ++port->passed_over >= SHM_PASS_OVER) && max > 1)
		room--;
	/* An answer that is on its way is met sooner here than after another whole turn. */
	for (unsigned int looks = 0; looks < SHM_LOOKS && !count; looks++)
		count = poll_busy(port, frames, room);
	if (port->quiet_count && count < max && (!count || room < max)) {
		port->passed_over = 0;
		count += poll_quiet(port, frames, count, max);
	}
	if (count)
		port->stats.rx_frames += count;
	return count;
}

/* The only busy path has nothing. */
static __attribute__((noinline)) unsigned int found_nothing(struct shm_port *port, struct weft_rx_frame *frames,
							    struct shm_path *path)
{
	struct shm_rx *normal = &path->rx[WEFT_CLASS_NORMAL];
	unsigned int count;

	/* The header behind the expected message is read before that is delivered, so a miss there would delay the reply. */
	__builtin_prefetch(&normal->units[(normal->head + path->expected_units) & normal->mask], 0, 3);
	publish_head(normal, normal->mask / 4);
	path->empty_looks += SHM_LOOKS;
	if (WEFT_UNLIKELY(path->empty_looks > path->empty_limit))
		path_idle(path);
	if (!port->quiet_count)
		return 0;
	port->burst = port->passed_over = 0;
	count = poll_quiet(port, frames, 0, SHM_BURST);
	port->stats.rx_frames += count;
	return count;
}

/* It has more than the `count` messages that were taken. */
static __attribute__((noinline)) unsigned int found_more(struct shm_port *port, struct weft_rx_frame *frames,
							 struct shm_path *path, uint64_t start, unsigned int count)
{
	port->burst = count;
	path->expected_units = 0;
	count = drain(path, &path->rx[WEFT_CLASS_NORMAL], start, frames + count, SHM_BURST - count);
	port->stats.rx_frames += count;
	return port->burst;
}

/*
 * If we have sent since the peer's last message, the two sides take turns: we will probably reply to this one, and get another
 * of its size. Only then are lines prefetched that the peer polls or has yet to write, because that would slow a stream down.
 */
static inline void prepare_reply(struct shm_path *path, uint64_t start)
{
	const struct shm_tx *tx = &path->tx[WEFT_CLASS_NORMAL];

	if (tx->tail == path->tail_at_rx) {
		path->expected_units = 0;
		return;
	}
	weft__prefetch_for_write(&tx->units[tx->tail & tx->mask]);
	path->tail_at_rx = tx->tail;
	path->expected_units = shm_start_units(start);
}

static __attribute__((noinline)) unsigned int found_one(struct shm_port *port, struct weft_rx_frame *frames,
							struct shm_path *path, uint64_t start,
							const struct shm_unit *header, uint32_t index)
{
	int more;

	prepare_reply(path, start);
	more = take_alone(path, port, header, index, &start, port->scratch[0], frames);
	path->empty_looks = 0;
	if (WEFT_UNLIKELY(more < 0))
		return found_more(port, frames, path, start, 0);
	port->stats.rx_frames++;
	return WEFT_UNLIKELY(more) ? found_more(port, frames, path, start, 1) : 1;
}

/* As poll_paths where one path is busy, and nothing else is due. */
static inline unsigned int poll_one(struct shm_port *port, struct weft_rx_frame *frames, struct shm_path *path)
{
#pragma GCC unroll 4
	for (unsigned int looks = 0; looks < SHM_LOOKS; looks++) {
		struct shm_rx ring = path->rx[WEFT_CLASS_EXPRESS]; /* a copy is not read again after the acquire */
		uint64_t start;

		if (WEFT_UNLIKELY(shm_rx_ready(&ring, shm_rx_start(&ring))))
			return poll_paths(port, frames, SHM_BURST);
		ring = path->rx[WEFT_CLASS_NORMAL];
		start = shm_rx_start(&ring);
		if (shm_rx_ready(&ring, start))
			return found_one(port, frames, path, start, &ring.units[ring.head & ring.mask],
					 ring.head & ring.mask);
		/* If a message of two lines is expected, this polls the second, so that both arrive together. */
		__builtin_prefetch(&ring.units[(ring.head + path->expected_units / 2) & ring.mask], 0, 3);
	}
	return found_nothing(port, frames, path);
}

unsigned int shm_port_rx(struct weft_port *base, struct weft_rx_frame *frames, unsigned int max)
{
	struct shm_port *port = WEFT_CONTAINER_OF(base, struct shm_port, base);
	struct weft_list *first = port->busy.next;

	/* A worker all of whose peers are on other machines comes by in each turn, too. */
	if (first == &port->busy)
		return port->quiet_count || port->any_doomed ? poll_paths(port, frames, max) : 0;
	if (first != port->busy.prev || max < SHM_BURST || port->is_fair | port->any_doomed ||
	    (port->quiet_count && ++port->passed_over >= SHM_PASS_OVER))
		return poll_paths(port, frames, max);
	return poll_one(port, frames, WEFT_CONTAINER_OF(first, struct shm_path, in_polled));
}

void shm_port_arm(struct weft_port *base, bool on)
{
	struct shm_port *port = WEFT_CONTAINER_OF(base, struct shm_port, base);
	uint32_t epoch = atomic_load_explicit(&port->armed->epoch, memory_order_relaxed);

	WEFT_DASSERT(weft_worker_is_owner(port->worker));
	port->look_at_all = true;
	if ((epoch & 1) != on)
		atomic_store_explicit(&port->armed->epoch,
				      (weft__worker_is_fenced(port->worker) ? SHM_ARMED_FENCED : 0) |
					      ((epoch + 1) & ~SHM_ARMED_FENCED),
				      memory_order_relaxed);
	/* The worker runs a fence or membarrier between this and its last look: pairs with wake_peer() of each peer. */
}
