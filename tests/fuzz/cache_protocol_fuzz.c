/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A real holder of the cache, and two clients that send what the input says. The holder asserts when it closes that nothing is left.
 *
 * A record is 8 bytes: type, client and options, tag, value, two of flags, size, payload. Small numbers make tags and ids meet.
 */
#include "fuzz.h"
#include "holder/holder.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#define RECORD_BYTES 8
#define RECORDS_MAX 200
#define BUDGET_BYTES (UINT64_C(4) << 20)

enum { SECOND_CLIENT = 1, WITH_FILE = 2, SEALED = 4, RAW = 8, NO_WAIT = 16 };

static const uint64_t sizes[8] = {0, 1, 200, CACHE_SMALL_BYTES, 70000, 1 << 20, 2 << 20, UINT64_MAX};
static struct weft_blob_id ids[4]; /* from the latest replies */
static unsigned int id_count;

static int make_file(bool sealed)
{
	int fd = memfd_create("fuzz", MFD_ALLOW_SEALING);

	WEFT_ASSERT(write(fd, "a", 1) == 1);
	if (sealed)
		fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK);
	return fd;
}

static void send_record(int socket_fd, const uint8_t *record)
{
	static char payload[CACHE_SMALL_BYTES];
	struct cache_header header = {.type = record[0] % (CACHE_TYPE_COUNT + 1),
				      .tag = record[2] % 8,
				      .id = ids[record[2] / 8 % 4],
				      .value = record[3] == 255 ? UINT64_MAX : record[3] % 8,
				      .flags = record[4] | record[5] << 8,
				      .size = sizes[record[6] % 8],
				      .numa_node = record[6] / 64 - 2};
	size_t len_bytes = sizes[record[7] % 4];
	int fd = record[1] & WITH_FILE ? make_file(record[1] & SEALED) : -1;

	memset(payload, 'a' + record[7] / 4, len_bytes);
	weft__cache_send(socket_fd, &header, payload, len_bytes, fd);
	if (fd >= 0)
		close(fd);
}

static void drain(int socket_fd)
{
	struct cache_header header;
	char text[1024];
	ssize_t len;
	int fd;

	while ((len = weft__cache_receive(socket_fd, &header, text, sizeof text, &fd)) >= 0) {
		WEFT_ASSERT(header.type <= CACHE_RECALL);
		if (header.type == CACHE_REPLY && header.id.bytes[0])
			ids[id_count++ % 4] = header.id;
		if (fd >= 0)
			close(fd);
	}
	WEFT_ASSERT(len == -WEFT_EAGAIN || len == -WEFT_EPIPE);
}

static bool has_job(const struct weft_cache_holder *holder)
{
	WEFT_LIST_FOR_EACH(client, &holder->clients)
		WEFT_LIST_FOR_EACH(at, &WEFT_CONTAINER_OF(client, struct cache_client, link)->requests)
			if (WEFT_CONTAINER_OF(at, struct cache_request, client_link)->state == CACHE_IN_JOB)
				return true;
	return false;
}

/* Calls the clients' handlers directly, because a worker that never sleeps looks at descriptors only now and then. */
static void serve(struct weft_cache_holder *holder, bool wait)
{
	WEFT_LIST_FOR_EACH(at, &holder->clients) {
		struct cache_client *client = WEFT_CONTAINER_OF(at, struct cache_client, link);

		client->watch.ready(&client->watch, 0, client);
	}
	while (wait && (weft_worker_poll(holder->worker) || has_job(holder)))
		sched_yield();
	WEFT_ASSERT(holder->stats.used_bytes <= BUDGET_BYTES &&
		    holder->stats.reserved_bytes <= holder->stats.used_bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft_cache_holder_opts opts;
	struct weft_worker_opts worker_opts;
	struct weft_cache_holder *holder;
	struct weft_worker *worker;
	int pairs[2][2];
	char cluster[32];

	snprintf(cluster, sizeof cluster, "cache-fuzz-%d", getpid());
	weft_cache_holder_opts_init(&opts, sizeof opts);
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	opts.cluster = cluster;
	opts.budget_bytes = BUDGET_BYTES;
	WEFT_ASSERT(weft_worker_open(&worker_opts, &worker) == 0 &&
		    weft_cache_holder_open(worker, &opts, &holder) == 0);
	for (id_count = 0; id_count < 4; id_count++)
		weft_blob_id_compute("a", 1, &ids[id_count]);
	for (unsigned int i = 0; i < 2; i++) {
		WEFT_ASSERT(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, pairs[i]) == 0);
		weft__connection_accept(holder, pairs[i][1]);
	}
	for (size_t at = 0; at + RECORD_BYTES <= len_bytes && at / RECORD_BYTES < RECORDS_MAX; at += RECORD_BYTES) {
		const uint8_t *record = data + at;
		int fd = pairs[record[1] & SECOND_CLIENT][0];

		if (record[1] & RAW)
			send(fd, record + RECORD_BYTES, len_bytes - at - RECORD_BYTES, MSG_NOSIGNAL);
		else
			send_record(fd, record);
		serve(holder, !(record[1] & NO_WAIT));
		drain(fd);
	}
	weft_cache_holder_close(&holder);
	weft_worker_close(&worker);
	close(pairs[0][0]);
	close(pairs[1][0]);
	return 0;
}
