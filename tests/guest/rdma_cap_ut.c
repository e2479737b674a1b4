/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A hub that may have one connection, and two peers: the second is reached by datagrams, and gets the connection when the first
 * has gone. Run in a guest with RDMA devices.
 */
#include "channel/sender.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/weft.h>

enum { HUB, FIRST, SECOND, NODES };

static const char *const names[NODES] = {"hub", "first", "second"};
static struct weft_node *nodes[NODES];
static struct weft_channel *channels[NODES];
static uint64_t sent, came, wrong;
static unsigned int passed_over;

static void on_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level;
	(void)component;
	(void)user;
	if (strstr(line, "no connection is requested"))
		passed_over++;
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	wrong += rx->len_bytes != sizeof came || memcmp(rx->data, &came, sizeof came) != 0;
	came++;
}

static void open_node(unsigned int which, bool hub_connects)
{
	unsigned int host = which == HUB ? 1 : 2, port = hub_connects ? 7100 : 7200;
	struct weft_node_opts opts;
	char listen[64], peers[128];

	snprintf(listen, sizeof listen, "verbs:10.77.0.%u:%u,ud:10.77.0.%u:%u", host, port + which, host, port + which);
	if (which == HUB)
		snprintf(peers, sizeof peers,
			 "first=verbs:10.77.0.2:%u+ud:10.77.0.2:%u,second=verbs:10.77.0.2:%u+ud:10.77.0.2:%u",
			 port + FIRST, port + FIRST, port + SECOND, port + SECOND);
	else
		snprintf(peers, sizeof peers, "hub=verbs:10.77.0.1:%u+ud:10.77.0.1:%u", port, port);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = names[which];
	opts.worker_count = 0;
	opts.driver = "fault+shm"; /* who is on this machine is not found there */
	opts.faults = "fail=connect";
	opts.listen = listen;
	opts.peers = peers;
	opts.security = "none";
	if (which == HUB)
		opts.connections_max = 1;
	/* Equal, as by default. Not where the peers connect: they are one machine, which may have only half. */
	if (which == HUB && hub_connects)
		opts.links_max = 1;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &nodes[which]), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(nodes[which], "numbers", NULL, &channels[which]), 0);
	weft_channel_handle(channels[which], on_message, NULL);
}

static void turn(void)
{
	for (unsigned int i = 0; i < NODES; i++)
		if (nodes[i])
			weft_worker_poll(weft_node_worker(nodes[i], 0));
	usleep(200); /* the devices need processors, too */
}

static void send_and_turn(struct weft_sender *sender)
{
	if (weft_send(sender, &sent, sizeof sent) == 0)
		sent++;
	turn();
}

static void carry_some(struct weft_sender *sender)
{
	uint64_t until = sent + 10;

	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(send_and_turn(sender), sent == until));
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(), came == sent));
}

static bool is_on(const struct weft_sender *sender, const char *driver)
{
	return sender->path && strcmp(sender->path->port->driver->name, driver) == 0;
}

static struct weft_sender *join(unsigned int from, unsigned int to)
{
	struct weft_sender *sender = NULL;

	CU_ASSERT_EQUAL_FATAL(weft_sender_open(weft_node_worker(nodes[from], 0), channels[from], names[to], NULL,
					       &sender),
			      0);
	carry_some(sender);
	return sender;
}

static void spill_and_move_up(bool hub_connects)
{
	struct weft_sender *first, *second;

	for (unsigned int i = 0; i < NODES; i++)
		open_node(i, hub_connects);
	first = hub_connects ? join(HUB, FIRST) : join(FIRST, HUB);
	second = hub_connects ? join(HUB, SECOND) : join(SECOND, HUB);
	CU_ASSERT_TRUE(is_on(first, "verbs"));
	CU_ASSERT_TRUE(is_on(second, "ud"));
	if (hub_connects) { /* once is enough */
		passed_over = 0;
		CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(), passed_over));
	}
	weft_node_close(&nodes[FIRST]);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(send_and_turn(second), is_on(second, "verbs")));
	carry_some(second);
	CU_ASSERT_EQUAL(wrong, 0);
	weft_node_close(&nodes[SECOND]);
	weft_node_close(&nodes[HUB]);
}

static void who_has_no_connection_left_sends_datagrams_until_it_has(void)
{
	spill_and_move_up(true);
}

static void who_is_refused_a_connection_sends_datagrams_until_there_is_one(void)
{
	spill_and_move_up(false);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(who_has_no_connection_left_sends_datagrams_until_it_has),
		SUITE_CASE(who_is_refused_a_connection_sends_datagrams_until_there_is_one),
	};

	weft_log_set_sink(on_line, WEFT_LOG_DEBUG, NULL);
	return suite_main("more peers than connections", cases, SUITE_COUNT(cases), argc, argv);
}
