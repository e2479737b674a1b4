/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The exchange of hellos, over a queue pair that is used for one handshake; on the runner.
 */
#include "verbs/renew.h"
#include "verbs/verbs.h"

#include <stdio.h>
#include <string.h>
#include <weft/errors.h>

#define AUTH_SENT VERBS_GREETERS /* added to the id of a send that is not the hello */

/* Each handshake has two slots: what comes, and what goes. */
static struct verbs_slot *slot_of(const struct verbs_path *path, bool goes)
{
	return &path->device->handshake_slots.slots[2 * path->greeter + goes];
}

void weft__verbs_peer_address(const struct verbs_path *path, struct weft_net_address *out)
{
	const struct sockaddr *peer = rdma_get_peer_addr(path->id);
	union ip_sockaddr at = {0};

	*out = (struct weft_net_address){0};
	memcpy(&at, peer, peer->sa_family == AF_INET ? sizeof at.v4 : sizeof at.v6);
	weft__ip_address_from(&at, out);
}

static void host_of(const struct verbs_path *path, uint8_t host[16])
{
	struct weft_net_address address;

	weft__verbs_peer_address(path, &address);
	weft__ip_address_split(&address, host);
}

/*
 * Whether one more handshake may begin. Those that we begin and those of others leave each other a quarter of the places, and a
 * host has at most as many as it leaves free: it may never go on with them.
 */
static bool may_begin(const struct verbs_path *path)
{
	unsigned int left = VERBS_GREETERS, alike = 0, same_host = 0;
	uint8_t host[16], other_host[16];

	host_of(path, host);
	for (unsigned int i = 0; i < VERBS_GREETERS; i++) {
		const struct verbs_path *other = path->device->greeters[i];

		if (!other)
			continue;
		left--;
		if (other->asks != path->asks)
			continue;
		alike++;
		host_of(other, other_host);
		same_host += memcmp(host, other_host, sizeof host) == 0;
	}
	return left && alike < VERBS_GREETERS / 4 * 3 && (path->asks || same_host < left);
}

static int post_receive(struct verbs_path *path)
{
	struct ibv_sge piece = {(uintptr_t)slot_of(path, false)->data, VERBS_PACKET_BYTES,
				path->device->handshake_slots.region->lkey};
	struct ibv_recv_wr request = {.wr_id = VERBS_RECEIVED | (uint64_t)path->greeter,
				      .sg_list = &piece,
				      .num_sge = 1};
	struct ibv_recv_wr *bad;

	path->is_receiving = true;
	return ibv_post_recv(path->id->qp, &request, &bad) ? weft__verbs_error("cannot receive a handshake message")
							   : 0;
}

int weft__verbs_handshake_open(struct verbs_path *path)
{
	struct verbs_device *device = path->device;
	struct ibv_qp_init_attr opts = {
		.send_cq = device->handshake_cq,
		.recv_cq = device->handshake_cq,
		.cap = {.max_send_wr = VERBS_AUTH_TURNS + 1, .max_recv_wr = 1, .max_send_sge = 1, .max_recv_sge = 1},
		.qp_type = IBV_QPT_RC,
		.sq_sig_all = 1};

	if (!may_begin(path))
		return weft_set_error(WEFT_EAGAIN, "verbs: too many handshakes are in progress");
	for (int i = 0; path->greeter < 0; i++)
		if (!device->greeters[i])
			path->greeter = i;
	device->greeters[path->greeter] = path;
	if (rdma_create_qp(path->id, device->domain, &opts))
		return weft__verbs_error("no queue pair for a handshake");
	return post_receive(path);
}

void weft__verbs_handshake_end(struct verbs_path *path)
{
	if (path->greeter >= 0)
		path->device->greeters[path->greeter] = NULL;
	path->greeter = -1;
}

static int post_send(struct verbs_path *path, uint32_t len_bytes, uint64_t id)
{
	struct ibv_sge piece = {(uintptr_t)slot_of(path, true)->data, len_bytes,
				path->device->handshake_slots.region->lkey};
	struct ibv_send_wr request = {.wr_id = id, .sg_list = &piece, .num_sge = 1, .opcode = IBV_WR_SEND}, *bad;

	return ibv_post_send(path->id->qp, &request, &bad) ? weft__verbs_error("cannot send a handshake message") : 0;
}

int weft__verbs_send_auth(struct verbs_path *path, const struct verbs_auth *message)
{
	uint32_t len_bytes = weft__verbs_auth_write(message, slot_of(path, true)->data);
	int rc = path->is_receiving ? 0 : post_receive(path);

	return rc < 0 ? rc : post_send(path, len_bytes, AUTH_SENT + (uint64_t)path->greeter);
}

static int post_hello(struct verbs_path *path)
{
	int rc = path->asks && !path->is_receiving ? post_receive(path) : 0;

	weft__verbs_auth_seal(path);
	weft__verbs_greeting_write(&path->mine, slot_of(path, true)->data);
	return rc < 0 ? rc : post_send(path, VERBS_GREETING_BYTES, (uint64_t)path->greeter);
}

int weft__verbs_send_hello(struct verbs_path *path)
{
	int rc = path->auth.renews ? 0 : weft__verbs_path_make(path);

	return rc < 0 ? rc : post_hello(path);
}

/* Whether our hello has gone out, or will without another message from the peer. */
static bool has_sent_hello(const struct verbs_path *path)
{
	return path->qp || path->mine.is_renewal;
}

/* Hands it to its worker, with whom it ends from now on. */
static void hand_over(struct verbs_path *path)
{
	path->told = true;
	weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_START);
}

/* ---- the passive side ---- */

/* How many paths the host of who asks has already: each was promised receives when it asked, whether it ever goes on or not. */
static uint32_t count_of_host(const struct verbs_path *path)
{
	uint8_t host[16], other_host[16];
	uint32_t count = 0;

	weft__ip_address_split(&path->device->address, other_host);
	host_of(path, host);
	if (memcmp(host, other_host, sizeof host) == 0)
		return 0;
	WEFT_LIST_FOR_EACH(at, &path->device->paths) {
		const struct verbs_path *other = WEFT_CONTAINER_OF(at, struct verbs_path, in_device);

		if (other == path || other->asks || !other->id)
			continue;
		host_of(other, other_host);
		count += memcmp(host, other_host, sizeof host) == 0;
	}
	return count;
}

static int accept_path(struct verbs_path *path)
{
	struct verbs_device *device = path->device;
	struct weft_peer_identity peer = {.incarnation = path->theirs.incarnation,
					  .pid = -1,
					  .uid = UINT32_MAX,
					  .machine_paths = count_of_host(path)};
	struct weft_port *port = NULL;
	int rc = device->opts.events->accept(device->opts.user, &peer, &path->theirs.hello, &path->mine.hello, &port);

	if (rc < 0)
		return rc;
	path->to_worker.group = path->port = weft__verbs_port_of(port);
	rc = weft__verbs_path_make(path);
	return rc < 0 ? rc : weft__verbs_path_join(path);
}

static void on_request(struct verbs_path *path)
{
	int rc;

	if (!weft__verbs_auth_admit(path))
		return;
	rc = path->theirs.is_renewal ? 0 : accept_path(path);
	if (rc == 0 && !path->theirs.is_renewal) {
		hand_over(path);
		return;
	}
	path->mine.error = rc;
	path->mine.hello.len_bytes = 0;
	if (post_hello(path) < 0) /* else it ends when the other has heard it and goes, or after some time */
		weft__verbs_fail(path, rc, "");
}

void weft__verbs_send_reply(struct verbs_path *path)
{
	weft_timer_cancel(path->device->opts.runner, &path->timer);
	if (path->greeter >= 0 && post_hello(path) < 0)
		weft__verbs_fail(path, -WEFT_EIO, "");
}

/* ---- the active side ---- */

static void on_reply(struct verbs_path *path)
{
	char why[96];

	if (path->theirs.error) {
		snprintf(why, sizeof why, "the peer refuses: %s", weft_error_text(path->theirs.error));
		weft__verbs_fail(path, path->theirs.error, why);
		return;
	}
	if (!has_sent_hello(path)) {
		weft__verbs_fail(path, -WEFT_EPROTO, "the peer skips the security handshake");
		return;
	}
	if (!weft__verbs_auth_admit(path))
		return;
	if (path->auth.renews) {
		weft__verbs_renewal_end(path, 0);
		return;
	}
	if (weft__verbs_path_join(path) < 0) {
		weft__verbs_fail(path, -WEFT_EIO, weft_last_error());
		return;
	}
	weft_timer_cancel(path->device->opts.runner, &path->timer);
	weft__verbs_handshake_end(path);
	(void)weft__put_off(&path->device->put_offs, path->port, path->to, 0);
	hand_over(path);
}

/* ---- completions ---- */

static void on_message(struct verbs_path *path, uint32_t len_bytes)
{
	struct verbs_auth message;
	int rc;

	path->is_receiving = false;
	/* After our hello, only a refusal may come instead of the peer's. */
	if (weft__verbs_auth_read(slot_of(path, false)->data, len_bytes, &message) &&
	    (!has_sent_hello(path) || message.refusal)) {
		weft__verbs_auth_receive(path, &message);
		return;
	}
	rc = weft__verbs_greeting_read(slot_of(path, false)->data, len_bytes, &path->theirs);
	if (rc < 0)
		weft__verbs_fail(path, rc,
				 rc == -WEFT_EVERSION ? "the peer speaks another version of the protocol"
						      : "the peer at that address is not a weft node");
	else if (path->asks)
		on_reply(path);
	else
		on_request(path);
}

static void on_done(struct verbs_device *device, const struct ibv_wc *done)
{
	struct verbs_path *path = device->greeters[done->wr_id % VERBS_GREETERS];

	/* What is late concerns nobody; the place may have another already. */
	if (!path || !path->id || !path->id->qp || path->id->qp->qp_num != done->qp_num)
		return;
	if (done->wr_id & VERBS_RECEIVED) {
		if (done->status == IBV_WC_SUCCESS)
			on_message(path, done->byte_len);
	} else if (!path->asks && path->told && done->wr_id < AUTH_SENT) {
		weft__verbs_handshake_end(path); /* the answer is there, or the other has gone */
	}
}

void weft__verbs_on_handshake_cq(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct verbs_device *device = user;
	struct ibv_wc done;
	struct ibv_cq *queue;
	void *context;

	(void)watch;
	(void)events;
	while (ibv_get_cq_event(device->handshake_events, &queue, &context) == 0)
		ibv_ack_cq_events(queue, 1);
	/* Armed first, so that a completion after the last poll raises an event. */
	ibv_req_notify_cq(device->handshake_cq, 0);
	while (ibv_poll_cq(device->handshake_cq, 1, &done) > 0)
		on_done(device, &done);
}
