/* SPDX-License-Identifier: Apache-2.0 */
/* Reads PEM, and makes certificates. */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>

int weft__openssl_error(int code, const char *what)
{
	const char *reason = ERR_reason_error_string(ERR_peek_error());

	ERR_clear_error();
	return weft_set_error(code, "%s: %s", what, reason ? reason : "OpenSSL gives no reason");
}

/* Without this, OpenSSL would prompt on the terminal. */
static int no_passphrase(char *buffer, int size, int writing, void *asked)
{
	(void)buffer, (void)size, (void)writing;
	if (asked)
		*(bool *)asked = true;
	return -1;
}

static int occurrences(const char *text, const char *part)
{
	int count = 0;

	for (; (text = strstr(text, part)); text++)
		count++;
	return count;
}

/*
 * After a loop that read `count` objects: did it stop at the end of the text, or at a damaged one? OpenSSL skips an
 * indented block without an error, which would lose a revocation. `present` counts every block.
 */
static int check_end(int count, int present, const char *origin, const char *what)
{
	unsigned long error = ERR_peek_last_error();

	ERR_clear_error();
	if (ERR_GET_LIB(error) != ERR_LIB_PEM || ERR_GET_REASON(error) != PEM_R_NO_START_LINE)
		return weft_set_error(WEFT_EINVAL, "%s: %s %d is damaged or incomplete", origin, what, count + 1);
	if (count < present)
		return weft_set_error(WEFT_EINVAL, "%s: a %s's BEGIN line is indented or damaged", origin, what);
	return count > 0 ? 0 : weft_set_error(WEFT_EINVAL, "%s has no %s in PEM format", origin, what);
}

int weft__pem_certificates(const char *text, const char *origin, STACK_OF(X509) * *out)
{
	STACK_OF(X509) *all = sk_X509_new_null();
	BIO *bio = BIO_new_mem_buf(text, -1);
	X509 *one = NULL;
	int result;

	while (all && bio && (one = PEM_read_bio_X509_AUX(bio, NULL, no_passphrase, NULL)) && sk_X509_push(all, one))
		;
	X509_free(one);
	BIO_free(bio);
	result = check_end(sk_X509_num(all), occurrences(text, "BEGIN CERTIFICATE-"), origin, "certificate");
	if (result < 0)
		sk_X509_pop_free(all, X509_free);
	else
		*out = all;
	return result;
}

int weft__pem_crls(const char *text, const char *origin, STACK_OF(X509_CRL) * *out)
{
	STACK_OF(X509_CRL) *all = sk_X509_CRL_new_null();
	BIO *bio = BIO_new_mem_buf(text, -1);
	X509_CRL *one = NULL;
	int result;

	while (all && bio && (one = PEM_read_bio_X509_CRL(bio, NULL, no_passphrase, NULL)) &&
	       sk_X509_CRL_push(all, one))
		;
	X509_CRL_free(one);
	BIO_free(bio);
	result = check_end(sk_X509_CRL_num(all), occurrences(text, "BEGIN X509 CRL-"), origin, "CRL");
	if (result < 0)
		sk_X509_CRL_pop_free(all, X509_CRL_free);
	else
		*out = all;
	return result;
}

int weft__pem_private_key(const char *text, const char *origin, EVP_PKEY **out)
{
	BIO *bio = BIO_new_mem_buf(text, -1);
	bool encrypted = false;
	EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, NULL, no_passphrase, &encrypted) : NULL;

	BIO_free(bio);
	ERR_clear_error();
	if (!key && encrypted)
		return weft_set_error(WEFT_EINVAL, "%s needs a passphrase; remove it with `openssl pkey`", origin);
	if (!key)
		return weft_set_error(WEFT_EINVAL, "%s has no complete private key in PEM format", origin);
	*out = key;
	return 0;
}

/* Names end up in logs and access rules, so anything but printable ASCII becomes a question mark. */
static void copy_name(const ASN1_STRING *from, char out[WEFT__SECURE_NAME_MAX + 1])
{
	unsigned char *text = NULL;
	int len = ASN1_STRING_to_UTF8(&text, from), i;

	for (i = 0; i < len && i < WEFT__SECURE_NAME_MAX; i++)
		out[i] = (char)(text[i] >= ' ' && text[i] <= '~' ? text[i] : '?');
	out[i] = '\0';
	OPENSSL_free(text);
}

void weft__certificate_identity(const X509 *certificate, struct weft__identity *out)
{
	GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
	const X509_NAME *subject = X509_get_subject_name(certificate);

	*out = (struct weft__identity){.certificate = true};
	for (int i = 0; i < sk_GENERAL_NAME_num(names) && !out->name[0]; i++)
		if (sk_GENERAL_NAME_value(names, i)->type == GEN_DNS)
			copy_name(sk_GENERAL_NAME_value(names, i)->d.dNSName, out->name);
	GENERAL_NAMES_free(names);
	for (int i = 0; i < X509_NAME_entry_count(subject); i++) {
		const X509_NAME_ENTRY *entry = X509_NAME_get_entry(subject, i);
		int type = OBJ_obj2nid(X509_NAME_ENTRY_get_object(entry));
		char value[sizeof out->name];

		copy_name(X509_NAME_ENTRY_get_data(entry), value);
		if (type == NID_organizationalUnitName && strcmp(value, WEFT__MEMBER_OU) == 0)
			out->member = true;
		if (type == NID_commonName && !out->name[0])
			memcpy(out->name, value, strlen(value) + 1);
	}
}

long weft__seconds_between(const ASN1_TIME *from, const ASN1_TIME *to)
{
	int days = 0, seconds = 0;

	ASN1_TIME_diff(&days, &seconds, from, to);
	return days * WEFT__DAY_S + seconds;
}

/* Short-lived certificates are usually renewed when a third of their time is left. */
bool weft__certificate_expires_soon(const X509 *certificate)
{
	const ASN1_TIME *end = X509_get0_notAfter(certificate);
	long left = weft__seconds_between(NULL, end);

	return left < 30 * WEFT__DAY_S && left < weft__seconds_between(X509_get0_notBefore(certificate), end) / 4;
}

X509 *weft__issuer_in(const STACK_OF(X509) * all, X509 *certificate)
{
	X509 *best = NULL;

	for (int i = 0; i < sk_X509_num(all); i++) {
		X509 *one = sk_X509_value(all, i);

		if (X509_check_issued(one, certificate) == X509_V_OK &&
		    (!best || weft__seconds_between(X509_get0_notAfter(best), X509_get0_notAfter(one)) > 0))
			best = one;
	}
	return best;
}

const char *weft__time_text(const ASN1_TIME *time, char out[32])
{
	struct tm parts;

	if (!time || !ASN1_TIME_to_tm(time, &parts) || !strftime(out, 32, "%Y-%m-%d %H:%M:%S UTC", &parts))
		return "an invalid time";
	return out;
}

static bool add_extensions(X509 *certificate, X509 *issuer, const char *const *extensions)
{
	CONF *empty = NCONF_new(NULL); /* proxyCertInfo insists on one */
	bool done = empty;
	X509V3_CTX context = {0};

	X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
	X509V3_set_nconf(&context, empty);
	for (; done && *extensions; extensions += 2) {
		X509_EXTENSION *extension = X509V3_EXT_nconf(empty, &context, extensions[0], extensions[1]);

		done = extension && X509_add_ext(certificate, extension, -1);
		X509_EXTENSION_free(extension);
	}
	NCONF_free(empty);
	return done;
}

int weft__certificate_issue(const struct weft__certificate_request *request, X509 **certificate, EVP_PKEY **key)
{
	EVP_PKEY *new_key = request->public_key ? NULL : EVP_EC_gen("P-256"),
		 *public_key = new_key ?: request->public_key;
	X509 *made = X509_new(), *issuer = request->issuer ? request->issuer : made;
	BIGNUM *serial = BN_new();
	bool done = public_key && made && serial && BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
		    BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(made)) &&
		    (!request->serial || X509_set_serialNumber(made, request->serial)) &&
		    X509_set_version(made, X509_VERSION_3) && X509_set_subject_name(made, request->subject) &&
		    X509_set_issuer_name(made, X509_get_subject_name(issuer)) &&
		    X509_set1_notBefore(made, request->not_before) && X509_set1_notAfter(made, request->not_after) &&
		    X509_set_pubkey(made, public_key) && add_extensions(made, issuer, request->extensions) &&
		    X509_sign(made, request->issuer ? request->issuer_key : new_key, NULL) > 0;

	BN_free(serial);
	if (!done) {
		X509_free(made);
		EVP_PKEY_free(new_key);
		return weft__openssl_error(WEFT_EINVAL, "cannot make a certificate");
	}
	*certificate = made;
	if (new_key)
		*key = new_key;
	return 0;
}
