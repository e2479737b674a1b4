/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The workloads on TLS 1.3 over blocking TCP sockets, with weft's cipher. PEER is the server's IPv4 address. $TLS_PEM has
 * the key and certificate, and $TCP_CONGESTION names the algorithm.
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "work.h"

#define PORT 7200
#define CHUNK_BYTES ((size_t)1 << 20)

static SSL *tls;

static int open_socket(bool is_server)
{
	struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};
	const char *congestion = getenv("TCP_CONGESTION");
	int fd = socket(AF_INET, SOCK_STREAM, 0), no_delay = strstr(work.role, "request") != NULL;

	require(fd >= 0 && inet_pton(AF_INET, work.peer, &address.sin_addr) == 1 &&
			setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &no_delay, sizeof no_delay) == 0,
		"cannot open a socket");
	require(congestion &&
			setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, congestion, (socklen_t)strlen(congestion)) == 0,
		"the kernel lacks this congestion control: load its module");
	if (!is_server) {
		require(connect(fd, (struct sockaddr *)&address, sizeof address) == 0, "cannot connect");
		return fd;
	}
	require(bind(fd, (struct sockaddr *)&address, sizeof address) == 0 && listen(fd, 1) == 0, "cannot listen");
	work_ready();
	return accept(fd, NULL, NULL);
}

static void open_tls(bool is_server)
{
	SSL_CTX *context = SSL_CTX_new(TLS_method());
	const char *pem = getenv("TLS_PEM");

	require(context && pem && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) &&
			SSL_CTX_set_ciphersuites(context, "TLS_AES_256_GCM_SHA384") &&
			SSL_CTX_use_certificate_chain_file(context, pem) &&
			SSL_CTX_use_PrivateKey_file(context, pem, SSL_FILETYPE_PEM),
		"cannot set up TLS");
	SSL_CTX_set_read_ahead(context, 1); /* one system call for a record instead of two */
	tls = SSL_new(context);
	require(tls && SSL_set_fd(tls, open_socket(is_server)) && (is_server ? SSL_accept(tls) : SSL_connect(tls)) == 1,
		"the TLS handshake failed");
}

static void send_all(const void *data, size_t len_bytes)
{
	require(SSL_write_ex(tls, data, len_bytes, &len_bytes), "cannot send");
}

static void receive_all(void *data, size_t len_bytes)
{
	for (size_t at = 0, got = 0; at < len_bytes; at += got)
		require(SSL_read_ex(tls, (char *)data + at, len_bytes - at, &got), "cannot receive");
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
	};

	work_init(argc, argv);
	if (work_is("fetch-server"))
		work_produce(work.buffer);
	open_tls(strstr(work.role, "-server") != NULL);
	for (size_t i = 0; i < sizeof roles / sizeof *roles; i++)
		if (work_is(roles[i].name))
			for (;;)
				roles[i].step();
	work_fail("unknown role");
}
