/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the simulator cannot show: processes that share a name, links that follow addresses, and a full queue. A link stays
 * with the process that it was opened to, and an address is the number of a process.
 */
#include "overlay/membership/state.h"
#include "overlay/overlay.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/list.h>

#define PROCESSES 6

struct test_process {
	struct weft__overlay overlay;
	const char *name;
	bool is_running, is_blocked;
	struct test_process *links[26]; /* by the peer's name, which is one letter */
	size_t largest_bytes;
};

struct test_frame {
	struct weft_list link;
	struct test_process *from, *to;
	uint64_t id;
	size_t len_bytes;
	uint8_t bytes[];
};

static struct test_process processes[PROCESSES];
static struct weft_list frames;
static uint64_t now_ns = 1000000 * OVERLAY_MS, boots;
static bool reopens_links; /* for each frame, as in a large cluster, where few members have a standing link */

static int send_frame(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
		      unsigned int iov_count)
{
	struct test_process *from = user, **link;
	struct weft_overlay_member member;
	struct test_frame *frame;

	(void)class;
	if (from->is_blocked)
		return -WEFT_EAGAIN;
	if (!weft__overlay_locate(&from->overlay, to, &member) || member.name[1])
		return 0;
	link = &from->links[member.name[0] - 'a'];
	if (!*link || reopens_links)
		*link = &processes[member.addresses[0] - '0'];
	frame = malloc(sizeof *frame + OVERLAY_FRAME_MAX);
	WEFT_ASSERT(frame != NULL);
	*frame = (struct test_frame){.from = from, .to = *link, .id = to};
	for (unsigned int i = 0; i < iov_count; frame->len_bytes += iov[i++].iov_len)
		memcpy(frame->bytes + frame->len_bytes, iov[i].iov_base, iov[i].iov_len);
	if (frame->len_bytes > from->largest_bytes)
		from->largest_bytes = frame->len_bytes;
	weft_list_push_back(&frames, &frame->link);
	return 0;
}

static void deliver(const struct test_frame *frame)
{
	if (frame->to->is_running) {
		weft__overlay_receive(&frame->to->overlay, frame->from->name, frame->bytes, frame->len_bytes);
	} else if (frame->from->is_running) {
		frame->from->links[frame->to->name[0] - 'a'] = NULL;
		weft__overlay_link_down(&frame->from->overlay, frame->id);
	}
}

static void run_ms(unsigned int duration_ms)
{
	for (; duration_ms; duration_ms--) {
		now_ns += OVERLAY_MS;
		for (struct test_process *p = processes; p < processes + PROCESSES; p++) {
			p->overlay.context.now_ns = now_ns;
			if (p->is_running && p->overlay.context.deadline_ns <= now_ns)
				weft__overlay_tick(&p->overlay);
		}
		while (!weft_list_empty(&frames)) {
			struct test_frame *frame = WEFT_CONTAINER_OF(frames.next, struct test_frame, link);

			weft_list_remove(&frame->link);
			deliver(frame);
			free(frame);
		}
	}
}

static void ignore(void *user)
{
	(void)user;
}

/* Process 0 is called "a", and is everybody's seed. */
static void start(unsigned int index, const char *name, const char *topology)
{
	struct test_process *p = &processes[index];
	const char address[] = {(char)('0' + index), '\0'};
	const struct weft__overlay_opts opts = {
		.cluster = "test",
		.boot_id = weft_hash_u64(boots),
		.seed = nth_seed(boots),
		.now_ns = now_ns,
		.membership = {.name = name, .addresses = address, .topology = topology},
		.io = {.send = send_frame, .on_writable = ignore, .user = p},
	};

	boots++;
	*p = (struct test_process){.name = name, .is_running = true};
	WEFT_ASSERT(weft__overlay_init(&p->overlay, &opts) == 0);
	CU_ASSERT_EQUAL(weft__membership_join(p->overlay.membership, "a", "0"), 0);
}

static void stop(unsigned int index)
{
	if (processes[index].is_running)
		weft__overlay_fini(&processes[index].overlay);
	processes[index].is_running = false;
}

static void stop_all(void)
{
	for (unsigned int i = 0; i < PROCESSES; i++)
		stop(i);
	run_ms(1);
}

static void start_four(void)
{
	for (unsigned int i = 0; i < 4; i++)
		start(i, (const char *[]){"a", "b", "c", "d"}[i], "mesh");
	run_ms(1000);
}

static struct weft_overlay_member view(unsigned int index, const char *name)
{
	struct weft_overlay_member member = {.addresses = "", .state = WEFT_OVERLAY_DEAD};

	weft__membership_find(processes[index].overlay.membership, weft_overlay_id(name), &member);
	return member;
}

static void check_that_d_is_at(unsigned int index)
{
	for (unsigned int i = 0; i < 3; i++) {
		struct weft_overlay_member member = view(i, "d");

		CU_ASSERT(member.state == WEFT_OVERLAY_ALIVE && member.is_neighbour);
		CU_ASSERT_EQUAL(member.addresses[0], (char)('0' + index));
	}
}

static void a_member_restarts_at_another_address(void)
{
	start_four();
	for (unsigned int i = 0; i < 12; i++) {
		stop(3 + i % 3);
		run_ms(i % 2 * 2000);
		start(3 + (i + 1) % 3, "d", "mesh");
		run_ms(1000);
		check_that_d_is_at(3 + (i + 1) % 3);
	}
	stop_all();
}

static void of_two_processes_with_one_name_one_keeps_it(void)
{
	for (unsigned int i = 0; i < 8; i++) {
		struct weft_overlay_member before;

		start_four();
		start(4, "d", "mesh");
		run_ms(10000);
		before = view(0, "d");
		run_ms(10000);
		CU_ASSERT_EQUAL(view(0, "d").incarnation, before.incarnation);
		check_that_d_is_at(3);
		CU_ASSERT(!view(4, "a").is_neighbour);
		stop_all();
	}
}

/* As when a service manager restarts a host that was cloned with its name. */
static void a_member_keeps_its_name_against_one_newcomer_after_another(void)
{
	reopens_links = true;
	for (unsigned int i = 0; i < 16; i++) {
		start_four();
		run_ms(1000);
		for (unsigned int attempt = 0; attempt < 4; attempt++) {
			start(4, "d", "mesh");
			run_ms(5000);
			check_that_d_is_at(3);
			stop(4);
			run_ms(1000);
		}
		stop_all();
	}
	reopens_links = false;
}

static void the_default_topology_yields_to_a_configured_one(void)
{
	start(0, "a", NULL);
	start(1, "b", "mesh");
	start(2, "c", NULL);
	run_ms(100);
	for (unsigned int i = 0; i < 3; i++)
		CU_ASSERT_STRING_EQUAL(weft__membership_topology(processes[i].overlay.membership, NULL, NULL), "mesh");
	stop_all();
}

/* Process 0 hears from "b" of the member "mN". */
static void gossip(unsigned int n)
{
	uint8_t bytes[128];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	char name[16];

	snprintf(name, sizeof name, "m%u", n);
	weft__encode_uint(&out, OVERLAY_VERSION, 1);
	weft__encode_uint(&out, 3, 1); /* records */
	weft__encode_uint(&out, processes[1].overlay.context.cluster, 8);
	weft__encode_uint(&out, processes[1].overlay.context.boot_id, 8);
	weft__encode_uint(&out, 0, 1);
	weft__encode_uint(&out, weft_overlay_id(name), 8);
	weft__encode_uint(&out, 0, 5);
	weft__encode_uint(&out, 11 + strlen(name), 2);
	weft__encode_uint(&out, 1, 8);
	weft__encode_text(&out, name);
	weft__encode_uint(&out, 0, 2);
	weft__overlay_receive(&processes[0].overlay, "b", bytes, out.len_bytes);
}

static unsigned int alive(unsigned int index)
{
	return weft__membership_count(processes[index].overlay.membership, WEFT_OVERLAY_ALIVE);
}

static void a_full_table_waits_for_a_full_queue_and_goes_in_batches(void)
{
	start(0, "a", "static:a+b,a+c");
	start(1, "b", NULL);
	start(2, "c", NULL);
	run_ms(100);
	processes[0].is_blocked = true;
	for (unsigned int i = 0; i < WEFT_OVERLAY_MEMBERS_MAX; i++)
		gossip(i);
	run_ms(2);
	CU_ASSERT(alive(0) == WEFT_OVERLAY_MEMBERS_MAX && alive(2) == 3);
	processes[0].is_blocked = false;
	weft__overlay_writable(&processes[0].overlay, weft_overlay_id("c"));
	run_ms(200);
	CU_ASSERT_EQUAL(alive(2), WEFT_OVERLAY_MEMBERS_MAX);
	CU_ASSERT(processes[0].largest_bytes <= OVERLAY_HEADER_BYTES + 16384);
	stop_all();
}

/* Repeatedly shows d a newer record of one other process with its name. */
static bool keeps_name_in_conflicts(unsigned int interval_ms)
{
	struct weft__membership *m;
	bool is_kept = true;

	start_four();
	m = processes[3].overlay.membership;
	for (unsigned int i = 0; i < 10 && is_kept; i++) {
		struct weft__member_record rival = {.boot_id = UINT64_MAX, .state = WEFT_OVERLAY_ALIVE};

		run_ms(interval_ms);
		rival.incarnation = m->entries[m->self].incarnation + 1;
		is_kept = weft__members_refute(m, &rival);
	}
	CU_ASSERT_EQUAL(m->is_superseded, !is_kept);
	stop_all();
	return is_kept;
}

static void name_conflicts_add_up_only_if_they_are_less_than_a_minute_apart(void)
{
	CU_ASSERT(!keeps_name_in_conflicts(59000));
	CU_ASSERT(keeps_name_in_conflicts(61000));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_member_restarts_at_another_address),
		SUITE_CASE(of_two_processes_with_one_name_one_keeps_it),
		SUITE_CASE(a_member_keeps_its_name_against_one_newcomer_after_another),
		SUITE_CASE(name_conflicts_add_up_only_if_they_are_less_than_a_minute_apart),
		SUITE_CASE(the_default_topology_yields_to_a_configured_one),
		SUITE_CASE(a_full_table_waits_for_a_full_queue_and_goes_in_batches),
	};

	weft_list_init(&frames);
	return suite_main("membership on links", cases, SUITE_COUNT(cases), argc, argv);
}
