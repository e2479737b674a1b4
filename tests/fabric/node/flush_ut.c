/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that an accepted message arrives or its sender is told: weft_flush on simulated networks, and closing in shared memory.
 */
#include "fabric/pair.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/linger.h>
#include <weft/log.h>
#include <weft/simulation.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

static char data[1000000];
static struct weft_flush_result left;
static struct {
	unsigned int got, warnings, ended;
	int status; /* of the operation that ended last */
} seen;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	seen.got++;
	if (rx->is_request)
		CU_ASSERT_EQUAL(weft_reply(rx, "yes", 3), 0);
}

static void on_log(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)component, (void)user;
	if (strstr(line, "messages may be lost"))
		seen.warnings++;
}

static int flush(struct weft_worker *worker, uint64_t within_ns)
{
	return weft_flush(worker, weft_clock_now(weft_worker_clock(worker)) + within_ns, &left, sizeof left);
}

/* ---- "a" sends to "b" over a simulated network, with a round trip of 200 ms ---- */

static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_sim *network;
	struct weft_node *a, *b;
	struct weft_worker *worker;
	struct weft_channel *b_channel;
	struct weft_sender *sender;
} world;

static struct weft_channel *open_simulated(const char *name, const char *listen, const char *peers,
					   struct weft_node **node)
{
	struct weft_channel *channel = NULL;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.listen = listen;
	opts.peers = peers;
	OK(weft_simulation_node_open(world.simulation, &opts, node));
	OK(weft_channel_open(*node, "test", NULL, &channel));
	weft_channel_handle(channel, on_message, NULL);
	return channel;
}

static void run_for(uint64_t span_ns)
{
	weft_simulation_run(world.simulation, weft_clock_now(world.clock) + span_ns, NULL, NULL);
}

static void world_open(double loss, const char *peers)
{
	struct weft_channel *channel;
	struct weft_sim_opts opts;

	memset(&seen, 0, sizeof seen);
	OK(weft_clock_virtual_open(0, &world.clock));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = nth_seed(1);
	opts.clock = world.clock;
	opts.link.delay_ns = 100 * MS;
	opts.link.loss = loss;
	OK(weft_simulation_open(&opts, &world.simulation));
	world.network = weft_simulation_network(world.simulation);
	channel = open_simulated("a", NULL, peers, &world.a);
	world.b_channel = open_simulated("b", "sim:b2", NULL, &world.b);
	world.worker = weft_node_worker(world.a, 0);
	OK(weft_sender_open(world.worker, channel, "b", NULL, &world.sender));
	OK(weft_sender_wait(world.sender, 10 * SECOND));
}

static void world_close(void)
{
	weft_node_close(&world.a);
	weft_node_close(&world.b);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
}

static void send_simulated(size_t len_bytes)
{
	int rc;

	while ((rc = weft_send(world.sender, data, len_bytes)) == -WEFT_EAGAIN)
		run_for(MS);
	OK(rc);
}

static void after_a_flush_messages_of_any_size_have_crossed_a_far_and_lossy_link(void)
{
	static const size_t sizes[] = {0, 10, 1100, 2000, 60000, 200000, sizeof data};

	world_open(0.02, NULL);
	for (unsigned int i = 0; i < SUITE_COUNT(sizes); i++) {
		send_simulated(sizes[i]);
		CU_ASSERT_EQUAL(flush(world.worker, 100 * SECOND), 0);
		CU_ASSERT_EQUAL(left.pending_bytes + left.lost_bytes, 0);
		CU_ASSERT_EQUAL(seen.got, i + 1);
	}
	world_close();
	CU_ASSERT_EQUAL(seen.warnings, 0);
}

static void at_its_deadline_a_flush_says_what_is_left_also_of_a_closed_sender(void)
{
	world_open(0, NULL);
	send_simulated(200000);
	weft_sender_close(&world.sender);
	CU_ASSERT_EQUAL(flush(world.worker, 50 * MS), -WEFT_ETIMEDOUT);
	CU_ASSERT_TRUE(left.pending_bytes >= 200000 && left.pending_bytes < 200100);
	CU_ASSERT_EQUAL(left.lost_bytes, 0);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "\"b\""));
	left.lost_bytes = 7; /* beyond the size that is passed */
	CU_ASSERT_EQUAL(weft_flush(world.worker, WEFT_NEVER, &left, sizeof left.pending_bytes), 0);
	CU_ASSERT_TRUE(left.pending_bytes == 0 && left.lost_bytes == 7);
	CU_ASSERT_EQUAL(seen.got, 1);
	world_close();
}

static void a_loss_is_reported_once(void)
{
	world_open(0, NULL);
	OK(weft_sim_cut(world.network, "a", "b", true));
	send_simulated(5000);
	CU_ASSERT_EQUAL(flush(world.worker, 100 * SECOND), -WEFT_EPEERRESET);
	CU_ASSERT_TRUE(left.lost_bytes >= 5000 && left.pending_bytes == 0);
	CU_ASSERT_EQUAL(flush(world.worker, 0), 0);
	world_close();
	CU_ASSERT_EQUAL(seen.warnings, 1);
}

static void a_flush_outlasts_a_failover(void)
{
	world_open(0, "b=sim:b+sim:b2");
	OK(weft_sim_cut(world.network, "a", "b", true));
	send_simulated(10);
	send_simulated(200000);
	CU_ASSERT_EQUAL(flush(world.worker, 100 * SECOND), 0);
	CU_ASSERT_EQUAL(seen.got, 2);
	world_close();
	CU_ASSERT_EQUAL(seen.warnings, 0);
}

static void control_messages_are_not_waited_for(void)
{
	world_open(0, NULL);
	send_simulated(10);
	OK(flush(world.worker, SECOND));
	OK(weft_sim_cut(world.network, "a", "b", true));
	weft_sender_close(&world.sender);
	run_for(MS);
	CU_ASSERT_EQUAL(flush(world.worker, 0), 0);
	run_for(20 * SECOND);
	world_close();
	CU_ASSERT_EQUAL(seen.warnings, 0);
}

static bool has_come(void *user)
{
	(void)user;
	return seen.got > 0;
}

static void a_receiver_that_leaves_at_once_acknowledges_its_last_message(void)
{
	world_open(0, NULL);
	run_for(SECOND / 2);
	OK(weft_send_more(world.sender, data, 10));
	CU_ASSERT_TRUE(weft_simulation_run(world.simulation, 100 * SECOND, has_come, NULL));
	weft_node_close(&world.b);
	CU_ASSERT_EQUAL(flush(world.worker, 100 * SECOND), 0);
	world_close();
}

static void what_comes_to_a_closed_channel_is_reported(void)
{
	world_open(0, NULL);
	send_simulated(100);
	OK(flush(world.worker, SECOND));
	weft_channel_close(&world.b_channel);
	send_simulated(7);
	CU_ASSERT_EQUAL(flush(world.worker, 100 * SECOND), -WEFT_ECLOSED);
	CU_ASSERT_TRUE(left.lost_bytes >= 7 && left.lost_bytes <= 107);
	world_close();
}

/* ---- in shared memory ---- */

static void connect_pair(struct pair *pair, const struct weft_channel_opts *opts)
{
	memset(&seen, 0, sizeof seen);
	pair_open(pair, opts);
	weft_channel_handle(pair->far_channel, on_message, NULL);
	pair_connect(pair);
}

static void only_what_a_peer_left_unread_is_reported(void)
{
	struct pair pair;

	for (size_t unread_bytes = 0; unread_bytes <= 7; unread_bytes += 7) {
		connect_pair(&pair, NULL);
		OK(weft_send(pair.sender, data, 100));
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, seen.got == 1));
		weft_node_close(&pair.far);
		if (unread_bytes)
			OK(weft_send(pair.sender, data, unread_bytes));
		CU_ASSERT_TRUE(PAIR_UNTIL(&pair, pair.events[WEFT_SENDER_LOST]));
		CU_ASSERT_EQUAL(flush(pair.near_worker, 0), unread_bytes ? -WEFT_ECLOSED : 0);
		CU_ASSERT_TRUE(left.lost_bytes >= unread_bytes);
		pair_close(&pair);
	}
}

static void losses_of_a_channel_that_tolerates_them_are_not_reported(void)
{
	struct weft_channel_opts opts;
	struct pair pair;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.tolerates_loss = true;
	connect_pair(&pair, &opts);
	weft_node_close(&pair.far);
	OK(weft_send(pair.sender, data, 7));
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, pair.events[WEFT_SENDER_LOST]));
	CU_ASSERT_EQUAL(flush(pair.near_worker, 0), 0);
	pair_close(&pair);
	CU_ASSERT_EQUAL(seen.warnings, 0);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply, (void)user;
	seen.ended++;
	seen.status = status;
}

static void a_reply_outlives_the_channel_that_it_came_from(void)
{
	struct pair pair;

	connect_pair(&pair, NULL);
	OK(weft_request(pair.sender, "", 0, WEFT_NEVER, on_reply, NULL, NULL));
	CU_ASSERT_TRUE(PATIENCE_UNTIL(weft_worker_poll(pair.far_worker), seen.got == 1));
	weft_channel_close(&pair.far_channel);
	weft_worker_poll(pair.far_worker);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, seen.ended == 1));
	CU_ASSERT_EQUAL(seen.status, 0);
	pair_close(&pair);
}

static void on_done(struct weft_op *op, int status, void *user)
{
	(void)op, (void)user;
	seen.ended++;
	seen.status = status;
}

static void when_the_linger_time_is_over_callbacks_and_the_log_tell(void)
{
	struct weft_send_opts how = {.size = sizeof how, .completion = WEFT_SENT, .done = on_done};
	struct weft_channel_opts opts;
	struct pair pair;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.window_messages = 1;
	connect_pair(&pair, &opts);
	OK(weft_send(pair.sender, data, 1));
	OK(weft_sendv(pair.sender, &(struct iovec){data, 100}, 1, &how));
	CU_ASSERT_EQUAL(flush(pair.near_worker, MS), -WEFT_ETIMEDOUT);
	CU_ASSERT_EQUAL(left.pending_bytes, 100);
	pair_close(&pair);
	CU_ASSERT_TRUE(seen.ended == 1 && seen.status == -WEFT_ECLOSED);
	CU_ASSERT_EQUAL(seen.warnings, 1);
}

/* ---- a node that sends to itself, and would linger for ever ---- */

static struct weft_channel *loop_channel;
static struct weft_sender *loop_sender;

static struct weft_node *open_patient(unsigned int worker_count, enum weft_delivery delivery)
{
	struct weft_channel_opts channel_opts;
	struct weft_node_opts opts;
	struct weft_node *node = NULL;

	memset(&seen, 0, sizeof seen);
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = worker_count;
	opts.linger_ns = WEFT_NEVER;
	OK(weft_node_open(&opts, &node));
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.delivery = delivery;
	OK(weft_channel_open(node, "test", &channel_opts, &loop_channel));
	weft_channel_handle(loop_channel, on_message, NULL);
	return node;
}

static void send_next(struct weft_op *op, int status, void *user)
{
	struct weft_send_opts how = {.size = sizeof how, .completion = WEFT_SENT, .done = send_next};

	(void)op, (void)user;
	CU_ASSERT_EQUAL_FATAL(status, 0);
	seen.status = weft_sendv(loop_sender, &(struct iovec){data, sizeof data}, 1, &how);
}

static void callbacks_that_keep_sending_do_not_hold_up_a_close(void)
{
	struct weft_node *node = open_patient(0, WEFT_RELIABLE);

	OK(weft_sender_open(weft_node_worker(node, 0), loop_channel, weft_node_name(node), NULL, &loop_sender));
	OK(weft_sender_wait(loop_sender, WEFT_NEVER));
	send_next(NULL, 0, NULL);
	weft_node_close(&node);
	CU_ASSERT_EQUAL(seen.status, -WEFT_ECLOSED);
}

static void send_latest(struct weft_worker *worker, const struct weft_message *message)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = true};

	if (weft_sender_open(worker, loop_channel, message->with.pointers[0], &opts, &loop_sender) == 0)
		seen.status = weft_send(loop_sender, data, 5);
}

static void a_flush_waits_for_a_link_that_connects_and_a_close_not_for_a_peer_that_is_absent(void)
{
	struct weft_node *node = open_patient(1, WEFT_LATEST);
	struct weft_worker *worker = weft_node_worker(node, 0);
	struct weft_message message = {.run = send_latest};
	char name[WEFT_NAME_MAX + 1];

	memcpy(name, weft_node_name(node), sizeof name);
	message.with.pointers[0] = name;
	OK(weft_worker_post(worker, &message));
	CU_ASSERT_EQUAL(weft_flush(worker, WEFT_NEVER, NULL, 0), 0);
	strcpy(name, "nobody");
	OK(weft_worker_post(worker, &message));
	CU_ASSERT_EQUAL(flush(worker, MS), -WEFT_ETIMEDOUT);
	CU_ASSERT_EQUAL(left.pending_bytes, 5);
	weft_node_close(&node);
	CU_ASSERT_TRUE(seen.got == 1 && seen.warnings == 1);
}

static bool count_down(uint64_t pending_bytes, uint64_t waited_ns, void *turns)
{
	(void)waited_ns;
	CU_ASSERT_EQUAL(pending_bytes, 100);
	return --*(unsigned int *)turns > 0;
}

static void a_program_can_end_the_linger_early(void)
{
	struct weft_send_opts how = {.size = sizeof how, .completion = WEFT_SENT, .done = on_done};
	struct weft_node *peer = open_patient(0, WEFT_RELIABLE), *node = open_patient(0, WEFT_RELIABLE);
	struct weft_worker *worker = weft_node_worker(node, 0);
	unsigned int turns = 3;

	OK(weft_sender_open(worker, loop_channel, weft_node_name(peer), NULL, &loop_sender));
	while (weft_sender_wait(loop_sender, weft_worker_renew_now(worker) + MS) == -WEFT_ETIMEDOUT)
		weft_worker_poll(weft_node_worker(peer, 0));
	while (weft_send(loop_sender, data, 1) == 0)
		;
	OK(weft_sendv(loop_sender, &(struct iovec){data, 100}, 1, &how));
	weft_worker_linger(worker, count_down, &turns);
	CU_ASSERT_EQUAL(turns, 0);
	CU_ASSERT_TRUE(seen.ended == 1 && seen.status == -WEFT_ECLOSED);
	CU_ASSERT_EQUAL(weft_send(loop_sender, data, 1), -WEFT_ECLOSED);
	weft_node_close(&node);
	weft_node_close(&peer);
	CU_ASSERT_EQUAL(seen.warnings, 1);
}

/* ---- two nodes that one thread polls ---- */

static struct weft_channel *open_on_udp(const char *name, struct weft_node **node)
{
	struct weft_channel *channel = NULL;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.listen = "udp:127.0.0.1:0";
	opts.peers_elsewhere = true;
	opts.linger_ns = WEFT_NEVER;
	opts.connect_timeout_ns = WEFT_NEVER;
	OK(weft_node_open(&opts, node));
	OK(weft_channel_open(*node, "test", NULL, &channel));
	weft_channel_handle(channel, on_message, NULL);
	return channel;
}

static void a_thread_does_not_wait_for_ever_for_a_peer_that_it_polls(void)
{
	struct weft_node *a = NULL, *b = NULL;
	struct weft_channel *channel = open_on_udp(NULL, &a);
	struct weft_worker *worker = weft_node_worker(a, 0);
	struct weft_sender *sender = NULL;
	char address[128];

	memset(&seen, 0, sizeof seen);
	(void)open_on_udp(NULL, &b);
	CU_ASSERT_FATAL(weft_node_address(b, 0, address, sizeof address) >= 0);
	OK(weft_node_set_peer(a, weft_node_name(b), address));
	OK(weft_sender_open(worker, channel, weft_node_name(b), NULL, &sender));
	while (weft_sender_wait(sender, weft_worker_renew_now(worker) + MS) == -WEFT_ETIMEDOUT)
		weft_worker_poll(weft_node_worker(b, 0));
	OK(weft_send(sender, data, 5));
	CU_ASSERT_EQUAL(weft_flush(worker, WEFT_NEVER, NULL, 0), -WEFT_ETIMEDOUT);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "its own thread flushes"));
	weft_node_close(&a);
	CU_ASSERT_EQUAL(seen.warnings, 1);
	weft_node_close(&b);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(after_a_flush_messages_of_any_size_have_crossed_a_far_and_lossy_link),
		SUITE_CASE(at_its_deadline_a_flush_says_what_is_left_also_of_a_closed_sender),
		SUITE_CASE(a_loss_is_reported_once),
		SUITE_CASE(a_flush_outlasts_a_failover),
		SUITE_CASE(control_messages_are_not_waited_for),
		SUITE_CASE(a_receiver_that_leaves_at_once_acknowledges_its_last_message),
		SUITE_CASE(what_comes_to_a_closed_channel_is_reported),
		SUITE_CASE(only_what_a_peer_left_unread_is_reported),
		SUITE_CASE(losses_of_a_channel_that_tolerates_them_are_not_reported),
		SUITE_CASE(a_reply_outlives_the_channel_that_it_came_from),
		SUITE_CASE(when_the_linger_time_is_over_callbacks_and_the_log_tell),
		SUITE_CASE(callbacks_that_keep_sending_do_not_hold_up_a_close),
		SUITE_CASE(a_flush_waits_for_a_link_that_connects_and_a_close_not_for_a_peer_that_is_absent),
		SUITE_CASE(a_program_can_end_the_linger_early),
		SUITE_CASE(a_thread_does_not_wait_for_ever_for_a_peer_that_it_polls),
	};

	weft_log_set_sink(on_log, WEFT_LOG_WARN, NULL);
	return suite_main("flush", cases, SUITE_COUNT(cases), argc, argv);
}
