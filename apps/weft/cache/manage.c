/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subcommands that change or follow pins and names: rm, pin, name and watch.
 */
#include "cache/cache.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/os.h>

#define UNPIN_DELAY_NS UINT64_C(2000000000)
#define RETRY_NS UINT64_C(200000000)

/* Goes on after a failure, and returns the status of the last. */
static int for_each_argument(struct invocation *in, int (*apply)(struct invocation *in, const char *argument))
{
	int status = 0;

	for (int i = 0; i < in->argument_count; i++) {
		int rc = apply(in, in->arguments[i]);

		if (rc < 0)
			status = cluster_status(rc);
	}
	return status;
}

/* Hosts learn with a short delay that a cluster-wide pin has ended. */
static int remove_everywhere(struct invocation *in, const struct weft_blob_id *id)
{
	uint64_t end_ns = weft_clock_now(weft_clock_real()) + UNPIN_DELAY_NS;
	int rc;

	while ((rc = weft_cache_remove_everywhere(in->cache, id, in->deadline_ns)) == -WEFT_EBUSY &&
	       weft_clock_now(weft_clock_real()) < MIN(end_ns, in->deadline_ns - 2 * RETRY_NS))
		cache_sleep(RETRY_NS);
	return rc;
}

static int remove_one(struct invocation *in, const char *argument)
{
	struct weft_blob_id id;
	int rc;

	if (weft_blob_id_parse(argument, &id) < 0)
		rc = weft_cache_name_set(in->cache, argument, NULL, in->if_version, cache_deadline(in), NULL);
	else if (in->everywhere)
		rc = remove_everywhere(in, &id);
	else
		rc = weft_cache_remove(in->cache, &id, cache_deadline(in));
	if (rc == 0 && in->cluster.json)
		print_json_line(json_pack("{s:s}", "removed", argument));
	return rc;
}

static int run_rm(struct invocation *in)
{
	struct weft_blob_id id;

	for (int i = 0; in->everywhere && i < in->argument_count; i++)
		if (weft_blob_id_parse(in->arguments[i], &id) < 0)
			usage_error("--everywhere takes ids; `weft cache name NAME` prints the id of a name");
	return for_each_argument(in, remove_one);
}

static const struct argp_option rm_options[] = {{"if-version", OPTION_IF_VERSION, "N", 0,
						 "remove a name only if it has this version", 0},
						{"everywhere", OPTION_EVERYWHERE, NULL, 0,
						 "remove the blobs from all hosts", 0},
						CACHE_OPTIONS};
const struct subcommand cache_rm = {
	rm_options, "ID|NAME...", "Remove blobs from this host, or remove names but not their blobs.", 1, INT_MAX,
	false,      run_rm};

static int pin_one(struct invocation *in, const char *argument)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_blob_id id;
	int rc = cache_resolve(in, argument, &id);

	if (rc == 0)
		rc = in->memory ? weft_cache_pin_in_memory(in->cache, &id, in->deadline_ns)
				: weft_cache_pin(in->cache, &id, !in->undo, cache_deadline(in));
	if (rc == 0 && in->wait && !in->undo)
		rc = weft_cache_sync(in->cache, &id, in->deadline_ns);
	if (rc == 0 && in->cluster.json)
		print_json_line(json_pack("{s:s, s:b}", "id", weft_blob_id_format(&id, text), "pinned", !in->undo));
	return rc;
}

static int pin_in_cluster(struct invocation *in, const char *argument)
{
	struct weft_blob_id id;
	int rc = cache_pin_in_cluster(in, argument);

	if (rc == 0 && in->wait && in->copies)
		rc = cache_resolve(in, argument, &id) ?: cache_await_copies(in, argument, &id);
	if (rc == 0 && in->cluster.json)
		print_json_line(
			json_pack("{s:s, s:o}", "pin", argument, "copies",
				  in->copies == WEFT_CACHE_ALL_HOSTS ? json_string("all") : json_integer(in->copies)));
	return rc;
}

static int run_pin(struct invocation *in)
{
	if (in->memory && (in->undo || in->has_copies))
		usage_error("--memory pins on this host, and excludes --undo and --copies");
	if (in->undo && in->has_copies)
		usage_error("--undo is for this host; end a cluster-wide pin with --copies 0");
	return for_each_argument(in, in->has_copies ? pin_in_cluster : pin_one);
}

static const struct argp_option pin_options[] = {{"undo", OPTION_UNDO, NULL, 0, "unpin them", 0},
						 {"memory", OPTION_MEMORY, NULL, 0,
						  "keep them in memory, even if they are saved on disk", 0},
						 {"copies", OPTION_COPIES, "N", 0,
						  "pin them cluster-wide, on this many hosts or 'all'; 0 ends that", 0},
						 {"wait", OPTION_WAIT, NULL, 0, "wait until the copies are durable", 0},
						 CACHE_OPTIONS};
const struct subcommand cache_pin = {
	pin_options, "ID|NAME...", "Protect blobs from eviction, on this host or cluster-wide.", 1, INT_MAX,
	false,       run_pin};

static void print_name(const struct invocation *in, const char *name, const struct weft_cache_name *value)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];

	if (in->cluster.json)
		print_json_line(cache_name_json(name, value));
	else
		printf("%s %" PRIu64 "\n", value->version ? weft_blob_id_format(&value->id, text) : "-",
		       value->version);
}

static int run_name(struct invocation *in)
{
	const char *name = in->arguments[0];
	struct weft_cache_name value;
	struct weft_blob_id id;
	int rc = in->argument_count == 1 ? cache_read_name(in, name, &value) : cache_resolve(in, in->arguments[1], &id);

	if (rc == 0 && in->argument_count == 2)
		rc = weft_cache_name_set(in->cache, name, &id, in->if_version, cache_deadline(in), &value);
	if (rc == 0)
		print_name(in, name, &value);
	return cluster_status(rc);
}

static const struct argp_option name_options[] = {{"if-version", OPTION_IF_VERSION, "N", 0,
						   "only if the name has this version (0: if it does not exist)", 0},
						  CACHE_OPTIONS};
const struct subcommand cache_name = {
	name_options, "NAME [ID|NAME]", "Point a name to a blob, if one is given, and print its id and version.", 1, 2,
	false,        run_name};

/* A name may never change again, so a failed write cannot be relied on to end `weft cache watch NAME | head -1`. */
static void *exit_when_output_closes(void *unused)
{
	struct pollfd output = {.fd = STDOUT_FILENO};

	while (poll(&output, 1, -1) < 0 && errno == EINTR)
		continue;
	if (output.revents & POLLERR)
		_exit(0);
	return unused;
}

static int run_watch(struct invocation *in)
{
	struct weft_cache_name value = {0};
	uint64_t end_ns = duration_deadline();
	pthread_t thread;
	int rc = weft_thread_start(exit_when_output_closes, NULL, 0, &thread);

	if (rc < 0)
		return cluster_status(rc);
	pthread_detach(thread);
	for (uint64_t printed = 0; printed < in->count; printed++) {
		rc = weft_cache_name_watch(in->cache, in->arguments[0], value.version,
					   end_ns < in->deadline_ns ? end_ns : in->deadline_ns, &value);
		if (rc == -WEFT_ETIMEDOUT && end_ns < in->deadline_ns)
			break;
		if (rc < 0)
			return cluster_status(cache_explain_timeout(rc, in->deadline_ns, "waiting for a change"));
		print_name(in, in->arguments[0], &value);
		if (fflush(stdout) != 0)
			return 1;
	}
	return 0;
}

static const struct argp_option watch_options[] = {{"count", OPTION_COUNT, "N", 0, "exit after this many lines", 0},
						   CACHE_OPTIONS};
const struct subcommand cache_watch = {
	watch_options, "NAME",   "Print a name's id and version, now if it exists and then whenever it changes.", 1, 1,
	false,         run_watch};
