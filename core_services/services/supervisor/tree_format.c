/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Service files, and the stored record of a tree: {document, failed, nodes: [[epoch, count, restart time...], ...]}.
 */
#include "supervisor/tree.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define DEPTH_MAX 5
#define DURATION_MAX_NS (86400 * SECOND_NS)
#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"

#define TIME "{type: string}"
#define STRINGS "{type: list, minItems: 1, maxItems: 1024, items: {type: string}}"
#define NODE "{type: map, required: [name], properties: {name: {type: string}"
#define GROUP_KEYS                                                                                                  \
	", strategy: {enum: [one-for-one, one-for-all, rest-for-one]}, period: " TIME ", backoff: " TIME            \
	", max_backoff: " TIME ", max_restarts: {type: integer, minimum: 0, maximum: 100}, children: {type: list, " \
	"minItems: 1, items: "
#define PROCESS_KEYS                                                                                               \
	", command: " STRINGS ", count: {type: [integer, string], minimum: 0, maximum: 1024}, zones: " STRINGS     \
	", capabilities: " STRINGS ", cores: {type: string}, numa_node: {type: integer, minimum: 0, maximum: 63}"  \
	", env: {type: map, additionalProperties: {type: string}}, directory: {type: string}, stop_timeout: " TIME \
	", probe: {type: map, required: [command], properties: {command: " STRINGS ", interval: " TIME             \
	", timeout: " TIME ", start_timeout: " TIME ", failures: {type: integer, minimum: 1, maximum: 1000}}}"

static const char *const group_keys[] = {"children", "strategy", "max_restarts", "period", "backoff", "max_backoff"};

struct tree_reader {
	const struct weft_yaml *file; /* NULL for a stored record */
	struct tree *tree;
	char path[256]; /* of the current node: "children/0/" */
};

/* Schemas have no references, so each level of nesting is spelled out. */
static int make_schema(struct weft_value **out)
{
	char text[(DEPTH_MAX + 1) * sizeof(NODE PROCESS_KEYS GROUP_KEYS "}}}")], *end = stpcpy(text, NODE);

	for (int depth = 0; depth < DEPTH_MAX; depth++)
		end = stpcpy(end, GROUP_KEYS NODE PROCESS_KEYS);
	for (int depth = 0; depth < DEPTH_MAX; depth++)
		end = stpcpy(end, "}}}");
	end = stpcpy(end, "}}");
	return weft_value_from_yaml(text, (size_t)(end - text), NULL, NULL, out);
}

static int refuse(const struct tree_reader *reader, const char *key, const char *reason)
{
	const struct weft_yaml *file = reader->file;
	char path[384], copy[512];

	snprintf(path, sizeof path, "%s%.100s", reader->path, key);
	snprintf(copy, sizeof copy, "%s", reason); /* it may be the last error */
	if (!file)
		return weft_set_error(WEFT_EINVAL, "%s: %s", path, copy);
	return weft_set_error(WEFT_EINVAL, "%s:%u: %s: %s", file->name ?: "service",
			      weft_value_yaml_line(file->text, file->len_bytes, path), path, copy);
}

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

static int read_time(const struct tree_reader *reader, const struct weft_value *map, const char *path,
		     const char *initial, uint64_t *out_ns)
{
	struct weft_value value = weft_value_find(map, last_name(path));

	if (weft_parse_duration(value.type ? value.string : initial, 0, MS_NS, DURATION_MAX_NS, out_ns) < 0)
		return refuse(reader, path, weft_last_error());
	return 0;
}

static int check_command(const struct tree_reader *reader, const struct weft_value *command, const char *path)
{
	if (command->type && *weft_value_at(command, 0).string != '/')
		return refuse(reader, path,
			      "give the program's absolute path, and each argument as an item of its own");
	return 0;
}

static int read_process(const struct tree_reader *reader, struct tree_node *node)
{
	const struct weft_value *map = &node->definition;
	struct weft_value count = weft_value_find(map, "count"), command = weft_value_find(map, "command"),
			  probe = weft_value_find(map, "probe"), cores = weft_value_find(map, "cores"),
			  env = weft_value_find(map, "env");

	if (!command.type)
		return refuse(reader, "name", "a child needs a command, or children of its own");
	if (count.type == WEFT_VALUE_STRING && strcmp(count.string, "per-host") != 0)
		return refuse(reader, "count", "must be a number or per-host");
	if (cores.type && weft_cpuset_parse(cores.string, &node->cores) < 0)
		return refuse(reader, "cores", weft_last_error());
	for (size_t i = 0; i < weft_value_count(&env); i++)
		if (!*weft_value_key(&env, i) || strchr(weft_value_key(&env, i), '='))
			return refuse(reader, "env", "a variable's name must not be empty or contain '='");
	node->count = count.type == WEFT_VALUE_STRING ? COUNT_PER_HOST : count.type ? (int)count.integer : 1;
	node->numa_node = weft_value_find(map, "numa_node").type ? (int)number_field(map, "numa_node") : -1;
	node->probe = weft_value_find(&probe, "command");
	node->probe_failures = (unsigned int)number_field(&probe, "failures") ?: 3;
	return check_command(reader, &command, "command") ?: check_command(reader, &node->probe, "probe/command")
	       ?: read_time(reader, map, "stop_timeout", "10s", &node->stop_timeout_ns)
	       ?: read_time(reader, &probe, "probe/interval", "1s", &node->probe_interval_ns)
	       ?: read_time(reader, &probe, "probe/timeout", "5s", &node->probe_timeout_ns)
	       ?: read_time(reader, &probe, "probe/start_timeout", "30s", &node->start_timeout_ns);
}

static int read_group(const struct tree_reader *reader, struct tree_node *node)
{
	const struct weft_value *map = &node->definition;
	const char *strategy = text_field(map, "strategy");

	if (!node->is_group)
		return refuse(reader, "name", "a service needs children");
	node->strategy = strcmp(strategy, "one-for-all") == 0    ? ONE_FOR_ALL
			 : strcmp(strategy, "rest-for-one") == 0 ? REST_FOR_ONE
								 : ONE_FOR_ONE;
	node->max_restarts = weft_value_find(map, "max_restarts").type ? (unsigned int)number_field(map, "max_restarts")
								       : 10;
	return read_time(reader, map, "period", "1m", &node->period_ns)
		       ?: read_time(reader, map, "backoff", "100ms", &node->backoff_ns)
		       ?: read_time(reader, map, "max_backoff", "5s", &node->max_backoff_ns);
}

static int check_keys(const struct tree_reader *reader, const struct tree_node *node)
{
	for (size_t i = 0; i < weft_value_count(&node->definition); i++) {
		const char *key = weft_value_key(&node->definition, i);
		bool is_for_groups = false;

		for (size_t j = 0; j < sizeof group_keys / sizeof *group_keys; j++)
			is_for_groups |= strcmp(key, group_keys[j]) == 0;
		if (strcmp(key, "name") != 0 && is_for_groups != node->is_group)
			return refuse(reader, key,
				      node->is_group ? "is for a process, but this child has children"
						     : "is for a group, but there are no children");
	}
	return 0;
}

/* NOLINTNEXTLINE(misc-no-recursion): the schema limits the depth */
static int read_node(struct tree_reader *reader, struct weft_value map, unsigned int parent)
{
	struct tree *tree = reader->tree;
	struct weft_value children = weft_value_find(&map, "children");
	const char *name = text_field(&map, "name");
	unsigned int index = tree->node_count;
	struct tree_node *node = &tree->nodes[index];
	size_t len = strlen(reader->path);
	int rc;

	if (index == TREE_NODES_MAX)
		return refuse(reader, "name", "a service has at most 63 processes and groups");
	if (!*name || strlen(name) > TREE_NAME_MAX || name[strspn(name, NAME_CHARACTERS)])
		return refuse(reader, "name", "must be 1 to 63 letters, digits, '_' or '-'");
	if (weft__tree_find(tree, name) > 0)
		return refuse(reader, "name", "another child of this service has the same name");
	tree->node_count++;
	*node = (struct tree_node){.definition = map, .name = name, .parent = parent, .is_group = children.type != 0};
	rc = check_keys(reader, node) ?: (node->is_group || index == 0 ? read_group : read_process)(reader, node);
	for (size_t i = 0; rc == 0 && i < weft_value_count(&children); i++) {
		snprintf(reader->path + len, sizeof reader->path - len, "children/%zu/", i);
		rc = read_node(reader, weft_value_at(&children, i), index);
	}
	node->end = tree->node_count;
	return rc;
}

/* From file, or else from stored. */
static int read_tree(const struct weft_yaml *file, const struct weft_value *stored, struct tree **out)
{
	struct tree_reader reader = {file, calloc(1, sizeof(struct tree)), ""};
	struct weft_value *schema = NULL;
	int rc;

	if (!reader.tree)
		return weft_set_error(WEFT_ENOMEM, "no memory for a service");
	rc = make_schema(&schema);
	if (rc == 0 && file)
		rc = weft_value_from_yaml(file->text, file->len_bytes, file->name, schema, &reader.tree->document);
	else if (rc == 0)
		rc = weft_value_copy(stored, &reader.tree->document) ?: weft_value_validate(stored, schema);
	if (rc == 0)
		rc = read_node(&reader, *reader.tree->document, 0);
	weft_value_free(&schema);
	if (rc == 0)
		*out = reader.tree;
	else
		weft__tree_free(reader.tree);
	return rc;
}

int weft__tree_parse(const struct weft_yaml *file, struct tree **out)
{
	if (file->len_bytes > WEFT_SERVICE_FILE_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "%s is longer than %d bytes", file->name ?: "the service file",
				      WEFT_SERVICE_FILE_MAX);
	return read_tree(file, NULL, out);
}

static uint64_t number_at(const struct weft_value *list, size_t index)
{
	struct weft_value value = weft_value_at(list, index);

	return value.type == WEFT_VALUE_INTEGER ? (uint64_t)value.integer : 0;
}

int weft__tree_decode(const struct weft_value *record, uint64_t revision, struct tree **out)
{
	struct weft_value document = weft_value_find(record, "document"), states = weft_value_find(record, "nodes");
	int rc = read_tree(NULL, &document, out);

	if (rc < 0)
		return rc;
	(*out)->revision = revision;
	(*out)->has_failed = number_field(record, "failed") != 0;
	for (unsigned int i = 0; i < (*out)->node_count; i++) {
		struct weft_value state = weft_value_at(&states, i);
		struct tree_node *node = &(*out)->nodes[i];

		node->epoch = number_at(&state, 0);
		if (!node->is_group && node->count != COUNT_PER_HOST)
			node->count = (int)MIN(number_at(&state, 1), WEFT_SERVICE_COUNT_MAX);
		for (size_t j = 2; j < weft_value_count(&state) && node->restart_count < TREE_RESTARTS_MAX; j++)
			node->restarts_ns[node->restart_count++] = number_at(&state, j);
	}
	return 0;
}

static int encode_state(const struct tree_node *node, struct weft_value **out)
{
	struct weft_value items[2 + TREE_RESTARTS_MAX] = {weft_value_integer((int64_t)node->epoch),
							  weft_value_integer(node->count)};

	for (unsigned int i = 0; i < node->restart_count; i++)
		items[2 + i] = weft_value_integer((int64_t)node->restarts_ns[i]);
	return weft_value_list(items, 2 + node->restart_count, out);
}

int weft__tree_encode(const struct tree *tree, struct weft_value **out)
{
	struct weft_value *states[TREE_NODES_MAX] = {0}, items[TREE_NODES_MAX] = {0}, *list = NULL;
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < tree->node_count; i++)
		if ((rc = encode_state(&tree->nodes[i], &states[i])) == 0)
			items[i] = *states[i];
	if (rc == 0)
		rc = weft_value_list(items, tree->node_count, &list);
	if (rc == 0) {
		struct weft_field fields[] = {{"document", *tree->document},
					      {"failed", weft_value_integer(tree->has_failed)},
					      {"nodes", *list}};

		rc = weft_value_map(fields, 3, out);
	}
	weft_value_free(&list);
	for (unsigned int i = 0; i < tree->node_count; i++)
		weft_value_free(&states[i]);
	return rc;
}

void weft__tree_free(struct tree *tree)
{
	if (tree)
		weft_value_free(&tree->document);
	free(tree);
}
