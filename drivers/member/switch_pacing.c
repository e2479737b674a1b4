/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps bulk senders from slowing the small packets of other leaves (decision 0090). A leaf sends only while few of its bursts are
 * on loan, so the queue paces it by returning them late: after each burst, every other leaf that has sent a small packet gets as
 * much of the queue's time as the burst took.
 */
#include "member/switch_private.h"

#include <sys/param.h>

#define ROUND_MAX_NS UINT64_C(2000000)

static struct switch_held *held_at(struct switch_pacing *pacing, unsigned int i)
{
	return &pacing->held[(pacing->first + i) % SWITCH_HELD];
}

static void return_oldest(struct weft_switch_queue *queue)
{
	struct switch_pacing *pacing = &queue->pacing;
	const struct switch_held *held = held_at(pacing, 0);

	if (held->line)
		queue->port->release(held->line->path, held->loan_id);
	pacing->first++;
	pacing->count--;
}

void weft__switch_pace(struct switch_line *line, uint32_t loan_id, uint64_t cost_ns)
{
	struct weft_switch_queue *queue = line->queue;
	struct switch_pacing *pacing = &queue->pacing;

	line->bulk_round = pacing->round;
	if (!pacing->count && !pacing->senders) {
		queue->port->release(line->path, loan_id);
		return;
	}
	if (pacing->count == SWITCH_HELD)
		return_oldest(queue);
	/* A burst during which the thread lost its core says nothing about the cost. */
	*held_at(pacing, pacing->count++) = (struct switch_held){line, loan_id,
								 (uint32_t)MIN(cost_ns, SWITCH_BURST_MAX_NS)};
}

void weft__switch_pacing_turn(struct weft_switch_queue *queue, uint64_t turn_ns)
{
	struct switch_pacing *pacing = &queue->pacing;
	/* Senders come in convoys, so a round that saw few of them only halves the estimate. */
	unsigned int senders = MAX(pacing->senders, pacing->last_senders / 2);
	uint64_t due_ns = (uint64_t)held_at(pacing, 0)->cost_ns * (senders + 1);

	pacing->round_ns += turn_ns;
	if (pacing->round_ns < MIN(due_ns, ROUND_MAX_NS))
		return;
	do
		return_oldest(queue);
	while (!senders && pacing->count);
	pacing->last_senders = senders;
	pacing->senders = 0;
	pacing->round_ns = 0;
	pacing->round++;
}

void weft__switch_pacing_forget(const struct switch_line *line)
{
	struct switch_pacing *pacing = &line->queue->pacing;

	/* Without bulk no round ends, and leaves that come and go would add up. */
	pacing->senders -= pacing->senders && line->counted_round == pacing->round;
	for (unsigned int i = 0; i < pacing->count; i++)
		if (held_at(pacing, i)->line == line)
			held_at(pacing, i)->line = NULL;
}
