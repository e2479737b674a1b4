/* SPDX-License-Identifier: Apache-2.0 */
/* AEGIS by libsodium. AES-GCM by libipsec-mb, which is several times faster on packets, or else by OpenSSL. */
#include "secure/module.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>

#ifdef WEFT_HAVE_IPSEC_MB
#define LINUX /* without it, the header does not align its structs as the library needs */
#include <intel-ipsec-mb.h>
#endif

#define TAG_BYTES WEFT__SECURE_TAG_BYTES
#define SHORT_KEY_BYTES 16
#define NONCE_MAX_BYTES 32 /* of AEGIS-256 */

struct weft__cipher {
	enum weft__aead aead;
	EVP_CIPHER_CTX *openssl; /* NULL with the other libraries */
	uint8_t key[WEFT__SECURE_KEY_BYTES];
	uint8_t next_secret[WEFT__SECURE_KEY_BYTES];
#ifdef WEFT_HAVE_IPSEC_MB
	aes_gcm_enc_dec_t encrypt, decrypt;
	struct gcm_key_data schedule[]; /* one, if libipsec-mb is used */
#endif
};

/* Written once, by weft__cipher_init(). */
static struct {
	bool is_available;
	EVP_CIPHER *openssl;
	struct weft__aegis aegis;
} aeads[WEFT__AEAD_END];

static bool is_aegis(enum weft__aead aead)
{
	return aead == WEFT__AEGIS_256 || aead == WEFT__AEGIS_128L;
}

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
	struct gcm_context_data state;

	if (count == 1) {
		cipher->encrypt(cipher->schedule, &state, out, pieces->iov_base, pieces->iov_len, nonce, header,
				header_len, out + pieces->iov_len, TAG_BYTES);
		return;
	}
	/* A program that still runs an older libweft passes several. */
	IMB_AES256_GCM_INIT(manager, cipher->schedule, &state, nonce, header, header_len);
	for (unsigned int i = 0; i < count; out += pieces[i++].iov_len)
		IMB_AES256_GCM_ENC_UPDATE(manager, cipher->schedule, &state, out, pieces[i].iov_base,
					  pieces[i].iov_len);
	IMB_AES256_GCM_ENC_FINALIZE(manager, cipher->schedule, &state, out, TAG_BYTES);
}

static bool ipsec_mb_unseal(struct weft__cipher *cipher, const uint8_t *nonce, const void *header, size_t header_len,
			    const uint8_t *sealed, size_t len, uint8_t *out)
{
	struct gcm_context_data state;
	uint8_t tag[TAG_BYTES];

	cipher->decrypt(cipher->schedule, &state, out, sealed, len, nonce, header, header_len, tag, TAG_BYTES);
	return CRYPTO_memcmp(tag, sealed + len, TAG_BYTES) == 0;
}

static void ipsec_mb_set_key(struct weft__cipher *cipher)
{
	bool is_short = cipher->aead == WEFT__AES_128_GCM;

	cipher->encrypt = is_short ? manager->gcm128_enc : manager->gcm256_enc;
	cipher->decrypt = is_short ? manager->gcm128_dec : manager->gcm256_dec;
	(is_short ? manager->gcm128_pre : manager->gcm256_pre)(cipher->key, cipher->schedule);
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

/*
 * Pads the nonce with zeros. With a 128-bit key it is also masked by the unused key material, as in RFC 8446, section 5.3, so
 * that one search cannot attack many sessions at once.
 */
static const uint8_t *expand_nonce(const struct weft__cipher *cipher, const uint8_t *nonce,
				   uint8_t out[NONCE_MAX_BYTES])
{
	if (cipher->aead == WEFT__AES_256_GCM)
		return nonce;
	memset(out, 0, NONCE_MAX_BYTES);
	memcpy(out, nonce, WEFT__SECURE_NONCE_BYTES);
	if (cipher->aead != WEFT__AEGIS_256)
		for (unsigned int i = 0; i < SHORT_KEY_BYTES; i++)
			out[i] ^= cipher->key[SHORT_KEY_BYTES + i];
	return out;
}

void weft__cipher_seal(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
		       size_t header_len, const struct iovec *pieces, unsigned int count, void *out)
{
	uint8_t expanded[NONCE_MAX_BYTES];

	WEFT_ASSERT(count == 1 || cipher->aead == WEFT__AES_256_GCM);
	nonce = expand_nonce(cipher, nonce, expanded);
	if (is_aegis(cipher->aead)) {
		aeads[cipher->aead].aegis.encrypt(out, NULL, pieces->iov_base, pieces->iov_len, header, header_len,
						  NULL, nonce, cipher->key);
		return;
	}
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
	uint8_t expanded[NONCE_MAX_BYTES];

	nonce = expand_nonce(cipher, nonce, expanded);
	if (is_aegis(cipher->aead))
		return aeads[cipher->aead].aegis.decrypt(out, NULL, NULL, sealed, len, header, header_len, nonce,
							 cipher->key) == 0;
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
	aeads[WEFT__AES_256_GCM].openssl = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
	aeads[WEFT__AES_256_GCM].is_available = true;
	if (EVP_default_properties_is_fips_enabled(NULL)) /* the other libraries would bypass the FIPS module */
		return;
	aeads[WEFT__AES_128_GCM].openssl = EVP_CIPHER_fetch(NULL, "AES-128-GCM", NULL);
	aeads[WEFT__AES_128_GCM].is_available = aeads[WEFT__AES_128_GCM].openssl;
	aeads[WEFT__AEGIS_256].is_available = weft__aegis_load("crypto_aead_aegis256", &aeads[WEFT__AEGIS_256].aegis);
	aeads[WEFT__AEGIS_128L].is_available = weft__aegis_load("crypto_aead_aegis128l",
								&aeads[WEFT__AEGIS_128L].aegis);
#ifdef WEFT_HAVE_IPSEC_MB
	ipsec_mb_init();
#endif
}

bool weft__aead_is_available(enum weft__aead aead)
{
	weft__secure_init();
	return aead < WEFT__AEAD_END && aeads[aead].is_available;
}

static int set_keys(struct weft__cipher *cipher, const uint8_t *material)
{
	if (cipher->openssl && !EVP_EncryptInit_ex2(cipher->openssl, NULL, material, NULL, NULL))
		return weft__openssl_error(WEFT_EINVAL, "cannot set an AES key");
	memcpy(cipher->key, material, sizeof cipher->key);
#ifdef WEFT_HAVE_IPSEC_MB
	if (!cipher->openssl && !is_aegis(cipher->aead))
		ipsec_mb_set_key(cipher);
#endif
	memcpy(cipher->next_secret, material + WEFT__SECURE_KEY_BYTES, sizeof cipher->next_secret);
	return 0;
}

int weft__aead_open(enum weft__aead aead, const uint8_t material[WEFT__SECURE_MATERIAL_BYTES],
		    enum weft__cipher_backend backend, struct weft__cipher **out)
{
	struct weft__cipher *cipher;
	size_t size_bytes = sizeof *cipher;
	int result = 0;

	if (!weft__aead_is_available(aead))
		return weft_set_error(WEFT_ENOTSUP, "this host does not have that cipher");
	if (backend == WEFT__CIPHER_IPSEC_MB && !manager)
		return weft_set_error(WEFT_ENOTSUP, "this build has no libipsec-mb, or this CPU no AES instructions");
#ifdef WEFT_HAVE_IPSEC_MB
	if (!is_aegis(aead) && backend != WEFT__CIPHER_OPENSSL && manager)
		size_bytes += sizeof *cipher->schedule;
#endif
	cipher = weft__secret_alloc(size_bytes);
	if (!cipher)
		return -WEFT_ENOMEM;
	weft__secret_begin();
	cipher->aead = aead;
	if (!is_aegis(aead) && (backend == WEFT__CIPHER_OPENSSL || !manager)) {
		cipher->openssl = EVP_CIPHER_CTX_new();
		if (!cipher->openssl || !EVP_EncryptInit_ex2(cipher->openssl, aeads[aead].openssl, NULL, NULL, NULL))
			result = weft__openssl_error(WEFT_ENOMEM, "cannot set up AES-GCM");
	}
	if (result == 0)
		result = set_keys(cipher, material);
	if (result < 0)
		weft__cipher_close(cipher);
	else
		*out = cipher;
	return weft__secret_end(result);
}

int weft__cipher_open(const uint8_t material[WEFT__SECURE_MATERIAL_BYTES], enum weft__cipher_backend backend,
		      struct weft__cipher **out)
{
	return weft__aead_open(WEFT__AES_256_GCM, material, backend, out);
}

void weft__cipher_close(struct weft__cipher *cipher)
{
	if (cipher)
		EVP_CIPHER_CTX_free(cipher->openssl);
	weft__secret_free(cipher);
}

int weft__cipher_next(const struct weft__cipher *cipher, struct weft__cipher **next)
{
	enum weft__cipher_backend backend = cipher->openssl ? WEFT__CIPHER_OPENSSL : WEFT__CIPHER_BEST;
	uint8_t material[WEFT__SECURE_MATERIAL_BYTES];
	int result;

	weft__secret_begin();
	result = weft__hkdf(cipher->next_secret, "weft key update", material, sizeof material);
	if (result == 0)
		result = *next ? set_keys(*next, material) : weft__aead_open(cipher->aead, material, backend, next);
	explicit_bzero(material, sizeof material);
	return weft__secret_end(result);
}

const char *weft__cipher_backend(const struct weft__cipher *cipher)
{
	if (is_aegis(cipher->aead))
		return "libsodium";
	return cipher->openssl ? "openssl" : "ipsec-mb";
}
