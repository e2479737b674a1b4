/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Workloads that measure how long small messages and replies take on a loaded network.
 */
#include "rack.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/random.h>

#define US UINT64_C(1000)
#define MS UINT64_C(1000000)
#define SMALL_BYTES 1128u
#define MEDIUM_BYTES 65536u
#define LANES 8u
#define LOAD 0.8
#define SIZES_MAX 20000u
#define BACKLOG_MAX 4096u

struct stamp {
	uint64_t offered_ns;
	uint32_t from, len_bytes;
};

static struct weft_channel *channels[RACK_HOSTS_MAX];
static struct weft_timer timers[RACK_HOSTS_MAX];
static bool is_started[RACK_HOSTS_MAX];
static struct weft_sender *client;
static struct weft_random generator;
static uint64_t outstanding; /* messages and requests */
static char payload[1u << 20];

static uint64_t now_ns(void)
{
	return weft_clock_now(rack.clock);
}

static struct weft_worker *worker_of(unsigned int host)
{
	return weft_node_worker(rack.nodes[host], 0);
}

static void open_channel(unsigned int host, enum weft_priority priority, unsigned int lanes, weft_rx_fn *handler)
{
	struct weft_channel_opts opts;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.priority = priority;
	opts.lanes = lanes;
	WEFT_ASSERT(weft_channel_open(rack.nodes[host], "timed", &opts, &channels[host]) == 0);
	weft_channel_handle(channels[host], handler, &channels[host]);
}

static struct weft_sender *open_sender(unsigned int from, unsigned int to, const struct weft_sender_opts *opts)
{
	struct weft_sender *sender;

	WEFT_ASSERT(weft_sender_open(worker_of(from), channels[from], rack.names[to], opts, &sender) == 0);
	return sender;
}

/* After the handshakes. */
static void start_timer(unsigned int host, weft_timer_fn *on_timer)
{
	weft_random_seed(&generator, rack.seed);
	is_started[host] = true;
	weft_timer_init(&timers[host], on_timer, &timers[host]);
	weft_timer_set(worker_of(host), &timers[host], now_ns() + MS);
}

static void record(uint64_t offered_ns, uint64_t thousandths)
{
	if (offered_ns >= rack.start_ns)
		weft_histogram_record(rack.samples, thousandths);
}

static bool is_done(void *unused)
{
	(void)unused;
	return !outstanding;
}

static void cancel_timers(void)
{
	for (unsigned int host = 0; host <= rack.c->peers; host++)
		if (is_started[host])
			weft_timer_cancel(worker_of(host), &timers[host]);
}

/* ---- requests beside streams ---- */

static void echo(struct weft_rx *rx, void *user)
{
	(void)user;
	rack.wrong += weft_reply(rx, rx->data, rx->len_bytes) < 0;
}

static void on_echo(struct weft_rx *reply, int status, void *user)
{
	struct stamp stamp;

	(void)user;
	outstanding--;
	rack.wrong += status != 0;
	if (status != 0)
		return;
	memcpy(&stamp, reply->data, sizeof stamp);
	record(stamp.offered_ns, now_ns() - stamp.offered_ns);
}

static void request(struct weft_timer *timer, uint64_t pause_ns)
{
	struct stamp stamps[4] = {{.offered_ns = now_ns()}};
	bool is_sent = weft_request(client, stamps, sizeof stamps, WEFT_NEVER, on_echo, NULL, NULL) == 0;

	outstanding += is_sent;
	rack.wrong += !is_sent && now_ns() >= rack.start_ns;
	if (now_ns() + pause_ns < rack.end_ns)
		weft_timer_set(worker_of((unsigned int)(timer - timers)), timer, now_ns() + pause_ns);
}

static void request_often(struct weft_timer *timer, void *user)
{
	(void)user;
	request(timer, 10 * US + weft_random_below(&generator, 20 * US));
}

static void request_rarely(struct weft_timer *timer, void *user)
{
	(void)user;
	request(timer, MS);
}

static void open_normal_host(unsigned int host)
{
	rack_channel.open_host(host);
	open_channel(host, WEFT_PRIORITY_NORMAL, 1, echo);
}

static void open_urgent_host(unsigned int host)
{
	rack_channel.open_host(host);
	open_channel(host, WEFT_PRIORITY_URGENT, 1, echo);
}

static void open_stream(struct rack_flow *flow)
{
	rack_channel.open_flow(flow);
}

static void start_requests(void)
{
	client = open_sender(rack.c->peers, 0, NULL);
	start_timer(rack.c->peers, request_often);
}

static void start_urgent(void)
{
	client = open_sender(1, 0, NULL);
	start_timer(1, request_rarely);
}

const struct rack_workload rack_requests = {"requests",    open_normal_host, open_stream,
					    cancel_timers, start_requests,   is_done};
const struct rack_workload rack_urgent = {"urgent",      open_urgent_host, open_stream,
					  cancel_timers, start_urgent,     is_done};

/* ---- an incast of replies ---- */

static uint64_t asked_ns;

static void reply_in_full(struct weft_rx *rx, void *user)
{
	(void)user;
	WEFT_ASSERT(rack.c->size <= sizeof payload);
	rack.wrong += weft_reply(rx, payload, rack.c->size) < 0;
}

static void on_part(struct weft_rx *reply, int status, void *user)
{
	struct rack_flow *flow = user;

	rack.wrong += status != 0 || reply->len_bytes != rack.c->size;
	flow->bytes += rack.c->size;
	if (--outstanding)
		return;
	record(asked_ns, now_ns() - asked_ns);
	if (now_ns() + MS < rack.end_ns)
		weft_timer_set(worker_of(0), &timers[0], now_ns() + MS);
}

static void ask_all(struct weft_timer *timer, void *user)
{
	(void)timer, (void)user;
	asked_ns = now_ns();
	for (unsigned int host = 1; host <= rack.c->peers; host++) {
		struct rack_flow *flow = &rack.flows[host][0];

		WEFT_ASSERT(weft_request(flow->sender, payload, 64, WEFT_NEVER, on_part, flow, NULL) == 0);
		outstanding++;
	}
}

static void open_server(unsigned int host)
{
	open_channel(host, WEFT_PRIORITY_NORMAL, 1, reply_in_full);
}

static void open_client(struct rack_flow *flow)
{
	flow->sender = open_sender(flow->to, flow->from, NULL);
}

static void start_gather(void)
{
	start_timer(0, ask_all);
}

const struct rack_workload rack_gather = {"gather", open_server, open_client, cancel_timers, start_gather, is_done};

/* ---- heavy-tailed sizes ---- */

static uint32_t sizes[SIZES_MAX];
static unsigned int size_count;
static double mean_gap_ns, due_ns[RACK_HOSTS_MAX];

/* Six in ten messages are small, but the largest tenth has most of the bytes. Each class is uniform in the logarithm. */
static void generate_sizes(void)
{
	for (size_count = 0; size_count < SIZES_MAX; size_count++) {
		double rank = (double)size_count / SIZES_MAX;

		if (rank < 0.6)
			sizes[size_count] = (uint32_t)exp2(6 + 4 * rank / 0.6);
		else if (rank < 0.9)
			sizes[size_count] = (uint32_t)exp2(10 + 6 * (rank - 0.6) / 0.3);
		else
			sizes[size_count] = (uint32_t)exp2(16 + 4 * (rank - 0.9) / 0.1);
	}
}

static void read_sizes(const char *name)
{
	FILE *file = fopen(name, "re");
	char line[32];

	WEFT_ASSERT(file);
	while (size_count < SIZES_MAX && fgets(line, sizeof line, file)) {
		unsigned long size = strtoul(line, NULL, 10);

		sizes[size_count++] = (uint32_t)MIN(MAX(size, sizeof(struct stamp)), sizeof payload);
	}
	WEFT_ASSERT(fclose(file) == 0 && size_count);
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct stamp stamp;
	double ideal_ns;

	memcpy(&stamp, rx->data, sizeof stamp);
	rack.wrong += stamp.len_bytes != rx->len_bytes;
	rack.flows[stamp.from][(struct weft_channel **)user - channels].bytes += rx->len_bytes;
	outstanding--;
	ideal_ns = rack.c->rtt_us * 500.0 +
		   2 * 8.0 * stamp.len_bytes / rack.c->gbits; /* a switch stores and forwards it */
	if (stamp.len_bytes <= SMALL_BYTES)
		record(stamp.offered_ns, (uint64_t)(1000 * (double)(now_ns() - stamp.offered_ns) / ideal_ns));
}

/* Small and medium messages have a lane each, and large ones take turns on the others. flow->received counts the accepted ones. */
static void send_backlog(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct rack_flow *flow = user;

	(void)event, (void)cause;
	for (; !rack.is_over && flow->received < flow->sent; flow->received++) {
		const struct stamp *stamp = (const struct stamp *)flow->user + flow->received % BACKLOG_MAX;
		struct weft_send_opts how = {.size = sizeof how, .partition_key = stamp->len_bytes > SMALL_BYTES};

		if (stamp->len_bytes > MEDIUM_BYTES)
			how.partition_key = 2 + flow->received % (LANES - 2);
		memcpy(payload, stamp, sizeof *stamp);
		if (weft_send_with(sender, payload, stamp->len_bytes, &how) < 0)
			return;
	}
}

/* Poisson arrivals, each for a random host. */
static void offer(struct weft_timer *timer, void *user)
{
	unsigned int from = (unsigned int)(timer - timers), hosts = rack.c->peers + 1;

	(void)user;
	if (due_ns[from] <= 0)
		due_ns[from] = (double)now_ns();
	while (due_ns[from] <= (double)now_ns()) {
		struct rack_flow *flow =
			&rack.flows[from][(from + 1 + weft_random_below(&generator, hosts - 1)) % hosts];

		WEFT_ASSERT(flow->sent - flow->received < BACKLOG_MAX);
		((struct stamp *)flow->user)[flow->sent++ % BACKLOG_MAX] =
			(struct stamp){now_ns(), from, sizes[weft_random_below(&generator, size_count)]};
		outstanding++;
		send_backlog(flow->sender, WEFT_SENDER_WRITABLE, 0, flow);
		due_ns[from] -= log(1 - weft_random_unit(&generator)) * mean_gap_ns;
	}
	if (due_ns[from] < (double)rack.end_ns)
		weft_timer_set(worker_of(from), timer, (uint64_t)due_ns[from] + 1);
}

static void open_peer(unsigned int host)
{
	open_channel(host, WEFT_PRIORITY_NORMAL, LANES, on_message);
}

static void open_backlog(struct rack_flow *flow)
{
	flow->user = calloc(BACKLOG_MAX, sizeof(struct stamp));
	WEFT_ASSERT(flow->user);
	flow->sender = open_sender(flow->from, flow->to,
				   &(struct weft_sender_opts){.size = sizeof(struct weft_sender_opts),
							      .on_event = send_backlog,
							      .user = flow});
}

static void start_offers(void)
{
	WEFT_ASSERT(rack.c->pattern == RACK_ALL_TO_ALL);
	if (rack.c->sizes_file)
		read_sizes(rack.c->sizes_file);
	else
		generate_sizes();
	for (unsigned int i = 0; i < size_count; i++)
		mean_gap_ns += 8.0 * sizes[i] / size_count / rack.c->gbits / LOAD;
	for (unsigned int host = 0; host <= rack.c->peers; host++)
		start_timer(host, offer);
}

static void free_backlogs(void)
{
	cancel_timers();
	for (unsigned int from = 0; from <= rack.c->peers; from++)
		for (unsigned int to = 0; to <= rack.c->peers; to++)
			free(rack.flows[from][to].user);
}

const struct rack_workload rack_heavy_tail = {"heavy-tail",  open_peer,    open_backlog,
					      free_backlogs, start_offers, is_done};
