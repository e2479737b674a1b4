/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program for af_xdp (xdp_prog=FILE): ARP and IPv4 for one address are weft's, all else stays the kernel's.
 *
 *   clang -O2 -g -target bpf -I/usr/include/$(uname -m)-linux-gnu -DHOST=0x0a000001 -c xdp_choose.bpf.c
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

/* Where frames say whom they are for. */
#define IP_TO (ETH_HLEN + 16)
#define ARP_TO (ETH_HLEN + 24)

/* DPDK puts its socket there, and finds it by this name. */
struct {
	__uint(type, BPF_MAP_TYPE_XSKMAP);
	__uint(max_entries, 64);
	__type(key, __u32);
	__type(value, __u32);
} xsks_map SEC(".maps");

SEC("xdp") int choose(struct xdp_md *packet)
{
	const __u8 *bytes = (const void *)(long)packet->data, *end = (const void *)(long)packet->data_end;
	const struct ethhdr *ether = (const void *)bytes;
	__be32 to = 0;

	if (bytes + ARP_TO + sizeof to > end)
		return XDP_PASS;
	if (ether->h_proto == bpf_htons(ETH_P_IP))
		__builtin_memcpy(&to, bytes + IP_TO, sizeof to);
	else if (ether->h_proto == bpf_htons(ETH_P_ARP))
		__builtin_memcpy(&to, bytes + ARP_TO, sizeof to);
	return to == bpf_htonl(HOST) ? (int)bpf_redirect_map(&xsks_map, packet->rx_queue_index, XDP_PASS) : XDP_PASS;
}
