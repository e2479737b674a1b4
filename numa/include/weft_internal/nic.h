/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The host's NICs, and the choice among them; not installed. Commands, weftd, programs and jobs all choose here, so that they
 * agree. The functions read sysfs and /proc, borrow their arguments and set no last error. Thread: any.
 */
#ifndef WEFT_INTERNAL_NIC_H
#define WEFT_INTERNAL_NIC_H

#include <net/if.h>
#include <netinet/in.h>
#include <weft/cpuset.h>

#define WEFT__NIC_RECORDS "/etc/weft/nics" /* `weft nic setup` keeps PCI-ADDRESS.json there */
#define WEFT__NIC_HOST_BYTES (INET6_ADDRSTRLEN + 2)

/* A NIC with one of its addresses. A NIC that the kernel does not drive has only pci, numa_node and cpus. */
struct weft__nic {
	char name[IF_NAMESIZE];
	char pci[16];
	char host[WEFT__NIC_HOST_BYTES];    /* "10.0.0.1" or "[fd00::1]" */
	struct in6_addr ip;                 /* IPv4 is mapped */
	unsigned int prefix_bits;           /* of ip, so 128 for a single host */
	unsigned int mtu_bytes, speed_mbps; /* 0: unknown */
	int numa_node;                      /* -1: unknown */
	struct weft_cpuset cpus;            /* the nearest; empty: unknown */
	bool is_running, is_loopback, is_hardware, has_rdma, has_default_route;
	bool is_stable; /* the address is not temporary, deprecated or a duplicate */
};

enum weft__nic_goal {
	WEFT__NIC_FASTEST,
	WEFT__NIC_RDMA,      /* the fastest with RDMA, if any has it */
	WEFT__NIC_REACHABLE, /* the likeliest to reach other hosts: that of the default route */
};

struct weft__nic_query {
	enum weft__nic_goal goal;
	const char *name;          /* NULL: any interface */
	const struct in6_addr *ip; /* NULL: any address */
	bool needs_ipv6;
	/* Among equal NICs on one network, takes that nearest to the caller's CPUs. Otherwise all processes get the same. */
	bool prefers_near;
	/* If not NULL, only addresses for which it holds. label is the interface's name with any alias, as in "eth0:1". */
	bool (*filter)(const struct weft__nic *nic, const char *label, const void *user);
	const void *user;
};

/* Finds the best address of an interface that is up. Loopback comes last. */
bool weft__nic_choose(const struct weft__nic_query *query, struct weft__nic *out);
/* Finds the NIC for bulk traffic: the fastest, and among equals one with RDMA. */
bool weft__nic_for_data(struct weft__nic *out);
/* Finds the NIC of a local address such as "udp:10.0.0.1:7000". For "dpdk:", that is the NIC in $WEFT_DPDK_DEVICE. */
bool weft__nic_of_address(const char *address, struct weft__nic *out);
/* Finds an RDMA NIC that is down or has no address. A data address that no NIC has yet is likely to appear there. */
bool weft__nic_unconfigured_rdma(struct weft__nic *out);
/* Describes the NIC whose PCI address begins that text. */
bool weft__nic_of_pci(const char *pci, struct weft__nic *out);
/* Reads the IP address of a text such as "udp:10.0.0.1:7000". IPv4 is mapped. */
bool weft__ip_of_address(const char *address, struct in6_addr *out);
/* The same for a socket address, which may be NULL. False also for a link-local IPv6 address. */
bool weft__ip_of_socket_address(const struct sockaddr *from, struct in6_addr *out);
/* Reads one line of an interface's sysfs attribute. */
bool weft__nic_attribute(const char *name, const char *attribute, char *text, int size_bytes);

/*
 * Tells jobs that this network namespace shares a DPDK NIC under the default name, unless the kernel has a faster NIC, or an equal
 * one with RDMA. A speed of 0 is unknown, and counts as equal. Returns a descriptor to keep open, or -1.
 */
int weft__nic_announce_shared_dpdk(unsigned int speed_mbps);
bool weft__nic_has_shared_dpdk(void);

#endif
