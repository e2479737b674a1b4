/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A JSON array of requests to weftd's perf service; one with "request" is a local program's query. Agents start only within the
 * grants and limits, and none outlives the service. The build redirects the service's process calls to the mocks here.
 */
#include "access/access.h"
#include "fuzz.h"
#include "runtime/service.h"

#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <weft/assert.h>
#include <weft_internal/query.h>

#define CHILDREN_MAX 4

extern const struct service_ops perf_service;

static enum { CHILD_NONE, CHILD_RUNNING, CHILD_KILLED } children[CHILDREN_MAX + 1]; /* by pid */
static struct query_kind perf_kind;
static const json_t *current;

void queries_add_kind(struct queries *queries, const struct query_kind *kind)
{
	(void)queries;
	perf_kind = *kind;
}

/* The host "x" has no grant, and "r" only that of the registry. */
int access_authorize(const struct weft_access_request *request, void *user)
{
	const char *member = request->member ?: "";

	(void)user;
	if (strcmp(member, "x") == 0 || (strcmp(member, "r") == 0 && request->resource != WEFT_RESOURCE_REGISTRY))
		return weft_set_error(WEFT_EACCES, "denied");
	return 0;
}

static bool has(const char *field, const char *text)
{
	return strcmp(json_string_value(json_object_get(current, field)) ?: "", text) == 0;
}

int mock_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
		const posix_spawnattr_t *attributes, char *const argv[], char *const environment[])
{
	json_int_t lifetime_s = json_integer_value(json_object_get(current, "lifetime_s"));

	(void)file, (void)actions, (void)attributes, (void)argv, (void)environment;
	WEFT_ASSERT(has("action", "start") && lifetime_s >= 1 && lifetime_s <= 7500);
	WEFT_ASSERT(!has("from", "x") && !has("origin", "x"));
	if (has("test", "topic") || has("test", "cache"))
		WEFT_ASSERT(!has("from", "r") && !has("origin", "r"));
	for (*pid = 1; children[*pid] != CHILD_NONE; ++*pid)
		WEFT_ASSERT(*pid < CHILDREN_MAX);
	children[*pid] = CHILD_RUNNING;
	return 0;
}

int mock_kill(pid_t pid, int number)
{
	WEFT_ASSERT(pid > 0 && pid <= CHILDREN_MAX && children[pid] != CHILD_NONE && number == SIGKILL);
	children[pid] = CHILD_KILLED;
	return 0;
}

pid_t mock_waitpid(pid_t pid, int *status, int options)
{
	(void)status;
	WEFT_ASSERT(pid > 0 && pid <= CHILDREN_MAX);
	if (children[pid] == CHILD_RUNNING && options == WNOHANG)
		return 0;
	WEFT_ASSERT(children[pid] == CHILD_KILLED);
	children[pid] = CHILD_NONE;
	return pid;
}

static void ask(json_t *message)
{
	json_t *reply;

	current = json_object_get(message, "request") ?: message;
	if (current != message && perf_kind.authorize(message, 1, perf_kind.user) < 0)
		return;
	WEFT_ASSERT(current == message || has("from", "own"));
	reply = perf_kind.answer(current, perf_kind.user);
	WEFT_ASSERT(!json_object_get(reply, "error") != !json_object_get(reply, "running"));
	json_decref(reply);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct service_config config = {.member = &(struct weft_member_opts){0},
					.node = &(struct weft_node_opts){0},
					.access = &(struct access){.member = "own"}};
	struct weftd_service service = {&(struct service_context){.config = &config},
					calloc(1, perf_service.state_bytes)};
	json_t *messages = json_loadb((const char *)data, len_bytes, 0, NULL), *message;
	size_t i;

	WEFT_ASSERT(service.state && perf_service.init(&service) == 0);
	json_array_foreach(messages, i, message)
		ask(message);
	perf_service.update(&service);
	perf_service.fini(&service);
	for (i = 1; i <= CHILDREN_MAX; i++)
		WEFT_ASSERT(children[i] == CHILD_NONE);
	free(service.state);
	json_decref(messages);
	return 0;
}
