/* SPDX-License-Identifier: Apache-2.0 */
/* A certificate authority in a directory: ca.key, ca.crt and ca.crl. The CRL is its only state. */
#include "pki/pki.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

#define CLOCK_SKEW_S 3600 /* certificates start this much earlier */

struct ca {
	int lock;
	STACK_OF(X509) * certificates; /* its own first */
	EVP_PKEY *key;
	STACK_OF(X509_CRL) * crls;
};

/* ---- files ---- */

static int cannot(const char *verb, const char *path)
{
	return weft_set_error(weft_error_from_errno(errno), "cannot %s %s: %s", verb, path, strerror(errno));
}

static const char *path_in(const char *directory, const char *name, char out[PATH_MAX])
{
	snprintf(out, PATH_MAX, "%s/%s", directory, name);
	return out;
}

static int make_directory(const char *path)
{
	char parent[PATH_MAX];

	for (const char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
		snprintf(parent, sizeof parent, "%.*s", (int)(slash - path), path);
		mkdir(parent, 0777); /* if this fails and matters, so does the last one */
	}
	return mkdir(path, 0777) < 0 && errno != EEXIST ? cannot("create", path) : 0;
}

/* Writes what is not NULL. A running node sees the old file or the new one, and keeps its access to it. */
static int write_pem(const char *path, EVP_PKEY *key, const STACK_OF(X509) * certificates,
		     const STACK_OF(X509_CRL) * crls)
{
	char temporary[PATH_MAX + 8];
	struct stat old;
	BIO *pem;
	bool done;
	int fd, result = 0;

	snprintf(temporary, sizeof temporary, "%s.XXXXXX", path);
	fd = mkostemp(temporary, O_CLOEXEC);
	if (fd < 0)
		return cannot("write", path);
	pem = BIO_new_fd(fd, BIO_NOCLOSE);
	if (stat(path, &old) == 0)
		done = fchown(fd, old.st_uid, old.st_gid) == 0 && fchmod(fd, old.st_mode & (key ? 0660 : 0666)) == 0;
	else
		done = fchmod(fd, key ? 0600 : 0644) == 0;
	done = done && pem && (!key || PEM_write_bio_PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL));
	for (int i = 0; done && i < sk_X509_num(certificates); i++)
		done = PEM_write_bio_X509(pem, sk_X509_value(certificates, i));
	for (int i = 0; done && i < sk_X509_CRL_num(crls); i++)
		done = PEM_write_bio_X509_CRL(pem, sk_X509_CRL_value(crls, i));
	if (!done || fsync(fd) < 0 || rename(temporary, path) < 0) {
		result = cannot("write", path);
		unlink(temporary);
	}
	BIO_free(pem);
	close(fd);
	return result;
}

/* Reads into the one that is not NULL. */
static int read_pem(const char *path, EVP_PKEY **key, STACK_OF(X509) * *certificates, STACK_OF(X509_CRL) * *crls)
{
	char *text;
	int result = weft__file_read(path, &text);

	if (result < 0)
		return result;
	if (key)
		result = weft__pem_private_key(text, path, key);
	else
		result = crls ? weft__pem_crls(text, path, crls) : weft__pem_certificates(text, path, certificates);
	weft__secret_free(text);
	return result;
}

/* ---- the CA ---- */

/* Two commands at once must not lose a revocation. */
static int ca_lock(const char *directory, struct ca *ca)
{
	*ca = (struct ca){.lock = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
	if (ca->lock < 0 && errno == ENOENT)
		return weft_set_error(WEFT_ENOENT, "there is no CA in %s; run `weft pki init`, or give --ca",
				      directory);
	return ca->lock < 0 || flock(ca->lock, LOCK_EX) < 0 ? cannot("lock", directory) : 0;
}

static int ca_open(const char *directory, struct ca *ca)
{
	char path[PATH_MAX];
	int result = ca_lock(directory, ca);

	if (result == 0)
		result = read_pem(path_in(directory, "ca.key", path), &ca->key, NULL, NULL);
	if (result == 0)
		result = read_pem(path_in(directory, "ca.crt", path), NULL, &ca->certificates, NULL);
	if (result == 0 && !X509_check_private_key(sk_X509_value(ca->certificates, 0), ca->key))
		result = weft_set_error(WEFT_EINVAL, "the first certificate in %s does not belong to ca.key", path);
	if (result == 0 && weft__file_of_part(directory, WEFT__PART_CRL, path))
		result = read_pem(path, NULL, NULL, &ca->crls);
	return result;
}

static int ca_close(struct ca *ca, int result)
{
	sk_X509_CRL_pop_free(ca->crls, X509_CRL_free);
	sk_X509_pop_free(ca->certificates, X509_free);
	EVP_PKEY_free(ca->key);
	if (ca->lock >= 0)
		close(ca->lock);
	return result;
}

/* Gives a key and a list with its certificate, which is self-signed if the CA has no key yet. */
static int issue(const struct ca *ca, const char *name, const struct pki *pki, const char *const *extensions,
		 STACK_OF(X509) * *out, EVP_PKEY **key)
{
	ASN1_TIME *start = X509_time_adj_ex(NULL, 0, -CLOCK_SKEW_S, NULL),
		  *end = X509_time_adj_ex(NULL, pki->days, 0, NULL);
	X509_NAME *subject = X509_NAME_new();
	struct weft__certificate_request request = {subject,   sk_X509_value(ca->certificates, 0), ca->key, start, end,
						    extensions};
	X509 *made = NULL;
	int result;

	if (request.issuer && end && ASN1_TIME_compare(end, X509_get0_notAfter(request.issuer)) > 0)
		request.not_after = X509_get0_notAfter(request.issuer);
	*out = sk_X509_new_reserve(NULL, 1);
	if (!start || !end || !subject || !*out ||
	    (pki->member &&
	     !X509_NAME_add_entry_by_txt(subject, "OU", MBSTRING_ASC, (const uint8_t *)WEFT__MEMBER_OU, -1, -1, 0)) ||
	    !X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, (const uint8_t *)name, -1, -1, 0))
		result = weft__openssl_error(WEFT_ENOMEM, "cannot make a certificate");
	else if (X509_cmp_current_time(request.not_after) <= 0)
		result = weft_set_error(WEFT_EEXPIRED, "the CA in %s has expired; create another with `weft pki init`",
					pki->ca);
	else
		result = weft__certificate_issue(&request, &made, key);
	if (result == 0)
		sk_X509_push(*out, made);
	X509_NAME_free(subject);
	ASN1_TIME_free(start);
	ASN1_TIME_free(end);
	return result;
}

/* The CA's own list among those in its file; a new one if there is none. */
static X509_CRL *own_crl(struct ca *ca)
{
	X509_CRL *crl;

	for (int i = 0; i < sk_X509_CRL_num(ca->crls); i++)
		if (X509_CRL_verify(sk_X509_CRL_value(ca->crls, i), ca->key) == 1)
			return sk_X509_CRL_value(ca->crls, i);
	ca->crls = ca->crls ? ca->crls : sk_X509_CRL_new_null();
	crl = X509_CRL_new();
	if (crl && ca->crls && X509_CRL_set_version(crl, X509_CRL_VERSION_2) &&
	    X509_CRL_set_issuer_name(crl, X509_get_subject_name(sk_X509_value(ca->certificates, 0))) &&
	    sk_X509_CRL_push(ca->crls, crl))
		return crl;
	X509_CRL_free(crl);
	return NULL;
}

/* Adds `revoked`, unless it is NULL or listed. The list is valid as long as the CA, so that nobody has to refresh it. */
static int write_crl(struct ca *ca, const char *directory, X509 *revoked)
{
	ASN1_TIME *now = X509_gmtime_adj(NULL, 0);
	X509_CRL *crl = own_crl(ca);
	X509_REVOKED *entry = NULL;
	bool done = now && crl;
	char path[PATH_MAX];

	if (done && revoked && !X509_CRL_get0_by_cert(crl, &entry, revoked)) {
		entry = X509_REVOKED_new();
		done = entry && X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(revoked)) &&
		       X509_REVOKED_set_revocationDate(entry, now) && X509_CRL_add0_revoked(crl, entry);
		if (!done)
			X509_REVOKED_free(entry);
	}
	done = done && X509_CRL_set1_lastUpdate(crl, now) &&
	       X509_CRL_set1_nextUpdate(crl, X509_get0_notAfter(sk_X509_value(ca->certificates, 0))) &&
	       X509_CRL_sign(crl, ca->key, NULL) > 0;
	ASN1_TIME_free(now);
	if (!done)
		return weft__openssl_error(WEFT_EINVAL, "cannot sign the revocation list");
	weft__file_of_part(directory, WEFT__PART_CRL, path);
	return write_pem(path, NULL, NULL, ca->crls);
}

/* ---- the commands ---- */

int pki_init(const struct pki *pki)
{
	static const char *const extensions[] = {"basicConstraints",
						 "critical,CA:TRUE",
						 "keyUsage",
						 "critical,keyCertSign,cRLSign",
						 "subjectKeyIdentifier",
						 "hash",
						 NULL};
	struct ca ca = {.lock = -1};
	char path[PATH_MAX], name[32], when[32];
	uint64_t unique;
	int result = make_directory(pki->ca);

	if (result == 0)
		result = ca_lock(pki->ca, &ca);
	if (result == 0 &&
	    (weft__file_of_part(pki->ca, WEFT__PART_CA, path) || access(path_in(pki->ca, "ca.key", path), F_OK) == 0))
		result = weft_set_error(WEFT_EEXIST, "%s exists already; a new CA needs another directory", path);
	/* CAs with the same name could not be told apart during a rotation. */
	if (result == 0 && RAND_bytes((uint8_t *)&unique, sizeof unique) != 1)
		result = weft__openssl_error(WEFT_EIO, "cannot get random bytes");
	if (result < 0)
		return ca_close(&ca, result);
	snprintf(name, sizeof name, "weft CA %016llx", (unsigned long long)unique);
	result = issue(&ca, name, pki, extensions, &ca.certificates, &ca.key);
	if (result == 0)
		result = write_pem(path_in(pki->ca, "ca.key", path), ca.key, NULL, NULL);
	if (result == 0)
		result = write_pem(path_in(pki->ca, "ca.crt", path), NULL, ca.certificates, NULL);
	if (result == 0)
		result = write_crl(&ca, pki->ca, NULL);
	if (result == 0)
		printf("created a CA in %s, valid until %s; keep ca.key private\n", pki->ca,
		       weft__time_text(X509_get0_notAfter(sk_X509_value(ca.certificates, 0)), when));
	return ca_close(&ca, result);
}

/* A directory that is being renewed keeps its other CAs and its CRLs, which a rotation may have put there. */
static int write_trust(const struct ca *ca, const char *directory)
{
	STACK_OF(X509) *trusted = NULL;
	char path[PATH_MAX];
	int result = 0;

	if (weft__file_of_part(directory, WEFT__PART_CA, path))
		result = read_pem(path, NULL, &trusted, NULL);
	else
		trusted = sk_X509_new_null();
	if (result == 0 && !X509_add_certs(trusted, ca->certificates, X509_ADD_FLAG_UP_REF | X509_ADD_FLAG_NO_DUP))
		result = weft__openssl_error(WEFT_ENOMEM, path);
	if (result == 0)
		result = write_pem(path, NULL, trusted, NULL);
	sk_X509_pop_free(trusted, X509_free);
	if (result == 0 && ca->crls && !weft__file_of_part(directory, WEFT__PART_CRL, path))
		result = write_pem(path, NULL, NULL, ca->crls);
	return result;
}

/* weftd would keep its old certificate until that expires, and refuse the new one at its next start. */
static int check_role_stays(const struct pki *pki)
{
	struct weft__identity identity = {0};
	STACK_OF(X509) *old = NULL;
	char path[PATH_MAX];

	if (!pki->member && weft__file_of_part(pki->out, WEFT__PART_CERT, path) &&
	    read_pem(path, NULL, &old, NULL) == 0)
		weft__certificate_identity(sk_X509_value(old, 0), &identity);
	sk_X509_pop_free(old, X509_free);
	if (identity.member)
		return weft_set_error(WEFT_EEXIST,
				      "%s is a member's certificate; renew it with --member, or remove it first", path);
	return 0;
}

int pki_issue(const struct pki *pki)
{
	char path[PATH_MAX], names[WEFT__SECURE_NAME_MAX], when[32];
	const char *const extensions[] = {"basicConstraints",
					  "critical,CA:FALSE",
					  "keyUsage",
					  "critical,digitalSignature",
					  "extendedKeyUsage",
					  "serverAuth,clientAuth",
					  "authorityKeyIdentifier",
					  "keyid,issuer",
					  "subjectAltName",
					  names,
					  NULL};
	STACK_OF(X509) *chain = NULL;
	EVP_PKEY *key = NULL;
	struct ca ca;
	int result = ca_open(pki->ca, &ca);

	snprintf(names, sizeof names, "DNS:%s", pki->argument);
	if (result == 0)
		result = check_role_stays(pki);
	if (result == 0)
		result = issue(&ca, pki->argument, pki, extensions, &chain, &key);
	if (result == 0)
		result = make_directory(pki->out);
	if (result == 0)
		result = write_trust(&ca, pki->out);
	weft__file_of_part(pki->out, WEFT__PART_KEY, path);
	if (result == 0)
		result = write_pem(path, key, NULL, NULL);
	weft__file_of_part(pki->out, WEFT__PART_CERT, path);
	if (result == 0)
		result = write_pem(path, NULL, chain, NULL);
	if (result == 0)
		printf("issued %s for the %s %s, valid until %s\n", path, pki->member ? "member" : "application",
		       pki->argument, weft__time_text(X509_get0_notAfter(sk_X509_value(chain, 0)), when));
	sk_X509_pop_free(chain, X509_free);
	EVP_PKEY_free(key);
	return ca_close(&ca, result);
}

int pki_revoke(const struct pki *pki)
{
	STACK_OF(X509) *chain = NULL;
	struct weft__identity identity;
	char path[PATH_MAX];
	struct stat status;
	struct ca ca;
	int result = ca_open(pki->ca, &ca);

	snprintf(path, sizeof path, "%s", pki->argument);
	if (stat(path, &status) == 0 && S_ISDIR(status.st_mode))
		weft__file_of_part(pki->argument, WEFT__PART_CERT, path);
	if (result == 0)
		result = read_pem(path, NULL, &chain, NULL);
	if (result == 0 && X509_cmp(sk_X509_value(chain, 0), sk_X509_value(ca.certificates, 0)) == 0)
		result = weft_set_error(WEFT_EINVAL,
					"%s is the CA itself; to stop trusting it, remove it from every ca.crt", path);
	if (result == 0 && X509_verify(sk_X509_value(chain, 0), ca.key) != 1)
		result = weft_set_error(WEFT_EINVAL, "%s is not from the CA in %s; give its CA with --ca", path,
					pki->ca);
	if (result == 0)
		result = write_crl(&ca, pki->ca, sk_X509_value(chain, 0));
	if (result == 0) {
		weft__certificate_identity(sk_X509_value(chain, 0), &identity);
		weft__file_of_part(pki->ca, WEFT__PART_CRL, path);
		printf("revoked the certificate of %s; copy %s into the TLS directory of every node\n", identity.name,
		       path);
	}
	sk_X509_pop_free(chain, X509_free);
	return ca_close(&ca, result);
}
