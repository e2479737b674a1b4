/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service and its open-loop caller, with default options, for test_requests.py. Both run until SIGTERM.
 *
 *   requests serve [unique|probed]           answers each request after the delay that it asks for, and then shuts down gracefully
 *   requests serve leaving                   closes its control connection after 100 requests, and keeps answering
 *   requests call RATE BURST DELAY_MS [strict]   sends RATE bursts a second, and prints each failure; they are empty without a delay, unless in bursts
 *   requests leak timer|route|control        closes its node before that
 *
 * The caller also prints its longest turn in CPU time, and the time of each failure, for measurements by hand.
 * With REQUESTS_BLOCK set, the worker sleeps at once, so that a turn includes no idle polling.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <weft/log.h>
#include <weft/route.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)
#define PATIENCE_NS (60000 * MS)

struct job {
	struct weft_timer timer;
	struct weft_call *call;
};

static struct weft_control *control;
static struct weft_channel *channel;
static struct weft_worker *worker;
static volatile sig_atomic_t stops;
static unsigned int outstanding, answered;

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

static uint64_t read_clock(clockid_t clock)
{
	struct timespec time;

	clock_gettime(clock, &time);
	return (uint64_t)time.tv_sec * 1000 * MS + (uint64_t)time.tv_nsec;
}

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void finish(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft_call_reply(((struct job *)user)->call, 0, "", 0);
	free(user);
}

static void handle(struct weft_rx *rx, void *user)
{
	struct job *job = calloc(1, sizeof *job);
	uint64_t delay_ns = 0;

	(void)user;
	if (!answered++)
		puts("serving");
	memcpy(&delay_ns, rx->data, MIN(rx->len_bytes, sizeof delay_ns));
	check(weft_rx_defer(rx, &job->call));
	weft_timer_init(&job->timer, finish, job);
	weft_timer_set(worker, &job->timer, now() + delay_ns);
}

static void serve(const char *option)
{
	struct weft_node *node = weft_control_node(control);
	struct weft_register_opts opts;

	weft_register_opts_init(&opts, sizeof opts);
	opts.unique = strcmp(option, "unique") == 0;
	opts.probe = strcmp(option, "probed") == 0 ? "service" : NULL;
	weft_channel_handle(channel, handle, NULL);
	check(weft_registry_register(control, "service", &opts, WEFT_NEVER, NULL));
	puts("ready");
	if (strcmp(option, "leaving") == 0) {
		while (answered < 100)
			weft_worker_turn(worker, WEFT_NEVER);
		weft_control_close(&control);
	}
	weft_node_run(node);
	if (control)
		check(weft_registry_shutdown(control, "service", channel, now() + PATIENCE_NS));
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply;
	(void)user;
	outstanding--;
	if (status < 0)
		printf("failed %s at %.4f\n", weft_error_name(status), (double)read_clock(CLOCK_MONOTONIC) / 1e9);
	else if (++answered % 20 == 0)
		puts("answered");
}

static void on_signal(int number)
{
	stops = number;
}

static void call(uint64_t rate, uint64_t burst, uint64_t delay_ms, bool is_strict)
{
	uint64_t request[8] = {delay_ms * MS}, longest_ns = 0;
	struct weft_route_opts opts;
	struct weft_route *route;

	signal(SIGTERM, on_signal);
	weft_route_opts_init(&opts, sizeof opts);
	opts.refuse_stale = is_strict;
	check(weft_route_open(control, channel, "service", &opts, &route));
	check(weft_route_wait(route, now() + PATIENCE_NS));
	for (uint64_t due_ns = now(); !stops || outstanding;) {
		uint64_t used_ns = read_clock(CLOCK_THREAD_CPUTIME_ID);

		weft_worker_turn(worker, due_ns);
		used_ns = read_clock(CLOCK_THREAD_CPUTIME_ID) - used_ns;
		longest_ns = answered < 20 ? 0 : MAX(longest_ns, used_ns);
		if (now() < due_ns)
			continue;
		due_ns = now() + 1000 * MS / rate;
		for (uint64_t i = 0; !stops && i < burst && outstanding < opts.requests_max; i++) {
			int rc = weft_route_request(route, request, delay_ms || burst > 1 ? sizeof request : 0,
						    now() + PATIENCE_NS, on_reply, NULL, NULL);

			outstanding++;
			if (rc < 0)
				on_reply(NULL, rc, NULL);
		}
	}
	printf("%u replies, longest turn %.2f ms\n", answered, (double)longest_ns / 1e6);
	weft_route_close(&route);
}

static void leak(struct weft_node *node, const char *what)
{
	struct weft_route *route = NULL;
	struct weft_timer timer;

	weft_timer_init(&timer, finish, NULL);
	if (strcmp(what, "timer") == 0) {
		weft_timer_set(worker, &timer, now() + PATIENCE_NS);
	} else {
		check(weft_route_open(control, channel, "service", NULL, &route));
		check(weft_route_wait(route, now() + PATIENCE_NS));
	}
	if (strcmp(what, "control") != 0)
		weft_control_close(&control);
	weft_node_close(&node);
	if (control)
		weft_route_close(&route);
	weft_control_close(&control);
	puts("closed");
}

int main(int argc, char **argv)
{
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;

	setlinebuf(stdout);
	weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_INFO, NULL);
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	if (getenv("REQUESTS_BLOCK"))
		node_opts.idle = WEFT_IDLE_BLOCK;
	weft_control_opts_init(&opts, sizeof opts);
	check(weft_node_open(&node_opts, &opts.node));
	worker = weft_node_worker(opts.node, 0);
	check(weft_control_open(&opts, WEFT_NEVER, &control));
	check(weft_channel_open(opts.node, "service", NULL, &channel));
	if (strcmp(argv[1], "leak") == 0) {
		leak(opts.node, argv[2]);
		return 0;
	}
	if (argc < 5)
		serve(argc == 3 ? argv[2] : "");
	else
		call(strtoul(argv[2], NULL, 10), strtoul(argv[3], NULL, 10), strtoul(argv[4], NULL, 10), argc == 6);
	weft_control_close(&control);
	weft_node_close(&opts.node);
	return 0;
}
