/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft registry`: its commands, and their options. An option means the same wherever it is allowed.
 */
#include "registry/registry.h"

#include <stdlib.h>
#include <string.h>
#include <weft/parse.h>

#define DOUBT_MIN_NS UINT64_C(200000000)

static const struct argp_option options[] = {
	{"capabilities", 'c', "LIST", 0, "match or register these capabilities, as in read,write", 0},
	{"tags", 't', "LIST", 0, "match or register these tags, as in canary,version=2", 0},
	{"available", 'a', NULL, 0, "omit unhealthy, overloaded and draining instances", 0},
	{"all", 'A', NULL, 0, "include unhealthy, overloaded and draining instances", 0},
	{"stale", 's', NULL, 0, "accept the member's local copy, even without a majority", 0},
	{"count", 'C', NULL, 0, "print only the number of instances", 0},
	{"pick", 'p', "HOW", 0, "oldest (default), weighted, least-loaded or nearest", 0},
	{"events", 'E', "N", 0, "exit after N events", 0},
	{"token", 'T', "TOKEN", 0, "only this instance (default: all with the name)", 0},
	{"undo", 'U', NULL, 0, "stop draining", 0},
	{"unique", 'u', NULL, 0, "hold the name exclusively", 0},
	{"standby", 'S', NULL, 0, "wait if the name is taken", 0},
	{"doubt", 'd', "TIME", 0, "kill the command if its unique name is unconfirmed for this long (default: 2s)", 0},
	{"endpoint", 'e', "TEXT", 0, "how callers reach the command, such as a URL", 0},
	{"peer", 'n', "NODE", 0, "the command's node, if it has one: for routes and probes", 0},
	{"addresses", 'l', "LIST", 0,
	 "where that node listens, as in udp:10.0.0.1:7000; default: the network that weftd shares", 0},
	{"weight", 'w', "N", 0, "1 to 65535 (default: 100)", 0},
	{"probe", 'P', "CHANNEL", 0, "check its health with empty requests on this channel", 0},
	{"probe-interval", 'i', "TIME", 0, "the interval and timeout of probes (default: 1s)", 0},
	CLUSTER_OPTIONS,
};
#define OPTION_COUNT (sizeof options / sizeof *options)

static enum weft_pick parse_pick(const char *text)
{
	static const char *const names[] = {
		[WEFT_PICK_OLDEST] = "oldest",
		[WEFT_PICK_WEIGHTED] = "weighted",
		[WEFT_PICK_LEAST_LOADED] = "least-loaded",
		[WEFT_PICK_NEAREST] = "nearest",
	};

	for (enum weft_pick pick = 0; pick <= WEFT_PICK_NEAREST; pick++)
		if (names[pick] && strcmp(text, names[pick]) == 0)
			return pick;
	usage_error("--pick: '%.40s' is not oldest, weighted, least-loaded or nearest", text);
}

static int append_label(void *arg, char *label)
{
	char *list = arg, *end = list + strlen(list);

	if (end > list)
		*end++ = ',';
	memcpy(end, label, strlen(label) + 1);
	return 0;
}

/* Makes "a, b" what the registry stores, "a,b", in *list. */
static const char *parse_labels(const char *text, char **list)
{
	free(*list);
	*list = calloc(1, strlen(text) + 1);
	if (!*list || weft_parse_list(text, ',', append_label, *list) < 0)
		usage_error("no memory for a list");
	return *list;
}

static error_t parse_register_option(struct registry_args *args, int key, const char *arg)
{
	struct weft_register_opts *opts = &args->registration;

	switch (key) {
	case 'u':
		opts->unique = true;
		return 0;
	case 'S':
		opts->standby = true;
		return 0;
	case 'd':
		args->doubt_ns = parse_duration("--doubt", arg);
		if (args->doubt_ns < DOUBT_MIN_NS)
			usage_error("--doubt: must be 200ms or more");
		return 0;
	case 'e':
		opts->endpoint = arg;
		return 0;
	case 'n':
		opts->peer = arg;
		return 0;
	case 'l':
		opts->addresses = arg;
		return 0;
	case 'w':
		opts->weight = (uint32_t)parse_number("--weight", arg, 1, UINT16_MAX);
		return 0;
	case 'P':
		opts->probe = arg;
		return 0;
	case 'i':
		opts->probe_interval_ns = opts->probe_timeout_ns = parse_duration("--probe-interval", arg);
		return 0;
	default:
		return cluster_option(&args->cluster, key, arg);
	}
}

static error_t parse_option(int key, char *arg, struct argp_state *state)
{
	static char *capabilities, *tags; /* kept, like the arguments, until the process ends */
	struct registry_args *args = state->input;

	switch (key) {
	case 'c':
		args->filter.capabilities = args->registration.capabilities = parse_labels(arg, &capabilities);
		return 0;
	case 't':
		args->filter.tags = args->registration.tags = parse_labels(arg, &tags);
		return 0;
	case 'a':
		args->available = true;
		return 0;
	case 'A':
		args->filter.tolerated = WEFT_ANY_CONDITION;
		return 0;
	case 's':
		args->filter.allow_stale = true;
		return 0;
	case 'C':
		args->count_only = true;
		return 0;
	case 'p':
		args->pick = parse_pick(arg);
		return 0;
	case 'E':
		args->events = parse_number("--events", arg, 1, UINT64_MAX);
		return 0;
	case 'T':
		args->token = parse_number("--token", arg, 1, UINT64_MAX);
		return 0;
	case 'U':
		args->undo = true;
		return 0;
	case ARGP_KEY_ARG:
		if (args->name)
			usage_error("takes one name, and '%.40s' is a second%s", arg,
				    args->command ? "; the command comes after --" : "");
		args->name = arg;
		return 0;
	default:
		return parse_register_option(args, key, arg);
	}
}

static void on_control(struct weft_control *control, enum weft_control_event event, void *cluster)
{
	(void)control;
	if (event == WEFT_CONTROL_OTHER_CLUSTER)
		WEFT_CONTAINER_OF(cluster, struct registry_args, cluster)->other_cluster = true;
}

struct verb {
	const char *keys;     /* of its options, beside those of the cluster */
	const char *operands; /* in brackets if the name may be left out */
	const char *doc;
};

static void parse(struct verb verb, int argc, char **argv, struct registry_args *args)
{
	struct argp_option allowed[OPTION_COUNT + 1] = {0};
	struct argp argp = {.options = allowed, .parser = parse_option, .args_doc = verb.operands, .doc = verb.doc};
	size_t count = 0;

	for (size_t i = 0; i < OPTION_COUNT; i++)
		if (options[i].key >= OPTION_CLUSTER || strchr(verb.keys, options[i].key))
			allowed[count++] = options[i];
	args->cluster.on_event = on_control;
	parse_arguments(&argp, argc, argv, args);
	if (!args->name && verb.operands[0] != '[')
		usage_error("which name? `weft registry ls` lists those that are registered");
}

static int run(struct verb verb, int (*carry_out)(struct registry_args *args), int argc, char **argv)
{
	struct registry_args args = {0};
	int status;

	parse(verb, argc, argv, &args);
	status = cluster_connect(&args.cluster);
	if (status == 0)
		status = carry_out(&args);
	cluster_disconnect(&args.cluster);
	return status;
}

static int run_ls(int argc, char **argv)
{
	struct verb verb = {"ctasC", "[NAME | NAMESPACE/]", "Lists instances, by name and age."};

	return run(verb, registry_ls, argc, argv);
}

static int run_lookup(int argc, char **argv)
{
	struct verb verb = {"ctAsp", "NAME", "Shows one available instance of a name."};

	return run(verb, registry_lookup, argc, argv);
}

static int run_wait(int argc, char **argv)
{
	struct verb verb = {"ctAs", "NAME", "Waits up to --timeout until a name has an available instance."};

	return run(verb, registry_wait, argc, argv);
}

static int run_watch(int argc, char **argv)
{
	struct verb verb = {"E", "[NAME | NAMESPACE/]", "Prints what is registered, and then each change."};

	return run(verb, registry_watch, argc, argv);
}

static int run_drain(int argc, char **argv)
{
	struct verb verb = {"TU", "NAME", "Stops routing new work to instances. They stay registered."};

	return run(verb, registry_drain, argc, argv);
}

static int run_register(int argc, char **argv)
{
	struct verb verb = {"ctuSdenlwPi", "NAME -- COMMAND [ARGUMENT...]",
			    "Runs a command and keeps it registered until it exits."};
	struct registry_args args = {.doubt_ns = DOUBT_DEFAULT_NS};
	int own = 1;

	while (own < argc && strcmp(argv[own], "--") != 0)
		own++;
	args.command = argv + own + (own < argc);
	weft_register_opts_init(&args.registration, sizeof args.registration);
	args.registration.peer = "";
	parse(verb, own, argv, &args);
	if (!args.command[0])
		usage_error("which command? It comes after --");
	if ((args.registration.probe || args.registration.addresses) && !*args.registration.peer)
		usage_error("--probe and --addresses need --peer, the name of the command's node");
	return registry_register(&args);
}

int command_registry(int argc, char **argv)
{
	static const struct command verbs[] = {
		{"ls", "list or count what is registered", run_ls},
		{"lookup", "show one instance of a name", run_lookup},
		{"wait", "wait until a name has an instance", run_wait},
		{"watch", "print instances as they are added, changed and removed", run_watch},
		{"register", "run a command, and keep it registered until it exits", run_register},
		{"drain", "stop routing new work to instances", run_drain},
	};

	return run_subcommand(verbs, sizeof verbs / sizeof *verbs, argc, argv);
}
