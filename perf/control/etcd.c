/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The same puts to etcd, by its own protocol (gRPC: KV.Put). All clients share one connection, which is what suits etcd best, and
 * take far less of the cores than its own client would.
 */
#include "bench.h"
#include "grpc.h"

#include <stdlib.h>
#include <string.h>

#define VALUE_MAX_BYTES 127

struct put {
	struct grpc_call call; /* first, for on_done */
	struct bench *bench;
	uint64_t sent_ns;
};

static void send_next(struct bench *bench, struct put *put);

static void on_done(struct grpc_call *call)
{
	struct put *put = (struct put *)call;

	weft_histogram_record(put->bench->latency, bench_now() - put->sent_ns);
	send_next(put->bench, put);
}

static void send_next(struct bench *bench, struct put *put)
{
	char key[BENCH_KEY_BYTES], value[VALUE_MAX_BYTES] = {0};

	*put = (struct put){.call.on_done = on_done, .bench = bench, .sent_ns = bench_now()};
	if (!bench_more(bench, put->sent_ns))
		return;
	bench_key(bench->begun % bench->keys, key);
	memcpy(value, &put->sent_ns, sizeof put->sent_ns);
	grpc_add_bytes(&put->call, 1, key, strlen(key));
	grpc_add_bytes(&put->call, 2, value, bench->size_bytes);
	grpc_start(&put->call, "/etcdserverpb.KV/Put");
}

void bench_etcd(struct bench *bench)
{
	struct put *puts = bench_take(bench->clients * bench->window, sizeof *puts);

	if (bench->size_bytes > VALUE_MAX_BYTES)
		bench_check(weft_set_error(WEFT_EIO, "etcd: values have at most %d bytes", VALUE_MAX_BYTES));
	grpc_connect(bench->arguments[0]);
	for (uint64_t i = 0; i < bench->clients * bench->window; i++)
		send_next(bench, &puts[i]);
	grpc_wait();
	free(puts);
}
