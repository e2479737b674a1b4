/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A test PMD: two NICs on one cable, with the constraints that DPDK 22.11's drivers have for a family of real ones. Distributions
 * do not ship DPDK's driver headers, so it takes the place of ethdev's functions, and of the burst functions of a net_null port.
 * It runs under tests/drivers/net/over_veth, whose eth1 and eth2 are the kernel's side of a bifurcated NIC.
 */
#ifndef NIC_MODEL_H
#define NIC_MODEL_H

#include <pthread.h>
#include <rte_ethdev.h>
#include <rte_timer.h>
#include <stdbool.h>

#define NIC_QUEUES 32u
#define NIC_SLOTS 1024u
#define NIC_TABLE 512u
#define NIC_KEY_BYTES 52u

struct nic_family {
	const char *name, *driver;
	uint16_t max_mtu, table_size;
	uint16_t queues, granted_queues; /* as announced; as accepted */
	uint16_t vector;                 /* a receive burst is rounded down to a multiple of it */
	uint16_t kept;                   /* a sent buffer is freed after so many more */
	uint8_t key_bytes;
	bool bifurcated;    /* takes the kernel's traffic unless isolated; its port is named after a bond */
	bool mtu_by_call;   /* only rte_eth_dev_set_mtu changes the MTU */
	bool needs_prepare; /* drops a frame with offloads that rte_eth_tx_prepare has not seen */
	bool ignores_key;
	bool watchdog;   /* reports a failure only from a DPDK timer */
	bool random_mac; /* draws another address in each reset */
	uint16_t
		cleanup_step; /* rte_eth_tx_done_cleanup frees up to a multiple of so many sent frames; 0: it is not supported */
};

struct nic_queue {
	struct rte_mempool *pool;
	struct rte_mbuf *rx[NIC_SLOTS], *tx[NIC_SLOTS];
	unsigned int taken, filled, posted; /* of rx: running counts */
	unsigned int sent, cleaned;
	struct nic *nic;
};

struct nic_rule {
	bool exists;
	uint8_t mac[6], host[16], version;
	uint16_t vlan, port;
};

struct nic {
	uint16_t id, queue_count, mtu;
	unsigned int interface;
	struct rte_ether_addr mac;
	bool exists, configured, started, isolated, all_multicast, hashes;
	bool failed; /* it passes nothing until it is reset; a test may set it */
	bool is_removed;
	bool is_hung; /* it keeps the frames that it holds and drops new ones, until stopped; a test may set it */
	bool keeps_a_payload; /* the next attached one, until stopped; a test may set it */
	struct rte_mbuf *kept_payload;
	uint64_t tx_offloads;
	uint8_t key[NIC_KEY_BYTES];
	uint16_t table[NIC_TABLE];
	unsigned int table_size;
	struct nic_rule rule;
	struct nic_queue queues[NIC_QUEUES];
	void *queue_data[NIC_QUEUES];
	struct rte_timer timer;
	rte_eth_dev_cb_fn on_reset;
	void *on_reset_user;
	unsigned int link_polls;     /* the link is down for so many more queries; a test may set it before the probe */
	unsigned int refused_resets; /* so many more fail, as do probes; a test may set it */
	uint8_t next_mac_byte;       /* the fifth of the address that a probe finds; a test may set it */
	unsigned int resets, failed_refills;
	uint64_t transmitted, fillers; /* frames, and those of them to its own address */
};

extern const struct nic_family *nic_family;
extern struct nic nics[2];
extern pthread_mutex_t nic_lock; /* for all that the data path uses */

/* Chooses the family of the NICs that are probed from now on, and names them in WEFT_DPDK_DEVICE. False: it is unknown. */
bool nic_model_use(const char *family);
/* The NIC stops working until it has been reset and set up again. */
void nic_fail(struct nic *nic);
/* The NIC goes away, as after an unbind. Probes fail until refused_resets is 0. */
void nic_remove(struct nic *nic);
/* An ioctl on the kernel's interface of NIC i. */
struct ifreq;
bool nic_ask_kernel(unsigned int i, unsigned long what, struct ifreq *request);

/* The data path. */
void nic_start_queues(struct nic *nic);
void nic_stop_queues(struct nic *nic);

#endif
