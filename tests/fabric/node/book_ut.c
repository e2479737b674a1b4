/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a node which runs can be told where its peers are, and can find out who is at an address. Each node has a runtime
 * directory of its own, so that none meets another but over the network.
 */
#include "fault.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/weft.h>

#define LOOPBACK "udp:127.0.0.1:0"

struct side {
	char directory[32], address[128];
	struct weft_node *node;
	struct weft_channel *channel;
	_Atomic unsigned int received;
};

static struct side near, far;
static _Atomic unsigned int complaints;

static void count_complaint(enum weft_log_level level, const char *component, const char *line, void *user)
{
	if (strncmp(line, "degraded", 8) == 0)
		return;
	weft_log_to_stderr(level, component, line, user);
	complaints++;
}

static void count_message(struct weft_rx *rx, void *user)
{
	((struct side *)user)->received++;
	if (rx->is_request)
		weft_reply(rx, "", 0);
}

/* The test turns the near one; others turn by themselves. */
static void open_side(struct side *side, const char *name, bool shares)
{
	struct weft_node_opts opts;

	*side = (struct side){.directory = "/tmp/weft-book-XXXXXX"};
	CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(side->directory));
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.runtime_dir = side->directory;
	opts.worker_count = side != &near;
	opts.listen = shares ? "member:" : LOOPBACK;
	opts.share = shares ? LOOPBACK : "none";
	opts.security = shares ? "none" : "";
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &side->node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(side->node, "test", NULL, &side->channel), 0);
	weft_channel_handle(side->channel, count_message, side);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(side->node, 0, side->address, sizeof side->address), 0);
}

static void close_side(struct side *side)
{
	weft_node_close(&side->node);
	CU_ASSERT_EQUAL(rmdir(side->directory), 0);
}

static void turn(void)
{
	struct weft_worker *worker = weft_node_worker(near.node, 0);

	weft_worker_turn(worker, weft_worker_now(worker) + 1000000);
}

static struct weft_sender *sender_to(const char *peer, bool waits)
{
	struct weft_sender_opts opts;
	struct weft_sender *sender;

	weft_sender_opts_init(&opts, sizeof opts);
	opts.wait_for_peer = waits;
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(weft_node_worker(near.node, 0), near.channel, peer, &opts, &sender), 0);
	return sender;
}

static void reaches_far(struct weft_sender *sender)
{
	unsigned int before = far.received;

	CU_ASSERT(PATIENCE_UNTIL(turn(), weft_send(sender, "x", 1) != -WEFT_EAGAIN));
	CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), far.received > before || weft_sender_status(sender) < 0));
	CU_ASSERT_EQUAL(weft_sender_status(sender), 0);
}

static void answers_at(const char *made_up, const char *address, const char *name)
{
	struct weft_sender *sender;

	CU_ASSERT_EQUAL_FATAL(weft_node_set_peer(near.node, made_up, address), 0);
	sender = sender_to(made_up, true);
	CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), weft_sender_stranger(sender)));
	CU_ASSERT_STRING_EQUAL(weft_sender_stranger(sender), name);
	weft_sender_close(&sender);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, made_up, NULL), 0);
}

/* Its names share their pages, and the chains of all others. */
static void *keep_writing(void *ends)
{
	char name[32];

	for (unsigned int i = 0; i < 2000 || !*(_Atomic bool *)ends; i++) {
		snprintf(name, sizeof name, "other-%u", i % 500);
		if (weft_node_set_peer(near.node, name, i % 3 ? "udp:127.0.0.1:9" : NULL) < 0 ||
		    (i == 1000 && weft_node_set_peer(near.node, "far", far.address) < 0))
			abort();
	}
	return NULL;
}

static void a_sender_that_waits_takes_the_address_that_another_thread_puts_right(void)
{
	struct weft_sender *sender;
	_Atomic bool ends = false;
	pthread_t writer;

	open_side(&near, "near", false);
	open_side(&far, "far", false);
	sender = sender_to("far", true);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", near.address), 0);
	CU_ASSERT(PATIENCE_UNTIL(turn(), weft_sender_stranger(sender)));
	CU_ASSERT_EQUAL_FATAL(pthread_create(&writer, NULL, keep_writing, &ends), 0);
	reaches_far(sender);
	ends = true;
	pthread_join(writer, NULL);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", NULL), 0);
	reaches_far(sender); /* its link stands */
	close_side(&near);
	close_side(&far);
}

static void what_is_forgotten_is_not_tried_and_what_is_refused_changes_nothing(void)
{
	char addresses[200];

	open_side(&near, "near", false);
	open_side(&far, "far", false);
	fault_arm(0);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", far.address), -WEFT_ENOMEM);
	CU_ASSERT(fault_disarm());
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", far.address), 0);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", NULL), 0);
	CU_ASSERT_EQUAL(weft_sender_wait(sender_to("far", false), patience_end_ns()), -WEFT_ECONNREFUSED);

	snprintf(addresses, sizeof addresses, "verbs:127.0.0.1:9+udp:[::1]:9+%s", far.address);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", addresses), 0);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", "udp:192.0.2.1:7000"), -WEFT_EACCES);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", "verbs:127.0.0.1:9"), -WEFT_ENODEV);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", "udp:[::1]:9"), -WEFT_ENODEV);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", "udp:127.0.0.1:9+nonsense"), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", LOOPBACK), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "no name", far.address), -WEFT_EINVAL);
	reaches_far(sender_to("far", true));
	close_side(&near);
	close_side(&far);
}

static void set_many(unsigned int first, unsigned int count, const char *addresses)
{
	char name[32];

	for (unsigned int i = first; i < first + count; i++) {
		snprintf(name, sizeof name, "peer-%u", i);
		CU_ASSERT_EQUAL_FATAL(weft_node_set_peer(near.node, name, addresses), 0);
	}
}

static void one_peer_is_found_among_ten_thousand_and_removed_ones_are_not(void)
{
	open_side(&near, "near", false);
	open_side(&far, "far", false);
	set_many(0, 10000, far.address);
	set_many(0, 5000, NULL);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", far.address), 0);
	set_many(10000, 5000, far.address); /* these reuse the slots */
	reaches_far(sender_to("far", false));
	CU_ASSERT_EQUAL(weft_sender_wait(sender_to("peer-4999", false), patience_end_ns()), -WEFT_ECONNREFUSED);
	CU_ASSERT_EQUAL(weft_sender_wait(sender_to("peer-5000", false), patience_end_ns()), -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(weft_sender_wait(sender_to("peer-14999", false), patience_end_ns()), -WEFT_EUNREACHABLE);
	close_side(&near);
	close_side(&far);
}

/* Names that need a name server are in tests/system/test_names.py. */
static void a_host_name_and_white_space_are_taken(void)
{
	static const char *const wrong[] = {"udp:localhost:0",  "udp:localhost:65536", "udp:localhost",    "udp:a..b:9",
					    "udp:10.0.0.256:9", "udp:10.1:9",          "udp:0x7f000001:9", "udp:a b:9"};
	char addresses[200];

	open_side(&near, "near", false);
	open_side(&far, "far", false);
	snprintf(addresses, sizeof addresses, " verbs:localhost:9 + udp:localhost%s\n", strrchr(far.address, ':'));
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", addresses), 0);
	for (size_t i = 0; i < SUITE_COUNT(wrong); i++)
		CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", wrong[i]), -WEFT_EINVAL);
	reaches_far(sender_to("far", false));
	close_side(&near);
	close_side(&far);
}

static void ask_who_is_there(bool near_shares, bool far_shares)
{
	struct weft_sender *sender;

	open_side(&near, "near", near_shares);
	open_side(&far, "far", far_shares);
	complaints = 0;
	answers_at(WEFT_SWITCH_ANYONE "1", near.address, "near");
	answers_at(WEFT_SWITCH_ANYONE "2", far.address, "far");
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", far.address), 0);
	sender = sender_to("far", false);
	reaches_far(sender);
	answers_at(WEFT_SWITCH_ANYONE "3", far.address, "far");
	reaches_far(sender);
	CU_ASSERT_EQUAL(complaints, 0);
	close_side(&near);
	close_side(&far);
}

static void who_is_at_an_address_is_found_out_quietly_and_without_harm_to_a_link(void)
{
	ask_who_is_there(false, false);
}

static void so_it_is_where_either_is_on_a_shared_network(void)
{
	ask_who_is_there(true, false);
	ask_who_is_there(false, true);
}

struct shunning {
	bool shunned, done;
};

static void shun_who_replies(struct weft_rx *reply, int status, void *user)
{
	struct shunning *shunning = user;

	CU_ASSERT(status == 0 && weft_rx_shun(reply, shunning->shunned));
	shunning->done = true;
}

static void ask_and_shun(struct weft_sender *sender, bool shunned)
{
	struct shunning shunning = {.shunned = shunned};

	CU_ASSERT_FATAL(
		PATIENCE_UNTIL(turn(), !weft_request(sender, "", 0, WEFT_NEVER, shun_who_replies, &shunning, NULL)));
	CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), shunning.done));
}

static void of_two_with_one_name_new_senders_keep_off_the_one_that_is_shunned(void)
{
	struct weft_sender *first;
	static struct side twin;

	open_side(&near, "near", false);
	open_side(&far, "far", false);
	open_side(&twin, "far", false);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", twin.address), 0);
	first = sender_to("far", true);
	ask_and_shun(first, true);
	CU_ASSERT_EQUAL(weft_node_set_peer(near.node, "far", far.address), 0);
	ask_and_shun(sender_to("far", true), true);
	CU_ASSERT(twin.received == 1 && far.received == 1);
	ask_and_shun(first, false);
	ask_and_shun(sender_to("far", true), false);
	CU_ASSERT(twin.received == 3 && far.received == 1);
	close_side(&near);
	close_side(&twin);
	close_side(&far);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_sender_that_waits_takes_the_address_that_another_thread_puts_right),
		SUITE_CASE(what_is_forgotten_is_not_tried_and_what_is_refused_changes_nothing),
		SUITE_CASE(one_peer_is_found_among_ten_thousand_and_removed_ones_are_not),
		SUITE_CASE(a_host_name_and_white_space_are_taken),
		SUITE_CASE(who_is_at_an_address_is_found_out_quietly_and_without_harm_to_a_link),
		SUITE_CASE(so_it_is_where_either_is_on_a_shared_network),
		SUITE_CASE(of_two_with_one_name_new_senders_keep_off_the_one_that_is_shunned),
	};

	weft_log_set_sink(count_complaint, WEFT_LOG_WARN, NULL);
	return suite_main("the book of a node", cases, SUITE_COUNT(cases), argc, argv);
}
