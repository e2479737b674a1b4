/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct sockets for leaves (weft_internal/direct_socket.h). The kernel knows which ports are free, so the switch keeps no list of
 * them, and a socket outlives the switch that bound it.
 */
#include "ip/address.h"
#include "member/switch_private.h"
#include "udp/handover.h"

#include <stdio.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/parse.h>

/* Trying every port of a full range takes milliseconds, so that result is remembered for this long. */
#define FULL_NS UINT64_C(1000000000)
#define OWN_RANGE_MIN 16 /* a smaller range is left to programs, and the member's own threads go through its queues */
#define FIRST_UNPRIVILEGED 1024u

int weft_switch_parse_ports(const char *text, uint16_t *first, uint16_t *last)
{
	const char *dash = strchr(text, '-');
	uint64_t low = 0, high = 0;
	char head[8];

	snprintf(head, sizeof head, "%.*s", (int)strcspn(text, "-"), text);
	if (strcmp(text, "none") != 0 &&
	    (strcspn(text, "-") >= sizeof head || weft_parse_number(head, FIRST_UNPRIVILEGED, UINT16_MAX, &low) < 0 ||
	     weft_parse_number(dash ? dash + 1 : text, low, UINT16_MAX, &high) < 0))
		return weft_set_error(WEFT_EINVAL,
				      "\"%.40s\" is not a port range: write FIRST-LAST, between %u and %u, or none",
				      text, FIRST_UNPRIVILEGED, UINT16_MAX);
	*first = (uint16_t)low;
	*last = (uint16_t)high;
	return 0;
}

static int read_data_network(void *user, char *item)
{
	struct member_data_networks *data = user;
	bool is_verbs = strncmp(item, "verbs:", 6) == 0, is_rdma = is_verbs || strncmp(item, "ud:", 3) == 0;
	struct weft_net_address *host = &data->hosts[is_rdma ? WEFT__DIRECT_RDMA : WEFT__DIRECT_UDP];
	char text[WEFT_NET_TEXT_MAX] = "";

	data->is_trusted |= is_verbs;
	if (is_rdma || strncmp(item, "udp:", 4) == 0)
		snprintf(text, sizeof text, "%.70s:1", strchr(item, ':') + 1);
	if (host->len_bytes || weft__ip_address_read(text, host) < 0 || !weft__ip_address_is_host(host))
		return weft_set_error(WEFT_EINVAL, "\"%.60s\" is not a data network: write ud:IP, udp:IP or both",
				      item);
	return data->range.first
		       ? 0
		       : weft_set_error(WEFT_EINVAL, "a data network needs a shared udp network with direct ports");
}

int weft__switch_sockets_init(struct weft_switch *sw)
{
	struct switch_sockets *sockets = &sw->sockets;
	int rc = weft_switch_parse_ports(sw->opts.direct_ports ?: "none", &sockets->range.first, &sockets->range.last);

	if (strcmp(sw->opts.driver->name, "udp") != 0)
		sockets->range = (struct weft__port_range){0};
	/* Ports are used in turn, so that late packets for a process that has ended do not reach its successor. */
	sockets->next = (uint32_t)weft_hash_u64(sw->opts.incarnation) % UINT16_MAX;
	sockets->data.range = sockets->range;
	if (rc == 0 && sw->opts.data_networks)
		rc = weft_parse_list(sw->opts.data_networks, ',', read_data_network, &sockets->data);
	return rc;
}

static int bind_free_port(struct weft_switch *sw)
{
	struct switch_sockets *sockets = &sw->sockets;
	uint32_t count = sockets->range.last - sockets->range.first + 1u;
	struct weft_net_address address;
	int fd = -WEFT_EADDRINUSE;

	sw->opts.driver->address(sw->net, &address);
	for (uint32_t i = 0; i < count && fd == -WEFT_EADDRINUSE; i++) {
		sockets->next = (sockets->next + 1) % count;
		weft__ip_address_set_port(&address, (uint16_t)(sockets->range.first + sockets->next));
		fd = weft__udp_bind_for_handover(&address);
	}
	return fd;
}

int weft__switch_make_socket(void *user, const struct weft_peer_identity *peer, struct weft_hello *note)
{
	struct weft_switch *sw = user;
	struct switch_sockets *sockets = &sw->sockets;
	int fd;

	if (!sockets->range.first ||
	    (peer->pid == getpid() && sockets->range.last - sockets->range.first < OWN_RANGE_MIN - 1))
		return -WEFT_ENOTSUP;
	note->len_bytes = sizeof sockets->range;
	memcpy(note->bytes, &sockets->range, sizeof sockets->range);
	if (weft_worker_renew_now(sw->opts.runner) < sockets->full_until_ns)
		return -WEFT_EADDRINUSE;
	fd = bind_free_port(sw);
	if (fd == -WEFT_EADDRINUSE)
		sockets->full_until_ns = weft_worker_renew_now(sw->opts.runner) + FULL_NS;
	return fd;
}
