/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A server with one worker for each argument: after `workers a b`, requests on the channel "who" reach "pool/a" or "pool/b",
 * and "pool" is the main thread. Each worker has its own connections, and answers with its name.
 */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <weft/weft.h>

static struct weft_node *node;
static _Thread_local const char *worker_name = "main";

static void answer(struct weft_rx *rx, void *user)
{
	(void)user;
	weft_reply(rx, worker_name, strlen(worker_name));
}

static void *serve(void *name)
{
	struct weft_worker *worker;

	worker_name = name;
	if (weft_attach(node, name, &worker) < 0)
		exit(weft_fail(NULL));
	weft_worker_run(worker);
	weft_detach(node, &worker);
	return NULL;
}

int main(int argc, char **argv)
{
	struct weft_channel *channel;
	struct weft_node_opts opts;
	pthread_t thread;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = "pool";
	opts.worker_count = 0;
	if (weft_node_open(&opts, &node) < 0 || weft_channel_open(node, "who", NULL, &channel) < 0)
		return weft_fail(NULL);
	weft_channel_handle(channel, answer, NULL); /* runs on the worker that a request is addressed to */
	for (int i = 1; i < argc; i++)
		if (pthread_create(&thread, NULL, serve, argv[i]) != 0 || pthread_detach(thread) != 0) {
			weft_set_error(WEFT_ENOMEM, "cannot start a thread for \"%s\"", argv[i]);
			return weft_fail(NULL);
		}
	return weft_node_run(node); /* until Ctrl-C; the workers end with the process */
}
