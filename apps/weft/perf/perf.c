/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf TEST`: measures weft between two processes on this machine, and the machine's own limit before and after, so
 * that the figure comes with what it can be compared to.
 */
#include "perf/perf.h"

#include "common/command.h"
#include "common/security.h"
#include "perf/agent.h"
#include "perf/cluster.h"
#include "perf/protocol.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/parse.h>

static const struct perf_test *const tests[] = {&perf_lat,    &perf_rate,  &perf_bw,     &perf_rpc,  &perf_loan,
						&perf_fanout, &perf_wake,  &perf_idle,   &perf_open, &perf_mix,
						&perf_pairs,  &perf_death, &perf_soak,   &perf_move, &perf_job,
						&perf_topic,  &perf_cache, &perf_cluster};
#define TEST_COUNT (sizeof tests / sizeof *tests)
#define TEST_NAMES \
	"lat, rate, bw, rpc, loan, fanout, wake, idle, open, mix, pairs, death, soak, move, job, topic, cache, cluster"
#define SECOND_NS UINT64_C(1000000000)

enum {
	KEY_NO_TOUCH = 256,
	KEY_SPIN,
	KEY_SECURITY,
	KEY_WORKERS,
	KEY_STREAMS,
	KEY_PATTERN,
	KEY_PROCESSES,
	KEY_REPEAT,
	KEY_CSV,
	KEY_PEERS,
	KEY_MIN_RATE,
	KEY_MAX_LATENCY,
	KEY_MAX_LOSS,
};

struct perf_arguments {
	struct perf perf;
	struct perf_sweep sweep;
	struct perf_thresholds thresholds;
	bool is_serve, is_diff;
	const char *files[2];
	unsigned int file_count;
	unsigned int to_options, peers_options; /* how often each was given */
	const char *test_option;                /* the first one given that only a test takes */
};

static const struct argp_option options[] = {
	{"size", 's', "SIZE", 0,
	 "payload size, or a sweep such as 64,1K,64K or 64..1M "
	 "(default 64; 32 for rpc, 64 KiB for fanout, 256 KiB for cluster, 1 MiB for bw, loan, cache and job); for death the memory that each "
	 "side holds (256 MiB), for soak the longest message (256 KiB). At most 8 KiB for mix, 64 KiB for rpc, idle and pairs, "
	 "8 MiB for cluster, 64 MiB for lat, rate, topic and soak, 256 MiB for bw, loan, cache, fanout and job, 1 GiB for death",
	 0},
	{"window", 'w', "N", 0, "messages in a burst, requests or bulk messages in flight (1; 4 for mix; at most 1024)",
	 0},
	{"w", 'w', "N", OPTION_HIDDEN, NULL, 0}, /* --workers must not make the abbreviation ambiguous */
	{"count", 'n', "N", 0,
	 "readers of fanout (4, at most 32), links of idle (127, at most 200), pairs of pairs (4, at most 64), messages of "
	 "soak (100000, at most 1000000000), failovers of move (20, at most 1000), "
	 "peers that each rank of job measures (64), rounds of cluster (15)",
	 0},
	{"duration", 'd', "TIME", 0, "how long to measure: 10ms to 1h (2s; 1s for each pair of cluster)", 0},
	{"interval", 'i', "TIME", 0, "between hosts, report this often: 100ms to 1h, or 0 for never (1s)", 0},
	{"cores", 'c', "A,B", 0, "CPUs of client and server, or none (default: the first two allowed)", 0},
	{"no-touch", KEY_NO_TOUCH, NULL, 0, "neither write nor read the payload", 0},
	{"spin", KEY_SPIN, NULL, 0, "busy-poll instead of sleeping", 0},
	{"driver", 'D', "NAME", 0,
	 "shm, or a network such as udp, over loopback or with --to: lat, rate, bw, rpc, loan, mix and soak (shm)", 0},
	{"to", 't', "PEER", 0, "a member's name, or a server's address as in udp:10.0.0.2:7000", 0},
	{"peers", KEY_PEERS, "PEER,...", 0, "instead of --to: several members or servers (at most 63)", 0},
	{"listen", 'l', "ADDRESS", 0,
	 "the address to serve at, as in udp:10.0.0.2:7000; with a TEST, for one measurement", 0},
	{"security", KEY_SECURITY, "MODE", 0, SECURITY_HELP, 0},
	{"json", 'j', NULL, 0, "print JSON", 0},
	{"rate", 'r', "RATE", 0, "offer this many messages per second in all (open loop), or a sweep such as 10k..5M",
	 0},
	{"workers", KEY_WORKERS, "N", 0, "worker threads in each process (1, at most 64)", 0},
	{"streams", KEY_STREAMS, "N", 0, "streams from each worker to each peer (1, at most 32)", 0},
	{"pattern", KEY_PATTERN, "NAME", 0, "who sends: one-way (the client), both, incast (the servers) or all-to-all",
	 0},
	{"processes", KEY_PROCESSES, "N", 0, "processes on this host, with the client (2; 4 for incast and all-to-all)",
	 0},
	{"repeat", KEY_REPEAT, "N", 0, "measure N times in new processes, to find the spread (1, at most 100)", 0},
	{"min-rate", KEY_MIN_RATE, "RATE", 0,
	 "cluster fails if a link is slower: bits per second, as 80G, or of the NIC's speed, as 80%", 0},
	{"max-latency", KEY_MAX_LATENCY, "TIME", 0, "cluster fails if a link's median round trip is longer", 0},
	{"max-loss", KEY_MAX_LOSS, "PERCENT", 0, "cluster fails if a link loses more packets at light load", 0},
	{"csv", KEY_CSV, NULL, 0, "print CSV", 0},
	{"output", 'o', "FILE", OPTION_EXACT, "also write an HTML page with plots", 0},
	{"report", 0, "FILE", OPTION_ALIAS, NULL, 0},
	{0},
};

#define CORES_UNSET (-2)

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

const struct perf_test *perf_test_find(const char *name)
{
	for (size_t i = 0; i < TEST_COUNT; i++)
		if (strcmp(tests[i]->name, name) == 0)
			return tests[i];
	return NULL;
}

static void take_word(struct perf_arguments *arguments, const char *word)
{
	if (arguments->is_diff && arguments->file_count < 2)
		arguments->files[arguments->file_count++] = word;
	else if (arguments->is_diff)
		usage_error("diff takes two files, not also '%.40s'", word);
	else if (arguments->perf.test || arguments->is_serve)
		usage_error("one test, not also '%.40s'", word);
	else if (strcmp(word, "serve") == 0)
		arguments->is_serve = true;
	else if (strcmp(word, "diff") == 0)
		arguments->is_diff = true;
	else if (!(arguments->perf.test = perf_test_find(word)))
		usage_error("unknown test '%.40s'; there are " TEST_NAMES, word);
}

static enum perf_pattern pattern(const char *name)
{
	enum perf_pattern found = perf_pattern_find(name);

	if (found == PERF_PATTERNS)
		usage_error("--pattern '%.40s' is not known: choose one-way, both, incast or all-to-all", name);
	return found;
}

/* The options that choose the traffic generator. */
static error_t parse_traffic(int key, char *arg, struct perf_arguments *arguments)
{
	struct perf_opts *opts = &arguments->perf.opts;

	if (key == 'r')
		perf_list_rates(&arguments->sweep.rates, arg);
	else if (key == KEY_WORKERS)
		opts->workers = (unsigned int)parse_number("--workers", arg, 1, PERF_WORKERS_MAX);
	else if (key == KEY_STREAMS)
		opts->streams = (unsigned int)parse_number("--streams", arg, 1, PERF_STREAMS_MAX);
	else if (key == KEY_PATTERN)
		opts->pattern = pattern(arg);
	else if (key == KEY_PROCESSES)
		opts->processes = (unsigned int)parse_number("--processes", arg, 1, PERF_PROCESSES_MAX);
	else
		return ARGP_ERR_UNKNOWN;
	if (opts->processes == 1)
		usage_error("--processes is 1, but a test needs a client and at least one server");
	opts->traffic = true;
	return 0;
}

static error_t parse_threshold(int key, const char *arg, struct perf_thresholds *thresholds)
{
	if (key == KEY_MIN_RATE)
		perf_thresholds_set_rate(thresholds, arg);
	else if (key == KEY_MAX_LATENCY)
		thresholds->round_trip_ns = (double)parse_duration("--max-latency", arg);
	else if (key == KEY_MAX_LOSS)
		perf_thresholds_set_loss(thresholds, arg);
	else
		return ARGP_ERR_UNKNOWN;
	thresholds->has_any = true;
	return 0;
}

static error_t parse_test(int key, char *arg, struct perf_arguments *arguments)
{
	struct perf *perf = &arguments->perf;

	switch (key) {
	case 's':
		perf_list_sizes(&arguments->sweep.sizes, arg);
		perf->opts.len_bytes = arguments->sweep.sizes.values[0];
		perf->has_len = true;
		return 0;
	case 'w':
		perf->opts.window = (unsigned int)parse_number("--window", arg, 1, PERF_WINDOW_MAX);
		perf->has_window = true;
		return 0;
	case 'n':
		perf->opts.count = (unsigned int)parse_number("--count", arg, 1, 1000000000);
		perf->has_count = true;
		return 0;
	case 'd':
		perf->opts.seconds = (double)parse_duration_in("--duration", arg, SECOND_NS / 100, 3600 * SECOND_NS) /
				     1e9;
		return 0;
	case 'i':
		perf->opts.interval_ns = strcmp(arg, "0") == 0 ? 0
							       : parse_duration_in("--interval", arg, SECOND_NS / 10,
										   3600 * SECOND_NS);
		return 0;
	case 'D':
		perf_network_driver(&perf->opts, arg);
		return 0;
	case 't':
		perf_network_to(&perf->opts, arg);
		arguments->to_options++;
		return 0;
	case KEY_PEERS:
		perf_network_peers(&perf->opts, arg);
		arguments->peers_options++;
		return 0;
	case KEY_NO_TOUCH:
		perf->opts.touch = false;
		return 0;
	case KEY_REPEAT:
		arguments->sweep.repeat = (unsigned int)parse_number("--repeat", arg, 1, PERF_REPEAT_MAX);
		return 0;
	case KEY_CSV:
		arguments->sweep.csv = true;
		return 0;
	case 'o':
		arguments->sweep.report = arg;
		return 0;
	default:
		return parse_traffic(key, arg, arguments);
	}
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct perf_arguments *arguments = state->input;
	struct perf *perf = &arguments->perf;

	if (parse_test(key, arg, arguments) == 0 || parse_threshold(key, arg, &arguments->thresholds) == 0) {
		for (const struct argp_option *option = options; !arguments->test_option; option++)
			if (option->key == key)
				arguments->test_option = option->name;
		return 0;
	}
	switch (key) {
	case 'c':
		parse_cores(&perf->opts, arg);
		perf->has_cores = true;
		return 0;
	case 'l':
		stream_set_listen(&perf->opts.networks, arg);
		return 0;
	case KEY_SECURITY:
		stream_set_security(&perf->opts.networks, arg);
		return 0;
	case KEY_SPIN:
		perf->opts.idle = WEFT_IDLE_SPIN;
		return 0;
	case 'j':
		perf->opts.json = true;
		return 0;
	case ARGP_KEY_ARG:
		take_word(arguments, arg);
		return 0;
	case ARGP_KEY_END:
		if (arguments->is_serve || arguments->is_diff)
			return 0;
		if (!perf->test && (getenv("PMIX_RANK") || getenv("PMI_RANK") || getenv("SLURM_STEP_ID")))
			perf->test = &perf_job;
		if (!perf->test)
			usage_error("which test? There are " TEST_NAMES "; see `weft perf --help`");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int serve(struct perf_arguments *arguments)
{
	struct perf_opts *opts = &arguments->perf.opts;

	if (arguments->test_option)
		usage_error("serve takes no --%s: the client chooses the test", arguments->test_option);
	if (!opts->networks.listen)
		usage_error("serve needs an address, such as --listen udp:10.0.0.2:7000");
	opts->network = true;
	if (perf_network_identify(opts) < 0)
		usage_error("%s", weft_last_error());
	return perf_serve(opts);
}

static int measure(struct perf_arguments *arguments)
{
	struct perf *perf = &arguments->perf;

	if (arguments->thresholds.has_any && perf->test != &perf_cluster)
		usage_error("--min-rate, --max-latency and --max-loss are only for cluster");
	perf_settle(perf, &arguments->sweep);
	/* A plain test takes the last --to. Elsewhere that would drop servers that the user meant to load. */
	if (arguments->to_options + arguments->peers_options > 1 && (perf->opts.traffic || arguments->peers_options))
		usage_error("give several servers in one option: --peers ADDRESS,ADDRESS");
	if (perf->test == &perf_job)
		return perf_job_main(&perf->opts);
	if (perf->test == &perf_cluster || perf->opts.to_count)
		perf_report_early_interrupts();
	if (perf->test == &perf_cluster)
		return perf_cluster_main(&perf->opts, &arguments->thresholds, arguments->sweep.report);
	if (perf_network_identify(&perf->opts) < 0)
		usage_error("%s", weft_last_error());
	if (perf->opts.networks.listen || *perf->opts.networks.peers)
		perf->opts.test_apart = perf->test->name;
	if (perf->opts.networks.listen)
		return perf_network_serve(perf);
	return perf_sweep_run(perf, &arguments->sweep);
}

static char *list_tests(int key, const char *text, void *input)
{
	char *list;
	size_t len;
	FILE *file = key == ARGP_KEY_HELP_POST_DOC ? open_memstream(&list, &len) : NULL;

	(void)input;
	if (!file)
		return (char *)text;
	fputs(text, file);
	for (size_t i = 0; i < TEST_COUNT; i++)
		fprintf(file, "\n  %-8s %s", tests[i]->name, tests[i]->help);
	fputs("\n\nInstead of a test:\n  serve    stay up and serve any test, on a host without weftd\n"
	      "  diff     show what changed between two results",
	      file);
	return fclose(file) == 0 ? list : NULL;
}

int command_perf(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse,
		"TEST [--to MEMBER]\ncluster [--output FILE]\nserve --listen ADDRESS\ndiff A.json B.json",
		.doc = "Measures weft between processes, hosts, or all members of a cluster.\vTests:",
		.help_filter = list_tests};
	struct perf_arguments arguments = {
		.perf.opts = {.interval_ns = SECOND_NS, .touch = true, .idle = WEFT_IDLE_ADAPTIVE}, .sweep.repeat = 1};

	perf_cpus_init();
	arguments.perf.opts.core_client = CORES_UNSET;
	if (argc == 2 && strcmp(argv[1], "agent") == 0)
		return perf_agent_main(&arguments.perf);
	parse_arguments(&argp, argc, argv, &arguments);
	if (arguments.is_diff && (arguments.file_count != 2 || arguments.test_option))
		usage_error("diff takes two files from `weft perf --json`, and no option but --json");
	if (arguments.is_diff)
		return perf_diff(arguments.files[0], arguments.files[1], arguments.perf.opts.json);
	if (arguments.perf.opts.core_client == CORES_UNSET)
		perf_choose_cores(&arguments.perf.opts,
				  arguments.perf.test != &perf_job && arguments.perf.test != &perf_cluster);
	return arguments.is_serve ? serve(&arguments) : measure(&arguments);
}
