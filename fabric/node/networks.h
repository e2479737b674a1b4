/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Networks as a node's options name them: "NET:ADDRESS".
 */
#ifndef NETWORKS_H
#define NETWORKS_H

#include <weft/driver.h>
#include <weft/net.h>
#include <weft/node.h>

struct weft__network {
	const struct weft_driver *driver;
	const struct weft_net_driver *net; /* whose addresses it has */
	const char *name;
	bool datagrams; /* net carries its packets, too, and a path makes a link of them */
};

/* An option, or else what the environment says; an empty one is none. */
const char *weft__option_or_environment(const char *option, const char *variable);
/* The same for addresses, of which "none" says that there are none, whatever the environment says. */
const char *weft__network_addresses(const char *option, const char *variable);
/* As weft_parse_list; an empty list needs no memory. */
int weft__network_each(const char *text, char separator, int (*each)(void *user, const char *part), void *user);
/* Splits "NET:ADDRESS", of the option `what`; net has WEFT_NAME_MAX + 1 bytes. */
int weft__network_split(const char *what, const char *text, char *net, const char **address);
/* -WEFT_ENODEV, -WEFT_ENOSPC; in a simulation -WEFT_EINVAL. */
int weft__network_find(const struct weft_node *node, const char *name, struct weft__network *out);
/* -WEFT_EACCES for an address beyond this machine, unless a security mode was chosen. */
int weft__network_check(const struct weft__network *network, const char *address, bool has_security);
/* What keeps its order on a path that loses packets: see weft__stream_fn. */
uint8_t weft__network_stream_of(uint64_t meta, enum weft_class class_);

#endif
