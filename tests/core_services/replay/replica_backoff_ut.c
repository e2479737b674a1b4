/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long a backup waits for a silent primary after a replica has turned out to be only slow. All times are virtual.
 */
#include "replay/replication/replica.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define SECOND UINT64_C(1000000000)

enum { SELF = 1, PRIMARY, SLOW };

static struct log_replica replica;

/* In small steps, because a replica discounts its own pauses. */
static void pass(uint64_t duration_ns)
{
	for (uint64_t end_ns = replica.now_ns + duration_ns; replica.now_ns < end_ns;)
		weft__replication_set_time(&replica, replica.now_ns + SECOND / 10);
}

static bool tolerates_silence(uint64_t duration_ns)
{
	replica.primary_heard_ns = replica.now_ns;
	pass(duration_ns);
	return weft__replication_has_primary(&replica);
}

static void the_longer_timeout_lasts_for_a_minute(void)
{
	const struct replica_config config = {.version = 1,
					      .recorders = {SELF, PRIMARY, SLOW},
					      .view = {.epoch = 2, .primary = PRIMARY}};
	const struct replica_status slow = {.recorder = SLOW, .epoch = 1};

	replica = (struct log_replica){.recorder = SELF, .now_ns = 1000 * SECOND};
	weft__replication_configure(&replica, &config);
	weft__replication_receive_status(&replica, &slow);
	CU_ASSERT(!tolerates_silence(2 * SECOND));
	weft__replication_receive_status(&replica, &slow);
	pass(57 * SECOND);
	CU_ASSERT(tolerates_silence(2 * SECOND));
	pass(2 * SECOND);
	CU_ASSERT(tolerates_silence(SECOND));
	CU_ASSERT(!tolerates_silence(2 * SECOND));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_longer_timeout_lasts_for_a_minute),
	};

	return suite_main("replica backoff", cases, SUITE_COUNT(cases), argc, argv);
}
