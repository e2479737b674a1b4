/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a program may use the network that it shares, as the other processes of its machine do. Each of two machines
 * is a runtime directory: nodes of different ones meet over the network only.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/region.h>
#include <weft/weft.h>

static char here[] = "/tmp/weft-share-XXXXXX", elsewhere[] = "/tmp/weft-share-XXXXXX";

static void begin(struct weft_node_opts *opts, const char *name, const char *directory)
{
	weft_node_opts_init(opts, sizeof *opts);
	opts->name = name;
	opts->runtime_dir = directory;
	opts->worker_count = 0;
	opts->security = "none";
}

/* One that the test turns, and where it is reached by "NAME=NET:ADDRESS". */
struct program {
	struct weft_node *node;
	struct weft_channel *channel;
	char entry[160];
	unsigned int got;
};

static void count(struct weft_rx *rx, void *user)
{
	struct program *program = user;

	program->got += rx->len_bytes == 5 && memcmp(rx->data, "hello", 5) == 0;
}

static void open_program(struct program *program, const struct weft_node_opts *opts)
{
	char address[128];

	memset(program, 0, sizeof *program);
	CU_ASSERT_EQUAL_FATAL(weft_node_open(opts, &program->node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(program->node, "test", NULL, &program->channel), 0);
	weft_channel_handle(program->channel, count, program);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(program->node, 0, address, sizeof address), 0);
	snprintf(program->entry, sizeof program->entry, "%s=%s", opts->name, address);
}

static void turn(const struct program *program)
{
	weft_worker_poll(weft_node_worker(program->node, 0));
}

/* One message, from a program that has an address of the other. */
static void send_one(const struct program *from, struct program *to)
{
	struct weft_sender *sender;
	unsigned int before = to->got;

	CU_ASSERT_EQUAL_FATAL(weft_sender_open(weft_node_worker(from->node, 0), from->channel, weft_node_name(to->node),
					       NULL, &sender),
			      0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((turn(from), turn(to)), weft_send(sender, "hello", 5) == 0));
	CU_ASSERT_TRUE(PATIENCE_UNTIL((turn(from), turn(to)), to->got > before));
	weft_sender_close(&sender);
}

static void a_program_is_reached_by_the_network_that_it_shares(void)
{
	struct program sharing, other;
	struct weft_node_opts opts;
	char peers[160];

	begin(&opts, "sharing", here);
	opts.share = "udp:127.0.0.1:0";
	opts.listen = "member:";
	open_program(&sharing, &opts);
	begin(&opts, "other", elsewhere);
	opts.listen = "udp:127.0.0.1:0";
	/* What a leaf says of its address, others write with the network's own name. */
	snprintf(peers, sizeof peers, "sharing=udp%s", strchr(sharing.entry, ':'));
	opts.peers = peers;
	open_program(&other, &opts);
	send_one(&other, &sharing);
	weft_node_close(&other.node);
	weft_node_close(&sharing.node);
}

static void a_program_and_its_neighbour_send_by_the_network_that_it_shares(void)
{
	struct program sharing, neighbour, far;
	struct weft_node_opts opts;
	char peers[160];

	begin(&opts, "far", elsewhere);
	opts.listen = "udp:127.0.0.1:0";
	open_program(&far, &opts);
	snprintf(peers, sizeof peers, "far=member%s", strchr(far.entry, ':'));
	begin(&opts, "sharing", here);
	opts.share = "udp:127.0.0.1:0";
	opts.peers = peers;
	open_program(&sharing, &opts);
	send_one(&sharing, &far);
	begin(&opts, "neighbour", here);
	opts.peers = peers;
	open_program(&neighbour, &opts);
	/* Nobody turns the program meanwhile. */
	send_one(&neighbour, &far);
	weft_node_close(&neighbour.node);
	weft_node_close(&sharing.node);
	weft_node_close(&far.node);
}

static void a_name_that_is_taken_is_said_to_be_that_of_the_network(void)
{
	struct weft_node_opts opts;
	struct weft_node *first, *second;

	begin(&opts, "first", here);
	opts.share = "udp:127.0.0.1:0";
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &first), 0);
	CU_ASSERT_PTR_NOT_NULL(weft_node_switch(first));
	opts.name = "second";
	CU_ASSERT_EQUAL(weft_node_open(&opts, &second), -WEFT_EADDRINUSE);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "WEFT_MEMBER"));
	weft_node_close(&first);
	opts.name = "member";
	CU_ASSERT_EQUAL(weft_node_open(&opts, &second), -WEFT_EADDRINUSE);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "WEFT_MEMBER"));
}

/* A worker of `node` inside a worker of the node that shares the network. */
struct nested {
	struct weft_node *node;
	struct weft_worker *outer, *worker;
	char name[8];
};

static int attach_nested(void *argument)
{
	struct nested *nested = argument;
	struct weft_attach_opts opts;

	weft_attach_opts_init(&opts, sizeof opts);
	opts.within = nested->outer;
	return weft_attach_with(nested->node, nested->name, &opts, &nested->worker);
}

static int detach_nested(void *argument)
{
	struct nested *nested = argument;

	weft_detach(nested->node, &nested->worker);
	return 0;
}

static int describe_queue(void *argument)
{
	void **pair = argument;

	weft_switch_queue_describe(pair[0], pair[1]);
	return 0;
}

enum { QUEUES = 2, MESSAGES = 20, MESSAGE_BYTES = 100000 };

static void check_and_count(struct weft_rx *rx, void *user)
{
	const unsigned char *bytes = rx->data;

	if (rx->len_bytes == MESSAGE_BYTES && bytes[0] == 7 && memcmp(bytes, bytes + 1, MESSAGE_BYTES - 1) == 0)
		atomic_fetch_add((atomic_uint *)user, 1);
}

static void nested_workers_each_receive_on_their_queue_without_a_copy(void)
{
	static unsigned char message[MESSAGE_BYTES];
	struct weft_switch_queue_stats stats;
	struct nested nested[QUEUES];
	struct program sharing, far;
	struct weft_node_opts opts;
	struct weft_node *member;
	atomic_uint got = 0;

	memset(message, 7, sizeof message);
	begin(&opts, "member", here);
	opts.role = WEFT_NODE_MEMBER;
	opts.share = "udp:127.0.0.1:0";
	opts.share_queues = QUEUES;
	CU_ASSERT_EQUAL(weft_node_open(&opts, &member), -WEFT_EINVAL);
	opts.worker_count = QUEUES;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &member), 0);
	begin(&opts, "sharing", here);
	opts.listen = "member:";
	open_program(&sharing, &opts);
	weft_channel_handle(sharing.channel, check_and_count, &got);
	begin(&opts, "far", elsewhere);
	opts.listen = "udp:127.0.0.1:0";
	open_program(&far, &opts);
	CU_ASSERT_EQUAL(weft_node_set_peer(far.node, "sharing", strchr(sharing.entry, '=') + 1), 0);
	for (unsigned int i = 0; i < QUEUES; i++) {
		struct weft_sender *sender;
		char to[32];

		nested[i] = (struct nested){sharing.node, weft_node_worker(member, i), NULL, {'w', (char)('0' + i)}};
		CU_ASSERT_EQUAL(attach_nested(&nested[i]), -WEFT_EINVAL); /* from the wrong thread */
		CU_ASSERT_EQUAL_FATAL(weft_work_call(nested[i].outer, attach_nested, &nested[i]), 0);
		snprintf(to, sizeof to, "sharing/%s", nested[i].name);
		CU_ASSERT_EQUAL_FATAL(weft_sender_open(weft_node_worker(far.node, 0), far.channel, to, NULL, &sender),
				      0);
		for (unsigned int j = 0; j < MESSAGES; j++)
			CU_ASSERT_TRUE_FATAL(
				PATIENCE_UNTIL(turn(&far), weft_send(sender, message, sizeof message) == 0));
		CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(&far), got == (i + 1) * MESSAGES));
		weft_sender_close(&sender);
	}
	weft_node_close(&far.node);
	for (unsigned int i = 0; i < QUEUES; i++) {
		weft_work_call(nested[i].outer, describe_queue,
			       (void *[]){weft_switch_queue_at(weft_node_switch(member), i), &stats});
		CU_ASSERT_TRUE(stats.rx_bytes > (uint64_t)MESSAGES * MESSAGE_BYTES);
		CU_ASSERT_TRUE(stats.copied_bytes < MESSAGE_BYTES &&
			       stats.handoffs == 0); /* only handshakes are copied */
		weft_work_call(nested[i].outer, detach_nested, &nested[i]);
	}
	weft_node_close(&sharing.node);
	weft_node_close(&member);
}

static void nested_nodes_refuse_to_close_and_then_close_in_any_order(void)
{
	static char memory[4096];

	for (unsigned int outer_first = 0; outer_first < 2; outer_first++) {
		struct weft_node_opts opts;
		struct weft_region *region;
		struct weft_node *member;
		struct nested nested = {.name = "inner"};

		begin(&opts, "member", here);
		opts.role = WEFT_NODE_MEMBER;
		opts.share = "udp:127.0.0.1:0";
		opts.worker_count = 1;
		CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &member), 0);
		begin(&opts, "sharing", here);
		opts.listen = "member:";
		CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &nested.node), 0);
		nested.outer = weft_node_worker(member, 0);
		CU_ASSERT_EQUAL_FATAL(weft_work_call(nested.outer, attach_nested, &nested), 0);
		CU_ASSERT_EQUAL_FATAL(weft_region_open(nested.node, memory, sizeof memory, WEFT_REGION_SEND, &region),
				      0);
		weft_node_close(&member);
		weft_node_close(&nested.node);
		CU_ASSERT_TRUE_FATAL(member && nested.node);
		CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "first detach"));
		weft_work_call(nested.outer, detach_nested, &nested);
		if (outer_first) {
			weft_node_close(&member);
			CU_ASSERT_EQUAL(weft_region_close(&region), 0);
			CU_ASSERT_EQUAL(weft_region_open(nested.node, memory, sizeof memory, WEFT_REGION_SEND, &region),
					0);
		}
		weft_node_close(&nested.node);
		weft_node_close(&member);
		CU_ASSERT_TRUE(!member && !nested.node);
	}
}

static void a_worker_with_another_within_it_refuses_to_detach(void)
{
	struct nested nested = {.name = "inner"};
	struct weft_node_opts opts;
	struct weft_node *node;

	begin(&opts, "outer", here);
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	begin(&opts, "inner", here);
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &nested.node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_attach(node, "outer", &nested.outer), 0);
	CU_ASSERT_EQUAL_FATAL(attach_nested(&nested), 0);
	weft_detach(node, &nested.outer);
	CU_ASSERT_PTR_NOT_NULL_FATAL(nested.outer);
	detach_nested(&nested);
	weft_detach(node, &nested.outer);
	CU_ASSERT_PTR_NULL(nested.outer);
	weft_node_close(&node);
	weft_node_close(&nested.node);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_program_is_reached_by_the_network_that_it_shares),
		SUITE_CASE(a_program_and_its_neighbour_send_by_the_network_that_it_shares),
		SUITE_CASE(a_name_that_is_taken_is_said_to_be_that_of_the_network),
		SUITE_CASE(nested_workers_each_receive_on_their_queue_without_a_copy),
		SUITE_CASE(nested_nodes_refuse_to_close_and_then_close_in_any_order),
		SUITE_CASE(a_worker_with_another_within_it_refuses_to_detach),
	};
	int status;

	if (!mkdtemp(here) || !mkdtemp(elsewhere))
		return 1;
	status = suite_main("sharing a network", cases, SUITE_COUNT(cases), argc, argv);
	return rmdir(here) < 0 || rmdir(elsewhere) < 0 ? 1 : status;
}
