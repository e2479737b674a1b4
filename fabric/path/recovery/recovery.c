/* SPDX-License-Identifier: Apache-2.0 */
/*
 * RFC 9002 with the driver's constants. An ACK detects losses by the packet threshold only. The time threshold is
 * applied in weft__recovery_due, which knows whether the port was polled in time.
 */
#include "path/recovery/recovery.h"

#include "path/recovery/rtt.h"

#include <weft/assert.h>
#include <weft/errors.h>

#define REORDER_FIRST 3u /* packets */
#define REORDER_LIMIT 64u
#define CHANCE_QUEUED 8u        /* queued packets below which a loss counts as random, */
#define CHANCE_SHARE 3277u      /* and the loss rate, of 65536, up to which it does */
#define SHARE_OF 256u           /* packets over which the loss rate is averaged */
#define LONE_LOSS_BYTES 131072u /* in flight, above which a single loss with a short queue counts as random */
#define COLLAPSE_PROBES 3u      /* PTOs without progress, for persistent congestion */
#define RECOUNT_MAX 16u         /* packets in flight, up to which a debug build recounts them on every ACK */
#define NEVER UINT64_MAX

void weft__recovery_init(struct weft__recovery *recovery, const struct weft_net_timing *timing,
			 const struct weft__congestion_control *control, uint32_t packet_bytes,
			 const struct weft__recovery_events *events, void *user)
{
	*recovery = (struct weft__recovery){
		.events = events,
		.user = user,
		.timing = *timing,
		.largest_acked = UINT64_MAX,
		.min_rtt_ns = UINT64_MAX,
		.smoothed_rtt_ns = timing->first_rtt_ns,
		.rtt_variance_ns = timing->first_rtt_ns / 2,
		.measured_ns = NEVER,
		.reorder_max = REORDER_FIRST,
		.lost_since_ns = NEVER,
	};
	weft__congestion_init(&recovery->congestion, control, packet_bytes);
	weft__mtu_init(&recovery->mtu, packet_bytes);
}

void weft__recovery_drop(struct weft__recovery *recovery)
{
	weft__sent_drop(&recovery->sent);
	recovery->bytes_in_flight = recovery->packets_in_flight = 0;
}

void weft__recovery_rest(struct weft__recovery *recovery)
{
	if (!recovery->packets_in_flight)
		weft__sent_drop(&recovery->sent);
}

/* For assertions. */
static __attribute__((unused)) bool flight_adds_up(const struct weft__recovery *recovery)
{
	const struct weft__sent_queue *queue = &recovery->sent;
	uint32_t bytes = 0, packets = 0;

	for (uint32_t at = queue->oldest_in_flight; at != queue->tail; at += weft__sent_at(queue, at)->run)
		if (weft__sent_at(queue, at)->state == WEFT__SENT_IN_FLIGHT) {
			bytes += weft__sent_at(queue, at)->len_bytes;
			packets++;
		}
	return bytes == recovery->bytes_in_flight && packets == recovery->packets_in_flight;
}

/* ---- time ---- */

static uint64_t max_of(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static uint64_t min_of(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* The time threshold of RFC 9002, section 6.1.2, with RACK's reordering window (RFC 8985). */
static uint64_t lost_at(const struct weft__recovery *recovery, const struct weft__sent *sent)
{
	uint64_t rtt_ns = max_of(recovery->latest_rtt_ns, recovery->smoothed_rtt_ns);

	return sent->sent_ns + max_of(rtt_ns + rtt_ns / 8 + recovery->reorder_ns, weft__rtt_jitter_ns(recovery));
}

static bool is_overtaken(const struct weft__recovery *recovery, const struct weft__sent *sent)
{
	return recovery->largest_acked != UINT64_MAX && sent->number < recovery->largest_acked;
}

uint64_t weft__recovery_deadline(const struct weft__recovery *recovery)
{
	const struct weft__sent *oldest = weft__sent_oldest(&recovery->sent);

	if (!oldest)
		return NEVER;
	if (is_overtaken(recovery, oldest))
		return lost_at(recovery, oldest);
	/* In RFC 9002 each packet restarts the timer, so a steady sender would never notice that nothing is acknowledged. */
	return min_of(recovery->last_eliciting_ns,
		      max_of(oldest->sent_ns + weft__rtt_probe_ns(recovery), recovery->last_probe_ns)) +
	       weft__recovery_probe_ns(recovery);
}

/* ---- congestion and loss ---- */

/* Estimates the queued part of the bytes in flight from how far the recent minimum RTT exceeds min_rtt. */
static uint64_t queued_bytes(const struct weft__recovery *recovery)
{
	uint64_t rtt_ns = recovery->least_rtt_ns;

	if (rtt_ns <= recovery->min_rtt_ns)
		return 0;
	return (uint64_t)((double)recovery->bytes_in_flight * (double)(rtt_ns - recovery->min_rtt_ns) / (double)rtt_ns);
}

/*
 * Whether a loss is random, not congestion: there is no queue (Veno: Fu and Liew 2003) and the loss rate is low, as on
 * a bad link. With shallow buffers no queue shows, and the loss rate decides.
 */
static bool is_by_chance(const struct weft__recovery *recovery)
{
	if (recovery->measured_ns == NEVER || recovery->loss_share > CHANCE_SHARE)
		return false;
	/* On a fast link, bursts alone queue more than a few packets. A full buffer would soon drop another. */
	if (recovery->loss_share < SHARE_OF && recovery->bytes_in_flight > LONE_LOSS_BYTES &&
	    queued_bytes(recovery) < recovery->bytes_in_flight / 3)
		return true;
	return queued_bytes(recovery) < (uint64_t)CHANCE_QUEUED * recovery->congestion.packet_bytes;
}

bool weft__recovery_has_lost_recently(const struct weft__recovery *recovery)
{
	return recovery->loss_share >= SHARE_OF;
}

static void congested(struct weft__recovery *recovery, uint64_t now_ns, uint64_t sent_ns, bool by_mark)
{
	struct weft__congestion *congestion = &recovery->congestion;
	uint64_t start_ns = congestion->at.recovery_start_ns;

	congestion->unqueued_permille = weft__queue_unqueued_permille(recovery, by_mark);
	congestion->control->congested(congestion, now_ns, sent_ns);
	if (congestion->at.recovery_start_ns == start_ns)
		return;
	if (!recovery->congested++) /* a buffer that other flows keep full ends slow start too early */
		recovery->queue.catch_ups = WEFT__QUEUE_CATCH_UPS;
	recovery->queue.congested_ns = (uint32_t)min_of(recovery->queue.latest_ns, UINT32_MAX);
	recovery->congested_lost = 0;
	weft__rtt_narrow_reorder_window(recovery);
	recovery->congested_marked = false;
}

/* The next one in flight, or tail, is the oldest now. */
static void step_on(struct weft__recovery *recovery)
{
	struct weft__sent_queue *queue = &recovery->sent;

	while (queue->oldest_in_flight != queue->tail) {
		const struct weft__sent *sent = weft__sent_at(queue, queue->oldest_in_flight);

		if (sent->state == WEFT__SENT_IN_FLIGHT)
			break;
		if (sent->state == WEFT__SENT_ACKED)
			recovery->lost_since_ns = NEVER;
		queue->oldest_in_flight += sent->run;
	}
}

static void remove_from_flight(struct weft__recovery *recovery, struct weft__sent *sent, enum weft__sent_state state)
{
	WEFT_DASSERT(sent->state == WEFT__SENT_IN_FLIGHT);
	WEFT_DASSERT(recovery->packets_in_flight && recovery->bytes_in_flight >= sent->len_bytes);
	recovery->bytes_in_flight -= sent->len_bytes;
	recovery->packets_in_flight--;
	sent->state = (uint8_t)state;
}

static void lose_oldest(struct weft__recovery *recovery, bool by_chance)
{
	struct weft__sent *sent = weft__sent_oldest(&recovery->sent);

	weft__mtu_lost(&recovery->mtu, sent->number, sent->len_bytes, recovery->next_number);
	remove_from_flight(recovery, sent, WEFT__SENT_LOST);
	sent->congested = recovery->congested;
	sent->by_chance = by_chance;
	recovery->congested_lost += !by_chance;
	recovery->chance_packets += by_chance;
	recovery->lost_packets++;
	recovery->tail_probes = 0;
	recovery->loss_share += (65536 - recovery->loss_share) / SHARE_OF;
	recovery->events->lost(recovery->user, sent->unit);
	step_on(recovery);
}

/* Whether this loss establishes persistent congestion (RFC 9002, section 7.6). */
static bool is_collapse(struct weft__recovery *recovery, uint64_t sent_ns)
{
	if (recovery->lost_since_ns == NEVER) {
		if (sent_ns >= recovery->measured_ns)
			recovery->lost_since_ns = sent_ns;
		return false;
	}
	return sent_ns - recovery->lost_since_ns > COLLAPSE_PROBES * weft__rtt_probe_ns(recovery);
}

/* Once reordering has exceeded the largest packet threshold, only time shows a loss. */
static bool is_lost_by_number(const struct weft__recovery *recovery, const struct weft__sent *sent)
{
	return recovery->largest_acked - sent->number >= recovery->reorder_max &&
	       (recovery->reorder_max < REORDER_LIMIT || !recovery->reorder_ns);
}

/* They go in order, so what is lost is the oldest. */
static void detect_losses(struct weft__recovery *recovery, uint64_t now_ns, bool by_time)
{
	bool collapse = false, by_chance;
	struct weft__sent *sent;

	while ((sent = weft__sent_oldest(&recovery->sent)) && is_overtaken(recovery, sent)) {
		if (!is_lost_by_number(recovery, sent) && !(by_time && lost_at(recovery, sent) <= now_ns))
			break;
		by_chance = is_by_chance(recovery);
		if (!by_chance)
			congested(recovery, now_ns, sent->sent_ns, false);
		collapse |= is_collapse(recovery, sent->sent_ns);
		lose_oldest(recovery, by_chance);
	}
	if (!collapse)
		return;
	recovery->congestion.control->collapsed(&recovery->congestion);
	recovery->min_rtt_ns = recovery->latest_rtt_ns;
	recovery->lost_since_ns = NEVER;
}

/* A spurious loss: raises the reordering thresholds, and undoes the congestion event if nothing else was lost. */
static void undo(struct weft__recovery *recovery, uint64_t now_ns, struct weft__sent *sent)
{
	uint64_t late = recovery->largest_acked != UINT64_MAX && sent->number < recovery->largest_acked
				? recovery->largest_acked - sent->number + 1
				: 0;

	sent->state = WEFT__SENT_ACKED;
	recovery->reorder_max = (unsigned int)max_of(recovery->reorder_max, min_of(late, REORDER_LIMIT));
	if (late && now_ns > sent->sent_ns)
		weft__rtt_widen_reorder_window(recovery, now_ns - sent->sent_ns);
	recovery->lost_since_ns = NEVER;
	recovery->undone_packets++;
	if (!sent->by_chance && sent->congested == recovery->congested && !--recovery->congested_lost &&
	    !recovery->congested_marked)
		recovery->congestion.control->undo(&recovery->congestion);
	recovery->events->undone(recovery->user, sent->unit);
}

/* ---- packets go out and arrive ---- */

uint64_t weft__recovery_sent(struct weft__recovery *recovery, uint64_t now_ns, uint32_t len_bytes, void *unit)
{
	uint64_t number = recovery->next_number++;

	if (!unit)
		return number;
	if (!weft__sent_reserve(&recovery->sent, 1)) {
		WEFT_ASSERT(recovery->packets_in_flight); /* otherwise room was 0, and nothing to be probed */
		lose_oldest(recovery, false);
		(void)weft__sent_reserve(&recovery->sent, 1);
	}
	*weft__sent_push(&recovery->sent) = (struct weft__sent){
		.number = number,
		.sent_ns = now_ns,
		.unit = unit,
		.len_bytes = len_bytes,
		.run = 1,
		.state = WEFT__SENT_IN_FLIGHT,
	};
	recovery->bytes_in_flight += len_bytes;
	recovery->packets_in_flight++;
	recovery->last_eliciting_ns = now_ns;
	return number;
}

static bool is_sound(const struct weft__recovery *recovery, const struct weft__ack *ack)
{
	uint64_t above = recovery->next_number;

	if (ack->range_count < 1 || ack->range_count > WEFT__ACK_RANGES_MAX)
		return false;
	for (unsigned int i = 0; i < ack->range_count; i++) {
		if (ack->ranges[i].first > ack->ranges[i].last || ack->ranges[i].last >= above)
			return false;
		above = ack->ranges[i].first;
	}
	return true;
}

/* What one ACK newly acknowledges. */
struct ack_summary {
	uint64_t now_ns;
	uint64_t sent_ns;         /* of the newest packet */
	uint32_t bytes_in_flight; /* before the ACK */
	bool any;
};

/* Takes count packets of one burst out of flight, from `sent` on. The caller marks the others. */
static inline void count_arrived(struct weft__recovery *recovery, const struct ack_summary *summary,
				 struct weft__sent *sent, unsigned int count)
{
	struct weft__congestion *congestion = &recovery->congestion;

	remove_from_flight(recovery, sent, WEFT__SENT_ACKED);
	recovery->bytes_in_flight -= (count - 1) * sent->len_bytes;
	recovery->packets_in_flight -= count - 1;
	weft__mtu_arrived(&recovery->mtu, sent->len_bytes);
	for (unsigned int i = 0; i < count && recovery->loss_share >= SHARE_OF; i++)
		recovery->loss_share -= recovery->loss_share / SHARE_OF;
	while (count-- && congestion->control->acked(congestion, summary->now_ns, sent->sent_ns, sent->len_bytes,
						     summary->bytes_in_flight, recovery->smoothed_rtt_ns))
		;
}

/* The packet at that position, and those of its burst that are in flight, up to number `last`. */
static void burst_arrived(struct weft__recovery *recovery, const struct ack_summary *summary, uint32_t at,
			  uint64_t last)
{
	const struct weft__sent_queue queue = recovery->sent;
	struct weft__sent *sent = weft__sent_at(&queue, at);
	unsigned int count = 1, most = 1 + (unsigned int)min_of(sent->followers, last - sent->number);

	for (; count < most && weft__sent_at(&queue, at + count)->state == WEFT__SENT_IN_FLIGHT; count++)
		weft__sent_at(&queue, at + count)->state = WEFT__SENT_ACKED;
	sent->run = (uint16_t)count;
	count_arrived(recovery, summary, sent, count);
	recovery->events->burst_acked(recovery->user, sent->unit, count);
}

static void arrived(struct weft__recovery *recovery, struct ack_summary *summary, uint32_t at, uint64_t last)
{
	struct weft__sent *sent = weft__sent_at(&recovery->sent, at);

	summary->any = true;
	summary->sent_ns = sent->sent_ns;
	if (sent->state == WEFT__SENT_LOST) {
		undo(recovery, summary->now_ns, sent);
	} else if (sent->followers) {
		burst_arrived(recovery, summary, at, last);
	} else {
		count_arrived(recovery, summary, sent, 1);
		recovery->events->acked(recovery->user, sent->unit);
	}
}

static void range_arrived(struct weft__recovery *recovery, struct ack_summary *summary, uint64_t first, uint64_t last)
{
	struct weft__sent_queue *queue = &recovery->sent;
	uint32_t begin = weft__sent_find(queue, first), at = begin;

	while (at != queue->tail && weft__sent_at(queue, at)->number <= last) {
		struct weft__sent *sent = weft__sent_at(queue, at);

		if (sent->state != WEFT__SENT_ACKED)
			arrived(recovery, summary, at, last);
		at += sent->run;
	}
	if (at != begin) /* later ACKs repeat the range, and skip it in one step */
		weft__sent_at(queue, begin)->run = (uint16_t)(at - begin);
}

/* Takes an RTT sample if the largest packet number is newly acknowledged. */
static void measure(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack)
{
	struct weft__sent_queue *queue = &recovery->sent;
	uint32_t at = weft__sent_find(queue, ack->ranges[0].last);
	const struct weft__sent *sent;

	if (at == queue->tail)
		return;
	sent = weft__sent_at(queue, at);
	if (sent->number == ack->ranges[0].last && sent->state != WEFT__SENT_ACKED && sent->sent_ns <= now_ns)
		weft__rtt_sample(recovery, now_ns, sent, ack);
}

int weft__recovery_acknowledged(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack)
{
	struct ack_summary summary = {.now_ns = now_ns, .bytes_in_flight = recovery->bytes_in_flight};
	bool marked;

	if (!is_sound(recovery, ack))
		return weft_set_error(WEFT_EPROTO,
				      "an acknowledgement of %u ranges is malformed, or covers packets never sent",
				      ack->range_count);
	if (recovery->mtu.probe_number != UINT64_MAX)
		weft__mtu_acknowledged(&recovery->mtu, ack);
	if (ack->ranges[0].last >= recovery->timed_from)
		measure(recovery, now_ns, ack);
	recovery->congestion.is_underused = recovery->congested && weft__queue_is_empty(recovery);
	for (unsigned int i = ack->range_count; i--;)
		range_arrived(recovery, &summary, ack->ranges[i].first, ack->ranges[i].last);
	if (recovery->largest_acked == UINT64_MAX || recovery->largest_acked < ack->ranges[0].last)
		recovery->largest_acked = ack->ranges[0].last;
	step_on(recovery);
	if (summary.any)
		recovery->probes = 0;
	marked = summary.any && ack->has_ecn && ack->ce_count > recovery->ce_count;
	if (marked)
		recovery->ce_count = ack->ce_count;
	if (marked || (summary.any && weft__queue_is_standing(recovery))) {
		congested(recovery, now_ns, summary.sent_ns, marked);
		recovery->congested_marked = true;
		recovery->queue.catch_ups = marked ? 0 : WEFT__QUEUE_CATCH_UPS;
	}
	detect_losses(recovery, now_ns, false);
	WEFT_DASSERT(recovery->packets_in_flight > RECOUNT_MAX || flight_adds_up(recovery));
	return 0;
}

bool weft__recovery_is_routine(const struct weft__recovery *recovery, const struct weft__ack *ack)
{
	const struct weft__sent_queue *queue = &recovery->sent;
	const struct weft__sent *head = weft__sent_at(queue, queue->head);
	const struct weft__sent *sent = weft__sent_at(queue, queue->oldest_in_flight);

	WEFT_DASSERT(recovery->packets_in_flight && ack->range_count == 1 &&
		     ack->ranges[0].first <= ack->ranges[0].last);
	return sent->number == ack->ranges[0].last && recovery->largest_acked < sent->number &&
	       ack->ce_count <= recovery->ce_count && !recovery->probes && recovery->mtu.probe_number == UINT64_MAX &&
	       (queue->head == queue->oldest_in_flight ||
		(head->state == WEFT__SENT_ACKED && queue->head + head->run == queue->oldest_in_flight));
}

static void oldest_arrived(struct weft__recovery *recovery, uint64_t now_ns, struct weft__sent *sent)
{
	struct ack_summary summary = {.now_ns = now_ns, .bytes_in_flight = recovery->bytes_in_flight};

	recovery->largest_acked = sent->number;
	recovery->lost_since_ns = NEVER;
	recovery->sent.head = recovery->sent.oldest_in_flight;
	count_arrived(recovery, &summary, sent, 1);
}

void *weft__recovery_acknowledged_oldest(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack)
{
	struct weft__sent *sent = weft__sent_oldest(&recovery->sent);

	if (!sent || sent->number >= recovery->timed_from || recovery->bytes_in_flight > WEFT__STANDING_BYTES ||
	    !weft__recovery_is_routine(recovery, ack))
		return NULL;
	oldest_arrived(recovery, now_ns, sent);
	recovery->sent.head = ++recovery->sent.oldest_in_flight; /* no later packet is acknowledged, so none is lost */
	return sent->unit;
}

bool weft__recovery_replace(struct weft__recovery *recovery, const struct weft__ack *ack, uint64_t acked_ns,
			    uint64_t now_ns, uint32_t len_bytes)
{
	struct weft__sent *sent = weft__sent_at(&recovery->sent, recovery->sent.oldest_in_flight);
	bool is_timed = sent->number >= recovery->timed_from && sent->sent_ns <= acked_ns;

	WEFT_DASSERT(recovery->packets_in_flight == 1 && flight_adds_up(recovery));
	recovery->next_number++;
	if (WEFT_UNLIKELY(is_timed))
		weft__rtt_sample(recovery, acked_ns, sent, ack);
	oldest_arrived(recovery, acked_ns, sent);
	sent->number = recovery->next_number - 1;
	sent->sent_ns = recovery->last_eliciting_ns = now_ns;
	sent->len_bytes = recovery->bytes_in_flight = len_bytes;
	sent->state = WEFT__SENT_IN_FLIGHT;
	recovery->packets_in_flight = 1;
	return is_timed;
}

/* ---- the timer ---- */

enum weft__recovery_due weft__recovery_due(struct weft__recovery *recovery, uint64_t now_ns, uint64_t looked_ns)
{
	uint64_t deadline_ns = weft__recovery_deadline(recovery);

	WEFT_DASSERT(flight_adds_up(recovery));
	if (now_ns < deadline_ns || looked_ns < deadline_ns)
		return WEFT__DUE_NOTHING;
	if (is_overtaken(recovery, weft__sent_oldest(&recovery->sent))) {
		detect_losses(recovery, now_ns, true);
		return WEFT__DUE_NOTHING;
	}
	recovery->probes++;
	recovery->probe_packets++;
	recovery->last_eliciting_ns = recovery->last_probe_ns = now_ns; /* also if the caller has nothing to send */
	return WEFT__DUE_PROBE;
}

void *weft__recovery_oldest(const struct weft__recovery *recovery)
{
	const struct weft__sent *oldest = weft__sent_oldest(&recovery->sent);

	return oldest ? oldest->unit : NULL;
}
