/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft top`: what is in trouble, and the rates of members, links, channels and services.
 */
#include "common/stream.h"
#include "overlay/query.h"
#include "top/screen.h"

#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>
#include <weft_internal/overview.h>

#define SECOND_NS UINT64_C(1000000000)

struct top {
	struct cluster cluster;
	bool is_local, shows_internal;
	uint64_t interval_ns, count; /* count 0: no end */
	struct host_summary summary;
	struct overview overview;
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct top *top = state->input;

	if (key == 'l')
		top->is_local = true;
	else if (key == 'I')
		top->shows_internal = true;
	else if (key == 'i')
		top->interval_ns = parse_duration("--interval", arg);
	else if (key == 'n')
		top->count = parse_unsigned("--count", arg);
	else
		return cluster_option(&top->cluster, key, arg);
	return 0;
}

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void wait_until(const struct top *top, uint64_t deadline_ns)
{
	uint64_t start_ns = now_ns(), left_ns = deadline_ns - MIN(deadline_ns, start_ns);

	if (top->cluster.control)
		overlay_pause(&top->cluster, left_ns);
	else if (!stream_interrupted)
		nanosleep(&(struct timespec){(time_t)(left_ns / SECOND_NS), (long)(left_ns % SECOND_NS)}, NULL);
}

static json_t *collect(struct top *top)
{
	return top->is_local ? overview_of_host(&top->summary) : overview_of_cluster(&top->overview);
}

/* Sums weft's own channels in one last row, except those that have a problem. */
static void fold_internal(json_t *view)
{
	json_t *rows = json_array(), *sum = json_object(), *row, *value;
	size_t i, count = 0;
	const char *field;

	json_array_foreach(json_object_get(view, "channels"), i, row) {
		if (!flow_is_internal(row) || json_object_get(row, "level")) {
			json_array_append(rows, row);
			continue;
		}
		count++;
		json_object_foreach(row, field, value)
			if (json_is_number(value))
				row_add(sum, field, json_number_value(value));
	}
	json_object_set_new(sum, "name", json_sprintf("(%zu internal)", count));
	if (count)
		json_array_append(rows, sum);
	json_decref(sum);
	json_object_set_new(view, "channels", rows);
}

static void show(const struct top *top, json_t *view, bool is_live)
{
	struct screen screen = {is_live, isatty(STDOUT_FILENO) && !getenv("NO_COLOR"), SIZE_MAX, SIZE_MAX};
	struct winsize size;

	if (top->cluster.json) {
		json_dumpf(view, stdout, JSON_COMPACT | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(6));
	} else {
		if (is_live && ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row && size.ws_col) {
			screen.width = size.ws_col -
				       1U; /* erasing the rest of a full line would erase its last column */
			screen.height = size.ws_row;
		}
		if (!top->shows_internal)
			fold_internal(view);
		screen_draw(&screen, view);
	}
	if (!is_live)
		putchar('\n');
}

static void run(struct top *top)
{
	bool is_live = isatty(STDOUT_FILENO) && !top->cluster.json && !top->count;
	uint64_t next_ns = now_ns();

	if (top->cluster.control)
		cluster_monitor(&top->cluster);
	stream_catch_signals();
	if (is_live) {
		fputs("\033[H\033[2J", stdout);
	} else { /* rates take two samples */
		json_decref(collect(top));
		next_ns = now_ns() + MIN(top->interval_ns, SECOND_NS);
	}
	for (uint64_t shown = 0; !top->count || shown < top->count; shown++) {
		json_t *view;

		wait_until(top, next_ns);
		if (stream_interrupted)
			return;
		next_ns = now_ns() + top->interval_ns;
		view = collect(top);
		show(top, view, is_live);
		json_decref(view);
		if (fflush(stdout) != 0)
			return;
	}
}

int command_top(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"local", 'l', NULL, 0, "show this host only; needs no weftd", 0},
		{"interval", 'i', "TIME", 0, "refresh this often (default: 1s)", 0},
		{"show-internal", 'I', NULL, 0, "list weft's own channels instead of their sum", 0},
		{"count", 'n', "N", 0, "print N complete reports and exit", 0},
		{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1},
		{"member", OPTION_MEMBER, "NAME", 0, "use this member on the local host (default: any)", 1},
		{"timeout", OPTION_TIMEOUT, "TIME", 0, "how long to wait for the members' answers (default: 1s)", 1},
		{"json", OPTION_JSON, NULL, 0, "print JSON, one report per line", 1},
		{0},
	};
	static const struct argp argp = {
		options, parse,
		.doc = "Shows what is in trouble, and the traffic of the cluster's members, links, channels and services. "
		       "It needs no leader. Ctrl-C ends it.\v"
		       "Exit status: 0 success, also if there are problems; 5 no weftd answers; 2 usage error; 1 other."};
	struct top top = {.interval_ns = SECOND_NS};
	struct utsname host;
	int status = 0;

	parse_arguments(&argp, argc, argv, &top);
	if (top.is_local && (top.cluster.name || top.cluster.member))
		usage_error("--local reads this host's processes, so it takes neither --cluster nor --member");
	if (!top.is_local)
		status = cluster_connect(&top.cluster);
	if (status == STATUS_UNAVAILABLE)
		fputs("weft top: --local shows this host without weftd\n", stderr);
	top.summary = (struct host_summary){.host = uname(&host) == 0 ? host.nodename : "?",
					    .scope = WEFT_METRICS_HOST};
	top.overview = (struct overview){.control = top.cluster.control,
					 .timeout_ns = top.cluster.timeout_ns ?: SECOND_NS};
	if (status == 0)
		run(&top);
	overview_fini(&top.overview);
	summary_fini(&top.summary);
	cluster_disconnect(&top.cluster);
	return status;
}
