/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/route.h on one machine; tests/apps/registry_test has two.
 */
#include "client/route.h"
#include "party.h"
#include "seed.h"

#include <signal.h>
#include <sys/wait.h>
#include <weft_internal/requests.h>

static struct party *caller, *a, *b;
static struct weft_route_opts opts;
static struct weft_route *route;
static struct weft_guard_opts guard_opts;
static int last_status;
static unsigned int answered, failed, readies;

static void on_ready(struct weft_route *ready, void *user)
{
	(void)ready, (void)user;
	readies++;
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply, (void)user;
	last_status = status;
	++*(status == 0 ? &answered : &failed);
}

static void begin(enum weft_pick policy)
{
	parties_begin();
	caller = party_open(0), a = party_open(0), b = party_open(0);
	answered = failed = readies = 0;
	weft_route_opts_init(&opts, sizeof opts);
	opts.policy = policy;
	opts.filter = available;
	opts.on_ready = on_ready;
	weft_guard_opts_init(&guard_opts, sizeof guard_opts);
	guard_opts.backoff_ns = MS;
}

static void open_route(void)
{
	weft_route_close(&route);
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &route), 0);
}

static void end(void)
{
	weft_route_close(&route);
	weft_guard_close(&opts.guard);
	parties_end();
}

/* A token, or an error. */
static int64_t pick(void)
{
	struct weft_sender *sender;
	uint64_t token;
	int rc = weft_route_pick(route, &sender, &token);

	return rc < 0 ? rc : (int64_t)token;
}

static void join(struct party *party)
{
	int64_t token = (int64_t)party_register(party, "it");

	EVENTUALLY(pick() == token);
}

static int request(void)
{
	return weft_route_request(route, "?", 1, WEFT_NEVER, on_reply, NULL, NULL);
}

/* One after the other: each is answered or held before the next. */
static void call(unsigned int count)
{
	while (count--) {
		unsigned int before = answered + a->held_count;

		EVENTUALLY(request() == 0);
		EVENTUALLY(answered + a->held_count > before);
	}
}

static void a_route_follows_a_unique_name_to_its_next_owner(void)
{
	pid_t pid;

	begin(WEFT_PICK_OLDEST);
	opts.filter = registered;
	open_route();
	EVENTUALLY(pick() == -WEFT_ENOENT);
	CU_ASSERT_EQUAL(weft_route_wait(route, 0), -WEFT_ETIMEDOUT);
	pid = party_spawn(0, "it", caller);
	EVENTUALLY(readies);
	call(1);
	kill(pid, SIGSTOP);
	waitpid(pid, NULL, WUNTRACED);
	CU_ASSERT_EQUAL(request(), 0);
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
	a->opts.unique = true;
	join(a);
	call(1);
	EVENTUALLY(failed == 1);
	CU_ASSERT_EQUAL(a->asked, 1);
	end();
}

static void requests_go_round_or_by_weight_to_those_that_fit(void)
{
	unsigned int to_b = 0;
	int64_t token;

	begin(WEFT_PICK_ROUND_ROBIN);
	opts.filter.tags = a->opts.tags = b->opts.tags = "blue";
	party_register(caller, "it");
	open_route();
	join(a), join(b);
	call(10);
	CU_ASSERT(a->asked == 5 && b->asked == 5);

	opts.policy = WEFT_PICK_WEIGHTED;
	b->opts.weight = 3 * a->opts.weight;
	token = (int64_t)party_register(b, "it");
	open_route();
	join(a), join(b);
	for (int i = 0; i < 10000; i++)
		to_b += pick() == token;
	CU_ASSERT(to_b > 7000 && to_b < 8000);
	end();
}

/* The successor has no handler at first, so the route cannot connect to it. */
static void a_draining_instance_serves_for_a_while_if_its_successor_is_not_connected(void)
{
	uint64_t token, start_ns;

	begin(WEFT_PICK_ROUND_ROBIN);
	open_route();
	join(a);
	token = (uint64_t)pick();
	weft_channel_handle(b->channel, NULL, NULL);
	start_ns = weft_clock_now(weft_clock_real());
	party_register(b, "it");
	CU_ASSERT_EQUAL(weft_registry_drain(caller->control, "it", token, true, patience_end_ns()), 0);
	EVENTUALLY(pick() == -WEFT_EAGAIN);
	CU_ASSERT(weft_clock_now(weft_clock_real()) - start_ns > 400 * MS); /* a stall only adds to it */
	end();
}

static void a_slow_instance_is_avoided_and_a_draining_one_finishes(void)
{
	begin(WEFT_PICK_LEAST_OUTSTANDING);
	open_route();
	join(a);
	a->holds = true;
	call(1);
	join(b);
	call(20);
	CU_ASSERT(a->asked == 1 && b->asked == 20);
	CU_ASSERT_EQUAL(weft_registry_drain(caller->control, "it", 0, true, patience_end_ns()), 0);
	EVENTUALLY(pick() == -WEFT_ENOENT);
	party_release(a);
	EVENTUALLY(answered + failed == 21);
	CU_ASSERT_EQUAL(failed, 0);
	end();
}

static void drain_under_a_picked_request(void)
{
	struct weft_sender *sender;

	begin(WEFT_PICK_ROUND_ROBIN);
	open_route();
	join(a);
	a->holds = true;
	CU_ASSERT_EQUAL_FATAL(weft_route_pick(route, &sender, NULL), 0);
	CU_ASSERT_EQUAL(weft_request(sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL), 0);
	EVENTUALLY(a->held_count == 1);
	CU_ASSERT_EQUAL(weft_registry_drain(caller->control, "it", 0, true, patience_end_ns()), 0);
	EVENTUALLY(pick() == -WEFT_ENOENT);
}

static void a_draining_instance_answers_the_requests_of_a_picked_sender(void)
{
	drain_under_a_picked_request();
	party_release(a);
	EVENTUALLY(answered + failed == 1 && weft_list_empty(&route->targets));
	CU_ASSERT_EQUAL(failed, 0);
	end();
}

static void a_picked_request_ends_when_its_instance_has_left(void)
{
	drain_under_a_picked_request();
	CU_ASSERT_EQUAL(weft_registry_unregister(a->control, "it", patience_end_ns()), 0);
	EVENTUALLY(failed == 1);
	CU_ASSERT_EQUAL(last_status, -WEFT_ECLOSED);
	party_release(a);
	end();
}

static void a_full_route_says_when_there_is_room_and_a_closed_one_ends_its_requests(void)
{
	begin(WEFT_PICK_NEAREST);
	opts.requests_max = 2;
	open_route();
	join(a);
	a->holds = true;
	call(2);
	CU_ASSERT_EQUAL(request(), -WEFT_EAGAIN);
	readies = 0;
	party_release(a);
	EVENTUALLY(readies && answered == 2);
	a->holds = true;
	call(2);
	weft_route_close(&route);
	EVENTUALLY(failed == 2);
	end();
}

static void requests_pass_over_an_instance_whose_window_is_full(void)
{
	static const char large[900000];

	begin(WEFT_PICK_ROUND_ROBIN);
	opts.requests_max = 4096;
	open_route();
	join(a);
	CU_ASSERT_EQUAL(weft_route_request(route, large, sizeof large, WEFT_NEVER, on_reply, NULL, NULL), 0);
	EVENTUALLY(answered == 1);
	join(b);
	for (struct weft_sender *sender = NULL; !sender || weft__sender_readiness(sender) != WEFT__SENDER_FULL;) {
		CU_ASSERT_FATAL(sender || weft_route_pick(route, &sender, NULL) == 0);
		CU_ASSERT_EQUAL_FATAL(weft__request_or_queue(sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL), 0);
	}
	for (unsigned int i = 0; i < 1024; i++)
		CU_ASSERT_EQUAL(request(), 0);
	CU_ASSERT_EQUAL(request(), -WEFT_EAGAIN);
	CU_ASSERT_EQUAL(weft_route_wait(route, 0), -WEFT_ETIMEDOUT);
	EVENTUALLY(answered == 1 + 2 * 1024);
	end();
}

static void of_more_instances_than_it_uses_the_next_moves_up(void)
{
	int64_t next;

	begin(WEFT_PICK_OLDEST);
	party_register(a, "it");
	next = (int64_t)party_register(b, "it");
	open_route();
	call(3);
	CU_ASSERT_EQUAL(a->asked, 3);
	CU_ASSERT_EQUAL(weft_registry_unregister(a->control, "it", patience_end_ns()), 0);
	EVENTUALLY(pick() == next);
	end();
}

static const struct weft_guard_counters *open_guarded_route(void)
{
	CU_ASSERT_EQUAL_FATAL(weft_guard_open("it", &guard_opts, &opts.guard), 0);
	open_route();
	join(a);
	return weft_guard_stats(opts.guard);
}

static int request_with_retries(void)
{
	return weft_route_request_retry(route, "?", 1, WEFT_NEVER, on_reply, NULL);
}

/* Returns the status of the last. */
static int complete(int (*start)(void), unsigned int count)
{
	while (count--) {
		unsigned int before = answered + failed;

		CU_ASSERT_EQUAL_FATAL(start(), 0);
		EVENTUALLY(answered + failed > before);
	}
	return last_status;
}

static void a_failing_instance_is_ejected_but_not_the_last_one(void)
{
	const struct weft_guard_counters *stats;

	begin(WEFT_PICK_ROUND_ROBIN);
	guard_opts.eject_failures = 2;
	guard_opts.open_ns = guard_opts.open_max_ns = 10 * PATIENCE_NS;
	guard_opts.retries_max = 1;
	stats = open_guarded_route();
	join(b);
	a->refusal = -WEFT_ENOENT; /* an answer, not a failure */
	complete(request_with_retries, 6);
	CU_ASSERT(failed == 3 && stats->failed == 0 && stats->retries == 0);
	a->refusal = -WEFT_EIO;
	complete(request_with_retries, 10);
	CU_ASSERT(failed == 3 && a->asked == 5 && stats->ejections == 1 && stats->retries == 2);
	b->refusal = -WEFT_EBUSY;
	CU_ASSERT_EQUAL(complete(request_with_retries, 3), -WEFT_EBUSY);
	complete(request, 1);
	CU_ASSERT(a->asked == 5 && stats->ejections == 1 && stats->retries == 5);

	a->refusal = 0;
	CU_ASSERT_EQUAL(weft_registry_unregister(b->control, "it", patience_end_ns()), 0);
	EVENTUALLY(complete(request, 1) == 0);
	end();
}

static void a_route_says_when_its_guard_admits_again(void)
{
	const struct weft_guard_counters *stats;

	begin(WEFT_PICK_ROUND_ROBIN);
	guard_opts.pool_size = 1;
	guard_opts.breaker_failures = 1;
	guard_opts.open_ns = guard_opts.open_max_ns = 10 * PATIENCE_NS;
	stats = open_guarded_route();
	a->holds = true;
	call(1);
	CU_ASSERT_EQUAL(request(), -WEFT_EBUSY);
	readies = 0;
	party_release(a);
	EVENTUALLY(readies && answered);

	weft_guard_set_rate(opts.guard, 0, 1, 0);
	CU_ASSERT_EQUAL(request(), -WEFT_EQUOTA);
	readies = 0;
	weft_guard_set_rate(opts.guard, 1e9, 1, 0);
	EVENTUALLY(readies);

	a->refusal = -WEFT_EIO;
	complete(request, 1);
	CU_ASSERT(request() == -WEFT_ECONNREFUSED && stats->admitted == 2);
	end();
}

static void closing_ends_retries_and_returns_permits(void)
{
	const struct weft_guard_counters *stats;

	begin(WEFT_PICK_ROUND_ROBIN);
	open_route();
	CU_ASSERT_EQUAL(request_with_retries(), -WEFT_EINVAL);
	guard_opts.retries_max = 1;
	guard_opts.backoff_ns = guard_opts.backoff_max_ns = 86400000 * MS;
	guard_opts.seed = nth_seed(1);
	stats = open_guarded_route();
	a->refusal = -WEFT_EIO;
	CU_ASSERT_EQUAL(request_with_retries(), 0);
	EVENTUALLY(stats->retries == 1);
	a->holds = true;
	call(1);
	weft_route_close(&route);
	CU_ASSERT(failed == 1 && last_status == -WEFT_ECLOSED && stats->active == 0);
	weft_guard_close(&opts.guard);
	EVENTUALLY(failed == 2);
	end();
}

static void answer_probe(struct weft_rx *rx, void *status)
{
	if (*(int *)status < 0)
		weft_reply_error(rx, *(int *)status);
	else if (*(int *)status == 0) /* else it times out */
		weft_reply(rx, "", 0);
}

static void the_last_instance_is_kept_after_a_probe_timeout_but_not_after_a_refusal(void)
{
	struct weft_route *strict;
	struct weft_channel *health;
	struct weft_sender *sender;
	int status = 0;

	begin(WEFT_PICK_ROUND_ROBIN);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(a->node, "health", NULL, &health), 0);
	weft_channel_handle(health, answer_probe, &status);
	a->opts.probe = "health";
	a->opts.probe_timeout_ns = 100 * MS;
	open_route();
	join(a);
	status = -WEFT_EIO;
	EVENTUALLY(pick() == -WEFT_ENOENT);
	status = 0;
	call(1);

	opts.refuse_stale = true;
	opts.filter.allow_stale = false;
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &strict), 0);
	EVENTUALLY(weft_route_pick(strict, &sender, NULL) == 0);
	status = 1;
	EVENTUALLY(weft_route_pick(strict, &sender, NULL) == -WEFT_ENOENT);
	weft_route_close(&strict);
	CU_ASSERT_EQUAL(complete(request, 5), 0);
	join(b);
	call(4);
	CU_ASSERT_EQUAL(b->asked, 4);
	end();
}

static void an_old_timeout_does_not_count_against_an_expired_instance(void)
{
	begin(WEFT_PICK_ROUND_ROBIN);
	open_route();
	join(a);
	a->holds = true;
	EVENTUALLY(weft_route_request(route, "?", 1, weft_clock_now(weft_clock_real()) + MS, on_reply, NULL, NULL) ==
		   0);
	EVENTUALLY(failed == 1);
	CU_ASSERT_NOT_EQUAL(route->chosen[0]->waiting_ns, 0);
	weft_control_close(&a->control);
	EVENTUALLY(route->chosen[0]->fallback);
	CU_ASSERT_EQUAL(route->chosen[0]->waiting_ns, 0);
	EVENTUALLY(pick() == -WEFT_ENOENT);
	end();
}

/* Each probe is answered only when the next one comes, which is after its timeout. */
static void an_instance_that_answers_its_probes_late_is_healthy(void)
{
	begin(WEFT_PICK_ROUND_ROBIN);
	a->opts.probe = PARTY_CHANNEL;
	a->opts.probe_timeout_ns = 50 * MS;
	a->opts.probe_failures = 10;
	a->holds = true;
	party_register(a, "it");
	while (!token_of(caller, "it", &available)) {
		CU_ASSERT_FATAL(a->asked < 200);
		EVENTUALLY(a->held_count > 1);
		weft_call_reply(a->held[a->held_count - 2], 0, "", 0);
		a->held[a->held_count - 2] = a->held[a->held_count - 1];
		a->held_count--;
	}
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_route_follows_a_unique_name_to_its_next_owner),
		SUITE_CASE(requests_go_round_or_by_weight_to_those_that_fit),
		SUITE_CASE(a_draining_instance_serves_for_a_while_if_its_successor_is_not_connected),
		SUITE_CASE(a_slow_instance_is_avoided_and_a_draining_one_finishes),
		SUITE_CASE(a_draining_instance_answers_the_requests_of_a_picked_sender),
		SUITE_CASE(a_picked_request_ends_when_its_instance_has_left),
		SUITE_CASE(a_full_route_says_when_there_is_room_and_a_closed_one_ends_its_requests),
		SUITE_CASE(requests_pass_over_an_instance_whose_window_is_full),
		SUITE_CASE(of_more_instances_than_it_uses_the_next_moves_up),
		SUITE_CASE(a_failing_instance_is_ejected_but_not_the_last_one),
		SUITE_CASE(a_route_says_when_its_guard_admits_again),
		SUITE_CASE(closing_ends_retries_and_returns_permits),
		SUITE_CASE(the_last_instance_is_kept_after_a_probe_timeout_but_not_after_a_refusal),
		SUITE_CASE(an_old_timeout_does_not_count_against_an_expired_instance),
		SUITE_CASE(an_instance_that_answers_its_probes_late_is_healthy),
	};

	return parties_main("registry_route", cases, SUITE_COUNT(cases), argc, argv);
}
