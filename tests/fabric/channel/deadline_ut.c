/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a server learns of the deadlines and cancellations of requests.
 */
#include "channel/loan.h"
#include "channel/reply.h"
#include "channel/sender.h"
#include "fabric/pair.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MS UINT64_C(1000000)
#define HOUR (3600000 * MS)
#define PENDING 1

struct server {
	unsigned int count;
	uint64_t deadline_ns;
	size_t len_bytes;
	struct weft_call *call;
	struct weft__rx_lane *lane;
};

static struct pair pair;
static struct server server;

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply;
	*(int *)user = status;
}

static void defer(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT(!rx->has_header && rx->tag == 0 && rx->immediate == 0);
	server.count++;
	server.deadline_ns = weft_rx_deadline(rx);
	server.len_bytes = rx->len_bytes;
	CU_ASSERT_EQUAL(weft_rx_defer(rx, &server.call), 0);
	server.lane = weft__rx_lane_at(server.call->to, server.call->lane);
}

static void start(void)
{
	server = (struct server){0};
	pair_open(&pair, NULL);
	weft_channel_handle(pair.far_channel, defer, NULL);
	pair_connect(&pair);
}

static struct weft_op *ask(size_t len_bytes, uint64_t deadline_ns, int *status)
{
	static const char data[100000];
	struct weft_op *op = NULL;

	*status = PENDING;
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, op || weft_request(pair.sender, data, len_bytes, deadline_ns, on_reply,
							     status, &op) == 0));
	return op;
}

/* Returns how many requests the handler has had, including this one. */
static unsigned int serve_one(size_t len_bytes, uint64_t deadline_ns)
{
	int status;

	server.call = NULL;
	ask(len_bytes, deadline_ns, &status);
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, server.call));
	CU_ASSERT_EQUAL(server.len_bytes, len_bytes);
	CU_ASSERT_EQUAL(weft_call_status(server.call), 0);
	CU_ASSERT_EQUAL(weft_call_deadline(server.call), server.deadline_ns);
	CU_ASSERT_EQUAL(weft_call_reply(server.call, 0, "", 0), 0);
	CU_ASSERT(PAIR_UNTIL(&pair, status == 0));
	return server.count;
}

static void a_handler_reads_the_deadline(void)
{
	start();
	for (size_t len_bytes = 1; len_bytes <= 100000; len_bytes *= 10) {
		uint64_t deadline_ns = now() + HOUR;

		serve_one(len_bytes, deadline_ns);
		CU_ASSERT(server.deadline_ns >= deadline_ns && server.deadline_ns <= now() + HOUR);
		serve_one(len_bytes, WEFT_NEVER);
		CU_ASSERT_EQUAL(server.deadline_ns, WEFT_NEVER);
	}
	pair_close(&pair);
}

static void poll_and_defer(struct weft_rx *rx, void *user)
{
	uint64_t deadline_ns = weft_rx_deadline(rx);

	weft_channel_handle(pair.far_channel, defer, NULL);
	serve_one(1, now() + HOUR);
	CU_ASSERT_EQUAL(weft_rx_deadline(rx), deadline_ns);
	defer(rx, user);
}

static void a_handler_that_polls_keeps_its_deadline(void)
{
	start();
	weft_channel_handle(pair.far_channel, poll_and_defer, NULL);
	CU_ASSERT_EQUAL(serve_one(2, now() + 5 * HOUR), 2);
	CU_ASSERT(server.deadline_ns > now() + 4 * HOUR);
	pair_close(&pair);
}

static void outlast_the_sender(struct weft_rx *rx, void *user)
{
	(void)user;
	weft_sender_close(&pair.sender);
	CU_ASSERT(PAIR_UNTIL(&pair, weft_rx_deadline(rx) == 0));
	server.count++;
}

static void the_deadline_passes_if_the_sender_closes_while_the_handler_polls(void)
{
	int status;

	start();
	weft_channel_handle(pair.far_channel, outlast_the_sender, NULL);
	ask(1, now() + HOUR, &status);
	CU_ASSERT(PAIR_UNTIL(&pair, server.count));
	pair_close(&pair);
}

static void a_request_that_expires_in_transit_is_not_served(void)
{
	uint64_t start_ns = now(), end_ns;
	int status;

	start();
	ask(1, now() + 5 * MS, &status);
	/* The server may err by the delay of its first sample. */
	end_ns = now() + 2 * (now() - start_ns) + 20 * MS;
	CU_ASSERT(PATIENCE_UNTIL(weft_worker_poll(pair.near_worker), now() > end_ns && status == -WEFT_ETIMEDOUT));
	CU_ASSERT_EQUAL(serve_one(2, WEFT_NEVER), 1);
	pair_close(&pair);
}

static void waiting_requests_that_expire_or_are_canceled_are_not_served(void)
{
	const struct weft_loan *first;
	int expired, canceled;

	start();
	serve_one(1, WEFT_NEVER);
	weft_channel_handle(pair.far_channel, NULL, NULL);
	ask(1, now() + 50 * MS, &expired);
	weft_op_cancel(ask(1, WEFT_NEVER, &canceled));
	CU_ASSERT(PAIR_UNTIL(&pair, expired == -WEFT_ETIMEDOUT && canceled == -WEFT_ECANCELED));
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, !weft_list_empty(&server.lane->unexpected)));
	first = WEFT_CONTAINER_OF(server.lane->unexpected.next, struct weft_loan, in_lane);
	CU_ASSERT(PAIR_UNTIL(&pair, now() > first->deadline_ns));
	for (int i = 0; i < 1000; i++)
		pair_turn(&pair);
	weft_channel_handle(pair.far_channel, defer, NULL);
	CU_ASSERT_EQUAL(serve_one(2, WEFT_NEVER), 2);
	pair_close(&pair);
}

static void a_deferred_call_learns_why_its_requester_has_stopped_waiting(void)
{
	static const int causes[] = {-WEFT_ECANCELED, -WEFT_ETIMEDOUT, -WEFT_EPEERRESET};
	int status;

	start();
	for (size_t i = 0; i < 3; i++) {
		struct weft_op *op = ask(1, now() + HOUR, &status);

		CU_ASSERT_FATAL(PAIR_UNTIL(&pair, server.count == i + 1));
		CU_ASSERT_EQUAL(weft_call_status(server.call), 0);
		if (causes[i] == -WEFT_ECANCELED)
			weft_op_cancel(op);
		else if (causes[i] == -WEFT_ETIMEDOUT)
			server.call->deadline_ns -= HOUR;
		else
			weft_sender_close(&pair.sender);
		CU_ASSERT(PAIR_UNTIL(&pair, weft_call_status(server.call) == causes[i]));
		(void)weft_call_reply(server.call, causes[i], NULL, 0);
		CU_ASSERT(PAIR_UNTIL(&pair, status != PENDING));
	}
	pair_close(&pair);
}

static void a_jump_of_a_clock_costs_at_most_one_request(void)
{
	int status;

	start();
	serve_one(1, WEFT_NEVER);
	server.lane->clock_offset_ns += 5 * HOUR;
	serve_one(1, now() + HOUR);
	server.lane->clock_offset_ns -= 5 * HOUR;
	ask(1, now() + HOUR, &status);
	CU_ASSERT(PAIR_UNTIL(&pair, status == -WEFT_ETIMEDOUT));
	CU_ASSERT_EQUAL(serve_one(1, now() + HOUR), 3);
	pair_close(&pair);
}

static void an_older_server_is_told_nothing(void)
{
	int status;

	start();
	pair.sender->link->peer_reads_deadlines = false;
	weft_op_cancel(ask(1, now() + HOUR, &status));
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, server.call));
	for (int i = 0; i < 1000; i++)
		pair_turn(&pair);
	CU_ASSERT_EQUAL(server.deadline_ns, WEFT_NEVER);
	CU_ASSERT_EQUAL(weft_call_status(server.call), 0);
	CU_ASSERT_EQUAL(weft_call_reply(server.call, 0, "", 0), 0);
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_handler_reads_the_deadline),
		SUITE_CASE(a_handler_that_polls_keeps_its_deadline),
		SUITE_CASE(the_deadline_passes_if_the_sender_closes_while_the_handler_polls),
		SUITE_CASE(a_request_that_expires_in_transit_is_not_served),
		SUITE_CASE(waiting_requests_that_expire_or_are_canceled_are_not_served),
		SUITE_CASE(a_deferred_call_learns_why_its_requester_has_stopped_waiting),
		SUITE_CASE(a_jump_of_a_clock_costs_at_most_one_request),
		SUITE_CASE(an_older_server_is_told_nothing),
	};

	return suite_main("deadline", cases, SUITE_COUNT(cases), argc, argv);
}
