/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Striping with real threads over udp. The test polls the primary workers.
 */
#include "patience.h"
#include "striped_stream.h"
#include "suite.h"

#include <sched.h>
#include <semaphore.h>

static struct weft_node *nodes[2];
static struct stream stream;

static void turn(void)
{
	if (weft_worker_poll(stream.from) + weft_worker_poll(stream.to) == 0)
		sched_yield();
}

static void transfer(unsigned int count)
{
	unsigned int turns = 0;

	stream_send(&stream, count);
	CU_ASSERT_TRUE_FATAL(
		PATIENCE_UNTIL(++turns % 32 ? turn() : stream_toggle_receive(&stream), stream_is_done(&stream)));
	CU_ASSERT_EQUAL_FATAL(stream.wrong + stream.lost, 0);
}

static int stripes(void)
{
	return weft_work_call(node_worker(nodes[1], 1), worker_stripes, node_worker(nodes[1], 1));
}

static void start(enum stream_mode mode, bool encrypts, bool attaches)
{
	static const uint8_t key[WEFT_KEY_BYTES] = {1};
	struct weft_node_opts opts;
	char address[100];

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.stripe_workers = 2;
	opts.listen = "udp:127.0.0.1:0";
	opts.peers_elsewhere = true;
	opts.peer_timeout_ns = opts.connect_timeout_ns = PATIENCE_NS;
	opts.linger_ns = 1;
	opts.key = encrypts ? key : NULL;
	OK(weft_node_open(&opts, &nodes[0]));
	OK(weft_node_open(&opts, &nodes[1]));
	OK(weft_node_address(nodes[1], 0, address, sizeof address));
	OK(weft_node_set_peer(nodes[0], weft_node_name(nodes[1]), address));
	stream = (struct stream){.name = "s", .mode = mode};
	if (attaches)
		OK(weft_attach(nodes[0], "attached", &stream.from));
	stream_open(&stream, nodes[0], nodes[1]);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(transfer(1), stripes() > 0));
}

static void finish(void)
{
	weft_node_close(&nodes[0]);
	weft_node_close(&nodes[1]);
	CU_ASSERT_EQUAL(stream.wrong + stream.lent, 0);
}

static void stripes_reach_handlers_and_buffers(void)
{
	for (unsigned int i = 0; i < 2 * STREAM_MODES; i++) {
		start(i / 2, i % 2, false);
		transfer(30);
		finish();
	}
}

static sem_t blocked, released;

static void block(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker, (void)message;
	sem_post(&blocked);
	sem_wait(&released);
}

static void a_blocked_worker_holds_no_message_and_no_buffer(void)
{
	sem_init(&blocked, 0, 0);
	sem_init(&released, 0, 0);
	for (unsigned int side = 0; side < 2; side++) {
		int before;

		start(STREAM_PLACED, true, false);
		before = stripes();
		CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((stream_send(&stream, stream.wanted - stream.got < 10), turn()),
						    stripes() > before));
		OK(weft_worker_post(node_worker(nodes[side], 1), &(struct weft_message){.run = block}));
		sem_wait(&blocked);
		transfer(10);
		sem_post(&released);
		transfer(10);
		finish();
	}
}

static void a_worker_detaches_in_the_middle_of_striped_messages(void)
{
	unsigned int got;

	start(STREAM_PLACED, true, true);
	got = stream.got;
	stream_send(&stream, 30);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(), stream.got > got + 2));
	stream_stop(&stream);
	weft_detach(nodes[0], &stream.from);
	CU_ASSERT_EQUAL(stream.lent, 0);
	finish();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(stripes_reach_handlers_and_buffers),
		SUITE_CASE(a_blocked_worker_holds_no_message_and_no_buffer),
		SUITE_CASE(a_worker_detaches_in_the_middle_of_striped_messages),
	};

	return suite_main("striping_threads", cases, SUITE_COUNT(cases), argc, argv);
}
