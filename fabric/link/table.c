/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's links.
 */
#include "link/table.h"

#include "link/connect.h"
#include "link/idle.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/log.h>

static uint64_t hash_of(const struct weft__context *context, const char *peer)
{
	return weft_hash_table_hash(&weft__links(context)->table.by_name, peer, strlen(peer));
}

static struct weft__link *first_named(struct weft_hash_node *node, const char *peer)
{
	for (; node; node = weft_hash_table_next(node)) {
		struct weft__link *link = WEFT_CONTAINER_OF(node, struct weft__link, by_name);

		if (strcmp(link->peer, peer) == 0)
			return link;
	}
	return NULL;
}

struct weft__link *weft__link_first(struct weft__context *context, const char *peer)
{
	return first_named(weft_hash_table_first(&weft__links(context)->table.by_name, hash_of(context, peer)), peer);
}

struct weft__link *weft__link_next(const struct weft__link *link)
{
	WEFT_DASSERT(link->state != WEFT__LINK_DOWN);
	return first_named(weft_hash_table_next(&link->by_name), link->peer);
}

/* ---- allocation ---- */

struct weft__link *weft__link_new(struct weft__context *context, const char *peer)
{
	struct weft__link_table *table = &weft__links(context)->table;
	size_t name_bytes = strlen(peer) + 1, node_len = strcspn(peer, "/");
	size_t len_bytes = offsetof(struct weft__link, peer) + name_bytes + (peer[node_len] ? node_len + 1 : 0);
	struct weft__link *link = calloc(1, len_bytes > sizeof *link ? len_bytes : sizeof *link);

	if (!link)
		return NULL;
	memcpy(link->peer, peer, name_bytes);
	link->peer_node = peer[node_len] ? memcpy(link->peer + name_bytes, peer, node_len) : link->peer;
	link->peer_worker = link->peer + node_len + (peer[node_len] == '/');
	link->context = context;
	link->metrics = weft__context_record(context, WEFT__GROUP_LINK, sizeof *link->metrics, peer);
	weft__link_numbers_init(link);
	weft__link_connect_init(link);
	weft_timer_init(&link->idle.timeout, weft__idle_overdue, link);
	weft_list_init(&link->in_busy);
	weft_list_init(&link->users.senders);
	weft_list_init(&link->lanes.tx_dirty);
	weft_list_init(&link->lanes.rx_dirty);
	weft_list_init(&link->users.replies);
	for (unsigned int i = 0; i < WEFT_PRIORITY_COUNT; i++)
		weft_list_init(&link->users.staged[i]);
	weft_list_push_back(&table->all, &link->in_context);
	weft__node_table_grow(&table->by_name);
	weft_hash_table_insert(&table->by_name, &link->by_name, hash_of(context, peer));
	table->count++;
	return link;
}

struct weft__link *weft__link_new_ended(const struct weft__link *like)
{
	struct weft__link *link = weft__link_new(like->context, like->peer);

	if (!link)
		return NULL;
	link->selector = like->selector;
	weft__link_set_state(link, WEFT__LINK_DOWN);
	link->closing = true;
	return link;
}

void weft__link_free(struct weft__link *link)
{
	struct weft__link_table *table = &weft__links(link->context)->table;
	struct weft_worker *worker = link->context->worker;

	WEFT_DASSERT(!link->promises.waiting && !link->promises.promised && !link->promises.starved_count);
	WEFT_DASSERT(weft_list_empty(&link->users.senders) && !link->users.reply_count && !link->users.call_count);
	weft__link_connect_over(link);
	if (link->connect.is_pending) /* only when the worker closes */
		weft_work_cancel(worker, &link->connect.refused);
	weft_timer_cancel(worker, &link->connect.retry);
	weft_timer_cancel(worker, &link->idle.timeout);
	if (table->next_sampled == &link->in_context)
		table->next_sampled = link->in_context.next;
	weft_list_remove(&link->in_context);
	weft_list_remove(&link->in_busy);
	if (link->state == WEFT__LINK_DOWN)
		weft_list_remove(&link->in_ended);
	else
		weft_hash_table_remove(&table->by_name, &link->by_name);
	table->count--;
	weft__link_numbers_fini(link);
	weft__metrics_close(link->metrics);
	weft__metrics_close(link->path_metrics);
	weft__peer_auth_release(link->peer_auth);
	free(link);
}

void weft__links_reap(struct weft__context *context)
{
	struct weft__link_table *table = &weft__links(context)->table;

	table->reap_due = false;
	WEFT_LIST_FOR_EACH(at, &table->ended) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_ended);

		if (link->held_for || link->users.kept_loans || link->connect.is_pending ||
		    !weft_list_empty(&link->users.senders))
			continue;
		if (link->path)
			link->path->port->driver->disconnect(link->path);
		weft__link_free(link);
	}
}

bool weft__links_init(struct weft__context *context)
{
	struct weft__links *links = weft__links(context);

	weft_list_init(&links->busy);
	weft_list_init(&links->promises.starved);
	weft_list_init(&links->table.all);
	weft_list_init(&links->table.ended);
	weft_timer_init(&links->idle_timer, weft__idle_look, context);
	return weft__node_table_init(context->node, &links->table.by_name);
}

void weft__links_end(struct weft__context *context)
{
	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all)
		weft__link_end(WEFT_CONTAINER_OF(at, struct weft__link, in_context), -WEFT_ECLOSED);
}

void weft__links_fini(struct weft__context *context)
{
	struct weft__links *links = weft__links(context);

	if (context->worker)
		weft_timer_cancel(context->worker, &links->idle_timer);
	WEFT_LIST_FOR_EACH(at, &links->table.all)
		weft__link_free(WEFT_CONTAINER_OF(at, struct weft__link, in_context));
	weft_hash_table_fini(&links->table.by_name, NULL);
}

/* ---- the limit ---- */

/* It only says whether there is news: no order is needed. */
void weft__link_full(struct weft__context *context, const char *peer)
{
	if (!atomic_load_explicit(&weft__links(context)->table.is_full_logged, memory_order_relaxed) &&
	    !atomic_exchange_explicit(&weft__links(context)->table.is_full_logged, true, memory_order_relaxed))
		weft_log(
			WEFT_LOG_WARN, "link",
			"peer %s refused links %u of links_max %u, of which one host gets half of what others leave action raise "
			"links_max (WEFT_LINKS_MAX) or close senders; others are refused silently until there is room",
			peer, __atomic_load_n(&context->stats.links, __ATOMIC_RELAXED), context->node->opts.links_max);
}

void weft__link_room(struct weft__context *context)
{
	if (atomic_load_explicit(&weft__links(context)->table.is_full_logged, memory_order_relaxed))
		atomic_store_explicit(&weft__links(context)->table.is_full_logged, false, memory_order_relaxed);
}

static unsigned int count_open(struct weft__context *context)
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all) {
		const struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);

		count += link->state == WEFT__LINK_UP || link->state == WEFT__LINK_CONNECTING ||
			 link->state == WEFT__LINK_FAILOVER;
	}
	return count;
}

int weft__link_check_count(struct weft__context *context, const char *peer)
{
	unsigned int max = context->node->opts.links_max;

	if (weft__links(context)->table.count < max || count_open(context) < max) {
		weft__link_room(context);
		return 0;
	}
	if (weft__idle_close_one(context))
		return weft_set_error(WEFT_EAGAIN,
				      "no link to \"%s\" yet: all links_max %u are taken, and the least used one "
				      "is being closed; try again",
				      peer, max);
	weft__link_full(context, peer);
	return weft_set_error(WEFT_ENOSPC,
			      "no link to \"%s\": all links_max %u of the worker are in use; raise links_max, "
			      "or close senders",
			      peer, max);
}
