/* SPDX-License-Identifier: Apache-2.0 */
#include "grpc.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/weft.h>

#define HEADER(name, value)                                                           \
	{                                                                             \
		(uint8_t *)(name), (uint8_t *)(value), strlen(name), strlen(value), 0 \
	}
#define PREFIX_BYTES 5 /* a flag and the length */

static nghttp2_session *connection;
static uint64_t in_flight;
static int fd;

static void need(bool holds, const char *what)
{
	if (holds)
		return;
	weft_set_error(WEFT_EIO, "etcd: %s", what);
	exit(weft_fail(NULL));
}

static void append(struct grpc_call *call, const void *data, size_t len_bytes)
{
	need(PREFIX_BYTES + call->fields_bytes + len_bytes <= sizeof call->message, "the request is too long");
	memcpy(call->message + PREFIX_BYTES + call->fields_bytes, data, len_bytes);
	call->fields_bytes += len_bytes;
}

static void append_varint(struct grpc_call *call, uint64_t value)
{
	for (; value > 127; value >>= 7)
		append(call, &(uint8_t){(uint8_t)(value | 128)}, 1);
	append(call, &(uint8_t){(uint8_t)value}, 1);
}

void grpc_add_number(struct grpc_call *call, unsigned int field, uint64_t value)
{
	append_varint(call, field << 3);
	append_varint(call, value);
}

void grpc_add_bytes(struct grpc_call *call, unsigned int field, const void *data, size_t len_bytes)
{
	append_varint(call, field << 3 | 2);
	append_varint(call, len_bytes);
	append(call, data, len_bytes);
}

static ssize_t read_body(nghttp2_session *session, int32_t stream, uint8_t *out, size_t size_bytes, uint32_t *flags,
			 nghttp2_data_source *source, void *user)
{
	struct grpc_call *call = source->ptr;

	(void)session, (void)stream, (void)user;
	if (size_bytes >= PREFIX_BYTES + call->fields_bytes - call->sent_bytes) {
		size_bytes = PREFIX_BYTES + call->fields_bytes - call->sent_bytes;
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	}
	memcpy(out, call->message + call->sent_bytes, size_bytes);
	call->sent_bytes += size_bytes;
	return (ssize_t)size_bytes;
}

void grpc_start(struct grpc_call *call, const char *path)
{
	const nghttp2_nv headers[] = {
		HEADER(":method", "POST"),
		HEADER(":scheme", "http"),
		HEADER(":path", path),
		HEADER(":authority", "localhost"),
		HEADER("content-type", "application/grpc"),
		HEADER("te", "trailers"),
	};

	call->message[PREFIX_BYTES - 1] = (uint8_t)call->fields_bytes;
	need(nghttp2_submit_request(connection, NULL, headers, sizeof headers / sizeof *headers,
				    &(nghttp2_data_provider){{.ptr = call}, read_body}, call) > 0,
	     "cannot start a call");
	in_flight++;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_bytes,
		     const uint8_t *value, size_t value_bytes, uint8_t flags, void *user)
{
	struct grpc_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

	(void)name_bytes, (void)value_bytes, (void)flags, (void)user;
	call->succeeded |= strcmp((const char *)name, "grpc-status") == 0 && strcmp((const char *)value, "0") == 0;
	return 0;
}

static int on_close(nghttp2_session *session, int32_t stream, uint32_t error, void *user)
{
	struct grpc_call *call = nghttp2_session_get_stream_user_data(session, stream);

	need(!error && call->succeeded, "a call has failed");
	(void)user;
	in_flight--;
	if (call->on_done)
		call->on_done(call);
	return 0;
}

/* One write for all that waits, and one read. */
static void exchange(void)
{
	static uint8_t buffer[1u << 20];
	const uint8_t *frame;
	ssize_t len, used = 0;

	while (used < (ssize_t)sizeof buffer / 2 && (len = nghttp2_session_mem_send(connection, &frame)) > 0) {
		memcpy(buffer + used, frame, (size_t)len);
		used += len;
	}
	need(!used || write(fd, buffer, (size_t)used) == used, "cannot send");
	len = read(fd, buffer, sizeof buffer);
	need(len > 0 && nghttp2_session_mem_recv(connection, buffer, (size_t)len) == len, "the connection was closed");
}

void grpc_wait(void)
{
	while (in_flight)
		exchange();
}

void grpc_connect(const char *port)
{
	struct sockaddr_in to = {AF_INET, htons((uint16_t)strtoul(port, NULL, 10)), {htonl(INADDR_LOOPBACK)}, {0}};
	nghttp2_session_callbacks *callbacks;

	fd = socket(AF_INET, SOCK_STREAM, 0);
	need(connect(fd, (struct sockaddr *)&to, sizeof to) == 0, "cannot connect");
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	need(nghttp2_session_callbacks_new(&callbacks) == 0, "no memory");
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
	need(nghttp2_session_client_new(&connection, callbacks, NULL) == 0 &&
		     nghttp2_submit_settings(connection, 0, NULL, 0) == 0,
	     "no memory");
	nghttp2_session_callbacks_del(callbacks);
}
