/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config watch` and `history`.
 */
#include "common/stream.h"
#include "config/config.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#define SIGNAL_LOOK_NS UINT64_C(200000000)

static const char *path_of(const struct weft_config_change *change)
{
	return change->entry.path && change->entry.path[0] ? change->entry.path : NULL;
}

static json_t *change_json(const struct weft_config_change *change)
{
	const char *cause = change->cause == WEFT_CONFIG_ASKED    ? "asked"
			    : change->cause == WEFT_CONFIG_FORCED ? "forced"
								  : "lease_ended";
	json_t *json = diff_json(path_of(change), &change->before, &change->entry.value);

	json_object_update_new(json,
			       json_pack("{sI ss ss sI sI ss ss ss}", "revision", (json_int_t)change->entry.revision,
					 "time", TIME_TEXT(change->wall_ns, 3), "cause", cause, "uid",
					 (json_int_t)change->uid, "pid", (json_int_t)change->pid, "program",
					 change->program, "node", change->node, "member", change->member));
	return json;
}

static void print_change(const struct config *config, const struct weft_config_change *change, bool with_author)
{
	if (config->cluster.json) {
		print_json_line(change_json(change));
		return;
	}
	printf("%" PRIu64 " ", change->entry.revision);
	if (with_author && change->program[0])
		printf("%s %s[%u] uid %u on %s: ", TIME_TEXT(change->wall_ns, 3), change->program, change->pid,
		       change->uid, change->member);
	else if (with_author)
		printf("%s the cluster: ", TIME_TEXT(change->wall_ns, 3));
	print_diff(path_of(change), &change->before, &change->entry.value);
	puts(change->cause == WEFT_CONFIG_ASKED    ? ""
	     : change->cause == WEFT_CONFIG_FORCED ? " (forced)"
						   : " (lease ended)");
}

static int on_past(const struct weft_config_change *change, void *config)
{
	if (change->wall_ns >= common_options.since_ns)
		print_change(config, change, true);
	return 0;
}

static int print_history(struct config *config, const char *prefix, uint64_t *as_of)
{
	struct weft_config_range range = config_range(config);

	range.prefix = prefix;
	hold_output();
	return weft_config_history(config->cluster.control, &range, cluster_deadline(&config->cluster), on_past, config,
				   as_of);
}

int config_print_history(struct config *config, const char *prefix)
{
	return print_history(config, prefix, NULL);
}

static struct {
	bool started, ended, lost;
	int error;
	char why[512];
	uint64_t seen;
} watching;

static void end_watching(int error, const char *why)
{
	watching.ended = true;
	watching.error = error;
	snprintf(watching.why, sizeof watching.why, "%s", why);
}

/* Silence must not pass for "nothing has changed". */
static void on_event(struct weft_control *control, enum weft_control_event event, void *user)
{
	(void)user;
	if (!watching.started)
		return;
	if (event == WEFT_CONTROL_LOST) {
		fprintf(stderr, "weft config watch: waiting for a member: %s\n", weft_last_error());
		watching.lost = true;
	} else if (event == WEFT_CONTROL_CONNECTED && watching.lost) {
		fprintf(stderr, "weft config watch: going on with member %s\n", weft_control_member(control));
	} else if (event == WEFT_CONTROL_OTHER_CLUSTER) {
		end_watching(-WEFT_EPEERRESET,
			     "the cluster was founded anew, so its revisions differ: run the command again");
	}
}

static void on_change(int status, const struct weft_config_change *change, void *user)
{
	const struct config *config = user;

	if (watching.ended)
		return;
	if (status < 0) {
		end_watching(status, weft_last_error());
		return;
	}
	print_change(config, change, config->history);
	watching.ended = ++watching.seen == config->count;
}

static int watch(struct config *config)
{
	struct weft_config_range range = config_range(config);
	struct weft_control *control = config->cluster.control;
	struct weft_config_watch *handle;
	int rc = weft_config_watch(control, range.ns, range.prefix, range.revision, on_change, config, &handle);

	if (rc < 0)
		return rc;
	watching.started = true;
	cluster_monitor(&config->cluster);
	stream_catch_signals();
	while (!watching.ended && !stream_interrupted && fflush(stdout) == 0 && !ferror(stdout))
		weft_worker_turn(weft_control_worker(control), weft_clock_now(weft_clock_real()) + SIGNAL_LOOK_NS);
	weft_config_watch_close(&handle);
	return watching.error ? weft_set_error(watching.error, "%s", watching.why) : 0;
}

int config_watch(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "[PREFIX]",
		.doc = "Prints each change of the paths that begin with PREFIX, once and in order, until SIGINT or SIGTERM.",
		.options = "nFc",
		.words_max = 1,
		.run = watch,
		.on_event = on_event,
	};

	return config_run(&verb, argc, argv);
}

static int history(struct config *config)
{
	uint64_t as_of = 0;
	int rc = print_history(config, config_range(config).prefix, &as_of);

	if (rc < 0 || !common_options.is_following)
		return rc;
	config->revision = MAX(config->revision, as_of + 1);
	config->history = true;
	return watch(config);
}

int config_history(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "[PREFIX]",
		.doc = "Shows who has changed the paths that begin with PREFIX, and when, as far back as the history goes.",
		.options = "nRF",
		.words_max = 1,
		.run = history,
		.on_event = on_event,
	};

	return config_run(&verb, argc, argv);
}
