/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that large messages go from their packets straight into place, by the count of bytes copied; and that whatever
 * happens half-way, nothing is lost, comes twice, or is written to a buffer that was given back.
 */
#include "channel/endpoint.h"
#include "channel/receive.h"
#include "channel/sender.h"
#include "fabric/pair.h"
#include "path/path_private.h"
#include "seed.h"
#include "suite.h"
#include "wire/meta.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LARGE (((size_t)3 << 20) + 5) /* more than is granted at a time: none comes in one turn */
#define TAKERS 4u

static struct taker {
	char buffer[LARGE];
	unsigned int calls;
	int status;
	size_t len_bytes;
} takers[TAKERS];
static char pattern[LARGE + TAKERS]; /* the n-th message begins at n; no byte is 0 */
static char dirs[2][32];
static struct pair pair;
static unsigned int asked, handled;
static int verdict;

static struct weft_node *open_node(unsigned int i, const char *faults, const char *listen, const char *peers)
{
	struct weft_node_opts opts;
	struct weft_node *node = NULL;
	char seeded[128];

	snprintf(seeded, sizeof seeded, "seed=%llu,%s", (unsigned long long)seed_of_run(), faults ?: "");
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = i ? "far" : "near";
	opts.runtime_dir = mkdtemp(strcpy(dirs[i], "/tmp/weft-test-XXXXXX"));
	opts.worker_count = 0;
	opts.faults = faults ? seeded : NULL;
	opts.listen = listen;
	opts.peers = peers;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	return node;
}

static void begin(const char *faults, bool two_ways)
{
	struct weft_channel_opts opts;
	char address[96], peers[256];

	memset(&pair, 0, sizeof pair);
	memset(takers, 0, sizeof takers);
	asked = handled = 0;
	verdict = 0;
	pair.far = open_node(1, faults, faults ? "fault+udp:127.0.0.1:0" : "udp:127.0.0.1:0", NULL);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(pair.far, 0, address, sizeof address), 0);
	snprintf(peers, sizeof peers, "far=%s%s%s", address, two_ways ? "+" : "", two_ways ? address : "");
	pair.near = open_node(0, faults, NULL, peers);
	pair.near_worker = weft_node_worker(pair.near, 0);
	pair.far_worker = weft_node_worker(pair.far, 0);
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = LARGE;
	opts.window_bytes = 2 * TAKERS * LARGE;
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair.near, "test", &opts, &pair.near_channel), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair.far, "test", &opts, &pair.far_channel), 0);
}

static void end(void)
{
	struct weft__context *context = weft__context_of(pair.far_worker);

	weft_channel_close(&pair.far_channel);
	CU_ASSERT_EQUAL(context->ops.free_count, WEFT__OPS);
	for (unsigned int i = 0; i < 2; i++) { /* so that neither waits for the other's farewell */
		context = weft__context_of(i ? pair.far_worker : pair.near_worker);
		WEFT_LIST_FOR_EACH(at, &weft__port_of(context->ports[1])->paths)
			weft__path_end(WEFT_CONTAINER_OF(at, struct weft__path, in_port), WEFT_DOWN_VIOLATION);
	}
	pair_turn(&pair);
	pair_close(&pair);
	for (unsigned int i = 0; i < TAKERS; i++)
		CU_ASSERT_TRUE(takers[i].calls <= 1);
	(void)rmdir(dirs[0]);
	(void)rmdir(dirs[1]);
}

static void on_received(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct taker *taker = user;

	(void)op;
	taker->calls++;
	taker->status = status;
	taker->len_bytes = received->len_bytes;
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)rx;
	(void)user;
	handled++;
}

static int hook(const struct weft_rx *rx, size_t total_len_bytes, struct weft_placement *out, void *user)
{
	struct taker *taker = &takers[asked++ % TAKERS];

	(void)user;
	CU_ASSERT_TRUE(rx->len_bytes == total_len_bytes || (rx->len_bytes >= 1024 && rx->len_bytes < total_len_bytes));
	CU_ASSERT_EQUAL(memcmp(rx->data, pattern + rx->tag, rx->len_bytes), 0);
	CU_ASSERT_STRING_EQUAL(rx->peer, "near");
	*out = (struct weft_placement){.buffer = taker->buffer, .done = on_received, .user = taker};
	return verdict;
}

static struct weft_op *post(unsigned int i)
{
	struct weft_op *op = NULL;

	CU_ASSERT_EQUAL(weft_recv_post(pair.far_worker, pair.far_channel, takers[i].buffer, LARGE, 0, 0, on_received,
				       &takers[i], &op),
			0);
	return op;
}

static void connect_to(bool hooked)
{
	if (hooked)
		weft_channel_place(pair.far_channel, hook, NULL);
	else
		post(0);
	pair_connect(&pair);
}

static struct weft_loan *make(unsigned int number, size_t len_bytes)
{
	struct weft_loan *loan = NULL;

	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_loan_get(pair.near_worker, len_bytes, &loan) == 0));
	memcpy(weft_loan_data(loan), pattern + number, len_bytes);
	return loan;
}

static void send_loan(unsigned int number, struct weft_loan *loan)
{
	struct weft_send_opts how = {.size = sizeof how, .has_header = true, .tag = number};

	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, weft_send_loan(pair.sender, loan, &how) == 0));
}

static void expect(unsigned int i, unsigned int number, size_t len_bytes)
{
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, takers[i].calls));
	CU_ASSERT_EQUAL(takers[i].status, 0);
	CU_ASSERT_EQUAL(takers[i].len_bytes, len_bytes);
	CU_ASSERT_EQUAL(memcmp(takers[i].buffer, pattern + number, len_bytes), 0);
}

static struct weft_node_stats stats_of(struct weft_node *node)
{
	struct weft_node_stats stats;

	weft_node_describe(node, &stats);
	return stats;
}

/* Out of packets, and once more. */
static double passes(size_t len_bytes)
{
	const struct weft__path_port *port = weft__port_of(weft__context_of(pair.far_worker)->ports[1]);

	return (double)(port->stats.copied_bytes + stats_of(pair.far).copied_bytes) / (double)len_bytes;
}

static struct weft__rx_lane *far_lane(void)
{
	struct weft__endpoint *endpoint = weft__endpoint_of(weft__context_of(pair.far_worker), pair.far_channel);

	return WEFT_CONTAINER_OF(endpoint->lanes.next, struct weft__rx_lane, in_endpoint);
}

static void send_a_part(void)
{
	send_loan(0, make(0, LARGE));
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, takers[0].buffer[300000]));
	CU_ASSERT_EQUAL_FATAL(stats_of(pair.far).received_messages, 0);
}

static bool is_clear(const struct taker *taker)
{
	return !taker->buffer[0] && memcmp(taker->buffer, taker->buffer + 1, LARGE - 1) == 0;
}

/* ---- copies ---- */

static double passes_one_by_one(const char *faults, bool hooked)
{
	double count;

	begin(faults, false);
	connect_to(hooked);
	for (unsigned int i = 0; i < TAKERS; i++) {
		if (i && !hooked)
			post(i);
		send_loan(i, make(i, LARGE));
		expect(i, i, LARGE);
	}
	CU_ASSERT_EQUAL(asked, hooked ? TAKERS : 0);
	count = passes(TAKERS * LARGE);
	printf("%.3f passes ", count);
	CU_ASSERT_TRUE(count >= 1);
	end();
	return count;
}

static void all_but_the_first_packet_is_copied_once(void)
{
	CU_ASSERT_TRUE(passes_one_by_one(NULL, false) < 1.1);
	CU_ASSERT_TRUE(passes_one_by_one(NULL, true) < 1.1);
}

/* A third of each, at the most, may come before its beginning. */
static void under_loss_only_what_overtook_the_beginning_is_moved(void)
{
	CU_ASSERT_TRUE(passes_one_by_one("drop=0.05,reorder=0.05,duplicate=0.05", false) < 1.4);
	CU_ASSERT_TRUE(passes_one_by_one("drop=0.05,reorder=0.05,corrupt=0.01", true) < 1.4);
}

/* ---- half-way ---- */

static void the_message_of_a_cancelled_receive_goes_to_the_next(void)
{
	struct weft_op *op;

	begin("drop=0.05,reorder=0.1", false);
	op = post(0);
	post(1);
	pair_connect(&pair);
	send_a_part();
	weft_op_cancel(op);
	CU_ASSERT_EQUAL(takers[0].calls, 0);
	memset(takers[0].buffer, 0, LARGE);
	expect(1, 0, LARGE);
	CU_ASSERT_EQUAL(takers[0].status, -WEFT_ECANCELED);
	CU_ASSERT_TRUE(is_clear(&takers[0]));
	end();
}

static void a_message_that_stalls_holds_no_posted_receive(void)
{
	struct weft_sender *other;

	begin(NULL, false);
	connect_to(false);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(pair.near_worker, pair.near_channel, "far", NULL, &other), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_sender_status(other) == 0));
	send_a_part();
	CU_ASSERT_EQUAL(weft_send(other, pattern + 1, 100), 0);
	expect(0, 1, 100);
	memset(takers[0].buffer, 0, LARGE);
	post(1);
	expect(1, 0, LARGE);
	CU_ASSERT_TRUE(is_clear(&takers[0]));
	end();
}

static void nothing_is_written_after_the_channel_was_closed(void)
{
	for (int hooked = 0; hooked < 2; hooked++) {
		begin(NULL, false);
		connect_to(hooked);
		send_a_part();
		weft_channel_close(&pair.far_channel);
		CU_ASSERT_EQUAL(takers[0].status, -WEFT_ECLOSED);
		memset(takers[0].buffer, 0, LARGE);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.far).received_messages == 1));
		CU_ASSERT_TRUE(is_clear(&takers[0]));
		end();
	}
}

static void a_lost_peer_ends_what_was_placed_and_leaves_what_was_posted(void)
{
	for (int hooked = 0; hooked < 2; hooked++) {
		begin(NULL, false);
		connect_to(hooked);
		send_a_part();
		weft__path_end(weft__path_of(far_lane()->link->path), WEFT_DOWN_BROKEN);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.far).links == 0));
		pair_turn(&pair);
		CU_ASSERT_EQUAL(takers[0].calls, (unsigned int)hooked);
		end();
		CU_ASSERT_EQUAL(takers[0].status, hooked ? -WEFT_EPEERRESET : -WEFT_ECLOSED);
	}
}

/* Whether far notices the break, or only hears of the other path. */
static void a_message_whose_path_breaks_comes_once_to_the_same_place(void)
{
	for (unsigned int i = 0; i < 4; i++) {
		begin(NULL, true);
		connect_to(i & 1);
		send_a_part();
		if (i & 2)
			weft__path_end(weft__path_of(far_lane()->link->path), WEFT_DOWN_BROKEN);
		weft__path_end(weft__path_of(pair.sender->path), WEFT_DOWN_BROKEN);
		expect(0, 0, LARGE);
		CU_ASSERT_EQUAL(asked, i & 1);
		CU_ASSERT_EQUAL(stats_of(pair.far).received_messages, 1);
		CU_ASSERT_TRUE(stats_of(pair.far).copied_bytes < LARGE);
		end();
	}
}

static void what_a_hook_has_said_holds_though_it_is_removed(void)
{
	static const int verdicts[] = {0, -WEFT_EAGAIN, -WEFT_EINVAL};

	for (unsigned int i = 0; i < 6; i++) {
		begin(NULL, false);
		verdict = verdicts[i / 2];
		weft_channel_handle(pair.far_channel, on_message, NULL);
		connect_to(true);
		send_loan(0, make(0, LARGE));
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, asked));
		if (i & 1)
			weft_channel_place(pair.far_channel, NULL, NULL);
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.far).received_messages == 1));
		CU_ASSERT_EQUAL(asked, 1);
		CU_ASSERT_EQUAL(handled, verdict == -WEFT_EAGAIN);
		CU_ASSERT_EQUAL(takers[0].calls, verdict == 0);
		CU_ASSERT_EQUAL(is_clear(&takers[0]), verdict != 0);
		end();
	}
}

static void a_hook_that_comes_in_mid_message_is_asked(void)
{
	begin(NULL, false);
	verdict = -WEFT_EAGAIN;
	connect_to(false);
	send_a_part();
	weft_channel_place(pair.far_channel, hook, NULL);
	expect(0, 0, LARGE);
	CU_ASSERT_EQUAL(asked, 1);
	end();
}

/* ---- peers without manners ---- */

static void nothing_is_written_of_a_message_that_may_not_come(void)
{
	for (unsigned int i = 0; i < 4; i++) {
		struct weft__rx_lane *lane;

		begin(NULL, false);
		connect_to(true);
		lane = far_lane();
		if (i == 0)
			lane->max_message_bytes = 199999;
		else if (i == 1)
			lane->limit_sequence = lane->next_sequence;
		else if (i == 2)
			lane->limit_bytes = lane->any_size = false;
		else
			lane->next_sequence++;
		send_loan(0, make(0, 200000));
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.far).violations));
		CU_ASSERT_EQUAL(asked, 0);
		end();
	}
}

static void a_message_that_grows_ends_its_link(void)
{
	struct weft__frame chunk = {.kind = WEFT__FRAME_CHUNK,
				    .total_bytes = 2 * LARGE,
				    .offset_bytes = LARGE - 5,
				    .data = (unsigned char *)pattern,
				    .len_bytes = 64};
	const struct weft__incoming *incoming;

	begin(NULL, false);
	connect_to(true);
	send_a_part();
	incoming = far_lane()->target.incoming;
	chunk.stream = incoming->stream;
	chunk.sequence = incoming->sequence;
	CU_ASSERT_EQUAL(weft__incoming_take(incoming->path, &chunk), -WEFT_EPROTO);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, takers[0].calls));
	CU_ASSERT_EQUAL(takers[0].status, -WEFT_EPROTO);
	CU_ASSERT_EQUAL(takers[0].buffer[LARGE - 1], 0);
	end();
}

static void another_message_under_the_same_number_does_not_get_the_place(void)
{
	struct weft_rx_frame frame = {.data = pattern, .len_bytes = 100};

	begin(NULL, false);
	connect_to(true);
	send_a_part();
	frame.path = far_lane()->link->path;
	frame.meta = weft__meta(WEFT__DATA, 0, far_lane()->id, 0);
	weft__receive(far_lane()->link, &frame);
	expect(1, 0, 100);
	memset(takers[0].buffer, 0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.far).violations));
	CU_ASSERT_EQUAL(takers[0].status, -WEFT_EPROTO);
	CU_ASSERT_TRUE(is_clear(&takers[0]));
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(all_but_the_first_packet_is_copied_once),
		SUITE_CASE(under_loss_only_what_overtook_the_beginning_is_moved),
		SUITE_CASE(the_message_of_a_cancelled_receive_goes_to_the_next),
		SUITE_CASE(a_message_that_stalls_holds_no_posted_receive),
		SUITE_CASE(nothing_is_written_after_the_channel_was_closed),
		SUITE_CASE(a_lost_peer_ends_what_was_placed_and_leaves_what_was_posted),
		SUITE_CASE(a_message_whose_path_breaks_comes_once_to_the_same_place),
		SUITE_CASE(what_a_hook_has_said_holds_though_it_is_removed),
		SUITE_CASE(a_hook_that_comes_in_mid_message_is_asked),
		SUITE_CASE(nothing_is_written_of_a_message_that_may_not_come),
		SUITE_CASE(a_message_that_grows_ends_its_link),
		SUITE_CASE(another_message_under_the_same_number_does_not_get_the_place),
	};

	for (size_t i = 0; i < sizeof pattern; i++)
		pattern[i] = (char)(1 + (i * 7 + i / 4096) % 251);
	return suite_main("arriving", cases, SUITE_COUNT(cases), argc, argv);
}
