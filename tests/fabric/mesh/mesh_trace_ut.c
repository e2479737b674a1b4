/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trace context and tracestate in overlay messages.
 */
#include "mesh/mesh.h"
#include "suite.h"
#include "trace/trace.h"
#include "world.h"

#include <weft/log.h>
#include <weft/tracestate.h>

#define LINE_BYTES 256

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
						     .service = WEFT__MESH_TRACE,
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
		SUITE_CASE(trace_context_crosses_relays_and_broadcasts),
		SUITE_CASE(a_loss_before_a_tracestate_is_reported),
		SUITE_CASE(tracestates_wait_side_by_side_and_a_lost_one_is_logged),
		SUITE_CASE(a_message_without_room_for_its_tracestate_is_logged),
	};

	return suite_main("mesh trace", cases, SUITE_COUNT(cases), argc, argv);
}
