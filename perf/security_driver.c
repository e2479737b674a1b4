/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For perf/security.py:
 *
 *   security-driver first      the time from opening a sender to a new peer until its first message is there, in ns, a line
 *                              for each of several peers. The environment has the security settings
 *   security-driver tls DIR    the throughput of TLS 1.3 over TCP by OpenSSL, in bytes per second, between cores 0 and 1
 */
#include <netinet/in.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/weft.h>

#define PEERS 15u
#define STREAM_NS UINT64_C(1000000000)

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* ---- the first message ---- */

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)rx;
	*(uint64_t *)user = now_ns();
}

/* The names go with a certificate for "bench". */
static struct weft_channel *node_open(unsigned int index, struct weft_node **node)
{
	struct weft_channel *channel;
	struct weft_node_opts opts;
	char name[16];

	snprintf(name, sizeof name, "bench_%u", index);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.listen = "udp:127.0.0.1:0";
	opts.peers_elsewhere = true;
	opts.linger_ns = 1;
	check(weft_node_open(&opts, node));
	check(weft_channel_open(*node, "first", NULL, &channel));
	return channel;
}

static int first_messages(void)
{
	struct weft_node *client, *servers[PEERS];
	struct weft_channel *channel = node_open(PEERS, &client);

	for (unsigned int i = 0; i < PEERS; i++) {
		uint64_t begin_ns, end_ns = 0;
		struct weft_sender *sender;
		char address[WEFT_NAME_MAX];
		int rc = -WEFT_EAGAIN;

		weft_channel_handle(node_open(i, &servers[i]), on_message, &end_ns);
		check(weft_node_address(servers[i], 0, address, sizeof address));
		check(weft_node_set_peer(client, weft_node_name(servers[i]), address));
		begin_ns = now_ns();
		check(weft_sender_open(weft_node_worker(client, 0), channel, weft_node_name(servers[i]), NULL,
				       &sender));
		while (!end_ns) {
			if (rc == -WEFT_EAGAIN && (rc = weft_send(sender, "hello", 5)) != -WEFT_EAGAIN)
				check(rc);
			weft_worker_poll(weft_node_worker(client, 0));
			weft_worker_poll(weft_node_worker(servers[i], 0));
			sched_yield(); /* both runners need a core too */
		}
		printf("%llu\n", (unsigned long long)(end_ns - begin_ns));
	}
	for (unsigned int i = 0; i < PEERS; i++)
		weft_node_close(&servers[i]);
	weft_node_close(&client);
	return 0;
}

/* ---- TLS over TCP ---- */

static void require(bool condition, const char *what)
{
	if (condition)
		return;
	perror(what);
	ERR_print_errors_fp(stderr);
	exit(1);
}

static SSL *tls_open(int fd, bool is_server)
{
	SSL_CTX *context = SSL_CTX_new(TLS_method());
	cpu_set_t cpus;
	SSL *tls;

	CPU_ZERO(&cpus);
	CPU_SET(is_server, &cpus);
	require(sched_setaffinity(0, sizeof cpus, &cpus) == 0, "sched_setaffinity");
	require(context && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) &&
			SSL_CTX_set_ciphersuites(context, "TLS_AES_256_GCM_SHA384") &&
			SSL_CTX_use_certificate_chain_file(context, "tls.crt") &&
			SSL_CTX_use_PrivateKey_file(context, "tls.key", SSL_FILETYPE_PEM),
		"TLS settings");
	tls = SSL_new(context);
	require(tls && SSL_set_fd(tls, fd) && (is_server ? SSL_accept(tls) : SSL_connect(tls)) == 1, "TLS handshake");
	return tls;
}

static int tls_stream(const char *directory)
{
	static char data[1 << 20];
	struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t address_bytes = sizeof address;
	int listener = socket(AF_INET, SOCK_STREAM, 0), got;
	uint64_t begin_ns, total_bytes = 0;
	pid_t sender;
	SSL *tls;

	require(chdir(directory) == 0 && bind(listener, (struct sockaddr *)&address, address_bytes) == 0 &&
			listen(listener, 1) == 0 &&
			getsockname(listener, (struct sockaddr *)&address, &address_bytes) == 0,
		"listen");
	memset(data, 1, sizeof data);
	sender = fork();
	require(sender >= 0, "fork");
	if (!sender) {
		int fd = socket(AF_INET, SOCK_STREAM, 0);

		require(connect(fd, (struct sockaddr *)&address, address_bytes) == 0, "connect");
		for (tls = tls_open(fd, false); SSL_write(tls, data, sizeof data) > 0;)
			;
		_exit(0);
	}
	tls = tls_open(accept(listener, NULL, NULL), true);
	for (begin_ns = now_ns(); now_ns() - begin_ns < STREAM_NS; total_bytes += (uint64_t)got) {
		got = SSL_read(tls, data, sizeof data);
		require(got > 0, "SSL_read");
	}
	printf("%.0f\n", (double)total_bytes * 1e9 / (double)(now_ns() - begin_ns));
	kill(sender, SIGKILL);
	return waitpid(sender, NULL, 0) != sender;
}

int main(int argc, char **argv)
{
	if (argc == 2 && strcmp(argv[1], "first") == 0)
		return first_messages();
	if (argc == 3 && strcmp(argv[1], "tls") == 0)
		return tls_stream(argv[2]);
	fputs("Usage: security-driver first | tls DIR\n", stderr);
	return 2;
}
