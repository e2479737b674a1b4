/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One side of a test of `weft perf`: its node, its way to the other side, its payload.
 */
#include "common/command.h"
#include "perf/agent.h"

#include "floor.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#define CONNECT_NS UINT64_C(5000000000)

uint64_t perf_sink;

int perf_side_open_node(struct perf_side *side, const struct perf_opts *opts, const char *name, int core)
{
	struct weft_node_opts node_opts;
	int rc;

	memset(side, 0, sizeof *side);
	side->opts = opts;
	if (floor_pin(core) < 0)
		return weft_set_error(weft_error_from_errno(errno), "core %d cannot be used: %s", core,
				      strerror(errno));
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.name = name;
	node_opts.worker_count = 0;
	node_opts.idle = opts->traffic ? WEFT_IDLE_BLOCK : opts->idle; /* the traffic has workers of its own */
	node_opts.pages = opts->pages;
	node_opts.linger_ns = opts->linger_ns;
	if (opts->memory_max_bytes)
		node_opts.memory_max_bytes = opts->memory_max_bytes;
	if (opts->by_name)
		return perf_agent_join(side, &node_opts);
	perf_network_node(opts, &node_opts);
	rc = weft_node_open(&node_opts, &side->node);
	if (opts->network && (rc == -WEFT_EINVAL || rc == -WEFT_ENODEV || rc == -WEFT_EACCES))
		usage_error("%s", weft_last_error());
	if (rc < 0)
		return rc;
	warn_of_unused_addresses(side->node);
	side->worker = weft_node_worker(side->node, 0);
	return 0;
}

int perf_side_open_channel(struct perf_side *side, const char *peer_name)
{
	const struct perf_opts *opts = side->opts;
	char channel[WEFT_NAME_MAX + 1] = PERF_CHANNEL;
	struct weft_channel_opts channel_opts;
	size_t room_bytes;

	snprintf(side->peer_name, sizeof side->peer_name, "%s", peer_name);
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.max_message_bytes = opts->len_bytes > 1 << 20 ? opts->len_bytes : 1 << 20;
	/* A server answers with as many bytes as a client from elsewhere has sent. */
	room_bytes = opts->networks.listen ? channel_opts.max_message_bytes : opts->len_bytes;
	side->allocation = calloc(1, room_bytes + 8 + WEFT_CACHE_LINE);
	if (!side->allocation)
		return weft_set_error(WEFT_ENOMEM, "no memory for a payload of %zu bytes", opts->len_bytes);
	/* Aligned, so that results do not depend on what was allocated before. */
	side->payload = (unsigned char *)side->allocation + -(uintptr_t)side->allocation % WEFT_CACHE_LINE;
	if (opts->urgent)
		channel_opts.priority = WEFT_PRIORITY_URGENT;
	if (channel_opts.window_bytes < 4 * opts->len_bytes)
		channel_opts.window_bytes = 4 * opts->len_bytes;
	if (opts->test_apart && !side->control && !opts->traffic) /* so that sides of different tests do not meet */
		snprintf(channel, sizeof channel, PERF_CHANNEL ".%s", opts->test_apart);
	return weft_channel_open(side->node, channel, &channel_opts, &side->channel);
}

int perf_side_open(struct perf_side *side, const struct perf_opts *opts, const char *name, const char *peer_name,
		   int core)
{
	return perf_side_open_node(side, opts, name, core) ?: perf_side_open_channel(side, peer_name);
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct perf_side *side = user;

	if (event != WEFT_SENDER_LOST)
		return;
	side->lost = cause < 0 ? cause : -cause;
	snprintf(side->lost_peer, sizeof side->lost_peer, "%s", weft_sender_peer(sender));
}

int perf_explain(const struct perf_side *side, int rc)
{
	if (rc >= 0 || !side->lost)
		return rc;
	if (side->lost == -WEFT_EINTR)
		return weft_set_error(WEFT_EINTR, "interrupted");
	return weft_set_error(-side->lost, "\"%s\" has left or died, or nothing gets through to it any more",
			      side->opts->by_name && side->opts->to_count ? side->opts->to[0] : side->lost_peer);
}

int perf_wait(struct perf_side *side)
{
	if (!side->lost)
		weft_worker_turn(side->worker, WEFT_NEVER);
	return perf_explain(side, side->lost);
}

int perf_connect(struct perf_side *side, struct weft_channel *channel, const char *peer, struct weft_sender **out)
{
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_sender,
					.wait_for_peer = true,
					.user = side};
	uint64_t deadline_ns = side->opts->networks.listen ? WEFT_NEVER : perf_now() + CONNECT_NS;
	int rc = weft_sender_open(side->worker, channel, peer, &opts, out);

	if (rc < 0)
		return rc;
	do
		rc = stream_sender_wait(*out, perf_now() + 100 * PERF_MS);
	while (rc == -WEFT_ETIMEDOUT && !side->cancelled && perf_now() < deadline_ns);
	if (rc == -WEFT_ETIMEDOUT && side->opts->test_apart && !side->control)
		return weft_set_error(WEFT_ETIMEDOUT,
				      "the other side runs a different test from %s: give both the same",
				      side->opts->test_apart);
	return rc;
}

int perf_side_connect(struct perf_side *side)
{
	int rc = perf_connect(side, side->channel, side->peer_name, &side->peer) ?: perf_monitor_start(side);

	side->cpu_ns[0] = perf_cpu_ns(0);
	side->cpu_ns[1] = side->peer_pid ? perf_cpu_ns(side->peer_pid) : 0;
	return rc;
}

void perf_side_close(struct perf_side *side)
{
	cluster_disconnect(&side->cluster);
	weft_node_close(&side->node);
	free(side->allocation);
	side->allocation = side->payload = NULL;
}

static void answer_again(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker;
	perf_answer(message->with.pointers[0], message->with.numbers[1]);
}

void perf_answer(struct perf_side *side, size_t len_bytes)
{
	struct weft_message again;

	if (weft_send(side->peer, side->payload, len_bytes) != -WEFT_EAGAIN)
		return;
	again = (struct weft_message){.run = answer_again};
	again.with.pointers[0] = side;
	again.with.numbers[1] = len_bytes;
	weft_worker_post(side->worker, &again);
}

int perf_loan_get(struct perf_side *side, size_t len_bytes, struct weft_loan **out)
{
	int rc;

	while ((rc = weft_loan_get(side->worker, len_bytes, out)) == -WEFT_EAGAIN)
		weft_worker_turn(side->worker, WEFT_NEVER);
	return rc;
}

uint64_t perf_random_id(void)
{
	uint64_t bits;

	if (getrandom(&bits, sizeof bits, 0) < 0)
		exit(command_error("no random number: %s", strerror(errno)));
	return bits >> 16;
}

uint64_t perf_now(void)
{
	return weft_clock_now(weft_clock_real());
}
