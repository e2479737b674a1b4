/* SPDX-License-Identifier: Apache-2.0 */
/* Join tokens, "weft1_ADDRESS,..._FINGERPRINT_EXPIRY_SECRET", and the addresses and names that enrollment accepts. */
#ifndef WEFT_ENROLLMENT_TOKEN_H
#define WEFT_ENROLLMENT_TOKEN_H

#include <netinet/in.h>
#include <openssl/x509.h>
#include <stdbool.h>
#include <stdint.h>

#define SERVERS_MAX 16
#define ADDRESS_TEXT_BYTES (INET6_ADDRSTRLEN + sizeof "[]:65535")
#define SERVERS_TEXT_BYTES (SERVERS_MAX * ADDRESS_TEXT_BYTES)
#define DIGEST_TEXT_BYTES 65 /* SHA-256 in hexadecimal */
#define TOKEN_SECRET_DIGITS 32
#define TOKEN_ID_DIGITS 12 /* the start of its digest */
#define TOKEN_TEXT_BYTES (SERVERS_TEXT_BYTES + 128)
#define TOKEN_TTL_MAX_S (365 * 86400L)

union ip_address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

/* "IPV4:PORT" or "[IPV6]:PORT". -WEFT_EINVAL. */
int ip_address_parse(const char *text, union ip_address *out);
const char *ip_address_format(const union ip_address *address, char out[ADDRESS_TEXT_BYTES]);
bool ip_address_is_same_host(const union ip_address *a, const union ip_address *b);

static inline socklen_t ip_address_len(const union ip_address *address)
{
	return address->any.sa_family == AF_INET6 ? sizeof address->v6 : sizeof address->v4;
}

static inline void ip_address_set_port(union ip_address *address, uint16_t port)
{
	*(address->any.sa_family == AF_INET6 ? &address->v6.sin6_port : &address->v4.sin_port) = htons(port);
}

struct servers {
	unsigned int count;
	union ip_address addresses[SERVERS_MAX];
};

/* One to SERVERS_MAX addresses, separated by commas. -WEFT_EINVAL. */
int servers_parse(const char *text, struct servers *out);
const char *servers_format(const struct servers *servers, char out[SERVERS_TEXT_BYTES]);

struct token {
	struct servers servers;
	char fingerprint[DIGEST_TEXT_BYTES]; /* of the CA's certificate */
	int64_t expires_s;                   /* since 1970 */
	char secret[TOKEN_SECRET_DIGITS + 1];
};

/* Sets all but the servers. */
int token_create(const X509 *ca, int64_t ttl_s, struct token *out);
/* Ignores white space around it. -WEFT_EINVAL, with a message that does not quote it. */
int token_parse(const char *text, struct token *out);
const char *token_format(const struct token *token, char out[TOKEN_TEXT_BYTES]);
/* What the cluster stores in place of the secret. It covers the expiry too. */
void token_digest(const char *secret, int64_t expires_s, char out[DIGEST_TEXT_BYTES]);

void certificate_fingerprint(const X509 *certificate, char out[DIGEST_TEXT_BYTES]);
/* Whether a member may get a certificate for it. -WEFT_EINVAL. */
int member_name_check(const char *name);

#endif
