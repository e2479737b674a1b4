/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loss recovery with bursts and the shortcuts for a ping-pong does what it does packet by packet. Prints its seed;
 * WEFT_TEST_SEED gives another.
 */
#include "path/recovery/recovery.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/random.h>

#define PACKET 1400u
#define PACKETS 400u /* too few for a lost one to be forgotten */
#define BURST_MAX 44u

static struct side {
	struct weft__recovery recovery;
	uint8_t events[PACKETS + BURST_MAX]; /* by packet number */
} plain, quick;

static struct weft_random dice;
static uint64_t now_ns;
static unsigned int shortcuts[2];

static void *unit_of(uint64_t number)
{
	return (void *)(uintptr_t)((number + 1) * WEFT__BURST_UNIT_STEP);
}

static uint8_t *events_of(void *user, void *unit)
{
	return &((struct side *)user)->events[(uintptr_t)unit / WEFT__BURST_UNIT_STEP - 1];
}

static void on_acked(void *user, void *unit)
{
	*events_of(user, unit) += 1;
}

static void on_lost(void *user, void *unit)
{
	*events_of(user, unit) += 4;
}

static void on_undone(void *user, void *unit)
{
	*events_of(user, unit) += 16;
}

static void on_burst_acked(void *user, void *unit, unsigned int count)
{
	for (unsigned int i = 0; i < count; i++)
		events_of(user, unit)[i] += 1;
}

static void send_some(unsigned int count)
{
	void *unit = unit_of(quick.recovery.next_number);

	for (unsigned int i = 0; i < count; i++)
		weft__recovery_sent(&plain.recovery, now_ns, PACKET, unit_of(plain.recovery.next_number));
	weft__recovery_sent_burst(&quick.recovery, now_ns, PACKET, unit, count);
}

static void acknowledge(uint64_t first, uint64_t last)
{
	struct weft__ack ack = {.range_count = 1, .ranges = {{first, last}}};
	uint64_t next = plain.recovery.next_number;
	void *unit;

	if (quick.recovery.packets_in_flight == 1 && weft__recovery_is_routine(&quick.recovery, &ack) &&
	    weft_random_below(&dice, 4)) {
		on_acked(&quick, unit_of(last));
		(void)weft__recovery_replace(&quick.recovery, &ack, now_ns, now_ns, PACKET);
		weft__sent_oldest(&quick.recovery.sent)->unit = unit_of(next);
		CU_ASSERT_EQUAL(weft__recovery_acknowledged(&plain.recovery, now_ns, &ack), 0);
		weft__recovery_sent(&plain.recovery, now_ns, PACKET, unit_of(next));
		shortcuts[0]++;
		return;
	}
	CU_ASSERT_EQUAL(weft__recovery_acknowledged(&plain.recovery, now_ns, &ack), 0);
	unit = weft__recovery_acknowledged_oldest(&quick.recovery, now_ns, &ack);
	shortcuts[1] += unit != NULL;
	if (unit)
		on_acked(&quick, unit);
	else
		CU_ASSERT_EQUAL(weft__recovery_acknowledged(&quick.recovery, now_ns, &ack), 0);
}

/* Mostly the oldest packets; with loss, also ranges that leave gaps or fill them. */
static void step(unsigned int burst_max, bool has_loss)
{
	const struct weft__sent *oldest = weft__sent_oldest(&plain.recovery.sent);
	uint64_t next = plain.recovery.next_number, first = 0, last;

	now_ns += 1000 + weft_random_below(&dice, 1000);
	if (!oldest || !weft_random_below(&dice, 4)) {
		send_some(1 + (unsigned int)weft_random_below(&dice, burst_max));
		return;
	}
	plain.recovery.timed_from = quick.recovery.timed_from = weft_random_below(&dice, 2) ? next : 0;
	last = oldest->number + weft_random_below(&dice, burst_max);
	last = last < next ? last : next - 1;
	if (has_loss && weft_random_below(&dice, 4))
		first = last - weft_random_below(&dice, last < 8 ? last + 1 : 8);
	acknowledge(first, last);
}

static bool are_alike(const struct weft__recovery *one, const struct weft__recovery *other)
{
	return one->congestion.at.window_bytes == other->congestion.at.window_bytes &&
	       one->bytes_in_flight == other->bytes_in_flight && one->packets_in_flight == other->packets_in_flight &&
	       one->largest_acked == other->largest_acked && one->loss_share == other->loss_share &&
	       one->smoothed_rtt_ns == other->smoothed_rtt_ns && one->reorder_max == other->reorder_max &&
	       weft__recovery_deadline(one) == weft__recovery_deadline(other);
}

static void shortcuts_change_nothing(void)
{
	static const struct weft__recovery_events events = {on_acked, on_lost, on_undone, on_burst_acked};
	static const struct weft_net_timing timing = {50000, 25000, 500000, 200000};
	static const unsigned int bursts[] = {1, 3, BURST_MAX};

	weft_random_seed(&dice, suite_seed());
	for (unsigned int round = 0; round < 120; round++) {
		memset(&plain, 0, sizeof plain);
		memset(&quick, 0, sizeof quick);
		weft__recovery_init(&plain.recovery, &timing, &weft__congestion_cubic, PACKET, &events, &plain);
		weft__recovery_init(&quick.recovery, &timing, &weft__congestion_cubic, PACKET, &events, &quick);
		while (plain.recovery.next_number < PACKETS) {
			step(bursts[round % 3], round % 2);
			CU_ASSERT_TRUE_FATAL(are_alike(&plain.recovery, &quick.recovery));
			CU_ASSERT_EQUAL_FATAL(memcmp(plain.events, quick.events, sizeof plain.events), 0);
		}
		weft__recovery_drop(&plain.recovery);
		weft__recovery_drop(&quick.recovery);
	}
	CU_ASSERT_TRUE(shortcuts[0] > 100 && shortcuts[1] > 100);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(shortcuts_change_nothing)};

	return suite_main("shortcuts of loss recovery", cases, SUITE_COUNT(cases), argc, argv);
}
