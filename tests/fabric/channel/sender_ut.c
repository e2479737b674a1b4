/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves what a sender is told of a peer that leaves, is not there, or closes its channel and opens it again, and that
 * leaving loses nothing that was sent.
 */
#include "context/context.h"
#include "fabric/pair.h"
#include "fork.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

/* Messages are numbers, from 0 on. */
static void count(struct weft_rx *rx, void *user)
{
	unsigned int *got = user, number;

	CU_ASSERT_EQUAL_FATAL(rx->len_bytes, sizeof number);
	memcpy(&number, rx->data, sizeof number);
	CU_ASSERT_EQUAL(number, *got);
	++*got;
}

static void open_counting(struct pair *pair, unsigned int *got)
{
	*got = 0;
	pair_open(pair, NULL);
	weft_channel_handle(pair->far_channel, count, got);
	pair_connect(pair);
}

static void a_peer_that_leaves_ends_the_sender(void)
{
	unsigned int got;
	struct pair pair;

	open_counting(&pair, &got);
	weft_node_close(&pair.far);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, pair.events[WEFT_SENDER_LOST] == 1));
	CU_ASSERT_EQUAL(pair.cause, -WEFT_ECLOSED);
	CU_ASSERT_EQUAL(weft_send(pair.sender, "", 0), -WEFT_ECLOSED);
	pair_close(&pair);
}

static void a_peer_that_is_not_there_fails_the_sender(void)
{
	struct weft_sender *sender;
	struct pair pair;

	pair_open(&pair, NULL);
	CU_ASSERT_EQUAL(weft_sender_open(pair.near_worker, pair.near_channel, "nobody", NULL, &sender), 0);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, weft_sender_status(sender) != -WEFT_EAGAIN));
	CU_ASSERT_EQUAL(weft_sender_status(sender), -WEFT_ECONNREFUSED);
	pair_close(&pair);
}

static void what_was_sent_before_leaving_still_arrives(void)
{
	unsigned int got;
	struct pair pair;

	open_counting(&pair, &got);
	for (unsigned int i = 0; i < 20; i++) {
		CU_ASSERT_EQUAL(weft_send(pair.sender, &i, sizeof i), 0);
	}
	weft_node_close(&pair.near);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == 20));
	pair_close(&pair);
}

struct ends {
	struct weft_call *call;
	int request_status, send_status;
	unsigned int requests, sends;
};

static void answer_later(struct weft_rx *rx, void *user)
{
	struct ends *ends = user;

	CU_ASSERT_EQUAL(weft_rx_defer(rx, &ends->call), 0);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct ends *ends = user;

	CU_ASSERT_PTR_NULL(reply);
	ends->request_status = status;
	ends->requests++;
}

static void on_sent(struct weft_op *op, int status, void *user)
{
	struct ends *ends = user;

	(void)op;
	ends->send_status = status;
	ends->sends++;
}

/* More than once, so that there is a reset when another is due, and a credit before it. */
static void reopen(struct pair *pair, unsigned int times, unsigned int *got)
{
	while (times--) {
		weft_channel_close(&pair->far_channel);
		CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair->far, "test", NULL, &pair->far_channel), 0);
		*got = 0;
		weft_channel_handle(pair->far_channel, count, got);
	}
}

static void a_channel_closed_and_opened_again_in_one_turn_ends_what_was_under_way(void)
{
	for (unsigned int times = 1; times <= 3; times++) {
		struct weft_send_opts how = {.size = sizeof how, .completion = WEFT_DELIVERED, .done = on_sent};
		struct ends ends = {0};
		unsigned int got = 0, zero = 0;
		struct pair pair;

		pair_open(&pair, NULL);
		weft_channel_handle(pair.far_channel, answer_later, &ends);
		pair_connect(&pair);
		how.user = &ends;
		CU_ASSERT_EQUAL(weft_request(pair.sender, "?", 1, WEFT_NEVER, on_reply, &ends, NULL), 0);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, ends.call != NULL));
		weft_channel_handle(pair.far_channel, NULL, NULL);
		CU_ASSERT_EQUAL(weft_send_with(pair.sender, "!", 1, &how), 0);
		for (unsigned int i = 0; i < 100; i++)
			pair_turn(&pair);
		reopen(&pair, times, &got);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, ends.requests && ends.sends));
		CU_ASSERT_EQUAL(ends.request_status, -WEFT_EPEERRESET);
		CU_ASSERT_EQUAL(ends.send_status, -WEFT_EPEERRESET);
		/* And then it goes on. */
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, weft_sender_status(pair.sender) == 0));
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, pair.events[WEFT_SENDER_READY] == 2));
		CU_ASSERT_EQUAL(pair.events[WEFT_SENDER_WAITING], 1);
		CU_ASSERT_EQUAL(weft_send(pair.sender, &zero, sizeof zero), 0);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == 1));
		CU_ASSERT_EQUAL(weft_call_reply(ends.call, 0, "late", 4), 0);
		for (unsigned int i = 0; i < 100; i++)
			pair_turn(&pair);
		CU_ASSERT_EQUAL(ends.requests, 1);
		pair_close(&pair);
	}
}

static void wait_inside(struct weft_rx *rx, void *status)
{
	struct weft_sender *back;

	CU_ASSERT_EQUAL_FATAL(weft_sender_open(rx->worker, rx->channel, rx->peer, NULL, &back), 0);
	*(int *)status = weft_sender_wait(back, 0);
	weft_sender_close(&back);
}

static void no_sender_is_waited_for_inside_a_callback(void)
{
	struct pair pair;
	int status = 1;

	pair_open(&pair, NULL);
	weft_channel_handle(pair.far_channel, wait_inside, &status);
	pair_connect(&pair);
	CU_ASSERT_EQUAL(weft_send(pair.sender, "", 0), 0);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, status != 1));
	CU_ASSERT_EQUAL(status, -WEFT_EINVAL);
	pair_close(&pair);
}

static void in_another_thread(void *(*run)(void *), void *argument)
{
	pthread_t thread;

	CU_ASSERT_EQUAL_FATAL(pthread_create(&thread, NULL, run, argument), 0);
	pthread_join(thread, NULL);
}

static int open_near_sender(struct pair *pair)
{
	return weft_sender_open(pair->near_worker, pair->near_channel, "anybody", NULL, &pair->sender);
}

static void *open_before_and_after_taking(void *argument)
{
	struct pair *pair = argument;

	CU_ASSERT_EQUAL(open_near_sender(pair), -WEFT_EINVAL);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "weft_sender_open from the wrong thread"));
	weft_worker_take(pair->near_worker);
	CU_ASSERT_EQUAL(open_near_sender(pair), 0);
	return NULL;
}

static void only_the_owner_of_a_worker_opens_senders_until_it_exits(void)
{
	struct pair pair;

	pair_open(&pair, NULL);
	pair_turn(&pair);
	in_another_thread(open_before_and_after_taking, &pair);
	CU_ASSERT_EQUAL(open_near_sender(&pair), 0);
	CU_ASSERT_TRUE(weft_worker_is_owner(pair.near_worker));
	pair_close(&pair);
}

static void a_worker_that_the_node_runs_is_not_the_openers(void)
{
	struct weft_channel *channel;
	struct weft_sender *sender;
	struct weft_node *node;

	CU_ASSERT_EQUAL_FATAL(weft_node_open(NULL, &node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(node, "test", NULL, &channel), 0);
	CU_ASSERT_EQUAL(weft_sender_open(weft_node_worker(node, 0), channel, "anybody", NULL, &sender), -WEFT_EINVAL);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "wrong thread"));
	weft_node_close(&node);
}

#ifndef NDEBUG
static void *send_empty(void *sender)
{
	weft_send(sender, "", 0);
	return NULL;
}

static void a_send_from_the_wrong_thread_aborts_a_debug_build(void)
{
	pid_t child = fork_alone();
	struct pair pair;
	unsigned int got;
	int status = 0;

	if (child == 0) {
		setrlimit(RLIMIT_CORE, &(struct rlimit){0});
		open_counting(&pair, &got);
		in_another_thread(send_empty, pair.sender);
		_exit(0);
	}
	CU_ASSERT_EQUAL(waitpid(child, &status, 0), child);
	CU_ASSERT_TRUE(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}
#endif

static void the_last_error_is_about_the_last_failure(void)
{
	unsigned int got, number = 0;
	struct pair pair;
	int rc;

	weft_set_error(WEFT_EIO, "an older failure");
	pair_open(&pair, NULL);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "an older failure");
	pair_close(&pair);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "an older failure");
	open_counting(&pair, &got);
	weft_set_error(WEFT_EIO, "an older failure");
	while ((rc = weft_send(pair.sender, &number, sizeof number)) == 0)
		number++;
	CU_ASSERT_EQUAL(rc, -WEFT_EAGAIN);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "WEFT_SENDER_WRITABLE"));
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, got == number));
	pair_close(&pair);
}

static void ignore(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
}

static void sends_that_succeed_without_room_leave_the_last_error(void)
{
	static const enum weft_delivery deliveries[] = {WEFT_RELIABLE, WEFT_BEST_EFFORT, WEFT_LATEST};
	char byte = 0;
	struct iovec messages[] = {{&byte, 1}, {&byte, 1}, {&byte, 1}};

	for (unsigned int i = 0; i < SUITE_COUNT(deliveries); i++) {
		struct weft_channel_opts opts;
		struct weft_loan *loan;
		unsigned int sent;
		struct pair pair;

		weft_channel_opts_init(&opts, sizeof opts);
		opts.delivery = deliveries[i];
		opts.window_messages = 1;
		pair_open(&pair, &opts);
		weft_channel_handle(pair.far_channel, ignore, NULL);
		pair_connect(&pair);
		CU_ASSERT_EQUAL_FATAL(weft_loan_get(pair.near_worker, 1, &loan), 0);
		weft_set_error(WEFT_EIO, "an older failure");
		CU_ASSERT_EQUAL(weft_send_many(pair.sender, messages, SUITE_COUNT(messages), &sent), 0);
		if (opts.delivery != WEFT_RELIABLE)
			CU_ASSERT_EQUAL(weft_send_loan(pair.sender, loan, NULL), 0);
		CU_ASSERT_STRING_EQUAL(weft_last_error(), "an older failure");
		pair_close(&pair);
	}
}

static void count_any(struct weft_rx *rx, void *user)
{
	(void)rx;
	++*(unsigned int *)user;
}

static void room_is_reported_without_the_retry_timer(void)
{
	static const size_t sizes[] = {8, 240, 1000, 5000};
	static const unsigned char data[5000];
	unsigned int sent = 0, got = 0;
	struct pair pair;

	pair_open(&pair, NULL);
	weft_channel_handle(pair.far_channel, count_any, &got);
	pair_connect(&pair);
	for (size_t round = 0; round < 4 * SUITE_COUNT(sizes); round++) {
		unsigned int events = pair.events[WEFT_SENDER_WRITABLE], first = sent;

		while (weft_send(pair.sender, data, sizes[round / 4]) == 0)
			sent++;
		if (sent > first) /* else it waits for the runner to provide memory */
			weft_timer_cancel(pair.near_worker, &weft__context_of(pair.near_worker)->retry.timer);
		CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, pair.events[WEFT_SENDER_WRITABLE] > events && got == sent));
	}
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
#ifndef NDEBUG
		SUITE_CASE(a_send_from_the_wrong_thread_aborts_a_debug_build), /* first: it forks */
#endif
		SUITE_CASE(room_is_reported_without_the_retry_timer),
		SUITE_CASE(a_peer_that_leaves_ends_the_sender),
		SUITE_CASE(a_peer_that_is_not_there_fails_the_sender),
		SUITE_CASE(what_was_sent_before_leaving_still_arrives),
		SUITE_CASE(a_channel_closed_and_opened_again_in_one_turn_ends_what_was_under_way),
		SUITE_CASE(no_sender_is_waited_for_inside_a_callback),
		SUITE_CASE(only_the_owner_of_a_worker_opens_senders_until_it_exits),
		SUITE_CASE(a_worker_that_the_node_runs_is_not_the_openers),
		SUITE_CASE(the_last_error_is_about_the_last_failure),
		SUITE_CASE(sends_that_succeed_without_room_leave_the_last_error),
	};

	return suite_main("sender", cases, SUITE_COUNT(cases), argc, argv);
}
