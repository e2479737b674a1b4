/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queue pair of a path: made, joined with the peer's, and destroyed; on the runner.
 */
#include "verbs/events.h"
#include "verbs/receives.h"
#include "verbs/renew.h"
#include "verbs/resources.h"
#include "verbs/verbs.h"

#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/random.h>

#define ACK_TIMEOUT 16        /* 4.096 us * 2^16: 268 ms until a packet is sent again */
#define ACK_TIMEOUT_SOFT 18   /* a software device answers when the system lets it: 1.07 s */
#define RETRIES 6             /* after two seconds or more the peer counts as gone. 7 is for ever on software devices */
#define READER_LATE_FOREVER 7 /* a peer that is slow to post buffers is not gone */
#define READER_LATE_WAIT 12   /* 0.64 ms */
#define READS_AT_ONCE 16
/*
 * How long a queue pair that was stopped may take to say what it used last. Those of software say nothing and are done at once, but
 * destroying one takes the runner long, whom its link now needs for another path.
 */
#define STOP_NS UINT64_C(100000000)

int weft__verbs_check_room(const struct verbs_port *port)
{
	unsigned int max = port->device->opts.connections_max;

	if (max && port->promises >= max)
		return weft_set_error(
			WEFT_ENOSPC,
			"verbs: all connections_max %u of the worker are in use: raise it, or give peers an "
			"address of ud, too",
			max);
	return 0;
}

int weft__verbs_path_make(struct verbs_path *path)
{
	struct ibv_qp_init_attr opts = {.send_cq = path->port->cq,
					.recv_cq = path->port->cq,
					.srq = path->port->srq,
					.cap = {.max_send_wr = VERBS_REQUESTS, .max_send_sge = 1},
					.qp_type = IBV_QPT_RC};
	struct ibv_qp_attr attr = {.qp_state = IBV_QPS_INIT};
	uint64_t drawn;
	int mask, rc;

	rc = weft__verbs_check_room(path->port);
	if (rc == 0)
		rc = weft__verbs_receives_promise(path->port);
	if (rc < 0)
		return rc;
	path->qp = weft__verbs_create_qp(path->device->domain, &opts, VERBS_FRAME_BYTES);
	if (!path->qp) {
		path->port->promises--;
		return weft__verbs_error("no queue pair");
	}
	rc = weft_random_system(&drawn);
	path->qp_number = path->qp->qp_num;
	path->copied_max_bytes = opts.cap.max_inline_data;
	path->mine.no_windows = path->device->opts.trusts_peers;
	path->mine.reads_regions = true;
	path->mine.mtu = weft__verbs_active_mtu(path->device);
	path->mine.queue_pair = path->qp_number;
	path->mine.packet_number = (uint32_t)drawn & 0xffffff;
	if (rc == 0 && rdma_init_qp_attr(path->id, &attr, &mask))
		rc = weft__verbs_error("no route for a queue pair");
	/* What it has a key for, and nothing else. */
	attr.qp_access_flags = IBV_ACCESS_REMOTE_READ;
	if (rc == 0 && ibv_modify_qp(path->qp, &attr, mask))
		rc = weft__verbs_error("a queue pair cannot be initialised");
	return rc;
}

int weft__verbs_path_join(struct verbs_path *path)
{
	struct ibv_qp_attr attr = {.qp_state = IBV_QPS_RTR};
	int mask;

	if (!path->theirs.no_windows && !(path->device->attr.device_cap_flags & IBV_DEVICE_MEM_MGT_EXTENSIONS))
		return weft_set_error(
			WEFT_ENOTSUP,
			"verbs: this device cannot close the peer's memory windows: it needs trust job, too");
	if (rdma_init_qp_attr(path->id, &attr, &mask))
		return weft__verbs_error("no route to the peer's queue pair");
	/* The accepting side would otherwise use the class of the connecting side. */
	if (path->device->traffic_class >= 0)
		attr.ah_attr.grh.traffic_class = (uint8_t)path->device->traffic_class;
	/* Over RoCE, the connection manager knows only the connecting side's MTU. Both sides must use the same value. */
	if (path->mine.mtu && path->theirs.mtu)
		attr.path_mtu = MIN(attr.path_mtu, MIN(path->mine.mtu, path->theirs.mtu));
	path->mine.mtu = MIN(path->mine.mtu, (uint8_t)attr.path_mtu); /* the port may shrink to this without harm */
	attr.dest_qp_num = path->theirs.queue_pair;
	attr.rq_psn = path->theirs.packet_number;
	attr.max_dest_rd_atomic = READS_AT_ONCE;
	attr.min_rnr_timer = READER_LATE_WAIT;
	if (ibv_modify_qp(path->qp, &attr, mask))
		return weft__verbs_error("a queue pair cannot receive");
	memset(&attr, 0, sizeof attr);
	attr.qp_state = IBV_QPS_RTS;
	if (rdma_init_qp_attr(path->id, &attr, &mask))
		return weft__verbs_error("no route to the peer's queue pair");
	attr.sq_psn = path->mine.packet_number;
	attr.max_rd_atomic = READS_AT_ONCE;
	attr.timeout = path->device->is_software ? ACK_TIMEOUT_SOFT : ACK_TIMEOUT;
	attr.retry_cnt = RETRIES;
	attr.rnr_retry = READER_LATE_FOREVER;
	return ibv_modify_qp(path->qp, &attr, mask) ? weft__verbs_error("a queue pair cannot send") : 0;
}

/* ---- the end ---- */

void weft__verbs_stopped(struct verbs_path *path)
{
	if (!path->stopped)
		return;
	path->stopped = false;
	weft_timer_cancel(path->device->opts.runner, &path->timer);
	weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_DRAIN);
}

static void waited(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__verbs_stopped(user);
}

void weft__verbs_stop(struct verbs_path *path, bool hangs_up)
{
	struct weft_worker *runner = path->device->opts.runner;
	struct ibv_qp_attr attr = {.qp_state = IBV_QPS_ERR};

	weft_timer_cancel(runner, &path->timer);
	weft__verbs_windows_close(path);
	weft__verbs_events_await(path);
	if (path->port->closing || ibv_modify_qp(path->qp, &attr, IBV_QP_STATE)) {
		weft__verbs_destroy(path);
		return;
	}
	if (hangs_up)
		rdma_disconnect(path->id);
	path->stopped = true;
	weft_timer_init(&path->timer, waited, path);
	weft_timer_set(runner, &path->timer, weft_clock_now(weft_worker_clock(runner)) + STOP_NS);
}

void weft__verbs_destroy(struct verbs_path *path)
{
	struct verbs_device *device = path->device;

	weft_timer_cancel(device->opts.runner, &path->timer);
	weft__verbs_events_forget(path);
	weft__verbs_renewal_detach(path);
	/* What is still to be read of it concerns a path that is no more, but for memory that others may wait for, too. */
	if (weft_work_cancel(device->opts.runner, &path->to_runner) & VERBS_TELL_REGISTER)
		weft__verbs_register_wanted(device);
	path->stopped = false;
	weft__verbs_windows_close(path);
	weft__verbs_handshake_end(path);
	if (path->id)
		rdma_disconnect(path->id);
	if (path->qp) {
		ibv_destroy_qp(path->qp);
		path->port->promises--;
	}
	if (path->id && path->id->qp)
		rdma_destroy_qp(path->id);
	if (path->id)
		rdma_destroy_id(path->id);
	path->qp = NULL;
	path->id = NULL;
	weft_list_remove(&path->in_device);
	if (path->told)
		weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_DESTROYED);
}
