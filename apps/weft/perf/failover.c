/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf move`: the best way to a peer breaks in mid stream, and the link goes on by another one: how long from when
 * the break was noticed until the next message arrives. Each message has its number, so that one which is lost, comes
 * twice or out of order ends the test. Two processes: shared memory is cut by the fault driver, and udp goes on; or, with
 * --to, the first of two addresses, which is one of the fault driver.
 *
 * Two hosts have two clocks. So the client takes the time from the break until its last question is answered, less what the
 * server says has passed since that message: too long by the way of one answer, and never too short.
 */
#include "perf/perf.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <weft/log.h>
#include <weft_internal/link_log.h>

#define LIFE_NS UINT64_C(20000000000)
#define AFTER 1000u /* messages that are sent beyond the break */

/* The server's, which the client asks for. */
struct arrivals {
	uint64_t next, wrong;
	uint64_t since_ns; /* the first message came by the other way; 0: none has */
};

static struct arrivals arrivals;
static bool has_moved;
static uint64_t moved_ns;
static bool shm_broke; /* the client's */

/* The worker's own lines; those of the runner say other things. */
static void on_server_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level;
	(void)component;
	(void)user;
	has_moved |= strstr(line, LINK_LOG_RESUMED) != NULL;
}

static void on_client_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	uint64_t *broken_ns = user;

	(void)level;
	(void)component;
	if (!*broken_ns && strstr(line, LINK_LOG_BROKEN))
		*broken_ns = perf_now();
	shm_broke |= strstr(line, LINK_LOG_BROKEN "fault+shm ") != NULL;
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct perf_side *side = user;

	if (rx->is_request) {
		arrivals.since_ns = moved_ns ? perf_now() - moved_ns : 0;
		weft_reply(rx, &arrivals, sizeof arrivals);
		arrivals = (struct arrivals){0}; /* for the next client */
		return;
	}
	if (!arrivals.next) {
		has_moved = false;
		moved_ns = 0;
	}
	perf_sink += perf_read(side, rx->data, rx->len_bytes);
	arrivals.wrong += memcmp(rx->data, &arrivals.next,
				 rx->len_bytes < sizeof arrivals.next ? rx->len_bytes : sizeof arrivals.next) != 0;
	arrivals.next++;
	if (has_moved && !moved_ns)
		moved_ns = perf_now();
}

static int serve(struct perf_side *side)
{
	static struct perf_side own;

	own = *side;
	weft_log_set_sink(on_server_line, WEFT_LOG_INFO, NULL);
	weft_channel_handle(side->channel, on_message, &own);
	return 0;
}

/* Sends until so many have gone by the other way. */
static int stream(struct perf_side *side, const uint64_t *broken_ns, uint64_t *sent)
{
	uint64_t end_ns = perf_now() + LIFE_NS, left = AFTER;

	while (left && perf_now() < end_ns) {
		int rc;

		memcpy(side->payload, sent, sizeof *sent);
		rc = weft_send(side->peer, side->payload, side->opts->len_bytes);
		if (rc == 0) {
			++*sent;
			left -= *broken_ns != 0;
		} else if (rc != -WEFT_EAGAIN) {
			return rc;
		} else {
			weft_worker_turn(side->worker, end_ns);
		}
	}
	return left ? weft_set_error(WEFT_ETIMEDOUT, "the link did not fail over") : 0;
}

struct failover_reply {
	struct arrivals arrivals;
	int status;
	bool is_here;
};

static void on_answer(struct weft_rx *reply, int status, void *user)
{
	struct failover_reply *answer = user;

	answer->status = status;
	answer->is_here = true;
	if (reply && reply->len_bytes == sizeof answer->arrivals)
		memcpy(&answer->arrivals, reply->data, sizeof answer->arrivals);
}

/* What the server has seen: the request comes after all messages. */
static int ask(struct perf_side *side, struct arrivals *out)
{
	struct failover_reply answer = {0};
	uint64_t end_ns = perf_now() + LIFE_NS;
	int rc;

	while ((rc = weft_request(side->peer, "?", 1, end_ns, on_answer, &answer, NULL)) == -WEFT_EAGAIN &&
	       perf_now() < end_ns)
		weft_worker_turn(side->worker, end_ns);
	while (rc == 0 && !answer.is_here)
		weft_worker_turn(side->worker, end_ns);
	*out = answer.arrivals;
	return rc < 0 ? rc : answer.status;
}

static int move_once(struct perf_side *side, struct weft_histogram *gap_ns)
{
	uint64_t broken_ns = 0, sent = 0, passed_ns;
	struct arrivals seen = {0};
	int rc = perf_side_connect(side);

	weft_log_set_sink(on_client_line, WEFT_LOG_WARN, &broken_ns);
	if (rc == 0)
		rc = stream(side, &broken_ns, &sent);
	if (rc == 0)
		rc = ask(side, &seen);
	passed_ns = perf_now() - broken_ns;
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	if (rc < 0)
		return rc;
	if (shm_broke && side->opts->network)
		return weft_set_error(WEFT_EINVAL,
				      "both sides met in shared memory, which broke in place of the network: "
				      "give one of them another WEFT_RUNTIME_DIR");
	if (seen.wrong || seen.next != sent || !seen.since_ns)
		return weft_set_error(WEFT_EIO, "%llu messages were sent, %llu came, %llu of them out of order",
				      (unsigned long long)sent, (unsigned long long)seen.next,
				      (unsigned long long)seen.wrong);
	if (seen.since_ns > passed_ns)
		return weft_set_error(WEFT_EIO,
				      "the link had moved before the break: it did not start at its first address");
	weft_histogram_record(gap_ns, passed_ns - seen.since_ns);
	return 0;
}

/* One pair of nodes, and one break. */
static int live_and_move(const struct perf_opts *opts, struct weft_histogram *gap_ns)
{
	struct perf_opts server_opts = *opts, client_opts = *opts;
	struct perf_side side = {0};
	struct perf_offer offer;
	char server[64], client[64];
	pid_t child = 0;
	int rc;

	perf_name(server, "server");
	perf_name(client, "client");
	server_opts.beside = client_opts.beside = "udp";
	server_opts.faults = NULL;
	server_opts.linger_ns = 1; /* we acknowledge nothing while we wait for its exit */
	client_opts.driver = "fault+shm";
	rc = perf_network_offer(&server_opts, &offer);
	if (rc == 0)
		rc = perf_child_start(&server_opts, server, client, opts->core_server, serve, &child);
	if (rc < 0)
		return rc;
	rc = perf_network_take(&offer, server, &client_opts);
	if (rc == 0)
		rc = perf_side_open(&side, &client_opts, client, server, opts->core_client);
	if (rc == 0)
		rc = move_once(&side, gap_ns);
	perf_child_stop(child, SIGTERM);
	perf_side_close(&side);
	return rc;
}

/* A new node for each break: a link that has broken often waits long before it goes back. */
static int measure(struct perf_side *side, struct perf_result *result)
{
	struct weft_histogram *gap_ns;
	int rc = perf_distribution(result, "gap_ns", &gap_ns);

	for (unsigned int i = 0; rc == 0 && i < side->opts->count; i++) {
		if (i)
			rc = perf_network_anew(side);
		if (rc == 0)
			rc = move_once(side, gap_ns);
	}
	return rc;
}

static int run(const struct perf_opts *opts, struct perf_result *result)
{
	struct weft_histogram *gap_ns;
	int rc = perf_distribution(result, "gap_ns", &gap_ns);

	if (opts->network)
		return weft_set_error(WEFT_EINVAL,
				      "move over networks is between two processes: see --listen and --to");

	for (unsigned int i = 0; rc == 0 && i < opts->count; i++)
		rc = live_and_move(opts, gap_ns);
	return rc;
}

const struct perf_test perf_move = {
	.name = "move",
	.help = "failover time to a peer's next address",
	.default_len_bytes = 64,
	.max_len_bytes = 65536,
	.default_count = 20,
	.max_count = 1000,
	.over_networks = true,
	.serve = serve,
	.measure = measure,
	.run = run,
};
