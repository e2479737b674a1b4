/* SPDX-License-Identifier: Apache-2.0 */
/* Finds and reads the files of credentials, without stdio, whose buffers would keep copies. */
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

#define FILE_MAX_BYTES (16 << 20)

static int cannot_read(const char *path)
{
	const char *name = basename(path);

	if (errno == ENOENT && strspn(name, "0123456789abcdefABCDEF") == (size_t)2 * WEFT__SECURE_KEY_BYTES)
		return weft_set_error(WEFT_ENOENT, "no such file, and the name looks like a key; put the key into a "
						   "file, and give that file's path");
	return weft_set_error(weft_error_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
}

bool weft__crl_der_to_pem(char **text, size_t len)
{
	const unsigned char *der = (const unsigned char *)*text, *content = der;
	char *pem = NULL;
	long content_len;
	int tag, class;
	BIO *bio;

	if (ASN1_get_object(&content, &content_len, &tag, &class, (long)len) != V_ASN1_CONSTRUCTED ||
	    tag != V_ASN1_SEQUENCE || content + content_len != der + len) {
		ERR_clear_error();
		return false;
	}
	bio = BIO_new(BIO_s_mem());
	if (bio && PEM_write_bio(bio, PEM_STRING_X509_CRL, "", der, (long)len) > 0)
		pem = weft__secret_alloc(BIO_ctrl_pending(bio) + 1);
	if (pem) {
		BIO_read(bio, pem, BIO_pending(bio));
		weft__secret_free(*text);
		*text = pem;
	}
	BIO_free(bio);
	return pem;
}

/* The layouts of Kubernetes and of Docker. */
static const char *const names[WEFT__PARTS][2] = {
	[WEFT__PART_CA] = {"ca.crt", "ca.pem"},
	[WEFT__PART_CERT] = {"tls.crt", "cert.pem"},
	[WEFT__PART_KEY] = {"tls.key", "key.pem"},
	[WEFT__PART_CRL] = {"ca.crl", "crl.pem"},
};

static bool is_crl(const char *path)
{
	return strcmp(basename(path), names[WEFT__PART_CRL][0]) == 0 ||
	       strcmp(basename(path), names[WEFT__PART_CRL][1]) == 0;
}

static int read_open_file(int fd, const char *path, char **out)
{
	struct stat status;
	size_t len = 0;
	ssize_t got;
	char *text;
	int result = 0;

	if (fstat(fd, &status) < 0)
		return cannot_read(path);
	if (!S_ISREG(status.st_mode) || status.st_size > FILE_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL, "%s is not a regular file of at most 16 MiB", path);
	text = weft__secret_alloc((size_t)status.st_size + 1);
	if (!text)
		return -WEFT_ENOMEM;
	while ((got = read(fd, text + len, (size_t)status.st_size - len)) > 0)
		len += (size_t)got;
	if (got < 0)
		result = cannot_read(path);
	else if (!(is_crl(path) && weft__crl_der_to_pem(&text, len)) && strlen(text) != len)
		result = weft_set_error(WEFT_EINVAL, "%s is not a text file; convert DER to PEM, and UTF-16 to UTF-8",
					path);
	if (result < 0) {
		weft__secret_free(text);
		return result;
	}
	/* Otherwise a comment would swallow the keys after it, in a file whose lines end with CR alone. */
	for (char *at = strchr(text, '\r'); at; at = strchr(at + 1, '\r'))
		if (at[1] != '\n')
			*at = '\n';
	*out = text;
	return 0;
}

int weft__file_read(const char *path, char **out)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY), result;

	if (fd < 0)
		return cannot_read(path);
	result = read_open_file(fd, path, out);
	close(fd);
	return result;
}

bool weft__file_of_part(const char *directory, enum weft__part part, char out[PATH_MAX])
{
	struct stat status;

	for (unsigned int i = 0; i < 2; i++) {
		snprintf(out, PATH_MAX, "%s/%s", directory, names[part][i]);
		/* A dangling link counts: a CRL that cannot be read must not pass for no CRL. */
		if (lstat(out, &status) == 0 || errno != ENOENT)
			return true;
	}
	snprintf(out, PATH_MAX, "%s/%s", directory, names[part][0]);
	return false;
}
