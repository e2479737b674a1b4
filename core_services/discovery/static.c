/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source "static": seeds that are written down.
 */
#include "discovery/source.h"

#include <arpa/inet.h>
#include <string.h>
#include <weft/net.h>

/* The usual slips: no network, no port, the name of a host. All networks write the addresses of peers as udp does. */
static bool are_addresses(const char *text)
{
	char copy[WEFT__SEED_MAX + 1], *rest = strcpy(copy, text);
	struct weft_net_address address;

	while (rest) {
		strsep(&rest, ":");
		if (!rest || weft_net_addresses("udp")->address_read(strsep(&rest, "+"), &address) < 0)
			return false;
	}
	return true;
}

/* 10.0.0.1 would do as a name, but is not meant as one. */
static bool is_name(const char *text)
{
	struct in_addr host;

	return !strpbrk(text, ":=") && inet_pton(AF_INET, text, &host) != 1;
}

static int check(const struct weft__source *source)
{
	for (unsigned int i = 0; i < source->target_count; i++)
		if (!is_name(source->targets[i]) && !are_addresses(source->targets[i]))
			return weft_set_error(
				WEFT_EINVAL,
				"static: \"%.100s\" is no address such as udp:10.0.0.1:7000; for the name "
				"of a host write dns HOST:PORT",
				source->targets[i]);
	return 0;
}

static int ask(struct weft__source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	(void)who;
	for (unsigned int i = 0; i < source->target_count; i++)
		weft__seeds_add(seeds, source->targets[i]);
	return 0;
}

const struct weft__source_kind weft__static_source = {
	.name = "static",
	.usage = "static SEED...",
	.check = check,
	.ask = ask,
};
