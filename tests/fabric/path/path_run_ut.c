/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One stream at full speed, which takes the short ways: runs of chunks, few acknowledgements, and short messages in a row.
 */
#include "path/transmit/packetize.h"
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define SECOND_NS UINT64_C(1000000000)
#define LARGE_BYTES 1000003u

static struct side_end *const near = &world.near.ends[0], *const far = &world.far.ends[0];
static struct weft__path *path; /* near's */
static unsigned int lent;

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	if (frame->loan_data) {
		end->wrong += frame->loan_len_bytes != LARGE_BYTES ||
			      !side_holds(frame->loan_data, LARGE_BYTES, end->got);
		frame->path->port->release(frame->path, frame->loan_id);
	} else {
		end->wrong += frame->len_bytes != frame->meta >> 32 ||
			      !side_holds(frame->data, frame->len_bytes, end->got);
	}
	end->got++;
}

static void meet(const char *congestion)
{
	side_congestion = congestion;
	world_open(1, 0);
	near->on_frame = far->on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(near, world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(SECOND_NS, near->path && far->path));
	path = weft__path_of(near->path);
	lent = 0;
}

static struct weft_sim_link good_link(void)
{
	struct weft_sim_opts opts;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.bits_per_second = UINT64_C(100000000000);
	opts.link.queue_bytes = 4 << 20;
	return opts.link;
}

static void set_link(struct weft_sim_link link)
{
	char from[WEFT_DEVICE_ADDRESS_MAX], to[WEFT_DEVICE_ADDRESS_MAX];

	CU_ASSERT_EQUAL(weft_sim_set_link(world.net.sim, side_address(world.near.name, from),
					  side_address(world.far.name, to), &link),
			0);
}

static void lend(void)
{
	struct weft_tx_frame frame = {.loan_len_bytes = LARGE_BYTES, .cookie = 1};

	while (weft_pool_get(near->pool, LARGE_BYTES, &frame.loan) < 0)
		side_grow(near, LARGE_BYTES);
	side_fill(frame.loan->data, LARGE_BYTES, lent++);
	CU_ASSERT_EQUAL(near->port->tx(near->path, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL), 1);
	weft_buf_put(frame.loan);
}

static bool a_run_flies(void)
{
	for (unsigned int i = 0; i < WEFT__PATH_UNITS; i++)
		if (weft__path_port(path)->units.table[i].path && weft__path_port(path)->units.table[i].burst_chunks)
			return true;
	return false;
}

static void lend_until_a_run_flies(void)
{
	lend();
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(SECOND_NS, a_run_flies()));
}

static void all_arrives(void)
{
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(5 * SECOND_NS, near->downs || (near->homes == lent && !path->units.count)));
	CU_ASSERT_EQUAL_FATAL(near->downs, 0);
	CU_ASSERT_EQUAL(far->got, lent);
	CU_ASSERT_EQUAL(far->wrong, 0);
	CU_ASSERT_EQUAL(path->units.data_count, 0);
	CU_ASSERT_EQUAL(path->yield.bytes_in_flight, 0);
	CU_ASSERT_EQUAL(weft__path_port(path)->shares.used[WEFT__TABLE_UNITS], 0);
}

static void what_is_lost_or_late_of_a_run_goes_again(void)
{
	struct weft_sim_link link = good_link();

	meet("none");
	link.loss = link.duplicate = link.reorder = 0.03;
	link.reorder_ns = 5000;
	set_link(link);
	for (unsigned int i = 0; i < 2; i++) {
		lend_until_a_run_flies();
		all_arrives();
	}
	CU_ASSERT_TRUE(path->recovery.undone_packets > 0);
	world_close();
}

/* From the moment at which a run flies. */
static void goes_on_after(struct weft_sim_link first, struct weft_sim_link then)
{
	meet("none");
	lend_until_a_run_flies();
	set_link(first);
	CU_ASSERT_TRUE(WORLD_WITHIN(SECOND_NS, path->recovery.probes || path->recovery.lost_packets));
	set_link(then);
	all_arrives();
	CU_ASSERT_TRUE(path->recovery.lost_packets >= WEFT__TX_BURST);
	world_close();
}

static void whole_runs_may_be_lost_or_too_long(void)
{
	struct weft_sim_link dead = good_link(), narrow = good_link();

	dead.loss = 1;
	narrow.hole_bytes = 1300;
	goes_on_after(dead, good_link());
	goes_on_after(narrow, narrow);
}

static bool a_run_is_oldest(void)
{
	void *name = weft__recovery_oldest(&path->recovery);
	const struct weft__unit *oldest = name ? weft__unit_from_handle(weft__path_port(path), name) : NULL;

	return oldest && oldest->burst_chunks;
}

/* Where the way has narrowed, the next chunk would be lost as well, and nothing would tell. */
static void a_run_is_probed_with_something_short(void)
{
	struct weft_sim_link link = good_link();
	uint64_t window_bytes, before_bytes;

	meet("none");
	link.bits_per_second /= 100;
	set_link(link);
	lend_until_a_run_flies();
	window_bytes = path->recovery.congestion.at.window_bytes;
	path->recovery.congestion.at.window_bytes = 0; /* so that chunks are left */
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(SECOND_NS, a_run_is_oldest() && weft__scheduler_has_work(path)));
	before_bytes = path->recovery.bytes_in_flight;
	weft__path_probe(path);
	CU_ASSERT_TRUE(path->recovery.bytes_in_flight > before_bytes &&
		       path->recovery.bytes_in_flight < before_bytes + 200);
	path->recovery.congestion.at.window_bytes = window_bytes;
	all_arrives();
	world_close();
}

static void a_path_that_ends_gives_the_places_of_its_runs_back(void)
{
	meet("none");
	lend_until_a_run_flies();
	weft__path_closed_by_peer(path);
	CU_ASSERT_TRUE(WORLD_WITHIN(SECOND_NS, near->downs));
	CU_ASSERT_EQUAL(weft__port_of(near->port)->shares.used[WEFT__TABLE_UNITS], 0);
	world_close();
}

/* Packets of far for one message. */
static uint64_t answers(void)
{
	const struct weft__path_stats *stats = &weft__port_of(far->port)->path_stats;
	uint64_t before = stats->tx_packets;

	lend();
	all_arrives();
	return stats->tx_packets - before;
}

static void where_times_are_coarse_a_steady_stream_is_seldom_acknowledged(void)
{
	uint64_t usual;

	meet("none");
	set_link(good_link());
	usual = answers();
	path->recovery.timing = weft__path_of(far->path)->recovery.timing = weft_net_driver_find("udp")->timing;
	(void)answers();
	CU_ASSERT_TRUE(answers() < usual / 2);
	world_close();
}

static void short_messages_in_a_row_keep_their_bytes_and_their_streams(void)
{
	unsigned char bytes[300];

	meet(NULL);
	for (uint32_t len = 0; len < sizeof bytes; len++) {
		side_fill(bytes, len, len);
		CU_ASSERT_EQUAL(near->port->send(near->path, WEFT_CLASS_NORMAL, (uint64_t)len << 32 | (len % 4 == 3),
						 bytes, len, WEFT_TX_MORE),
				0);
	}
	CU_ASSERT_TRUE(WORLD_WITHIN(SECOND_NS, far->got == sizeof bytes));
	CU_ASSERT_EQUAL(far->wrong, 0);
	CU_ASSERT_EQUAL(weft__path_of(far->path)->rx.next[1], sizeof bytes / 4);
	world_close();
}

/* Each begins where a good one has ended. */
static void a_chunk_that_follows_is_checked_as_any_other(void)
{
	static const struct {
		uint32_t total_bytes, len_bytes;
	} lies[] = {{1024, 576}, {1024, 65}, {2048, 64}};

	meet(NULL);
	for (unsigned int i = 0; i < SUITE_COUNT(lies); i++) {
		struct stranger *stranger = i ? &world.strangers[0] : stranger_open("stranger");
		struct stranger_path *his = stranger_join(stranger);
		unsigned char frame[WEFT__CHUNK_HEADER + 576] = {0};

		stranger_say_large(stranger, his, 0, 0, 1024, 0, 512);
		weft__chunk_write(frame, 0, 0, lies[i].total_bytes, 512, lies[i].len_bytes, false);
		stranger_say(stranger, his, frame, WEFT__CHUNK_HEADER + lies[i].len_bytes);
		CU_ASSERT_TRUE(WORLD_WITHIN(SECOND_NS, side_stats(far).violations == i + 1));
	}
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(what_is_lost_or_late_of_a_run_goes_again),
		SUITE_CASE(whole_runs_may_be_lost_or_too_long),
		SUITE_CASE(a_run_is_probed_with_something_short),
		SUITE_CASE(a_path_that_ends_gives_the_places_of_its_runs_back),
		SUITE_CASE(where_times_are_coarse_a_steady_stream_is_seldom_acknowledged),
		SUITE_CASE(short_messages_in_a_row_keep_their_bytes_and_their_streams),
		SUITE_CASE(a_chunk_that_follows_is_checked_as_any_other),
	};

	return suite_main("path runs", cases, SUITE_COUNT(cases), argc, argv);
}
