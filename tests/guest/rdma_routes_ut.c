/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves, on a machine with an RDMA device in each of two networks, that a node reaches each peer from the device that is in the
 * peer's network. Nobody needs to be there. And that its devices trust peers only if it is told to.
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/log.h>
#include <weft/weft.h>

#define NETWORKS 20

static struct weft_node *open_node(const char *listen, const char *peers)
{
	struct weft_node_opts opts;
	struct weft_node *node = NULL;

	weft_node_opts_init(&opts, sizeof opts);
	opts.listen = listen;
	opts.peers = peers;
	opts.security = "none";
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	return node;
}

/* Whether a node's address on its network number `index` is that, whatever its port. */
static bool is_at(const struct weft_node *node, unsigned int index, const char *address)
{
	char text[128];

	return weft_node_address(node, index, text, sizeof text) == 0 && strncmp(text, address, strlen(address)) == 0;
}

static void each_peer_is_reached_from_the_device_in_its_network(void)
{
	struct weft_node *node = open_node(NULL,
					   "a=verbs:10.79.0.9:7000,b=verbs:10.78.0.9:7000,c=verbs:10.79.0.8:7000");

	CU_ASSERT_TRUE(is_at(node, 0, "verbs:10.79.0.1:"));
	CU_ASSERT_TRUE(is_at(node, 1, "verbs:10.78.0.1:"));
	CU_ASSERT_FALSE(is_at(node, 2, ""));
	weft_node_close(&node);
}

static void a_node_listens_on_several_devices(void)
{
	struct weft_node *node = open_node("verbs:10.78.0.1:7000,verbs:10.79.0.1:7000", "a=verbs:10.79.0.9:7000");

	CU_ASSERT_TRUE(is_at(node, 0, "verbs:10.78.0.1:7000"));
	CU_ASSERT_TRUE(is_at(node, 1, "verbs:10.79.0.1:7000"));
	CU_ASSERT_FALSE(is_at(node, 2, ""));
	weft_node_close(&node);
}

/* Each of its networks counts as one with a device of its own. */
static void a_node_opens_with_peers_in_more_networks_than_it_can_have_rails(void)
{
	char peers[1024], command[128];
	struct weft_node *node;
	int len = 0;

	for (int i = 0; i < NETWORKS; i++) {
		snprintf(command, sizeof command, "ip addr add 10.80.%d.1/24 dev v0", i);
		CU_ASSERT_EQUAL_FATAL(system(command), 0);
		len += snprintf(peers + len, sizeof peers - (size_t)len, "%sp%d=verbs:10.80.%d.9:7000", i ? "," : "", i,
				i);
	}
	snprintf(command, sizeof command, "rdma_await rxe0 10.80.%d.1", NETWORKS - 1);
	CU_ASSERT_EQUAL_FATAL(system(command), 0);
	node = open_node(NULL, peers);
	CU_ASSERT_TRUE(is_at(node, 7, "verbs:10.80.7.1:"));
	weft_node_close(&node);
}

static void note_trust(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level;
	(void)component;
	if (strstr(line, "may read whole segments"))
		*(int *)user = 1;
}

/* 1 or 0, or why the node does not open. */
static int trusts(const char *trust)
{
	struct weft_node_opts opts;
	struct weft_node *node = NULL;
	int rc, said = 0;

	weft_node_opts_init(&opts, sizeof opts);
	opts.listen = "verbs:10.78.0.1:0";
	opts.security = "none";
	opts.trust = trust;
	weft_log_set_sink(note_trust, WEFT_LOG_INFO, &said);
	rc = weft_node_open(&opts, &node);
	weft_node_close(&node);
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	return rc < 0 ? rc : said;
}

static void trust_is_what_the_option_says_or_else_the_environment(void)
{
	CU_ASSERT_EQUAL(trusts(NULL), 0);
	CU_ASSERT_EQUAL(trusts("all"), -WEFT_EINVAL);
	setenv("WEFT_TRUST", "job", 1);
	CU_ASSERT_EQUAL(trusts(NULL), 1);
	CU_ASSERT_EQUAL(trusts("none"), 0);
	unsetenv("WEFT_TRUST");
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_peer_is_reached_from_the_device_in_its_network),
		SUITE_CASE(a_node_listens_on_several_devices),
		SUITE_CASE(a_node_opens_with_peers_in_more_networks_than_it_can_have_rails),
		SUITE_CASE(trust_is_what_the_option_says_or_else_the_environment),
	};

	if (system("ip addr add 10.78.0.1/24 dev v0 && ip addr add 10.79.0.1/24 dev v1 && rdma_await rxe1 10.79.0.1"))
		return 2;
	return suite_main("routes over RDMA", cases, SUITE_COUNT(cases), argc, argv);
}
