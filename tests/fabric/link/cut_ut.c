/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two nodes that reach each other over dpdk, on a pair of interfaces (see tests/support/own_network), and over udp. The pair goes
 * down, which its devices say: nobody waits until the peer has been silent for long.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/weft.h>

#define NEAR_DEVICE "net_af_packet0,iface=lva"
#define FAR_DEVICE "net_af_packet1,iface=lvb"
#define DPDK_FAR "dpdk:10.9.0.2:7000"
#define BURST 16u
#define DOWN_NS UINT64_C(600000000)

static struct weft_node *near_node, *far_node;
static struct weft_channel *near_channel, *far_channel;
static struct weft_sender *sender;
static uint32_t arrived, wrong;

/* Lines of the log, as docs/reference/log-messages.md has them. */
enum line { NEAR_DOWN, FAR_DOWN, CUT_OFF, BROKEN, ON_UDP, FALLBACK, NEAR_UP, FAR_UP, ON_DPDK, LINES };
static const struct {
	enum weft_log_level level;
	const char *component, *words;
} lines[LINES] = {
	[NEAR_DOWN] = {WEFT_LOG_WARN, "dpdk", "the link of " NEAR_DEVICE " is down: no packets are sent or received"},
	[FAR_DOWN] = {WEFT_LOG_WARN, "dpdk", "the link of " FAR_DEVICE " is down: no packets are sent or received"},
	[CUT_OFF] = {WEFT_LOG_WARN, "path", "the network dpdk is cut off paths 1 action they fail over"},
	[BROKEN] = {WEFT_LOG_WARN, "link", "path broken driver dpdk action its next address is tried"},
	[ON_UDP] = {WEFT_LOG_INFO, "link", "goes on driver udp"},
	[FALLBACK] = {WEFT_LOG_WARN, "fallback",
		      "uses driver udp, address 2 of those given: a preferred address has failed"},
	[NEAR_UP] = {WEFT_LOG_INFO, "dpdk", "the link of " NEAR_DEVICE " is up again"},
	[FAR_UP] = {WEFT_LOG_INFO, "dpdk", "the link of " FAR_DEVICE " is up again"},
	[ON_DPDK] = {WEFT_LOG_INFO, "link", "goes on driver dpdk"},
};
static unsigned int counts[LINES]; /* the runners speak, too */

static void on_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)user;
	for (unsigned int i = 0; i < LINES; i++)
		if (level == lines[i].level && strcmp(component, lines[i].component) == 0 &&
		    strstr(line, lines[i].words))
			__atomic_fetch_add(&counts[i], 1, __ATOMIC_RELAXED);
}

static unsigned int said(enum line line)
{
	return __atomic_load_n(&counts[line], __ATOMIC_RELAXED);
}

static void on_message(struct weft_rx *rx, void *user)
{
	uint32_t number;

	(void)user;
	memcpy(&number, rx->data, sizeof number);
	wrong += number != arrived++;
}

/* Of their own, so that the two do not meet in shared memory. */
static char directories[2][24] = {"/tmp/weft-cut-XXXXXX", "/tmp/weft-cut-XXXXXX"};

static struct weft_node *open_node(const char *name, const char *listen, const char *peers,
				   struct weft_channel **channel)
{
	struct weft_node_opts opts;
	struct weft_node *node = NULL;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.runtime_dir = directories[peers != NULL];
	opts.worker_count = 0;
	opts.listen = listen;
	opts.peers = peers;
	opts.security = "none";
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(node, "test", NULL, channel), 0);
	return node;
}

static void turn(void)
{
	weft_worker_poll(weft_node_worker(near_node, 0));
	weft_worker_poll(weft_node_worker(far_node, 0));
}

static void open_both(bool two_ways)
{
	char udp[96], peers[192];

	arrived = wrong = 0;
	far_node = open_node("far", DPDK_FAR ",udp:127.0.0.1:0", NULL, &far_channel);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(far_node, 1, udp, sizeof udp), 0);
	snprintf(peers, sizeof peers, "far=" DPDK_FAR "%s%s", two_ways ? "+" : "", two_ways ? udp : "");
	near_node = open_node("near", "dpdk:10.9.0.1:7000", peers, &near_channel);
	weft_channel_handle(far_channel, on_message, NULL);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(weft_node_worker(near_node, 0), near_channel, "far", NULL, &sender), 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(), weft_sender_status(sender) == 0));
}

static void close_both(void)
{
	CU_ASSERT_EQUAL(wrong, 0);
	weft_sender_close(&sender);
	weft_node_close(&near_node);
	weft_node_close(&far_node);
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
}

static void send_until(uint32_t *number, uint32_t end)
{
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(
		{
			while (*number < end && weft_send(sender, number, sizeof *number) == 0)
				++*number;
			turn();
		},
		arrived == end));
}

/* One turn of a stream that has no pause. */
static void stream(uint32_t *number)
{
	for (unsigned int i = 0; i < BURST && weft_send(sender, number, sizeof *number) == 0; i++)
		++*number;
	turn();
}

/* Some messages have come, of which the sender does not know; others go into the dead line. */
static void a_link_leaves_a_line_that_dies_in_mid_stream_and_comes_back(void)
{
	uint32_t number = 0, before;

	open_both(true);
	send_until(&number, 1000);
	weft_log_set_sink(on_line, WEFT_LOG_INFO, NULL);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(stream(&number), arrived > 2000));
	send_until(&number, number + 1); /* a full window would take nothing after the cut */
	stream(&number);
	CU_ASSERT_EQUAL(system("ip link set lva down"), 0);
	before = number;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(stream(&number), said(BROKEN)));
	CU_ASSERT_TRUE(number > before);
	/* Both ends say so. */
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(stream(&number), said(ON_UDP) >= 2 && said(NEAR_DOWN) && said(FAR_DOWN)));
	send_until(&number, number + 1000);
	CU_ASSERT_TRUE(said(CUT_OFF) && said(FALLBACK));
	CU_ASSERT_EQUAL(said(ON_DPDK), 0);
	/* Interfaces that are new may have come up late. */
	__atomic_store_n(&counts[NEAR_UP], 0, __ATOMIC_RELAXED);
	__atomic_store_n(&counts[FAR_UP], 0, __ATOMIC_RELAXED);
	CU_ASSERT_EQUAL(system("ip link set lva up"), 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(stream(&number), said(ON_DPDK) >= 2 && said(NEAR_UP) && said(FAR_UP)));
	/* Now udp is of no use. */
	CU_ASSERT_EQUAL(system("ip link set lo down"), 0);
	send_until(&number, number + 1000);
	CU_ASSERT_EQUAL(system("ip link set lo up"), 0);
	CU_ASSERT_TRUE(said(NEAR_DOWN) == 1 && said(NEAR_UP) == 1);
	close_both();
}

/* Down for longer than it takes to leave it, and not as long as a peer may be silent. */
static void a_link_without_another_way_waits_for_its_line(void)
{
	uint64_t until_ns;
	uint32_t number = 0;

	open_both(false);
	send_until(&number, 1000);
	CU_ASSERT_EQUAL(system("ip link set lva down"), 0);
	until_ns = weft_clock_now(weft_clock_real()) + DOWN_NS;
	while (weft_clock_now(weft_clock_real()) < until_ns)
		turn();
	CU_ASSERT_EQUAL(system("ip link set lva up"), 0);
	CU_ASSERT_EQUAL(weft_sender_status(sender), 0);
	send_until(&number, 2000);
	close_both();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_link_leaves_a_line_that_dies_in_mid_stream_and_comes_back),
		SUITE_CASE(a_link_without_another_way_waits_for_its_line),
	};
	int status;

	if (!mkdtemp(directories[0]) || !mkdtemp(directories[1]))
		return 1;
	setenv("WEFT_DPDK_DEVICE", "10.9.0.1=" NEAR_DEVICE ";10.9.0.2=" FAR_DEVICE, 1);
	status = suite_main("a line that is cut", cases, SUITE_COUNT(cases), argc, argv);
	rmdir(directories[0]);
	rmdir(directories[1]);
	return status;
}
