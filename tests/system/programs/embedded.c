/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An application for test_embedding.py. It logs warnings, prints why it fails, and exits with 0 or 1.
 *
 *	serve        answers each request with its length, until SIGTERM
 *	ask BYTES    asks the server three times, with a small message, a medium one and one of BYTES
 *	hoard BYTES  takes loans of BYTES and keeps them, until that fails
 *	control      writes a value to the cluster and reads it back
 *	await        waits for the service "late"
 *	blocking     opens and closes the blocking interfaces, which start threads
 *
 * $UNPRIVILEGED: gives up root first, to whom some limits do not apply. $LOCK_MEMORY: calls mlockall.
 * $WAIT_FOR_PEER: keeps trying to connect, for 4 s.
 * It can also be loaded as a plug-in, and -DTLS_BYTES gives it thread-local storage.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft/log.h>
#include <weft/registry.h>
#include <weft/simple.h>
#include <weft/topic.h>
#include <weft/weft.h>

#ifdef TLS_BYTES
_Thread_local char tls[TLS_BYTES];
#endif

static uint64_t deadline_ns;

static void answer(struct weft_rx *rx, void *user)
{
	volatile char scratch[200000]; /* a callback can use its stack */
	size_t len_bytes = rx->len_bytes;

	(void)user;
	for (size_t i = sizeof scratch; i > 0; i -= 1000)
		scratch[i - 1] = 0;
	weft_reply(rx, &len_bytes, sizeof len_bytes);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	if (status == 0)
		memcpy(user, reply->data, sizeof(size_t));
	else
		*(ssize_t *)user = weft_set_error(status, "no reply: %s", weft_error_text(status));
}

static int ask_once(struct weft_worker *worker, struct weft_sender *sender, size_t len_bytes)
{
	void *data = calloc(1, len_bytes);
	ssize_t replied = 0;
	int rc;

	if (!data)
		return weft_set_error(WEFT_ENOMEM, "no memory for the request");
	while ((rc = weft_request(sender, data, len_bytes, deadline_ns, on_reply, &replied, NULL)) == -WEFT_EAGAIN)
		weft_worker_turn(worker, weft_worker_now(worker) + 1000000);
	free(data);
	while (rc == 0 && !replied)
		weft_worker_turn(worker, WEFT_NEVER);
	if (rc < 0 || replied < 0)
		return rc < 0 ? rc : (int)replied;
	return (size_t)replied == len_bytes ? 0 : weft_set_error(WEFT_EIO, "wrong reply");
}

static int ask(struct weft_worker *worker, struct weft_channel *channel, size_t len_bytes)
{
	const size_t sizes[] = {8, 3000, len_bytes};
	struct weft_sender *sender = NULL;
	struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = getenv("WAIT_FOR_PEER") != NULL};
	int rc = weft_sender_open(worker, channel, "server", &opts, &sender);

	if (rc == 0)
		rc = weft_sender_wait(sender, opts.wait_for_peer
						      ? weft_clock_now(weft_clock_real()) + UINT64_C(4000000000)
						      : deadline_ns);
	for (size_t i = 0; rc == 0 && i < sizeof sizes / sizeof *sizes; i++)
		rc = ask_once(worker, sender, sizes[i]);
	return rc;
}

static int hoard(struct weft_worker *worker, size_t len_bytes)
{
	struct weft_loan *loan;
	int rc;

	while ((rc = weft_loan_get(worker, len_bytes, &loan)) == 0 || rc == -WEFT_EAGAIN)
		weft_worker_turn(worker, weft_worker_now(worker) + 1000000);
	return rc;
}

static int serve(struct weft_node *node, struct weft_channel *channel)
{
	weft_channel_handle(channel, answer, NULL);
	puts("serving");
	fflush(stdout);
	weft_node_run(node);
	return 0;
}

static int run_node(const char *mode, size_t len_bytes)
{
	bool serves = strcmp(mode, "serve") == 0;
	struct weft_channel_opts channel_opts;
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_node *node;
	int rc;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = serves ? "server" : NULL;
	opts.worker_count = serves;
	rc = weft_node_open(&opts, &node);
	if (rc < 0)
		return rc;
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.max_message_bytes = 256 << 20;
	rc = weft_channel_open(node, "length", &channel_opts, &channel);
	if (rc == 0 && serves)
		rc = serve(node, channel);
	else if (rc == 0 && strcmp(mode, "ask") == 0)
		rc = ask(weft_node_worker(node, 0), channel, len_bytes);
	else if (rc == 0)
		rc = hoard(weft_node_worker(node, 0), len_bytes);
	weft_node_close(&node);
	return rc;
}

static int write_and_read(struct weft_control *control)
{
	struct weft_config_entry entry;
	int rc = weft_config_set(control, "test", "pid", weft_value_integer(getpid()), deadline_ns, NULL);

	if (rc == 0)
		rc = weft_config_get(control, "test", "pid", WEFT_CONFIG_STALE, NULL, 0, &entry);
	if (rc == 0 && entry.value.integer != getpid())
		rc = weft_set_error(WEFT_EIO, "wrong value");
	return rc;
}

static int run_control(bool awaits)
{
	struct weft_control *control;
	struct weft_control_opts opts;
	int rc;

	weft_control_opts_init(&opts, sizeof opts);
	opts.wait_for_member = true;
	rc = weft_control_open(&opts, deadline_ns, &control);
	if (rc < 0)
		return rc;
	puts("connected");
	fflush(stdout);
	rc = awaits ? weft_registry_wait(control, "late", NULL, deadline_ns, NULL) : write_and_read(control);
	weft_control_close(&control);
	return rc;
}

static int run_blocking(void)
{
	struct weft_simple *simple;
	struct weft_topics *topics;
	int rc = weft_simple_open(NULL, "length", &simple);

	if (rc == 0)
		rc = weft_simple_close(&simple);
	if (rc == 0)
		rc = weft_topics_open(NULL, NULL, NULL, &topics);
	return rc < 0 ? rc : weft_topics_close(&topics);
}

int main(int argc, char **argv)
{
	int rc;

	if (getenv("UNPRIVILEGED"))
		(void)!setuid(61234); /* fails in a user namespace, whose root is not exempt anyway */
	if (argc < 2 || (getenv("LOCK_MEMORY") && mlockall(MCL_FUTURE) < 0))
		return 2;
	deadline_ns = weft_clock_now(weft_clock_real()) + UINT64_C(50000000000);
	weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	if (strcmp(argv[1], "control") == 0 || strcmp(argv[1], "await") == 0)
		rc = run_control(strcmp(argv[1], "await") == 0);
	else if (strcmp(argv[1], "blocking") == 0)
		rc = run_blocking();
	else
		rc = run_node(argv[1], argc > 2 ? strtoul(argv[2], NULL, 10) : 1);
	if (rc < 0)
		return weft_fail(weft_error_name(rc));
	printf("last error: \"%s\"\n", weft_last_error());
	return 0;
}
