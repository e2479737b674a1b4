/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft topics groups`: lists, resets and deletes consumer groups, and skips their failing messages.
 */
#include "common/cluster.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <weft/config.h>
#include <weft/registry.h>
#include <weft_internal/consumer_groups.h>

struct groups_command {
	struct cluster cluster;
	const char *usage; /* its arguments */
	unsigned int count;
	const char *arguments[2];
	struct weft_topics *topics;
	struct consumer_group group;
	uint64_t log_start; /* as of the last position that was located */
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct groups_command *command = state->input;

	if (key == ARGP_KEY_ARG && state->arg_num < command->count)
		command->arguments[state->arg_num] = arg;
	else if (key == ARGP_KEY_END && state->arg_num < command->count)
		usage_error("give %s", command->usage);
	else
		return cluster_option(&command->cluster, key, arg);
	return 0;
}

static int load(struct groups_command *command, const char *name)
{
	return weft__consumer_group_load(command->cluster.control, name, cluster_deadline(&command->cluster),
					 &command->group);
}

static int locate(struct groups_command *command, uint64_t since_ns, struct consumer_position *out)
{
	struct weft_topics_opts opts;
	int rc;

	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = command->cluster.name;
	opts.member = command->cluster.member;
	rc = command->topics ? 0 : weft_topics_open(NULL, NULL, &opts, &command->topics);
	return rc
		       ?: weft__consumer_group_locate(command->topics, &command->group, since_ns,
						      cluster_deadline(&command->cluster), out, &command->log_start);
}

static json_t *describe_failure(const struct consumer_partition *partition)
{
	const struct consumer_failure *failure = &partition->failure;
	json_t *object;

	if (!failure->attempts || memcmp(&partition->skipped, &failure->end, sizeof failure->end) == 0)
		return json_null();
	object = json_pack("{so sI sI}", "publisher", json_sprintf("%016" PRIx64, failure->publisher), "sequence",
			   (json_int_t)failure->sequence, "attempts", (json_int_t)failure->attempts);
	set_bytes(object, "topic", "topic_hex", failure->topic, strlen(failure->topic));
	return object;
}

static json_t *optional_number(bool is_known, uint64_t number)
{
	return is_known ? json_integer((json_int_t)number) : json_null();
}

static json_t *describe(struct groups_command *command, const char *name)
{
	const struct consumer_group *group = &command->group;
	json_t *members = json_array(), *partitions = json_array(), *object;
	struct consumer_position end = {0};
	struct weft_instance instance;
	uint64_t max_bytes = 0;
	int failing = 0;

	if (locate(command, UINT64_MAX, &end) < 0)
		fprintf(stderr, "weft topics groups: the lag of %s is unknown: %s\n", name, weft_last_error());
	for (unsigned int i = 0; i < group->member_count; i++)
		if (weft_registry_get(command->cluster.control, group->registry_name, group->members[i], &instance) ==
		    0)
			json_array_append_new(members, json_pack("{sI ss sI}", "id", (json_int_t)instance.token, "host",
								 instance.member, "pid", (json_int_t)instance.pid));
	for (unsigned int i = 0; i < group->partition_count; i++) {
		const struct consumer_partition *partition = &group->partitions[i];
		uint64_t lag_bytes = consumer_lag_bytes(partition->position, command->log_start, end);
		json_t *failure = describe_failure(partition);

		max_bytes = MAX(max_bytes, lag_bytes);
		failing += !json_is_null(failure);
		json_array_append_new(partitions,
				      json_pack("{si so so so}", "partition", (int)i, "owner",
						optional_number(consumer_is_member(group, partition->owner),
								partition->owner),
						"lag_bytes", optional_number(end.log, lag_bytes), "failure", failure));
	}
	object = json_pack("{ss ss so si so so}", "name", name, "recording", group->recording_name, "lag_bytes",
			   optional_number(end.log, max_bytes), "failing", failing, "members", members, "partitions",
			   partitions);
	set_bytes(object, "pattern", "pattern_hex", group->pattern, strlen(group->pattern));
	return object;
}

static const char *number_text(const json_t *object, const char *key, char text[24])
{
	snprintf(text, 24, "%lld", integer_field(object, key));
	return json_is_integer(json_object_get(object, key)) ? text : "-";
}

static int add_name(const struct weft_config_namespace *ns, void *names)
{
	if (strncmp(ns->name, CONSUMER_NAMESPACES, strlen(CONSUMER_NAMESPACES)) == 0)
		json_array_append_new(names, json_string(ns->name + strlen(CONSUMER_NAMESPACES)));
	return 0;
}

static void print_groups(const json_t *groups)
{
	json_t *table = table_new("NAME\tPATTERN\tRECORDING\t>MEMBERS\t>PARTITIONS\t>FAILING\t>LAG"), *row;
	char text[24];
	size_t i;

	json_array_foreach(groups, i, row)
		table_row(table, "%s\t%s\t%s\t%zu\t%zu\t%lld\t%s", text_field(row, "name"), text_field(row, "pattern"),
			  text_field(row, "recording"), json_array_size(json_object_get(row, "members")),
			  json_array_size(json_object_get(row, "partitions")), integer_field(row, "failing"),
			  number_text(row, "lag_bytes", text));
	table_print(table, 0);
}

static int list(struct groups_command *command)
{
	json_t *names = json_array(), *groups = json_array();
	int rc = weft_config_namespaces(command->cluster.control, WEFT_CONFIG_LINEARIZABLE,
					cluster_deadline(&command->cluster), add_name, names);

	for (size_t i = 0; rc == 0 && i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));

		rc = load(command, name);
		if (rc == 0)
			json_array_append_new(groups, describe(command, name));
		if (rc == -WEFT_EVERSION) /* one damaged group must not hide the others */
			command_fail();
		rc = rc == -WEFT_ENOENT || rc == -WEFT_EINVAL || rc == -WEFT_EVERSION ? 0 : rc;
	}
	if (rc == 0 && command->cluster.json)
		print_json_line(json_pack("{sO}", "groups", groups));
	else if (rc == 0)
		print_groups(groups);
	json_decref(names);
	json_decref(groups);
	return rc;
}

static int show(struct groups_command *command)
{
	json_t *group = describe(command, command->arguments[0]), *table, *row;
	char text[4][24];
	size_t i;

	if (command->cluster.json) {
		print_json_line(group);
		return 0;
	}
	table = table_new(">MEMBER\tHOST\t>PID");
	json_array_foreach(json_object_get(group, "members"), i, row)
		table_row(table, "%lld\t%s\t%lld", integer_field(row, "id"), text_field(row, "host"),
			  integer_field(row, "pid"));
	table_print(table, 0);
	putchar('\n');
	table = table_new(">PARTITION\t>OWNER\t>LAG\tFAILING\tPUBLISHER\t>SEQUENCE\t>ATTEMPTS");
	json_array_foreach(json_object_get(group, "partitions"), i, row) {
		const json_t *failure = json_object_get(row, "failure");

		table_row(table, "%zu\t%s\t%s\t%s\t%s\t%s\t%s", i, number_text(row, "owner", text[0]),
			  number_text(row, "lag_bytes", text[1]), text_field(failure, "topic"),
			  text_field(failure, "publisher"), number_text(failure, "sequence", text[2]),
			  number_text(failure, "attempts", text[3]));
	}
	table_print(table, 0);
	json_decref(group);
	return 0;
}

static int reset(struct groups_command *command)
{
	const char *when = command->arguments[1];
	uint64_t since_ns = strcmp(when, "end") == 0 ? UINT64_MAX : 0;
	struct consumer_position position = {0};

	if (!since_ns && strcmp(when, "start") != 0)
		since_ns = parse_time("WHEN is start, end or a time", when);
	return locate(command, since_ns, &position)
		       ?: weft__consumer_group_reset(command->cluster.control, &command->group, position,
						     cluster_deadline(&command->cluster));
}

static int skip(struct groups_command *command)
{
	unsigned int partition = (unsigned int)parse_number("PARTITION", command->arguments[1], 0,
							    CONSUMER_PARTITIONS_MAX - 1);

	return weft__consumer_group_skip(command->cluster.control, &command->group, partition,
					 cluster_deadline(&command->cluster));
}

static int delete_group(struct groups_command *command)
{
	return weft__consumer_group_delete(command->cluster.control, &command->group,
					   cluster_deadline(&command->cluster));
}

static int run(int argc, char **argv, const char *usage, const char *doc, int (*act)(struct groups_command *command))
{
	static const struct argp_option options[] = {
		CLUSTER_OPTIONS,
		{0},
	};
	const struct argp argp = {.options = options, .parser = parse, .args_doc = usage, .doc = doc};
	struct groups_command command = {.usage = usage, .count = !usage ? 0 : strchr(usage, ' ') ? 2 : 1};
	int status;

	parse_arguments(&argp, argc, argv, &command);
	status = cluster_connect(&command.cluster);
	if (status == 0) {
		int rc = (usage ? load(&command, command.arguments[0]) : 0) ?: act(&command);

		status = cluster_status(rc);
		status = rc == -WEFT_EINVAL ? STATUS_USAGE : status;
	}
	if (status == 0 && command.cluster.json && usage && act != show)
		print_json_line(json_pack("{ss}", "name", command.arguments[0]));
	weft_topics_close(&command.topics);
	cluster_disconnect(&command.cluster);
	return status;
}

static int command_list(int argc, char **argv)
{
	return run(argc, argv, NULL, "Lists the consumer groups, with their lag.", list);
}

static int command_show(int argc, char **argv)
{
	return run(argc, argv, "NAME", "Shows a group's members, and each partition's owner, lag and failing message.",
		   show);
}

static int command_reset(int argc, char **argv)
{
	return run(argc, argv, "NAME WHEN", "Moves a group to start, end, 10m (ago) or 2030-01-31T12:00:00Z.", reset);
}

static int command_skip(int argc, char **argv)
{
	return run(argc, argv, "NAME PARTITION", "Skips a partition's failing message.", skip);
}

static int command_delete(int argc, char **argv)
{
	return run(argc, argv, "NAME", "Deletes a group that has no members.", delete_group);
}

int command_topics_groups(int argc, char **argv)
{
	static const struct command commands[] = {
		{"ls", "list the groups and their lag", command_list},
		{"show", "show a group's members and partitions", command_show},
		{"reset", "move a group to the start, the end or a time", command_reset},
		{"skip", "skip a partition's failing message", command_skip},
		{"delete", "delete a group and its positions", command_delete},
	};

	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
