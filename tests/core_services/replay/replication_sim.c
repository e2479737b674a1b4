/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the replicas of a named recording under a virtual clock, with kills, power loss, torn writes, partitions, lost, damaged
 * and failing disks, retention, changes of the copies and restores of the store. A block is one message and takes one
 * offset. The guarantees are checked after each step. Arguments: the number of seeds, and the first.
 */
#include "replication_sim.h"
#include "seed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { FAULTY_STEPS = 6000, CALM_STEPS = 12000 };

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

/* A message that was never committed passes for a duplicate only if failed disks have destroyed a quorum of its copies. */
static bool is_beyond_repair(unsigned int publisher, unsigned int sequence)
{
	return !world.is_serial && world.faults[publisher][sequence].damaged >= (world.has_had_one_copy ? 1 : 2);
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

/* The store and all disks that knew of this commit are lost, so nothing tells that an earlier block there was replaced. */
static bool is_forgotten(uint64_t at)
{
	return at < world.restored_base && !holders_of(at, NULL);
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
		CHECK(!node->blocks[at] ||
		      (node->blocks[at] == world.committed[at] ? !world.is_repeated[at] : is_forgotten(at)));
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
	weft__replication_fini(&node->replica);
	node->replica = (struct log_replica){&model_ops, node, node->id, ++world.last_id << 40, .log = node->saved};
	node->replica.log.start = node->start;
	node->replica.log.end = node->end;
	node->is_up = true;
	node->has_lost_power = node->is_reading = false;
	scan(node);
}

/* A backup may have the only intact copy, and not know yet that it is committed. */
static bool is_stored(unsigned int publisher, unsigned int sequence, uint64_t commit)
{
	FOR_EACH_RECORDER(node)
		for (uint64_t at = node->start; at < MIN(node->end, commit); at++)
			if (faults_of(node->blocks[at]) == &world.faults[publisher][sequence])
				return true;
	return false;
}

static bool acknowledge(struct node *node, unsigned int publisher)
{
	unsigned int sequence = world.acknowledged[publisher] + 1, reached = 0;
	uint64_t end = world.offsets[publisher][sequence];

	if (sequence > node->taken[publisher] || node->due[publisher][sequence % WINDOW] > node->replica.log.commit ||
	    strikes(3))
		return false;
	CHECK(end || world.base || is_stored(publisher, sequence, node->replica.log.commit) ||
	      is_beyond_repair(publisher, sequence));
	FOR_EACH_RECORDER(other)
		reached += other->end >= end && !(end && other->is_torn[end - 1] && other != node &&
						  !world.faults[publisher][sequence].damaged);
	CHECK(reached >= world.least_copies);
	world.acknowledged[publisher] = sequence;
	totals.messages++;
	return true;
}

static bool append(struct node *node, unsigned int publisher, unsigned int sequence)
{
	const uint16_t block = (uint16_t)(world.record_count + 1);
	const struct replica_range range = {.first = node->end, .to = node->end + 1};
	const struct replica_view *view = &node->replica.config.view;
	struct record *record = &world.records[block];

	if (!replica_may_append(&node->replica) && (node->end - node->replica.log.commit >= REPLICA_PIPELINE_MAX ||
						    !weft__replication_may_pipeline(&node->replica)))
		return false;
	totals.pipelined += node->end > node->replica.log.commit;
	*record = (struct record){publisher, sequence, .is_checkpoint = node->end % SEGMENT == 0};
	memcpy(record->progress, node->progress, sizeof record->progress);
	for (size_t i = 0; i < REPLICAS_MAX && view->in_sync[i]; i++) /* a lost disk counts as a damaged copy */
		faults_of(block)->damaged += !replica_is_listed(world.store.recorders, view->in_sync[i]);
	weft__replication_forward(&node->replica, range.to, forward_block, &block);
	node->replica.is_disk_failing = !write_range(node, &range, &block);
	world.record_count += node->replica.forwarded_end == range.to || node->end == range.to;
	if (node->replica.is_disk_failing)
		return false;
	node->scanned[range.first] = block;
	node->progress[publisher] = sequence;
	return true;
}

/* A publisher sends its unacknowledged messages to every replica that believes itself the primary. */
static void take_message(struct node *node)
{
	unsigned int publisher = draw(PUBLISHERS), sequence;

	if (node->led_epoch != node->replica.log.config.view.epoch) {
		scan(node);
		if (!weft__replication_end_recovery(&node->replica))
			return;
		memset(node->taken, 0, sizeof node->taken);
		node->led_epoch = node->replica.log.config.view.epoch;
	}
	while (acknowledge(node, publisher))
		continue;
	sequence = MAX(world.acknowledged[publisher], world.is_serial ? 0 : node->taken[publisher]) + 1;
	if (sequence > world.acknowledged[publisher] + WINDOW ||
	    (sequence > node->progress[publisher] && !append(node, publisher, sequence)))
		return;
	node->taken[publisher] = sequence;
	node->due[publisher][sequence % WINDOW] = node->end;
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
	bool is_leading;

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
	is_leading = replica_leads(replica) && node->led_epoch == replica->log.config.view.epoch;
	if (publishes && (replica_may_append(replica) || (is_leading && !world.is_serial)) && !node->has_lost_power)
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
	for (size_t i = 0; i < PUBLISHERS; i++) /* nobody can tell which uncommitted messages it had */
		for (unsigned int j = 1; j <= WINDOW; j++)
			world.faults[i][world.acknowledged[i] + j].damaged++;
	memset(node->is_torn, 0, sizeof node->is_torn);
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
	totals.restores++;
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
	/* The first of several uncommitted blocks is damaged, and the power fails. */
	if (!world.is_serial && node->end > node->replica.log.commit + 1 && strikes(100)) {
		destroy_block(node, node->replica.log.commit);
		node->is_up = false;
	}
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
		world.has_had_one_copy |= world.store.copies == 1;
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
	world.has_had_one_copy = world.least_copies == 1;
	world.is_serial = seed % 5 == 4;
	world.store = (struct replica_config){1, 1, world.least_copies, .view.epoch = 1};
	FOR_EACH_RECORDER(node) {
		world.store.recorders[node - world.nodes] = node->id = ++world.last_id;
		start(node);
	}
	for (world.is_faulty = true; steps < FAULTY_STEPS; steps++) {
		disturb(&world.nodes[draw(world.count)]);
		/* A real log never grows by as much as an unclean election skips. */
		step(&world.nodes[draw(world.count)], world.commit + RETAINED < world.base + REPLICA_JUMP);
	}
	world.is_faulty = false;
	goal = world.acknowledged[0] + 3;
	for (steps = 0; world.acknowledged[0] < goal || !has_converged(); steps++) {
		CHECK(steps < CALM_STEPS);
		disturb(&world.nodes[steps % world.count]);
		step(&world.nodes[steps % world.count], world.acknowledged[0] < goal);
	}
	for (unsigned int i = 0; i < PUBLISHERS; i++)
		for (unsigned int sequence = 1; sequence <= world.acknowledged[i]; sequence++)
			CHECK(world.offsets[i][sequence] || world.base || is_beyond_repair(i, sequence));
	FOR_EACH_RECORDER(node)
		weft__replication_fini(&node->replica);
}

int main(int argc, char **argv)
{
	uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : 1000,
		 first = argc > 2 ? strtoull(argv[2], NULL, 10) : nth_seed(1);

	for (uint64_t seed = first; seed < first + count; seed++)
		run(seed);
	printf("%" PRIu64 " messages (%" PRIu64 " pipelined), %" PRIu64 " elections (%" PRIu64 " unclean), %" PRIu64
	       " torn blocks, %" PRIu64 " repairs, %" PRIu64 " restores\n",
	       totals.messages, totals.pipelined, totals.elections, totals.unclean, totals.torn, totals.repairs,
	       totals.restores);
	return 0;
}
