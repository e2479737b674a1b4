/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Links that look for their peer while another node has its name: on this machine, or in its place.
 */
#include "moving.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>

static struct moving both;

/* An address at which nobody answers, as long as the descriptor is open. */
static int udp_silent_open(char address[96])
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	CU_ASSERT_EQUAL_FATAL(bind(fd, (struct sockaddr *)&at, len), 0);
	CU_ASSERT_EQUAL_FATAL(getsockname(fd, (struct sockaddr *)&at, &len), 0);
	snprintf(address, 96, "udp:127.0.0.1:%u", ntohs(at.sin_port));
	return fd;
}
static char directory[] = "/tmp/weft-move-XXXXXX";

/* A node of the same name as one that is open, which others on this machine do not find. */
static struct weft_node *open_namesake(const struct weft_node *node, const char *peers)
{
	struct weft_node_opts opts;
	struct weft_node *namesake = NULL;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = weft_node_name(node);
	opts.runtime_dir = directory;
	opts.worker_count = 0;
	opts.peers = peers;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &namesake), 0);
	return namesake;
}

/* Near is gone without a word, and has come again by the network: far still waits for the first one. */
static void a_new_sender_goes_to_the_peer_that_is_there(void)
{
	char address[96], peers[192];
	struct weft_channel *channel;
	struct weft_sender *to_far = NULL, *to_near = NULL;
	struct weft_worker *worker;
	struct weft_node *again;

	moving_init(&both);
	both.far_faults = "cut=40";
	moving_begin(&both, NULL);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			(void)weft_send(both.sender, "12345678", 8);
			weft_worker_poll(both.near_worker);
			weft_worker_poll(both.far_worker);
		},
		both.broken)); /* near does not get to see that */
	CU_ASSERT_EQUAL_FATAL(weft_node_address(both.far_node, 0, address, sizeof address), 0);
	snprintf(peers, sizeof peers, "%s=%s", weft_node_name(both.far_node), address);
	again = open_namesake(both.near_node, peers);
	worker = weft_node_worker(again, 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(again, "test", NULL, &channel), 0);
	weft_channel_handle(channel, moving_on_message, &both);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(worker, channel, weft_node_name(both.far_node), NULL, &to_far), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((weft_worker_poll(worker), weft_worker_poll(both.far_worker)),
				      weft_sender_status(to_far) == 0));
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(both.far_worker, both.far_channel, weft_node_name(again), NULL,
					       &to_near),
			      0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((weft_worker_poll(worker), weft_worker_poll(both.far_worker)),
				      weft_sender_status(to_near) != -WEFT_EAGAIN));
	CU_ASSERT_EQUAL(weft_sender_status(to_near), 0);
	weft_sender_close(&to_near);
	weft_sender_close(&to_far);
	weft_node_close(&again);
	moving_close(&both);
}

static struct weft_node *open_one(const char *name, const char *runtime_dir, const char *listen, const char *peers,
				  const char *faults)
{
	struct weft_node_opts opts;
	struct weft_node *node = NULL;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.runtime_dir = runtime_dir;
	opts.worker_count = 0;
	opts.listen = listen;
	opts.peers = peers;
	opts.faults = faults;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	return node;
}

/* Far has two addresses, and near's faults are on the way to the first. Both are where no other node finds them. */
static void open_with_two_addresses(const char *faults)
{
	char name[48], addresses[2][96], peers[256];

	moving_init(&both);
	snprintf(name, sizeof name, "names-%d-far", (int)getpid());
	both.far_node = open_one(name, directory, "fault+udp:127.0.0.1:0,udp:127.0.0.1:0", NULL, NULL);
	for (unsigned int i = 0; i < 2; i++)
		CU_ASSERT_EQUAL_FATAL(weft_node_address(both.far_node, i, addresses[i], sizeof addresses[i]), 0);
	snprintf(peers, sizeof peers, "%s=%s+%s", name, addresses[0], addresses[1]);
	both.near_node = open_one(NULL, "", NULL, peers, faults);
	both.far_worker = weft_node_worker(both.far_node, 0);
	both.near_worker = weft_node_worker(both.near_node, 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.far_node, "test", NULL, &both.far_channel), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.near_node, "test", NULL, &both.near_channel), 0);
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	moving_watch(&both);
	moving_connect(&both);
	moving_send_more(&both, 0, 10);
	moving_expect(&both, 10);
}

static void who_was_found_by_a_network_is_not_looked_for_on_this_machine(void)
{
	struct weft_node *other;

	setenv("WEFT_STALL_TIMEOUT", "3s", 1);
	open_with_two_addresses("fail=connect");
	unsetenv("WEFT_STALL_TIMEOUT");
	other = open_one(weft_node_name(both.far_node), "", NULL, NULL, NULL);
	/* Far stands still until near gives up the path. */
	while (!moving_send_one(&both, 10))
		moving_turn(&both);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(weft_worker_poll(both.near_worker), both.broken));
	moving_expect(&both, 11);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.on_udp || both.lost));
	CU_ASSERT_EQUAL(both.lost, 0);
	weft_node_close(&other);
	moving_close(&both);
}

/* As one that takes no more connections over RDMA for now. */
static void a_link_that_began_by_the_second_address_goes_on_by_the_first(void)
{
	open_with_two_addresses("fail=connect:1");
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.on_first));
	moving_send_more(&both, 10, 10);
	moving_expect(&both, 20);
	CU_ASSERT_EQUAL(both.on_udp + both.broken, 0);
	moving_close(&both);
}

/* Far looks for near where nobody answers, which takes it two seconds. Meanwhile near comes to far. */
static void who_looks_in_vain_for_a_peer_that_has_come_takes_the_link_that_is_there(void)
{
	struct weft_sender_opts waits;
	struct weft_sender *to_near = NULL;
	char near[48], address[96], peers[192];
	int silent = udp_silent_open(address);

	moving_init(&both);
	snprintf(near, sizeof near, "names-%d-near", (int)getpid());
	snprintf(peers, sizeof peers, "%s=%s", near, address);
	both.far_node = open_one("names-far", directory, "udp:127.0.0.1:0", peers, NULL);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(both.far_node, 0, address, sizeof address), 0);
	snprintf(peers, sizeof peers, "names-far=%s", address);
	do { /* else far would refuse near, as its own connection is to do for both */
		weft_node_close(&both.near_node);
		both.near_node = open_one(near, "", NULL, peers, NULL);
	} while (weft_node_incarnation(both.near_node) < weft_node_incarnation(both.far_node));
	both.far_worker = weft_node_worker(both.far_node, 0);
	both.near_worker = weft_node_worker(both.near_node, 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.far_node, "test", NULL, &both.far_channel), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(both.near_node, "test", NULL, &both.near_channel), 0);
	weft_channel_handle(both.far_channel, moving_on_message, &both);
	weft_channel_handle(both.near_channel, moving_on_message, &both);
	weft_sender_opts_init(&waits, sizeof waits);
	waits.wait_for_peer = true;
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(both.far_worker, both.far_channel, near, &waits, &to_near), 0);
	moving_connect(&both);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, weft_sender_status(to_near) == 0));
	weft_sender_close(&to_near);
	moving_close(&both);
	close(silent);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_new_sender_goes_to_the_peer_that_is_there),
		SUITE_CASE(who_was_found_by_a_network_is_not_looked_for_on_this_machine),
		SUITE_CASE(a_link_that_began_by_the_second_address_goes_on_by_the_first),
		SUITE_CASE(who_looks_in_vain_for_a_peer_that_has_come_takes_the_link_that_is_there),
	};
	int rc;

	if (!mkdtemp(directory))
		return 1;
	rc = suite_main("move names", cases, SUITE_COUNT(cases), argc, argv);
	rmdir(directory);
	return rc;
}
