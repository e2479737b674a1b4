/* SPDX-License-Identifier: Apache-2.0 */
/* Broadcasts and gets whose sources are overloaded. The test stands in for the client. */
#include "cache_world.h"
#include "transfer/fetch.h"

static struct cache_remote_request request;
static unsigned int failures_left;
static int result;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(weft__remote_request_done) __wrap_weft__remote_request_done;
__typeof__(weft__remote_request_wants_progress) __wrap_weft__remote_request_wants_progress;

void __wrap_weft__remote_request_done(struct cache_remote_request *remote, int status, uint64_t host_count)
{
	(void)remote, (void)host_count;
	result = status;
}

bool __wrap_weft__remote_request_wants_progress(const struct cache_remote_request *remote)
{
	(void)remote;
	return false;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static bool fail_fetch(void *user)
{
	struct cache_fetch *fetch = weft__fetch_find(caches.of[1].cluster, &request.id, 0);

	if (fetch && failures_left) {
		failures_left--;
		weft__fetch_end(fetch, -WEFT_EUNREACHABLE);
	}
	await_threads(user);
	return result != -WEFT_EAGAIN;
}

static int broadcast(unsigned int failures)
{
	open_caches();
	request = (struct cache_remote_request){.id = put(0, 1, false), .members = ""};
	failures_left = failures;
	result = -WEFT_EAGAIN;
	weft__cache_broadcast_start(caches.of[0].cluster, &request);
	weft_simulation_run(world.simulation, weft_clock_now(world.clock) + 60 * SECOND, fail_fetch, NULL);
	CU_ASSERT_EQUAL(failures_left, 0);
	CU_ASSERT_EQUAL(has_blob(1, &request.id), result == 0);
	CU_ASSERT_TRUE(has_blob(2, &request.id));
	close_caches();
	return result;
}

static void a_receiver_that_reaches_no_source_is_asked_three_more_times(void)
{
	CU_ASSERT_EQUAL(broadcast(3), 0);
	CU_ASSERT_EQUAL(broadcast(4), -WEFT_EUNREACHABLE);
}

static void a_source_with_a_full_queue_is_awaited(void)
{
	const unsigned int other_requests = 4096;

	open_caches();
	request = (struct cache_remote_request){.id = put(0, 1, false)};
	result = -WEFT_EAGAIN;
	caches.of[0].cluster->queued_count += other_requests;
	weft__cache_get_start(caches.of[1].cluster, &request);
	pass(20 * SECOND);
	CU_ASSERT_EQUAL(result, -WEFT_EAGAIN);
	caches.of[0].cluster->queued_count -= other_requests;
	UNTIL(SECOND, result == 0);
	close_caches();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_receiver_that_reaches_no_source_is_asked_three_more_times),
		SUITE_CASE(a_source_with_a_full_queue_is_awaited),
	};

	return suite_main("cache_broadcast", cases, SUITE_COUNT(cases), argc, argv);
}
