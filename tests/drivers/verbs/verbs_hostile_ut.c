/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A peer that breaks the rules loses its path, and others go on. It cannot write our memory, and reads what it was lent only as
 * long as that lasts. Run in a guest with RDMA devices.
 */
#include "conformance/side.h"
#include "suite.h"
#include "verbs/verbs.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft_internal/external_buf.h>

extern const struct weft_driver_module weft_driver_module;

static struct side victim, attacker;
static struct side_end *const here = &victim.ends[0], *const there = &attacker.ends[0];
static struct weft_path *honest; /* the attacker's other path */

static void count_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	end->got++;
	if (frame->loan_data)
		frame->path->port->release(frame->path, frame->loan_id);
}

static struct verbs_path *join(void)
{
	side_open(&victim, "victim", 1, 0);
	side_trusts_peers = false; /* each decides for its own memory */
	side_open(&attacker, "attacker", 1, 0);
	side_join(there, here);
	honest = there->path;
	side_join(there, here);
	here->on_frame = there->on_frame = count_frame;
	return weft__verbs_path_of(there->path);
}

/* The victim ends this path for what came on it, and no other. */
static void check_ended(void)
{
	uint64_t got;

	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->downs == 1));
	CU_ASSERT_EQUAL(here->reason, WEFT_DOWN_VIOLATION);
	CU_ASSERT_EQUAL(side_stats(here).violations, 1);
	got = here->got;
	CU_ASSERT_EQUAL(there->port->send(honest, WEFT_CLASS_NORMAL, 1, "x", 1, 0), 0);
	CU_ASSERT_TRUE(SIDES_UNTIL(here->got == got + 1));
	side_close(&attacker);
	side_close(&victim);
}

/* Sends any bytes as a packet. */
static void send_packet(struct verbs_path *path, const void *bytes, uint32_t len_bytes)
{
	struct verbs_slot *slot = weft__verbs_packet_take(path);

	memcpy(slot->data, bytes, len_bytes);
	slot->len_bytes = len_bytes;
	weft__verbs_send_slot(path, slot);
	weft__verbs_ring(path->port);
}

static void packets_that_cannot_be_end_their_path_only(void)
{
	static const struct verbs_frame frames[] = {
		{.kind = 99},
		{.kind = VERBS_DATA, .class_ = 7},
		{.kind = VERBS_DATA, .len_bytes = 1},
		{.kind = VERBS_DATA, .len_bytes = UINT32_MAX},
		{.kind = VERBS_LEND},
		{.kind = VERBS_DONE, .meta = 0}, /* nothing was lent */
		{.kind = VERBS_DONE, .meta = UINT64_MAX},
	};

	for (unsigned int i = 0; i < sizeof frames / sizeof *frames; i++) {
		send_packet(join(), &frames[i], sizeof frames[i]);
		check_ended();
	}
}

static void credits_out_of_nothing_are_refused(void)
{
	struct verbs_frame frame = {.kind = VERBS_NOTHING};
	struct verbs_path *path = join();

	path->owed = 1;
	send_packet(path, &frame, sizeof frame);
	check_ended();
}

static void more_than_its_window_ends_a_path(void)
{
	struct verbs_frame frame = {.kind = VERBS_DATA};
	struct verbs_path *path = join();

	here->on_frame = NULL; /* nothing is read */
	for (unsigned int i = 0; i <= VERBS_WINDOW; i++)
		send_packet(path, &frame, sizeof frame);
	CU_ASSERT_TRUE(SIDES_UNTIL(side_stats(here).violations == 1));
	here->on_frame = count_frame;
	check_ended();
}

static struct verbs_lend seen;

/* Notes how the loan was reached. */
static void note_loan(struct side_end *end, const struct weft_rx_frame *frame)
{
	seen = weft__verbs_port_of(end->port)->incoming[frame->loan_id].read.lend;
	count_frame(end, frame);
}

/* What reach_for lends from, and whether the peer uses the lender's own address for it. */
static enum { FROM_POOL, FROM_REGION, FROM_READ_ONLY_REGION } lent_from;
static bool uses_real_address;
static char application[5000];
static struct weft_driver_region region = {.data = application, .len_bytes = sizeof application, .sends = true};

static void on_release(struct weft__external_buf *external)
{
	(void)external;
	victim.driver->region_close(victim.device, &region);
}

static struct weft_buf *get_buffer(void)
{
	static struct weft__external_buf external;
	struct weft_buf *buf = &external.buf;

	if (lent_from == FROM_POOL) {
		CU_ASSERT_EQUAL_FATAL(weft_pool_get(here->pool, 5000, &buf), 0);
		return buf;
	}
	region.is_read_only = lent_from == FROM_READ_ONLY_REGION;
	CU_ASSERT_EQUAL_FATAL(victim.driver->region_open(victim.device, &region), 0);
	weft__external_buf_init(&external, application, sizeof application, on_release);
	buf->segment_id = WEFT_BUF_FIRST_REGION;
	return buf;
}

/* Has the attacker's device do something to memory that it was lent. */
static void reach_for(enum ibv_wr_opcode what, bool is_refused)
{
	struct verbs_path *path = join();
	struct weft_tx_frame frame = {.loan_len_bytes = 5000, .cookie = 1};
	const unsigned char *own = path->port->tx.slots[0].data;
	struct ibv_send_wr *request;

	there->on_frame = note_loan;
	frame.loan = get_buffer();
	side_fill(frame.loan->data, 5000, 3);
	CU_ASSERT_TRUE_FATAL(side_lend(here->path, &frame));
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->homes == 1 && there->got == 1));
	request = weft__verbs_request(path, VERBS_REQUEST_SEND, VERBS_NO_SLOT, true);
	request->opcode = what;
	request->num_sge = 1;
	*request->sg_list = (struct ibv_sge){(uintptr_t)own, 64, path->port->tx.region->lkey};
	request->wr.rdma.remote_addr = uses_real_address ? (uintptr_t)frame.loan->data : seen.address;
	request->wr.rdma.rkey = seen.key;
	weft__verbs_ring(path->port);
	if (is_refused) {
		CU_ASSERT_TRUE(SIDES_UNTIL(there->downs == 1));
		CU_ASSERT_EQUAL(there->reason, WEFT_DOWN_BROKEN);
	} else {
		CU_ASSERT_TRUE(SIDES_UNTIL(side_holds(own, 64, 3)));
		CU_ASSERT_EQUAL(here->downs + there->downs, 0);
	}
	CU_ASSERT_TRUE(side_holds(frame.loan->data, 5000, 3));
	weft_buf_put(frame.loan);
	side_close(&attacker);
	side_close(&victim);
}

static void what_was_given_back_cannot_be_read_again(void)
{
	reach_for(IBV_WR_RDMA_READ, true);
}

static void nothing_can_be_written(void)
{
	reach_for(IBV_WR_RDMA_WRITE, true);
}

static void who_is_trusted_keeps_its_key_and_still_cannot_write(void)
{
	side_trusts_peers = true;
	reach_for(IBV_WR_RDMA_READ, false);
	side_trusts_peers = true;
	reach_for(IBV_WR_RDMA_WRITE, true);
}

static void a_region_is_protected_like_a_buffer(void)
{
	lent_from = FROM_REGION;
	reach_for(IBV_WR_RDMA_READ, true);
	reach_for(IBV_WR_RDMA_WRITE, true);
	lent_from = FROM_POOL;
}

static void a_read_only_region_is_read_only_at_its_random_address(void)
{
	lent_from = FROM_READ_ONLY_REGION;
	reach_for(IBV_WR_RDMA_READ, false);
	reach_for(IBV_WR_RDMA_WRITE, true);
	uses_real_address = true;
	reach_for(IBV_WR_RDMA_READ, true);
	uses_real_address = false;
	lent_from = FROM_POOL;
}

static void pass_and_turn(void)
{
	weft_clock_virtual_set(side_clock, weft_clock_now(side_clock) + UINT64_C(50000000));
	sides_turn();
}

/* It has the victim make a path, and never says anything on it; its device is well. */
static void a_path_that_its_peer_does_not_begin_is_given_up(void)
{
	struct verbs_port *port;
	struct verbs_path *asked;

	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1, &side_clock), 0);
	side_open(&victim, "victim", 1, 0);
	side_open(&attacker, "attacker", 1, 0);
	port = weft__verbs_port_of(here->port);
	attacker.stopped = true;
	CU_ASSERT_EQUAL_FATAL(side_connect(there, victim.name, 0, there), 0);
	asked = WEFT_CONTAINER_OF(weft__verbs_port_of(there->port)->device->paths.next, struct verbs_path, in_device);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((weft_worker_poll(attacker.runner), sides_turn()), asked->told));
	CU_ASSERT_EQUAL_FATAL(port->promises, 1);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(pass_and_turn(), weft_list_empty(&port->paths)));
	CU_ASSERT_EQUAL(port->promises, 0);
	CU_ASSERT_EQUAL(here->ups, 0);
	attacker.stopped = false;
	CU_ASSERT_TRUE(PATIENCE_UNTIL(pass_and_turn(), there->downs == 1));
	side_close(&attacker);
	side_close(&victim);
	weft_clock_virtual_close(&side_clock);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(packets_that_cannot_be_end_their_path_only),
		SUITE_CASE(credits_out_of_nothing_are_refused),
		SUITE_CASE(more_than_its_window_ends_a_path),
		SUITE_CASE(what_was_given_back_cannot_be_read_again),
		SUITE_CASE(nothing_can_be_written),
		SUITE_CASE(who_is_trusted_keeps_its_key_and_still_cannot_write),
		SUITE_CASE(a_region_is_protected_like_a_buffer),
		SUITE_CASE(a_read_only_region_is_read_only_at_its_random_address),
		SUITE_CASE(a_path_that_its_peer_does_not_begin_is_given_up),
	};

	side_driver = weft_driver_module.driver;
	return suite_main("hostile peers over RDMA", cases, SUITE_COUNT(cases), argc, argv);
}
