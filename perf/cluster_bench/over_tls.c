/* SPDX-License-Identifier: Apache-2.0 */
/* The workloads on blocking TCP sockets, with or without TLS. PEER is the server's IPv4 address; tcp.h has the settings. */
#include <string.h>
#include <sys/mman.h>

#include "tcp.h"

#define CHUNK_BYTES ((size_t)1 << 20)
#define RECORD_BYTES 16384u /* the longest of TLS */

static struct connection connection;

static void open_connection(bool is_server)
{
	if (is_server) {
		int listener = tcp_listen();

		work_ready();
		connection = tcp_accept(listener);
	} else {
		connection = tcp_connect();
	}
	require(tcp_handshake(&connection), "the TLS handshake failed");
}

static void send_all(const void *data, size_t len_bytes)
{
	for (size_t at = 0; at < len_bytes;)
		at += tcp_send(&connection, (const char *)data + at, len_bytes - at);
}

static void receive_all(void *data, size_t len_bytes)
{
	for (size_t at = 0; at < len_bytes;)
		at += tcp_receive(&connection, (char *)data + at, len_bytes - at);
}

static void send_message(void)
{
	work_produce(work.buffer);
	send_all(work.buffer, work.len_bytes);
}

static void receive_message(void)
{
	receive_all(work.buffer, work.len_bytes);
	work_consume(work.buffer, work.len_bytes);
	work_done();
}

static void request(void)
{
	send_message();
	receive_message();
}

static void echo(void)
{
	receive_all(work.buffer, work.len_bytes);
	send_all(work.buffer, work.len_bytes);
}

/* A lower bound for a topic: whole records of bare messages, without names, lengths or acknowledgements. */
static void send_batch(void)
{
	char batch[RECORD_BYTES];

	require(sizeof batch % work.len_bytes == 0, "messages of that size do not fill a record");
	for (size_t at = 0; at < sizeof batch; at += work.len_bytes)
		work_produce(batch + at);
	send_all(batch, sizeof batch);
}

static void receive_batch(void)
{
	char batch[RECORD_BYTES];

	receive_all(batch, sizeof batch);
	for (size_t at = 0; at + work.len_bytes <= sizeof batch; at += work.len_bytes) {
		work_consume(batch + at, work.len_bytes);
		work_done();
	}
}

static void serve_blob(void)
{
	char byte;

	receive_all(&byte, 1);
	send_all(work.buffer, work.len_bytes);
}

/* As the cache does: into new shared memory, with SHA-256 of each chunk. */
static void fetch(void)
{
	char *blob = mmap(NULL, work.len_bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1,
			  0);
	unsigned char digest[EVP_MAX_MD_SIZE];

	require(blob != MAP_FAILED && work.len_bytes % CHUNK_BYTES == 0, "cannot map a blob of that size");
	send_all("", 1);
	for (size_t at = 0; at < work.len_bytes; at += CHUNK_BYTES) {
		receive_all(blob + at, CHUNK_BYTES);
		require(EVP_Digest(blob + at, CHUNK_BYTES, digest, NULL, EVP_sha256(), NULL), "cannot hash");
	}
	munmap(blob, work.len_bytes);
	work_done();
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*step)(void);
	} roles[] = {
		{"stream", send_message}, {"stream-server", receive_message},
		{"request", request},     {"request-server", echo},
		{"fetch", fetch},         {"fetch-server", serve_blob},
		{"topic", send_batch},    {"topic-server", receive_batch},
	};

	work_init(argc, argv);
	if (work_is("fetch-server"))
		work_produce(work.buffer);
	open_connection(strstr(work.role, "-server") != NULL);
	for (size_t i = 0; i < sizeof roles / sizeof *roles; i++)
		if (work_is(roles[i].name))
			for (;;)
				roles[i].step();
	work_fail("unknown role");
}
