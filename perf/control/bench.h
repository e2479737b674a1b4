/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads for the control plane, for etcd and for the bare disk, which all print the same record.
 */
#ifndef BENCH_H
#define BENCH_H

#include <weft/config.h>
#include <weft/histogram.h>

#define BENCH_SPACE "bench"
#define BENCH_CLIENTS_MAX 256
#define BENCH_NODE_CLIENTS 16 /* each takes lanes, of which a link has 64 */
#define BENCH_KEY_BYTES 16
#define BENCH_SECOND_NS UINT64_C(1000000000)

struct bench {
	uint64_t clients, window, keys, size_bytes;
	uint64_t count; /* to be begun; 0: as many as there is time for */
	double seconds;
	enum weft_idle idle;
	char **arguments;
	int argument_count;

	struct weft_node *nodes[BENCH_CLIENTS_MAX / BENCH_NODE_CLIENTS];
	unsigned int connections;
	struct weft_histogram *latency;
	uint64_t began_ns, begun;
};

uint64_t bench_now(void);
/* For what takes no time in a cluster that works. */
uint64_t bench_deadline(void);
/* Ends the program, with the last error, if rc is one. */
void bench_check(int rc);
/* Zeroed; or the program ends. */
void *bench_take(size_t count, size_t size_bytes);
/* A turn of each node. */
void bench_turn(struct bench *bench, uint64_t deadline_ns);
/* To that member, or NULL. */
struct weft_control *bench_connect(struct bench *bench, const char *member);
void bench_key(uint64_t number, char key[BENCH_KEY_BYTES]);
/* Whether another operation is to begin; counts it. The time begins with the first. */
bool bench_more(struct bench *bench, uint64_t now_ns);

void bench_put(struct bench *bench);
void bench_read(struct bench *bench);
void bench_get(struct bench *bench);
void bench_disk(struct bench *bench);
void bench_etcd(struct bench *bench);

#endif
