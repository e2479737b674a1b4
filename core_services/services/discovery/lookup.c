/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each name has a thread, so the targets of SRV records are looked up in parallel. A new thread also has resolver state of its
 * own (_res), which libc fills from the current resolv.conf and which can be changed without affecting the program.
 */
#include "discovery/lookup.h"

#include "discovery/dns_answer.h"

#include <errno.h>
#include <poll.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/resolver.h>

struct weft__lookup {
	struct weft__lookup_shared shared;
	char server[WEFT__SEED_MAX + 1], prefix[WEFT__SEED_MAX + 2];
	uint64_t configuration; /* the stamp of the resolver's files when it began */
	int done_fd;
	pthread_mutex_t lock; /* for the rest */
	unsigned int started, running;
	bool is_abandoned;
	char why[WEFT_ERROR_BYTES]; /* of the last failure */
	struct weft__seeds seeds;
};

struct task {
	struct weft__lookup *lookup;
	char name[NS_MAXDNAME];
	unsigned int port, found;
	bool is_target; /* of an SRV record */
	uint32_t ttl_s;
};

static void start_task(struct weft__lookup *lookup, const char *name, unsigned int port, bool is_target);

/* ---- on the thread of a task ---- */

static void on_address(void *user, const char *ip, unsigned int no_port)
{
	struct task *task = user;
	char seed[2 * WEFT__SEED_MAX];

	(void)no_port;
	snprintf(seed, sizeof seed, strchr(ip, ':') ? "%s[%.80s]:%u" : "%s%.80s:%u", task->lookup->prefix, ip,
		 task->port);
	pthread_mutex_lock(&task->lookup->lock);
	weft__seeds_add(&task->lookup->seeds, seed);
	pthread_mutex_unlock(&task->lookup->lock);
	task->found++;
}

static void on_service(void *user, const char *target, unsigned int port)
{
	start_task(((struct task *)user)->lookup, target, port, true);
}

static int query(struct task *task, int type, weft__dns_record_fn *on_record)
{
	unsigned char message[NS_MAXMSG];
	int len = res_search(task->name, ns_c_in, type, message, sizeof message);
	uint32_t ttl_s;

	if (len < 0)
		return weft_set_error(WEFT_EUNREACHABLE, "\"%.255s\" cannot be resolved: %s", task->name,
				      h_errno == HOST_NOT_FOUND ? "no such name"
				      : h_errno == NO_DATA ? "it has no SRV records; for A and AAAA write NAME:PORT"
							   : "the name servers fail or do not answer");
	ttl_s = weft__dns_answer_read(message, MIN(len, NS_MAXMSG), type, on_record, task);
	task->ttl_s = MIN(task->ttl_s, ttl_s);
	return 0;
}

static void on_resolved(const struct addrinfo *address, const char *ip, void *task)
{
	(void)address;
	on_address(task, ip, 0);
}

static int find_addresses(struct task *task)
{
	/* getaddrinfo might hand the question to a caching daemon, which would ask its own servers. */
	if (*task->lookup->server) {
		(void)query(task, ns_t_a, on_address);
		(void)query(task, ns_t_aaaa, on_address);
		if (task->found)
			return 0;
	}
	task->ttl_s = 0; /* getaddrinfo does not tell */
	return weft__resolve(task->name, NULL, on_resolved, task);
}

static void keep_first(const struct addrinfo *address, const char *ip, void *user)
{
	struct sockaddr_in6 *first = user;

	(void)ip;
	if (!first->sin6_family)
		memcpy(first, address->ai_addr, MIN(address->ai_addrlen, sizeof *first));
}

/* Makes it this thread's only name server. glibc keeps IPv6 servers in an extension, which it frees with the thread. */
static int use_server(const char *server)
{
	char host[WEFT__SEED_MAX + 1];
	const char *port = strrchr(server, ':');
	int bracket = *server == '[';
	struct sockaddr_in6 *address = calloc(1, sizeof *address);

	if (!address)
		return weft_set_error(WEFT_ENOMEM, "no memory for a name server");
	snprintf(host, sizeof host, "%.*s", (int)(port - server) - 2 * bracket, server + bracket);
	if (weft__resolve(host, port + 1, keep_first, address) < 0) {
		free(address);
		return -WEFT_EUNREACHABLE;
	}
	for (int i = 0; i < MAXNS; i++) {
		free(_res._u._ext.nsaddrs[i]);
		_res._u._ext.nsaddrs[i] = NULL;
	}
	memset(&_res.nsaddr_list[0], 0, sizeof _res.nsaddr_list[0]);
	if (address->sin6_family == AF_INET)
		memcpy(&_res.nsaddr_list[0], address, sizeof _res.nsaddr_list[0]);
	_res._u._ext.nsaddrs[0] = address;
	_res._u._ext.nscount = 0;
	_res.nscount = 1;
	return 0;
}

static int resolve(struct task *task)
{
	if (res_init() < 0)
		return weft_set_error(WEFT_EIO, "/etc/resolv.conf cannot be read: %s", strerror(errno));
	if (*task->lookup->server && use_server(task->lookup->server) < 0)
		return -WEFT_EUNREACHABLE;
	/* A target is fully qualified. A final dot would say so too, but then /etc/hosts would not match. */
	if (task->is_target)
		_res.options &= ~(unsigned long)(RES_DNSRCH | RES_DEFNAMES);
	return task->port ? find_addresses(task) : query(task, ns_t_srv, on_service);
}

/* ---- threads ---- */

static void fini_lookup(struct weft__lookup_shared *shared)
{
	struct weft__lookup *lookup = WEFT_CONTAINER_OF(shared, struct weft__lookup, shared);

	close(lookup->done_fd);
	pthread_mutex_destroy(&lookup->lock);
}

/* Under the lock. */
static void count_end(struct weft__lookup *lookup, int rc, uint32_t ttl_s)
{
	if (rc < 0)
		snprintf(lookup->why, sizeof lookup->why, "%s", weft_last_error());
	lookup->seeds.ttl_ns = MIN(lookup->seeds.ttl_ns, rc < 0 ? 0 : ttl_s * WEFT__SECOND_NS);
	if (--lookup->running == 0)
		eventfd_write(lookup->done_fd, 1);
}

static void run_task(void *arg)
{
	struct task *task = arg;
	int rc = resolve(task);

	pthread_mutex_lock(&task->lookup->lock);
	count_end(task->lookup, rc, task->ttl_s);
	pthread_mutex_unlock(&task->lookup->lock);
	free(task);
}

static int start_thread(const struct task *model, const char *name)
{
	struct task *task = malloc(sizeof *task);
	int rc;

	if (!task)
		return weft_set_error(WEFT_ENOMEM, "no memory to look up \"%.255s\"", name);
	*task = *model;
	snprintf(task->name, sizeof task->name, "%s", name);
	rc = weft__lookup_start(&task->lookup->shared, run_task, task);
	if (rc < 0)
		free(task);
	return rc;
}

static void start_task(struct weft__lookup *lookup, const char *name, unsigned int port, bool is_target)
{
	struct task model = {.lookup = lookup, .port = port, .is_target = is_target, .ttl_s = UINT32_MAX};

	pthread_mutex_lock(&lookup->lock);
	if (!lookup->is_abandoned && lookup->started++ <= WEFT_DISCOVERY_SEEDS_MAX) {
		lookup->running++;
		if (start_thread(&model, name) < 0)
			count_end(lookup, -WEFT_ENOMEM, 0);
	}
	pthread_mutex_unlock(&lookup->lock);
}

/* ---- the caller ---- */

static uint64_t configuration_stamp(void)
{
	return weft__file_stamp("/etc/resolv.conf") + weft__file_stamp("/etc/hosts") +
	       weft__file_stamp("/etc/nsswitch.conf");
}

static struct weft__lookup *begin(const struct weft__question *question)
{
	struct weft__lookup *lookup = calloc(1, sizeof *lookup);

	if (!lookup || (lookup->done_fd = eventfd(0, EFD_CLOEXEC)) < 0) {
		weft_set_error(weft_error_from_errno(errno), "\"%s\" cannot be looked up: %s", question->name,
			       strerror(errno));
		free(lookup);
		return NULL;
	}
	lookup->shared = (struct weft__lookup_shared){1, fini_lookup};
	pthread_mutex_init(&lookup->lock, NULL);
	lookup->configuration = configuration_stamp();
	lookup->seeds.ttl_ns = UINT64_MAX;
	if (question->server)
		snprintf(lookup->server, sizeof lookup->server, "%s", question->server);
	if (question->net)
		snprintf(lookup->prefix, sizeof lookup->prefix, "%s:", question->net);
	start_task(lookup, question->name, question->port, false);
	return lookup;
}

void weft__lookup_abandon(struct weft__lookup **pending)
{
	if (!*pending)
		return;
	pthread_mutex_lock(&(*pending)->lock);
	(*pending)->is_abandoned = true;
	pthread_mutex_unlock(&(*pending)->lock);
	weft__lookup_release(&(*pending)->shared);
	*pending = NULL;
}

/* Whether a lookup from an earlier call has failed since, or asks name servers that are no longer configured. */
static bool is_obsolete(struct weft__lookup *lookup, char why[WEFT_ERROR_BYTES])
{
	bool has_failed;

	pthread_mutex_lock(&lookup->lock);
	has_failed = !lookup->running && !lookup->seeds.count;
	if (has_failed && *lookup->why)
		memcpy(why, lookup->why, sizeof lookup->why);
	lookup->seeds.ttl_ns = 0; /* part of it may be over */
	pthread_mutex_unlock(&lookup->lock);
	return has_failed || lookup->configuration != configuration_stamp();
}

int weft__lookup(struct weft__lookup **pending, const struct weft__question *question, uint64_t timeout_ns, int stop_fd,
		 struct weft__seeds *out)
{
	struct pollfd fds[] = {{stop_fd, POLLIN, 0}, {-1, POLLIN, 0}};
	char why[WEFT_ERROR_BYTES];
	bool is_done;

	snprintf(why, sizeof why, "\"%s\" is not resolved yet: a name server is slow or down; the lookup goes on",
		 question->name);
	if (*pending && is_obsolete(*pending, why))
		weft__lookup_abandon(pending);
	if (!*pending && !(*pending = begin(question)))
		return -WEFT_EUNREACHABLE;
	fds[1].fd = (*pending)->done_fd;
	poll(fds, 2, (int)((timeout_ns + 999999) / 1000000));
	if (fds[0].revents)
		return -WEFT_ECANCELED;
	pthread_mutex_lock(&(*pending)->lock);
	*out = (*pending)->seeds;
	is_done = !(*pending)->running;
	if (is_done)
		memcpy(why, (*pending)->why, sizeof why);
	pthread_mutex_unlock(&(*pending)->lock);
	if (is_done)
		weft__lookup_abandon(pending);
	else
		out->ttl_ns = 0;
	return out->count || !*why ? 0 : weft_set_error(WEFT_EUNREACHABLE, "%s", why);
}
