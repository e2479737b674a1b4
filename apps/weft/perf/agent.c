/* SPDX-License-Identifier: Apache-2.0 */
#include "perf/agent.h"

#include "common/hosts.h"
#include "common/runtime_dir.h"
#include "overlay/query.h"
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <inttypes.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft_internal/grants.h>
#include <weft_internal/shared_network.h>

#define POLL_MAX_NS (100 * PERF_MS)
#define SPARE_S 120 /* of an agent's lifetime, to connect and to drain queues */
#define SOAK_S 3600

static int denied(void)
{
	return weft_set_error(WEFT_EACCES,
			      "the access rules must let this user and this host write registry:" WEFT__PERF_NAMESPACE
			      ", and the topics or the cache if the test uses them");
}

static int join_network(struct perf_side *side)
{
	const struct weft_access_request grant = {.uid = WEFT_ACCESS_SELF,
						  .resource = WEFT_RESOURCE_REGISTRY,
						  .name = WEFT__PERF_NAMESPACE,
						  .is_write = true};

	if (!weft_control_shared_network(side->cluster.control))
		return weft_set_error(WEFT_ENODEV, "weftd shares no network: set its share, or use `weft perf serve`");
	for (uint64_t deadline_ns = perf_now() + PERF_AGENT_START_NS; perf_now() < deadline_ns;) {
		/* weftd enforces the grant. Asking first gives a client a better error than missing credentials do. */
		int rc = side->opts->to_count ? weft_control_authorize(side->cluster.control, &grant) : 0;

		rc = rc ?: weft__control_join_network(side->cluster.control, side->address, sizeof side->address);
		if (rc != -WEFT_EAGAIN)
			return rc == -WEFT_EACCES ? denied() : rc;
		weft_worker_turn(side->worker, perf_now() + PERF_MS);
	}
	return weft_set_error(WEFT_ETIMEDOUT, "weftd has not admitted this process to its network: see `weft status`");
}

int perf_agent_join(struct perf_side *side, struct weft_node_opts *node_opts)
{
	struct weft_control_opts opts;
	char name[32];
	int rc;

	snprintf(name, sizeof name, "perf-%" PRIx64, perf_random_id());
	node_opts->name = name;
	node_opts->listen = "auto";
	node_opts->peers = "none";
	rc = weft_node_open(node_opts, &side->node);
	node_opts->name = NULL;
	if (rc < 0)
		return rc;
	side->worker = weft_node_worker(side->node, 0);
	weft_control_opts_init(&opts, sizeof opts);
	opts.node = side->node;
	rc = weft_control_open(&opts, perf_now() + PERF_AGENT_START_NS, &side->cluster.control);
	if (rc == -WEFT_ECONNREFUSED && !runtime_dir_explain(NULL))
		return weft_set_error(rc,
				      "a member's name needs a weftd on this host: start it, or give the address of "
				      "`weft perf serve`, such as udp:10.0.0.2:7000");
	if (rc == 0)
		hosts_own_name(&side->cluster, side->member);
	return rc ?: join_network(side);
}

/* Takes request. Gives *answer, also on failure. */
static int ask(const struct cluster *cluster, const char *host, uint64_t id, json_t *request, json_t **answer)
{
	char text[256];
	json_t *reply;
	int rc;

	json_object_set_new(request, "id", json_integer((json_int_t)id));
	rc = hosts_ask_one(cluster, host, "perf", request, &reply);
	*answer = json_incref(json_object_get(reply, "answer"));
	if (rc == -WEFT_EACCES)
		rc = denied();
	else if (rc == -WEFT_EINVAL)
		rc = weft_set_error(WEFT_EVERSION, "this host's weftd is older than 0.4.0: use `weft perf serve`");
	else if (json_array_size(json_object_get(reply, "missing")))
		rc = weft_set_error(WEFT_EUNREACHABLE,
				    "%s does not answer: it is down, or older than 0.4.0; see `weft members`", host);
	else if (rc == 0 && !json_is_object(*answer))
		rc = weft_set_error(
			WEFT_ENOENT,
			"%s is not a running member (see `weft members`), nor an address such as udp:10.0.0.2:7000",
			host);
	else if (*to_ascii(text_field(*answer, "error"), text, sizeof text))
		rc = weft_set_error(WEFT_EIO, "%s: %s", host, text);
	json_decref(reply);
	return rc;
}

int perf_agent_start(const struct cluster *cluster, const char *host, const struct perf_opts *opts, json_t *request)
{
	int lifetime_s = SPARE_S + (opts->test_apart == perf_soak.name ? SOAK_S : (int)(2 * opts->seconds)), rc;
	json_t *answer;

	json_object_update_new(request, json_pack("{ss si sb}", "action", "start", "lifetime_s", lifetime_s, "pinned",
						  opts->core_client >= 0));
	json_object_update_new(request, json_pack("{ss* ss*}", "test", opts->test_apart, "origin", opts->origin));
	rc = ask(cluster, host, opts->id, request, &answer);
	json_decref(answer);
	return rc;
}

/* The last message in an agent's log says why it has failed. */
static int explain_exit(const char *host, const char *log)
{
	const char *last = "the measurement was killed";
	char text[400];

	while ((log = strstr(log, "weft perf: ")))
		last = log += strlen("weft perf: ");
	snprintf(text, sizeof text, "%.*s", (int)strcspn(last, "\n"), last);
	return weft_set_error(WEFT_EIO, "on %s: %s", host, to_ascii(text, text, sizeof text));
}

void perf_agent_stop(const struct cluster *cluster, const char *host, uint64_t id)
{
	char error[WEFT_ERROR_BYTES];
	json_t *answer;

	snprintf(error, sizeof error, "%s", weft_last_error());
	(void)ask(cluster, host, id, json_pack("{ss}", "action", "stop"), &answer);
	json_decref(answer);
	weft_set_error(WEFT_EIO, "%s", error);
}

bool perf_agent_host_is_down(const struct cluster *cluster, const char *host)
{
	json_t *answer;
	int rc = ask(cluster, host, 0, json_pack("{ss}", "action", "poll"), &answer);

	json_decref(answer);
	return rc == -WEFT_EUNREACHABLE || rc == -WEFT_ENOENT;
}

int perf_agent_wait(const struct cluster *cluster, const char *host, uint64_t id, json_t **output)
{
	int rc = 0;

	*output = NULL;
	for (uint64_t pause_ns = 0; rc == 0 && !*output; pause_ns = MIN(pause_ns + 10 * PERF_MS, POLL_MAX_NS)) {
		json_t *answer;
		bool stops;

		overlay_pause(cluster, pause_ns);
		stops = stream_interrupted;
		rc = ask(cluster, host, id, json_pack("{ss}", "action", stops ? "stop" : "poll"), &answer);
		if (stops)
			rc = weft_set_error(WEFT_EINTR, "interrupted");
		else if (rc == 0 && !(*output = json_incref(json_object_get(answer, "output"))) &&
			 !flag_field(answer, "running"))
			rc = explain_exit(host, text_field(answer, "log"));
		json_decref(answer);
	}
	return rc;
}

/* ---- the agent itself ---- */

/* Drops what it has inherited from weftd: the control cores, blocked signals, and protection from the OOM killer. */
static void reset_process(const json_t *input)
{
	FILE *score = fopen("/proc/self/oom_score_adj", "we");
	cpu_set_t all;
	sigset_t none;

	if (score) {
		fputs("0", score);
		fclose(score);
	}
#ifdef SYS_close_range
	syscall(SYS_close_range, 3, ~0u, 0); /* DPDK opens its devices without close-on-exec */
#endif
	memset(&all, 0xff, sizeof all);
	sched_setaffinity(0, sizeof all, &all);
	perf_cpus_init();
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	if (*text_field(input, "cluster"))
		setenv("WEFT_CLUSTER", text_field(input, "cluster"), 1);
	if (*text_field(input, "runtime_dir"))
		setenv("WEFT_RUNTIME_DIR", text_field(input, "runtime_dir"), 1);
}

static int run_client(struct perf *perf, const json_t *plan)
{
	const char *test;
	int rc = perf_plan_decode(plan, &test, &perf->opts);

	if (rc < 0)
		return rc;
	perf->test = perf_test_find(test);
	if ((perf->test != &perf_lat && perf->test != &perf_bw) || perf->opts.processes != 2)
		return weft_set_error(WEFT_EINVAL, "an agent measures only lat and bw, to one peer");
	perf->opts.rank = 0;
	perf->opts.id = perf_random_id();
	perf->opts.linger_ns = 300 * PERF_MS;
	rc = perf_plan_check(perf->test, &perf->opts) ?: perf_result_open(&perf->result) ?: perf_traffic_measure(perf->test, &perf->opts, &perf->result);
	if (rc == 0)
		print_json_line(json_pack("{sO* sI sI}", "flows", json_object_get(perf->result.details, "flows"),
					  "round_trip_ns",
					  (json_int_t)weft_histogram_percentile(perf->result.latency_ns, 50),
					  "min_round_trip_ns",
					  (json_int_t)weft_histogram_percentile(perf->result.latency_ns, 0)));
	perf_measure_end(perf);
	return rc;
}

int perf_agent_main(struct perf *perf)
{
	json_t *input = isatty(STDIN_FILENO) ? NULL : json_loadf(stdin, 0, NULL),
	       *request = json_object_get(input, "request");
	const char *role = text_field(request, "role");
	struct perf_opts *opts = &perf->opts;
	int status = 0;

	if (!perf_json_count(request, "lifetime_s"))
		usage_error("agent is for weftd, which starts it for `weft perf TEST --to MEMBER`");
	reset_process(input);
	alarm((unsigned int)perf_json_count(request, "lifetime_s")); /* in case weftd dies */
	opts->network = opts->by_name = true;
	opts->id = perf_json_count(request, "id");
	opts->core_client = opts->core_server = -1;
	opts->interval_ns = 0;
	opts->origin = text_field(request, "from");
	opts->granted_test = text_field(request, "test");
	if (*text_field(request, "peer"))
		opts->to[opts->to_count++] = text_field(request, "peer");
	else
		opts->networks.listen = "member:";
	if (flag_field(request, "pinned"))
		perf_choose_cores(opts, true);
	if (strcmp(role, "server") == 0)
		status = perf_serve_once(opts, NULL);
	else if (strcmp(role, "host") == 0)
		print_json_line(perf_host_describe(opts->core_server, 1));
	else if (strcmp(role, "client") == 0 && opts->to_count)
		status = run_client(perf, json_object_get(request, "plan")) < 0 ? command_fail() : 0;
	else
		status = command_error("this release of weft does not know the request");
	json_decref(input);
	return status;
}
