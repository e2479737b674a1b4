/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completes the options of a test with its defaults, and refuses those that do not go together.
 */
#include "common/runtime_dir.h"
#include "perf/protocol.h"
#include "perf/sweep.h"
#include "perf/traffic.h"

#include <stdlib.h>
#include <string.h>
#include <weft/net.h>

#define THREADS_MAX 256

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
			    "soak, move, topic and cache",
			    perf->test->name);
	if (perf_network_is_faulty(opts) && perf->test != &perf_soak && perf->test != &perf_mix)
		usage_error("--driver '%.40s' injects faults, and is for mix and soak: measure the driver itself",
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
	if (!perf->has_len)
		perf->opts.len_bytes = test->default_len_bytes;
	if (!perf->has_window)
		perf->opts.window = test->default_window;
	if (!perf->has_count)
		perf->opts.count = test->default_count;
	if (!perf->opts.seconds)
		perf->opts.seconds = test == &perf_cluster ? 1 : 2;
	perf->opts.urgent = test->urgent;
}

/* A test that the traffic generator runs. */
static void settle_traffic(struct perf *perf, const struct perf_sweep *sweep)
{
	struct perf_opts *opts = &perf->opts;

	opts->traffic |= opts->to_count > 1 || (perf->test->transport && !perf->test->measure);
	if (!opts->traffic)
		return;
	if (!perf->test->transport)
		usage_error("%s takes no --rate, --workers, --streams, --pattern, --processes or several --peers; "
			    "lat, rpc, rate, bw, topic and cache do",
			    perf->test->name);
	if (opts->networks.listen)
		usage_error("--listen serves one plain test: start `weft perf serve --listen ADDRESS` instead");
	if (opts->to_count && opts->processes)
		usage_error("--processes starts servers on this host: leave it out with --to or --peers");
	if (perf->test->transport->uses_weftd && !opts->to_count && opts->driver)
		usage_error("%s takes no --driver: between hosts it goes through weftd, with --to", perf->test->name);
	if (!opts->processes)
		opts->processes = opts->to_count ? opts->to_count + 1 : opts->pattern >= PERF_INCAST ? 4 : 2;
	opts->workers = opts->workers ?: 1;
	opts->streams = opts->streams ?: 1;
	opts->is_local = !opts->to_count && !opts->by_name;
	opts->linger_ns = 300 * PERF_MS;
	if (!perf->has_window && sweep->rates.count && !perf->test->transport->send)
		opts->window = perf->test->transport->open_loop_window;
	if (opts->is_local && opts->processes * opts->workers > THREADS_MAX)
		usage_error("%u processes with %u workers each are too many for one host: at most %d workers in all",
			    opts->processes, opts->workers, THREADS_MAX);
}

/* Every point of a sweep is checked before the first one runs. */
static void settle_sweep(const struct perf *perf, struct perf_sweep *sweep)
{
	struct perf_opts point = perf->opts;

	if (sweep->sizes.count > 1 && !perf->test->sweeps)
		usage_error("%s takes one --size; lat, rpc, rate, bw, loan, topic and cache take several",
			    perf->test->name);
	if (sweep->csv && perf->opts.json)
		usage_error("give --csv or --json, not both");
	if (!sweep->sizes.count)
		sweep->sizes = (struct perf_list){1, {point.len_bytes}};
	if (!sweep->rates.count)
		sweep->rates.count = 1;
	if ((perf->test == &perf_job || point.networks.listen) && perf_sweep_is_wanted(sweep))
		usage_error("%s takes no list of sizes, --repeat, --csv or --report",
			    perf->test == &perf_job ? "job" : "a server");
	for (unsigned int i = 0; i < sweep->sizes.count * sweep->rates.count; i++) {
		point.len_bytes = sweep->sizes.values[i / sweep->rates.count];
		point.rate = sweep->rates.values[i % sweep->rates.count];
		if (perf_plan_check(perf->test, &point) < 0)
			usage_error("%s", weft_last_error());
	}
}

static void settle_cluster(struct perf *perf, const struct perf_sweep *sweep)
{
	struct perf_opts *opts = &perf->opts;

	if (opts->pattern || opts->processes || sweep->rates.count || sweep->repeat > 1 || sweep->csv)
		usage_error("cluster takes no --pattern, --processes, --rate, --repeat or --csv");
	if (opts->to_count && (!opts->by_name || opts->to_count == 1))
		usage_error("cluster measures all members, or two or more that --peers names");
	opts->by_name = opts->network = true;
	opts->window = 1;
}

/* Members are measured on the path that programs get, with the credentials that weftd hands out. */
static void settle_members(struct perf *perf)
{
	struct perf_opts *opts = &perf->opts;

	for (unsigned int i = 0; i < opts->to_count; i++)
		stream_check_name(opts->to[i], false);
	if (opts->driver || opts->networks.security || opts->networks.listen || perf->test == &perf_move)
		usage_error(
			"weftd chooses the network to a member: move, --driver, --listen and --security need an address, "
			"such as udp:10.0.0.2:7000");
	if (getenv("WEFT_KEY_FILE") || getenv("WEFT_TLS_DIR") || getenv("WEFT_SECURITY"))
		fputs("weft perf: using the cluster's credentials instead of the given security settings\n", stderr);
	unsetenv("WEFT_KEY_FILE");
	unsetenv("WEFT_TLS_DIR");
	unsetenv("WEFT_SECURITY");
	runtime_dir_adopt(NULL);
	opts->traffic |= perf->test == &perf_bw;
}

/* A worker has one link to a peer, so between hosts each stream gets a worker, and with it a port and a congestion window. */
static void separate_streams(struct perf *perf)
{
	struct perf_opts *opts = &perf->opts;
	bool is_udp = !getenv("WEFT_LISTEN") && !opts->by_name;

	if (!opts->traffic || opts->is_local || perf->test->transport->uses_weftd)
		return;
	for (unsigned int i = 0; i < opts->to_count; i++)
		is_udp &= strncmp(opts->to[i], "udp:", 4) == 0;
	opts->has_own_ports = is_udp;
	if ((is_udp || opts->by_name) && opts->workers * opts->streams <= PERF_STREAMS_MAX) {
		opts->split_streams = opts->streams;
		opts->workers *= opts->streams;
		opts->streams = 1;
	} else if (opts->streams > 1) {
		fputs("weft perf: the streams of a worker share one link here; --workers gives separate ones\n",
		      stderr);
	}
}

void perf_settle(struct perf *perf, struct perf_sweep *sweep)
{
	settle(perf);
	if (perf->test == &perf_cluster)
		settle_cluster(perf, sweep);
	if (perf->opts.by_name)
		settle_members(perf);
	settle_traffic(perf, sweep);
	if (perf->test == &perf_cluster)
		perf->opts.processes = 2;
	settle_sweep(perf, sweep);
	if (perf->test == &perf_job)
		settle_job(perf);
	else
		settle_network(perf);
	separate_streams(perf);
}
