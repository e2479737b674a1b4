/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ports: a queue pair, and the memory that it sends from and receives into.
 */
#include "ud/ud.h"
#include "verbs/error.h"
#include "verbs/resources.h"
#include "verbs/software.h"

#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/memlock.h>

#define MARK UINT64_MAX /* the id of a receive that is only there to be flushed */
#define FLUSH_NS UINT64_C(5000000000)
#define RX_SLOTS_MIN 256u
#define PORTS_PER_LIMIT 4u

/* ---- states of a queue pair ---- */

static void drain(struct ibv_cq *queue)
{
	struct ibv_wc done[UD_BURST];

	while (ibv_poll_cq(queue, UD_BURST, done) > 0)
		;
}

static int enter(struct ud_port *port, enum ibv_qp_state state)
{
	struct ibv_qp_attr attr = {.qp_state = state};

	return ibv_modify_qp(port->qp, &attr, IBV_QP_STATE);
}

/*
 * A reset while another processor takes in a packet ruins the software device of Linux 6.1 until the next boot. The error state
 * keeps new packets out, and the device is done with the others when it has flushed a receive that was posted after them.
 */
static int flush(struct ud_port *port)
{
	struct weft_clock *clock = weft_clock_real();
	uint64_t end_ns = weft_clock_now(clock) + FLUSH_NS;
	struct ibv_recv_wr mark = {.wr_id = MARK}, *bad;
	struct ibv_wc done = {0};

	/* It looks at receives only when it enters the state. */
	if (enter(port, IBV_QPS_ERR) || ibv_post_recv(port->qp, &mark, &bad) || enter(port, IBV_QPS_ERR))
		return weft__verbs_error("a queue pair cannot be flushed");
	while (done.wr_id != MARK) {
		int come = ibv_poll_cq(port->rx_queue, 1, &done);

		if (come > 0)
			continue;
		if (come < 0 || weft_clock_now(clock) > end_ns)
			return weft_set_error(WEFT_EIO, "ud: the device does not flush a queue pair");
		sched_yield(); /* it may need this core */
	}
	return 0;
}

static int stop(struct ud_port *port, enum ibv_qp_state state)
{
	if (weft__verbs_is_software(&port->net->attr) && port->qp->state != IBV_QPS_RESET && flush(port) < 0)
		return -WEFT_EIO;
	/* irdma takes RESET for the error state, even on a new queue pair. */
	if (port->qp->state != IBV_QPS_RESET && enter(port, state))
		return weft__verbs_error("a queue pair cannot be stopped");
	drain(port->tx_queue);
	drain(port->rx_queue);
	port->sent = port->posted;
	port->batch.count = port->spent_count = 0;
	return 0;
}

/* Replaces the port's queue pair, which is stopped, if it has one. */
static int make_queue_pair(struct ud_port *port)
{
	struct ibv_qp_init_attr opts = {.qp_type = IBV_QPT_UD,
					.send_cq = port->tx_queue,
					.recv_cq = port->rx_queue,
					.cap = {.max_send_wr = port->tx_count,
						.max_recv_wr = port->rx_count + 1, /* and the mark */
						.max_send_sge = port->net->attr.max_sge < 2 ? 1 : 2,
						.max_recv_sge = 1}};
	struct ibv_qp *qp = weft__verbs_create_qp(port->net->domain, &opts, 0);

	if (!qp)
		return weft__verbs_error("no queue pair for a worker");
	if (port->qp)
		ibv_destroy_qp(port->qp);
	drain(port->tx_queue);
	drain(port->rx_queue);
	port->qp = qp;
	port->inline_max = opts.cap.max_inline_data;
	atomic_store_explicit(&port->qp_number, qp->qp_num, memory_order_relaxed);
	return 0;
}

static int enter_init(struct ud_port *port)
{
	struct ibv_qp_attr init = {.qp_state = IBV_QPS_INIT,
				   .pkey_index = port->net->pkey_index,
				   .port_num = port->net->nic_port,
				   .qkey = port->net->key};

	return ibv_modify_qp(port->qp, &init, IBV_QP_STATE | IBV_QP_PKEY_INDEX | IBV_QP_PORT | IBV_QP_QKEY);
}

int weft__ud_port_start(struct ud_port *port)
{
	struct ibv_qp_attr receive = {.qp_state = IBV_QPS_RTR}, send = {.qp_state = IBV_QPS_RTS};
	uint16_t slots[UD_BURST];

	if (stop(port, IBV_QPS_RESET) < 0)
		return -WEFT_EIO;
	/* irdma cannot restart a queue pair. */
	if (enter_init(port) && (make_queue_pair(port) < 0 || enter_init(port)))
		return weft__verbs_error("a queue pair does not start");
	port->broken = false;
	for (unsigned int i = 0; i < port->rx_count; i += UD_BURST) {
		for (unsigned int j = 0; j < UD_BURST; j++)
			slots[j] = (uint16_t)(i + j);
		weft__ud_fill(port, slots, UD_BURST);
	}
	if (port->broken || ibv_modify_qp(port->qp, &receive, IBV_QP_STATE) ||
	    ibv_modify_qp(port->qp, &send, IBV_QP_STATE | IBV_QP_SQ_PSN))
		return weft__verbs_error("a queue pair neither sends nor receives");
	return 0;
}

/* ---- making ---- */

static int make_memory(struct ud_port *port)
{
	struct weft_segment_opts opts;
	int rc;

	port->stride_bytes = UD_HEADROOM + port->net->payload_max;
	weft_segment_opts_init(&opts, sizeof opts);
	/* The first piece is not used: the segment's own header is there. */
	opts.len_bytes = (size_t)port->stride_bytes * (1 + port->rx_count + port->tx_count);
	opts.numa_node = port->net->nic.numa_node;
	rc = weft_segment_open(&opts, &port->memory);
	if (rc < 0 && opts.numa_node >= 0) { /* a container may forbid binding */
		opts.numa_node = -1;
		rc = weft_segment_open(&opts, &port->memory);
	}
	if (rc < 0)
		return rc;
	port->region = weft__verbs_register(port->net->domain, &port->memory, 0);
	if (!port->region)
		return weft__verbs_error("memory for packets cannot be registered");
	port->rx_slots = (unsigned char *)port->memory.base + port->stride_bytes;
	port->tx_slots = port->rx_slots + (size_t)port->stride_bytes * port->rx_count;
	return 0;
}

static int make_queues(struct ud_port *port)
{
	struct ibv_context *context = port->net->context;

	port->events = ibv_create_comp_channel(context);
	if (port->events)
		port->rx_queue = ibv_create_cq(context, (int)port->rx_count + 1, NULL, port->events, 0);
	if (port->rx_queue)
		port->tx_queue = ibv_create_cq(context, (int)port->tx_count, NULL, NULL, 0);
	if (!port->tx_queue)
		return weft__verbs_error("no completion queues for a worker");
	fcntl(port->events->fd, F_SETFL, O_NONBLOCK);
	return make_queue_pair(port);
}

static void unwatch(struct ud_port *port)
{
	if (port->watched)
		weft_worker_remove_fd(port->worker, &port->watch);
	port->watched = false;
}

static void close_memory(struct weft_segment *memory)
{
	if (memory->base)
		weft_segment_close(memory);
	memory->base = NULL;
}

void weft__ud_port_detach(struct ud_port *port)
{
	if (port->spent_count) {
		close_memory(&port->old_memory);
		port->old_memory = port->memory;
		port->memory.base = NULL;
	}
	unwatch(port);
	if (port->qp && port->qp->state == IBV_QPS_RTS)
		(void)stop(port, IBV_QPS_ERR);
	if (port->qp)
		ibv_destroy_qp(port->qp);
	if (port->tx_queue)
		ibv_destroy_cq(port->tx_queue);
	if (port->rx_queue)
		ibv_destroy_cq(port->rx_queue);
	/* libibverbs refuses to destroy the queues of a removed device, and then their channel. */
	if (port->events && ibv_destroy_comp_channel(port->events))
		close(port->events->fd);
	if (port->region)
		ibv_dereg_mr(port->region);
	close_memory(&port->memory);
	port->qp = NULL;
	port->tx_queue = port->rx_queue = NULL;
	port->events = NULL;
	port->region = NULL;
	port->broken = true;
	port->sent = port->posted;
	port->batch.count = port->spent_count = 0;
	atomic_store_explicit(&port->qp_number, 0, memory_order_relaxed);
	weft__ud_routes_reset(port);
}

void weft__ud_port_free(struct ud_port *port)
{
	weft__ud_port_detach(port);
	close_memory(&port->old_memory);
	free(port->held);
	free(port);
}

static size_t slots_bytes(const struct ud_port *port)
{
	return (size_t)(UD_HEADROOM + port->net->payload_max) * (port->rx_count + port->tx_count);
}

static void shorten_queues(struct ud_port *port, rlim_t max_bytes)
{
	while (port->rx_count > RX_SLOTS_MIN && slots_bytes(port) > max_bytes) {
		port->rx_count /= 2;
		port->tx_count /= 2;
	}
}

int weft__ud_port_attach(struct ud_port *port)
{
	bool is_runner = port->base.index == 0 && !port->net->takes_all;
	rlim_t limit_bytes = weft__memlock_limit_bytes();
	int rc;

	port->rx_count = is_runner ? UD_RUNNER_SLOTS : UD_RX_SLOTS;
	port->tx_count = is_runner ? UD_RUNNER_SLOTS : UD_TX_SLOTS;
	/* Each worker of a program has such a port, and the usual locked-memory limit of 8 MiB would hold only one at full size. */
	if (port->net->takes_all)
		shorten_queues(port, limit_bytes / PORTS_PER_LIMIT);
	/* A larger MTU must not take the locked memory that the other ports need. */
	if (port->first_slots_bytes && limit_bytes != RLIM_INFINITY)
		shorten_queues(port, port->first_slots_bytes);
	port->first_slots_bytes = port->first_slots_bytes ?: slots_bytes(port);
	rc = make_memory(port) ?: make_queues(port) ?: weft__ud_port_start(port);
	if (rc < 0)
		weft__ud_port_detach(port);
	return rc;
}

/* A port without queues; NULL without memory. */
static struct ud_port *port_new(struct ud_net *net)
{
	struct ud_port *port = calloc(1, sizeof *port);

	if (!port || !(port->held = calloc(UD_HELD, sizeof *port->held))) {
		free(port);
		return NULL;
	}
	port->net = net;
	port->broken = true;
	port->stride_bytes = UD_HEADROOM + UD_PAYLOAD_LEAST;
	weft_list_init(&port->lookups);
	weft_list_init(&port->retired);
	weft_list_init(&port->routes);
	weft_list_init(&port->free_held);
	for (unsigned int i = 0; i < UD_HELD; i++)
		weft_list_push_back(&port->free_held, &port->held[i].link);
	return port;
}

/* ---- opening ---- */

/* Drops the packets that arrived while the port was closed. */
static void discard_received(struct ud_port *port)
{
	struct weft_net_rx packets[UD_BURST];

	for (unsigned int i = 0; i < port->rx_count; i += UD_BURST)
		(void)weft__ud_rx(&port->base, packets, UD_BURST);
}

int weft__ud_port_open(struct weft_net *base, const struct weft_net_port_opts *opts, struct weft_net_port **out)
{
	struct ud_net *net = (struct ud_net *)(void *)base;
	struct ud_port *port = net->ports[opts->index];
	int rc = weft__ud_resolver_serve(net);

	if (port && port->open)
		return weft_set_error(WEFT_EEXIST, "ud: port %u of this net is open already", opts->index);
	if (rc < 0)
		return rc;
	if (!port && !(port = port_new(net)))
		return weft_set_error(WEFT_ENOMEM, "no memory for a port");
	net->ports[opts->index] = port;
	port->worker = opts->worker;
	port->base = (struct weft_net_port){.tx = weft__ud_tx,
					    .rx = weft__ud_rx,
					    .reap = weft__ud_reap,
					    .index = opts->index,
					    .max_burst = UD_BURST};
	if (!weft__ud_check_device(net, false))
		weft__ud_port_detach(port); /* until the device is back */
	else if (!port->qp)
		rc = weft__ud_port_attach(port);
	else if (port->qp->state == IBV_QPS_RTS)
		discard_received(port);
	else
		rc = weft__ud_port_start(port);
	if (rc < 0)
		return rc;
	port->stats = (struct weft_net_stats){0};
	port->open = true;
	*out = &port->base;
	return 0;
}

void weft__ud_port_close(struct weft_net_port **out)
{
	struct ud_port *port = weft__ud_port_of(*out);

	port->open = false;
	weft_work_cancel(port->worker, &port->change);
	atomic_store_explicit(&port->is_changing, false, memory_order_relaxed);
	unwatch(port);
	weft__ud_finish(port);
	/* A healthy queue pair keeps running, as irdma could not restart it. Pending sends use the address handles freed below. */
	if (port->qp && (port->broken || port->sent < port->posted))
		(void)stop(port, IBV_QPS_ERR);
	weft__ud_bufs_put(port, port->posted);
	weft__ud_routes_end(port);
	*out = NULL;
}
