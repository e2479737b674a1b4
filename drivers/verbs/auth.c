/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Authentication without encryption; on the runner. Before the hellos, both sides take turns to send a message over the
 * handshake's queue pair: the first two have the modes and a key hint, and the rest a TLS handshake. The hellos are then
 * sealed together with the numbers of the path's queue pair. Nothing protects the data that follows.
 */
#include "verbs/renew.h"
#include "verbs/verbs.h"

#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>

#define FIELDS 4u
/*
 * The handshake's queue pair has the connecting side's MTU, so messages are kept short enough for a 1500-byte link. A stream
 * that needs more than SHORT_MESSAGES of those would use up the turns.
 */
#define SHORT_BYTES (1024u - VERBS_AUTH_HEADER_BYTES)
#define SHORT_MESSAGES 6u
#define PLAINTEXT_LOG_NS UINT64_C(10000000000)

static uint8_t mode_of(const struct verbs_device *device)
{
	const struct weft__security *security = device->opts.security;

	return !security ? VERBS_MODE_NONE : security->certificates ? VERBS_MODE_TLS : VERBS_MODE_KEY;
}

static enum weft__refusal refuse_mode(const struct verbs_path *path, uint8_t mode)
{
	static const char *const names[] = {"none", "key", "tls"};

	return weft__refuse_mode(path->device->opts.security, names[mode]);
}

static void peer_text(const struct verbs_path *path, char text[WEFT_NET_TEXT_MAX])
{
	struct weft_net_address address;

	weft__verbs_peer_address(path, &address);
	weft__ip_address_write(&address, text);
}

static void note_refusal(struct verbs_path *path, unsigned int refusal)
{
	char text[WEFT_NET_TEXT_MAX];

	if (path->auth.session)
		path->auth.session->is_revoked = refusal == WEFT__REFUSAL_REVOKED;
	peer_text(path, text);
	weft__refusal_log(&path->device->refusal_log, weft__verbs_now(path->device), text, refusal);
}

static void log_plaintext(struct verbs_path *path)
{
	uint64_t now_ns = weft__verbs_now(path->device);
	char text[WEFT_NET_TEXT_MAX];

	if (now_ns < path->device->plaintext_log_ns)
		return;
	path->device->plaintext_log_ns = now_ns + PLAINTEXT_LOG_NS;
	peer_text(path, text);
	weft_log(WEFT_LOG_WARN, "security", "peer at %s has no keys action plain text is used, by allow-plaintext",
		 text);
}

static void send_message(struct verbs_path *path, struct verbs_auth message)
{
	message.mode = mode_of(path->device);
	if (++path->auth.turns > VERBS_AUTH_TURNS || weft__verbs_send_auth(path, &message) < 0)
		weft__verbs_fail(path, -WEFT_EIO, "the security handshake could not be sent");
}

/* The connecting side ends the connection, once both know why. */
static void refuse(struct verbs_path *path, enum weft__refusal refusal)
{
	note_refusal(path, refusal);
	path->auth.is_refused = true;
	send_message(path, (struct verbs_auth){.refusal = (uint8_t)refusal});
}

static void on_refusal(struct verbs_path *path, const struct verbs_auth *message)
{
	if (!path->auth.is_refused) {
		if (message->refusal == WEFT__REFUSAL_MODE || !path->device->opts.security)
			refuse_mode(path, message->mode);
		else
			weft__refused_by_peer(path->device->opts.security, message->refusal);
		note_refusal(path, message->refusal);
	}
	path->auth.is_refused = true;
	if (path->asks)
		weft__verbs_fail(path, -WEFT_EACCES, "the security handshake failed");
	else
		send_message(path, (struct verbs_auth){.refusal = WEFT__REFUSAL_PROTOCOL});
}

static void send_hello(struct verbs_path *path)
{
	if (path->auth.renews && weft__verbs_renewal_query(path) < 0)
		weft__verbs_fail(path, -WEFT_EACCES, "");
	else if (weft__verbs_send_hello(path) < 0)
		weft__verbs_fail(path, -WEFT_EIO, weft_last_error());
}

static void send_stream(struct verbs_path *path)
{
	const struct weft__session *session = path->auth.session;
	uint32_t at = path->auth.sent_bytes, left = session->out_bytes - at;
	uint32_t max_bytes = session->out_bytes <= SHORT_MESSAGES * SHORT_BYTES ? SHORT_BYTES : VERBS_AUTH_DATA_MAX;
	uint16_t len_bytes = (uint16_t)(left < max_bytes ? left : max_bytes);

	path->auth.sent_bytes += len_bytes;
	if (!left && path->asks && weft__session_is_done(session))
		send_hello(path);
	else
		send_message(path,
			     (struct verbs_auth){.data = left ? session->out + at : NULL, .len_bytes = len_bytes});
}

void weft__verbs_auth_begin(struct verbs_path *path)
{
	uint16_t port = weft__ip_address_port(&path->device->address);

	if (path->device->opts.security)
		send_message(path, (struct verbs_auth){.data = (const unsigned char *)&port, .len_bytes = sizeof port});
	else
		send_hello(path);
}

/* Where the connecting side listens, for renewals. A false port only makes them fail. */
static void note_listener(struct verbs_path *path, const struct verbs_auth *message)
{
	struct weft_net_address address;
	uint16_t port;

	_Static_assert(sizeof path->to >= WEFT_NET_TEXT_MAX, "any address fits");
	if (message->len_bytes != sizeof port)
		return;
	memcpy(&port, message->data, sizeof port);
	weft__verbs_peer_address(path, &address);
	weft__ip_address_set_port(&address, port);
	weft__ip_address_write(&address, path->to);
}

static void on_first(struct verbs_path *path, const struct verbs_auth *message)
{
	struct weft__security *security = path->device->opts.security;
	uint8_t hint[WEFT__SECURE_KEY_ID_BYTES];

	if (!security && !path->asks) { /* the peer decides whether it goes on in plain text */
		send_message(path, (struct verbs_auth){0});
	} else if (security && path->asks && message->mode == VERBS_MODE_NONE && security->allow_plaintext) {
		send_hello(path);
	} else if (!security || message->mode != mode_of(path->device)) {
		refuse(path, refuse_mode(path, message->mode));
	} else if (!(path->auth.session = weft__session_open(security, !path->asks,
							     message->len_bytes == sizeof hint ? message->data
											       : NULL))) {
		weft__verbs_fail(path, -WEFT_ENOMEM, "no memory for a security handshake");
	} else if (path->asks) {
		send_stream(path);
	} else {
		note_listener(path, message);
		security->module->key_hint(security->credentials, hint);
		send_message(path, (struct verbs_auth){.data = hint, .len_bytes = sizeof hint});
	}
}

void weft__verbs_auth_receive(struct verbs_path *path, const struct verbs_auth *message)
{
	enum weft__refusal refusal = WEFT__REFUSAL_NONE;

	if (message->refusal || path->auth.is_refused) {
		on_refusal(path, message);
		return;
	}
	if (!path->auth.session) {
		on_first(path, message);
		return;
	}
	if (message->len_bytes)
		refusal = weft__session_feed(path->auth.session, message->data, message->len_bytes);
	if (refusal)
		refuse(path, refusal);
	else
		send_stream(path);
}

/* ---- hellos ---- */

static void fields_of(const struct verbs_greeting *hello_message, uint64_t fields[FIELDS])
{
	fields[0] = hello_message->queue_pair;
	fields[1] = hello_message->packet_number;
	fields[2] = hello_message->no_windows | (uint64_t)hello_message->is_renewal << 1;
	fields[3] = hello_message->incarnation;
}

void weft__verbs_auth_seal(struct verbs_path *path)
{
	uint64_t fields[FIELDS];

	if (!path->auth.session || path->mine.error)
		return;
	fields_of(&path->mine, fields);
	weft__session_seal_hello(path->auth.session, fields, sizeof fields, &path->mine.hello);
}

static enum weft__refusal check_hello(struct verbs_path *path)
{
	const struct weft__security *security = path->device->opts.security;
	uint64_t fields[FIELDS];

	if (path->asks ? path->theirs.is_renewal != path->auth.renews
		       : path->theirs.is_renewal && !path->auth.session) {
		weft_set_error_static(WEFT_EPROTO, "the peer's hello is of the wrong kind");
		return WEFT__REFUSAL_PROTOCOL;
	}
	if (!path->auth.session)
		return !security || security->allow_plaintext ? WEFT__REFUSAL_NONE : refuse_mode(path, VERBS_MODE_NONE);
	fields_of(&path->theirs, fields);
	if (!weft__session_open_hello(path->auth.session, fields, sizeof fields, &path->theirs.hello))
		return WEFT__REFUSAL_PROTOCOL;
	if (path->theirs.is_renewal)
		return path->asks ? WEFT__REFUSAL_NONE : weft__verbs_renewal_answer(path);
	return weft__session_admit(path->auth.session, &path->theirs.hello);
}

bool weft__verbs_auth_admit(struct verbs_path *path)
{
	enum weft__refusal refusal = path->auth.is_refused ? WEFT__REFUSAL_PROTOCOL : check_hello(path);

	if (refusal && path->asks) {
		note_refusal(path, refusal);
		weft__verbs_fail(path, -WEFT_EACCES, "the security handshake failed");
	} else if (refusal) {
		refuse(path, refusal);
	} else if (path->device->opts.security && !path->auth.session) {
		log_plaintext(path);
	}
	return !refusal;
}

/* ---- established paths ---- */

const struct weft_auth *weft__verbs_auth_of(const struct weft_path *base)
{
	const struct weft__session *session = WEFT_CONTAINER_OF(base, const struct verbs_path, base)->auth.session;

	return session ? &session->auth : NULL;
}
