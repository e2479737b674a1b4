/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that messages that are sent in one call arrive as if each had had its own, whether they share frames or not.
 */
#include "channel/receive.h"
#include "channel/sender.h"
#include "fabric/pair.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdlib.h>
#include <string.h>
#include <weft/random.h>

#define MOST 300u
#define LONGEST_BYTES 2000u

static struct pair pair;
static _Alignas(8) unsigned char memory[MOST * (LONGEST_BYTES + 8)];
static struct iovec messages[MOST];
static unsigned int got, wrong;

static bool is_message(unsigned int i, const void *data, size_t len_bytes)
{
	return i < MOST && len_bytes == messages[i].iov_len &&
	       (!len_bytes || memcmp(data, messages[i].iov_base, len_bytes) == 0);
}

static void check(struct weft_rx *rx, void *user)
{
	(void)user;
	wrong += !is_message(got++, rx->data, rx->len_bytes) || rx->has_header || rx->is_request || rx->tag ||
		 strcmp(rx->peer, weft_node_name(pair.near)) != 0;
}

static void open_with(weft_rx_fn *handler, const struct weft_channel_opts *opts)
{
	struct weft_random random;

	weft_random_seed(&random, suite_seed());
	for (size_t i = 0; i < sizeof memory; i++)
		memory[i] = (unsigned char)weft_random_next(&random);
	got = wrong = 0;
	pair_open(&pair, opts);
	weft_channel_handle(pair.far_channel, handler, NULL);
	pair_connect(&pair);
}

static void lay_out(size_t len_bytes, size_t gap_bytes)
{
	for (unsigned int i = 0; i < MOST; i++)
		messages[i] = (struct iovec){memory + i * (len_bytes + gap_bytes), len_bytes};
}

static void send_all(unsigned int count)
{
	for (unsigned int at = 0, sent = 0; at < count; at += sent) {
		int rc = 0;

		(void)PAIR_UNTIL(&pair,
				 (rc = weft_send_many(pair.sender, messages + at, count - at, &sent)) != -WEFT_EAGAIN);
		CU_ASSERT_EQUAL_FATAL(rc, 0);
		CU_ASSERT_TRUE_FATAL(sent >= 1 && sent <= count - at);
	}
}

static void all_arrive(unsigned int count)
{
	got = 0;
	send_all(count);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == count));
	CU_ASSERT_EQUAL(wrong, 0);
}

static void rows_of_any_length_arrive_wherever_they_lie(void)
{
	static const size_t lens[] = {0, 1, 7, 8, 9, 60, 64, 224, 225, 336, 337, 672, 673, LONGEST_BYTES};

	open_with(check, NULL);
	for (size_t i = 0; i < sizeof lens / sizeof *lens; i++)
		for (size_t gap_bytes = 0; gap_bytes <= 8; gap_bytes += 4) {
			lay_out(lens[i], gap_bytes);
			all_arrive(MOST);
			all_arrive(1);
		}
	pair_close(&pair);
}

static void lengths_and_places_may_change_anywhere(void)
{
	static const size_t lens[] = {0, 5, 16, 64, 64, 700};
	struct weft_random random;

	open_with(check, NULL);
	weft_random_seed(&random, suite_seed());
	for (unsigned int round = 0; round < 50; round++) {
		size_t at = 0, len_bytes = 64;

		for (unsigned int i = 0; i < MOST; i++, at += len_bytes) {
			if (!weft_random_below(&random, 4))
				len_bytes = lens[weft_random_below(&random, sizeof lens / sizeof *lens)];
			at += weft_random_below(&random, 5) ? 0 : 8;
			messages[i] = (struct iovec){memory + at, len_bytes};
		}
		all_arrive(MOST);
	}
	pair_close(&pair);
}

static bool is_leaf(void)
{
	const char *net = getenv("PAIR_NET");

	return net && strcmp(net, "member") == 0;
}

static void takes_so_many(unsigned int window_messages, size_t window_bytes, unsigned int wanted)
{
	struct weft_channel_opts opts;
	unsigned int sent = 0;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.window_messages = window_messages;
	opts.window_bytes = window_bytes;
	opts.max_message_bytes = 16;
	open_with(check, &opts);
	lay_out(16, 0);
	CU_ASSERT_EQUAL(weft_send_many(pair.sender, messages, MOST, &sent), 0);
	CU_ASSERT_EQUAL(sent, wanted);
	CU_ASSERT_EQUAL(weft_send_many(pair.sender, messages + sent, MOST - sent, &sent), -WEFT_EAGAIN);
	CU_ASSERT_EQUAL(sent, 0);
	/* They are committed, so the sender need not turn; but for a leaf, which has yet to show its memory to the member. */
	CU_ASSERT_TRUE(
		PATIENCE_UNTIL(is_leaf() ? pair_turn(&pair) : (void)weft_worker_poll(pair.far_worker), got == wanted));
	all_arrive(MOST);
	pair_close(&pair);
}

static void no_more_are_taken_than_there_is_credit_for(void)
{
	takes_so_many(13, 10000, 13);
	takes_so_many(100, 16 * 7 + 15, 7);
}

static void one_that_is_too_long_ends_the_call_and_fails_the_next(void)
{
	struct weft_channel_opts opts;
	unsigned int sent = 0;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = 24;
	open_with(check, &opts);
	lay_out(32, 0);
	for (unsigned int i = 0; i < 5; i++)
		messages[i].iov_len = 24;
	CU_ASSERT_EQUAL(weft_send_many(pair.sender, messages, 10, &sent), 0);
	CU_ASSERT_EQUAL(sent, 5);
	CU_ASSERT_EQUAL(weft_send_many(pair.sender, messages + 5, 5, &sent), -WEFT_EMSGSIZE);
	CU_ASSERT_EQUAL(weft_send_many(pair.sender, NULL, 0, &sent), 0);
	CU_ASSERT_EQUAL(sent, 0);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == 5));
	CU_ASSERT_EQUAL(wrong, 0);
	pair_close(&pair);
}

static struct weft_loan *kept[MOST];

static void keep(struct weft_rx *rx, void *user)
{
	(void)user;
	wrong += weft_rx_keep(rx, &kept[got++]) != 0;
}

static void each_can_be_kept(void)
{
	open_with(keep, NULL);
	lay_out(40, 0);
	all_arrive(30);
	for (unsigned int i = 0; !wrong && i < 30; i++) {
		CU_ASSERT_TRUE(is_message(i, weft_loan_data(kept[i]), weft_loan_len(kept[i])));
		weft_loan_release(kept[i]);
	}
	pair_close(&pair);
}

static void on_posted(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	(void)op, (void)user;
	wrong += status != 0 || !is_message(got++, received->data, received->len_bytes);
}

/* The third posts a receive, which takes the fourth. */
static void check_and_post(struct weft_rx *rx, void *user)
{
	static char buffer[64];

	wrong += got == 3;
	check(rx, user);
	if (got == 3)
		wrong += weft_recv_post(rx->worker, rx->channel, buffer, sizeof buffer, 0, 0, on_posted, NULL, NULL) !=
			 0;
}

static void a_receive_that_is_posted_meanwhile_takes_the_next(void)
{
	open_with(check_and_post, NULL);
	lay_out(40, 0);
	all_arrive(10);
	pair_close(&pair);
}

static void check_and_step_down(struct weft_rx *rx, void *user)
{
	check(rx, user);
	weft_channel_handle(rx->channel, NULL, NULL);
}

static void those_behind_a_handler_that_steps_down_wait_for_the_next(void)
{
	open_with(check_and_step_down, NULL);
	lay_out(40, 0);
	send_all(10);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got > 0));
	for (unsigned int i = 0; i < 100; i++)
		pair_turn(&pair);
	CU_ASSERT_EQUAL(got, 1);
	weft_channel_handle(pair.far_channel, check, NULL);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == 10));
	CU_ASSERT_EQUAL(wrong, 0);
	pair_close(&pair);
}

static uint64_t frames_for(unsigned int count)
{
	struct weft_port *port = pair.sender->path->port;
	struct weft_driver_stats before, after;

	port->driver->describe(port, &before);
	all_arrive(count);
	port->driver->describe(port, &after);
	return after.tx_frames - before.tx_frames;
}

static void over_networks_they_share_frames_if_the_peer_knows_that(void)
{
	struct weft_node_stats near, far;

	open_with(check, NULL);
	lay_out(64, 0);
	CU_ASSERT_EQUAL(frames_for(50), pair_is_apart() ? 5 : 50);
	lay_out(64, 8);
	CU_ASSERT_EQUAL(frames_for(50), pair_is_apart() ? 5 : 50);
	lay_out(1, 0); /* no more for being shorter */
	CU_ASSERT_EQUAL(frames_for(50), pair_is_apart() ? 5 : 50);
	lay_out(64, 0);
	pair.sender->link->peer_reads_series = false;
	CU_ASSERT_EQUAL(frames_for(50), 50);
	weft_node_describe(pair.near, &near);
	weft_node_describe(pair.far, &far);
	CU_ASSERT_TRUE(near.sent_messages == 200 && near.sent_bytes == UINT64_C(150) * 64 + 50);
	CU_ASSERT_TRUE(far.received_messages == 200 && far.received_bytes == UINT64_C(150) * 64 + 50);
	pair_close(&pair);
}

static void check_and_poll(struct weft_rx *rx, void *user)
{
	check(rx, user);
	for (unsigned int i = 0; got % 23 == 2 && i < 3; i++)
		weft_worker_poll(pair.far_worker);
}

static void a_handler_may_poll_its_own_worker(void)
{
	struct weft_node_stats far;

	open_with(check_and_poll, NULL);
	lay_out(64, 0);
	all_arrive(MOST);
	lay_out(LONGEST_BYTES, 0);
	all_arrive(MOST);
	weft_node_describe(pair.far, &far);
	CU_ASSERT_TRUE(far.received_messages == UINT64_C(2) * MOST && !far.violations);
	pair_close(&pair);
}

static void close_sender_and_poll(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	weft_sender_close(&pair.sender);
	for (unsigned int i = 0; i < 1000; i++) {
		weft_worker_poll(pair.near_worker);
		weft_worker_poll(pair.far_worker);
	}
	got++;
}

/* The sanitizers see a use of the freed lane. */
static void a_lane_may_close_while_its_handler_polls(void)
{
	for (size_t len_bytes = 64; len_bytes <= LONGEST_BYTES; len_bytes += LONGEST_BYTES - 64) {
		open_with(close_sender_and_poll, NULL);
		lay_out(len_bytes, 0);
		send_all(1);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == 1));
		pair_close(&pair);
	}
}

static void end_link_at_second(struct weft_rx *rx, void *user)
{
	(void)user;
	if (++got == 2)
		weft__link_violation((struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK], "a test");
}

static void those_behind_the_end_of_their_link_are_not_counted(void)
{
	struct weft_node_stats far;

	open_with(end_link_at_second, NULL);
	lay_out(64, 0);
	send_all(8);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got >= 2));
	weft_node_describe(pair.far, &far);
	CU_ASSERT_TRUE(far.received_messages == got && far.received_bytes == UINT64_C(64) * got);
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(rows_of_any_length_arrive_wherever_they_lie),
		SUITE_CASE(lengths_and_places_may_change_anywhere),
		SUITE_CASE(no_more_are_taken_than_there_is_credit_for),
		SUITE_CASE(one_that_is_too_long_ends_the_call_and_fails_the_next),
		SUITE_CASE(each_can_be_kept),
		SUITE_CASE(a_receive_that_is_posted_meanwhile_takes_the_next),
		SUITE_CASE(those_behind_a_handler_that_steps_down_wait_for_the_next),
		SUITE_CASE(over_networks_they_share_frames_if_the_peer_knows_that),
		SUITE_CASE(a_handler_may_poll_its_own_worker),
		SUITE_CASE(a_lane_may_close_while_its_handler_polls),
		SUITE_CASE(those_behind_the_end_of_their_link_are_not_counted),
	};

	return suite_main("send many", cases, SUITE_COUNT(cases), argc, argv);
}
