/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Unequal clients of one service, and links of limited rate, in simulation. WEFT_TEST_SEED chooses other runs.
 */
#include "service_sim.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <sys/param.h>
#include <weft_internal/requests.h>

/* A client keeps in_flight requests outstanding, or else sends `burst` every gap_ns on average. */
static struct load {
	struct request request;
	unsigned int in_flight, burst, refused;
	uint64_t gap_ns, next_ns;
} loads[CLIENTS_MAX];

struct tally {
	unsigned int sent, timely;
	uint64_t handler_ns;
};

static void arrive(void)
{
	for (unsigned int i = 0; i < service.opts.client_count; i++) {
		struct load *load = &loads[i];

		while (service.clients[i].outstanding < load->in_flight && service_request(load->request))
			;
		for (; load->gap_ns && load->next_ns <= service_now();
		     load->next_ns += weft_random_next(&service.random) % (2 * load->gap_ns))
			for (unsigned int left = load->burst ?: 1; left; left--)
				load->refused += !service_request(load->request);
	}
}

/* Client 0 has the first load, and all others the second. */
static void start(struct service_opts opts, struct load first, struct load others)
{
	opts.seed = suite_seed();
	if (opts.channel_flags & WEFT_CHANNEL_FAIR_CALLS) {
		first.request.is_deferred = others.request.is_deferred = true;
		others.in_flight = MIN(others.in_flight, 400); /* more would be refused and repeated at each step */
	}
	service_open(opts);
	for (unsigned int i = 0; i < service.opts.client_count; i++) {
		loads[i] = i ? others : first;
		loads[i].request.client = i;
		loads[i].next_ns = service_now();
	}
	service.on_step = arrive;
}

/* Counts a client's requests that have ended since since_ns. */
static struct tally tally_of(unsigned int client, uint64_t since_ns)
{
	struct tally tally = {0};

	for (const struct request *at = service.requests; at < service.requests + service.count; at++) {
		if (at->client != client || at->ended_ns <= since_ns)
			continue;
		tally.sent++;
		if (at->status == 0 && (!at->timeout_ns || at->ended_ns <= at->sent_ns + at->timeout_ns)) {
			tally.timely++;
			tally.handler_ns += at->handler_ns;
		}
	}
	return tally;
}

static void finish(void)
{
	for (unsigned int i = 0; i < service.count; i++)
		service_cancel(&service.requests[i]);
	service_close();
}

static void expect_timely(const char *name, unsigned int client)
{
	struct tally tally = tally_of(client, 0);

	printf("\n    %s: %u of %u in time ", name, tally.timely, tally.sent);
	CU_ASSERT(!loads[client].refused && tally.sent >= 10 && tally.timely * 100 >= tally.sent * 99);
}

static void expect_timely_beside_any_load(struct service_opts opts)
{
	static const struct {
		const char *name;
		struct load load;
	} others[] = {
		{"beside batches", {{.handler_ns = 3 * MS}, .in_flight = 800}},
		{"beside slow batches", {{.handler_ns = 15 * MS, .timeout_ns = 30 * SECOND}, .in_flight = 50}},
		{"beside fast batches", {{.handler_ns = 60 * US}, .in_flight = 1024}},
		{"beside a tenfold overload", {{.handler_ns = 2 * MS, .timeout_ns = 100 * MS}, .gap_ns = 600 * US}},
		{"beside bursts", {{.handler_ns = MS, .timeout_ns = SECOND}, .burst = 300, .gap_ns = 300 * MS}},
	};
	/* The first takes 80 % of its share. */
	static const struct load lights[] = {{{.handler_ns = MS, .timeout_ns = 80 * MS}, .gap_ns = 5 * MS},
					     {{.handler_ns = 10 * US, .timeout_ns = 80 * MS}, .gap_ns = 5 * MS}};

	for (size_t i = 0; i < 2 * SUITE_COUNT(others); i++) {
		start(opts, lights[i % 2], others[i / 2].load);
		service_run(2 * SECOND);
		expect_timely(others[i / 2].name, 0);
		finish();
	}
}

static void a_client_within_its_share_is_answered_beside_any_load(void)
{
	expect_timely_beside_any_load((struct service_opts){0});
}

static void expect_equal_time(struct service_opts opts)
{
	start(opts, (struct load){{.handler_ns = 10 * MS}, .in_flight = 500},
	      (struct load){{.handler_ns = 500 * US}, .in_flight = 10});
	service_run(2 * SECOND);
	for (unsigned int i = 0; i < CLIENTS; i++)
		CU_ASSERT(tally_of(i, 0).handler_ns > 450 * MS);
	finish();
}

static void busy_clients_get_equal_time_whatever_their_requests_cost(void)
{
	expect_equal_time((struct service_opts){0});
}

static void a_queue_of_deferred_calls_is_as_fair(void)
{
	expect_timely_beside_any_load((struct service_opts){.channel_flags = WEFT_CHANNEL_FAIR_CALLS});
	expect_equal_time((struct service_opts){.channel_flags = WEFT_CHANNEL_FAIR_CALLS});
}

static void a_new_sender_overtakes_no_deferred_call_of_its_node(void)
{
	struct client *client = &service.clients[1];

	start((struct service_opts){.channel_flags = WEFT_CHANNEL_FAIR_CALLS, .client_count = 2},
	      (struct load){{.timeout_ns = 20 * MS}, .gap_ns = 10 * MS},
	      (struct load){{.handler_ns = MS}, .in_flight = 300});
	service_run(50 * MS);
	service.epoch++; /* its requests may fail */
	loads[1].in_flight = 0;
	weft_sender_close(&client->sender);
	service_run(10 * MS);
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(weft_node_worker(client->node, 0), client->channel, "server", NULL,
					       &client->sender),
			      0);
	loads[1].in_flight = 10;
	service_run(400 * MS); /* take_deferred checks the order */
	CU_ASSERT(tally_of(1, service_now() - 50 * MS).timely > 0);
	expect_timely("beside a new sender", 0);
	finish();
}

static void queued_calls_outlive_their_sender_and_their_channel(void)
{
	start((struct service_opts){.channel_flags = WEFT_CHANNEL_FAIR_CALLS, .client_count = 2},
	      (struct load){{.handler_ns = MS}, .in_flight = 100}, (struct load){{.handler_ns = MS}, .in_flight = 100});
	service_run(20 * MS);
	service.on_step = NULL;
	service.epoch++; /* the requests may fail */
	weft_sender_close(&service.clients[1].sender);
	service_run(20 * MS);
	weft_channel_close(&service.channel);
	CU_ASSERT(!weft_list_empty(&service.queue));
	service_run(300 * MS);
	CU_ASSERT(weft_list_empty(&service.queue));
	finish();
}

/* One round of the other clients takes longer than the probe's timeout. */
static void a_probe_overtakes_many_busy_clients(void)
{
	uint64_t since_ns;

	start((struct service_opts){.client_count = CLIENTS_MAX},
	      (struct load){{.timeout_ns = 20 * MS}, .gap_ns = 20 * MS},
	      (struct load){{.handler_ns = 5 * MS}, .in_flight = 20});
	service_run(150 * MS); /* until each has had a turn, all clients are light */
	since_ns = service_now();
	service_run(500 * MS);
	CU_ASSERT(tally_of(0, since_ns).sent > 10 && tally_of(0, since_ns).timely == tally_of(0, since_ns).sent);
	finish();
}

static void the_requests_of_a_closed_sender_take_only_their_share(void)
{
	start((struct service_opts){.client_count = 2}, (struct load){{.timeout_ns = 20 * MS}, .gap_ns = 10 * MS},
	      (struct load){{.handler_ns = MS}, .in_flight = 500});
	service_run(50 * MS);
	loads[1].in_flight = 0;
	service.epoch++; /* its requests may fail */
	weft_sender_close(&service.clients[1].sender);
	service_run(600 * MS);
	expect_timely("beside a closed sender", 0);
	finish();
}

#define LINK_BYTES_PER_SECOND UINT64_C(2000000)

/* Returns the share of the link's bit rate that carries the payload of timely answers, after the first four timeouts. */
static double goodput(struct request request, double factor)
{
	size_t len_bytes = request.request_bytes ?: request.reply_bytes;
	double gap_ns = (double)(len_bytes * SECOND) / (double)LINK_BYTES_PER_SECOND;
	uint64_t since_ns;
	double share;

	start((struct service_opts){.client_count = 2, .bits_per_second = 8 * LINK_BYTES_PER_SECOND},
	      (struct load){{.timeout_ns = 200 * MS}, .gap_ns = 50 * MS},
	      (struct load){request, .gap_ns = (uint64_t)(gap_ns / factor)});
	service_run(4 * request.timeout_ns);
	since_ns = service_now();
	service_run(20 * request.timeout_ns);
	share = tally_of(1, since_ns).timely * gap_ns / (double)(service_now() - since_ns);
	CU_ASSERT_EQUAL(tally_of(0, 0).timely, tally_of(0, 0).sent);
	CU_ASSERT(factor > 1 || tally_of(1, 0).timely == tally_of(1, 0).sent);
	finish();
	return share;
}

static void an_overloaded_link_carries_timely_answers(void)
{
	static const struct request requests[] = {
		{.reply_bytes = 50000, .timeout_ns = 500 * MS},
		{.reply_bytes = 10000, .timeout_ns = 200 * MS, .handler_ns = 500 * US, .is_deferred = true},
		{.reply_bytes = 1000, .timeout_ns = 100 * MS},
		{.request_bytes = 50000, .timeout_ns = 500 * MS},
		{.request_bytes = 1000, .timeout_ns = 100 * MS},
		{.request_bytes = 10000, .reply_bytes = 10000, .timeout_ns = 300 * MS},
	};

	for (size_t i = 0; i < SUITE_COUNT(requests); i++) {
		double mild = goodput(requests[i], 1.5), severe = goodput(requests[i], 3);

		printf("\n    requests of %zu B, replies of %zu B: %.0f %% at 1.5x, %.0f %% at 3x ",
		       requests[i].request_bytes, requests[i].reply_bytes, 100 * mild, 100 * severe);
		CU_ASSERT(mild >= 0.7 && severe >= 0.7);
		CU_ASSERT(goodput(requests[i], 0.7) > 0.6);
	}
}

static void expired_replies_do_not_delay_the_next_request(void)
{
	struct request *next;

	start((struct service_opts){.client_count = 1, .bits_per_second = 8 * LINK_BYTES_PER_SECOND}, (struct load){0},
	      (struct load){0});
	for (unsigned int i = 0; i < 200; i++) /* 5 s of the link */
		service_request((struct request){.reply_bytes = 50000, .timeout_ns = 300 * MS});
	service_run(SECOND);
	next = service_request((struct request){.reply_bytes = 50000, .timeout_ns = 300 * MS});
	service_settle();
	CU_ASSERT_EQUAL(next->status, 0);
	finish();
}

static void a_stall_is_not_taken_for_a_slow_link(void)
{
	start((struct service_opts){.client_count = 1, .bits_per_second = 80 * LINK_BYTES_PER_SECOND},
	      (struct load){{.request_bytes = 5000, .reply_bytes = 5000, .timeout_ns = SECOND},
			    .burst = 5,
			    .gap_ns = 20 * MS},
	      (struct load){0});
	for (unsigned int i = 0; i < 8; i++) {
		service_run(200 * MS);
		service_stall(80 * MS * i);
	}
	service_settle();
	CU_ASSERT_EQUAL(service.answered, service.count);
	finish();
}

static void a_channel_is_active_until_its_transfers_end(void)
{
	start((struct service_opts){.client_count = 1, .bits_per_second = 8 * LINK_BYTES_PER_SECOND}, (struct load){0},
	      (struct load){0});
	service_request((struct request){.request_bytes = REPLY_MAX_BYTES, .reply_bytes = REPLY_MAX_BYTES});
	for (service_run(20 * MS); !service.ended; service_run(20 * MS))
		CU_ASSERT_EQUAL(weft__channel_activity(service.channel, 0).transfers, 1);
	service_run(100 * MS);
	CU_ASSERT_EQUAL(weft__channel_activity(service.channel, 0).transfers, 0);
	finish();
}

#define STOCK_SOCKET_BYTES (260u << 10)

/* Client 0 transfers, and the others keep the server busy with handlers of 20 ms. */
static void start_beside_batches(struct service_opts opts, struct load first)
{
	opts.rx_capacity_bytes = STOCK_SOCKET_BYTES;
	opts.max_message_bytes = PAYLOAD_MAX_BYTES;
	start(opts, first, (struct load){{.handler_ns = 20 * MS}, .in_flight = 20});
}

static double batch_share(uint64_t span_ns)
{
	uint64_t since_ns = service_now(), handler_ns = 0;

	service_run(span_ns);
	for (unsigned int i = 1; i < service.opts.client_count; i++)
		handler_ns += tally_of(i, since_ns).handler_ns;
	printf("\n    the batches get %.0f %% ", 100 * (double)handler_ns / (double)(service_now() - since_ns));
	return (double)handler_ns / (double)(service_now() - since_ns);
}

static void a_large_message_does_not_wait_for_a_handler_per_round_trip(void)
{
	static const struct request requests[] = {{.reply_bytes = PAYLOAD_MAX_BYTES},
						  {.request_bytes = PAYLOAD_MAX_BYTES}};

	for (size_t i = 0; i < SUITE_COUNT(requests); i++) {
		struct request *large;

		start_beside_batches((struct service_opts){.client_count = 2}, (struct load){0});
		service_run(100 * MS);
		large = service_request(requests[i]);
		while (!large->ended_ns && service_now() < large->sent_ns + 10 * SECOND)
			service_run(MS);
		printf("\n    %zu B take %.0f ms ", large->request_bytes + large->reply_bytes,
		       (double)(large->ended_ns - large->sent_ns) / MS);
		CU_ASSERT(large->ended_ns && large->status == 0 && large->ended_ns < large->sent_ns + 300 * MS);
		finish();
	}
}

static void a_slow_transfer_takes_only_the_share_of_one_client(void)
{
	for (unsigned int count = 2; count <= 8; count *= 2) {
		start_beside_batches((struct service_opts){.client_count = count,
							   .bits_per_second = 8 * LINK_BYTES_PER_SECOND},
				     (struct load){{.reply_bytes = REPLY_MAX_BYTES}, .in_flight = 2});
		service_run(200 * MS);
		CU_ASSERT(batch_share(SECOND) > 0.9 * (count - 1) / count);
		finish();
	}
}

static void a_light_client_does_not_wait_for_a_pause(void)
{
	for (unsigned int channels = 1; channels <= 2; channels++) {
		start_beside_batches((struct service_opts){.client_count = 3,
							   .bits_per_second = 80 * LINK_BYTES_PER_SECOND,
							   .has_second_channel = channels == 2},
				     (struct load){{.handler_ns = MS, .timeout_ns = 30 * MS}, .gap_ns = 30 * MS});
		loads[1].request = (struct request){.client = 1, .reply_bytes = PAYLOAD_MAX_BYTES};
		loads[1].in_flight = 1;
		service_run(SECOND);
		expect_timely("beside a transfer and a batch", 0);
		finish();
	}
}

static void a_stopped_receiver_and_short_transfers_cause_no_pause(void)
{
	start_beside_batches((struct service_opts){.client_count = 3}, (struct load){0});
	loads[1].request.reply_bytes = 100000;
	service_request((struct request){.reply_bytes = PAYLOAD_MAX_BYTES});
	service_run(50 * MS);
	service.clients[0].is_paused = true;
	service_run(200 * MS);
	CU_ASSERT(batch_share(SECOND) > 0.95 && service.clients[0].outstanding);
	service.clients[0].is_paused = false;
	finish();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_client_within_its_share_is_answered_beside_any_load),
		SUITE_CASE(busy_clients_get_equal_time_whatever_their_requests_cost),
		SUITE_CASE(a_queue_of_deferred_calls_is_as_fair),
		SUITE_CASE(a_new_sender_overtakes_no_deferred_call_of_its_node),
		SUITE_CASE(queued_calls_outlive_their_sender_and_their_channel),
		SUITE_CASE(a_probe_overtakes_many_busy_clients),
		SUITE_CASE(the_requests_of_a_closed_sender_take_only_their_share),
		SUITE_CASE(an_overloaded_link_carries_timely_answers),
		SUITE_CASE(expired_replies_do_not_delay_the_next_request),
		SUITE_CASE(a_stall_is_not_taken_for_a_slow_link),
		SUITE_CASE(a_channel_is_active_until_its_transfers_end),
		SUITE_CASE(a_large_message_does_not_wait_for_a_handler_per_round_trip),
		SUITE_CASE(a_slow_transfer_takes_only_the_share_of_one_client),
		SUITE_CASE(a_light_client_does_not_wait_for_a_pause),
		SUITE_CASE(a_stopped_receiver_and_short_transfers_cause_no_pause),
	};

	return suite_main("overload", cases, SUITE_COUNT(cases), argc, argv);
}
