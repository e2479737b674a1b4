/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two processes: one leaves in good order or is killed in mid traffic with loans out; the other is told which of the
 * two, as far as a network can tell, and everything that it lent is home.
 */
#include "conformance.h"
#include "peer.h"
#include "side.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/random.h>

#define SKIP_NS UINT64_C(1000000)

static struct side side;
static struct side_end *const end = &side.ends[0];

/* Networks know of a death by a silence of seconds. So there the parent's clock is the real one, plus what it has skipped. */
static struct weft_clock *own_clock;
static uint64_t skipped_ns;

static void turn(uint64_t skip_ns)
{
	skipped_ns += skip_ns;
	if (own_clock)
		weft_clock_virtual_set(own_clock, weft_clock_now(weft_clock_real()) + skipped_ns);
	sides_turn();
}

/* For when the child says nothing any more. */
#define IN_SILENCE_UNTIL(condition) PATIENCE_UNTIL(turn(SKIP_NS), condition)

/* Keeps each eighth loan for ever and gives the others back. */
static void on_frame(struct side_end *at, const struct weft_rx_frame *frame)
{
	static unsigned int loans;

	if (frame->loan_data) {
		at->wrong += !side_holds(frame->loan_data, 64, frame->meta);
		if (loans++ % 8)
			frame->path->port->release(frame->path, frame->loan_id);
	}
	at->got++;
}

/* Sends small data and loans, as much as the other takes. */
static void traffic(struct weft_buf *buf)
{
	struct weft_tx_frame frame = {.loan = buf, .loan_len_bytes = 5000, .cookie = 1};
	int why = 0;

	turn(0);
	if (!end->path)
		return;
	end->port->send(end->path, WEFT_CLASS_NORMAL, 0, buf->data, 40, 0);
	end->port->send(end->path, WEFT_CLASS_EXPRESS, 0, buf->data, 200, 0);
	if (!end->port->tx(end->path, WEFT_CLASS_NORMAL, &frame, 1, 0, &why) && why == -WEFT_ENXIO)
		side_driver->share(end->path, buf->segment_id);
}

static struct weft_buf *open_with_buffer(const char *which)
{
	struct weft_buf *buf = NULL;

	side_open(&side, which, 1, 0);
	end->on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(end->pool, 5000, &buf), 0);
	side_fill(buf->data, 5000, 0);
	return buf;
}

/* In the child: waits for its parent's connection and talks until it is killed, or for that many frames. */
static void be_child_if_so(uint64_t frames)
{
	struct weft_buf *buf;

	if (!peer_is_me())
		return;
	buf = open_with_buffer("child");
	peer_ready(&side);
	while (end->got < frames && !end->downs)
		traffic(buf);
	side_close(&side);
	_exit(end->wrong != 0);
}

/* Starts a child, opens our side and connects them. */
static struct weft_buf *meet(pid_t *child)
{
	char to[WEFT_DEVICE_ADDRESS_MAX];
	struct weft_buf *buf;

	*child = peer_start(to);
	if (!(side_driver->caps & WEFT_DRIVER_LOCAL))
		CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(weft_clock_now(weft_clock_real()), &own_clock), 0);
	skipped_ns = 0;
	side_clock = own_clock;
	buf = open_with_buffer("parent");
	side_clock = NULL;
	CU_ASSERT_EQUAL_FATAL(side_connect(end, to, 0, NULL), 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(0), end->ups || end->failures));
	CU_ASSERT_EQUAL_FATAL(end->failures, 0);
	return buf;
}

/* And talks to it until it has sent that many frames. */
static struct weft_buf *talk(pid_t *child, uint64_t frames)
{
	struct weft_buf *buf = meet(child);

	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(traffic(buf), end->got >= frames || end->downs));
	return buf;
}

static void check_home(struct weft_buf *buf)
{
	CU_ASSERT_TRUE(IN_SILENCE_UNTIL(side_stats(end).loans_out == 0 && side_stats(end).paths == 0));
	CU_ASSERT_EQUAL(buf->refs, 1);
	CU_ASSERT_EQUAL(end->wrong, 0);
	weft_buf_put(buf);
	/* Not at once: a driver keeps its own packets in the same pool. */
	CU_ASSERT_TRUE(IN_SILENCE_UNTIL(weft_pool_out_count(end->pool) == 0));
	CU_ASSERT_EQUAL(side_stats(end).violations, 0);
	side_close(&side);
	if (own_clock)
		weft_clock_virtual_close(&own_clock);
}

static void a_process_that_leaves_takes_leave(void)
{
	struct weft_buf *buf;
	int status = -1;
	pid_t child;

	be_child_if_so(3000);
	buf = talk(&child, UINT64_MAX);
	CU_ASSERT_EQUAL(end->downs, 1);
	CU_ASSERT_EQUAL(end->reason, WEFT_DOWN_CLOSED);
	check_home(buf);
	CU_ASSERT_EQUAL(waitpid(child, &status, 0), child);
	CU_ASSERT_EQUAL(status, 0);
}

static void a_process_that_is_killed_in_mid_traffic_is_noticed(void)
{
	bool is_local = side_driver->caps & WEFT_DRIVER_LOCAL;
	struct weft_random random;

	be_child_if_so(UINT64_MAX);
	weft_random_seed(&random, suite_seed());
	for (unsigned int i = 0; i < (is_local ? 10 : 2); i++) {
		int status = 0;
		pid_t child;
		struct weft_buf *buf = talk(&child, 1 + weft_random_below(&random, 2000));

		CU_ASSERT_EQUAL(end->downs, 0);
		CU_ASSERT_EQUAL(kill(child, SIGKILL), 0);
		/* What is lent to the dead must come home, too. */
		CU_ASSERT_TRUE(PATIENCE_UNTIL((traffic(buf), turn(SKIP_NS)), end->downs == 1));
		CU_ASSERT_TRUE(end->reason == WEFT_DOWN_DIED || (end->reason == WEFT_DOWN_BROKEN && !is_local));
		check_home(buf);
		CU_ASSERT_EQUAL(waitpid(child, &status, 0), child);
		CU_ASSERT_TRUE(WIFSIGNALED(status));
	}
}

/* A process that is stopped still has our memory before its eyes: nothing comes home until it runs or has ended. */
static void a_process_that_is_stopped_keeps_what_it_holds(void)
{
	struct weft_buf *buf;
	uint64_t out, before;
	pid_t child;

	be_child_if_so(UINT64_MAX);
	buf = talk(&child, 500);
	while (side_stats(end).loans_out == 0 && !end->downs)
		traffic(buf);
	CU_ASSERT_EQUAL(kill(child, SIGSTOP), 0);
	CU_ASSERT_EQUAL(waitpid(child, NULL, WUNTRACED), child);
	/* Until what it had sent before is taken. */
	do {
		before = end->got;
		for (unsigned int i = 0; i < 1000; i++)
			sides_turn();
	} while (end->got != before);
	out = side_stats(end).loans_out;
	CU_ASSERT_TRUE(out > 0);
	CU_ASSERT_EQUAL(end->downs, 0);
	side_driver->disconnect(end->path);
	end->path = NULL;
	for (unsigned int i = 0; i < 1000; i++)
		sides_turn();
	CU_ASSERT_EQUAL(side_stats(end).loans_out, out);
	CU_ASSERT_EQUAL(buf->refs, out + 1);
	CU_ASSERT_EQUAL(kill(child, SIGKILL), 0);
	CU_ASSERT_TRUE(SIDES_UNTIL(side_stats(end).loans_out == 0));
	CU_ASSERT_EQUAL(waitpid(child, NULL, 0), child);
	CU_ASSERT_EQUAL(buf->refs, 1);
	weft_buf_put(buf);
	side_close(&side);
}

/* One that reads nothing where it lies cannot keep it: what waits for it comes home when we leave, while it still stands. */
static void a_process_that_is_stopped_keeps_nothing_that_it_was_sent(void)
{
	struct weft_buf *buf;
	pid_t child;

	be_child_if_so(UINT64_MAX);
	buf = meet(&child);
	/* We send nothing meanwhile, so that there is room for a loan. */
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(0), end->got >= 100));
	CU_ASSERT_EQUAL(kill(child, SIGSTOP), 0);
	CU_ASSERT_EQUAL(waitpid(child, NULL, WUNTRACED), child);
	CU_ASSERT_TRUE_FATAL(side_lend(end->path, &(struct weft_tx_frame){.loan = buf, .loan_len_bytes = 5000}));
	CU_ASSERT_EQUAL(side_stats(end).loans_out, 1);
	side_driver->disconnect(end->path);
	end->path = NULL;
	check_home(buf);
	CU_ASSERT_EQUAL(kill(child, SIGKILL), 0);
	CU_ASSERT_EQUAL(waitpid(child, NULL, 0), child);
}

#define NEEDED (WEFT_DRIVER_RELIABLE | WEFT_DRIVER_LOANS)

const struct conformance_case conformance_processes[] = {
	CONFORMANCE_CASE(a_process_that_leaves_takes_leave, NEEDED),
	CONFORMANCE_CASE(a_process_that_is_killed_in_mid_traffic_is_noticed, NEEDED),
	CONFORMANCE_CASE(a_process_that_is_stopped_keeps_what_it_holds, NEEDED | WEFT_DRIVER_SHARES),
	CONFORMANCE_CASE_WITHOUT(a_process_that_is_stopped_keeps_nothing_that_it_was_sent, NEEDED, WEFT_DRIVER_SHARES),
	CONFORMANCE_END,
};
