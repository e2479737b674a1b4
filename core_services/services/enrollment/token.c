/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/token.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <openssl/rand.h>
#include <openssl/sha.h>
#include <string.h>
#include <weft/node.h>
#include <weft/parse.h>
#include <weft_internal/secure_files.h>

#define PREFIX "weft1"
#define DIGITS "0123456789"
#define SPACE " \t\r\n"

int ip_address_parse(const char *text, union ip_address *out)
{
	const char *colon = strrchr(text, ':');
	bool is_v6 = colon && *text == '[' && colon[-1] == ']';
	union ip_address address = {.v6.sin6_family = is_v6 ? AF_INET6 : AF_INET};
	char host[ADDRESS_TEXT_BYTES] = "";
	uint64_t port;

	if (colon && colon - text < (long)sizeof host)
		memcpy(host, text + is_v6, (size_t)(colon - text) - (is_v6 ? 2 : 0));
	if (!colon || weft_parse_number(colon + 1, 1, UINT16_MAX, &port) < 0 ||
	    inet_pton(address.any.sa_family, host, is_v6 ? (void *)&address.v6.sin6_addr : &address.v4.sin_addr) != 1)
		return weft_set_error(WEFT_EINVAL,
				      "an address must be IPV4:PORT or [IPV6]:PORT, such as 10.0.0.1:7000");
	ip_address_set_port(&address, (uint16_t)port);
	*out = address;
	return 0;
}

const char *ip_address_format(const union ip_address *address, char out[ADDRESS_TEXT_BYTES])
{
	char host[INET6_ADDRSTRLEN];

	if (address->any.sa_family == AF_INET6)
		snprintf(out, ADDRESS_TEXT_BYTES, "[%s]:%u",
			 inet_ntop(AF_INET6, &address->v6.sin6_addr, host, sizeof host), ntohs(address->v6.sin6_port));
	else
		snprintf(out, ADDRESS_TEXT_BYTES, "%s:%u", inet_ntop(AF_INET, &address->v4.sin_addr, host, sizeof host),
			 ntohs(address->v4.sin_port));
	return out;
}

bool ip_address_is_same_host(const union ip_address *a, const union ip_address *b)
{
	if (a->any.sa_family != b->any.sa_family)
		return false;
	return a->any.sa_family == AF_INET6 ? IN6_ARE_ADDR_EQUAL(&a->v6.sin6_addr, &b->v6.sin6_addr)
					    : a->v4.sin_addr.s_addr == b->v4.sin_addr.s_addr;
}

static int add_server(void *user, char *text)
{
	struct servers *servers = user;

	if (servers->count == SERVERS_MAX)
		return weft_set_error(WEFT_EINVAL, "there are more than %d addresses", SERVERS_MAX);
	return ip_address_parse(text, &servers->addresses[servers->count++]);
}

int servers_parse(const char *text, struct servers *out)
{
	struct servers servers = {0};
	int rc = weft_parse_list(text, ',', add_server, &servers);

	if (rc < 0)
		return rc;
	if (!servers.count)
		return weft_set_error(WEFT_EINVAL, "there is no address");
	*out = servers;
	return 0;
}

const char *servers_format(const struct servers *servers, char out[SERVERS_TEXT_BYTES])
{
	char *at = stpcpy(out, ""), address[ADDRESS_TEXT_BYTES];

	for (unsigned int i = 0; i < servers->count; i++)
		at = stpcpy(stpcpy(at, i ? "," : ""), ip_address_format(&servers->addresses[i], address));
	return out;
}

static void to_hex(const uint8_t *bytes, size_t len_bytes, char *out)
{
	for (size_t i = 0; i < len_bytes; i++)
		snprintf(out + 2 * i, 3, "%02x", bytes[i]);
}

void certificate_fingerprint(const X509 *certificate, char out[DIGEST_TEXT_BYTES])
{
	uint8_t digest[SHA256_DIGEST_LENGTH];

	*out = '\0';
	if (X509_digest(certificate, EVP_sha256(), digest, NULL))
		to_hex(digest, sizeof digest, out);
}

void token_digest(const char *secret, int64_t expires_s, char out[DIGEST_TEXT_BYTES])
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	char text[128];

	snprintf(text, sizeof text, "%" PRId64 "_%.64s", expires_s, secret);
	*out = '\0';
	if (SHA256((const uint8_t *)text, strlen(text), digest))
		to_hex(digest, sizeof digest, out);
}

int token_create(const X509 *ca, int64_t ttl_s, struct token *out)
{
	uint8_t secret[TOKEN_SECRET_DIGITS / 2];

	if (RAND_priv_bytes(secret, sizeof secret) != 1)
		return weft__openssl_error(WEFT_EIO, "cannot get random bytes");
	to_hex(secret, sizeof secret, out->secret);
	certificate_fingerprint(ca, out->fingerprint);
	out->expires_s = time(NULL) + ttl_s;
	return 0;
}

static bool copy_hex(const char *text, char *out, size_t size_bytes)
{
	if (!text || strlen(text) != size_bytes - 1 || text[strspn(text, DIGITS "abcdef")])
		return false;
	memcpy(out, text, size_bytes);
	return true;
}

int token_parse(const char *text, struct token *out)
{
	const char *start = text + strspn(text, SPACE), *end = start + strcspn(start, SPACE), *fields[5];
	char copy[TOKEN_TEXT_BYTES], *rest = copy;
	struct token token = {0};
	uint64_t expires_s;

	snprintf(copy, sizeof copy, "%.*s", (int)(end - start), start);
	for (size_t i = 0; i < sizeof fields / sizeof *fields; i++)
		fields[i] = strsep(&rest, "_");
	if (strcmp(fields[0], PREFIX) != 0)
		return weft_set_error(WEFT_EINVAL, "this is not a join token, which begins with " PREFIX "_");
	if (rest || end - start >= (long)sizeof copy || end[strspn(end, SPACE)] ||
	    !copy_hex(fields[4], token.secret, sizeof token.secret) ||
	    !copy_hex(fields[2], token.fingerprint, sizeof token.fingerprint) ||
	    weft_parse_number(fields[3], 0, UINT64_C(1) << 36, &expires_s) < 0 ||
	    servers_parse(fields[1], &token.servers) < 0)
		return weft_set_error(WEFT_EINVAL, "the token is incomplete or damaged: copy it again");
	token.expires_s = (int64_t)expires_s;
	*out = token;
	return 0;
}

const char *token_format(const struct token *token, char out[TOKEN_TEXT_BYTES])
{
	char servers[SERVERS_TEXT_BYTES];

	snprintf(out, TOKEN_TEXT_BYTES, PREFIX "_%s_%s_%" PRId64 "_%s", servers_format(&token->servers, servers),
		 token->fingerprint, token->expires_s, token->secret);
	return out;
}

int member_name_check(const char *name)
{
	size_t len = strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz" DIGITS "._-");
	const char *suffix = strrchr(name, '_');

	if (!len || len > WEFT_NAME_MAX || name[len] || *name == '.')
		return weft_set_error(WEFT_EINVAL,
				      "a member's name is 1 to %d of [A-Za-z0-9._-], and does not start with a dot",
				      WEFT_NAME_MAX);
	/* The certificate for NAME also covers NAME_NUMBER. */
	if (suffix && suffix[1] && !suffix[1 + strspn(suffix + 1, DIGITS)])
		return weft_set_error(WEFT_EINVAL, "a member's name must not end in an underscore and a number");
	return 0;
}
