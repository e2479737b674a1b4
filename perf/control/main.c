/* SPDX-License-Identifier: Apache-2.0 */
/*
 * control-bench: its options, and the record that it prints.
 */
#include "bench.h"

#include <argp.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

static volatile sig_atomic_t stopped;

static void stop(int number)
{
	stopped = number;
}

uint64_t bench_now(void)
{
	return weft_clock_now(weft_clock_real());
}

uint64_t bench_deadline(void)
{
	return bench_now() + 60 * BENCH_SECOND_NS;
}

void bench_check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

void *bench_take(size_t count, size_t size_bytes)
{
	void *taken = calloc(count, size_bytes);

	if (!taken)
		abort();
	return taken;
}

/* Until one of the nodes has work: spinning would take a core from the members. */
static void sleep_on_all(struct bench *bench, unsigned int count, uint64_t deadline_ns)
{
	struct pollfd fds[BENCH_CLIENTS_MAX / BENCH_NODE_CLIENTS];
	uint64_t now_ns = bench_now(), span_ns = deadline_ns - MIN(deadline_ns, now_ns);
	unsigned int armed;

	for (armed = 0; armed < count && weft_worker_arm(weft_node_worker(bench->nodes[armed], 0)); armed++)
		fds[armed] = (struct pollfd){weft_worker_fd(weft_node_worker(bench->nodes[armed], 0)), POLLIN, 0};
	if (armed == count)
		ppoll(fds, count, &(struct timespec){.tv_nsec = (long)MIN(span_ns, BENCH_SECOND_NS / 100)}, NULL);
	while (armed--)
		weft_worker_disarm(weft_node_worker(bench->nodes[armed], 0));
}

void bench_turn(struct bench *bench, uint64_t deadline_ns)
{
	unsigned int count = howmany(bench->connections, BENCH_NODE_CLIENTS), done = 0;

	if (count == 1) {
		weft_worker_turn(weft_node_worker(bench->nodes[0], 0), deadline_ns);
		return;
	}
	for (unsigned int i = 0; i < count; i++)
		done += weft_worker_poll(weft_node_worker(bench->nodes[i], 0));
	if (!done)
		sleep_on_all(bench, count, deadline_ns);
}

struct weft_control *bench_connect(struct bench *bench, const char *member)
{
	struct weft_control *control = NULL;
	struct weft_control_opts opts;
	struct weft_node_opts node;
	unsigned int index = bench->connections / BENCH_NODE_CLIENTS;
	char name[32];

	weft_node_opts_init(&node, sizeof node);
	node.worker_count = 0;
	node.idle = bench->idle;
	weft_control_opts_init(&opts, sizeof opts);
	if (bench->connections++ == BENCH_CLIENTS_MAX)
		bench_check(weft_set_error(WEFT_EINVAL, "at most %d clients", BENCH_CLIENTS_MAX));
	snprintf(name, sizeof name, "bench-%d-%u", (int)getpid(), index);
	node.name = name;
	if (!bench->nodes[index])
		bench_check(weft_node_open(&node, &bench->nodes[index]));
	opts.node = bench->nodes[index];
	opts.member = member;
	bench_check(weft_control_open(&opts, bench_deadline(), &control));
	/* Its session is opened before the time begins. */
	bench_check(weft_config_delete(control, BENCH_SPACE, "none", bench_deadline(), NULL));
	return control;
}

void bench_key(uint64_t number, char key[BENCH_KEY_BYTES])
{
	strcpy(key, "k/00000000");
	for (char *digit = key + 9; digit > key + 1; number /= 10)
		*digit-- = (char)('0' + number % 10);
}

bool bench_more(struct bench *bench, uint64_t now_ns)
{
	if (!bench->begun)
		bench->began_ns = now_ns;
	if (stopped ||
	    (bench->count ? bench->begun >= bench->count : (double)(now_ns - bench->began_ns) >= bench->seconds * 1e9))
		return false;
	bench->begun++;
	return true;
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	static const char keys[] = "cwksn";
	struct bench *bench = state->input;
	uint64_t *numbers[] = {&bench->clients, &bench->window, &bench->keys, &bench->size_bytes, &bench->count};
	char *end;

	if (key == 'b' || key == 'y') {
		bench->idle = key == 'b' ? WEFT_IDLE_BLOCK : WEFT_IDLE_YIELD;
	} else if (key == 'd') {
		bench->seconds = strtod(arg, &end);
		if (*end || !(bench->seconds > 0))
			argp_error(state, "'%s' is not a time", arg);
	} else if (key >= 'a' && key <= 'z') {
		uint64_t number = strtoull(arg, &end, 10);

		if (*end || !number || number > 100000000)
			argp_error(state, "'%s' is not a number from 1 to 100000000", arg);
		*numbers[strchr(keys, key) - keys] = number;
	} else {
		return ARGP_ERR_UNKNOWN;
	}
	return 0;
}

static const struct argp_option options[] = {
	{"clients", 'c', "N", 0, "each with a connection of its own (1)", 0},
	{"window", 'w', "N", 0, "puts that each has under way (1)", 0},
	{"keys", 'k', "N", 0, "that are used in turn (1000)", 0},
	{"size", 's', "BYTES", 0, "of a value or record (64)", 0},
	{"duration", 'd', "SECONDS", 0, "or until SIGTERM (1)", 0},
	{"count", 'n', "N", 0, "operations, instead of a duration", 0},
	{"block", 'b', NULL, 0, "sleep at once while waiting", 0},
	{"yield", 'y', NULL, 0, "yield the core while waiting", 0},
	{0},
};

static const char help[] = "Measures the cluster of $WEFT_CLUSTER, in the namespace bench, and prints a line of JSON.\v"
			   "  put [MEMBER]       changes\n"
			   "  read [MEMBER]      linearizable reads of what put has left\n"
			   "  get                local reads of it\n"
			   "  disk FILE [direct] records written and synced; no cluster\n"
			   "  etcd PORT          as put, to etcd on 127.0.0.1 (if built with nghttp2)";

static const struct {
	const char *name;
	void (*run)(struct bench *bench);
	int arguments_min;
} tests[] = {
	{"put", bench_put, 0},   {"read", bench_read, 0}, {"get", bench_get, 0}, {"disk", bench_disk, 1},
#ifdef WITH_ETCD
	{"etcd", bench_etcd, 1},
#endif
};

static void print(const struct bench *bench)
{
	static const double percents[] = {50, 90, 99, 99.9};
	uint64_t count = weft_histogram_count(bench->latency);

	printf("{\"count\":%" PRIu64 ",\"per_second\":%.0f,\"latency_ns\":{", count,
	       (double)count * 1e9 / (double)(bench_now() - bench->began_ns));
	for (size_t i = 0; i < sizeof percents / sizeof *percents; i++)
		printf("\"p%g\":%" PRIu64 ",", percents[i], weft_histogram_percentile(bench->latency, percents[i]));
	printf("\"max\":%" PRIu64 "}}\n", weft_histogram_max(bench->latency));
}

int main(int argc, char **argv)
{
	static struct bench bench = {.clients = 1, .window = 1, .keys = 1000, .size_bytes = 64, .seconds = 1};
	int first;

	argp_err_exit_status = 2;
	argp_parse(&(struct argp){options, parse, "TEST [ARGUMENT...]", .doc = help}, argc, argv, 0, &first, &bench);
	bench.arguments = argv + first + 1;
	bench.argument_count = argc - first - 1;
	signal(SIGTERM, stop);
	for (size_t i = 0; i < sizeof tests / sizeof *tests; i++) {
		if (bench.argument_count < tests[i].arguments_min || strcmp(argv[first], tests[i].name) != 0)
			continue;
		bench_check(weft_histogram_open(&bench.latency));
		tests[i].run(&bench);
		print(&bench);
		return 0;
	}
	fputs("control-bench: no such test, or it needs an argument; see --help\n", stderr);
	return 2;
}
