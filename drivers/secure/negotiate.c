/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the packet cipher. The client lists its ciphers by speed as ALPN names (RFC 7301), which TLS authenticates. The server
 * picks the one with the best sum of both ranks. Without a list or a common entry, both use AES-256-GCM.
 */
#include "secure/module.h"

#include <limits.h>
#include <pthread.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#define SAMPLE_BYTES 1344u /* a chunk at MTU 1500 */
#define SAMPLE_PACKETS 4u
#define SAMPLES 32u

static uint64_t cost_ns[WEFT__AEAD_END]; /* written once */

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC_RAW, &now);
	return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

/* The fastest sample counts, since the others were interrupted. */
static uint64_t measure(enum weft__aead aead)
{
	static const uint8_t zeros[SAMPLE_BYTES];
	uint8_t sealed[SAMPLE_BYTES + WEFT__SECURE_TAG_MAX];
	const struct iovec text = {(void *)zeros, sizeof zeros};
	uint64_t best_ns = UINT64_MAX;
	struct weft__cipher *cipher;

	if (!weft__aead_is_available(aead) || weft__aead_open(aead, zeros, WEFT__CIPHER_BEST, &cipher) < 0)
		return best_ns;
	for (unsigned int sample = 0; sample < SAMPLES; sample++) {
		uint64_t start_ns = now_ns(), elapsed_ns;

		for (unsigned int i = 0; i < SAMPLE_PACKETS; i++)
			weft__cipher_seal(cipher, zeros, zeros, 48, &text, 1, sealed);
		elapsed_ns = now_ns() - start_ns;
		best_ns = MIN(best_ns, elapsed_ns);
	}
	weft__cipher_close(cipher);
	return best_ns;
}

static void measure_all(void)
{
	for (enum weft__aead aead = WEFT__AES_256_GCM; aead < WEFT__AEAD_END; aead++)
		cost_ns[aead] = measure(aead);
}

static bool is_faster(enum weft__aead aead, enum weft__aead other)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, measure_all);
	return cost_ns[aead] < cost_ns[other];
}

static bool allows(unsigned int policy, enum weft__aead aead)
{
	if (policy == WEFT__CIPHERS_256_BIT)
		return aead == WEFT__AES_256_GCM || aead == WEFT__AEGIS_256;
	return policy == WEFT__CIPHERS_ALL || policy == aead;
}

/* Lists the ciphers that the policy allows and this host has, fastest first. Returns their number. */
static unsigned int rank(unsigned int policy, enum weft__aead order[WEFT__AEAD_END])
{
	unsigned int count = 0;

	for (enum weft__aead aead = WEFT__AES_256_GCM; aead < WEFT__AEAD_END; aead++) {
		unsigned int at = count;

		if (!allows(policy, aead) || !weft__aead_is_available(aead))
			continue;
		for (count++; at && is_faster(aead, order[at - 1]); at--)
			order[at] = order[at - 1];
		order[at] = aead;
	}
	return count;
}

static bool has_name(enum weft__aead aead, const unsigned char *name, size_t len)
{
	return strlen(weft__aead_name(aead)) == len && memcmp(weft__aead_name(aead), name, len) == 0;
}

bool weft__negotiate_offer(SSL *ssl, unsigned int policy)
{
	enum weft__aead order[WEFT__AEAD_END];
	unsigned int count = rank(policy, order);
	unsigned char list[WEFT__AEAD_END * 16], *at = list;

	for (unsigned int i = 0; i < count; i++) {
		*at = (unsigned char)strlen(weft__aead_name(order[i]));
		at = mempcpy(at + 1, weft__aead_name(order[i]), *at);
	}
	return SSL_set_alpn_protos(ssl, list, (unsigned int)(at - list)) == 0;
}

enum weft__aead weft__negotiate_select(unsigned int policy, const unsigned char *list, size_t len)
{
	enum weft__aead order[WEFT__AEAD_END], best = WEFT__AEAD_NONE;
	unsigned int count = rank(policy, order), best_sum = UINT_MAX, their_rank = 0;

	for (size_t at = 0; at < len && list[at] < len - at; at += 1u + list[at], their_rank++)
		for (unsigned int i = 0; i < count; i++)
			if (has_name(order[i], list + at + 1, list[at]) && their_rank + i < best_sum) {
				best = order[i];
				best_sum = their_rank + i;
			}
	return best;
}

enum weft__aead weft__negotiate_result(const SSL *ssl, unsigned int policy)
{
	enum weft__aead order[WEFT__AEAD_END];
	const unsigned char *name;
	unsigned int len;

	SSL_get0_alpn_selected(ssl, &name, &len);
	if (!len)
		return WEFT__AES_256_GCM;
	/* Older OpenSSL lets a server select what the client has not offered. */
	for (unsigned int i = rank(policy, order); i-- > 0;)
		if (has_name(order[i], name, len))
			return order[i];
	return WEFT__AEAD_NONE;
}
