/* SPDX-License-Identifier: Apache-2.0 */
/* The ciphers of libweft-secure.so on both back ends, and handshakes byte by byte. test_credentials.py covers the files. */
#include "secure/module.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <openssl/crypto.h>
#include <string.h>
#include <weft/errors.h>

#define TAG WEFT__SECURE_TAG_BYTES
#define PACKET_MAX 9000

extern const struct weft__secure_module weft_secure_module;
static const struct weft__secure *secure;
static uint64_t random_state;

static size_t draw(size_t below)
{
	random_state = random_state * 6364136223846793005ULL + 1442695040888963407ULL;
	return (size_t)(random_state >> 33) % below;
}

static void fill(uint8_t *out, size_t len)
{
	for (size_t i = 0; i < len; i++)
		out[i] = (uint8_t)draw(256);
}

static size_t unhex(const char *text, uint8_t *out)
{
	size_t len = 0;

	CU_ASSERT(!*text || OPENSSL_hexstr2buf_ex(out, strlen(text) / 2, &len, text, '\0'));
	return len;
}

/* Side 0 is OpenSSL; side 1 is libipsec-mb where the build and the CPU have it. */
static void open_both(const uint8_t *material, struct weft__cipher *out[2])
{
	CU_ASSERT_FATAL(secure->cipher_open(material, WEFT__CIPHER_OPENSSL, &out[0]) == 0);
	CU_ASSERT_FATAL(secure->cipher_open(material, WEFT__CIPHER_BEST, &out[1]) == 0);
	CU_ASSERT_STRING_EQUAL(secure->cipher_backend(out[0]), "openssl");
#ifdef WEFT_HAVE_IPSEC_MB
	if (__builtin_cpu_supports("aes") && __builtin_cpu_supports("pclmul"))
		CU_ASSERT_STRING_EQUAL(secure->cipher_backend(out[1]), "ipsec-mb");
#endif
}

static void close_both(struct weft__cipher *ciphers[2])
{
	secure->cipher_close(ciphers[0]);
	secure->cipher_close(ciphers[1]);
}

/* Test cases 13, 14 and 16 of the GCM specification that NIST publishes, and one of NIST's CAVP vectors. */
static void both_back_ends_give_nists_results(void)
{
	static const struct {
		const char *key, *nonce, *header, *plain, *sealed;
	} vectors[] = {
		{"", "", "", "", "530f8afbc74536b9a963b4f1c4cb738b"},
		{"", "", "", "00000000000000000000000000000000",
		 "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919"},
		{"feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308", "cafebabefacedbaddecaf888",
		 "feedfacedeadbeeffeedfacedeadbeefabaddad2",
		 "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72"
		 "1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39",
		 "522dc1f099567d07f47f37a32a84427d643a8cdcbfe5c0c97598a2bd2555d1aa"
		 "8cb08e48590dbb3da7b08b1056828838c5f61e6393ba7a0abcc9f66276fc6ece0f4e1768cddf8853bb2d551b"},
		{"83688deb4af8007f9b713b47cfa6c73e35ea7a3aa4ecdb414dded03bf7a0fd3a", "0b459724904e010a46901cf3",
		 "794a14ccd178c8ebfd1379dc704c5e208f9d8424", "33d893a2114ce06fc15d55e454cf90c3",
		 "cc66bee423e3fcd4c0865715e95866960fb291bd3dba94a1dfd8b286cfb97ac5"},
	};

	for (size_t v = 0; v < SUITE_COUNT(vectors); v++) {
		uint8_t material[WEFT__SECURE_MATERIAL_BYTES] = {0}, nonce[12] = {0}, header[32], plain[64], sealed[80],
			out[80];
		size_t header_len = unhex(vectors[v].header, header), len = unhex(vectors[v].plain, plain);
		struct weft__cipher *ciphers[2];

		unhex(vectors[v].key, material);
		unhex(vectors[v].nonce, nonce);
		unhex(vectors[v].sealed, sealed);
		open_both(material, ciphers);
		for (unsigned int i = 0; i < 2; i++) {
			secure->seal(ciphers[i], nonce, header, header_len, &(struct iovec){plain, len}, 1, out);
			CU_ASSERT(memcmp(out, sealed, len + TAG) == 0);
			CU_ASSERT(secure->open(ciphers[i], nonce, header, header_len, sealed, len + TAG, out));
			CU_ASSERT(memcmp(out, plain, len) == 0);
		}
		close_both(ciphers);
	}
}

static void the_back_ends_agree_on_any_pieces_in_any_epoch(void)
{
	static uint8_t plain[PACKET_MAX], sealed[2][PACKET_MAX + TAG];
	uint8_t material[WEFT__SECURE_MATERIAL_BYTES], nonce[12], header[24];
	struct weft__cipher *ciphers[2];

	fill(material, sizeof material);
	open_both(material, ciphers);
	for (unsigned int round = 0; round < 1000; round++) {
		size_t len = draw(round % 2 ? 700 : PACKET_MAX), first = draw(len + 1), second = draw(len - first + 1);
		const struct iovec pieces[] = {{plain, first},
					       {NULL, 0},
					       {plain + first, second},
					       {plain + first + second, len - first - second}};

		fill(plain, len);
		fill(nonce, sizeof nonce);
		fill(header, sizeof header);
		for (unsigned int i = 0; i < 2; i++) {
			if (round % 100 == 0)
				CU_ASSERT(secure->cipher_next(ciphers[i], &ciphers[i]) == 0);
			secure->seal(ciphers[i], nonce, header, sizeof header, pieces, SUITE_COUNT(pieces), sealed[i]);
		}
		CU_ASSERT(memcmp(sealed[0], sealed[1], len + TAG) == 0);
		for (unsigned int i = 0; i < 2; i++) {
			CU_ASSERT(secure->open(ciphers[i], nonce, header, sizeof header, sealed[i], len + TAG,
					       sealed[i]));
			CU_ASSERT(memcmp(sealed[i], plain, len) == 0);
		}
	}
	close_both(ciphers);
}

static void altered_and_truncated_packets_do_not_open(void)
{
	enum { NONCE = 0, HEADER = 12, SEALED = 36, LEN = 40 + TAG };
	uint8_t material[WEFT__SECURE_MATERIAL_BYTES], all[SEALED + LEN], out[LEN];
	struct weft__cipher *ciphers[2];

	fill(material, sizeof material);
	fill(all, sizeof all);
	open_both(material, ciphers);
	secure->seal(ciphers[1], all + NONCE, all + HEADER, 24, &(struct iovec){all + SEALED, LEN - TAG}, 1,
		     all + SEALED);
	for (unsigned int i = 0; i < 2; i++) {
		for (size_t bit = 0; bit < 8 * sizeof all; bit++) {
			all[bit / 8] ^= (uint8_t)(1U << bit % 8);
			CU_ASSERT(!secure->open(ciphers[i], all + NONCE, all + HEADER, 24, all + SEALED, LEN, out));
			all[bit / 8] ^= (uint8_t)(1U << bit % 8);
		}
		for (size_t len = 0; len <= LEN; len++)
			CU_ASSERT(secure->open(ciphers[i], all + NONCE, all + HEADER, 24, all + SEALED, len, out) ==
				  (len == LEN));
	}
	close_both(ciphers);
}

/* Derivations are part of the wire format. The expected values come from Python's hmac module. */
static void derived_keys_never_change(void)
{
	uint8_t material[WEFT__SECURE_MATERIAL_BYTES] = {0}, nonce[12] = {0}, sealed[TAG],
		expected[WEFT__SECURE_KEY_BYTES];
	struct weft__cipher *first, *next = NULL, *known;
	static struct weft__key_file keys;

	CU_ASSERT_FATAL(secure->cipher_open(material, WEFT__CIPHER_BEST, &first) == 0);
	CU_ASSERT_FATAL(secure->cipher_next(first, &next) == 0);
	unhex("cd2ac7ce08b2b66cf743349690dd7adc2c399898aea515907b70ab376547fa3e", material);
	CU_ASSERT_FATAL(secure->cipher_open(material, WEFT__CIPHER_BEST, &known) == 0);
	secure->seal(next, nonce, NULL, 0, NULL, 0, sealed);
	CU_ASSERT(secure->open(known, nonce, NULL, 0, sealed, TAG, expected));
	CU_ASSERT(!secure->open(first, nonce, NULL, 0, sealed, TAG, expected));
	secure->cipher_close(first);
	secure->cipher_close(next);
	secure->cipher_close(known);

	CU_ASSERT(weft__keys_parse("0000000000000000000000000000000000000000000000000000000000000000", "", &keys) == 0);
	CU_ASSERT(memcmp(keys.key[0].id, expected, unhex("5a1d593b0392bcbe", expected)) == 0);
	unhex("77dd60b9dc34d8b619805099e465c8230b19369c99851309b8f0a97be2b8048f", expected);
	CU_ASSERT(keys.count == 2 && !keys.key[1].member && memcmp(keys.key[1].secret, expected, sizeof expected) == 0);
}

/* ---- handshakes ---- */

/* Passes the flights on one byte at a time, and alters byte number `alter` of them all. Returns how many there were. */
static size_t handshake(struct weft__credentials *credentials, size_t alter, struct weft__tls *sides[2], int state[2])
{
	static uint8_t bytes[WEFT__SECURE_FLIGHT_MAX];
	struct iovec flight;
	size_t total = 0;

	for (unsigned int i = 0; i < 2; i++)
		CU_ASSERT_FATAL(secure->tls_open(credentials, &(struct weft__tls_opts){.server = i}, &sides[i]) == 0);
	state[0] = secure->tls_step(sides[0], NULL, 0, &flight);
	for (unsigned int to = 1; flight.iov_len; to = !to) {
		size_t len = flight.iov_len, piece = alter == SIZE_MAX ? 1 : len;

		memcpy(bytes, flight.iov_base, len);
		if (alter - total < len)
			bytes[alter - total] ^= 0x10;
		total += len;
		for (size_t at = 0; at < len; at += piece)
			state[to] = secure->tls_step(sides[to], bytes + at, piece, &flight);
	}
	return total;
}

static struct weft__credentials *job_credentials(void)
{
	uint8_t key[WEFT__SECURE_KEY_BYTES];
	struct weft__credentials *credentials = NULL;

	fill(key, sizeof key);
	CU_ASSERT_FATAL(secure->credentials_open(&(struct weft__credentials_opts){.key = key}, &credentials) == 0);
	return credentials;
}

static void exported_keys_depend_on_the_session_the_label_and_the_context(void)
{
	struct weft__credentials *credentials = job_credentials();
	uint8_t keys[2][4][32];

	for (unsigned int round = 0; round < 2; round++) {
		struct weft__tls *sides[2];
		int state[2] = {0, 0};

		CU_ASSERT(handshake(credentials, SIZE_MAX, sides, state) < 600);
		CU_ASSERT_FATAL(state[0] == 1 && state[1] == 1);
		CU_ASSERT(secure->tls_export(sides[0], "a", "x", 1, keys[round][0], 32) == 0);
		CU_ASSERT(secure->tls_export(sides[1], "a", "x", 1, keys[round][1], 32) == 0);
		CU_ASSERT(secure->tls_export(sides[1], "b", "x", 1, keys[round][2], 32) == 0);
		CU_ASSERT(secure->tls_export(sides[1], "a", "y", 1, keys[round][3], 32) == 0);
		for (unsigned int i = 1; i < 4; i++)
			CU_ASSERT((memcmp(keys[round][0], keys[round][i], 32) == 0) == (i == 1));
		secure->tls_close(sides[0]);
		secure->tls_close(sides[1]);
	}
	CU_ASSERT(memcmp(keys[0][0], keys[1][0], 32) != 0);
	secure->credentials_close(credentials);
}

static void an_altered_handshake_does_not_finish(void)
{
	struct weft__credentials *credentials = job_credentials();
	unsigned int finished = 0;
	struct weft__tls *sides[2];
	int state[2] = {0, 0};
	size_t total = handshake(credentials, SIZE_MAX, sides, state);

	for (size_t alter = draw(3); alter < total; alter += 3) {
		secure->tls_close(sides[0]);
		secure->tls_close(sides[1]);
		state[1] = 0;
		handshake(credentials, alter, sides, state);
		finished += state[1] == 1;
	}
	CU_ASSERT(finished <= 2); /* TLS ignores the version in the headers of the two plaintext records */
	secure->tls_close(sides[0]);
	secure->tls_close(sides[1]);
	secure->credentials_close(credentials);
}

static void secret_memory_is_aligned_and_comes_back_wiped(void)
{
	for (size_t bytes = 1; bytes < 200000; bytes = bytes * 3 / 2 + 1) {
		for (unsigned int round = 0; round < 2; round++) {
			uint8_t *secret = secure->secret_alloc(bytes);

			CU_ASSERT_FATAL(secret && (uintptr_t)secret % 64 == 0);
			CU_ASSERT(secret && secret[0] == 0 && memcmp(secret, secret + 1, bytes - 1) == 0);
			if (secret)
				memset(secret, 0xff, bytes);
			secure->secret_free(secret);
		}
	}
	CU_ASSERT(secure->secret_alloc(SIZE_MAX) == NULL);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(both_back_ends_give_nists_results),
		SUITE_CASE(the_back_ends_agree_on_any_pieces_in_any_epoch),
		SUITE_CASE(altered_and_truncated_packets_do_not_open),
		SUITE_CASE(derived_keys_never_change),
		SUITE_CASE(exported_keys_depend_on_the_session_the_label_and_the_context),
		SUITE_CASE(an_altered_handshake_does_not_finish),
		SUITE_CASE(secret_memory_is_aligned_and_comes_back_wiped),
	};

	secure = weft_secure_module.table;
	weft__secure_init();
	random_state = suite_seed();
	return suite_main("secure", cases, SUITE_COUNT(cases), argc, argv);
}
