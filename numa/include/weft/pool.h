/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffer pools. A pool divides the data segments of an arena into buffers of several size classes. One thread owns it,
 * and gets and puts buffers without atomics. Other threads put buffers through a ring that the owner drains.
 *
 * Classes are 256 B, 2 KiB, 16 KiB, 64 KiB and 1 MiB, then whole multiples of 1 MiB up to 64 MiB less the header block,
 * then whole segments up to 1 GiB. The most recently freed buffer of a class is handed out first, because it is the
 * most likely to be in the CPU's cache. All bookkeeping is private memory, never in the shared segments.
 *
 * A pool never grows by itself, because growing is slow. weft_pool_get returns -WEFT_EAGAIN and records the missing
 * size. A thread outside the data path calls weft_pool_wants, grows the arena, and passes the segment to the owner,
 * which adopts it.
 */
#ifndef WEFT_POOL_H
#define WEFT_POOL_H

#include <weft/arena.h>

WEFT_BEGIN_DECLS

struct weft_pool;

struct weft_pool_block;

/* A buffer's private descriptor, one cache line. Fields are read-only for users, except next while they hold it. */
struct weft_buf {
	char *data;
	size_t capacity_bytes;
	uint64_t offset_bytes; /* of data in its segment */
	uint32_t segment_id;
	uint32_t refs; /* the reference count, which only the owner changes */
	struct weft_pool *pool;
	struct weft_buf *next; /* used by the pool, and by the holder while the buffer is in use */
	uint16_t size_class;
	uint16_t blocks;               /* the number of 1 MiB blocks in a run */
	struct weft_pool_block *block; /* private to the pool */
};

/*
 * The segment_id of a buffer that lies outside the arena: WEFT_BUF_FIRST_REGION plus the index of its region (weft/region.h), or
 * WEFT_BUF_UNREGISTERED. Such a buffer has no pool, and only its owner may put it.
 */
#define WEFT_BUF_FIRST_REGION 0x80000000u
#define WEFT_BUF_REGIONS 1024u
#define WEFT_BUF_UNREGISTERED UINT32_MAX

/* A region, as drivers see it. */
struct weft_driver_region {
	const void *data;
	size_t len_bytes;
	uint32_t index; /* below WEFT_BUF_REGIONS, and unique among a node's open regions */
	bool sends, receives;
	bool is_read_only; /* The memory may be read-only, and a peer that is lent a part may read all of it */
};

struct weft_pool_opts {
	size_t size;
	/* The free memory below which weft_pool_is_low is true; default 1/8 of the pool's memory */
	size_t low_water_bytes;
	unsigned int remote_put_slots; /* ring for other threads' puts; default 1024, a power of two */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_pool_opts_init(struct weft_pool_opts *opts, size_t size);
/* Makes a pool without memory. The caller owns the result. Errors: -WEFT_ENOMEM, -WEFT_EINVAL. Thread: any; the
 * caller becomes its owner or hands it on. */
WEFT_API int weft_pool_open(const struct weft_pool_opts *opts, struct weft_pool **out);
/* Closes the pool even if buffers are in use, and sets *pool to NULL. The segments still belong to the arena.
 * Thread: owner. */
WEFT_API void weft_pool_close(struct weft_pool **pool);

/* Starts to carve buffers out of a data segment; keeps it. Allocates private memory. Errors: -WEFT_EINVAL for less
 * than 2 MiB, -WEFT_EEXIST, -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_pool_adopt(struct weft_pool *pool, const struct weft_segment *segment);

/*
 * Gets a buffer of at least len_bytes with one reference. The caller owns the result. Errors: -WEFT_EAGAIN when nothing
 * fits now (and remembers the size for weft_pool_wants, without a change to weft_last_error), -WEFT_EMSGSIZE beyond 1
 * GiB. Does not allocate memory. Thread: owner.
 */
WEFT_API int weft_pool_get(struct weft_pool *pool, size_t len_bytes, struct weft_buf **out);
/* Adds a reference to the buffer. Thread: owner. */
WEFT_API void weft_buf_ref(struct weft_buf *buf);
/* Drops a reference. Dropping the last one returns the buffer to its pool. Thread: owner. */
WEFT_API void weft_buf_put(struct weft_buf *buf);
/* Like weft_buf_put, but from another thread. Returns false if the pool's ring is full; try again later.
 * Thread: any. */
WEFT_API bool weft_buf_put_remote(struct weft_buf *buf);
/* Processes at most max buffers that other threads have put, and returns their number. Thread: owner. */
WEFT_API unsigned int weft_pool_drain(struct weft_pool *pool, unsigned int max);

/* Returns the largest size for which a get has failed since the last call, or 0. Grow the pool by that much.
 * Thread: any. */
WEFT_API size_t weft_pool_wants(struct weft_pool *pool);
/* Notes that the pool cannot be grown for a buffer of len_bytes, so that a driver stops waiting for one. Thread: owner. */
WEFT_API void weft_pool_refuse(struct weft_pool *pool, size_t len_bytes);
/* Returns the size that was refused since the last call and the last weft_pool_adopt, 0 if none. Thread: owner. */
WEFT_API size_t weft_pool_take_refusal(struct weft_pool *pool);
/* Returns whether free memory is below the low-water mark. If so, deliver by copy instead of lending. Thread: owner. */
WEFT_API bool weft_pool_is_low(const struct weft_pool *pool);

struct weft_pool_stats {
	size_t total_bytes, free_bytes;
	uint64_t gets, puts, remote_puts, misses; /* since open */
	uint32_t out_count;                       /* buffers in use */
};
/* Returns the number of buffers in use, which may be slightly out of date. Thread: any. */
WEFT_API uint32_t weft_pool_out_count(const struct weft_pool *pool);
/* Reads the pool's counters. Thread: owner. */
WEFT_API void weft_pool_describe(const struct weft_pool *pool, struct weft_pool_stats *out);

WEFT_END_DECLS

#endif
