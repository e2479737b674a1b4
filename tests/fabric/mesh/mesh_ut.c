/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mesh on whole simulated nodes: channels, links and paths are the real ones.
 */
#include "mesh/mesh.h"
#include "suite.h"
#include "trace/trace.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/log.h>
#include <weft/mesh.h>
#include <weft/simulation.h>
#include <weft/trace.h>
#include <weft/tracestate.h>
#include <weft_internal/mesh_services.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define HOSTS_MAX 16
#define SERVICE 9
#define LINE_BYTES 256
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define WITHIN(duration_ns, condition)                                         \
	do {                                                                   \
		uint64_t end_ns = weft_clock_now(world.clock) + (duration_ns); \
                                                                               \
		while (!(condition) && weft_clock_now(world.clock) < end_ns)   \
			run(5 * MS);                                           \
		CU_ASSERT_TRUE_FATAL(condition);                               \
	} while (0)

struct host {
	char name[8];
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
	uint32_t received, writable;
	enum weft_overlay_reason last_reason;
	int join_in_callback;
	struct weft_overlay_route route;
	struct weft_trace_context trace; /* during the last message */
};

static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct host hosts[HOSTS_MAX];
} world;

static void run(uint64_t duration_ns)
{
	weft_simulation_run(world.simulation, weft_clock_now(world.clock) + duration_ns, NULL, NULL);
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct host *host = user;
	uint32_t number;

	memcpy(&number, message->data, sizeof number);
	CU_ASSERT_EQUAL(number, host->received++);
	CU_ASSERT_EQUAL(message->missed, 0);
	weft_trace_current(&host->trace);
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct host *host = user;

	host->last_reason = member->reason;
	host->join_in_callback = weft_mesh_join(host->mesh, "h0");
}

static void on_writable(void *user)
{
	((struct host *)user)->writable++;
}

static void on_route(const struct weft_overlay_route *route, void *user)
{
	((struct host *)user)->route = *route;
}

static struct host *open_node(unsigned int index)
{
	struct host *host = &world.hosts[index];
	struct weft_node_opts opts;

	*host = (struct host){0};
	(void)snprintf(host->name, sizeof host->name, "h%u", index);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = host->name;
	opts.link_idle_ns = 5 * SECOND;
	OK(weft_simulation_node_open(world.simulation, &opts, &host->node));
	return host;
}

static void open_mesh(struct host *host, const char *seed)
{
	const struct weft_mesh_service service = {.size = sizeof service,
						  .on_message = on_message,
						  .on_member = on_member,
						  .on_writable = on_writable,
						  .on_route = on_route,
						  .user = host};
	struct weft_mesh_opts opts;

	weft_mesh_opts_init(&opts, sizeof opts);
	opts.cluster = "test";
	opts.worker_name = "mesh";
	OK(weft_attach(host->node, "mesh", &host->worker));
	OK(weft_mesh_open(host->node, host->worker, &opts, &host->mesh));
	OK(weft_mesh_serve(host->mesh, SERVICE, &service));
	OK(weft_mesh_join(host->mesh, seed));
}

static void close_host(struct host *host)
{
	weft_mesh_close(&host->mesh);
	weft_node_close(&host->node);
}

static void count_alive(const struct weft_overlay_member *member, void *count)
{
	*(unsigned int *)count += member->state == WEFT_OVERLAY_ALIVE;
}

static bool all_see(unsigned int expected)
{
	for (const struct host *host = world.hosts; host < world.hosts + HOSTS_MAX; host++) {
		unsigned int count = 0;

		if (host->mesh)
			weft_mesh_members(host->mesh, count_alive, &count);
		if (host->mesh && count != expected)
			return false;
	}
	return true;
}

static void open_world(unsigned int count, const char *seed)
{
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	OK(weft_clock_virtual_open(SECOND, &world.clock));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.clock = world.clock;
	opts.seed = suite_seed();
	OK(weft_simulation_open(&opts, &world.simulation));
	for (unsigned int i = 0; i < count; i++)
		open_mesh(open_node(i), seed);
	WITHIN(10 * SECOND, all_see(count));
}

static void close_world(void)
{
	for (unsigned int i = 0; i < HOSTS_MAX; i++)
		close_host(&world.hosts[i]);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
}

static struct weft_sim_stats network_stats(void)
{
	struct weft_sim_stats stats;

	weft_sim_describe(weft_simulation_network(world.simulation), &stats);
	return stats;
}

static uint64_t trace_of_a_run(void)
{
	uint64_t trace;

	open_world(8, "h0");
	close_host(&world.hosts[3]);
	WITHIN(20 * SECOND, all_see(7));
	trace = network_stats().trace;
	close_world();
	return trace;
}

static void the_same_seed_gives_the_same_run(void)
{
	uint64_t first = trace_of_a_run();

	CU_ASSERT_EQUAL(trace_of_a_run(), first);
}

static void a_member_that_leaves_is_told_from_one_that_dies(void)
{
	open_world(4, "sim:h0");
	WITHIN(5 * SECOND, weft_mesh_leave(world.hosts[3].mesh) == 0);
	close_host(&world.hosts[3]);
	WITHIN(5 * SECOND, all_see(3));
	CU_ASSERT_EQUAL(world.hosts[1].last_reason, WEFT_OVERLAY_SHUT_DOWN);
	close_host(&world.hosts[2]);
	WITHIN(20 * SECOND, all_see(2) && world.hosts[1].last_reason == WEFT_OVERLAY_TIMED_OUT);
	open_mesh(open_node(2), "h1");
	WITHIN(20 * SECOND, all_see(3));
	CU_ASSERT_EQUAL(world.hosts[1].last_reason, WEFT_OVERLAY_RESTARTED);
	CU_ASSERT_EQUAL(world.hosts[1].join_in_callback, -WEFT_EINVAL);
	close_world();
}

/* Sends large messages as fast as they are taken. target 0: broadcasts. */
static void flood(struct host *from, uint64_t target, uint32_t count)
{
	static uint32_t message[WEFT_OVERLAY_MESSAGE_MAX / sizeof(uint32_t)];

	for (message[0] = 0; message[0] < count;) {
		uint32_t writable = from->writable;
		int rc = target ? weft_mesh_send(from->mesh, target, SERVICE, message, sizeof message)
				: weft_mesh_broadcast(from->mesh, SERVICE, message, sizeof message);

		CU_ASSERT_TRUE_FATAL(rc == 0 || rc == -WEFT_EAGAIN);
		if (rc == 0)
			message[0]++;
		else
			WITHIN(20 * SECOND, from->writable != writable);
	}
	CU_ASSERT_TRUE(from->writable > 0);
}

static void full_queues_push_back_and_lose_no_broadcast(void)
{
	open_world(3, "h0");
	run(SECOND);
	flood(&world.hosts[0], 0, 200);
	WITHIN(20 * SECOND, world.hosts[1].received == 200 && world.hosts[2].received == 200);
	close_world();
}

static void messages_are_relayed_around_a_cut_link(void)
{
	struct host *from = &world.hosts[1];

	open_world(3, "h0");
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h1", "h2", true));
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h2", "h1", true));
	flood(from, weft_overlay_id("h2"), 200);
	WITHIN(20 * SECOND, world.hosts[2].received == 200);
	OK(weft_mesh_ping(from->mesh, weft_overlay_id("h2"), SERVICE, 77));
	WITHIN(20 * SECOND, from->route.cookie == 77);
	CU_ASSERT_EQUAL(from->route.status, 0);
	CU_ASSERT_EQUAL(from->route.hop_count, 2);
	CU_ASSERT_TRUE(all_see(3));
	close_world();
}

static void links_that_are_not_used_are_closed(void)
{
	struct weft_node_stats stats;

	open_world(8, "h0");
	OK(weft_mesh_switch(world.hosts[0].mesh, "mesh", 0));
	run(3 * SECOND);
	weft_node_describe(world.hosts[5].node, &stats);
	CU_ASSERT_TRUE(stats.links >= 7);
	OK(weft_mesh_switch(world.hosts[0].mesh, "client-server:h0", 0));
	run(60 * SECOND);
	weft_node_describe(world.hosts[5].node, &stats);
	CU_ASSERT_TRUE(stats.links <= 2); /* one in each direction */
	CU_ASSERT_TRUE(all_see(8));
	close_world();
}

static void a_member_replies_on_the_link_that_it_was_reached_by(void)
{
	struct weft_node_stats stats;

	open_world(2, "h0");
	run(20 * SECOND);
	weft_node_describe(world.hosts[0].node, &stats);
	CU_ASSERT_EQUAL(stats.links, 1);
	close_world();
}

static void a_seed_without_an_overlay_is_rarely_tried(void)
{
	uint64_t before;

	open_world(1, "h1");
	open_node(1);
	run(120 * SECOND);
	CU_ASSERT_EQUAL(weft_mesh_link_error(world.hosts[0].mesh, weft_overlay_id("h1")), -WEFT_ENOENT);
	before = network_stats().sent;
	run(60 * SECOND);
	CU_ASSERT_TRUE(network_stats().sent - before <= 20);
	open_mesh(&world.hosts[1], "h0");
	WITHIN(SECOND, all_see(2));
	close_world();
}

struct inbox {
	unsigned int count, service;
	size_t len_bytes;
	char first;
};

static void keep_message(const struct weft_overlay_message *message, void *user)
{
	struct inbox *inbox = user;

	*inbox = (struct inbox){inbox->count + 1, message->service, message->len_bytes, *(const char *)message->data};
}

static void serve_inbox(unsigned int host, unsigned int number, struct inbox *inbox)
{
	const struct weft_mesh_service service = {.size = sizeof service, .on_message = keep_message, .user = inbox};

	OK(weft_mesh_serve(world.hosts[host].mesh, number, &service));
}

static void extended_services_reach_only_members_that_have_them(void)
{
	static const char data[WEFT__MESH_EXTENDED_MESSAGE_MAX + 1] = "x";
	const unsigned int number = WEFT__MESH_FIRST_EXTENDED + WEFT__MESH_EXTENDED_COUNT - 1;
	struct inbox extended = {0}, carrier = {0}, other = {0};
	struct weft_overlay_stats stats;
	struct weft_mesh *mesh;

	open_world(3, "h0");
	WITHIN(10 * SECOND, all_see(3));
	mesh = world.hosts[0].mesh;
	serve_inbox(1, number, &extended);
	serve_inbox(1, number - 1, &other);
	serve_inbox(2, WEFT__MESH_MEMBERS, &carrier);
	OK(weft_mesh_send(mesh, weft_overlay_id("h1"), number, data, sizeof data - 1));
	WITHIN(SECOND, extended.count == 1);
	CU_ASSERT_TRUE(extended.service == number && extended.len_bytes == sizeof data - 1 && extended.first == 'x');
	OK(weft_mesh_broadcast(mesh, number, "y", 1));
	OK(weft_mesh_broadcast(mesh, WEFT__MESH_MEMBERS, "{}", 2));
	WITHIN(SECOND, extended.count == 2 && carrier.first == '{');
	CU_ASSERT_TRUE(extended.first == 'y' && carrier.count == 1 && other.count == 0);
	weft_mesh_stats(world.hosts[2].mesh, &stats, sizeof stats);
	CU_ASSERT_EQUAL(stats.malformed, 0);
	CU_ASSERT_EQUAL(weft_mesh_broadcast(mesh, number, data, sizeof data), -WEFT_EMSGSIZE);
	CU_ASSERT_EQUAL(weft_mesh_broadcast(mesh, number + 1, "", 0), -WEFT_EINVAL);
	close_world();
}

static void wrong_calls_are_refused(void)
{
	static const char *const seeds[] = {"", "=udp:10.0.0.1:1", "a b", "a=nonsense", "nonsense:1"};
	const struct weft_mesh_service service = {.size = sizeof service};
	struct host *host = &world.hosts[0];
	struct weft_mesh *second = NULL;

	open_world(1, "h0");
	for (size_t i = 0; i < sizeof seeds / sizeof *seeds; i++)
		CU_ASSERT_TRUE(weft_mesh_join(host->mesh, seeds[i]) < 0);
	CU_ASSERT_EQUAL(weft_mesh_open(host->node, host->worker, NULL, &second), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_mesh_open(host->node, weft_node_worker(host->node, 0), NULL, &second), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(weft_mesh_serve(host->mesh, SERVICE, &service), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(weft_mesh_serve(host->mesh, WEFT_OVERLAY_SERVICES, &service), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_mesh_send(host->mesh, weft_overlay_id("nobody"), SERVICE, "", 0), -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(weft_mesh_switch(host->mesh, "ring", 0), -WEFT_EINVAL);
	close_world();
}

static struct weft_span spans[WEFT_SPAN_CONSUMER + 1]; /* the last of each kind */

static void keep_span(const struct weft_span *span)
{
	spans[span->kind] = *span;
}

static void trace_context_crosses_relays_and_broadcasts(void)
{
	const struct weft_span *sent = &spans[WEFT_SPAN_PRODUCER], *received = &spans[WEFT_SPAN_CONSUMER];
	struct host *hosts = world.hosts;
	uint32_t number = 0;

	open_world(3, "h0");
	OK(weft_mesh_switch(hosts[0].mesh, "static:h0+h1,h1+h2", 0));
	run(10 * SECOND);
	OK(weft_trace_record(1, keep_span));
	OK(weft_mesh_broadcast(hosts[0].mesh, SERVICE, &number, sizeof number));
	WITHIN(5 * SECOND, hosts[1].received == 1 && hosts[2].received == 1);
	CU_ASSERT(sent->start_ns && memcmp(hosts[2].trace.trace_id, sent->context.trace_id, 16) == 0);
	number++;
	OK(weft_mesh_send(hosts[0].mesh, weft_overlay_id("h2"), SERVICE, &number, sizeof number));
	WITHIN(5 * SECOND, hosts[2].received == 2);
	CU_ASSERT_STRING_EQUAL(spans[WEFT_SPAN_INTERNAL].name, "relay overlay");
	CU_ASSERT_EQUAL(memcmp(&spans[WEFT_SPAN_INTERNAL].parent, &sent->context, sizeof sent->context), 0);
	CU_ASSERT_EQUAL(memcmp(&received->parent, &sent->context, sizeof sent->context), 0);
	CU_ASSERT_EQUAL(memcmp(&hosts[2].trace, &received->context, sizeof sent->context), 0);
	for (int is_broadcast = 0; is_broadcast < 2; is_broadcast++) {
		struct weft_trace_context context = sent->context;
		char state[WEFT_TRACESTATE_BYTES];

		hosts[1].received = ++number; /* the relay gets only the broadcasts */
		OK(weft_tracestate_parse("a=1", &context));
		weft_trace_set_current(&context);
		OK(is_broadcast
			   ? weft_mesh_broadcast(hosts[0].mesh, SERVICE, &number, sizeof number)
			   : weft_mesh_send(hosts[0].mesh, weft_overlay_id("h2"), SERVICE, &number, sizeof number));
		weft_trace_set_current(NULL);
		WITHIN(5 * SECOND, hosts[2].received == number + 1);
		OK(weft_tracestate_format(&hosts[2].trace, state));
		CU_ASSERT_STRING_EQUAL(state, "a=1");
	}
	OK(weft_trace_record(0, NULL));
	close_world();
}

static void add_missed(const struct weft_overlay_message *message, void *missed)
{
	*(uint64_t *)missed += message->missed;
}

static void cut_off_h1(bool is_cut)
{
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h0", "h1", is_cut));
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h1", "h0", is_cut));
}

static void a_loss_before_a_tracestate_is_reported(void)
{
	uint64_t missed = 0;
	const struct weft_mesh_service service = {.size = sizeof service, .on_message = add_missed, .user = &missed};
	struct weft_trace_context context;

	open_world(2, "h0");
	OK(weft_mesh_serve(world.hosts[1].mesh, SERVICE + 1, &service));
	OK(weft_mesh_broadcast(world.hosts[0].mesh, SERVICE + 1, "first", 5));
	run(SECOND);
	cut_off_h1(true);
	OK(weft_mesh_broadcast(world.hosts[0].mesh, SERVICE + 1, "lost", 4));
	run(28 * SECOND);
	OK(weft_traceparent_parse("00-11111111111111111111111111111111-2222222222222222-01", &context));
	OK(weft_tracestate_parse("a=1", &context));
	weft_trace_set_current(&context);
	OK(weft_mesh_broadcast(world.hosts[0].mesh, SERVICE + 1, "traced", 6));
	weft_trace_set_current(NULL);
	run(10 * SECOND); /* until only the lost one has left the history */
	cut_off_h1(false);
	WITHIN(20 * SECOND, missed == 1);
	close_world();
}

static void keep_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)component;
	(void)snprintf(user, LINE_BYTES, "%s", line);
}

static void keep_context(const struct weft_overlay_message *message, void *mesh)
{
	(void)message, (void)mesh;
	weft_trace_current(&world.hosts[0].trace);
}

/* Each origin is two senders: of its broadcasts, and of its other messages. The data is "a=SENDER". */
static void receive_traced(unsigned int sender, uint8_t service)
{
	char bytes[TRACE_CONTEXT_BYTES + 16];
	int len = snprintf(bytes + TRACE_CONTEXT_BYTES + 1, 15, "a=%u", sender);
	const struct weft_overlay_message message = {.origin = (uint64_t)(sender / 2 + 1) << 32,
						     .service = MESH_TRACE_SERVICE,
						     .is_broadcast = sender % 2,
						     .data = bytes,
						     .len_bytes = TRACE_CONTEXT_BYTES + 2 + (size_t)len};

	memset(bytes, 1, TRACE_CONTEXT_BYTES);
	bytes[TRACE_CONTEXT_BYTES] = (char)service;
	weft__mesh_receive_traced(world.hosts[0].mesh, message, keep_context);
}

static void tracestates_wait_side_by_side_and_a_lost_one_is_logged(void)
{
	char line[LINE_BYTES] = "", state[WEFT_TRACESTATE_BYTES], expected[16];

	open_world(1, "h0");
	weft_log_set_sink(keep_line, WEFT_LOG_WARN, line);
	for (unsigned int sender = 0; sender <= MESH_TRACESTATES; sender++) {
		CU_ASSERT_STRING_EQUAL(line, "");
		receive_traced(sender, 0);
	}
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	CU_ASSERT(strstr(line, "so late that it lost its tracestate") != NULL);
	for (unsigned int sender = 1; sender <= MESH_TRACESTATES; sender++) {
		receive_traced(sender, SERVICE);
		OK(weft_tracestate_format(&world.hosts[0].trace, state));
		(void)snprintf(expected, sizeof expected, "a=%u", sender);
		CU_ASSERT_STRING_EQUAL(state, expected);
	}
	close_world();
}

static void a_message_without_room_for_its_tracestate_is_logged(void)
{
	static const char data[WEFT_OVERLAY_MESSAGE_MAX];
	struct weft_trace_context context;
	char line[LINE_BYTES] = "";

	open_world(2, "h0");
	OK(weft_traceparent_parse("00-11111111111111111111111111111111-2222222222222222-01", &context));
	OK(weft_tracestate_parse("a=1", &context));
	weft_trace_set_current(&context);
	weft_log_set_sink(keep_line, WEFT_LOG_WARN, line);
	CU_ASSERT_EQUAL(weft_mesh_broadcast(world.hosts[0].mesh, SERVICE, data, sizeof data), 0);
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	weft_trace_set_current(NULL);
	CU_ASSERT(strstr(line, "so large that it lost its tracestate") != NULL);
	WITHIN(5 * SECOND, world.hosts[1].received == 1);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_same_seed_gives_the_same_run),
		SUITE_CASE(a_member_that_leaves_is_told_from_one_that_dies),
		SUITE_CASE(full_queues_push_back_and_lose_no_broadcast),
		SUITE_CASE(messages_are_relayed_around_a_cut_link),
		SUITE_CASE(trace_context_crosses_relays_and_broadcasts),
		SUITE_CASE(a_loss_before_a_tracestate_is_reported),
		SUITE_CASE(tracestates_wait_side_by_side_and_a_lost_one_is_logged),
		SUITE_CASE(a_message_without_room_for_its_tracestate_is_logged),
		SUITE_CASE(links_that_are_not_used_are_closed),
		SUITE_CASE(a_member_replies_on_the_link_that_it_was_reached_by),
		SUITE_CASE(a_seed_without_an_overlay_is_rarely_tried),
		SUITE_CASE(extended_services_reach_only_members_that_have_them),
		SUITE_CASE(wrong_calls_are_refused),
	};

	return suite_main("mesh", cases, SUITE_COUNT(cases), argc, argv);
}
