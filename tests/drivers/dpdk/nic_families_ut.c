/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the driver does about each constraint of a NIC family, against the models of nic_model.h.
 */
#include "nic_model.h"
#include "node.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <arpa/inet.h>
#include <net/if.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define THREADS 12u

static struct node near, far;
static struct weft_net_route *route;
static uint32_t number;

static void use(const char *family, const char *kind, unsigned int worker_count)
{
	CU_ASSERT_TRUE_FATAL(nic_model_use(family) && node_use(kind));
	node_worker_count = worker_count;
}

static void open_both(void)
{
	node_open(&near, 1, (unsigned int[]){1});
	node_open(&far, 3, (unsigned int[]){1, 2, 3});
	route = node_route(&near.ports[0], &far);
}

static void close_both(void)
{
	if (route)
		node_driver->route_close(&route);
	node_close(&near);
	node_close(&far);
	unsetenv("WEFT_DPDK_MTU");
	unsetenv("WEFT_DPDK_VLAN");
	unsetenv("WEFT_DPDK_LINK_TIMEOUT");
}

/* One packet, without a retransmit. */
static bool arrives(unsigned int worker, uint32_t len_bytes)
{
	return node_send(route, worker, ++number, len_bytes) && NODES_UNTIL(far.ports[worker - 1].last == number);
}

static bool is_degraded(const struct node *node, const char *words)
{
	const char *text;

	for (unsigned int i = 0; (text = node_driver->degraded(node->net, i)); i++)
		if (strstr(text, words))
			return true;
	return false;
}

static bool is_refused(const char *words)
{
	struct weft_net *net = NULL;
	struct weft_net_opts opts;

	weft_net_opts_init(&opts, sizeof opts);
	opts.address = node_address(0);
	return weft_net_open(node_driver, &opts, &net) == -WEFT_EINVAL && strstr(weft_last_error(), words);
}

/* Three: the table's length is no multiple of it. */
static void check_steering(void)
{
	CU_ASSERT_TRUE(node_driver->route_spread(route, WEFT_SPREAD_ANY) && arrives(1, 100));
	for (unsigned int worker = 1; worker <= 3; worker++) {
		unsigned int before = nics[1].queues[worker - 1].filled;

		CU_ASSERT_TRUE(arrives(worker, 100));
		CU_ASSERT_TRUE(nics[1].queues[worker - 1].filled > before);
	}
	CU_ASSERT_FALSE(is_degraded(&far, "hand packets over"));
}

/* ---- cases ---- */

static void jumbo_frames_pass(void)
{
	static const char *const families[] = {"i40e", "ena"};

	for (size_t i = 0; i < RTE_DIM(families); i++) {
		use(families[i], "dpdk4", 0);
		setenv("WEFT_DPDK_MTU", "9000", 1);
		open_both();
		CU_ASSERT_TRUE(arrives(1, 8968));
		close_both();
	}
	setenv("WEFT_DPDK_MTU", "9216", 1);
	CU_ASSERT_TRUE(is_refused("at most 9001 bytes"));
	close_both();
}

static void packets_come_into_the_queues_of_their_workers(void)
{
	static const char *const setups[][3] = {{"i40e", "dpdk4", "7"},
						{"iavf", "dpdk6", ""},
						{"mlx5", "dpdk4", "7"},
						{"mlx5", "dpdk6", ""}};

	for (size_t i = 0; i < RTE_DIM(setups); i++) {
		use(setups[i][0], setups[i][1], 3);
		setenv("WEFT_DPDK_VLAN", setups[i][2], 1);
		open_both();
		check_steering();
		close_both();
	}
}

static void a_key_that_is_ignored_is_listed_as_degraded(void)
{
	use("ena", "dpdk6", 3);
	open_both();
	CU_ASSERT_TRUE(is_degraded(&far, "does not choose queues by workers"));
	CU_ASSERT_TRUE(arrives(1, 100) && arrives(2, 100) && arrives(3, 100));
	close_both();
}

static void the_kernel_keeps_its_traffic_on_mlx5(void)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = inet_addr("10.9.0.102")};
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK, 0);
	struct ifreq request = {.ifr_mtu = 0};
	struct weft_net_route *to_kernel = NULL;
	struct weft_net_address address;
	char bytes[200];

	memcpy(&request.ifr_addr, &at, sizeof at);
	CU_ASSERT_TRUE_FATAL(nic_ask_kernel(1, SIOCSIFADDR, &request));
	at.sin_port = htons(7000);
	CU_ASSERT_EQUAL_FATAL(bind(fd, (struct sockaddr *)&at, sizeof at), 0);
	use("mlx5", "dpdk4", 0);
	open_both();
	CU_ASSERT_EQUAL_FATAL(node_driver->address_read("10.9.0.102:7000", &address), 0);
	CU_ASSERT_EQUAL_FATAL(node_driver->route_open(near.ports[0].port, &address, &to_kernel), 0);
	/* The kernel has to see the ARP request first. */
	CU_ASSERT_TRUE(node_send(to_kernel, 1, 0, 100));
	CU_ASSERT_TRUE(NODES_UNTIL(recv(fd, bytes, sizeof bytes, 0) == 100));
	CU_ASSERT_TRUE(arrives(1, 100));
	node_driver->route_close(&to_kernel);
	close(fd);
	close_both();
}

static void set_kernel_mtu(int mtu)
{
	struct ifreq request = {.ifr_mtu = mtu};

	CU_ASSERT_TRUE_FATAL(nic_ask_kernel(0, SIOCSIFMTU, &request) && nic_ask_kernel(1, SIOCSIFMTU, &request));
}

static void the_kernel_keeps_its_mtu_on_mlx5(void)
{
	static const struct {
		const char *setting;
		int kernel_mtu;
		uint32_t payload_bytes;
	} cases[] = {{"1500", 9000, 1472}, {"9000", 9000, 8968}, {"", 9000, 8968}, {"", 9978, 9184}, {"", 1404, 1376}};

	use("mlx5", "dpdk4", 0);
	setenv("WEFT_DPDK_MTU", "4000", 1);
	CU_ASSERT_TRUE(is_refused("ip link set eth1 mtu 4000"));
	for (size_t i = 0; i < RTE_DIM(cases); i++) {
		struct ifreq request = {.ifr_mtu = 0};

		set_kernel_mtu(cases[i].kernel_mtu);
		setenv("WEFT_DPDK_MTU", cases[i].setting, 1);
		open_both();
		CU_ASSERT_EQUAL(route->payload_max, cases[i].payload_bytes);
		CU_ASSERT_TRUE(arrives(1, cases[i].payload_bytes));
		CU_ASSERT_TRUE(nic_ask_kernel(0, SIOCGIFMTU, &request) && request.ifr_mtu == cases[i].kernel_mtu);
		close_both();
	}
	set_kernel_mtu(1500);
}

static void a_virtual_function_gets_the_queues_that_it_accepts(void)
{
	use("iavf", "dpdk4", 0);
	node_open(&near, 0, NULL);
	CU_ASSERT_EQUAL(nics[0].queue_count, 1);
	node_close(&near);
	use("iavf", "dpdk4", 17);
	node_open(&near, 0, NULL);
	CU_ASSERT_EQUAL(nics[0].queue_count, 16);
	CU_ASSERT_TRUE(is_degraded(&near, "17 workers share 16 queues"));
	close_both();
}

static void a_virtual_function_recovers_from_a_reset(void)
{
	uint64_t got;

	use("iavf", "dpdk4", 3);
	open_both();
	CU_ASSERT_TRUE(arrives(1, 100));
	nics[1].refused_resets = 1;
	nic_fail(&nics[1]);
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL((usleep(1000), nics[1].resets == 1)));
	CU_ASSERT_EQUAL(far.cuts, 1); /* links could fail over meanwhile */
	got = far.ports[0].got;
	CU_ASSERT_TRUE(NODES_UNTIL((usleep(1000), node_send(route, 1, ++number, 100)) &&
				   far.ports[0].got > got)); /* at its new MAC address */
	CU_ASSERT_TRUE(arrives(1, 100)); /* so that none of those is left for a steered packet to overtake */
	check_steering();
	close_both();
}

static void mlx5_is_isolated_again_when_it_comes_back(void)
{
	uint64_t got;

	use("mlx5", "dpdk4", 3);
	open_both();
	CU_ASSERT_TRUE(arrives(1, 100));
	nic_remove(&nics[1]);
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL((usleep(1000), !nics[1].exists)));
	nics[1].refused_resets = 0;
	got = far.ports[0].got;
	CU_ASSERT_TRUE(NODES_UNTIL((usleep(1000), node_send(route, 1, ++number, 100)) && far.ports[0].got > got));
	CU_ASSERT_TRUE(nics[1].isolated && nics[1].rule.exists);
	CU_ASSERT_EQUAL(far.cuts, 1);
	close_both();
}

static void ena_recovers_when_its_watchdog_fires(void)
{
	use("ena", "dpdk4", 0);
	setenv("WEFT_DPDK_MTU", "2000", 1);
	open_both();
	nic_fail(&nics[1]);
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL((usleep(1000), nics[1].resets == 1)));
	CU_ASSERT_TRUE(arrives(1, 1968));
	close_both();
}

static void opening_waits_for_the_link_but_not_for_ever(void)
{
	use("i40e", "dpdk4", 0);
	nics[0].link_polls = 5;
	node_open(&near, 0, NULL);
	CU_ASSERT_EQUAL(nics[0].link_polls, 0);
	node_close(&near);
	nics[0].link_polls = UINT32_MAX;
	setenv("WEFT_DPDK_LINK_TIMEOUT", "20ms", 1);
	node_open(&near, 0, NULL);
	node_close(&near);
	nics[0].link_polls = 0;
	setenv("WEFT_DPDK_LINK_TIMEOUT", "soon", 1);
	CU_ASSERT_TRUE(is_refused("WEFT_DPDK_LINK_TIMEOUT"));
	close_both();
}

static pthread_barrier_t barrier;

/* Fills its queue's transmit ring, then its cache, and keeps its lcore until all have. */
static void *hoard(void *user)
{
	struct nic_queue *queue = user;
	struct rte_mbuf *mbufs[NIC_SLOTS];
	struct rte_mempool_cache *cache;
	bool ok = rte_thread_register() == 0 && rte_pktmbuf_alloc_bulk(queue->pool, queue->tx, NIC_SLOTS) == 0;

	cache = rte_mempool_default_cache(queue->pool, rte_lcore_id());
	if (ok) {
		rte_mempool_cache_flush(cache, queue->pool);
		ok = rte_mempool_generic_get(queue->pool, (void **)mbufs, cache->flushthresh, NULL) == 0;
	}
	for (unsigned int i = 0; ok && i < cache->flushthresh; i++)
		rte_mempool_put(queue->pool, mbufs[i]);
	pthread_barrier_wait(&barrier);
	rte_thread_unregister();
	return ok ? user : NULL;
}

static void the_pool_covers_full_rings_and_the_caches_of_many_workers(void)
{
	pthread_t threads[THREADS];
	void *result;

	use("i40e", "dpdk4", THREADS);
	node_open(&near, 0, NULL);
	pthread_barrier_init(&barrier, NULL, THREADS);
	for (unsigned int i = 0; i < THREADS; i++)
		CU_ASSERT_EQUAL_FATAL(pthread_create(&threads[i], NULL, hoard, &nics[0].queues[i]), 0);
	for (unsigned int i = 0; i < THREADS; i++)
		CU_ASSERT_TRUE(pthread_join(threads[i], &result) == 0 && result);
	pthread_barrier_destroy(&barrier);
	CU_ASSERT_EQUAL(nics[0].failed_refills, 0);
	close_both();
}

static void packets_that_are_handed_over_do_not_starve_the_queue(void)
{
	struct weft_net_port *port;
	struct weft_net_route *local;
	struct weft_net_rx packets[32];

	use("i40e", "dpdk4", 0);
	open_both();
	CU_ASSERT_TRUE(arrives(1, 100));
	port = far.ports[0].port;
	local = node_route(&far.ports[1], &far);
	for (unsigned int i = 0; i < 30; i++)
		CU_ASSERT_TRUE(node_send(local, 1, i, 100));
	CU_ASSERT_TRUE(node_send(route, 1, 0, 100));
	CU_ASSERT_TRUE(port->rx(port, packets, 32) > 0);
	CU_ASSERT_EQUAL(nics[1].queues[0].taken, nics[1].queues[0].filled);
	node_driver->route_close(&local);
	close_both();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(jumbo_frames_pass),
		SUITE_CASE(packets_come_into_the_queues_of_their_workers),
		SUITE_CASE(a_key_that_is_ignored_is_listed_as_degraded),
		SUITE_CASE(the_kernel_keeps_its_traffic_on_mlx5),
		SUITE_CASE(the_kernel_keeps_its_mtu_on_mlx5),
		SUITE_CASE(a_virtual_function_gets_the_queues_that_it_accepts),
		SUITE_CASE(a_virtual_function_recovers_from_a_reset),
		SUITE_CASE(mlx5_is_isolated_again_when_it_comes_back),
		SUITE_CASE(ena_recovers_when_its_watchdog_fires),
		SUITE_CASE(opening_waits_for_the_link_but_not_for_ever),
		SUITE_CASE(the_pool_covers_full_rings_and_the_caches_of_many_workers),
		SUITE_CASE(packets_that_are_handed_over_do_not_starve_the_queue),
	};

	return suite_main("NIC families", cases, SUITE_COUNT(cases), argc, argv);
}
