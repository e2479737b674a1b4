/* SPDX-License-Identifier: Apache-2.0 */
/* Closes the node without losing what was sent, on request or when the VM exits. */
#include "nif.h"

#include <stdlib.h>
#include <time.h>

/* How long queued packets wait for a peer that takes none. */
#define STALL_NS 5000000000ull
/* After a crash dump, the thread that owns the worker may never run again. */
#define EXIT_LOCK_TIMEOUT_S 5

static pthread_mutex_t latest_lock = PTHREAD_MUTEX_INITIALIZER;
static struct nif_node *latest; /* holds a reference */

static void drain_and_close(struct nif_node *node)
{
	uint64_t deadline_ns = weft_worker_renew_now(node->worker) + STALL_NS;
	enum nif_progress progress;

	while ((progress = nif_send_streams(node)) != NIF_DRAINED) {
		uint64_t now_ns = weft_worker_renew_now(node->worker);

		if (progress == NIF_MORE)
			deadline_ns = now_ns + STALL_NS;
		else if (now_ns >= deadline_ns)
			break;
		weft_worker_turn(node->worker, progress == NIF_MORE ? now_ns : deadline_ns);
	}
	if (node->topics) {
		weft_worker_remove_poller(node->worker, &node->topic_poller);
		weft_topics_close(&node->topics);
	}
	weft_node_close(&node->node);
	node->worker = NULL;
}

NIF(close_node)
{
	struct nif_node *node;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node))
		return enif_make_badarg(env);
	if (nif_enter(node))
		return ATOM(ok);
	enif_select(env, node->fd, ERL_NIF_SELECT_STOP, node, NULL, ATOM(undefined));
	drain_and_close(node);
	nif_forget_handles(node);
	pthread_mutex_unlock(&node->lock);
	return ATOM(ok);
}

/* Keeps both locks: other schedulers still run. */
static void close_at_exit(void)
{
	struct timespec deadline;

	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec += EXIT_LOCK_TIMEOUT_S;
	pthread_mutex_lock(&latest_lock);
	if (pthread_mutex_timedlock(&latest->lock, &deadline) == 0 && nif_take_worker(latest))
		drain_and_close(latest);
}

void nif_close_at_exit(struct nif_node *node)
{
	enif_keep_resource(node);
	pthread_mutex_lock(&latest_lock);
	if (latest)
		enif_release_resource(latest);
	else
		atexit(close_at_exit);
	latest = node;
	pthread_mutex_unlock(&latest_lock);
}
