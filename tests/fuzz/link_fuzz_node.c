/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node is put together around the mock driver, on a virtual clock: no threads, no time, one run as the other.
 */
#include "link/promise.h"
#include "link_fuzz.h"
#include "mock_driver.h"
#include "node/node_private.h"
#include "node/worker.h"

#include <string.h>
#include <weft/assert.h>

#define STEPS_MAX 400u

static struct weft_node node;
static struct weft__peer_addresses addresses = {.peer = "peer",
						.addresses = {{.is_connection = true, .text = "elsewhere"}}};
static struct weft_clock *fuzz_clock;
struct fuzz_context fuzz;

uint8_t fuzz_byte(struct fuzz_input *in)
{
	return in->at < in->end ? *in->at++ : 0;
}

/* ---- what only this needs of a node ---- */

static void make_node(void)
{
	static const struct weft_device_events events = {.path_up = weft__link_path_up,
							 .connect_failed = weft__link_connect_failed,
							 .path_down = weft__link_path_down};
	struct weft_arena_opts arena_opts;
	struct weft_worker_opts opts;

	weft_node_opts_init(&node.core.opts, sizeof node.core.opts);
	node.core.opts.memory_max_bytes = (size_t)64 << 20;
	node.core.opts.link_idle_ns = 1000000;
	node.core.opts.links_max = 4;
	node.core.incarnation = FUZZ_INCARNATION;
	strcpy(node.core.name, "node");
	weft__node_core_init(&node.core);
	weft_arena_opts_init(&arena_opts, sizeof arena_opts);
	arena_opts.max_bytes = node.core.opts.memory_max_bytes;
	arena_opts.data_segment_bytes = (size_t)2 << 20;
	arena_opts.pages = WEFT_PAGES_SMALL;
	WEFT_ASSERT(weft_arena_open(&arena_opts, &node.core.arena) == 0);
	WEFT_ASSERT(weft_clock_virtual_open(1000000000, &fuzz_clock) == 0);
	weft_worker_opts_init(&opts, sizeof opts);
	opts.clock = fuzz_clock;
	WEFT_ASSERT(weft_worker_open(&opts, &node.core.runner) == 0);
	node.core.rails[0].driver = &mock_driver;
	node.core.rail_count = 1;
	node.core.rails[0].device = mock_device;
	mock_events = &events;
	mock_on_sent = fuzz_on_sent;
	node.base_count = 1;
	WEFT_ASSERT(weft__context_open(&node, "", -1, &opts, NULL, &node.core.contexts[0]) == 0);
	fuzz.node = &node;
	fuzz.context = node.core.contexts[0];
}

void fuzz_turn(uint64_t later_ns)
{
	weft_clock_virtual_set(fuzz_clock, weft_clock_now(fuzz_clock) + later_ns);
	weft_worker_poll(node.core.runner);
	weft_worker_poll(fuzz.context->worker);
}

/* ---- the end of a run ---- */

static bool is_quiet(void)
{
	const struct weft__context *context = fuzz.context;

	return weft_list_empty(&weft__links(context)->table.all) && weft_list_empty(&context->ops.finished) &&
	       !mock_left();
}

static void check_home(void)
{
	const struct weft__context *context = fuzz.context;
	struct weft_pool_stats pool;

	WEFT_ASSERT(is_quiet());
	fuzz_application_check();
	WEFT_ASSERT(context->ops.free_count == WEFT__OPS && weft__links(context)->promises.free_loans == WEFT__LOANS &&
		    weft__channels(context)->calls.free_count == WEFT__CALLS);
	WEFT_ASSERT(weft_list_empty(&weft__channels(context)->endpoints.all) &&
		    weft_list_empty(&weft__channels(context)->senders.events) &&
		    weft_list_empty(&weft__channels(context)->placing) &&
		    weft_list_empty(&weft__links(context)->busy) &&
		    weft_list_empty(&weft__channels(context)->requests.senders) &&
		    weft_list_empty(&weft__channels(context)->loans.kept));
	WEFT_ASSERT(!context->ops.lent_count && !context->stats.links);
	weft_pool_describe(context->pool, &pool);
	WEFT_ASSERT(!pool.out_count);
	weft__connecting_to(fuzz.context, "nobody", false); /* frees what has ended */
	WEFT_ASSERT(weft_list_empty(&node.core.connecting.all));
}

static void tear_down(void)
{
	struct mock_path *path;

	mock_room = UINT32_MAX;
	fuzz_application_end();
	for (unsigned int i = 0; (path = mock_path_at(i)); i++)
		mock_down(path, WEFT_DOWN_BROKEN);
	for (unsigned int i = 0; i < 1000 && !is_quiet(); i++) {
		void *request;

		fuzz_turn(20000000); /* a link that waits for another path does so for 10 s */
		if ((request = mock_connect_take()))
			weft__link_connect_failed(fuzz.context, request, -WEFT_ECONNREFUSED, "the end");
		/* What was on its way up when its path ended. */
		for (unsigned int j = 0; (path = mock_path_at(j)); j++)
			mock_down(path, WEFT_DOWN_BROKEN);
	}
	check_home();
}

/* ---- time, the driver, the peer's process ---- */

static void let_time_pass(struct fuzz_input *in)
{
	static const uint64_t spans_ns[] = {0, 2000, 300000, 1100000, 5000000, 1100000000};
	unsigned int count = fuzz_byte(in) % 4;

	fuzz_turn(spans_ns[fuzz_byte(in) % 6]);
	while (count--)
		fuzz_turn(0);
}

static void change_driver(struct fuzz_input *in)
{
	uint8_t what = fuzz_byte(in);

	if (what & 1)
		mock_room = what & 2 ? UINT32_MAX : 1u + what / 4 % 16;
	else
		for (unsigned int i = 0; i <= what / 2 % 8u; i++)
			mock_home();
}

static void make_hello(struct fuzz_input *in, struct weft_hello *out)
{
	struct weft__hello hello = {.node = "peer", .role = WEFT_NODE_LEAF};
	uint8_t what = fuzz_byte(in);

	if (what & 1)
		strcpy(hello.worker, "w");
	/* Over another path it goes on with the link of before, if it knows the token. */
	hello.flags = (uint8_t)((what & 2 ? WEFT__MAY_MOVE : 0) | (what & 4 ? WEFT__RESUMES : 0) |
				(what & 16 ? WEFT__BY_CHOICE : 0));
	hello.token = what & 8 ? 7 : 5;
	weft__hello_encode(&hello, out);
	if (what < 0xf0)
		return;
	out->bytes[fuzz_byte(in) % out->len_bytes] = fuzz_byte(in);
	out->len_bytes = (uint16_t)(out->len_bytes - what % 4);
}

static void change_paths(struct fuzz_input *in)
{
	uint8_t what = fuzz_byte(in);
	struct mock_path *path = mock_path_at(what >> 4 & 1);
	uint64_t incarnation = FUZZ_INCARNATION + (what & 0x40 ? 1u : 0) - (what & 0x80 ? 2u : 1u);
	struct weft_hello hello;
	void *request;

	switch (what % 4) {
	case 0:
		make_hello(in, &hello);
		if (!mock_path_at(3))
			mock_up(fuzz.context->ports[0], incarnation, &hello, NULL);
		break;
	case 1:
		if (path)
			mock_down(path, (enum weft_down_reason)(what >> 2 & 3));
		break;
	default:
		if (!(request = mock_connect_take()))
			break;
		make_hello(in, &hello);
		if (what & 4)
			weft__link_connect_failed(fuzz.context, request, what & 8 ? -WEFT_EBUSY : -WEFT_ECONNREFUSED,
						  "fuzz");
		else
			mock_up(fuzz.context->ports[0], incarnation, &hello, request);
	}
}

/* The input's first byte: how far things have come when it begins. Without that most inputs would end before that. */
static void begin(struct fuzz_input *in)
{
	static const uint8_t peer_up[] = {0, 0}, sender_opens[] = {0, 0}, connect_up[] = {2, 0};
	static const uint8_t lane_one[] = {1}, lane_two[] = {16}, credit[] = {2};
	uint8_t what = fuzz_byte(in);

	fuzz_application_begin(in);
	addresses.count = what & 16 ? 1 : 0; /* then the node knows a standby address for the peer */
	WEFT_ASSERT(weft__address_table_set(&node.core.addresses, &addresses) == 0);
	fuzz_turn(0);
	if (what & 1)
		change_paths(&(struct fuzz_input){peer_up, peer_up + sizeof peer_up});
	if (what & 2) {
		fuzz_send(&(struct fuzz_input){sender_opens, sender_opens + sizeof sender_opens});
		fuzz_turn(0);
		change_paths(&(struct fuzz_input){connect_up, connect_up + sizeof connect_up});
		fuzz_turn(0);
	}
	if (what & 4) {
		fuzz_say_right(&(struct fuzz_input){lane_one, lane_one + 1});
		fuzz_say_right(&(struct fuzz_input){lane_two, lane_two + 1});
	}
	if (what & 8)
		fuzz_say_right(&(struct fuzz_input){credit, credit + 1});
	fuzz_turn(0);
}

void fuzz_run(struct fuzz_input in, void (*own_step)(struct fuzz_input *))
{
	static void (*const steps[])(struct fuzz_input *) = {fuzz_say,      fuzz_say_burst, let_time_pass,
							     change_driver, change_paths,   fuzz_send,
							     fuzz_receive,  fuzz_say_right};

	if (!fuzz.node)
		make_node();
	begin(&in);
	for (unsigned int i = 0; i < STEPS_MAX && in.at < in.end; i++) {
		uint8_t what = fuzz_byte(&in);

		(own_step && what & 8 ? own_step : steps[what % 8])(&in);
	}
	tear_down();
}
