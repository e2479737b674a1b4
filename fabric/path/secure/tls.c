/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What both ends of the TLS handshake share.
 */
#include "path/device.h"

#include <endian.h>

#define PLAINTEXT_LOG_NS UINT64_C(10000000000)
#define FIELDS 6u

uint64_t weft__device_mode(const struct weft__path_device *device)
{
	if (!device->opts.security)
		return 0;
	return device->opts.security->certificates ? WEFT__FEATURE_CERTIFICATES : WEFT__FEATURE_KEY;
}

enum weft__refusal weft__tls_refuse_mode(const struct weft__path_device *device, uint64_t features)
{
	return weft__refuse_mode(device->opts.security, features & WEFT__FEATURE_CERTIFICATES ? "tls"
							: features & WEFT__FEATURE_KEY        ? "key"
											      : "none");
}

void weft__tls_log_refusal(struct weft__path_device *device, const struct weft_net_address *peer, unsigned int refusal)
{
	char text[WEFT_NET_TEXT_MAX];

	device->driver->address_write(peer, text);
	weft__refusal_log(&device->secure.log, weft__device_now(device), text, refusal);
}

void weft__tls_log_plaintext(struct weft__path_device *device, const struct weft_net_address *peer)
{
	char text[WEFT_NET_TEXT_MAX];

	if (weft__device_now(device) < device->secure.plaintext_log_ns)
		return;
	device->secure.plaintext_log_ns = weft__device_now(device) + PLAINTEXT_LOG_NS;
	device->driver->address_write(peer, text);
	weft_log(WEFT_LOG_WARN, "security", "peer at %s has no keys action plain text is used, by allow-plaintext",
		 text);
}

void weft__tls_put_piece(const struct weft__session *session, uint32_t offset, uint32_t most_bytes,
			 struct weft__handshake *packet)
{
	uint32_t room = most_bytes - WEFT__TLS_HEADERS_BYTES - packet->hello.len_bytes;
	uint32_t left = session->out_bytes - offset;

	WEFT_ASSERT(offset <= session->out_bytes && most_bytes >= WEFT__CONNECT_BYTES);
	packet->piece = (struct weft__tls_piece){.data = left ? session->out + offset : NULL,
						 .offset = (uint16_t)offset,
						 .len_bytes = (uint16_t)(left < room ? left : room),
						 .acked = (uint16_t)session->in_bytes};
}

enum weft__refusal weft__tls_take_piece(struct weft__session *session, const struct weft__tls_piece *piece)
{
	if (!piece->len_bytes || piece->offset != session->in_bytes || weft__session_is_done(session))
		return WEFT__REFUSAL_NONE;
	return weft__session_feed(session, piece->data, piece->len_bytes);
}

static void fields_of(const struct weft__handshake *handshake, uint64_t fields[FIELDS])
{
	fields[0] = htole64(handshake->features);
	fields[1] = htole64(handshake->to_path);
	fields[2] = htole64(handshake->from_path);
	fields[3] = htole64(handshake->incarnation);
	fields[4] = htole64(handshake->steer);
	fields[5] = htole64(handshake->code);
}

void weft__tls_seal_hello(struct weft__session *session, struct weft__handshake *handshake)
{
	uint64_t fields[FIELDS];

	fields_of(handshake, fields);
	weft__session_seal_hello(session, fields, sizeof fields, &handshake->hello);
}

bool weft__tls_open_hello(struct weft__session *session, struct weft__handshake *handshake)
{
	uint64_t fields[FIELDS];

	fields_of(handshake, fields);
	return weft__session_open_hello(session, fields, sizeof fields, &handshake->hello);
}
