/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf serve`. Each measurement is served by a new child process at the same address, so that none inherits memory or
 * state from another, and none can take the server down.
 */
#include "common/command.h"
#include "floor.h"
#include "perf/agent.h"
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define LOOK_NS (100 * PERF_MS) /* between two checks for a signal */
#define TURNS 256u              /* between two readings of the clock */

struct perf_session {
	struct perf_opts opts;
	struct perf_side side;
	const struct perf_test *test;
	char client[WEFT_NAME_MAX + 1]; /* "" until one has come */
	uint64_t client_incarnation;
	json_t *command; /* waits for the main loop, with its call */
	struct weft_call *call;
	bool has_ended;
	char error[512];
	uint64_t cpu_ns;
};

/* Shared between the server and its child. */
struct perf_listener {
	char address[STREAM_PEERS_MAX];
	bool is_open;
};

static struct perf_listener *listener;

static void fail(struct perf_session *session, const char *prefix, const char *reason)
{
	char text[400];

	if (!*session->error && !session->has_ended)
		snprintf(session->error, sizeof session->error, "%s%s", prefix, to_ascii(reason, text, sizeof text));
}

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct perf_session *session = user;

	if (event == WEFT_PEER_CAME || !*session->client || peer->incarnation != session->client_incarnation)
		return;
	fail(session, "the client ", event == WEFT_PEER_LEFT ? "left before the end" : "died or cannot be reached");
	session->side.cancelled = true;
}

static void reply_now(struct weft_rx *rx, const char *text)
{
	weft_reply(rx, text, strlen(text));
}

static void reply_sample(struct perf_session *session, struct weft_rx *rx, bool with_nics)
{
	json_t *sample = perf_sample(&session->side, with_nics);
	char *text = json_dumps(sample, JSON_COMPACT);

	reply_now(rx, text ?: "");
	free(text);
	json_decref(sample);
}

static void on_request(struct weft_rx *rx, void *user)
{
	struct perf_session *session = user;
	json_t *command = rx->is_request ? json_loadb(rx->data, rx->len_bytes, 0, NULL) : NULL;
	const char *name = text_field(command, "command");
	bool is_start = strcmp(name, "start") == 0;
	bool is_reserved = *session->client ||
			   (session->opts.by_name && perf_json_count(command, "id") != session->opts.id);

	if (is_start ? is_reserved : rx->peer_incarnation != session->client_incarnation) {
		reply_now(rx, "{\"error\":\"it is busy with another test\",\"busy\":true}");
	} else if (strcmp(name, "sample") == 0) {
		reply_sample(session, rx, flag_field(command, "nics"));
	} else if (strcmp(name, "end") == 0) {
		if (*text_field(command, "error"))
			fail(session, "the client reports: ", text_field(command, "error"));
		session->has_ended = session->side.cancelled = true;
		reply_now(rx, "{}");
	} else if (!command || session->command || weft_rx_defer(rx, &session->call) < 0) {
		reply_now(rx, "{\"error\":\"it cannot take this command now\"}");
	} else {
		snprintf(session->client, sizeof session->client, "%s", rx->peer);
		session->client_incarnation = rx->peer_incarnation;
		session->command = json_incref(command);
	}
	json_decref(command);
}

/* Answers the pending command; takes reply, which may be NULL. */
static void answer(struct perf_session *session, int status, json_t *reply)
{
	char error[400], *text;

	if (status < 0) {
		fail(session, "", weft_last_error());
		json_decref(reply);
		reply = json_pack("{s:s}", "error", to_ascii(weft_last_error(), error, sizeof error));
	}
	text = reply ? json_dumps(reply, JSON_COMPACT) : NULL;
	weft_call_reply(session->call, 0, text ?: "{}", strlen(text ?: "{}"));
	free(text);
	json_decref(reply);
	json_decref(session->command);
	session->command = NULL;
}

static int open_test(struct perf_session *session)
{
	struct perf_opts *opts = &session->opts;
	const struct perf_test *test;
	const char *name;
	int rc = perf_plan_decode(session->command, &name, opts);

	if (rc < 0)
		return rc;
	test = !opts->by_name || strcmp(name, opts->granted_test) == 0 ? perf_test_find(name) : NULL;
	if (!test || !test->over_networks || (opts->traffic ? !test->transport : !test->serve))
		return weft_set_error(WEFT_EINVAL, "it has no test \"%.40s\" with these options", name);
	session->test = test;
	opts->urgent = test->urgent;
	rc = perf_plan_check(test, opts) ?: perf_side_open_channel(&session->side, session->client);
	return rc == 0 && opts->traffic ? perf_traffic_open(&session->side, test, &session->side.traffic) : rc;
}

static void start(struct perf_session *session)
{
	int rc = open_test(session);

	answer(session, rc, json_pack("{sb sb}", "samples", true, "worker_nodes", true));
	/* After the reply: some tests wait for the client here. */
	if (rc == 0 && !session->side.traffic && session->test->serve(&session->side) < 0)
		fail(session, "", weft_last_error());
	session->cpu_ns = perf_cpu_ns(0);
}

static bool is_over(const struct perf_session *session)
{
	return session->side.cancelled || stream_interrupted;
}

static int run_traffic(struct perf_session *session, json_t **reply)
{
	int rc = perf_traffic_begin(session->side.traffic, session->command);

	while (rc == 0 && (rc = perf_traffic_status(session->side.traffic, reply)) == -WEFT_EAGAIN) {
		weft_worker_turn(session->side.worker, perf_now() + LOOK_NS);
		rc = is_over(session) ? weft_set_error(WEFT_EINTR, "it was stopped") : 0;
	}
	return rc;
}

static void execute(struct perf_session *session)
{
	const char *name = text_field(session->command, "command");
	json_t *reply = NULL;
	int rc = 0;

	if (strcmp(name, "start") == 0) {
		start(session);
		return;
	}
	if (*session->error)
		rc = weft_set_error(WEFT_EIO, "%s", session->error);
	else if (strcmp(name, "describe") == 0)
		reply = perf_host_describe(session->opts.core_server, session->opts.seconds);
	else if (session->side.traffic)
		rc = run_traffic(session, &reply);
	else if (strcmp(name, "collect") == 0)
		reply = json_pack("{s:I}", "cpu_ns", (json_int_t)(perf_cpu_ns(0) - session->cpu_ns));
	else
		rc = weft_set_error(WEFT_EPROTO, "unknown command \"%.40s\"", name);
	answer(session, rc, reply);
}

static void serve_client(struct perf_session *session)
{
	struct weft_worker *worker = session->side.worker;
	uint64_t deadline_ns = session->opts.by_name ? perf_now() + PERF_AGENT_START_NS : WEFT_NEVER;

	while (!is_over(session) && (*session->client || perf_now() < deadline_ns)) {
		bool spins = session->test && !session->side.traffic && session->opts.idle == WEFT_IDLE_SPIN;
		uint64_t until_ns = perf_now() + LOOK_NS;

		for (unsigned int i = 0; i < TURNS && !session->command && !is_over(session); i++)
			if (spins)
				weft_worker_poll(worker);
			else
				weft_worker_turn(worker, until_ns);
		if (session->command)
			execute(session);
	}
}

/* Says where the first child listens. Later ones take the same port, also where the system has chosen it. */
static void announce(const struct perf_session *session)
{
	char address[STREAM_PEERS_MAX], all[STREAM_PEERS_MAX] = "";
	size_t len = 0;

	listener->is_open = true;
	if (*listener->address)
		return;
	for (unsigned int i = 0; len < sizeof all && !weft_node_address(session->side.node, i, address, sizeof address);
	     i++)
		len += (size_t)snprintf(all + len, sizeof all - len, "%s%s", i ? "," : "", address);
	snprintf(listener->address, sizeof listener->address, "%s",
		 strstr(session->opts.networks.listen, ":0") ? all : session->opts.networks.listen);
	fprintf(stderr, "weft perf: serving on %s\n", all);
}

static void log_outcome(const struct perf_session *session)
{
	if (!*session->client || (stream_interrupted && !session->has_ended))
		return;
	fprintf(stderr, "weft perf: %s of %zu bytes for \"%s\" %s%s\n", session->test ? session->test->name : "test",
		session->opts.len_bytes, session->client, *session->error ? "failed: " : "done", session->error);
}

static int open_node(struct perf_session *session, const char *name)
{
	char unique[64];
	int rc = perf_side_open_node(&session->side, &session->opts, name, session->opts.core_server);

	if (rc != -WEFT_EADDRINUSE)
		return rc;
	perf_name(unique, "server"); /* another server on this host may have the name */
	return perf_side_open_node(&session->side, &session->opts, unique, session->opts.core_server);
}

int perf_serve_once(const struct perf_opts *opts, const char *name)
{
	struct perf_session session = {.opts = *opts};
	struct weft_channel *channel;
	int rc;

	session.opts.idle = WEFT_IDLE_ADAPTIVE; /* no core spins while there is no test */
	session.opts.linger_ns = 300 * PERF_MS;
	rc = open_node(&session, name) ?: weft_channel_open(session.side.node, PERF_CONTROL_CHANNEL, NULL, &channel);
	session.opts.idle = opts->idle;
	if (rc == 0) {
		weft_channel_on_peer(channel, on_peer, &session);
		weft_channel_handle(channel, on_request, &session);
		rc = perf_network_tell(&session.side);
	}
	if (rc < 0)
		return command_fail();
	if (listener)
		announce(&session);
	if (opts->by_name) {
		print_json_line(json_pack("{ss ss}", "name", weft_node_name(session.side.node), "address",
					  session.side.address));
		fflush(stdout);
	}
	serve_client(&session);
	perf_traffic_close(&session.side.traffic);
	perf_side_close(&session.side);
	json_decref(session.command);
	if (listener)
		log_outcome(&session);
	return 0;
}

static void on_child(int number)
{
	(void)number; /* it only ends sigsuspend */
}

/* Returns the child's wait status, or -1. */
static int run_child(const struct perf_opts *opts)
{
	sigset_t all, before;
	char name[64];
	pid_t child;
	int status = -1;

	perf_network_name(name, PERF_SERVER);
	listener->is_open = false;
	child = floor_fork();
	if (child == 0)
		_exit(perf_serve_once(opts, name));
	sigfillset(&all); /* or one that comes just before the wait would be missed */
	sigprocmask(SIG_BLOCK, &all, &before);
	while (child > 0 && waitpid(child, &status, WNOHANG) == 0) {
		if (stream_interrupted)
			kill(child, SIGTERM);
		sigsuspend(&before);
	}
	sigprocmask(SIG_SETMASK, &before, NULL);
	return status;
}

int perf_serve(const struct perf_opts *given)
{
	struct perf_opts opts = *given;

	listener = mmap(NULL, sizeof *listener, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	stream_catch_signals();
	sigaction(SIGCHLD, &(struct sigaction){.sa_handler = on_child, .sa_flags = SA_RESTART}, NULL);
	while (!stream_interrupted) {
		int status = listener == MAP_FAILED ? -1 : run_child(&opts);

		if (status < 0)
			return command_error("cannot start a server process: %s", strerror(errno));
		if (stream_interrupted)
			break;
		if (WIFSIGNALED(status))
			fprintf(stderr, "weft perf: the server process was killed: %s\n", strsignal(WTERMSIG(status)));
		if (!listener->is_open)
			return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
		opts.networks.listen = listener->address;
	}
	return 128 + (int)stream_interrupted;
}
