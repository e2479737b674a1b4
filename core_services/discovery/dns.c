/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source "dns": SRV records (RFC 2782) and the addresses of their targets, or the addresses of one name. Priorities and
 * weights say nothing here, since all seeds are greeted at once. Each lookup has a resolver of its own, so that it follows a
 * resolv.conf that has changed.
 */
#include "discovery/dns_answer.h"
#include "discovery/source.h"

#include <ares.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/net.h>

#define TICK_MS 50 /* at which c-ares looks whether a question is to be repeated */

enum { SERVER, NET };

struct lookup {
	ares_channel channel;
	const char *net;
	struct weft__seeds *seeds;
	unsigned int pending;
	int status; /* of the last question that failed */
};

static void take_address(struct lookup *lookup, const struct ares_addrinfo_node *node)
{
	char host[INET6_ADDRSTRLEN], port[8], seed[WEFT__SEED_MAX];

	if (getnameinfo(node->ai_addr, node->ai_addrlen, host, sizeof host, port, sizeof port,
			NI_NUMERICHOST | NI_NUMERICSERV) != 0)
		return;
	snprintf(seed, sizeof seed, node->ai_family == AF_INET6 ? "%s:[%s]:%s" : "%s:%s:%s", lookup->net, host, port);
	weft__seeds_add(lookup->seeds, seed);
	lookup->seeds->ttl_ns = MIN(lookup->seeds->ttl_ns, (uint64_t)MAX(node->ai_ttl, 0) * WEFT__SECOND_NS);
}

static void on_addresses(void *user, int status, int timeouts, struct ares_addrinfo *info)
{
	struct lookup *lookup = user;

	(void)timeouts;
	lookup->pending--;
	if (status != ARES_SUCCESS) {
		lookup->status = status;
		lookup->seeds->ttl_ns = 0; /* the answer is not whole */
		return;
	}
	for (const struct ares_addrinfo_node *node = info->nodes; node; node = node->ai_next)
		take_address(lookup, node);
	ares_freeaddrinfo(info);
}

static void ask_addresses(struct lookup *lookup, const char *host, unsigned int port)
{
	struct ares_addrinfo_hints hints = {.ai_flags = ARES_AI_NUMERICSERV | ARES_AI_NOSORT, .ai_family = AF_UNSPEC};
	char service[12];

	snprintf(service, sizeof service, "%u", port);
	lookup->pending++;
	ares_getaddrinfo(lookup->channel, host, service, &hints, on_addresses, lookup);
}

static void on_services(void *user, int status, int timeouts, unsigned char *message, int len_bytes)
{
	struct lookup *lookup = user;
	struct ares_srv_reply *services = NULL;
	unsigned int count = 0;
	char host[NS_MAXDNAME];

	(void)timeouts;
	lookup->pending--;
	lookup->status = status == ARES_SUCCESS ? ares_parse_srv_reply(message, len_bytes, &services) : status;
	if (lookup->status != ARES_SUCCESS)
		return;
	lookup->seeds->ttl_ns = weft__dns_answer_ttl(message, (size_t)len_bytes) * WEFT__SECOND_NS;
	for (const struct ares_srv_reply *at = services; at && count++ < WEFT_DISCOVERY_SEEDS_MAX; at = at->next) {
		snprintf(host, sizeof host, "%s.", at->host); /* it is whole: no domains are searched */
		if (*at->host && at->port)
			ask_addresses(lookup, host, at->port);
	}
	ares_free_data(services);
}

/* Waits a tick at most. False: it is to stop. */
static bool step(ares_channel channel, int stop_fd)
{
	struct pollfd fds[1 + ARES_GETSOCK_MAXNUM] = {{.fd = stop_fd, .events = POLLIN}};
	ares_socket_t sockets[ARES_GETSOCK_MAXNUM];
	unsigned int wanted = (unsigned int)ares_getsock(channel, sockets, ARES_GETSOCK_MAXNUM), count = 1;

	for (unsigned int i = 0; i < ARES_GETSOCK_MAXNUM; i++, wanted >>= 1)
		if (wanted & 1)
			fds[count++] = (struct pollfd){sockets[i],
						       wanted >> ARES_GETSOCK_MAXNUM & 1 ? POLLIN | POLLOUT : POLLIN,
						       0};
	if (poll(fds, count, TICK_MS) <= 0)
		ares_process_fd(channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
	for (unsigned int i = 1; i < count; i++)
		if (fds[i].revents)
			ares_process_fd(channel, fds[i].revents & ~POLLOUT ? fds[i].fd : ARES_SOCKET_BAD,
					fds[i].revents & POLLOUT ? fds[i].fd : ARES_SOCKET_BAD);
	return !fds[0].revents;
}

/* The status of c-ares. */
static int resolve(struct lookup *lookup, const char *target, const struct weft__inquirer *who)
{
	uint64_t end_ns = weft_clock_now(weft_clock_real()) + who->timeout_ns;
	char name[WEFT__SEED_MAX + 1], *port = strcpy(name, target);

	strsep(&port, ":");
	if (port) {
		lookup->seeds->ttl_ns = UINT64_MAX;
		ask_addresses(lookup, name, weft__source_number(port, UINT16_MAX));
	} else {
		lookup->pending++;
		ares_search(lookup->channel, name, ns_c_in, ns_t_srv, on_services, lookup);
	}
	while (lookup->pending) {
		if (weft_clock_now(weft_clock_real()) >= end_ns)
			return ARES_ETIMEOUT;
		if (!step(lookup->channel, who->stop_fd))
			return ARES_ECANCELLED;
	}
	return lookup->status;
}

static int ask(struct weft__source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	struct lookup lookup = {.net = source->options[NET] ? source->options[NET] : "udp", .seeds = seeds};
	/* So that there is time for a question that was lost, and for the second and third server. */
	struct ares_options options = {.timeout = (int)(who->timeout_ns / 4 / 1000000) + 1};
	int status = ares_init_options(&lookup.channel, &options, ARES_OPT_TIMEOUTMS);

	if (status != ARES_SUCCESS)
		return weft_set_error(WEFT_EIO, "no resolver: %s", ares_strerror(status));
	if (source->options[SERVER])
		status = ares_set_servers_ports_csv(lookup.channel, source->options[SERVER]);
	if (status == ARES_SUCCESS)
		status = resolve(&lookup, source->targets[0], who);
	ares_destroy(lookup.channel);
	if (status == ARES_SUCCESS || seeds->count)
		return 0;
	return weft_set_error(status == ARES_ECANCELLED ? WEFT_ECANCELED : WEFT_EUNREACHABLE, "%s",
			      ares_strerror(status));
}

static int check(const struct weft__source *source)
{
	const char *name = source->targets[0], *port = strchr(name, ':'), *server = source->options[SERVER];
	struct weft_net_address address;

	if (source->target_count > 1)
		return weft_set_error(WEFT_EINVAL, "dns takes one name: make \"%.100s\" a source of its own",
				      source->targets[1]);
	if (port && (port == name || !weft__source_number(port + 1, UINT16_MAX)))
		return weft_set_error(WEFT_EINVAL, "dns: \"%.100s\" is no NAME:PORT", name);
	if (server && (*server == ':' || weft_net_addresses("udp")->address_read(server, &address) < 0))
		return weft_set_error(WEFT_EINVAL, "dns: server \"%.100s\" is no address such as 10.0.0.2:53", server);
	return 0;
}

const struct weft__source_kind weft__dns_source = {
	.name = "dns",
	.usage = "dns NAME[:PORT] [server=ADDRESS:PORT] [net=NET]",
	.options = {[SERVER] = "server", [NET] = "net"},
	.check = check,
	.ask = ask,
};
