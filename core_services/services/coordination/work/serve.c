/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's slots, and how it takes fast tasks.
 */
#include "coordination/work/serve.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/opts.h>
#include <weft_internal/requests.h>

#define STARVED_NS (100 * TASK_MS) /* of refusals, before a slot is reserved: it stays idle until the next poll */
#define POLL_GAP_NS (50 * TASK_MS) /* a submitter that waits asks more often than this */

struct task_slot *weft__task_slot_take(struct task_server *server)
{
	WEFT_ASSERT(server->busy < server->opts.slots);
	weft_metric_set(server->queue->metrics[TASKS_RUNNING], ++server->busy);
	return WEFT_CONTAINER_OF(weft_list_pop_front(&server->unused), struct task_slot, link);
}

void weft__task_slot_free(struct task_slot *slot)
{
	struct task_server *server = slot->server;

	weft_list_push_front(&server->unused, &slot->link);
	weft_metric_set(server->queue->metrics[TASKS_RUNNING], --server->busy);
	if (server->queue->backlog.count)
		weft__task_server_wake(server);
}

void weft__task_slot_run(struct task_slot *slot, const struct weft_task *task)
{
	slot->task = *task;
	slot->is_running = true;
	slot->server->opts.on_task(&slot->task, slot->server->opts.user);
}

/* The reply is valid until the next call. */
static size_t make_reply(struct task_server *server, enum task_outcome outcome, const char *text)
{
	uint8_t *reply = server->queue->scratch;

	reply[0] = (uint8_t)outcome;
	reply[1] = (uint8_t)server->opts.slots;
	reply[2] = (uint8_t)(server->opts.slots >> 8);
	return (size_t)(stpcpy((char *)reply + TASK_REPLY_BYTES, text) - (char *)reply);
}

static void finish(const struct weft_task *task, const char *reason)
{
	struct task_slot *slot = WEFT_CONTAINER_OF((uintptr_t)task, struct task_slot, task);
	struct weft_task_queue *queue = slot->server->queue;

	WEFT_ASSERT(slot->is_running);
	slot->is_running = false;
	slot->has_failed = reason;
	weft__task_copy_text(slot->error, reason, reason ? strlen(reason) : 0);
	slot->task.error = slot->error;
	if (reason)
		weft__task_report(queue, TASKS_FAILED, &slot->task);
	else
		weft_metric_add(queue->metrics[TASKS_ACKED], 1);
	if (!slot->call) {
		weft__task_record_result(slot);
		return;
	}
	/* If the reply is lost, the submitter retries. */
	weft_call_reply(slot->call, 0, queue->scratch,
			make_reply(slot->server, reason ? TASK_FAILED : TASK_ACKED, slot->error));
	slot->call = NULL;
	weft__task_slot_free(slot);
}

void weft_task_ack(const struct weft_task *task)
{
	finish(task, NULL);
}

void weft_task_fail(const struct weft_task *task, const char *reason)
{
	finish(task, reason ?: "no reason given");
}

uint64_t weft__task_reserved_until_ns(const struct task_server *server)
{
	const struct slot_reservation *reservation = &server->reservation;

	if (!reservation->incarnation || server->busy + 1 != server->opts.slots ||
	    reservation->last_refused_ns - reservation->first_refused_ns < STARVED_NS)
		return 0;
	return reservation->last_refused_ns + POLL_GAP_NS;
}

static void note_refusal(struct slot_reservation *reservation, uint64_t incarnation, uint64_t now_ns)
{
	if (!reservation->incarnation || now_ns >= reservation->last_refused_ns + POLL_GAP_NS) {
		if (incarnation == reservation->previous_incarnation && now_ns < reservation->previous_ns + POLL_GAP_NS)
			return; /* the others go first */
		reservation->incarnation = incarnation;
		reservation->first_refused_ns = now_ns;
	}
	if (reservation->incarnation == incarnation)
		reservation->last_refused_ns = now_ns;
}

/* Whether a fast task of that submitter gets a slot. */
static bool admit(struct task_server *server, uint64_t incarnation)
{
	struct slot_reservation *reservation = &server->reservation;
	uint64_t now_ns = weft_worker_now(server->queue->worker);

	if (server->busy == server->opts.slots ||
	    (incarnation != reservation->incarnation && now_ns < weft__task_reserved_until_ns(server))) {
		note_refusal(reservation, incarnation, now_ns);
		return false;
	}
	if (incarnation == reservation->incarnation)
		*reservation = (struct slot_reservation){.previous_incarnation = incarnation, .previous_ns = now_ns};
	server->has_claimed_last = false;
	return true;
}

static void on_request(struct weft_rx *rx, void *user)
{
	struct task_server *server = user;
	uint8_t *reply = server->queue->scratch;
	struct task_record record;
	struct weft_call *call;
	int rc = -WEFT_EMSGSIZE;

	if (rx->worker != server->queue->worker) /* submitters send only to the registered worker */
		return;
	if (rx->len_bytes <= sizeof server->request) /* copied, because the sender can still write a lent message */
		rc = weft__task_decode(memcpy(server->request, rx->data, rx->len_bytes), rx->len_bytes, &record);
	rc = rc ?: weft__task_authorize_sender(server, rx, &record);
	if (rc < 0 && rc != -WEFT_EAGAIN) {
		weft_reply_error(rx, rc);
	} else if (rc == TASK_NEEDS_TOKEN) {
		weft_reply(rx, reply,
			   make_reply(server, TASK_NEEDS_TOKEN,
				      "the access rules need a submit token, or a voucher from the submitter's weftd"));
	} else if (!weft__task_capable(server->capabilities, record.task.capabilities) ||
		   (record.needs_input && !task_has_input(server, &record.task))) {
		weft_reply(rx, reply, make_reply(server, TASK_DECLINED, server->capabilities));
	} else if (rc < 0 || !server->is_accepting || !admit(server, rx->peer_incarnation) ||
		   weft_rx_defer(rx, &call) < 0) {
		weft_reply(rx, reply, make_reply(server, TASK_BUSY, ""));
	} else {
		struct task_slot *slot = weft__task_slot_take(server);

		slot->call = call;
		weft__task_slot_run(slot, &record.task);
	}
}

static bool report_load(void *user)
{
	struct task_server *server = user;

	if (server->is_accepting)
		weft_registry_report_load(server->queue->control, server->queue->workers, server->busy);
	return false;
}

void weft_task_serve_opts_init(struct weft_task_serve_opts *opts, size_t size)
{
	static const struct weft_task_serve_opts defaults = {.slots = 1, .lease_ns = 5000 * TASK_MS};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check(const struct weft_task_queue *queue, const struct weft_task_serve_opts *opts)
{
	if (queue->server)
		return weft_set_error(WEFT_EINVAL, "queue %s is served by this handle already", queue->name);
	if (!opts->on_task)
		return weft_set_error(WEFT_EINVAL, "queue %s: a worker needs on_task", queue->name);
	if (!opts->slots || opts->slots > 1024)
		return weft_set_error(WEFT_EINVAL, "queue %s: a worker must have 1 to 1024 slots", queue->name);
	if (opts->lease_ns < 100 * TASK_MS || opts->lease_ns > TASK_DAY_NS)
		return weft_set_error(WEFT_EINVAL, "queue %s: the lease must be 100 ms to a day", queue->name);
	return weft__task_check_capabilities(opts->capabilities ?: "");
}

static int enrol(struct task_server *server, uint64_t deadline_ns)
{
	struct weft_task_queue *queue = server->queue;
	const char *worker = weft__worker_attached_name(queue->worker);
	char peer[2 * WEFT_NAME_MAX + 2];
	struct weft_register_opts opts;
	uint64_t lease;

	weft_register_opts_init(&opts, sizeof opts);
	snprintf(peer, sizeof peer, "%s/%s", weft_node_name(weft_control_node(queue->control)), worker);
	opts.peer = *worker ? peer : NULL;
	opts.capabilities = server->capabilities;
	opts.weight = server->opts.slots;
	return weft_config_lease_grant(queue->control, server->opts.lease_ns, deadline_ns, &lease)
		       ?: weft__task_keep_lease(server, lease)
		       ?: weft_registry_register(queue->control, queue->workers, &opts, deadline_ns, NULL);
}

int weft_task_queue_serve(struct weft_task_queue *queue, const struct weft_task_serve_opts *given, uint64_t deadline_ns)
{
	struct weft_task_serve_opts opts;
	struct task_server *server;
	int rc = WEFT_OPTS_TAKE(weft_task_serve_opts, &opts, given) ?: check(queue, &opts);

	if (rc < 0)
		return rc;
	server = calloc(1, sizeof *server + opts.slots * sizeof *server->slots);
	if (!server)
		return weft_set_error(WEFT_ENOMEM, "no memory for a worker of queue %s", queue->name);
	server->queue = queue;
	server->opts = opts;
	snprintf(server->capabilities, sizeof server->capabilities, "%s", opts.capabilities ?: "");
	weft_list_init(&server->unused);
	weft_list_init(&server->unrecorded);
	weft_timer_init(&server->timer, weft__task_claim_next, server);
	for (unsigned int i = 0; i < opts.slots; i++) {
		server->slots[i].server = server;
		weft_list_push_back(&server->unused, &server->slots[i].link);
	}
	rc = enrol(server, deadline_ns);
	if (rc < 0) {
		weft_config_keeper_close(&server->keeper);
		weft_timer_cancel(queue->worker, &server->timer);
		free(server);
		return rc;
	}
	queue->server = server;
	server->is_accepting = true;
	server->sampler = (struct weft_sampler){.sample = report_load, .user = server};
	weft_worker_add_sampler(queue->worker, &server->sampler);
	weft_timer_init(&server->token.timer, weft__task_maintain_token, server);
	weft_timer_set(queue->worker, &server->token.timer, 0);
	weft_channel_handle(queue->channel, on_request, server);
	weft__task_backlog_follow(queue);
	weft__task_server_wake(server);
	return 0;
}

/* It stays registered: submitters would take an unregistration for the loss of the tasks that are still running. */
int weft_task_queue_drain(struct weft_task_queue *queue, uint64_t deadline_ns)
{
	int rc = 0;

	if (!queue->server)
		return 0;
	queue->server->is_accepting = false;
	while (rc == 0 && queue->server->busy)
		rc = weft__task_turn(queue, deadline_ns, "the running tasks");
	return rc;
}

void weft__task_server_stop(struct task_server *server)
{
	struct weft_task_queue *queue = server->queue;

	for (unsigned int i = 0; i < server->opts.slots; i++)
		if (server->slots[i].call)
			weft_call_reply(server->slots[i].call, -WEFT_ECLOSED, NULL, 0);
	weft_timer_cancel(queue->worker, &server->token.timer);
	weft_worker_remove_sampler(queue->worker, &server->sampler);
	weft_timer_cancel(queue->worker, &server->timer);
	weft_config_keeper_close(&server->keeper);
	weft_registry_unregister_async(queue->control, queue->workers, WEFT_NEVER, NULL, NULL);
	if (server->lease)
		weft_config_lease_revoke_async(queue->control, server->lease, WEFT_NEVER, NULL, NULL);
}

void weft__task_server_free(struct task_server *server)
{
	for (unsigned int i = 0; i < server->opts.slots; i++)
		free(server->slots[i].copy.bytes);
	free(server);
}
