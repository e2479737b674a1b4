/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source "dns": SRV records (RFC 2782) and the addresses of their targets, or the addresses of one name. Priorities and
 * weights say nothing here, since all seeds are greeted at once. Its state is a lookup that has not ended yet.
 */
#include "discovery/lookup.h"

#include <stdio.h>
#include <string.h>
#include <weft/address.h>

enum { SERVER, NET };

static const char *net_of(const struct weft__seed_source *source)
{
	return source->options[NET] ? source->options[NET] : "udp";
}

static int ask(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	char name[WEFT__SEED_MAX + 1], *port = name;
	struct weft__question question = {.name = name, .server = source->options[SERVER], .net = net_of(source)};
	struct weft__lookup *pending = source->state;
	int rc;

	snprintf(name, sizeof name, "%s", source->targets[0]);
	strsep(&port, ":");
	question.port = port ? weft__source_number(port, UINT16_MAX) : 0;
	rc = weft__lookup(&pending, &question, who->timeout_ns, who->stop_fd, seeds);
	source->state = pending;
	return rc;
}

static void leave(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct weft__lookup *pending = source->state;

	(void)who;
	weft__lookup_abandon(&pending);
}

static int check(const struct weft__seed_source *source)
{
	const char *name = source->targets[0], *port = strchr(name, ':'), *server = source->options[SERVER];
	const struct weft_net_driver *udp = weft_net_addresses("udp");
	struct weft_net_address address;
	char text[WEFT__SEED_MAX + 16];

	if (source->target_count > 1)
		return weft_set_error(WEFT_EINVAL, "dns takes one name: make \"%.100s\" a source of its own",
				      source->targets[1]);
	if (port && (port == name || !weft__source_number(port + 1, UINT16_MAX)))
		return weft_set_error(WEFT_EINVAL,
				      "dns: \"%.100s\" is not of the form NAME:PORT, with a port from 1 to 65535",
				      name);
	snprintf(text, sizeof text, "%.*s:1", (int)strcspn(name, ":"), name);
	if (weft_address_read(udp, text, &address) < (port ? 0 : WEFT_ADDRESS_IS_NAME))
		return weft_set_error(WEFT_EINVAL, "dns: \"%.100s\" is not a valid domain name", name);
	if (server && (*server == ':' || weft_address_read(udp, server, &address) < 0 ||
		       !weft__source_number(strrchr(server, ':') + 1, UINT16_MAX)))
		return weft_set_error(WEFT_EINVAL, "dns: server \"%.100s\" is not an address such as 10.0.0.2:53",
				      server);
	return weft__source_check_net(source, source->options[NET]);
}

const struct weft__source_kind weft__dns_source = {
	.name = "dns",
	.usage = "dns NAME[:PORT] [server=ADDRESS:PORT] [net=NET]",
	.options = {[SERVER] = "server", [NET] = "net"},
	.check = check,
	.ask = ask,
	.leave = leave,
};
