/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: history_client WORKLOAD NUMBER
 * A paced client of the fault-injection suite. It prints each operation as the fields of Op in faults/checkers.py, until SIGTERM.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft/state.h>
#include <weft/tasks.h>

#define MS UINT64_C(1000000)

struct op {
	const char *kind;
	int64_t value;
	char text[24]; /* the value */
	uint64_t deadline_ns, revision, expected;
};

static struct weft_control *control;
static volatile sig_atomic_t is_stopping;

static int use_config(struct op *op)
{
	static uint64_t last_read;
	struct weft_value value = weft_value_integer(op->value);
	struct weft_config_result result = {0};
	struct weft_config_entry *entry;
	int rc;

	if (op->value % 2) {
		op->kind = "read";
		op->value = 0;
		rc = weft_config_fetch(control, "faults", "key", WEFT_CONFIG_LINEARIZABLE, op->deadline_ns, &entry);
		if (rc < 0)
			return rc == -WEFT_ENOENT ? 0 : rc;
		op->value = entry->value.integer;
		op->revision = last_read = entry->revision;
		free(entry);
		return 0;
	}
	op->kind = op->value % 8 ? "cas" : "write";
	op->expected = last_read;
	rc = op->value % 8 ? weft_config_cas(control, "faults", "key", last_read, value, op->deadline_ns, &result)
			   : weft_config_set(control, "faults", "key", value, op->deadline_ns, &result);
	op->revision = result.revision;
	return rc;
}

static int use_state(struct op *op)
{
	static struct weft_state *state;

	if (!state && weft_state_open(control, &state) < 0)
		exit(weft_fail("history_client"));
	op->kind = op->value % 2 ? "add" : "incr";
	return op->value % 2 ? weft_state_add(state, "set", op->text, op->deadline_ns)
			     : weft_state_increment(state, "counter", 1, op->deadline_ns);
}

static int use_queue(struct op *op)
{
	static struct weft_task_queue *queue;
	const struct weft_task task = {sizeof task, op->text, .len_bytes = strlen(op->text)};
	struct weft_task_queue_opts opts;

	weft_task_queue_opts_init(&opts, sizeof opts);
	opts.attempts_max = 1000; /* faults must not make dead letters */
	if (!queue && weft_task_queue_open(control, "jobs", &opts, &queue) < 0)
		exit(weft_fail("history_client"));
	op->kind = "submit";
	return weft_task_submit(queue, &task, op->deadline_ns, NULL) ?: weft_task_queue_flush(queue, op->deadline_ns);
}

static const struct workload {
	const char *name;
	int (*run)(struct op *op);
	uint64_t pause_ns;
} workloads[] = {{"config", use_config, 100 * MS}, {"state", use_state, 250 * MS}, {"queue", use_queue, 500 * MS}, {0}};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void stop(int number)
{
	is_stopping = number;
}

int main(int argc, char **argv)
{
	const struct workload *workload = workloads;

	while (argc == 3 && workload->name && strcmp(workload->name, argv[1]) != 0)
		workload++;
	if (argc != 3 || !workload->name)
		return 2;
	signal(SIGTERM, stop);
	setlinebuf(stdout);
	if (weft_control_open_async(NULL, &control) < 0)
		return weft_fail("history_client");
	for (int64_t value = strtoll(argv[2], NULL, 10) * 1000000000; !is_stopping; value++) {
		uint64_t start_ns = now_ns();
		struct op op = {.value = value, .deadline_ns = start_ns + 2000 * MS};
		int rc;

		snprintf(op.text, sizeof op.text, "%" PRId64, value);
		rc = workload->run(&op);
		printf("[\"%s\", %" PRId64 ", %" PRIu64 ", %" PRIu64 ", \"%s\", %" PRIu64 ", %" PRIu64 "]\n", op.kind,
		       op.value, start_ns, now_ns(),
		       rc == 0                 ? "ok"
		       : rc == -WEFT_ECONFLICT ? "failed"
					       : "unknown",
		       op.revision, op.expected);
		if (rc < 0 && rc != -WEFT_ECONFLICT)
			fprintf(stderr, "%s %s: %s\n", op.kind, op.text, weft_last_error());
		for (uint64_t end_ns = now_ns() + workload->pause_ns; now_ns() < end_ns;)
			weft_worker_turn(weft_control_worker(control), end_ns);
	}
	return 0;
}
