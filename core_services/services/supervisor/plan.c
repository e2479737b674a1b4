/* SPDX-License-Identifier: Apache-2.0 */
#include "supervisor/plan.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>

#define FAILURES_PER_HOST 3

struct plan_step {
	struct planner *planner;
	struct model *model;
	struct model_host *self;
	struct plan_batch *batch;
	int error;
};

/* Of one service, over all hosts. */
struct service_progress {
	uint64_t ready;    /* a bit for each process with a running instance */
	uint64_t outdated; /* and with one that has yet to stop; bit 0 for processes that are no longer in the tree */
};

/* ---- choosing a host ---- */

static struct model_host *live_host(const struct model *model, const struct instance_name *name)
{
	const struct model_slot *slot = weft__model_slot(model, name);

	return slot ? weft__slot_host(model, slot) : NULL;
}

/* The fewest instances of this process, then the fewest of all, then the first by name. */
static struct model_host *best_host(const struct model *model, const struct tree_node *process, uint64_t excluded)
{
	struct model_host *best = NULL;

	for (size_t i = 0; i < model->hosts.count; i++) {
		struct model_host *host = model->hosts.entries[i].item;

		if ((!best || host->siblings < best->siblings ||
		     (host->siblings == best->siblings && host->load < best->load)) &&
		    !(excluded >> i % 64 & 1) && weft__host_fits(host, process))
			best = host;
	}
	return best;
}

static void count_siblings(const struct model *model, const struct tree *tree, const struct tree_node *process)
{
	for (size_t i = 0; i < model->hosts.count; i++)
		((struct model_host *)model->hosts.entries[i].item)->siblings = 0;
	for (int i = 0; i < process->count; i++) {
		struct instance_name name = weft__instance_name(tree, process, i, NULL);
		struct model_host *host = live_host(model, &name);

		if (host)
			host->siblings++;
	}
}

/* A whole period of running shows that the host is not at fault. */
static bool has_run_a_period(const struct plan_step *step, const struct model_slot *slot, const struct tree_node *group)
{
	return slot->state == SLOT_RUNNING && step->planner->now_ns >= slot->seen_ns + group->period_ns;
}

static void forget_old_failures(const struct plan_step *step, struct model_slot *slot, const struct tree_node *process)
{
	const struct tree *tree = weft__model_service(step->model, slot->name.service);

	if (has_run_a_period(step, slot, &tree->nodes[process->parent]))
		slot->failures = slot->tried = 0;
}

/* Counts a failure, and returns where the instance runs next. Each host is tried once before the group gives up. */
static const struct model_host *host_after_failure(const struct plan_step *step, struct model_slot *slot,
						   const struct tree *tree, const struct tree_node *process)
{
	const struct tree_node *group = &tree->nodes[process->parent];
	const struct model_table *hosts = &step->model->hosts;
	const struct model_host *next;

	if (process->count == COUNT_PER_HOST || !group->max_restarts ||
	    (++slot->failures < FAILURES_PER_HOST && !weft__tree_is_at_limit(group, step->planner->wall_ns)))
		return step->self;
	for (size_t i = 0; i < hosts->count; i++)
		slot->tried |= (uint64_t)(hosts->entries[i].item == step->self) << i % 64;
	count_siblings(step->model, tree, process);
	next = best_host(step->model, process, slot->tried);
	if (next)
		slot->failures = 0;
	return next ?: step->self;
}

/* Counts a failure of a per-host instance, which cannot move. True if it keeps failing while another host's runs well. */
static bool fails_only_here(const struct plan_step *step, struct model_slot *slot, const struct tree *tree,
			    const struct tree_node *process)
{
	const struct tree_node *group = &tree->nodes[process->parent];
	const struct model *model = step->model;

	if (process->count != COUNT_PER_HOST || group->strategy != ONE_FOR_ONE || !group->max_restarts ||
	    (++slot->failures < FAILURES_PER_HOST && !weft__tree_is_at_limit(group, step->planner->wall_ns)))
		return false;
	for (size_t i = 0; i < model->hosts.count; i++) {
		struct instance_name name = weft__instance_name(tree, process, 0, model->hosts.entries[i].item);
		const struct model_slot *other = weft__model_slot(model, &name);

		if (other && model->hosts.entries[i].item != step->self && other->state >= SLOT_STARTING &&
		    (!other->failures || has_run_a_period(step, other, group)))
			return true;
	}
	return false;
}

/* ---- the transaction ---- */

static const char *expect(struct plan_batch *batch, const char *prefix, const char *name, uint64_t revision)
{
	char *path = batch->paths[batch->txn.compare_count];

	snprintf(path, MODEL_PATH_BYTES, "%s%s", prefix, name);
	batch->compares[batch->txn.compare_count++] = (struct weft_config_compare){.test = WEFT_CONFIG_IF_REVISION,
										   .path = path,
										   .revision = revision};
	return path;
}

/* Takes value; NULL deletes. */
static void add_write(struct plan_batch *batch, const char *path, struct weft_value *value)
{
	batch->values[batch->txn.op_count] = value;
	batch->ops[batch->txn.op_count++] = (struct weft_config_op){.action = value ? WEFT_CONFIG_SET
										    : WEFT_CONFIG_DELETE,
								    .path = path,
								    .value = value ? *value : (struct weft_value){0}};
}

static bool has_room(const struct plan_step *step)
{
	return !step->error && step->batch->txn.op_count + 2 <= BATCH_MAX;
}

static void delete_slot(struct plan_step *step, const struct model_slot *slot)
{
	char path[MODEL_PATH_BYTES];

	if (has_room(step))
		add_write(step->batch, expect(step->batch, "", weft__slot_path(&slot->name, path), slot->revision),
			  NULL);
}

static void assign_slot(struct plan_step *step, struct model_slot slot, const struct model_host *host)
{
	char path[MODEL_PATH_BYTES];
	struct weft_value *value;

	memcpy(slot.host, host->name, sizeof slot.host);
	slot.token = host->token;
	slot.grace_ns = step->planner->grace_ns;
	if (has_room(step) && (step->error = weft__slot_encode(&slot, &value)) == 0)
		add_write(step->batch, expect(step->batch, "", weft__slot_path(&slot.name, path), slot.revision),
			  value);
}

static void write_slot(struct plan_step *step, struct model_slot slot)
{
	assign_slot(step, slot, step->self);
}

/* Records a failure in both slot and tree. A transaction has room for one tree. */
static void write_failure(struct plan_step *step, struct model_slot slot, bool is_lost)
{
	struct tree *tree = weft__model_service(step->model, slot.name.service), *copy;
	unsigned int index = (unsigned int)weft__tree_find(tree, slot.name.process);
	struct weft_value *value;
	struct restart restart;
	const struct model_host *host;
	bool is_local;

	if (!has_room(step) || step->batch->has_service)
		return;
	copy = malloc(sizeof *copy);
	if (!copy) {
		step->error = weft_set_error(WEFT_ENOMEM, "no memory to restart a process");
		return;
	}
	*copy = *tree;
	host = is_lost ? step->self : host_after_failure(step, &slot, tree, &tree->nodes[index]);
	is_local = !is_lost && fails_only_here(step, &slot, tree, &tree->nodes[index]);
	is_lost |= is_local || host != step->self; /* these do not count towards the limit either */
	restart = weft__tree_fail(copy, index, is_lost, step->planner->wall_ns);
	slot.state = restart.first <= index && index < restart.end ? SLOT_WAITING : SLOT_BACKOFF;
	slot.epoch = copy->nodes[index].epoch;
	slot.delay_ns = is_local ? tree->nodes[tree->nodes[index].parent].max_backoff_ns : restart.delay_ns;
	slot.pid = 0;
	slot.restarts++;
	assign_slot(step, slot, host);
	if (!step->error && (!is_lost || restart.first < restart.end) &&
	    (step->error = weft__tree_encode(copy, &value)) == 0) {
		add_write(step->batch, expect(step->batch, SERVICES_PREFIX, slot.name.service, tree->revision), value);
		step->batch->has_service = true;
		if (copy->has_failed)
			memcpy(step->batch->failed_service, slot.name.service, sizeof slot.name.service);
	}
	free(copy);
}

void weft__batch_clear(struct plan_batch *batch)
{
	for (size_t i = 0; i < batch->txn.op_count; i++)
		weft_value_free(&batch->values[i]);
	batch->txn = (struct weft_config_txn){.ns = WEFT_SERVICE_NAMESPACE,
					      .compares = batch->compares,
					      .ops = batch->ops};
	batch->has_service = false;
	*batch->failed_service = 0;
}

/* ---- local instances ---- */

static struct local_task *find_task(const struct planner *planner, const struct instance_name *name)
{
	WEFT_LIST_FOR_EACH(at, &planner->tasks) {
		const struct instance_name *other = &TASK_OF(at)->name;

		if (!strcmp(other->id, name->id) && !strcmp(other->process, name->process) &&
		    !strcmp(other->service, name->service))
			return TASK_OF(at);
	}
	return NULL;
}

static unsigned int index_of(const struct model *model, const struct instance_name *name)
{
	const struct tree *tree = weft__model_service(model, name->service);
	int index = tree ? weft__tree_find(tree, name->process) : 0;

	return index > 0 ? (unsigned int)index : 0;
}

static void note_progress(const struct model *model, const struct model_slot *slot, struct service_progress *progress)
{
	const struct model_host *host = weft__slot_host(model, slot);
	const struct tree_node *process;

	if (!host || slot->state < SLOT_STARTING)
		return;
	process = weft__model_wanted(model, &slot->name, host);
	if (!process || process->epoch != slot->epoch)
		progress->outdated |= UINT64_C(1) << index_of(model, &slot->name);
	else if (slot->state == SLOT_RUNNING)
		progress->ready |= UINT64_C(1) << index_of(model, &slot->name);
}

/* Each earlier process must have a running instance; a per-host one that belongs on this host must run here. */
static bool predecessors_run(const struct plan_step *step, const struct tree *tree, const struct tree_node *process,
			     struct service_progress progress)
{
	for (const struct tree_node *node = tree->nodes; node < process; node++) {
		if (node->is_group || !node->count)
			continue;
		if (!(progress.ready >> (node - tree->nodes) & 1))
			return false;
		if (node->count == COUNT_PER_HOST && weft__host_fits(step->self, node)) {
			struct instance_name name = weft__instance_name(tree, node, 0, step->self);
			const struct local_task *task = find_task(step->planner, &name);

			if (!task || !task->is_ready || task->has_exited)
				return false;
		}
	}
	return true;
}

static void plan_idle(struct plan_step *step, struct model_slot slot, const struct tree_node *process,
		      struct service_progress progress)
{
	const struct tree *tree = weft__model_service(step->model, slot.name.service);
	bool is_current = slot.epoch == process->epoch;

	if (is_current && step->planner->now_ns < slot.seen_ns + slot.delay_ns) {
		step->planner->wake_ns = MIN(step->planner->wake_ns, slot.seen_ns + slot.delay_ns);
		return;
	}
	/* An instance that restarts alone waits only for later processes to stop, as rest-for-one requires. */
	if (is_current && slot.state == SLOT_BACKOFF
		    ? progress.outdated >> (process - tree->nodes) >> 1
		    : progress.outdated || !predecessors_run(step, tree, process, progress))
		return;
	if (!has_room(step))
		return;
	slot.state = SLOT_STARTING;
	slot.epoch = process->epoch;
	slot.delay_ns = 0;
	expect(step->batch, SERVICES_PREFIX, slot.name.service, tree->revision);
	write_slot(step, slot);
}

static void plan_local(struct plan_step *step, struct model_slot slot, struct service_progress progress)
{
	struct planner *planner = step->planner;
	const struct tree_node *process = weft__model_wanted(step->model, &slot.name, step->self);
	struct local_task *task = find_task(planner, &slot.name);
	bool is_current = process && process->epoch == slot.epoch;

	if (process)
		forget_old_failures(step, &slot, process);
	if (!task && is_current && slot.state == SLOT_STARTING && !slot.pid) {
		planner->start(planner, &slot, process);
		task = find_task(planner, &slot.name);
	}
	if (task && !task->has_exited) {
		enum slot_state state = task->is_ready ? SLOT_RUNNING : SLOT_STARTING;

		/* Processes stop in the reverse of their start order. */
		if (!is_current && !(progress.outdated >> index_of(step->model, &slot.name) >> 1)) {
			task->is_stopping = true;
			planner->stop(planner, task, false);
		}
		if (!task->is_stopping && !task->was_fenced &&
		    (slot.state != state || slot.pid != (uint64_t)task->pid)) {
			slot.state = state;
			slot.pid = (uint64_t)task->pid;
			write_slot(step, slot);
		}
	} else if (!process) {
		delete_slot(step, &slot);
	} else if (slot.state < SLOT_STARTING) {
		plan_idle(step, slot, process, progress);
	} else if (is_current && task && !task->is_stopping) {
		write_failure(step, slot, task->was_fenced);
	} else {
		slot.state = SLOT_WAITING;
		slot.pid = 0;
		slot.restarts++;
		write_slot(step, slot);
	}
}

/* Drops the tasks whose end is recorded, and kills those that have lost their slot. */
static void plan_tasks(const struct plan_step *step)
{
	struct planner *planner = step->planner;

	WEFT_LIST_FOR_EACH(at, &planner->tasks) {
		struct local_task *task = TASK_OF(at);
		const struct model_slot *slot = weft__model_slot(step->model, &task->name);

		if (slot && slot->state >= SLOT_STARTING && weft__slot_host(step->model, slot) == step->self)
			continue;
		if (task->has_exited) {
			planner->release(planner, task);
		} else if (needs_lease(task) || !weft__model_wanted(step->model, &task->name, step->self)) {
			task->is_stopping = true;
			planner->stop(planner, task, needs_lease(task));
		}
	}
}

/* Slots are sorted, so those of a service are adjacent. */
static void plan_slots(struct plan_step *step)
{
	const struct model_table *slots = &step->model->slots;

	for (size_t first = 0, end; first < slots->count; first = end) {
		const char *service = ((struct model_slot *)slots->entries[first].item)->name.service;
		struct service_progress progress = {0};

		for (end = first; end < slots->count; end++) {
			const struct model_slot *slot = slots->entries[end].item;

			if (strcmp(slot->name.service, service) != 0)
				break;
			note_progress(step->model, slot, &progress);
		}
		for (size_t i = first; i < end; i++) {
			const struct model_slot *slot = slots->entries[i].item;
			struct model_host *host = weft__slot_host(step->model, slot);

			if (host)
				host->load++;
			if (host == step->self)
				plan_local(step, *slot, progress);
		}
	}
}

/* ---- placement ---- */

static bool may_still_run(const struct plan_step *step, struct model_slot *slot)
{
	uint64_t stopped_ns = slot ? weft__slot_stopped_ns(slot, step->planner->grace_ns, step->planner->now_ns) : 0;

	if (stopped_ns > step->planner->now_ns)
		step->planner->wake_ns = MIN(step->planner->wake_ns, stopped_ns);
	return stopped_ns > step->planner->now_ns;
}

static void claim(struct plan_step *step, const struct instance_name *name, const struct tree_node *process)
{
	const struct model_slot *old = weft__model_slot(step->model, name);
	const struct local_task *task = find_task(step->planner, name);
	struct model_slot slot = {.name = *name,
				  .revision = old ? old->revision : 0,
				  .restarts = old ? old->restarts : 0};

	if (task && needs_lease(task)) /* it is being killed */
		return;
	if (task) { /* it has outlived the previous lease */
		slot.state = task->is_ready ? SLOT_RUNNING : SLOT_STARTING;
		slot.epoch = task->epoch;
		slot.pid = (uint64_t)task->pid;
	} else if (old && old->state >= SLOT_STARTING && old->epoch == process->epoch && *name->id != '@') {
		write_failure(step, slot, true);
		return;
	}
	write_slot(step, slot);
}

static void place(struct plan_step *step, const struct tree *tree, const struct tree_node *process)
{
	const struct model *model = step->model;
	struct instance_name name = weft__instance_name(tree, process, 0, step->self);
	int count = process->count;
	struct model_host *host;

	if (count == COUNT_PER_HOST && weft__host_fits(step->self, process) && !live_host(model, &name))
		claim(step, &name, process);
	count_siblings(model, tree, process);
	for (int i = 0; i < count; i++) {
		name = weft__instance_name(tree, process, i, NULL);
		if (live_host(model, &name) || may_still_run(step, weft__model_slot(model, &name)) ||
		    !(host = best_host(model, process, 0)))
			continue;
		host->siblings++;
		host->load++;
		if (host == step->self)
			claim(step, &name, process);
	}
}

/* Deletes the slots of dead hosts that nobody will take over. */
static void collect_garbage(struct plan_step *step)
{
	const struct model *model = step->model;

	for (size_t i = 0; i < model->slots.count; i++) {
		struct model_slot *slot = model->slots.entries[i].item;
		const struct tree *tree = weft__model_service(model, slot->name.service);
		const struct model_host *host = weft__model_host(model, slot->host);
		unsigned int index = index_of(model, &slot->name);

		if (weft__slot_host(model, slot) || may_still_run(step, slot))
			continue;
		if (*slot->name.id == '@'
			    ? !host || !weft__model_wanted(model, &slot->name, host)
			    : !index || tree->has_failed || strtol(slot->name.id, NULL, 10) >= tree->nodes[index].count)
			delete_slot(step, slot);
	}
}

int weft__plan_step(struct planner *planner, struct plan_batch *batch)
{
	struct model *model = &planner->model;
	struct plan_step step = {planner, model, weft__model_host(model, planner->host), batch, 0};

	planner->wake_ns = WEFT_NEVER;
	if (!step.self || step.self->token != planner->token)
		return 0;
	expect(batch, HOSTS_PREFIX, planner->host, planner->token);
	for (size_t i = 0; i < model->hosts.count; i++)
		((struct model_host *)model->hosts.entries[i].item)->load = 0;
	plan_tasks(&step);
	plan_slots(&step);
	for (size_t i = 0; i < model->services.count; i++) {
		const struct tree *tree = model->services.entries[i].item;

		for (unsigned int j = 0; !tree->has_failed && j < tree->node_count; j++)
			if (!tree->nodes[j].is_group)
				place(&step, tree, &tree->nodes[j]);
	}
	if (step.self == model->hosts.entries[0].item)
		collect_garbage(&step);
	return step.error;
}

void weft__plan_fence(struct planner *planner)
{
	planner->token = 0;
	WEFT_LIST_FOR_EACH(at, &planner->tasks)
		if (needs_lease(TASK_OF(at)) && !TASK_OF(at)->has_exited) {
			TASK_OF(at)->was_fenced = true;
			planner->stop(planner, TASK_OF(at), true);
		}
}
