/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft work status`: a queue's workers and stored tasks.
 */
#include "work/work.h"

#include <inttypes.h>
#include <string.h>
#include <weft/registry.h>

static const char *const states[] = {"waiting", "running", "dead", "unreadable"};

static int add_worker(const struct weft_instance *instance, void *workers)
{
	size_t node_bytes = strcspn(instance->peer, "/"); /* the name of an attached worker may follow */

	return json_array_append_new(workers, json_pack("{ss% ss si si ss}", "node", instance->peer, node_bytes, "host",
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

static void print_status(const json_t *status)
{
	const json_t *workers = json_object_get(status, "workers"), *row;
	json_t *table = table_new("WORKER\tHOST\t>RUNNING\t>SLOTS\tCAPABILITIES");
	size_t index;

	printf("queue %s: %lld waiting, %lld running, %lld dead\n", text_field(status, "queue"),
	       integer_field(status, "waiting"), integer_field(status, "running"), integer_field(status, "dead"));
	puts(json_array_size(workers) ? "" : "no worker serves it");
	json_array_foreach(workers, index, row)
		table_row(table, "%s\t%s\t%lld\t%lld\t%s", text_field(row, "node"), text_field(row, "host"),
			  integer_field(row, "running"), integer_field(row, "slots"), text_field(row, "capabilities"));
	table_print(table, 1);
	table = table_new("TASK\tSTATE\t>ATTEMPTS\tWORKER\tLAST ERROR");
	json_array_foreach(json_object_get(status, "tasks"), index, row)
		if (integer_field(row, "attempts") ||
		    *text_field(row, "state") != 'w') /* a backlog would drown the rest */
			table_row(table, "%s\t%s\t%lld\t%s\t%s", text_field(row, "id"), text_field(row, "state"),
				  integer_field(row, "attempts"), text_field(row, "worker"), text_field(row, "error"));
	fputs(json_array_size(table) > 1 ? "\n" : "", stdout);
	table_print(table, 1);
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
