/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A local requester that holds large replies cannot take the server's last buffers.
 */
#include "fabric/pair.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MIB ((size_t)1 << 20)
#define LIMIT_BYTES (128 * MIB)
#define REPLIES 28u /* of 1 MiB: less than the requester's quota */

static struct pair pair;
static struct weft_loan *kept[REPLIES];
static unsigned int handled, kept_count;

static void on_request(struct weft_rx *rx, void *user)
{
	static char reply[MIB];

	(void)user;
	CU_ASSERT_EQUAL(weft_reply(rx, reply, sizeof reply), 0);
	handled++;
}

static void keep(struct weft_rx *reply, int status, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL_FATAL(status, 0);
	CU_ASSERT_EQUAL_FATAL(weft_rx_keep(reply, &kept[kept_count++]), 0);
}

static struct weft_loan *server_loan(size_t len_bytes)
{
	struct weft_loan *loan = NULL;

	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, weft_loan_get(pair.far_worker, len_bytes, &loan) != -WEFT_EAGAIN));
	CU_ASSERT_PTR_NOT_NULL_FATAL(loan);
	return loan;
}

static void replies_wait_for_the_last_quarter_of_the_pool(void)
{
	struct weft_loan *others, *bystander;

	pair_open_memory(&pair, NULL, LIMIT_BYTES);
	weft_channel_handle(pair.far_channel, on_request, NULL);
	pair_connect(&pair);
	others = server_loan(LIMIT_BYTES / 4 * 3 - 4 * MIB);
	for (unsigned int i = 0; i < REPLIES; i++)
		CU_ASSERT_TRUE_FATAL(
			PAIR_UNTIL(&pair, weft_request(pair.sender, "?", 1, WEFT_NEVER, keep, NULL, NULL) == 0));
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count >= 3));
	bystander = server_loan(12 * MIB);
	for (unsigned int i = 0; i < 2000; i++)
		pair_turn(&pair);
	CU_ASSERT(kept_count <= 5);
	weft_loan_release(bystander);
	weft_loan_release(others);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, kept_count == REPLIES));
	CU_ASSERT_EQUAL(handled, REPLIES);
	while (kept_count)
		weft_loan_release(kept[--kept_count]);
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(replies_wait_for_the_last_quarter_of_the_pool),
	};

	return suite_main("unread_replies", cases, SUITE_COUNT(cases), argc, argv);
}
