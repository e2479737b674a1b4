/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf TEST`: measures weft between two processes on this machine, and the machine's own limit before and after, so
 * that the figure comes with what it can be compared to.
 */
#include "perf/perf.h"

#include "bare.h"
#include "common/command.h"
#include "common/progress.h"
#include "common/security.h"
#include "floor.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/net.h>
#include <weft/parse.h>

static const struct perf_test *const tests[] = {&perf_lat,    &perf_rate,  &perf_bw,   &perf_rpc,  &perf_loan,
						&perf_fanout, &perf_wake,  &perf_idle, &perf_open, &perf_mix,
						&perf_pairs,  &perf_death, &perf_soak, &perf_move, &perf_job};
#define TEST_COUNT (sizeof tests / sizeof *tests)
#define TEST_NAMES "lat, rate, bw, rpc, loan, fanout, wake, idle, open, mix, pairs, death, soak, move, job"
#define SECOND_NS UINT64_C(1000000000)

enum { KEY_NO_TOUCH = 256, KEY_SPIN, KEY_SECURITY };

static const struct argp_option options[] = {
	{"size", 's', "SIZE", 0,
	 "payload size (default 64; 32 for rpc, 64 KiB for fanout, 1 MiB for bw, loan and job); for death the memory that each "
	 "side holds (256 MiB), for soak the longest message (256 KiB). At most 8 KiB for mix, 64 KiB for rpc, idle and pairs, "
	 "64 MiB for lat, rate and soak, 256 MiB for bw, loan, fanout and job, 1 GiB for death",
	 0},
	{"window", 'w', "N", 0, "messages in a burst, requests or bulk messages in flight (1; 4 for mix; at most 1024)",
	 0},
	{"count", 'n', "N", 0,
	 "readers of fanout (4, at most 32), links of idle (127, at most 200), pairs of pairs (4, at most 64), messages of "
	 "soak (100000, at most 1000000000), failovers of move (20, at most 1000), "
	 "peers that each rank of job measures (64)",
	 0},
	{"duration", 'd', "TIME", 0, "how long to measure: 10ms to 1h (2s)", 0},
	{"cores", 'c', "A,B", 0, "CPUs of client and server, or none (default: the first two allowed)", 0},
	{"no-touch", KEY_NO_TOUCH, NULL, 0, "neither write nor read the payload", 0},
	{"spin", KEY_SPIN, NULL, 0, "busy-poll instead of sleeping", 0},
	{"driver", 'D', "NAME", 0,
	 "shm, or a network such as udp, over loopback or with --to: lat, rate, bw, rpc, loan, mix and soak (shm)", 0},
	{"to", 't', "ADDRESS", 0, "connect to `weft perf TEST --listen` at this address, as in udp:10.0.0.2:7000", 0},
	{"listen", 'l', "ADDRESS", 0, "serve one measurement at this address, as in udp:10.0.0.2:7000", 0},
	{"security", KEY_SECURITY, "MODE", 0, SECURITY_HELP, 0},
	{"json", 'j', NULL, 0, "print JSON", 0},
	{0},
};

static double seconds(const char *text)
{
	uint64_t duration_ns;

	if (weft_parse_duration(text, SECOND_NS, SECOND_NS / 100, 3600 * SECOND_NS, &duration_ns) < 0)
		usage_error("--duration: %s", weft_last_error());
	return (double)duration_ns / SECOND_NS;
}

static size_t size(const char *text)
{
	uint64_t size_bytes;

	if (weft_parse_size(text, 0, 1 << 30, &size_bytes) < 0)
		usage_error("--size: %s", weft_last_error());
	return size_bytes;
}

static unsigned int whole(const char *option, const char *text, unsigned int max)
{
	uint64_t number;

	if (weft_parse_number(text, 1, max, &number) < 0)
		usage_error("%s: %s", option, weft_last_error());
	return (unsigned int)number;
}

struct perf_cores {
	unsigned int count;
	uint64_t numbers[2];
};

static int add_core(void *arg, char *item)
{
	struct perf_cores *cores = arg;

	return cores->count < 2 ? weft_parse_number(item, 0, 99999, &cores->numbers[cores->count++]) : -WEFT_EINVAL;
}

static int allowed_core(const char *text, int core)
{
	cpu_set_t allowed;

	if (sched_getaffinity(0, sizeof allowed, &allowed) == 0 && (core >= CPU_SETSIZE || !CPU_ISSET(core, &allowed)))
		usage_error("--cores is '%.40s', but there is no core %d here that this process may use", text, core);
	return core;
}

static void parse_cores(struct perf_opts *opts, const char *text)
{
	struct perf_cores cores = {0};

	if (strcmp(text, "none") == 0) {
		opts->core_client = opts->core_server = -1;
		return;
	}
	if (weft_parse_list(text, ',', add_core, &cores) < 0 || cores.count != 2)
		usage_error("--cores is '%.40s', it must be two core numbers like 0,1 or none", text);
	opts->core_client = allowed_core(text, (int)cores.numbers[0]);
	opts->core_server = allowed_core(text, (int)cores.numbers[1]);
}

/* The first two that this process may use; the same one twice where there is no second. */
static void choose_cores(struct perf_opts *opts)
{
	cpu_set_t allowed;

	opts->core_client = opts->core_server = -1;
	if (sched_getaffinity(0, sizeof allowed, &allowed) < 0)
		return;
	for (int core = 0; core < CPU_SETSIZE; core++) {
		if (!CPU_ISSET(core, &allowed))
			continue;
		opts->core_server = core;
		if (opts->core_client >= 0)
			return;
		opts->core_client = core;
	}
}

static void choose_test(struct perf *perf, const char *name)
{
	if (perf->test)
		usage_error("one test, not also '%.40s'", name);
	for (size_t i = 0; i < TEST_COUNT; i++)
		if (strcmp(tests[i]->name, name) == 0)
			perf->test = tests[i];
	if (!perf->test)
		usage_error("unknown test '%.40s'; there are " TEST_NAMES, name);
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct perf *perf = state->input;

	switch (key) {
	case 's':
		perf->opts.len_bytes = size(arg);
		perf->has_len = true;
		return 0;
	case 'w':
		perf->opts.window = whole("--window", arg, PERF_WINDOW_MAX);
		perf->has_window = true;
		return 0;
	case 'n':
		perf->opts.count = whole("--count", arg, 1000000000);
		perf->has_count = true;
		return 0;
	case 'd':
		perf->opts.seconds = seconds(arg);
		return 0;
	case 'c':
		parse_cores(&perf->opts, arg);
		perf->has_cores = true;
		return 0;
	case 'D':
		perf_network_driver(&perf->opts, arg);
		return 0;
	case 't':
		perf_network_to(&perf->opts, arg);
		return 0;
	case 'l':
		stream_set_listen(&perf->opts.networks, arg);
		return 0;
	case KEY_SECURITY:
		stream_set_security(&perf->opts.networks, arg);
		return 0;
	case KEY_NO_TOUCH:
		perf->opts.touch = false;
		return 0;
	case KEY_SPIN:
		perf->opts.idle = WEFT_IDLE_SPIN;
		return 0;
	case 'j':
		perf->opts.json = true;
		return 0;
	case ARGP_KEY_ARG:
		choose_test(perf, arg);
		return 0;
	case ARGP_KEY_END:
		if (!perf->test && (getenv("PMIX_RANK") || getenv("PMI_RANK") || getenv("SLURM_STEP_ID")))
			perf->test = &perf_job;
		if (!perf->test)
			usage_error("which test? There are " TEST_NAMES "; `weft perf --help` tells more");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

/* Over which network, if over one at all. */
static void settle_network(struct perf *perf)
{
	struct perf_opts *opts = &perf->opts;
	bool far = *opts->networks.peers;

	if (opts->networks.listen && far)
		usage_error("--to and --listen are for two processes: one measures, the other is its server");
	if ((far || opts->networks.listen) && opts->driver && !weft_net_addresses(opts->driver))
		usage_error("--driver %s reaches this machine only, and --to and --listen are for networks",
			    opts->driver);
	opts->network |= opts->networks.listen != NULL;
	if (opts->network && !perf->test->over_networks)
		usage_error("%s is for this machine only; over networks there are lat, rate, bw, rpc, loan, mix, "
			    "soak and move",
			    perf->test->name);
	if (perf_network_is_faulty(opts) && perf->test != &perf_soak && perf->test != &perf_mix)
		usage_error("--driver '%.40s' makes faults, and is for mix and soak: measure the driver itself",
			    opts->driver);
	if (perf->test == &perf_move)
		opts->faults = perf_network_cut(opts);
	if (opts->networks.security && !opts->network)
		usage_error("--security is for networks: give --driver, --to or --listen too");
}

/* A job is measured with the settings that its programs will have. */
static void settle_job(const struct perf *perf)
{
	const struct perf_opts *opts = &perf->opts;

	if (opts->driver || opts->networks.listen || *opts->networks.peers)
		usage_error("job takes no --driver, --to or --listen: choose its network with WEFT_JOB_NETWORK");
	if (perf->has_cores)
		usage_error("job takes no --cores: the launcher binds the ranks");
	if (!opts->touch)
		usage_error("job takes no --no-touch");
	if (!opts->len_bytes)
		usage_error("--size is 0, job needs at least one byte");
}

/* Defaults of the test, and what it cannot take. */
static void settle(struct perf *perf)
{
	const struct perf_test *test = perf->test;

	if (perf->has_len && !test->default_len_bytes)
		usage_error("%s takes no --size", test->name);
	if (perf->has_window && !test->default_window)
		usage_error("%s takes no --window", test->name);
	if (perf->has_count && !test->default_count)
		usage_error("%s takes no --count", test->name);
	if (perf->opts.count > test->max_count)
		usage_error("--count is %u, %s takes at most %u", perf->opts.count, test->name, test->max_count);
	if (perf->has_len && perf->opts.len_bytes > test->max_len_bytes)
		usage_error("--size is %zu, %s takes at most %zu", perf->opts.len_bytes, test->name,
			    test->max_len_bytes);
	if (!perf->has_len)
		perf->opts.len_bytes = test->default_len_bytes;
	if (!perf->has_window)
		perf->opts.window = test->default_window;
	if (!perf->has_count)
		perf->opts.count = test->default_count;
	perf->opts.urgent = test->urgent;
	if ((test == &perf_loan || test == &perf_fanout || test == &perf_bw) && !perf->opts.len_bytes)
		usage_error("--size is 0, a loan has at least one byte");
}

/* One line before, and none while it runs: a bar would be drawn by one of the cores that are measured. */
static void say_until_when(const struct perf *perf)
{
	time_t end = time(NULL) + (time_t)(perf->opts.seconds + 0.5);
	struct tm local;
	char until[16] = "";

	if (perf->test == &perf_soak) {
		progress_say("sending %u messages", perf->opts.count);
		return;
	}
	if (localtime_r(&end, &local))
		strftime(until, sizeof until, "%H:%M:%S", &local);
	progress_say("measuring %s for %g s, until about %s", perf->test->name, perf->opts.seconds, until);
}

static int run(struct perf *perf)
{
	const struct perf_test *test = perf->test;

	if (*perf->opts.networks.peers)
		return perf_network_far(&perf->opts, test->measure, &perf->result);
	return test->run ? test->run(&perf->opts, &perf->result)
			 : perf_pair(&perf->opts, test->serve, test->measure, &perf->result);
}

int command_perf(int argc, char **argv)
{
	static const struct argp argp = {
		options,
		parse,
		"TEST",
		"Measures weft between processes, against the hardware baseline.\v"
		"Tests: lat (round-trip time), rate (messages per second), bw (throughput with loans), rpc (requests), "
		"loan (hand-over of a filled loan), fanout (one loan to many readers), wake (idle cost and wake-up latency), "
		"idle (a busy link beside idle ones), open (a node, and the first message to a new peer), "
		"mix (small urgent messages beside a bulk stream), pairs (several pairs on two cores), "
		"death (a killed peer with loans out), soak (messages of all sizes on many lanes, each checked), "
		"move (failover to a peer's next address), "
		"job (under a launcher, where it is the default: all ranks of a job, with slow hosts and links pointed out).",
		NULL,
		NULL,
		NULL};
	struct perf perf = {.opts = {.seconds = 2, .touch = true, .idle = WEFT_IDLE_ADAPTIVE}};
	int rc;

	choose_cores(&perf.opts);
	parse_arguments(&argp, argc, argv, &perf);
	settle(&perf);
	if (perf.test == &perf_job) {
		settle_job(&perf);
		return perf_job_main(&perf.opts);
	}
	settle_network(&perf);
	if (perf.opts.networks.listen || *perf.opts.networks.peers)
		perf.opts.test_apart = perf.test->name;
	if (perf.opts.networks.listen)
		return perf_network_serve(&perf);
	rc = perf_result_open(&perf.result);
	if (rc < 0)
		return command_fail();
	say_until_when(&perf);
	perf.line_before_ns = floor_placement(perf.opts.core_client, perf.opts.core_server);
	perf_baseline_measure(&perf);
	rc = run(&perf);
	perf.line_after_ns = floor_placement(perf.opts.core_client, perf.opts.core_server);
	progress_clear();
	if (rc == 0)
		perf_print(&perf);
	perf_result_close(&perf.result);
	weft_histogram_close(&perf.floor_ns);
	return rc < 0 ? command_fail() : 0;
}
