/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/files.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/pem.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/replace_file.h>

int file_error(const char *verb, const char *path)
{
	return weft_set_error(weft_error_from_errno(errno), "cannot %s %s: %s", verb, path, strerror(errno));
}

const char *file_path(const char *directory, const char *name, char out[PATH_MAX])
{
	snprintf(out, PATH_MAX, "%s/%s", directory, name);
	return out;
}

int file_make_directory(const char *path)
{
	char parent[PATH_MAX];

	for (const char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
		snprintf(parent, sizeof parent, "%.*s", (int)(slash - path), path);
		mkdir(parent, 0777); /* if this fails and matters, so does the last one */
	}
	return mkdir(path, 0777) < 0 && errno != EEXIST ? file_error("create", path) : 0;
}

/* A running node sees the old file or the new one, and keeps its access to it. */
int file_write(const char *path, const char *text, bool is_secret)
{
	char temporary[PATH_MAX + 8];
	size_t len = strlen(text);
	struct stat old;
	bool done;
	int fd, result;

	snprintf(temporary, sizeof temporary, "%s.XXXXXX", path);
	fd = mkostemp(temporary, O_CLOEXEC);
	if (fd < 0)
		return file_error("write", path);
	if (stat(path, &old) == 0)
		done = fchown(fd, old.st_uid, old.st_gid) == 0 &&
		       fchmod(fd, old.st_mode & (is_secret ? 0660 : 0666)) == 0;
	else
		done = fchmod(fd, is_secret ? 0600 : 0644) == 0;
	for (ssize_t written; done && len; len -= (size_t)written, text += written)
		done = (written = write(fd, text, len)) > 0;
	if (done) {
		result = weft__replace_file(fd, AT_FDCWD, temporary, path);
	} else {
		result = file_error("write", path);
		unlink(temporary);
	}
	close(fd);
	return result;
}

char *pem_take(BIO *bio, bool is_complete)
{
	char *text = bio && is_complete ? weft__secret_alloc(BIO_ctrl_pending(bio) + 1) : NULL;

	if (text)
		BIO_read(bio, text, BIO_pending(bio));
	else
		weft__openssl_error(WEFT_ENOMEM, "cannot write PEM");
	BIO_free(bio);
	return text;
}

char *pem_format(EVP_PKEY *key, const STACK_OF(X509) * certificates, const STACK_OF(X509_CRL) * crls)
{
	BIO *bio = BIO_new(BIO_s_secmem());
	bool done = bio && (!key || PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL));

	for (int i = 0; done && i < sk_X509_num(certificates); i++)
		done = PEM_write_bio_X509(bio, sk_X509_value(certificates, i));
	for (int i = 0; done && i < sk_X509_CRL_num(crls); i++)
		done = PEM_write_bio_X509_CRL(bio, sk_X509_CRL_value(crls, i));
	return pem_take(bio, done);
}

int file_write_pem(const char *path, EVP_PKEY *key, const STACK_OF(X509) * certificates,
		   const STACK_OF(X509_CRL) * crls)
{
	char *text = pem_format(key, certificates, crls);
	int result = text ? file_write(path, text, key) : -WEFT_ENOMEM;

	weft__secret_free(text);
	return result;
}

int file_read_pem(const char *path, EVP_PKEY **key, STACK_OF(X509) * *certificates, STACK_OF(X509_CRL) * *crls)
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

bool file_exists(const char *directory, const char *name)
{
	char path[PATH_MAX];

	return faccessat(AT_FDCWD, file_path(directory, name, path), F_OK, AT_EACCESS) == 0;
}

int file_read_certificate(const char *directory, enum weft__part part, X509 **out)
{
	STACK_OF(X509) *all = NULL;
	char path[PATH_MAX];
	int result;

	weft__file_of_part(directory, part, path);
	result = file_read_pem(path, NULL, &all, NULL);
	if (result == 0)
		*out = sk_X509_shift(all);
	sk_X509_pop_free(all, X509_free);
	return result;
}

int file_write_part(const char *directory, enum weft__part part, const char *text)
{
	char path[PATH_MAX];

	weft__file_of_part(directory, part, path);
	return file_write(path, text, part == WEFT__PART_KEY);
}
