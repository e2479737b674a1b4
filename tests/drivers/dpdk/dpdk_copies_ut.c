/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the driver copies of the messages between two whole nodes, on the model of an i40e.
 */
#include "context/context.h"
#include "nic_model.h"
#include "path/device.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/weft.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

static struct weft_node *nodes[2];
static struct weft_channel *channels[2];
static struct weft_sender *sender;
static unsigned char data[1 << 20];
static size_t got_bytes;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL(memcmp(rx->data, data, rx->len_bytes), 0);
	got_bytes += rx->len_bytes;
}

static void poll_both(void)
{
	weft_worker_poll(weft_node_worker(nodes[0], 0));
	weft_worker_poll(weft_node_worker(nodes[1], 0));
}

static void open_node(unsigned int i, const char *listen)
{
	static const uint8_t key[WEFT_KEY_BYTES] = "0123456789abcdefghijklmnopqrstu";
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = i ? "receiver" : "sender";
	opts.worker_count = 0;
	opts.listen = listen;
	opts.peers_elsewhere = true;
	opts.key = key;
	OK(weft_node_open(&opts, &nodes[i]));
	OK(weft_channel_open(nodes[i], "test", NULL, &channels[i]));
	weft_channel_handle(channels[i], on_message, NULL);
}

static void carry(size_t len_bytes)
{
	got_bytes = 0;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(poll_both(), weft_send(sender, data, len_bytes) == 0));
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(poll_both(), got_bytes == len_bytes));
}

static struct weft_net_stats sender_stats(void)
{
	/* Port 0 is shared memory. */
	struct weft_net_port *port = weft__port_of(weft__core_of(nodes[0])->contexts[0]->ports[1])->net;
	struct weft_net_stats stats;

	port->driver->describe(port, &stats);
	return stats;
}

static void encrypted_packets_are_not_copied(void)
{
	static const size_t lens[] = {64, 64, 1000, 20000, sizeof data, sizeof data};
	struct weft_net_stats before, after;

	for (size_t i = 0; i < sizeof data; i++)
		data[i] = (unsigned char)(i % 251);
	CU_ASSERT_TRUE_FATAL(nic_model_use("i40e"));
	open_node(0, "dpdk:10.9.0.1:7000");
	open_node(1, "dpdk:10.9.0.2:7000");
	OK(weft_node_set_peer(nodes[0], "receiver", "dpdk:10.9.0.2:7000"));
	OK(weft_sender_open(weft_node_worker(nodes[0], 0), channels[0], "receiver", NULL, &sender));
	carry(64);
	before = sender_stats();
	for (size_t i = 0; i < RTE_DIM(lens); i++)
		carry(lens[i]);
	after = sender_stats();
	CU_ASSERT_TRUE(after.tx_bytes - before.tx_bytes > 2 * sizeof data);
	CU_ASSERT_EQUAL(after.copies, before.copies);
	CU_ASSERT_EQUAL(after.copied_bytes, before.copied_bytes);
	weft_node_close(&nodes[0]);
	weft_node_close(&nodes[1]);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(encrypted_packets_are_not_copied)};

	return suite_main("copies over dpdk", cases, SUITE_COUNT(cases), argc, argv);
}
