/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The network, the disks and the store of replication_sim.c.
 */
#include "replication_sim.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

struct world world;
struct totals totals;

void fail(const char *condition, const char *function)
{
	printf("seed %" PRIu64 " at %" PRIu64 " ms, in %s: violated: %s\n", world.seed, world.now_ns / 1000000,
	       function, condition);
	exit(1);
}

unsigned int draw(uint64_t bound)
{
	world.random = world.random * UINT64_C(6364136223846793005) + 1;
	return (unsigned int)((world.random >> 33) % bound);
}

bool strikes(unsigned int one_in)
{
	return world.is_faulty && draw(one_in) == 0;
}

struct message_faults *faults_of(uint16_t block)
{
	return &world.faults[world.records[block].publisher][world.records[block].sequence];
}

void destroy_block(struct node *node, uint64_t at)
{
	unsigned int others = 0;

	FOR_EACH_RECORDER(other)
		others += other != node && other->blocks[at] == node->blocks[at];
	world.records[node->blocks[at]].is_destroyed |= !others;
	faults_of(node->blocks[at])->damaged++;
	node->blocks[at] = 0;
}

static void post(struct packet packet)
{
	packet.due_ns += world.now_ns + (uint64_t)STEP_NS * (strikes(packet.kind == PROPOSAL ? 3 : 30) ? draw(300) : 0);
	if (world.packet_count < PACKETS && !strikes(20))
		world.packets[world.packet_count++] = packet;
}

static void broadcast(void *user, const struct replica_status *status)
{
	const struct node *from = user;
	struct replica_status sent = *status;

	if (world.is_serial)
		sent.flags &= ~(uint64_t)(REPLICA_PIPELINING | REPLICA_DAMAGED_TAIL);
	FOR_EACH_RECORDER(to)
		if (to != from && to->side == from->side && !from->has_lost_power)
			post((struct packet){STATUS, .to = to->id, .status = sent});
}

static bool read_range(void *user, uint64_t recorder, struct replica_range *range, uint64_t limit)
{
	const struct node *node = user;

	(void)recorder;
	for (range->first = range->from; range->first < limit && !node->blocks[range->first];)
		range->first++;
	for (range->to = range->first; range->to < MIN(limit, range->first + RANGE_BLOCKS) && node->blocks[range->to];)
		if (++range->to > node->replica.log.commit && range->kind == REPLICA_FETCH_TAIL)
			break;
	return true;
}

static void send_range(void *user, uint64_t recorder, const struct replica_range *range)
{
	struct node *from = user;
	struct packet packet = {RANGE, .to = recorder, .range = *range};

	memcpy(packet.blocks, from->blocks + range->first, (range->to - range->first) * sizeof *packet.blocks);
	if (world.seed % 3 == 0 && range->first < range->to && strikes(3)) { /* the copy in flight may be the last */
		destroy_block(from, range->to - 1);
		packet.due_ns = (uint64_t)STEP_NS * draw(100);
	}
	FOR_EACH_RECORDER(to)
		if (to->id == recorder && to->side == from->side && !from->has_lost_power)
			post(packet);
}

bool forward_block(void *user, uint64_t recorder, const struct replica_range *range, const void *block)
{
	const struct node *from = user;

	FOR_EACH_RECORDER(to)
		if (to->id == recorder && to->side == from->side)
			post((struct packet){RANGE, .to = recorder, .range = *range,
					     .blocks = {*(const uint16_t *)block}});
	return true;
}

/* The power may fail before any write, and so between any two. */
static bool may_write(struct node *node)
{
	node->has_lost_power |= strikes(400);
	return !node->has_lost_power && !node->has_bad_disk;
}

/* The power fails before the sync, so each block of the write may be torn. */
static void tear_range(struct node *node, const struct replica_range *range, const uint16_t *blocks)
{
	node->has_lost_power = true;
	for (uint64_t at = range->first; at < range->to; at++) {
		node->is_torn[at] = draw(2);
		node->blocks[at] = node->is_torn[at] ? 0 : blocks[at - range->first];
		totals.torn += node->is_torn[at];
	}
	node->end = MAX(node->end, range->to); /* the replica sees it after its restart */
}

bool write_range(void *user, const struct replica_range *range, const void *blocks)
{
	struct node *node = user;

	if (!world.is_serial && !node->has_lost_power && !node->has_bad_disk && strikes(150)) {
		tear_range(node, range, blocks);
		return false;
	}
	for (uint64_t at = range->first; at < range->to; at++) {
		if (!may_write(node))
			return false;
		node->blocks[at] = ((const uint16_t *)blocks)[at - range->first];
		node->is_torn[at] = false;
		node->replica.log.end = node->end = MAX(node->end, at + 1);
		if (world.records[node->blocks[at]].is_checkpoint)
			node->replica.checkpoint = MAX(node->replica.checkpoint, at);
	}
	totals.repairs += range->kind == REPLICA_FETCH_HOLE;
	return true;
}

/* As a recorder reads its log at a start. */
void scan(struct node *node)
{
	memset(node->progress, 0, sizeof node->progress);
	node->replica.checkpoint = 0;
	for (uint64_t at = node->start, intact_end = at; at <= node->end; at++) {
		const struct record *record = &world.records[node->blocks[at]];

		node->scanned[at] = node->blocks[at];
		if (!node->blocks[at] && at < node->end)
			continue;
		weft__replication_add_hole(&node->replica, intact_end, at);
		intact_end = at + 1;
		node->progress[record->publisher] = MAX(node->progress[record->publisher], record->sequence);
		for (size_t i = 0; record->is_checkpoint && i < PUBLISHERS; i++)
			node->progress[i] = MAX(node->progress[i], record->progress[i]);
		node->replica.checkpoint = record->is_checkpoint ? at : node->replica.checkpoint;
	}
}

static bool set_end(void *user, uint64_t start, uint64_t end)
{
	struct node *node = user;

	if (!may_write(node))
		return false;
	CHECK(end < OFFSETS - 1);
	for (uint64_t at = end; at < node->end; at++)
		node->blocks[at] = node->is_torn[at] = 0;
	node->replica.log.start = node->start = node->end ? MIN(node->start, end) : start;
	node->replica.log.end = node->end = end;
	scan(node);
	return true;
}

static bool save(void *user, const struct replica_log *log)
{
	struct node *node = user;

	if (!may_write(node))
		return false;
	node->saved = *log;
	return true;
}

static void propose(void *user, const struct replica_view *view)
{
	const struct node *node = user;

	if (!node->lacks_store && !node->has_lost_power)
		post((struct packet){PROPOSAL, .version = node->replica.config.version, .view = *view});
}

void swap_view(const struct replica_view *view)
{
	if (view->base > world.base) { /* replays will report a loss */
		CHECK(world.has_lost_all);
		world.base = view->base;
		world.restored_base = world.store.view.quorum ? world.restored_base : view->base;
		totals.unclean++;
	}
	totals.elections += view->incarnation && view->epoch != world.store.view.epoch;
	world.store.view = *view;
	world.store.version++;
}

const struct replica_ops model_ops = {broadcast, read_range, send_range, write_range, set_end, save, propose};
