/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that the application's memory, borrowed loans and slices reach a network without a copy, by the copy counters; and that
 * the completion runs once, and only when nothing reads the memory any more: it makes the memory inaccessible.
 *
 * The network is udp, or the one in REGION_NEAR and REGION_FAR. PAIR_KEY turns encryption on.
 */
#include "fabric/channel/region_fixture.h"

#include "channel/loan.h"
#include "channel/sender.h"
#include "path/path_private.h"
#include "suite.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft_internal/external_buf.h>

static struct weft_loan *kept;

static void keep(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL(weft_rx_keep(rx, &kept), 0);
}

static void expect_kept(size_t offset_bytes, size_t len_bytes)
{
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept));
	CU_ASSERT_EQUAL_FATAL(weft_loan_len(kept), len_bytes);
	CU_ASSERT_EQUAL(memcmp(weft_loan_data(kept), pattern + offset_bytes, len_bytes), 0);
}

static struct weft_loan *take_kept(void)
{
	struct weft_loan *loan = kept;

	kept = NULL;
	return loan;
}

static void begin(unsigned int how)
{
	kept = NULL;
	fixture_open(how);
	weft_channel_handle(pair.near_channel, keep, NULL);
	weft_channel_handle(pair.far_channel, keep, NULL);
	pair_connect(&pair);
}

static struct weft_sender *connect_back(void)
{
	struct weft_sender *back = NULL;

	CU_ASSERT_EQUAL_FATAL(weft_sender_open(pair.far_worker, pair.far_channel, "near", NULL, &back), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_sender_status(back) == 0));
	return back;
}

/* ---- copies ---- */

static void own_memory_is_sent_without_a_copy(void)
{
	static const unsigned int flags[] = {WEFT_REGION_SEND, WEFT_REGION_SEND_READ_ONLY};

	begin(0);
	for (unsigned int i = 0; i < 2; i++) {
		struct source source;

		source_open(&source, flags[i]);
		send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
		CU_ASSERT_EQUAL(weft_region_close(&source.region), -WEFT_EBUSY);
		expect_kept(0, LARGE);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
		weft_loan_release(take_kept());
		source_close(&source);
	}
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, 0);
	CU_ASSERT_TRUE(driver_copied_bytes(pair.near_worker) < LARGE / 4); /* headers, and short packets */
	fixture_close();
}

static void only_rdma_copies_memory_without_a_region(void)
{
	struct source source;

	begin(0);
	source_open(&source, 0);
	send_loan(pair.sender, source_wrap(&source), 0);
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, fixture_is_rdma() ? LARGE : 0);
	source_close(&source);
	fixture_close();
}

static void a_peer_on_this_host_gets_one_counted_copy(void)
{
	struct weft_send_opts how = {.size = sizeof how, .flags = WEFT_ZERO_COPY};
	struct source source;
	struct weft_loan *loan;

	begin(FIXTURE_LOCAL);
	source_open(&source, WEFT_REGION_SEND_READ_ONLY);
	loan = source_wrap(&source);
	weft_loan_share(loan);
	CU_ASSERT_EQUAL(weft_send_loan(pair.sender, loan, &how), -WEFT_EDEGRADED);
	send_loan(pair.sender, loan, 0);
	CU_ASSERT_EQUAL(source.completions, 0); /* never from inside a send */
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, LARGE);
	source_close(&source);
	fixture_close();
}

static void a_slice_holds_its_loan_until_it_has_arrived(void)
{
	struct weft_loan *loan, *slice, *inner;
	struct source source;

	begin(0);
	source_open(&source, WEFT_REGION_SEND);
	loan = source_wrap(&source);
	CU_ASSERT_EQUAL(weft_loan_slice(loan, 1, LARGE, &slice), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_loan_slice(loan, SIZE_MAX, 2, &slice), -WEFT_EINVAL);
	CU_ASSERT_EQUAL_FATAL(weft_loan_slice(loan, 1000, LARGE - 1000, &slice), 0);
	CU_ASSERT_EQUAL_FATAL(weft_loan_slice(slice, 7, 200000, &inner), 0);
	weft_loan_release(loan);
	weft_loan_release(slice);
	pair_turn(&pair);
	CU_ASSERT_EQUAL(source.completions, 0);
	send_loan(pair.sender, inner, WEFT_ZERO_COPY);
	expect_kept(1007, 200000);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	source_close(&source);
	fixture_close();
}

static void a_slice_of_a_pool_loan_is_lent_on_this_host(void)
{
	struct weft_loan *loan, *slice;

	begin(FIXTURE_LOCAL);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_loan_get(pair.near_worker, 50000, &loan) == 0));
	memcpy(weft_loan_data(loan), pattern, 50000);
	CU_ASSERT_EQUAL_FATAL(weft_loan_slice(loan, 123, 40000, &slice), 0);
	weft_loan_release(loan);
	send_loan(pair.sender, slice, WEFT_ZERO_COPY);
	expect_kept(123, 40000);
	weft_loan_release(take_kept());
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.near).buffers_out == 0));
	fixture_close();
}

static void a_borrowed_loan_and_its_slice_go_on_uncopied(void)
{
	struct weft_loan *borrowed, *slice;
	struct weft_sender *back;
	struct source source;

	begin(0);
	back = connect_back();
	source_open(&source, WEFT_REGION_SEND);
	send_loan(pair.sender, source_wrap(&source), 0);
	expect_kept(0, LARGE);
	borrowed = take_kept();
	CU_ASSERT_EQUAL_FATAL(weft_loan_slice(borrowed, 99, 100000, &slice), 0);
	send_loan(back, borrowed, WEFT_ZERO_COPY);
	expect_kept(0, LARGE);
	weft_loan_release(take_kept());
	send_loan(back, slice, WEFT_ZERO_COPY);
	expect_kept(99, 100000);
	CU_ASSERT_EQUAL(stats_of(pair.far).copied_bytes, 0);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, !back->link->users.kept_loans && source.completions));
	source_close(&source);
	fixture_close();
}

static void a_slice_of_a_borrowed_loan_is_copied_for_this_host(void)
{
	struct weft_send_opts how = {.size = sizeof how, .flags = WEFT_ZERO_COPY};
	struct weft_loan *slice, *inner;
	struct weft_sender *local;
	struct source source;

	begin(0);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(pair.far_worker, pair.far_channel, "far", NULL, &local), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_sender_status(local) == 0));
	source_open(&source, WEFT_REGION_SEND);
	send_loan(pair.sender, source_wrap(&source), 0);
	expect_kept(0, LARGE);
	CU_ASSERT_EQUAL_FATAL(weft_loan_slice(kept, 90, 60000, &slice), 0);
	CU_ASSERT_EQUAL_FATAL(weft_loan_slice(slice, 9, 50000, &inner), 0);
	weft_loan_release(take_kept());
	CU_ASSERT_EQUAL(weft_send_loan(local, slice, &how), -WEFT_EDEGRADED);
	send_loan(local, inner, 0);
	expect_kept(99, 50000);
	CU_ASSERT_EQUAL(stats_of(pair.far).copied_bytes, 50000);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	source_close(&source);
	fixture_close();
}

static void reply_with_source(struct weft_rx *rx, void *source)
{
	CU_ASSERT_EQUAL(weft_reply_loan(rx, source_wrap(source)), 0);
}

static void on_reply(struct weft_rx *rx, int status, void *user)
{
	CU_ASSERT_EQUAL_FATAL(status, 0);
	keep(rx, user);
}

static void own_memory_can_be_a_reply(void)
{
	struct source source;

	begin(0);
	source_open(&source, WEFT_REGION_SEND_READ_ONLY);
	weft_channel_handle(pair.near_channel, reply_with_source, &source);
	CU_ASSERT_EQUAL(weft_request(connect_back(), "?", 1, WEFT_NEVER, on_reply, NULL, NULL), 0);
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, 1); /* the queued request */
	source_close(&source);
	fixture_close();
}

/* ---- completions ---- */

static void retransmits_end_before_the_completion(void)
{
	struct source source;

	begin(FIXTURE_LOSSY);
	source_open(&source, WEFT_REGION_SEND_READ_ONLY);
	send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	source_close(&source);
	fixture_close();
}

static void the_loss_of_the_peer_completes_a_loan_in_flight(void)
{
	for (unsigned int closes = 0; closes < 2; closes++) {
		struct source source;

		begin(0);
		source_open(&source, closes ? WEFT_REGION_SEND : WEFT_REGION_SEND_READ_ONLY);
		send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
		weft_worker_poll(pair.near_worker);
		CU_ASSERT_EQUAL(source.completions, 0);
		CU_ASSERT_EQUAL(weft_node_set_peer_timeout(pair.near, 100000000), 0);
		if (closes)
			weft_node_close(&pair.far);
		else
			weft_sender_abort_peer(pair.sender);
		CU_ASSERT_TRUE(PATIENCE_UNTIL(weft_worker_poll(pair.near_worker), source.completions));
		source_close(&source);
		fixture_close();
	}
}

/* The link waits for the borrowed loan, which waits for the link's path. */
static void a_loan_that_is_sent_back_to_a_lost_peer_is_released(void)
{
	struct weft_sender *back;
	struct source source;

	begin(0);
	back = connect_back();
	source_open(&source, WEFT_REGION_SEND);
	send_loan(pair.sender, source_wrap(&source), 0);
	expect_kept(0, LARGE);
	send_loan(back, take_kept(), WEFT_ZERO_COPY);
	CU_ASSERT_EQUAL(weft_node_set_peer_timeout(pair.far, 100000000), 0);
	weft_node_close(&pair.near);
	source.region = NULL;
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, weft__context_of(pair.far_worker)->ops.free_count == WEFT__OPS));
	source_close(&source);
	fixture_close();
}

static void a_kept_loan_does_not_delay_completions_on_its_ended_link(void)
{
	static const size_t lengths[] = {3000, 50000, 200000, LARGE}; /* of each kind of pool buffer */
	struct weft_loan *loans[4];
	struct weft_sender *back;
	struct source source;

	begin(0);
	back = connect_back();
	for (unsigned int i = 0; i < 4; i++) {
		CU_ASSERT_EQUAL_FATAL(weft_loan_wrap(pair.far_worker, NULL, pattern, lengths[i], NULL, NULL, &loans[i]),
				      0);
		send_loan(back, loans[i], 0);
		expect_kept(0, lengths[i]);
		loans[i] = take_kept();
	}
	source_open(&source, WEFT_REGION_SEND);
	send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
	weft_sender_abort_peer(pair.sender);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	for (unsigned int i = 0; i < 4; i++) {
		CU_ASSERT_PTR_NULL(loans[i]->from);
		CU_ASSERT_EQUAL(memcmp(weft_loan_data(loans[i]), pattern, lengths[i]), 0);
		weft_loan_release(loans[i]);
	}
	source_close(&source);
	fixture_close();
}

struct forwarded {
	const void *data;
	void (*port_close)(struct weft_port **port);
	bool is_held;
};
static struct forwarded forwarded;

static void close_port_and_look(struct weft_port **port)
{
	struct weft__context *context = (*port)->user;

	forwarded.port_close(port);
	forwarded.is_held = weft__pool_buf_at(context->pool, forwarded.data);
}

/* Other paths drain meanwhile, and may still send from it. */
static void closing_a_port_does_not_free_a_forwarded_loan(void)
{
	static struct weft__path_over watched;
	struct weft_sender *back;
	struct weft_port *port;
	struct source source;

	if (fixture_is_rdma())
		return;
	begin(0);
	back = connect_back();
	source_open(&source, WEFT_REGION_SEND);
	send_loan(pair.sender, source_wrap(&source), 0);
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	port = back->path->port;
	forwarded = (struct forwarded){weft_loan_data(kept), port->driver->port_close, false};
	watched = *WEFT_CONTAINER_OF(port->driver, const struct weft__path_over, driver);
	watched.driver.port_close = close_port_and_look;
	port->driver = &watched.driver;
	send_loan(back, take_kept(), WEFT_ZERO_COPY);
	weft_node_close(&pair.far);
	CU_ASSERT_TRUE(forwarded.is_held);
	source_close(&source);
	fixture_close();
}

static void failover_sends_again_from_the_same_memory(void)
{
	struct source source;

	begin(FIXTURE_TWO_PATHS);
	source_open(&source, WEFT_REGION_SEND_READ_ONLY);
	send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
	break_path(pair.sender->path);
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, 0);
	CU_ASSERT_EQUAL(stats_of(pair.far).received_messages, 1);
	source_close(&source);
	fixture_close();
}

static void failover_copies_for_a_path_that_cannot_lend(void)
{
	struct weft__path_over without;
	struct source source;
	struct weft_port *port;
	const struct weft_driver *driver;

	if (fixture_is_rdma())
		return;
	begin(FIXTURE_TWO_PATHS);
	source_open(&source, 0);
	send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
	port = pair.sender->path->port;
	driver = port->driver;
	without = *WEFT_CONTAINER_OF(driver, const struct weft__path_over, driver);
	without.driver.can_lend = NULL;
	port->driver = &without.driver;
	/* After break_path, the old path could still deliver the message while it closes. */
	weft__path_end(weft__path_of(pair.sender->path), WEFT_DOWN_BROKEN);
	expect_kept(0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, LARGE);
	port->driver = driver;
	source_close(&source);
	fixture_close();
}

static void closing_the_node_completes_what_is_in_flight_or_held(void)
{
	struct source sent, held;
	struct weft_loan *slice;

	begin(0);
	source_open(&sent, WEFT_REGION_SEND);
	source_open(&held, WEFT_REGION_SEND_READ_ONLY);
	send_loan(pair.sender, source_wrap(&sent), WEFT_ZERO_COPY);
	CU_ASSERT_EQUAL(weft_loan_slice(source_wrap(&held), 0, 10, &slice), 0);
	weft_node_close(&pair.near);
	sent.region = held.region = NULL; /* they have ended with the node */
	source_close(&sent);
	source_close(&held);
	fixture_close();
}

static void note_thread(void *thread_id)
{
	*(pid_t *)thread_id = gettid();
}

static void detaching_completes_loans_on_the_owners_thread(void)
{
	struct weft_worker *worker;
	struct weft_loan *loan;
	pid_t thread_id = 0;

	begin(FIXTURE_LOCAL);
	CU_ASSERT_EQUAL_FATAL(weft_attach(pair.near, "guest", &worker), 0);
	CU_ASSERT_EQUAL(weft_loan_wrap(worker, NULL, pattern, LARGE, note_thread, &thread_id, &loan), 0);
	weft_detach(pair.near, &worker);
	CU_ASSERT_EQUAL(thread_id, gettid());
	fixture_close();
}

/* ---- bad arguments and limits ---- */

static void bad_regions_and_loans_are_refused(void)
{
	static struct weft_region *regions[WEFT_REGIONS_MAX];
	const unsigned int both = WEFT_REGION_SEND | WEFT_REGION_SEND_READ_ONLY;
	struct weft_region *region = NULL;
	struct weft_loan *loan;

	begin(FIXTURE_LOCAL);
	CU_ASSERT_EQUAL(weft_region_close(&region), 0);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, NULL, 1, WEFT_REGION_SEND, &region), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern, 0, WEFT_REGION_SEND, &region), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern, SIZE_MAX, WEFT_REGION_SEND, &region), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern, 1, 0, &region), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern, 1, both, &region), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern, 1, 8, &region), -WEFT_EINVAL);
	for (unsigned int i = 0; i < WEFT_REGIONS_MAX; i++)
		CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern + 10 * (size_t)i, 10,
						 i ? WEFT_REGION_RECEIVE : WEFT_REGION_SEND, &regions[i]),
				0);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern, 1, WEFT_REGION_SEND, &region), -WEFT_ENOSPC);
	CU_ASSERT_EQUAL(weft_region_close(&regions[5]), 0);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern + 50, 11, WEFT_REGION_RECEIVE, &region), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(weft_region_open(pair.near, pattern + 50, 10, WEFT_REGION_RECEIVE, &region), 0);
	CU_ASSERT_EQUAL(weft_loan_wrap(pair.near_worker, region, pattern + 50, 1, NULL, NULL, &loan), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_loan_wrap(pair.near_worker, regions[0], pattern + 1, 10, NULL, NULL, &loan), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_loan_wrap(pair.far_worker, regions[0], pattern, 10, NULL, NULL, &loan), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_loan_wrap(pair.near_worker, NULL, NULL, 1, NULL, NULL, &loan), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_loan_wrap(pair.near_worker, NULL, pattern, SIZE_MAX, NULL, NULL, &loan), -WEFT_EMSGSIZE);
	CU_ASSERT_EQUAL_FATAL(weft_loan_wrap(pair.near_worker, NULL, NULL, 0, NULL, NULL, &loan), 0);
	send_loan(pair.sender, loan, WEFT_ZERO_COPY);
	expect_kept(0, 0);
	fixture_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(own_memory_is_sent_without_a_copy),
		SUITE_CASE(only_rdma_copies_memory_without_a_region),
		SUITE_CASE(a_peer_on_this_host_gets_one_counted_copy),
		SUITE_CASE(a_slice_holds_its_loan_until_it_has_arrived),
		SUITE_CASE(a_slice_of_a_pool_loan_is_lent_on_this_host),
		SUITE_CASE(a_borrowed_loan_and_its_slice_go_on_uncopied),
		SUITE_CASE(a_slice_of_a_borrowed_loan_is_copied_for_this_host),
		SUITE_CASE(own_memory_can_be_a_reply),
		SUITE_CASE(retransmits_end_before_the_completion),
		SUITE_CASE(the_loss_of_the_peer_completes_a_loan_in_flight),
		SUITE_CASE(a_loan_that_is_sent_back_to_a_lost_peer_is_released),
		SUITE_CASE(a_kept_loan_does_not_delay_completions_on_its_ended_link),
		SUITE_CASE(closing_a_port_does_not_free_a_forwarded_loan),
		SUITE_CASE(failover_sends_again_from_the_same_memory),
		SUITE_CASE(failover_copies_for_a_path_that_cannot_lend),
		SUITE_CASE(closing_the_node_completes_what_is_in_flight_or_held),
		SUITE_CASE(detaching_completes_loans_on_the_owners_thread),
		SUITE_CASE(bad_regions_and_loans_are_refused),
	};

	return suite_main("region", cases, SUITE_COUNT(cases), argc, argv);
}
