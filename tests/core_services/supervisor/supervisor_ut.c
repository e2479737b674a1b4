/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restart strategies, and planners on simulated hosts that share a log which each of them reads late.
 */
#include "suite.h"
#include "supervisor/plan.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/random.h>

#define HOSTS 4
#define LOG_MAX 20000
#define TICK_NS (10 * MS_NS)
#define GRACE_NS (80 * TICK_NS)

/* Nodes: 1 db, 2 front, 3 cache, 4 web, 5 agent. */
static const char service[] = "{name: s, strategy: %s, max_restarts: %d, period: 1s, children: ["
			      "{name: db, command: [/x], zones: [z0]},"
			      "{name: front, strategy: %s, max_restarts: 3, max_backoff: 150ms, children: ["
			      "  {name: cache, command: [/x]}, {name: web, command: [/x], count: 8}]},"
			      "{name: agent, command: [/x], count: per-host}]}";
static const char *const strategies[] = {"one-for-one", "one-for-all", "rest-for-one"};

static struct change {
	char path[MODEL_PATH_BYTES];
	struct weft_value *value;
	uint64_t revision;
	bool is_expiry;
} changes[LOG_MAX];
static size_t change_count;
static uint64_t revision;
static struct model truth;
static struct weft_random generator;

static struct simulated {
	struct planner planner;
	struct plan_batch batch;
	size_t read_count;
	uint64_t awaited, token;
	uint64_t fence_ns; /* 0, or when it gives up a lease that was revoked without its knowledge */
	bool is_cut_off, breaks_web;
} hosts[HOSTS];

static struct tree *make_tree(int outer, int inner, int limit)
{
	char text[1024];
	int len = snprintf(text, sizeof text, service, strategies[outer], limit, strategies[inner]);
	struct tree *tree;

	WEFT_ASSERT(weft__tree_parse(&(struct weft_yaml){text, (size_t)len, "file"}, &tree) == 0);
	return tree;
}

static bool is_restart(struct restart restart, unsigned int first, unsigned int end, uint64_t delay_ms)
{
	return restart.first == first && restart.end == end && restart.delay_ns == delay_ms * MS_NS;
}

static void a_strategy_picks_the_children_that_restart(void)
{
	static const unsigned int expected[3][4] = {{2, 2, 5, 5}, {1, 6, 3, 5}, {2, 6, 5, 5}};

	for (int i = 0; i < 3; i++) {
		struct tree *tree = make_tree(i, i, 5);

		CU_ASSERT(is_restart(weft__tree_fail(tree, 1, false, 1), expected[i][0], expected[i][1], 0));
		CU_ASSERT(is_restart(weft__tree_fail(tree, 4, false, 1), expected[i][2], expected[i][3], 0));
		weft__tree_free(tree);
	}
}

static void restarts_back_off_and_escalate_to_the_root(void)
{
	struct tree *tree = make_tree(REST_FOR_ONE, ONE_FOR_ONE, 1);

	for (int round = 0; round < 3; round++) {
		uint64_t now_ns = round ? 2 * SECOND_NS : 1;

		CU_ASSERT(is_restart(weft__tree_fail(tree, 3, false, now_ns), 4, 4, 0));
		CU_ASSERT(is_restart(weft__tree_fail(tree, 3, false, now_ns), 4, 4, 100));
		CU_ASSERT(is_restart(weft__tree_fail(tree, 3, true, now_ns), 4, 4, 0));
		CU_ASSERT(is_restart(weft__tree_fail(tree, 3, false, now_ns), 4, 4, 150));
		CU_ASSERT(is_restart(weft__tree_fail(tree, 3, false, now_ns), 2, 6, 0) == (round < 2));
		CU_ASSERT(tree->has_failed == (round == 2));
	}
	weft__tree_free(tree);
}

/* ---- the simulation ---- */

static bool chance(unsigned int one_in)
{
	return weft_random_below(&generator, one_in) == 0;
}

static void feed(struct model *model, const struct change *change, uint64_t now_ns)
{
	struct weft_config_entry entry = {.path = change->path, .revision = change->revision};

	if (change->value)
		entry.value = *change->value;
	WEFT_ASSERT(weft__model_update(model, &entry, now_ns) == 0);
	weft__model_note_stopped(model, &(struct weft_config_change){entry, .cause = WEFT_CONFIG_LEASE_ENDED,
								     .member = change->is_expiry ? "" : "admin"});
}

static void append(const char *path, const struct weft_value *value)
{
	struct change *change = &changes[change_count++];

	WEFT_ASSERT(change_count <= LOG_MAX);
	*change = (struct change){.revision = revision};
	snprintf(change->path, sizeof change->path, "%s", path);
	WEFT_ASSERT(!value || weft_value_copy(value, &change->value) == 0);
	feed(&truth, change, 0);
}

static uint64_t revision_of(const char *path)
{
	for (size_t i = change_count; i-- > 0;)
		if (strcmp(changes[i].path, path) == 0)
			return changes[i].value ? changes[i].revision : 0;
	return 0;
}

static void commit(struct simulated *host)
{
	const struct weft_config_txn *txn = &host->batch.txn;

	for (size_t i = 0; i < txn->compare_count; i++)
		if (revision_of(txn->compares[i].path) != txn->compares[i].revision)
			return;
	revision++;
	for (size_t i = 0; i < txn->op_count; i++)
		append(txn->ops[i].path, txn->ops[i].action == WEFT_CONFIG_SET ? &txn->ops[i].value : NULL);
	if (!chance(10)) /* else the answer is lost */
		host->awaited = change_count;
}

static void store_tree(struct tree *tree)
{
	struct weft_value *value;

	WEFT_ASSERT(weft__tree_encode(tree, &value) == 0);
	revision++;
	append(SERVICES_PREFIX "s", value);
	weft_value_free(&value);
}

static void set_lease(struct simulated *host, bool is_held)
{
	struct weft_field fields[] = {{"zone", weft_value_string(host < hosts + 2 ? "z0" : "z1")},
				      {"cores", weft_value_string("0")}};
	char path[MODEL_PATH_BYTES];
	struct weft_value *value;

	WEFT_ASSERT(weft_value_map(fields, 2, &value) == 0);
	snprintf(path, sizeof path, HOSTS_PREFIX "%s", host->planner.host);
	revision++;
	append(path, is_held ? value : NULL);
	changes[change_count - 1].is_expiry = !is_held && !host->fence_ns;
	host->token = is_held ? revision : 0;
	weft_value_free(&value);
}

static unsigned int count_live(const struct simulated *host, const char *process, const char *id)
{
	unsigned int count = 0;

	for (const struct simulated *at = host ?: hosts; at < (host ? host + 1 : hosts + HOSTS); at++)
		WEFT_LIST_FOR_EACH(link, &at->planner.tasks)
			count += !TASK_OF(link)->has_exited && !strcmp(TASK_OF(link)->name.process, process) &&
				 (!id || !strcmp(TASK_OF(link)->name.id, id));
	return count;
}

static void start(struct planner *planner, const struct model_slot *slot, const struct tree_node *process)
{
	struct local_task *task = malloc(sizeof *task);

	WEFT_ASSERT(task);
	CU_ASSERT(count_live(NULL, slot->name.process, slot->name.id) == 0);
	CU_ASSERT(strcmp(process->name, "db") != 0 || planner->host[1] < '2');
	*task = (struct local_task){.name = slot->name, .epoch = slot->epoch, .pid = (int)slot->revision};
	task->has_exited = WEFT_CONTAINER_OF(planner, struct simulated, planner)->breaks_web &&
			   !strcmp(process->name, "web");
	weft_list_push_back(&planner->tasks, &task->link);
}

static void stop(struct planner *planner, struct local_task *task, bool at_once)
{
	(void)planner;
	task->has_exited |= at_once;
}

static void release(struct planner *planner, struct local_task *task)
{
	(void)planner;
	weft_list_remove(&task->link);
	free(task);
}

static void release_all(struct planner *planner)
{
	while (planner->tasks.next != &planner->tasks)
		release(planner, TASK_OF(planner->tasks.next));
}

/* Returns whether the host is still unaware that its lease was revoked. */
static bool is_unaware(struct simulated *host, bool has_faults)
{
	if (has_faults && host->token && !host->is_cut_off && chance(300)) {
		host->fence_ns = host->planner.now_ns + GRACE_NS / 10 * 8;
		set_lease(host, false);
	}
	if (host->fence_ns && host->planner.now_ns >= host->fence_ns) {
		host->fence_ns = 0;
		weft__plan_fence(&host->planner);
	}
	return host->fence_ns != 0;
}

static void tick(struct simulated *host, bool has_faults)
{
	struct planner *planner = &host->planner;

	if (is_unaware(host, has_faults))
		return;
	WEFT_LIST_FOR_EACH(at, &planner->tasks) {
		TASK_OF(at)->is_ready |= chance(2);
		TASK_OF(at)->has_exited |= TASK_OF(at)->is_stopping ? chance(2) : has_faults && chance(600);
	}
	if (has_faults && chance(150)) {
		host->is_cut_off = true;
		weft__plan_fence(planner);
	}
	if (host->batch.txn.op_count) { /* one in flight may also arrive after its host was cut off */
		if (chance(2))
			return;
		commit(host);
		weft__batch_clear(&host->batch);
	}
	if (host->is_cut_off) {
		if (host->token && chance(10))
			set_lease(host, false);
		if (!host->token && chance(30)) /* a reboot */
			release_all(planner);
		host->is_cut_off = !chance(15);
		return;
	}
	if (!host->token)
		set_lease(host, true);
	planner->token = host->token;
	while (host->read_count < change_count &&
	       (!chance(8) ||
		(host->read_count && changes[host->read_count - 1].revision == changes[host->read_count].revision)))
		feed(&planner->model, &changes[host->read_count++], planner->now_ns);
	if (host->read_count >= host->awaited)
		WEFT_ASSERT(weft__plan_step(planner, &host->batch) == 0);
	if (!host->batch.txn.op_count)
		weft__batch_clear(&host->batch);
}

static void run(unsigned int ticks, bool has_faults)
{
	for (unsigned int i = 0; i < ticks * HOSTS; i++) {
		for (struct simulated *host = hosts; host < hosts + HOSTS; host++) {
			host->planner.wall_ns = host->planner.now_ns += TICK_NS / HOSTS;
			is_unaware(host, false);
		}
		tick(&hosts[weft_random_below(&generator, HOSTS)], has_faults);
	}
}

/* Until nothing has been written for a while. */
static void settle(void)
{
	size_t before;

	do {
		before = change_count;
		run(200, false);
	} while (change_count != before);
}

static void break_web_on_two_hosts(struct tree *tree)
{
	hosts[0].breaks_web = hosts[2].breaks_web = true;
	tree->revision = revision;
	weft__tree_restart(tree, 0, tree->node_count);
	store_tree(tree);
	settle();
	CU_ASSERT(count_live(&hosts[1], "web", NULL) + count_live(&hosts[3], "web", NULL) == 8);
	hosts[0].breaks_web = hosts[2].breaks_web = false;
}

static void open_hosts(struct tree *tree)
{
	for (int i = 0; i < HOSTS; i++) {
		hosts[i] = (struct simulated){.planner = {.start = start, .stop = stop, .release = release}};
		snprintf(hosts[i].planner.host, HOST_NAME_BYTES, "h%d", i);
		hosts[i].planner.grace_ns = GRACE_NS;
		weft_list_init(&hosts[i].planner.tasks);
		weft__batch_clear(&hosts[i].batch);
		set_lease(&hosts[i], true);
	}
	weft__tree_inherit(tree, NULL);
	store_tree(tree);
}

static void close_hosts(struct tree *tree)
{
	for (int i = 0; i < HOSTS; i++) {
		release_all(&hosts[i].planner);
		weft__batch_clear(&hosts[i].batch);
		weft__model_clear(&hosts[i].planner.model);
	}
	weft__model_clear(&truth);
	while (change_count)
		weft_value_free(&changes[--change_count].value);
	weft__tree_free(tree);
}

static void simulate(int outer, int inner)
{
	struct tree *tree = make_tree(outer, inner, 100);

	open_hosts(tree);
	settle();
	for (int i = 0; i < HOSTS; i++)
		CU_ASSERT(count_live(&hosts[i], "web", NULL) == 2);
	break_web_on_two_hosts(tree);
	run(400, true);
	settle();
	CU_ASSERT(count_live(NULL, "db", NULL) == 1 && count_live(NULL, "cache", NULL) == 1);
	CU_ASSERT(count_live(NULL, "web", NULL) == 8 && count_live(NULL, "agent", NULL) == HOSTS);
	revision++;
	append(SERVICES_PREFIX "s", NULL);
	run(50, true);
	settle();
	CU_ASSERT(truth.slots.count == 0);
	for (int i = 0; i < HOSTS; i++)
		CU_ASSERT(hosts[i].planner.tasks.next == &hosts[i].planner.tasks);
	close_hosts(tree);
}

static void no_instance_runs_twice_and_all_run_once_faults_end(void)
{
	weft_random_seed(&generator, suite_seed());
	for (int i = 0; i < 9; i++)
		simulate(i % 3, i / 3);
}

static void an_instance_that_only_waits_does_not_excuse_another_hosts_failures(void)
{
	static const char text[] = "{name: s, max_restarts: 3, period: 1h, max_backoff: 100ms, children: ["
				   "{name: web, command: [/x], count: per-host}]}";
	const struct instance_name other = {"s", "web", "@h1"};
	struct tree *tree;

	weft_random_seed(&generator, suite_seed());
	WEFT_ASSERT(weft__tree_parse(&(struct weft_yaml){text, strlen(text), "file"}, &tree) == 0);
	open_hosts(tree);
	while (!weft__model_slot(&truth, &other))
		tick(&hosts[1], false);
	CU_ASSERT(weft__model_slot(&truth, &other)->state == SLOT_WAITING);
	hosts[0].breaks_web = true;
	for (int i = 0; i < 1000; i++) {
		hosts[0].planner.wall_ns = hosts[0].planner.now_ns += TICK_NS;
		tick(&hosts[0], false);
	}
	CU_ASSERT(weft__model_service(&truth, "s")->has_failed);
	close_hosts(tree);
}

static void a_slot_without_a_grace_time_is_not_taken_over_at_once(void)
{
	static const char text[] = "{name: s, children: [{name: db, command: [/x], zones: [z0]}]}";
	struct tree *tree;

	weft_random_seed(&generator, suite_seed());
	WEFT_ASSERT(weft__tree_parse(&(struct weft_yaml){text, strlen(text), "file"}, &tree) == 0);
	open_hosts(tree);
	for (int i = 0; i < HOSTS; i++)
		hosts[i].planner.grace_ns = 0; /* reads like a slot of version 0.1.0 */
	settle();
	for (struct simulated *host = hosts; host < hosts + HOSTS; host++) {
		host->planner.grace_ns = GRACE_NS;
		if (count_live(host, "db", NULL)) {
			host->fence_ns = host->planner.now_ns + 4 * SECOND_NS; /* 80% of the default */
			set_lease(host, false);
		}
	}
	run(1200, false); /* the revoked host may be chosen, and starts its own wait only when it returns */
	CU_ASSERT(count_live(NULL, "db", NULL) == 1);
	close_hosts(tree);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_strategy_picks_the_children_that_restart),
		SUITE_CASE(restarts_back_off_and_escalate_to_the_root),
		SUITE_CASE(no_instance_runs_twice_and_all_run_once_faults_end),
		SUITE_CASE(an_instance_that_only_waits_does_not_excuse_another_hosts_failures),
		SUITE_CASE(a_slot_without_a_grace_time_is_not_taken_over_at_once),
	};

	return suite_main("supervisor", cases, SUITE_COUNT(cases), argc, argv);
}
