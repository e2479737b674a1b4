/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A local requester that does not read its large replies cannot take the server's last buffers.
 */
#include "channel/channels.h"
#include "channel/reply.h"
#include "fabric/pair.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>

#define MIB ((size_t)1 << 20)
#define LIMIT_BYTES (128 * MIB)
#define REPLIES 28u /* of 1 MiB: less than the requester's quota */

static struct pair pair;
static struct weft_loan *kept[REPLIES], *others;
static unsigned int handled, kept_count;

static void on_request(struct weft_rx *rx, void *user)
{
	static char reply[MIB];

	(void)user;
	CU_ASSERT_EQUAL(weft_reply(rx, reply, sizeof reply), 0);
	handled++;
}

static void keep(struct weft_rx *reply, int status, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL_FATAL(status, 0);
	CU_ASSERT_EQUAL_FATAL(weft_rx_keep(reply, &kept[kept_count++]), 0);
}

static struct weft_loan *server_loan(size_t len_bytes)
{
	struct weft_loan *loan = NULL;

	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(weft_worker_poll(pair.far_worker),
					    weft_loan_get(pair.far_worker, len_bytes, &loan) != -WEFT_EAGAIN));
	CU_ASSERT_PTR_NOT_NULL_FATAL(loan);
	return loan;
}

/* On a busy machine, the time in which the requester may release its replies can pass before a check. It then gets them all. */
static bool has_wait_ended(uint64_t began_ns)
{
	return weft_clock_now(weft_clock_real()) - began_ns >= WEFT__RELEASE_WAIT_NS;
}

static void check_that_replies_wait(uint64_t began_ns)
{
	CU_ASSERT(kept_count <= 5 || has_wait_ended(began_ns));
}

static void replies_wait_for_the_last_quarter_of_the_pool(void)
{
	struct weft_loan *bystander;
	uint64_t began_ns;

	pair_open_memory(&pair, NULL, LIMIT_BYTES);
	weft_channel_handle(pair.far_channel, on_request, NULL);
	pair_connect(&pair);
	others = server_loan(LIMIT_BYTES / 4 * 3 - 4 * MIB);
	began_ns = weft_clock_now(weft_clock_real());
	for (unsigned int i = 0; i < REPLIES; i++)
		CU_ASSERT_TRUE_FATAL(
			PAIR_UNTIL(&pair, weft_request(pair.sender, "?", 1, WEFT_NEVER, keep, NULL, NULL) == 0));
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count >= 3));
	bystander = has_wait_ended(began_ns) ? NULL : server_loan(12 * MIB);
	for (unsigned int i = 0; i < 2000; i++)
		pair_turn(&pair);
	check_that_replies_wait(began_ns);
	if (bystander)
		weft_loan_release(bystander);
	weft_loan_release(others);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count == REPLIES));
	CU_ASSERT_EQUAL(handled, REPLIES);
	while (kept_count)
		weft_loan_release(kept[--kept_count]);
	pair_close(&pair);
}

/* ---- replies that are loans ---- */

static struct weft_loan *next_reply;
static struct weft_call *calls[REPLIES];

static void reply_with_loan(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL(weft_reply_loan(rx, next_reply), 0);
	handled++;
}

static void reply_with_copy(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL(weft_reply(rx, weft_loan_data(next_reply), weft_loan_len(next_reply)), 0);
	weft_loan_release(next_reply);
	handled++;
}

static void defer(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL(weft_rx_defer(rx, &calls[handled++]), 0);
}

static void open_with_little_memory(weft_rx_fn *handler)
{
	handled = 0;
	pair_open_memory(&pair, NULL, LIMIT_BYTES);
	weft_channel_handle(pair.far_channel, handler, NULL);
	pair_connect(&pair);
	others = server_loan(LIMIT_BYTES / 4 * 3 - 4 * MIB);
}

static void request_and_await_handler(void)
{
	unsigned int before = handled;

	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_request(pair.sender, "?", 1, WEFT_NEVER, keep, NULL, NULL) == 0));
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, handled > before));
}

static struct weft_loan *numbered_loan(unsigned int number, size_t len_bytes)
{
	struct weft_loan *loan = server_loan(MIB);

	weft_loan_trim(loan, len_bytes);
	memset(weft_loan_data(loan), (int)number, len_bytes);
	return loan;
}

/* Every reply must arrive once there is memory. */
static void check_replies_and_close(size_t len_bytes)
{
	weft_loan_release(others);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count == handled));
	while (kept_count) {
		struct weft_loan *reply = kept[--kept_count];

		CU_ASSERT_EQUAL_FATAL(weft_loan_len(reply), len_bytes);
		CU_ASSERT_EQUAL(((unsigned char *)weft_loan_data(reply))[len_bytes - 1], kept_count);
		weft_loan_release(reply);
	}
	pair_close(&pair);
}

static void a_reply_counts_with_its_whole_buffer(void)
{
	const size_t len_bytes = 66 << 10; /* takes a buffer of 1 MiB */
	uint64_t began_ns;

	open_with_little_memory(reply_with_copy);
	began_ns = weft_clock_now(weft_clock_real());
	for (unsigned int i = 0; i < 8; i++) {
		next_reply = numbered_loan(i, len_bytes);
		request_and_await_handler();
		CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count > i || kept_count >= 3));
	}
	for (unsigned int i = 0; i < 2000; i++)
		pair_turn(&pair);
	check_that_replies_wait(began_ns);
	if (!has_wait_ended(began_ns))
		weft_loan_release(server_loan(12 * MIB)); /* a bystander's */
	check_replies_and_close(len_bytes);
}

static void check_keeping_requester(weft_rx_fn *handler)
{
	open_with_little_memory(handler);
	for (unsigned int i = 0; i < 8; i++) {
		next_reply = numbered_loan(i, MIB);
		request_and_await_handler();
		CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count > i));
	}
	check_replies_and_close(MIB);
}

static void a_requester_that_keeps_its_replies_gets_them_all(void)
{
	check_keeping_requester(reply_with_loan);
	check_keeping_requester(reply_with_copy);
}

static void a_stopped_requester_leaves_room_for_a_bystander(void)
{
	uint64_t end_ns;

	open_with_little_memory(on_request);
	for (unsigned int i = 0; i < REPLIES; i++)
		CU_ASSERT_EQUAL_FATAL(weft_request(pair.sender, "?", 1, WEFT_NEVER, keep, NULL, NULL), 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(weft_worker_poll(pair.far_worker), handled > 3));
	end_ns = weft_clock_now(weft_clock_real()) + 2 * WEFT__RELEASE_WAIT_NS;
	while (weft_clock_now(weft_clock_real()) < end_ns)
		weft_worker_poll(pair.far_worker);
	weft_loan_release(server_loan(12 * MIB));
	weft_loan_release(others);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count == REPLIES));
	while (kept_count)
		weft_loan_release(kept[--kept_count]);
	pair_close(&pair);
}

static void deferred_loans_arrive_while_memory_is_short(void)
{
	open_with_little_memory(defer);
	for (unsigned int i = 0; i < 12; i++)
		request_and_await_handler();
	for (unsigned int i = 0; i < handled; i++)
		CU_ASSERT_EQUAL(weft_call_reply_loan(calls[i], numbered_loan(i, MIB)), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count == handled));
	check_replies_and_close(MIB);
}

static struct weft_loan *prepared[REPLIES];

static void reply_with_shared_loan(struct weft_rx *rx, void *user)
{
	next_reply = prepared[handled];
	weft_loan_share(next_reply);
	reply_with_loan(rx, user);
	weft_loan_release(next_reply);
}

static size_t queued_bytes(void)
{
	return weft__channels(weft__context_of(pair.far_worker))->replies.queued_bytes;
}

static void check_stopped_requester(size_t len_bytes)
{
	const unsigned int count = 16;

	open_with_little_memory(reply_with_shared_loan);
	for (unsigned int i = 0; i < count; i++)
		prepared[i] = numbered_loan(i, len_bytes);
	for (unsigned int i = 0; i < count; i++) {
		CU_ASSERT_EQUAL_FATAL(weft_request(pair.sender, "?", 1, WEFT_NEVER, keep, NULL, NULL), 0);
		if (i < 3) /* its share */
			CU_ASSERT_TRUE_FATAL(
				PATIENCE_UNTIL(weft_worker_poll(pair.far_worker), handled > i && !queued_bytes()));
	}
	for (unsigned int i = 0; i < 2000; i++)
		weft_worker_poll(pair.far_worker);
	CU_ASSERT(queued_bytes() && handled < count);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count == count));
	CU_ASSERT_EQUAL(queued_bytes(), 0);
	check_replies_and_close(len_bytes);
}

static void the_requests_of_a_stopped_requester_wait_for_its_loans(void)
{
	check_stopped_requester(MIB);
	check_stopped_requester(66 << 10);
}

static void a_loan_that_the_server_keeps_does_not_wait(void)
{
	open_with_little_memory(reply_with_loan);
	next_reply = server_loan(MIB);
	for (unsigned int i = 0; i < REPLIES; i++) {
		weft_loan_share(next_reply);
		request_and_await_handler();
	}
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, kept_count == REPLIES));
	while (kept_count)
		weft_loan_release(kept[--kept_count]);
	weft_loan_release(next_reply);
	weft_loan_release(others);
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(replies_wait_for_the_last_quarter_of_the_pool),
		SUITE_CASE(the_requests_of_a_stopped_requester_wait_for_its_loans),
		SUITE_CASE(a_requester_that_keeps_its_replies_gets_them_all),
		SUITE_CASE(a_stopped_requester_leaves_room_for_a_bystander),
		SUITE_CASE(deferred_loans_arrive_while_memory_is_short),
		SUITE_CASE(a_reply_counts_with_its_whole_buffer),
		SUITE_CASE(a_loan_that_the_server_keeps_does_not_wait),
	};

	return suite_main("unread_replies", cases, SUITE_COUNT(cases), argc, argv);
}
