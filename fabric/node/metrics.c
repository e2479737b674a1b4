/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the state of a worker, its links and their paths into counter memory. Only messages, bytes, back-pressure and drops
 * are counted in place, which keeps the data path short.
 */
#include "node/metrics.h"

#include "channel/endpoint.h"
#include "channel/sender.h"
#include "node/share.h"
#include "node/worker.h"
#include "path/path.h"

#include <stdio.h>
#include <string.h>
#include <weft/metrics.h>
#include <weft/problem.h>
#include <weft_internal/direct_socket.h>
#include <weft_internal/sender_path.h>

#define LINKS_PER_CALL 16
#define PROBLEM_ROUNDS 64 /* of sampling, which outlast a problem that is not raised again */

static const struct weft__rail *rail_of(const struct weft__link *link)
{
	const struct weft__context *context = link->context;

	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->ports[i] == link->path->port)
			return &context->node->rails[i];
	return NULL;
}

static void open_path_record(struct weft__link *link, const struct weft__rail *rail)
{
	struct weft__context *context = link->context;
	char index[4], address[WEFT_NET_TEXT_MAX + 1] = "";
	const char *labels[] = {
		context->node->name, context->metrics.label, link->peer, index, rail->driver->name, address, NULL};

	snprintf(index, sizeof index, "%u", link->peer_index);
	if (rail->datagrams)
		weft__path_peer_address(link->path, address);
	link->path_metrics = weft__metrics_open(WEFT__GROUP_PATH,
						rail->datagrams ? sizeof *link->path_metrics : sizeof(uint64_t), labels,
						&context->metrics.unused);
	link->path_metrics->info = 1;
}

const char *weft__sender_path(const struct weft_sender *sender, struct weft__path_metrics *out)
{
	struct weft__link *link = sender->link;
	const struct weft__rail *rail = link && link->state == WEFT__LINK_UP ? rail_of(link) : NULL;

	if (rail && rail->datagrams)
		weft__path_sample(link->path, out);
	return rail ? rail->driver->name : NULL;
}

static void sample_link(struct weft__link *link)
{
	const struct weft__rail *rail = link->state == WEFT__LINK_UP ? rail_of(link) : NULL;
	uint64_t staged = link->users.reply_count, unacked = 0, held = 0;

	for (unsigned int id = 0; id < link->lanes.number_count; id++) {
		const struct weft__tx_lane *tx = link->lanes.numbers[id].tx;
		const struct weft__rx_lane *rx = link->lanes.numbers[id].rx;

		if (tx) {
			staged += tx->staged_count;
			unacked += tx->next_sequence - tx->delivered_sequence;
			tx->sender->endpoint->sampled.send_queue += tx->staged_count;
			tx->sender->endpoint->sampled.blocked += tx == tx->sender->lane0 && tx->sender->wants_writable;
		}
		if (rx)
			held += rx->held_messages;
		if (rx && rx->endpoint)
			rx->endpoint->sampled.receive_queue += rx->held_messages;
	}
	link->metrics->send_queue = staged;
	link->metrics->unacked = unacked;
	link->metrics->receive_queue = held;
	if (rail && !link->path_metrics)
		open_path_record(link, rail);
	if (!rail || !rail->datagrams)
		return;
	weft__path_sample(link->path, link->path_metrics);
	if (weft__path_report_relayed(link->path))
		weft__worker_of(link->context)->problem_rounds = PROBLEM_ROUNDS;
}

static const struct weft__link *blocking_link(const struct weft__endpoint *endpoint)
{
	if (!endpoint->sampled.blocked || endpoint->metrics->sent_messages != endpoint->blocked_by.sent_messages)
		return NULL;
	WEFT_LIST_FOR_EACH(at, &endpoint->senders) {
		const struct weft_sender *sender = WEFT_CONTAINER_OF(at, struct weft_sender, in_endpoint);

		if (sender->wants_writable && sender->link && sender->link->state == WEFT__LINK_UP)
			return sender->link;
	}
	return NULL;
}

static void open_blocked_by(struct weft__endpoint *endpoint, const struct weft__link *link)
{
	char pid[12] = "";
	const struct weft_label labels[] = {{"node", link->context->node->name},
					    {"worker", link->context->metrics.label},
					    {"channel", endpoint->channel->name},
					    {"peer", link->peer},
					    {"peer_pid", pid}};
	const struct weft_metric_opts opts = {sizeof opts, "weft_channel_blocked_by",
					      .label_count = sizeof labels / sizeof *labels, .labels = labels};
	struct weft_error_scope scope;

	if (link->path->peer.pid > 0) /* it is on this host */
		snprintf(pid, sizeof pid, "%d", (int)link->path->peer.pid);
	endpoint->blocked_by.incarnation = link->peer_incarnation;
	weft_error_scope_begin(&scope);
	if (weft_metric_open(&opts, &endpoint->blocked_by.series) == 0)
		weft_metric_set(endpoint->blocked_by.series, 1);
	weft_error_scope_end(&scope, 0);
}

static void sample_blocker(struct weft__endpoint *endpoint)
{
	const struct weft__link *link = blocking_link(endpoint);

	endpoint->blocked_by.sent_messages = endpoint->metrics->sent_messages;
	if (!link || link->peer_incarnation != endpoint->blocked_by.incarnation)
		weft_metric_close(&endpoint->blocked_by.series);
	if (link && !endpoint->blocked_by.series)
		open_blocked_by(endpoint, link);
}

static void sample_channels(struct weft__context *context)
{
	WEFT_LIST_FOR_EACH(at, &weft__channels(context)->endpoints.all) {
		struct weft__endpoint *endpoint = WEFT_CONTAINER_OF(at, struct weft__endpoint, in_context);

		endpoint->metrics->send_queue = endpoint->sampled.send_queue;
		endpoint->metrics->receive_queue = endpoint->sampled.receive_queue;
		endpoint->metrics->blocked = endpoint->sampled.blocked;
		sample_blocker(endpoint);
		memset(&endpoint->sampled, 0, sizeof endpoint->sampled);
	}
}

/* Once a segment has been refused, the node has less room left than that segment's size. */
static size_t pool_limit_bytes(const struct weft__context *context, size_t pool_bytes)
{
	size_t max_bytes = context->node->opts.memory_max_bytes, refused_bytes = context->memory.refused_bytes;

	return refused_bytes < max_bytes - pool_bytes ? pool_bytes + refused_bytes : max_bytes;
}

static void sample_queue(struct weft__context *context, struct weft__worker_metrics *values)
{
	struct weft_switch_queue *queue = weft__share_queue(context);
	struct weft_switch_queue_stats stats;

	if (!queue)
		return;
	weft_switch_queue_describe(queue, &stats);
	values->share_tx_bytes = stats.tx_bytes;
	values->share_rx_bytes = stats.rx_bytes;
	values->share_copied_bytes = stats.copied_bytes;
	values->share_handoffs = stats.handoffs;
}

static void sample_worker(struct weft__context *context)
{
	const struct weft_node_stats *stats = &context->stats;
	struct weft__worker_metrics values;
	struct weft_worker_stats worker;
	struct weft_pool_stats pool;

	weft_worker_describe(context->worker, &worker);
	weft_pool_describe(context->pool, &pool);
	values = (struct weft__worker_metrics){
		.busy_ns = weft_worker_busy_ns(context->worker),
		.turns = worker.turns,
		.sleeps = worker.sleeps,
		.links = stats->links,
		.peers_lost = stats->peers_lost,
		.violations = stats->violations,
		.copies = stats->copied_messages,
		.copied_bytes = stats->copied_bytes,
		.loans = stats->lent_messages,
		.lent_bytes = stats->lent_bytes,
		.pool_bytes = pool.total_bytes,
		.pool_used_bytes = pool.total_bytes - pool.free_bytes,
		.pool_misses = pool.misses,
		.pool_limit_bytes = pool_limit_bytes(context, pool.total_bytes),
	};
	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->node->rails[i].datagrams)
			weft__path_port_sample(context->ports[i], &values);
	sample_queue(context, &values);
	weft__metrics_store(weft__worker_of(context)->metrics, &values, sizeof values);
}

static void expire_problems(struct weft__worker *worker)
{
	if (!worker->problem_rounds)
		return;
	worker->problem_rounds--;
	weft_problems_expire();
}

static bool sample(void *user)
{
	struct weft__context *context = user;
	struct weft__link_table *table = &weft__links(context)->table;
	struct weft_list *at = table->next_sampled ?: table->all.next;

	for (unsigned int i = 0; i < LINKS_PER_CALL && at != &table->all; i++, at = at->next)
		sample_link(WEFT_CONTAINER_OF(at, struct weft__link, in_context));
	table->next_sampled = at == &table->all ? NULL : at;
	if (table->next_sampled)
		return true;
	sample_channels(context);
	sample_worker(context);
	expire_problems(weft__worker_of(context));
	return false;
}

int weft__context_metrics_open(struct weft__context *context)
{
	struct weft__worker *worker = weft__worker_of(context);
	int rc = context->node->simulation ? 0 : weft__metrics_start();

	if (rc == -WEFT_EINVAL) /* without memory for metrics the node still works */
		return rc;
	worker->metrics = weft__context_record(context, WEFT__GROUP_WORKER, sizeof *worker->metrics, NULL);
	worker->sampler = (struct weft_sampler){.sample = sample, .user = context};
	weft_worker_add_sampler(context->worker, &worker->sampler);
	return 0;
}

void weft__context_metrics_close(struct weft__context *context)
{
	weft_worker_remove_sampler(context->worker, &weft__worker_of(context)->sampler);
	if (weft__worker_of(context)->problem_rounds) /* other workers raise theirs again */
		weft_problem_clear(WEFT__RELAY_PROBLEM, NULL);
	weft__metrics_close(weft__worker_of(context)->metrics);
}
