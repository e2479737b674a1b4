/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The same puts to etcd, by its own protocol (gRPC: KV.Put). All clients share one connection, which is what suits etcd best, and
 * take far less of the cores than its own client would.
 */
#include "bench.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HEADER(name, value)                                                                   \
	{                                                                                     \
		(uint8_t *)(name), (uint8_t *)(value), sizeof(name) - 1, sizeof(value) - 1, 0 \
	}
#define VALUE_MAX_BYTES 127 /* lengths are one byte */

struct put {
	uint64_t sent_ns;
	uint8_t message[9 + BENCH_KEY_BYTES + VALUE_MAX_BYTES];
	size_t len_bytes, sent_bytes;
	bool succeeded;
};

static uint64_t under_way;

static void need(bool holds, const char *what)
{
	if (!holds)
		bench_check(weft_set_error(WEFT_EIO, "etcd: %s", what));
}

static ssize_t read_body(nghttp2_session *session, int32_t stream, uint8_t *out, size_t size_bytes, uint32_t *flags,
			 nghttp2_data_source *source, void *bench)
{
	struct put *put = source->ptr;

	(void)session, (void)stream, (void)bench;
	if (size_bytes >= put->len_bytes - put->sent_bytes) {
		size_bytes = put->len_bytes - put->sent_bytes;
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	}
	memcpy(out, put->message + put->sent_bytes, size_bytes);
	put->sent_bytes += size_bytes;
	return (ssize_t)size_bytes;
}

static void send_next(struct bench *bench, nghttp2_session *session, struct put *put)
{
	static const nghttp2_nv headers[] = {
		HEADER(":method", "POST"),
		HEADER(":scheme", "http"),
		HEADER(":path", "/etcdserverpb.KV/Put"),
		HEADER(":authority", "localhost"),
		HEADER("content-type", "application/grpc"),
		HEADER("te", "trailers"),
	};
	uint8_t *at = put->message + 5; /* behind gRPC's flag and length: the fields key and value */

	*put = (struct put){.sent_ns = bench_now()};
	if (!bench_more(bench, put->sent_ns))
		return;
	bench_key(bench->begun % bench->keys, (char *)at + 2);
	at[0] = 1 << 3 | 2;
	at[1] = (uint8_t)strlen((char *)at + 2);
	at += 2 + at[1];
	at[0] = 2 << 3 | 2;
	at[1] = (uint8_t)bench->size_bytes;
	memcpy(at + 2, &put->sent_ns, sizeof put->sent_ns);
	put->len_bytes = (size_t)(at + 2 + at[1] - put->message);
	put->message[4] = (uint8_t)(put->len_bytes - 5);
	need(nghttp2_submit_request(session, NULL, headers, sizeof headers / sizeof *headers,
				    &(nghttp2_data_provider){{.ptr = put}, read_body}, put) > 0,
	     "no request can be made");
	under_way++;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_bytes,
		     const uint8_t *value, size_t value_bytes, uint8_t flags, void *bench)
{
	struct put *put = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

	(void)name_bytes, (void)value_bytes, (void)flags, (void)bench;
	put->succeeded |= strcmp((const char *)name, "grpc-status") == 0 && strcmp((const char *)value, "0") == 0;
	return 0;
}

static int on_close(nghttp2_session *session, int32_t stream, uint32_t error, void *bench)
{
	struct put *put = nghttp2_session_get_stream_user_data(session, stream);

	need(!error && put->succeeded, "a put has failed");
	weft_histogram_record(((struct bench *)bench)->latency, bench_now() - put->sent_ns);
	under_way--;
	send_next(bench, session, put);
	return 0;
}

/* One write for all that waits, and one read. */
static void exchange(nghttp2_session *session, int fd)
{
	static uint8_t buffer[1u << 20];
	const uint8_t *frame;
	ssize_t len, used = 0;

	while (used < (ssize_t)sizeof buffer / 2 && (len = nghttp2_session_mem_send(session, &frame)) > 0) {
		memcpy(buffer + used, frame, (size_t)len);
		used += len;
	}
	need(!used || write(fd, buffer, (size_t)used) == used, "it takes nothing");
	len = read(fd, buffer, sizeof buffer);
	need(len > 0 && nghttp2_session_mem_recv(session, buffer, (size_t)len) == len, "it has hung up");
}

void bench_etcd(struct bench *bench)
{
	struct sockaddr_in to = {AF_INET,
				 htons((uint16_t)strtoul(bench->arguments[0], NULL, 10)),
				 {htonl(INADDR_LOOPBACK)},
				 {0}};
	struct put *puts = bench_take(bench->clients * bench->window, sizeof *puts);
	int fd = socket(AF_INET, SOCK_STREAM, 0);
	nghttp2_session_callbacks *callbacks;
	nghttp2_session *session;

	need(bench->size_bytes <= VALUE_MAX_BYTES, "values have at most 127 bytes");
	need(connect(fd, (struct sockaddr *)&to, sizeof to) == 0, "nobody listens there");
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	need(nghttp2_session_callbacks_new(&callbacks) == 0, "no memory");
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
	need(nghttp2_session_client_new(&session, callbacks, bench) == 0 &&
		     nghttp2_submit_settings(session, 0, NULL, 0) == 0,
	     "no memory");
	for (uint64_t i = 0; i < bench->clients * bench->window; i++)
		send_next(bench, session, &puts[i]);
	while (under_way)
		exchange(session, fd);
	nghttp2_session_del(session);
	nghttp2_session_callbacks_del(callbacks);
	free(puts);
}
