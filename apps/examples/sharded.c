/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A server with four workers, each of which owns a quarter of its counters. A request is an 8-byte key, sent with
 * weft_route_request_key to the name "counters", and the reply is that counter's new value.
 */
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <weft/registry.h>
#include <weft/weft.h>

#define WORKERS 4
#define KEYS 4096
#define SIGNAL_CHECK_NS UINT64_C(200000000)
#define SHUTDOWN_NS UINT64_C(30000000000)

static atomic_bool is_stopping;

static void stop(int number)
{
	(void)number;
	is_stopping = true;
}

static struct weft_node *node;
static uint64_t counters[WORKERS][KEYS / WORKERS]; /* each worker writes only its own row, so there is no lock */

static void increment(struct weft_rx *rx, void *user)
{
	uint64_t key = KEYS, value;

	(void)user;
	if (rx->len_bytes == sizeof key)
		memcpy(&key, rx->data, sizeof key);
	if (key >= KEYS || rx->worker != weft_node_worker(node, key % WORKERS)) {
		weft_reply_error(rx, -WEFT_EINVAL);
		return;
	}
	value = ++counters[key % WORKERS][key / WORKERS];
	weft_reply(rx, &value, sizeof value);
}

static int serve(struct weft_control *control)
{
	struct weft_channel *channel;

	if (weft_channel_open(node, "increment", NULL, &channel) < 0)
		return weft_fail("sharded");
	weft_channel_handle(channel, increment, NULL);
	if (weft_registry_register(control, "counters", NULL, WEFT_NEVER, NULL) < 0)
		return weft_fail("sharded");
	while (!is_stopping)
		weft_worker_turn(weft_control_worker(control), weft_clock_now(weft_clock_real()) + SIGNAL_CHECK_NS);
	if (weft_registry_shutdown(control, "counters", channel, weft_clock_now(weft_clock_real()) + SHUTDOWN_NS) < 0)
		return weft_fail("sharded");
	return 0;
}

int main(void)
{
	struct weft_control *control = NULL;
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;
	int status;

	signal(SIGINT, stop);
	signal(SIGTERM, stop);
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = WORKERS;
	if (weft_node_open(&node_opts, &node) < 0)
		return weft_fail("sharded");
	weft_control_opts_init(&opts, sizeof opts);
	opts.node = node;
	if (weft_attach(node, "main", &opts.worker) < 0 || weft_control_open(&opts, WEFT_NEVER, &control) < 0)
		status = weft_fail("sharded");
	else
		status = serve(control);
	weft_control_close(&control);
	weft_detach(node, &opts.worker);
	weft_node_close(&node);
	return status;
}
