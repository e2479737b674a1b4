/* SPDX-License-Identifier: Apache-2.0 */
/*
 * InfiniBand addressing. A net has the IP address of an IPoIB interface, over which the lookup exchanges LIDs and GIDs.
 *
 * A received packet has no IP header. So the reply to a lookup gives the requester's host a source id, which its packets carry.
 * The receiver accepts an id only from that host's LID, which the sending device writes.
 */
#include "ud/ud.h"

#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>

#define IPOIB_ADDRESS_BYTES 20u /* flags and a queue pair number, and then the GID (RFC 4391) */
#define PKEY_MASK 0x7fffu       /* without the bit for full membership */
#define PROBES_MAX 64u

static bool read_gid(const char *interface, union ibv_gid *out)
{
	char text[3 * IPOIB_ADDRESS_BYTES];

	if (!weft__nic_attribute(interface, "address", text, sizeof text) || strlen(text) != sizeof text - 1)
		return false;
	for (size_t i = 0; i < sizeof out->raw; i++)
		out->raw[i] = (uint8_t)strtoul(text + 3 * (IPOIB_ADDRESS_BYTES - sizeof out->raw + i), NULL, 16);
	return true;
}

/* The queue pairs join the interface's partition. */
static bool find_pkey(struct ud_net *net, struct ibv_context *context, uint8_t nic_port, uint16_t count)
{
	char text[16];
	__be16 pkey;

	if (!weft__nic_attribute(net->nic.name, "pkey", text, sizeof text))
		return false;
	for (uint16_t i = 0; i < count && ibv_query_pkey(context, nic_port, i, &pkey) == 0; i++)
		if (!((ntohs(pkey) ^ strtoul(text, NULL, 16)) & PKEY_MASK)) {
			net->pkey_index = i;
			return true;
		}
	return false;
}

bool weft__ud_infiniband_take(struct ud_net *net, struct ibv_context *context, uint8_t nic_port,
			      const struct ibv_port_attr *attr)
{
	bool is_v4 = IN6_IS_ADDR_V4MAPPED(&net->nic.ip);
	union ibv_gid gid;

	if (attr->state != IBV_PORT_ACTIVE || !read_gid(net->nic.name, &gid) ||
	    ibv_query_gid(context, nic_port, 0, &net->gid) || gid.global.interface_id != net->gid.global.interface_id ||
	    !find_pkey(net, context, nic_port, attr->pkey_tbl_len))
		return false;
	net->sources = net->sources ?: calloc(UD_SOURCES, sizeof *net->sources);
	if (!net->sources)
		return false;
	if (!net->version) /* after the first time it is the same, and workers read it */
		weft__ip_address_join(is_v4 ? 4 : 6, net->nic.ip.s6_addr + (is_v4 ? 12 : 0),
				      weft__ip_address_port(&net->address), &net->address);
	net->lid = attr->lid;
	return true;
}

bool weft__ud_source_add(struct ud_net *net, const struct weft_net_address *from, uint16_t lid, uint16_t *id)
{
	uint8_t host[16];
	uint64_t hash;

	weft__ip_address_split(from, host);
	hash = weft_siphash(net->secret, host, sizeof host);
	for (unsigned int i = 0; i < PROBES_MAX; i++) {
		struct ud_source *source = &net->sources[(hash + i) % UD_SOURCES];

		if (!atomic_load_explicit(&source->lid, memory_order_relaxed))
			memcpy(source->host, host, sizeof host);
		else if (memcmp(source->host, host, sizeof host) != 0)
			continue;
		/* release: pairs with the acquire of weft__ud_source_host. */
		atomic_store_explicit(&source->lid, lid, memory_order_release);
		*id = (uint16_t)(source - net->sources);
		return true;
	}
	return false;
}

const uint8_t *weft__ud_source_host(const struct ud_net *net, const struct ibv_wc *done)
{
	const struct ud_source *source = &net->sources[(ntohl(done->imm_data) >> 16) % UD_SOURCES];

	/* acquire: pairs with the release of weft__ud_source_add. */
	return done->slid && atomic_load_explicit(&source->lid, memory_order_acquire) == done->slid ? source->host
												    : NULL;
}
