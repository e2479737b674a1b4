/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two ports over a simulated network that loses long packets on its way and tells nobody, as tunnels do behind a filter of ICMP:
 * whatever is sent arrives, in order and once, and packets are as long as the way carries.
 */
#include "path/path_private.h"
#include "seed.h"
#include "simulated.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/log.h>

#define FULL 8968u /* a payload of jumbo frames over IPv4 */
#define TUNNEL 1392u
#define SMALL_BYTES 1000u
#define LARGE_BYTES 300000u
#define SECOND_NS UINT64_C(1000000000)

static struct simulated net;
static struct side near, far;
static uint64_t sent, got, wrong;
static unsigned int told;

static uint32_t len_of(uint64_t number)
{
	return number % 16 == 15 ? LARGE_BYTES : (uint32_t)(number * 37 % SMALL_BYTES);
}

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	const void *data = frame->loan_data ? frame->loan_data : frame->data;
	uint64_t len_bytes = frame->loan_data ? frame->loan_len_bytes : frame->len_bytes;

	(void)end;
	wrong += frame->meta != got || len_bytes != len_of(got) || !side_holds(data, len_bytes, got);
	got++;
	if (frame->loan_data)
		frame->path->port->release(frame->path, frame->loan_id);
}

static void on_log(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)user;
	told += strcmp(component, "path") == 0 && strstr(line, "long packets are lost") != NULL;
}

static void step(void)
{
	uint64_t next_ns;

	sides_turn();
	next_ns = weft_sim_next_ns(net.sim); /* also of what was just sent */
	next_ns = simulated_next_ns(simulated_next_ns(next_ns, &near), &far);
	simulated_go_on(&net, next_ns, 500);
}

/* Packets from near to far that are longer than hole_bytes are lost. */
static void set_way(uint32_t payload_max, uint32_t hole_bytes, double loss)
{
	char from[WEFT_DEVICE_ADDRESS_MAX], to[WEFT_DEVICE_ADDRESS_MAX];
	struct weft_sim_opts opts;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.payload_max = payload_max;
	opts.link.hole_bytes = hole_bytes;
	opts.link.loss = loss;
	CU_ASSERT_EQUAL_FATAL(weft_sim_set_link(net.sim, side_address(near.name, from), side_address(far.name, to),
						&opts.link),
			      0);
}

static void meet(void)
{
	struct weft_sim_opts opts;

	sent = got = wrong = told = 0;
	weft_log_set_sink(on_log, WEFT_LOG_WARN, NULL);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = nth_seed(opts.seed);
	opts.link.payload_max = FULL;
	simulated_open(&net, &opts, NULL);
	side_open(&near, "near", 1, 0);
	side_open(&far, "far", 1, 0);
	near.ends[0].on_frame = far.ends[0].on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(&near.ends[0], far.name, 0, &near), 0);
	for (unsigned int i = 0; i < 100000 && !(near.ends[0].path && far.ends[0].path); i++)
		step();
	CU_ASSERT_TRUE_FATAL(near.ends[0].path && far.ends[0].path);
}

static void part(void)
{
	CU_ASSERT_EQUAL(wrong, 0);
	CU_ASSERT_EQUAL(near.ends[0].downs + far.ends[0].downs, 0);
	side_close(&near);
	side_close(&far);
	simulated_close(&net);
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
}

static bool put(uint64_t number)
{
	struct side_end *end = &near.ends[0];
	uint32_t len_bytes = len_of(number);
	struct weft_tx_frame frame = {.meta = number, .loan_len_bytes = len_bytes, .cookie = 1};
	unsigned char bytes[SMALL_BYTES];
	bool taken;

	if (len_bytes < SMALL_BYTES) {
		side_fill(bytes, len_bytes, number);
		return end->port->send(end->path, WEFT_CLASS_NORMAL, number, bytes, len_bytes, WEFT_TX_MORE) == 0;
	}
	if (weft_pool_get(end->pool, len_bytes, &frame.loan) < 0) {
		side_grow(end, len_bytes);
		return false;
	}
	side_fill(frame.loan->data, len_bytes, number);
	taken = end->port->tx(end->path, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL) == 1;
	weft_buf_put(frame.loan);
	return taken;
}

/* Sends so many more messages as fast as they are taken. */
static void send_messages(unsigned int count)
{
	for (uint64_t end = sent + count, steps = 0; sent < end && steps < 100000; steps++) {
		while (sent < end && put(sent))
			sent++;
		step();
	}
}

static bool all_come(void)
{
	for (unsigned int i = 0; i < 1000000 && got < sent && near.ends[0].path; i++)
		step();
	return got == sent;
}

static void wait_ns(uint64_t span_ns)
{
	uint64_t end_ns = simulated_now_ns(&net) + span_ns;

	while (simulated_now_ns(&net) < end_ns)
		step();
}

/* How many packets near needs for so many messages. */
static uint64_t packets_for(unsigned int count)
{
	struct weft__path_stats before, after;

	weft__path_describe(near.ends[0].port, &before);
	send_messages(count);
	CU_ASSERT_TRUE(all_come());
	weft__path_describe(near.ends[0].port, &after);
	return after.tx_packets - before.tx_packets;
}

static uint64_t too_long(void)
{
	struct weft_sim_stats stats;

	weft_sim_describe(net.sim, &stats);
	return stats.too_long;
}

static void what_is_sent_first_arrives_though_the_way_is_narrow(void)
{
	uint64_t lost, needed;

	meet();
	set_way(FULL, TUNNEL, 0);
	send_messages(64);
	CU_ASSERT_TRUE(all_come());
	wait_ns(SECOND_NS);
	lost = too_long();
	/* All that the way carries is used, and nothing more is tried. */
	needed = packets_for(160);
	CU_ASSERT_TRUE(needed < 10 * LARGE_BYTES / (TUNNEL - 192));
	CU_ASSERT_EQUAL(too_long(), lost);
	CU_ASSERT_EQUAL(told, 1);
	part();
}

static void a_way_may_become_narrow_while_much_is_under_way(void)
{
	meet();
	send_messages(1000);
	CU_ASSERT_TRUE(sent > got);
	set_way(FULL, TUNNEL, 0.01);
	send_messages(1000);
	CU_ASSERT_TRUE(all_come());
	set_way(FULL, 1250, 0.01);
	send_messages(1000);
	CU_ASSERT_TRUE(all_come());
	wait_ns(SECOND_NS);
	CU_ASSERT_EQUAL(told, 1);
	part();
}

/* The driver knows how long packets may be, but what waits was made for longer ones. */
static void a_route_may_become_shorter_while_much_waits(void)
{
	meet();
	send_messages(1000);
	set_way(TUNNEL, 0, 0);
	send_messages(1000);
	CU_ASSERT_TRUE(all_come());
	CU_ASSERT_EQUAL(told, 0);
	part();
}

static void a_way_that_was_mended_is_used_again(void)
{
	uint64_t narrow, wide;

	meet();
	wide = packets_for(160);
	set_way(FULL, TUNNEL, 0);
	send_messages(160);
	CU_ASSERT_TRUE(all_come());
	wait_ns(SECOND_NS);
	narrow = packets_for(160);
	CU_ASSERT_TRUE(narrow > 3 * wide);
	set_way(FULL, 0, 0);
	wait_ns(600 * SECOND_NS);
	CU_ASSERT_TRUE(packets_for(160) < wide + wide / 4);
	CU_ASSERT_EQUAL(told, 1);
	part();
}

/* A full queue that is limited in bytes still has room for short packets. */
static void a_spell_of_congestion_is_not_a_narrow_route(void)
{
	uint64_t wide;

	meet();
	wide = packets_for(160);
	set_way(FULL, 200, 0);
	send_messages(16);
	wait_ns(SECOND_NS);
	set_way(FULL, 0, 0);
	CU_ASSERT_TRUE_FATAL(all_come());
	wait_ns(12 * SECOND_NS);
	CU_ASSERT_TRUE(packets_for(160) < wide + wide / 4);
	part();
}

static void packets_stay_long_whatever_else_is_lost(void)
{
	uint64_t without, with;

	meet();
	without = packets_for(1600);
	set_way(FULL, 0, 0.05);
	with = packets_for(1600);
	CU_ASSERT_TRUE(with < 2 * without);
	set_way(FULL, 0, 1); /* for a while nothing arrives */
	send_messages(160);
	wait_ns(SECOND_NS);
	set_way(FULL, 0, 0);
	CU_ASSERT_TRUE(all_come());
	CU_ASSERT_TRUE(packets_for(1600) < without + without / 4);
	CU_ASSERT_EQUAL(told, 0);
	part();
}

/* The longest small messages, one at a time and then all at once. */
static void send_longest_small_ones(void)
{
	while (sent < 60) {
		send_messages(1);
		CU_ASSERT_TRUE_FATAL(all_come());
	}
	send_messages(100);
	CU_ASSERT_TRUE(all_come());
}

static void every_size_arrives_down_to_the_minimum_mtu(void)
{
	static const uint32_t payloads[] = {968, WEFT__PAYLOAD_MIN};

	for (unsigned int i = 0; i < 2 * SUITE_COUNT(payloads); i++) {
		uint32_t payload = payloads[i / 2];
		bool is_silent = i % 2; /* as when only the receiver's interface is narrow */

		meet();
		set_way(is_silent ? FULL : payload, is_silent ? payload : 0, 0.01);
		send_longest_small_ones();
		part();
	}
}

static void the_mtu_may_fall_to_the_minimum_while_much_is_under_way(void)
{
	meet();
	send_messages(200);
	CU_ASSERT_TRUE(sent > got);
	set_way(FULL, WEFT__PAYLOAD_MIN, 0);
	send_messages(50);
	CU_ASSERT_TRUE(all_come());
	part();
}

static void expect_end_by_mtu(void)
{
	for (unsigned int i = 0; i < 100000 && !near.ends[0].downs; i++) {
		sent += sent < 40 && put(sent);
		step();
	}
	CU_ASSERT_EQUAL(near.ends[0].downs, 1);
	CU_ASSERT_EQUAL(near.ends[0].reason, WEFT_DOWN_MTU);
	near.ends[0].downs = far.ends[0].downs = 0;
	part();
}

static void a_path_below_the_minimum_ends_and_says_why(void)
{
	meet();
	set_way(WEFT__PAYLOAD_MIN - 8, 0, 0);
	expect_end_by_mtu();
	meet();
	set_way(FULL, WEFT__PAYLOAD_MIN - 8, 0);
	expect_end_by_mtu();
}

static void so_does_one_to_an_older_peer_when_a_message_needs_fragments(void)
{
	for (unsigned int is_silent = 0; is_silent < 2; is_silent++) {
		meet();
		weft__path_of(near.ends[0].path)->peer_features = 0;
		set_way(is_silent ? FULL : 800, is_silent ? 800 : 0, 0);
		expect_end_by_mtu();
	}
}

static void a_route_below_the_minimum_fails_the_handshake(void)
{
	meet();
	set_way(WEFT__PAYLOAD_MIN - 8, 0, 0);
	CU_ASSERT_EQUAL(side_connect(&near.ends[0], far.name, 0, &near), 0);
	wait_ns(SECOND_NS / 100);
	CU_ASSERT_EQUAL(near.ends[0].failures, 1);
	CU_ASSERT_EQUAL(near.ends[0].error, -WEFT_EMSGSIZE);
	near.ends[0].downs = far.ends[0].downs = 0;
	part();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(what_is_sent_first_arrives_though_the_way_is_narrow),
		SUITE_CASE(a_way_may_become_narrow_while_much_is_under_way),
		SUITE_CASE(a_route_may_become_shorter_while_much_waits),
		SUITE_CASE(a_way_that_was_mended_is_used_again),
		SUITE_CASE(a_spell_of_congestion_is_not_a_narrow_route),
		SUITE_CASE(packets_stay_long_whatever_else_is_lost),
		SUITE_CASE(every_size_arrives_down_to_the_minimum_mtu),
		SUITE_CASE(the_mtu_may_fall_to_the_minimum_while_much_is_under_way),
		SUITE_CASE(a_path_below_the_minimum_ends_and_says_why),
		SUITE_CASE(so_does_one_to_an_older_peer_when_a_message_needs_fragments),
		SUITE_CASE(a_route_below_the_minimum_fails_the_handshake),
	};

	return suite_main("path mtu", cases, SUITE_COUNT(cases), argc, argv);
}
