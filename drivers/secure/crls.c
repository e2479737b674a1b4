/* SPDX-License-Identifier: Apache-2.0 */
/* CRLs that nodes pass on to each other. Only their signatures are trusted, not who sends them. */
#include "secure/module.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

static bool is_signed(X509_CRL *crl, const STACK_OF(X509) * cas)
{
	for (int i = 0; i < sk_X509_num(cas); i++) {
		X509 *ca = sk_X509_value(cas, i);

		if (X509_check_ca(ca) && X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_subject_name(ca)) == 0 &&
		    X509_CRL_verify(crl, X509_get0_pubkey(ca)) == 1)
			return true;
	}
	return false;
}

static const ASN1_OCTET_STRING *extension_of(const X509_CRL *crl, int nid)
{
	return X509_EXTENSION_get_data(X509_CRL_get_ext(crl, X509_CRL_get_ext_by_NID(crl, nid, -1)));
}

static bool have_same_extension(const X509_CRL *a, const X509_CRL *b, int nid)
{
	const ASN1_OCTET_STRING *of_a = extension_of(a, nid), *of_b = extension_of(b, nid);

	return of_a && of_b ? ASN1_OCTET_STRING_cmp(of_a, of_b) == 0 : of_a == of_b;
}

/* RFC 5280, 5. The key tells apart two CAs with one name, as during a rotation. */
static bool have_same_scope(X509_CRL *a, X509_CRL *b, const STACK_OF(X509) * cas)
{
	if (X509_CRL_cmp(a, b) != 0 || !have_same_extension(a, b, NID_issuing_distribution_point) ||
	    !extension_of(a, NID_delta_crl) != !extension_of(b, NID_delta_crl))
		return false;
	for (int i = 0; i < sk_X509_num(cas); i++) {
		EVP_PKEY *key = X509_get0_pubkey(sk_X509_value(cas, i));

		if (X509_CRL_verify(a, key) == 1)
			return X509_CRL_verify(b, key) == 1;
	}
	return false;
}

/* Times have whole seconds, and numbers are optional. */
static bool is_newer(X509_CRL *a, X509_CRL *b)
{
	ASN1_INTEGER *number_a = X509_CRL_get_ext_d2i(a, NID_crl_number, NULL, NULL);
	ASN1_INTEGER *number_b = X509_CRL_get_ext_d2i(b, NID_crl_number, NULL, NULL);
	int order = number_a && number_b ? ASN1_INTEGER_cmp(number_a, number_b) : 0;

	ASN1_INTEGER_free(number_a);
	ASN1_INTEGER_free(number_b);
	order = order ?: ASN1_TIME_compare(X509_CRL_get0_lastUpdate(a), X509_CRL_get0_lastUpdate(b));
	order = order ?: sk_X509_REVOKED_num(X509_CRL_get_REVOKED(a)) - sk_X509_REVOKED_num(X509_CRL_get_REVOKED(b));
	return order > 0;
}

bool weft__crl_is_news(const struct weft__snapshot *snapshot, X509_CRL *crl)
{
	for (int i = 0; i < sk_X509_CRL_num(snapshot->crls); i++) {
		X509_CRL *known = sk_X509_CRL_value(snapshot->crls, i);

		if (!is_newer(crl, known) && have_same_scope(crl, known, snapshot->cas))
			return false;
	}
	return is_signed(crl, snapshot->cas);
}

bool weft__crl_merge(const struct weft__snapshot *snapshot, STACK_OF(X509_CRL) * all, X509_CRL *crl)
{
	for (int i = sk_X509_CRL_num(all); i-- > 0;) {
		X509_CRL *known = sk_X509_CRL_value(all, i);

		if (!have_same_scope(crl, known, snapshot->cas))
			continue;
		if (!is_newer(crl, known))
			return true;
		X509_CRL_free(sk_X509_CRL_delete(all, i));
	}
	return sk_X509_CRL_push(all, crl) && X509_CRL_up_ref(crl);
}

int weft__crls_export(struct weft__credentials *credentials, struct iovec *out)
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);
	BIO *pem = BIO_new(BIO_s_mem());
	char *text = NULL, *copy = NULL;
	bool done = pem;

	for (int i = 0; done && i < sk_X509_CRL_num(snapshot->crls); i++)
		done = PEM_write_bio_X509_CRL(pem, sk_X509_CRL_value(snapshot->crls, i));
	if (done && BIO_write(pem, "", 1) == 1 && BIO_get_mem_data(pem, &text) > 0)
		copy = strdup(text);
	BIO_free(pem);
	weft__snapshot_release(snapshot);
	if (!copy)
		return weft__openssl_error(WEFT_ENOMEM, "cannot write the CRLs");
	*out = (struct iovec){copy, strlen(copy)};
	return 0;
}
