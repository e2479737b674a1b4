/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encrypted packets, handshakes and renewals, on a network that drops, alters and forges.
 */
#include "encrypted_nodes.h"
#include "path/handshake/retry_time.h"

#define NONCES_MAX 100000u

/* ---- packets ---- */

static enum fate expect_ciphertext(struct packet *packet)
{
	CU_ASSERT_PTR_NULL(memmem(packet->bytes, packet->len_bytes, "ZZZZZZZZ", 8));
	CU_ASSERT_TRUE(packet->len_bytes <= packet->route->payload_max);
	return PASS;
}

static void messages_of_all_sizes_cross_a_bad_network_unreadable(void)
{
	static const uint32_t payloads[] = {1472, 1200, 576};
	static const size_t sizes[] = {16, 490, 1128, 1129, 20000, 300000};

	for (size_t i = 0; i < SUITE_COUNT(payloads); i++) {
		begin(payloads[i], 0.03, expect_ciphertext);
		for (size_t j = 0; j < SUITE_COUNT(sizes); j++)
			carry(sizes[j], sizes[j] > 2000 ? 3 : 60);
		CU_ASSERT_TRUE(test.auth.method == WEFT_AUTH_KEY && test.auth.encrypted && !test.auth.member);
		finish();
	}
}

static void a_black_hole_is_found_and_small_messages_go_in_fragments(void)
{
	struct weft_sim_opts opts;

	begin(1472, 0, expect_ciphertext);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.hole_bytes = 700;
	OK(weft_sim_set_link(weft_simulation_network(test.simulation), "a", "b", &opts.link));
	carry(100000, 3);
	carry(1128, 20);
	finish();
}

static struct packet last_to_a, last_to_b;

static enum fate record(struct packet *packet)
{
	if (packet->header.epoch)
		*(is_to(packet, "a") ? &last_to_a : &last_to_b) = *packet;
	return PASS;
}

static void expect_dropped(const struct packet *packet, const uint64_t *counter)
{
	uint64_t before = *counter;

	inject(packet);
	pass(MS);
	CU_ASSERT_EQUAL(*counter, before + 1);
}

static void altered_replayed_truncated_reflected_and_plain_packets_are_dropped(void)
{
	const struct weft__path_stats *stats;
	struct packet original, packet;

	begin(1472, 0, record);
	pass(100 * MS);
	carry(64, 1);
	original = last_to_b;
	stats = &port_of(&test.b)->path_stats;
	expect_dropped(&original, &stats->doubles);
	for (uint32_t i = WEFT_NET_STEER_BYTES; i < original.len_bytes; i++) {
		packet = original;
		packet.bytes[i] ^= 1;
		expect_dropped(&packet, &stats->bad_packets);
		packet = original;
		packet.len_bytes = i;
		expect_dropped(&packet, &stats->bad_packets);
	}
	packet = original; /* b's own packet, addressed to b's path */
	packet.len_bytes = last_to_a.len_bytes;
	memcpy(packet.bytes, last_to_a.bytes, packet.len_bytes);
	memcpy(packet.bytes + 8, original.bytes + 8, 8);
	expect_dropped(&packet, &stats->bad_packets);
	packet = original; /* a close frame with a valid checksum */
	packet.header.epoch = 0;
	packet.header.number += 1000;
	packet.len_bytes = WEFT__PACKET_HEADER + WEFT__FRAME_HEADER;
	weft__packet_header_write(&packet.header, packet.bytes);
	weft__plain_write(packet.bytes + WEFT__PACKET_HEADER, WEFT__FRAME_CLOSE, 0);
	weft__stateless_seal(packet.bytes, packet.len_bytes);
	expect_dropped(&packet, &stats->bad_packets);
	carry(64, 10);
	finish();
}

static struct nonce {
	uint64_t path, number, seal_count;
} nonces[NONCES_MAX];
static unsigned int nonce_count;

static enum fate refuse_some(struct packet *packet)
{
	uint32_t seal_count;

	if (!packet->header.epoch)
		return PASS;
	CU_ASSERT_TRUE_FATAL(nonce_count < NONCES_MAX);
	memcpy(&seal_count, packet->bytes + WEFT__SEAL_COUNT_AT, sizeof seal_count);
	nonces[nonce_count++] = (struct nonce){packet->header.path, packet->header.number, seal_count};
	return nonce_count % 7 ? PASS : REFUSE;
}

static int compare_nonces(const void *one, const void *other)
{
	return memcmp(one, other, sizeof(struct nonce));
}

static void no_nonce_is_used_twice_when_the_driver_refuses_packets(void)
{
	unsigned int reused_numbers = 0;

	for (uint32_t payload = 576; payload <= 1472; payload += 896) {
		nonce_count = 0;
		begin(payload, 0, refuse_some);
		for (unsigned int i = 0; i < 50; i++)
			carry(i % 2 ? 1128 : 16, 1);
		carry(300000, 3);
		finish();
		qsort(nonces, nonce_count, sizeof *nonces, compare_nonces);
		for (unsigned int i = 1; i < nonce_count; i++) {
			CU_ASSERT_NOT_EQUAL(compare_nonces(&nonces[i - 1], &nonces[i]), 0);
			reused_numbers += nonces[i - 1].path == nonces[i].path &&
					  nonces[i - 1].number == nonces[i].number;
		}
	}
	CU_ASSERT_TRUE(reused_numbers > 100);
}

static void keys_are_updated_through_all_epochs_but_only_once_acknowledged(void)
{
	struct weft__path_keys *keys;

	begin(1472, 0, NULL);
	keys = path_of(&test.a)->keys;
	keys->seal_count += WEFT__KEY_UPDATE_PACKETS / 2; /* by which time the runner has derived the next key */
	pass(1100 * MS);
	CU_ASSERT(keys->tx_next.state == WEFT__KEY_READY && keys->tx_epoch == 1);
	for (unsigned int i = 1; i < 300; i++) {
		carry(5000, 2);
		pass(10 * MS);
		keys->seal_count += WEFT__KEY_UPDATE_PACKETS;
		pass(1100 * MS);
		carry(64, 1);
		CU_ASSERT_EQUAL_FATAL(path_of(&test.b)->keys->rx_epoch, i % 255 + 1);
	}
	OK(weft_sim_cut(weft_simulation_network(test.simulation), "a", "b", true));
	for (unsigned int i = 0; i < 2; i++) {
		keys->seal_count += WEFT__KEY_UPDATE_PACKETS;
		pass(1100 * MS);
	}
	OK(weft_sim_cut(weft_simulation_network(test.simulation), "a", "b", false));
	carry(64, 1);
	finish();
}

/* ---- handshakes ---- */

static uint32_t request_bytes;

static enum fate expect_no_amplification(struct packet *packet)
{
	if (is_to(packet, "c")) {
		CU_ASSERT_TRUE(packet->len_bytes <= request_bytes);
		request_bytes = 0;
	} else if (packet->header.form != WEFT__FORM_PATH) {
		request_bytes = packet->len_bytes;
	}
	CU_ASSERT_TRUE(is_to(packet, "c") || !port_of(&test.b)->device->secure.half_open_count);
	return PASS;
}

static void a_node_without_the_key_gets_no_state_and_no_longer_reply(void)
{
	begin(1472, 0, NULL);
	test.tap = expect_no_amplification;
	end_open(&test.c, "c", "2", NULL);
	CU_ASSERT_EQUAL(weft_sender_wait(sender_open(&test.c, "b", NULL), WEFT_NEVER), -WEFT_EACCES);
	CU_ASSERT_EQUAL(port_of(&test.b)->device->secure.half_open_count, 0);
	CU_ASSERT_EQUAL(port_of(&test.b)->stats.paths, 1);
	finish();
}

static enum fate stall_handshakes_of_a(struct packet *packet)
{
	return packet->header.form == WEFT__FORM_TLS && is_to(packet, "a") ? DROP : PASS;
}

static void open_senders(const struct end *from, unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		char name[16];

		(void)snprintf(name, sizeof name, "n%u", i);
		sender_open(from, name, "sim:b");
		pass(MS / 10);
	}
}

static void a_burst_of_handshakes_is_bounded_and_keeps_nobody_out(void)
{
	const struct weft__device_secure *secure;

	begin(1472, 0, NULL);
	secure = &port_of(&test.b)->device->secure;
	test.tap = stall_handshakes_of_a;
	open_senders(&test.a, WEFT__HALF_OPEN_MAX);
	CU_ASSERT_EQUAL(secure->half_open_count, WEFT__HALF_OPEN_MAX / 2);
	carry(20000, 10);
	end_open(&test.c, "c", "1", NULL);
	OK(weft_sender_wait(sender_open(&test.c, "b", NULL), WEFT_NEVER));
	pass(12000 * MS);
	CU_ASSERT_EQUAL(secure->half_open_count, 0);
	finish();
}

static enum fate stall_handshakes_but_of_c(struct packet *packet)
{
	return packet->header.form == WEFT__FORM_TLS && !is_to(packet, "b") && !is_to(packet, "c") ? DROP : PASS;
}

static void hosts_that_fill_the_table_of_handshakes_keep_nobody_out(void)
{
	struct end hosts[12] = {0};
	const unsigned int *count;

	begin(1472, 0, NULL);
	count = &port_of(&test.b)->device->secure.half_open_count;
	test.tap = stall_handshakes_but_of_c;
	for (unsigned int i = 0; i < SUITE_COUNT(hosts) && *count < WEFT__HALF_OPEN_MAX; i++) {
		end_open(&hosts[i], (char[]){(char)('d' + i), 0}, "1", NULL);
		open_senders(&hosts[i], (WEFT__HALF_OPEN_MAX - *count + 1) / 2);
	}
	CU_ASSERT_EQUAL(*count, WEFT__HALF_OPEN_MAX);
	end_open(&test.c, "c", "1", NULL);
	CU_ASSERT_EQUAL(weft_sender_wait(sender_open(&test.c, "b", NULL), 100 * MS), 0);
	for (unsigned int i = 0; i < SUITE_COUNT(hosts); i++)
		end_close(&hosts[i]);
	finish();
}

static unsigned int requests;

static enum fate count_tls_requests(struct packet *packet)
{
	requests += packet->header.form == WEFT__FORM_TLS && is_to(packet, "b");
	return PASS;
}

/* Its three round trips take longer than the timeout, and each retransmitted request gets another cookie. */
static void a_slow_listener_is_awaited_and_not_flooded(void)
{
	struct weft_sim_opts opts;

	begin(1472, 0, NULL);
	end_open(&test.c, "c", "1", NULL);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = 1000 * MS;
	OK(weft_sim_set_link(weft_simulation_network(test.simulation), "b", "c", &opts.link));
	test.tap = count_tls_requests;
	CU_ASSERT_EQUAL(weft_sender_wait(sender_open(&test.c, "b", NULL), WEFT_NEVER), 0);
	CU_ASSERT_TRUE(requests <= 20); /* two messages, each retransmitted by its timer alone */
	finish();
}

static void only_a_listener_that_stays_busy_sends_a_retry_time(void)
{
	uint64_t busy_ns = 0, now_ns = 0;

	for (; now_ns < 10000 * MS; now_ns += 2 * MS)
		weft__retry_time_charge(&busy_ns, now_ns, now_ns + MS);
	weft__retry_time_charge(&busy_ns, now_ns, 20000 * MS); /* one stall */
	CU_ASSERT_EQUAL(weft__retry_time_ms(busy_ns, 20000 * MS), 0);
	for (now_ns = 20000 * MS; now_ns < 30000 * MS; now_ns += MS)
		weft__retry_time_charge(&busy_ns, now_ns, now_ns + MS);
	CU_ASSERT_EQUAL(weft__retry_time_ms(busy_ns, now_ns), 2000);
	CU_ASSERT_EQUAL(weft__retry_time_ms(busy_ns, now_ns + 2000 * MS), 0);
}

static void a_connector_waits_for_the_retry_time_but_not_beyond_its_limit(void)
{
	struct weft__path_device *listener;
	struct weft_sender *sender;

	begin(1472, 0, NULL);
	listener = port_of(&test.b)->device;
	listener->secure.busy_until_ns = weft__device_now(listener) + 60000 * MS;
	end_open(&test.c, "c", "1", NULL);
	test.tap = count_tls_requests;
	requests = 0;
	sender = sender_open(&test.c, "b", NULL);
	pass(1400 * MS);
	CU_ASSERT_EQUAL(requests, 0);
	carry(64, 1); /* a link that is open is not held up */
	pass(1200 * MS);
	CU_ASSERT_EQUAL(weft_sender_status(sender), 0);
	finish();
}

static unsigned int renewals;

/* In place of each packet to b, a reset for it goes to a. */
static enum fate forge_resets(struct packet *packet)
{
	struct packet reset = last_to_a;

	renewals += packet->header.form == WEFT__FORM_ACCEPT;
	if (!packet->header.epoch || !is_to(packet, "b"))
		return PASS;
	reset.len_bytes = weft__reset_write(packet->bytes, packet->len_bytes, reset.bytes);
	inject(&reset);
	return DROP;
}

static enum fate drop_all(struct packet *packet)
{
	(void)packet;
	return DROP;
}

static void a_forged_reset_is_ignored_and_a_restart_is_noticed(void)
{
	begin(1472, 0, record);
	carry(64, 1);
	pass(100 * MS);
	test.tap = forge_resets;
	weft__path_request_ack(path_of(&test.a));
	pass(1000 * MS);
	CU_ASSERT_TRUE(renewals > 0 && renewals <= 10);
	test.tap = NULL;
	carry(64, 1);
	test.tap = drop_all;
	end_close(&test.b);
	test.tap = NULL;
	end_open(&test.b, "b", "1", NULL);
	pass(200 * MS);
	(void)weft_send(test.sender, "?", 1);
	pass(100 * MS);
	CU_ASSERT_EQUAL(test.lost, 1);
	finish();
}

static void carry_for(uint64_t span_ns)
{
	for (uint64_t end_ns = weft_clock_now(test.clock) + span_ns; weft_clock_now(test.clock) < end_ns; pass(50 * MS))
		carry(3000, 2);
}

static void a_key_rotates_under_traffic_and_the_link_still_fails_over(void)
{
	struct weft_auth before;

	begin(1472, 0.01, NULL);
	weft_sender_close(&test.sender);
	test.sender = sender_open(&test.a, "b", "sim:b+sim:b2");
	carry(64, 1);
	before = test.auth;
	for (unsigned int step = 0; step < 4; step++) {
		write_keys(step % 2 ? &test.a : &test.b, step < 2 ? "21" : "2");
		carry_for(2000 * MS);
	}
	carry_for(7000 * MS);
	OK(weft_sim_cut(weft_simulation_network(test.simulation), "a", "b", true));
	OK(weft_sim_cut(weft_simulation_network(test.simulation), "b", "a", true));
	carry(3000, 10);
	CU_ASSERT_TRUE(test.auth.encrypted);
	CU_ASSERT_STRING_NOT_EQUAL(test.auth.name, before.name);
	finish();
}

static enum fate drop_handshakes(struct packet *packet)
{
	return packet->header.epoch ? PASS : DROP;
}

static void a_peer_whose_key_was_removed_is_cut_off_even_if_it_evades_the_handshake(void)
{
	for (unsigned int evades = 0; evades < 2; evades++) {
		begin(1472, 0, NULL);
		test.tap = evades ? drop_handshakes : NULL;
		write_keys(&test.b, "2");
		pass(evades ? 7500 * MS : 1500 * MS);
		CU_ASSERT_EQUAL(test.lost, 1);
		CU_ASSERT_EQUAL(port_of(&test.b)->stats.paths, 0);
		finish();
	}
}

/* b's handshake packets come back to it from a's address. */
static enum fate reflect_handshakes(struct packet *packet)
{
	if (packet->header.epoch || packet->header.form == WEFT__FORM_RESET || test.lost)
		return PASS;
	packet->port = last_to_b.port;
	packet->route = last_to_b.route;
	renewals += packet->header.form == WEFT__FORM_ACCEPT;
	return PASS;
}

static void a_reflected_renewal_does_not_vouch_for_the_peer(void)
{
	begin(1472, 0, record);
	carry(64, 1);
	renewals = 0;
	test.tap = reflect_handshakes;
	write_keys(&test.b, "2");
	pass(7500 * MS);
	CU_ASSERT_TRUE(renewals > 0);
	CU_ASSERT_EQUAL(test.lost, 1);
	finish();
}

static unsigned int count_rechecked(unsigned int generation)
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &port_of(&test.b)->device->secure.keys)
		count += WEFT_CONTAINER_OF(at, struct weft__path_keys, in_device)->session->generation == generation;
	return count;
}

static bool has_rechecked_some(void *generation)
{
	return count_rechecked(*(unsigned int *)generation);
}

static void many_peers_are_checked_again_in_short_steps(void)
{
	struct end hosts[40] = {0};
	unsigned int generation;

	begin(1472, 0, NULL);
	for (unsigned int i = 0; i < SUITE_COUNT(hosts); i++) {
		end_open(&hosts[i], (char[]){(char)('d' + i / 10), (char)('0' + i % 10), 0}, "1", NULL);
		OK(weft_sender_wait(sender_open(&hosts[i], "b", NULL), WEFT_NEVER));
	}
	pass(1500 * MS);
	generation = ++port_of(&test.b)->device->opts.security->generation;
	CU_ASSERT_TRUE(weft_simulation_run(test.simulation, weft_clock_now(test.clock) + 2000 * MS, has_rechecked_some,
					   &generation));
	CU_ASSERT_TRUE(count_rechecked(generation) < SUITE_COUNT(hosts) / 2);
	pass(20 * MS);
	CU_ASSERT_EQUAL(count_rechecked(generation), SUITE_COUNT(hosts) + 1);
	for (unsigned int i = 0; i < SUITE_COUNT(hosts); i++)
		end_close(&hosts[i]);
	finish();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(messages_of_all_sizes_cross_a_bad_network_unreadable),
		SUITE_CASE(a_black_hole_is_found_and_small_messages_go_in_fragments),
		SUITE_CASE(altered_replayed_truncated_reflected_and_plain_packets_are_dropped),
		SUITE_CASE(no_nonce_is_used_twice_when_the_driver_refuses_packets),
		SUITE_CASE(keys_are_updated_through_all_epochs_but_only_once_acknowledged),
		SUITE_CASE(a_node_without_the_key_gets_no_state_and_no_longer_reply),
		SUITE_CASE(a_burst_of_handshakes_is_bounded_and_keeps_nobody_out),
		SUITE_CASE(hosts_that_fill_the_table_of_handshakes_keep_nobody_out),
		SUITE_CASE(a_slow_listener_is_awaited_and_not_flooded),
		SUITE_CASE(only_a_listener_that_stays_busy_sends_a_retry_time),
		SUITE_CASE(a_connector_waits_for_the_retry_time_but_not_beyond_its_limit),
		SUITE_CASE(a_forged_reset_is_ignored_and_a_restart_is_noticed),
		SUITE_CASE(a_key_rotates_under_traffic_and_the_link_still_fails_over),
		SUITE_CASE(a_peer_whose_key_was_removed_is_cut_off_even_if_it_evades_the_handshake),
		SUITE_CASE(a_reflected_renewal_does_not_vouch_for_the_peer),
		SUITE_CASE(many_peers_are_checked_again_in_short_steps),
	};

	return suite_main("encryption", cases, SUITE_COUNT(cases), argc, argv);
}
