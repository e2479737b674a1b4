/* SPDX-License-Identifier: Apache-2.0 */
/* Checks of the files in WEFT_KEY_FILE and WEFT_TLS_DIR. */
#include "doctor/checks.h"

#include <openssl/x509v3.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <weft/errors.h>
#include <weft/node.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

#define CHAIN_MAX 16

static bool failed(struct finding *out, int result)
{
	if (result < 0) {
		measured(out, "%s", weft_last_error());
		fix(out, "correct the file, or make another with `weft pki`");
		worsen(out, SEVERITY_FAIL);
	}
	return result < 0;
}

/* Root may let one group read a key; for any other owner, the group is somebody else. */
static void check_secret(const char *path, bool shared, struct finding *out)
{
	struct weft__key_file keys;
	struct stat status;
	EVP_PKEY *key = NULL;
	char *text = NULL;
	int result = weft__file_read(path, &text);

	needed(out, "a valid key that other users can neither read nor change");
	if (result == 0)
		result = shared ? weft__keys_parse(text, path, &keys) : weft__pem_private_key(text, path, &key);
	weft__secret_free(text);
	EVP_PKEY_free(key);
	if (failed(out, result) || stat(path, &status) < 0)
		return;
	measured(out, "%s has mode %04o", path, status.st_mode & 07777);
	if (status.st_mode & (S_IROTH | S_IWOTH | S_IWGRP | (status.st_uid ? S_IRGRP : 0))) {
		measured(out, ", so other users have access");
		fix(out, "chmod 600 %s; replace the key if others may have read it", path);
		worsen(out, SEVERITY_WARN);
	}
}

static void key_file(const struct machine *machine, struct finding *out)
{
	(void)machine;
	check_secret(getenv("WEFT_KEY_FILE"), true, out);
}

static void tls_key(const struct machine *machine, struct finding *out)
{
	char path[PATH_MAX];

	(void)machine;
	weft__file_of_part(getenv("WEFT_TLS_DIR"), WEFT__PART_KEY, path);
	check_secret(path, false, out);
}

/* Reads into the list that is not NULL. */
static int read_part(enum weft__part part, STACK_OF(X509) * *certificates, STACK_OF(X509_CRL) * *crls)
{
	char path[PATH_MAX], *text = NULL;
	int result;

	if (!weft__file_of_part(getenv("WEFT_TLS_DIR"), part, path) && crls)
		return 0;
	result = weft__file_read(path, &text);
	if (result == 0)
		result = crls ? weft__pem_crls(text, path, crls) : weft__pem_certificates(text, path, certificates);
	weft__secret_free(text);
	return result;
}

static void check_dates(X509 *certificate, bool own, struct finding *out)
{
	const ASN1_TIME *start = X509_get0_notBefore(certificate), *end = X509_get0_notAfter(certificate);
	long left = weft__seconds_between(NULL, end);
	bool soon = weft__certificate_expires_soon(certificate);
	bool early = weft__seconds_between(NULL, start) > 0;
	struct weft__identity identity;
	char when[32];

	if (!own && !soon && !early)
		return;
	weft__certificate_identity(certificate, &identity);
	measured(out, "%s \"%.64s\" %s %s",
		 !own              ? "; CA"
		 : identity.member ? "member"
				   : "application",
		 identity.name,
		 early      ? "is not valid before"
		 : left > 0 ? "expires on"
			    : "expired on",
		 weft__time_text(early ? start : end, when));
	if (early)
		fix(out, "check this host's clock");
	else if (soon)
		fix(out, own ? "renew the certificate (weft pki issue); nodes need no restart"
			     : "move to a new CA; see docs/operate/security.md");
	if (early || soon)
		worsen(out, early || left <= 0 ? SEVERITY_FAIL : SEVERITY_WARN);
}

static void check_revocation(X509 *certificate, const STACK_OF(X509_CRL) * crls, struct finding *out)
{
	for (int i = 0; i < sk_X509_CRL_num(crls); i++) {
		X509_CRL *crl = sk_X509_CRL_value(crls, i);
		const ASN1_TIME *next = X509_CRL_get0_nextUpdate(crl);
		X509_REVOKED *entry;
		char when[32];

		if (X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_issuer_name(certificate)) != 0)
			continue;
		if (X509_CRL_get0_by_cert(crl, &entry, certificate) == 1) {
			measured(out, "; revoked");
			fix(out, "get a new certificate (weft pki issue)");
			worsen(out, SEVERITY_FAIL);
		} else if (next && weft__seconds_between(NULL, next) < 0 && out->severity == SEVERITY_OK) {
			measured(out, "; the CRL is outdated since %s", weft__time_text(next, when));
			fix(out, "copy the CA's current CRL to ca.crl");
			worsen(out, SEVERITY_WARN);
		}
	}
}

/* Only our own chain: a site's bundle may hold CAs that no longer matter. */
static void check_chain(const STACK_OF(X509) * chain, const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls,
			struct finding *out)
{
	X509 *at = sk_X509_value(chain, 0);
	bool trusted = false;

	for (unsigned int depth = 0; at && depth < CHAIN_MAX; depth++) {
		X509 *issuer = weft__issuer_in(cas, at);

		trusted = trusted || issuer;
		issuer = issuer ? issuer : weft__issuer_in(chain, at);
		check_dates(at, depth == 0, out);
		check_revocation(at, crls, out);
		at = issuer && X509_cmp(issuer, at) != 0 ? issuer : NULL;
	}
	if (!trusted) {
		measured(out, "; its issuer is not in ca.crt");
		fix(out, "add the CA to ca.crt, or the intermediate certificates to tls.crt");
		worsen(out, SEVERITY_FAIL);
	}
}

/* What a node finds when it loads the files: a key that does not match, a weak signature, a wrong key usage. */
static void check_usable(struct finding *out)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.security = "tls";
	if (weft_security_check(&opts) == 0)
		return;
	measured(out, "; %s", weft_last_error());
	fix(out, "get a new key and certificate; docs/operate/security.md lists the requirements");
	worsen(out, SEVERITY_FAIL);
}

static void tls_certificate(const struct machine *machine, struct finding *out)
{
	STACK_OF(X509) *chain = NULL, *cas = NULL;
	STACK_OF(X509_CRL) *crls = NULL;

	(void)machine;
	needed(out, "a certificate from a CA in ca.crt that is valid, not revoked, and not about to expire");
	if (!failed(out, read_part(WEFT__PART_CERT, &chain, NULL)) &&
	    !failed(out, read_part(WEFT__PART_CA, &cas, NULL)) && !failed(out, read_part(WEFT__PART_CRL, NULL, &crls)))
		check_chain(chain, cas, crls, out);
	if (out->severity != SEVERITY_FAIL)
		check_usable(out);
	sk_X509_CRL_pop_free(crls, X509_CRL_free);
	sk_X509_pop_free(cas, X509_free);
	sk_X509_pop_free(chain, X509_free);
}

const struct check key_file_checks[] = {
	{"key-file", true, key_file},
	{NULL, false, NULL},
};

const struct check tls_dir_checks[] = {
	{"tls-key", true, tls_key},
	{"tls-certificate", true, tls_certificate},
	{NULL, false, NULL},
};
