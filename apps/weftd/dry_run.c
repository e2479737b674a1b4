/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weftd --dry-run`: the settings with their origins, and the core plan.
 */
#include "cores.h"

#include <jansson.h>
#include <stdio.h>

static const char *const idle_names[] = {"adaptive", "spin", "yield", "block", "linger"};

static unsigned int numa_of(const struct cores *cores, const struct weft_plan_entry *place)
{
	struct weft_topology_numa numa;

	return weft_topology_numa_at(cores->topology, place->numa, &numa) ? numa.node : 0;
}

static void print_text(const struct setup *setup, const struct cores *cores, const char *control)
{
	const struct setting *of = setup->settings->of;
	const struct weft_plan_reason *reason;
	const struct weft_plan_entry *place;

	puts("Settings");
	for (enum setting_id id = 0; id < SETTING_COUNT; id++)
		printf("  %-15s %-30s %s\n", setting_table[id].key, of[id].text ? of[id].text : "-", of[id].origin);
	printf("\nPlan\n  control    CPU %s, idle %s, listens on %s\n", control, idle_names[setup->node.idle],
	       *setup->node.listen ? setup->node.listen : "this machine only");
	for (unsigned int i = 0; i < setup->share_count && (place = weft_plan_find(cores->plan, WEFT_ROLE_WORKER, i));
	     i++)
		printf("  worker %-3u CPU %u, NUMA node %u, idle %s, shares %s as %s\n", i, place->cpu,
		       numa_of(cores, place), idle_names[place->idle], setup->shares[i].address, setup->shares[i].name);
	if (cores->overlay)
		printf("  overlay    CPU %u, NUMA node %u, idle %s\n", cores->overlay->cpu,
		       numa_of(cores, cores->overlay), idle_names[cores->overlay->idle]);
	else if (setup->has_overlay)
		printf("  overlay    CPU %s, with the control threads: no core is left for it\n", control);
	for (unsigned int i = 0; (reason = weft_plan_reason_at(cores->plan, i)); i++)
		printf("  degraded   %s\n", reason->text);
}

static json_t *overlay_json(const struct setup *setup, const struct cores *cores, const char *control)
{
	const struct weft_plan_entry *place = cores->overlay;

	if (!setup->has_overlay)
		return json_null();
	return json_pack("{so ss sb}", "cpus", place ? json_sprintf("%u", place->cpu) : json_string(control), "idle",
			 idle_names[place ? place->idle : setup->node.idle], "own_core", place != NULL);
}

static int print_json(const struct setup *setup, const struct cores *cores, const char *control)
{
	json_t *settings = json_object(), *workers = json_array(), *degraded = json_array(), *all;
	const struct setting *of = setup->settings->of;
	const struct weft_plan_reason *reason;
	const struct weft_plan_entry *place;
	int failed = 0;

	for (enum setting_id id = 0; id < SETTING_COUNT; id++)
		failed |= json_object_set_new(settings, setting_table[id].key,
					      json_pack("{ss? ss}", "value", of[id].text, "origin", of[id].origin));
	for (unsigned int i = 0; i < setup->share_count && (place = weft_plan_find(cores->plan, WEFT_ROLE_WORKER, i));
	     i++)
		failed |= json_array_append_new(workers,
						json_pack("{si si ss ss ss}", "cpu", place->cpu, "numa",
							  numa_of(cores, place), "idle", idle_names[place->idle],
							  "share", setup->shares[i].address, "name",
							  setup->shares[i].name));
	for (unsigned int i = 0; (reason = weft_plan_reason_at(cores->plan, i)); i++)
		failed |= json_array_append_new(degraded, json_string(reason->text));
	all = json_pack("{so s{ss ss ss} so so so}", "settings", settings, "control", "cpus", control, "idle",
			idle_names[setup->node.idle], "listen", setup->node.listen, "workers", workers, "degraded",
			degraded, "overlay", overlay_json(setup, cores, control));
	failed = failed || json_dumpf(all, stdout, JSON_INDENT(2)) < 0 || puts("") < 0;
	json_decref(all);
	return failed ? weft_set_error(WEFT_EINVAL, "the plan cannot be written as JSON: is each setting UTF-8?") : 0;
}

int dry_run(const struct setup *setup, const struct cores *cores, bool as_json)
{
	char control[256];

	weft_cpuset_format(&cores->control, control, sizeof control);
	if (as_json)
		return print_json(setup, cores, control);
	print_text(setup, cores, control);
	return 0;
}
