/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the text of credentials into what handshakes need, and checks that it works. */
#include "secure/module.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

void weft__credentials_text_clear(struct weft__credentials_text *source)
{
	for (unsigned int part = 0; part < WEFT__PARTS; part++) {
		weft__secret_free(source->text[part]);
		source->text[part] = NULL;
	}
}

const struct weft__key *weft__snapshot_key(const struct weft__snapshot *snapshot, const uint8_t *id)
{
	for (unsigned int i = 0; snapshot->keys && i < snapshot->keys->count; i++) {
		const struct weft__key *key = &snapshot->keys->key[i];

		if (id ? memcmp(key->id, id, sizeof key->id) == 0 : key->member == snapshot->member)
			return key;
	}
	return NULL;
}

static int load_keys(struct weft__snapshot *snapshot)
{
	const char *origin = snapshot->source.origin[WEFT__PART_KEYS];
	const struct weft__key *first;
	int result;

	snapshot->keys = weft__secret_alloc(sizeof *snapshot->keys);
	if (!snapshot->keys)
		return -WEFT_ENOMEM;
	result = weft__keys_parse(snapshot->source.text[WEFT__PART_KEYS], origin, snapshot->keys);
	if (result < 0)
		return result;
	first = weft__snapshot_key(snapshot, NULL);
	if (!first)
		return weft_set_error(WEFT_EACCES,
				      "%s has an application's credentials, not a member's; use the cluster's key file",
				      origin);
	weft__key_identity(first, &snapshot->own);
	return 0;
}

static int load_cas(struct weft__snapshot *snapshot)
{
	unsigned long flags = X509_V_FLAG_ALLOW_PROXY_CERTS;
	STACK_OF(X509) *all = NULL;
	int result = weft__pem_certificates(snapshot->source.text[WEFT__PART_CA],
					    snapshot->source.origin[WEFT__PART_CA], &all);

	for (int i = 0; result == 0 && i < sk_X509_num(all); i++) {
		if (!X509_STORE_add_cert(snapshot->store, sk_X509_value(all, i)))
			result = weft__openssl_error(WEFT_ENOMEM, snapshot->source.origin[WEFT__PART_CA]);
		/* An intermediate CA can be trusted without its root. Otherwise chains go on to the root, and its CRL. */
		if (!weft__issuer_in(all, sk_X509_value(all, i)))
			flags |= X509_V_FLAG_PARTIAL_CHAIN;
	}
	sk_X509_pop_free(all, X509_free);
	X509_STORE_set_flags(snapshot->store, flags);
	X509_VERIFY_PARAM_set_auth_level(X509_STORE_get0_param(snapshot->store),
					 SSL_CTX_get_security_level(snapshot->context));
	return result;
}

/* A CRL with a bad signature would revoke nothing, unnoticed. Those of unknown CAs are checked when they list a peer. */
static bool is_forged(X509_CRL *crl, const STACK_OF(X509) * cas)
{
	AUTHORITY_KEYID *key_id = X509_CRL_get_ext_d2i(crl, NID_authority_key_identifier, NULL, NULL);
	bool has_issuer = false, is_signed = false;

	for (int i = 0; !is_signed && i < sk_X509_num(cas); i++) {
		X509 *ca = sk_X509_value(cas, i);

		if (X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_subject_name(ca)) != 0 ||
		    X509_check_akid(ca, key_id) != X509_V_OK)
			continue;
		has_issuer = true;
		is_signed = X509_CRL_verify(crl, X509_get0_pubkey(ca)) == 1;
	}
	AUTHORITY_KEYID_free(key_id);
	return has_issuer && !is_signed;
}

static int load_crls(struct weft__snapshot *snapshot, const STACK_OF(X509) * cas)
{
	const char *origin = snapshot->source.origin[WEFT__PART_CRL];
	int result = weft__pem_crls(snapshot->source.text[WEFT__PART_CRL], origin, &snapshot->crls);

	for (int i = 0; result == 0 && i < sk_X509_CRL_num(snapshot->crls); i++)
		if (is_forged(sk_X509_CRL_value(snapshot->crls, i), cas))
			result = weft_set_error(WEFT_EINVAL, "%s: CRL %d is not signed by its CA; copy it again",
						origin, i + 1);
	return result;
}

static int add_imported_crls(struct weft__snapshot *snapshot)
{
	const STACK_OF(X509_CRL) *imported = snapshot->source.imported;

	snapshot->source.imported = NULL;
	snapshot->crls = snapshot->crls ?: sk_X509_CRL_new_null();
	snapshot->file_crl_count = sk_X509_CRL_num(snapshot->crls);
	for (int i = 0; i < sk_X509_CRL_num(imported); i++) {
		X509_CRL *crl = sk_X509_CRL_value(imported, i);

		if (weft__crl_is_news(snapshot, crl) &&
		    !(sk_X509_CRL_push(snapshot->crls, crl) && X509_CRL_up_ref(crl)))
			return weft_set_error(WEFT_ENOMEM, "no memory for a CRL");
	}
	return 0;
}

/* Only our own chain: a site's bundle may hold CAs that no longer matter. A tie goes to the CA, since a renewal cannot outlast it. */
static X509 *first_to_expire(X509 *own, const STACK_OF(X509) * cas)
{
	X509 *first = own, *at = own;

	for (int i = 0; i < sk_X509_num(cas) && (at = weft__issuer_in(cas, at)); i++)
		if (ASN1_TIME_compare(X509_get0_notAfter(at), X509_get0_notAfter(first)) <= 0)
			first = at;
	return first;
}

static int load_validity(struct weft__snapshot *snapshot)
{
	STACK_OF(X509) *cas = snapshot->cas = X509_STORE_get1_all_certs(snapshot->store);
	int result = 0;

	if (!cas || !X509_add_certs(cas, snapshot->chain, X509_ADD_FLAG_UP_REF))
		result = weft__openssl_error(WEFT_ENOMEM, snapshot->source.origin[WEFT__PART_CA]);
	snapshot->first_to_expire = first_to_expire(sk_X509_value(snapshot->chain, 0), cas);
	if (result == 0 && snapshot->source.text[WEFT__PART_CRL])
		result = load_crls(snapshot, cas);
	return result ?: add_imported_crls(snapshot);
}

static int load_own_certificate(struct weft__snapshot *snapshot)
{
	const struct weft__credentials_text *source = &snapshot->source;
	const char *origin = source->origin[WEFT__PART_CERT];
	int result = weft__pem_certificates(source->text[WEFT__PART_CERT], origin, &snapshot->chain);
	bool done;

	if (result == 0)
		result = weft__pem_private_key(source->text[WEFT__PART_KEY], source->origin[WEFT__PART_KEY],
					       &snapshot->private_key);
	if (result < 0)
		return result;
	if (!X509_check_private_key(sk_X509_value(snapshot->chain, 0), snapshot->private_key))
		return weft_set_error(WEFT_EINVAL, "%s is not the key of the first certificate in %s",
				      source->origin[WEFT__PART_KEY], origin);
	done = SSL_CTX_use_certificate(snapshot->context, sk_X509_value(snapshot->chain, 0)) &&
	       SSL_CTX_use_PrivateKey(snapshot->context, snapshot->private_key);
	/* Peers have the root already, and parsing a certificate is the slowest part of a handshake. */
	for (int i = 1; done && i < sk_X509_num(snapshot->chain); i++)
		if (X509_self_signed(sk_X509_value(snapshot->chain, i), 0) != 1)
			done = SSL_CTX_add1_chain_cert(snapshot->context, sk_X509_value(snapshot->chain, i));
	if (!done)
		return weft__openssl_error(WEFT_EINVAL, origin);
	weft__chain_identity(snapshot->chain, &snapshot->own);
	if (snapshot->member && !snapshot->own.member)
		return weft_set_error(WEFT_EACCES,
				      "%s has an application's credentials, not a member's: its subject lacks "
				      "OU=" WEFT__MEMBER_OU "; use `weft pki issue --member`",
				      origin);
	return 0;
}

static int load(struct weft__snapshot *snapshot)
{
	ERR_clear_error();
	snapshot->context = weft__tls_context();
	snapshot->store = X509_STORE_new();
	if (!snapshot->context || !snapshot->store)
		return weft__openssl_error(WEFT_ENOTSUP, "cannot set up TLS 1.3");
	if (snapshot->source.text[WEFT__PART_KEYS])
		return load_keys(snapshot);
	return load_cas(snapshot) ?: load_own_certificate(snapshot) ?: load_validity(snapshot);
}

int weft__snapshot_open(struct weft__credentials_text *source, bool member, struct weft__snapshot **out)
{
	struct weft__snapshot *snapshot = calloc(1, sizeof *snapshot);
	int result;

	if (!snapshot) {
		weft__credentials_text_clear(source);
		return weft_set_error(WEFT_ENOMEM, "no memory for credentials");
	}
	atomic_init(&snapshot->references, 1);
	snapshot->source = *source;
	memset(source->text, 0, sizeof source->text);
	snapshot->member = member;
	result = load(snapshot);
	ERR_clear_error();
	if (result < 0) {
		weft__snapshot_release(snapshot);
		return result;
	}
	/* This also fills OpenSSL's caches, which the first peer would otherwise wait for. */
	snapshot->own_refusal = weft__tls_self_test(snapshot);
	*out = snapshot;
	return 0;
}

void weft__snapshot_release(struct weft__snapshot *snapshot)
{
	/* Pairs with the same operation in other threads, so that their use ends before the last one frees. */
	if (!snapshot || atomic_fetch_sub_explicit(&snapshot->references, 1, memory_order_acq_rel) > 1)
		return;
	SSL_CTX_free(snapshot->context);
	X509_STORE_free(snapshot->store);
	sk_X509_pop_free(snapshot->cas, X509_free);
	sk_X509_CRL_pop_free(snapshot->crls, X509_CRL_free);
	EVP_PKEY_free(snapshot->private_key);
	sk_X509_pop_free(snapshot->chain, X509_free);
	weft__secret_free(snapshot->keys);
	weft__credentials_text_clear(&snapshot->source);
	free(snapshot);
}
