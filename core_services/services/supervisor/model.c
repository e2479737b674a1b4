/* SPDX-License-Identifier: Apache-2.0 */
#include "supervisor/model.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>

static int no_memory(void)
{
	weft_set_error(WEFT_ENOMEM, "no memory for the state of services");
	return -WEFT_ENOMEM;
}

static size_t lower_bound(const struct model_table *table, const char *path)
{
	size_t low = 0, high = table->count;

	while (low < high) {
		size_t middle = (low + high) / 2;

		if (strcmp(table->entries[middle].path, path) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static void *find(const struct model_table *table, const char *path)
{
	size_t at = lower_bound(table, path);

	return at < table->count && strcmp(table->entries[at].path, path) == 0 ? table->entries[at].item : NULL;
}

static void remove_at(struct model *model, struct model_table *table, size_t at)
{
	struct model_entry entry = table->entries[at];

	memmove(&table->entries[at], &table->entries[at + 1], (--table->count - at) * sizeof entry);
	free(entry.path);
	if (table == &model->hosts)
		weft_value_free(&((struct model_host *)entry.item)->record);
	if (table == &model->services)
		weft__tree_free(entry.item);
	else
		free(entry.item);
}

static int decode_service(const char *name, const struct weft_config_entry *entry, void **out)
{
	struct tree *tree;
	int rc = weft__tree_decode(&entry->value, entry->revision, &tree);

	if (rc < 0)
		return rc;
	*out = tree;
	return strcmp(name, tree->nodes[0].name) ? weft_set_error(WEFT_EINVAL, "it describes another service") : 0;
}

static int decode_host(const char *name, const struct weft_config_entry *entry, void **out)
{
	struct model_host *host = calloc(1, sizeof *host);

	if (!host)
		return no_memory();
	*out = host;
	host->token = entry->revision;
	if (snprintf(host->name, sizeof host->name, "%s", name) >= HOST_NAME_BYTES)
		return weft_set_error(WEFT_EINVAL, "the host's name is too long");
	return weft_value_copy(&entry->value, &host->record)
		       ?: weft_cpuset_parse(text_field(&entry->value, "cores"), &host->cores);
}

static int decode_slot(const char *name, const struct weft_config_entry *entry, uint64_t now_ns, void **out)
{
	const struct weft_value *map = &entry->value;
	struct model_slot *slot = malloc(sizeof *slot);
	int len = 0;

	if (!slot)
		return no_memory();
	*out = slot;
	*slot = (struct model_slot){.state = (enum slot_state)MIN(number_field(map, "state"), SLOT_RUNNING),
				    .token = number_field(map, "token"),
				    .epoch = number_field(map, "epoch"),
				    .pid = number_field(map, "pid"),
				    .restarts = number_field(map, "restarts"),
				    .delay_ns = number_field(map, "delay_ns"),
				    .failures = number_field(map, "failures"),
				    .tried = number_field(map, "tried"),
				    .grace_ns = number_field(map, "grace_ns"),
				    .revision = entry->revision,
				    .seen_ns = now_ns};
	snprintf(slot->host, sizeof slot->host, "%s", text_field(map, "host"));
	if (sscanf(name, "%63[^/]/%63[^/]/%72s%n", slot->name.service, slot->name.process, slot->name.id, &len) != 3 ||
	    name[len])
		return weft_set_error(WEFT_EINVAL, "the path is not SERVICE/PROCESS/INSTANCE");
	return 0;
}

static const char *after(const char *path, const char *prefix)
{
	return strncmp(path, prefix, strlen(prefix)) == 0 ? path + strlen(prefix) : NULL;
}

int weft__model_update(struct model *model, const struct weft_config_entry *entry, uint64_t now_ns)
{
	const char *service = after(entry->path, SERVICES_PREFIX), *host = after(entry->path, HOSTS_PREFIX);
	const char *name = service ?: host ?: after(entry->path, SLOTS_PREFIX);
	struct model_table *table = service ? &model->services : host ? &model->hosts : &model->slots;
	struct model_entry added = {0}, *grown;
	size_t at;
	int rc;

	if (!name)
		return 0;
	at = lower_bound(table, name);
	if (find(table, name))
		remove_at(model, table, at);
	if (entry->value.type == WEFT_VALUE_NONE)
		return 0;
	grown = reallocarray(table->entries, table->count + 1, sizeof added);
	if (!grown)
		return no_memory();
	table->entries = grown;
	added.path = strdup(name);
	if (!added.path)
		return no_memory();
	rc = service ? decode_service(name, entry, &added.item)
	     : host  ? decode_host(name, entry, &added.item)
		     : decode_slot(name, entry, now_ns, &added.item);
	if (!added.item) {
		free(added.path);
		return rc;
	}
	memmove(&grown[at + 1], &grown[at], (table->count++ - at) * sizeof added);
	grown[at] = added;
	if (rc < 0)
		remove_at(model, table, at);
	return rc;
}

/* Only an expiry has no author. A revocation or a deletion says nothing about a host that is cut off. */
void weft__model_note_stopped(struct model *model, const struct weft_config_change *change)
{
	const char *host = after(change->entry.path, HOSTS_PREFIX);
	bool has_expired = change->cause == WEFT_CONFIG_LEASE_ENDED && !change->pid && !*change->member;
	uint64_t stopped = number_field(&change->entry.value, "stopped");

	for (size_t i = 0; host && i < model->slots.count; i++) {
		struct model_slot *slot = model->slots.entries[i].item;

		if ((has_expired ? slot->token < change->entry.revision : slot->token == stopped) &&
		    strcmp(slot->host, host) == 0)
			slot->has_stopped = true;
	}
}

void weft__model_clear(struct model *model)
{
	struct model_table *tables[] = {&model->services, &model->hosts, &model->slots};

	for (size_t i = 0; i < 3; i++) {
		while (tables[i]->count)
			remove_at(model, tables[i], tables[i]->count - 1);
		free(tables[i]->entries);
		tables[i]->entries = NULL;
	}
}

struct tree *weft__model_service(const struct model *model, const char *name)
{
	return find(&model->services, name);
}

struct model_host *weft__model_host(const struct model *model, const char *name)
{
	return find(&model->hosts, name);
}

struct model_slot *weft__model_slot(const struct model *model, const struct instance_name *name)
{
	char path[MODEL_PATH_BYTES];

	return find(&model->slots, weft__slot_path(name, path) + strlen(SLOTS_PREFIX));
}

struct model_host *weft__slot_host(const struct model *model, const struct model_slot *slot)
{
	struct model_host *host = weft__model_host(model, slot->host);

	return host && host->token == slot->token ? host : NULL;
}

uint64_t weft__slot_stopped_ns(struct model_slot *slot, uint64_t own_grace_ns, uint64_t now_ns)
{
	uint64_t grace_ns = slot->grace_ns ?: MAX(own_grace_ns, GRACE_DEFAULT_NS);

	if (slot->has_stopped || slot->state < SLOT_STARTING || *slot->name.id == '@')
		return 0;
	if (!slot->stopped_ns)
		slot->stopped_ns = now_ns + MIN(grace_ns, GRACE_MAX_NS);
	return slot->stopped_ns;
}

static bool contains(const struct weft_value *list, struct weft_value wanted)
{
	for (size_t i = 0; i < weft_value_count(list); i++) {
		struct weft_value item = weft_value_at(list, i);

		if (weft_value_equal(&item, &wanted))
			return true;
	}
	return false;
}

bool weft__host_fits(const struct model_host *host, const struct tree_node *process)
{
	struct weft_value zones = weft_value_find(&process->definition, "zones"),
			  needed = weft_value_find(&process->definition, "capabilities"),
			  offered = weft_value_find(host->record, "capabilities");
	struct weft_cpuset missing;

	for (size_t i = 0; i < weft_value_count(&needed); i++)
		if (!contains(&offered, weft_value_at(&needed, i)))
			return false;
	if (process->numa_node >= 0 && !(number_field(host->record, "numa_nodes") >> process->numa_node & 1))
		return false;
	weft_cpuset_andnot(&missing, &process->cores, &host->cores);
	return weft_cpuset_is_empty(&missing) &&
	       (!zones.type || contains(&zones, weft_value_find(host->record, "zone")));
}

const struct tree_node *weft__model_wanted(const struct model *model, const struct instance_name *name,
					   const struct model_host *host)
{
	const struct tree *tree = weft__model_service(model, name->service);
	int index = tree && !tree->has_failed ? weft__tree_find(tree, name->process) : -1;
	const struct tree_node *node = index > 0 ? &tree->nodes[index] : NULL;

	if (!node || node->is_group || !weft__host_fits(host, node))
		return NULL;
	if (*name->id == '@')
		return node->count == COUNT_PER_HOST ? node : NULL;
	return strtol(name->id, NULL, 10) < node->count ? node : NULL;
}

struct instance_name weft__instance_name(const struct tree *tree, const struct tree_node *process, int number,
					 const struct model_host *host)
{
	struct instance_name name = {0};

	snprintf(name.service, sizeof name.service, "%s", tree->nodes[0].name);
	snprintf(name.process, sizeof name.process, "%s", process->name);
	if (host)
		snprintf(name.id, sizeof name.id, "@%s", host->name);
	else
		snprintf(name.id, sizeof name.id, "%d", number);
	return name;
}

char *weft__slot_path(const struct instance_name *name, char path[MODEL_PATH_BYTES])
{
	snprintf(path, MODEL_PATH_BYTES, SLOTS_PREFIX "%s/%s/%s", name->service, name->process, name->id);
	return path;
}

int weft__slot_encode(const struct model_slot *slot, struct weft_value **out)
{
	struct weft_field fields[] = {{"host", weft_value_string(slot->host)},
				      {"state", weft_value_integer(slot->state)},
				      {"token", weft_value_integer((int64_t)slot->token)},
				      {"epoch", weft_value_integer((int64_t)slot->epoch)},
				      {"pid", weft_value_integer((int64_t)slot->pid)},
				      {"restarts", weft_value_integer((int64_t)slot->restarts)},
				      {"delay_ns", weft_value_integer((int64_t)slot->delay_ns)},
				      {"failures", weft_value_integer((int64_t)slot->failures)},
				      {"tried", weft_value_integer((int64_t)slot->tried)},
				      {"grace_ns", weft_value_integer((int64_t)slot->grace_ns)}};

	return weft_value_map(fields, sizeof fields / sizeof *fields, out);
}
