/* SPDX-License-Identifier: Apache-2.0 */
#include "channel/fair_queue.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>

/* The unused share that a flow may save up. It puts a light client ahead of any number of busy ones. */
#define BURST_NS UINT64_C(20000000)
#define QUANTUM_NS UINT64_C(50000) /* a flow keeps its turn for so long, so that fast replies are still batched */
#define COST_MIN_NS UINT64_C(1000)
#define OUTLIER_FACTOR 8u
#define AVERAGED 8u

struct weft__fair_flow *weft__fair_flow_new(void)
{
	struct weft__fair_flow *flow = calloc(1, sizeof *flow);

	if (!flow)
		return NULL;
	weft_list_init(&flow->items);
	flow->refs = 1;
	return flow;
}

void weft__fair_flow_put(struct weft__fair_flow *flow)
{
	while (flow && !--flow->refs) {
		struct weft__fair_flow *calls = flow->calls;

		WEFT_DASSERT(!flow->count && !flow->is_in_heap);
		free(flow);
		flow = calls;
	}
}

static bool precedes(const struct weft__fair_flow *a, const struct weft__fair_flow *b)
{
	return a->start_ns != b->start_ns ? a->start_ns < b->start_ns : a->ticket < b->ticket;
}

/* Merges two skew heaps, which need no allocation. */
static struct weft__fair_flow *merge(struct weft__fair_flow *a, struct weft__fair_flow *b)
{
	struct weft__fair_flow *root = NULL, **slot = &root;

	while (a && b) {
		struct weft__fair_flow *first = precedes(a, b) ? a : b;

		b = first == a ? b : a;
		a = first->right;
		first->right = first->left;
		*slot = first;
		slot = &first->left;
	}
	*slot = a ? a : b;
	return root;
}

static uint64_t next_start_ns(const struct weft__fair_queue *queue, const struct weft__fair_flow *flow)
{
	return MAX(flow->finish_ns, queue->virtual_ns - MIN(queue->virtual_ns, BURST_NS));
}

static void insert(struct weft__fair_queue *queue, struct weft__fair_flow *flow)
{
	flow->start_ns = flow->finish_ns = next_start_ns(queue, flow);
	flow->ticket = queue->tickets++;
	queue->heap = merge(queue->heap, flow);
}

void weft__fair_push(struct weft__fair_queue *queue, struct weft__fair_flow *flow, struct weft_list *item)
{
	weft_list_push_back(&flow->items, item);
	queue->flow_count += !flow->count++;
	if (flow->is_in_heap)
		return;
	flow->is_in_heap = true;
	flow->refs++;
	insert(queue, flow);
}

void weft__fair_remove(struct weft__fair_queue *queue, struct weft__fair_flow *flow, struct weft_list *item)
{
	WEFT_DASSERT(flow->count && flow->is_in_heap && queue->flow_count);
	weft_list_remove(item);
	queue->flow_count -= !--flow->count;
}

struct weft_list *weft__fair_peek(struct weft__fair_queue *queue, bool (*may_run)(struct weft_list *item))
{
	struct weft__fair_flow *flow, *skipped = NULL, **last_skipped = &skipped;

	while ((flow = queue->heap)) {
		bool has_had_turn = flow->finish_ns >= flow->start_ns + QUANTUM_NS;

		if (flow->count && !has_had_turn && (!may_run || may_run(flow->items.next)))
			break;
		queue->heap = merge(flow->left, flow->right);
		flow->left = flow->right = NULL;
		if (!flow->count) {
			flow->is_in_heap = false;
			weft__fair_flow_put(flow);
		} else if (has_had_turn) {
			insert(queue, flow);
		} else { /* flows come in ascending order, so their chain is a heap */
			*last_skipped = flow;
			last_skipped = &flow->left;
		}
	}
	queue->heap = merge(queue->heap, skipped);
	return flow ? flow->items.next : NULL;
}

void weft__fair_charge(struct weft__fair_queue *queue, struct weft__fair_flow *flow, uint64_t cost_ns)
{
	uint64_t start_ns = next_start_ns(queue, flow), average_ns;

	/* One preempted handler must not cost a light client many turns. The average soon catches up with real costs. */
	cost_ns = MAX(MIN(cost_ns, OUTLIER_FACTOR * flow->service_ns + BURST_NS), COST_MIN_NS);
	if (!flow->service_ns) /* else a stream of new clients would stop the virtual time, and starve the old ones */
		queue->virtual_ns += cost_ns / (queue->flow_count + 1);
	average_ns = flow->service_ns ?: cost_ns;
	flow->service_ns = average_ns - average_ns / AVERAGED + cost_ns / AVERAGED;
	flow->finish_ns = start_ns + cost_ns;
	queue->max_finish_ns = MAX(queue->max_finish_ns, flow->finish_ns);
	queue->virtual_ns = MAX(queue->virtual_ns, queue->flow_count ? start_ns : queue->max_finish_ns);
}

void weft__fair_release(struct weft__fair_queue *queue)
{
	WEFT_ASSERT(!queue->flow_count);
	(void)weft__fair_peek(queue, NULL);
}
