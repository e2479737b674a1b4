/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long lookups share an address handle, under a virtual clock. The device is a stub.
 */
#include "patience.h"
#include "suite.h"
#include "ud/ud.h"

#include <CUnit/Basic.h>
#include <stdlib.h>

#define SECOND_NS UINT64_C(1000000000)

static struct ud_net net;
static unsigned int destroyed_count;

struct ibv_ah *ibv_create_ah(struct ibv_pd *pd, struct ibv_ah_attr *attr)
{
	(void)pd, (void)attr;
	return calloc(1, sizeof(struct ibv_ah));
}

int ibv_destroy_ah(struct ibv_ah *ah)
{
	destroyed_count++;
	free(ah);
	return 0;
}

bool weft__ud_check_device(struct ud_net *checked, bool asks_port)
{
	(void)checked, (void)asks_port;
	return true;
}

void weft__ud_resolver_resume(struct ud_net *resumed)
{
	(void)resumed;
}

/* Looks up the same host each time. The caller gets a reference. */
static struct ud_handle *look_up_at(struct weft_clock *clock, uint64_t time_s)
{
	static const struct ud_message reply;
	static const struct weft_net_address host;
	struct ud_handle *handle;

	weft_clock_virtual_set(clock, time_s * SECOND_NS);
	handle = weft__ud_handle_get(&net, &reply, &host, false);
	CU_ASSERT_PTR_NOT_NULL_FATAL(handle);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(weft_worker_poll(net.runner), handle->state == UD_HANDLE_READY));
	return handle;
}

static void a_handle_is_shared_for_a_minute_and_kept_while_it_is_used(void)
{
	struct ud_handle *first, *second;
	struct weft_worker_opts opts;

	weft_worker_opts_init(&opts, sizeof opts);
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(0, &opts.clock), 0);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&opts, &net.runner), 0);
	weft_list_init(&net.handles);

	first = look_up_at(opts.clock, 100);
	CU_ASSERT_PTR_EQUAL_FATAL(look_up_at(opts.clock, 159), first);
	second = look_up_at(opts.clock, 161);
	CU_ASSERT_PTR_NOT_EQUAL_FATAL(second, first);
	CU_ASSERT_PTR_EQUAL_FATAL(look_up_at(opts.clock, 220), second);

	weft__ud_handle_put(first);
	weft__ud_handles_sweep(&net);
	CU_ASSERT_EQUAL_FATAL(destroyed_count, 0);
	weft__ud_handle_put(first);
	weft__ud_handles_sweep(&net);
	CU_ASSERT_EQUAL(destroyed_count, 1);

	weft__ud_handle_put(second);
	weft__ud_handle_put(second);
	weft__ud_handles_close(&net);
	weft_worker_close(&net.runner);
	weft_clock_virtual_close(&opts.clock);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_handle_is_shared_for_a_minute_and_kept_while_it_is_used),
	};

	return suite_main("ud address handles", cases, SUITE_COUNT(cases), argc, argv);
}
