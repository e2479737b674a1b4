/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How paths over RDMA begin and end: many at once, and without a loss of messages, or of the device's own means. Run in a guest
 * with RDMA devices.
 */
#include "conformance/peer.h"
#include "conformance/side.h"
#include "suite.h"
#include "verbs/verbs.h"

#include <CUnit/Basic.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define ROUNDS 20u
#define LOANS 8u

extern const struct weft_driver_module weft_driver_module;

static struct side near, far;
static struct side_end *const here = &near.ends[0], *const there = &far.ends[0];

static void count_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	end->got++;
	if (frame->loan_data)
		frame->path->port->release(frame->path, frame->loan_id);
}

static void open_both(void)
{
	side_open(&near, "near", 1, 0);
	side_open(&far, "far", 1, 0);
	here->on_frame = there->on_frame = count_frame;
}

static void close_both(void)
{
	side_close(&far);
	side_close(&near);
}

/* ---- ends ---- */

static void all_that_a_peer_sent_before_it_left_arrives(void)
{
	struct verbs_path *path;

	open_both();
	side_join(there, here);
	path = WEFT_CONTAINER_OF(here->path, struct verbs_path, base);
	for (unsigned int i = 0; i < VERBS_WINDOW; i++)
		CU_ASSERT_EQUAL_FATAL(there->port->send(there->path, WEFT_CLASS_NORMAL, i, "x", 1, 0), 0);
	side_close(&far);
	/* The worker hears that it has gone before it has looked at anything. */
	CU_ASSERT_TRUE(PATIENCE_UNTIL(weft_worker_poll(near.runner), path->to_worker.events));
	CU_ASSERT_TRUE(SIDES_UNTIL(here->downs == 1));
	CU_ASSERT_EQUAL(here->reason, WEFT_DOWN_CLOSED);
	CU_ASSERT_EQUAL(here->got, VERBS_WINDOW);
	close_both();
}

/* Sends a message of two packets, of which the second cannot be read: the device fails after the first. */
static void send_half(struct weft_path *base)
{
	struct verbs_path *path = weft__verbs_path_of(base);
	const struct ibv_mr *region = path->port->tx.region;
	struct ibv_send_wr *request;

	/* Linux's software device takes no acknowledgement once it has failed, and tells nothing while it waits for one. */
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(path->posted == path->retired));
	request = weft__verbs_request(path, VERBS_REQUEST_SEND, VERBS_NO_SLOT, true);
	request->opcode = IBV_WR_SEND;
	request->num_sge = 1;
	*request->sg_list = (struct ibv_sge){(uintptr_t)region->addr + region->length - VERBS_PACKET_BYTES,
					     2 * VERBS_PACKET_BYTES, region->lkey};
	weft__verbs_ring(path->port);
}

/* How many packets a port's device has room for, by sending until there is none. The port's worker does not look. */
static bool has_receives(struct side_end *from, unsigned int count)
{
	struct verbs_path *path = weft__verbs_path_of(from->path);

	for (unsigned int i = 0; i < count; i++) {
		if (!PATIENCE_UNTIL(weft__verbs_harvest(path->port), weft__verbs_has_room(path, 1)))
			return false;
		weft__verbs_say(path, VERBS_NOTHING, 0, 0);
		weft__verbs_ring(path->port);
	}
	return PATIENCE_UNTIL(weft__verbs_harvest(path->port), path->posted == path->retired);
}

static void a_path_that_ends_in_mid_message_costs_no_receive(void)
{
	struct verbs_port *port;

	open_both();
	port = weft__verbs_port_of(here->port);
	for (unsigned int i = 0; i < ROUNDS; i++) {
		side_join(there, here);
		send_half(there->path);
		CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->downs == i + 1 && there->downs == i + 1));
	}
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(weft_list_empty(&port->paths)));
	side_join(there, here);
	weft__verbs_look(&port->look, port); /* the periodic check, without waiting for its timer */
	CU_ASSERT_TRUE(has_receives(there, VERBS_RX_SLOTS - port->unfilled_count));
	close_both();
}

/* That waits for a timer, and the clock stands still. */
static void a_peer_hears_of_a_break_before_the_queue_pair_is_destroyed(void)
{
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1, &side_clock), 0);
	open_both();
	side_join(there, here);
	weft__verbs_path_end(weft__verbs_path_of(there->path), WEFT_DOWN_BROKEN, "the test breaks it");
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->downs == 1 && there->downs == 1));
	close_both();
	weft_clock_virtual_close(&side_clock);
}

/* ---- a peer's death ---- */

static struct {
	struct ibv_qp *pair; /* NULL: it has been destroyed */
	const struct weft_buf *buf;
	unsigned int refs, homes; /* just before that */
} doomed;

int __real_ibv_destroy_qp(struct ibv_qp *pair);
int __wrap_ibv_destroy_qp(struct ibv_qp *pair);

int __wrap_ibv_destroy_qp(struct ibv_qp *pair)
{
	if (pair == doomed.pair) {
		/* A worker with a thread of its own would act now on whatever the runner has told it. */
		for (unsigned int i = 0; i < 10; i++)
			weft_worker_poll(here->worker);
		doomed.refs = doomed.buf->refs;
		doomed.homes = here->homes;
		doomed.pair = NULL;
	}
	return __real_ibv_destroy_qp(pair);
}

/* In the other process: takes a path, and nothing that comes by it. */
static void stand_until_killed(void)
{
	side_open(&far, "far", 1, 0);
	peer_ready(&far);
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(there->ups == 1));
	for (;;)
		raise(SIGSTOP);
}

static void kill_a_borrower(bool trusted)
{
	char to[WEFT_DEVICE_ADDRESS_MAX];
	struct weft_buf *buf = NULL;
	pid_t peer;

	side_trusts_peers = trusted;
	if (peer_is_me())
		stand_until_killed();
	peer = peer_start(to);
	side_open(&near, "near", 1, 0);
	side_trusts_peers = false;
	here->on_frame = count_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(here, to, 0, NULL), 0);
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->ups == 1));
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(waitpid(peer, NULL, WUNTRACED | WNOHANG) == peer));
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(here->pool, 65536, &buf), 0);
	for (unsigned int i = 0; i < LOANS; i++) {
		struct weft_tx_frame frame = {.loan = buf, .loan_len_bytes = 65536, .cookie = UINT64_C(1) << i};

		CU_ASSERT_TRUE_FATAL(side_lend(here->path, &frame));
	}
	doomed.pair = weft__verbs_path_of(here->path)->qp;
	doomed.buf = buf;
	CU_ASSERT_EQUAL(kill(peer, SIGKILL), 0);
	CU_ASSERT_EQUAL(waitpid(peer, NULL, 0), peer);
	CU_ASSERT_TRUE(SIDES_UNTIL(here->downs == 1 && !doomed.pair && here->homes == LOANS));
	CU_ASSERT_EQUAL(doomed.refs, 1 + LOANS);
	CU_ASSERT_EQUAL(doomed.homes, 0);
	CU_ASSERT_EQUAL(here->home_sum, (1u << LOANS) - 1);
	CU_ASSERT_EQUAL(buf->refs, 1);
	doomed.pair = NULL;
	weft_buf_put(buf);
	side_close(&near);
}

static void loans_to_a_peer_that_is_killed_come_home_after_the_queue_pair_is_destroyed(void)
{
	kill_a_borrower(false);
}

/* No window stands between it and our memory. */
static void so_do_those_to_a_peer_that_is_trusted(void)
{
	kill_a_borrower(true);
}

/* ---- beginnings ---- */

static void more_handshakes_than_there_is_room_for_are_put_off(void)
{
	unsigned int open = 0;

	/* However slow this machine is, none is late. */
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1, &side_clock), 0);
	open_both();
	for (unsigned int i = 0; i < 2 * VERBS_GREETERS; i++) {
		CU_ASSERT_EQUAL_FATAL(side_connect(there, near.name, 0, there), 0);
		there->error = -WEFT_EAGAIN;
		open++;
	}
	/* Whoever is put off asks again, as the layer above does. */
	while (open) {
		unsigned int ups = there->ups, failures = there->failures;

		CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(there->ups > ups || there->failures > failures));
		if (there->error != -WEFT_EAGAIN)
			fprintf(stderr, "not put off, but: %s\n", weft_error_text(there->error));
		CU_ASSERT_EQUAL_FATAL(there->error, -WEFT_EAGAIN);
		open -= there->ups - ups;
		for (; failures < there->failures; failures++)
			CU_ASSERT_EQUAL_FATAL(side_connect(there, near.name, 0, there), 0);
	}
	CU_ASSERT_TRUE(SIDES_UNTIL(here->ups == 2 * VERBS_GREETERS));
	CU_ASSERT_EQUAL(here->downs + there->downs, 0);
	close_both();
	weft_clock_virtual_close(&side_clock);
}

static void a_peer_that_only_says_not_now_is_given_up(void)
{
	unsigned int asked = 0;

	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1, &side_clock), 0);
	open_both();
	near.refuse_with = -WEFT_EAGAIN;
	do {
		unsigned int failures = there->failures;

		CU_ASSERT_EQUAL_FATAL(side_connect(there, near.name, 0, there), 0);
		CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(there->failures > failures));
		weft_clock_virtual_set(side_clock, weft_clock_now(side_clock) + UINT64_C(1000000000));
		asked++;
	} while (there->error == -WEFT_EAGAIN && asked < 20);
	CU_ASSERT_EQUAL(there->error, -WEFT_ETIMEDOUT);
	CU_ASSERT_TRUE(asked > 10);
	close_both();
	weft_clock_virtual_close(&side_clock);
}

/* As many places among near's greetings are taken by this one as it says, and no others. */
static void hold(struct verbs_path *held, unsigned int count)
{
	struct verbs_device *device = weft__verbs_port_of(here->port)->device;

	for (unsigned int i = 0; i < VERBS_GREETERS; i++)
		device->greeters[i] = i < count ? held : NULL;
}

/* A handshake with far that does not go on. */
static struct verbs_path begin_held(bool asks)
{
	struct verbs_path *path;

	side_join(there, here);
	path = weft__verbs_path_of(here->path);
	CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(path->greeter < 0));
	return (struct verbs_path){.id = path->id, .asks = asks};
}

static void who_does_not_go_on_with_handshakes_leaves_places_for_others(void)
{
	struct verbs_path held;

	open_both();
	held = begin_held(false);
	hold(&held, VERBS_GREETERS / 2);
	CU_ASSERT_EQUAL_FATAL(side_connect(there, near.name, 0, there), 0);
	CU_ASSERT_TRUE(SIDES_UNTIL(there->failures == 1 || there->ups == 2));
	CU_ASSERT_EQUAL(there->error, -WEFT_EAGAIN);
	/* Several hosts may have more together. */
	hold(&held, VERBS_GREETERS / 4 * 3);
	side_join(here, there);
	hold(&held, VERBS_GREETERS / 2 - 1);
	side_join(there, here);
	CU_ASSERT_TRUE(SIDES_UNTIL(weft__verbs_path_of(here->path)->greeter < 0));
	hold(NULL, 0);
	close_both();
}

static void that_we_have_no_room_is_not_taken_for_a_peers_word(void)
{
	struct verbs_path held;

	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1, &side_clock), 0);
	open_both();
	held = begin_held(true);
	hold(&held, VERBS_GREETERS);
	for (unsigned int i = 0; i < 20; i++) {
		CU_ASSERT_EQUAL_FATAL(side_connect(here, far.name, 0, here), 0);
		CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(here->failures == i + 1));
		CU_ASSERT_EQUAL(here->error, -WEFT_EAGAIN);
		weft_clock_virtual_set(side_clock, weft_clock_now(side_clock) + UINT64_C(1000000000));
	}
	hold(NULL, 0);
	close_both();
	weft_clock_virtual_close(&side_clock);
}

/* The connection manager ends a connection whose queue pair seems to begin another one. */
static void the_number_of_a_door_is_not_free_while_its_connection_stands(void)
{
	open_both();
	side_join(there, here);
	CU_ASSERT_PTR_NOT_NULL(weft__verbs_path_of(there->path)->id->qp);
	CU_ASSERT_PTR_NOT_NULL(weft__verbs_path_of(here->path)->id->qp);
	close_both();
}

/* Whoever else reads a card's events in this process may have read that the link is back. */
static void a_link_that_is_up_is_used_though_nobody_said_that_it_is_back(void)
{
	struct verbs_device *device;

	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(1, &side_clock), 0);
	open_both();
	device = weft__verbs_port_of(here->port)->device;
	device->is_cut = true;
	side_join(here, there);
	CU_ASSERT_FALSE(device->is_cut);
	weft_work_post(device->opts.runner, &device->news, VERBS_TELL_LINK_DOWN);
	CU_ASSERT_TRUE(SIDES_UNTIL(weft_timer_is_set(&device->link)));
	weft_clock_virtual_set(side_clock, weft_clock_now(side_clock) + UINT64_C(1000000000));
	CU_ASSERT_TRUE(SIDES_UNTIL(!weft_timer_is_set(&device->link)));
	CU_ASSERT_FALSE(device->is_cut);
	close_both();
	weft_clock_virtual_close(&side_clock);
}

static void one_runner_has_two_devices_on_one_card(void)
{
	static const struct weft_device_events events;
	struct weft_device_opts opts;
	struct weft_device *second = NULL;
	char text[WEFT_DEVICE_ADDRESS_MAX];

	open_both();
	weft_device_opts_init(&opts, sizeof opts);
	weft_device_address(side_driver, near.device, text);
	*strrchr(text, ':') = 0;
	strcat(text, ":0");
	opts.address = text;
	opts.runner = near.runner;
	opts.arena = near.arena;
	opts.events = &events;
	CU_ASSERT_EQUAL(weft_device_open(side_driver, &opts, &second), 0);
	if (second)
		side_driver->device_close(&second);
	side_join(there, here);
	close_both();
}

static void idle_paths_can_take_turns_with_their_pings(void)
{
	enum { PATHS = 4 };
	struct verbs_path *paths[PATHS];
	struct verbs_port *port;
	uint32_t posted[PATHS];

	open_both();
	port = weft__verbs_port_of(here->port);
	port->device->opts.round_robin_pings = 1;
	for (unsigned int i = 0; i < PATHS; i++) {
		side_join(there, here);
		paths[i] = weft__verbs_path_of(here->path);
		CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(paths[i]->established));
	}
	for (unsigned int i = 0; i < 2; i++) /* the pings that follow traffic */
		weft__verbs_look(&port->look, port);
	for (unsigned int i = 0; i < PATHS; i++)
		posted[i] = paths[i]->posted;
	for (unsigned int i = 0; i < 2 * PATHS; i++)
		weft__verbs_look(&port->look, port);
	for (unsigned int i = 0; i < PATHS; i++)
		CU_ASSERT_EQUAL(paths[i]->posted - posted[i], 2);
	close_both();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(all_that_a_peer_sent_before_it_left_arrives),
		SUITE_CASE(a_path_that_ends_in_mid_message_costs_no_receive),
		SUITE_CASE(a_peer_hears_of_a_break_before_the_queue_pair_is_destroyed),
		SUITE_CASE(loans_to_a_peer_that_is_killed_come_home_after_the_queue_pair_is_destroyed),
		SUITE_CASE(so_do_those_to_a_peer_that_is_trusted),
		SUITE_CASE(more_handshakes_than_there_is_room_for_are_put_off),
		SUITE_CASE(a_peer_that_only_says_not_now_is_given_up),
		SUITE_CASE(who_does_not_go_on_with_handshakes_leaves_places_for_others),
		SUITE_CASE(that_we_have_no_room_is_not_taken_for_a_peers_word),
		SUITE_CASE(the_number_of_a_door_is_not_free_while_its_connection_stands),
		SUITE_CASE(a_link_that_is_up_is_used_though_nobody_said_that_it_is_back),
		SUITE_CASE(idle_paths_can_take_turns_with_their_pings),
		SUITE_CASE(one_runner_has_two_devices_on_one_card),
	};

	side_driver = weft_driver_module.driver;
	return suite_main("beginnings and ends of paths over RDMA", cases, SUITE_COUNT(cases), argc, argv);
}
