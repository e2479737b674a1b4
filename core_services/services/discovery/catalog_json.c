/* SPDX-License-Identifier: Apache-2.0 */
/* Reads Consul's health API and Kubernetes' discovery.k8s.io/v1. */
#include "discovery/catalog_json.h"

#include <stdio.h>
#include <string.h>

static const char *text_of(const json_t *object, const char *field)
{
	return json_string_value(json_object_get(object, field)) ?: "";
}

static void add_host(struct weft__seeds *seeds, const char *net, const char *host, json_int_t port)
{
	char seed[WEFT__SEED_MAX + 2]; /* one that is cut is too long, and so not added */
	bool is_ipv6 = strchr(host, ':');

	snprintf(seed, sizeof seed, "%s:%s%s%s:%u", net, is_ipv6 ? "[" : "", host, is_ipv6 ? "]" : "",
		 (unsigned int)port);
	if (*host && port > 0 && port <= UINT16_MAX)
		weft__seeds_add(seeds, seed);
}

int weft__consul_seeds(const json_t *answer, const char *net, const struct weft__inquirer *who,
		       struct weft__seeds *seeds)
{
	if (!json_is_array(answer))
		return weft_set_error(WEFT_EPROTO, "the answer is not a list of instances: is that Consul's HTTP API?");
	for (size_t i = 0; i < json_array_size(answer); i++) {
		const json_t *entry = json_array_get(answer, i), *service = json_object_get(entry, "Service");
		const json_t *meta = json_object_get(service, "Meta");
		const char *name = text_of(meta, WEFT__CONSUL_NAME), *address = text_of(meta, WEFT__CONSUL_ADDRESS);
		const char *host = text_of(service, "Address");
		char seed[WEFT__SEED_MAX + 2];

		snprintf(seed, sizeof seed, "%s%s%s", name, *address ? "=" : "", address);
		if (!*name)
			add_host(seeds, net, *host ? host : text_of(json_object_get(entry, "Node"), "Address"),
				 json_integer_value(json_object_get(service, "Port")));
		else if (strcmp(name, who->name) != 0 || strcmp(address, who->address) != 0)
			weft__seeds_add(seeds, seed);
	}
	return 0;
}

/* 0: the slice has none. */
static json_int_t port_of(const json_t *slice, const char *wanted)
{
	const json_t *ports = json_object_get(slice, "ports");

	if (wanted && weft__source_number(wanted, UINT16_MAX))
		return weft__source_number(wanted, UINT16_MAX);
	for (size_t i = 0; i < json_array_size(ports); i++) {
		const json_t *port = json_array_get(ports, i);

		if ((!wanted && json_array_size(ports) == 1) || strcmp(text_of(port, "name"), wanted ?: "weft") == 0)
			return json_integer_value(json_object_get(port, "port"));
	}
	return 0;
}

/* Endpoints that are not ready count: founders become ready only after they have met. */
int weft__kubernetes_seeds(const json_t *list, const char *net, const char *port, struct weft__seeds *seeds)
{
	const json_t *slices = json_object_get(list, "items");
	int without_port = 0;

	if (strcmp(text_of(list, "kind"), "EndpointSliceList") != 0)
		return weft_set_error(WEFT_EPROTO, "the answer is not an EndpointSliceList: is that an API server?");
	for (size_t i = 0; i < json_array_size(slices); i++) {
		const json_t *slice = json_array_get(slices, i), *endpoints = json_object_get(slice, "endpoints");
		json_int_t number = port_of(slice, port);

		without_port += json_array_size(endpoints) && !number;
		for (size_t j = 0; j < json_array_size(endpoints); j++) {
			const json_t *endpoint = json_array_get(endpoints, j);
			/* The API gives no meaning to further addresses. */
			const char *host = json_string_value(json_array_get(json_object_get(endpoint, "addresses"), 0));

			if (host &&
			    !json_is_true(json_object_get(json_object_get(endpoint, "conditions"), "terminating")))
				add_host(seeds, net, host, number);
		}
	}
	return without_port;
}
