/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service under open-loop load, in simulation. WEFT_TEST_SEED chooses other runs.
 */
#include "channel/channels.h"
#include "channel/endpoint.h"
#include "service_sim.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <malloc.h>
#include <math.h>
#include <stdio.h>
#include <sys/param.h>
#include <weft_internal/requests.h>

static struct load {
	uint64_t handler_ns, timeout_ns;
	bool is_mixed, is_deferred; /* mixed: handler times are exponential */
} load;
static uint64_t gap_ns, next_ns;

static unsigned int draw(unsigned int bound)
{
	return (unsigned int)(weft_random_next(&service.random) % bound);
}

static uint64_t exponential(uint64_t mean_ns)
{
	return (uint64_t)(-log((1 + draw(1000000)) / 1e6) * (double)mean_ns);
}

static const struct weft__channel_metrics *metrics(void)
{
	return service.channel->endpoints[0]->metrics;
}

static void arrive(void)
{
	for (; next_ns <= service_now(); next_ns += exponential(gap_ns))
		service_request(
			(struct request){.client = draw(CLIENTS),
					 .handler_ns = load.is_mixed ? exponential(load.handler_ns) : load.handler_ns,
					 .timeout_ns = load.timeout_ns,
					 .reply_bytes = 64,
					 .is_deferred = load.is_deferred});
}

/* Returns the share of the second half that went into timely answers. */
static double offer(struct load chosen, double factor, uint64_t span_ns)
{
	uint64_t start_ns;

	load = chosen;
	gap_ns = (uint64_t)((double)load.handler_ns / factor);
	next_ns = service_now();
	service.on_step = arrive;
	service_run(span_ns / 2);
	service.useful_ns = 0;
	start_ns = service_now();
	service_run(span_ns / 2);
	return (double)service.useful_ns / (double)(service_now() - start_ns);
}

static void an_overloaded_server_answers_in_time_at_its_capacity(void)
{
	static const struct load loads[] = {
		{2 * MS, 100 * MS, false, false},  {2 * MS, 100 * MS, true, false}, {2 * MS, 100 * MS, true, true},
		{20 * MS, 100 * MS, false, false}, {200 * US, 5 * MS, true, false}, {40 * US, 80 * MS, false, false},
	};

	for (size_t i = 0; i < 2 * SUITE_COUNT(loads); i++) {
		double factor = i % 2 ? 3 : 1.5, goodput;

		service_open((struct service_opts){.seed = suite_seed()});
		goodput = offer(loads[i / 2], factor, loads[i / 2].handler_ns < MS ? SECOND : 3 * SECOND);
		printf("\n    %.1fx, handler %.2f ms%s%s, timeout %.0f ms: %.0f %% of capacity ", factor,
		       (double)load.handler_ns / 1e6, load.is_mixed ? " (exponential)" : "",
		       load.is_deferred ? ", deferred" : "", (double)load.timeout_ns / 1e6, 100 * goodput);
		CU_ASSERT(goodput >= 0.85);
		CU_ASSERT(service.shed > 0 && metrics()->shed >= service.shed);
		service_close();
	}
}

/* The allowance for clock drift would use up these timeouts in 5 s. */
static void a_long_overload_is_not_taken_for_clock_drift(void)
{
	service_open((struct service_opts){.seed = suite_seed()});
	CU_ASSERT(offer((struct load){.handler_ns = 400 * US, .timeout_ns = 5 * MS}, 2, 10 * SECOND) >= 0.85);
	service_close();
}

static void nothing_is_shed_without_need_or_permission(void)
{
	static const uint64_t timeouts_ns[] = {50 * MS, 0, 2 * SECOND};

	for (size_t i = 0; i < SUITE_COUNT(timeouts_ns); i++) {
		service_open(
			(struct service_opts){.seed = suite_seed(), .channel_flags = i ? 0 : WEFT_CHANNEL_NO_SHEDDING});
		offer((struct load){.handler_ns = MS, .timeout_ns = timeouts_ns[i]}, 3, 500 * MS);
		service_settle();
		CU_ASSERT_EQUAL(metrics()->shed, 0);
		CU_ASSERT(i ? service.answered == service.count : metrics()->expired > 0);
		service_close();
	}
}

static unsigned int burst(unsigned int count, struct request request)
{
	for (unsigned int i = 0; i < count; i++)
		CU_ASSERT_PTR_NOT_NULL_FATAL(service_request(request));
	return service.count - count;
}

/* After fast requests, the server batches its replies and does not read ahead. */
static void open_after(unsigned int fast_count)
{
	service_open((struct service_opts){.seed = suite_seed()});
	burst(fast_count, (struct request){0});
	service_settle();
}

static void a_reply_does_not_wait_for_slow_handlers(void)
{
	for (unsigned int kind = 0; kind < 4; kind++) {
		unsigned int first;

		open_after(kind % 2 * 500);
		first = service.count;
		for (unsigned int i = 0; i < 10; i++) {
			burst(1, (struct request){.handler_ns = 20 * MS, .timeout_ns = kind / 2 * SECOND});
			burst(2, (struct request){.timeout_ns = kind / 2 * SECOND});
		}
		service_settle();
		for (unsigned int i = first; i < service.count; i++)
			CU_ASSERT(service.requests[i].ended_ns - service.requests[i].replied_ns < MS);
		service_close();
	}
}

static void replies_are_not_batched_after_a_pause(void)
{
	open_after(500);
	service_run(20 * MS);
	burst(10, (struct request){0});
	burst(1, (struct request){.handler_ns = 100 * MS});
	service_stall(MS);
	service_settle();
	for (unsigned int i = 500; i < service.count; i++)
		CU_ASSERT(service.requests[i].ended_ns - service.requests[i].replied_ns < MS);
	service_close();
}

static void note_time(struct weft_timer *timer, void *fired_ns)
{
	(void)timer;
	*(uint64_t *)fired_ns = service_now();
}

static void thousands_of_timers_wait_for_one_slow_handler(void)
{
	static struct weft_timer timers[2000];
	uint64_t due_ns, fired_ns = 0;

	open_after(0);
	due_ns = service_now() + 15 * MS;
	for (size_t i = 0; i < sizeof timers / sizeof *timers; i++) {
		weft_timer_init(&timers[i], note_time, &fired_ns);
		weft_timer_set(weft_node_worker(service.server, 0), &timers[i], due_ns);
	}
	burst(70, (struct request){.handler_ns = 10 * MS});
	service_settle();
	printf("the last one after %.1f ms ", (double)(fired_ns - due_ns) / MS);
	CU_ASSERT(fired_ns >= due_ns && fired_ns < due_ns + 20 * MS);
	service_close();
}

static void cancel_all_soon(void)
{
	if (service_now() >= next_ns)
		for (unsigned int i = 0; i < service.count; i++)
			service_cancel(&service.requests[i]);
}

static void canceled_requests_do_not_run(void)
{
	for (unsigned int kind = 0; kind < 4; kind++) {
		unsigned int first, run = 0;

		open_after(kind % 2 * 500);
		first = burst(50, (struct request){.handler_ns = 20 * MS, .timeout_ns = kind / 2 * (10 * SECOND)});
		CU_ASSERT_EQUAL(weft_send(service.clients[0].sender, "", 0), 0); /* which must not hurry them */
		next_ns = service_now() + 5 * MS;
		service.on_step = cancel_all_soon;
		service_run(100 * MS);
		for (unsigned int i = first; i < service.count; i++)
			run += service.requests[i].started_ns != 0;
		CU_ASSERT_EQUAL(run, 1);
		CU_ASSERT_EQUAL(metrics()->canceled, 49);
		service_close();
	}
}

static void a_new_server_keeps_a_burst_of_large_replies(void)
{
	for (int is_deferred = 0; is_deferred < 2; is_deferred++) {
		open_after(0);
		burst(32, (struct request){.reply_bytes = REPLY_MAX_BYTES, .is_deferred = is_deferred});
		service_settle();
		CU_ASSERT_EQUAL(service.answered, 32);
		service_close();
	}
}

/* Handlers can be put off, but deferred calls are the program's to answer, and get errors beyond the limit. */
static void replies_beyond_the_memory_limit_wait_or_fail(void)
{
	for (int is_deferred = 0; is_deferred < 2; is_deferred++) {
		service_open((struct service_opts){.seed = suite_seed(), .memory_max_bytes = 16u << 20});
		burst(100, (struct request){.reply_bytes = REPLY_MAX_BYTES, .is_deferred = is_deferred});
		service_stall(10 * MS);
		service.clients[0].is_paused = true;
		service_run(50 * MS);
		burst(1, (struct request){.client = 1, .reply_bytes = 64});
		service_run(50 * MS);
		CU_ASSERT_EQUAL(service.answered, 1);
		service.clients[0].is_paused = false;
		service_settle();
		CU_ASSERT(is_deferred ? service.answered > 32 && service.answered < 100 : service.answered == 101);
		service_close();
	}
}

static void large_queued_replies_leave_nothing_to_malloc(void)
{
	const struct weft__reply_batch *replies;
	struct mallinfo2 before, queued;

	service_open((struct service_opts){.seed = suite_seed(), .memory_max_bytes = 32u << 20});
	replies = &weft__channels(service.channel->endpoints[0]->context)->replies;
	burst(16, (struct request){.reply_bytes = 2u << 20, .is_deferred = true});
	service_stall(10 * MS);
	service.clients[0].is_paused = true;
	before = mallinfo2();
	service_run(50 * MS);
	queued = mallinfo2();
	CU_ASSERT(replies->heap_bytes >= 8u << 20);
	CU_ASSERT(queued.uordblks + queued.hblkhd < before.uordblks + before.hblkhd + (4u << 20));
	service.clients[0].is_paused = false;
	service_settle();
	CU_ASSERT(service.answered == 16 && !replies->heap_bytes);
	service_close();
}

static void fill_windows(unsigned int clients, struct request request)
{
	for (request.client = 0; request.client < clients; request.client++)
		burst(1024, request);
}

static void clients_that_do_not_read_fail_no_reply_and_delay_no_other_client(void)
{
	service_open((struct service_opts){.seed = suite_seed(), .memory_max_bytes = 32u << 20});
	fill_windows(3, (struct request){.reply_bytes = 70000});
	for (unsigned int i = 0; i < 3; i++) {
		service_run(MS);
		service.clients[i].is_paused = true;
	}
	service_run(100 * MS);
	burst(10, (struct request){.client = 3, .reply_bytes = REPLY_MAX_BYTES});
	service_run(100 * MS);
	CU_ASSERT(service.requests[service.count - 1].ended_ns > 0);
	for (unsigned int i = 0; i < 3; i++)
		service.clients[i].is_paused = false;
	service_settle();
	CU_ASSERT_EQUAL(service.answered, service.count);
	service_close();
}

static void cancellations_are_read_behind_thousands_of_requests(void)
{
	unsigned int run = 0;

	open_after(0);
	fill_windows(CLIENTS, (struct request){.handler_ns = 10 * MS});
	next_ns = service_now() + 300 * MS;
	service.on_step = cancel_all_soon;
	service_run(SECOND);
	for (unsigned int i = 0; i < service.count; i++)
		run += service.requests[i].started_ns != 0;
	CU_ASSERT(run < 40 && metrics()->canceled == service.count - run);
	service_close();
}

static void the_queued_requests_of_clients_that_have_exited_run(void)
{
	open_after(0);
	fill_windows(CLIENTS, (struct request){.handler_ns = 200 * US});
	service_run(100 * MS);
	service.epoch++; /* they may fail */
	for (unsigned int i = 0; i < CLIENTS; i++)
		weft_node_close(&service.clients[i].node);
	service_run(SECOND);
	for (unsigned int i = 0; i < service.count; i++)
		CU_ASSERT_FATAL(service.requests[i].started_ns > 0);
	service_close();
}

static void a_full_backlog_stops_growing_and_loses_nothing(void)
{
	const size_t max_bytes = 12u << 20;
	size_t peak_bytes = 0;

	service_open((struct service_opts){.seed = suite_seed(), .memory_max_bytes = max_bytes, .window = 4096});
	for (unsigned int i = 0; i < 4; i++)
		fill_windows(CLIENTS, (struct request){.handler_ns = 100 * US});
	for (unsigned int i = 0; i < 100; i++) {
		service_run(10 * MS);
		peak_bytes = MAX(peak_bytes, weft__channels(service.channel->endpoints[0]->context)->loans.heap_bytes);
	}
	CU_ASSERT(peak_bytes > max_bytes / 5 && peak_bytes < max_bytes / 3);
	service_settle();
	CU_ASSERT_EQUAL(service.answered, service.count);
	service_close();
}

static void requests_wait_for_an_idle_link_at_any_stage_of_its_close(void)
{
	service_open((struct service_opts){.seed = suite_seed(), .link_idle_ns = 2 * MS});
	for (unsigned int i = 0; i < 200; i++) {
		service_run(MS + 25 * US * i);
		burst(3, (struct request){0});
		service_settle();
	}
	CU_ASSERT_EQUAL(service.answered, 600);
	service_close();
}

static void a_request_runs_although_its_sender_has_closed(void)
{
	open_after(0);
	burst(1, (struct request){0});
	service.requests[0].epoch = 0; /* it may fail */
	weft_sender_close(&service.clients[0].sender);
	service_stall(MS);
	service_run(MS);
	CU_ASSERT(service.requests[0].started_ns > 0);
	service_close();
}

static void a_request_outlasts_failed_attempts_to_reopen_its_link(void)
{
	service_open((struct service_opts){.seed = suite_seed(), .link_idle_ns = 2 * MS});
	service_run(20 * MS);
	weft_sim_cut(weft_simulation_network(service.simulation), "a", "server", true);
	burst(1, (struct request){0});
	weft_simulation_run(service.simulation, service_now() + 5 * SECOND, NULL, NULL);
	weft_sim_cut(weft_simulation_network(service.simulation), "a", "server", false);
	service_settle();
	CU_ASSERT_EQUAL(service.answered, 1);
	service_close();
}

static void suspicion_does_not_end_the_requests_of_a_busy_server(void)
{
	open_after(0);
	burst(1, (struct request){.handler_ns = SECOND});
	weft__sender_suspect_peer(service.clients[0].sender);
	service_settle();
	CU_ASSERT_EQUAL(service.answered, 1);
	service_close();
}

static void arrive_mixed(void)
{
	static const uint64_t timeouts_ns[] = {0, 20 * MS, 200 * MS, 20 * SECOND};

	if (service_now() < next_ns)
		return;
	next_ns = service_now() + exponential(gap_ns);
	for (unsigned int count = draw(50) ? 1 : draw(100); count > 0; count--)
		service_request((struct request){.client = draw(CLIENTS),
						 .handler_ns = exponential(draw(20) ? 10 * US : load.handler_ns),
						 .timeout_ns = timeouts_ns[draw(4)],
						 .reply_bytes = draw(draw(100) ? 2000 : REPLY_MAX_BYTES),
						 .is_deferred = !draw(4)});
	if (service.count > 20 && !draw(5))
		service_cancel(&service.requests[service.count - 1 - draw(20)]);
}

static void each_request_ends_once_and_fails_only_for_a_cause(void)
{
	for (uint64_t seed = suite_seed(), left = 8; left > 0; left--, seed++) {
		service_open((struct service_opts){.seed = seed, .link_idle_ns = 30 * MS, .loss = seed % 2 ? 0.01 : 0});
		for (unsigned int phase = 0; phase < 12; phase++) {
			gap_ns = (draw(4) ? 1 : 50) * MS;
			load.handler_ns = draw(2) ? 10 * US : 12 * MS;
			next_ns = 0;
			service.on_step = arrive_mixed;
			service_run((50 + draw(150)) * MS);
			if (!draw(4))
				service_stall(draw(100) * MS);
			if (!draw(6))
				service_restart();
		}
		service_settle();
		for (unsigned int i = 0; i < service.count; i++) /* no reply is lost in silence */
			CU_ASSERT(service.requests[i].timeout_ns < SECOND ||
				  service.requests[i].status != -WEFT_ETIMEDOUT);
		CU_ASSERT(service.answered > service.count / 4);
		service_close();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_overloaded_server_answers_in_time_at_its_capacity),
		SUITE_CASE(a_long_overload_is_not_taken_for_clock_drift),
		SUITE_CASE(nothing_is_shed_without_need_or_permission),
		SUITE_CASE(a_reply_does_not_wait_for_slow_handlers),
		SUITE_CASE(canceled_requests_do_not_run),
		SUITE_CASE(a_new_server_keeps_a_burst_of_large_replies),
		SUITE_CASE(replies_beyond_the_memory_limit_wait_or_fail),
		SUITE_CASE(large_queued_replies_leave_nothing_to_malloc),
		SUITE_CASE(thousands_of_timers_wait_for_one_slow_handler),
		SUITE_CASE(replies_are_not_batched_after_a_pause),
		SUITE_CASE(clients_that_do_not_read_fail_no_reply_and_delay_no_other_client),
		SUITE_CASE(cancellations_are_read_behind_thousands_of_requests),
		SUITE_CASE(the_queued_requests_of_clients_that_have_exited_run),
		SUITE_CASE(a_full_backlog_stops_growing_and_loses_nothing),
		SUITE_CASE(requests_wait_for_an_idle_link_at_any_stage_of_its_close),
		SUITE_CASE(a_request_runs_although_its_sender_has_closed),
		SUITE_CASE(a_request_outlasts_failed_attempts_to_reopen_its_link),
		SUITE_CASE(suspicion_does_not_end_the_requests_of_a_busy_server),
		SUITE_CASE(each_request_ends_once_and_fails_only_for_a_cause),
	};

	return suite_main("service", cases, SUITE_COUNT(cases), argc, argv);
}
