/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft work status`: a queue's workers and stored tasks.
 */
#include "work/work.h"

#include <inttypes.h>
#include <weft/registry.h>

static const char *const states[] = {"waiting", "running", "dead", "unreadable"};

static int add_worker(const struct weft_instance *instance, void *workers)
{
	return json_array_append_new(workers, json_pack("{ss ss si si ss}", "node", instance->peer, "host",
							instance->member, "slots", (int)instance->weight, "running",
							(int)instance->load, "capabilities", instance->capabilities))
		       ? weft_set_error(WEFT_ENOMEM, "no memory for the list of workers")
		       : 0;
}

static int add_task(const struct weft_task *task, enum weft_task_state state, const char *worker, void *status)
{
	json_t *count = json_object_get(status, states[state]);
	json_t *data = json_stringn(task->data, task->len_bytes); /* NULL unless it is UTF-8 */
	char id[17];

	snprintf(id, sizeof id, "%016" PRIx64, task->id);
	json_integer_set(count, json_integer_value(count) + 1);
	return json_array_append_new(json_object_get(status, "tasks"),
				     json_pack("{ss ss si ss ss ss ss so?}", "id", id, "state", states[state],
					       "attempts", (int)task->attempts, "worker", worker, "capabilities",
					       task->capabilities, "input", task->input, "error", task->error, "data",
					       data))
		       ? weft_set_error(WEFT_ENOMEM, "no memory for the list of tasks")
		       : 0;
}

static const char *text(const json_t *object, const char *key)
{
	const char *value = json_string_value(json_object_get(object, key));

	return *value ? value : "-";
}

static int number(const json_t *object, const char *key)
{
	return (int)json_integer_value(json_object_get(object, key));
}

static void print_status(const json_t *status)
{
	const json_t *workers = json_object_get(status, "workers"), *row;
	bool has_heading = false;
	size_t index;

	printf("queue %s: %d waiting, %d running, %d dead\n", text(status, "queue"), number(status, "waiting"),
	       number(status, "running"), number(status, "dead"));
	if (json_array_size(workers))
		printf("\n%-24s %-16s %7s %5s  %s\n", "WORKER", "HOST", "RUNNING", "SLOTS", "CAPABILITIES");
	else
		puts("no worker serves it");
	json_array_foreach(workers, index, row)
		printf("%-24s %-16s %7d %5d  %s\n", text(row, "node"), text(row, "host"), number(row, "running"),
		       number(row, "slots"), text(row, "capabilities"));
	json_array_foreach(json_object_get(status, "tasks"), index, row) {
		if (!number(row, "attempts") && *text(row, "state") == 'w') /* a backlog would drown the rest */
			continue;
		if (!has_heading)
			printf("\n%-16s %-10s %8s  %-24s %s\n", "TASK", "STATE", "ATTEMPTS", "WORKER", "LAST ERROR");
		has_heading = true;
		printf("%-16s %-10s %8d  %-24s %s\n", text(row, "id"), text(row, "state"), number(row, "attempts"),
		       text(row, "worker"), text(row, "error"));
	}
}

int work_status(struct work_command *command)
{
	json_t *status = json_pack("{ss si si si si s[] s[]}", "queue", command->name, states[0], 0, states[1], 0,
				   states[2], 0, states[3], 0, "workers", "tasks");
	struct weft_filter any = {.tolerated = WEFT_ANY_CONDITION};
	char workers[80];
	int rc = weft_task_queue_list(command->queue, cluster_deadline(&command->cluster), add_task, status);

	snprintf(workers, sizeof workers, "work.%s/workers", command->name);
	if (rc == 0)
		rc = weft_registry_list(command->cluster.control, workers, &any, cluster_deadline(&command->cluster),
					add_worker, json_object_get(status, "workers"), NULL);
	if (rc == 0 && command->cluster.json)
		print_json_line(json_incref(status));
	else if (rc == 0)
		print_status(status);
	json_decref(status);
	return rc;
}
