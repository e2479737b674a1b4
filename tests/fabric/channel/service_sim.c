/* SPDX-License-Identifier: Apache-2.0 */
#include "service_sim.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft_internal/requests.h>
#include <weft_internal/sim_model.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define STEP_NS (50 * US)
#define REQUESTS_MAX 2000000u

struct service service;
static unsigned char pattern[PAYLOAD_MAX_BYTES + 256];

uint64_t service_now(void)
{
	return weft_clock_now(service.clock);
}

static void poll_worker(struct weft_worker *worker)
{
	weft_worker_renew_now(worker);
	for (unsigned int i = 0; i < 16 && weft_worker_poll(worker); i++)
		;
}

void service_stall(uint64_t span_ns)
{
	for (uint64_t end_ns = service_now() + span_ns; service_now() < end_ns;) {
		weft_clock_virtual_set(service.clock, MIN(end_ns, service_now() + STEP_NS));
		poll_worker(weft__node_runner(service.server));
		for (unsigned int i = 0; i < service.opts.client_count; i++) {
			if (!service.clients[i].node)
				continue;
			poll_worker(weft__node_runner(service.clients[i].node));
			if (!service.clients[i].is_paused)
				poll_worker(weft_node_worker(service.clients[i].node, 0));
		}
		if (service.on_step)
			service.on_step();
	}
}

/* ---- the server ---- */

static const void *reply_of(const struct request *request)
{
	return pattern + (request - service.requests) % 256;
}

static void work_on(struct request *request)
{
	CU_ASSERT_EQUAL(request->started_ns, 0);
	request->started_ns = service_now();
	service_stall(request->handler_ns);
	request->replied_ns = service_now();
}

/* As in the tutorial, it ignores the results. */
static void handle(struct weft_rx *rx, void *user)
{
	struct request *request;
	unsigned int index;

	(void)user;
	CU_ASSERT_EQUAL(weft_rx_uid(rx, &index), 0);
	if (!rx->is_request)
		return;
	memcpy(&index, rx->data, sizeof index);
	request = &service.requests[index];
	CU_ASSERT(index >= service.clients[request->client].next_index);
	service.clients[request->client].next_index = index + 1;
	if (!request->is_deferred) {
		work_on(request);
		(void)weft_reply(rx, reply_of(request), request->reply_bytes);
	} else if (weft_rx_defer(rx, &request->call) == 0) {
		weft_list_push_back(&service.queue, &request->in_queue);
	}
}

static struct request *take_deferred(void)
{
	struct request *request = WEFT_CONTAINER_OF(service.queue.next, struct request, in_queue);
	const struct weft_call *next = weft_call_next(request->call);
	unsigned int skipped = 0; /* a bit for each client */

	while (request->call != next) {
		skipped |= 1u << request->client;
		CU_ASSERT_FATAL(request->in_queue.next != &service.queue);
		request = WEFT_CONTAINER_OF(request->in_queue.next, struct request, in_queue);
	}
	CU_ASSERT(!(skipped & 1u << request->client));
	weft_list_remove(&request->in_queue);
	return request;
}

static void serve_deferred(void)
{
	while (!weft_list_empty(&service.queue)) {
		struct request *request = take_deferred();
		int rc = weft_call_start(request->call);

		if (rc == 0)
			work_on(request);
		(void)weft_call_reply(request->call, rc, reply_of(request), request->reply_bytes);
		if (rc == 0 && request->handler_ns)
			return;
	}
}

void service_run(uint64_t span_ns)
{
	for (uint64_t end_ns = service_now() + span_ns; service_now() < end_ns;) {
		uint64_t before_ns = service_now();

		poll_worker(weft_node_worker(service.server, 0));
		serve_deferred();
		if (service_now() == before_ns)
			service_stall(STEP_NS);
	}
}

static struct weft_channel *open_node(const char *name, size_t memory_max_bytes, struct weft_node **node)
{
	struct weft_channel_opts channel_opts;
	struct weft_channel *channel = NULL;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.link_idle_ns = service.opts.link_idle_ns;
	opts.memory_max_bytes = memory_max_bytes ?: opts.memory_max_bytes;
	OK(weft_simulation_node_open(service.simulation, &opts, node));
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.flags = service.opts.channel_flags;
	channel_opts.max_message_bytes = service.opts.max_message_bytes ?: channel_opts.max_message_bytes;
	if (service.opts.window)
		channel_opts.window_messages = channel_opts.request_window = service.opts.window;
	OK(weft_channel_open(*node, "service", &channel_opts, &channel));
	return channel;
}

static struct weft_channel *open_second_channel(struct weft_node *node)
{
	struct weft_channel *channel;

	OK(weft_channel_open(node, "second", NULL, &channel));
	return channel;
}

void service_restart(void)
{
	if (service.server) /* no handler may run while the node closes */
		weft_channel_close(&service.channel);
	weft_node_close(&service.server);
	weft_list_init(&service.queue);
	service.epoch++;
	service.channel = open_node("server", service.opts.memory_max_bytes, &service.server);
	weft_channel_handle(service.channel, handle, NULL);
	if (service.opts.has_second_channel)
		weft_channel_handle(open_second_channel(service.server), handle, NULL);
}

/* ---- the clients ---- */

/* Whether requests have been outstanding without a break for most of the last 100 ms, or an overload has only just paused. */
static bool is_overloaded(void)
{
	uint64_t until_ns = service_now() - 5 * MS, since_ns = until_ns - 80 * MS;

	if (service_now() - service.shed_ns < 200 * MS)
		return true;
	for (unsigned int i = service.count; i-- > 0 && until_ns > since_ns;)
		if (!service.requests[i].ended_ns || service.requests[i].ended_ns >= until_ns)
			until_ns = MIN(until_ns, service.requests[i].sent_ns);
	return until_ns <= since_ns;
}

static bool has_true_cause(const struct request *request, int status)
{
	switch (-status) {
	case WEFT_ECANCELED:
		return request->canceled_ns;
	case WEFT_ETIMEDOUT:
		if (!request->timeout_ns || service_now() >= request->sent_ns + request->timeout_ns)
			return request->timeout_ns;
		if (service.opts.channel_flags & WEFT_CHANNEL_NO_SHEDDING || request->started_ns || !is_overloaded())
			return false;
		service.shed++;
		service.shed_ns = service_now();
		return true;
	case WEFT_ECLOSED:
	case WEFT_EPEERRESET:
		return request->epoch != service.epoch;
	case WEFT_EAGAIN: /* the limit of deferred calls, which only a test of fairness may reach */
		return service.opts.channel_flags & WEFT_CHANNEL_FAIR_CALLS && request->client;
	case WEFT_ENOMEM:
		return service.opts.memory_max_bytes;
	default:
		return false;
	}
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct request *request = user;

	CU_ASSERT_EQUAL(request->ended_ns, 0);
	request->ended_ns = service_now();
	request->status = status;
	service.ended++;
	service.clients[request->client].outstanding--;
	if (status == 0) {
		CU_ASSERT(reply->len_bytes == request->reply_bytes &&
			  memcmp(reply->data, reply_of(request), reply->len_bytes) == 0);
		service.answered++;
		if (request->ended_ns <= request->sent_ns + request->timeout_ns)
			service.useful_ns += request->handler_ns;
	} else if (!has_true_cause(request, status)) {
		printf("seed %llu: request %td: %s\n", (unsigned long long)service.opts.seed,
		       request - service.requests, weft_error_name(status));
		CU_FAIL("a request has failed without a cause");
	}
}

struct request *service_request(struct request request)
{
	static unsigned int payload[PAYLOAD_MAX_BYTES / sizeof(unsigned int)];
	struct client *client = &service.clients[request.client];
	struct request *kept = &service.requests[service.count];

	CU_ASSERT_FATAL(service.count < REQUESTS_MAX);
	*kept = request;
	kept->sent_ns = service_now();
	kept->epoch = client->epoch;
	if (weft__sender_readiness(client->sender) <= WEFT__SENDER_FULL)
		return NULL;
	*payload = service.count;
	client->outstanding++;
	OK(weft__request_or_queue(client->sender, payload, MAX(sizeof *payload, request.request_bytes),
				  kept->timeout_ns ? kept->sent_ns + kept->timeout_ns : WEFT_NEVER, on_reply, kept,
				  &kept->op));
	service.count++;
	return kept;
}

void service_cancel(struct request *request)
{
	if (request->ended_ns || request->canceled_ns)
		return;
	request->canceled_ns = service_now();
	weft_op_cancel(request->op);
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	(void)cause;
	if (event == WEFT_SENDER_READY)
		((struct client *)user)->epoch = service.epoch;
}

static void set_rx_capacity(struct weft_sim *network, uint32_t capacity_bytes)
{
	struct weft__sim_driver_model model = {.timing = weft_sim_driver(network)->timing,
					       .rx_capacity_bytes = capacity_bytes};

	weft__sim_set_driver(network, &model);
}

void service_open(struct service_opts opts)
{
	struct weft_sim_opts network;

	service = (struct service){.opts = opts, .requests = calloc(REQUESTS_MAX, sizeof *service.requests)};
	service.opts.client_count = opts.client_count ?: CLIENTS;
	weft_random_seed(&service.random, opts.seed);
	if (!pattern[1])
		for (size_t i = 0; i < sizeof pattern; i++)
			pattern[i] = (unsigned char)(i % 251);
	OK(weft_clock_virtual_open(SECOND, &service.clock));
	weft_sim_opts_init(&network, sizeof network);
	network.seed = opts.seed;
	network.clock = service.clock;
	network.link.loss = opts.loss;
	network.link.bits_per_second = opts.bits_per_second;
	network.link.queue_bytes = (uint32_t)(opts.bits_per_second / 8 / 50); /* 20 ms */
	OK(weft_simulation_open(&network, &service.simulation));
	set_rx_capacity(weft_simulation_network(service.simulation), opts.rx_capacity_bytes);
	service_restart();
	for (unsigned int i = 0; i < service.opts.client_count; i++) {
		struct client *client = &service.clients[i];
		struct weft_sender_opts sender = {.size = sizeof sender,
						  .on_event = on_sender,
						  .wait_for_peer = true,
						  .user = client};
		struct weft_channel *channel = open_node((char[]){(char)('a' + i), 0}, 0, &client->node);

		if (opts.has_second_channel && i == 0)
			channel = open_second_channel(client->node);
		client->channel = channel;
		OK(weft_sender_open(weft_node_worker(client->node, 0), channel, "server", &sender, &client->sender));
		OK(weft_sender_wait(client->sender, service_now() + 10 * SECOND));
	}
}

void service_settle(void)
{
	service.on_step = NULL;
	for (uint64_t end_ns = service_now() + 30 * SECOND; service.ended < service.count && service_now() < end_ns;)
		service_run(MS);
	CU_ASSERT_EQUAL(service.ended, service.count);
}

void service_close(void)
{
	service_settle();
	weft_channel_close(&service.channel);
	weft_node_close(&service.server);
	for (unsigned int i = 0; i < service.opts.client_count; i++)
		weft_node_close(&service.clients[i].node);
	weft_simulation_close(&service.simulation);
	weft_clock_virtual_close(&service.clock);
	free(service.requests);
}
