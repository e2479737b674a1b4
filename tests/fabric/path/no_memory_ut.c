/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fails each allocation and system call in turn while a node opens a network and connects over it, with and without encryption.
 */
#include "fabric/pair.h"
#include "fault.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdlib.h>

static void a_network_that_cannot_be_opened_leaks_nothing(void)
{
	struct weft_node *node = NULL;
	struct weft_node_opts opts;
	unsigned int failures = 0;
	bool has_struck = true;

	weft_node_opts_init(&opts, sizeof opts);
	opts.listen = "udp:127.0.0.1:0";
	opts.worker_count = 0;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0); /* creates what the process keeps */
	weft_node_close(&node);
	for (unsigned int skip = 0; has_struck; skip++) {
		unsigned long kept = fault_count_kept();
		int rc;

		weft_set_error_static(0, "");
		fault_arm(skip);
		rc = weft_node_open(&opts, &node);
		has_struck = fault_disarm();
		CU_ASSERT_TRUE(rc == 0 ? node != NULL : has_struck && !node && *weft_last_error());
		failures += rc < 0;
		weft_node_close(&node);
		CU_ASSERT_TRUE(fault_keeps_only(kept));
	}
	CU_ASSERT_TRUE(failures > 20);
}

static void on_message(struct weft_rx *rx, void *has_arrived)
{
	*(bool *)has_arrived = rx->len_bytes == 1;
}

/* Returns whether a call has failed. A failure may end the link and lose a message, so it keeps sending. */
static bool connect_with_fault(unsigned int skip)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = true};
	bool has_arrived = false, has_struck;
	struct pair pair;

	pair_open(&pair, NULL);
	weft_channel_handle(pair.far_channel, on_message, &has_arrived);
	fault_arm_everywhere(skip);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_sender_open(pair.near_worker, pair.near_channel,
								weft_node_name(pair.far), &opts, &pair.sender) == 0));
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, (weft_send(pair.sender, "x", 1), has_arrived)));
	has_struck = fault_disarm();
	pair_close(&pair);
	return has_struck;
}

static void a_sender_connects_whichever_call_fails(void)
{
	unsigned int skip = 0;

	setenv("PAIR_NET", "udp", 1);
	while (connect_with_fault(skip))
		skip++;
	CU_ASSERT_TRUE(skip > 5);
}

static void so_does_an_encrypted_one(void)
{
	setenv("PAIR_KEY", "1", 1);
	a_sender_connects_whichever_call_fails();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_network_that_cannot_be_opened_leaks_nothing),
		SUITE_CASE(a_sender_connects_whichever_call_fails),
		SUITE_CASE(so_does_an_encrypted_one),
	};

	return suite_main("paths without memory", cases, SUITE_COUNT(cases), argc, argv);
}
