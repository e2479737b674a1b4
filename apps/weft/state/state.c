/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft state`: replicated data that stays writable in a partition.
 */
#include "common/cluster.h"
#include "common/stream.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <weft/state.h>

#define TURN_NS UINT64_C(100000000)
#define STATUS_HELP "\vExit status: 0 success; 1 refused; 2 bad usage; 3 not found; 5 weftd does not answer."

struct state_cli {
	struct cluster cluster;
	const char *arguments[3];
	unsigned int argument_count, arguments_max;
	enum weft_state_rule rule;
	uint64_t count, printed; /* results of a watch; count 0: no limit */
	int64_t amount;
	struct weft_state *state;
	struct weft_state_watch *watch;
	int error;
};

static const char *const rule_names[] = {"latest", "all", "min", "max"};
static const char *const type_names[] = {"", "register", "map", "set", "counter"};

static json_t *item_json(const struct weft_state_item *item)
{
	json_t *json = json_pack("{ss ss so* sI sI}", "name", item->name, "type", type_names[item->type], "host",
				 json_string(item->host), "time_ns", (json_int_t)item->time_ns, "conflicts",
				 (json_int_t)item->conflicts);

	if (*item->key)
		set_bytes(json, "key", "key_hex", item->key, strlen(item->key));
	if (item->type == WEFT_STATE_COUNTER)
		json_object_set_new(json, "value", json_integer(item->count));
	else if (item->type != WEFT_STATE_SET)
		set_bytes(json, "value", "value_hex", item->value, item->len_bytes);
	return json;
}

/* Leaves out the name and the key if the arguments give them. */
static void print_item(const struct state_cli *command, const struct weft_state_item *item)
{
	if (strchr(command->arguments[0], '*'))
		printf("%s\t", item->name);
	if (item->type == WEFT_STATE_SET || (item->type == WEFT_STATE_MAP && !command->arguments[1])) {
		print_escaped(stdout, item->key, strlen(item->key), ESCAPE_HEX);
		fputs(item->type == WEFT_STATE_MAP ? "\t" : "", stdout);
	}
	if (item->type == WEFT_STATE_COUNTER)
		printf("%" PRId64, item->count);
	print_escaped(stdout, item->value, item->len_bytes, ESCAPE_HEX);
	if (item->conflicts && command->rule == WEFT_STATE_ALL)
		printf("\t(written on %s)", item->host);
	putchar('\n');
	if (item->conflicts && command->rule != WEFT_STATE_ALL) {
		fflush(stdout);
		fprintf(stderr, "weft state: conflict: %s%s", item->name, *item->key ? " " : "");
		print_escaped(stderr, item->key, strlen(item->key), ESCAPE_HEX);
		fprintf(stderr, " has %u concurrent values; --rule all shows them, and set replaces them\n",
			item->conflicts + 1);
	}
}

/* Returns the number of items. */
static size_t print_list(const struct state_cli *command, const struct weft_state_list *list)
{
	json_t *items = json_array();
	size_t count = 0;

	for (const struct weft_state_item *item = list->items; item < list->items + list->count; item++) {
		if (command->arguments[1] && strcmp(command->arguments[1], item->key) != 0)
			continue;
		count++;
		if (command->cluster.json)
			json_array_append_new(items, item_json(item));
		else
			print_item(command, item);
		if (item->count == INT64_MAX || item->count == INT64_MIN)
			fprintf(stderr, "weft state: %s is at the limit of a counter, and may have overflowed\n",
				item->name);
	}
	if (command->cluster.json)
		print_json_line(json_pack("{sO}", "items", items));
	json_decref(items);
	return count;
}

static int get(struct state_cli *command, uint64_t deadline_ns)
{
	const char *name = command->arguments[0], *key = command->arguments[1];
	struct weft_state_list *list;
	int rc = weft_state_get(command->state, name, command->rule, deadline_ns, &list);

	if (rc < 0)
		return rc;
	if (!print_list(command, list) && !strchr(name, '*'))
		rc = weft_set_error(WEFT_ENOENT, "%s%s%s does not exist on this host", name, key ? " " : "", key ?: "");
	weft_state_list_free(&list);
	return rc;
}

static void on_change(const struct weft_state_list *list, int status, void *user)
{
	struct state_cli *command = user;

	if (status == -WEFT_EACCES || (status == -WEFT_ECONNREFUSED && !command->printed)) {
		command->error = status;
	} else if (status < 0) {
		command_fail();
	} else {
		print_list(command, list);
		fputs(command->cluster.json ? "" : "\n", stdout);
	}
	if (command->error || (status == 0 && ++command->printed == command->count))
		weft_state_watch_close(&command->watch);
}

static int watch(struct state_cli *command, uint64_t deadline_ns)
{
	struct weft_worker *worker = weft_control_worker(command->cluster.control);
	int rc = weft_state_watch_open(command->state, command->arguments[0], command->rule, on_change, command,
				       &command->watch);

	(void)deadline_ns;
	cluster_monitor(&command->cluster);
	stream_catch_signals();
	while (command->watch && !stream_interrupted && fflush(stdout) == 0 && !ferror(stdout))
		weft_worker_turn(worker, weft_worker_now(worker) + TURN_NS);
	return rc ?: command->error;
}

static int set(struct state_cli *command, uint64_t deadline_ns)
{
	const char *value = command->arguments[command->argument_count - 1];

	return weft_state_set(command->state, command->arguments[0],
			      command->argument_count == 3 ? command->arguments[1] : NULL, value, strlen(value),
			      deadline_ns);
}

static int add(struct state_cli *command, uint64_t deadline_ns)
{
	return weft_state_add(command->state, command->arguments[0], command->arguments[1], deadline_ns);
}

static int increment(struct state_cli *command, uint64_t deadline_ns)
{
	return weft_state_increment(command->state, command->arguments[0], command->amount, deadline_ns);
}

static int rm(struct state_cli *command, uint64_t deadline_ns)
{
	return weft_state_remove(command->state, command->arguments[0], command->arguments[1], deadline_ns);
}

static error_t parse(int key, char *arg, struct argp_state *argp_state)
{
	struct state_cli *command = argp_state->input;
	char *end;

	switch (key) {
	case 'r':
		for (command->rule = 0; strcmp(arg, rule_names[command->rule]) != 0; command->rule++)
			if (command->rule == WEFT_STATE_MAX)
				usage_error("--rule: \"%s\" is not latest, all, min or max", arg);
		return 0;
	case 'n':
		command->count = parse_unsigned("--count", arg);
		return 0;
	case 'b':
		errno = 0;
		command->amount = strtoll(arg, &end, 10);
		if (errno || end == arg || *end)
			usage_error("--by: \"%s\" is not a 64-bit integer", arg);
		return 0;
	case ARGP_KEY_ARG:
		if (command->argument_count == command->arguments_max)
			usage_error("too many arguments: \"%s\"", arg);
		command->arguments[command->argument_count++] = arg;
		return 0;
	default:
		return cluster_option(&command->cluster, key, arg);
	}
}

static int run(int argc, char **argv, const struct argp *argp, unsigned int arguments_min, unsigned int arguments_max,
	       int (*verb)(struct state_cli *command, uint64_t deadline_ns))
{
	struct state_cli command = {.arguments = {"*"}, .arguments_max = arguments_max, .amount = 1};
	int status;

	parse_arguments(argp, argc, argv, &command);
	if (command.argument_count < arguments_min)
		usage_error("give %s", argp->args_doc);
	status = cluster_connect(&command.cluster);
	if (status == 0)
		status = cluster_status(weft_state_open(command.cluster.control, &command.state)
						?: verb(&command, cluster_deadline(&command.cluster)));
	weft_state_close(&command.state);
	cluster_disconnect(&command.cluster);
	return status;
}

#define RULE_HELP "which of concurrent values to print: latest (default), all, min or max"

static int command_get(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"rule", 'r', "RULE", 0, RULE_HELP, 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "[NAME [KEY]]",
		.doc = "Prints this host's copy of an object. A final * in NAME matches any ending." STATUS_HELP};

	return run(argc, argv, &argp, 0, 2, get);
}

static int command_watch(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"rule", 'r', "RULE", 0, RULE_HELP, 0},
		{"count", 'n', "N", 0, "exit after N results", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "[NAME]",
		.doc = "Prints what get would, now and after each change, until SIGINT or SIGTERM." STATUS_HELP};

	return run(argc, argv, &argp, 0, 1, watch);
}

static int command_incr(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"by", 'b', "N", 0, "the amount, which may be negative (default: 1)", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {options, parse, "NAME", .doc = "Adds to a counter." STATUS_HELP};

	return run(argc, argv, &argp, 1, 1, increment);
}

static const struct argp_option plain_options[] = {
	CLUSTER_OPTIONS,
	{0},
};

static int command_set(int argc, char **argv)
{
	static const struct argp argp = {plain_options, parse, "NAME [KEY] VALUE",
					 .doc = "Sets a register, or a key of a map." STATUS_HELP};

	return run(argc, argv, &argp, 2, 3, set);
}

static int command_add(int argc, char **argv)
{
	static const struct argp argp = {plain_options, parse, "NAME ELEMENT",
					 .doc = "Adds an element to a set." STATUS_HELP};

	return run(argc, argv, &argp, 2, 2, add);
}

static int command_rm(int argc, char **argv)
{
	static const struct argp argp = {
		plain_options, parse, "NAME [KEY]",
		.doc = "Removes an object, a key of a map or an element of a set." STATUS_HELP};

	return run(argc, argv, &argp, 1, 2, rm);
}

int command_state(int argc, char **argv)
{
	static const struct command verbs[] = {
		{"get", "print objects", command_get},
		{"set", "set a register, or a key of a map", command_set},
		{"add", "add an element to a set", command_add},
		{"incr", "add to a counter", command_incr},
		{"rm", "remove an object, a key or an element", command_rm},
		{"watch", "print objects whenever they change", command_watch},
	};

	return run_subcommand(verbs, sizeof verbs / sizeof *verbs, argc, argv);
}
