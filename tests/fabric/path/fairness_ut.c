/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What waits on a slow link: a message must wait neither for the large messages of another channel, nor beyond its pacing.
 */
#include "encrypted_nodes.h"

#define STEP_NS (5 * MS)
#define WAIT_MAX_STEPS 200u /* in which the link carries a quarter of the bulk window */

static unsigned char data[1u << 20];
static struct weft_sender *bulk;
static uint64_t bulk_count;

static void on_bulk(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	bulk_count++;
}

static void open_bulk(size_t len_bytes)
{
	struct weft_channel *channels[2];
	struct weft_channel_opts opts;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.window_bytes = 5u << 20;
	opts.max_message_bytes = len_bytes;
	OK(weft_channel_open(test.a.node, "bulk", &opts, &channels[0]));
	OK(weft_channel_open(test.b.node, "bulk", &opts, &channels[1]));
	weft_channel_handle(channels[1], on_bulk, NULL);
	OK(weft_sender_open(weft_node_worker(test.a.node, 0), channels[0], "b", NULL, &bulk));
	OK(weft_sender_wait(bulk, WEFT_NEVER));
	bulk_count = 0;
}

static void step(size_t bulk_bytes)
{
	while (weft_send(bulk, data, bulk_bytes) == 0)
		continue;
	pass(STEP_NS);
}

static void send_beside(size_t len_bytes, size_t bulk_bytes)
{
	struct weft_sim_opts opts;

	begin(1472, 0, NULL);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.bits_per_second = 10000000;
	opts.link.queue_bytes = 64000;
	OK(weft_sim_set_link(weft_simulation_network(test.simulation), "a", "b", &opts.link));
	open_bulk(bulk_bytes);
	memset(data, FILLER, sizeof data);
	while (bulk_count * bulk_bytes < 2 * sizeof data) {
		unsigned int steps = 0;
		uint64_t before = test.sent;

		for (unsigned int i = 0; i < 20; i++)
			step(bulk_bytes);
		while (test.got == before && steps++ < WAIT_MAX_STEPS) {
			memcpy(data, &before, sizeof before);
			test.sent += test.sent == before && weft_send_more(test.sender, data, len_bytes) == 0;
			step(bulk_bytes);
		}
		CU_ASSERT_FATAL(test.got > before);
	}
	finish();
}

static void small_messages_pass_large_ones(void)
{
	send_beside(64, sizeof data);
}

static void small_messages_pass_many_large_ones(void)
{
	send_beside(64, 60000);
}

static void blocks_pass_large_ones(void)
{
	send_beside(4000, sizeof data);
}

static void blocks_pass_many_large_ones(void)
{
	send_beside(4000, 60000);
}

static void paced_data_is_sent_though_its_time_comes_as_the_worker_goes_to_sleep(void)
{
	struct weft__path *path;

	begin(1472, 0, NULL);
	pass(100 * MS);
	path = path_of(&test.a);
	path->tx.pace_at_ns = weft_clock_now(test.clock) + 5 * MS;
	memset(data, FILLER, 64);
	memset(data, 0, sizeof test.got);
	OK(weft_send_more(test.sender, data, 64));
	pass(MS);
	CU_ASSERT_EQUAL_FATAL(test.got, 0);
	weft__path_schedule(path);
	weft_clock_virtual_set(test.clock, path->tx.pace_at_ns);
	weft_worker_renew_now(port_of(&test.a)->worker);
	weft__paths_before_sleep(port_of(&test.a));
	pass(10 * MS);
	CU_ASSERT_EQUAL(test.got, 1);
	finish();
}

static void a_sender_knows_that_data_waits_for_a_grant(void)
{
	begin(1472, 0, NULL);
	open_bulk(sizeof data);
	pass(STEP_NS);
	CU_ASSERT_FALSE(weft_sender_has_unsent(bulk));
	OK(weft_send(bulk, data, 4000));
	CU_ASSERT_FALSE(weft_sender_has_unsent(bulk));
	OK(weft_send(bulk, data, 200000));
	CU_ASSERT_TRUE(weft_sender_has_unsent(bulk));
	pass(STEP_NS);
	CU_ASSERT_EQUAL(bulk_count, 2);
	CU_ASSERT_FALSE(weft_sender_has_unsent(bulk));
	finish();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(small_messages_pass_large_ones),
		SUITE_CASE(small_messages_pass_many_large_ones),
		SUITE_CASE(blocks_pass_large_ones),
		SUITE_CASE(blocks_pass_many_large_ones),
		SUITE_CASE(a_sender_knows_that_data_waits_for_a_grant),
		SUITE_CASE(paced_data_is_sent_though_its_time_comes_as_the_worker_goes_to_sleep),
	};

	return suite_main("fairness", cases, SUITE_COUNT(cases), argc, argv);
}
