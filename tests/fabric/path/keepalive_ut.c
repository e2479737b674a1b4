/* SPDX-License-Identifier: Apache-2.0 */
/* Stalled, stopped and dead peers, and the time that a failover has, on whole nodes under the virtual clock. */
#include "encrypted_nodes.h"
#include "link/link.h"

#include <weft/random.h>

#define SECOND (1000 * MS)
#define MINUTE (60 * SECOND)

/* The threads that do not run. */
enum { WORKER_A = 1, WORKER_B = 2, RUNNER_A = 4, RUNNER_B = 8, PROCESS_B = WORKER_B | RUNNER_B };

static struct setup {
	uint64_t peer_ns, connect_ns, stall_ns, idle_ns;
	double faults;
	bool plain, standby;
} setup;
static unsigned int keepalives;
static struct packet last_reply;

static void apply_setup(struct weft_node_opts *opts)
{
	opts->peer_timeout_ns = setup.peer_ns;
	opts->connect_timeout_ns = setup.connect_ns;
	opts->stall_timeout_ns = setup.stall_ns;
	opts->link_idle_ns = setup.idle_ns;
	if (setup.plain)
		opts->key_file = NULL;
	if (setup.standby && strcmp(opts->name, "a") == 0)
		opts->peers = "b=sim:b2";
}

static enum fate record(struct packet *packet)
{
	if (packet->header.form == WEFT__FORM_RESET && packet->len_bytes == WEFT__KEEPALIVE_BYTES) {
		keepalives++;
		if (packet->header.steer)
			last_reply = *packet;
	}
	return PASS;
}

static void start(struct setup wanted)
{
	setup = wanted;
	adjust_opts = apply_setup;
	begin(1472, setup.faults, record);
	carry(100, 3);
	pass(100 * MS);
	keepalives = 0;
}

static void poll_all_but(unsigned int stalled)
{
	struct weft_worker *threads[] = {weft_node_worker(test.a.node, 0), weft_node_worker(test.b.node, 0),
					 weft__core_of(test.a.node)->runner, weft__core_of(test.b.node)->runner};

	for (unsigned int i = 0; i < SUITE_COUNT(threads); i++) {
		if (stalled & 1u << i)
			continue;
		weft_worker_renew_now(threads[i]);
		weft_worker_poll(threads[i]);
	}
}

static void stall(unsigned int stalled, uint64_t span_ns)
{
	for (uint64_t end_ns = weft_clock_now(test.clock) + span_ns; weft_clock_now(test.clock) < end_ns;) {
		weft_clock_virtual_set(test.clock, weft_clock_now(test.clock) + 5 * MS);
		poll_all_but(stalled);
	}
}

/* Sends up to count messages, without running the nodes. */
static void offer(size_t len_bytes, unsigned int count)
{
	static unsigned char data[100000];

	memset(data, FILLER, len_bytes);
	for (unsigned int i = 0; i < count; i++) {
		memcpy(data, &test.sent, sizeof test.sent);
		test.sent += weft_send(test.sender, data, len_bytes) == 0;
	}
}

static void cut(const char *host, bool on)
{
	OK(weft_sim_cut(weft_simulation_network(test.simulation), "a", host, on));
	OK(weft_sim_cut(weft_simulation_network(test.simulation), host, "a", on));
}

static void finish_without_loss(void)
{
	carry(3000, 10);
	finish();
}

static void finish_with_loss_between(unsigned int stalled, uint64_t from_ns, uint64_t to_ns)
{
	stall(stalled, from_ns);
	CU_ASSERT_EQUAL(test.lost, 0);
	stall(stalled, to_ns - from_ns);
	CU_ASSERT_EQUAL(test.lost, 1);
	finish();
}

static void a_stalled_sender_or_receiver_keeps_its_link(void)
{
	static const size_t sizes[] = {0, 100, 100000};

	for (unsigned int stalled = WORKER_A; stalled <= (WORKER_A | WORKER_B); stalled++) {
		for (unsigned int i = 0; i < 2 * SUITE_COUNT(sizes); i++) {
			start((struct setup){.plain = i % 2, .faults = 0.03});
			offer(sizes[i / 2], sizes[i / 2] ? 200 : 0);
			stall(0, 5 * MS);
			stall(stalled, MINUTE);
			finish_without_loss();
		}
	}
}

static void overlapping_stalls_lose_nothing_with_any_timeout(void)
{
	static const uint64_t timeouts_ns[] = {300 * MS, 3 * SECOND, 5 * SECOND};
	struct weft_random random;

	weft_random_seed(&random, suite_seed());
	for (unsigned int i = 0; i < SUITE_COUNT(timeouts_ns); i++) {
		start((struct setup){.peer_ns = timeouts_ns[i]});
		for (unsigned int round = 0; round < 60; round++) {
			unsigned int stalled = weft_random_next(&random) % 4;

			offer(2000, !(stalled & WORKER_A));
			stall(stalled, weft_random_next(&random) % (2 * timeouts_ns[i]));
		}
		finish_without_loss();
	}
}

static void a_worker_reads_the_answers_that_came_during_its_stall(void)
{
	for (unsigned int i = 0; i < 2 * 50; i++) {
		start((struct setup){.peer_ns = 300 * MS, .stall_ns = i % 2 * SECOND, .plain = true});
		offer(2000, 1);
		stall(PROCESS_B, i / 2 * (5 * MS));
		stall(WORKER_A, 50 * MS);
		stall(WORKER_A | WORKER_B, 2 * SECOND);
		stall(0, 100 * MS);
		finish_without_loss();
	}
}

/* The port's other peers need them. */
static void a_long_stall_does_not_use_up_units(void)
{
	static const size_t sizes[] = {0, 100, 100000};

	for (unsigned int i = 0; i < SUITE_COUNT(sizes); i++) {
		unsigned int units;

		start((struct setup){0});
		carry(100000, 50);
		offer(sizes[i], sizes[i] ? 200 : 0);
		stall(WORKER_B, MINUTE);
		units = path_of(&test.a)->units.count;
		while (weft_clock_now(test.clock) < 30 * MINUTE) {
			weft_clock_virtual_set(test.clock, weft_clock_now(test.clock) + 100 * MS);
			poll_all_but(WORKER_B);
		}
		CU_ASSERT(path_of(&test.a)->units.count <= units);
		finish_without_loss();
	}
}

static void data_that_a_long_outage_lost_is_retransmitted(void)
{
	for (size_t len_bytes = 100; len_bytes <= 100000; len_bytes *= 1000) {
		start((struct setup){.peer_ns = 75 * SECOND});
		cut("b", true);
		offer(len_bytes, 20);
		pass(MINUTE);
		cut("b", false);
		pass(2 * SECOND);
		CU_ASSERT_EQUAL(test.got, test.sent);
		finish_without_loss();
	}
}

static void a_peer_that_answers_gets_no_keepalives(void)
{
	start((struct setup){0});
	carry(100000, 20);
	pass(MINUTE);
	CU_ASSERT_EQUAL(keepalives, 0);
	finish();
}

static void a_stalled_peer_that_dies_is_noticed_within_the_timeout(void)
{
	start((struct setup){0});
	stall(WORKER_B, 10 * MINUTE);
	finish_with_loss_between(PROCESS_B, 2 * SECOND, 3300 * MS);
}

static void a_rarely_polled_worker_notices_a_dead_peer(void)
{
	start((struct setup){0});
	for (unsigned int i = 0; i < 20; i++) {
		stall(PROCESS_B | WORKER_A, 5 * SECOND);
		stall(PROCESS_B, 100 * MS);
	}
	CU_ASSERT_EQUAL(test.lost, 1);
	finish();
}

static void the_stall_timeout_gives_up_on_a_live_process(void)
{
	start((struct setup){.stall_ns = 100 * MS});
	finish_with_loss_between(WORKER_B, 3 * SECOND, 5 * SECOND);
	start((struct setup){.stall_ns = 20 * SECOND});
	finish_with_loss_between(WORKER_B, 20 * SECOND, 22 * SECOND);
}

static void a_peer_without_the_feature_gets_none_and_times_out(void)
{
	start((struct setup){0});
	path_of(&test.a)->peer_features &= (uint8_t)~WEFT__FEATURE_KEEPALIVE;
	finish_with_loss_between(WORKER_B, 3 * SECOND, 5 * SECOND);
	CU_ASSERT_EQUAL(keepalives, 0);
}

static enum fate drop_data(struct packet *packet)
{
	return packet->header.form == WEFT__FORM_PATH ? DROP : PASS;
}

static void keepalives_do_not_hide_a_path_that_carries_no_data(void)
{
	start((struct setup){0});
	test.tap = drop_data;
	finish_with_loss_between(0, 3 * SECOND, 5 * SECOND);
	start((struct setup){.standby = true}); /* each handshake succeeds */
	test.tap = drop_data;
	finish_with_loss_between(0, 13 * SECOND, 30 * SECOND);
}

static void repeated_and_altered_replies_do_not_count(void)
{
	for (unsigned int altered = 0; altered < 2; altered++) {
		start((struct setup){0});
		stall(WORKER_B, 5 * SECOND);
		CU_ASSERT_FATAL(keepalives > 0);
		last_reply.route = path_of(&test.b)->route;
		last_reply.port = last_reply.route->port;
		for (unsigned int i = 0; i < 35 && !test.lost; i++) {
			if (altered)
				last_reply.header.number = path_of(&test.a)->keepalive.sent;
			weft__packet_header_write(&last_reply.header, last_reply.bytes);
			weft__stateless_seal(last_reply.bytes, last_reply.len_bytes);
			inject(&last_reply);
			stall(PROCESS_B, 100 * MS);
		}
		CU_ASSERT_EQUAL(test.lost, 1);
		finish();
	}
}

static void a_stall_at_any_step_of_an_idle_close_loses_nothing(void)
{
	for (unsigned int stalled = WORKER_A; stalled <= WORKER_B; stalled++) {
		for (unsigned int steps = 0; steps < 4; steps++) {
			const struct weft__link *a, *b;

			start((struct setup){.idle_ns = SECOND, .plain = true});
			a = path_of(&test.a)->base.user;
			b = path_of(&test.b)->base.user;
			while (a->idle.state == WEFT__AWAKE && b->idle.state == WEFT__AWAKE)
				stall(WORKER_B, 5 * MS);
			stall(0, steps * (5 * MS));
			for (unsigned int i = 0; i < 5; i++) {
				offer(100, stalled == WORKER_B);
				stall(stalled, 2 * SECOND);
			}
			finish_without_loss();
		}
	}
}

static enum fate drop_accept(struct packet *packet)
{
	return packet->header.form == WEFT__FORM_ACCEPT ? DROP : PASS;
}

static void an_outage_during_the_handshake_makes_no_second_path(void)
{
	struct weft_sender *sender;

	start((struct setup){.peer_ns = 75 * SECOND, .connect_ns = 75 * SECOND});
	end_open(&test.c, "c", "1", NULL);
	test.tap = drop_accept;
	sender = sender_open(&test.a, "c", NULL);
	pass(MINUTE);
	test.tap = NULL;
	OK(weft_sender_wait(sender, WEFT_NEVER));
	CU_ASSERT_EQUAL(port_of(&test.c)->stats.paths, 1);
	finish_without_loss();
}

static void a_failover_outlasts_a_failure_that_only_the_acceptor_sees(void)
{
	start((struct setup){.peer_ns = MINUTE, .standby = true});
	cut("b", true);
	weft__paths_network_down(port_of(&test.b));
	offer(100, 10);
	pass(MINUTE);
	finish_without_loss();
}

static void a_failover_outlasts_a_new_path_that_goes_silent(void)
{
	start((struct setup){.peer_ns = MINUTE, .standby = true});
	test.tap = drop_data;
	offer(100, 10);
	pass(MINUTE - 5 * SECOND);
	cut("b2", true);
	test.tap = NULL;
	finish_without_loss();
}

static void a_failover_waits_for_a_stalled_acceptor(void)
{
	start((struct setup){.standby = true});
	cut("b", true);
	offer(100, 10);
	stall(WORKER_B, MINUTE);
	finish_without_loss();
}

static void a_failover_gives_up_on_a_dead_host(void)
{
	start((struct setup){.peer_ns = 20 * SECOND, .standby = true});
	finish_with_loss_between(PROCESS_B, 30 * SECOND, 33 * SECOND); /* 3 s to start, the timeout, and 7 s */
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_stalled_sender_or_receiver_keeps_its_link),
		SUITE_CASE(overlapping_stalls_lose_nothing_with_any_timeout),
		SUITE_CASE(a_worker_reads_the_answers_that_came_during_its_stall),
		SUITE_CASE(a_long_stall_does_not_use_up_units),
		SUITE_CASE(data_that_a_long_outage_lost_is_retransmitted),
		SUITE_CASE(a_peer_that_answers_gets_no_keepalives),
		SUITE_CASE(a_stalled_peer_that_dies_is_noticed_within_the_timeout),
		SUITE_CASE(a_rarely_polled_worker_notices_a_dead_peer),
		SUITE_CASE(the_stall_timeout_gives_up_on_a_live_process),
		SUITE_CASE(a_peer_without_the_feature_gets_none_and_times_out),
		SUITE_CASE(keepalives_do_not_hide_a_path_that_carries_no_data),
		SUITE_CASE(repeated_and_altered_replies_do_not_count),
		SUITE_CASE(a_stall_at_any_step_of_an_idle_close_loses_nothing),
		SUITE_CASE(an_outage_during_the_handshake_makes_no_second_path),
		SUITE_CASE(a_failover_outlasts_a_failure_that_only_the_acceptor_sees),
		SUITE_CASE(a_failover_outlasts_a_new_path_that_goes_silent),
		SUITE_CASE(a_failover_waits_for_a_stalled_acceptor),
		SUITE_CASE(a_failover_gives_up_on_a_dead_host),
	};

	return suite_main("keepalive", cases, SUITE_COUNT(cases), argc, argv);
}
