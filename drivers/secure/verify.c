/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a peer is accepted, during its handshake and again after a reload, and says why not. */
#include "secure/module.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

enum weft__refusal weft__refuse(enum weft__refusal refusal, const char *format, ...)
{
	char text[WEFT_ERROR_BYTES];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);
	weft_set_error(WEFT_EACCES, "%s", text);
	return refusal;
}

const char *weft__explain(unsigned int refusal)
{
	switch (refusal) {
	case WEFT__REFUSAL_PROTOCOL:
		return "the TLS handshake failed at the peer; see its log";
	case WEFT__REFUSAL_MODE:
		return "the peer uses another security mode; give both sides the same --security";
	case WEFT__REFUSAL_WRONG_KEY:
		return "wrong key: the peer does not have our key; give both sides the same key file";
	case WEFT__REFUSAL_UNKNOWN_CA:
		return "unknown CA: the peer does not trust our certificate's issuer; add the CA to "
		       "its ca.crt, or the intermediate certificates to our tls.crt";
	case WEFT__REFUSAL_EXPIRED:
		return "the peer says that our certificate has expired; renew it, or check the clocks";
	case WEFT__REFUSAL_NOT_YET_VALID:
		return "the peer says that our certificate is not yet valid; check the clocks";
	case WEFT__REFUSAL_REVOKED:
		return "the peer says that our certificate is revoked; get a new one";
	case WEFT__REFUSAL_WRONG_NAME:
		return "wrong name: the peer says that our certificate is not for this node's name; "
		       "rename the node, or issue a certificate for its name";
	case WEFT__REFUSAL_BAD_CERTIFICATE:
		return "the peer cannot use our certificate; its log says why";
	case WEFT__REFUSAL_NOT_MEMBER:
		return "the peer accepts only members, and we have an application's credentials";
	default:
		return "the peer refused us for a reason that this version does not know; see its log";
	}
}

/* ---- shared keys ---- */

static const char *id_text(const uint8_t *id, char out[2 * WEFT__SECURE_KEY_ID_BYTES + 1])
{
	for (size_t i = 0; i < WEFT__SECURE_KEY_ID_BYTES; i++)
		snprintf(out + 2 * i, 3, "%02x", id[i]);
	return out;
}

void weft__key_identity(const struct weft__key *key, struct weft__identity *out)
{
	*out = (struct weft__identity){.member = key->member, .name = "key-"};
	id_text(key->id, out->name + strlen(out->name));
}

static enum weft__refusal verify_key(const struct weft__snapshot *snapshot, struct weft__peer *peer)
{
	const struct weft__key *key = weft__snapshot_key(snapshot, peer->key_id);
	char id[2 * WEFT__SECURE_KEY_ID_BYTES + 1];

	if (!key)
		return weft__refuse(
			WEFT__REFUSAL_WRONG_KEY,
			"wrong key: the peer uses key-%s, which is not in %s; give both sides the same key file",
			id_text(peer->key_id, id), snapshot->source.origin[WEFT__PART_KEYS]);
	if (key->member && !snapshot->member)
		return weft__refuse(WEFT__REFUSAL_WRONG_KEY,
				    "wrong key: the peer uses a member key, and we are an application");
	weft__key_identity(key, &peer->identity);
	return WEFT__REFUSAL_NONE;
}

/* ---- certificates ---- */

static bool is_proxy(X509 *certificate)
{
	return X509_get_extension_flags(certificate) & EXFLAG_PROXY;
}

void weft__chain_identity(const STACK_OF(X509) * chain, struct weft__identity *out)
{
	int i = 0;

	while (i + 1 < sk_X509_num(chain) && is_proxy(sk_X509_value(chain, i)))
		i++;
	weft__certificate_identity(sk_X509_value(chain, i), out);
	/* A proxy may have any node name, which an application must not be able to grant itself. */
	out->delegated = i > 0 && out->member;
	out->member = out->member && !is_proxy(sk_X509_value(chain, 0));
}

/*
 * Every CRL of the issuer counts, whatever its age or scope. OpenSSL's own check picks one, and refuses all peers if that names a
 * distribution point that their certificates lack, as step-ca's does. issuer is NULL if it is above the trusted CA.
 */
static bool is_revoked(const struct weft__snapshot *snapshot, X509 *certificate, const X509 *issuer)
{
	for (int i = 0; i < sk_X509_CRL_num(snapshot->crls); i++) {
		X509_CRL *crl = sk_X509_CRL_value(snapshot->crls, i);

		if (X509_CRL_get0_by_cert(crl, NULL, certificate) == 1 &&
		    (!issuer || X509_CRL_verify(crl, X509_get0_pubkey(issuer)) == 1))
			return true;
	}
	return false;
}

static bool passes_crls(const struct weft__snapshot *snapshot, X509_STORE_CTX *context)
{
	const STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(context);

	for (int i = 0; i < sk_X509_num(chain); i++) {
		if (!is_revoked(snapshot, sk_X509_value(chain, i), sk_X509_value(chain, i + 1)))
			continue;
		X509_STORE_CTX_set_current_cert(context, sk_X509_value(chain, i));
		X509_STORE_CTX_set_error(context, X509_V_ERR_CERT_REVOKED);
		return false;
	}
	return true;
}

static enum weft__refusal refuse_chain(const struct weft__snapshot *snapshot, X509_STORE_CTX *context, X509 *leaf)
{
	X509 *culprit = X509_STORE_CTX_get_current_cert(context) ? X509_STORE_CTX_get_current_cert(context) : leaf;
	int error = X509_STORE_CTX_get_error(context);
	char subject[128] = "", issuer[128] = "", when[32];

	X509_NAME_oneline(X509_get_subject_name(culprit), subject, sizeof subject);
	X509_NAME_oneline(X509_get_issuer_name(culprit), issuer, sizeof issuer);
	switch (error) {
	case X509_V_ERR_CERT_HAS_EXPIRED:
		return weft__refuse(WEFT__REFUSAL_EXPIRED, "certificate %s expired on %s; renew it", subject,
				    weft__time_text(X509_get0_notAfter(culprit), when));
	case X509_V_ERR_CERT_NOT_YET_VALID:
		return weft__refuse(WEFT__REFUSAL_NOT_YET_VALID,
				    "certificate %s is not yet valid: it starts on %s; check the clocks", subject,
				    weft__time_text(X509_get0_notBefore(culprit), when));
	case X509_V_ERR_CERT_REVOKED:
		return weft__refuse(WEFT__REFUSAL_REVOKED, "certificate %s is revoked by %s", subject,
				    sk_X509_CRL_num(snapshot->crls) > snapshot->file_crl_count
					    ? "the cluster's CRLs"
					    : snapshot->source.origin[WEFT__PART_CRL]);
	case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
	case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
	case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
	case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
	case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
	case X509_V_ERR_CERT_SIGNATURE_FAILURE:
		return weft__refuse(
			WEFT__REFUSAL_UNKNOWN_CA,
			"unknown CA: certificate %s is from %s, which is not in %s; add it there if you trust it",
			subject, issuer, snapshot->source.origin[WEFT__PART_CA]);
	default:
		return weft__refuse(WEFT__REFUSAL_BAD_CERTIFICATE, "certificate %s cannot be used: %s%s", subject,
				    X509_verify_cert_error_string(error),
				    error == X509_V_ERR_INVALID_PURPOSE ? "; it needs serverAuth and clientAuth" : "");
	}
}

static enum weft__refusal verify_chain(const struct weft__snapshot *snapshot, struct weft__peer *peer)
{
	X509_STORE_CTX *context = X509_STORE_CTX_new();
	X509 *leaf = sk_X509_value(peer->chain, 0);
	enum weft__refusal refusal = WEFT__REFUSAL_NONE;

	if (!context || !X509_STORE_CTX_init(context, snapshot->store, leaf, peer->chain) ||
	    !X509_STORE_CTX_set_default(context, peer->server ? "ssl_server" : "ssl_client")) {
		X509_STORE_CTX_free(context);
		return weft__refuse(WEFT__REFUSAL_PROTOCOL, "no memory to verify a certificate");
	}
	if (X509_verify_cert(context) <= 0 || !passes_crls(snapshot, context))
		refusal = refuse_chain(snapshot, context, leaf);
	else
		weft__chain_identity(X509_STORE_CTX_get0_chain(context), &peer->identity);
	if (!refusal && is_proxy(leaf) && !peer->identity.delegated)
		refusal = weft__refuse(WEFT__REFUSAL_BAD_CERTIFICATE,
				       "the proxy certificate is from \"%s\", which is not a member",
				       peer->identity.name);
	X509_STORE_CTX_free(context);
	return refusal;
}

/* ---- both ---- */

enum weft__refusal weft__verify(const struct weft__snapshot *snapshot, struct weft__peer *peer)
{
	enum weft__refusal refusal;

	if (!snapshot->keys == !peer->chain)
		return weft__refuse(WEFT__REFUSAL_MODE, "%s", weft__explain(WEFT__REFUSAL_MODE));
	refusal = snapshot->keys ? verify_key(snapshot, peer) : verify_chain(snapshot, peer);
	if (!refusal && snapshot->member && !peer->identity.member)
		return weft__refuse(WEFT__REFUSAL_NOT_MEMBER, "\"%s\" has an application's credentials, not a member's",
				    peer->identity.name);
	return refusal;
}

enum weft__refusal weft__recheck(struct weft__credentials *credentials, const struct weft__identity *identity)
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);
	struct weft__peer peer = *(const struct weft__peer *)identity;
	enum weft__refusal refusal = weft__verify(snapshot, &peer);

	ERR_clear_error();
	weft__snapshot_release(snapshot);
	return refusal;
}

enum weft__refusal weft__check_name(const struct weft__identity *identity, const char *name)
{
	const struct weft__peer *peer = (const struct weft__peer *)identity;

	if (!identity->certificate || identity->delegated)
		return WEFT__REFUSAL_NONE;
	/* To OpenSSL, a leading dot means any subdomain. */
	if (name[0] && name[0] != '.' &&
	    X509_check_host(sk_X509_value(peer->chain, 0), name, 0, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, NULL) == 1)
		return WEFT__REFUSAL_NONE;
	return weft__refuse(WEFT__REFUSAL_WRONG_NAME,
			    "wrong name: node \"%.80s\" has a certificate for \"%s\"; rename the node, or issue a "
			    "certificate for its name",
			    name, identity->name);
}

void weft__identity_close(struct weft__identity *identity)
{
	if (identity)
		sk_X509_pop_free(((struct weft__peer *)identity)->chain, X509_free);
	free(identity);
}
