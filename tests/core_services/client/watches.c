/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches and lists.
 */
#include "rig.h"
#include "seed.h"

#define WATCHERS 24
#define REVISIONS 400
#define PATHS 5

static const char *const paths[PATHS] = {"a/x", "a/y", "ab", "b/x", "c"};
static const char *const prefixes[] = {"", "a", "a/", "a/x", "b/", "c", "d"};
static char large[100000];

/* Which paths each revision sets, as bits. */
static unsigned int written[REVISIONS + 1];
static struct weft_random dice;

static struct watcher {
	struct weft_config_watch *watch;
	const char *prefix;
	unsigned int place; /* revision * PATHS + path: all before it has been seen */
} watchers[WATCHERS];

static unsigned int next_place(const struct watcher *watcher)
{
	unsigned int place = watcher->place;

	while (place / PATHS <= REVISIONS &&
	       !(written[place / PATHS] >> place % PATHS & 1 &&
		 !strncmp(paths[place % PATHS], watcher->prefix, strlen(watcher->prefix))))
		place++;
	return place;
}

static weft_config_watch_fn check_change;

/* From the past, the present or the future. */
static void replace_a_watcher(void)
{
	struct watcher *watcher = &watchers[weft_random_below(&dice, WATCHERS)];
	uint64_t from = weft__state_revision(rig.member.state) + weft_random_below(&dice, 20);

	from = from > 15 ? from - 15 : 1;
	weft_config_watch_close(&watcher->watch);
	watcher->prefix = prefixes[weft_random_below(&dice, sizeof prefixes / sizeof *prefixes)];
	watcher->place = (unsigned int)from * PATHS;
	OK(weft_config_watch(rig.control, "n", watcher->prefix, from, check_change, watcher, &watcher->watch));
}

static void check_change(int status, const struct weft_config_change *change, void *user)
{
	struct watcher *watcher = user;
	unsigned int place = next_place(watcher);

	OK(status);
	IS(change->entry.revision, place / PATHS);
	OK(strcmp(change->entry.path, paths[place % PATHS]));
	watcher->place = place + 1;
	IS(change->more, next_place(watcher) / PATHS == place / PATHS);
	if (!weft_random_below(&dice, 200))
		replace_a_watcher();
}

static bool all_have_seen_all(void)
{
	for (unsigned int i = 0; i < WATCHERS; i++)
		if (watchers[i].watch && next_place(&watchers[i]) / PATHS <= REVISIONS)
			return false;
	return true;
}

/* Some are longer than a chunk, so that the stream goes back, and breaks, in the middle of a revision. */
static void write_revision(struct weft_control *writer, unsigned int revision)
{
	struct weft_config_op ops[PATHS];
	struct weft_config_txn txn = {"n", .ops = ops};

	memcpy(large, &revision, sizeof revision);
	written[revision] = 1 + (unsigned int)weft_random_below(&dice, (1 << PATHS) - 1);
	for (unsigned int i = 0; i < PATHS; i++)
		if (written[revision] >> i & 1)
			ops[txn.op_count++] =
				(struct weft_config_op){WEFT_CONFIG_SET, paths[i],
							weft_value_bytes(large, revision % 25 ? 4 : sizeof large), 0};
	OK(weft_config_commit(writer, &txn, SOON, NULL));
}

void watches_that_come_and_go_see_each_change_once(void)
{
	struct weft_control *writer;

	rig_begin();
	writer = rig_connect();
	weft_random_seed(&dice, nth_seed(1));
	for (unsigned int revision = 1; revision <= REVISIONS; revision++) {
		write_revision(writer, revision);
		if (revision < WATCHERS || revision % 5 == 0)
			replace_a_watcher();
		if (revision % 100 == 51)
			rig_restart();
		if (revision % 20 == 10)
			UNTIL(all_have_seen_all());
	}
	UNTIL(all_have_seen_all());
	HOLDS(rig.events[WEFT_CONTROL_LOST] <= 2 * REVISIONS / 100); /* none for a fault of the protocol */
	for (unsigned int i = 0; i < WATCHERS; i++)
		weft_config_watch_close(&watchers[i].watch);
	UNTIL(!rig.member.front->interest_count);
	weft_control_close(&writer);
	rig_end();
}

struct follower {
	uint64_t seen;
	int status;
};

static void follow_to_the_end(int status, const struct weft_config_change *change, void *user)
{
	struct follower *follower = user;

	OK(follower->status);
	follower->status = status;
	if (status == 0)
		follow(status, change, &follower->seen);
}

void a_stuck_watcher_costs_no_memory_and_hears_of_compaction(void)
{
	struct follower slow = {0}, late = {0};
	struct weft_config_watch *watch;
	struct weft_control *stuck;
	uint64_t seen = 0;

	rig_begin();
	stuck = rig_connect();
	OK(weft_config_watch(stuck, "n", "", 0, follow_to_the_end, &slow, &watch));
	OK(weft_config_watch(rig.control, "n", "", 0, follow, &seen, &watch));
	OK(weft_control_sync(stuck, SOON));
	stuck->in_turn = true; /* as in a callback that does not return */
	for (large[0] = 0; large[0] < 100; large[0]++)
		OK(weft_config_set(rig.control, "n", "a", weft_value_bytes(large, 10000), SOON, NULL));
	UNTIL(seen == 100);
	WEFT_LIST_FOR_EACH(at, &rig.member.front->guests)
		HOLDS(frames_len(&WEFT_CONTAINER_OF(at, struct guest, link)->outbox) < (size_t)3 * CHUNK_MAX_BYTES);
	OK(weft_config_compact(rig.control, 90, SOON));
	stuck->in_turn = false;
	OK(weft_config_watch(rig.control, "n", "", 90, follow_to_the_end, &late, &watch));
	UNTIL(slow.status == -WEFT_ECOMPACTED && late.status == -WEFT_ECOMPACTED);
	HOLDS(slow.seen > 0 && late.seen == 0);
	late = (struct follower){.seen = 90};
	OK(weft_config_watch(stuck, "n", "", 91, follow_to_the_end, &late, &watch));
	set_number(rig.control, "a", 1);
	UNTIL(late.seen == 101 && seen == 101);
	weft_control_close(&stuck);
	rig_end();
}

void an_idle_watch_outlives_compaction_and_its_member(void)
{
	struct weft_config_watch *watch;
	uint64_t seen;

	rig_begin();
	OK(weft_config_watch(rig.control, "n", "quiet", 0, follow, &seen, &watch));
	set_number(rig.control, "busy", 1);
	seen = set_number(rig.control, "busy", 2);
	UNTIL(rig.control->watches.progress == seen);
	OK(weft_config_compact(rig.control, seen, SOON));
	rig_restart();
	set_number(rig.control, "quiet", 1);
	UNTIL(seen == 3);
	rig_end();
}

static uint64_t bytes_from_member(void)
{
	struct weft_node_stats stats;

	weft_node_describe(rig.member.node, &stats);
	return stats.copied_bytes;
}

void a_change_is_sent_once_for_all_watches_of_a_process(void)
{
	enum { COUNT = 10000 };
	static uint64_t seen[COUNT];
	struct weft_config_watch *watch;
	uint64_t sent_bytes;

	rig_begin();
	for (unsigned int i = 0; i < COUNT; i++)
		OK(weft_config_watch(rig.control, "n", prefixes[i % 4], 0, follow, &seen[i], &watch));
	UNTIL(weft_list_empty(&rig.control->watches.unsent) && !rig.control->watches.asked_count);
	sent_bytes = bytes_from_member();
	OK(weft_config_set(rig.control, "n", "a/x", weft_value_bytes(large, sizeof large), SOON, NULL));
	for (unsigned int i = 0; i < COUNT; i++)
		UNTIL(seen[i] == 1);
	IS((bytes_from_member() - sent_bytes + sizeof large / 2) / sizeof large, 1);
	rig_end();
}

static int meddle(const struct weft_config_entry *entry, void *user)
{
	struct weft_config_op op = {WEFT_CONFIG_DELETE_PREFIX, .path = ""};

	IS(entry->value.integer, (*(int *)user)++);
	if (entry->value.integer == 0)
		OK(weft_config_commit_async(rig.control, &(struct weft_config_txn){"n", .ops = &op, .op_count = 1},
					    SOON, NULL, NULL));
	if (entry->value.integer == 600)
		rig_restart();
	return 0;
}

static int count_change(const struct weft_config_change *change, void *user)
{
	int index = (*(int *)user)++;

	IS(index < 1000 ? change->entry.value.integer : change->before.integer, index % 1000);
	return 0;
}

void a_list_stays_at_its_revision_from_member_to_member(void)
{
	struct weft_config_range range = {"n", "made/", 0, WEFT_CONFIG_LINEARIZABLE};
	struct tally tally = {0};
	int entries = 0, changes = 0;
	uint64_t as_of;

	rig_begin();
	for (unsigned int i = 0; i < 1000; i++)
		OK(create_async(rig.control, i, &tally));
	UNTIL(tally.done == 1000);
	OK(weft_config_list(rig.control, &range, SOON, meddle, &entries, &as_of));
	HOLDS(entries == 1000 && as_of == 1000);
	UNTIL(number_at(rig.control, "made/000999", WEFT_CONFIG_STALE) == -WEFT_ENOENT);
	OK(weft_config_history(rig.control, &range, SOON, count_change, &changes, &as_of));
	HOLDS(changes == 2000 && as_of == 1001);
	rig_end();
}

void keys_that_are_dear_to_match_are_matched_few_a_turn(void)
{
	struct weft_config_watch *watch;
	char path[1001] = "";
	struct guest *guest;
	uint64_t first, seen = 0;

	rig_begin();
	for (unsigned int i = 0; i < sizeof path - 1; i++) {
		path[i] = 'a';
		OK(weft_config_watch(rig.control, "n", path, 0, follow, &seen, &watch));
	}
	UNTIL(rig.member.front->interest_count == sizeof path - 1);
	path[0] = 'b';
	for (int i = 0; i < 4; i++)
		set_number(rig.control, path, i);

	guest = WEFT_CONTAINER_OF(rig.member.front->guests.next, struct guest, link);
	first = weft__history_seek(front_store(guest->front), 1);
	guest->front->cursor = guest->feed.cursor = first;
	guest->feed.behind = true;
	weft__feeds_match(guest->front);
	IS(guest->front->cursor, first + 1);
	weft__feed_run(guest);
	IS(guest->feed.cursor, first + 1);
	rig_end();
}

static int add_up(const struct weft_config_entry *entry, void *sum)
{
	*(int64_t *)sum += entry->value.integer;
	return 0;
}

void a_list_of_the_past_goes_on_through_pages_of_newer_keys(void)
{
	struct weft_config_range range = {"n", "", 0, WEFT_CONFIG_LINEARIZABLE};
	struct tally tally = {0};
	int64_t sum = 0;

	rig_begin();
	set_number(rig.control, "a", 1);
	range.revision = set_number(rig.control, "z", 10);
	for (unsigned int i = 1; i <= 5000; i++) {
		OK(create_async(rig.control, i, &tally));
		UNTIL(i % 1000 || tally.done == i);
	}
	OK(weft_config_list(rig.control, &range, SOON, add_up, &sum, NULL));
	IS(sum, 11);
	rig_end();
}
