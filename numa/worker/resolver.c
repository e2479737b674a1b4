/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/os.h>
#include <weft_internal/resolver.h>

struct lookup_thread {
	struct weft__lookup_shared *shared;
	void (*run)(void *task);
	void *task;
};

static void visit_family(const struct addrinfo *list, int family, weft__resolved_fn *visit, void *user)
{
	char ip[NI_MAXHOST];

	for (; list; list = list->ai_next)
		if (list->ai_family == family &&
		    getnameinfo(list->ai_addr, list->ai_addrlen, ip, sizeof ip, NULL, 0, NI_NUMERICHOST) == 0)
			visit(list, ip, user);
}

int weft__resolve(const char *host, const char *port, weft__resolved_fn *visit, void *user)
{
	struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICSERV}, *list;
	int status = getaddrinfo(host, port, &hints, &list);

	if (status != 0)
		return weft_set_error(WEFT_EUNREACHABLE, "host \"%.255s\" cannot be resolved: %s", host,
				      status == EAI_SYSTEM ? strerror(errno) : gai_strerror(status));
	visit_family(list, AF_INET, visit, user);
	visit_family(list, AF_INET6, visit, user);
	freeaddrinfo(list);
	return 0;
}

void weft__lookup_release(struct weft__lookup_shared *shared)
{
	/* pairs with itself on the other threads, and with the acquire in weft__lookup_is_done */
	if (atomic_fetch_sub_explicit(&shared->references, 1, memory_order_acq_rel) != 1)
		return;
	if (shared->fini)
		shared->fini(shared);
	free(shared);
}

bool weft__lookup_is_done(const struct weft__lookup_shared *shared)
{
	/* pairs with the decrement in weft__lookup_release */
	return atomic_load_explicit(&shared->references, memory_order_acquire) == 1;
}

static void *run_thread(void *argument)
{
	struct lookup_thread thread = *(struct lookup_thread *)argument;

	free(argument);
	pthread_setname_np(pthread_self(), "weft-lookup");
	thread.run(thread.task);
	weft__lookup_release(thread.shared);
	return NULL;
}

int weft__lookup_start(struct weft__lookup_shared *shared, void (*run)(void *task), void *task)
{
	struct lookup_thread *thread = malloc(sizeof *thread);
	int rc;

	if (!thread)
		return weft_set_error(WEFT_ENOMEM, "no memory for a name lookup");
	*thread = (struct lookup_thread){shared, run, task};
	atomic_fetch_add_explicit(&shared->references, 1, memory_order_relaxed);
	rc = weft_thread_start(run_thread, thread, 0, NULL);
	if (rc < 0) {
		atomic_fetch_sub_explicit(&shared->references, 1, memory_order_relaxed);
		free(thread);
	}
	return rc;
}
