/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hot part of sending: into own rings, straight or by way of the stage.
 */
#include "shm/shm.h"

#include <sys/param.h>
#include <weft/errors.h>

/* Each common case has a function of its own, which then has constants to fold and few registers to save. */
#define APART __attribute__((noinline))

static __attribute__((noinline)) int wake_sleeper(struct shm_path *path, uint32_t epoch)
{
	if (epoch & SHM_ARMED_FENCED) {
		atomic_thread_fence(memory_order_seq_cst); /* pairs with the fence in the peer's weft_worker_arm */
		epoch = atomic_load_explicit(&path->peer_armed->epoch, memory_order_relaxed);
	}
	if (epoch & 1 && epoch != path->rung_epoch) {
		path->rung_epoch = epoch;
		shm_ring_bell(path);
	}
	return 0;
}

/* The peer sleeps: woken once for each time that it went to sleep. Returns 0, for whoever ends with it. */
static inline __attribute__((always_inline)) int wake_peer(struct shm_path *path)
{
	uint32_t epoch;

	/* The compiler must not move the look before the publish. The processor may, but the sleeper raises its flag and
	 * then runs membarrier before it looks at the rings for the last time: pairs with shm_port_arm(). */
	atomic_signal_fence(memory_order_seq_cst); /* pairs with the membarrier of the peer's worker */
	epoch = atomic_load_explicit(&path->peer_armed->epoch, memory_order_relaxed);
	return WEFT_UNLIKELY(epoch & (SHM_ARMED_FENCED | 1)) ? wake_sleeper(path, epoch) : 0;
}

/* One message of small data; both counters in one store, for what the store buffer holds bounds a stream. */
static inline void count_inline(struct shm_port *port, uint32_t len_bytes)
{
	typedef uint64_t pair __attribute__((vector_size(16)));
	pair both;

	_Static_assert(offsetof(struct weft_driver_stats, tx_inline_bytes) ==
			       offsetof(struct weft_driver_stats, tx_frames) + 8,
		       "counted together");
	memcpy(&both, &port->stats.tx_frames, sizeof both);
	both += (pair){1, len_bytes};
	memcpy(&port->stats.tx_frames, &both, sizeof both);
}

/* Publishes what is staged, whosever it is. */
static void publish_staged(struct shm_port *port)
{
	struct shm_path *path = port->staging;

	shm_stage_publish(&port->stage);
	wake_peer(path);
}

void shm_port_publish(struct shm_port *port)
{
	if (port->stage.count)
		publish_staged(port);
}

void shm_stage_drop(struct shm_path *path)
{
	for (unsigned int i = 0; i < WEFT_CLASS_COUNT; i++)
		shm_tx_bar(&path->tx[i]);
	if (path->port->staging != path)
		return;
	path->port->stage.count = path->port->stage.limit = 0;
	path->port->stage.tx = NULL;
	path->port->staging = NULL;
}

static __attribute__((noinline)) int reserve_slow(struct shm_path *path, struct shm_tx *tx, uint32_t count)
{
	struct shm_port *port = path->port;
	uint32_t all;
	int room;

	if (port->stage.tx != tx || port->stage.count + count > SHM_STAGE_UNITS)
		shm_port_publish(port);
	port->stage.tx = tx;
	port->staging = path;
	shm_tx_bar(tx); /* nothing may overtake what is staged */
	/* With what fills the last line when it is published. */
	all = port->stage.count + count;
	room = shm_tx_room(tx, shm_line_end(tx->tail + all) - tx->tail);
	if (room > 0)
		return 0;
	/* What is held back goes out now, so that the reader can make room. */
	shm_port_publish(port);
	if (tx == &path->tx[WEFT_CLASS_NORMAL])
		shm_hot_full(path);
	shm_path_await_room(path, tx);
	return room < 0 ? -WEFT_EPROTO : -WEFT_EAGAIN;
}

static inline int reserve(struct shm_path *path, struct shm_tx *tx, uint32_t len_bytes)
{
	uint32_t count = shm_units_for(len_bytes);

	return WEFT_LIKELY(shm_stage_fits(&path->port->stage, tx, count)) ? 0 : reserve_slow(path, tx, count);
}

int shm_stage_reserve(struct shm_path *path, struct shm_tx *tx, uint32_t len_bytes)
{
	return reserve(path, tx, len_bytes);
}

/* Small data, by way of the stage. */
static inline __attribute__((always_inline)) int stage_inline(struct shm_path *path, struct shm_tx *tx, uint64_t meta,
							      const void *head, uint32_t head_len, const void *data,
							      uint32_t data_len)
{
	struct shm_stage *stage = &path->port->stage;
	int rc;

	if (WEFT_UNLIKELY(head_len > SHM_INLINE_MAX || data_len > SHM_INLINE_MAX - head_len))
		return -WEFT_EMSGSIZE;
	rc = reserve(path, tx, head_len + data_len);
	if (WEFT_UNLIKELY(rc < 0))
		return rc;
	if (head_len)
		shm_copy(shm_stage_data(stage), head, head_len);
	shm_copy(shm_stage_data(stage) + head_len, data, data_len);
	shm_stage_add(stage, tx, SHM_INLINE, meta, head_len + data_len);
	shm_stage_relimit(stage, tx);
	return 0;
}

static int stage_loan(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame)
{
	struct shm_stage *stage = &path->port->stage;
	uint32_t len = sizeof(struct shm_loan) + frame->head_len_bytes;
	struct shm_loan *loan;
	int rc;

	if (frame->head_len_bytes > SHM_LOAN_HEAD_MAX)
		return -WEFT_EMSGSIZE;
	rc = reserve(path, tx, len);
	if (rc < 0)
		return rc;
	loan = (struct shm_loan *)(void *)shm_stage_data(stage);
	rc = shm_loan_book(path, frame, loan);
	if (rc < 0)
		return rc;
	shm_copy((unsigned char *)(loan + 1), frame->head, frame->head_len_bytes);
	shm_stage_add(stage, tx, SHM_LOAN, frame->meta, len);
	return 0;
}

/* The peer lies about where it is: the path is to end. */
static int tx_failed(struct shm_path *path, int rc)
{
	path->port->stats.full += rc == -WEFT_EAGAIN;
	if (rc == -WEFT_EPROTO)
		shm_path_doom(path);
	return rc;
}

/* Small data that is held back, joins what is held back, or crosses a quarter of the ring. */
static __attribute__((noinline)) int send_staged(struct shm_path *path, struct shm_tx *tx, uint64_t meta,
						 const void *data, uint32_t len_bytes, unsigned int flags)
{
	struct shm_port *port = path->port;
	int rc;

	if (path->state != SHM_PATH_UP)
		return -WEFT_EAGAIN;
	rc = stage_inline(path, tx, meta, NULL, 0, data, len_bytes);
	if (WEFT_UNLIKELY(rc < 0))
		return tx_failed(path, rc);
	count_inline(port, len_bytes);
	if (flags & WEFT_TX_MORE)
		port->base.flush_due = true;
	else
		publish_staged(port);
	return 0;
}

/* Whether a message may go straight into the ring up to end after all: the limit that was known does not say so. */
static __attribute__((noinline)) bool may_go_further(struct shm_path *path, struct shm_tx *tx, uint32_t end)
{
	if (path->port->stage.count || path->state != SHM_PATH_UP)
		return false;
	/* The stage is nobody's: whoever is the first to use it bars this way. */
	path->port->stage.tx = NULL;
	shm_tx_relimit(tx, end);
	return shm_tx_within(tx, end);
}

static inline bool may_go(struct shm_path *path, struct shm_tx *tx, uint32_t end)
{
	return WEFT_LIKELY(shm_tx_within(tx, end)) || may_go_further(path, tx, end);
}

/* Small data straight into the ring, if `end` is within the limit. head_len is a constant. */
static inline __attribute__((always_inline)) bool put_direct(struct shm_path *path, struct shm_tx *tx, uint32_t end,
							     uint64_t meta, const void *head, uint32_t head_len,
							     const void *data, uint32_t len_bytes)
{
	uint32_t tail = tx->tail;
	unsigned char *to;

	if (WEFT_UNLIKELY(!shm_tx_within(tx, end)))
		return false;
	shm_tx_request_lines(tx, end);
	to = shm_tx_begin(tx, end);
	shm_copy_lines(to, head, head_len, data, len_bytes);
	shm_tx_commit(tx, to, tail, end, SHM_INLINE, meta, head_len + len_bytes);
	count_inline(path->port, head_len + len_bytes);
	return true;
}

/* The same if it fits one or two lines. The ends are those of shm_tx_end, as constants. */
static inline __attribute__((always_inline)) bool try_direct(struct shm_path *path, struct shm_tx *tx, uint64_t meta,
							     const void *head, uint32_t head_len, const void *data,
							     uint32_t len_bytes)
{
	if (len_bytes <= SHM_LINE_DATA - head_len)
		return put_direct(path, tx, tx->tail + SHM_LINE_UNITS, meta, head, head_len, data, len_bytes);
	if (WEFT_UNLIKELY(len_bytes > SHM_PAIR_DATA - head_len))
		return false;
	if (WEFT_UNLIKELY(tx->tail & SHM_LINE_UNITS))
		return put_direct(path, tx, tx->tail + 3 * SHM_LINE_UNITS, meta, head, head_len, data, len_bytes);
	return put_direct(path, tx, tx->tail + 2 * SHM_LINE_UNITS, meta, head, head_len, data, len_bytes);
}

/* Adds small data to a burst that has begun, so the path is up and a flush is due. head_len is a constant. */
static inline __attribute__((always_inline)) bool try_stage(struct shm_port *port, const struct shm_tx *tx,
							    uint64_t meta, const void *head, uint32_t head_len,
							    const void *data, uint32_t len_bytes)
{
	unsigned char *to = shm_stage_data(&port->stage);

	if (WEFT_UNLIKELY(port->stage.tx != tx || len_bytes > SHM_INLINE_MAX - head_len ||
			  port->stage.count + shm_units_for(head_len + len_bytes) > port->stage.limit))
		return false;
	shm_stage_add(&port->stage, tx, SHM_INLINE, meta, head_len + len_bytes);
	count_inline(port, head_len + len_bytes);
	shm_copy(to, head, head_len);
	shm_copy(to + head_len, data, len_bytes);
	return true;
}

/* What does not fit right here. */
static APART int send_slow(struct shm_path *path, struct shm_tx *tx, uint64_t meta, const void *data,
			   uint32_t len_bytes, unsigned int flags)
{
	uint32_t end;

	if (WEFT_UNLIKELY(path->hot.state == SHM_HOT_MADE))
		shm_hot_move(path);
	end = shm_tx_end(tx->tail, len_bytes);
	if (flags & WEFT_TX_MORE || len_bytes > SHM_INLINE_MAX || !may_go(path, tx, end) ||
	    !put_direct(path, tx, end, meta, NULL, 0, data, len_bytes))
		return send_staged(path, tx, meta, data, len_bytes, flags);
	return wake_peer(path);
}

static APART int send_more(struct shm_path *path, struct shm_tx *tx, uint64_t meta, const void *data,
			   uint32_t len_bytes)
{
	if (try_stage(path->port, tx, meta, NULL, 0, data, len_bytes))
		return 0;
	return send_slow(path, tx, meta, data, len_bytes, WEFT_TX_MORE);
}

static APART int send_last(struct shm_path *path, struct shm_tx *tx, uint64_t meta, const void *data,
			   uint32_t len_bytes)
{
	if (try_direct(path, tx, meta, NULL, 0, data, len_bytes))
		return wake_peer(path);
	return send_slow(path, tx, meta, data, len_bytes, 0);
}

int shm_port_send(struct weft_path *base, enum weft_class class_, uint64_t meta, const void *data, uint32_t len_bytes,
		  unsigned int flags)
{
	struct shm_path *path = WEFT_CONTAINER_OF(base, struct shm_path, base);

	if (WEFT_UNLIKELY(flags & WEFT_TX_MORE))
		return send_more(path, &path->tx[class_], meta, data, len_bytes);
	return send_last(path, &path->tx[class_], meta, data, len_bytes);
}

static int stage_frame(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame)
{
	int rc;

	if (frame->loan)
		return stage_loan(path, tx, frame);
	rc = stage_inline(path, tx, frame->meta, frame->head, frame->head_len_bytes, frame->data,
			  frame->data_len_bytes);
	if (rc == 0)
		path->port->stats.tx_inline_bytes += frame->head_len_bytes + frame->data_len_bytes;
	return rc;
}

static inline int inline_direct(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame)
{
	uint32_t len = frame->head_len_bytes + frame->data_len_bytes, end = shm_tx_end(tx->tail, len);
	unsigned char *to;

	if (frame->head_len_bytes > SHM_INLINE_MAX || frame->data_len_bytes > SHM_INLINE_MAX - frame->head_len_bytes)
		return -WEFT_EMSGSIZE;
	if (!may_go(path, tx, end))
		return 0;
	to = shm_tx_begin(tx, end);
	shm_copy(to, frame->head, frame->head_len_bytes);
	shm_copy(to + frame->head_len_bytes, frame->data, frame->data_len_bytes);
	shm_tx_finish(tx, end, SHM_INLINE, frame->meta, len);
	count_inline(path->port, len);
	return 1;
}

static inline int loan_direct(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame)
{
	uint32_t len = (uint32_t)sizeof(struct shm_loan) + frame->head_len_bytes, end = shm_tx_end(tx->tail, len);
	struct shm_loan *loan;
	int rc;

	if (frame->head_len_bytes > SHM_LOAN_HEAD_MAX)
		return -WEFT_EMSGSIZE;
	if (!may_go(path, tx, end))
		return 0;
	/* Filled in its place: a copy would wait for the narrow stores that it is made of. */
	loan = (struct shm_loan *)(void *)shm_tx_begin(tx, end);
	rc = shm_loan_book(path, frame, loan);
	if (rc < 0)
		return rc;
	shm_copy((unsigned char *)(loan + 1), frame->head, frame->head_len_bytes);
	shm_tx_finish(tx, end, SHM_LOAN, frame->meta, len);
	path->port->stats.tx_frames++;
	return 1;
}

/* One frame straight into the ring, if it is as simple as that: 1, 0 if not, or why it cannot be sent. */
static inline int tx_direct(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame)
{
	int rc = frame->loan ? loan_direct(path, tx, frame) : inline_direct(path, tx, frame);

	if (rc > 0)
		wake_peer(path);
	return rc;
}

/* As try_stage, for the first frames that are plain small data of one length, and fit. Returns how many. */
static APART unsigned int stage_run(struct shm_port *port, const struct weft_tx_frame *frames, unsigned int count)
{
	struct shm_stage *stage = &port->stage;
	uint32_t len = frames->data_len_bytes, units = shm_units_for(len);
	uint64_t start = shm_start(0, SHM_INLINE, units, len) - 1;
	uint32_t sequence = stage->tx->tail + stage->count + 1;
	struct shm_unit *unit = &stage->units[stage->count];
	const struct weft_tx_frame *frame = frames, *end;

	if (len > SHM_INLINE_MAX || stage->count + units > stage->limit)
		return 0;
	end = frames + MIN(count, (stage->limit - stage->count) / units);
	for (; frame != end && !frame->loan && !frame->head_len_bytes && frame->data_len_bytes == len; frame++) {
		atomic_store_explicit(&unit->start, start | sequence, memory_order_relaxed);
		unit->meta = frame->meta;
		shm_copy((unsigned char *)(unit + 1), frame->data, len);
		unit += units;
		sequence += units;
	}
	count = (unsigned int)(frame - frames);
	stage->count += count * units;
	stage->last = count ? stage->count - units : stage->last;
	port->stats.tx_inline_bytes += (uint64_t)count * len;
	return count;
}

/* Whatever it is. */
static __attribute__((noinline)) unsigned int tx_any(struct shm_path *path, struct shm_tx *tx,
						     const struct weft_tx_frame *frames, unsigned int count,
						     unsigned int flags, int *why)
{
	struct shm_port *port = path->port;
	unsigned int taken = 0;
	int rc = path->state == SHM_PATH_UP ? 0 : -WEFT_EAGAIN;

	if (WEFT_UNLIKELY(path->hot.state == SHM_HOT_MADE))
		shm_hot_move(path);
	if (count == 1 && rc == 0 && !(flags & WEFT_TX_MORE)) {
		rc = tx_direct(path, tx, frames);
		if (WEFT_LIKELY(rc > 0))
			return 1;
	}
	while (taken < count && rc == 0) {
		rc = stage_frame(path, tx, &frames[taken]);
		if (rc == 0 && ++taken < count)
			taken += stage_run(port, frames + taken, count - taken);
	}
	port->stats.tx_frames += taken;
	if (flags & WEFT_TX_MORE)
		port->base.flush_due = true;
	else
		shm_port_publish(port);
	if (WEFT_UNLIKELY(rc < 0)) {
		if (why)
			*why = rc;
		if (path->state == SHM_PATH_UP)
			tx_failed(path, rc);
	}
	return taken;
}

/* One frame of small data, whose head has the constant length head_len. */
static inline __attribute__((always_inline)) unsigned int tx_last(struct shm_path *path, struct shm_tx *tx,
								  const struct weft_tx_frame *frame, uint32_t head_len,
								  int *why)
{
	if (!try_direct(path, tx, frame->meta, frame->head, head_len, frame->data, frame->data_len_bytes))
		return tx_any(path, tx, frame, 1, 0, why);
	wake_peer(path);
	return 1;
}

static APART unsigned int tx_more_8(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame,
				    int *why)
{
	if (try_stage(path->port, tx, frame->meta, frame->head, 8, frame->data, frame->data_len_bytes))
		return 1;
	return tx_any(path, tx, frame, 1, WEFT_TX_MORE, why);
}

static APART unsigned int tx_last_8(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame,
				    int *why)
{
	return tx_last(path, tx, frame, 8, why);
}

static APART unsigned int tx_last_16(struct shm_path *path, struct shm_tx *tx, const struct weft_tx_frame *frame,
				     int *why)
{
	return tx_last(path, tx, frame, 16, why);
}

/* Requests and replies have a head of 8 bytes, and messages with a header one of 16. */
unsigned int shm_port_tx(struct weft_path *base, enum weft_class class_, const struct weft_tx_frame *frames,
			 unsigned int count, unsigned int flags, int *why)
{
	struct shm_path *path = WEFT_CONTAINER_OF(base, struct shm_path, base);
	struct shm_tx *tx = &path->tx[class_];

	if (WEFT_LIKELY(count == 1 && !frames->loan)) {
		if (frames->head_len_bytes == 8)
			return flags & WEFT_TX_MORE ? tx_more_8(path, tx, frames, why)
						    : tx_last_8(path, tx, frames, why);
		if (frames->head_len_bytes == 16 && !(flags & WEFT_TX_MORE))
			return tx_last_16(path, tx, frames, why);
	}
	return tx_any(path, tx, frames, count, flags, why);
}
