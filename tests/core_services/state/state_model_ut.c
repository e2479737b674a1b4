/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random commands against a model that keeps a copy of all keys for each revision. Snapshots are taken all the while, and a twin that
 * was loaded from one must go on alike.
 */
#include "commands.h"
#include "seed.h"
#include "state/store_private.h"
#include "suite.h"
#include "view/view.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/random.h>

#define KEYS 84 /* of one to three of four letters */
#define LEASES 3
#define STEPS 800
#define OPERATIONS_MAX 8
#define VALUE_MAX_BYTES 400
#define SEEDS 6

struct cell {
	uint64_t revision, created, lease; /* revision: of its deletion too */
	size_t len_bytes;
	int fill;
};

static char paths[KEYS][4]; /* in order */
static struct cell model[STEPS + 2][KEYS];
static uint64_t revision, leases[LEASES], seed;
static struct weft_random dice;
static struct subject s;

static void expect(bool held, const char *what)
{
	if (!held)
		fprintf(stderr, "seed %lu, revision %lu: %s\n", seed, revision, what);
	CU_ASSERT_FATAL(held);
}
#define EXPECT(condition) expect(condition, #condition)

static uint64_t roll(uint64_t bound)
{
	return weft_random_below(&dice, bound);
}

/* The letters differ in one nibble, in the other, and in both; and one has a nibble of 0, as a key's end. */
static size_t make_paths(size_t count, const char *stem)
{
	for (const char *letter = "0abq"; *letter && strlen(stem) < 3; letter++) {
		memmove(paths[count], stem, strlen(stem));
		paths[count][strlen(stem)] = *letter;
		count = make_paths(count + 1, paths[count]);
	}
	return count;
}

static bool is_under(size_t key, const char *prefix)
{
	return !strncmp(paths[key], prefix, strlen(prefix));
}

static void model_delete(size_t key)
{
	model[revision + 1][key] = model[revision][key].created ? (struct cell){.revision = revision + 1}
								: model[revision][key];
}

static unsigned int changes_at(uint64_t at)
{
	unsigned int count = 0;

	for (size_t key = 0; key < KEYS; key++)
		count += model[at][key].revision == at;
	return count;
}

static Pb__Operation random_operation(uint8_t *value)
{
	size_t key = roll(KEYS), kind = roll(10);
	uint64_t created = model[revision][key].created;
	struct cell cell = {.revision = revision + 1, .created = created ? created : revision + 1};

	if (kind < 3) {
		for (size_t other = 0; other < KEYS; other++)
			if (kind ? other == key : is_under(other, paths[key]))
				model_delete(other);
		return kind ? *DELETE(paths[key]) : *DELETE_PREFIX(paths[key]);
	}
	cell.lease = kind < 5 ? leases[roll(LEASES)] : 0;
	cell.len_bytes = 1 + roll(1 + roll(VALUE_MAX_BYTES));
	cell.fill = (int)roll(256);
	model[revision + 1][key] = cell;
	memcpy(value, filled(cell.len_bytes, cell.fill).data, cell.len_bytes);
	return *OPERATION(PUT, .path = paths[key], .value = {cell.len_bytes, value}, .lease = cell.lease);
}

static void transact(void)
{
	Pb__Operation operations[OPERATIONS_MAX], *list[OPERATIONS_MAX];
	uint8_t values[OPERATIONS_MAX][VALUE_MAX_BYTES];
	size_t count = 1 + roll(OPERATIONS_MAX), fate = roll(10);
	bool fails = fate == 0, dry_run = fate == 1;
	Pb__Command *command = TRANSACTION(.n_operations = count, .operations = list, .dry_run = dry_run);

	for (size_t i = 0; i < count; i++) {
		operations[i] = random_operation(values[i]);
		list[i] = &operations[i];
	}
	if (fails)
		operations[count - 1].path = "a//b";
	EXPECT(submit(&s, command) == (fails ? WEFT_EINVAL : 0));
	if (!roll(4))
		apply(&s, command);
	EXPECT(s.result->changes == (fails ? 0 : changes_at(revision + 1)));
	revision += s.result->changes && !dry_run;
}

static void revoke_lease(uint64_t *lease)
{
	for (size_t key = 0; key < KEYS; key++)
		if (model[revision][key].lease == *lease)
			model_delete(key);
	EXPECT(!apply(&s, COMMAND(REVOKE, .revoke = *lease)));
	revision += changes_at(revision + 1) != 0;
	*lease = grant(&s, SECOND_NS);
}

static void change_session(void)
{
	EXPECT(!apply(&s,
		      CLOSE(.session = s.session, .attachment = weft__session_find(s.state, s.session)->attachment)));
	EXPECT(!apply(&s, OPEN(.nonce = 77, .pid = (uint32_t)roll(1000))));
	s.session = s.result->id;
	s.sequence = 0;
}

static void random_command(void)
{
	uint64_t kind = roll(40);

	memcpy(model[revision + 1], model[revision], sizeof *model);
	s.keeps_answers = roll(8);
	s.now_ns++;
	if (kind < 2)
		revoke_lease(&leases[roll(LEASES)]);
	else if (kind < 4)
		EXPECT(!apply(&s, COMMAND(RENEW, .renew = leases[roll(LEASES)])));
	else if (kind < 6)
		EXPECT(!apply(&s, ATTACH(.session = s.session, .nonce = 77, .attachment = 1 + s.now_ns)));
	else if (kind < 8)
		change_session();
	else if (kind < 9)
		EXPECT(!apply(&s, COMMAND(COMPACT, .compact = revision - roll(revision < 10 ? 1 : 10))));
	else
		transact();
	EXPECT(s.result->revision == revision);
}

static bool agrees(const struct version *version, size_t key, uint64_t at)
{
	const struct cell *cell = &model[at][key];

	if (!version_is_live(version))
		return !cell->created;
	return !key_compare(version_key(version), key_of(paths[key])) && version->revision == cell->revision &&
	       version->created == cell->created && version->owner == cell->lease &&
	       version_has_value(version, filled(cell->len_bytes, cell->fill).data, cell->len_bytes);
}

/* A look at a time, each of which passes one key at most. */
static const struct version *next_at(const struct store *store, struct key prefix, struct key after, uint64_t at)
{
	struct store_cursor cursor = {prefix, after, at, 0};
	const struct version *version = NULL;

	while (!version && cursor.looks <= 0) {
		const struct version *live = weft__store_next(store, prefix, cursor.after);

		cursor.looks = 1;
		version = weft__store_scan(store, &cursor);
		EXPECT(!live || key_compare(cursor.after, version_key(live)) <= 0);
	}
	return version;
}

static void check_range(const struct store *store, uint64_t at)
{
	const char *prefix = roll(2) ? paths[roll(KEYS)] : "";
	size_t from = roll(KEYS);
	char room[16];
	struct key after = {room, (size_t)sprintf(room, "cn/%.3s", from ? paths[from - 1] : "")};

	for (size_t key = from; key < KEYS; key++) {
		const struct version *version;

		if (!model[at][key].created || !is_under(key, prefix))
			continue;
		version = next_at(store, key_of(prefix), after, at);
		EXPECT(agrees(version, key, at));
		after = version_key(version);
	}
	EXPECT(!next_at(store, key_of(prefix), after, at));
}

static void check_changes(const struct store *store, uint64_t at)
{
	uint64_t number = weft__history_seek(store, at);
	bool seen[KEYS] = {false};
	struct change change;

	EXPECT(weft__history_seek(store, at + 1) - number == changes_at(at));
	for (; !weft__history_at(store, number, &change) && change.version->revision == at; number++) {
		size_t key = 0;

		while (strcmp(version_key(change.version).data + strlen("cn/"), paths[key]))
			key++;
		EXPECT(!seen[key] && agrees(change.version, key, at) && agrees(change.before, key, at - 1));
		seen[key] = true;
	}
}

static void check_store(const struct store *store)
{
	uint64_t compacted = weft__store_compacted(store);
	uint64_t at = roll(2) ? revision : compacted + roll(revision - compacted + 1);
	struct store_usage usage = weft__store_usage(store);
	size_t some = roll(KEYS);

	EXPECT(agrees(weft__store_get(store, key_of(paths[some]), at), some, at));
	check_range(store, at);
	if (at > compacted)
		check_changes(store, at);
	for (size_t key = 0; key < KEYS; key++) {
		if (!model[revision][key].created)
			continue;
		usage.keys--;
		usage.used_bytes -= 128 + strlen("cn/") + strlen(paths[key]) + model[revision][key].len_bytes;
	}
	EXPECT(!usage.keys && !usage.used_bytes);
	EXPECT(usage.history_used_bytes <= usage.history_bytes || compacted + 1 == revision);
}

static void check_view(struct view *view, size_t key)
{
	const struct cell *cell = &model[revision][key];
	uint8_t value[VALUE_MAX_BYTES];
	struct view_item item;
	uint64_t at;
	int rc = weft__view_get(view, key_of(paths[key]), value, sizeof value, &item, &at);

	EXPECT(rc == (cell->created ? 0 : -WEFT_ENOENT) && at == revision);
	EXPECT(rc || (item.revision == cell->revision && item.created == cell->created && item.owner == cell->lease &&
		      item.len_bytes == cell->len_bytes &&
		      !memcmp(value, filled(cell->len_bytes, cell->fill).data, cell->len_bytes)));
}

/* Commands for as long as a snapshot takes, which must show the state of its beginning. */
static void run_one_snapshot(struct view *view)
{
	struct image still = image_of(s.state), moving = {0};
	struct state *loaded = NULL;

	EXPECT(!s.twin || image_shows(still, s.twin));
	weft__state_close(&s.twin);
	EXPECT(!image_load(still, 1 + roll(1000), &s.twin) && !weft__state_save_begin(s.state));
	do {
		if (s.now_ns < STEPS)
			random_command();
		check_store(weft__state_store(roll(2) ? s.state : s.twin));
		if (view)
			check_view(view, roll(KEYS));
	} while (image_grow(&moving, s.state, 1 + roll(100 + moving.len_bytes / 2)));
	EXPECT(!image_load(moving, 1 + roll(1000), &loaded) && image_shows(still, loaded));
	weft__state_close(&loaded);
	free(still.data);
	free(moving.data);
}

static void check_that_nothing_leaks(void)
{
	EXPECT(!submit(&s, CHANGE(DELETE_PREFIX(""))));
	EXPECT(!apply(&s,
		      CLOSE(.session = s.session, .attachment = weft__session_find(s.state, s.session)->attachment)));
	for (int i = 0; i < 100; i++)
		EXPECT(!apply(&s, COMMAND(COMPACT, .compact = weft__state_revision(s.state))));
	EXPECT(weft__state_store(s.twin)->heap.top == sizeof(struct view_head) / 16);
	EXPECT(weft__state_view_fd(s.state) >= 0 ||
	       weft__state_store(s.state)->heap.top == sizeof(struct view_head) / 16);
}

static void store_history_view_and_snapshots_agree_with_the_model(void)
{
	static const uint64_t history_bytes[] = {1, 4000, 40000};

	make_paths(0, "");
	for (seed = 0; seed < SEEDS; seed++) {
		struct view *view = NULL;

		weft_random_seed(&dice, nth_seed(seed));
		revision = 0;
		s = subject_open(seed % 2);
		EXPECT(seed % 2 == 0 || !weft__view_open(weft__state_view_fd(s.state), &view));
		EXPECT(!submit(&s, LIMITS(.history_bytes = history_bytes[seed % 3])));
		for (size_t i = 0; i < LEASES; i++)
			leases[i] = grant(&s, SECOND_NS);
		while (s.now_ns < STEPS)
			run_one_snapshot(view);
		check_that_nothing_leaks();
		weft__view_close(&view);
		subject_close(&s);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(store_history_view_and_snapshots_agree_with_the_model),
	};

	return suite_main("state_model", cases, SUITE_COUNT(cases), argc, argv);
}
