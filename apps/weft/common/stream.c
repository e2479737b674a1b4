/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The common part of `weft send` and `weft recv`.
 */
#include "common/stream.h"

#include "common/command.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <weft/driver.h>
#include <weft/net.h>
#include <weft/parse.h>

/* The receiver confirms the end of a stream. What is pending at close is of one that failed or was interrupted. */
#define LINGER_NS UINT64_C(300000000)

#define LOOK_NS UINT64_C(100000000) /* between two looks at whether a signal has come */

volatile sig_atomic_t stream_interrupted;

static void on_signal(int number)
{
	stream_interrupted = number;
}

void stream_catch_signals(void)
{
	struct sigaction catch = {.sa_handler = on_signal}; /* no SA_RESTART: a blocked read or write returns */
	long duration_us = (long)((common_options.duration_ns + 999) / 1000);

	sigemptyset(&catch.sa_mask);
	sigaction(SIGINT, &catch, NULL);
	sigaction(SIGTERM, &catch, NULL);
	signal(SIGPIPE, SIG_IGN);
	if (duration_us) {
		catch.sa_flags = SA_RESTART; /* output for a slow reader must not be lost */
		sigaction(SIGALRM, &catch, NULL);
		setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {duration_us / 1000000, duration_us % 1000000}},
			  NULL);
	}
}

int stream_sender_wait(struct weft_sender *sender, uint64_t deadline_ns)
{
	uint64_t until_ns;
	int rc;

	do {
		until_ns = weft_clock_now(weft_clock_real()) + LOOK_NS;
		if (until_ns > deadline_ns)
			until_ns = deadline_ns;
		rc = weft_sender_wait(sender, until_ns);
	} while (rc == -WEFT_ETIMEDOUT && until_ns < deadline_ns && !stream_interrupted);
	return stream_interrupted ? -WEFT_EINTR : rc;
}

int stream_open(const char *name, const struct stream_networks *networks, struct weft_node **node,
		struct weft_channel **channel)
{
	struct weft_channel_opts channel_opts;
	struct weft_node_opts opts;
	int rc;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.linger_ns = LINGER_NS;
	opts.listen = networks->listen;
	opts.peers = *networks->peers ? networks->peers : NULL;
	opts.security = networks->security;
	opts.peers_elsewhere = opts.peers != NULL; /* who says where it is does not mean a namesake here */
	if (networks->driver && !weft_net_addresses(networks->driver)) {
		opts.driver = networks->driver;
		opts.listen = opts.peers = "none";
	}
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.max_message_bytes = STREAM_PIECE_BYTES;
	channel_opts.window_bytes = STREAM_WINDOW_BYTES;
	rc = weft_node_open(&opts, node);
	if ((rc == -WEFT_EINVAL || rc == -WEFT_ENODEV || rc == -WEFT_EACCES) &&
	    (opts.listen || opts.peers || opts.security))
		usage_error("%s", weft_last_error());
	if (rc < 0)
		return rc;
	warn_of_unused_addresses(*node);
	return weft_channel_open(*node, STREAM_CHANNEL, &channel_opts, channel);
}

/* Of the name that text begins with; 0 when there is none. */
static size_t name_length(const char *text)
{
	size_t len = text[0] == '.' ? 0
				    : strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-");

	return len <= WEFT_NAME_MAX ? len : 0;
}

void stream_check_name(const char *name, bool with_worker)
{
	size_t len = name_length(name);
	const char *rest = name + len;

	if (len && *rest == '/' && with_worker) {
		len = name_length(rest + 1);
		rest += 1 + len;
	}
	if (!len || *rest)
		usage_error("'%.80s' is not a valid name: use 1 to %d of A-Z a-z 0-9 . _ - with no leading dot%s", name,
			    WEFT_NAME_MAX, with_worker ? "; it may be NODE/WORKER" : "");
}

void stream_set_listen(struct stream_networks *networks, const char *address)
{
	if (!*address)
		usage_error("--listen needs an address, such as udp:10.0.0.2:7000");
	networks->listen = address;
}

void stream_set_security(struct stream_networks *networks, const char *security)
{
	networks->security = security;
}

bool stream_set_driver(struct stream_networks *networks, const char *driver, const char *option, const char *addresses)
{
	bool network = weft_net_addresses(driver) != NULL;
	size_t len = strlen(driver);

	if (!network && !weft_driver_find(driver))
		usage_error("--driver: %s", weft_last_error());
	if (!network && addresses)
		usage_error("--driver %s reaches this machine only: leave out %s", driver, option);
	if (network && strchr(driver, '+'))
		usage_error("--driver %s: give a fault-injecting network only with %s", driver, option);
	for (const char *part = addresses, *end; part; part = *end ? end + 1 : NULL) {
		part += strspn(part, " \t\n");
		end = part + strcspn(part, "+,");
		if (strncmp(part, driver, len) != 0 || part[len] != ':')
			usage_error("%s '%.80s': with --driver %s each address is %s:HOST:PORT", option, addresses,
				    driver, driver);
	}
	networks->driver = driver;
	return network;
}

/* One "NET:HOST:PORT" of what --to was given; a network's driver says what else is wrong with it. */
static void check_to(const char *address, size_t len)
{
	const char *colon = memchr(address, ':', len), *host = colon ? colon + 1 : NULL;
	const char *port = memrchr(address, ':', len);
	size_t host_len;

	if (*address == '[' || (colon && memchr(address, '.', (size_t)(colon - address))))
		usage_error("--to '%.80s' has no network: write it before the host, such as udp:%.80s", address,
			    address);
	if (!host || port < host)
		return;
	host_len = (size_t)(port - host);
	if (!host_len || (host_len == 4 && strncmp(host, "[::]", 4) == 0) ||
	    (host_len == 7 && strncmp(host, "0.0.0.0", 7) == 0))
		usage_error("--to '%.80s' has no host to send to: give the receiver's, such as udp:127.0.0.1:7000",
			    address);
	if (strspn(port + 1, "0") == (size_t)(address + len - port) - 1 && port + 1 < address + len)
		usage_error("--to '%.80s' needs a port other than 0: use the one that the receiver prints", address);
}

struct listen_search {
	const char *network;
	char *found;
};

static int match_network(void *arg, char *address)
{
	const struct listen_search *search = arg;
	size_t len = strlen(address), name_len = strlen(search->network);

	if (len >= 96 || strncmp(address, search->network, name_len) != 0 || address[name_len] != ':')
		return 0;
	memcpy(search->found, address, len + 1);
	return 1;
}

/* The address that WEFT_LISTEN has for a network. */
static void take_listen(const char *network, char *text)
{
	if (weft_parse_list(secure_getenv("WEFT_LISTEN"), ',', match_network, &(struct listen_search){network, text}) >
	    0)
		return;
	usage_error("--driver %s: its device has addresses of its own: name one, such as WEFT_LISTEN=%s:10.0.0.1:7000",
		    network, network);
}

void stream_listen_here(const char *network, char *text)
{
	const struct weft_net_driver *net = weft_net_addresses(network);
	struct weft_net_address here;
	/* A driver that reaches machines by itself borrows its addresses. */
	bool stays = net && strcmp(net->name, network) == 0 && net->address_read("127.0.0.1:0", &here) == 0 &&
		     net->is_loopback(&here);

	if (net && net->caps & WEFT_NET_OWNS) {
		take_listen(network, text);
		return;
	}
	/* Devices have no address that stays here. */
	snprintf(text, 96, "%.64s:%s", network, !net || stays ? "127.0.0.1:0" : ":0");
}

void stream_set_peer(struct stream_networks *networks, const char *receiver, const char *address)
{
	int len = snprintf(networks->peers, sizeof networks->peers, "%.*s=%s", (int)strcspn(receiver, "/"), receiver,
			   address);

	if (!*address || len < 0 || (size_t)len >= sizeof networks->peers || strchr(address, '='))
		usage_error(
			"--to '%.80s' is not an address, such as udp:10.0.0.2:7000, or two or more of them with + between",
			address);
	for (char *comma = networks->peers; (comma = strchr(comma, ','));)
		*comma = '+';
	for (const char *part = address, *end; part; part = *end ? end + 1 : NULL) {
		part += strspn(part, " \t\n");
		end = part + strcspn(part, "+,");
		check_to(part, (size_t)(end - part));
	}
}
