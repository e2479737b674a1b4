/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: publish SIZE NAME...: sends messages of that size to each of these nodes, which run `publish 0 NAME`, and waits for
 * none. Both print what happens, a line each time. Send buffers are those that Linux gives an ordinary user.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/weft.h>

#define PEERS_MAX 16
#define MS UINT64_C(1000000)

int setsockopt(int fd, int level, int optname, const void *optval, socklen_t optlen)
{
	static const int usual = 212992;

	if (level == SOL_SOCKET && (optname == SO_SNDBUF || optname == SO_SNDBUFFORCE))
		optval = &usual;
	return (int)syscall(SYS_setsockopt, fd, level, optname, optval, optlen);
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	printf("got %zu\n", (size_t)rx->len_bytes);
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	if (event == WEFT_SENDER_READY)
		printf("ready %s\n", (const char *)user);
	else if (event == WEFT_SENDER_LOST)
		printf("lost %s %s\n", (const char *)user, weft_error_name(cause));
}

int main(int argc, char **argv)
{
	static const char data[65536];
	struct weft_sender *senders[PEERS_MAX];
	size_t size = strtoul(argv[1], NULL, 10);
	int count = size ? argc - 2 : 0;
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_worker *worker;
	struct weft_node *node;

	setlinebuf(stdout);
	weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_INFO, NULL);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = size ? NULL : argv[2];
	opts.worker_count = 0;
	if (count > PEERS_MAX || weft_node_open(&opts, &node) < 0 || weft_channel_open(node, "c", NULL, &channel) < 0)
		return weft_fail("publish");
	weft_channel_handle(channel, on_message, NULL);
	worker = weft_node_worker(node, 0);
	for (int i = 0; i < count; i++) {
		struct weft_sender_opts how = {.size = sizeof how,
					       .wait_for_peer = true,
					       .on_event = on_event,
					       .user = argv[2 + i]};

		if (weft_sender_open(worker, channel, argv[2 + i], &how, &senders[i]) < 0)
			return weft_fail("publish");
	}
	for (;;) {
		uint64_t next_ns = weft_clock_now(weft_clock_real()) + 2 * MS;

		for (int i = 0; i < count; i++)
			(void)weft_send(senders[i], data, size);
		while (weft_clock_now(weft_clock_real()) < next_ns)
			weft_worker_turn(worker, next_ns);
	}
}
