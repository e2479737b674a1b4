/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes with the flags of a job's ranks, in the simulator: their idle traffic, dead peers, and their handshakes.
 */
#include "encrypted_nodes.h"

#define SECOND (1000 * MS)
#define RANKS 12u
#define TIMEOUT_NS (9 * SECOND)
#define TURN_NS (2250 * MS)
#define BOTH_FLAGS (WEFT_NODE_MANY_PEERS | WEFT_NODE_PSK_ONLY)

static struct {
	struct end ranks[RANKS];
	struct weft_sender *senders[RANKS][RANKS];
	uint64_t flags;
	const char *security;
	const char *dead, *behind_firewall; /* the hosts that get no packets, and no connect requests */
	const char *never_accepted;         /* the host that gets no accept */
	struct packet last_connect;
	unsigned int packets, client_hellos, server_hellos, key_shares;
} job;

static const char *name_of(unsigned int rank)
{
	static char names[RANKS][16];

	(void)snprintf(names[rank], sizeof names[rank], "r%u", rank);
	return names[rank];
}

static void set_flags(struct weft_node_opts *opts)
{
	opts->flags = job.flags;
	opts->security = job.security;
	opts->peer_timeout_ns = opts->connect_timeout_ns = TIMEOUT_NS;
	opts->linger_ns = 1;
}

static enum fate count(struct packet *packet)
{
	static const unsigned char x25519_share[] = {0, 51, 0, 36, 0, 29, 0, 32};
	struct weft__handshake message;

	job.packets++;
	if (job.dead && is_to(packet, job.dead))
		return DROP;
	if (weft__handshake_read(packet->bytes, packet->len_bytes, &message) < 0)
		return PASS;
	if (message.form == WEFT__FORM_ACCEPT && job.never_accepted && is_to(packet, job.never_accepted))
		return DROP;
	if (message.form == WEFT__FORM_CONNECT)
		job.last_connect = *packet;
	if (message.form == WEFT__FORM_TLS && !message.piece.offset) {
		*(message.to_path ? &job.server_hellos : &job.client_hellos) += 1;
		job.key_shares += message.to_path &&
				  memmem(packet->bytes, packet->len_bytes, x25519_share, sizeof x25519_share);
	}
	return job.behind_firewall && is_to(packet, job.behind_firewall) && !message.to_path ? DROP : PASS;
}

static void open_ranks(unsigned int size, double faults)
{
	adjust_opts = NULL;
	begin(1400, faults, count);
	end_close(&test.a);
	end_close(&test.b);
	memset(&job, 0, sizeof job);
	test.lost = 0;
	job.flags = BOTH_FLAGS;
	adjust_opts = set_flags;
	for (unsigned int rank = 0; rank < size; rank++)
		end_open(&job.ranks[rank], name_of(rank), "1", NULL);
}

static void close_ranks(void)
{
	for (unsigned int rank = 0; rank < RANKS; rank++)
		end_close(&job.ranks[rank]);
	finish();
}

static void open_sender(unsigned int from, unsigned int to)
{
	job.senders[from][to] = sender_open(&job.ranks[from], name_of(to), NULL);
}

/* The second end of each pair begins step_ns later than that of the pair before. */
static void connect_all(uint64_t step_ns)
{
	uint64_t delay_ns = 0;

	for (unsigned int one = 0; one < RANKS; one++)
		for (unsigned int other = 0; other < one; other++, delay_ns += step_ns) {
			open_sender(one, other);
			if (delay_ns)
				pass(delay_ns);
			open_sender(other, one);
		}
}

static void carry_on_all(void)
{
	for (unsigned int from = 0; from < RANKS; from++)
		for (unsigned int to = 0; to < RANKS; to++) {
			test.sender = job.senders[from][to];
			if (test.sender)
				carry(64, 1);
		}
}

static void expect_one_path_for_each_pair(void)
{
	for (unsigned int rank = 0; rank < RANKS; rank++)
		CU_ASSERT_EQUAL(port_of(&job.ranks[rank])->stats.paths, RANKS - 1);
}

static void idle_ranks_send_a_packet_a_second_each(void)
{
	open_ranks(RANKS, 0);
	connect_all(0);
	carry_on_all();
	pass(5 * SECOND);
	job.packets = 0;
	pass(100 * SECOND);
	CU_ASSERT_TRUE(job.packets >= 80 * RANKS && job.packets <= 102 * RANKS);
	carry_on_all(); /* some paths have been silent for longer than the timeout */
	close_ranks();
}

static void every_idle_rank_notices_a_dead_one(void)
{
	open_ranks(RANKS, 0);
	connect_all(0);
	pass(30 * SECOND);
	job.dead = name_of(0);
	for (unsigned int rank = 1; rank < RANKS; rank++)
		weft_sender_close(&job.senders[0][rank]);
	pass(TIMEOUT_NS / 2);
	CU_ASSERT_EQUAL(test.lost, 0);
	pass(RANKS * TURN_NS + 2 * TIMEOUT_NS);
	CU_ASSERT_EQUAL(test.lost, RANKS - 1);
	close_ranks();
}

static void a_manager_soon_notices_each_dead_worker(void)
{
	open_ranks(RANKS, 0);
	for (unsigned int rank = 1; rank < RANKS; rank++) {
		open_sender(0, rank);
		pass(TURN_NS / RANKS);
	}
	for (unsigned int rank = 1; rank < RANKS; rank++) {
		job.dead = name_of(rank);
		OK(weft_sim_cut(weft_simulation_network(test.simulation), name_of(rank), name_of(0), true));
		pass(2 * TURN_NS + TIMEOUT_NS);
		CU_ASSERT_EQUAL(test.lost, rank);
	}
	close_ranks();
}

static void all_paths_to_one_host_get_their_turn(void)
{
	open_ranks(2, 0);
	for (unsigned int i = 0; i < RANKS; i++) {
		struct weft_worker *worker;
		char name[40];

		OK(weft_attach(job.ranks[1].node, name_of(i), &worker));
		(void)snprintf(name, sizeof name, "r1/%s", name_of(i));
		OK(weft_sender_wait(sender_open(&job.ranks[0], name, NULL), WEFT_NEVER));
	}
	pass(10 * SECOND);
	job.dead = name_of(0);
	pass(RANKS * TURN_NS + 2 * TIMEOUT_NS);
	CU_ASSERT_EQUAL(test.lost, RANKS);
	close_ranks();
}

static void a_pair_makes_one_handshake_whenever_its_ends_begin(void)
{
	static const uint64_t steps_ns[] = {0, 500, 2000, 10000};

	for (size_t i = 0; i < SUITE_COUNT(steps_ns); i++) {
		open_ranks(RANKS, 0);
		connect_all(steps_ns[i]);
		pass(50 * MS); /* less than the pause before another attempt */
		expect_one_path_for_each_pair();
		carry_on_all();
		pass(SECOND);
		CU_ASSERT_EQUAL(job.client_hellos, RANKS * (RANKS - 1) / 2);
		CU_ASSERT_EQUAL(job.server_hellos, RANKS * (RANKS - 1) / 2);
		close_ranks();
	}
}

static bool has_sent(void *packets)
{
	return job.packets >= *(const unsigned int *)packets;
}

static void a_repeated_connect_request_does_not_make_both_ends_yield(void)
{
	for (unsigned int first = 0; first < 2; first++) {
		unsigned int request_and_cookie = 2;

		open_ranks(2, 0);
		open_sender(first, !first);
		CU_ASSERT_TRUE_FATAL(weft_simulation_run(test.simulation, WEFT_NEVER, has_sent, &request_and_cookie));
		inject(&job.last_connect);
		open_sender(!first, first);
		pass(50 * MS);
		CU_ASSERT_EQUAL(weft_sender_status(job.senders[0][1]), 0);
		CU_ASSERT_EQUAL(weft_sender_status(job.senders[1][0]), 0);
		CU_ASSERT_EQUAL(job.client_hellos, 1);
		close_ranks();
	}
}

static void simultaneous_opens_survive_a_faulty_network(void)
{
	for (uint64_t step_ns = 0; step_ns < 4000; step_ns += 400) {
		open_ranks(RANKS, 0.1);
		connect_all(step_ns);
		carry_on_all();
		pass(3 * TIMEOUT_NS);
		carry_on_all();
		expect_one_path_for_each_pair();
		close_ranks();
	}
}

static void a_connector_that_has_backed_off_uses_its_cookie_in_time(void)
{
	struct weft_sim *network;

	open_ranks(2, 0);
	network = weft_simulation_network(test.simulation);
	OK(weft_sim_clog(network, name_of(0), name_of(1), true));
	open_sender(0, 1);
	pass(WEFT__COOKIE_LIFE_NS + SECOND);
	job.dead = name_of(1); /* until the cookies have expired */
	OK(weft_sim_clog(network, name_of(0), name_of(1), false));
	pass(WEFT__COOKIE_LIFE_NS + MS);
	job.dead = NULL;
	pass(2 * TIMEOUT_NS);
	OK(weft_sender_status(job.senders[0][1]));
	carry_on_all();
	close_ranks();
}

static void a_reset_does_not_end_a_path_whose_accept_is_late(void)
{
	open_ranks(2, 0);
	job.never_accepted = name_of(0);
	open_sender(0, 1);
	pass(10 * MS);
	open_sender(1, 0);
	weft__keys_on_reset(path_of(&job.ranks[1]));
	pass(SECOND);
	CU_ASSERT_EQUAL(test.lost, 0);
	job.never_accepted = NULL;
	pass(TIMEOUT_NS);
	OK(weft_sender_status(job.senders[1][0]));
	carry_on_all();
	close_ranks();
}

static void a_pair_connects_if_only_one_end_can_be_called(void)
{
	for (unsigned int blocked = 0; blocked < 2; blocked++) {
		open_ranks(2, 0);
		job.behind_firewall = name_of(blocked);
		open_sender(0, 1);
		open_sender(1, 0);
		pass(SECOND);
		OK(weft_sender_status(job.senders[0][1]));
		OK(weft_sender_status(job.senders[1][0]));
		carry_on_all();
		close_ranks();
	}
}

static void forward_secrecy_stays_unless_both_ends_give_it_up(void)
{
	static const struct {
		uint64_t flags;
		const char *security;
		unsigned int key_shares;
	} peers[] = {{BOTH_FLAGS, NULL, 0},
		     {BOTH_FLAGS, "key,forward-secrecy", 1},
		     {WEFT_NODE_MANY_PEERS, NULL, 1},
		     {0, NULL, 1}};

	for (size_t i = 0; i < SUITE_COUNT(peers); i++)
		for (unsigned int client = 0; client < 2; client++) {
			open_ranks(1, 0);
			job.flags = peers[i].flags;
			job.security = peers[i].security;
			end_open(&job.ranks[1], name_of(1), "1", NULL);
			open_sender(client, !client);
			carry_on_all();
			CU_ASSERT_TRUE(test.auth.encrypted);
			CU_ASSERT_EQUAL(job.server_hellos, 1);
			CU_ASSERT_EQUAL(job.key_shares, peers[i].key_shares);
			close_ranks();
		}
}

static void a_rank_with_another_key_is_refused(void)
{
	open_ranks(1, 0);
	end_open(&job.ranks[1], name_of(1), "2", NULL);
	open_sender(0, 1);
	open_sender(1, 0);
	pass(SECOND);
	CU_ASSERT_EQUAL(weft_sender_status(job.senders[0][1]), -WEFT_EACCES);
	CU_ASSERT_EQUAL(weft_sender_status(job.senders[1][0]), -WEFT_EACCES);
	close_ranks();
}

static void the_next_key_is_derived_only_when_an_update_comes_near(void)
{
	open_ranks(2, 0);
	open_sender(0, 1);
	carry_on_all();
	pass(5 * SECOND);
	CU_ASSERT_PTR_NULL(path_of(&job.ranks[1])->keys->rx_next.cipher);
	path_of(&job.ranks[0])->recovery.next_number += WEFT__KEY_UPDATE_PACKETS / 2;
	carry_on_all();
	pass(100 * MS);
	CU_ASSERT_TRUE(path_of(&job.ranks[1])->keys->rx_next.state == WEFT__KEY_READY);
	close_ranks();
}

static void expect_key(enum weft_peer_event event, const struct weft_peer *peer, void *events)
{
	struct weft_auth auth;

	(void)event;
	weft_peer_auth(peer, &auth, sizeof auth);
	CU_ASSERT_TRUE(auth.method == WEFT_AUTH_KEY && auth.encrypted && strncmp(auth.name, "key-", 4) == 0);
	++*(unsigned int *)events;
}

static void events_have_the_credentials_of_a_peer_that_has_gone(void)
{
	unsigned int events = 0;

	open_ranks(2, 0);
	weft_channel_on_peer(job.ranks[1].channel, expect_key, &events);
	open_sender(0, 1);
	carry_on_all();
	end_close(&job.ranks[0]);
	pass(2 * TIMEOUT_NS);
	CU_ASSERT_EQUAL(events, 2);
	close_ranks();
}

static void unknown_flags_are_refused(void)
{
	struct weft_node_opts opts;
	struct weft_node *node;

	weft_node_opts_init(&opts, sizeof opts);
	opts.flags = UINT64_C(1) << 40;
	CU_ASSERT_EQUAL(weft_node_open(&opts, &node), -WEFT_EINVAL);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(idle_ranks_send_a_packet_a_second_each),
		SUITE_CASE(every_idle_rank_notices_a_dead_one),
		SUITE_CASE(a_manager_soon_notices_each_dead_worker),
		SUITE_CASE(all_paths_to_one_host_get_their_turn),
		SUITE_CASE(a_pair_makes_one_handshake_whenever_its_ends_begin),
		SUITE_CASE(a_repeated_connect_request_does_not_make_both_ends_yield),
		SUITE_CASE(simultaneous_opens_survive_a_faulty_network),
		SUITE_CASE(a_connector_that_has_backed_off_uses_its_cookie_in_time),
		SUITE_CASE(a_reset_does_not_end_a_path_whose_accept_is_late),
		SUITE_CASE(a_pair_connects_if_only_one_end_can_be_called),
		SUITE_CASE(forward_secrecy_stays_unless_both_ends_give_it_up),
		SUITE_CASE(a_rank_with_another_key_is_refused),
		SUITE_CASE(the_next_key_is_derived_only_when_an_update_comes_near),
		SUITE_CASE(events_have_the_credentials_of_a_peer_that_has_gone),
		SUITE_CASE(unknown_flags_are_refused),
	};

	return suite_main("many peers", cases, SUITE_COUNT(cases), argc, argv);
}
