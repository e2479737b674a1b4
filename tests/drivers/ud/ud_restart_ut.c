/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A queue pair starts anew while another processor takes in packets for it, and after an error; and ECN.
 * Run in a guest with RDMA devices.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <dlfcn.h>
#include <errno.h>
#include <infiniband/verbs.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <weft/assert.h>
#include <weft/net.h>

#define RESTARTS 100u
#define REFRESH_EVERY 128u
#define CPU_OF_PACKETS 0 /* see tests/guest/rdma */
#define OTHER_CPU 1
#define HANG_NS UINT64_C(1000000000)

struct end {
	struct weft_clock *clock; /* NULL: the real one */
	struct weft_worker *worker;
	struct weft_net *net;
	struct weft_net_port *port;
};

static const struct weft_net_driver *driver;
static atomic_bool is_over;

static _Thread_local struct {
	struct ibv_qp *qp;        /* that was changed last */
	struct weft_clock *hangs; /* if set, each change takes long by it, and fails */
	unsigned int failures;
} device;

static void pass_time(struct weft_clock *clock, uint64_t span_ns)
{
	weft_clock_virtual_set(clock, weft_clock_now(clock) + span_ns);
}

/* The module finds this one before that of libibverbs. */
__attribute__((visibility("default"))) int ibv_modify_qp(struct ibv_qp *qp, struct ibv_qp_attr *attr, int attr_mask)
{
	int (*real)(struct ibv_qp *, struct ibv_qp_attr *, int);

	if (device.hangs) {
		pass_time(device.hangs, HANG_NS);
		device.failures++;
		return errno = EIO;
	}
	device.qp = qp;
	*(void **)&real = dlsym(RTLD_NEXT, "ibv_modify_qp"); /* of a preloaded model of a NIC */
	if (!real)
		*(void **)&real = dlsym(dlopen("libibverbs.so.1", RTLD_NOW | RTLD_NOLOAD), "ibv_modify_qp");
	return real(qp, attr, attr_mask);
}

static int open_port(struct end *end)
{
	struct weft_net_port_opts opts;

	weft_net_port_opts_init(&opts, sizeof opts);
	opts.worker = end->worker;
	return weft_net_port_open(driver, end->net, &opts, &end->port);
}

static bool open_end(struct end *end, const char *address, int cpu)
{
	struct weft_worker_opts worker_opts;
	struct weft_net_opts opts;
	cpu_set_t set;

	CPU_ZERO(&set);
	CPU_SET(cpu, &set);
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	worker_opts.clock = end->clock;
	if (sched_setaffinity(0, sizeof set, &set) < 0 || weft_worker_open(&worker_opts, &end->worker) < 0)
		return false;
	weft_net_opts_init(&opts, sizeof opts);
	opts.runner = end->worker;
	opts.address = address;
	return weft_net_open(driver, &opts, &end->net) == 0 && open_port(end) == 0;
}

static void close_end(struct end *end)
{
	driver->port_close(&end->port);
	driver->close(&end->net);
	weft_worker_close(&end->worker);
}

static void *flood(void *address)
{
	static const unsigned char bytes[4000];
	struct weft_net_tx packet = {.piece_count = 1, .pieces = {{.data = bytes, .len_bytes = sizeof bytes}}};
	struct end end = {0};
	bool stands = open_end(&end, "10.77.0.2:0", CPU_OF_PACKETS) &&
		      driver->route_open(end.port, address, &packet.route) == 0;

	WEFT_ASSERT(stands); /* CUnit is for one thread */
	for (unsigned int i = 1; !atomic_load_explicit(&is_over, memory_order_relaxed); i++) {
		if (i % REFRESH_EVERY == 0) /* the receiver may have replaced its queue pair */
			driver->route_refresh(packet.route);
		(void)end.port->tx(end.port, &packet, 1);
		weft_worker_poll(end.worker);
		end.port->reap(end.port);
	}
	driver->route_close(&packet.route);
	close_end(&end);
	return NULL;
}

static void end_flood(pthread_t thread)
{
	atomic_store_explicit(&is_over, true, memory_order_relaxed);
	pthread_join(thread, NULL);
	atomic_store_explicit(&is_over, false, memory_order_relaxed);
}

static void a_port_is_opened_again_while_packets_come(void)
{
	static struct weft_net_address address;
	struct ibv_qp_attr error = {.qp_state = IBV_QPS_ERR};
	struct weft_net_rx packet;
	struct end end = {0};
	pthread_t thread;

	driver = weft_net_driver_find("ud");
	CU_ASSERT_PTR_NOT_NULL_FATAL(driver);
	CU_ASSERT_TRUE_FATAL(open_end(&end, "10.77.0.1:0", OTHER_CPU));
	driver->address(end.net, &address);
	CU_ASSERT_EQUAL_FATAL(pthread_create(&thread, NULL, flood, &address), 0);
	for (unsigned int i = 0; i < RESTARTS; i++) {
		CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(weft_worker_poll(end.worker), end.port->rx(end.port, &packet, 1)));
		driver->port_close(&end.port);
		if (i % 2) /* only a stopped queue pair is restarted */
			CU_ASSERT_EQUAL_FATAL(ibv_modify_qp(device.qp, &error, IBV_QP_STATE), 0);
		CU_ASSERT_EQUAL_FATAL(open_port(&end), 0);
	}
	end_flood(thread);
	close_end(&end);
}

static void a_repair_that_fails_slowly_is_tried_again_much_later(void)
{
	static struct weft_net_address address;
	struct ibv_qp_attr error = {.qp_state = IBV_QPS_ERR};
	struct weft_net_rx packet;
	struct end end = {0};
	pthread_t thread;

	driver = weft_net_driver_find("ud");
	CU_ASSERT_PTR_NOT_NULL_FATAL(driver);
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(HANG_NS, &end.clock), 0);
	CU_ASSERT_TRUE_FATAL(open_end(&end, "10.77.0.1:0", OTHER_CPU));
	CU_ASSERT_EQUAL_FATAL(ibv_modify_qp(device.qp, &error, IBV_QP_STATE), 0);
	device.hangs = end.clock;
	CU_ASSERT_TRUE(PATIENCE_UNTIL(end.port->rx(end.port, &packet, 1), device.failures));
	pass_time(end.clock, 8 * HANG_NS);
	(void)end.port->rx(end.port, &packet, 1);
	CU_ASSERT_EQUAL(device.failures, 1);
	device.hangs = NULL;
	pass_time(end.clock, 2 * HANG_NS);
	(void)end.port->rx(end.port, &packet, 1);
	driver->address(end.net, &address);
	CU_ASSERT_EQUAL_FATAL(pthread_create(&thread, NULL, flood, &address), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((pass_time(end.clock, HANG_NS / 100), weft_worker_poll(end.worker)),
				      end.port->rx(end.port, &packet, 1)));
	end_flood(thread);
	close_end(&end);
	weft_clock_virtual_close(&end.clock);
}

/* A path refreshes its route after a stall, and its CLOSE may be the next packet. */
static void a_route_that_closes_during_a_refresh_sends_its_last_packet(void)
{
	static const unsigned char bytes[64];
	struct weft_net_tx packet = {.piece_count = 1, .pieces = {{.data = bytes, .len_bytes = sizeof bytes}}};
	struct end sender = {0}, receiver = {0};
	struct weft_net_address address;
	struct weft_net_rx received;

	driver = weft_net_driver_find("ud");
	CU_ASSERT_PTR_NOT_NULL_FATAL(driver);
	CU_ASSERT_TRUE_FATAL(open_end(&receiver, "10.77.0.1:0", OTHER_CPU) &&
			     open_end(&sender, "10.77.0.2:0", OTHER_CPU));
	driver->address(receiver.net, &address);
	CU_ASSERT_EQUAL_FATAL(driver->route_open(sender.port, &address, &packet.route), 0);
	CU_ASSERT_EQUAL(sender.port->tx(sender.port, &packet, 1), 1);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((weft_worker_poll(sender.worker), weft_worker_poll(receiver.worker),
					     sender.port->reap(sender.port)),
					    receiver.port->rx(receiver.port, &received, 1)));
	driver->route_refresh(packet.route);
	CU_ASSERT_EQUAL(sender.port->tx(sender.port, &packet, 1), 1);
	driver->route_close(&packet.route);
	close_end(&sender);
	CU_ASSERT_TRUE(
		PATIENCE_UNTIL(weft_worker_poll(receiver.worker), receiver.port->rx(receiver.port, &received, 1)));
	close_end(&receiver);
}

static uint8_t received_ecn(void)
{
	static const unsigned char bytes[64];
	struct weft_net_tx packet = {.piece_count = 1, .pieces = {{.data = bytes, .len_bytes = sizeof bytes}}};
	struct end sender = {0}, receiver = {0};
	struct weft_net_rx received = {0};
	struct weft_net_address address;

	CU_ASSERT_TRUE_FATAL(open_end(&receiver, "10.77.0.1:0", OTHER_CPU) &&
			     open_end(&sender, "10.77.0.2:0", OTHER_CPU));
	driver->address(receiver.net, &address);
	CU_ASSERT_EQUAL_FATAL(driver->route_open(sender.port, &address, &packet.route), 0);
	CU_ASSERT_EQUAL(sender.port->tx(sender.port, &packet, 1), 1);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((weft_worker_poll(sender.worker), weft_worker_poll(receiver.worker),
				       sender.port->reap(sender.port)),
				      receiver.port->rx(receiver.port, &received, 1)));
	driver->route_close(&packet.route);
	close_end(&sender);
	close_end(&receiver);
	return received.ecn;
}

static void packets_are_ecn_capable_and_marks_are_seen(void)
{
	driver = weft_net_driver_find("ud");
	CU_ASSERT_PTR_NOT_NULL_FATAL(driver);
	CU_ASSERT_EQUAL(received_ecn(), WEFT_ECN_ECT0);
	setenv("WEFT_RDMA_TRAFFIC_CLASS", "107", 1); /* DSCP 26, as a congested switch marks it */
	CU_ASSERT_EQUAL(received_ecn(), WEFT_ECN_CE);
	setenv("WEFT_RDMA_TRAFFIC_CLASS", "104", 1);
	CU_ASSERT_EQUAL(received_ecn(), WEFT_ECN_NONE);
	unsetenv("WEFT_RDMA_TRAFFIC_CLASS");
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_port_is_opened_again_while_packets_come),
		SUITE_CASE(a_repair_that_fails_slowly_is_tried_again_much_later),
		SUITE_CASE(a_route_that_closes_during_a_refresh_sends_its_last_packet),
		SUITE_CASE(packets_are_ecn_capable_and_marks_are_seen),
	};

	return suite_main("ud restart", cases, SUITE_COUNT(cases), argc, argv);
}
