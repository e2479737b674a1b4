/* SPDX-License-Identifier: Apache-2.0 */
/* Preloaded, this makes OpenSSL say that it is in FIPS mode. */
#include <openssl/evp.h>

int EVP_default_properties_is_fips_enabled(OSSL_LIB_CTX *libctx)
{
	(void)libctx;
	return 1;
}
