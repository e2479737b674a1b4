/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls of weft/service.h that change and list services.
 */
#include "supervisor/model.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

struct edit {
	const char *service, *child;
	unsigned int count;
	struct tree *replacement;
	/* Changes the stored tree in place. NULL: the tree is replaced, or else deleted */
	int (*change)(struct tree *tree, const struct edit *edit);
};

static int no_service(const char *name)
{
	return weft_set_error(WEFT_ENOENT, "there is no service %.80s; `weft service ls` lists them", name);
}

static int try_edit(struct weft_control *control, const struct edit *edit, uint64_t deadline_ns)
{
	char path[MODEL_PATH_BYTES];
	struct weft_config_compare compare = {.test = WEFT_CONFIG_IF_REVISION, .path = path};
	struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = path};
	struct weft_config_txn txn = {WEFT_SERVICE_NAMESPACE, &compare, 1, &op, 1, 0};
	struct weft_config_entry *entry = NULL;
	struct weft_value *value = NULL;
	struct tree *tree = NULL;
	int rc;

	snprintf(path, sizeof path, SERVICES_PREFIX "%.80s", edit->service);
	rc = weft_config_fetch(control, txn.ns, path, WEFT_CONFIG_LINEARIZABLE, deadline_ns, &entry);
	if (rc == -WEFT_ENOENT)
		rc = edit->replacement ? 0 : no_service(edit->service);
	if (entry) {
		compare.revision = entry->revision;
		rc = weft__tree_decode(&entry->value, entry->revision, &tree);
		if (rc == -WEFT_EINVAL && !edit->change) /* an invalid record can be replaced or deleted */
			rc = 0;
	}
	if (rc == 0 && edit->replacement) {
		/* Instances of a deleted service of the same name may still run, so epochs must not start over. */
		edit->replacement->revision = compare.revision;
		rc = entry ? 0 : weft_config_revision(control, WEFT_CONFIG_STALE, &edit->replacement->revision);
		weft__tree_inherit(edit->replacement, tree);
		rc = rc ?: weft__tree_encode(edit->replacement, &value);
	} else if (rc == 0 && edit->change && tree) {
		rc = edit->change(tree, edit) ?: weft__tree_encode(tree, &value);
	}
	if (value)
		op = (struct weft_config_op){.action = WEFT_CONFIG_SET, .path = path, .value = *value};
	rc = rc ?: weft_config_commit(control, &txn, deadline_ns, NULL);
	weft_value_free(&value);
	weft__tree_free(tree);
	free(entry);
	return rc;
}

/* Supervisors write the same record whenever a process fails. */
static int run_edit(struct weft_control *control, struct edit edit, uint64_t deadline_ns)
{
	int rc;

	do
		rc = try_edit(control, &edit, deadline_ns);
	while (rc == -WEFT_ECONFLICT);
	return rc;
}

int weft_service_validate(const struct weft_yaml *file)
{
	struct tree *tree = NULL;
	int rc = weft__tree_parse(file, &tree);

	weft__tree_free(tree);
	return rc;
}

int weft_service_apply(struct weft_control *control, const struct weft_yaml *file, uint64_t deadline_ns)
{
	struct tree *tree = NULL;
	int rc = weft__tree_parse(file, &tree);

	if (rc == 0)
		rc = run_edit(control, (struct edit){.service = tree->nodes[0].name, .replacement = tree}, deadline_ns);
	weft__tree_free(tree);
	return rc;
}

static int find_child(const struct tree *tree, const struct edit *edit)
{
	int index = weft__tree_find(tree, edit->child);

	return index > 0 ? index
			 : weft_set_error(WEFT_ENOENT, "service %s has no child %.80s", edit->service, edit->child);
}

static int scale(struct tree *tree, const struct edit *edit)
{
	int index = find_child(tree, edit);

	if (index < 0)
		return index;
	if (tree->nodes[index].is_group || tree->nodes[index].count == COUNT_PER_HOST)
		return weft_set_error(WEFT_EINVAL, "%s has no count to change: it is %s", edit->child,
				      tree->nodes[index].is_group ? "a group" : "per-host");
	tree->nodes[index].count = (int)edit->count;
	return 0;
}

int weft_service_scale(struct weft_control *control, const char *service, const char *process, unsigned int count,
		       uint64_t deadline_ns)
{
	if (count > WEFT_SERVICE_COUNT_MAX)
		return weft_set_error(WEFT_EINVAL, "a process has at most %d instances", WEFT_SERVICE_COUNT_MAX);
	return run_edit(control, (struct edit){service, process, count, NULL, scale}, deadline_ns);
}

static int restart(struct tree *tree, const struct edit *edit)
{
	int index = edit->child ? find_child(tree, edit) : 0;

	if (index < 0)
		return index;
	if (tree->has_failed)
		index = 0;
	tree->has_failed = false;
	weft__tree_restart(tree, (unsigned int)index, tree->nodes[index].end);
	return 0;
}

int weft_service_restart(struct weft_control *control, const char *service, const char *child, uint64_t deadline_ns)
{
	return run_edit(control, (struct edit){.service = service, .child = child, .change = restart}, deadline_ns);
}

int weft_service_remove(struct weft_control *control, const char *service, uint64_t deadline_ns)
{
	return run_edit(control, (struct edit){.service = service}, deadline_ns);
}

/* ---- listing ---- */

struct service_list {
	struct model model;
	weft_service_instance_fn *each;
	void *user;
};

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	int rc = weft__model_update(user, entry, 0);

	return rc == -WEFT_EINVAL ? 0 : rc;
}

/* absent is the state if the instance has no slot. */
static void report(const struct service_list *listing, struct instance_name name, const char *absent)
{
	static const char *const states[] = {"waiting", "backoff", "starting", "running"};
	const struct model_slot *slot = weft__model_slot(&listing->model, &name);
	const struct model_host *host = slot ? weft__slot_host(&listing->model, slot) : NULL;
	struct weft_service_instance instance = {name.service, name.process, name.id, "", absent, 0, 0};

	if (slot) {
		instance.host = slot->host;
		instance.state = "lost";
		instance.restarts = slot->restarts;
	}
	if (host) {
		const struct tree_node *process = weft__model_wanted(&listing->model, &name, host);
		bool is_outdated = !process || (slot->state >= SLOT_STARTING && slot->epoch != process->epoch);

		instance.state = is_outdated ? "stopping" : states[slot->state];
		instance.pid = (uint32_t)slot->pid;
	}
	listing->each(&instance, listing->user);
}

static void list_process(const struct service_list *listing, const struct tree *tree, const struct tree_node *process)
{
	const struct model *model = &listing->model;
	const char *absent = tree->has_failed ? "failed" : "unplaced";
	struct instance_name none = weft__instance_name(tree, process, 0, NULL);
	bool has_any = process->count > 0;

	for (int i = 0; i < process->count; i++)
		report(listing, weft__instance_name(tree, process, i, NULL), absent);
	for (size_t i = 0; process->count == COUNT_PER_HOST && i < model->hosts.count; i++)
		if (weft__host_fits(model->hosts.entries[i].item, process)) {
			report(listing, weft__instance_name(tree, process, 0, model->hosts.entries[i].item), absent);
			has_any = true;
		}
	*none.id = 0;
	if (!has_any)
		report(listing, none, process->count ? absent : "none");
}

/* An instance that was scaled down or deleted, and has yet to stop. */
static bool is_surplus(const struct model *model, const struct model_slot *slot)
{
	const struct tree *tree = weft__model_service(model, slot->name.service);
	const struct model_host *host = weft__slot_host(model, slot);
	int index = tree ? weft__tree_find(tree, slot->name.process) : -1;

	if (!host || index < 0)
		return host != NULL;
	if (*slot->name.id == '@')
		return tree->nodes[index].count != COUNT_PER_HOST || !weft__host_fits(host, &tree->nodes[index]);
	return strtol(slot->name.id, NULL, 10) >= tree->nodes[index].count;
}

int weft_service_list(struct weft_control *control, const char *service, uint64_t deadline_ns,
		      weft_service_instance_fn *each, void *user)
{
	struct weft_config_range range = {WEFT_SERVICE_NAMESPACE, MODEL_PREFIX, 0, WEFT_CONFIG_LINEARIZABLE};
	struct service_list listing = {.each = each, .user = user};
	struct model *model = &listing.model;
	bool is_found = !service;
	int rc = weft_config_list(control, &range, deadline_ns, on_entry, model, NULL);

	for (size_t i = 0; rc == 0 && i < model->services.count; i++) {
		const struct tree *tree = model->services.entries[i].item;

		if (service && strcmp(service, tree->nodes[0].name) != 0)
			continue;
		is_found = true;
		for (unsigned int j = 0; j < tree->node_count; j++)
			if (!tree->nodes[j].is_group)
				list_process(&listing, tree, &tree->nodes[j]);
	}
	for (size_t i = 0; rc == 0 && i < model->slots.count; i++) {
		const struct model_slot *slot = model->slots.entries[i].item;

		if ((!service || strcmp(service, slot->name.service) == 0) && is_surplus(model, slot)) {
			report(&listing, slot->name, NULL);
			is_found = true;
		}
	}
	weft__model_clear(model);
	return rc < 0 || is_found ? rc : no_service(service);
}
