/* SPDX-License-Identifier: Apache-2.0 */
/* Closes the node without losing what was sent, on request or when the VM exits. */
#include "nif.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <weft/linger.h>
#include <weft/random.h>

/* How long queued packets wait for a peer that takes none. */
#define STALL_NS 5000000000ull
/* How long such a peer may hold up a new node that needs this one's name or port. */
#define RESTART_STALL_NS 2000000000ull
#define RESTART_CHECK_NS 50000000ull
/* After a crash dump, the thread that owns the worker may never run again. */
#define EXIT_LOCK_TIMEOUT_S 5

static pthread_mutex_t nodes_lock = PTHREAD_MUTEX_INITIALIZER;
/* The VM's node, then earlier ones that may still linger. The list holds references. */
static struct weft_list nodes = {&nodes, &nodes};
static pid_t vm_pid;
static atomic_uint waiting_opens; /* calls of open_node that wait for nodes_lock */

static bool holds_up_restart(const struct nif_node *node, uint64_t stalled_ns)
{
	return node->poll_port.port && stalled_ns >= RESTART_STALL_NS &&
	       atomic_load_explicit(&waiting_opens, memory_order_relaxed);
}

struct linger_progress {
	const struct nif_node *node;
	bool may_restart;
	uint64_t least_bytes, progress_ns, stalled_ns;
};

static bool keep_lingering(uint64_t pending_bytes, uint64_t waited_ns, void *user)
{
	struct linger_progress *linger = user;

	if (pending_bytes < linger->least_bytes) {
		linger->least_bytes = pending_bytes;
		linger->progress_ns = waited_ns;
	}
	linger->stalled_ns = waited_ns - linger->progress_ns;
	return !(linger->may_restart && holds_up_restart(linger->node, linger->stalled_ns));
}

/* Unlike weft_node_close, it notices a restart, and prints what it gives up. A peer that has just exited is no news. */
static void linger_distribution(struct nif_node *node, bool may_restart, bool has_dropped_packets)
{
	struct linger_progress progress = {.node = node, .may_restart = may_restart, .least_bytes = UINT64_MAX};

	weft_worker_linger(node->worker, keep_lingering, &progress);
	if (has_dropped_packets ||
	    (progress.stalled_ns >= RESTART_STALL_NS && weft_flush(node->worker, 0, NULL, 0) < 0))
		fprintf(stderr, "weft: node %s: messages to a node that does not answer may be lost\n",
			weft_node_name(node->node));
}

/* Returns the result of closing the topics. It is also printed, because at an exit nobody gets it. */
static int drain_and_close(struct nif_node *node, bool may_restart)
{
	struct weft_error_scope scope;
	int rc = 0;
	uint64_t deadline_ns = weft_worker_renew_now(node->worker) + STALL_NS;
	enum nif_progress progress;

	while ((progress = nif_send_streams(node)) != NIF_DRAINED) {
		uint64_t now_ns = weft_worker_renew_now(node->worker);

		if (progress == NIF_MORE)
			deadline_ns = now_ns + STALL_NS;
		else if (now_ns >= deadline_ns || holds_up_restart(node, now_ns + STALL_NS - deadline_ns))
			break;
		weft_worker_turn(node->worker, progress == NIF_MORE ? now_ns : now_ns + RESTART_CHECK_NS);
	}
	if (node->topics) {
		weft_worker_remove_poller(node->worker, &node->topic_poller);
		WEFT_LIST_FOR_EACH(at, &node->subscribers) {
			struct nif_handle *handle = WEFT_CONTAINER_OF(at, struct nif_handle, link);

			if (handle->replay)
				nif_replay_calls.close(&handle->replay);
		}
		rc = weft_topics_close(&node->topics);
	}
	if (rc < 0)
		fprintf(stderr, "weft: node %s: %s\n", weft_node_name(node->node), weft_last_error());
	weft_error_scope_begin(&scope);
	nif_timer_close(node);
	if (node->poll_port.port)
		linger_distribution(node, may_restart, progress != NIF_DRAINED);
	weft_node_close(&node->node);
	weft_error_scope_end(&scope, 0);
	node->worker = NULL;
	if (node->listener_fd >= 0)
		close(node->listener_fd);
	return rc;
}

/*
 * hold_listener(Node, Fd) -> {ok, RandomToken}. Peers stop reading once this socket refuses them, and a halting VM closes its
 * own descriptor before the node has drained.
 */
NIF(hold_listener)
{
	struct nif_node *node;
	uint64_t token[2];
	int rc, fd;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !enif_get_int(env, argv[1], &fd))
		return enif_make_badarg(env);
	rc = weft_random_system(&token[0]) ?: weft_random_system(&token[1]) ?: nif_enter(node);
	if (rc)
		return nif_status(env, rc);
	node->listener_fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	if (node->listener_fd < 0)
		rc = weft_set_error(weft_error_from_errno(errno), "cannot duplicate the listener's descriptor");
	nif_leave(env, node);
	return nif_result(env, rc, nif_binary(env, token, sizeof token));
}

/* The caller holds nodes_lock, so that an exit waits for this. */
static int close_if_open(ErlNifEnv *env, struct nif_node *node)
{
	int rc;

	if (nif_enter(node))
		return 0;
	enif_select(env, node->fd, ERL_NIF_SELECT_STOP, node, NULL, ATOM(undefined));
	WEFT_LIST_FOR_EACH(at, &node->handles)
		nif_bulk_discard(WEFT_CONTAINER_OF(at, struct nif_handle, link));
	rc = drain_and_close(node, true);
	nif_forget_handles(node);
	enif_clear_env(node->port_env); /* its handles refer to the node */
	node->has_port_events = false;
	pthread_mutex_unlock(&node->lock);
	return rc;
}

NIF(close_node)
{
	struct nif_node *node;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node))
		return enif_make_badarg(env);
	pthread_mutex_lock(&nodes_lock);
	rc = close_if_open(env, node);
	pthread_mutex_unlock(&nodes_lock);
	return nif_status(env, rc);
}

/* deliver(Node) -> {IsPending, LostBytes, Events}. As flush, but it includes what ports have queued. Only the server calls it. */
NIF(deliver)
{
	struct weft_flush_result result = {0};
	ERL_NIF_TERM events = enif_make_list(env, 0);
	struct nif_node *node;
	bool is_pending = false;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node))
		return enif_make_badarg(env);
	if (nif_enter(node) == 0) {
		nif_begin_events(node, env);
		is_pending = nif_send_streams(node) != NIF_DRAINED;
		(void)weft_flush(node->worker, 0, &result, sizeof result);
		events = nif_end_events(node);
		nif_leave(env, node);
	}
	return enif_make_tuple3(env, enif_make_atom(env, is_pending || result.pending_bytes ? "true" : "false"),
				enif_make_uint64(env, result.lost_bytes), events);
}

/* mark_stopping(Node): the next open_node waits for this node to close. */
NIF(mark_stopping)
{
	struct nif_node *node;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node))
		return enif_make_badarg(env);
	atomic_store(&node->is_stopping, true);
	return ATOM(ok);
}

void nif_close_stopped(ErlNifEnv *env)
{
	atomic_fetch_add_explicit(&waiting_opens, 1, memory_order_relaxed);
	pthread_mutex_lock(&nodes_lock);
	WEFT_LIST_FOR_EACH(at, &nodes) {
		struct nif_node *node = WEFT_CONTAINER_OF(at, struct nif_node, in_nodes);

		if (enif_is_process_alive(env, &node->server) && !atomic_load(&node->is_stopping))
			continue;
		close_if_open(env, node);
		weft_list_remove(at);
		enif_release_resource(node);
	}
	atomic_fetch_sub_explicit(&waiting_opens, 1, memory_order_relaxed);
	pthread_mutex_unlock(&nodes_lock);
}

/*
 * Closes the nodes from this link to the end of the list. Each has a thread, so that they share one deadline and none waits
 * behind another's silent peer. Returns the first link that got no thread. Keeps the locks: other schedulers still run.
 */
static void *close_from(void *link)
{
	struct weft_list *at = link;
	struct nif_node *node = WEFT_CONTAINER_OF(at, struct nif_node, in_nodes);
	struct timespec deadline;
	void *left = at->next;
	pthread_t rest;
	bool has_thread = at->next != &nodes && pthread_create(&rest, NULL, close_from, at->next) == 0;

	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec += EXIT_LOCK_TIMEOUT_S;
	if (pthread_mutex_timedlock(&node->lock, &deadline) == 0 && nif_take_worker(node))
		drain_and_close(node, false);
	if (has_thread)
		pthread_join(rest, &left);
	return left;
}

static void close_at_exit(void)
{
	if (getpid() != vm_pid) /* a child that another NIF has forked */
		return;
	pthread_mutex_lock(&nodes_lock);
	for (struct weft_list *at = nodes.next; at != &nodes;)
		at = close_from(at);
}

void nif_close_at_exit(struct nif_node *node)
{
	enif_keep_resource(node);
	pthread_mutex_lock(&nodes_lock);
	if (!vm_pid) {
		vm_pid = getpid();
		atexit(close_at_exit);
	}
	weft_list_push_front(&nodes, &node->in_nodes);
	pthread_mutex_unlock(&nodes_lock);
}
