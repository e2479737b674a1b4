/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the replicas of a named recording under a virtual clock, with kills, power loss, partitions, lost, damaged and failing
 * disks, retention, changes of the copies and restores of the store. A block is one message and takes one offset.
 * The guarantees are checked after each step. Arguments: the number of seeds, and the first.
 */
#include "replication_sim.h"
#include "seed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { FAULTY_STEPS = 6000, CALM_STEPS = 12000, STEP_NS = 10000000 };

#define CHECK(condition) ((condition) ? (void)0 : fail(#condition, __LINE__))
#define FOR_EACH_RECORDER(each) for (struct node *each = world.nodes; (each) < world.nodes + world.count; (each)++)

static struct world world;

static uint64_t total_messages, total_elections, total_repairs, total_unclean, total_restores;

static void fail(const char *condition, int line)
{
	printf("seed %" PRIu64 " at %" PRIu64 " ms, line %d: violated: %s\n", world.seed, world.now_ns / 1000000, line,
	       condition);
	exit(1);
}

static unsigned int draw(uint64_t bound)
{
	world.random = world.random * UINT64_C(6364136223846793005) + 1;
	return (unsigned int)((world.random >> 33) % bound);
}

static bool strikes(unsigned int one_in)
{
	return world.is_faulty && draw(one_in) == 0;
}

/* ---- the network, the disks and the store ---- */

static void destroy_block(struct node *node, uint64_t at)
{
	unsigned int others = 0;

	FOR_EACH_RECORDER(other)
		others += other != node && other->blocks[at] == node->blocks[at];
	world.records[node->blocks[at]].is_destroyed |= !others;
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

	FOR_EACH_RECORDER(to)
		if (to != from && to->side == from->side && !from->has_lost_power)
			post((struct packet){STATUS, .to = to->id, .status = *status});
}

static bool read_range(void *user, uint64_t recorder, struct replica_range *range, uint64_t limit)
{
	const struct node *node = user;

	(void)recorder;
	for (range->first = range->from; range->first < limit && !node->blocks[range->first];)
		range->first++;
	for (range->to = range->first; range->to < MIN(limit, range->first + RANGE_BLOCKS) && node->blocks[range->to];)
		range->to++;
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

static bool forward_block(void *user, uint64_t recorder, const struct replica_range *range, const void *block)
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

static bool write_range(void *user, const struct replica_range *range, const void *blocks)
{
	struct node *node = user;

	for (uint64_t at = range->first; at < range->to; at++) {
		if (!may_write(node))
			return false;
		node->blocks[at] = ((const uint16_t *)blocks)[at - range->first];
		node->replica.log.end = node->end = MAX(node->end, at + 1);
		if (world.records[node->blocks[at]].is_checkpoint)
			node->replica.checkpoint = MAX(node->replica.checkpoint, at);
	}
	total_repairs += range->kind == REPLICA_FETCH_HOLE;
	return true;
}

/* As a recorder reads its log at a start. */
static void scan(struct node *node)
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
		node->blocks[at] = 0;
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

static void swap_view(const struct replica_view *view)
{
	if (view->base > world.base) { /* replays will report a loss */
		CHECK(world.has_lost_all);
		world.base = view->base;
		total_unclean++;
	}
	total_elections += view->incarnation && view->epoch != world.store.view.epoch;
	world.store.view = *view;
	world.store.version++;
}

/* ---- checks ---- */

static unsigned int holders_of(uint64_t at, const struct node *except)
{
	unsigned int count = 0;

	FOR_EACH_RECORDER(node)
		count += node != except && node->blocks[at] == world.committed[at];
	return count;
}

/* Whether a replay is told that the record is missing, because faults or retention took all its copies. */
static bool is_reported(uint64_t at)
{
	return at < world.base || world.records[world.committed[at]].is_destroyed;
}

static void learn_commit(uint64_t at, uint16_t block)
{
	const struct record *record = &world.records[block];
	uint16_t *offset = &world.offsets[record->publisher][record->sequence];

	world.committed[at] = block;
	if (at < world.base)
		return;
	CHECK(!*offset || is_reported(MIN(*offset - 1u, at))); /* once */
	if (*offset && *offset > world.base)
		world.is_repeated[MIN(*offset - 1u, at)] = true;
	CHECK(offset[-1] <= at || world.base || record->is_destroyed); /* in order */
	*offset = (uint16_t)(at + 1);
}

static void check(const struct node *node)
{
	const struct log_replica *replica = &node->replica;

	for (uint64_t at = node->start; at < replica->log.commit; at++) {
		uint16_t block = node->blocks[at]
					 ?: node->led_epoch == replica->log.config.view.epoch ? node->scanned[at]
											      : 0;

		if (block && !world.committed[at])
			learn_commit(at, block);
		CHECK(!node->blocks[at] || (node->blocks[at] == world.committed[at] && !world.is_repeated[at]));
	}
	world.commit = MAX(world.commit, replica->log.commit);
	for (uint64_t at = world.commit - MIN(world.commit, RETAINED - 1); at < world.commit; at++)
		CHECK(!world.committed[at] || is_reported(at) || holders_of(at, NULL));
	if (replica_leads(replica) && replica_has_view(&world.store) &&
	    replica->config.view.epoch == world.store.view.epoch)
		CHECK(node->end >= world.commit);
	if (node->is_reading && weft__replication_is_current(replica))
		CHECK(replica->log.commit >= node->read_floor);
	CHECK(replica->role != REPLICA_DIVERGED);
}

/* ---- a recorder ---- */

static void start(struct node *node)
{
	static const struct replica_ops ops = {broadcast, read_range, send_range, write_range, set_end, save, propose};

	weft__replication_fini(&node->replica);
	node->replica = (struct log_replica){&ops, node, node->id, ++world.last_id << 40, .log = node->saved};
	node->replica.log.start = node->start;
	node->replica.log.end = node->end;
	node->is_up = true;
	node->has_lost_power = node->is_reading = false;
	scan(node);
}

static void acknowledge(struct node *node, unsigned int publisher)
{
	unsigned int sequence = node->taken[publisher], reached = 0;
	uint64_t end = world.offsets[publisher][sequence];

	if (sequence <= world.acknowledged[publisher] || strikes(3))
		return;
	FOR_EACH_RECORDER(other)
		reached += other->end >= end;
	CHECK(reached >= world.least_copies);
	world.acknowledged[publisher] = sequence;
	total_messages++;
}

/* A publisher sends its first unacknowledged message to every replica that believes itself the primary. */
static void take_message(struct node *node)
{
	unsigned int publisher = draw(PUBLISHERS), sequence;
	struct record *record = &world.records[world.record_count + 1];

	if (node->led_epoch != node->replica.log.config.view.epoch) {
		scan(node);
		if (!weft__replication_end_recovery(&node->replica))
			return;
		memset(node->taken, 0, sizeof node->taken);
		node->led_epoch = node->replica.log.config.view.epoch;
	}
	acknowledge(node, publisher);
	sequence = world.acknowledged[publisher] + 1;
	if (sequence > node->progress[publisher]) {
		*record = (struct record){publisher, sequence, .is_checkpoint = node->end % SEGMENT == 0};
		memcpy(record->progress, node->progress, sizeof record->progress);
		weft__replication_forward(&node->replica, node->end + 1, forward_block,
					  &(uint16_t){(uint16_t)(world.record_count + 1)});
		node->replica.is_disk_failing = !write_range(node,
							     &(struct replica_range){.first = node->end,
										     .to = node->end + 1},
							     &(uint16_t){(uint16_t)(world.record_count + 1)});
		world.record_count += node->replica.forwarded_end > node->end; /* only backups have the record */
		if (node->replica.is_disk_failing)
			return;
		node->scanned[node->end - 1] = (uint16_t)++world.record_count;
		node->progress[publisher] = sequence;
	}
	node->taken[publisher] = sequence;
}

static void deliver(struct node *node)
{
	unsigned int kept = 0;

	for (struct packet *packet = world.packets; packet < world.packets + world.packet_count; packet++) {
		if (packet->due_ns > world.now_ns ||
		    (packet->to != node->id && replica_is_listed(world.store.recorders, packet->to))) {
			if (packet != &world.packets[kept++])
				world.packets[kept - 1] = *packet;
			continue;
		}
		if (packet->kind == PROPOSAL && packet->version == world.store.version)
			swap_view(&packet->view);
		else if (packet->kind == STATUS && packet->to == node->id && node->is_up)
			weft__replication_receive_status(&node->replica, &packet->status);
		else if (packet->kind == RANGE && packet->to == node->id && node->is_up)
			weft__replication_receive_range(&node->replica, &packet->range, packet->blocks);
	}
	world.packet_count = kept;
}

static void step(struct node *node, bool publishes)
{
	struct log_replica *replica = &node->replica;

	weft__replication_set_time(replica, world.now_ns += STEP_NS);
	if (node->is_up && !node->lacks_store && !strikes(2)) {
		weft__replication_configure(replica, &world.store);
		if (draw(20) == 0) {
			weft__replication_probe(replica);
			node->is_reading = true;
			node->read_floor = world.commit;
		}
	}
	deliver(node);
	if (!node->is_up)
		return;
	if (publishes && replica_may_append(replica) && !node->has_lost_power)
		take_message(node);
	weft__replication_poll(replica);
	check(node);
	if (!replica_leads(replica))
		node->led_epoch = 0;
	if (draw(10) == 0)
		node->saved.commit = replica->log.commit;
	while (node->start + RETAINED < replica->log.commit) {
		node->blocks[node->start] = 0;
		replica->log.start = ++node->start;
	}
	node->is_up = !node->has_lost_power;
}

/* ---- faults ---- */

/* The operator forgets the recorder, and starts one with an empty disk. */
static void replace_disk(struct node *node)
{
	const struct replica_view *view = &world.store.view;
	uint64_t lost = replica_has_view(&world.store) ? 0 : REPLICAS_MAX;

	for (size_t i = 0; i < REPLICAS_MAX && view->in_sync[i]; i++)
		lost += view->in_sync[i] == node->id || !replica_is_listed(world.store.recorders, view->in_sync[i]);
	if (lost >= view->quorum && !world.may_lose_all)
		return;
	world.has_lost_all |= lost >= view->quorum;
	world.least_copies = 0;
	for (uint64_t at = node->start; at < node->end; at++)
		destroy_block(node, at);
	node->start = node->end = 0;
	node->saved = (struct replica_log){0};
	world.store.recorders[node - world.nodes] = node->id = ++world.last_id;
	world.store.version++;
	start(node);
}

static void restore_store(void)
{
	world.store.view = world.backup.view;
	world.store.copies = world.backup.copies;
	world.store.cluster++;
	world.store.version++;
	/* A forgotten recorder may have seen a later view than the others. */
	FOR_EACH_RECORDER(node)
		world.has_lost_all |= !node->saved.config.version ||
				      memcmp(node->saved.config.recorders, world.store.recorders,
					     sizeof world.store.recorders) != 0;
	total_restores++;
}

static void disturb(struct node *node)
{
	if (strikes(300)) {
		node->is_up = false;
		FOR_EACH_RECORDER(other)
			if (draw(2))
				weft__replication_peer_exited(&other->replica, node->replica.incarnation);
	}
	if (strikes(3000))
		FOR_EACH_RECORDER(other)
			other->is_up = false;
	if (!node->is_up && draw(30) == 0)
		start(node);
	node->side = node->side ? draw(70) != 0 : strikes(300);
	node->lacks_store = node->lacks_store ? draw(70) != 0 : strikes(300);
	node->has_bad_disk = node->has_bad_disk ? draw(40) != 0 : strikes(1000);
	if (strikes(400) && node->end > node->start)
		destroy_block(node, node->end - 1 - draw(draw(2) ? 2 : RETAINED) % (node->end - node->start));
	if (world.seed % 2 && strikes(1000))
		replace_disk(node);
	/* Nothing could tell of an unclean election once the store and all its voters have lost it. */
	if (strikes(1000) || world.store.view.base > world.backup.view.base)
		world.backup = world.store;
	if (world.seed % 4 < 2 && world.backup.view.identity.id && strikes(1000))
		restore_store();
	if (strikes(1500)) {
		world.store.copies = 1 + draw(world.count);
		world.least_copies = MIN(world.least_copies, world.store.copies);
		world.store.version++;
	}
}

static bool has_converged(void)
{
	FOR_EACH_RECORDER(node) {
		if (node->replica.log.commit != world.commit || !replica_is_listed(world.store.view.in_sync, node->id))
			return false;
		for (uint64_t at = node->start; at < world.commit; at++) {
			if (node->blocks[at] != world.committed[at] && holders_of(at, node)) {
				weft__replication_add_hole(&node->replica, at, at + 1); /* as a replay would */
				return false;
			}
		}
	}
	return true;
}

static void run(uint64_t seed)
{
	unsigned int steps = 0, goal;

	memset(&world, 0, sizeof world);
	world.seed = seed;
	world.random = seed * UINT64_C(0x9e3779b97f4a7c15);
	world.count = 2 + draw(NODES - 1);
	world.may_lose_all = draw(2);
	world.least_copies = 1 + draw(world.count - 1);
	world.store = (struct replica_config){1, 1, world.least_copies, .view.epoch = 1};
	FOR_EACH_RECORDER(node) {
		world.store.recorders[node - world.nodes] = node->id = ++world.last_id;
		start(node);
	}
	for (world.is_faulty = true; steps < FAULTY_STEPS; steps++) {
		disturb(&world.nodes[draw(world.count)]);
		step(&world.nodes[draw(world.count)], true);
	}
	world.is_faulty = false;
	goal = world.acknowledged[0] + 3;
	for (steps = 0; world.acknowledged[0] < goal || !has_converged(); steps++) {
		CHECK(steps < CALM_STEPS);
		disturb(&world.nodes[steps % world.count]);
		step(&world.nodes[steps % world.count], world.acknowledged[0] < goal);
	}
	for (size_t i = 0; i < PUBLISHERS; i++)
		for (unsigned int sequence = 1; sequence <= world.acknowledged[i]; sequence++)
			CHECK(world.offsets[i][sequence] || world.base);
	FOR_EACH_RECORDER(node)
		weft__replication_fini(&node->replica);
}

int main(int argc, char **argv)
{
	uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : 1000,
		 first = argc > 2 ? strtoull(argv[2], NULL, 10) : nth_seed(1);

	for (uint64_t seed = first; seed < first + count; seed++)
		run(seed);
	printf("%" PRIu64 " messages, %" PRIu64 " elections (%" PRIu64 " unclean), %" PRIu64 " repairs, %" PRIu64
	       " restores\n",
	       total_messages, total_elections, total_unclean, total_repairs, total_restores);
	return 0;
}
