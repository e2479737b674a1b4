/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whole nodes on the NIC models, through the faults of a data centre.
 */
#include "nic_model.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft/region.h>
#include <weft/weft.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(poll_both(), condition))

static struct weft_node *nodes[2];
static struct weft_channel *channels[2];
static struct weft_sender *sender;
static unsigned char data[1 << 20];
static unsigned int received, completions;
static eth_tx_burst_t transmit;
static _Atomic unsigned int steered_frames, mac_warnings;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)rx;
	(void)user;
	received++;
}

static void poll_both(void)
{
	weft_worker_poll(weft_node_worker(nodes[0], 0));
	weft_worker_poll(weft_node_worker(nodes[1], 0));
}

static void carry(size_t len_bytes)
{
	unsigned int expected = received + 1;

	UNTIL(weft_send(sender, data, len_bytes) == 0);
	UNTIL(received == expected);
}

static void open_both(const char *family, const char *queues)
{
	char names[2][32]; /* with the process ID, because two builds may run this test at once */

	CU_ASSERT_TRUE_FATAL(nic_model_use(family));
	setenv("WEFT_DPDK_QUEUES", queues, 1);
	for (unsigned int i = 0; i < 2; i++) {
		struct weft_node_opts opts;

		weft_node_opts_init(&opts, sizeof opts);
		snprintf(names[i], sizeof names[i], "faults-%s-%d", i ? "receiver" : "sender", getpid());
		opts.name = names[i];
		opts.worker_count = 0;
		opts.listen = i ? "dpdk:10.9.0.2:7000" : "dpdk:10.9.0.1:7000";
		opts.peers_elsewhere = true;
		opts.security = "none";
		opts.linger_ns = 1;
		opts.peer_timeout_ns = opts.connect_timeout_ns = PATIENCE_NS;
		OK(weft_node_open(&opts, &nodes[i]));
		OK(weft_channel_open(nodes[i], "test", NULL, &channels[i]));
		weft_channel_handle(channels[i], on_message, NULL);
	}
	OK(weft_node_set_peer(nodes[0], names[1], "dpdk:10.9.0.2:7000"));
	OK(weft_sender_open(weft_node_worker(nodes[0], 0), channels[0], names[1], NULL, &sender));
	carry(64);
}

static void close_both(void)
{
	weft_node_close(&nodes[0]);
	weft_node_close(&nodes[1]);
}

static uint16_t count_steered(void *queue, struct rte_mbuf **frames, uint16_t count)
{
	for (uint16_t i = 0; i < count; i++) {
		const uint8_t *bytes = rte_pktmbuf_mtod(frames[i], const uint8_t *);

		steered_frames += bytes[13] == 0 && (bytes[34] << 8 | bytes[35]) != 7000;
	}
	return transmit(queue, frames, count);
}

static void the_handshake_agrees_on_source_ports(void)
{
	for (unsigned int has_rss = 0; has_rss < 2; has_rss++) {
		open_both("i40e", has_rss ? "2" : "1");
		steered_frames = 0;
		transmit = rte_eth_fp_ops[nics->id].tx_pkt_burst;
		rte_eth_fp_ops[nics->id].tx_pkt_burst = count_steered;
		for (unsigned int i = 0; i < 20; i++)
			carry(64);
		CU_ASSERT_TRUE(has_rss ? steered_frames >= 10 : !steered_frames);
		close_both();
	}
}

static void a_new_mac_address_is_adopted(void)
{
	struct rte_ether_addr before;

	open_both("iavf", "2");
	before = nics->mac;
	nic_fail(nics);
	UNTIL(nics->resets == 1);
	for (unsigned int i = 0; i < 100; i++) /* more than go without an ACK */
		carry(100000);
	CU_ASSERT_FALSE(rte_is_same_ether_addr(&before, &nics->mac));
	close_both();
}

static void a_nic_that_fails_silently_is_reset(void)
{
	open_both("i40e", "1");
	nics->failed = true;
	carry(64);
	CU_ASSERT_EQUAL(nics->resets, 1);
	close_both();
}

/* Whether the driver has raised its problem: raising the same one again then changes nothing. */
static bool is_problem_raised(const char *text)
{
	bool is_new = weft_problem_raise(WEFT_PROBLEM_CRITICAL, "NIC", "fffe:00:00.0", WEFT_NEVER, "%s", text);

	if (is_new)
		weft_problem_clear("NIC", NULL);
	usleep(1000);
	return !is_new;
}

static void resets_that_keep_failing_are_a_problem_until_one_succeeds(void)
{
	const char *text = "cannot be reset: check its physical function, or restart the process";

	open_both("iavf", "1");
	nics->refused_resets = UINT32_MAX;
	nic_fail(nics);
	UNTIL(is_problem_raised(text));
	nics->refused_resets = 0;
	UNTIL(!is_problem_raised(text));
	close_both();
}

static void a_nic_that_is_removed_is_released_and_opened_when_it_is_back(void)
{
	const char *text = "was removed, and is opened again when it is back";

	open_both("i40e", "2");
	nic_remove(nics);
	UNTIL(!nics->exists && is_problem_raised(text));
	nics->refused_resets = 0;
	carry(100000);
	UNTIL(!is_problem_raised(text)); /* the runner clears it after it has started the NIC */
	nic_remove(nics);
	UNTIL(!nics->exists);
	close_both();
	nics->refused_resets = 0;
	CU_ASSERT_FALSE(is_problem_raised(text));
}

static void a_virtual_function_recovers_from_failed_probes(void)
{
	open_both("igbvf", "1");
	nics->next_mac_byte = 7;
	nics->refused_resets = 2;
	nic_fail(nics);
	carry(100000);
	CU_ASSERT_EQUAL(nics->mac.addr_bytes[4], 7);
	CU_ASSERT_PTR_NOT_NULL(nics->on_reset);
	close_both();
}

static void a_node_that_closes_without_its_port_leaves_no_callback(void)
{
	open_both("igbvf", "1");
	nics->refused_resets = UINT32_MAX;
	nic_fail(nics);
	UNTIL(!nics->exists);
	close_both();
	nics->refused_resets = 0;
	CU_ASSERT_PTR_NULL(nics->on_reset);
}

static void count_mac_warnings(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level;
	(void)component;
	(void)user;
	mac_warnings += strstr(line, "cannot read the MAC address") != NULL;
}

static void a_reset_that_cannot_read_the_mac_address_says_so(void)
{
	weft_log_set_sink(count_mac_warnings, WEFT_LOG_WARN, NULL);
	open_both("igbvf", "1");
	weft_node_close(&nodes[0]); /* which frees the lower port number */
	nics[1].on_reset(nics[1].id, RTE_ETH_EVENT_INTR_RESET, nics[1].on_reset_user, NULL);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(weft_worker_poll(weft_node_worker(nodes[1], 0)), mac_warnings == 1));
	weft_node_close(&nodes[1]);
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
}

static void on_completion(void *user)
{
	(void)user;
	completions++;
}

/* A completion waits until the NIC has freed the message, so each one needs the queue flushed. */
static void fillers_stay_a_small_share_of_the_frames(void)
{
	static const struct {
		const char *family;
		size_t len_bytes;
		bool needs_fillers;
	} cases[] = {{"i40e", 20000, true}, {"i40e", 100000, true}, {"i40e", sizeof data, true}, {"ena", 20000, false}};

	for (size_t i = 0; i < RTE_DIM(cases); i++) {
		struct weft_region *region;
		struct weft_loan *loan;

		open_both(cases[i].family, "1");
		OK(weft_region_open(nodes[0], data, sizeof data, WEFT_REGION_SEND, &region));
		for (completions = 0; nics->transmitted < 5000;) {
			unsigned int expected = completions + 1;

			OK(weft_loan_wrap(weft_node_worker(nodes[0], 0), region, data, cases[i].len_bytes,
					  on_completion, NULL, &loan));
			UNTIL(weft_send_loan(sender, loan, NULL) == 0);
			UNTIL(completions == expected);
		}
		CU_ASSERT_EQUAL(nics->fillers > 0, cases[i].needs_fillers);
		CU_ASSERT_TRUE(nics->fillers <= nics->transmitted / 20 + 32);
		UNTIL(weft_region_close(&region) == 0);
		close_both();
	}
}

/* The first NIC never frees a part of this message. */
static struct weft_region *send_a_kept_buffer(void)
{
	struct weft_region *region;
	struct weft_loan *loan;

	open_both("i40e", "1");
	nics->keeps_a_payload = true;
	completions = 0;
	OK(weft_region_open(nodes[0], data, sizeof data, WEFT_REGION_SEND, &region));
	OK(weft_loan_wrap(weft_node_worker(nodes[0], 0), region, data, 100000, on_completion, NULL, &loan));
	received = 0;
	UNTIL(weft_send_loan(sender, loan, NULL) == 0);
	UNTIL(received == 1);
	return region;
}

static void a_nic_that_keeps_a_sent_buffer_is_reset(void)
{
	struct weft_region *region = send_a_kept_buffer();

	UNTIL((carry(64), completions == 1)); /* with traffic, so that the NIC is never silent */
	CU_ASSERT_EQUAL(nics->resets, 1);
	UNTIL(weft_region_close(&region) == 0);
	close_both();
}

static void a_kept_buffer_is_noticed_by_a_worker_that_is_rarely_polled(void)
{
	struct weft_region *region = send_a_kept_buffer();

	UNTIL(nics->fillers >= UINT64_C(8) * NIC_SLOTS || completions);
	UNTIL((usleep(250000), carry(64), completions == 1));
	CU_ASSERT_EQUAL(nics->resets, 1);
	UNTIL(weft_region_close(&region) == 0);
	close_both();
}

static uint16_t refuse_all(void *queue, struct rte_mbuf **frames, uint16_t count)
{
	(void)queue;
	(void)frames;
	(void)count;
	return 0;
}

/* The second NIC sends a frame of an unknown type to the first, or to all. */
static void receive_a_stray_frame(bool is_broadcast)
{
	struct rte_mbuf *frame = rte_pktmbuf_alloc(nics[1].queues->pool);

	CU_ASSERT_PTR_NOT_NULL_FATAL(frame);
	memset(rte_pktmbuf_append(frame, RTE_ETHER_MIN_LEN), 0xff, RTE_ETHER_MIN_LEN);
	if (!is_broadcast)
		memcpy(rte_pktmbuf_mtod(frame, void *), &nics->mac, sizeof nics->mac);
	transmit(nics[1].queues, &frame, 1);
	usleep(1000);
}

static void a_queue_that_stays_full_is_reset_although_frames_arrive(void)
{
	unsigned int expected;

	open_both("i40e", "1");
	transmit = rte_eth_fp_ops[nics->id].tx_pkt_burst;
	rte_eth_fp_ops[nics->id].tx_pkt_burst = refuse_all;
	expected = received + 1;
	UNTIL(weft_send(sender, data, 64) == 0);
	UNTIL((receive_a_stray_frame(false), received == expected));
	CU_ASSERT_EQUAL(nics->resets, 1);
	close_both();
}

static void a_nic_that_receives_only_broadcasts_is_reset(void)
{
	unsigned int expected;

	open_both("i40e", "1");
	transmit = rte_eth_fp_ops[nics->id].tx_pkt_burst;
	pthread_mutex_lock(&nic_lock);
	nics->mac.addr_bytes[4] ^= 1; /* as an administrator may change that of a virtual function */
	pthread_mutex_unlock(&nic_lock);
	UNTIL((receive_a_stray_frame(true), (void)weft_send(sender, data, 64), nics->resets == 1));
	expected = received + 1000;
	UNTIL(((void)weft_send(sender, data, 64), received >= expected));
	close_both();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_handshake_agrees_on_source_ports),
		SUITE_CASE(a_new_mac_address_is_adopted),
		SUITE_CASE(a_nic_that_fails_silently_is_reset),
		SUITE_CASE(resets_that_keep_failing_are_a_problem_until_one_succeeds),
		SUITE_CASE(a_nic_that_is_removed_is_released_and_opened_when_it_is_back),
		SUITE_CASE(a_virtual_function_recovers_from_failed_probes),
		SUITE_CASE(a_node_that_closes_without_its_port_leaves_no_callback),
		SUITE_CASE(a_reset_that_cannot_read_the_mac_address_says_so),
		SUITE_CASE(fillers_stay_a_small_share_of_the_frames),
		SUITE_CASE(a_nic_that_keeps_a_sent_buffer_is_reset),
		SUITE_CASE(a_kept_buffer_is_noticed_by_a_worker_that_is_rarely_polled),
		SUITE_CASE(a_queue_that_stays_full_is_reset_although_frames_arrive),
		SUITE_CASE(a_nic_that_receives_only_broadcasts_is_reset),
	};

	return suite_main("faults of NICs", cases, SUITE_COUNT(cases), argc, argv);
}
