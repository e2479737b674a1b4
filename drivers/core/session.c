/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Security sessions. The verbs module compiles this file too, so it uses only what libweft exports.
 */
#include <endian.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft_internal/session.h>

#define RECHECK_NS UINT64_C(60000000000)
#define LOG_INTERVAL_NS UINT64_C(10000000000)
#define CLIENT_LABEL "EXPORTER-weft client"
#define SERVER_LABEL "EXPORTER-weft server"
#define BINDING_LABEL "EXPORTER-weft binding"
#define KEEPALIVE_LABEL "EXPORTER-weft keepalive"
#define REVOKED_LABEL "EXPORTER-weft revoked"

/* No packet has this nonce: its last eight bytes are a packet number, and the highest one is invalid. */
static const uint8_t hello_nonce[WEFT__SECURE_NONCE_BYTES] = {0,    0,    0,    0,    0xff, 0xff,
							      0xff, 0xff, 0xff, 0xff, 0xff, 0xff};

void weft__security_reload(struct weft__security *security)
{
	if (security->module->credentials_reload(security->credentials) <= 0)
		return;
	atomic_fetch_add_explicit(&security->reloads, 1, memory_order_relaxed);
	atomic_fetch_add_explicit(&security->generation, 1, memory_order_relaxed);
}

void weft__security_poll(struct weft__security *security, uint64_t now_ns)
{
	if (now_ns < security->reload_ns)
		return;
	security->reload_ns = now_ns + WEFT__SESSION_POLL_NS / 2;
	weft__security_reload(security);
	if (now_ns < security->recheck_ns)
		return;
	security->recheck_ns = now_ns + RECHECK_NS;
	atomic_fetch_add_explicit(&security->generation, 1, memory_order_relaxed);
}

/* ---- the handshake ---- */

static bool apply_policy(const struct weft__security *security, struct weft__tls *tls)
{
	if (security->allows_psk_only)
		security->module->tls_allow_psk_only(tls);
	return security->module->tls_set_policy(tls, security->cipher_policy) == 0;
}

static struct weft__session *open_with(enum weft__aead aead, struct weft__security *security, bool is_server,
				       const uint8_t *key_hint)
{
	struct weft__tls_opts opts = {.server = is_server, .key_hint = key_hint};
	struct weft__session *session = security->module->secret_alloc(sizeof *session);

	if (!session)
		return NULL;
	session->security = security;
	session->is_server = is_server;
	session->aead = aead;
	session->reloads = atomic_load_explicit(&security->reloads, memory_order_relaxed);
	session->generation = atomic_load_explicit(&security->generation, memory_order_relaxed);
	if (security->module->tls_open(security->credentials, &opts, &session->tls) == 0 &&
	    (aead || apply_policy(security, session->tls)) && (is_server || !weft__session_feed(session, NULL, 0)))
		return session;
	weft__session_close(session);
	return NULL;
}

struct weft__session *weft__session_open(struct weft__security *security, bool is_server, const uint8_t *key_hint)
{
	return open_with(WEFT__AES_256_GCM, security, is_server, key_hint);
}

struct weft__session *weft__session_open_negotiated(struct weft__security *security, bool is_server,
						    const uint8_t *key_hint)
{
	return open_with(WEFT__AEAD_NONE, security, is_server, key_hint);
}

void weft__session_close(struct weft__session *session)
{
	const struct weft__secure *module;

	if (!session)
		return;
	module = session->security->module;
	module->tls_close(session->tls);
	module->cipher_close(session->tx);
	module->cipher_close(session->rx);
	module->identity_close(session->identity);
	free(session->out);
	module->secret_free(session);
}

static enum weft__refusal malformed(const char *what)
{
	weft_set_error_static(WEFT_EPROTO, what);
	return WEFT__REFUSAL_PROTOCOL;
}

static enum weft__refusal check_withdrawn(const struct weft__security *security)
{
	if (!atomic_load_explicit(&security->is_withdrawn, memory_order_relaxed))
		return WEFT__REFUSAL_NONE;
	weft_set_error_static(
		WEFT_EACCES,
		"weftd has withdrawn our credentials: the host was removed, or the user has no registry grant");
	return WEFT__REFUSAL_PROTOCOL;
}

static void log_fallback(const struct weft__session *session)
{
	struct weft__security *security = session->security;
	unsigned int policy = security->cipher_policy;

	if (weft__aead_name(policy) && policy != session->aead &&
	    !atomic_exchange_explicit(&security->has_logged_fallback, true, memory_order_relaxed))
		weft_log(WEFT_LOG_WARN, "security", "cannot agree on the cipher %s action %s is used",
			 weft__aead_name(policy), weft__aead_name(session->aead));
}

static enum weft__refusal finish(struct weft__session *session)
{
	const struct weft__secure *module = session->security->module;
	struct weft__tls *tls = session->tls;

	if (module->tls_cipher(tls, CLIENT_LABEL, NULL, 0, session->is_server ? &session->rx : &session->tx) < 0 ||
	    module->tls_cipher(tls, SERVER_LABEL, NULL, 0, session->is_server ? &session->tx : &session->rx) < 0 ||
	    module->tls_export(tls, BINDING_LABEL, NULL, 0, session->binding, sizeof session->binding) < 0 ||
	    module->tls_export(tls, KEEPALIVE_LABEL, NULL, 0, session->keepalive_key, sizeof session->keepalive_key) <
		    0 ||
	    module->tls_identity(tls, &session->identity) < 0)
		return WEFT__REFUSAL_PROTOCOL;
	if (!session->aead) {
		session->aead = module->tls_aead(tls);
		log_fallback(session);
	}
	session->auth.method = session->identity->certificate ? WEFT_AUTH_CERTIFICATE : WEFT_AUTH_KEY;
	session->auth.uid = UINT32_MAX;
	session->auth.member = session->identity->member;
	session->auth.delegated = session->identity->delegated;
	snprintf(session->auth.name, sizeof session->auth.name, "%s", session->identity->name);
	module->tls_close(tls);
	session->tls = NULL;
	return WEFT__REFUSAL_NONE;
}

/* The exporter depends on nothing after the server's Finished (RFC 8446, 7.1), so a refused client shares it too. */
static void export_revocation_proof(struct weft__session *session)
{
	uint64_t proof;

	if (session->security->certificates &&
	    session->security->module->tls_export(session->tls, REVOKED_LABEL, NULL, 0, &proof, sizeof proof) == 0)
		session->revocation_proof = le64toh(proof);
}

enum weft__refusal weft__session_feed(struct weft__session *session, const void *data, size_t len_bytes)
{
	struct iovec flight = {0};
	int rc;

	if (weft__session_is_done(session) || session->in_bytes + len_bytes > WEFT__SESSION_STREAM_MAX)
		return malformed("the peer's handshake is too long");
	rc = session->security->module->tls_step(session->tls, data, len_bytes, &flight);
	if (session->is_server ? rc == -WEFT__REFUSAL_REVOKED : rc == 1)
		export_revocation_proof(session);
	if (rc < 0)
		return (enum weft__refusal)(-rc);
	session->in_bytes += (uint32_t)len_bytes;
	if (flight.iov_len) {
		size_t total_bytes = session->out_bytes + flight.iov_len;
		unsigned char *out = total_bytes <= WEFT__SESSION_STREAM_MAX ? realloc(session->out, total_bytes)
									     : NULL;

		if (!out)
			return malformed("no memory for the handshake");
		memcpy(out + session->out_bytes, flight.iov_base, flight.iov_len);
		session->out = out;
		session->out_bytes = (uint32_t)total_bytes;
	}
	return rc == 1 ? check_withdrawn(session->security) ?: finish(session) : WEFT__REFUSAL_NONE;
}

/* ---- hellos ---- */

void weft__session_seal_hello(struct weft__session *session, const void *fields, size_t len_bytes,
			      struct weft_hello *hello)
{
	struct iovec text = {hello->bytes, hello->len_bytes};

	WEFT_ASSERT(weft__session_is_done(session) &&
		    hello->len_bytes + weft__aead_tag_bytes(session->aead) <= WEFT_HELLO_MAX);
	session->security->module->seal(session->tx, hello_nonce, fields, len_bytes, &text, 1, hello->bytes);
	hello->len_bytes += weft__aead_tag_bytes(session->aead);
}

bool weft__session_open_hello(struct weft__session *session, const void *fields, size_t len_bytes,
			      struct weft_hello *hello)
{
	if (!weft__session_is_done(session) || hello->len_bytes < weft__aead_tag_bytes(session->aead) ||
	    !session->security->module->open(session->rx, hello_nonce, fields, len_bytes, hello->bytes,
					     hello->len_bytes, hello->bytes)) {
		malformed("the peer's hello is not authentic");
		return false;
	}
	hello->len_bytes -= weft__aead_tag_bytes(session->aead);
	return true;
}

/* Processes that share a certificate call themselves NAME_NUMBER, and those of `weft perf` 0.1.0 NAME_perf-ROLE. */
static bool is_process_suffix(const char *suffix)
{
	return (*suffix && !suffix[strspn(suffix, "0123456789")]) || strncmp(suffix, "perf-", 5) == 0;
}

enum weft__refusal weft__session_check_name(const struct weft__session *session, const char *node)
{
	const struct weft__secure *module = session->security->module;
	char prefix[sizeof session->node], *suffix;

	suffix = strrchr(strcpy(prefix, node), '_');
	if (suffix && suffix > prefix && is_process_suffix(suffix + 1)) {
		*suffix = 0;
		if (!module->check_name(session->identity, prefix))
			return WEFT__REFUSAL_NONE;
	}
	return module->check_name(session->identity, node);
}

enum weft__refusal weft__session_admit(struct weft__session *session, const struct weft_hello *hello)
{
	if (!session->security->node_of(hello, session->node))
		return malformed("the peer's hello is malformed");
	return weft__session_check_name(session, session->node);
}

bool weft__session_is_stale(const struct weft__session *session)
{
	return session->generation != atomic_load_explicit(&session->security->generation, memory_order_relaxed);
}

enum weft__refusal weft__session_recheck(struct weft__session *session)
{
	struct weft__security *security = session->security;
	unsigned int generation = atomic_load_explicit(&security->generation, memory_order_relaxed);

	if (session->generation == generation)
		return check_withdrawn(security);
	session->generation = generation;
	return security->module->recheck(security->credentials, session->identity);
}

bool weft__session_needs_handshake(const struct weft__session *session)
{
	return session->security->certificates &&
	       session->reloads != atomic_load_explicit(&session->security->reloads, memory_order_relaxed);
}

void weft__session_take_identity(struct weft__session *session, struct weft__session *from)
{
	struct weft__identity *old = session->identity;

	session->identity = from->identity;
	session->generation = from->generation;
	session->reloads = from->reloads;
	from->identity = old;
}

/* Any other refusal is a mistake in a rotation, which must not cut a running link. */
bool weft__session_on_refusal(struct weft__session *session, const struct weft__session *repeated)
{
	if (repeated)
		session->reloads = repeated->reloads;
	return repeated && repeated->is_revoked;
}

/* ---- errors ---- */

enum weft__refusal weft__refuse_mode(const struct weft__security *security, const char *peer_mode)
{
	weft_set_error(WEFT_EACCES, "the peer has security %s, and this node has %s: give both the same mode",
		       peer_mode,
		       !security                ? "none"
		       : security->certificates ? "tls"
						: "key");
	return WEFT__REFUSAL_MODE;
}

void weft__refused_by_peer(const struct weft__security *security, unsigned int refusal)
{
	weft_set_error(WEFT_EACCES, "%s", security->module->explain(refusal));
}

void weft__refusal_log(struct weft__refusal_log *log, uint64_t now_ns, const char *address, unsigned int refusal)
{
	static const uint64_t no_key[2];
	const char *port = strrchr(address, ':');
	size_t host_len = port ? (size_t)(port - address) : strlen(address);
	uint64_t *next_ns = &log->next_ns[(weft_siphash(no_key, address, host_len) + refusal) % WEFT__REFUSAL_LOGS];

	if (now_ns < *next_ns)
		return;
	*next_ns = now_ns + LOG_INTERVAL_NS;
	weft_log(WEFT_LOG_WARN, "security", "handshake with %s failed: %s", address, weft_last_error());
}

void weft__session_log_closed(const struct weft__session *session)
{
	weft_log(WEFT_LOG_WARN, "security", "peer %s is no longer trusted: %s action the path is closed", session->node,
		 weft_last_error());
}
