/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that paths have turns: whatever some peers send, the others are heard, those who were quiet, too.
 */
#include "shm/shm.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define PEERS 50u
#define UNITS 2048u
#define ROUNDS 64u /* no ring comes round */

struct peer {
	_Alignas(64) struct shm_unit units[WEFT_CLASS_COUNT][UNITS];
	struct shm_head heads[WEFT_CLASS_COUNT];
	struct shm_tx tx;
	_Alignas(64) struct shm_path path;
	unsigned int waiting, heard; /* messages */
};

static struct peer peers[PEERS];
static struct shm_stage stage;
static _Alignas(64) struct shm_port port;

static void add(struct peer *peer, bool quiet)
{
	struct shm_path *path = &peer->path;

	memset(peer, 0, sizeof *peer);
	path->port = &port;
	path->state = SHM_PATH_UP;
	path->busy = !quiet;
	path->empty_limit = SHM_QUIET_TURNS;
	weft_list_push_back(quiet ? &port.quiet : &port.busy, &path->in_polled);
	port.quiet_count += quiet;
	port.stats.paths++;
	for (unsigned int i = 0; i < WEFT_CLASS_COUNT; i++)
		path->rx[i] = (struct shm_rx){.units = peer->units[i], .own_head = &peer->heads[i], .mask = UNITS - 1};
	peer->tx = (struct shm_tx){.units = peer->units[WEFT_CLASS_NORMAL],
				   .peer_head = &peer->heads[WEFT_CLASS_NORMAL],
				   .mask = UNITS - 1};
}

/* The last of them has been quiet, or none. */
static void set_up(unsigned int count, bool fair, bool last_is_quiet)
{
	memset(&port, 0, sizeof port);
	port.is_fair = fair;
	weft_list_init(&port.busy);
	weft_list_init(&port.quiet);
	weft_list_init(&port.dirty);
	for (unsigned int i = 0; i < count; i++)
		add(&peers[i], last_is_quiet && i == count - 1);
}

/* Each peer has so many messages whenever the port is looked at. */
static void go_round(unsigned int count, unsigned int each, unsigned int rounds)
{
	struct weft_rx_frame frames[SHM_BURST];

	for (; rounds; rounds--) {
		unsigned int got;

		for (unsigned int i = 0; i < count; i++)
			for (; peers[i].waiting < each; peers[i].waiting++) {
				stage.tx = &peers[i].tx;
				shm_stage_add(&stage, &peers[i].tx, SHM_INLINE, i, 0);
				shm_stage_publish(&stage);
			}
		got = shm_port_rx(&port.base, frames, SHM_BURST);
		for (unsigned int i = 0; i < got; i++) {
			peers[frames[i].meta].waiting--;
			peers[frames[i].meta].heard++;
		}
	}
}

static void who_was_quiet_is_heard_however_many_send(void)
{
	for (unsigned int fair = 0; fair < 2; fair++) {
		set_up(PEERS, fair, true);
		go_round(PEERS, 1, ROUNDS);
		CU_ASSERT_TRUE(peers[PEERS - 1].heard > 0);
	}
}

static void who_was_quiet_is_heard_however_much_one_sends(void)
{
	set_up(2, false, true);
	go_round(2, SHM_BURST, SHM_PASS_OVER);
	CU_ASSERT_TRUE(peers[1].heard > 0);
}

static void all_who_send_are_heard_alike(void)
{
	for (unsigned int fair = 0; fair < 2; fair++) {
		unsigned int least = UINT32_MAX, most = 0;

		set_up(PEERS, fair, false);
		go_round(PEERS, 1, ROUNDS);
		for (unsigned int i = 0; i < PEERS; i++) {
			least = peers[i].heard < least ? peers[i].heard : least;
			most = peers[i].heard > most ? peers[i].heard : most;
		}
		CU_ASSERT_TRUE(most - least <= 1);
	}
}

/* The first peer sends count messages of two lines, one by one. Returns how many a single poll receives. */
static unsigned int receive_unbatched(unsigned int count)
{
	struct weft_rx_frame frames[SHM_BURST];
	struct shm_tx *tx = &peers[0].tx;

	for (unsigned int i = 0; i < count; i++) {
		uint32_t end = shm_tx_end(tx->tail, 64);

		memset(shm_tx_begin(tx, end), 0, 64);
		shm_tx_finish(tx, end, SHM_INLINE, 0, 64);
	}
	return shm_port_rx(&port.base, frames, SHM_BURST);
}

static void unwritten_lines_are_prefetched_only_while_both_sides_send(void)
{
	static struct shm_unit replies[UNITS];
	struct shm_path *path = &peers[0].path;
	struct shm_tx *tx = &path->tx[WEFT_CLASS_NORMAL];

	set_up(1, false, false);
	shm_tx_ring(tx, replies, UNITS / SHM_LINE_UNITS);
	for (unsigned int count = 1; count <= 3; count++) {
		shm_tx_finish(tx, shm_tx_end(tx->tail, 0), SHM_INLINE, 0, 0);
		CU_ASSERT_EQUAL(receive_unbatched(1), 1);
		CU_ASSERT_EQUAL(receive_unbatched(0), 0);
		CU_ASSERT_EQUAL(path->expected_units, 2 * SHM_LINE_UNITS);
		if (count == 3) /* a burst ends the prefetching even after a reply */
			shm_tx_finish(tx, shm_tx_end(tx->tail, 0), SHM_INLINE, 0, 0);
		CU_ASSERT_EQUAL(receive_unbatched(count), count);
		CU_ASSERT_EQUAL(path->expected_units, 0);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(who_was_quiet_is_heard_however_many_send),
		SUITE_CASE(who_was_quiet_is_heard_however_much_one_sends),
		SUITE_CASE(all_who_send_are_heard_alike),
		SUITE_CASE(unwritten_lines_are_prefetched_only_while_both_sides_send),
	};

	return suite_main("turns of shm", cases, SUITE_COUNT(cases), argc, argv);
}
