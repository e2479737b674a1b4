/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source "static": seeds that are written down.
 */
#include "discovery/source.h"

#include <arpa/inet.h>
#include <string.h>
#include <weft/address.h>

/* As the member has them. */
#define NAME_MAX_BYTES 64
#define ADDRESS_MAX_BYTES 255

/* 10.0.0.1 would do as a name, but is not meant as one. */
static bool is_name(const char *text, size_t len)
{
	struct in_addr host;

	return len && len <= NAME_MAX_BYTES && *text != '.' && inet_pton(AF_INET, text, &host) != 1 &&
	       strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") == len;
}

static int check_seed(const char *seed)
{
	size_t len = strcspn(seed, "=:");
	const char *address = seed[len] == '=' ? seed + len + 1 : seed;

	if (seed[len] != ':' && !is_name(seed, len))
		return weft_set_error(WEFT_EINVAL,
				      "a member's name has 1 to %d of [A-Za-z0-9._-], and is not an IP address",
				      NAME_MAX_BYTES);
	if (strlen(address) > ADDRESS_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL, "the limit is %d bytes", ADDRESS_MAX_BYTES);
	return seed[len] ? weft_address_check_peer(address) : 0;
}

static int check(const struct weft__seed_source *source)
{
	for (unsigned int i = 0; i < source->target_count; i++)
		if (check_seed(source->targets[i]) < 0)
			return weft_set_error(WEFT_EINVAL,
					      "static: \"%.100s\" is not an address such as udp:10.0.0.1:7000: %s",
					      source->targets[i], weft_last_error());
	return 0;
}

static int ask(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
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
