/* SPDX-License-Identifier: Apache-2.0 */
/* Key files. A line is 64 hexadecimal digits, then optionally `member` (the default) or `application`; # starts a comment. */
#include <openssl/core_names.h>
#include <openssl/kdf.h>
#include <string.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

#define BLANKS " \t\r"
#define DIGITS ((size_t)2 * WEFT__SECURE_KEY_BYTES)

int weft__hkdf(const uint8_t *secret, const char *label, uint8_t *out, size_t len)
{
	const OSSL_PARAM params[] = {
		OSSL_PARAM_utf8_string(OSSL_KDF_PARAM_DIGEST, (char *)"SHA256", 6),
		OSSL_PARAM_octet_string(OSSL_KDF_PARAM_SALT, (char *)"weft", 4),
		OSSL_PARAM_octet_string(OSSL_KDF_PARAM_KEY, (uint8_t *)secret, WEFT__SECURE_KEY_BYTES),
		OSSL_PARAM_octet_string(OSSL_KDF_PARAM_INFO, (char *)label, strlen(label)),
		OSSL_PARAM_END,
	};
	EVP_KDF *kdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
	EVP_KDF_CTX *context = kdf ? EVP_KDF_CTX_new(kdf) : NULL;
	bool done = context && EVP_KDF_derive(context, out, len, params) > 0;

	EVP_KDF_CTX_free(context);
	EVP_KDF_free(kdf);
	return done ? 0 : weft__openssl_error(WEFT_ENOMEM, "cannot derive a key");
}

static bool skip_word(const char **at, const char *word)
{
	size_t len = strcspn(*at, BLANKS "#\n");

	if (len != strlen(word) || memcmp(*at, word, len) != 0)
		return false;
	*at += len;
	return true;
}

static bool line_ends(const char *at)
{
	at += strspn(at, BLANKS);
	return !*at || *at == '#' || *at == '\n';
}

static bool parse_key(const char *at, struct weft__key *key)
{
	if (strspn(at, "0123456789abcdefABCDEF") != DIGITS || strcspn(at, BLANKS "#\n") != DIGITS)
		return false;
	for (size_t i = 0; i < WEFT__SECURE_KEY_BYTES; i++, at += 2)
		key->secret[i] = (uint8_t)(OPENSSL_hexchar2int(at[0]) << 4 | OPENSSL_hexchar2int(at[1]));
	at += strspn(at, BLANKS);
	key->member = !skip_word(&at, "application");
	if (key->member)
		skip_word(&at, "member");
	return line_ends(at);
}

/* Counts the key that has been parsed into the next place. */
static int add_key(struct weft__key_file *keys)
{
	struct weft__key *key = &keys->key[keys->count++];
	int result = weft__hkdf(key->secret, "weft key id", key->id, sizeof key->id);

	if (result < 0 || !key->member)
		return result;
	key[1].member = false;
	result = weft__hkdf(key->secret, "weft application key", key[1].secret, sizeof key->secret);
	return result < 0 ? result : add_key(keys);
}

int weft__keys_parse(const char *text, const char *origin, struct weft__key_file *out)
{
	unsigned int key_lines = 0;
	int result = 0;

	out->count = 0;
	if (strncmp(text, "\xef\xbb\xbf", 3) == 0)
		text += 3;
	for (unsigned int line = 1; *text && result == 0; line++) {
		if (!line_ends(text)) {
			if (++key_lines > WEFT__KEY_LINES_MAX)
				return weft_set_error(WEFT_EINVAL, "%s has more than %d keys; remove the old ones",
						      origin, WEFT__KEY_LINES_MAX);
			if (!parse_key(text + strspn(text, BLANKS), &out->key[out->count]))
				return weft_set_error(WEFT_EINVAL,
						      "%s, line %u: expected 64 hexadecimal digits, then optionally "
						      "\"member\" or \"application\"; `weft pki key` makes a key",
						      origin, line);
			result = add_key(out);
		}
		text += strcspn(text, "\n");
		text += *text == '\n';
	}
	if (!key_lines)
		return weft_set_error(WEFT_EINVAL, "%s has no key; `weft pki key` makes one", origin);
	return result;
}

size_t weft__key_format(const uint8_t secret[WEFT__SECURE_KEY_BYTES], bool member, char out[WEFT__KEY_LINE_BYTES])
{
	for (size_t i = 0; i < DIGITS; i++)
		out[i] = "0123456789abcdef"[secret[i / 2] >> (i % 2 ? 0 : 4) & 15];
	return (size_t)(stpcpy(out + DIGITS, member ? "\n" : " application\n") - out);
}

char *weft__keys_for_applications(const struct weft__key_file *keys)
{
	char *text = weft__secret_alloc((size_t)keys->count * WEFT__KEY_LINE_BYTES), *at = text;

	for (unsigned int i = 0; text && i < keys->count; i++)
		if (!keys->key[i].member)
			at += weft__key_format(keys->key[i].secret, false, at);
	return text;
}
