/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A request carries the grant for its reply. Node a asks, and b replies with as many bytes as the request names.
 */
#include "encrypted_nodes.h"

#include <weft/capacity.h>

#define RTT_NS (MS / 5)
#define REPLY_BYTES 200000u
#define WARM_UP_REPLIES 8u

static unsigned char data[1u << 20];
static size_t wanted_bytes;
static bool is_answered;

static void on_request(struct weft_rx *rx, void *user)
{
	size_t len_bytes;

	(void)user;
	memcpy(&len_bytes, rx->data, sizeof len_bytes);
	OK(weft_reply(rx, data, len_bytes));
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)user;
	CU_ASSERT_TRUE(status == 0 && reply->len_bytes == wanted_bytes && memcmp(reply->data, data, wanted_bytes) == 0);
	is_answered = true;
}

static bool has_answer(void *unused)
{
	(void)unused;
	return is_answered;
}

static void ask(size_t len_bytes)
{
	wanted_bytes = len_bytes;
	is_answered = false;
	OK(weft_request(test.sender, &len_bytes, sizeof len_bytes, WEFT_NEVER, on_reply, NULL, NULL));
}

static void await_answer(void)
{
	CU_ASSERT_TRUE_FATAL(
		weft_simulation_run(test.simulation, weft_clock_now(test.clock) + 9000 * MS, has_answer, NULL));
}

/* After a pause, as between the requests of a program that computes. */
static uint64_t round_trips_for(size_t len_bytes)
{
	uint64_t start_ns;

	pass(10 * MS);
	start_ns = weft_clock_now(test.clock);
	ask(len_bytes);
	await_answer();
	return (weft_clock_now(test.clock) - start_ns + RTT_NS / 2) / RTT_NS;
}

static void open_server(double faults)
{
	struct weft_sim_opts opts;

	begin(1472, 0, NULL);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = RTT_NS / 2;
	opts.link.bits_per_second = 0;
	opts.link.loss = opts.link.duplicate = opts.link.reorder = faults;
	opts.link.reorder_ns = RTT_NS;
	OK(weft_sim_set_link(weft_simulation_network(test.simulation), "a", "b", &opts.link));
	OK(weft_sim_set_link(weft_simulation_network(test.simulation), "b", "a", &opts.link));
	weft_channel_handle(test.b.channel, on_request, NULL);
	for (size_t i = 0; i < sizeof data; i++)
		data[i] = (unsigned char)(i % 251);
}

/* The congestion window must not be what limits the replies. */
static void open_warm_server(size_t len_bytes)
{
	open_server(0);
	path_of(&test.b)->recovery.congestion.control = &weft__congestion_none;
	path_of(&test.b)->recovery.congestion.at.window_bytes = WEFT__CONGESTION_NONE_BYTES;
	for (unsigned int i = 0; i < WARM_UP_REPLIES; i++)
		(void)round_trips_for(len_bytes);
}

static void a_reply_up_to_the_limit_takes_one_round_trip(void)
{
	open_warm_server(WEFT__REPLY_GRANT_BYTES);
	CU_ASSERT_EQUAL(round_trips_for(WEFT__REPLY_GRANT_BYTES), 1);
	(void)round_trips_for(WEFT__REPLY_GRANT_BYTES + 1);
	CU_ASSERT_EQUAL(round_trips_for(WEFT__REPLY_GRANT_BYTES + 1), 2);
	finish();
}

static void an_older_peer_gets_no_reply_grants(void)
{
	uint32_t sent_bytes;

	open_warm_server(REPLY_BYTES);
	path_of(&test.a)->peer_features &= (uint16_t)~WEFT__FEATURE_REPLY_GRANTS;
	sent_bytes = path_of(&test.a)->reply_grants.sent_bytes;
	CU_ASSERT_EQUAL(round_trips_for(REPLY_BYTES), 2);
	CU_ASSERT_EQUAL(path_of(&test.a)->reply_grants.sent_bytes, sent_bytes);
	finish();
}

static void replies_of_any_length_arrive_over_a_faulty_network(void)
{
	static const size_t lengths[] = {64, 65536, 65537, REPLY_BYTES, 262143, 262144, 262145, sizeof data};

	open_server(0.03);
	for (unsigned int i = 0; i < 64; i++) {
		ask(lengths[(i % 2 ? i / 8 : i / 2) % 8]);
		await_answer();
	}
	CU_ASSERT_TRUE(path_of(&test.b)->reply_grants.received_bytes > 0);
	finish();
}

static void a_reply_that_waits_for_its_buffer_is_not_refused(void)
{
	struct weft__path_port *port;
	const struct weft__incoming *reply;
	uint64_t quota_bytes;

	open_warm_server(sizeof data);
	port = port_of(&test.a);
	quota_bytes = port->loan_quota_bytes;
	ask(sizeof data);
	port->loan_quota_bytes = WEFT__REPLY_GRANT_BYTES / 2;
	pass(10 * MS);
	CU_ASSERT_FALSE_FATAL(is_answered || weft_list_empty(&port->incoming.receiving));
	reply = WEFT_CONTAINER_OF(port->incoming.receiving.next, struct weft__incoming, in_receiving);
	CU_ASSERT_TRUE(reply->waits && reply->received_bytes == WEFT__REPLY_GRANT_BYTES);
	port->loan_quota_bytes = quota_bytes;
	await_answer();
	pass(MS);
	CU_ASSERT_EQUAL(port->path_stats.refused, 0);
	CU_ASSERT_EQUAL(path_of(&test.a)->reassembly.bytes + path_of(&test.a)->reassembly.early_bytes, 0);
	finish();
}

static void unused_grants_are_bounded_and_expire(void)
{
	open_server(0);
	for (unsigned int i = 0; i < 100; i++)
		weft_sender_expect_reply(test.sender, REPLY_BYTES);
	pass(RTT_NS);
	CU_ASSERT_EQUAL(path_of(&test.b)->reply_grants.unused_bytes, port_of(&test.a)->budget.bytes / 4);
	CU_ASSERT_EQUAL(weft__reply_grants_use(path_of(&test.b), REPLY_BYTES), REPLY_BYTES);
	pass(10 * MS);
	(void)weft_worker_renew_now(port_of(&test.b)->worker);
	CU_ASSERT_EQUAL(weft__reply_grants_use(path_of(&test.b), REPLY_BYTES), WEFT__UNSCHEDULED_BYTES);
	(void)weft_worker_renew_now(port_of(&test.a)->worker);
	weft_sender_expect_reply(test.sender, REPLY_BYTES);
	pass(RTT_NS);
	CU_ASSERT_EQUAL(weft__reply_grants_use(path_of(&test.b), REPLY_BYTES), REPLY_BYTES);
	finish();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_reply_up_to_the_limit_takes_one_round_trip),
		SUITE_CASE(an_older_peer_gets_no_reply_grants),
		SUITE_CASE(replies_of_any_length_arrive_over_a_faulty_network),
		SUITE_CASE(a_reply_that_waits_for_its_buffer_is_not_refused),
		SUITE_CASE(unused_grants_are_bounded_and_expire),
	};

	return suite_main("reply grants", cases, SUITE_COUNT(cases), argc, argv);
}
