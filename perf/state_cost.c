/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the replicated state costs by itself, without log or network: state-cost [PUTS [KEYS [VALUE-BYTES]]]. Keys are drawn at random.
 * Times are this thread's processor time.
 */
#include "config/key.h"
#include "raft/entry.h"
#include "state/command.h"
#include "state/state.h"
#include "view/view.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/value.h>

#define BATCH 1000
#define VALUE_MAX_BYTES 4096
#define PIECE_BYTES (256 << 10)

struct watch {
	uint64_t sum_ns, longest_ns;
};

static uint64_t put_count = 10000000, key_count = 100000, value_bytes = 64;

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* Returns the time. */
static uint64_t lap(struct watch *watch, uint64_t since_ns)
{
	uint64_t span_ns = now_ns() - since_ns;

	watch->sum_ns += span_ns;
	if (span_ns > watch->longest_ns)
		watch->longest_ns = span_ns;
	return since_ns + span_ns;
}

static void must(int rc)
{
	if (rc)
		exit(weft_fail(NULL));
}

static char *path_of(uint64_t number, char path[32])
{
	snprintf(path, 32, "key/%lu", weft_hash_u64(number) % key_count);
	return path;
}

static size_t pack(const Pb__Command *command, uint8_t *entry)
{
	memset(entry, 0, sizeof(struct command_head));
	return sizeof(struct command_head) + pb__command__pack(command, entry + sizeof(struct command_head));
}

static size_t pack_put(uint64_t number, uint8_t *entry)
{
	static uint8_t value[1 + VALUE_MAX_BYTES] = {WEFT_VALUE_BYTES};
	Pb__Operation operation = PB__OPERATION__INIT, *list = &operation;
	Pb__Transaction transaction = PB__TRANSACTION__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	char path[32];

	operation.path = path_of(number, path);
	operation.value = (ProtobufCBinaryData){1 + value_bytes, value};
	transaction.ns = "bench";
	transaction.n_operations = 1;
	transaction.operations = &list;
	command.session = 1;
	command.sequence = command.unanswered = number + 1;
	command.what_case = PB__COMMAND__WHAT_TRANSACTION;
	command.transaction = &transaction;
	return pack(&command, entry);
}

static void open_session(struct state *state)
{
	Pb__SessionOpen open = PB__SESSION_OPEN__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	uint8_t entry[64];

	open.nonce = 1;
	command.what_case = PB__COMMAND__WHAT_OPEN;
	command.open = &open;
	must(weft__state_apply(state, 1, entry, pack(&command, entry), 0, NULL));
}

static void measure_puts(struct state *state)
{
	static _Alignas(8) uint8_t log[BATCH * (VALUE_MAX_BYTES + 128)];
	struct raft_entry *entries[BATCH + 1] = {(void *)log};
	struct watch applying = {0};
	uint64_t done, ns;

	for (done = 0; done < put_count; done += BATCH) {
		for (size_t i = 0; i < BATCH; i++) {
			entries[i]->len_bytes = (uint32_t)pack_put(done + i, (uint8_t *)(entries[i] + 1));
			entries[i + 1] = (struct raft_entry *)weft__raft_entry_next(entries[i]);
		}
		ns = now_ns();
		for (size_t i = 0; i < BATCH; i++) {
			if (i % STATE_FORESEE_MAX == 0)
				weft__state_foresee(state, entries[i], BATCH - i);
			must(weft__state_apply(state, 2 + done + i, entries[i] + 1, entries[i]->len_bytes, 0, NULL));
		}
		lap(&applying, ns);
	}
	must(weft__state_revision(state) != done);
	printf("put       %lu ns; the slowest %d took %lu us\n", applying.sum_ns / done, BATCH,
	       applying.longest_ns / 1000);
}

/* Of the keys of the first `spread` puts. */
static void measure_reads(struct view *view, uint64_t spread, const char *which)
{
	static char paths[BATCH][32], value[1 + VALUE_MAX_BYTES], room[KEY_MAX_BYTES];
	struct watch reading = {0};
	uint64_t done, ns, revision;
	struct view_item item;
	struct key key;

	for (done = 0; done < 1000000; done += BATCH) {
		for (size_t i = 0; i < BATCH; i++)
			path_of((done + i) % spread, paths[i]);
		ns = now_ns();
		for (size_t i = 0; i < BATCH; i++)
			must(weft__config_key("bench", paths[i], room, &key) ||
			     weft__view_get(view, key, value, sizeof value, &item, &revision));
		lap(&reading, ns);
	}
	printf("read      %lu ns, among %s keys\n", reading.sum_ns / done, which);
}

static void measure_snapshot(struct state *state)
{
	static char piece[PIECE_BYTES];
	struct watch saving = {0}, loading = {0};
	size_t len_bytes, sum_bytes = 0;
	struct state *copy;
	uint64_t ns;

	must(weft__state_open(&(struct state_opts){.shared = true}, &copy));
	ns = now_ns();
	must(weft__state_save_begin(state));
	for (; (len_bytes = weft__state_save_next(state, piece, sizeof piece)); sum_bytes += len_bytes) {
		ns = lap(&saving, ns);
		must(weft__state_load(copy, piece, len_bytes));
		ns = lap(&loading, ns);
	}
	must(weft__state_load_end(copy, 0));
	printf("snapshot  %zu MB saved in %lu ms, loaded in %lu ms; the slowest pieces took %lu us and %lu us\n",
	       sum_bytes / 1000000, saving.sum_ns / 1000000, loading.sum_ns / 1000000, saving.longest_ns / 1000,
	       loading.longest_ns / 1000);
	ns = now_ns();
	weft__state_close(&copy);
	printf("close     %lu us\n", (now_ns() - ns) / 1000);
}

int main(int argc, char **argv)
{
	uint64_t *arguments[] = {&put_count, &key_count, &value_bytes};
	struct state *state;
	struct view *view;

	for (int i = 1; i < argc && i <= 3; i++)
		*arguments[i - 1] = strtoull(argv[i], NULL, 10);
	if (argc > 4 || !put_count || !key_count || value_bytes > VALUE_MAX_BYTES) {
		fprintf(stderr, "usage: state-cost [PUTS [KEYS [VALUE-BYTES, at most %d]]]\n", VALUE_MAX_BYTES);
		return 2;
	}
	must(weft__state_open(&(struct state_opts){.shared = true}, &state));
	must(weft__view_open(weft__state_view_fd(state), &view));
	open_session(state);
	measure_puts(state);
	measure_reads(view, 100, "100");
	measure_reads(view, put_count, "all");
	measure_snapshot(state);
	weft__view_close(&view);
	weft__state_close(&state);
	return 0;
}
