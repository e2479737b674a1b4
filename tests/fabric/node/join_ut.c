/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes that join a shared network while they run, and senders that select their peer by id or by address.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/weft.h>

struct end {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
};

static struct end one, other;

static void ignore(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
}

static void end_open(struct end *end, const char *listen)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.listen = listen;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &end->node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(end->node, "it", NULL, &end->channel), 0);
	weft_channel_handle(end->channel, ignore, NULL);
	end->worker = weft_node_worker(end->node, 0);
}

static void close_both(void)
{
	weft_node_close(&one.node);
	weft_node_close(&other.node);
}

static void turn(void)
{
	weft_worker_poll(one.worker);
	weft_worker_poll(other.worker);
	usleep(100);
}

/* The sender stays open. */
static int reach(const struct end *from, const struct end *to, uint64_t id, const char *addresses)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .peer_id = id, .addresses = addresses};
	struct weft_sender *sender;
	int rc = weft_sender_open(from->worker, from->channel, weft_node_name(to->node), &opts, &sender);

	if (rc == 0)
		CU_ASSERT(PATIENCE_UNTIL(turn(), (rc = weft_sender_status(sender)) != -WEFT_EAGAIN));
	return rc;
}

static int join(const struct end *end, const char *name)
{
	int rc = 0;

	CU_ASSERT(PATIENCE_UNTIL(turn(), (rc = weft_node_join_network(end->node, name)) != -WEFT_EAGAIN));
	return rc;
}

/* The node with the larger incarnation would refuse a second link by name alone. */
static void a_sender_with_an_id_gets_that_node_or_none_beside_a_link_by_name(void)
{
	const struct end *larger = &one, *smaller = &other;

	end_open(&one, "auto");
	end_open(&other, "auto");
	CU_ASSERT_STRING_NOT_EQUAL(weft_node_name(one.node), weft_node_name(other.node));
	if (weft_node_incarnation(one.node) < weft_node_incarnation(other.node)) {
		larger = &other;
		smaller = &one;
	}
	CU_ASSERT_EQUAL(reach(larger, smaller, 0, NULL), 0);
	CU_ASSERT_EQUAL(reach(smaller, larger, weft_node_id(larger->node), NULL), 0);
	CU_ASSERT_EQUAL(reach(smaller, larger, weft_node_id(larger->node) ^ 2, NULL), -WEFT_EUNREACHABLE);
	close_both();
}

static struct weft_node *share(const char *name)
{
	struct weft_node *sharer = NULL;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.role = WEFT_NODE_MEMBER;
	opts.share = "udp:127.0.0.1:0";
	setenv("WEFT_MEMBER", name, 1);
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &sharer), 0);
	unsetenv("WEFT_MEMBER");
	return sharer;
}

static void running_nodes_join_a_shared_network_unless_listen_is_set(void)
{
	struct weft_node *sharer;
	char name[32], address[128];
	struct end refuser;

	snprintf(name, sizeof name, "join-%d", (int)getpid());
	sharer = share(name);
	end_open(&one, "auto");
	end_open(&other, "auto");
	end_open(&refuser, "none");
	CU_ASSERT_EQUAL(join(&refuser, name), -WEFT_EPERM);
	CU_ASSERT_EQUAL(join(&one, NULL), -WEFT_ENODEV);
	CU_ASSERT_EQUAL(join(&other, name), 0);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(other.node, 0, address, sizeof address), 0);
	CU_ASSERT_EQUAL(reach(&one, &other, 0, address), -WEFT_ENODEV);
	CU_ASSERT_EQUAL(join(&one, name), 0);
	CU_ASSERT_EQUAL(reach(&one, &other, 0, address), 0);
	CU_ASSERT_EQUAL(reach(&one, &one, 0, address), -WEFT_EUNREACHABLE);
	weft_node_close(&refuser.node);

	end_open(&refuser, "auto"); /* closing must cope with a join that is under way */
	CU_ASSERT_EQUAL(weft_node_join_network(refuser.node, name), -WEFT_EAGAIN);
	weft_node_close(&refuser.node);
	close_both();
	weft_node_close(&sharer);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_sender_with_an_id_gets_that_node_or_none_beside_a_link_by_name),
		SUITE_CASE(running_nodes_join_a_shared_network_unless_listen_is_set),
	};

	return suite_main("join", cases, SUITE_COUNT(cases), argc, argv);
}
