/* SPDX-License-Identifier: Apache-2.0 */
/* TLS 1.3 handshakes over memory buffers: an external PSK with or without ECDHE, or certificates on both sides. */
#include "secure/module.h"

#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define PSK_KE 0 /* the key exchange mode without ECDHE (RFC 8446, section 4.2.9) */

struct weft__tls {
	struct weft__snapshot *snapshot;
	SSL *ssl;
	struct weft__peer peer; /* only a claim until `done` */
	bool verified, done;
	enum weft__refusal refusal;
	char *peer_name;
	unsigned int policy;
	enum weft__aead aead; /* once it is done */
};

/* ---- OpenSSL's callbacks: they return 0 to end the handshake ---- */

static int accept_peer(struct weft__tls *tls)
{
	tls->refusal = weft__verify(tls->snapshot, &tls->peer);
	if (!tls->refusal && tls->peer_name)
		tls->refusal = weft__check_name(&tls->peer.identity, tls->peer_name);
	tls->verified = !tls->refusal;
	return tls->verified;
}

/* The PSK binder covers the client's modes, so nobody on the network can add this one. */
static void prefer_psk_only(SSL *ssl)
{
	const unsigned char *modes;
	size_t len;

	if (!SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk_kex_modes, &modes, &len) || len < 2 ||
	    !memchr(modes + 1, PSK_KE, len - 1))
		return;
#ifdef SSL_OP_PREFER_NO_DHE_KEX
	SSL_set_options(ssl, SSL_OP_PREFER_NO_DHE_KEX);
#else
	/* Before 3.3, OpenSSL chooses the mode only if it shares no group with the client. After a failure, ECDHE is used. */
	(void)SSL_set1_groups_list(ssl, "P-384");
#endif
}

static int on_client_hello(SSL *ssl, int *alert, void *unused)
{
	struct weft__tls *tls = SSL_get_app_data(ssl);
	const unsigned char *extension;
	size_t len;

	(void)unused;
	if (SSL_get_options(ssl) & SSL_OP_ALLOW_NO_DHE_KEX)
		prefer_psk_only(ssl);
	if (!SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk, &extension, &len) == !tls->snapshot->keys)
		return SSL_CLIENT_HELLO_SUCCESS;
	tls->refusal = weft__refuse(WEFT__REFUSAL_MODE, "%s", weft__explain(WEFT__REFUSAL_MODE));
	*alert = SSL_AD_HANDSHAKE_FAILURE;
	return SSL_CLIENT_HELLO_ERROR;
}

/* OpenSSL takes a PSK in the form of a session. */
static int psk_session(SSL *ssl, struct weft__tls *tls, SSL_SESSION **out)
{
	static const unsigned char tls_aes_256_gcm_sha384[] = {0x13, 0x02};
	const struct weft__key *key = weft__snapshot_key(tls->snapshot, tls->peer.key_id);
	SSL_SESSION *session = SSL_SESSION_new();

	if (!session || !SSL_SESSION_set1_master_key(session, key->secret, sizeof key->secret) ||
	    !SSL_SESSION_set_cipher(session, SSL_CIPHER_find(ssl, tls_aes_256_gcm_sha384)) ||
	    !SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION)) {
		SSL_SESSION_free(session);
		return 0;
	}
	*out = session;
	return 1;
}

static int on_offer_psk(SSL *ssl, const EVP_MD *digest, const unsigned char **id, size_t *len, SSL_SESSION **out)
{
	struct weft__tls *tls = SSL_get_app_data(ssl);

	(void)digest;
	*out = NULL;
	*id = tls->peer.key_id;
	*len = sizeof tls->peer.key_id;
	return !tls->snapshot->keys || (accept_peer(tls) && psk_session(ssl, tls, out));
}

static int on_find_psk(SSL *ssl, const unsigned char *id, size_t len, SSL_SESSION **out)
{
	struct weft__tls *tls = SSL_get_app_data(ssl);

	if (len != sizeof tls->peer.key_id)
		return 0;
	memcpy(tls->peer.key_id, id, len);
	return accept_peer(tls) && psk_session(ssl, tls, out);
}

static int on_certificates(X509_STORE_CTX *context, void *unused)
{
	struct weft__tls *tls = SSL_get_app_data(
		X509_STORE_CTX_get_ex_data(context, SSL_get_ex_data_X509_STORE_CTX_idx()));

	(void)unused;
	if (tls->peer.chain)
		return 0;
	/* All that the peer sent, the leaf first. */
	tls->peer.chain = X509_chain_up_ref(X509_STORE_CTX_get0_untrusted(context));
	return sk_X509_value(tls->peer.chain, 0) == X509_STORE_CTX_get0_cert(context) && accept_peer(tls);
}

static int on_alpn(SSL *ssl, const unsigned char **out, unsigned char *out_len, const unsigned char *list,
		   unsigned int len, void *unused)
{
	const struct weft__tls *tls = SSL_get_app_data(ssl);
	const char *name = weft__aead_name(weft__negotiate_select(tls->policy, list, len));

	(void)unused;
	if (!name)
		return SSL_TLSEXT_ERR_NOACK;
	*out = (const unsigned char *)name;
	*out_len = (unsigned char)strlen(name);
	return SSL_TLSEXT_ERR_OK;
}

SSL_CTX *weft__tls_context(void)
{
	/* FIPS mode has no X25519. Other hosts accept P-256 too, so that they can talk to such a peer. */
	const char *groups = EVP_default_properties_is_fips_enabled(NULL) ? "P-256" : "X25519:P-256";
	SSL_CTX *context = SSL_CTX_new(TLS_method());

	if (!context || !SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) ||
	    !SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION) ||
	    !SSL_CTX_set_ciphersuites(context, "TLS_AES_256_GCM_SHA384") ||
	    !SSL_CTX_set1_groups_list(context, groups) || !SSL_CTX_set_num_tickets(context, 0)) {
		SSL_CTX_free(context);
		return NULL;
	}
	if (SSL_CTX_get_security_level(context) < 2)
		SSL_CTX_set_security_level(context, 2);
	SSL_CTX_clear_options(context, SSL_OP_ENABLE_MIDDLEBOX_COMPAT | SSL_OP_ALLOW_NO_DHE_KEX);
	SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
	SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN | SSL_MODE_RELEASE_BUFFERS);
	SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
	SSL_CTX_set_max_cert_list(context, WEFT__SECURE_FLIGHT_MAX);
	SSL_CTX_set_client_hello_cb(context, on_client_hello, NULL);
	SSL_CTX_set_alpn_select_cb(context, on_alpn, NULL);
	SSL_CTX_set_psk_use_session_callback(context, on_offer_psk);
	SSL_CTX_set_psk_find_session_callback(context, on_find_psk);
	SSL_CTX_set_cert_verify_callback(context, on_certificates, NULL);
	return context;
}

/* ---- sessions ---- */

static bool start(struct weft__tls *tls, const struct weft__tls_opts *opts)
{
	const struct weft__snapshot *snapshot = tls->snapshot;

	tls->peer.server = !opts->server;
	tls->peer_name = opts->peer_name ? strdup(opts->peer_name) : NULL;
	tls->ssl = SSL_new(snapshot->context);
	if (!tls->ssl || (opts->peer_name && !tls->peer_name) || !SSL_set_app_data(tls->ssl, tls))
		return false;
	SSL_set_bio(tls->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
	/* Also for a client with a PSK, which a server could otherwise answer with any certificate. */
	if (!opts->server || !snapshot->keys)
		SSL_set_verify(tls->ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
	if (opts->server)
		SSL_set_accept_state(tls->ssl);
	else
		SSL_set_connect_state(tls->ssl);
	if (!opts->server && snapshot->keys) {
		const struct weft__key *key = weft__snapshot_key(snapshot, opts->key_hint);

		if (!key || (key->member && !snapshot->member))
			key = weft__snapshot_key(snapshot, NULL);
		memcpy(tls->peer.key_id, key->id, sizeof key->id);
	}
	return SSL_get_rbio(tls->ssl) && SSL_get_wbio(tls->ssl);
}

/* Takes a reference to the snapshot, also when it fails. */
static int open_session(struct weft__snapshot *snapshot, const struct weft__tls_opts *opts, struct weft__tls **out)
{
	struct weft__tls *tls = calloc(1, sizeof *tls);

	if (!tls) {
		weft__snapshot_release(snapshot);
		return weft_set_error(WEFT_ENOMEM, "no memory for a TLS handshake");
	}
	tls->snapshot = snapshot;
	tls->policy = WEFT__AES_256_GCM;
	if (!start(tls, opts)) {
		weft__tls_close(tls);
		return weft__openssl_error(WEFT_ENOMEM, "cannot start a TLS handshake");
	}
	*out = tls;
	return 0;
}

int weft__tls_open(struct weft__credentials *credentials, const struct weft__tls_opts *opts, struct weft__tls **out)
{
	weft__secret_begin();
	return weft__secret_end(open_session(weft__credentials_snapshot(credentials), opts, out));
}

int weft__tls_set_policy(struct weft__tls *tls, unsigned int policy)
{
	tls->policy = policy;
	if (tls->peer.server && !weft__negotiate_offer(tls->ssl, policy))
		return weft__openssl_error(WEFT_ENOMEM, "cannot offer ciphers");
	return 0;
}

void weft__tls_allow_psk_only(struct weft__tls *tls)
{
	if (tls->snapshot->keys)
		SSL_set_options(tls->ssl, SSL_OP_ALLOW_NO_DHE_KEX);
}

void weft__tls_close(struct weft__tls *tls)
{
	if (!tls)
		return;
	SSL_free(tls->ssl);
	sk_X509_pop_free(tls->peer.chain, X509_free);
	weft__snapshot_release(tls->snapshot);
	free(tls->peer_name);
	free(tls);
}

static enum weft__refusal advance(struct weft__tls *tls, const void *data, size_t len)
{
	int result;

	ERR_clear_error();
	if (len > WEFT__SECURE_FLIGHT_MAX || (len && BIO_write(SSL_get_rbio(tls->ssl), data, (int)len) != (int)len))
		return weft__refuse(WEFT__REFUSAL_PROTOCOL, "cannot accept a TLS flight of %zu bytes", len);
	result = SSL_do_handshake(tls->ssl);
	if (tls->refusal)
		return tls->refusal;
	if (result <= 0 && SSL_get_error(tls->ssl, result) != SSL_ERROR_WANT_READ) {
		weft__openssl_error(WEFT_EPROTO, "the TLS handshake failed");
		return WEFT__REFUSAL_PROTOCOL;
	}
	if (BIO_pending(SSL_get_wbio(tls->ssl)) > WEFT__SECURE_FLIGHT_MAX)
		return weft__refuse(WEFT__REFUSAL_PROTOCOL,
				    "the certificates in %s exceed %d bytes; keep only our chain",
				    tls->snapshot->source.origin[WEFT__PART_CERT], WEFT__SECURE_FLIGHT_MAX);
	if (result > 0 && (!tls->verified || !tls->snapshot->keys != !SSL_session_reused(tls->ssl)))
		return weft__refuse(WEFT__REFUSAL_PROTOCOL, "the peer finished the TLS handshake without credentials");
	if (result > 0 && !(tls->aead = weft__negotiate_result(tls->ssl, tls->policy)))
		return weft__refuse(WEFT__REFUSAL_PROTOCOL, "the peer chose a cipher that we did not offer");
	tls->done = result > 0;
	return WEFT__REFUSAL_NONE;
}

int weft__tls_step(struct weft__tls *tls, const void *data, size_t len, struct iovec *flight)
{
	BIO *output = SSL_get_wbio(tls->ssl);

	*flight = (struct iovec){0};
	if (!tls->done && !tls->refusal) {
		weft__secret_begin();
		(void)BIO_reset(output);
		tls->refusal = advance(tls, data, len);
		if (!tls->refusal)
			flight->iov_len = (size_t)BIO_get_mem_data(output, &flight->iov_base);
		ERR_clear_error();
		weft__secret_end(0);
	}
	return tls->refusal ? -(int)tls->refusal : tls->done;
}

enum weft__refusal weft__tls_self_test(struct weft__snapshot *snapshot)
{
	struct weft__tls *side[2] = {NULL, NULL};
	struct iovec flight = {0};
	int result = 0;

	for (unsigned int i = 0; i < 2 && result == 0; i++) {
		atomic_fetch_add_explicit(&snapshot->references, 1, memory_order_relaxed);
		if (open_session(snapshot, &(struct weft__tls_opts){.server = i}, &side[i]) < 0)
			result = -WEFT__REFUSAL_PROTOCOL;
	}
	for (unsigned int i = 0; i < 4 && result >= 0; i++)
		result = weft__tls_step(side[i % 2], flight.iov_base, flight.iov_len, &flight);
	weft__tls_close(side[0]);
	weft__tls_close(side[1]);
	return result < 0 ? (enum weft__refusal)(-result) : WEFT__REFUSAL_NONE;
}

/* ---- results ---- */

int weft__tls_export(struct weft__tls *tls, const char *label, const void *context, size_t context_len, void *out,
		     size_t len)
{
	WEFT_ASSERT(tls->done || (!tls->peer.server && tls->refusal == WEFT__REFUSAL_REVOKED));
	weft__secret_begin();
	if (SSL_export_keying_material(tls->ssl, out, len, label, strlen(label), context, context_len, 1) <= 0)
		return weft__secret_end(weft__openssl_error(WEFT_ENOMEM, "cannot export keys from TLS"));
	return weft__secret_end(0);
}

int weft__tls_cipher(struct weft__tls *tls, const char *label, const void *context, size_t context_len,
		     struct weft__cipher **out)
{
	uint8_t material[WEFT__SECURE_MATERIAL_BYTES];
	int result;

	weft__secret_begin();
	result = weft__tls_export(tls, label, context, context_len, material, sizeof material);
	if (result == 0)
		result = weft__aead_open(tls->aead, material, WEFT__CIPHER_BEST, out);
	explicit_bzero(material, sizeof material);
	return weft__secret_end(result);
}

enum weft__aead weft__tls_aead(const struct weft__tls *tls)
{
	WEFT_ASSERT(tls->done);
	return tls->aead;
}

int weft__tls_identity(struct weft__tls *tls, struct weft__identity **out)
{
	struct weft__peer *peer = malloc(sizeof *peer);

	WEFT_ASSERT(tls->done);
	if (peer) {
		*peer = tls->peer;
		peer->chain = tls->peer.chain ? X509_chain_up_ref(tls->peer.chain) : NULL;
	}
	if (!peer || !peer->chain != !tls->peer.chain) {
		free(peer);
		return weft_set_error(WEFT_ENOMEM, "no memory for a peer's identity");
	}
	*out = &peer->identity;
	return 0;
}
