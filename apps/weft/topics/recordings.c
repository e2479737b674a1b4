/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft topics recordings`: lists, changes and ends named recordings.
 */
#include "common/cluster.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <weft/replay.h>
#include <weft_internal/recorder_offsets.h>

#define OFFSETS_NS UINT64_C(2000000000)
#define CREATION_NS UINT64_C(130000000000) /* the wait for absent hosts with the longest election_timeout */

enum { OPTION_COPIES = 0x2000 };

struct recordings_command {
	struct cluster cluster;
	const char *usage; /* its arguments */
	unsigned int count;
	const char *arguments[2];
	unsigned int copies;
};

static const struct argp_option set_options[] = {
	{"copies", OPTION_COPIES, "N", 0, "how many recorders must have a message (default: 1)", 0},
	CLUSTER_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct recordings_command *command = state->input;

	if (key == OPTION_COPIES)
		command->copies = (unsigned int)parse_number("--copies", arg, 1, WEFT_RECORDERS_MAX);
	else if (key == ARGP_KEY_ARG && state->arg_num < command->count)
		command->arguments[state->arg_num] = arg;
	else if (key == ARGP_KEY_END && state->arg_num < command->count)
		usage_error("give %s", command->usage);
	else
		return cluster_option(&command->cluster, key, arg);
	return 0;
}

static json_t *json_id(uint64_t id)
{
	return id ? json_sprintf("%016" PRIx64, id) : json_null();
}

static const char *state_of(const struct weft_recording_info *info, unsigned int i)
{
	if (info->is_down[i])
		return "down";
	if (!info->epoch)
		return "legacy";
	return info->recorders[i] == info->primary ? "primary" : info->is_behind[i] ? "behind" : "in-sync";
}

static int add_recording(const struct weft_recording_info *info, void *list)
{
	json_t *recorders = json_array(), *unconfirmed = json_array();

	for (unsigned int i = 0; i < info->unconfirmed_count; i++)
		json_array_append_new(unconfirmed, json_string(info->unconfirmed_hosts[i]));
	for (unsigned int i = 0; i < info->recorder_count; i++)
		json_array_append_new(recorders,
				      json_pack("{so ss sb ss sn sn sn}", "id", json_id(info->recorders[i]), "host",
						info->hosts[i], "disk_failing", info->is_disk_failing[i], "state",
						state_of(info, i), "start", "end", "lag_bytes"));
	if (json_array_append_new(list, json_pack("{ss ss si so sI so sn so}", "name", info->name, "pattern",
						  info->pattern, "copies", (int)info->copies, "recorders", recorders,
						  "epoch", (json_int_t)info->epoch, "primary", json_id(info->primary),
						  "commit", "unconfirmed_hosts", unconfirmed)) < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for the list");
	return 0;
}

/* Returns whether all running replicas in the list have their offsets. */
static bool add_offsets(const struct weft__recorder_offsets *offsets, void *list)
{
	json_t *row, *recorder;
	bool has_all = true;
	size_t i, j;

	json_array_foreach(list, i, row) {
		json_array_foreach(json_object_get(row, "recorders"), j, recorder) {
			if (strtoull(text_field(recorder, "id"), NULL, 16) != offsets->recorder)
				continue;
			json_object_set_new(recorder, "start", json_integer((json_int_t)offsets->start));
			json_object_set_new(recorder, "end", json_integer((json_int_t)offsets->end));
			if ((json_int_t)offsets->commit >= integer_field(row, "commit"))
				json_object_set_new(row, "commit", json_integer((json_int_t)offsets->commit));
		}
		json_array_foreach(json_object_get(row, "recorders"), j, recorder) {
			json_int_t lag_bytes = integer_field(row, "commit") - integer_field(recorder, "end");

			if (json_is_integer(json_object_get(recorder, "end")))
				json_object_set_new(recorder, "lag_bytes", json_integer(lag_bytes > 0 ? lag_bytes : 0));
			else if (integer_field(row, "epoch") && strcmp(text_field(recorder, "state"), "down") != 0)
				has_all = false;
		}
	}
	return has_all;
}

static const char *number_field(const json_t *object, const char *key, char text[24])
{
	snprintf(text, 24, "%lld", integer_field(object, key));
	return json_is_integer(json_object_get(object, key)) ? text : "-";
}

/* On standard error, so that scripts can still read the table. */
static void print_unconfirmed(const json_t *row)
{
	const json_t *hosts = json_object_get(row, "unconfirmed_hosts");

	if (!json_array_size(hosts))
		return;
	fprintf(stderr, "weft: the recording %s is not confirmed by", text_field(row, "name"));
	for (size_t i = 0; i < json_array_size(hosts); i++)
		fprintf(stderr, "%s %s", i ? "," : "", json_string_value(json_array_get(hosts, i)));
	fputs(": what those hosts publish is not recorded until they are back\n", stderr);
}

static void print_table(const json_t *list)
{
	json_t *table = table_new("NAME\tPATTERN\t>COPIES\tRECORDER\tHOST\tSTATE\t>START\t>END\t>COMMIT\t>LAG");
	const json_t *row;
	char text[4][24];
	size_t i;

	json_array_foreach(list, i, row) {
		const json_t *recorders = json_object_get(row, "recorders");

		for (size_t j = 0; j == 0 || j < json_array_size(recorders); j++) {
			const json_t *one = json_array_get(recorders, j);

			table_row(table, "%s\t%s\t%lld\t%s\t%s\t%s\t%s\t%s\t%s\t%s", text_field(row, "name"),
				  text_field(row, "pattern"), integer_field(row, "copies"), text_field(one, "id"),
				  text_field(one, "host"), text_field(one, "state"),
				  number_field(one, "start", text[0]), number_field(one, "end", text[1]),
				  number_field(row, "commit", text[2]), number_field(one, "lag_bytes", text[3]));
		}
	}
	table_print(table, 0);
	fflush(stdout);
	json_array_foreach(list, i, row)
		print_unconfirmed(row);
}

static int list(const struct recordings_command *command, uint64_t deadline_ns)
{
	json_t *recordings = json_array();
	int rc = weft_recording_list(command->cluster.control, deadline_ns, add_recording, recordings);

	/* The offsets of a recorder that is not heard stay unknown. */
	if (rc == 0 && !add_offsets(&(struct weft__recorder_offsets){0}, recordings))
		(void)weft__recorder_offsets_listen(command->cluster.name, command->cluster.member,
						    weft_clock_now(weft_clock_real()) + OFFSETS_NS, add_offsets,
						    recordings);
	if (rc == 0 && command->cluster.json)
		print_json_line(json_pack("{sO}", "recordings", recordings));
	else if (rc == 0)
		print_table(recordings);
	json_decref(recordings);
	return rc;
}

static int set(const struct recordings_command *command, uint64_t deadline_ns)
{
	/* The default timeout would cut short the wait for absent hosts, so it only limits the wait for a leader. */
	int rc = command->cluster.timeout_ns ? 0 : weft_control_sync(command->cluster.control, deadline_ns);

	return rc
		       ?: weft_recording_set(command->cluster.control, command->arguments[0], command->arguments[1],
					     command->copies ?: 1,
					     deadline_ns + (command->cluster.timeout_ns ? 0 : CREATION_NS));
}

static int end(const struct recordings_command *command, uint64_t deadline_ns)
{
	return weft_recording_end(command->cluster.control, command->arguments[0], deadline_ns);
}

static int forget(const struct recordings_command *command, uint64_t deadline_ns)
{
	const char *id = command->arguments[1];

	if (strspn(id, "0123456789abcdef") != 16 || id[16])
		usage_error("'%.40s' is not an id as `weft topics recordings ls` prints it", id);
	return weft_recording_forget(command->cluster.control, command->arguments[0], strtoull(id, NULL, 16),
				     deadline_ns);
}

static int run(int argc, char **argv, const char *usage, const char *doc,
	       int (*act)(const struct recordings_command *command, uint64_t deadline_ns))
{
	const struct argp argp = {.options = set_options + (act != set),
				  .parser = parse,
				  .args_doc = usage,
				  .doc = doc};
	struct recordings_command command = {.usage = usage, .count = !usage ? 0 : strchr(usage, ' ') ? 2 : 1};
	int status;

	parse_arguments(&argp, argc, argv, &command);
	status = cluster_connect(&command.cluster);
	if (status == 0) {
		int rc = act(&command, cluster_deadline(&command.cluster));

		status = cluster_status(rc);
		status = rc == -WEFT_EINVAL ? STATUS_USAGE : status;
	}
	if (status == 0 && command.cluster.json && command.count)
		print_json_line(json_pack("{ss}", "name", command.arguments[0]));
	cluster_disconnect(&command.cluster);
	return status;
}

static int command_list(int argc, char **argv)
{
	return run(argc, argv, NULL, "Lists the named recordings, with the state, offsets and lag of each recorder.",
		   list);
}

static int command_set(int argc, char **argv)
{
	return run(argc, argv, "NAME PATTERN", "Creates a named recording, or changes its copies.", set);
}

static int command_end(int argc, char **argv)
{
	return run(argc, argv, "NAME", "Ends a named recording, so that publishers no longer count its recorders.",
		   end);
}

static int command_forget(int argc, char **argv)
{
	return run(argc, argv, "NAME RECORDER", "Removes a recorder that is gone for good from a recording.", forget);
}

int command_topics_recordings(int argc, char **argv)
{
	static const struct command commands[] = {
		{"ls", "list the recordings and their recorders", command_list},
		{"set", "create a recording, or change its copies", command_set},
		{"end", "end a recording", command_end},
		{"forget", "remove a recorder that is gone for good", command_forget},
	};

	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
