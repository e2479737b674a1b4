/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/guard.h and the division of a shared rate, in virtual time.
 */
#include "coordination/guard_share.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/guard.h>
#include <weft/random.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)

static struct weft_guard_opts opts;
static struct weft_guard *guard;
static uint64_t now_ns;
static unsigned int events[WEFT_GUARD_RESTORED + 1];

static void count_event(enum weft_guard_event event, const char *peer, void *user)
{
	(void)peer, (void)user;
	events[event]++;
}

static void begin(void)
{
	weft_guard_opts_init(&opts, sizeof opts);
	opts.seed = suite_seed() | 1;
	now_ns = SECOND;
	events[WEFT_GUARD_OPENED] = events[WEFT_GUARD_CLOSED] = 0;
}

static void open_guard(void)
{
	CU_ASSERT_EQUAL_FATAL(weft_guard_open("test", &opts, &guard), 0);
	weft_guard_on_event(guard, count_event, NULL);
}

static struct weft_permit acquire(void)
{
	struct weft_permit permit = {0};

	CU_ASSERT_EQUAL_FATAL(weft_guard_acquire(guard, &permit, now_ns), 0);
	return permit;
}

static int call(enum weft_outcome outcome)
{
	struct weft_permit permit = {0};
	int rc = weft_guard_acquire(guard, &permit, now_ns);

	if (rc == 0)
		weft_guard_release(guard, &permit, outcome, now_ns);
	return rc;
}

static void the_breaker_opens_after_failures_in_a_row_and_backs_off(void)
{
	static const uint64_t intervals_s[] = {1, 2, 4, 5, 5};

	begin();
	opts.breaker_failures = 2;
	opts.open_max_ns = 5 * SECOND;
	open_guard();
	for (int i = 0; i < 10; i++)
		CU_ASSERT(call(WEFT_OUTCOME_FAILURE) == 0 && call(WEFT_OUTCOME_CANCELED) == 0 &&
			  call(WEFT_OUTCOME_SUCCESS) == 0);
	call(WEFT_OUTCOME_FAILURE);
	for (size_t i = 0; i < SUITE_COUNT(intervals_s); i++) {
		CU_ASSERT_EQUAL(call(WEFT_OUTCOME_FAILURE), 0);
		CU_ASSERT_EQUAL(weft_guard_ready_ns(guard), now_ns + intervals_s[i] * SECOND);
		now_ns = weft_guard_ready_ns(guard) - 1;
		CU_ASSERT_EQUAL(call(WEFT_OUTCOME_SUCCESS), -WEFT_ECONNREFUSED);
		now_ns++;
	}
	CU_ASSERT_EQUAL(weft_guard_stats(guard)->breaker_open, 1);
	CU_ASSERT(call(WEFT_OUTCOME_SUCCESS) == 0 && call(WEFT_OUTCOME_FAILURE) == 0 &&
		  call(WEFT_OUTCOME_FAILURE) == 0);
	CU_ASSERT_EQUAL(weft_guard_ready_ns(guard), now_ns + SECOND);
	CU_ASSERT(events[WEFT_GUARD_OPENED] == 2 && events[WEFT_GUARD_CLOSED] == 1);
	weft_guard_close(&guard);
}

static void late_results_and_hung_trials_do_not_decide(void)
{
	struct weft_permit late, hung;

	begin();
	opts.breaker_failures = 1;
	open_guard();
	late = acquire();
	call(WEFT_OUTCOME_FAILURE);
	weft_guard_release(guard, &late, WEFT_OUTCOME_SUCCESS, now_ns);
	CU_ASSERT_EQUAL(call(WEFT_OUTCOME_SUCCESS), -WEFT_ECONNREFUSED);
	now_ns += SECOND;
	hung = acquire();
	CU_ASSERT_EQUAL(call(WEFT_OUTCOME_SUCCESS), -WEFT_ECONNREFUSED);
	now_ns += SECOND;
	CU_ASSERT_EQUAL(call(WEFT_OUTCOME_SUCCESS), 0);
	weft_guard_release(guard, &hung, WEFT_OUTCOME_FAILURE, now_ns);
	CU_ASSERT_EQUAL(call(WEFT_OUTCOME_SUCCESS), 0);
	weft_guard_close(&guard);
}

static unsigned int admitted_within(uint64_t span_ns)
{
	uint64_t end_ns = now_ns + span_ns;
	unsigned int count = 0;

	while (weft_guard_ready_ns(guard) <= end_ns) {
		if (weft_guard_ready_ns(guard) > now_ns) {
			CU_ASSERT_EQUAL_FATAL(call(WEFT_OUTCOME_SUCCESS), -WEFT_EQUOTA);
			now_ns = weft_guard_ready_ns(guard);
		}
		CU_ASSERT_EQUAL_FATAL(call(WEFT_OUTCOME_SUCCESS), 0);
		count++;
	}
	now_ns = end_ns;
	return count;
}

static void the_limiter_admits_its_burst_and_then_its_rate(void)
{
	begin();
	opts.rate = 300;
	opts.burst = 5;
	open_guard();
	CU_ASSERT_EQUAL(admitted_within(0), 5);
	CU_ASSERT_EQUAL(admitted_within(10 * SECOND + 1), 3000);
	now_ns += 3600 * SECOND;
	CU_ASSERT_EQUAL(admitted_within(0), 5);
	CU_ASSERT_EQUAL(weft_guard_set_rate(guard, 0, 1, now_ns), 0);
	CU_ASSERT_EQUAL(admitted_within(10 * SECOND), 0);
	CU_ASSERT_EQUAL(weft_guard_set_rate(guard, 0.5, 1, now_ns), 0);
	CU_ASSERT_EQUAL(admitted_within(11 * SECOND), 5);
	CU_ASSERT_EQUAL(weft_guard_set_rate(guard, 3e8, 2, now_ns), 0);
	CU_ASSERT_DOUBLE_EQUAL(admitted_within(MS / 10), 30000, 2);
	weft_guard_close(&guard);
}

static void the_pool_hands_out_each_slot_once_and_a_refusal_costs_no_token(void)
{
	struct weft_permit permits[3];

	begin();
	opts.pool_size = 3;
	opts.rate = 1;
	opts.burst = 5;
	open_guard();
	for (uint32_t i = 0; i < 3; i++) {
		permits[i] = acquire();
		CU_ASSERT_EQUAL(permits[i].slot, i);
	}
	CU_ASSERT(call(WEFT_OUTCOME_SUCCESS) == -WEFT_EBUSY && weft_guard_ready_ns(guard) == WEFT_NEVER);
	weft_guard_release(guard, &permits[0], WEFT_OUTCOME_SUCCESS, now_ns);
	weft_guard_release(guard, &permits[1], WEFT_OUTCOME_FAILURE, now_ns);
	CU_ASSERT_EQUAL(acquire().slot, 1);
	CU_ASSERT_EQUAL(acquire().slot, 0);
	CU_ASSERT_EQUAL(weft_guard_stats(guard)->active, 3);
	weft_guard_close(&guard);
}

static void retry_delays_fill_a_range_that_doubles(void)
{
	static const uint64_t bounds_ns[] = {10 * MS, 20 * MS, 40 * MS, 50 * MS};
	uint64_t least_ns[] = {SECOND, SECOND, SECOND, SECOND}, most_ns[4] = {0};

	begin();
	opts.retries_max = 4;
	opts.retry_burst = 4000;
	opts.backoff_max_ns = 50 * MS;
	open_guard();
	CU_ASSERT_EQUAL(weft_guard_retry(guard, &(struct weft_permit){0}, now_ns, now_ns), WEFT_NEVER);
	for (int round = 0; round < 1000; round++) {
		struct weft_permit permit = {0};

		for (int i = 0; i < 4; i++) {
			uint64_t delay_ns = weft_guard_retry(guard, &permit, now_ns, WEFT_NEVER) - now_ns;

			least_ns[i] = MIN(least_ns[i], delay_ns);
			most_ns[i] = MAX(most_ns[i], delay_ns);
		}
		CU_ASSERT_EQUAL(weft_guard_retry(guard, &permit, now_ns, WEFT_NEVER), WEFT_NEVER);
	}
	for (int i = 0; i < 4; i++)
		CU_ASSERT(least_ns[i] < bounds_ns[i] / 10 && most_ns[i] > bounds_ns[i] / 10 * 9 &&
			  most_ns[i] < bounds_ns[i]);
	weft_guard_close(&guard);
}

static void in_an_outage_the_budget_bounds_the_extra_load(void)
{
	begin();
	opts.retries_max = 3;
	open_guard();
	for (int i = 0; i < 1001; i++) {
		struct weft_permit permit = {0};

		do {
			CU_ASSERT_EQUAL_FATAL(weft_guard_acquire(guard, &permit, now_ns), 0);
			weft_guard_release(guard, &permit, WEFT_OUTCOME_FAILURE, now_ns);
		} while (weft_guard_retry(guard, &permit, now_ns, WEFT_NEVER) != WEFT_NEVER);
	}
	CU_ASSERT_EQUAL(weft_guard_stats(guard)->retries, 10 + 200);
	CU_ASSERT_EQUAL(weft_guard_stats(guard)->failed, 1001 + 210);
	weft_guard_close(&guard);
}

#define CHECK_REFUSED(field, value)                                                                                  \
	(begin(), opts.field = (value),                                                                              \
	 CU_assertImplementation(weft_guard_open("test", &opts, &guard) == -WEFT_EINVAL, __LINE__, #field, __FILE__, \
				 "", CU_FALSE))

static void wrong_options_are_refused(void)
{
	CHECK_REFUSED(rate, NAN);
	CHECK_REFUSED(rate, -1);
	CHECK_REFUSED(burst, 0);
	CHECK_REFUSED(open_ns, 0);
	CHECK_REFUSED(open_max_ns, WEFT_NEVER);
	CHECK_REFUSED(backoff_ns, 2 * SECOND);
	CHECK_REFUSED(attempt_timeout_ns, WEFT_NEVER);
	CHECK_REFUSED(pool_size, UINT32_MAX);
	CU_ASSERT_EQUAL(weft_guard_open("", NULL, &guard), -WEFT_EINVAL);
}

static void shares_follow_demand(void)
{
	const uint32_t mixed[] = {0, 64, DEMAND_UNLIMITED, DEMAND_UNLIMITED}, light[] = {100, 300};

	CU_ASSERT_DOUBLE_EQUAL(share_of(1000, mixed, 4, 0), 25, 1e-6);
	CU_ASSERT_DOUBLE_EQUAL(share_of(1000, mixed, 4, 1), 64, 1e-6);
	CU_ASSERT_DOUBLE_EQUAL(share_of(1000, mixed, 4, 2), 455.5, 1e-6);
	CU_ASSERT_DOUBLE_EQUAL(share_of(1000, light, 2, 0), 400, 1e-6);
	CU_ASSERT(share_demand(0, SECOND) == 0 && share_demand(50, SECOND) == 64 &&
		  share_demand(50, SECOND / 2) == 128);
}

static void shares_add_up_to_the_rate_and_are_fair(void)
{
	struct weft_random random;
	uint32_t demands[40];

	weft_random_seed(&random, suite_seed());
	for (int round = 0; round < 1000; round++) {
		unsigned int count = 1 + (unsigned int)weft_random_below(&random, SUITE_COUNT(demands));
		double rate = 0.1 + 5000 * weft_random_unit(&random), sum = 0;

		for (unsigned int i = 0; i < count; i++)
			demands[i] = weft_random_below(&random, 20) ? (uint32_t)weft_random_below(&random, 300)
								    : DEMAND_UNLIMITED;
		for (unsigned int i = 0; i < count; i++) {
			double share = share_of(rate, demands, count, i);

			CU_ASSERT_FATAL(share > 0 && share + 1e-6 >= MIN(demands[i], rate / count));
			sum += share;
		}
		CU_ASSERT_DOUBLE_EQUAL_FATAL(sum, rate, 1e-6);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_breaker_opens_after_failures_in_a_row_and_backs_off),
		SUITE_CASE(late_results_and_hung_trials_do_not_decide),
		SUITE_CASE(the_limiter_admits_its_burst_and_then_its_rate),
		SUITE_CASE(the_pool_hands_out_each_slot_once_and_a_refusal_costs_no_token),
		SUITE_CASE(retry_delays_fill_a_range_that_doubles),
		SUITE_CASE(in_an_outage_the_budget_bounds_the_extra_load),
		SUITE_CASE(wrong_options_are_refused),
		SUITE_CASE(shares_follow_demand),
		SUITE_CASE(shares_add_up_to_the_rate_and_are_fair),
	};

	return suite_main("guard", cases, SUITE_COUNT(cases), argc, argv);
}
