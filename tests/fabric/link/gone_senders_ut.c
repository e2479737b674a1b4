/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages that wait for a receive outlive their senders, however many there are. Their memory is limited by back-pressure.
 */
#include "fabric/pair.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/log.h>

#define MEMORY_BYTES ((size_t)16 << 20)
#define LONG_BYTES 20000u /* too long to be inline */
#define UNUSED_TAG 1u
#define VAIN_TURNS 1000u

static unsigned char outgoing[LONG_BYTES], incoming[LONG_BYTES];
static unsigned int sent_count, received_count, warning_count;
static size_t message_bytes;

static void on_receive(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	(void)op, (void)user;
	if (status == -WEFT_ECLOSED)
		return;
	memset(outgoing, (int)received_count, message_bytes);
	CU_ASSERT(status == 0 && received->immediate == received_count && received->len_bytes == message_bytes);
	CU_ASSERT(memcmp(incoming, outgoing, message_bytes) == 0);
	received_count++;
}

static void post(struct pair *pair, uint64_t tag)
{
	CU_ASSERT_EQUAL(weft_recv_post(pair->far_worker, pair->far_channel, incoming, sizeof incoming, tag, UINT64_MAX,
				       on_receive, NULL, NULL),
			0);
}

static void set_up(struct pair *pair, size_t len_bytes)
{
	sent_count = received_count = 0;
	message_bytes = len_bytes;
	pair_open_memory(pair, NULL, MEMORY_BYTES);
	post(pair, UNUSED_TAG);
}

static bool send_next(struct pair *pair)
{
	struct weft_send_opts opts = {.size = sizeof opts, .has_header = true, .immediate = sent_count};
	int rc;

	memset(outgoing, (int)sent_count, message_bytes);
	rc = weft_send_with(pair->sender, outgoing, message_bytes, &opts);
	CU_ASSERT(rc == 0 || rc == -WEFT_EAGAIN);
	sent_count += rc == 0;
	return rc == 0;
}

static void turn_often(struct pair *pair)
{
	for (unsigned int i = 0; i < VAIN_TURNS; i++)
		pair_turn(pair);
}

static void send_often(struct pair *pair)
{
	for (unsigned int i = 0; i < VAIN_TURNS; i++) {
		send_next(pair);
		pair_turn(pair);
	}
}

/* Closes the sending node once its messages have arrived, and opens another. */
static void replace_sender(struct pair *pair)
{
	struct weft_node_opts opts;

	turn_often(pair);
	CU_ASSERT_EQUAL(weft_flush(pair->near_worker, WEFT_NEVER, NULL, 0), 0);
	weft_node_close(&pair->near);
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.linger_ns = 1;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &pair->near), 0);
	pair->near_worker = weft_node_worker(pair->near, 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair->near, "test", NULL, &pair->near_channel), 0);
	turn_often(pair);
}

static void receive_all(struct pair *pair)
{
	while (received_count < sent_count) {
		unsigned int before = received_count;

		post(pair, 0);
		CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(pair, received_count > before));
	}
}

static void more_messages_than_there_are_loans_outlive_their_senders(void)
{
	struct pair pair;

	set_up(&pair, 8);
	for (unsigned int sender = 0; sender < 22; sender++) {
		pair_connect(&pair);
		for (unsigned int i = 0; i < 100; i++)
			CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, sent_count > 100 * sender + i || send_next(&pair)));
		replace_sender(&pair);
	}
	receive_all(&pair);
	pair_close(&pair);
}

static void count_message(struct weft_rx *rx, void *user)
{
	(void)rx;
	++*(unsigned int *)user;
}

static void check_another_channel_works(struct pair *pair)
{
	struct weft_channel *near, *far;
	struct weft_sender *sender;
	unsigned int count = 0;

	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair->near, "other", NULL, &near), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair->far, "other", NULL, &far), 0);
	turn_often(pair);
	CU_ASSERT_EQUAL(weft_recv_post(pair->far_worker, far, NULL, 0, UNUSED_TAG, UINT64_MAX, NULL, NULL, NULL), 0);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(pair->near_worker, near, weft_node_name(pair->far), NULL, &sender), 0);
	CU_ASSERT_TRUE(PAIR_UNTIL(pair, weft_send(sender, NULL, 0) == 0));
	weft_channel_handle(far, count_message, &count);
	CU_ASSERT_TRUE(PAIR_UNTIL(pair, count > 0));
}

static void count_warning(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)component, (void)user;
	if (strstr(line, "is full of messages"))
		warning_count++;
}

static void a_full_channel_makes_new_senders_wait_until_it_is_read(void)
{
	unsigned int before;
	struct pair pair;

	set_up(&pair, LONG_BYTES);
	while (!warning_count) {
		before = sent_count;
		pair_connect(&pair);
		CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, sent_count > before || warning_count || send_next(&pair)));
		send_often(&pair);
		CU_ASSERT_FATAL(sent_count < 4096);
		replace_sender(&pair);
	}
	before = sent_count;
	pair_connect(&pair);
	send_often(&pair);
	CU_ASSERT_EQUAL(sent_count, before);
	check_another_channel_works(&pair);
	receive_all(&pair);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, sent_count > before || send_next(&pair)));
	receive_all(&pair);
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(more_messages_than_there_are_loans_outlive_their_senders),
		SUITE_CASE(a_full_channel_makes_new_senders_wait_until_it_is_read),
	};

	weft_log_set_sink(count_warning, WEFT_LOG_WARN, NULL);
	return suite_main("gone_senders", cases, SUITE_COUNT(cases), argc, argv);
}
