/* SPDX-License-Identifier: Apache-2.0 */
#include "cipher_cost.h"

#include <dlfcn.h>
#include <rte_ethdev.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>
#include <weft_internal/secure.h>

#define HEADER_BYTES 24u /* of a packet, which is only authenticated, and of a chunk */
#define PLAIN_BYTES (HEADER_BYTES + CHUNK_BYTES)
#define MESSAGE_PACKETS (BULK_BYTES / CHUNK_BYTES)
#define MESSAGES 100u

static eth_rx_burst_t model_receive;
static eth_tx_burst_t model_transmit;
static uint64_t model_ns;

void cipher_alone(unsigned int count)
{
	static const uint8_t material[WEFT__SECURE_MATERIAL_BYTES], nonce[WEFT__SECURE_NONCE_BYTES],
		header[HEADER_BYTES];
	static _Alignas(64) uint8_t plain[PLAIN_BYTES], sealed[PLAIN_BYTES + WEFT__SECURE_TAG_BYTES];
	static const struct weft__secure_module *module;
	static struct weft__cipher *cipher;

	if (!cipher && (!(module = dlsym(dlopen("libweft-secure.so", RTLD_NOW), "weft_secure_module")) ||
			module->table->cipher_open(material, WEFT__CIPHER_BEST, &cipher) < 0))
		abort();
	for (unsigned int i = 0; i < count * MESSAGE_PACKETS; i++) {
		module->table->seal(cipher, nonce, header, sizeof header, &(struct iovec){plain, sizeof plain}, 1,
				    sealed);
		if (!module->table->open(cipher, nonce, header, sizeof header, sealed, sizeof sealed, plain))
			abort();
	}
}

/* Not by clock_gettime, which is stepped. */
static uint64_t now_ns(void)
{
	struct timespec now;

	timespec_get(&now, TIME_UTC);
	return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static uint16_t timed_receive(void *queue, struct rte_mbuf **mbufs, uint16_t count)
{
	model_ns -= now_ns();
	count = model_receive(queue, mbufs, count);
	model_ns += now_ns();
	return count;
}

static uint16_t timed_transmit(void *queue, struct rte_mbuf **mbufs, uint16_t count)
{
	model_ns -= now_ns();
	count = model_transmit(queue, mbufs, count);
	model_ns += now_ns();
	return count;
}

static double ns_per_packet(void (*workload)(unsigned int count))
{
	const unsigned int packets = MESSAGE_PACKETS;
	uint64_t start_ns = now_ns() - model_ns;

	workload(1);
	return (double)(now_ns() - model_ns - start_ns) / packets;
}

/* The fastest message counts: the others were interrupted. */
void cipher_print_times(void (*stream)(unsigned int count))
{
	double stream_ns = 1e9, cipher_ns = 1e9;

	for (uint16_t id = rte_eth_find_next(0); id < RTE_MAX_ETHPORTS; id = rte_eth_find_next(id + 1)) {
		model_receive = rte_eth_fp_ops[id].rx_pkt_burst;
		model_transmit = rte_eth_fp_ops[id].tx_pkt_burst;
		rte_eth_fp_ops[id].rx_pkt_burst = timed_receive;
		rte_eth_fp_ops[id].tx_pkt_burst = timed_transmit;
	}
	for (unsigned int i = 0; i < MESSAGES; i++) {
		double ns = ns_per_packet(stream);

		stream_ns = MIN(stream_ns, ns);
		ns = ns_per_packet(cipher_alone);
		cipher_ns = MIN(cipher_ns, ns);
	}
	printf("%.1f %.1f\n", stream_ns, cipher_ns);
}
