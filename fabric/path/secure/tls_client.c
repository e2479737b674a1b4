/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The connector's side of the TLS handshake.
 */
#include "path/handshake/attempt.h"

#include <stdatomic.h>
#include <weft/clock.h>
#include <weft/errors.h>
#include <weft/log.h>

static void fail(struct weft__connect_attempt *attempt, unsigned int refusal)
{
	if (attempt->session)
		attempt->session->is_revoked = refusal == WEFT__REFUSAL_REVOKED;
	weft__tls_log_refusal(attempt->device, &attempt->route->to, refusal);
	weft__attempt_end(attempt, -WEFT_EACCES, "the security handshake failed");
}

/* Anyone on the network can send a refusal, but only the authenticated listener has the proof. */
static void note_revocation(const struct weft__session *session, uint64_t proof)
{
	if (!proof || proof != session->revocation_proof)
		return;
	atomic_store_explicit(&session->security->revoked_reloads, session->reloads, memory_order_relaxed);
	atomic_store_explicit(&session->security->revoked_ns, weft_clock_now(weft_clock_real()), memory_order_relaxed);
}

/* Tells the listener too, once, so that it can log why. */
static void refuse(struct weft__connect_attempt *attempt, enum weft__refusal refusal)
{
	attempt->handshake.piece = (struct weft__tls_piece){.refusal = (uint8_t)refusal,
							    .packet_bytes = WEFT__CONNECT_BYTES};
	weft__handshake_send(attempt->device, attempt->route, attempt->listener_steer, &attempt->handshake);
	fail(attempt, refusal);
}

static void log_handshake(const struct weft__connect_attempt *attempt)
{
	char text[WEFT_NET_TEXT_MAX];

	attempt->route->port->driver->address_write(&attempt->route->to, text);
	weft_log(WEFT_LOG_DEBUG, "security", "begins a handshake with %s", text);
}

void weft__tls_client_begin(struct weft__connect_attempt *attempt, const struct weft__handshake *cookie)
{
	struct weft__path_device *device = attempt->device;
	uint64_t mode = cookie->features & WEFT__FEATURE_MODES;

	if (!mode && device->opts.security->allow_plaintext && !attempt->renewed) {
		weft__tls_log_plaintext(device, &attempt->route->to);
		attempt->handshake.features &= ~(uint64_t)WEFT__FEATURE_MODES;
		attempt->handshake.hello = attempt->hello;
		weft__attempt_send(attempt);
		return;
	}
	if (mode != weft__device_mode(device)) {
		/* This request has no hello, so a listener of any version refuses it. */
		refuse(attempt, weft__tls_refuse_mode(device, mode));
		return;
	}
	if (weft__simultaneous_yields(attempt, cookie)) {
		weft__attempt_end(attempt, -WEFT_EBUSY, "the peer has connected first");
		return;
	}
	attempt->session = weft__session_open_negotiated(device->opts.security, false,
							 cookie->hello.len_bytes == WEFT__SECURE_KEY_ID_BYTES
								 ? cookie->hello.bytes
								 : NULL);
	if (!attempt->session) {
		weft__attempt_end(attempt, -WEFT_ENOMEM, "no memory for a security handshake");
		return;
	}
	log_handshake(attempt);
	attempt->handshake.form = WEFT__FORM_TLS;
	attempt->listener_steer = cookie->steer;
	attempt->had_timeout = false;
	weft__attempt_send(attempt);
}

void weft__tls_client_fill(struct weft__connect_attempt *attempt)
{
	uint32_t least = attempt->route->port->payload_least;
	uint32_t len_bytes = least && least < WEFT__PAYLOAD_LEAST ? least : WEFT__PAYLOAD_LEAST;

	if (attempt->had_timeout || attempt->route->payload_max < len_bytes || len_bytes < WEFT__CONNECT_BYTES)
		len_bytes = WEFT__CONNECT_BYTES;
	weft__tls_put_piece(attempt->session, attempt->acked_bytes, len_bytes, &attempt->handshake);
	attempt->handshake.piece.packet_bytes = (uint16_t)len_bytes;
}

static void on_piece(struct weft__connect_attempt *attempt, const struct weft__tls_piece *piece)
{
	struct weft__session *session = attempt->session;
	uint32_t in_bytes = session->in_bytes;
	enum weft__refusal refusal;

	if (piece->acked > session->out_bytes)
		return;
	refusal = weft__tls_take_piece(session, piece);
	if (refusal) {
		refuse(attempt, refusal);
		return;
	}
	if (session->in_bytes == in_bytes && piece->acked <= attempt->acked_bytes)
		return; /* a duplicate */
	if (piece->acked > attempt->acked_bytes)
		attempt->acked_bytes = piece->acked;
	if (weft__session_is_done(session) && !attempt->handshake.hello.len_bytes) {
		if (attempt->renewed && !weft__is_same_peer(attempt->renewed->session, session)) {
			weft_set_error_static(WEFT_EACCES, "the node at that address now has another identity");
			fail(attempt, WEFT__REFUSAL_WRONG_NAME);
			return;
		}
		attempt->handshake.hello = attempt->hello;
		weft__tls_seal_hello(session, &attempt->handshake);
	}
	weft__attempt_send(attempt);
}

void weft__tls_client_on_reply(struct weft__connect_attempt *attempt, const struct weft__handshake *reply,
			       const struct weft_net_rx *packet)
{
	struct weft__handshake accept = *reply;
	enum weft__refusal refusal;

	if (reply->form == WEFT__FORM_TLS) {
		on_piece(attempt, &reply->piece);
		return;
	}
	if (!weft__tls_open_hello(attempt->session, &accept))
		return; /* forged: the real one may still come */
	if (attempt->renewed) {
		attempt->hello = accept.hello;
		weft__attempt_end(attempt, 0, NULL);
		return;
	}
	refusal = weft__session_admit(attempt->session, &accept.hello);
	if (refusal) {
		refuse(attempt, refusal);
		return;
	}
	attempt->path->peer_features = accept.features & WEFT__FEATURES; /* which the keys depend on */
	if (!weft__keys_install(attempt->path, attempt->session)) {
		weft__attempt_end(attempt, -WEFT_ENOMEM, "no memory for the path's keys");
		return;
	}
	attempt->session = NULL;
	attempt->path->own = packet->to;
	weft__path_set_peer(attempt->path, &accept);
	weft__attempt_end(attempt, 0, NULL);
}

void weft__tls_client_on_refusal(struct weft__connect_attempt *attempt, const struct weft__handshake *refusal)
{
	unsigned int reason = refusal->hello.bytes[0];

	if (reason == WEFT__REFUSAL_MODE || !attempt->device->opts.security)
		weft__tls_refuse_mode(attempt->device, refusal->features);
	else
		weft__refused_by_peer(attempt->device->opts.security, reason);
	if (reason == WEFT__REFUSAL_REVOKED && attempt->session)
		note_revocation(attempt->session, refusal->incarnation);
	fail(attempt, reason);
}
