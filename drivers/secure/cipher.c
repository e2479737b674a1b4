/* SPDX-License-Identifier: Apache-2.0 */
/* AES-256-GCM by libipsec-mb, which is several times faster on packets, or else by OpenSSL. */
#include "secure/module.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>

#ifdef WEFT_HAVE_IPSEC_MB
#define LINUX /* without it, the header does not align its structs as the library needs */
#include <intel-ipsec-mb.h>
#endif

#define TAG_BYTES WEFT__SECURE_TAG_BYTES
#define GATHER_MAX_BYTES 512

struct weft__cipher {
	EVP_CIPHER_CTX *openssl; /* NULL: libipsec-mb */
	uint8_t next_secret[WEFT__SECURE_KEY_BYTES];
#ifdef WEFT_HAVE_IPSEC_MB
	struct gcm_key_data schedule;
#endif
};

static EVP_CIPHER *aes_gcm;

#ifdef WEFT_HAVE_IPSEC_MB

/* Only a table of the functions for this CPU: the direct API keeps no state in it. NULL without AES instructions. */
static IMB_MGR *manager;

static void ipsec_mb_init(void)
{
	if ((imb_get_feature_flags() & IMB_CPUFLAGS_SSE) != IMB_CPUFLAGS_SSE)
		return;
	manager = alloc_mb_mgr(0);
	if (manager)
		init_mb_mgr_auto(manager, NULL);
}

static void ipsec_mb_seal(struct weft__cipher *cipher, const uint8_t *nonce, const void *header, size_t header_len,
			  const struct iovec *pieces, unsigned int count, uint8_t *out)
{
	uint8_t gathered[GATHER_MAX_BYTES];
	struct gcm_context_data state;
	size_t len = 0;

	for (unsigned int i = 0; i < count; i++)
		len += pieces[i].iov_len;
	if (count == 1 || len <= sizeof gathered) {
		/* One call is faster than several. Not gathered in `out`, which other processes may be able to read. */
		for (size_t i = 0, at = 0; count > 1 && i < count; at += pieces[i++].iov_len)
			if (pieces[i].iov_len)
				memcpy(gathered + at, pieces[i].iov_base, pieces[i].iov_len);
		IMB_AES256_GCM_ENC(manager, &cipher->schedule, &state, out, count == 1 ? pieces->iov_base : gathered,
				   len, nonce, header, header_len, out + len, TAG_BYTES);
		return;
	}
	IMB_AES256_GCM_INIT(manager, &cipher->schedule, &state, nonce, header, header_len);
	for (unsigned int i = 0; i < count; out += pieces[i++].iov_len)
		IMB_AES256_GCM_ENC_UPDATE(manager, &cipher->schedule, &state, out, pieces[i].iov_base,
					  pieces[i].iov_len);
	IMB_AES256_GCM_ENC_FINALIZE(manager, &cipher->schedule, &state, out, TAG_BYTES);
}

static bool ipsec_mb_unseal(struct weft__cipher *cipher, const uint8_t *nonce, const void *header, size_t header_len,
			    const uint8_t *sealed, size_t len, uint8_t *out)
{
	struct gcm_context_data state;
	uint8_t tag[TAG_BYTES];

	IMB_AES256_GCM_DEC(manager, &cipher->schedule, &state, out, sealed, len, nonce, header, header_len, tag,
			   TAG_BYTES);
	return CRYPTO_memcmp(tag, sealed + len, TAG_BYTES) == 0;
}

#else
static const void *const manager = NULL;
#endif

static bool openssl_start(EVP_CIPHER_CTX *context, const uint8_t *nonce, const void *header, size_t header_len,
			  bool encrypt)
{
	int written;

	return EVP_CipherInit_ex2(context, NULL, NULL, nonce, encrypt, NULL) &&
	       (!header_len || EVP_CipherUpdate(context, NULL, &written, header, (int)header_len));
}

static void openssl_seal(EVP_CIPHER_CTX *context, const uint8_t *nonce, const void *header, size_t header_len,
			 const struct iovec *pieces, unsigned int count, uint8_t *out)
{
	bool done = openssl_start(context, nonce, header, header_len, true);
	int written;

	for (unsigned int i = 0; done && i < count; out += pieces[i++].iov_len)
		done = !pieces[i].iov_len ||
		       EVP_EncryptUpdate(context, out, &written, pieces[i].iov_base, (int)pieces[i].iov_len);
	done = done && EVP_EncryptFinal_ex(context, out, &written) &&
	       EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, out) > 0;
	WEFT_ASSERT(done); /* only wrong arguments fail, and plaintext must not leave */
}

static bool openssl_unseal(EVP_CIPHER_CTX *context, const uint8_t *nonce, const void *header, size_t header_len,
			   const uint8_t *sealed, size_t len, uint8_t *out)
{
	int written;

	return openssl_start(context, nonce, header, header_len, false) &&
	       EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, (void *)(sealed + len)) > 0 &&
	       (!len || EVP_DecryptUpdate(context, out, &written, sealed, (int)len)) &&
	       EVP_DecryptFinal_ex(context, out, &written) > 0;
}

void weft__cipher_seal(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
		       size_t header_len, const struct iovec *pieces, unsigned int count, void *out)
{
#ifdef WEFT_HAVE_IPSEC_MB
	if (!cipher->openssl) {
		ipsec_mb_seal(cipher, nonce, header, header_len, pieces, count, out);
		return;
	}
#endif
	openssl_seal(cipher->openssl, nonce, header, header_len, pieces, count, out);
}

bool weft__cipher_unseal(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
			 size_t header_len, const void *sealed, size_t len, void *out)
{
	if (len < TAG_BYTES)
		return false;
#ifdef WEFT_HAVE_IPSEC_MB
	if (!cipher->openssl)
		return ipsec_mb_unseal(cipher, nonce, header, header_len, sealed, len - TAG_BYTES, out);
#endif
	return openssl_unseal(cipher->openssl, nonce, header, header_len, sealed, len - TAG_BYTES, out);
}

/* ---- keys ---- */

void weft__cipher_init(void)
{
	aes_gcm = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
#ifdef WEFT_HAVE_IPSEC_MB
	if (!EVP_default_properties_is_fips_enabled(NULL)) /* libipsec-mb would bypass the FIPS module */
		ipsec_mb_init();
#endif
}

static int set_keys(struct weft__cipher *cipher, const uint8_t *material)
{
	if (cipher->openssl && !EVP_EncryptInit_ex2(cipher->openssl, NULL, material, NULL, NULL))
		return weft__openssl_error(WEFT_EINVAL, "cannot set an AES key");
#ifdef WEFT_HAVE_IPSEC_MB
	if (!cipher->openssl)
		IMB_AES256_GCM_PRE(manager, material, &cipher->schedule);
#endif
	memcpy(cipher->next_secret, material + WEFT__SECURE_KEY_BYTES, sizeof cipher->next_secret);
	return 0;
}

int weft__cipher_open(const uint8_t material[WEFT__SECURE_MATERIAL_BYTES], enum weft__cipher_backend backend,
		      struct weft__cipher **out)
{
	struct weft__cipher *cipher;
	int result = 0;

	weft__secure_init();
	if (backend == WEFT__CIPHER_IPSEC_MB && !manager)
		return weft_set_error(WEFT_ENOTSUP, "this build has no libipsec-mb, or this CPU no AES instructions");
	cipher = weft__secret_alloc(sizeof *cipher);
	if (!cipher)
		return -WEFT_ENOMEM;
	weft__secret_begin();
	if (backend == WEFT__CIPHER_OPENSSL || !manager) {
		cipher->openssl = EVP_CIPHER_CTX_new();
		if (!cipher->openssl || !EVP_EncryptInit_ex2(cipher->openssl, aes_gcm, NULL, NULL, NULL))
			result = weft__openssl_error(WEFT_ENOMEM, "cannot set up AES-256-GCM");
	}
	if (result == 0)
		result = set_keys(cipher, material);
	if (result < 0)
		weft__cipher_close(cipher);
	else
		*out = cipher;
	return weft__secret_end(result);
}

void weft__cipher_close(struct weft__cipher *cipher)
{
	if (cipher)
		EVP_CIPHER_CTX_free(cipher->openssl);
	weft__secret_free(cipher);
}

int weft__cipher_next(const struct weft__cipher *cipher, struct weft__cipher **next)
{
	enum weft__cipher_backend backend = cipher->openssl ? WEFT__CIPHER_OPENSSL : WEFT__CIPHER_IPSEC_MB;
	uint8_t material[WEFT__SECURE_MATERIAL_BYTES];
	int result;

	weft__secret_begin();
	result = weft__hkdf(cipher->next_secret, "weft key update", material, sizeof material);
	if (result == 0)
		result = *next ? set_keys(*next, material) : weft__cipher_open(material, backend, next);
	explicit_bzero(material, sizeof material);
	return weft__secret_end(result);
}

const char *weft__cipher_backend(const struct weft__cipher *cipher)
{
	return cipher->openssl ? "openssl" : "ipsec-mb";
}
