/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Between the worker and the finder's thread (docs/decisions/0050). They share no lock, and a pair of sockets: seeds come
 * through it one by one, and a byte the other way says that the wishes have changed.
 */
#include "discovery/finder.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>
#include <weft/opts.h>
#include <weft/os.h>

#define SEEDS_A_TURN 16
#define TIME_MAX_NS (3600 * WEFT__SECOND_NS)

enum { WORKER_END, FINDER_END };

struct weft_discovery {
	struct weft_worker *worker;
	struct weft_fd_watch watch;
	weft_discovery_seed_fn *on_seed;
	void *user;
	int sockets[2];
	_Atomic bool wanted;
	struct weft__sources *_Atomic new_sources;
	pthread_t thread;
	struct weft__finder finder; /* the thread's */
	struct weft__seeds seeds;   /* and these */
};

/* ---- the thread ---- */

static void follow_wishes(struct weft_discovery *discovery)
{
	struct weft__finder *finder = &discovery->finder;
	struct weft__sources *sources;
	bool wanted;
	char byte;

	while (recv(discovery->sockets[FINDER_END], &byte, 1, 0) > 0)
		continue;
	/* pairs with the release in weft_discovery_set_sources */
	sources = atomic_exchange_explicit(&discovery->new_sources, NULL, memory_order_acquire);
	if (sources)
		weft__finder_use(finder, sources);
	wanted = atomic_load_explicit(&discovery->wanted, memory_order_relaxed);
	/* A wish may be seen before its byte comes, which must not send the chain back to its first source. */
	if (sources || wanted != (finder->chain.count > 0))
		weft__chain_start(&finder->chain, wanted ? finder->sources->count : 0,
				  weft_clock_now(weft_clock_real()));
}

/* False: it is to stop. */
static bool sleep_until(struct weft_discovery *discovery, uint64_t due_ns)
{
	struct pollfd fds[] = {{discovery->finder.who.stop_fd, POLLIN, 0}, {discovery->sockets[FINDER_END], POLLIN, 0}};
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	poll(fds, 2, due_ns <= now_ns ? 0 : (int)(MIN(due_ns - now_ns, TIME_MAX_NS) / 1000000) + 1);
	if (fds[1].revents)
		follow_wishes(discovery);
	return !fds[0].revents;
}

static void *run(void *user)
{
	struct weft_discovery *discovery = user;
	struct weft__seeds *seeds = &discovery->seeds;
	uint64_t due_ns;

	pthread_setname_np(pthread_self(), "weft-discovery");
	follow_wishes(discovery);
	do {
		due_ns = weft__finder_step(&discovery->finder, seeds);
		/* What a worker that stands still has no room for comes again in a later round. */
		for (unsigned int i = 0; i < seeds->count; i++)
			send(discovery->sockets[FINDER_END], seeds->texts[i], strlen(seeds->texts[i]) + 1, 0);
	} while (sleep_until(discovery, due_ns));
	weft__finder_use(&discovery->finder, NULL);
	return NULL;
}

/* ---- the worker ---- */

static void take_seeds(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	const struct weft_discovery *discovery = user;
	char seed[WEFT__SEED_MAX + 1];

	(void)events;
	for (unsigned int i = 0; i < SEEDS_A_TURN && recv(watch->fd, seed, sizeof seed, 0) > 0; i++)
		discovery->on_seed(seed, discovery->user);
}

static void wake(const struct weft_discovery *discovery)
{
	send(discovery->sockets[WORKER_END], "", 1, 0); /* no room: then it is woken already */
}

void weft_discovery_want(struct weft_discovery *discovery, bool wanted)
{
	if (atomic_exchange_explicit(&discovery->wanted, wanted, memory_order_relaxed) != wanted)
		wake(discovery);
}

int weft_discovery_set_sources(struct weft_discovery *discovery, const char *sources)
{
	struct weft__sources *parsed = NULL;
	int rc = weft__sources_parse(sources, &parsed);

	if (rc < 0)
		return rc;
	/* pairs with the acquire in follow_wishes */
	free(atomic_exchange_explicit(&discovery->new_sources, parsed, memory_order_release));
	wake(discovery);
	return 0;
}

/* ---- opening and closing ---- */

void weft_discovery_opts_init(struct weft_discovery_opts *opts, size_t size)
{
	const struct weft_discovery_opts defaults = {
		.timeout_ns = 2 * WEFT__SECOND_NS,
		.patience_ns = WEFT__SECOND_NS,
		.backoff_max_ns = 10 * WEFT__SECOND_NS,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int copy_text(char *to, size_t size_bytes, const char *text)
{
	if (text && (size_t)snprintf(to, size_bytes, "%s", text) >= size_bytes)
		return weft_set_error(WEFT_EINVAL, "discovery: \"%.40s...\" is longer than %zu", text, size_bytes - 1);
	return 0;
}

static int take_opts(struct weft_discovery *discovery, const struct weft_discovery_opts *given)
{
	struct weft_discovery_opts full, *opts = &full;
	struct weft__inquirer *who = &discovery->finder.who;
	struct weft__chain *chain = &discovery->finder.chain;
	uint64_t seed;
	int rc = WEFT_OPTS_TAKE(weft_discovery_opts, &full, given);

	if (rc < 0)
		return rc;
	if (!opts->on_seed)
		return weft_set_error(WEFT_EINVAL, "discovery: call weft_discovery_opts_init, and set on_seed");
	if (opts->timeout_ns - 1 >= TIME_MAX_NS || opts->patience_ns - 1 >= TIME_MAX_NS ||
	    opts->backoff_max_ns - 1 >= TIME_MAX_NS)
		return weft_set_error(WEFT_EINVAL, "discovery: each time is more than 0, and an hour at most");
	if (copy_text(who->cluster, sizeof who->cluster, opts->cluster ? opts->cluster : "weft") < 0 ||
	    copy_text(who->name, sizeof who->name, opts->name) < 0 ||
	    copy_text(who->address, sizeof who->address, opts->address) < 0)
		return -WEFT_EINVAL;
	if (weft_random_system(&seed) < 0)
		return -WEFT_EIO;
	weft_random_seed(&chain->random, seed);
	chain->patience_ns = opts->patience_ns;
	chain->backoff_max_ns = opts->backoff_max_ns;
	who->timeout_ns = opts->timeout_ns;
	discovery->on_seed = opts->on_seed;
	discovery->user = opts->user;
	return weft_discovery_set_sources(discovery, opts->sources);
}

static int lacks(const char *what, int error)
{
	return weft_set_error(weft_error_from_errno(error), "no %s for discovery: %s", what, strerror(error));
}

static void release(struct weft_discovery *discovery)
{
	int fds[] = {discovery->sockets[0], discovery->sockets[1], discovery->finder.who.stop_fd};

	for (unsigned int i = 0; i < 3; i++)
		if (fds[i] >= 0)
			close(fds[i]);
	free(atomic_load_explicit(&discovery->new_sources, memory_order_relaxed));
	free(discovery);
}

int weft_discovery_open(struct weft_worker *worker, const struct weft_discovery_opts *opts, struct weft_discovery **out)
{
	struct weft_discovery *discovery = calloc(1, sizeof *discovery);
	int rc;

	if (!discovery)
		return lacks("memory", ENOMEM);
	discovery->worker = worker;
	discovery->sockets[0] = discovery->sockets[1] = -1;
	discovery->finder.who.stop_fd = eventfd(0, EFD_CLOEXEC);
	if (discovery->finder.who.stop_fd < 0 ||
	    socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, discovery->sockets) < 0) {
		rc = lacks("descriptor", errno);
		goto free_it;
	}
	discovery->watch = (struct weft_fd_watch){.fd = discovery->sockets[WORKER_END],
						  .events = EPOLLIN,
						  .ready = take_seeds,
						  .user = discovery,
						  .lazy = true};
	rc = take_opts(discovery, opts);
	if (rc == 0)
		rc = weft_worker_add_fd(worker, &discovery->watch);
	if (rc < 0)
		goto free_it;
	rc = weft_thread_start(run, discovery, 0, &discovery->thread);
	if (rc < 0)
		goto remove_fd;
	*out = discovery;
	return 0;

remove_fd:
	weft_worker_remove_fd(worker, &discovery->watch);
free_it:
	release(discovery);
	return rc;
}

void weft_discovery_close(struct weft_discovery **discovery)
{
	if (!*discovery)
		return;
	eventfd_write((*discovery)->finder.who.stop_fd, 1);
	pthread_join((*discovery)->thread, NULL);
	weft_worker_remove_fd((*discovery)->worker, &(*discovery)->watch);
	release(*discovery);
	*discovery = NULL;
}
