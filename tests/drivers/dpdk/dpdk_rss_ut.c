/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a device which hashes is set up so that packets from the ports which senders choose come into the queues of their
 * workers. Nothing here hashes: net_null keeps key and table, and DPDK's own hash in software plays the card.
 */
#define ALLOW_EXPERIMENTAL_API /* rte_eth_dev_conf_get */

#include "dpdk/steer.h"
#include "node.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <dlfcn.h>
#include <rte_ethdev.h>
#include <rte_thash.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DEVICE 0 /* the only one */

static struct node near;
static uint8_t key_bytes;

/* In place of DPDK's, also for the driver: net_null does not say how long its key is. */
__attribute__((visibility("default"))) int rte_eth_dev_info_get(uint16_t id, struct rte_eth_dev_info *info)
{
	int (*real)(uint16_t, struct rte_eth_dev_info *);
	int rc;

	*(void **)&real = dlsym(RTLD_NEXT, "rte_eth_dev_info_get");
	rc = real(id, info);
	info->hash_key_size = key_bytes;
	return rc;
}

static void open_with(const char *kind, unsigned int queue_count, uint8_t key_len_bytes)
{
	char text[16];

	snprintf(text, sizeof text, "%u", queue_count);
	setenv("WEFT_DPDK_QUEUES", text, 1);
	key_bytes = key_len_bytes;
	CU_ASSERT_TRUE_FATAL(node_use(kind));
	node_worker_count = queue_count;
	node_open(&near, 1, (unsigned int[]){1});
}

/* The key is a pointer there, which drivers of cards follow whenever they are started. */
static struct rte_eth_conf configured(void)
{
	struct rte_eth_conf conf;

	CU_ASSERT_EQUAL_FATAL(rte_eth_dev_conf_get(DEVICE, &conf), 0);
	return conf;
}

static bool says_that_workers_hand_over(void)
{
	const char *text;

	for (unsigned int i = 0; (text = node_driver->degraded(near.net, i)); i++)
		if (strstr(text, "workers hand packets over"))
			return true;
	return false;
}

static unsigned int queue_of_hash(uint32_t hash)
{
	struct rte_eth_rss_reta_entry64 table[RTE_ETH_RSS_RETA_SIZE_512 / RTE_ETH_RETA_GROUP_SIZE];
	struct rte_eth_dev_info info;
	unsigned int at;

	for (size_t i = 0; i < RTE_DIM(table); i++)
		table[i].mask = UINT64_MAX;
	CU_ASSERT_EQUAL_FATAL(rte_eth_dev_info_get(DEVICE, &info), 0);
	CU_ASSERT_EQUAL_FATAL(rte_eth_dev_rss_reta_query(DEVICE, table, info.reta_size), 0);
	at = hash % info.reta_size;
	return table[at / RTE_ETH_RETA_GROUP_SIZE].reta[at % RTE_ETH_RETA_GROUP_SIZE];
}

/* Where a card that is set up so puts the packet. */
static unsigned int queue_of(const struct frame_end *from, const struct frame_end *to)
{
	struct rte_eth_rss_conf rss = configured().rx_adv_conf.rss_conf;
	size_t words = from->host.version == 4 ? 1 : 4;
	uint32_t tuple[9], key[STEER_KEY_MAX / 4];

	CU_ASSERT_PTR_NOT_NULL_FATAL(rss.rss_key);
	CU_ASSERT_EQUAL_FATAL(rss.rss_key_len, key_bytes);
	memcpy(key, rss.rss_key, key_bytes);
	memcpy(tuple, from->host.bytes, 4 * words);
	memcpy(tuple + words, to->host.bytes, 4 * words);
	for (size_t i = 0; i < 2 * words; i++)
		tuple[i] = rte_be_to_cpu_32(tuple[i]);
	tuple[2 * words] = (uint32_t)from->port << 16 | to->port;
	return queue_of_hash(rte_softrss(tuple, (uint32_t)(2 * words + 1), (const uint8_t *)key));
}

/* From several hosts to each worker that there may be. */
static void check_queues(struct frame_host host, uint64_t hashes, unsigned int queue_count)
{
	struct frame_end from = {.host = host}, to = {.host = host, .port = 7000};
	unsigned int astray = 0;

	CU_ASSERT_EQUAL(configured().rxmode.mq_mode, RTE_ETH_MQ_RX_RSS);
	CU_ASSERT_EQUAL(configured().rx_adv_conf.rss_conf.rss_hf, hashes);
	CU_ASSERT_FALSE(says_that_workers_hand_over());
	for (uint8_t sender = 2; sender < 10; sender++) {
		from.host.bytes[host.version == 4 ? 3 : 15] = sender;
		for (unsigned int worker = 0; worker < STEER_BUCKETS; worker++) {
			from.port = weft__steer_port(&from, &to, worker, 0);
			astray += queue_of(&from, &to) != worker % queue_count;
		}
	}
	CU_ASSERT_EQUAL(astray, 0);
}

/* Three: the table is longer than there are workers, and no multiple of that. */
static void packets_of_ipv4_come_into_the_queues_of_their_workers(void)
{
	open_with("dpdk4", 3, 40);
	check_queues((struct frame_host){4, {10, 9, 0, 1}}, RTE_ETH_RSS_NONFRAG_IPV4_UDP, 3);
	node_close(&near);
}

static void so_do_those_of_ipv6_with_a_long_key(void)
{
	open_with("dpdk6", 2, 52);
	check_queues((struct frame_host){6, {0xfd, 0, 0, 9, [15] = 1}}, RTE_ETH_RSS_NONFRAG_IPV6_UDP, 2);
	node_close(&near);
}

static void a_device_with_one_queue_does_not_hash(void)
{
	open_with("dpdk4", 1, 40);
	CU_ASSERT_EQUAL(configured().rxmode.mq_mode, RTE_ETH_MQ_RX_NONE);
	node_close(&near);
}

static void check_own_key(uint8_t key_len_bytes)
{
	open_with("dpdk4", 2, key_len_bytes);
	CU_ASSERT_EQUAL(configured().rxmode.mq_mode, RTE_ETH_MQ_RX_RSS);
	CU_ASSERT_PTR_NULL(configured().rx_adv_conf.rss_conf.rss_key);
	CU_ASSERT_TRUE(says_that_workers_hand_over());
	node_close(&near);
}

static void a_device_whose_key_is_too_long_spreads_packets_by_its_own(void)
{
	check_own_key(STEER_KEY_MAX + 4);
}

static void so_does_one_that_takes_no_key(void)
{
	check_own_key(0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(packets_of_ipv4_come_into_the_queues_of_their_workers),
		SUITE_CASE(so_do_those_of_ipv6_with_a_long_key),
		SUITE_CASE(a_device_with_one_queue_does_not_hash),
		SUITE_CASE(a_device_whose_key_is_too_long_spreads_packets_by_its_own),
		SUITE_CASE(so_does_one_that_takes_no_key),
	};

	setenv("WEFT_DPDK_HUGE_PAGES", "no", 1);
	setenv("WEFT_DPDK_DEVICE", "net_null0,no-rx=1", 1);
	return suite_main("a device that hashes", cases, SUITE_COUNT(cases), argc, argv);
}
