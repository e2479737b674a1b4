/* SPDX-License-Identifier: Apache-2.0 */
/* The table that libweft-secure.so exports, and its one-time initialisation. */
#include "secure/module.h"

#include <pthread.h>
#include <weft/api.h>

static bool openssl_hooked;

/* On loading, so that a program that uses OpenSSL before weft does can preload this module. */
__attribute__((constructor)) static void hook_openssl(void)
{
	openssl_hooked = weft__secret_hook_openssl();
}

static void init_once(void)
{
	weft__secret_begin();
	/* No cleanup at exit, when workers may still be in a handshake. */
	OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT | OPENSSL_INIT_LOAD_SSL_STRINGS, NULL);
	weft__cipher_init();
	weft__secret_end(0);
}

bool weft__secure_init(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, init_once);
	return openssl_hooked;
}

static const struct weft__secure table = {
	.size = sizeof table,
	.name = "secure",
	.credentials_open = weft__credentials_open,
	.credentials_close = weft__credentials_close,
	.credentials_reload = weft__credentials_reload,
	.credentials_replace = weft__credentials_replace,
	.delegate = weft__delegate,
	.secret_alloc = weft__secret_alloc,
	.secret_free = weft__secret_free,
	.credentials_identity = weft__credentials_identity,
	.key_hint = weft__credentials_key_hint,
	.tls_open = weft__tls_open,
	.tls_close = weft__tls_close,
	.tls_step = weft__tls_step,
	.tls_export = weft__tls_export,
	.tls_cipher = weft__tls_cipher,
	.tls_identity = weft__tls_identity,
	.identity_close = weft__identity_close,
	.check_name = weft__check_name,
	.recheck = weft__recheck,
	.explain = weft__explain,
	.cipher_open = weft__cipher_open,
	.cipher_close = weft__cipher_close,
	.cipher_next = weft__cipher_next,
	.cipher_backend = weft__cipher_backend,
	.seal = weft__cipher_seal,
	.open = weft__cipher_unseal,
	.crls_export = weft__crls_export,
	.crls_import = weft__credentials_import_crls,
	.is_revoked = weft__credentials_are_revoked,
	.aead_is_available = weft__aead_is_available,
	.aead_open = weft__aead_open,
	.tls_set_policy = weft__tls_set_policy,
	.tls_aead = weft__tls_aead,
	.tls_allow_psk_only = weft__tls_allow_psk_only,
	.credentials_hash = weft__credentials_hash,
};

extern WEFT_API const struct weft__secure_module weft_secure_module;
const struct weft__secure_module weft_secure_module = {WEFT__SECURE_ABI, 0, &table};
