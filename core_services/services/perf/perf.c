/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs `weft perf agent` on request, as a child process with a deadline. The query "perf" goes to one host, and its request has
 * an "id" that the requester has drawn, and an "action":
 *
 *     start   runs an agent for at most "lifetime_s", with the request on its standard input
 *     poll    changes nothing
 *     stop    kills it
 *
 * An agent serves only the request's "test". One that starts another names its own requester's host as the "origin".
 * The answer has "running", the agent's "output" once that is complete, and the end of its "log"; or else "error".
 */
#include "access/access.h"
#include "runtime/service.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft_internal/grants.h>
#include <weft_internal/query.h>

#define RUNNING_MAX 4
#define AGENTS_MAX 16 /* with those that have exited, and whose output is kept */
#define LIFETIME_MAX_S 7500
#define KEPT_NS UINT64_C(120000000000)
#define OUTPUT_MAX_BYTES 32768
#define LOG_BYTES 512
#define STREAMS 3 /* standard input, output and error */

enum agent_state { AGENT_FREE, AGENT_EXITED, AGENT_RUNNING };

struct perf_agent {
	enum agent_state state;
	json_int_t id;
	pid_t pid;
	uint64_t deadline_ns; /* of its state */
	int fds[STREAMS];     /* files in memory, so that the agent never waits for weftd */
};

struct perf_agents {
	const struct service_config *config;
	char program[PATH_MAX + sizeof "weft"];
	char **environment;
	pthread_mutex_t lock; /* for all, between the job thread and the runner */
	struct perf_agent all[AGENTS_MAX];
};

static void release(struct perf_agent *agent)
{
	for (int i = 0; i < STREAMS && agent->state != AGENT_FREE; i++)
		if (agent->fds[i] >= 0)
			close(agent->fds[i]);
	*agent = (struct perf_agent){0};
}

/* Enforces the deadlines. Returns how many agents run. */
static unsigned int reap(struct perf_agents *agents)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());
	unsigned int running = 0;

	for (struct perf_agent *agent = agents->all; agent < agents->all + AGENTS_MAX; agent++) {
		if (agent->state == AGENT_RUNNING && waitpid(agent->pid, NULL, WNOHANG) != 0) {
			agent->state = AGENT_EXITED;
			agent->deadline_ns = now_ns + KEPT_NS;
		}
		if (agent->state == AGENT_RUNNING && now_ns >= agent->deadline_ns)
			kill(agent->pid, SIGKILL);
		if (agent->state == AGENT_EXITED && now_ns >= agent->deadline_ns)
			release(agent);
		running += agent->state == AGENT_RUNNING;
	}
	return running;
}

/* Returns 0 or an errno. */
static int spawn(const struct perf_agents *agents, struct perf_agent *agent, const json_t *input)
{
	char *argv[] = {(char[]){"weft"}, (char[]){"perf"}, (char[]){"agent"}, NULL};
	posix_spawn_file_actions_t actions;
	int error = 0;

	posix_spawn_file_actions_init(&actions);
	for (int i = 0; i < STREAMS; i++) {
		agent->fds[i] = memfd_create("weft-perf", MFD_CLOEXEC);
		if (!error)
			error = agent->fds[i] < 0 ? errno
						  : posix_spawn_file_actions_adddup2(&actions, agent->fds[i], i);
	}
	if (!error && (json_dumpfd(input, agent->fds[0], JSON_COMPACT) < 0 || lseek(agent->fds[0], 0, SEEK_SET) < 0))
		error = ENOMEM;
	if (!error)
		error = posix_spawnp(&agent->pid, access(agents->program, X_OK) == 0 ? agents->program : "weft",
				     &actions, NULL, argv, agents->environment);
	posix_spawn_file_actions_destroy(&actions);
	return error;
}

/* NULL, with a last error, if it fails. */
static struct perf_agent *start(struct perf_agents *agents, const json_t *request, json_int_t id)
{
	json_int_t lifetime_s = json_integer_value(json_object_get(request, "lifetime_s"));
	const struct service_config *config = agents->config;
	struct perf_agent *agent = agents->all;
	json_t *input;
	int error;

	if (lifetime_s < 1 || lifetime_s > LIFETIME_MAX_S) {
		weft_set_error(WEFT_EINVAL, "a measurement takes 1 to %d s", LIFETIME_MAX_S);
		return NULL;
	}
	if (reap(agents) >= RUNNING_MAX) {
		weft_set_error(WEFT_EBUSY, "it is busy with %d other measurements", RUNNING_MAX);
		return NULL;
	}
	for (struct perf_agent *at = agents->all; at < agents->all + AGENTS_MAX; at++)
		if (at->state != agent->state ? at->state < agent->state : at->deadline_ns < agent->deadline_ns)
			agent = at;
	release(agent);
	*agent = (struct perf_agent){.state = AGENT_RUNNING,
				     .id = id,
				     .deadline_ns = weft_clock_now(weft_clock_real()) +
						    (uint64_t)lifetime_s * 1000000000};
	input = json_pack("{sO ss* ss*}", "request", request, "cluster", config->member->cluster, "runtime_dir",
			  config->node->runtime_dir);
	error = spawn(agents, agent, input);
	json_decref(input);
	if (!error)
		return agent;
	release(agent);
	weft_set_error(WEFT_EIO, "weftd cannot run `weft`, which must be beside it or on its PATH: %s",
		       strerror(error));
	return NULL;
}

/* Returns text, with the end of the file. */
static char *read_tail(int fd, char *text, off_t size_bytes)
{
	struct stat file;
	ssize_t len = fstat(fd, &file) < 0
			      ? 0
			      : pread(fd, text, (size_t)size_bytes - 1, MAX(file.st_size - size_bytes + 1, 0));

	text[MAX(len, 0)] = '\0';
	return text;
}

static json_t *describe(const struct perf_agent *agent)
{
	char output[OUTPUT_MAX_BYTES], log[LOG_BYTES];

	return json_pack("{sb so* so*}", "running", agent->state == AGENT_RUNNING, "output",
			 json_loads(read_tail(agent->fds[1], output, sizeof output), 0, NULL), "log",
			 json_string(read_tail(agent->fds[2], log, sizeof log)));
}

/* An agent has weftd's rights, so the requester needs those that its test uses. member NULL: it is this host's user uid. */
static int check_grants(const struct perf_agents *agents, const json_t *request, const char *member, uint32_t uid)
{
	static const struct {
		const char *test, *name;
		struct weft__grant grant;
	} needs[] = {
		{NULL, WEFT__PERF_NAMESPACE, WEFT__GRANT_WRITE(REGISTRY, NAMED)},
		{"topic", WEFT__PERF_NAMESPACE ".data", WEFT__GRANT_WRITE(TOPIC, NAMED)},
		{"cache", NULL, WEFT__GRANT_WRITE(CACHE, ANY)},
	};
	const char *test = json_string_value(json_object_get(request, "test")) ?: "";
	int rc = 0;

	for (size_t i = 0; i < sizeof needs / sizeof *needs && rc == 0; i++)
		if (!needs[i].test || strcmp(needs[i].test, test) == 0)
			rc = weft__grant_check(needs[i].grant,
					       (struct weft_access_request){.member = member,
									    .uid = uid,
									    .name = needs[i].name},
					       access_authorize, agents->config->access);
	return rc;
}

/* Names this host in the request, so that the other one can apply its own rules. */
static int authorize(json_t *query, uint32_t uid, void *user)
{
	const struct perf_agents *agents = user;

	if (!json_is_string(json_object_get(query, "to")) ||
	    json_object_set_new(json_object_get(query, "request"), "from",
				json_string(agents->config->access->member)) < 0)
		return -WEFT_EINVAL;
	return check_grants(agents, json_object_get(query, "request"), NULL, uid);
}

static json_t *answer(const json_t *request, void *user)
{
	struct perf_agents *agents = user;
	struct perf_agent *agent = NULL;
	const char *action, *from, *origin = json_string_value(json_object_get(request, "origin"));
	json_int_t id;
	json_t *reply;

	if (json_unpack((json_t *)request, "{sI ss ss}", "id", &id, "action", &action, "from", &from) < 0)
		return json_pack("{ss}", "error", "the request is malformed");
	if (check_grants(agents, request, from, 0) < 0 || (origin && check_grants(agents, request, origin, 0) < 0))
		return json_pack("{ss}", "error", weft_last_error());
	pthread_mutex_lock(&agents->lock);
	reap(agents);
	for (struct perf_agent *at = agents->all; at < agents->all + AGENTS_MAX; at++)
		if (at->state != AGENT_FREE && at->id == id)
			agent = at;
	if (!agent && strcmp(action, "start") == 0)
		agent = start(agents, request, id);
	else if (!agent)
		weft_set_error(WEFT_ENOENT, "its weftd does not know the measurement, and may have restarted");
	else if (strcmp(action, "stop") == 0 && agent->state == AGENT_RUNNING)
		kill(agent->pid, SIGKILL);
	reply = agent ? describe(agent) : json_pack("{ss}", "error", weft_last_error());
	pthread_mutex_unlock(&agents->lock);
	return reply;
}

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	(void)request, (void)user;
	return json_incref(json_array_get(answers, 0));
}

/* An agent is an ordinary program, so it must not get weftd's addresses, cores or credentials. */
static bool is_inherited(const char *variable)
{
	static const char *const kept[] = {"WEFT_MODULE_PATH=", "WEFT_PEER_TIMEOUT=", "WEFT_CONNECT_TIMEOUT=",
					   "WEFT_CLUSTER="};

	for (size_t i = 0; i < sizeof kept / sizeof *kept; i++)
		if (strncmp(variable, kept[i], strlen(kept[i])) == 0)
			return true;
	return strncmp(variable, "WEFT_", strlen("WEFT_")) != 0;
}

static int init_perf(struct weftd_service *service)
{
	struct perf_agents *agents = service->state;
	size_t count = 0;
	char *slash;

	*agents = (struct perf_agents){.config = service->context->config, .lock = PTHREAD_MUTEX_INITIALIZER};
	if (readlink("/proc/self/exe", agents->program, PATH_MAX) > 0 && (slash = strrchr(agents->program, '/')))
		memcpy(slash + 1, "weft", sizeof "weft");
	while (environ[count])
		count++;
	agents->environment = calloc(count + 1, sizeof *agents->environment);
	if (!agents->environment)
		return weft_set_error(WEFT_ENOMEM, "no memory for the environment of `weft perf`");
	for (char **from = environ, **to = agents->environment; *from; from++)
		if (is_inherited(*from) && (*to = strdup(*from)))
			to++;
	queries_add_kind(service->context->queries, &(struct query_kind){.name = "perf",
									 .answer = answer,
									 .merge = merge,
									 .is_slow = true,
									 .user = agents,
									 .authorize = authorize});
	return 0;
}

static void update_perf(struct weftd_service *service)
{
	struct perf_agents *agents = service->state;

	if (pthread_mutex_trylock(&agents->lock) != 0) /* Raft must not wait for a process to start */
		return;
	reap(agents);
	pthread_mutex_unlock(&agents->lock);
}

static void fini_perf(struct weftd_service *service)
{
	struct perf_agents *agents = service->state;

	for (struct perf_agent *agent = agents->all; agent < agents->all + AGENTS_MAX; agent++) {
		if (agent->state == AGENT_RUNNING && kill(agent->pid, SIGKILL) == 0)
			waitpid(agent->pid, NULL, 0);
		release(agent);
	}
	for (char **at = agents->environment; *at; at++)
		free(*at);
	free(agents->environment);
}

const struct service_ops perf_service = {
	.state_bytes = sizeof(struct perf_agents),
	.init = init_perf,
	.update = update_perf,
	.fini = fini_perf,
};
