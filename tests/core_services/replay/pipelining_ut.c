/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A primary and a backup under a virtual clock, with publishers that always have a full block. Each recorder does nothing else
 * while it syncs. The same run without REPLICA_PIPELINING in the backup's status stands for a backup of version 0.4.0.
 */
#include "replay/replication/window.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <sys/param.h>

#define MS UINT64_C(1000000)
#define TICK_NS (MS / 10)
#define RUN_NS (10000 * MS)
#define LARGE_SYNC_NS (2 * REPLICA_TIMEOUT_NS)

enum { PRIMARY, BACKUP, QUEUE = 256, BLOCKS = 4096 };

struct conditions {
	uint64_t sync_ns, round_trip_ns, megabits_per_second;
};

struct message {
	uint64_t due_ns;
	struct replica_status status; /* recorder 0: it is a range */
	struct replica_range range;
};

struct recorder {
	struct log_replica replica;
	uint64_t busy_ns;
	struct message inbox[QUEUE];
	unsigned int count;
};

static struct model {
	struct conditions conditions;
	bool is_backup_old;
	uint64_t large_bytes;       /* of each block, which takes the primary LARGE_SYNC_NS; or 0 */
	struct replica_span damage; /* of the primary's log */
	struct recorder recorders[2];
	struct replica_config store;
	struct commit_window window;
	uint64_t now_ns, link_busy_ns, sent_bytes, ends[BLOCKS];
	unsigned int blocks, most_uncommitted, removals;
} model;

static void post(struct recorder *to, const struct message *message)
{
	CU_ASSERT_FATAL(to->count < QUEUE);
	to->inbox[to->count] = *message;
	to->inbox[to->count++].due_ns += model.conditions.round_trip_ns / 2;
}

static void broadcast(void *user, const struct replica_status *status)
{
	bool is_backup = user == &model.recorders[BACKUP];
	struct message message = {model.now_ns, .status = *status};

	if (is_backup && model.is_backup_old)
		message.status.flags &= ~(uint64_t)REPLICA_PIPELINING;
	post(&model.recorders[is_backup ? PRIMARY : BACKUP], &message);
}

static bool read_block(void *user, uint64_t recorder, struct replica_range *range, uint64_t limit)
{
	bool is_damaged = model.damage.start <= range->from && range->from < model.damage.end;

	(void)user, (void)recorder;
	range->first = is_damaged ? model.damage.end : range->from;
	range->to = limit;
	for (unsigned int i = model.blocks; range->first < limit && i > 0 && model.ends[i - 1] > range->first; i--)
		range->to = model.ends[i - 1];
	return true;
}

static void send_range(void *user, uint64_t recorder, const struct replica_range *range)
{
	uint64_t len_bytes = range->to - range->first;

	(void)recorder;
	if (user == &model.recorders[BACKUP]) { /* it lacks a damaged block too */
		post(&model.recorders[PRIMARY], &(struct message){model.now_ns, .range = *range});
		return;
	}
	model.sent_bytes += len_bytes;
	model.link_busy_ns = MAX(model.link_busy_ns, model.now_ns) +
			     len_bytes * 8000 / model.conditions.megabits_per_second;
	post(&model.recorders[BACKUP], &(struct message){model.link_busy_ns, .range = *range});
}

static bool forward(void *user, uint64_t recorder, const struct replica_range *range, const void *block)
{
	(void)block;
	send_range(user, recorder, range);
	return true;
}

static bool write_range(void *user, const struct replica_range *range, const void *blocks)
{
	struct recorder *recorder = user;

	(void)blocks;
	recorder->replica.log.end = range->to;
	recorder->busy_ns = model.now_ns + model.conditions.sync_ns;
	return true;
}

static bool set_end(void *user, uint64_t start, uint64_t end)
{
	struct replica_log *log = &((struct recorder *)user)->replica.log;

	(void)start;
	if (log->end == model.damage.start && end == model.damage.end)
		log->end = end;
	return log->end == end;
}

static bool save(void *user, const struct replica_log *log)
{
	(void)user, (void)log;
	return true;
}

static void propose(void *user, const struct replica_view *view)
{
	(void)user;
	model.removals += model.store.view.in_sync[1] && !view->in_sync[1];
	model.store.view = *view;
	model.store.version++;
}

static void receive(struct recorder *recorder)
{
	unsigned int kept = 0;

	for (const struct message *at = recorder->inbox; at < recorder->inbox + recorder->count; at++) {
		if (at->due_ns > model.now_ns || recorder->busy_ns > model.now_ns)
			recorder->inbox[kept++] = *at;
		else if (at->status.recorder)
			weft__replication_receive_status(&recorder->replica, &at->status);
		else
			weft__replication_receive_range(&recorder->replica, &at->range, NULL);
	}
	recorder->count = kept;
}

static void append(struct recorder *primary)
{
	struct log_replica *replica = &primary->replica;
	uint64_t len_bytes = model.large_bytes ?: commit_window_bytes(&model.window),
		 end = replica->log.end + len_bytes;

	if (!commit_window_has_room(&model.window) ||
	    !(replica_may_append(replica) ? !replica->is_recovering || weft__replication_end_recovery(replica)
					  : weft__replication_may_pipeline(replica)))
		return;
	CU_ASSERT_FATAL(model.blocks < BLOCKS);
	model.ends[model.blocks++] = end;
	weft__replication_announce_write(replica, len_bytes);
	weft__replication_forward(replica, end, forward, NULL);
	write_range(primary, &(struct replica_range){.to = end}, NULL);
	primary->busy_ns += model.large_bytes ? LARGE_SYNC_NS : 0;
	weft__commit_window_push(&model.window, (struct window_block){end, len_bytes, primary->busy_ns});
	model.most_uncommitted = MAX(model.most_uncommitted, model.window.count);
}

static void step(struct recorder *recorder)
{
	struct log_replica *replica = &recorder->replica;
	bool has_synced = recorder->busy_ns == model.now_ns;

	if (recorder->busy_ns > model.now_ns)
		return;
	weft__replication_set_time(replica, model.now_ns);
	weft__replication_configure(replica, &model.store);
	if (has_synced)
		weft__replication_poll(replica);
	receive(recorder);
	if (recorder->busy_ns > model.now_ns)
		return;
	weft__replication_poll(replica);
	if (!replica_leads(replica))
		return;
	while (weft__commit_window_pop(&model.window, replica->log.commit, model.now_ns) >= 0)
		continue;
	append(recorder);
}

static void begin(struct conditions conditions, bool is_backup_old)
{
	static const struct replica_ops ops = {broadcast, read_block, send_range, write_range, set_end, save, propose};

	model = (struct model){conditions, is_backup_old, .store = {1, 1, 2, {1, 2}, .view.epoch = 1}};
	for (uint64_t i = 0; i < 2; i++)
		model.recorders[i].replica = (struct log_replica){&ops, &model.recorders[i], i + 1,
								  .incarnation = i + 1};
}

static void advance(uint64_t duration_ns)
{
	for (uint64_t end_ns = model.now_ns + duration_ns; model.now_ns < end_ns;) {
		model.now_ns += TICK_NS;
		step(&model.recorders[PRIMARY]);
		step(&model.recorders[BACKUP]);
	}
}

/* Returns the megabytes per second that both recorders have written. */
static double run(struct conditions conditions, bool is_backup_old)
{
	const struct replica_log *log = &model.recorders[PRIMARY].replica.log;

	begin(conditions, is_backup_old);
	advance(RUN_NS);
	CU_ASSERT(model.sent_bytes <= log->end); /* no block is sent twice */
	CU_ASSERT(model.removals == 0 && model.store.view.epoch == 2);
	CU_ASSERT(!is_backup_old || model.most_uncommitted == 1);
	CU_ASSERT(log->commit + WINDOW_STEP_BYTES * WINDOW_STEPS_MAX * REPLICA_PIPELINE_MAX >= log->end);
	return (double)model.recorders[BACKUP].replica.log.end * 1e3 / (double)RUN_NS;
}

static double gain(struct conditions conditions)
{
	double serial = run(conditions, true), pipelined = run(conditions, false);

	printf("%.1f MB/s with one block, %.1f MB/s with up to %u ", serial, pipelined, model.most_uncommitted);
	return pipelined / serial;
}

static void four_blocks_cross_a_long_round_trip_together(void)
{
	CU_ASSERT(gain((struct conditions){MS, 40 * MS, 10000}) > 3.5);
	CU_ASSERT(model.most_uncommitted == REPLICA_PIPELINE_MAX);
}

static void the_next_block_travels_during_a_slow_sync(void)
{
	CU_ASSERT(gain((struct conditions){50 * MS, MS / 5, 1000}) > 1.5);
	CU_ASSERT(model.most_uncommitted > 1);
}

static void a_sync_that_is_the_only_delay_gets_no_slower(void)
{
	CU_ASSERT(gain((struct conditions){50 * MS, MS / 5, 100000}) >= 1);
	/* The blocks reach their full size a little later, which costs less than one of the run's 50. */
	CU_ASSERT(gain((struct conditions){200 * MS, MS / 5, 100000}) > 0.98);
}

static void a_slow_link_gets_one_block_at_a_time(void)
{
	CU_ASSERT(gain((struct conditions){MS, MS, 25}) >= 1);
	CU_ASSERT(model.most_uncommitted == 1);
}

static void only_a_large_block_excuses_a_slow_primary(void)
{
	for (int is_large = 0; is_large < 2; is_large++) {
		begin((struct conditions){MS, MS, 10000}, false);
		advance(200 * MS);
		model.large_bytes = is_large ? 60 << 20 : 1 << 20;
		advance(RUN_NS);
		CU_ASSERT((model.store.view.epoch == 2) == is_large);
	}
}

/* The backup says that it lacks the damaged block long before any block reaches it, and each election drops those in flight. */
static void a_new_primary_with_a_damaged_block_does_not_repeat_its_election(void)
{
	enum { LOGGED = 4 };
	struct log_replica *primary = &model.recorders[PRIMARY].replica, *backup = &model.recorders[BACKUP].replica;

	begin((struct conditions){MS, MS, 100}, false);
	for (; model.blocks < LOGGED; model.blocks++)
		model.ends[model.blocks] = (model.blocks + 1) * WINDOW_STEP_BYTES;
	model.damage = (struct replica_span){model.ends[1], model.ends[2]};
	model.store.view = (struct replica_view){{.id = 1}, 1, .epoch = 3, .primary = 1, .quorum = 1, .in_sync = {1}};
	primary->log = (struct replica_log){model.store, model.ends[LOGGED - 1], .end = model.ends[LOGGED - 1]};
	backup->log = (struct replica_log){model.store, model.ends[0], .end = model.ends[0]};
	weft__replication_add_hole(primary, model.damage.start, model.damage.end);
	advance(RUN_NS / 5);
	CU_ASSERT(model.store.view.epoch == 4);
	CU_ASSERT(primary->log.commit > model.ends[LOGGED - 1]);
	weft__replication_fini(primary);
	weft__replication_fini(backup);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(four_blocks_cross_a_long_round_trip_together),
		SUITE_CASE(the_next_block_travels_during_a_slow_sync),
		SUITE_CASE(a_sync_that_is_the_only_delay_gets_no_slower),
		SUITE_CASE(a_slow_link_gets_one_block_at_a_time),
		SUITE_CASE(only_a_large_block_excuses_a_slow_primary),
		SUITE_CASE(a_new_primary_with_a_damaged_block_does_not_repeat_its_election),
	};

	return suite_main("pipelining", cases, SUITE_COUNT(cases), argc, argv);
}
