/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client of the traffic generator. It starts local servers if there is no --to, takes all ranks through the same commands,
 * itself included, and adds up their counters.
 */
#include "floor.h"
#include "perf/control.h"
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/cache_holder.h>

struct perf_client {
	struct perf_opts opts;
	struct perf_side side;
	struct weft_cache_holder *holder;
	json_t *counters; /* our own */
	pid_t children[PERF_PROCESSES_MAX];
	struct perf_offer offers[PERF_PROCESSES_MAX];
	struct perf_address started[PERF_PROCESSES_MAX];
};

static int start_server(struct perf_client *client, const struct perf_opts *given, unsigned int rank)
{
	struct perf_address *at = &client->started[rank];
	struct perf_opts server = *given;
	char role[24];
	int rc;

	snprintf(role, sizeof role, "server%u", rank);
	perf_name(at->name, role);
	if (server.processes > 2 || server.workers > 1)
		server.core_server = perf_cpu_after(server.core_client, rank * server.workers);
	server.test_apart = NULL;
	rc = perf_network_offer(&server, &client->offers[rank]);
	if (rc < 0)
		return rc;
	client->children[rank] = floor_fork();
	if (client->children[rank] < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot start a server: %s", strerror(errno));
	if (client->children[rank] == 0) {
		stream_catch_signals();
		_exit(perf_serve_once(&server, at->name));
	}
	rc = perf_network_take(&client->offers[rank], at->name, &client->opts);
	if (rc == 0 && server.network)
		snprintf(at->address, sizeof at->address, "%s", strchr(client->opts.networks.peers, '=') + 1);
	return rc;
}

static int start_servers(struct perf_client *client)
{
	struct perf_opts given = client->opts;
	int rc = 0;

	for (unsigned int rank = 1; rank < given.processes && rc == 0; rank++)
		rc = start_server(client, &given, rank);
	return rc;
}

/* A local test leaves the host's own cache alone. */
static int open_holder(struct perf_client *client)
{
	struct weft_cache_holder_opts opts;
	char cluster[32];

	weft_cache_holder_opts_init(&opts, sizeof opts);
	opts.cluster = perf_traffic_cluster(&client->opts, cluster);
	perf_unpin(); /* its threads inherit our CPUs */
	return weft_cache_holder_open(client->side.worker, &opts, &client->holder);
}

static int open_client(struct perf_client *client, const struct perf_test *test)
{
	struct perf_opts *opts = &client->opts;
	char name[64];
	int rc = opts->is_local ? start_servers(client) : 0;

	perf_name(name, "client");
	if (rc == 0)
		rc = perf_side_open_node(&client->side, opts, name, opts->core_client);
	if (rc == 0 && opts->is_local && test == &perf_cache)
		rc = open_holder(client);
	if (rc == 0)
		rc = perf_control_open(&client->side, opts->is_local ? client->started : NULL);
	if (rc == 0 && opts->pattern != PERF_ONE_WAY)
		opts->has_own_ports &= perf_control_has_feature(client->side.control, "worker_nodes");
	return rc ?: perf_side_open_channel(&client->side, "") ?: perf_traffic_open(&client->side, test, &client->side.traffic);
}

/* Has all ranks execute a command; takes it. */
static int execute(struct perf_client *client, json_t *command)
{
	int own, servers = 0;

	json_decref(client->counters);
	client->counters = NULL;
	perf_control_send(client->side.control, command);
	own = perf_traffic_begin(client->side.traffic, command) ?: -WEFT_EAGAIN;
	json_decref(command);
	for (;;) {
		if (own == -WEFT_EAGAIN)
			own = perf_traffic_status(client->side.traffic, &client->counters);
		if (own < 0 && own != -WEFT_EAGAIN)
			return own;
		servers = perf_control_status(client->side.control);
		if (servers != -WEFT_EAGAIN && (servers < 0 || own == 0))
			return servers;
		if (perf_wait(&client->side) < 0)
			return client->side.lost;
	}
}

static int connect_all(struct perf_client *client)
{
	json_t *peers = perf_control_peers(client->side.control);

	json_object_set_new(json_array_get(peers, 0), "workers", perf_traffic_nodes(client->side.traffic));
	return execute(client, json_pack("{s:s, s:o}", "command", "connect", "peers", peers));
}

static int run(struct perf_client *client, double share)
{
	json_int_t duration_ns = (json_int_t)(client->opts.seconds * share * 1e9);

	return execute(client, json_pack("{s:s, s:I}", "command", "run", "duration_ns", duration_ns))
		       ?: execute(client, json_pack("{s:s}", "command", "collect"));
}

static const json_t *counters_of(const struct perf_client *client, unsigned int rank)
{
	return rank ? perf_control_reply(client->side.control, rank) : client->counters;
}

static uint64_t total(const struct perf_client *client, const char *counter)
{
	uint64_t sum = 0;

	for (unsigned int rank = 0; rank < client->opts.processes; rank++)
		sum += perf_json_count(counters_of(client, rank), counter);
	return sum;
}

static int add_up(const struct perf_client *client, struct perf_result *result)
{
	const struct perf_opts *opts = &client->opts;
	uint64_t client_ns = perf_json_count(client->counters, "cpu_ns");
	json_t *ranks = perf_control_peers(client->side.control);
	int rc = 0;

	for (unsigned int rank = 0; rank < opts->processes && rc == 0; rank++) {
		const json_t *counters = counters_of(client, rank);

		if (json_object_get(counters, "per_second"))
			result->rate += real_field(counters, "per_second");
		else /* a server before 0.4.0 */
			result->rate += real_field(counters, "sent") * 1e9 /
					MAX(real_field(counters, "duration_ns"), 1);
		rc = perf_histogram_decode(json_object_get(counters, "latency"), result->latency_ns);
		json_object_update_new(json_array_get(ranks, rank),
				       json_pack("{s:I, s:I, s:I}", "sent",
						 (json_int_t)perf_json_count(counters, "sent"), "received",
						 (json_int_t)perf_json_count(counters, "received"), "cpu_ns",
						 (json_int_t)perf_json_count(counters, "cpu_ns")));
	}
	result->messages = total(client, "sent");
	result->bytes_per_second = result->rate * (double)opts->len_bytes;
	perf_figure_cpu(result, client_ns, total(client, "cpu_ns") - client_ns);
	json_object_set_new(result->details, "ranks", ranks);
	if (opts->rate)
		json_object_update_new(result->details,
				       json_pack("{s:I, s:I}", "offered_per_second", (json_int_t)opts->rate, "unsent",
						 (json_int_t)total(client, "unsent")));
	if (rc == 0 && total(client, "expected") != total(client, "received"))
		rc = weft_set_error(WEFT_EIO, "%" PRIu64 " messages should have arrived, but %" PRIu64 " did",
				    total(client, "expected"), total(client, "received"));
	return rc;
}

static void close_client(struct perf_client *client, int status)
{
	char error[512];

	snprintf(error, sizeof error, "%s", weft_last_error());
	perf_control_close(&client->side, status);
	perf_traffic_close(&client->side.traffic);
	if (client->holder)
		weft_cache_holder_close(&client->holder);
	perf_side_close(&client->side);
	for (unsigned int rank = 1; rank < client->opts.processes; rank++) {
		perf_child_stop(client->children[rank], SIGTERM);
		perf_network_end(&client->offers[rank]);
	}
	json_decref(client->counters);
	perf_unpin();
	if (status < 0)
		weft_set_error(-status, "%s", error);
}

int perf_traffic_measure(const struct perf_test *test, const struct perf_opts *opts, struct perf_result *result)
{
	struct perf_client client = {.opts = *opts};
	int rc;

	json_object_update_new(result->details,
			       json_pack("{s:s, s:i, s:i, s:i}", "pattern", perf_pattern_names[opts->pattern],
					 "processes", (int)opts->processes, "workers",
					 (int)(opts->workers / (opts->split_streams ?: 1)), "streams",
					 (int)(opts->split_streams ?: opts->streams)));
	client.opts.test_apart = test->name;
	rc = open_client(&client, test) ?: connect_all(&client) ?: perf_monitor_start(&client.side);
	client.side.partial_ns = result->latency_ns;
	rc = rc ?: run(&client, 0.1) ?: run(&client, 0.9) ?: add_up(&client, result); /* the first is the warm-up */
	perf_monitor_end(&client.side, rc, result);
	if (rc == 0 && !test->transport->uses_weftd)
		perf_control_cipher(client.side.control, result);
	if (rc == 0 && opts->describe_hosts && !opts->is_local)
		rc = perf_control_describe(client.side.control, result);
	close_client(&client, rc);
	return rc;
}
