/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A peer that keeps to no rule, beside one that does: whatever he says or leaves unsaid, memory stays bounded, he alone loses
 * his path, and the other keeps its rate. It sends a message each 10 us, of which some thousandth may be late.
 */
#include "path/receive/reorder.h"
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/hash.h>

#define MS UINT64_C(1000000)
#define EACH_NS UINT64_C(10000)
#define SPAN_NS (10 * MS)
#define OWN_META (UINT64_C(1) << 40) /* what near sends, to tell it from what strangers do */
#define MEMORY_MAX 2600u             /* buffers of far: what a path may have under way, and what it holds of others */

static struct {
	struct stranger *stranger;
	struct stranger_path *path;
	struct weft_path *to_near, *to_stranger; /* far's */
	uint64_t sent, strange;
	unsigned int buffers_max;
} now;

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	if (frame->meta & OWN_META) {
		end->wrong += (frame->meta & ~OWN_META) != end->got++;
	} else {
		now.strange++;
	}
	if (frame->loan_data)
		frame->path->port->release(frame->path, frame->loan_id);
}

static void meet(uint64_t seed)
{
	struct side_end *far = &world.far.ends[0];

	memset(&now, 0, sizeof now);
	world_open(seed, 1 << 20);
	world.near.ends[0].on_frame = far->on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(&world.near.ends[0], world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, world.near.ends[0].path && far->path));
	now.to_near = far->path;
	now.stranger = stranger_open("stranger");
	now.path = stranger_join(now.stranger);
	CU_ASSERT_PTR_NOT_NULL_FATAL(now.path);
	now.to_stranger = far->path;
	CU_ASSERT_PTR_NOT_EQUAL_FATAL(now.to_stranger, now.to_near);
}

/* Near sends what is due, while the stranger does his worst in each step: all of it comes, in order. */
static void near_keeps_its_rate(void (*worst)(void))
{
	struct side_end *near = &world.near.ends[0], *far = &world.far.ends[0];
	uint64_t start_ns = world_now_ns(), due, first = now.sent;
	unsigned char bytes[64] = {0};

	while (world_now_ns() < start_ns + SPAN_NS) {
		due = first + (world_now_ns() - start_ns) / EACH_NS;
		while (now.sent < due && near->port->send(near->path, WEFT_CLASS_NORMAL, OWN_META | now.sent, bytes,
							  sizeof bytes, 0) == 0)
			now.sent++;
		worst();
		world_step();
		if (weft_pool_out_count(far->pool) > now.buffers_max)
			now.buffers_max = weft_pool_out_count(far->pool);
	}
	CU_ASSERT_TRUE(now.sent - first >= SPAN_NS / EACH_NS * 99 / 100);
	CU_ASSERT_TRUE(far->got - first >= SPAN_NS / EACH_NS * 99 / 100);
	CU_ASSERT_EQUAL(far->wrong, 0);
	CU_ASSERT_TRUE(now.buffers_max <= MEMORY_MAX);
}

/* ---- he floods ---- */

static void knock_on(void)
{
	static uint64_t name = 1000;

	for (unsigned int i = 0; i < 16; i++)
		stranger_knock(now.stranger, name++, false);
}

static void a_flood_of_first_packets_leaves_no_trace(void)
{
	unsigned int ups;

	meet(1);
	ups = world.far.ends[0].ups;
	near_keeps_its_rate(knock_on);
	CU_ASSERT_EQUAL(world.far.ends[0].ups, ups);
	world_close();
}

/* The same packet again and again, number and all. */
static void replay(void)
{
	for (unsigned int i = 0; i < 8; i++) {
		now.path->number = 50;
		stranger_say_message(now.stranger, now.path, 0, 0, 64);
	}
}

static void old_packets_are_taken_once(void)
{
	struct weft__path_stats stats;

	meet(2);
	near_keeps_its_rate(replay);
	weft__path_describe(world.far.ends[0].port, &stats);
	CU_ASSERT_EQUAL(now.strange, 1);
	CU_ASSERT_TRUE(stats.doubles > 1000);
	world_close();
}

/* ---- he is silent ---- */

static void send_to_him(void)
{
	unsigned char bytes[1024] = {0};

	while (world.far.ends[0].downs == 0 &&
	       now.to_stranger->port->send(now.to_stranger, WEFT_CLASS_NORMAL, 0, bytes, sizeof bytes, 0) == 0)
		;
}

static void who_never_acknowledges_costs_what_one_path_may_have_and_is_given_up(void)
{
	meet(3);
	now.stranger->silent = true;
	near_keeps_its_rate(send_to_him);
	CU_ASSERT_TRUE(now.buffers_max >=
		       WEFT__PATH_UNITS - 2 * WEFT__PATH_UNITS_RESERVED); /* it was back-pressure that ended it */
	CU_ASSERT_TRUE(WORLD_WITHIN(10000 * MS, world.far.ends[0].downs == 1));
	CU_ASSERT_TRUE(WORLD_WITHIN(100 * MS, weft_pool_out_count(world.far.ends[0].pool) < 64));
	near_keeps_its_rate(world_step);
	world_close();
}

/* ---- he lies ---- */

static void acknowledge_what_was_not_sent(void)
{
	_Alignas(8) unsigned char bytes[WEFT__ACK_MAX] = {0};
	struct weft__ack ack = {.range_count = 1, .ranges = {{.first = 0, .last = UINT64_C(1) << 40}}};

	stranger_say(now.stranger, now.path, bytes, weft__ack_write(bytes, sizeof bytes, &ack));
}

static void announce_more_than_any_message_has(void)
{
	stranger_say_large(now.stranger, now.path, 0, 0, WEFT__LARGE_MAX_BYTES + 64, 0, 0);
}

static void announce_what_does_not_fit_into_a_number(void)
{
	stranger_say_large(now.stranger, now.path, 0, 0, UINT64_MAX, 0, 64);
}

static void allow_more_than_there_is(void)
{
	_Alignas(8) unsigned char bytes[WEFT__ALLOW_BYTES];

	weft__allow_write(bytes, 7, UINT64_MAX);
	stranger_say(now.stranger, now.path, bytes, sizeof bytes);
}

/* Of a message that far has begun to send him. */
static void grant_more_than_the_message_has(void)
{
	_Alignas(8) unsigned char bytes[WEFT__GRANT_BYTES];
	struct side_end *far = &world.far.ends[0];
	struct weft_tx_frame frame = {.loan_len_bytes = 100000};

	now.stranger->silent = true;
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(far->pool, frame.loan_len_bytes, &frame.loan), 0);
	CU_ASSERT_EQUAL(now.to_stranger->port->tx(now.to_stranger, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL), 1);
	weft_buf_put(frame.loan);
	weft__grant_write(bytes, 0, 0, UINT64_MAX & ~UINT64_C(63));
	stranger_say(now.stranger, now.path, bytes, sizeof bytes);
}

static void be_a_stream_that_cannot_be(void)
{
	stranger_say_message(now.stranger, now.path, WEFT__STREAMS, 0, 64);
}

/* Longer than what is kept of small messages. */
static void say_more_than_a_small_message_has(void)
{
	_Alignas(8) unsigned char frame[WEFT__MESSAGE_HEADER + 1304] = {0};

	weft__message_write(frame, WEFT_CLASS_NORMAL, 0, 0, 0, sizeof frame - WEFT__MESSAGE_HEADER);
	stranger_say(now.stranger, now.path, frame, sizeof frame);
}

static void send_a_truncated_frame(void)
{
	_Alignas(8) unsigned char frame[WEFT__MESSAGE_HEADER] = {0};

	weft__message_write(frame, WEFT_CLASS_NORMAL, 0, 0, 0, 64);
	stranger_say(now.stranger, now.path, frame, sizeof frame);
}

static void announce_two_lengths(void)
{
	stranger_say_large(now.stranger, now.path, 0, 0, 100000, 0, 0);
	stranger_say_large(now.stranger, now.path, 0, 0, 200000, 0, 0);
}

static void who_lies_loses_his_path_and_nobody_else_does(void)
{
	static void (*const lies[])(void) = {acknowledge_what_was_not_sent,
					     announce_more_than_any_message_has,
					     announce_what_does_not_fit_into_a_number,
					     allow_more_than_there_is,
					     grant_more_than_the_message_has,
					     be_a_stream_that_cannot_be,
					     send_a_truncated_frame,
					     announce_two_lengths,
					     say_more_than_a_small_message_has};

	for (unsigned int i = 0; i < sizeof lies / sizeof *lies; i++) {
		meet(10 + i);
		side_grow(&world.far.ends[0], 1 << 20);
		lies[i]();
		CU_ASSERT_TRUE(WORLD_WITHIN(10 * MS, world.far.ends[0].downs == 1));
		CU_ASSERT_EQUAL(world.far.ends[0].reason, WEFT_DOWN_VIOLATION);
		CU_ASSERT_TRUE(WORLD_WITHIN(10 * MS, now.path->closed));
		near_keeps_its_rate(world_step);
		CU_ASSERT_EQUAL(world.far.ends[0].downs, 1);
		CU_ASSERT_EQUAL(world.near.ends[0].downs, 0);
		world_close();
	}
}

/* ---- he announces, and sends nothing ---- */

#define ANNOUNCED 32u /* in a packet */
#define LONG_BYTES (UINT64_C(2) << 20)

/* Without a word of waiting for a grant: so all first bytes seem to be on their way. */
static void announce(uint32_t first)
{
	_Alignas(8) unsigned char frames[ANNOUNCED * WEFT__LARGE_HEADER] = {0};

	for (uint32_t i = 0; i < ANNOUNCED; i++)
		weft__large_write(frames + i * WEFT__LARGE_HEADER, WEFT_CLASS_NORMAL, 0, first + i, 0, 100000, 0,
				  false);
	stranger_say(now.stranger, now.path, frames, sizeof frames);
}

/* How long near needs for a long message, while he does so again and again, or does not. */
static uint64_t time_a_long_one(uint64_t seed, bool he_announces)
{
	struct side_end *near = &world.near.ends[0], *far = &world.far.ends[0];
	struct weft_tx_frame frame = {.meta = OWN_META, .loan_len_bytes = LONG_BYTES};
	uint64_t start_ns, taken_ns;
	uint32_t announced = 1;

	meet(seed);
	side_grow(near, 4 * LONG_BYTES);
	side_grow(far, 16 * LONG_BYTES);
	start_ns = world_now_ns();
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(near->pool, LONG_BYTES, &frame.loan), 0);
	CU_ASSERT_EQUAL(near->port->tx(near->path, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL), 1);
	weft_buf_put(frame.loan);
	while (!far->got && world_now_ns() < start_ns + 1000 * MS) {
		for (unsigned int i = 0; i < 3 && he_announces && announced < 480; i++, announced += ANNOUNCED)
			announce(announced);
		world_pass(MS * 2 / 5);
	}
	CU_ASSERT_EQUAL(far->got, 1);
	taken_ns = world_now_ns() - start_ns;
	world_close();
	return taken_ns;
}

static void announcements_alone_hold_up_no_other(void)
{
	uint64_t alone_ns = time_a_long_one(21, false), beside_ns = time_a_long_one(21, true);

	printf("alone %llu us, beside %llu us ", (unsigned long long)alone_ns / 1000,
	       (unsigned long long)beside_ns / 1000);
	CU_ASSERT_TRUE(beside_ns < alone_ns * 3 / 2);
}

/* 24 bytes for a thousand million. */
static void what_is_announced_has_no_memory_before_it_comes(void)
{
	const struct weft__path *path;

	meet(22);
	side_grow(&world.far.ends[0], 8 << 20);
	path = weft__path_of(now.to_stranger);
	stranger_say_large(now.stranger, now.path, 0, 0, 5 << 19, 0, 0); /* the quota is 1 MiB */
	CU_ASSERT_TRUE(WORLD_WITHIN(10 * MS, now.path->granted_bytes == WEFT__UNSCHEDULED_BYTES));
	CU_ASSERT_TRUE(path->reassembly.bytes <= WEFT__UNSCHEDULED_BYTES);
	for (uint32_t at = 0; at < WEFT__UNSCHEDULED_BYTES; at += 1024)
		stranger_say_large(now.stranger, now.path, 0, 0, 5 << 19, at, 1024);
	CU_ASSERT_TRUE(WORLD_WITHIN(10 * MS, now.path->granted_bytes > WEFT__UNSCHEDULED_BYTES));
	CU_ASSERT_EQUAL(path->reassembly.bytes, 5 << 19);
	world_close();
}

static void one_machine_never_has_more_than_three_quarters_of_the_memory(void)
{
	meet(23);
	side_grow(&world.far.ends[0], 16 << 20);
	for (uint32_t at = 0; at < WEFT__UNSCHEDULED_BYTES; at += 1024)
		stranger_say_large(now.stranger, now.path, 0, 0, (3 << 20) + 64, at, 1024);
	world_pass(10 * MS);
	CU_ASSERT_TRUE(weft__path_of(now.to_stranger)->reassembly.bytes <= WEFT__UNSCHEDULED_BYTES);
	CU_ASSERT_FALSE(now.path->closed);
	world_close();
}

/* ---- he chooses ---- */

#define CHOSEN 200u

static unsigned int longest(const struct weft_hash_table *index)
{
	unsigned int most = 0;

	for (unsigned int i = 0; i < WEFT__BUCKETS; i++) {
		unsigned int count = 0;

		for (const struct weft_hash_node *node = index->buckets[i].first; node; node = node->next)
			count++;
		most = count > most ? count : most;
	}
	return most;
}

/* All in one bucket, were there no key. */
static void whatever_numbers_he_chooses_his_messages_are_found_at_once(void)
{
	const struct weft__path_port *port;
	const struct weft_hash_table unkeyed = {0};
	uint32_t number = 0;

	meet(20);
	port = weft__port_of(world.far.ends[0].port);
	for (unsigned int chosen = 0; chosen < CHOSEN; chosen++) {
		uint8_t stream = chosen % 2;

		do
			number++;
		while (weft__message_hash(&unkeyed, weft__path_of(now.to_stranger), stream, number) % WEFT__BUCKETS !=
		       0);
		if (stream)
			stranger_say_large(now.stranger, now.path, stream, number, 100000, 0, 0);
		else
			stranger_say_message(now.stranger, now.path, stream, number, 8);
		if (chosen % 20 == 0)
			world_pass(MS / 10);
	}
	world_pass(MS);
	CU_ASSERT_EQUAL(weft__path_of(now.to_stranger)->reorder.count, CHOSEN / 2);
	CU_ASSERT_EQUAL(weft__path_of(now.to_stranger)->incoming.count, CHOSEN / 2);
	CU_ASSERT_TRUE(longest(&port->reorder.index) < 8);
	CU_ASSERT_TRUE(longest(&port->incoming.index) < 8);
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_flood_of_first_packets_leaves_no_trace),
		SUITE_CASE(old_packets_are_taken_once),
		SUITE_CASE(who_never_acknowledges_costs_what_one_path_may_have_and_is_given_up),
		SUITE_CASE(who_lies_loses_his_path_and_nobody_else_does),
		SUITE_CASE(announcements_alone_hold_up_no_other),
		SUITE_CASE(what_is_announced_has_no_memory_before_it_comes),
		SUITE_CASE(one_machine_never_has_more_than_three_quarters_of_the_memory),
		SUITE_CASE(whatever_numbers_he_chooses_his_messages_are_found_at_once),
	};

	return suite_main("path hostile peer", cases, SUITE_COUNT(cases), argc, argv);
}
