/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Credentials that a member gives its local programs. They are VERSION and then the text of each part, all terminated by
 * a zero byte; a part that is missing is empty. The member's own key is never among them.
 */
#include "secure/module.h"

#include <openssl/pem.h>
#include <string.h>
#include <weft/errors.h>

#define VERSION "weft credentials 1"

static int pack(const char *const text[WEFT__PARTS], struct iovec *out)
{
	size_t len = sizeof VERSION;
	char *packed, *at;

	for (unsigned int part = 0; part < WEFT__PARTS; part++)
		len += (text[part] ? strlen(text[part]) : 0) + 1;
	packed = weft__secret_alloc(len);
	if (!packed)
		return -WEFT_ENOMEM;
	at = stpcpy(packed, VERSION);
	for (unsigned int part = 0; part < WEFT__PARTS; part++)
		at = stpcpy(at + 1, text[part] ? text[part] : "");
	*out = (struct iovec){packed, len};
	return 0;
}

int weft__delegated_read(const void *delegated, size_t len, struct weft__credentials_text *out)
{
	const char *at = delegated, *end = at + len;
	unsigned int part = 0;

	if (len < sizeof VERSION || memcmp(at, VERSION, sizeof VERSION) != 0)
		return weft_set_error(WEFT_EVERSION,
				      "the credentials from weftd have an unknown format; upgrade libweft");
	for (at += sizeof VERSION; part < WEFT__PARTS && memchr(at, 0, (size_t)(end - at)); part++) {
		size_t bytes = strlen(at) + 1;

		snprintf(out->origin[part], sizeof out->origin[part], "the credentials from weftd");
		if (bytes > 1) {
			out->text[part] = weft__secret_alloc(bytes);
			if (!out->text[part])
				return -WEFT_ENOMEM;
			memcpy(out->text[part], at, bytes);
		}
		at += bytes;
	}
	if (part < WEFT__PARTS ||
	    !(out->text[WEFT__PART_KEYS] ||
	      (out->text[WEFT__PART_CA] && out->text[WEFT__PART_CERT] && out->text[WEFT__PART_KEY])))
		return weft_set_error(WEFT_EPROTO, "the credentials from weftd are incomplete");
	return 0;
}

static int delegate_keys(const struct weft__snapshot *snapshot, struct iovec *out)
{
	char *keys = weft__keys_for_applications(snapshot->keys);
	int result = keys ? pack((const char *[WEFT__PARTS]){[WEFT__PART_KEYS] = keys}, out) : -WEFT_ENOMEM;

	weft__secret_free(keys);
	return result;
}

/* A proxy certificate (RFC 3820) needs no CA, and expires and is revoked together with the member's. */
static int issue_proxy(const struct weft__snapshot *snapshot, X509 **proxy, EVP_PKEY **key)
{
	static const char *const extensions[] = {"keyUsage", "critical,digitalSignature", "proxyCertInfo",
						 "critical,language:id-ppl-independent,pathlen:0", NULL};
	X509 *own = sk_X509_value(snapshot->chain, 0);
	X509_NAME *subject = X509_NAME_dup(X509_get_subject_name(own));
	const struct weft__certificate_request request = {
		subject, own,  snapshot->private_key, X509_get0_notBefore(own), X509_get0_notAfter(own), extensions,
		NULL,    NULL,
	};
	int result;

	if (subject &&
	    X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, (const uint8_t *)"application", -1, -1, 0))
		result = weft__certificate_issue(&request, proxy, key);
	else
		result = weft__openssl_error(WEFT_ENOMEM, "cannot make a proxy certificate");
	X509_NAME_free(subject);
	return result;
}

/* Written anew and not copied from the files, in which a site may keep the private key beside the certificates. */
static bool write_part(BIO *pem, const struct weft__snapshot *snapshot, enum weft__part part, X509 *proxy,
		       EVP_PKEY *key)
{
	STACK_OF(X509_OBJECT) *trusted = X509_STORE_get0_objects(snapshot->store);
	bool done = true;

	if (part == WEFT__PART_KEY)
		return PEM_write_bio_PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL);
	if (part == WEFT__PART_CERT) {
		done = PEM_write_bio_X509(pem, proxy);
		for (int i = 0; done && i < sk_X509_num(snapshot->chain); i++)
			done = PEM_write_bio_X509(pem, sk_X509_value(snapshot->chain, i));
	}
	for (int i = 0; done && part == WEFT__PART_CRL && i < sk_X509_CRL_num(snapshot->crls); i++)
		done = PEM_write_bio_X509_CRL(pem, sk_X509_CRL_value(snapshot->crls, i));
	X509_STORE_lock(snapshot->store); /* a lookup sorts the objects */
	for (int i = 0; done && i < sk_X509_OBJECT_num(trusted); i++) {
		const X509_OBJECT *object = sk_X509_OBJECT_value(trusted, i);

		if (part == WEFT__PART_CA && X509_OBJECT_get0_X509(object))
			done = PEM_write_bio_X509(pem, X509_OBJECT_get0_X509(object));
	}
	X509_STORE_unlock(snapshot->store);
	return done;
}

static int delegate_certificate(const struct weft__snapshot *snapshot, struct iovec *out)
{
	const char *text[WEFT__PARTS] = {NULL};
	BIO *pem[WEFT__PARTS] = {NULL};
	EVP_PKEY *key = NULL;
	X509 *proxy = NULL;
	int result = issue_proxy(snapshot, &proxy, &key);

	for (enum weft__part part = WEFT__PART_CA; part < WEFT__PARTS && result == 0; part++) {
		pem[part] = BIO_new(part == WEFT__PART_KEY ? BIO_s_secmem() : BIO_s_mem());
		if (pem[part] && write_part(pem[part], snapshot, part, proxy, key) && BIO_write(pem[part], "", 1) == 1)
			BIO_get_mem_data(pem[part], &text[part]);
		else
			result = weft__openssl_error(WEFT_ENOMEM, "cannot write credentials for a local program");
	}
	if (result == 0)
		result = pack(text, out);
	for (unsigned int part = 0; part < WEFT__PARTS; part++)
		BIO_free(pem[part]);
	X509_free(proxy);
	EVP_PKEY_free(key);
	return result;
}

int weft__delegate(struct weft__credentials *credentials, struct iovec *out)
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);
	int result;

	weft__secret_begin();
	if (!snapshot->member)
		result = weft_set_error(WEFT_EPERM, "only a member can delegate its credentials");
	else
		result = snapshot->keys ? delegate_keys(snapshot, out) : delegate_certificate(snapshot, out);
	weft__snapshot_release(snapshot);
	return weft__secret_end(result);
}
