/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counters over weeks of virtual time, across restarts and restores, and at their limits.
 */
#include "crdt/compensation.h"
#include "file_v1.h"
#include "replicas.h"
#include "suite.h"

#include <sys/param.h>

static void fill_store(void)
{
	static char value[WEFT_STATE_VALUE_MAX];
	unsigned int count = 0;
	char key[16];

	memset(value, 'v', sizeof value);
	for (size_t len_bytes = sizeof value - 1; len_bytes; len_bytes /= 2) {
		value[len_bytes] = '\0';
		do
			snprintf(key, sizeof key, "%u", count++);
		while (try_write(0, WEFT_STATE_MAP, "map", key, value) == 0);
	}
	heal();
}

static void pass_weeks(unsigned int count)
{
	for (; count; count--) {
		net.now_ns += CRDT_RETENTION_NS;
		run(300);
	}
}

static void increments_count_however_late_they_arrive(void)
{
	reset(suite_seed());
	increment(0, 2);
	increment(2, 20);
	heal();
	partition();
	for (unsigned int host = 0, amount = 1; host < 4; host++, amount *= 10)
		increment(host, amount);
	pass_weeks(60);
	heal();
	for (unsigned int host = 0; host < HOSTS; host++)
		CU_ASSERT_STRING_EQUAL(show(host, "counter", WEFT_STATE_ALL), "1133");
}

static void a_full_store_refuses_a_new_share_and_loses_no_increment(void)
{
	const struct weft_state_item item = {"counter", "", .count = 1, .type = WEFT_STATE_COUNTER};

	reset(suite_seed());
	increment(0, 2);
	increment(2, 20);
	heal();
	fill_store();
	partition();
	for (int week = 0; week < 4; week++) {
		increment(0, 100);
		increment(2, 1000);
		pass_weeks(1);
	}
	CU_ASSERT_EQUAL(weft__crdt_write(at(1), &item), -WEFT_EQUOTA);
	heal();
	CU_ASSERT_STRING_EQUAL(show(1, "counter", WEFT_STATE_ALL), "4422");
	CU_ASSERT_EQUAL(weft__crdt_remove(at(1), "counter", ""), 0);
	increment(1, 4422);
}

/* ---- restarts and restores ---- */

#define FAULT_STEPS 400

static struct crdt_frame back_up(unsigned int host)
{
	struct crdt_frame disk = {0};

	weft__crdt_frame_add_store(&disk, &replicas[host].store);
	seal_as_version_1(&disk, 0);
	return disk;
}

static void load(unsigned int host, struct crdt_frame disk)
{
	size_t valid_bytes;

	CU_ASSERT_EQUAL(weft__crdt_file_load(at(host), disk.data, disk.len_bytes, &valid_bytes), 0);
}

static void restore(unsigned int host, struct crdt_frame disk)
{
	restart(host);
	load(host, disk);
}

static void restart_with_disk(unsigned int host)
{
	struct crdt_frame disk = back_up(host);

	restore(host, disk);
	free(disk.data);
}

static void catch_up(unsigned int host, unsigned int peer)
{
	weft__crdt_sync(at(host), peer + 1, CRDT_CATCH_UP);
	run(100);
	CU_ASSERT(replicas[host].sync.is_done && !replicas[host].sync.is_partial);
}

static int64_t count_at(unsigned int host)
{
	return strtoll(show(host, "counter", WEFT_STATE_ALL), NULL, 10);
}

/* counter_sum of af97b3da, for a store that holds one counter without a base. */
static int64_t released_count_at(unsigned int host)
{
	const struct crdt_record *newer = NULL;
	int64_t sum = 0;

	for (size_t i = replicas[host].store.entries.count; i-- > 0;) {
		const struct crdt_record *entry = replicas[host].store.entries.at[i];

		CU_ASSERT(!entry->value_bytes && entry->epoch < UINT64_MAX);
		if (!newer || newer->dot.replica != entry->dot.replica || newer->epoch != entry->epoch)
			sum += entry->amount;
		newer = entry;
	}
	return sum;
}

static bool is_same_share(const struct crdt_record *a, const struct crdt_record *b)
{
	return a->dot.replica == b->dot.replica && a->epoch == b->epoch;
}

/*
 * What the released reader adds in error: obsolete compensations, and a share's earlier version if a compensation separates it
 * from the later one.
 */
static int64_t released_error_at(unsigned int host)
{
	const struct crdt_store *store = &replicas[host].store;
	const struct crdt_record *newer = NULL, *newer_share = NULL;
	int64_t error = 0;

	for (size_t i = store->entries.count; i-- > 0;) {
		const struct crdt_record *entry = store->entries.at[i];
		bool is_obsolete = crdt_is_compensation(entry) ? !weft__crdt_compensation_counts(store, entry)
							       : newer_share && is_same_share(entry, newer_share);

		if (is_obsolete && !(newer && is_same_share(entry, newer)))
			error += entry->amount;
		newer = entry;
		newer_share = crdt_is_compensation(entry) ? newer_share : entry;
	}
	return error;
}

static void settle(void)
{
	heal();
	run(300); /* for the removal of obsolete compensations */
	heal();
}

static void heal_and_expect(int64_t count)
{
	settle();
	CU_ASSERT_EQUAL(count_at(2), count);
	CU_ASSERT_EQUAL(released_count_at(2), count);
}

static void a_restored_disk_changes_no_sum(void)
{
	for (int restarts = 1; restarts <= 20; restarts += 19) {
		struct crdt_frame disk;

		reset(suite_seed());
		increment(0, 100);
		disk = back_up(0);
		increment(0, 400);
		for (int i = 0; i < restarts; i++) {
			restart_with_disk(0);
			increment(0, 1);
		}
		heal();
		restore(0, disk);
		increment(0, 1000);
		heal_and_expect(1500 + restarts);
		free(disk.data);
	}
}

/* A complete catch-up does not tell a host all that it wrote: here only host 1 has some of it. */
static void a_wiped_host_that_has_caught_up_changes_no_sum(void)
{
	reset(suite_seed());
	increment(0, 1000);
	heal();
	partition();
	for (int64_t amount = 100; amount; amount /= 10) {
		restart(0);
		catch_up(0, net.side[0] ? 1 : 4);
		increment(0, amount);
		restart_with_disk(0);
		catch_up(0, net.side[0] ? 1 : 4);
		increment(0, amount);
		run(10);
		net.side[0] = 0;
	}
	heal_and_expect(1222);
}

static void an_increment_after_a_restart_does_not_undo_a_removal(void)
{
	for (int has_caught_up = 0; has_caught_up < 2; has_caught_up++) {
		reset(suite_seed());
		increment(0, 1000);
		heal();
		restart_with_disk(0);
		if (has_caught_up)
			catch_up(0, 1);
		CU_ASSERT_EQUAL(weft__crdt_remove(at(2), "counter", ""), 0);
		increment(0, 1);
		heal_and_expect(1);
	}
}

/* Host 2, and host 3 if there are two removers, remove a share of 1000 while host 0 adds 1 to it. All end up isolated. */
static void remove_during_increment(unsigned int remover_count)
{
	reset(suite_seed());
	increment(0, 1000);
	heal();
	for (unsigned int host = 0; host < HOSTS; host++)
		net.side[host] = host;
	for (unsigned int i = 0; i < remover_count; i++)
		CU_ASSERT_EQUAL(weft__crdt_remove(at(2 + i), "counter", ""), 0);
	increment(0, 1);
	run(10);
}

/* Gives a host the changes of another, and nothing in return. */
static void deliver(unsigned int from, unsigned int to)
{
	struct crdt_index removed = replicas[from].store.removed_shares;
	struct crdt_frame changes;

	replicas[from].store.removed_shares = (struct crdt_index){0}; /* as in a message to a peer */
	for (size_t i = 0; i < replicas[from].store.entries.count; i++)
		((struct crdt_record *)replicas[from].store.entries.at[i])->conflicts = 0;
	changes = back_up(from);
	replicas[from].store.removed_shares = removed;
	load(to, changes);
	free(changes.data);
}

static void a_removed_amount_comes_back_if_the_remover_loses_its_disk(void)
{
	remove_during_increment(1);
	deliver(2, 3);
	restart(2);
	heal_and_expect(1001);
}

static void the_released_reader_subtracts_once_for_each_remover(void)
{
	for (int are_wiped = 0; are_wiped < 2; are_wiped++) {
		remove_during_increment(2);
		for (unsigned int host = 2; host < 4; host++) {
			deliver(0, host);
			CU_ASSERT_EQUAL(weft__crdt_compensate_all(at(host)), 0);
			deliver(host, 4);
			if (are_wiped)
				restart(host);
		}
		CU_ASSERT(count_at(4) == 1 && released_count_at(4) == -999);
		settle();
		CU_ASSERT(count_at(4) == 1 && released_count_at(4) == (are_wiped ? -999 : 1));
		CU_ASSERT_EQUAL(weft__crdt_remove(at(4), "counter", ""), 0);
		heal_and_expect(0);
	}
}

static void the_released_reader_adds_a_compensation_without_its_share(void)
{
	for (int is_wiped = 0; is_wiped < 2; is_wiped++) {
		remove_during_increment(1);
		deliver(0, 2);
		CU_ASSERT_EQUAL(weft__crdt_compensate_all(at(2)), 0);
		/* Like version 0.4.0, the share's writer does not remember what it removes. */
		CU_ASSERT_EQUAL(weft__crdt_remove(at(0), "counter", ""), 0);
		deliver(0, 4);
		deliver(2, 4);
		CU_ASSERT(count_at(4) == 0 && released_count_at(4) == -1000);
		if (is_wiped)
			restart(2);
		settle();
		CU_ASSERT(count_at(4) == 0 && released_count_at(4) == (is_wiped ? -1000 : 0));
	}
}

enum removers { NO_REMOVERS, REMOVERS_KEEP_DISKS, REMOVERS_LOSE_DISKS };

/* One increment. It counts unless a removal has seen it, or a later one that includes it. */
struct step {
	struct crdt_dot dot;
	int64_t amount;
	struct step *included, *next; /* the adjacent increments of its share, or NULL */
	bool is_removed;
	unsigned int remembered_by; /* a bit for each host that has removed it and still has that disk */
};

static bool holds(unsigned int host, struct crdt_dot dot)
{
	for (size_t i = 0; i < replicas[host].store.entries.count; i++)
		if (memcmp(&((struct crdt_record *)replicas[host].store.entries.at[i])->dot, &dot, sizeof dot) == 0)
			return true;
	return false;
}

static void take_step(unsigned int host, struct step *step, struct step *previous)
{
	const struct crdt_origin *own;

	step->amount = (int64_t)draw(1000) - 300;
	step->included = previous && holds(host, previous->dot) ? previous : NULL;
	if (step->included)
		previous->next = step;
	increment(host, step->amount);
	own = weft__crdt_origin(&replicas[host].store, replicas[host].id);
	step->dot = ((struct crdt_record *)own->entries.at[own->entries.count - 1])->dot;
}

static void remove_steps(unsigned int host, struct step *steps, int count)
{
	for (int i = 0; i < count; i++)
		for (struct step *step = holds(host, steps[i].dot) ? &steps[i] : NULL; step; step = step->included) {
			step->is_removed = true;
			step->remembered_by |= 1u << host;
		}
	(void)weft__crdt_remove(at(host), "counter", ""); /* it may have none */
}

/* Another host gets its changes first, so that only its removed shares are lost with the disk. */
static void replace_disk(unsigned int host, struct crdt_frame disk, struct step *steps)
{
	deliver(host, (host + 1 + draw(HOSTS - 1)) % HOSTS);
	restore(host, disk);
	for (int i = 0; i < FAULT_STEPS; i++)
		steps[i].remembered_by &= ~(1u << host);
}

/* A removed increment can come back only if its share survives and all its removers have lost their disks. */
static bool may_come_back(const struct step *step)
{
	const struct step *last = step;

	while (last->next)
		last = last->next;
	return step->is_removed && !step->remembered_by && !last->is_removed;
}

static void expect_sum(const struct step *steps, enum removers removers)
{
	int64_t sum = 0, below = 0, above = 0;

	for (const struct step *step = steps; step < steps + FAULT_STEPS; step++) {
		sum += step->is_removed ? 0 : step->amount;
		below += may_come_back(step) ? MIN(step->amount, 0) : 0;
		above += may_come_back(step) ? MAX(step->amount, 0) : 0;
	}
	if (removers != REMOVERS_LOSE_DISKS) {
		heal_and_expect(sum);
		return;
	}
	settle();
	CU_ASSERT(count_at(2) >= sum + below && count_at(2) <= sum + above);
	CU_ASSERT_EQUAL(released_count_at(2), count_at(2) + released_error_at(2));
}

static void run_faults(enum removers removers)
{
	struct step steps[FAULT_STEPS] = {0}, *latest[HOSTS] = {0};
	struct crdt_frame backups[HOSTS] = {0};

	net.fault_percent = 20;
	for (int step = 0; step < FAULT_STEPS; step++) {
		unsigned int host = draw(HOSTS), fault = draw(40);
		bool keeps_disk = removers == REMOVERS_KEEP_DISKS && host < 3;

		if (fault < (keeps_disk ? 16 : 10)) {
			restart_with_disk(host);
			latest[host] = NULL;
		} else if (fault < 16) {
			replace_disk(host, draw(2) ? backups[host] : (struct crdt_frame){0}, steps);
			latest[host] = NULL;
		} else if (fault < 18) {
			free(backups[host].data);
			backups[host] = back_up(host);
		} else if (fault < 26) {
			net.side[host] = draw(3);
		} else if (fault < 28 && (keeps_disk || removers == REMOVERS_LOSE_DISKS)) {
			remove_steps(host, steps, step);
		}
		take_step(host, &steps[step], latest[host]);
		latest[host] = &steps[step];
		run(draw(4));
		CU_ASSERT_EQUAL(released_count_at(host), count_at(host) + released_error_at(host));
	}
	expect_sum(steps, removers);
	for (unsigned int host = 0; host < HOSTS; host++)
		free(backups[host].data);
}

static void restarts_restores_partitions_and_removals_keep_the_sum(void)
{
	for (unsigned int i = 0; i < 5; i++) {
		reset(suite_seed() + i);
		run_faults(i == 0 ? NO_REMOVERS : i % 2 ? REMOVERS_KEEP_DISKS : REMOVERS_LOSE_DISKS);
	}
}

/* ---- released hosts, and limits ---- */

static void write_as_version_0_1(const char *value, uint64_t epoch, int64_t amount)
{
	const struct weft_state_item item = {
		"counter", "", value, strlen(value), amount, "h4", .type = WEFT_STATE_COUNTER};
	union crdt_record_buffer buffer;

	CU_ASSERT_EQUAL_FATAL(weft__crdt_encode(&item, &buffer), 0);
	buffer.record.epoch = epoch;
	CU_ASSERT_EQUAL(weft__crdt_commit(at(4), &buffer.record), 0);
}

static void a_base_of_version_0_1_hides_only_the_totals_of_that_version(void)
{
	uint64_t epoch;

	reset(suite_seed());
	epoch = at(0)->time.wall_ns / CRDT_RETENTION_NS;
	increment(0, 1);
	write_as_version_0_1("", epoch, 10);
	write_as_version_0_1("base", epoch + 1, 10);
	write_as_version_0_1("", epoch + 1, 100);
	write_as_version_0_1("", epoch + 2, 1000);
	heal();
	CU_ASSERT_STRING_EQUAL(show(1, "counter", WEFT_STATE_ALL), "1111");
}

static void a_counter_refuses_to_overflow_and_saturates_after_a_merge(void)
{
	struct weft_state_item item = {"counter", "", .count = 1, .type = WEFT_STATE_COUNTER};

	reset(suite_seed());
	increment(0, INT64_MAX);
	increment(1, 5);
	CU_ASSERT_EQUAL(weft__crdt_write(at(0), &item), -WEFT_ERANGE);
	run(300);
	CU_ASSERT_EQUAL(replicas[2].overflows, 1);
	CU_ASSERT_STRING_EQUAL(show(2, "counter", WEFT_STATE_ALL), "9223372036854775807");
	CU_ASSERT_EQUAL(weft__crdt_write(at(2), &item), -WEFT_ERANGE);
	increment(2, -INT64_MAX);
	CU_ASSERT_STRING_EQUAL(show(2, "counter", WEFT_STATE_ALL), "5");
	run(200);
	CU_ASSERT_EQUAL(replicas[2].overflows, 0);
	item.count = -2; /* the sum would fit, but not this host's share */
	CU_ASSERT_EQUAL(weft__crdt_write(at(2), &item), -WEFT_ERANGE);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(increments_count_however_late_they_arrive),
		SUITE_CASE(a_full_store_refuses_a_new_share_and_loses_no_increment),
		SUITE_CASE(a_restored_disk_changes_no_sum),
		SUITE_CASE(a_wiped_host_that_has_caught_up_changes_no_sum),
		SUITE_CASE(an_increment_after_a_restart_does_not_undo_a_removal),
		SUITE_CASE(a_removed_amount_comes_back_if_the_remover_loses_its_disk),
		SUITE_CASE(the_released_reader_subtracts_once_for_each_remover),
		SUITE_CASE(the_released_reader_adds_a_compensation_without_its_share),
		SUITE_CASE(restarts_restores_partitions_and_removals_keep_the_sum),
		SUITE_CASE(a_base_of_version_0_1_hides_only_the_totals_of_that_version),
		SUITE_CASE(a_counter_refuses_to_overflow_and_saturates_after_a_merge),
	};

	return suite_main("crdt_counter", cases, SUITE_COUNT(cases), argc, argv);
}
