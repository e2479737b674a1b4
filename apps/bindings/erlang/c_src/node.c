/* SPDX-License-Identifier: Apache-2.0 */
/* The node: ownership of its worker, polling, and the life of handles. */
#include "nif.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <string.h>

/* A few microseconds: longer than an empty poll or a small send on another scheduler. */
#define LOCK_TRIES 256
#define BATCHES_PER_POLL 2
#define TURNS_PER_POLL 8
/* A busy worker never runs out of work, so this many polls count as having read all that has arrived. */
#define DRAIN_POLLS 256

bool nif_is_dirty(void)
{
	return enif_thread_type() != ERL_NIF_THR_NORMAL_SCHEDULER;
}

bool nif_take_worker(struct nif_node *node)
{
	if (!node->worker)
		return false;
	if (!weft_worker_is_owner(node->worker))
		weft_worker_take(node->worker);
	if (node->state != NIF_SERVER_POLLS)
		weft_worker_disarm(node->worker);
	return true;
}

bool nif_try_lock(struct nif_node *node)
{
	for (int tries = 0; tries < LOCK_TRIES; tries++)
		if (pthread_mutex_trylock(&node->lock) == 0)
			return true;
	return false;
}

int nif_enter(struct nif_node *node)
{
	if (!nif_try_lock(node)) {
		if (!nif_is_dirty())
			return -WEFT_EAGAIN;
		pthread_mutex_lock(&node->lock);
	}
	if (nif_take_worker(node))
		return 0;
	pthread_mutex_unlock(&node->lock);
	return weft_set_error_static(WEFT_ECLOSED, "the weft node has stopped");
}

static void leave(ErlNifEnv *env, struct nif_node *node, ERL_NIF_TERM wake_up)
{
	bool was_armed = node->state != NIF_SERVER_POLLS;
	ErlNifPid self;

	node->state = NIF_SERVER_POLLS;
	pthread_mutex_unlock(&node->lock);
	/* The server polls after its own calls anyway. Waking itself, it would spin for as long as a send waits. */
	if (was_armed && enif_compare_pids(enif_self(env, &self), &node->server) != 0)
		enif_send(env, &node->server, NULL, wake_up);
}

void nif_leave(ErlNifEnv *env, struct nif_node *node)
{
	leave(env, node, ATOM(poll));
}

void nif_leave_handle(ErlNifEnv *env, struct nif_handle *handle)
{
	leave(env, handle->node, handle->is_dist ? ATOM(again) : ATOM(poll));
}

void nif_add_event(struct nif_node *node, ERL_NIF_TERM event)
{
	node->events = enif_make_list_cell(node->env, event, node->events);
}

bool nif_use_credit(struct nif_handle *handle)
{
	ErlNifEnv *env = handle->node->env;

	if (handle->credit <= 0 || --handle->credit > 0)
		return true;
	nif_add_event(handle->node, enif_make_tuple2(env, ATOM(passive), enif_make_resource(env, handle)));
	return false;
}

struct nif_handle *nif_handle_new(struct nif_node *node, enum nif_kind kind)
{
	struct nif_handle *handle = enif_alloc_resource(nif_handle_type, sizeof *handle);

	*handle = (struct nif_handle){.node = node, .kind = kind};
	enif_keep_resource(node);
	return handle;
}

ERL_NIF_TERM nif_handle_result(ErlNifEnv *env, struct nif_handle *handle, int rc)
{
	struct nif_node *node = handle->node;

	if (rc) {
		enif_release_resource(handle);
		return nif_status(env, rc);
	}
	weft_list_push_back(handle->kind == NIF_SUBSCRIBER ? &node->subscribers : &node->handles, &handle->link);
	node->large_handles += handle->large;
	return nif_result(env, 0, enif_make_resource(env, handle));
}

void nif_forget(struct nif_handle *handle)
{
	handle->kind = NIF_CLOSED;
	handle->node->large_handles -= handle->large;
	weft_list_remove(&handle->link);
	enif_release_resource(handle);
}

void nif_forget_handles(struct nif_node *node)
{
	struct weft_list *link;

	while ((link = weft_list_pop_front(&node->handles)) || (link = weft_list_pop_front(&node->subscribers)) ||
	       (link = weft_list_pop_front(&node->streams)))
		nif_forget(WEFT_CONTAINER_OF(link, struct nif_handle, link));
}

enum nif_progress nif_send_streams(struct nif_node *node)
{
	enum nif_progress most = NIF_DRAINED;

	WEFT_LIST_FOR_EACH(at, &node->streams) {
		enum nif_progress progress = NIF_MORE;

		for (int i = 0; i < BATCHES_PER_POLL && progress == NIF_MORE; i++) {
			progress = nif_stream_send(WEFT_CONTAINER_OF(at, struct nif_handle, link));
			most = progress > most ? progress : most;
		}
	}
	return most;
}

/* open_node(Name, Listen, Peers, Security, KeyFile, PeerTimeoutMs) -> {ok, {Node, Name, Address}} */
NIF(open_node)
{
	struct weft_node_opts opts;
	struct weft_node *opened;
	struct nif_node *node;
	char address[256] = "";
	ERL_NIF_TERM term;
	int rc, fd;

	weft_node_opts_init(&opts, sizeof opts);
	if (!nif_get_text(env, argv[0], &opts.name) || !nif_get_text(env, argv[1], &opts.listen) ||
	    !nif_get_text(env, argv[2], &opts.peers) || !nif_get_text(env, argv[3], &opts.security) ||
	    !nif_get_text(env, argv[4], &opts.key_file) || !enif_get_uint64(env, argv[5], &opts.peer_timeout_ns))
		return enif_make_badarg(env);
	opts.peer_timeout_ns *= 1000000;
	opts.worker_count = 0;
	opts.idle = WEFT_IDLE_BLOCK; /* weft_node does the spinning; this mode arms without membarrier */
	opts.links_max = 1024;
	nif_close_stopped(env);
	rc = weft_node_open(&opts, &opened);
	if (rc)
		return nif_status(env, rc);
	fd = fcntl(weft_worker_fd(weft_node_worker(opened, 0)), F_DUPFD_CLOEXEC, 0);
	if (fd < 0) {
		rc = weft_error_from_errno(errno);
		weft_node_close(&opened);
		return nif_status(env, weft_set_error(rc, "cannot duplicate the worker's descriptor"));
	}
	node = enif_alloc_resource(nif_node_type, sizeof *node);
	*node = (struct nif_node){.node = opened, .worker = weft_node_worker(opened, 0), .fd = fd, .listener_fd = -1};
	node->timer.fd = -1;
	node->port_env = enif_alloc_env();
	pthread_mutex_init(&node->lock, NULL);
	weft_list_init(&node->handles);
	weft_list_init(&node->subscribers);
	weft_list_init(&node->streams);
	enif_self(env, &node->server);
	weft_worker_take(node->worker);
	term = enif_make_resource(env, node);
	enif_release_resource(node);
	if (weft_node_address(opened, 0, address, sizeof address) != 0)
		address[0] = 0;
	nif_close_at_exit(node);
	return nif_result(env, 0,
			  enif_make_tuple3(env, term, nif_string(env, weft_node_name(opened)),
					   nif_string(env, address)));
}

NIF(set_peer)
{
	const char *name, *addresses;
	struct nif_node *node;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !nif_get_text(env, argv[1], &name) ||
	    !name || !nif_get_text(env, argv[2], &addresses))
		return enif_make_badarg(env);
	rc = nif_enter(node);
	if (rc == 0) {
		rc = weft_node_set_peer(node->node, name, addresses);
		nif_leave(env, node);
	}
	return nif_status(env, rc);
}

/* set_peer_timeout(Node, Milliseconds) */
NIF(set_peer_timeout)
{
	struct nif_node *node;
	ErlNifUInt64 ms;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !enif_get_uint64(env, argv[1], &ms))
		return enif_make_badarg(env);
	rc = nif_enter(node);
	if (rc == 0) {
		rc = weft_node_set_peer_timeout(node->node, ms * 1000000);
		nif_leave(env, node);
	}
	return nif_status(env, rc);
}

/* abort_peer(Sender), of a port whose peer has exited. The next polls read what that had sent, and then end its links. */
NIF(abort_peer)
{
	struct nif_handle *handle;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	if (nif_enter(handle->node))
		return ATOM(ok);
	handle->peer_exited = true;
	handle->node->polls_until_abort = DRAIN_POLLS;
	nif_leave(env, handle->node);
	return ATOM(ok);
}

static void abort_exited_peers(struct nif_node *node)
{
	node->polls_until_abort = 0;
	WEFT_LIST_FOR_EACH(link, &node->streams) {
		struct nif_handle *handle = WEFT_CONTAINER_OF(link, struct nif_handle, link);

		if (handle->kind == NIF_SENDER && handle->peer_exited)
			weft_sender_abort_peer(handle->sender);
	}
}

/* A turn moves one burst of packets. Returning to Erlang costs as much, so it waits until there is something to deliver. */
static bool poll_worker(struct nif_node *node)
{
	int turns = 0;

	while (weft_worker_poll(node->worker) > 0)
		if (++turns == TURNS_PER_POLL || !enif_is_empty_list(node->env, node->events))
			break;
	return turns > 0;
}

/* The time until the worker's next timer, rounded down. */
static unsigned long sleep_ms(struct nif_node *node)
{
	uint64_t now_ns = weft_worker_renew_now(node->worker), next_ns = weft_worker_next_ns(node->worker);
	uint64_t wait_ms = next_ns > now_ns ? (next_ns - now_ns) / 1000000 : 0;

	return wait_ms < 1000 ? wait_ms : 1000;
}

/*
 * poll(Node, IfIdle) -> {Outcome, Events}. Outcome is `ok` (there was work), `again` (there was none), or the milliseconds for
 * which the server may sleep: a message wakes it earlier. IfIdle is `again`, `yield` (the CPU), `sleep` or `delegate`. The
 * last leaves polling to the ports if it can, and the outcome is then {delegate, Milliseconds}.
 */
NIF(poll)
{
	ERL_NIF_TERM outcome, events;
	struct nif_node *node;
	bool may_delegate = enif_is_identical(argv[1], ATOM(delegate));
	bool worked, may_sleep = may_delegate || enif_is_identical(argv[1], ATOM(sleep));

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node))
		return enif_make_badarg(env);
	if (atomic_load_explicit(&node->large_handles, memory_order_relaxed) && !nif_is_dirty())
		return enif_schedule_nif(env, "poll", NIF_DIRTY, nif_poll, argc, argv);
	if (nif_enter(node))
		return enif_make_tuple2(env, ATOM(ok), enif_make_list(env, 0));
	nif_begin_events(node, env);
	/* Arming does not serve descriptors, so poll first even if the server may sleep. */
	worked = nif_send_streams(node) == NIF_MORE; /* first, because the poll transmits */
	worked |= poll_worker(node);
	worked |= nif_bulk_receive(node, NIF_SLICE_BYTES) || node->is_filling;
	node->is_filling = false;
	if (node->has_failed_requests)
		nif_report_failed_requests(node);
	if (node->polls_until_abort && (!worked || --node->polls_until_abort == 0)) {
		abort_exited_peers(node);
		worked = true;
	}
	if (worked || !may_sleep || !weft_worker_arm(node->worker)) {
		node->state = NIF_SERVER_POLLS;
		outcome = worked || may_sleep ? ATOM(ok) : ATOM(again);
	} else if (may_delegate && !node->large_handles) {
		node->state = NIF_PORTS_POLL;
		outcome = enif_make_tuple2(env, ATOM(delegate), enif_make_ulong(env, sleep_ms(node) + 1));
	} else {
		node->state = NIF_SERVER_SLEEPS;
		outcome = enif_make_ulong(env, sleep_ms(node));
		enif_select(env, node->fd, ERL_NIF_SELECT_READ, node, NULL, ATOM(undefined));
	}
	events = nif_end_events(node);
	pthread_mutex_unlock(&node->lock);
	if (!worked && enif_is_identical(argv[1], ATOM(yield)))
		sched_yield();
	return enif_make_tuple2(env, outcome, events);
}

/* flush(Node, Publisher | undefined) -> {Result, Events}. It does not wait, but may poll the worker: only the server calls it. */
NIF(flush)
{
	struct nif_handle *publisher = NULL;
	ERL_NIF_TERM result, events;
	struct nif_node *node;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) ||
	    !(enif_is_identical(argv[1], ATOM(undefined)) ||
	      enif_get_resource(env, argv[1], nif_handle_type, (void **)&publisher)))
		return enif_make_badarg(env);
	rc = nif_enter(node);
	if (rc)
		return enif_make_tuple2(env, nif_status(env, rc), enif_make_list(env, 0));
	nif_begin_events(node, env);
	if (!publisher)
		rc = weft_flush(node->worker, 0, NULL, 0);
	else if (publisher->kind == NIF_PUBLISHER)
		rc = weft_publisher_flush(publisher->publisher, 0);
	else
		rc = weft_set_error_static(WEFT_ECLOSED, "this is not an open publisher");
	result = nif_status(env, rc);
	events = nif_end_events(node);
	nif_leave(env, node);
	return enif_make_tuple2(env, result, events);
}

/* set_active(Handle, Credit): adds credit; a negative one lifts the limit. */
NIF(set_active)
{
	struct nif_handle *handle;
	int rc, credit;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle) || !enif_get_int(env, argv[1], &credit))
		return enif_make_badarg(env);
	rc = nif_enter(handle->node);
	if (rc)
		return nif_status(env, rc);
	if (handle->kind != NIF_CHANNEL && handle->kind != NIF_SUBSCRIBER)
		rc = weft_set_error_static(WEFT_ECLOSED, "this is not an open channel or subscriber");
	else if (credit != 0)
		handle->credit = credit < 0 || handle->credit < 0 ? credit : handle->credit + credit;
	if (handle->kind == NIF_CHANNEL && handle->credit)
		nif_channel_resume(handle);
	nif_leave(env, handle->node);
	return nif_status(env, rc);
}

static int close_handle(struct nif_handle *handle)
{
	int rc = 0;

	nif_bulk_discard(handle);
	if (handle->kind == NIF_SENDER)
		weft_sender_close(&handle->sender);
	if (handle->op)
		weft_op_cancel(handle->op);
	if (handle->kind == NIF_CALL)
		(void)weft_call_reply(handle->call, -WEFT_ECLOSED, NULL, 0);
	if (handle->kind == NIF_PUBLISHER)
		rc = weft_publisher_close(&handle->publisher);
	if (handle->replay)
		nif_replay_calls.close(&handle->replay);
	if (handle->kind == NIF_SUBSCRIBER)
		weft_subscriber_close(&handle->subscriber);
	if (handle->kind == NIF_CHANNEL) {
		WEFT_LIST_FOR_EACH(link, &handle->node->handles) {
			struct nif_handle *other = WEFT_CONTAINER_OF(link, struct nif_handle, link);

			if (other->kind == NIF_SENDER && other->channel == handle->channel) {
				nif_bulk_discard(other);
				weft_sender_close(&other->sender);
				nif_forget(other);
			}
		}
		weft_channel_close(&handle->channel);
	}
	nif_forget(handle);
	return rc;
}

NIF(close)
{
	struct nif_handle *handle;
	int rc = 0;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	if (nif_enter(handle->node))
		return ATOM(ok);
	if (handle->kind != NIF_CLOSED)
		rc = close_handle(handle);
	nif_leave(env, handle->node);
	return nif_status(env, rc);
}
