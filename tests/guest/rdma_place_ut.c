/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that over verbs a large message is read from the sender's region straight into the receiver's, by the copy counters; and
 * that whatever happens half-way, nothing is lost, comes twice, or is written to a buffer that was given back. Run in a guest, with
 * REGION_NEAR and REGION_FAR.
 */
#include "fabric/channel/region_fixture.h"

#include "channel/endpoint.h"
#include "channel/sender.h"
#include "suite.h"

#include <fcntl.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define TAKERS 2u

static char buffers[TAKERS][LARGE];
static struct taker {
	unsigned int calls;
	int status;
} takers[TAKERS];
static struct weft_region *destination;
static struct source source;
static unsigned int asked;

static void on_received(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct taker *taker = user;

	(void)op;
	CU_ASSERT_TRUE(status < 0 || received->len_bytes == LARGE);
	taker->calls++;
	taker->status = status;
}

static int hook(const struct weft_rx *rx, size_t total_len_bytes, struct weft_placement *out, void *user)
{
	unsigned int i = asked++ % TAKERS;

	CU_ASSERT_TRUE(rx->len_bytes >= 1024 && total_len_bytes == LARGE);
	CU_ASSERT_EQUAL(memcmp(rx->data, pattern, 1024), 0);
	*out = (struct weft_placement){.buffer = user ? user : buffers[i], .done = on_received, .user = &takers[i]};
	return 0;
}

static struct weft_op *post(unsigned int i)
{
	struct weft_op *op = NULL;

	CU_ASSERT_EQUAL(weft_recv_post(pair.far_worker, pair.far_channel, buffers[i], LARGE, 0, 0, on_received,
				       &takers[i], &op),
			0);
	return op;
}

/* Returns the posted receive, unless a hook takes its place. */
static struct weft_op *begin(unsigned int options, bool hooked)
{
	struct weft_op *op = NULL;

	memset(buffers, 0, sizeof buffers);
	memset(takers, 0, sizeof takers);
	asked = 0;
	fixture_open(options);
	CU_ASSERT_EQUAL_FATAL(weft_region_open(pair.far, buffers, sizeof buffers, WEFT_REGION_RECEIVE, &destination),
			      0);
	source_open(&source, hooked ? WEFT_REGION_SEND_READ_ONLY : WEFT_REGION_SEND);
	if (hooked)
		weft_channel_place(pair.far_channel, hook, NULL);
	else
		op = post(0);
	pair_connect(&pair);
	return op;
}

static void end(void)
{
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, source.completions));
	source_close(&source);
	fixture_close();
	for (unsigned int i = 0; i < TAKERS; i++)
		CU_ASSERT_TRUE(takers[i].calls <= 1);
}

static void expect(unsigned int i)
{
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, takers[i].calls));
	CU_ASSERT_EQUAL(takers[i].status, 0);
	CU_ASSERT_EQUAL(memcmp(buffers[i], pattern, LARGE), 0);
}

static struct weft__rx_lane *far_lane(void)
{
	struct weft__endpoint *endpoint = weft__endpoint_of(weft__context_of(pair.far_worker), pair.far_channel);

	return WEFT_CONTAINER_OF(endpoint->lanes.next, struct weft__rx_lane, in_endpoint);
}

/* Returns with the first RDMA reads into the buffer posted. The message needs more than these. */
static void send_a_part(void)
{
	send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, far_lane()->target_port));
}

static bool is_clear(const char *buffer)
{
	return !buffer[0] && memcmp(buffer, buffer + 1, LARGE - 1) == 0;
}

/* ---- copies ---- */

static void neither_host_copies(void)
{
	for (unsigned int i = 0; i < 3; i++) {
		struct weft_loan *loan;

		begin(i == 2 ? FIXTURE_TRUSTING : 0, i == 1);
		if (i != 1)
			post(1);
		loan = source_wrap(&source);
		weft_loan_share(loan);
		send_loan(pair.sender, loan, 0);
		send_loan(pair.sender, loan, 0);
		expect(0);
		expect(1);
		CU_ASSERT_EQUAL(asked, i == 1 ? 2 : 0);
		CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes + stats_of(pair.far).copied_bytes, 0);
		CU_ASSERT_EQUAL(weft_region_close(&destination), 0);
		end();
	}
}

static void a_buffer_outside_all_regions_gets_one_copy(void)
{
	static char outside[LARGE];

	begin(0, true);
	weft_channel_place(pair.far_channel, hook, outside);
	send_loan(pair.sender, source_wrap(&source), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, takers[0].calls));
	CU_ASSERT_EQUAL(memcmp(outside, pattern, LARGE), 0);
	CU_ASSERT_EQUAL(asked, 1);
	CU_ASSERT_EQUAL(stats_of(pair.far).copied_bytes, LARGE);
	end();
}

/* ---- half-way ---- */

static void the_message_of_a_cancelled_receive_goes_to_the_next(void)
{
	struct weft_op *op = begin(0, false);

	post(1);
	send_a_part();
	weft_op_cancel(op);
	memset(buffers[0], 0, LARGE);
	expect(1);
	CU_ASSERT_EQUAL(takers[0].status, -WEFT_ECANCELED);
	CU_ASSERT_TRUE(is_clear(buffers[0]));
	end();
}

static void nothing_is_written_after_the_channel_was_closed(void)
{
	begin(0, true);
	send_a_part();
	weft_channel_close(&pair.far_channel);
	CU_ASSERT_EQUAL(takers[0].status, -WEFT_ECLOSED);
	memset(buffers[0], 0, LARGE);
	CU_ASSERT_TRUE(PAIR_UNTIL(&pair, stats_of(pair.far).received_messages == 1));
	CU_ASSERT_TRUE(is_clear(buffers[0]));
	end();
}

static void a_sender_that_vanishes_ends_what_was_placed(void)
{
	begin(0, true);
	send_a_part();
	weft_node_close(&pair.near);
	source.region = NULL;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(weft_worker_poll(pair.far_worker), takers[0].calls));
	CU_ASSERT_TRUE(takers[0].status < 0);
	CU_ASSERT_EQUAL(weft_region_close(&destination), 0);
	end();
}

static void a_receiver_that_closes_ends_what_was_placed(void)
{
	begin(0, true);
	send_a_part();
	weft_node_close(&pair.far);
	CU_ASSERT_EQUAL(takers[0].status, -WEFT_ECLOSED);
	end();
}

static void a_message_whose_path_breaks_comes_once_to_the_same_place(void)
{
	for (unsigned int hooked = 0; hooked < 2; hooked++) {
		begin(FIXTURE_TWO_PATHS, hooked);
		send_a_part();
		if (hooked)
			break_path(far_lane()->link->path);
		break_path(pair.sender->path);
		expect(0);
		CU_ASSERT_EQUAL(asked, hooked);
		CU_ASSERT_EQUAL(stats_of(pair.far).received_messages, 1);
		CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes, 0);
		end();
	}
}

/* ---- sealed memory ---- */

/*
 * The removal waits for both nodes, so it runs beside them. They are not polled while the devices are created: a node whose peer
 * has disconnected gives the link up after 10 s of polling, and an emulated CPU can need longer.
 */
static void regions_are_registered_again_with_devices_that_come_back(void)
{
	static char *const removal[] = {"/bin/sh", "-c", "rdma link del rxe0 && rdma link del rxe1", NULL};
	static char *const creation[] = {"/bin/sh", "/run/make-rdma", "anew", NULL};
	int status = -1;
	pid_t child;

	setenv("WEFT_PEER_TIMEOUT", "60s", 1);
	begin(FIXTURE_TWO_PATHS, false);
	unsetenv("WEFT_PEER_TIMEOUT");
	CU_ASSERT_EQUAL_FATAL(posix_spawn(&child, *removal, NULL, NULL, removal, environ), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, status >= 0 || waitpid(child, &status, WNOHANG) == child));
	CU_ASSERT_EQUAL_FATAL(status, 0);
	CU_ASSERT_EQUAL_FATAL(posix_spawn(&child, *creation, NULL, NULL, creation, environ), 0);
	CU_ASSERT_EQUAL_FATAL(waitpid(child, &status, 0), child);
	CU_ASSERT_EQUAL_FATAL(status, 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, pair.sender->path));
	send_loan(pair.sender, source_wrap(&source), WEFT_ZERO_COPY);
	expect(0);
	CU_ASSERT_EQUAL(stats_of(pair.near).copied_bytes + stats_of(pair.far).copied_bytes, 0);
	end();
}

static void a_memfd_is_filled_then_sealed_then_registered_for_sending(void)
{
	int fd = memfd_create("blob", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	struct weft_region *region = NULL;
	char *blob;

	CU_ASSERT_EQUAL_FATAL(ftruncate(fd, LARGE), 0);
	blob = mmap(NULL, LARGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	begin(0, true);
	CU_ASSERT_EQUAL_FATAL(weft_region_open(pair.far, blob, LARGE, WEFT_REGION_RECEIVE, &region), 0);
	weft_channel_place(pair.far_channel, hook, blob);
	send_loan(pair.sender, source_wrap(&source), 0);
	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, takers[0].calls));
	CU_ASSERT_EQUAL(memcmp(blob, pattern, LARGE), 0);
	CU_ASSERT_EQUAL(stats_of(pair.far).copied_bytes, 0);
	CU_ASSERT_EQUAL(weft_region_close(&region), 0);
	CU_ASSERT_EQUAL(fcntl(fd, F_ADD_SEALS, F_SEAL_FUTURE_WRITE), 0);
	CU_ASSERT_EQUAL(weft_region_open(pair.far, blob, LARGE, WEFT_REGION_SEND, &region), 0);
	CU_ASSERT_EQUAL(weft_region_close(&region), 0);
	CU_ASSERT_EQUAL(mprotect(blob, LARGE, PROT_READ), 0);
	CU_ASSERT_EQUAL(weft_region_open(pair.far, blob, LARGE, WEFT_REGION_SEND, &region), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_region_open(pair.far, blob, LARGE, WEFT_REGION_RECEIVE, &region), -WEFT_EINVAL);
	if (weft_region_open(pair.far, blob, LARGE, WEFT_REGION_SEND_READ_ONLY, &region) < 0)
		CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "Linux 6.2"));
	CU_ASSERT_EQUAL(weft_region_close(&region), 0);
	munmap(blob, LARGE);
	CU_ASSERT_EQUAL(fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE), 0); /* no page is pinned any more */
	close(fd);
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(neither_host_copies),
		SUITE_CASE(a_buffer_outside_all_regions_gets_one_copy),
		SUITE_CASE(the_message_of_a_cancelled_receive_goes_to_the_next),
		SUITE_CASE(nothing_is_written_after_the_channel_was_closed),
		SUITE_CASE(a_sender_that_vanishes_ends_what_was_placed),
		SUITE_CASE(a_receiver_that_closes_ends_what_was_placed),
		SUITE_CASE(a_message_whose_path_breaks_comes_once_to_the_same_place),
		SUITE_CASE(regions_are_registered_again_with_devices_that_come_back),
		SUITE_CASE(a_memfd_is_filled_then_sealed_then_registered_for_sending),
	};

	return suite_main("rdma_place", cases, SUITE_COUNT(cases), argc, argv);
}
