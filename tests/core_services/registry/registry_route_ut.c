/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/route.h on one machine; tests/apps/registry_test has two.
 */
#include "party.h"

#include <signal.h>
#include <sys/wait.h>

static struct party *caller, *a, *b;
static struct weft_route_opts opts;
static struct weft_route *route;
static unsigned int answered, failed, readies;

static void on_ready(struct weft_route *ready, void *user)
{
	(void)ready, (void)user;
	readies++;
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply, (void)user;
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
}

static void open_route(void)
{
	weft_route_close(&route);
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &route), 0);
}

static void end(void)
{
	weft_route_close(&route);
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

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_route_follows_a_unique_name_to_its_next_owner),
		SUITE_CASE(requests_go_round_or_by_weight_to_those_that_fit),
		SUITE_CASE(a_slow_instance_is_avoided_and_a_draining_one_finishes),
		SUITE_CASE(a_full_route_says_when_there_is_room_and_a_closed_one_ends_its_requests),
		SUITE_CASE(of_more_instances_than_it_uses_the_next_moves_up),
	};

	return parties_main("registry_route", cases, SUITE_COUNT(cases), argc, argv);
}
