/* SPDX-License-Identifier: Apache-2.0 */
/*
 * polling flood PEER: sends small messages for ever.
 * polling rare: polls every 5 ms, until one call has delivered many bursts.
 * polling connect PEER: polls twice, a second apart, and exits with 0 if its sender is then ready.
 * polling serve: keeps polling.
 * polling busy: keeps shared memory busy until the idle socket is left out of most turns, and on until a message comes over it.
 */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/weft.h>

#define TURNS 200u

static _Thread_local unsigned int socket_polls;
static unsigned int received, received_remote;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): glibc's names are reserved */
ssize_t recvmsg(int fd, struct msghdr *message, int flags)
{
	socket_polls++;
	return syscall(SYS_recvmsg, fd, message, flags);
}

static void count(struct weft_rx *rx, void *user)
{
	(void)user;
	received++;
	received_remote += strcmp(rx->peer, "flood") == 0;
}

static struct weft_worker *open_node(const char *name, const char *listen, const char *peer,
				     struct weft_sender **sender)
{
	struct weft_sender_opts waiting = {.size = sizeof waiting, .wait_for_peer = true};
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_node *node;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.listen = listen;
	opts.worker_count = 0;
	if (weft_node_open(&opts, &node) < 0 || weft_channel_open(node, "data", NULL, &channel) < 0 ||
	    (peer && weft_sender_open(weft_node_worker(node, 0), channel, peer, &waiting, sender) < 0))
		_exit(weft_fail(NULL));
	weft_channel_handle(channel, count, NULL);
	return weft_node_worker(node, 0);
}

static void stay_busy(struct weft_worker *worker)
{
	struct weft_sender *sender;
	struct weft_worker *local = open_node("local", "none", "busy", &sender);
	bool has_reported = false;

	while (!received_remote) {
		socket_polls = received = 0;
		for (unsigned int i = 0; i < TURNS; i++) {
			(void)weft_send(sender, "x", 1);
			weft_worker_poll(local);
			weft_worker_poll(worker);
		}
		if (!has_reported && received == TURNS && socket_polls && socket_polls < TURNS * 3 / 4)
			has_reported = dprintf(STDOUT_FILENO, "socket left out\n") > 0;
	}
}

static int connect_in_two_polls(struct weft_worker *worker, const struct weft_sender *sender)
{
	weft_worker_poll(worker);
	sleep(1);
	weft_worker_poll(worker);
	return weft_sender_status(sender) != 0;
}

int main(int argc, char **argv)
{
	struct weft_sender *sender = NULL;
	struct weft_worker *worker = open_node(argv[1], NULL, argc > 2 ? argv[2] : NULL, &sender);

	if (strcmp(argv[1], "connect") == 0)
		return connect_in_two_polls(worker, sender);
	while (strcmp(argv[1], "serve") == 0)
		weft_worker_turn(worker, WEFT_NEVER);
	if (sender)
		for (;;)
			if (weft_send_more(sender, "x", 1) < 0)
				weft_worker_turn(worker, WEFT_NEVER);
	if (strcmp(argv[1], "busy") == 0) {
		stay_busy(worker);
		return 0;
	}
	while (received < 256) {
		usleep(5000);
		received = 0;
		weft_worker_poll(worker);
	}
	return 0;
}
