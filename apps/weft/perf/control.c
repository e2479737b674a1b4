/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's end of the control protocol.
 */
#include "perf/control.h"

#include "perf/agent.h"
#include "perf/protocol.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CONNECT_NS (5000 * PERF_MS)
#define BUSY_NS (10000 * PERF_MS) /* a server may first have to find out that its last client is dead */
#define END_NS (5000 * PERF_MS)
#define RETRY_NS (10 * PERF_MS)

struct perf_connection {
	struct perf_address at;
	struct weft_sender *sender;
	bool has_no_channel;
	bool is_started;      /* and has not closed since */
	int status;           /* of the last request; -WEFT_EAGAIN while it is pending */
	unsigned int pending; /* requests: an end may overtake a command */
	json_t *reply;
	const char *member; /* its host, if it is an agent */
	bool gives_samples;
	unsigned int pending_samples;
	json_t *sample; /* not yet taken */
};

struct perf_control {
	struct perf_side *side;
	struct weft_channel *channel;
	unsigned int ranks;
	struct perf_connection servers[PERF_PROCESSES_MAX]; /* by rank */
};

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct perf_connection *server = user;

	server->pending--;
	json_decref(server->reply);
	server->reply = status == 0 ? json_loadb(reply->data, reply->len_bytes, 0, NULL) : NULL;
	server->status = status == -WEFT_EAGAIN ? -WEFT_EBUSY : status;
	if (status == 0 && !json_is_object(server->reply))
		server->status = -WEFT_EPROTO;
	else if (json_object_get(server->reply, "error"))
		server->status = flag_field(server->reply, "busy") ? -WEFT_EBUSY : -WEFT_EIO;
}

static void request(struct perf_control *control, struct perf_connection *server, const json_t *command,
		    uint64_t deadline_ns)
{
	char *text = json_dumps(command, JSON_COMPACT);
	int rc = -WEFT_ENOMEM;

	while (text && (rc = weft_request(server->sender, text, strlen(text), deadline_ns, on_reply, server, NULL)) ==
			       -WEFT_EAGAIN) {
		if (weft_sender_status(server->sender) < 0 || perf_now() >= deadline_ns) {
			rc = -WEFT_EPEERRESET;
			break;
		}
		weft_worker_turn(control->side->worker, perf_now() + RETRY_NS);
	}
	free(text);
	server->pending += rc == 0;
	server->status = rc ?: -WEFT_EAGAIN;
}

static int explain(const struct perf_connection *server)
{
	const char *where = server->member ?: *server->at.address ? server->at.address : server->at.name;
	char reason[256];

	if (server->status == 0)
		return 0;
	if (*to_ascii(text_field(server->reply, "error"), reason, sizeof reason))
		return weft_set_error(-server->status, "the server at %s: %s", where, reason);
	return weft_set_error(-server->status, "the server at %s has left or died, or cannot be reached: %s", where,
			      weft_error_text(server->status));
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct perf_connection *server = user;

	(void)sender;
	(void)cause;
	server->is_started &= event != WEFT_SENDER_LOST;
	server->has_no_channel = event == WEFT_SENDER_WAITING;
}

static int open_sender(struct perf_control *control, struct perf_connection *server)
{
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_sender,
					.wait_for_peer = true,
					.user = server};
	struct perf_side *side = control->side;
	int rc = 0;

	weft_sender_close(&server->sender);
	server->has_no_channel = false;
	/* A plain test's senders give only the name, and must share our link. */
	if (!side->opts->traffic)
		rc = weft_node_set_peer(side->node, server->at.name, server->at.address);
	else if (*server->at.address)
		opts.addresses = server->at.address;
	return rc ?: weft_sender_open(side->worker, control->channel, server->at.name, &opts, &server->sender);
}

/* A node that is called by another name tells its own, so --to needs none. */
static int connect_to(struct perf_control *control, struct perf_connection *server, uint64_t deadline_ns)
{
	const struct perf_opts *opts = control->side->opts;
	int rc = open_sender(control, server);

	while (rc == 0 && (rc = weft_sender_wait(server->sender, perf_now() + PERF_MS)) == -WEFT_ETIMEDOUT) {
		const char *name = server->member ? NULL : weft_sender_stranger(server->sender);

		if (server->member && perf_now() >= deadline_ns)
			return weft_set_error(WEFT_ETIMEDOUT,
					      "no connection to %s at %s: check the network and the firewall",
					      server->member, server->at.address);
		if (server->has_no_channel && strcmp(server->at.name, PERF_SERVER) != 0)
			return weft_set_error(WEFT_ECONNREFUSED,
					      "at that address there is \"%s\", not `weft perf serve`",
					      server->at.name);
		if (server->has_no_channel)
			return weft_set_error(WEFT_ENOTSUP,
					      "the server at %s is for one plain test: start `weft perf serve` there",
					      server->at.address);
		if (perf_now() >= deadline_ns)
			return weft_set_error(
				WEFT_ETIMEDOUT,
				"nobody answers at that address (%s): is `weft perf serve` or `weft perf %s "
				"--listen ADDRESS` running there, with the same security, and do packets get through?",
				server->at.address, opts->test_apart ?: "TEST");
		if (name)
			snprintf(server->at.name, sizeof server->at.name, "%s", name);
		rc = name ? open_sender(control, server) : 0;
	}
	return rc;
}

static int start(struct perf_control *control, unsigned int rank)
{
	const struct perf_opts *opts = control->side->opts;
	struct perf_connection *server = &control->servers[rank];
	struct weft_worker *worker = control->side->worker;
	json_t *plan = perf_plan_encode(opts->test_apart, opts, rank);
	uint64_t deadline_ns = perf_now() + BUSY_NS;
	int rc;

	/* A server restarts after each measurement, and we may meet it just as it closes. */
	while ((rc = connect_to(control, server, perf_now() + CONNECT_NS)) == 0) {
		request(control, server, plan, WEFT_NEVER);
		while (server->status == -WEFT_EAGAIN)
			weft_worker_turn(worker, WEFT_NEVER);
		rc = explain(server);
		if ((rc != -WEFT_EBUSY && rc != -WEFT_ECLOSED && rc != -WEFT_EPEERRESET) || perf_now() >= deadline_ns)
			break;
		for (uint64_t until_ns = perf_now() + RETRY_NS; perf_now() < until_ns;)
			weft_worker_turn(worker, until_ns);
	}
	json_decref(plan);
	server->is_started = rc == 0;
	server->gives_samples = flag_field(server->reply, "samples");
	return rc;
}

static int start_agent(struct perf_control *control, unsigned int rank)
{
	struct perf_connection *server = &control->servers[rank];
	const struct cluster *cluster = &control->side->cluster;
	const struct perf_opts *opts = control->side->opts;
	json_t *output = NULL;
	int rc;

	server->member = opts->to[rank - 1];
	if (strcmp(server->member, control->side->member) == 0)
		return weft_set_error(WEFT_ENOENT, "%s is this host: name another, or leave out --to", server->member);
	rc = perf_agent_start(cluster, server->member, opts, json_pack("{ss}", "role", "server"))
		     ?: perf_agent_wait(cluster, server->member, opts->id, &output);
	if (rc < 0)
		return rc;
	to_ascii(text_field(output, "name"), server->at.name, sizeof server->at.name);
	to_ascii(text_field(output, "address"), server->at.address, sizeof server->at.address);
	json_decref(output);
	rc = start(control, rank);
	if (rc < 0)
		perf_agent_stop(cluster, server->member, opts->id);
	return rc;
}

int perf_control_open(struct perf_side *side, const struct perf_address *started)
{
	const struct perf_opts *opts = side->opts;
	struct perf_control *control = calloc(1, sizeof *control);
	int rc;

	if (!control)
		return weft_set_error(WEFT_ENOMEM, "no memory for the control connections");
	side->control = control;
	control->side = side;
	control->ranks = started ? opts->processes : opts->to_count + 1;
	rc = weft_channel_open(side->node, PERF_CONTROL_CHANNEL, NULL, &control->channel);
	for (unsigned int rank = 1; rank < control->ranks && rc == 0; rank++) {
		struct perf_address *at = &control->servers[rank].at;

		*at = started ? started[rank] : (struct perf_address){.name = PERF_SERVER};
		if (!started)
			snprintf(at->address, sizeof at->address, "%s", opts->to[rank - 1]);
		for (char *comma = at->address; (comma = strchr(comma, ','));)
			*comma = '+';
		rc = opts->by_name ? start_agent(control, rank) : start(control, rank);
	}
	return rc;
}

static bool is_pending(const struct perf_control *control)
{
	for (unsigned int rank = 1; rank < control->ranks; rank++)
		if (control->servers[rank].pending)
			return true;
	return false;
}

/* Waits until the servers have closed, so that our next measurement meets their successors. */
static void send_end(struct perf_control *control, const char *error)
{
	json_t *end = json_pack("{s:s, s:s*}", "command", "end", "error", error);
	uint64_t deadline_ns = perf_now() + END_NS;

	for (unsigned int rank = 1; rank < control->ranks; rank++)
		if (control->servers[rank].is_started)
			request(control, &control->servers[rank], end, deadline_ns);
	for (unsigned int rank = 1; rank < control->ranks; rank++)
		while (control->servers[rank].is_started && perf_now() < deadline_ns)
			weft_worker_turn(control->side->worker, deadline_ns);
	json_decref(end);
}

void perf_control_close(struct perf_side *side, int status)
{
	struct perf_control *control = side->control;
	char error[512];

	if (!control)
		return;
	to_ascii(weft_last_error(), error, sizeof error);
	send_end(control, status < 0 ? error : NULL);
	weft_channel_close(&control->channel);
	while (is_pending(control)) /* the callbacks refer to control */
		weft_worker_poll(side->worker);
	for (unsigned int rank = 1; rank < control->ranks; rank++) {
		while (control->servers[rank].pending_samples)
			weft_worker_poll(side->worker);
		json_decref(control->servers[rank].sample);
		json_decref(control->servers[rank].reply);
	}
	free(control);
	side->control = NULL;
	if (status < 0)
		weft_set_error(-status, "%s", error);
}

const char *perf_control_name(const struct perf_control *control, unsigned int rank)
{
	return control->servers[rank].at.name;
}

json_t *perf_control_peers(const struct perf_control *control)
{
	json_t *peers = json_pack("[{s:s}]", "name", weft_node_name(control->side->node));

	for (unsigned int rank = 1; rank < control->ranks; rank++)
		json_array_append_new(peers, json_pack("{s:s*, s:s, s:s}", "member", control->servers[rank].member,
						       "name", control->servers[rank].at.name, "address",
						       control->servers[rank].at.address));
	return peers;
}

void perf_control_send(struct perf_control *control, const json_t *command)
{
	for (unsigned int rank = 1; rank < control->ranks; rank++)
		request(control, &control->servers[rank], command, WEFT_NEVER);
}

int perf_control_status(const struct perf_control *control)
{
	for (unsigned int rank = 1; rank < control->ranks; rank++)
		if (control->servers[rank].status < 0 && control->servers[rank].status != -WEFT_EAGAIN)
			return explain(&control->servers[rank]);
	return is_pending(control) ? -WEFT_EAGAIN : 0;
}

int perf_control_call(struct perf_control *control, json_t *command)
{
	int rc;

	perf_control_send(control, command);
	json_decref(command);
	while ((rc = perf_control_status(control)) == -WEFT_EAGAIN)
		weft_worker_turn(control->side->worker, WEFT_NEVER);
	return rc;
}

json_t *perf_control_reply(const struct perf_control *control, unsigned int rank)
{
	return control->servers[rank].reply;
}

bool perf_control_has_feature(const struct perf_control *control, const char *feature)
{
	for (unsigned int rank = 1; rank < control->ranks; rank++)
		if (!flag_field(control->servers[rank].reply, feature))
			return false;
	return true;
}

static void on_sample(struct weft_rx *reply, int status, void *user)
{
	struct perf_connection *server = user;

	server->pending_samples--;
	json_decref(server->sample);
	server->sample = status == 0 ? json_loadb(reply->data, reply->len_bytes, 0, NULL) : NULL;
}

void perf_control_request_samples(struct perf_control *control, bool with_nics)
{
	const char *text = with_nics ? "{\"command\":\"sample\",\"nics\":true}" : "{\"command\":\"sample\"}";

	for (struct perf_connection *server = control->servers + 1; server < control->servers + control->ranks;
	     server++)
		if (server->gives_samples && server->is_started)
			server->pending_samples += weft_request(server->sender, text, strlen(text), perf_now() + END_NS,
								on_sample, server, NULL) == 0;
}

bool perf_control_take_samples(struct perf_control *control, json_t **samples)
{
	bool has_all = true;

	for (unsigned int rank = 1; rank < control->ranks; rank++) {
		struct perf_connection *server = &control->servers[rank];

		has_all &= !server->pending_samples;
		if (!json_object_get(server->sample, "time_ns"))
			continue;
		json_decref(samples[rank]);
		samples[rank] = server->sample;
		server->sample = NULL;
	}
	return has_all;
}

void perf_control_cipher(const struct perf_control *control, struct perf_result *result)
{
	if (control->ranks > 1)
		perf_result_cipher(result, control->servers[1].sender);
}

int perf_control_describe(struct perf_control *control, struct perf_result *result)
{
	int rc = perf_control_call(control, json_pack("{s:s}", "command", "describe"));

	for (unsigned int rank = 1; rank < control->ranks && rc == 0; rank++) {
		json_t *host = control->servers[rank].reply;

		json_object_set_new(host, "address", json_string(control->servers[rank].at.address));
		json_array_append(json_object_get(result->details, "hosts"), host);
	}
	return rc;
}
