/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ciphers that encrypt packets. Not installed. Their numbers appear in a metric and in exported credentials, and their
 * names in handshakes, so neither may change.
 */
#ifndef WEFT_INTERNAL_CIPHERS_H
#define WEFT_INTERNAL_CIPHERS_H

#include <stddef.h>
#include <strings.h>

enum weft__aead {
	WEFT__AEAD_NONE,
	WEFT__AES_256_GCM,
	WEFT__AEGIS_256,
	WEFT__AES_128_GCM,
	WEFT__AEGIS_128L,
	WEFT__AEAD_END,
};

/* A cipher policy is one of these, or the only cipher to offer. */
enum { WEFT__CIPHERS_256_BIT = WEFT__AEAD_NONE, WEFT__CIPHERS_ALL = 15 };

#define WEFT__CIPHER_POLICIES "auto, fastest, aes-256-gcm, aegis-256, aes-128-gcm or aegis-128l"

/* NULL for any other number. */
static inline const char *weft__aead_name(unsigned int aead)
{
	static const char *const names[] = {NULL, "AES-256-GCM", "AEGIS-256", "AES-128-GCM", "AEGIS-128L"};

	return aead < WEFT__AEAD_END ? names[aead] : NULL;
}

/* Returns -1 for an unknown name. */
static inline int weft__cipher_policy_parse(const char *name)
{
	for (int aead = WEFT__AES_256_GCM; aead < WEFT__AEAD_END; aead++)
		if (strcasecmp(name, weft__aead_name((unsigned int)aead)) == 0)
			return aead;
	if (strcasecmp(name, "auto") == 0)
		return WEFT__CIPHERS_256_BIT;
	return strcasecmp(name, "fastest") == 0 ? WEFT__CIPHERS_ALL : -1;
}

#endif
