/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft cache`: parses a subcommand's arguments, connects and runs it.
 */
#include "cache/cache.h"
#include "common/runtime_dir.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/parse.h>

#define BUDGET_MIN_BYTES (4 << 20)
#define MAJORITY_WAIT_NS UINT64_C(1000000000)

static int parse_node(const char *text)
{
	uint64_t node;

	if (strcmp(text, "interleave") == 0)
		return WEFT_CACHE_NUMA_INTERLEAVE;
	if (weft_parse_number(text, 0, INT32_MAX, &node) < 0)
		usage_error("--numa: '%.40s' is neither a node's number nor 'interleave'", text);
	return (int)node;
}

static uint32_t parse_copies(const char *text)
{
	uint64_t copies;

	if (strcmp(text, "all") == 0)
		return WEFT_CACHE_ALL_HOSTS;
	if (weft_parse_number(text, 0, WEFT_CACHE_COPIES_MAX, &copies) < 0)
		usage_error("--copies: '%.40s' is neither a number up to %d nor 'all'", text, WEFT_CACHE_COPIES_MAX);
	return (uint32_t)copies;
}

static uint32_t parse_port(const char *text)
{
	uint64_t port;

	if (weft_parse_number(text, 1, UINT16_MAX, &port) < 0)
		usage_error("--port: '%.40s' is not a number from 1 to 65535", text);
	return (uint32_t)port;
}

static bool parse_flag(struct invocation *in, int key)
{
	bool *flag = key == OPTION_SHARED         ? &in->shared
		     : key == OPTION_PIN          ? &in->pin
		     : key == OPTION_LOCAL        ? &in->local
		     : key == OPTION_UNDO         ? &in->undo
		     : key == OPTION_NAMES        ? &in->names
		     : key == OPTION_PINS         ? &in->pins
		     : key == OPTION_EVERYWHERE   ? &in->everywhere
		     : key == OPTION_FOLLOW_LINKS ? &in->follow_links
		     : key == OPTION_COPY         ? &in->copy
		     : key == OPTION_NO_COPY      ? &in->no_copy
		     : key == OPTION_EXPAND       ? &in->expand
		     : key == OPTION_KEEP_HOLES   ? &in->keep_holes
		     : key == OPTION_MEMORY       ? &in->memory
		     : key == OPTION_WAIT         ? &in->wait
						  : NULL;

	if (flag)
		*flag = true;
	return flag;
}

static error_t parse_option(int key, char *arg, struct argp_state *state)
{
	struct invocation *in = state->input;

	switch (key) {
	case 'o':
		in->output = arg;
		return 0;
	case OPTION_NAME:
		in->name = arg;
		return 0;
	case OPTION_FILE:
		in->file = arg;
		return 0;
	case OPTION_DIR:
		in->disk_dir = arg;
		return 0;
	case OPTION_TO:
		if (!*arg) /* an unset shell variable must not mean all members */
			usage_error("--to needs at least one member");
		in->members = arg;
		return 0;
	case OPTION_IF_VERSION:
		in->if_version = parse_unsigned("--if-version", arg);
		return 0;
	case OPTION_COUNT:
		in->count = parse_unsigned("--count", arg);
		return 0;
	case OPTION_COPIES:
		in->copies = parse_copies(arg);
		in->has_copies = true;
		return 0;
	case OPTION_NUMA:
		in->numa_node = parse_node(arg);
		return 0;
	case OPTION_BUDGET:
		in->budget_bytes = parse_bytes("--budget", arg, BUDGET_MIN_BYTES, UINT64_MAX);
		return 0;
	case OPTION_DIR_BUDGET:
		in->disk_budget_bytes = parse_bytes("--dir-budget", arg, 1 << 20, UINT64_MAX);
		return 0;
	case OPTION_PORT:
		in->port = parse_port(arg);
		return 0;
	case OPTION_SHARE:
		in->share_bytes = parse_bytes("--share", arg, BUDGET_MIN_BYTES, UINT64_MAX);
		return 0;
	case ARGP_KEY_ARGS:
		in->arguments = state->argv + state->next;
		in->argument_count = state->argc - state->next;
		state->next = state->argc;
		return 0;
	default:
		return parse_flag(in, key) ? 0 : cluster_option(&in->cluster, key, arg);
	}
}

uint64_t cache_deadline(const struct invocation *in)
{
	return in->cluster.timeout_ns ? in->deadline_ns : cluster_deadline(&in->cluster);
}

static int open_cache(struct invocation *in)
{
	struct weft_cache_opts opts = {.size = sizeof opts, .cluster = in->cluster.name, .member = in->cluster.member};
	int rc = weft_cache_open(&opts, cache_deadline(in), &in->cache);
	char reason[WEFT_ERROR_BYTES];

	if (rc != -WEFT_ECONNREFUSED || opts.cluster || secure_getenv("WEFT_CLUSTER"))
		return rc;
	snprintf(reason, sizeof reason, "%s", weft_last_error());
	opts.cluster = cache_job_cluster();
	if (!opts.cluster || weft_cache_open(&opts, cache_deadline(in), &in->cache) < 0)
		return weft_set_error(-rc, "%s", reason);
	in->cluster.name = opts.cluster;
	return 0;
}

int cache_connect(struct invocation *in)
{
	int rc = open_cache(in);

	if (rc == -WEFT_ECONNREFUSED && runtime_dir_adopt(in->cluster.name))
		rc = open_cache(in);
	if (rc == -WEFT_ECONNREFUSED)
		runtime_dir_explain(in->cluster.name);
	return rc;
}

int cache_explain_timeout(int rc, uint64_t deadline_ns, const char *doing)
{
	if (rc != -WEFT_ETIMEDOUT || weft_clock_now(weft_clock_real()) < deadline_ns)
		return rc;
	return weft_set_error(WEFT_ETIMEDOUT, "timed out %s (%s)", doing, weft_last_error());
}

int cache_read_name(struct invocation *in, const char *name, struct weft_cache_name *value)
{
	uint64_t deadline_ns = cache_deadline(in);

	return cache_explain_timeout(
		weft_cache_name_get(in->cache, name, deadline_ns, value), deadline_ns,
		"reading the name; in a cluster that needs a majority of voters: see `weft status`");
}

/* Prefers the current value, but settles for this host's copy if the cluster does not answer soon. */
static int resolve_locally(struct invocation *in, const char *name, struct weft_blob_id *id)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real()), deadline_ns = MAX(cache_deadline(in), now_ns);
	struct weft_cache_name value;
	int rc = weft_cache_name_get(in->cache, name, now_ns + MIN((deadline_ns - now_ns) / 2, MAJORITY_WAIT_NS),
				     &value);

	if (rc == -WEFT_ETIMEDOUT || rc == -WEFT_ESTALE || rc == -WEFT_EUNREACHABLE) {
		if (cache_read_stale_name(in, name, deadline_ns, id) == 0) {
			(void)command_error(
				"no majority answers; using this host's copy of the name %s, which may be out of date",
				name);
			return 0;
		}
		rc = cache_read_name(in, name, &value);
	}
	if (rc == 0)
		*id = value.id;
	return rc;
}

int cache_resolve(struct invocation *in, const char *argument, struct weft_blob_id *id)
{
	struct weft_cache_name value;
	int rc;

	if (weft_blob_id_parse(argument, id) == 0)
		return 0;
	if (in->local)
		return resolve_locally(in, argument, id);
	rc = cache_read_name(in, argument, &value);
	if (rc == 0)
		*id = value.id;
	return rc;
}

void cache_show_progress(uint64_t done_bytes, uint64_t total_bytes, void *user)
{
	struct invocation *in = user;

	in->progress.total_bytes = total_bytes;
	in->progress_bytes = done_bytes;
	progress_show(&in->progress, done_bytes);
}

/* Says nothing if the work was too short for a bar. */
void cache_end_progress(struct invocation *in)
{
	if (in->progress.shown_ns != in->progress.start_ns)
		progress_end(&in->progress, in->progress_bytes);
}

json_t *cache_name_json(const char *name, const struct weft_cache_name *value)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES];

	if (!value->version)
		return json_pack("{s:s, s:n, s:i}", "name", name, "id", "version", 0);
	return json_pack("{s:s, s:s, s:I, s:I}", "name", name, "id", weft_blob_id_format(&value->id, id), "version",
			 (json_int_t)value->version, "owner", (json_int_t)value->owner);
}

/* A condition that was ignored would let through a change that the user meant to guard. */
static void check_if_version(const struct subcommand *subcommand, const struct invocation *in)
{
	struct weft_blob_id id;

	if (subcommand == &cache_put && !in->name)
		usage_error("--if-version needs --name");
	if (subcommand == &cache_name && in->argument_count == 1)
		usage_error("--if-version needs a blob to point the name to");
	for (int i = 0; subcommand == &cache_rm && i < in->argument_count; i++)
		if (weft_blob_id_parse(in->arguments[i], &id) == 0)
			usage_error("--if-version applies to names, and %s is an id", in->arguments[i]);
}

static int invoke(const struct subcommand *subcommand, int argc, char **argv)
{
	const struct argp argp = {
		subcommand->options, parse_option, subcommand->usage, subcommand->help, NULL, NULL, NULL};
	struct invocation in = {.if_version = WEFT_CACHE_ANY_VERSION,
				.count = UINT64_MAX,
				.numa_node = WEFT_CACHE_NUMA_ANY};
	int status = 0;

	parse_arguments(&argp, argc, argv, &in);
	if (in.argument_count < subcommand->min_arguments || in.argument_count > subcommand->max_arguments)
		usage_error("expected %s", subcommand->usage ? subcommand->usage : "no arguments");
	if (in.if_version != WEFT_CACHE_ANY_VERSION)
		check_if_version(subcommand, &in);
	in.deadline_ns = in.cluster.timeout_ns ? cluster_deadline(&in.cluster) : WEFT_NEVER;
	if (!subcommand->connects_itself)
		status = cluster_status(cache_connect(&in));
	if (status == 0)
		status = subcommand->run(&in);
	weft_control_close(&in.control);
	weft_cache_close(&in.cache);
	return status;
}

#define SUBCOMMANDS(X)                                                \
	X(put, "store a file, a directory or standard input")         \
	X(get, "write out a blob or directory")                       \
	X(run, "run a command with a path to a blob or directory")    \
	X(ls, "list blobs or names")                                  \
	X(stat, "show the cache's counters, or one blob")             \
	X(rm, "remove blobs or names")                                \
	X(pin, "protect blobs from eviction")                         \
	X(copies, "show the copies of a cluster-wide pin")            \
	X(name, "point a name to a blob")                             \
	X(watch, "print a name's id whenever it changes")             \
	X(broadcast, "copy a blob to the other hosts of the cluster") \
	X(stage, "copy a directory to all nodes of a Slurm job")      \
	X(serve, "run a cache on a host without weftd")

#define DEFINE(verb, help)                                \
	static int invoke_##verb(int argc, char **argv)   \
	{                                                 \
		return invoke(&cache_##verb, argc, argv); \
	}
SUBCOMMANDS(DEFINE)

int command_cache(int argc, char **argv)
{
#define ROW(verb, help) {#verb, help, invoke_##verb},
	static const struct command table[] = {SUBCOMMANDS(ROW)};

	return run_subcommand(table, sizeof table / sizeof *table, argc, argv);
}
